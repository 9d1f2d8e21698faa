"""`runbook --help`."""

from importlib.metadata import EntryPoint, EntryPoints
from pathlib import Path

import pytest
from click.testing import CliRunner

from runbook import cli
from runbook.cli.overview import LISTED
from runbook.run.notebooks import operations_in

ROOT = Path(__file__).parents[3]


def help_text(columns: int = 80) -> str:
    return CliRunner().invoke(cli.main, ["--help"], prog_name="runbook", terminal_width=columns - 2).output


def test_the_whole_text() -> None:
    assert help_text() == (ROOT / "tests/payloads/help.txt").read_text()


@pytest.mark.parametrize("columns", [80, 100])
def test_it_fits_on_a_screen(columns: int) -> None:
    assert len(help_text(columns).splitlines()) <= 45


def test_it_names_every_command_and_operation() -> None:
    operations = {notebook.number for notebook in operations_in(ROOT / "notebooks")}
    assert LISTED - {f"operate {name}" for name in operations} == {*cli.COMMANDS, "lab"}
    assert {name for name in operations if name not in help_text()} == {"export_apps"}  # `runbook export`


def test_the_command_of_a_plugin_is_listed(monkeypatch: pytest.MonkeyPatch) -> None:
    plugin = EntryPoint("countersign", "runbook.cli.approve:approve", "runbook.commands")
    monkeypatch.setattr(cli, "_find_plugins", lambda: EntryPoints([plugin]))
    assert "Plugins:\n  countersign             Approve a gate as the second person.\n" in help_text()
