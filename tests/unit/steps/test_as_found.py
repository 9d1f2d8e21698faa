"""Steps on an adopted host: what they leave alone, and that a later change keeps it.

The names and values of entries are a file format, because users have them in their parameter files.
"""

import json
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from runbook.engine.change import Change
from runbook.engine.hosts import Hosts
from runbook.engine.step import FactStep
from runbook.errors import ParameterError, StepFailed
from runbook.hosts.facts.as_found import AsFound, FirstReading
from runbook.hosts.facts.files import LinkStatus, WrongLabel
from runbook.hosts.facts.packages import ChangedFile, ChangedFiles
from runbook.overview.host_report import has_loopback_as_found
from runbook.services.common.daemon.addresses import connection_file
from runbook.services.common.daemon.protection import url_file
from runbook.services.marathon.instances import steps as marathon
from runbook.services.mesos.configuration import desired_master, desired_slave
from runbook.services.registry import trust
from runbook.services.zookeeper import steps as zookeeper
from runbook.site import Site
from runbook.site.as_found import found_on
from runbook.steps import File, Service
from runbook.steps.containers import ServiceContainer
from runbook.steps.permissions import ClosedToOthers
from runbook.steps.units import PackagedUnit, SafePaths
from tests.support.models.containers import with_containers
from tests.support.models.host import STARTED, ModelHost


def plan(host: ModelHost, step: FactStep, as_found: AsFound, *pending: str) -> Change | None:
    state = host.facts()
    state.as_found = as_found
    return step.plan_on(state, frozenset(pending))


def adopted(host: ModelHost, step: FactStep) -> AsFound:
    reading = FirstReading()
    plan(host, step, reading)
    as_found = AsFound(reading.entries)
    assert as_found.entries
    assert plan(host, step, as_found) is None
    return as_found


def test_new_content_keeps_mode_and_owner() -> None:
    host, new = ModelHost().write("/etc/a", "1", mode=0o640, owner="mesos"), File("/etc/a", "2")
    script = new.script(plan(host, new, adopted(host, File("/etc/a", "1"))))
    assert 'chown mesos:root "$t"\nchmod 0640 "$t"' in script


def test_a_private_path_that_was_opened_is_closed_again() -> None:
    host, step = ModelHost().mkdir("/etc/a", 0o750), SafePaths("a", ("/etc/a",))
    as_found = adopted(host, step)
    assert step.script(plan(host.mkdir("/etc/a", 0o755), step, as_found)) == "set -e\nchmod 00750 /etc/a\n"


def test_a_link_stays_but_is_never_written_through() -> None:
    host = ModelHost().write("/etc/a", "1", is_link=True, target="/srv/a")
    host.given[LinkStatus] = host.files["/etc/a"]
    as_found = adopted(host, File("/etc/a", "1"))
    with pytest.raises(StepFailed, match="symbolic link"):
        plan(host, File("/etc/a", "2"), as_found)


def test_a_restart_does_not_enable_a_unit() -> None:
    host = ModelHost().unit("a", 5, enablement="disabled").run(5, "a")
    step = Service("a", restart_if_newer=("/etc/a",))
    assert plan(host, step, adopted(host, step), "/etc/a").actions == ("restart",)


def test_another_url_stays_until_the_members_change() -> None:
    host = ModelHost().write("/etc/zk", "zk://user:violet-crane@zk1:2181/mesos")
    old, new = (url_file("/etc/zk", f"zk://user:violet-crane@{ip}:2181/mesos", "", as_found=True) for ip in "ab")
    as_found = adopted(host, old)
    assert "violet-crane" not in str(as_found)
    assert plan(host, new, as_found).summary == "edit"


def test_a_new_container_keeps_its_policy_and_variables() -> None:
    inspected = {
        "Id": "c1",
        "Name": "/web",
        "Image": "sha256:1",
        "State": {"Running": True},
        "Config": {"Image": "web:1", "Env": ["HOST=hub", "LEVEL=1"]},
        "HostConfig": {"RestartPolicy": {"Name": "unless-stopped"}},
    }
    host = with_containers(inspected, images={"sha256:1": {}}, tagged="sha256:1")
    step = ServiceContainer("web", "web:1", environment={"HOST": "198.51.100.11", "READONLY": "true", "LEVEL": "1"})
    change = plan(host, replace(step, environment={**step.environment, "LEVEL": "2"}), adopted(host, step))
    assert change.diff == "-env LEVEL: 1\n+env LEVEL: 2\n"
    assert change.payload.shell.splitlines()[1:-1] == [
        "export HOST=hub",
        "export LEVEL=2",
        "# the change:",
        "docker create --name web --restart unless-stopped -e LEVEL -e HOST web:1",
    ]


# Entries as 0.5.0 wrote them. If one of these tests fails, restore the words in the product: never edit an entry here.

URL = "zk://198.51.100.11:2181/mesos"
PARAMETERS = """\
name: test
hosts:
  - name: node1
    address: 198.51.100.11
    roles: [zookeeper, mesos_master, mesos_slave, marathon, docker, registry]
registry: {security: insecure}
mesos: {master: {allow_even: true}}
zookeeper: {allow_even: true, conf_dir: /etc/zookeeper, data_dir: %s}
"""
ZOO_CFG = (
    "tickTime=2000\ninitLimit=10\nsyncLimit=5\ndataDir=/var/lib/zookeeper\nclientPort=2181\n"
    "server.1=198.51.100.11:2888:3888\n"
)
UNIT, OWN_UNIT = "/usr/lib/systemd/system/a.service", "/etc/systemd/system/a.service"
Situation = tuple[ModelHost, FactStep]


def site_with(entries: dict[str, str | None], data_dir: str = "/var/lib/zookeeper") -> Site:
    as_found = {name: {"node1": value} for name, value in entries.items()}
    return Site.parse(f"{PARAMETERS % data_dir}as_found: {json.dumps(as_found)}\n", Path("test.yml"))


def file(**status: Any) -> Situation:
    return ModelHost().write("/etc/a", "1", **status), File("/etc/a", "1")


def mislabelled_file() -> Situation:
    host, step = file()
    host.given[WrongLabel] = ("unconfined_u:object_r:admin_home_t:s0", "system_u:object_r:etc_t:s0")
    return host, step


def service(enablement: str = "enabled", modified: float = 1.0, *, enabled: bool = True) -> Situation:
    host = ModelHost().unit("a", 5, enablement=enablement).run(5, "a").write("/etc/a", "1", modified)
    return host, Service("a", enabled=enabled, restart_if_newer=("/etc/a",))


def unit(
    fragment: str = UNIT, drop_in: str = "", packaged: tuple[str, ...] = (UNIT,), changed: str = "", **state: Any
) -> Situation:
    host = ModelHost().install("a", "1-1").unit("a", fragment=fragment, drop_ins=(drop_in,) * bool(drop_in), **state)
    for path in filter(None, (*packaged, fragment, drop_in)):
        host.write(path, f"[Service]\nNice={int(path in packaged)}\n")
    host.owners |= dict.fromkeys(packaged, "a")
    host.given[ChangedFiles] = (ChangedFile(changed, "", packaged[-1]),) if changed else ()
    return host, PackagedUnit("a", "a")


def url(content: str | None) -> Situation:
    host = ModelHost() if content is None else ModelHost().write("/etc/mesos/zk", content)
    return host, connection_file(site_with({}))[-1]


def zoo_cfg(line: str, replacement: str) -> Situation:
    site, host = site_with({}), ModelHost().write("/etc/zookeeper/zoo.cfg", ZOO_CFG.replace(line, replacement))
    return host, zookeeper.settings(site, site.host("node1"))[0]


def no_myid() -> Situation:
    site = site_with({})
    return ModelHost(), zookeeper.identity(site, site.host("node1"))[0]


def container(step: ServiceContainer | None = None, variables: tuple[str, ...] = (), **options: Any) -> Situation:
    inspected = {
        "Id": "c1",
        "Name": "/web",
        "Image": "sha256:1",
        "State": {"Running": True},
        "Config": {"Image": "web:1", "Env": list(variables)},
        "HostConfig": {"RestartPolicy": {"Name": "always"}, **options},
    }
    host = with_containers(inspected, images={"sha256:1": {}}, tagged="sha256:1")
    return host, step or ServiceContainer("web", "web:1")


RELEASED: list[tuple[str, str, Callable[[], Situation]]] = [
    ("mode of /etc/a", "640", lambda: file(mode=0o640)),
    ("owner of /etc/a", "mesos", lambda: file(owner="mesos")),
    ("group of /etc/a", "adm", lambda: file(group="adm")),
    ("mode of /etc/b", "775", lambda: (ModelHost().mkdir("/etc/b", 0o775), SafePaths("b", ("/etc/b",)))),
    ("mode of /srv/b", "1777", lambda: (ModelHost().mkdir("/srv/b", 0o1777), ClosedToOthers("b", ("/srv/b",)))),
    ("SELinux label of /etc/a", "unconfined_u:object_r:admin_home_t:s0", mislabelled_file),
    ("time of /etc/a", "1970-01-12 13:39:20.250000 UTC", lambda: service(modified=STARTED + 60.25)),
    ("enablement of a", "disabled, instead of enabled", lambda: service("disabled")),
    ("enablement of a", "enabled, instead of disabled", lambda: service(enabled=False)),
    (
        "unit of a: /etc/systemd/system/a.service shadows /usr/lib/systemd/system/a.service",
        "checksum 3085c2e3bd49",
        lambda: unit(OWN_UNIT),
    ),
    (
        "unit of a: /etc/systemd/system/a.service is the unit, and no package contains it",
        "checksum 3085c2e3bd49",
        lambda: unit(OWN_UNIT, packaged=("/usr/bin/a",)),
    ),
    (
        "unit of a: foreign drop-in /etc/systemd/system/a.service.d/b.conf",
        "checksum 06db027e2ccb",
        lambda: unit(drop_in=f"{OWN_UNIT}.d/b.conf"),
    ),
    (
        "unit of a: the packaged drop-in /usr/lib/systemd/system/a.service.d/b.conf is disabled",
        "checksum a45d67e19c5e",
        lambda: unit(packaged=(UNIT, f"{UNIT}.d/b.conf")),
    ),
    (
        "unit of a: /usr/lib/systemd/system/a.service was changed after installation (rpm -V: S.5....T.)",
        "checksum bf9498bf1804",
        lambda: unit(changed="S.5....T."),
    ),
    (
        "unit of a: /usr/bin/a was changed after installation (dpkg -V: ??5??????)",
        "checksum 663e07db905a",
        lambda: unit(packaged=(UNIT, "/usr/bin/a"), changed="??5??????"),
    ),
    (
        "unit of a: /usr/bin/a was removed",
        "checksum 85a62e339d6d",
        lambda: unit(packaged=(UNIT, "/usr/bin/a"), changed="missing"),
    ),
    ("unit of a: a is masked (to undo: systemctl unmask a)", "checksum ca92d1f9d16d", lambda: unit(load="masked")),
    ("file /etc/mesos/zk", "absent", lambda: url(None)),
    (
        "file /etc/mesos/zk",
        "zk://zk1:2181/mesos, instead of zk://198.51.100.11:2181/mesos",
        lambda: url("zk://zk1:2181/mesos\n"),
    ),
    ("file /etc/mesos/zk", "another spelling, instead of zk://198.51.100.11:2181/mesos", lambda: url(f" {URL}\n\n")),
    ("file /var/lib/zookeeper/myid", "absent", no_myid),
    ("zoo.cfg: tickTime", "not set, instead of 2000", lambda: zoo_cfg("tickTime=2000\n", "")),
    (
        "zoo.cfg: syncLimit",
        "repeated or in another spelling, instead of 5",
        lambda: zoo_cfg("syncLimit=5\n", "syncLimit=5\n" * 2),
    ),
    (
        "zoo.cfg: server.1",
        "not set, instead of 198.51.100.11:2888:3888",
        lambda: zoo_cfg("server.1=198.51.100.11:2888:3888\n", ""),
    ),
    (
        "container web: restart",
        "unless-stopped, instead of always",
        lambda: container(RestartPolicy={"Name": "unless-stopped"}),
    ),
    (
        "container web: env HOST",
        "hub, instead of node1",
        lambda: container(ServiceContainer("web", "web:1", environment={"HOST": "node1"}), ("HOST=hub",)),
    ),
    ("container web: env LEVEL", "(not shown), instead of -", lambda: container(variables=("LEVEL=1",))),
    (
        "container web: volume /srv/web",
        "-, instead of /data",
        lambda: container(ServiceContainer("web", "web:1", volumes={"/srv/web": "/data"})),
    ),
    (
        "container web: port 81",
        "81/tcp, instead of -",
        lambda: container(PortBindings={"81/tcp": [{"HostIp": "", "HostPort": "81"}]}),
    ),
]


@pytest.mark.parametrize(("name", "value", "situation"), RELEASED, ids=[name for name, *_ in RELEASED])
def test_a_released_entry_keeps_its_difference(name: str, value: str, situation: Callable[[], Situation]) -> None:
    host, step = situation()
    assert plan(host, step, AsFound()) is not None
    assert adopted(host, step).entries == {name: value}
    assert plan(host, step, AsFound(found_on(site_with({name: value}), "node1"))) is None


def test_a_released_entry_keeps_a_link() -> None:
    host, step = file(is_link=True, target="/srv/a")
    host.given[LinkStatus] = host.files["/etc/a"]
    with pytest.raises(StepFailed, match="symbolic link"):
        plan(host, step, AsFound())
    assert plan(host, step, AsFound(found_on(site_with({"link /etc/a": "/srv/a"}), "node1"))) is None


def test_released_entries_of_flags_replace_the_parameters() -> None:
    site = site_with(
        {
            "mesos_master.log_dir": None,
            "mesos_master.hostname": "master1",
            "mesos_slave.resources": "cpus(*):2;cpus(storage):1;mem(*):768;ports:[31000-32000]",
            "marathon.LIBPROCESS_IP": "0.0.0.0",
        }
    )
    host = site.host("node1")
    master, slave = desired_master(site, host), desired_slave(site, host, docker=True)
    assert (master["log_dir"], master["hostname"].value) == (None, "master1")
    assert slave["resources"].value == "cpus(*):2;cpus(storage):1;mem(*):768;ports:[31000-32000]"
    assert marathon.desired(site, host)["LIBPROCESS_IP"].value == "0.0.0.0"


def test_a_released_entry_allows_data_below_tmp() -> None:
    with pytest.raises(ParameterError, match="systemd-tmpfiles"):
        site_with({}, "/tmp/zookeeper")
    assert site_with({"data in /tmp/zookeeper": "zookeeper"}, "/tmp/zookeeper").zookeeper.data_dir == "/tmp/zookeeper"


def test_a_released_entry_leaves_a_docker_without_trust() -> None:
    def clients(entries: dict[str, str | None]) -> list[str]:
        return [host.name for host in trust.clients(Hosts.of(site_with(entries), mode="plan"))]

    assert clients({}) == ["node1"]
    assert clients({"trust in the registry": "none at 198.51.100.11:8600 (insecure)"}) == []


def test_a_released_entry_accepts_a_name_on_the_loopback() -> None:
    facts = ModelHost().write("/etc/hosts", "127.0.1.1 node1\n").facts()
    assert not has_loopback_as_found(facts)
    facts.as_found = AsFound(found_on(site_with({"file /etc/hosts": "node1 is 127.0.1.1"}), "node1"))
    assert has_loopback_as_found(facts)
