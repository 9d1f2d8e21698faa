"""Play scenes on the lab, which must be rolled out, and print a line for each."""

import argparse
import sys
import tempfile
from fnmatch import fnmatchcase
from pathlib import Path

import rehearsal
from tests.lab.markers.actions import Play
from tests.lab.markers.owners import Owner
from tests.lab.markers.scenes import draw_scenes, list_scenes
from tests.support.lab.chapters import changed

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("--runbook", type=Path, default=Path(sys.executable).with_name("runbook"), help="the program")
parser.add_argument("--seed", type=int, help="draw one scene for each action; by default, all are played")
parser.add_argument("--scene", nargs="+", default=["*"], help="patterns of the scenes to play")
options = parser.parse_args()

has_faults = False
with rehearsal.up() as lab:
    for scene in list_scenes() if options.seed is None else draw_scenes(options.seed):
        if any(fnmatchcase(str(scene), pattern) for pattern in options.scene):
            with tempfile.TemporaryDirectory() as name:
                site = changed(lab.site_file, Path(name))
                faults, _ = Play(Owner(lab, scene), options.runbook.absolute(), site, Path(name)).find_faults()
            print(f"{scene}: {f'FAULT, gone unannounced: {faults}' if faults else 'right'}", flush=True)
            has_faults |= bool(faults)
sys.exit(has_faults)
