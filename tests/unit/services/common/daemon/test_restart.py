"""Why a daemon with flags restarts, and the hooks by which a subclass changes that."""

from dataclasses import fields
from typing import Any

import pytest

from runbook.hosts.facts import HostFacts
from runbook.services.common.daemon.flag_source import Edit
from runbook.services.common.daemon.flags import Flags
from runbook.services.common.daemon.restart import RestartReasons, find_restart_reasons
from runbook.services.marathon.instances import steps
from runbook.services.marathon.instances.steps import CONF, MarathonService
from tests.support.models.daemons import install_marathon, start
from tests.support.models.host import ModelHost
from tests.support.samples.mesos_site import site

SITE = site()
UNIT = "/usr/lib/systemd/system/marathon.service"
FOREIGN = f"{CONF}/framework_name"
NOTHING: frozenset[str] = frozenset()


def running_marathon() -> ModelHost:
    return start(install_marathon(ModelHost(), {"master": SITE.mesos_zk, "zk": SITE.marathon_zk}), "marathon")


def read_flags() -> Flags:
    return Flags.read(steps.flag_source(SITE), running_marathon().facts())


@pytest.mark.parametrize("newer", [RestartReasons(), RestartReasons((CONF,)), RestartReasons(package="marathon")])
def test_what_is_newer_than_the_process_is_a_reason(newer: RestartReasons) -> None:
    assert find_restart_reasons(newer, read_flags(), (), NOTHING, NOTHING) == newer


def test_a_flag_that_an_earlier_step_changes_is_a_reason() -> None:
    edit = Edit("zk", "zk://other/marathon", f"{CONF}/zk")
    reasons = find_restart_reasons(RestartReasons(), read_flags(), [edit], NOTHING, frozenset({edit.path}))
    assert list(reasons.flags) == ["process, --zk"]


@pytest.mark.parametrize(
    ("newer", "pending", "restarts"),
    [
        (RestartReasons((CONF,)), NOTHING, False),
        (RestartReasons((CONF,)), frozenset({CONF}), True),
        (RestartReasons((CONF, UNIT)), NOTHING, True),
        (RestartReasons((CONF,), "marathon"), NOTHING, True),
    ],
)
def test_a_foreign_flag_alone_is_no_reason(newer: RestartReasons, pending: frozenset[str], restarts: bool) -> None:
    flags = read_flags().after([Edit("framework_name", "other", FOREIGN)])
    assert find_restart_reasons(newer, flags, (), NOTHING, pending) == (newer if restarts else RestartReasons())


def plan_as(kind: type[MarathonService], pending: frozenset[str] = NOTHING) -> str:
    service = steps.service(SITE, SITE.hosts[0])
    own = kind(**{field.name: getattr(service, field.name) for field in fields(service)})
    change = own.plan_on(running_marathon().facts(), pending)
    return change.diff if change else ""


def test_a_subclass_adds_an_update() -> None:
    def find(self: Any, host: HostFacts, pending: frozenset[str]) -> list[str]:
        return [*super(kind, self)._find_unloaded_updates(host, pending), "a plugin"]

    kind: Any = type("Own", (MarathonService,), {"_find_unloaded_updates": find})
    assert f"older than {CONF}/zk, a plugin" in plan_as(kind, frozenset({f"{CONF}/zk"}))


def test_a_subclass_adds_a_difference() -> None:
    kind = type("Own", (MarathonService,), {"_compare_process": lambda *_: {"heap": ("1g", "2g")}})
    assert "heap: 2g" in plan_as(kind)
