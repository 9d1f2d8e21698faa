"""The addresses of labs, which must not overlap anything else on the machine."""

import subprocess
import sys
import threading
from ipaddress import IPv4Network
from pathlib import Path
from typing import Any, cast

import pytest
from docker.errors import NotFound

from rehearsal import network
from rehearsal.directory import LabDirectory
from rehearsal.engine import Engine
from rehearsal.errors import LabError
from rehearsal.network import free_subnet, routes

# /proc/net/route of a Debian 12 with the bridge of a lab. Addresses are little-endian.
ROUTES = """\
Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT
eth0\t00000000\t010200C0\t0003\t0\t0\t0\t00000000\t0\t0\t0
eth0\t000200C0\t00000000\t0001\t0\t0\t0\t00FFFFFF\t0\t0\t0
br-fb070ea09d6e\t006433C6\t00000000\t0001\t0\t0\t0\tE0FFFFFF\t0\t0\t0
"""


def test_the_default_route_is_ignored() -> None:
    assert list(routes(ROUTES)) == [IPv4Network("192.0.2.0/24"), IPv4Network("198.51.100.0/27")]


@pytest.mark.parametrize(
    ("used", "free"),
    [
        ("192.0.2.0/24", "198.51.100.0/27"),
        ("198.51.100.0/27", "198.51.100.32/27"),
        ("198.51.100.0/25", "198.51.100.128/27"),
    ],
)
def test_a_lab_gets_the_first_free_part(used: str, free: str) -> None:
    assert free_subnet([IPv4Network(used)]) == IPv4Network(free)


def test_a_machine_without_a_free_part_is_reported() -> None:
    with pytest.raises(LabError, match=r"198\.51\.100\.0/24 is in use.*\n.*runbook lab down"):
        free_subnet([IPv4Network("198.51.0.0/16")])


class FakeNetwork:
    """A network as docker-py shows it."""

    def __init__(self, name: str, subnet: str) -> None:
        self.name, self.id = name, "fb070ea09d6e" + "0" * 52
        self.attrs = {"IPAM": {"Config": [{"Subnet": subnet}]}}


class FakeEngine:
    """The networks of an engine, whose routes all labs on the machine see."""

    def __init__(self, table: Path) -> None:
        self.client = self.networks = self
        self.table, self.created = table, dict[str, FakeNetwork]()

    def list(self) -> list[FakeNetwork]:
        return [*self.created.values()]

    def get(self, name: str) -> FakeNetwork:
        if name not in self.created:
            raise NotFound("no such network")
        return self.created[name]

    def create(self, name: str, ipam: Any, **options: object) -> FakeNetwork:
        subnet = ipam["Config"][0]["Subnet"]
        self.created[name] = FakeNetwork(name, subnet)
        address = IPv4Network(subnet).network_address.packed[::-1].hex().upper()
        with self.table.open("a") as table:
            table.write(f"br-{name}\t{address}\t00000000\t0001\t0\t0\t0\tE0FFFFFF\t0\t0\t0\n")
        return self.created[name]


@pytest.fixture
def table(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The routes of the machine."""
    path = tmp_path / "route"
    path.write_text("".join(ROUTES.splitlines(keepends=True)[:3]))
    monkeypatch.setattr(network, "ROUTES", path)
    monkeypatch.setattr(network, "TURN", f"{tmp_path.parent.name}-{tmp_path.name}")
    return path


def test_labs_that_start_at_once_on_their_own_engines_get_different_addresses(tmp_path: Path, table: Path) -> None:
    subnets: list[IPv4Network] = []

    def start(number: int) -> None:
        engine = cast(Engine, FakeEngine(table))
        subnets.append(network.ensure(engine, LabDirectory(tmp_path / str(number)))[1])

    threads = [threading.Thread(target=start, args=(number,)) for number in range(4)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()

    assert sorted(subnets) == [*network.TEST_NET_2.subnets(new_prefix=27)][:4]


def test_a_killed_lab_does_not_block_the_others(tmp_path: Path, table: Path) -> None:
    name = f"\0runbook-lab-{network.TURN}"
    hold = f"import socket; s = socket.socket(socket.AF_UNIX); s.bind({name!r}); print(flush=True); input()"
    with subprocess.Popen(
        [sys.executable, "-S", "-c", hold], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as holder:
        assert holder.stdout is not None
        holder.stdout.readline()
        waiting = threading.Thread(
            target=network.ensure, args=(cast(Engine, FakeEngine(table)), LabDirectory(tmp_path / "lab"))
        )
        waiting.start()
        waiting.join(0.15)
        assert waiting.is_alive(), "it must wait for its turn"
        holder.kill()
        waiting.join(10)
        assert not waiting.is_alive()


def test_addresses_that_something_else_has_taken_are_noticed(tmp_path: Path, table: Path) -> None:
    engine, directory = cast(Engine, FakeEngine(table)), LabDirectory(tmp_path / "lab")
    assert not network.is_taken(engine, directory), "the lab has no network yet"
    network.ensure(engine, directory)
    table.write_text(ROUTES)  # with br-fb070ea09d6e, the bridge of the network itself
    assert not network.is_taken(engine, directory)

    table.write_text(ROUTES.replace("br-fb070ea09d6e", "br-of-another"))
    assert network.is_taken(engine, directory)
