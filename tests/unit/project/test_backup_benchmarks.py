"""The benchmarks of znodes and data at a tiny size, and the page that the benchmarks of backups share."""

from pathlib import Path

import pytest

from benchmarks import backup_data, backup_znodes, backups, fleet, report
from benchmarks.backups import Timing
from benchmarks.fleet import BenchmarkError
from tests.support.needs import Need
from tests.support.programs.zookeeper import IS_INSTALLED

needs_zookeeper = Need("ZooKeeper", IS_INSTALLED)


@pytest.mark.long(part="variants")
@needs_zookeeper
def test_each_row_of_the_runbook_copies_the_znodes(capsys: pytest.CaptureFixture[str]) -> None:
    backup_znodes.main(["--znodes", "300", "--rounds", "2", "--no-zk-shell", "--no-save"], standalone_mode=False)
    assert "Znodes: 300" in capsys.readouterr().out


@pytest.mark.long(part="variants")
@needs_zookeeper
def test_a_copy_that_differs_is_not_counted(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(backup_znodes, "copy_by_runbook", lambda *_: (Timing(1, 1, 1, 1), {}))
    with pytest.raises(BenchmarkError, match="differs"):
        backup_znodes.measured(3, [backups.COMMAND], Path())


@pytest.mark.long(part="variants")
@Need("sshd", fleet.SSHD is not None)
def test_the_second_night_of_data_adds_little() -> None:
    _, (*_, growth) = backup_data.measured(20, 2000, with_restic=False).rows
    assert float(growth.removesuffix("%")) < 5


def test_a_benchmark_rewrites_only_its_own_tables(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(report, "RESULTS", tmp_path)
    for title, seconds in (("Registry: 2,000 MB", 5), ("Registry: 300 MB", 7), ("Registry: 2,000 MB", 9)):
        runs = {backups.COMMAND: [Timing(2, 1, 3, 100)], "other": [Timing(seconds, seconds, 4, 20)]}
        backups.publish({"other": "1.0"}, [backups.sheet(title, runs)], save=True)
    lines = (tmp_path / backups.PAGE).read_text().splitlines()
    assert [line for line in lines if line.startswith(("#", "| other"))] == [
        "# Backups",
        "## Registry: 300 MB",
        "| other | 1 | 7.00 | 3.50 |  | 4.00 | 20 |",
        "## Registry: 2,000 MB",
        "| other | 1 | 9.00 | 4.50 |  | 4.00 | 20 |",
    ]
