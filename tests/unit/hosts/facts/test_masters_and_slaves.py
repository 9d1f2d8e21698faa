"""The facts that masters and slaves need besides files, units and processes."""

import os
from collections.abc import Callable
from pathlib import Path

import pytest

from runbook.hosts.facts import Unknown
from runbook.hosts.facts.fact import AnyFact, Fetched
from runbook.hosts.facts.files import matching_files
from runbook.hosts.facts.logs import MatchingLines
from runbook.hosts.facts.system import BOOT_ID, Capacity, ProgramVersion
from tests.support.hosts.local import LocalHost
from tests.support.models.given_facts import printing


@pytest.mark.parametrize("fact", [Capacity(), ProgramVersion("mesos-slave"), MatchingLines("/log", ("a",))])
@pytest.mark.parametrize("fetched", [Fetched(0), Fetched(0, "a babble\n"), Fetched(2, "", "failed"), Fetched(124)])
def test_output_that_proves_nothing_is_unknown(fact: AnyFact, fetched: Fetched) -> None:
    assert isinstance(printing({type(fact): fetched})[fact], Unknown)


def test_this_machine_is_read(host: LocalHost, program: Callable[[str, str], None]) -> None:
    program("mesos-slave", "echo mesos 0.28.0; echo more")
    facts = host.facts()
    assert facts.need(Capacity()).memory == os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    assert facts.need(BOOT_ID).text == Path(BOOT_ID.path).read_text()
    assert facts.existing([ProgramVersion("mesos-slave"), ProgramVersion("not-installed")]) == ["mesos 0.28.0"]


def test_a_pattern_matches_as_in_the_shell(host: LocalHost, tmp_path: Path) -> None:
    for path in ("b/out", "a b/out", ".hidden/out", "c/other"):
        (tmp_path / path).parent.mkdir()
        (tmp_path / path).touch()
    files = matching_files(host.facts(), f"{tmp_path}/*/out")
    assert [file.path for file in files] == [f"{tmp_path}/a b/out", f"{tmp_path}/b/out"]
