"""The package builds its scripts with `sh`, which quotes each value, and not with f-strings."""

from pathlib import Path

import pytest

import runbook
from tests.support.lint.formatted_scripts import find_formatted_scripts

PACKAGE = Path(runbook.__file__).parent


@pytest.mark.slow
def test_no_script_is_a_formatted_string() -> None:
    places = [
        f"{path.relative_to(PACKAGE.parent)}:{line}"
        for path in sorted(PACKAGE.rglob("*.py"))
        for line in find_formatted_scripts(path.read_text(encoding="utf-8"))
    ]
    assert places == [], 'write sh(t"…"): see "Shell text for hosts" in docs/development/recipes.md'


@pytest.mark.parametrize(
    "source",
    [
        'def script(self, change): return f"rm {path}"',
        'def script(self, change): return f"rm {quote(path)}"',
        'def undo_script(): return BEGIN + (f"rm {path}" if path else "")',
        'def script(): text = "set -e;"; text += f"rm {path}"; return text',
        'def script(): lines = []; lines.append(f"rm {path}"); return ";".join([*lines, ""])',
        'def script(): return "".join(f"rm {path};" for path in paths)',
        "def script(): return _REMOVE.format(path=path)",
        'def script(): return "rm %s" % path',
        'REMOVE = f"rm {PATH}"\ndef script(): return REMOVE',
        'class Size(Fact): script = f"du {PATH}"',
        'hosts.only(name).run_checked(f"cat {path}")',
        'hosts.run_recorded("label", f"rm {path}")',
        'Piece("0", text=f"rm {path}")',
        'Command("name", "false", f"rm {path}")',
        'pipeline("ls", f"grep {word}")',
        'ChangePayload(shell=f"rm {path}")',
        'def build(): first, second = f"rm {path}", ""; return sh(t"{Sh(first)}")',
    ],
)
def test_a_formatted_script_is_found(source: str) -> None:
    assert find_formatted_scripts(source) == [1]


@pytest.mark.parametrize(
    "source",
    [
        'def script(): return sh(t"rm {path}")',
        'def script(): path = f"{directory}/a"; return sh(t"rm {path}")',
        'def script(): return Sh(" ").join(["rm", f"{directory}/a"])',
        'def script(): text = "set -e;"; text = text + sh(t"rm {path}"); return text',
        'def script(): raise StepFailed(f"{label} has no script")',
        'def label(): return f"file {path}"',
        'text = f"file {path}"\ndef script(text): return text',
        'def script():\n def hint(): return f"rm {path}"\n return ":"',
        'hosts.run_recorded(f"remove {path}", "rm a")',
        'Piece(f"change-{index}", script, subject=f"change {label}")',
    ],
)
def test_a_formatted_value_or_message_is_accepted(source: str) -> None:
    assert find_formatted_scripts(source) == []
