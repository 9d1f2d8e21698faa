"""The facts of a host's system, disks and addresses, and the functions over them."""

from typing import Any

import pytest

from runbook.hosts.facts import FactUnknown, Found, Missing, Unknown
from runbook.hosts.facts.disks import QuickUsage, XfsHasFileTypes
from runbook.hosts.facts.fact import AnyFact, Fetched
from runbook.hosts.facts.host import FactBatch
from runbook.hosts.facts.listeners import ListeningSockets, listeners
from runbook.hosts.facts.names import Interfaces, NameAddresses, ResolvedName
from runbook.hosts.facts.packages import PackageVersion, RpmFile
from runbook.hosts.facts.processes import Process, WorkingDirectories
from runbook.hosts.facts.system import LoadableModule, ProgramPath, SystemName, Uname, loopback_names
from runbook.hosts.facts.units import FailedUnits, SystemState
from tests.support.models.host import ModelHost

FAILED = "UNIT LOAD ACTIVE SUB DESCRIPTION\n● kdump.service loaded failed failed Crash\n\n1 loaded units listed.\n"
ALIAS = "192.0.2.1   STREAM a.example\n192.0.2.1   DGRAM\n"
CASES = [
    (Uname(), Fetched(0, "a.b 3.10.0 x86_64\n"), SystemName("a.b", "3.10.0")),
    (ProgramPath("awk"), Fetched(0, "/usr/bin/awk\n"), "/usr/bin/awk"),
    (LoadableModule("overlay"), Fetched(0, "no\n"), False),
    (QuickUsage("/var/log"), Fetched(1, "12\t/var/log\n", "du: cannot access 'x'"), 12 * 1024),
    (XfsHasFileTypes("/"), Fetched(0, "naming   =version 2   bsize=4096   ascii-ci=0 ftype=0\n"), False),
    (SystemState(), Fetched(1, "degraded\n"), "degraded"),
    (FailedUnits(), Fetched(0, FAILED), ("kdump.service",)),
    (WorkingDirectories(), Fetched(0, "/\n/tmp/a b\nend\n"), ("/", "/tmp/a b")),
    (
        NameAddresses("a"),
        Fetched(0, ALIAS),
        ResolvedName(("192.0.2.1",), "a.example"),
    ),
    (Interfaces(), Fetched(0, "2: eth0    inet 192.0.2.1/24 brd 192.0.2.255\n"), (("eth0", "192.0.2.1"),)),
    (RpmFile("/m.rpm"), Fetched(0, "package marathon 1.1.1-1\n"), PackageVersion("marathon", "1.1.1-1")),
]


def answer(fact: AnyFact, fetched: Fetched) -> Any:
    return FactBatch((fact,)).answers(fetched)[fact]


@pytest.mark.parametrize(("fact", "fetched", "value"), CASES)
def test_only_a_proper_answer_is_found(fact: AnyFact, fetched: Fetched, value: object) -> None:
    assert answer(fact, fetched) == Found(value)
    for failure in (Fetched(0), Fetched(0, "some other text\n"), Fetched(1, "", "error"), Fetched(124)):
        assert isinstance(answer(fact, failure), Unknown)


@pytest.mark.parametrize("fact", [QuickUsage("/gone"), SystemState()])
def test_what_does_not_exist_is_missing(fact: AnyFact) -> None:
    assert answer(fact, Fetched(0, "none\n")) == Missing()


def test_only_the_processes_of_the_named_ports_are_read() -> None:
    host = ModelHost(given={Process(1): Unknown("not needed")}).listen(22, 1).listen(2049)
    host.run(7, "java", "Main").listen(2181, 7).listen(2181, 7, "::")
    host.run(8, "java", "Main", in_container=True).listen(2888, 8)
    kernel, own, contained = listeners(host.facts(), {2049, 2181, 2888})
    assert str(kernel) == "pid ? (unknown process)"
    assert (own.is_daemon("Main"), contained.is_daemon("Main")) == (True, False)


def test_unknown_sockets_are_not_free() -> None:
    with pytest.raises(FactUnknown, match="no ss"):
        listeners(ModelHost(given={ListeningSockets: Unknown("no ss")}).facts(), {22})


def test_the_first_line_with_a_name_and_an_ipv4_address_counts() -> None:
    lines = ["::1 a", "# 192.0.2.1 a", "127.0.1.1 A # b", "192.0.2.1 a.example b", "127.0.0.1 localhost a.example b"]
    host = ModelHost("a.example").write("/etc/hosts", "\n".join(lines))
    assert loopback_names(host.facts(), "b", "localhost") == (("a", "127.0.1.1", 3),)
