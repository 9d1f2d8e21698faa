"""What people type out of habit: short commands, names of chapters, typos, and `--json`."""

import json
import shlex
import shutil
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner, Result

from runbook.cli import main
from runbook.cli.running import Invocation
from runbook.errors import PROBLEMS_SHOWN, AuthenticationRefused, ParameterError, Problem
from runbook.hosts.ssh import transport
from runbook.records import record
from runbook.run.notebooks import choose, notebooks_in
from runbook.site import Site

ROOT = Path(__file__).parents[3]


def run(command: str, status: int = 0) -> Result:
    result = CliRunner().invoke(main, shlex.split(command), catch_exceptions=False)
    assert result.exit_code == status, result.output
    return result


@pytest.mark.parametrize("mode", ["plan", "apply", "verify"])
def test_a_short_command_is_a_rollout_in_its_mode(mode: str, monkeypatch: pytest.MonkeyPatch) -> None:
    calls: list[Any] = []
    monkeypatch.setattr(Invocation, "run", lambda invocation, site: calls.append((invocation, site)) or 3)
    run(f"{mode} site.yml --chapters marathon --hosts node2 --json", 3)
    run(f"rollout site.yml --mode {mode} --chapters marathon --hosts node2 --json", 3)
    assert calls[0] == calls[1]
    assert calls[0][0].given["mode"] == mode


@pytest.mark.parametrize("command", ["plan", "verify"])
@pytest.mark.parametrize("option", ["--mode apply", "--resume last", "--retry-failed last", "--plan last", "--yes"])
def test_no_option_turns_a_command_that_reads_into_one_that_changes(command: str, option: str) -> None:
    assert "No such option" in run(f"{command} site.yml {option}", 2).output


def test_chapters_are_chosen_by_name() -> None:
    present = notebooks_in(ROOT / "notebooks")
    chosen = choose(present, "registry, Marathon,mesos_slave,0-1,mesos-master")
    assert [notebook.number for notebook in chosen] == ["0", "1", "2", "3", "4", "7"]
    with pytest.raises(ParameterError, match="did you mean marathon"):
        choose(present, "maraton")


@pytest.mark.parametrize(
    ("typed", "answer"),
    [
        ("rolout", "Did you mean 'rollout'?"),
        ("stauts x", "Did you mean 'status'?"),
        ("rollout x --check", "`runbook plan` and `--mode plan` change nothing"),
        ("record verify nowhere", "no such record"),
        ("backup verify nowhere", "it does not exist"),
        ("bundle verify nowhere", "no such bundle"),
    ],
)
@pytest.mark.usefixtures("working_directory")
def test_a_slip_is_refused_with_what_was_meant(typed: str, answer: str) -> None:
    output = run(typed, 2).output
    assert answer in output
    assert "--active-checks" not in output


def test_a_password_and_a_public_key_get_their_own_hints(tmp_path: Path) -> None:
    with pytest.raises(ParameterError, match="password: must be a reference to a secret"):
        Site.parse("name: x\nssh: {password: x}\nhosts: [{name: a, address: 127.0.0.1}]\n", Path("x.yml"))
    public = tmp_path / "id.pub"
    public.write_text("ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIA me\n")
    with pytest.raises(AuthenticationRefused, match="is a public key"):
        transport.private_key(public)


def test_a_message_has_only_the_first_problems() -> None:
    error = ParameterError(Problem(Path("a"), line, "", "wrong", "fix it") for line in range(1, 2001))
    assert str(error).count("wrong") == PROBLEMS_SHOWN
    assert str(error).endswith("and 1,950 more")
    assert len(error.problems) == 2000


@pytest.fixture
def stored(working_directory: Path) -> list[Path]:
    """Records of earlier releases, as the records of the working directory."""
    for journal in (ROOT / "tests" / "payloads" / "records").rglob("journal.jsonl"):
        if record.NAME.fullmatch(journal.parent.name):
            shutil.copytree(journal.parent, working_directory / "outputs" / journal.parent.name, dirs_exist_ok=True)
    return list(record.all_of(working_directory / "outputs"))


def test_a_record_as_json_has_the_steps_that_its_text_shows(stored: list[Path]) -> None:
    counted = 0
    for directory in stored:
        data = json.loads(run(f"record show {directory} --changed --json").stdout)
        steps = [step for chapter in data["chapters"] for section in chapter["sections"] for step in section["steps"]]
        text = run(f"record show {directory} --changed").stdout
        assert f"{data['mode']} of {data['site']}" in text
        assert [step["step"] for step in steps if step["step"] not in text or step["status"] == "ok"] == []
        counted += len(steps)
    assert counted


def test_pruning_with_json_removes_only_with_yes(stored: list[Path]) -> None:
    listed = json.loads(run("record prune --keep 1min --json").stdout)
    assert listed["records"]
    assert not listed["removed"]
    assert all(directory.exists() for directory in stored)
    assert json.loads(run("record prune --keep 1min --json --yes").stdout) == {**listed, "removed": True}
    assert not any(Path(name).exists() for name in listed["records"])
