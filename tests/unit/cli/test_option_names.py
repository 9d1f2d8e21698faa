"""One thing has one option name in all commands, and the names of earlier releases keep their meaning."""

from __future__ import annotations

import click
import pytest

from runbook.cli import main
from runbook.cli.common import flag_of
from runbook.cli.restore import restore

RENAMED = [
    ("adopt h", "--to", "--output"),
    ("apply s", "--parallel", "--max-concurrency"),
    ("approve . --gate g", "--hash", "--plan"),
    ("backup extract . --to d", "--only", "--part"),
    ("backup make s", "--directory", "--to"),
    ("fleet backup s", "--directory", "--to"),
    ("images save s", "--images", "--only"),
    ("init d", "--hosts", "--host"),
    ("operate o s", "--parallel", "--max-concurrency"),
    ("record list", "--hosts", "--host"),
    ("record show .", "--hosts", "--host"),
    ("record sign .", "--sign", "--key"),
    ("restore s", "--directory", "--from"),
]


def parsed(line: str) -> click.Context:
    """Return the context of the command in a line, without running it."""
    command, words = main, line.split()
    while isinstance(command, click.Group):
        command = command.get_command(click.Context(command), words.pop(0))
    return command.make_context("runbook", words, resilient_parsing=True)


@pytest.mark.parametrize(("line", "name", "released"), RENAMED)
def test_a_released_name_means_the_same_and_messages_use_the_new_one(line: str, name: str, released: str) -> None:
    new, old = parsed(f"{line} {name} 7"), parsed(f"{line} {released} 7")
    assert new.params == old.params != parsed(line).params
    assert [flag_of(option) for option in old.command.params if released in option.opts] == [name]


@pytest.mark.parametrize("names", ["--hosts a,b", "--hosts a --hosts b", "--host a --host b"])
def test_names_are_given_with_commas_or_by_repetition(names: str) -> None:
    assert parsed(f"record list {names}").params["hosts"] == ("a", "b")


def test_an_empty_name_does_not_select_everything() -> None:
    with pytest.raises(click.BadParameter, match="a name is empty"):
        main(["record", "list", "--hosts", ""], standalone_mode=False)


@pytest.mark.parametrize("option", ["apps", "data", "databases", "hosts", "images", "only", "tables", "znodes"])
def test_a_repeated_selection_of_a_restore_keeps_every_value(option: str) -> None:
    context = restore.make_context("restore", [__file__, f"--{option}", "a,b", f"--{option}", "c"])
    assert context.params[option] == "a,b,c"
