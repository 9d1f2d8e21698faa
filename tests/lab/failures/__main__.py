"""Play failures on the lab, which must be rolled out, and print a line for each."""

import argparse
import signal
import sys
import tempfile
from pathlib import Path

import rehearsal
from tests.lab.failures.play import play
from tests.lab.failures.table import SCENES

parser = argparse.ArgumentParser(prog="python -m tests.lab.failures", description=__doc__)
parser.add_argument("names", nargs="*", metavar="NAME", help=f"by default all: {', '.join(SCENES)}")
parser.add_argument("--into", type=Path, required=True, help="the directory for outputs, answer keys and records")
options = parser.parse_args()
if unknown := set(options.names) - SCENES.keys():
    parser.error(f"no such scene: {', '.join(sorted(unknown))}")

# A background job ignores Ctrl-C, and the commands of the scenes would inherit that.
signal.signal(signal.SIGINT, signal.default_int_handler)

is_wrong = False
with rehearsal.attach() or sys.exit("no lab runs: `make rollout` starts one") as lab:
    for name in options.names or SCENES:
        with tempfile.TemporaryDirectory(prefix="") as top:
            result = play(SCENES[name], lab, Path(top, "work"), options.into)
        verdict = f"FAULT, see {name}.log" if result.faults else "right"
        print(f"{name}: status {result.status}, {result.seconds:.0f} s, {verdict}", flush=True)
        is_wrong |= bool(result.faults)
sys.exit(is_wrong)
