"""`runbook operate`: list the operations, or run one."""

from collections.abc import Iterable
from pathlib import Path
from typing import Any

import click

from runbook._util.paths import upwards
from runbook.cli import completion
from runbook.cli.common import FILE, mode_option, record_path
from runbook.cli.common import NOTEBOOK_OPTIONS as OPTIONS
from runbook.cli.gates import gate_options
from runbook.cli.running import Invocation, given_options, run_options
lazy from runbook import chapters
lazy from runbook.cli import catalogue
lazy from runbook.errors import COMMAND_LINE, ParameterError
lazy from runbook.run.notebooks import notebook_of
lazy from runbook.run.rollout import start
lazy from runbook.run.rollout.server import provide_server
lazy from runbook.site import Site, yaml_source


def _parse_parameters(ctx: click.Context, option: click.Parameter, given: Iterable[str]) -> dict[str, str]:
    """Return the values of `-p NAME=VALUE` by their names, as they were written."""
    values = {}
    for text in given:
        name, equals, value = text.partition("=")
        if not name.isidentifier() or not equals:
            raise click.BadParameter(f"expected NAME=VALUE, got {text!r}", ctx, option)
        if name in OPTIONS:  # the lock and the record follow the command, so the notebook must not differ from it
            raise click.BadParameter(f"{name} must be set with {OPTIONS[name]}", ctx, option)
        values[name] = value
    return values


parameters_option = click.option(
    "-p",
    "parameters",
    metavar="NAME=VALUE",
    multiple=True,
    callback=_parse_parameters,
    help="A parameter of the operation, for instance -p hosts=node3 or -p disk_days=30; may be repeated.",
)


def _parse_value(name: str, text: str, default: object) -> Any:
    """Read a value as YAML. If the notebook's default is a string, keep it as written, unless it is a `[list]`."""
    if isinstance(default, str) and not text.startswith("["):
        return text
    try:
        file, value = yaml_source.parse_apps(text, COMMAND_LINE)
    except ParameterError as error:
        raise click.BadParameter(
            f"{name}: not valid YAML: {text!r}; {error.problems[0].hint}", param_hint="'-p'"
        ) from error
    if file.problems:
        problem = file.problems[0]
        field = f"-p {name}: {problem.field}".removesuffix(": ")
        raise ParameterError.of(COMMAND_LINE, field, problem.message, problem.hint)
    return value


def validated_parameters(name: str, site_file: Path | None, notebooks: Path, texts: dict[str, str]) -> dict[str, Any]:
    """Return the values of an operation's parameters. Raises ParameterError, before there is a record.

    Without `site_file`, only their names are validated.
    """
    notebook = notebook_of(notebooks, name)
    defaults = notebook.defaults
    given = {key: _parse_value(key, text, defaults.get(key)) for key, text in texts.items()}
    notebook.prepare(given, {})
    if site_file is not None and chapters.operation(name) is not None:
        chapters.validate_arguments(notebook, Site.load(site_file), given)
    return given


def parameters_of(
    invocation: Invocation, name: str, site_file: Path | None, notebooks: Path, texts: dict[str, str]
) -> dict[str, Any]:
    """Return the values of the `-p` texts of a command, validated against the site unless `--plan` is given.

    With a plan they can only repeat its own, and are not tried on the site: that would choose the backup `last` again.
    """
    if "plan" not in invocation.given:
        return validated_parameters(name, site_file, notebooks, texts)
    if not texts:
        return {}
    return validated_parameters(name, None, notebooks, texts)


def _refuse_other_record(name: str, reference: str) -> None:
    """Raise UsageError unless the record is one of the operation `name`."""
    if (recorded := start.operation_of(record_path(reference))) != name:
        command = f"operate {recorded}" if recorded else "rollout"
        raise click.UsageError(f"{reference} is a record of `runbook {command}`: resume it with that command")


class OperateCommand(click.Command):
    """A command whose help describes the operation that the command line names, if any."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        # --help ends the command before NAME is processed
        ctx.meta[__name__] = self.make_parser(ctx).parse_args(list(args))[0]
        return super().parse_args(ctx, args)

    def format_help(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the help of the operation that the command line names, or else that of the command."""
        words = {key: value for key, value in ctx.meta.get(__name__, {}).items() if isinstance(value, str)}
        if "name" not in words:
            super().format_help(ctx, formatter)
            return
        notebook = notebook_of(Path(words.get("notebooks") or upwards("notebooks")), words["name"])
        formatter.write_usage(f"{ctx.command_path} {notebook.number}", "SITE [-p NAME=VALUE]... [OPTIONS]")
        catalogue.write_help(formatter, notebook)
        formatter.write_paragraph()
        formatter.write_text(f"`{ctx.command_path} --help` shows the options, such as --mode.")


@click.command(cls=OperateCommand)
@click.argument("name", required=False, shell_complete=completion.operations)
@click.argument("site", type=FILE, required=False)
@parameters_option
@mode_option("plan shows what would happen; apply does it; verify reports problems.", "apply", "verify")
@gate_options
@run_options
@click.pass_context
def operate(
    ctx: click.Context, /, name: str | None, site: Path | None, parameters: dict[str, str], **options: Any
) -> None:
    """Run the operation NAME on SITE, print its result, and write a record.

    Without NAME, list the operations: the notebooks in notebooks/operations/. `runbook operate NAME --help` shows the
    parameters of one. Exit statuses and the last two lines are those of `runbook apply`.

    With --plan and --resume, the parameters are those of that record, and so is SITE unless another one is given.
    """
    notebooks = options["notebooks"] or upwards("notebooks")
    if name is None:
        if parameters or set(given_options(ctx, options)) - {"notebooks"}:
            raise click.UsageError("Missing argument 'NAME'.")
        formatter = ctx.make_formatter()
        catalogue.write_list(formatter, notebooks)
        click.echo(formatter.getvalue(), nl=False)
        return
    invocation = Invocation.of(ctx, options)
    if invocation.resume:
        if parameters:
            raise click.UsageError("--resume continues with the options of the record: remove -p")
        _refuse_other_record(name, invocation.resume)
        ctx.exit(invocation.run(site))
    if site is None and "plan" not in invocation.given:
        raise click.UsageError("Missing argument 'SITE'.")
    with provide_server({"operation": name, "notebooks": notebooks}) as server:  # it imports during the validation
        values = parameters_of(invocation, name, site, notebooks, parameters)
        ctx.exit(invocation.run(site, operation=name, parameters=values, server=server))
