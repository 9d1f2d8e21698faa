"""One run of df answers for many paths."""

import os
import shutil
from pathlib import Path

import pytest

from runbook.hosts.facts import HostFacts, Unknown
from runbook.hosts.facts.disks import Disk
from tests.support.hosts.local import LocalHost, write_program


def with_df(directory: Path, prologue: str) -> HostFacts:
    write_program(directory, "df", f'{prologue}\nexec {shutil.which("df")} "$@"')
    return LocalHost("dash", directory, environment={"PATH": f"{directory}:{os.defpath}"}).facts()


def test_each_path_gets_its_own_file_system(tmp_path: Path) -> None:
    host = with_df(tmp_path, f"echo run >> {tmp_path}/runs")
    disks = host.existing(map(Disk, ["/proc/not/yet there", "/", "/proc", "/none"]))
    assert [disk.mount for disk in disks] == ["/proc", "/", "/proc", "/"]
    assert (tmp_path / "runs").read_text() == "run\n"


@pytest.mark.parametrize("status", [1, 124], ids=["fails", "times out"])
def test_a_dead_mount_hides_no_other(tmp_path: Path, status: int) -> None:
    host = with_df(tmp_path, f'case "$*" in (*/proc*) exit {status};; esac')
    host.load([Disk("/proc"), Disk("/")])
    assert isinstance(host[Disk("/proc")], Unknown)
    assert host.need(Disk("/")).mount == "/"
