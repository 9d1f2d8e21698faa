"""`zookeeper.settings`: what is written, what asks at a gate, and what is refused before zoo.cfg changes."""

from unittest.mock import MagicMock

import pytest

from runbook.engine.change import Change
from runbook.engine.hosts import Hosts
from runbook.engine.modes import Mode
from runbook.errors import StepFailed
from runbook.services.zookeeper.chapter import ZooKeeper
from runbook.services.zookeeper.config import ZooCfg
from runbook.services.zookeeper.daemon import ZooKeeperDaemon
from runbook.services.zookeeper.running import RunningMember, RunningSettings, running_differences
from runbook.services.zookeeper.settings import declarable
from runbook.services.zookeeper.steps import service, settings
from tests.support.models.host import STARTED, ModelHost, on_models
from tests.support.recorded.zookeeper import HADOOP, ZOO_CFG, recorded, running_member, site


def member(version: str = "3.4.6") -> ModelHost:
    return running_member().write(f"{site().zookeeper.home}/zookeeper-{version}.jar", "")


def edit(host: ModelHost, declared: dict[str, str | None]) -> Change | None:
    desired = site(settings=declared)
    return host.plan(settings(desired, desired.hosts[0])[0])


def test_a_listed_setting_is_written_without_a_gate_and_null_removes_one() -> None:
    change = edit(member(), {"maxClientCnxns": "200", "autopurge.purgeInterval": None})
    assert change is not None
    assert (
        change.payload.content == (HADOOP.replace("autopurge.purgeInterval=24\n", "") + "maxClientCnxns=200\n").encode()
    )
    assert change.gates == ()
    assert edit(member(), {"autopurge.purgeInterval": "24", "snapCount": None}) is None


def test_an_unlisted_setting_asks_before_the_file_is_written() -> None:
    change = edit(member(), {"syncEnabled": "false"})
    assert change is not None
    assert (change.gates, "syncEnabled: true -> false" in change.consequence) == (("change-setting",), True)


@pytest.mark.parametrize(
    ("version", "declared", "message"),
    [
        ("3.8.4", {"maxClientCnxn": "1"}, "did you mean maxClientCnxns"),
        ("3.4.6", {"standaloneEnabled": "false"}, "3.4.6 has no setting standaloneEnabled.*3.5 or later"),
        ("unknown", {"standaloneEnabled": "false"}, "set zookeeper.version"),
        ("3.4.10", {"tcpKeepAlive": "true"}, "3.4.11 or later"),
        ("3.4.6", {"dataLogDir": "/ssd"}, "dataLogDir: /var/lib/zookeeper -> /ssd .* is refused"),
    ],
)
def test_refusals(version: str, declared: dict[str, str | None], message: str) -> None:
    with pytest.raises(StepFailed, match=message):
        edit(member(version), declared)


@pytest.mark.parametrize(("host", "directory"), [(ModelHost(), "/ssd"), (member(), "/var/lib/zookeeper/")])
def test_a_directory_that_leaves_no_data_behind_is_free(host: ModelHost, directory: str) -> None:
    change = edit(host, {"dataLogDir": directory})
    assert change is not None
    assert change.gates == ()


def test_no_restart_activates_a_directory_that_others_wrote() -> None:
    added = member().write(ZOO_CFG, f"{HADOOP}dataLogDir=/ssd\n", STARTED + 100)
    with pytest.raises(StepFailed, match=r"dataLogDir: .* -> /ssd .* is refused"):
        added.plan(service(site()))
    conf = recorded("zookeeper-3.8/leader.conf.txt")
    removed = running_differences(conf.replace("dataLogDir=/tmp/zk/n2", "dataLogDir=/ssd"), ZooCfg(HADOOP), 2)
    with pytest.raises(StepFailed, match=r"dataLogDir: /ssd/data -> /var/lib/zookeeper .* is refused"):
        member().plan(service(site(), RunningSettings("7", {"dataLogDir": removed["dataLogDir"]})))


def test_what_adopt_may_declare() -> None:
    config = ZooCfg(f"{HADOOP}maxClientCnxns=60\nssl.keyStore.password=hunter22\ntypo=1\n")
    assert declarable(config) == {"autopurge.purgeInterval": "24", "autopurge.snapRetainCount": "30"}


def test_a_running_member_gets_its_settings_only_with_its_restart(monkeypatch: pytest.MonkeyPatch) -> None:
    desired, host, calls = site(settings={"clientPortAddress": "192.0.2.9"}), member(), {}
    on_models(monkeypatch, lambda _: host)
    monkeypatch.setattr(Hosts, "apply", lambda _, steps, name, **options: calls.update({name: steps}) or MagicMock())
    monkeypatch.setattr(Hosts, "take_turns", lambda hosts, steps, _, name, *more: hosts.apply(steps, name))
    monkeypatch.setattr(ZooKeeperDaemon, "order", lambda _, hosts: hosts)
    monkeypatch.setattr(RunningMember, "settings", lambda *_: None)
    monkeypatch.setattr(ZooKeeper, "store", lambda *_: None)
    chapter = ZooKeeper(desired, Mode.APPLY)
    chapter.write_member_list.__wrapped__(chapter)
    chapter.start.__wrapped__(chapter)

    early, with_restart = (calls[name](desired.hosts[0]) for name in ("zoo.cfg", "zkServer.sh"))
    assert host.plan(early[0]) is None
    assert b"clientPortAddress" in ModelHost().plan(early[0]).payload.content
    assert b"clientPortAddress" in host.plan(with_restart[0]).payload.content
    assert host.plan(with_restart[-1], ZOO_CFG).actions == ("stop", "start")


@pytest.mark.parametrize(("version", "key"), [("3.4.11", "tcpKeepAlive"), ("3.5.6", "snapshot.trust.empty")])
def test_a_key_is_accepted_from_its_first_release(version: str, key: str) -> None:
    assert f"{key}=true".encode() in edit(member(version), {key: "true"}).payload.content


@pytest.mark.parametrize(("line", "gates"), [("forceSync=no", ("change-setting",)), ("snapCount=9", ())])
def test_a_key_that_others_wrote_has_its_cost(line: str, gates: tuple[str, ...]) -> None:
    host = member().write(ZOO_CFG, f"{HADOOP}{line}\n", STARTED + 100)
    assert host.plan(service(site())).gates == gates
    assert member().write(ZOO_CFG, f"{HADOOP}{line}\n").plan(service(site()), ZOO_CFG).gates == ()


def test_the_start_of_a_stopped_member_asks_about_undeclared_keys() -> None:
    host = ModelHost().write("/usr/bin/java", "", mode=0o755).write(ZOO_CFG, HADOOP)
    assert host.plan(service(site())).gates == ()
    host.write(ZOO_CFG, f"{HADOOP}forceSync=no\n")
    assert set(host.plan(service(site())).gates) == {"activate-foreign-flags", "change-setting"}
    for accepting in (site(settings={"forceSync": "no"}), site(allowed_settings=("forceSync", "autopurge.*"))):
        assert host.plan(service(accepting)).gates == ()
