"""Save the scripts of the core for the C client: the probe of every host, and the changes of a bare one."""

import json
from typing import Any

from benchmarks.fleet import VERSION, BenchmarkError, Fleet
from benchmarks.workload import steps_of
from runbook._util.shell_text import quote
from runbook.engine.applying.fetching import script_of
from runbook.engine.step import FactStep
from runbook.hosts.facts import Found, HostFacts, Missing
from runbook.hosts.facts.fact import Fact, FactAnswer
from runbook.hosts.facts.host import batches_of
from runbook.hosts.facts.system import HostPlatform, Platform
from runbook.hosts.facts.units import Unit, UnitState
from runbook.hosts.facts.yum import Offer, OfferedPackage
from runbook.hosts.ssh.shell import Piece, compose
from runbook.steps import File, Package

MARKER = "runbook-benchmark"


class _BareHost(HostFacts):
    """A host without the files and the package. Its unit is as the package installs it."""

    def load(self, facts: object) -> None:
        return None

    def __getitem__(self, fact: Fact[Any]) -> FactAnswer[Any]:
        match fact:
            case Unit():
                return Found(UnitState("loaded", "inactive", sub="dead", enablement="disabled"))
            case Platform():
                return Found(HostPlatform("CentOS Linux 7", "rpm", has_systemd=True))
            case OfferedPackage():
                return Found(Offer(""))
        return Missing()


def write(fleet: Fleet) -> None:
    """Write scripts.json: for each address `probe`, `change`, and the `desired` texts in the output of the probe."""
    scripts = {}
    for address in fleet.hosts.values():
        steps = steps_of(fleet)(address)
        batches = batches_of(fact for step in steps for fact in step.needed_facts)
        probes = [Piece(f"fact-{index}", script_of(batch), short=True) for index, batch in enumerate(batches)]
        changes = [Piece(f"change-{index}", _change(step), must_succeed=True) for index, step in enumerate(steps)]
        scripts[address] = {
            "probe": compose(probes, MARKER),
            "change": f"RUNBOOK_BACKUP={quote(fleet.directory / 'backup')}\n{compose(changes, MARKER)}",
            "desired": [_desired(step) for step in steps],
        }
    (fleet.directory / "scripts.json").write_text(json.dumps(scripts))


def _change(step: FactStep) -> str:
    change = step.plan_on(_BareHost(lambda batches: {}), frozenset())
    if change is None:
        raise BenchmarkError(f"{step.label}: no change planned for a bare host")
    return step.script(change)


def _desired(step: FactStep) -> str:
    match step:
        case File(content=bytes(content)):
            return f"{step.path}\0{content.decode()}\0"
        case Package():
            return f"{step.name} {VERSION} "
        case _:
            return "ActiveState=active"
