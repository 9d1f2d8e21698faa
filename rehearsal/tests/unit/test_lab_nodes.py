"""The capabilities of nodes, and the limits of a lab."""

from unittest.mock import Mock

import pytest

import rehearsal as labs
from rehearsal.errors import LabError
from rehearsal.nodes import CAPABILITIES, Node, await_units, capabilities, require_memory

MEMINFO = "MemTotal:       24684352 kB\nMemAvailable:   1376256 kB\nHugePages_Total:       0\n"


def status(bounding: str) -> str:
    return f"Name:\tsh\nCapEff:\t0000000000000000\nCapBnd:\t{bounding}\nCapAmb:\t0000000000000000\n"


def test_nodes_get_the_capabilities_that_the_kernel_grants() -> None:
    # measured on a kernel that withholds CAP_SYS_RESOURCE (24) and grants 0 to 40 otherwise
    assert set(capabilities(status("000001fffeffffff"))) == set(CAPABILITIES) - {"SYS_RESOURCE"}


def test_capabilities_have_the_numbers_of_linux() -> None:
    # capabilities(7) and linux/capability.h: CAP_NET_ADMIN 12, CAP_SYS_ADMIN 21, CAP_AUDIT_READ 37
    assert capabilities(status(f"{1 << 12 | 1 << 21 | 1 << 37:016x}")) == ["NET_ADMIN", "SYS_ADMIN", "AUDIT_READ"]
    assert capabilities(status("0000000000000000")) == []


def test_too_little_memory_is_reported_before_a_node_is_started() -> None:
    require_memory(2, MEMINFO)

    with pytest.raises(LabError, match=r"3 nodes need 1\.9 GB of memory, and 1\.3 are available"):
        require_memory(3, MEMINFO)


@pytest.mark.parametrize("count", [0, -1, 21])
def test_a_lab_has_one_to_twenty_nodes(count: int) -> None:
    with pytest.raises(LabError, match=f"1 to 20 nodes, not {count}"):
        labs.up(count)


@pytest.mark.parametrize(
    "answers",
    [
        [(b"running\n", None)],
        [(None, b"systemctl: unrecognized option '--wait'\n"), (b"starting\n", None), (b"degraded\n", None)],
    ],
    ids=["Debian", "219"],
)
def test_the_boot_is_awaited_with_any_systemd(answers: list[tuple[bytes | None, bytes | None]]) -> None:
    container = Mock(exec_run=Mock(side_effect=[Mock(output=output, exit_code=1) for output in answers]))

    await_units(container, Node("node1", "192.0.2.11", "container"))

    assert container.exec_run.call_count == len(answers)
