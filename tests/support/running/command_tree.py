"""The commands of the command line, at every depth."""

from collections.abc import Iterator

import click

from runbook.cli import main


def commands(group: click.Group, before: tuple[str, ...] = ()) -> Iterator[tuple[str, ...]]:
    context = click.Context(group, **main.context_settings)  # a command keeps the help option of its first context
    for name in group.list_commands(context):
        command = group.get_command(context, name)
        if isinstance(command, click.Group):
            yield from commands(command, (*before, name))
        else:
            yield (*before, name)
