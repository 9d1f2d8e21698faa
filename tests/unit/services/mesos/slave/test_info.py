"""Which settings Mesos refuses with 'Incompatible slave info', by recorded refusals."""

from pathlib import Path

import pytest

from runbook.services.mesos.slave.info import Machine, SlaveInfo, incompatibilities
from runbook.site.ports import PortRanges
from tests.support.hosts.local import LocalHost
from tests.support.recorded.mesos import payload, text

STATE = payload("three-masters/slave2_state.json")
GIGABYTE = 1 << 30
# the host of the recorded slaves: its 'system/mem_total_bytes'; the disk is what gives the recorded 252899 MB
MACHINE = Machine(cpus=2, memory=25276510208, disk=(252899 << 20) + 5 * GIGABYTE)
FLAGS = {"resources": "ports:[8400-9100]", "hostname": "localhost", "port": "15062"}

REFUSALS = {
    "resources": ["resource ports: [8400-9100] -> [8400-9000]"],
    "resources-grown": ["resource ports: [8400-9100] -> [8400-9200]"],
    "attributes": ["attribute rack: (none) -> r1"],
    "hostname": ["hostname: localhost -> other"],
}


@pytest.mark.parametrize("case", REFUSALS)
def test_a_recorded_refusal_is_read_from_the_log(case: str) -> None:
    refusal = SlaveInfo.of_log(text(f"three-masters/slave-incompatible-{case}.log"))
    assert refusal is not None
    old, new = refusal
    assert [str(difference) for difference in incompatibilities(old, new)] == REFUSALS[case]
    assert old.id == new.id == "03027f2a-2478-484b-971f-9994934aaeb6-S1"


@pytest.mark.parametrize(
    ("case", "changed"),
    [
        ("resources", {"resources": "ports:[8400-9000]"}),
        ("resources-grown", {"resources": "ports:[8400-9200]"}),
        ("attributes", {"attributes": "rack:r1"}),
        ("hostname", {"hostname": "other"}),
    ],
)
def test_each_recorded_refusal_is_predicted(case: str, changed: dict[str, str]) -> None:
    stored = SlaveInfo.of_state(STATE)
    desired = SlaveInfo.desired(FLAGS | changed, MACHINE)
    assert [str(difference) for difference in incompatibilities(stored, desired)] == REFUSALS[case]
    refusal = SlaveInfo.of_log(text(f"three-masters/slave-incompatible-{case}.log"))
    assert refusal is not None
    assert desired.settings() == refusal[1].settings()  # what Mesos itself made of these flags


def test_the_state_of_a_slave_has_its_stored_registration() -> None:
    stored = SlaveInfo.of_state(STATE)
    refusal = SlaveInfo.of_log(text("three-masters/slave-incompatible-resources.log"))
    assert refusal is not None
    assert (stored.id, stored.settings()) == (refusal[0].id, refusal[0].settings())
    assert stored.detected == {"cpus", "mem", "disk"}


@pytest.mark.parametrize(
    "resources",
    [
        "ports:[8400-9100]",
        "ports(*):[8400-8499, 8500-9100]",
        "mem:23081;ports:[8400-9100];cpus:2",
        "disk:252899;cpus:2;ports:[8400-9100];mem:23081",
    ],
)
def test_equal_resources_in_another_notation_are_no_difference(resources: str) -> None:
    desired = SlaveInfo.desired(FLAGS | {"resources": resources}, MACHINE)
    assert incompatibilities(SlaveInfo.of_state(STATE), desired) == []


def test_a_hostname_without_a_flag_counts_as_unchanged() -> None:
    flags = {"resources": "ports:[8400-9100]", "port": "15062"}
    assert incompatibilities(SlaveInfo.of_state(STATE), SlaveInfo.desired(flags, MACHINE)) == []


def test_more_memory_in_the_host_is_a_difference_with_a_hint() -> None:
    grown = Machine(cpus=4, memory=2 * MACHINE.memory, disk=MACHINE.disk)
    differences = incompatibilities(SlaveInfo.of_state(STATE), SlaveInfo.desired(FLAGS, grown))
    assert [(difference.what, difference.detected) for difference in differences] == [
        ("resource cpus", True),
        ("resource mem", True),
    ]
    assert "mem: 23081 -> 47187 (detected on the host" in str(differences[1])
    pinned = FLAGS | {"resources": "cpus:2;mem:23081;ports:[8400-9100]"}
    assert incompatibilities(SlaveInfo.of_state(STATE), SlaveInfo.desired(pinned, grown)) == []


def test_another_port_or_role_and_a_missing_resource_are_differences() -> None:
    flags = {"resources": "ports(prod):[8400-9100];mem:0", "hostname": "localhost"}
    differences = incompatibilities(SlaveInfo.of_state(STATE), SlaveInfo.desired(flags, MACHINE))
    assert [str(difference) for difference in differences] == [
        "port: 15062 -> 5051",
        "resource mem: 23081 -> (none)",
        "resource ports: [8400-9100] -> (none)",
        "resource ports(prod): (none) -> [8400-9100]",
    ]


def test_a_slave_that_never_registered_has_no_differences() -> None:
    stored = SlaveInfo.of_state(STATE | {"id": ""})
    assert incompatibilities(stored, SlaveInfo.desired(FLAGS | {"hostname": "other"}, MACHINE)) == []


def test_a_slave_offers_the_default_ports_without_that_flag() -> None:
    desired = SlaveInfo.desired({}, MACHINE)
    assert desired.resources["ports", "*"] == PortRanges([(31000, 32000)])
    assert desired.port == 5051


def test_small_hosts_offer_half_of_their_resources() -> None:
    resources = Machine(cpus=1, memory=GIGABYTE, disk=8 * GIGABYTE).resources()
    assert (resources["mem"], resources["disk"]) == (512, 4096)


def test_the_last_refusal_in_a_syslog_file_counts() -> None:
    first = text("three-masters/slave-incompatible-hostname.log")
    last = text("three-masters/slave-incompatible-attributes.log")
    lines = [f"Jun  7 09:28:11 A5-302 mesos-slave[4711]: {line}" for line in f"{first}\n{last}".splitlines()]
    refusal = SlaveInfo.of_log("\n".join(lines))
    assert refusal is not None
    assert [str(difference) for difference in incompatibilities(*refusal)] == REFUSALS["attributes"]


def test_a_log_without_refusals_has_none() -> None:
    assert SlaveInfo.of_log(text("three-masters/slave-reregister-after-removal.log")) is None


def test_the_size_of_this_machine_is_read(host: LocalHost, tmp_path: Path) -> None:
    machine = Machine.read(host.facts(), f"{tmp_path}/not/made/yet")
    assert machine.cpus >= 1
    assert machine.memory > 1 << 20
    assert machine.disk > 1 << 20
