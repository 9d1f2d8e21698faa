"""The hosts of a daemon that has never run share one turn of `Hosts.rolling`."""

from dataclasses import replace

import pytest

from runbook.engine.checks import CheckOutcome
from runbook.engine.modes import Status
from runbook.engine.targets import Limit, Targets
from runbook.errors import ApplyFailed, CheckFailed, EndpointTimeout, GateRefused
from tests.support.hosts.loopback import Fleet
from tests.support.hosts.turns import take_turns
from tests.support.hosts.waves import WELL, Restart, restarted, tasks

HOSTS = 3
ALL = ["node1", "node2", "node3"]


class Meeting(Restart):
    """Its script succeeds only while those of all hosts run."""

    def script(self, change):
        return (
            'mkdir -p "$(cat place)" && mktemp "$(cat place)/XXXXXX"\n'
            f"for _ in {'x ' * 200}; do\n"
            '  [ "$(ls "$(cat place)" | wc -l)" = 3 ] && touch restarted && exit; sleep .1\n'
            "done\n"
            "exit 1"
        )


class Stop(Restart):
    def plan_on(self, host, pending):
        change = super().plan_on(host, pending)
        return change and replace(change, actions=("stop",))


class Failing(Restart):
    def script(self, change):
        return "exit 1"


def count_at_each_wait(fleet: Fleet, step: Restart, never_ran) -> list[int]:
    """Return how many hosts were changed whenever one was awaited."""
    counts = []

    def until(host) -> CheckOutcome:
        counts.append(len(restarted(fleet)))
        return WELL

    with fleet.hosts() as hosts:
        take_turns(hosts, [step], until=until, all_well=lambda hosts: WELL, never_ran=never_ran)
    return counts


def test_all_start_at_once_after_the_preconditions_of_all(fleet: Fleet, tmp_path) -> None:
    for name in ALL:
        (fleet[name].home / "place").write_text(str(tmp_path / "arrived"))
    checked = []

    def none_has_begun(host: str) -> CheckOutcome:
        checked.append(host)
        return CheckOutcome(not (tmp_path / "arrived").exists(), "")

    assert count_at_each_wait(fleet, Meeting(none_has_begun), lambda: True) == [3, 3, 3]
    assert sorted(checked) == ALL


def _time_out() -> bool:
    raise EndpointTimeout("no answer")


@pytest.mark.parametrize(
    ("step", "never_ran"),
    [(Restart(), lambda: False), (Restart(), _time_out), (Stop(), lambda: True)],
    ids=["has run", "unknown", "ends a process"],
)
def test_otherwise_they_take_turns(fleet: Fleet, step: Restart, never_ran) -> None:
    assert count_at_each_wait(fleet, step, never_ran) == [1, 2, 3]


@pytest.mark.parametrize("refused", ["node1", "node3"])
def test_the_precondition_of_one_host_holds_back_all(fleet: Fleet, refused: str) -> None:
    step = Restart(lambda host: CheckOutcome(host != refused, "refused"))
    with pytest.raises(CheckFailed, match=f"{refused} is spare") as failed:
        count_at_each_wait(fleet, step, lambda: True)
    assert [result.status for result in failed.value.result] == [Status.SKIPPED] * 3


def test_the_gate_of_one_host_holds_back_all(fleet: Fleet) -> None:
    tasks(fleet, "node2").write_text("web")
    with pytest.raises(GateRefused):
        count_at_each_wait(fleet, Restart(), lambda: True)
    assert restarted(fleet) == []


def test_a_host_that_does_not_come_up_fails_the_call(fleet: Fleet) -> None:
    def until(host) -> CheckOutcome:
        return CheckOutcome(host.name != "node3", "down")

    with fleet.hosts() as hosts, pytest.raises(CheckFailed, match="node3 is back"):
        take_turns(hosts, [Restart()], until=until, patience=0.0, never_ran=lambda: True)


def test_no_further_host_starts_after_a_failure(fleet: Fleet) -> None:
    targets = Targets(max_concurrency=Limit(1))
    with fleet.hosts() as hosts, pytest.raises(ApplyFailed) as failed:
        take_turns(replace(hosts, targets=targets), [Failing()], until=lambda host: WELL, never_ran=lambda: True)
    assert [result.status for result in failed.value.result] == [Status.FAILED, Status.SKIPPED, Status.SKIPPED]
