"""The table of costs, and the parsers of options and of `zk://`."""

from collections import Counter

import pytest

from runbook.engine.change import Change
from runbook.errors import StepFailed
from runbook.hosts.facts.options import parse_flags, parse_options
from runbook.secrets import mask
from runbook.services.common.daemon.costs import COSTS, Cost, with_costs
from runbook.services.common.daemon.settings import Setting, SettingChange
from runbook.services.common.daemon.zk_url import ZkUrl
from runbook.site.declared import DaemonRole


def judged(role: DaemonRole, name: str, before: str | None, after: str | None) -> Change:
    old, new = (None if value is None else Setting(value, "/etc/a") for value in (before, after))
    return with_costs(Change("restart"), role, [SettingChange(name, old, new)])


@pytest.mark.parametrize("role", COSTS)
def test_each_setting_has_one_row_and_each_refusal_a_way_out(role: DaemonRole) -> None:
    names = Counter(name for row in COSTS[role] for name in row.names.split())
    assert max(names.values()) == 1
    assert all(row.effect for row in COSTS[role] if row.cost is not Cost.RESTART)
    assert all(row.hint for row in COSTS[role] if row.cost is Cost.IDENTITY)


@pytest.mark.parametrize(
    ("role", "name", "before", "after", "gates"),
    [
        ("mesos_master", "offer_timeout", None, "1mins", ("change-setting",)),
        ("mesos_master", "registry_store_timeout", None, "1ms", ("change-setting",)),
        ("marathon", "max_tasks_per_offer", None, "0", ("change-setting",)),
        ("zookeeper", "leaderServes", None, "no", ("change-setting",)),
        ("marathon", "task_launch_timeout", None, "600", ("interrupt-tasks",)),
        ("marathon", "task_launch_timeout", None, "600000", ()),
        ("zookeeper", "maxSessionTimeout", None, "60", ("change-setting",)),
        ("zookeeper", "maxSessionTimeout", None, "60000", ()),
        ("marathon", "task_launch_confirm_timeout", "600000", None, ("interrupt-tasks",)),
        ("mesos_slave", "executor_registration_timeout", "5mins", "90secs", ("interrupt-tasks",)),
        ("mesos_slave", "executor_registration_timeout", None, "90secs", ()),
        ("mesos_slave", "containerizers", None, "docker,mesos", ()),
        ("mesos_slave", "containerizers", None, "docker", ("interrupt-tasks",)),
        ("mesos_master", "GLOG_v", None, "1", ()),
        ("mesos_master", "authenticate_agents", None, "true", ("interrupt-tasks",)),
        ("mesos_master", "slave_ping_timeout", None, "1secs", ("change-setting",)),
        ("mesos_slave", "isolation", None, "cgroups/cpu", ("interrupt-tasks",)),
        ("mesos_slave", "recover", None, "reconnect", ()),
        ("marathon", "framework_name", "marathon", None, ()),
        ("marathon", "failover_timeout", None, "0", ("interrupt-tasks",)),
        ("zookeeper", "forceSync", None, "no", ("change-setting",)),
        ("docker", "bip", None, "10.9.0.1/24", ("interrupt-tasks",)),
    ],
)
def test_gates(role: DaemonRole, name: str, before: str | None, after: str | None, gates: tuple[str, ...]) -> None:
    assert judged(role, name, before, after).gates == gates


def test_the_gate_shows_both_values() -> None:
    assert judged("marathon", "max_apps", "10", "20").consequence.startswith("max_apps: 10 -> 20: ")


@pytest.mark.parametrize(
    ("role", "name", "before"),
    [
        ("zookeeper", "ssl.keyStore.password", "my hunter22"),
        ("mesos_slave", "executor_environment_variables", '{"DATABASE": "hunter22"}'),
    ],
)
def test_the_gate_shows_no_secret(role: DaemonRole, name: str, before: str) -> None:
    consequence = judged(role, name, before, None).consequence
    assert ("hunter22" in consequence, "***" in consequence) == (False, True)


@pytest.mark.parametrize(
    ("name", "shown"),
    [("launch_tokens", "50"), ("launch_token_refresh_interval", "50"), ("launch_token", "***"), ("tokens", "***")],
)
def test_marathons_launch_tokens_are_no_secret(name: str, shown: str) -> None:
    assert str(SettingChange(name, None, Setting("50", "/etc/a"))) == f"{name}: (not set) -> {shown}"
    assert mask(f"--{name} 50") == f"--{name} {shown}"


@pytest.mark.parametrize(
    ("role", "name", "after"),
    [
        ("marathon", "framework_name", "other"),
        ("marathon", "checkpoint", "false"),
        ("mesos_master", "registry", "in_memory"),
        ("mesos_slave", "default_role", "web"),
        ("zookeeper", "dataLogDir", "/ssd"),
        ("docker", "userns-remap", "default"),
    ],
)
def test_identity_is_refused(role: DaemonRole, name: str, after: str) -> None:
    with pytest.raises(StepFailed, match=rf"{name}: \(not set\) -> {after} \(/etc/a\) is refused"):
        judged(role, name, None, after)


def test_options_keep_their_order_and_repetitions() -> None:
    words = ["dockerd", "-H", "fd://", "--debug", "--label=a=b", "-H=tcp://:2375"]
    assert parse_options(words) == [("-H", "fd://"), ("--debug", None), ("--label", "a=b"), ("-H", "tcp://:2375")]


def test_flags() -> None:
    words = ["java", "-Xmx1g", "--ha", "--max_apps", "-1", "--no-strict", "--cluster="]
    assert parse_flags(words, separate=True) == {"ha": "true", "max_apps": "-1", "strict": "false", "cluster": ""}
    assert parse_flags(words)["max_apps"] == "true"


def test_zk_url() -> None:
    assert ZkUrl.parse("zk://me:p@ss@a,b:2182/x/y/\n") == ZkUrl(("a:2181", "b:2182"), "/x/y", "me:p@ss")
    assert ZkUrl.parse("zk://a:1") == ZkUrl(("a:1",), "/")
    assert ZkUrl.parse("a:5050") is None
    assert "p@ss" not in repr(ZkUrl.parse("zk://me:p@ss@a/x"))
