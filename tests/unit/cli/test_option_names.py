"""Options that take several names."""

import click
import pytest

from runbook.cli import main
from runbook.cli.restore import restore


def parsed(line: str) -> click.Context:
    """Return the context of the command in a line, without running it."""
    command, words = main, line.split()
    while isinstance(command, click.Group):
        command = command.get_command(click.Context(command), words.pop(0))
    return command.make_context("runbook", words, resilient_parsing=True)


@pytest.mark.parametrize("names", ["--hosts a,b", "--hosts a --hosts b", "--host a --host b"])
def test_names_are_given_with_commas_or_by_repetition(names: str) -> None:
    assert parsed(f"record list {names}").params["hosts"] == ("a", "b")


def test_an_empty_name_does_not_select_everything() -> None:
    with pytest.raises(click.BadParameter, match="a name is empty"):
        main(["record", "list", "--hosts", ""], standalone_mode=False)


@pytest.mark.parametrize("option", ["apps", "data", "databases", "hosts", "images", "only", "tables", "znodes"])
def test_a_repeated_selection_of_a_restore_keeps_every_value(option: str) -> None:
    context = restore.make_context("restore", [__file__, f"--{option}", "a,b", f"--{option}", "c"])
    assert context.params[option] == ("a", "b", "c")
