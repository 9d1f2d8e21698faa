"""`runbook lab` on a machine without a lab."""

from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from click.testing import CliRunner, Result
from rich.console import Console

from rehearsal import cli, engine


@pytest.fixture(autouse=True)
def no_lab(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A machine without an engine and without files of a lab."""
    monkeypatch.delenv("DOCKER_HOST", raising=False)
    monkeypatch.setenv("RUNBOOK_LAB_DIR", str(tmp_path / "lab"))
    monkeypatch.setattr(engine, "DEFAULT", f"unix://{tmp_path / 'none.sock'}")


def invoke(*arguments: str) -> Result:
    return CliRunner().invoke(cli.lab, arguments)


@pytest.mark.parametrize("arguments", [["status"], ["shell", "node1"], ["kill", "node1"]])
def test_commands_that_need_a_lab_say_how_to_start_it(arguments: list[str]) -> None:
    result = invoke(*arguments)

    assert result.exit_code == 1
    assert result.stderr == "Error: the lab is down\n  hint: run `runbook lab up`\n"


def test_down_without_a_lab_succeeds_and_creates_nothing(tmp_path: Path) -> None:
    result = invoke("down", "--all")

    assert (result.exit_code, result.output) == (0, "There were no nodes.\n")
    assert not (tmp_path / "lab").exists()


@pytest.mark.parametrize(
    "arguments",
    [
        ["--nodes", "0"],
        ["--nodes", "21"],
        ["--packages", "/nonexistent"],
        ["--profile", "centos6"],
        ["--shell", "/nonexistent"],
        ["--layout", "salt"],
        ["--layout", "chef", "--nodes", "2"],
        ["--layout", "chef", "--releases", "later"],
        ["--layout", "containers", "--packages", "."],
    ],
)
def test_wrong_options_are_refused_before_anything_is_created(arguments: list[str], tmp_path: Path) -> None:
    assert invoke("up", *arguments).exit_code == 2
    assert not (tmp_path / "lab").exists()


def test_the_lab_of_another_user_is_named_as_such(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(self: Path, **options: object) -> None:
        raise PermissionError(13, "Permission denied", str(self))

    (tmp_path / "lab").mkdir()
    monkeypatch.setattr(Path, "mkdir", refuse)  # the tests may run as root, who has all permissions
    result = invoke("up")

    assert result.exit_code == 1
    assert result.stderr == (
        f"Error: the lab belongs to another user: {tmp_path / 'lab'} is not accessible\n"
        "  hint: run the command as that user, or set RUNBOOK_LAB_DIR and RUNBOOK_LAB_SITE to paths of your own\n"
    )


def test_without_a_terminal_each_stage_is_one_line(capsys: pytest.CaptureFixture[str]) -> None:
    with cli._progress(Console(force_terminal=False)) as progress:
        for stage in ("building the image", "building the image: Step 1", "building the image: Step 2", "starting"):
            progress(stage)

    lines = capsys.readouterr().out.splitlines()
    assert [line.split("s  ")[1] for line in lines] == ["building the image", "starting"]


def test_the_uptime_is_measured_from_the_time_that_docker_gives() -> None:
    started = datetime.now(UTC) - timedelta(hours=25, minutes=3, seconds=4)

    assert cli._uptime(f"{started:%Y-%m-%dT%H:%M:%S}.123456789Z") in ("1 day, 1:03:04", "1 day, 1:03:05")
    assert cli._uptime("") == "-"
