"""Threads may decode into the same class at once, as they do when all hosts' notes are read."""

import re
import subprocess
import sys

import pytest

from tests.support.paths import CHECKOUT

# msgspec evaluates the annotation of Inner while it describes Outer. At that moment a second thread decodes an Outer.
RACE = """
import dataclasses, threading, msgspec
from runbook._util.decoding import from_builtins, from_json

def decode():
    print({call}.inner.number)

def interleaved():
    if second.ident is None:
        second.start()
        second.join(0.2)  # it cannot end before the first one
    return int

@{declared}
class Inner{base}:
    number: "interleaved()"

@{declared}
class Outer{base}:
    inner: Inner

second = threading.Thread(target=decode)
decode()
second.join()
"""
CALLS = {
    "json": """from_json('{"inner": {"number": 7}}', Outer)""",
    "builtins": """from_builtins({"inner": {"number": 7}}, Outer)""",
}
CLASSES = {"dataclass": ("dataclasses.dataclass", ""), "struct": ("(lambda cls: cls)", "(msgspec.Struct)")}


@pytest.mark.parametrize("call", CALLS)
@pytest.mark.parametrize("kind", CLASSES)
def test_a_class_is_decoded_while_another_thread_first_meets_it(kind: str, call: str) -> None:
    """In a process of its own, because the failure is a segmentation fault."""
    declared, base = CLASSES[kind]
    program = RACE.format(call=CALLS[call], declared=declared, base=base)
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True)
    assert (done.returncode, done.stderr) == (0, "")
    assert done.stdout.count("7") == 2


def test_no_other_module_decodes_into_a_type() -> None:
    typed = re.compile(r"msgspec\.convert\(|msgspec\.json\.decode\([^\n]*type=")
    modules = [path.name for path in (CHECKOUT / "runbook").rglob("*.py") if typed.search(path.read_text("utf-8"))]
    assert modules == ["decoding.py"]
