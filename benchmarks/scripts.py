"""Save the scripts of the core for the C client: the probe of every host, and the changes of a bare one."""

from __future__ import annotations

import json

from benchmarks.fleet import VERSION, BenchmarkError, Fleet
from benchmarks.workload import steps_of
from runbook.hashing import sha256
from runbook.remote.engine.step import Step
from runbook.remote.queries import probe_pieces
from runbook.remote.ssh.shell import Piece, compose, quote
from runbook.steps import File, Package, Service

MARKER = "runbook-benchmark"

_BARE = {
    File: "kind=absent\n",
    Package: "installed=\n",
    Service: "LoadState=loaded\nActiveState=inactive\nSubState=dead\nUnitFileState=disabled\n",
}
"""Output of the probes on a bare host."""


def write(fleet: Fleet) -> None:
    """Write scripts.json: for each address `probe`, `change`, and the `desired` lines in the output of the probe."""
    scripts = {}
    for address in fleet.hosts.values():
        steps = steps_of(fleet)(address)
        probes = probe_pieces({f"probe-{index}": (step.probe(), step.queries) for index, step in enumerate(steps)})
        changes = [Piece(f"change-{index}", _change(step), must_succeed=True) for index, step in enumerate(steps)]
        scripts[address] = {
            "probe": compose(probes, MARKER),
            "change": f"RUNBOOK_BACKUP={quote(fleet.directory / 'backup')}\n{compose(changes, MARKER)}",
            "desired": [_desired(step) for step in steps],
        }
    (fleet.directory / "scripts.json").write_text(json.dumps(scripts))


def _change(step: Step) -> str:
    change = step.plan(_BARE[type(step)])
    if change is None:
        raise BenchmarkError(f"{step.label}: no change planned for a bare host")
    return step.script(change)


def _desired(step: Step) -> str:
    match step:
        case File(content=bytes(content)):
            return f"sha256={sha256(content)}"
        case Package():
            return f"installed={VERSION}"
        case _:
            return "ActiveState=active"
