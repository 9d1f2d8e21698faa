"""A drill is due until it has run for its configuration. The notes are files on hosts of the loopback."""

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from runbook.engine.checks import CheckOutcome, CheckResult
from runbook.engine.hosts import Hosts
from runbook.engine.targets import Targets
from runbook.errors import CheckFailed
from runbook.hosts.facts import Unknown
from runbook.services.common.drills import RememberedDrill, value_in_use
from runbook.site import Site
from tests.support.hosts.loopback import Fleet
from tests.support.models.host import ModelHost, on_models

HOSTS = 2
FORMAT_1 = Path(__file__).parents[3] / "payloads/drills/format-1.json"


@pytest.fixture
def hosts(fleet: Fleet) -> Iterator[Hosts]:
    with Hosts.of(fleet.site(), mode="apply") as hosts:
        yield replace(hosts, record="first")


def drill(hosts: Hosts, version: int = 1, again: bool = False) -> RememberedDrill:
    return RememberedDrill(hosts, "it recovers", {"version": version}, again)


def passes() -> CheckResult:
    return CheckResult("it recovers", CheckOutcome(True, "it did"), 1.0)


def test_a_drill_runs_once_for_a_configuration_or_on_request(hosts: Hosts) -> None:
    assert drill(hosts).why_not_due() == ""
    assert drill(hosts.only("node2")).conduct(passes).holds
    assert drill(hosts).why_not_due().endswith("the drill passed in first")
    assert drill(hosts, version=2).why_not_due() == ""
    assert drill(hosts, again=True).why_not_due() == ""
    assert replace(drill(hosts), claim="it scales").why_not_due() == ""


@pytest.mark.parametrize("error", [CheckFailed("it did not"), KeyboardInterrupt()], ids=["failed", "interrupted"])
def test_a_drill_that_does_not_end_well_is_due_although_it_passed_before(hosts: Hosts, error: BaseException) -> None:
    def ends() -> CheckResult:
        raise error

    drill(hosts).conduct(passes)
    with pytest.raises(type(error)):
        drill(hosts, again=True).conduct(ends)
    assert drill(hosts).why_not_due() == ""


def test_a_drill_without_a_result_is_neither_repeated_nor_passed(hosts: Hosts) -> None:
    drill(hosts).conduct(lambda: replace(passes(), outcome=CheckOutcome.not_evaluated("nc is missing")))
    assert drill(hosts).why_not_due().endswith("the drill had no result (nc is missing) in first")


def test_no_drill_runs_on_selected_hosts_or_with_an_unknown_note(hosts: Hosts, monkeypatch: pytest.MonkeyPatch) -> None:
    selected = replace(hosts, targets=Targets(selected=frozenset({"node1"})))
    assert drill(selected, again=True).why_not_due().startswith("not selected")
    on_models(monkeypatch, lambda name: Unknown("Input/output error"))
    assert "could not determine" in drill(hosts).why_not_due()


@pytest.mark.parametrize(("length", "is_due"), [(None, False), (50, True)], ids=["whole", "half written"])
def test_a_stored_note(hosts: Hosts, length: int | None, is_due: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    on_models(monkeypatch, lambda name: ModelHost().write(drill(hosts)._path, FORMAT_1.read_text()[:length]))
    assert (drill(hosts).why_not_due() == "") is is_due


@pytest.mark.parametrize(("overrides", "value"), [("{}", "v1"), ("{docker.version: v2}", ["v1", "v2"])])
def test_an_override_is_part_of_the_configuration(overrides: str, value: object) -> None:
    first = "{name: a, address: 192.0.2.1, roles: [docker]}"
    second = f"{{name: b, address: 192.0.2.2, roles: [docker], overrides: {overrides}}}"
    site = Site.parse(f"name: x\ndocker: {{version: v1}}\nhosts: [{first}, {second}]", Path("x.yml"))
    assert value_in_use(site, "docker.version") == value
