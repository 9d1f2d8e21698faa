"""Play drawn scenes on the lab, which must be rolled out, and print a line for each."""

import argparse
import sys
import tempfile
from pathlib import Path

import rehearsal
from tests.lab.endings.play import Play
from tests.lab.endings.scenes import draw_scenes

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("--runbook", type=Path, default=Path(sys.executable).with_name("runbook"), help="the program")
parser.add_argument("--seed", type=int, default=1)
options = parser.parse_args()

with rehearsal.up() as lab, tempfile.TemporaryDirectory() as name:
    wrong = Play(lab, draw_scenes(options.seed), options.runbook.absolute(), Path(name)).find_wrong_entries()
for scene, entries in wrong.items():
    print(f"{scene}: {f'FAULT, wrong: {entries}' if entries else 'right'}")
sys.exit(any(wrong.values()))
