"""A machine is what it reports: the daemons' address, the hosts of tasks, and one machine that is listed twice."""

import socket
from unittest.mock import Mock

import pytest

from runbook.engine.hosts import Output
from runbook.errors import EndpointUnreachable
from runbook.operations.adopt import Access
from runbook.operations.backup.addresses import save_addresses
from runbook.overview.checks import evaluate
from runbook.overview.host_report import HostReport
from runbook.services.common.daemon import addresses
from runbook.services.common.daemon.spellings import same_machines
from runbook.services.common.machines import MachineReport
from runbook.services.mesos.host_names import host_names
from tests.support.hosts.loopback import Fleet
from tests.support.models.docker import without_docker
from tests.support.models.system import with_system

INNER, OTHER, OUTER = "192.0.2.1", "192.0.2.2", "203.0.113.1"


def machine(*own: str, hostname: str = "", a: str = "") -> MachineReport:
    """Return a machine with these addresses. `a`: what it resolves that name to."""
    return MachineReport(hostname, "", own, (), {"a": (a,)} if a else {})


def answer(monkeypatch: pytest.MonkeyPatch, reports: dict[str, MachineReport]) -> None:
    monkeypatch.setattr(addresses, "_read_machine_report", lambda host, login, name: reports.get(login.address))
    monkeypatch.setattr(socket, "gethostbyname", lambda name: OUTER)


def test_the_report_has_interfaces_and_names(fleet: Fleet) -> None:
    interfaces = f"'1: lo inet 127.0.0.1/8' '2: eth0 inet {INNER}/24' '3: docker0 inet 172.17.0.1/16'"
    fleet["node1"].program("ip", f"printf '%s\\n' {interfaces}")
    fleet["node1"].program("getent", f"echo '{INNER} STREAM A.example'; echo '{INNER} DGRAM'")
    machine = addresses.machine_of(fleet.site().hosts[0], "zk1")
    assert machine is not None
    assert (machine.addresses, machine.bridges) == ((INNER,), ("172.17.0.1",))
    assert {"zk1", "a.example", INNER} <= machine.spellings


@pytest.mark.parametrize(
    "report", [machine(OTHER, INNER, a=INNER), machine(INNER, a="127.0.1.1"), machine(INNER, a=OUTER)]
)
def test_the_address_of_the_daemons_is_on_an_interface(monkeypatch: pytest.MonkeyPatch, report: MachineReport) -> None:
    answer(monkeypatch, {"a": report})
    assert addresses.ips_of(Access().site(["a"]).hosts) == {"a": INNER}


def test_no_interface_is_guessed(monkeypatch: pytest.MonkeyPatch) -> None:
    answer(monkeypatch, {"a": machine(INNER, OTHER, a="127.0.1.1")})
    with pytest.raises(EndpointUnreachable, match="resolves to none of its interfaces"):
        addresses.ip_of(Access().site(["a"]).hosts[0])
    answer(monkeypatch, {"a": machine(INNER, OTHER, a=OTHER)})  # following the hint
    assert addresses.ip_of(Access().site(["a"]).hosts[0]) == OTHER


def test_a_name_without_an_interface_prevents_no_backup(monkeypatch: pytest.MonkeyPatch) -> None:
    answer(monkeypatch, {"a": machine(INNER, OTHER, a=OUTER)})
    writer = Mock()
    save_addresses(writer, Access().site(["a"]))
    assert writer.add_json.call_args.args[1]["a"]["ip"] == "a"


def test_the_names_of_a_url_cost_one_login(fleet: Fleet, monkeypatch: pytest.MonkeyPatch) -> None:
    fleet["node1"].program("ip", "echo '1: lo inet 127.0.0.1/8'")
    fleet["node1"].program("getent", 'case $2 in (zk?) echo "192.0.2.${2#zk} STREAM";; (*) exit 2;; esac')
    logins = Mock(wraps=addresses.SshSession)
    monkeypatch.setattr(addresses, "SshSession", logins)
    for flag in ("zk", "master"):
        assert same_machines(fleet.site().hosts[0], flag, "zk://zk1,zk2/mesos", f"zk://{INNER},{OTHER}/mesos")
    assert logins.call_count == 1


def test_tasks_are_matched_however_they_are_spelled(monkeypatch: pytest.MonkeyPatch) -> None:
    answer(monkeypatch, {"b": machine(OTHER, hostname="b.example"), "c": machine(hostname="stopped.example")})
    slaves = [("Public.example", INNER), ("second", OTHER), ("b.other", OUTER), ("twin", INNER), ("twin", OTHER)]
    state = {"slaves": [{"id": name, "hostname": name, "pid": f"slave(1)@{ip}:5051"} for name, ip in slaves]}
    names = host_names(Access().site([INNER, "b", "c"]), state)
    expected = {"PUBLIC.example.": "192-0-2-1", "second": "b", OTHER: "b", "stopped": "c"}
    assert {spelling: names[spelling] for spelling in expected} == expected
    assert [spelling for spelling in ("b.other", "twin", "") if spelling in names] == []


@pytest.mark.parametrize(
    ("second", "names", "severity", "cause"),
    [
        (INNER, {"b": INNER}, "problem", "same as 192-0-2-1"),
        (OTHER, {"b": OTHER}, "ok", "b"),  # a clone
        (OTHER, {"b": OUTER}, "problem", OTHER),
        (OTHER, {}, "problem", "not resolved"),
    ],
)
def test_check_compares_machines_and_their_names(second: str, names: dict[str, str], severity: str, cause: str) -> None:
    site = Access().site([INNER, "b"])
    models = (with_system(without_docker(), address, names=names) for address in (INNER, second))
    clock = Output("first=0\nlast=0\n", "", 0)
    reports = [HostReport(host, clock, model.facts(), {}) for host, model in zip(site.hosts, models, strict=True)]
    findings = evaluate(site, reports)["address"]
    assert [(finding.severity, finding.cause) for finding in findings] == [("ok", INNER), (severity, cause)]
