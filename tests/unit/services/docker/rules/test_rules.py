"""The rules for Docker: its daemon, its settings, its storage and its network."""

import shlex
from dataclasses import replace

import pytest

from runbook.cluster.causes import Area, logged
from runbook.cluster.causes.catalogue import causes_of
from runbook.cluster.causes.rule import CannotTell, Rule
from runbook.engine.hosts import Hosts
from runbook.errors import HostUnreachable
from runbook.hosts.facts import Unknown
from runbook.hosts.facts.containers import InspectedContainer, RunningContainers
from runbook.hosts.facts.docker import SETTINGS
from runbook.hosts.facts.firewall import FilterRule, FilterRules, FilterTable, NatRules
from runbook.hosts.facts.logs import JournalLines, LogLines
from runbook.hosts.facts.names import Interfaces
from runbook.services.common.rules.starting import down
from runbook.services.docker.chapter import explain
from runbook.services.docker.rules import daemon, network, storage
from runbook.views.findings import Finding
from tests.support.models.cluster import ModelCluster
from tests.support.models.docker import STOPPED, add_container, running_docker, silenced, stopped_docker
from tests.support.models.host import CLOCK, ModelHost, on_models
from tests.support.samples.mesos_site import site

HANGS = Unknown("Docker did not answer within 5 s", has_hung=True)


def found(rule: Rule, host: ModelHost) -> list[Finding]:
    return ModelCluster(site(), {"node1": host}).found(rule, "node1")


def ids(rule: Rule, host: ModelHost) -> list[str]:
    return [finding.id for finding in found(rule, host)]


def failed(*log: str) -> ModelHost:
    host = stopped_docker(active="failed", properties={"Result": "exit-code", "ExecMainStatus": "1"})
    host.given[JournalLines] = LogLines(tuple(f"[  900.000000] node1 dockerd[7]: {line}" for line in log))
    return host


def test_unreachable_host_is_the_only_finding(monkeypatch: pytest.MonkeyPatch) -> None:
    on_models(monkeypatch, lambda name: Unknown("node1 is down", HostUnreachable("node1 is down")))
    (finding,) = explain(Hosts.of(site()).only("node1"))
    assert (finding.id, finding.evidence.splitlines()[0]) == ("host.unreachable", "node1 is down")


# the daemon


def test_a_daemon_that_answers_or_is_stopped_is_not_hung() -> None:
    assert ids(daemon.answers, running_docker()) == ids(daemon.answers, stopped_docker()) == []
    assert ids(daemon.LOG, running_docker()) == []


def test_a_daemon_hangs_even_if_only_its_list_does() -> None:
    partly = running_docker()
    partly.given[RunningContainers] = HANGS
    for host in (silenced(running_docker(), HANGS), partly):
        (finding,) = found(daemon.answers, host)
        assert (finding.id, finding.evidence) == ("docker.hung", "process 7 runs: Docker did not answer within 5 s")
        assert "ends all containers on node1" in finding.hint
        assert ids(daemon.LOG, host) == []


def test_a_failed_unit_that_docker_requires_is_quoted_in_place_of_a_start() -> None:
    host = stopped_docker(properties={"Requires": "docker.socket basic.target"})
    host.unit("docker.socket", id="docker.socket", active="failed")
    host.given[JournalLines] = LogLines(("Failed to create listening socket (/run/docker.sock): Address in use",))
    (finding,) = found(down(daemon.DockerOnHost), host)
    assert "requires docker.socket, which has failed; its log ends with: Failed to create" in finding.evidence
    assert finding.command == "systemctl status -l -- docker.socket"


@pytest.mark.parametrize("result", ["service-failed-permanent", "service-start-limit-hit"])
def test_a_socket_that_fails_with_docker_does_not_hide_its_last_words(result: str) -> None:
    host = failed('level=fatal msg="something without a rule"')
    unit = host.units["docker"]
    host.units["docker"] = replace(unit, properties={**unit.properties, "Requires": "docker.socket"})
    host.unit("docker.socket", id="docker.socket", active="failed", properties={"Result": result})
    assert ids(down(daemon.DockerOnHost), host) == []
    assert "something without a rule" in found(daemon.LOG, host)[0].evidence


def test_a_daemon_that_has_just_started_is_not_restarted() -> None:
    host = silenced(running_docker(), HANGS).run(7, "/usr/bin/dockerd", started=round(CLOCK.uptime - 2) * 100)
    assert ids(daemon.answers, host) == ["docker.silent"]


def test_a_socket_that_is_gone_is_named_only_if_docker_had_it() -> None:
    assert ids(daemon.answers, silenced(running_docker(), STOPPED)) == ["docker.socket-gone"]
    assert ids(daemon.answers, silenced(running_docker(), STOPPED).write(daemon.SOCKET, "")) == ["docker.silent"]
    assert ids(daemon.answers, silenced(running_docker("/usr/bin/dockerd -H tcp://:1"), STOPPED)) == ["docker.silent"]


def test_a_suspended_containerd_is_named() -> None:
    (finding,) = found(daemon.answers, running_docker().run(9, "/usr/bin/docker-containerd", state="T"))
    assert finding.command == "kill -CONT 9"


_FILE = "unable to configure the Docker daemon with file /etc/docker/daemon.json: "
_DRIVER = "Error starting daemon: error initializing graphdriver: "


@pytest.mark.parametrize(
    ("line", "name"),
    [
        (f"{_FILE}the following directives are specified both as a flag and in the configuration file:", "set-twice"),
        (f"{_FILE}invalid character '}}' looking for beginning of object key string", "settings-invalid"),
        (f"{_FILE}the following directives don't match any configuration option: x", "settings-invalid"),
        ("Status: unknown flag: --old", "unknown-flag"),
        ("failed to start daemon: failed to set log opts: logger: no log driver named 'x' is", "log-settings"),
        (f"{_DRIVER}/var/lib/docker contains several valid graphdrivers: overlay, overlay2", "several-storage-drivers"),
        (f"{_DRIVER}driver not supported", "storage-driver"),
        (f"{_DRIVER}mkdir /var/lib/docker/overlay2: no space left on device", "cannot-write"),
        ("Error starting daemon: pid file found, ensure docker is not running or delete", "another-daemon"),
        ("failed to load listeners: no sockets found via socket activation", "no-socket-unit"),
        ("Error starting daemon: Error initializing network controller: list bridge addresses failed", "network-fails"),
        ("Error starting daemon: Devices cgroup isn't mounted", "no-cgroups"),
        ("Error starting daemon: Error loading key file /etc/docker/key.json: unable to decode", "key-damaged"),
        ("panic: something new", "failed"),
    ],
)
def test_daemon_that_ended_has_one_cause(line: str, name: str) -> None:
    (finding,) = found(daemon.LOG, failed("Starting up", line))
    assert finding.id.partition(".")[2] == name
    assert line in finding.evidence


@pytest.mark.parametrize(
    ("text", "has_default_root", "is_moved"),
    [('{"debug": true,}', True, False), ("", True, True), ('{"data-root": "/data",}', True, False), ("", False, False)],
)
def test_invalid_settings_are_moved_aside_only_if_they_are_empty(
    text: str, has_default_root: bool, is_moved: bool
) -> None:
    host = failed(f"{_FILE}invalid character").write(SETTINGS, text)
    if has_default_root:
        host.mkdir("/var/lib/docker/containers")
    (finding,) = found(daemon.settings, host) + found(daemon.LOG, host)
    assert (finding.id, finding.command.startswith("mv ")) == ("docker.settings-invalid", is_moved)


@pytest.mark.parametrize(
    ("text", "version", "count"),
    [("{,", "1.11.1", 1), ("[]", "1.11.1", 1), ("", "20.10.24", 1), ("", "25.0.1", 0), ("{}", "1.11.1", 0)],
)
def test_invalid_settings_of_a_running_daemon_are_a_risk(text: str, version: str, count: int) -> None:
    host = running_docker(version=version).write(SETTINGS, text)
    assert ids(daemon.settings, host) == ["docker.settings-break-next-start"] * count


# storage


def pool(data: str, metadata: str = "10 MB", minimum: str = "") -> dict[str, str]:
    """Return the report of a default pool, whose loop file is on a disk with 9 GB free. Docker 1.11 has no minimum."""
    report = {"Data Space Used": data, "Data Space Total": "107.4 GB", "Data Space Available": "9 GB"}
    report |= {"Metadata Space Used": metadata, "Metadata Space Total": "2.147 GB"}
    if minimum:
        report["Thin Pool Minimum Free Space"] = minimum
    return report


@pytest.mark.parametrize(
    ("reports", "causes"),
    [
        ({}, []),
        ({"Data loop file": "/data", **pool("2 GB", minimum="10.74 GB")}, ["docker.loop-files"]),
        (pool("104 GB", minimum="10.74GB"), ["docker.thin-pool-full"]),
        (pool("104 GB"), ["docker.thin-pool-full"]),
        (pool("96 GB"), []),
        (pool("50 GB", metadata="2.1 GB", minimum="10.74 GB"), ["docker.thin-pool-full"]),
        (pool("104 GB", metadata="2.1 GB", minimum="1.074 GB"), []),
        (pool("107.4 GB", minimum="0 B"), ["docker.thin-pool-full"]),
        (pool("0 B", minimum="0 B") | {"Data Space Total": "0 B"}, []),
    ],
)
def test_the_pool_is_judged_by_the_report(reports: dict[str, str], causes: list[str]) -> None:
    assert ids(storage.pool, running_docker(reports=reports)) == causes


@pytest.mark.parametrize(("count", "causes"), [(3, []), (80, ["docker.exited-containers"])])
def test_many_exited_containers_are_a_risk(count: int, causes: list[str]) -> None:
    host = running_docker()
    for number in range(count):
        add_container(host, f"mesos-{number}", ExitCode=0)
    assert ids(storage.exited, host) == causes
    assert all(finding.measure == count for finding in found(storage.exited, host))


@pytest.mark.parametrize(
    ("line", "causes"),
    [
        ("devmapper: Thin Pool has 812 free data blocks which is less than minimum", ["docker.thin-pool-full"]),
        ("mkdir /sys/fs/cgroup/memory/docker/ab: cannot allocate memory", ["docker.memory-cgroups-leaked"]),
        ('exec: \\"runc\\": executable file not found in $PATH', ["docker.runtime-missing"]),
        (
            'failed to retrieve runc version: exec: "runc": executable file not found in $PATH',
            ["docker.runtime-missing"],
        ),
        ('failed to retrieve docker-init version: exec: "docker-init": executable file not found in $PATH', []),
    ],
)
def test_running_daemon_that_starts_no_container_has_a_cause(line: str, causes: list[str]) -> None:
    host = running_docker()
    host.given[JournalLines] = LogLines((line,))
    assert ids(storage.starts, host) == causes


def test_failures_before_the_last_start_of_a_container_are_over() -> None:
    host = add_container(running_docker(), "new", StartedAt="1970-01-12T13:46:30Z")
    host.given[JournalLines] = LogLines(("Thin Pool has 8 free",))
    host.given[JournalLines(("--since", "@999990", "-u", "docker"), 500)] = LogLines(())
    assert ids(storage.starts, host) == []
    with pytest.raises(CannotTell):  # without systemd there is no journal
        ids(storage.starts, replace(host, units={}))


# network


def table(*rules: str) -> FilterTable:
    return FilterTable(tuple(FilterRule(tuple(shlex.split(rule))) for rule in rules))


def networked(command: str = "/usr/bin/dockerd") -> ModelHost:
    host = running_docker(command).write("/sys/class/net/docker0/flags", "0x1003\n")
    host.given[NatRules] = table("-A PREROUTING -m addrtype --dst-type LOCAL -j DOCKER")
    host.given[FilterRules] = table("-P FORWARD DROP", "-A FORWARD -o docker0 -j DOCKER")
    host.given[Interfaces] = (("lo", "127.0.0.1"), ("docker0", "172.17.0.1"))
    return host


def test_a_whole_network_has_no_finding() -> None:
    assert ids(network.chains, networked()) == ids(network.bridge, networked()) == []


@pytest.mark.parametrize("fact", [NatRules, FilterRules])
def test_flushed_rules_are_found_if_docker_manages_them(fact: type) -> None:
    hosts = [
        networked(),
        networked("/usr/bin/dockerd --iptables=false"),
        networked().write(SETTINGS, '{"iptables": false}'),
    ]
    for host in hosts:
        host.given[fact] = table("-P INPUT ACCEPT")
    assert [ids(network.chains, host) for host in hosts] == [["docker.chains-gone"], [], []]


HAIRPIN = "-A POSTROUTING -s 172.17.0.2/32 -d 172.17.0.2/32 -p tcp -m tcp --dport 80 -j MASQUERADE"


def bridged(option: str, *rules: str, address: str = "172.17.0.2") -> ModelHost:
    host = add_container(networked(f"/usr/bin/dockerd {option}"), "web")
    host.given[InspectedContainer("id-web")].inspected["NetworkSettings"] = {"IPAddress": address}
    host.given[NatRules] = table("-A PREROUTING -j DOCKER", *rules)
    return host


@pytest.mark.parametrize("option", ["", "--iptables=false"])
def test_containers_without_nat_are_found(option: str) -> None:
    host = bridged(option, HAIRPIN, "-A POSTROUTING -s 192.168.122.0/24 -j MASQUERADE")
    (finding,) = found(network.masquerading, host)
    assert finding.id == "docker.no-nat"
    assert "172.17.0.2" in finding.evidence


@pytest.mark.parametrize(
    ("rules", "has_nat"),
    [
        (["-A POSTROUTING -o eth+ -j MASQUERADE"], True),
        (["-A POSTROUTING -o tun0 -j MASQUERADE"], False),
        (["-A POSTROUTING -m mark --mark 0x4000/0x4000 -j MASQUERADE"], False),
        (["-A UNUSED -j MASQUERADE"], False),
        (["-A POSTROUTING -s 172.17.0.0/16 -j ACCEPT", "-A POSTROUTING -j MASQUERADE"], False),
    ],
)
def test_only_a_rule_on_the_way_of_a_container_is_its_nat(rules: list[str], has_nat: bool) -> None:
    routes = "Iface\neth0 00000000 010200C0 0003 0 0 0 00000000 0 0 0\ntun0 0000080A 00000000 1 0 0 0 0000FFFF 0 0 0\n"
    host = bridged("--iptables=false", *rules).write("/proc/net/route", routes)
    assert ids(network.masquerading, host) == ([] if has_nat else ["docker.no-nat"])


def test_nat_may_be_anybodys_or_needless() -> None:
    hosts = [
        bridged("", "-A POSTROUTING -s 172.17.0.0/16 ! -o docker0 -j MASQUERADE", HAIRPIN),
        bridged("--iptables=false", "-A POSTROUTING -o eth0 -j SNAT --to-source 198.51.100.11"),
        bridged(
            "--iptables=false", "-A POSTROUTING -g POST_public_allow", "-A POST_public_allow ! -o lo -j MASQUERADE"
        ),
        bridged("--ip-masq=false"),
        bridged("--iptables=false", address=""),
        networked("/usr/bin/dockerd --iptables=false"),
    ]
    assert [ids(network.masquerading, host) for host in hosts] == [[]] * len(hosts)


def test_the_bridge_is_that_of_the_daemon() -> None:
    (finding,) = found(network.bridge, networked().write("/sys/class/net/docker0/flags", "0x1002\n"))
    assert finding.command == "ip link set docker0 up"
    assert ids(network.bridge, networked("/usr/bin/dockerd -b br0")) == ["docker.bridge-gone"]
    assert ids(network.bridge, networked("/usr/bin/dockerd --bridge=none")) == []


def test_the_logs_of_a_bundle_reveal_that_the_chains_were_gone() -> None:
    line = "iptables failed: iptables --wait -t nat -A DOCKER -p tcp: iptables: No chain/target/match by that name."
    assert [cause.id for cause, _ in logged([line], causes_of([Area.DOCKER]))] == ["docker.chains-gone"]
