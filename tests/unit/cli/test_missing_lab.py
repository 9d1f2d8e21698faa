"""How to install what is missing: commands that work, and none that names the runbook on the package index."""

import re
import shlex
import sys
from importlib.metadata import EntryPoints
from pathlib import Path

import pytest
from click.testing import CliRunner

from runbook import cli
from runbook.cli.missing_lab import hint

ROOT = Path(__file__).parents[3]


def requirement(origin: dict[str, object]) -> str:
    *command, last = shlex.split(hint(origin))
    assert command == ["run:", sys.executable, "-m", "pip", "install"]
    return last


@pytest.mark.parametrize("arguments", [[], ["--help"], ["up", "--nodes", "3"]])
def test_command_without_the_lab_prints_how_to_install_it(
    monkeypatch: pytest.MonkeyPatch, arguments: list[str]
) -> None:
    monkeypatch.setattr(cli, "_find_plugins", EntryPoints)
    result = CliRunner().invoke(cli.main, ["lab", *arguments])
    assert result.exit_code == 1
    assert re.search("the lab is not installed\n.*-m pip install .*rehearsal", result.output)


def test_lab_comes_from_where_the_runbook_came(tmp_path: Path) -> None:
    git = {"url": "https://git.example/runbook.git", "vcs_info": {"vcs": "git", "commit_id": "abc"}}
    assert requirement(git) == "git+https://git.example/runbook.git@abc#subdirectory=rehearsal"
    assert requirement({"url": ROOT.as_uri()}) == str(ROOT / "rehearsal")
    wheels = tmp_path / "my wheels"
    wheels.mkdir()
    (wheels / "runbook-0.2.0-py3-none-any.whl").touch()
    origin: dict[str, object] = {"url": (wheels / "runbook-0.2.0-py3-none-any.whl").as_uri()}
    assert "git+REPOSITORY#subdirectory=rehearsal" in hint(origin)
    (wheels / "runbook_rehearsal-0.2.0-py3-none-any.whl").touch()
    assert requirement(origin) == str(wheels / "runbook_rehearsal-0.2.0-py3-none-any.whl")


def test_no_text_installs_the_runbook_by_its_name() -> None:
    patterns = ("*.md", "docs/**/*.md", "outputs/*.md", "parameters/*.md", "runbook/**/*.py", "notebooks/**/*.ipynb")
    texts = {path: path.read_text(encoding="utf-8") for pattern in patterns for path in ROOT.glob(pattern)}
    assert [path for path, text in texts.items() if re.search(r"""pip install ['"\\]*runbook(?![\w./-])""", text)] == []
