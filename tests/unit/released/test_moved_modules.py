"""The old path of every moved module keeps working."""

from __future__ import annotations

import importlib
import subprocess
import sys

import pytest

from runbook._released.modules import MODULES


@pytest.mark.parametrize("old", MODULES)
def test_an_old_path_has_the_names_of_its_module(old: str) -> None:
    alias, module = importlib.import_module(old), importlib.import_module(MODULES[old])
    if not hasattr(alias, "__path__"):
        assert alias is module
        assert module.__spec__.name == MODULES[old]
    own = [name for name, thing in vars(module).items() if getattr(thing, "__module__", "") == module.__name__]
    assert [name for name in own if getattr(alias, name) is not getattr(module, name)] == []


def test_each_form_of_import_works_in_a_new_process() -> None:
    program = """
import runbook.remote.shell
from runbook.remote import session
from runbook.remote.gates import Approval, consent
from runbook.services.common.daemon import BlockUnitStart
import runbook.rollout
print(runbook.remote.shell.quote("a b"), session.__name__, consent.__name__, runbook.rollout.holder.Holder.__name__)
"""
    output = subprocess.run([sys.executable, "-W", "error", "-c", program], capture_output=True, text=True, check=True)
    assert output.stdout == "'a b' runbook.remote.ssh.session runbook.remote.gates.consent Holder\n"


def test_a_kernelspec_of_an_earlier_release_finds_its_program() -> None:
    command = [sys.executable, "-P", "-m", "runbook.rollout.kernel_app", "--help"]
    assert "IPython" in subprocess.run(command, capture_output=True, text=True, check=True).stdout
