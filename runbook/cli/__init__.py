"""The `runbook` command. Each module of this package has commands that belong together.

Begin with `rollout`, which has `plan`, `apply` and `verify`.
"""

import atexit
import os
import sys
from collections.abc import Mapping
from difflib import get_close_matches
from importlib import import_module
from importlib.metadata import EntryPoints, entry_points
from typing import IO, Any

import click

from runbook import __version__
from runbook._util.exit_handlers import skip_final_collection
from runbook._util.garbage import collect_rarely
from runbook._util.stdio import accept_any_text
from runbook.cli import overview
from runbook.cli.overview import EXIT_STATUSES as EXIT_STATUSES
from runbook.errors import ParameterError, RunbookError, WrongPath
from runbook.hosts.ssh import passwords
from runbook.run.kernels.startup import skip_iri_grammar
lazy from runbook.cli.common import print_failures
lazy from runbook.cli.path_types import SITE_FILE
lazy from runbook.views.failure import UNCHANGED, describe_error

COMMANDS: Mapping[str, str] = {
    "adopt": "adopt",
    "apply": "rollout",
    "approve": "approve",
    "backup": "backup",
    "board": "pages",
    "bundle": "bundle",
    "check": "rollout",
    "console": "pages",
    "export": "export",
    "fleet": "fleet",
    "images": "images",
    "init": "workspace",
    "new": "new",
    "operate": "operate",
    "open": "workspace",
    "plan": "rollout",
    "record": "record",
    "restore": "restore",
    "rollout": "rollout",
    "status": "status",
    "validate": "rollout",
    "verify": "rollout",
}
"""The module of this package that has the command. It is imported when the command is run."""
_CHANGING_MEANWHILE = frozenset({"board", "console", "fleet", "open"})
"""The commands whose error may follow changes of other processes. An apply states its own (`RunbookError.now`)."""
DRY_RUN = ("--check", "--dry", "--dry-run", "--noop")
"""What other tools call a run that changes nothing."""


class Refused(click.ClickException):
    """A named error, shown as a failure without a traceback."""

    def __init__(self, ctx: click.Context, error: RunbookError, exit_code: int = 1) -> None:
        super().__init__(str(error))
        is_unchanged = exit_code == 2 or ctx.invoked_subcommand in COMMANDS.keys() - _CHANGING_MEANWHILE
        self._failures = describe_error(error, [UNCHANGED] if is_unchanged else [])
        self._site = ctx.meta.get(SITE_FILE, "SITE")
        self.exit_code = exit_code  # type: ignore[misc]  # click reads it from the instance

    def show(self, file: IO[Any] | None = None) -> None:
        print_failures(self._failures, self._site, err=True)


def _find_plugins() -> EntryPoints:
    """Return the commands that other distributions add by an entry point of the group `runbook.commands`."""
    return entry_points(group="runbook.commands")


def _keep_summaries_whole(command: click.Command) -> None:
    """Make lists of commands wrap the first sentence of each help text. By default, click cuts it off."""
    command.short_help = command.short_help or command.get_short_help_str(limit=sys.maxsize)
    if isinstance(command, click.Group):
        for inner in command.commands.values():
            _keep_summaries_whole(inner)


def _start_trace(ctx: click.Context, option: click.Parameter, is_given: bool) -> None:
    if is_given:
        os.environ["RUNBOOK_TRACE"] = "1"  # the kernels of a rollout inherit it


def _trace_option(*, hidden: bool) -> click.Option:
    text = "With any command: log each SSH execution and request."
    return click.Option(["--trace"], is_flag=True, expose_value=False, callback=_start_trace, hidden=hidden, help=text)


def _accept_trace(command: click.Command) -> None:
    """Let `--trace` stand after the name of a command too. Only the help of `runbook` itself lists it."""
    if not any(parameter.name == "trace" for parameter in command.params):
        command.params.append(_trace_option(hidden=True))
    if isinstance(command, click.Group):
        for inner in command.commands.values():
            _accept_trace(inner)


class Commands(click.Group):
    """A group that shows a RunbookError without a traceback, and includes commands from plugins (`lab`)."""

    def list_commands(self, ctx: click.Context) -> list[str]:
        return sorted({*COMMANDS, *_find_plugins().names, "lab"})

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        """Import and return a command, with `--trace` and an uncut summary added; None if it is unknown."""
        command: click.Command | None = None
        if cmd_name in COMMANDS:
            command = getattr(import_module(f"{__name__}.{COMMANDS[cmd_name]}"), cmd_name)
        elif cmd_name in _find_plugins().names:
            command = _find_plugins()[cmd_name].load()
        elif cmd_name == "lab":
            command = import_module(f"{__name__}.missing_lab").lab
        if command is not None:
            _keep_summaries_whole(command)
            _accept_trace(command)
        return command

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        """Return the command as click does, but suggest one for a typo: click looks only among those loaded."""
        known = self.list_commands(ctx)
        if args[0] not in known and not ctx.resilient_parsing and (similar := get_close_matches(args[0], known, n=1)):
            ctx.fail(f"No such command {args[0]!r}. Did you mean {similar[0]!r}?")
        return super().resolve_command(ctx, args)

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the commands by task, and then the visible plugins, which are imported for their summaries."""
        plugins = {}
        for name in self.list_commands(ctx):
            if name not in overview.LISTED and (command := self.get_command(ctx, name)) and not command.hidden:
                plugins[name] = command.short_help or ""
        overview.write_commands(formatter, plugins)

    def main(self, *args: Any, **kwargs: Any) -> Any:
        skip_iri_grammar()
        collect_rarely()
        atexit.register(skip_final_collection)
        accept_any_text()
        with passwords.one_command():
            return super().main(*args, **kwargs)

    def invoke(self, ctx: click.Context) -> Any:
        """Run the command. Turn a RunbookError or Ctrl-C into a message with exit status 1, 2 or 130."""
        try:
            return super().invoke(ctx)
        except click.NoSuchOption as error:
            if error.option_name in DRY_RUN:  # click would suggest --active-checks, which writes
                message = f"No such option {error.option_name!r}. `runbook plan` and `--mode plan` change nothing."
                raise click.UsageError(message, error.ctx) from error
            raise
        except (ParameterError, WrongPath) as error:
            raise Refused(ctx, error, 2) from error
        except RunbookError as error:
            raise Refused(ctx, error) from error
        except KeyboardInterrupt as error:  # before there was a record to close
            raise Refused(ctx, RunbookError("interrupted", "repeat the command"), 130) from error


@click.group(
    cls=Commands,
    params=[_trace_option(hidden=False)],
    epilog=overview.EPILOG,
    context_settings={"help_option_names": ["-h", "--help"]},
)
@click.version_option(__version__, package_name="runbook")
def main() -> None:
    """Set up and operate a cluster of ZooKeeper, Mesos, Marathon and Docker."""
