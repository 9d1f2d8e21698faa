"""The soak's schedule, its reading of records, and its independence of the product."""

import ast
import itertools
import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pyrage
import pytest

from runbook.cli import main
from runbook.store import Recipients, Store
from tests.soak import backups, journal
from tests.soak.cluster import Cluster
from tests.soak.commands import words
from tests.soak.schedule import Command, Fault, Heal, Round, rounds
from tests.soak.stores import runs_of
from tests.support.doubles.http_server import Loopback, answer

TESTS = Path(__file__).parents[2]


def first_rounds(seed: int, count: int = 26) -> list[Round]:
    return list(itertools.islice(rounds(seed), count))


def python(program: str, **variables: str) -> str:
    environment = os.environ | {"PYTHONPATH": f"{TESTS}:{TESTS.parent}"} | variables
    return subprocess.run(
        [sys.executable, "-c", program], env=environment, capture_output=True, text=True, check=True
    ).stdout


def test_soak_shares_no_code_with_the_product() -> None:
    loaded = python("import sys, soak.__main__, soak.bank.__main__; print(*sys.modules)").split()
    assert {"soak.observer", "soak.bank.clients"} <= set(loaded)
    imported = [
        name
        for file in (TESTS / "soak").rglob("*.py")
        for node in ast.walk(ast.parse(file.read_text()))
        if isinstance(node, ast.Import | ast.ImportFrom)
        for name in ([node.module or ""] if isinstance(node, ast.ImportFrom) else [alias.name for alias in node.names])
    ]
    assert [name for name in (*loaded, *imported) if name.partition(".")[0] == "runbook"] == []


def test_rounds_follow_from_the_seed_alone() -> None:
    program = "import itertools, soak.schedule as s; print(list(itertools.islice(s.rounds(7), 26)))"
    assert python(program, PYTHONHASHSEED="1") == f"{first_rounds(7)}\n"
    assert first_rounds(7) != first_rounds(8)


def test_faults_alone_leave_every_quorum() -> None:
    most = 0
    for current in (current for seed in range(100) for current in first_rounds(seed)):
        down = 0
        for action in current.actions:
            down = 0 if isinstance(action, Heal) else down + (isinstance(action, Fault) and action.kind != "silent")
            most = max(most, down)
    assert most == 1


def test_leaving_the_data_behind_is_never_approved() -> None:
    moves = [current for seed in range(100) for current in first_rounds(seed) if "mysql.host" in current.parameters]
    commands = [action for move in moves for action in move.actions]
    assert commands
    assert not any(each.yes or each.follows == "--plan" or "move-app-data" in each.approve for each in commands)


def test_schedule_uses_every_option_that_it_should_and_no_unknown_one() -> None:
    actions = (action for seed in range(10) for current in first_rounds(seed) for action in current.actions)
    lines = [words(action, "site.yml", "record") for action in actions if isinstance(action, Command)]
    used = {(line[0], word) for line in lines for word in line if word.startswith("-")}
    assert {option for name, option in used if name == "rollout"} == {
        *("--mode", "--chapters", "--from", "--to", "--hosts", "--max-errors"),
        *("--resume", "--retry-failed", "--plan", "--approve", "--yes"),
    }
    assert {option for name, option in used if name == "restore"} == {
        *("--mode", "--directory", "--identity", "--apps", "--images", "--databases", "--plan", "--approve", "--yes")
    }
    for name, option in used | {(name, "--no-input") for name in ("rollout", "operate", "restore")}:
        command = main.get_command(None, name)
        command = command.commands["make"] if name == "backup" else command
        assert any(option in parameter.opts for parameter in command.params), (name, option)


def test_restore_is_always_limited_to_what_the_soak_owns() -> None:
    actions = [action for current in itertools.islice(rounds(1, "restore"), 200) for action in current.actions]
    commands = [action for action in actions if isinstance(action, Command)]
    assert {command.operation for command in commands} == {"backup", "restore"}
    assert all(command.apps or command.images for command in commands if command.operation == "restore")
    assert {command.databases for command in commands} == {(), ("soak",)}


@pytest.mark.parametrize("encrypted", [True, False])
def test_backups_of_the_product_are_read_and_their_damage_is_seen(tmp_path: Path, encrypted: bool) -> None:
    store, key = Store.create(tmp_path), pyrage.x25519.Identity.generate()
    with store.writer("lab", Recipients((str(key.to_public()),) * encrypted)) as writer:
        writer.add_json("apps/apps.json", {"apps": {"/hello": {"definition": {"instances": 2}}}})
        images = writer.add_json("registry/images.json", {"soak:a": "sha256:1"})
        dump = b"INSERT INTO `soak_7` VALUES\n(0),\n(1);\nINSERT INTO `soak_7` VALUES (3);\nINSERT INTO `t` VALUES (2);"
        writer.add("database/dump.sql", [dump])
        writer.add("database/compressed.sql", [b"INSERT INTO `soak_7` (`number`) VALUES\n(4);", b"\n" * 10_000])
        name = writer.finish().id
    saved = backups.read(tmp_path, key)[name]
    assert (saved.complete, saved.damaged) == (True, [])
    assert (saved.instances, saved.tags) == ({"hello": 2}, {"soak:a": "sha256:1"})
    assert saved.rows == {"soak_7": [(0, 1), (3, 4)]}
    assert len(saved.unencrypted) == (0 if encrypted else 4)
    store.blobs.path(images.stored).write_bytes(b"{}")
    assert backups.read(tmp_path, key)[name].damaged == ["registry/images.json"]
    (tmp_path / "backups" / name / "manifest.json").unlink()
    assert backups.read(tmp_path, key)[name].damaged == ["manifest.json"]


@pytest.mark.parametrize(
    ("command", "covered"),
    [
        (Command(), [1, 2, 3]),
        (Command(chapters=(2, 2)), [2]),
        (Command(bounds=("1", "2")), [1, 2]),
        (Command(bounds=("1.2", "3.2")), [2]),
        (Command(follows="--retry-failed"), []),
        (Command(operation="cluster_check"), []),
    ],
)
def test_whole_chapters_of_a_command(command: Command, covered: list[int]) -> None:
    assert [chapter for chapter in (1, 2, 3) if command.covers(chapter)] == covered


def test_runs_of_numbers() -> None:
    assert runs_of([7, 1, 2, 3, 5, 8]) == [(1, 3), (5, 5), (7, 8)]


@pytest.fixture
def record(tmp_path: Path) -> Path:
    """A copy of a record that the product wrote."""
    return shutil.copytree(min((TESTS / "payloads/records").rglob("journal.jsonl")).parent, tmp_path / "record")


def test_record_of_the_product_has_no_breaks(record: Path) -> None:
    assert journal.breaks(record) == []
    events = journal.events(journal.lines(record))
    assert (events[0]["event"], events[-1]["event"]) == ("record_opened", "record_closed")
    assert events[0]["time"] < events[-1]["time"]


@pytest.mark.parametrize(
    ("place", "line", "problem"),
    [
        (1, None, "line 2 does not follow the line before it"),
        (1, b"{", "line 2 is no JSON"),
        (-1, None, "record.json has the hash of another last line"),
    ],
)
def test_modified_journal_breaks(record: Path, place: int, line: bytes | None, problem: str) -> None:
    lines: list[bytes | None] = [*journal.lines(record)]
    lines[place] = line
    (record / "journal.jsonl").write_bytes(b"".join(kept + b"\n" for kept in lines if kept))
    assert problem in journal.breaks(record)


def test_missing_files_break(record: Path) -> None:
    name = max(json.loads((record / "record.json").read_text())["files"])
    (record / name).unlink()
    assert f"{name} does not have the hash in record.json" in journal.breaks(record)
    (record / "record.json").unlink()
    assert "record.json is missing" in journal.breaks(record)


@pytest.mark.parametrize(("body", "expected"), [({"leader": "a:8080"}, {"leader": "a:8080"}), (b"", None)])
def test_the_empty_answer_of_a_standby_is_no_answer(body, expected) -> None:
    cluster = Cluster.__new__(Cluster)  # without a lab
    with Loopback(lambda request: [answer(200, body)]) as standby:
        cluster.url = lambda host, daemon, path: standby.url + path
        assert cluster.get("node1", "marathon", "/v2/leader") == expected
