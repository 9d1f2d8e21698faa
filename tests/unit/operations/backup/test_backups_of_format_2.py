"""What commits 015ec82d, d0948813 and 76d4d444 wrote keeps working. A README beside each backup describes it."""

import json
import shutil
from pathlib import Path

import pytest
from click.testing import CliRunner

from runbook.cli import main
from runbook.services.mysql.binary_log import LogPosition
from runbook.store import Store

FIXTURES = Path(__file__).parents[3] / "payloads" / "backups"
CHOSEN = "store --backup 20261231T --identity identity.txt"
"""`last` would warn on a machine whose clock is before this date."""
SAMPLES = {
    "parameters": ("changed.yml", b"name: lab"),
    "configuration": ("node2.tar", b"etc/docker/fixture"),
    "mesos": ("settings.json", b"quotas"),
    "registry": ("images.json", b"fixture/tiny:1"),
    "database": ("dump.sql", b"'line 1000'"),
    "data": ("node2/srv/fixture.tar", b"nested\n"),
    "znodes": ("znodes.jsonl", b"fixture"),
    "apps": ("apps.json", b'"/fixture"'),
}


@pytest.fixture(autouse=True)
def copy(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(shutil.copytree(FIXTURES / getattr(request, "param", "015ec82d"), tmp_path / "fixture"))


def runbook(arguments: str) -> str:
    result = CliRunner().invoke(main, arguments.split(), catch_exceptions=False)
    assert result.exit_code == 0, result.output
    return result.output


@pytest.mark.parametrize("copy", ["015ec82d", "d0948813"], indirect=True)
def test_it_is_intact_and_is_never_pruned() -> None:
    assert ": intact, " in runbook(f"backup verify {CHOSEN}")
    assert "nothing to remove" in runbook("backup prune store --keep 0d --yes --last-copies")


def test_all_eight_parts_are_whole() -> None:
    (backup,), _ = Store.open(Path("store")).backups()
    assert backup.manifest.format == 2
    assert {part for part in backup.manifest.parts if backup.manifest.health(part).is_whole} == SAMPLES.keys()


@pytest.mark.parametrize("part", SAMPLES)
def test_each_part_is_extracted(part: str) -> None:
    runbook(f"backup extract {CHOSEN} --only {part} --to out")
    file, content = SAMPLES[part]
    assert content in Path("out", file).read_bytes()


@pytest.mark.parametrize("copy", ["d0948813"], indirect=True)
def test_the_definition_of_a_container_is_extracted() -> None:
    runbook(f"backup extract {CHOSEN} --only configuration --to out")
    container = json.loads(Path("out/node3.containers.json").read_text())["marathon"]["container"]
    assert (container["Name"], container["HostConfig"]["RestartPolicy"]["Name"]) == ("/marathon", "always")
    assert "MARATHON_HTTP_PORT=8080" in container["Config"]["Env"]


@pytest.mark.parametrize("copy", ["76d4d444"], indirect=True)
def test_row_counts_and_the_position_in_the_binary_log_are_read_without_a_key() -> None:
    assert runbook("backup verify store").count(": intact, ") == 2
    listed = json.loads(runbook("backup list store --tables shop.orders --json"))["backups"]
    assert [item["rows"] for item in listed] == [{"shop.orders": 1159}, {"shop.orders": 1540}]
    (first, _), _ = Store.open(Path("store")).backups()
    assert str(LogPosition(**first.manifest.parts["database"]["binary_log"])) == "binlog.000001, position 43133"
