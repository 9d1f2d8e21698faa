"""What yum offers, and what rpm knows of providers and headers."""

from pathlib import Path

import pytest

from runbook.hosts.facts import Found, Missing, Unknown
from runbook.hosts.facts.fact import AnyFact, Fetched
from runbook.hosts.facts.packages import ChangedFile, PackageBuild, PackageHeader, ProvidedVersions, Providers
from runbook.hosts.facts.yum import Offer, OfferedPackage
from tests.support.models.given_facts import of_centos7, printing

RECORDED = Path(__file__).parents[3] / "payloads" / "yum-3.4.3"
ENGINE = OfferedPackage("docker-engine")
BASH = "bash\t4.2-1\tx86_64\tab12\tbuilder\t/bin/sh\tlibc.so.6()(64bit)\n"


def offer(listed: str, status: int = 0) -> object:
    cleaned, usable = ((RECORDED / f"{name}.txt").read_text() for name in ("clean", "repolist"))
    output = f"{cleaned}status 0\n{listed}status {status}\n{usable}status 0\n"
    return printing({OfferedPackage: Fetched(0, output)})[ENGINE]


@pytest.mark.parametrize(
    ("listed", "status", "version", "message"),
    [
        ((RECORDED / "list.txt").read_text(), 0, "1.12.6-1.el7.centos", ""),
        ("Available Packages\ndocker-engine.x86_64\n      3:25.0.5-1.el7   stable\n", 0, "25.0.5-1.el7", ""),
        ("Error: No matching Packages to list\n", 1, "", "Error: No matching Packages to list"),
    ],
)
def test_an_offer_names_the_skipped_repositories(listed: str, status: int, version: str, message: str) -> None:
    assert offer(listed, status) == Found(Offer(version, message, ("base", "updates")))


@pytest.mark.parametrize(("listed", "status"), [("", 0), ("", 124), ("Error: rpmdb open failed\n", 1), ("hello\n", 0)])
def test_a_yum_that_fails_is_not_a_yum_without_the_package(listed: str, status: int) -> None:
    assert isinstance(offer(listed, status), Unknown)


@pytest.mark.parametrize("fact", [ProvidedVersions("mesos"), Providers(("mesos",)), PackageHeader("mesos")])
@pytest.mark.parametrize(
    "output", [of_centos7("rpm-4.11.3-broken-database", "rpm -q"), Fetched(0), Fetched(1), Fetched(0, "hello\n")]
)
def test_an_rpm_that_fails_proves_nothing(fact: AnyFact, output: Fetched) -> None:
    assert isinstance(printing({type(fact): output})[fact], Unknown)


def test_each_capability_has_its_own_versions() -> None:
    host = printing({ProvidedVersions: Fetched(1, "lib\t2.1-19\nlib.so.2\t\nlib\t1:3\nno package provides apr\n")})
    assert host.existing(map(ProvidedVersions, ["lib", "lib.so.2", "apr"])) == [{"2.1-19", "1:3"}, {""}]
    assert host[ProvidedVersions("apr")] == Missing()


def test_providers_are_known_only_if_each_capability_is_answered() -> None:
    output = Fetched(2, f"{BASH}no package provides apr\n", "error: file /gone: No such file or directory\n")
    host = printing({Providers: output})
    bash = PackageBuild("bash", "4.2-1", "x86_64", "ab12", "builder", ("/bin/sh", "libc.so.6()(64bit)"))
    assert host.value(Providers(("/bin/sh", "apr", "/gone"))) == {bash}
    assert isinstance(host[Providers(("/bin/sh", "apr", "/gone", "mesos"))], Unknown)


def test_a_changed_file_reads_as_rpm_prints_it() -> None:
    files = ChangedFile("missing", "c", "/a"), ChangedFile("S.5....T.", "", "/b")
    assert list(map(str, files)) == ["missing   c /a", "S.5....T.    /b"]
