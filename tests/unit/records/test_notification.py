"""The command that is run when a record closes."""

from pathlib import Path

import pytest

from runbook.records import closing, notification, record
from runbook.site import settings
from tests.support.samples.records import small

RECORD = Path("/outputs/20261101T000000Z-lab-000000")


@pytest.fixture
def notes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> list[str]:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    monkeypatch.delenv(settings.FILE, raising=False)
    return []


def script(path: Path, text: str) -> str:
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(0o755)
    return str(path)


def test_command_gets_directory_and_outcome(tmp_path: Path, notes: list[str], monkeypatch: pytest.MonkeyPatch) -> None:
    command = script(tmp_path / "announce", f'printf "%s|" "$@" >>{tmp_path}/sent')
    notification.send(RECORD, "failed", notes.append, f"{command} 'two words'")
    monkeypatch.setenv(notification.VARIABLE, f"{command} option")
    notification.send(RECORD, "ok", notes.append, f"{command} site")
    assert (tmp_path / "sent").read_text() == f"two words|{RECORD}|failed|option|{RECORD}|ok|"
    assert notes == []


def test_command_of_the_settings_is_the_last_choice(tmp_path: Path, notes: list[str]) -> None:
    notification.send(RECORD, "ok", notes.append)  # there is none
    file = tmp_path / "config" / "runbook" / "settings.yml"
    file.parent.mkdir(parents=True)
    file.write_text("notify: /bin/false\n")
    notification.send(RECORD, "ok", notes.append)
    notification.send(RECORD, "ok", notes.append, "/bin/true")
    assert notes == [f"{RECORD.name}: the notification failed: /bin/false: exit status 1"]


def test_failure_is_a_note(tmp_path: Path, notes: list[str], monkeypatch: pytest.MonkeyPatch) -> None:
    notification.send(
        RECORD, "ok", notes.append, script(tmp_path / "broken", "echo one; echo no mail server >&2; exit 3")
    )
    notification.send(RECORD, "ok", notes.append, str(tmp_path / "missing"))
    notification.send(RECORD, "ok", notes.append, "'not closed")
    monkeypatch.setattr(notification, "DEADLINE", 0.2)
    notification.send(RECORD, "ok", notes.append, script(tmp_path / "slow", "sleep 600 & sleep 600"))
    assert [note.removeprefix(f"{RECORD.name}: the notification failed: ") for note in notes] == [
        f"{tmp_path}/broken: exit status 3: no mail server",
        f"[Errno 2] No such file or directory: '{tmp_path}/missing'",
        "the command cannot be split into words: no closing quotation",
        f"{tmp_path}/slow was ended after 0 s",
    ]


def test_later_command_notifies_of_a_killed_rollout(tmp_path: Path, notes: list[str]) -> None:
    directory = small(tmp_path / "outputs")
    record.release(directory)  # as when its process ends
    closing.close_abandoned(directory, notify=script(tmp_path / "announce", f'echo "$@" >{tmp_path}/sent'))
    assert (tmp_path / "sent").read_text() == f"{directory} died\n"
