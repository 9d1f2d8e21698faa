"""Installed packages and their files, on the answers of rpm 4.11.3."""

import pytest

from runbook.hosts.facts import Found, Missing, Unknown
from runbook.hosts.facts.fact import AnyFact, Fetched
from runbook.hosts.facts.packages import (
    ChangedFile,
    ChangedFiles,
    InstalledPackage,
    OwningPackage,
    PackageFiles,
    PackageVersion,
)
from tests.support.models.given_facts import of_centos7, printing

FACTS = (InstalledPackage("mesos"), PackageFiles("mesos"), ChangedFiles("mesos"), OwningPackage("/usr/bin/mesos"))
NOT_INSTALLED = "package mesos is not installed\n"


def answer(fact: AnyFact, fetched: Fetched) -> object:
    return printing({type(fact): fetched})[fact]


def test_packages_are_installed_or_missing() -> None:
    text = f"kernel 3.10.0-1 5\nkernel 3.10.0-2 6\n{NOT_INSTALLED}"
    host = printing({InstalledPackage: Fetched(1, text)})
    assert host.existing(map(InstalledPackage, ("kernel", "mesos"))) == [PackageVersion("kernel", "3.10.0-2", 6)]


@pytest.mark.parametrize("fact", FACTS, ids=repr)
def test_a_broken_database_does_not_mean_not_installed(fact: AnyFact) -> None:
    broken = of_centos7("rpm-4.11.3-broken-database", "rpm -q mesos")
    assert broken.out == NOT_INSTALLED
    assert answer(fact, broken) == Unknown("error: cannot open Packages database in /var/lib/rpm")


@pytest.mark.parametrize("fact", FACTS, ids=repr)
def test_silence_proves_nothing(fact: AnyFact) -> None:
    assert isinstance(answer(fact, Fetched(0)), Unknown)


@pytest.mark.parametrize(
    ("fact", "fetched"),
    [
        (PackageFiles("mesos"), Fetched(1, NOT_INSTALLED)),
        (ChangedFiles("mesos"), Fetched(1, NOT_INSTALLED * 2)),
        (OwningPackage("/a"), Fetched(1, "file /a is not owned by any package\n")),
        (OwningPackage("/a"), Fetched(1, "", "error: file /a: No such file or directory\n")),
    ],
)
def test_what_rpm_denies_is_missing(fact: AnyFact, fetched: Fetched) -> None:
    assert answer(fact, fetched) == Missing()


def test_the_files_of_a_package() -> None:
    assert answer(PackageFiles("a"), Fetched(0, "/etc/a b\n/usr/bin/a\n")) == Found(("/etc/a b", "/usr/bin/a"))
    assert answer(PackageFiles("a"), Fetched(0, "(contains no files)\n")) == Found(())
    assert answer(OwningPackage("/etc"), Fetched(0, "owner filesystem\nowner a\n")) == Found("filesystem")


def test_changed_files() -> None:
    text = "S.5....T.  c /etc/a b\nmissing     /usr/bin/a (Permission denied)\nverified 1\n"
    changed = (ChangedFile("S.5....T.", "c", "/etc/a b"), ChangedFile("missing", "", "/usr/bin/a"))
    assert answer(ChangedFiles("a"), Fetched(0, text)) == Found(changed)
    assert answer(ChangedFiles("a"), Fetched(0, "verified 0\n")) == Found(())
    assert isinstance(answer(ChangedFiles("a"), Fetched(0, "verified 1\n")), Unknown)
