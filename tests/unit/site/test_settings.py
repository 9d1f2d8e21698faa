"""The operator's settings."""

from pathlib import Path

import pytest

from runbook.errors import ParameterError
from runbook.site import settings


def test_settings_are_optional(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv(settings.FILE, raising=False)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    assert settings.load() == settings.OperatorSettings()
    file = tmp_path / "runbook" / "settings.yml"
    file.parent.mkdir()
    file.write_text("signing: {key: agent, tsa: http://127.0.0.1:9}\nnotify: /bin/true\n")
    assert settings.load().notify == "/bin/true"
    assert settings.signing().key == "agent"
    monkeypatch.setenv(settings.KEY, "")
    assert (settings.signing().key, settings.signing().tsa) == (None, "http://127.0.0.1:9")


def test_unknown_settings_are_refused_with_their_line(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    file = tmp_path / "settings.yml"
    monkeypatch.setenv(settings.FILE, str(file))
    with pytest.raises(ParameterError, match=r"settings\.yml: cannot be read"):
        settings.load()
    file.write_text("signing:\n  keys: agent\nnotify: 5\n")
    with pytest.raises(ParameterError) as error:
        settings.load()
    assert [(problem.line, problem.field, problem.message) for problem in error.value.problems] == [
        (2, "signing.keys", "unknown parameter"),
        (3, "notify", "expected a string, got a number"),
    ]
    assert error.value.problems[0].hint == "did you mean key?"


@pytest.mark.parametrize("key", ["$HOME/key", "~no-such-user/key", "s3://keys/mine"])
def test_a_signing_key_is_a_local_path(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, key: str) -> None:
    (tmp_path / "settings.yml").write_text(f"signing:\n  key: {key}\nnotify: /bin/true\n")
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv(settings.FILE, "~/settings.yml")
    monkeypatch.delenv(settings.KEY, raising=False)
    assert settings.load().notify == "/bin/true"
    with pytest.raises(ParameterError, match=r"signing\.key"):
        settings.signing()
    monkeypatch.setenv(settings.KEY, key)
    with pytest.raises(ParameterError, match=settings.KEY):
        settings.signing()
    monkeypatch.setenv(settings.KEY, "agent:SHA256:abc")
    assert settings.signing().key == "agent:SHA256:abc"
