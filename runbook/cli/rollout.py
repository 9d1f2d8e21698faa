"""The commands `runbook validate`, `check` and `rollout`, and the short forms `plan`, `apply` and `verify`.

A *rollout* runs the chapters of the runbook on the cluster that a parameter file (SITE) describes. This module only
declares the commands and their options. `Invocation` validates the options and starts the run. The docstrings of the
commands are their `--help` texts.
"""

import shlex
from collections.abc import Collection
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

import click

from runbook.cli import completion
from runbook.cli.common import (
    DIRECTORY,
    FILE,
    echo,
    json_option,
    mode_option,
    names_option,
    print_failures,
    print_json,
    print_table,
    site_argument,
)
from runbook.cli.gates import gate_options
from runbook.cli.overview import CommandWithStatuses
from runbook.cli.running import Invocation, run_options
lazy from runbook import own
lazy from runbook._util.paths import upwards
lazy from runbook._util.wording import plural
lazy from runbook.overview import preflight
lazy from runbook.run.rollout import own_code
lazy from runbook.run.rollout.validation import validate_files
lazy from runbook.secrets import redact_data
lazy from runbook.site import Site
lazy from runbook.views.failure import UNCHANGED, ShownFailure


@click.command()
@click.argument("sites", metavar="SITE...", type=FILE, nargs=-1, required=True)
@click.option("--notebooks", type=DIRECTORY, help="Directory of the notebooks.  [default: notebooks]")
@click.pass_context
def validate(ctx: click.Context, sites: tuple[Path, ...], notebooks: Path | None) -> None:
    """Validate each SITE, its app files, own/ and the notebooks, without hosts or secrets.

    This imports the modules of own/, and runs no cell. It reads no SSH key, ssh.config, image or package, and writes no
    record. The exit status is 2 if there is a problem.
    """
    result = validate_files(sites, notebooks or upwards("notebooks"))
    for warning in (warning for site in result.sites for warning in site.warnings()):
        echo(f"warning: {warning}")
    failures = [ShownFailure.of_message(problem.statement, problem.hint) for problem in result.problems]
    print_failures([*failures[:-1], *(replace(last, now=[UNCHANGED]) for last in failures[-1:])])
    verdict = plural(len(result.problems), "problem") if result.problems else "valid"
    echo(f"{verdict}: {plural(len(sites), 'parameter file')}, {plural(len(result.notebooks), 'notebook')}")
    ctx.exit(2 if result.problems else 0)


@click.command()
@site_argument
@json_option
@click.pass_context
def check(ctx: click.Context, site: Path, as_json: bool) -> None:
    """Validate the parameter file SITE and own/, and check every host. Changes nothing."""
    loaded = Site.load(site)
    notebooks = upwards("notebooks")
    if loaded.own or own.beside(notebooks).is_dir():
        own_code.validate_directory(loaded, notebooks)
    result = preflight.run(loaded)
    if as_json:
        print_json(redact_data({"ok": result.ok, **asdict(result)}))
    else:
        print_table(result.tables[0])
        print_failures(result.describe_troubles(), shlex.quote(str(site)))
    ctx.exit(0 if result.ok else 1)


@click.command(cls=CommandWithStatuses)
@click.argument("site", type=FILE, required=False)
@names_option(
    "--chapters",
    metavar="LIST",
    as_text=True,
    help="Chapters to run: names, numbers and ranges, such as marathon or 0,2-4.",
)
@click.option("--from", metavar="NUMBER", help="First chapter or section to run, in the order of execution: 4 or 4.2.")
@click.option("--to", metavar="NUMBER", help="Last chapter or section to run, with the sections below it.")
@names_option(
    "--hosts",
    as_text=True,
    help="Change only these hosts, for instance node2,node3. Others are read where a decision needs them; steps of "
    "services that concern the whole cluster are skipped.",
)
@mode_option(
    "plan shows differences and changes nothing; apply removes them; verify reports them as drift.", "apply", "verify"
)
@gate_options
@click.option(
    "--active-checks",
    is_flag=True,
    help="Allow verify to run checks that write something temporary, such as a znode. Make apply repeat the drills "
    "that have passed, which kill a task and MySQL behind the gate kill-task; plan shows them.",
)
@click.option(
    "--sequential",
    is_flag=True,
    help="Run one chapter at a time, as apply always does. Otherwise plan and verify run up to four side by side.",
)
@click.option(
    "--retry-failed",
    metavar="RECORD",
    shell_complete=completion.records,
    help="Begin a new rollout on the hosts that failed in RECORD, from the first chapter that failed to the last one "
    "that was run. It ends by naming what is still unfinished.",
)
@run_options
@click.pass_context
def rollout(ctx: click.Context, /, site: Path | None, **options: Any) -> None:
    """Run the chapters on SITE in order and write a record.

    Mode apply stops at the first chapter that fails; plan and verify run all chapters. The last two lines printed are
    the outcome and the record's directory. The exit status is that of the worst chapter: died, then failed, then drift.

    With --resume, --retry-failed and --plan, SITE is the parameter file of that rollout unless another one is given.
    """
    ctx.exit(Invocation.of(ctx, options).run(site))


def _build_mode_command(mode: str, without: Collection[str], help: str) -> click.Command:
    """Return a command named `mode` that works like `rollout --mode MODE`, but lacks the options in `without`."""

    @click.pass_context
    def run(ctx: click.Context, /, site: Path | None, **options: Any) -> None:
        ctx.exit(Invocation.of(ctx, options, mode).run(site))

    parameters = [parameter for parameter in rollout.params if parameter.name not in {"mode", *without}]
    return CommandWithStatuses(mode, callback=run, params=parameters, help=help)


# A resumed rollout has the mode of its record, so a command that promises to change nothing resumes none.
_CHANGE_OPTIONS = ("approve", "plan", "yes", "max_concurrency", "max_errors", "no_rollback")
_RESUME_OPTIONS = ("resume", "accept_changes", "retry_failed")

plan = _build_mode_command(
    "plan", (*_CHANGE_OPTIONS, *_RESUME_OPTIONS), "Show what `apply` would change on SITE. Changes nothing."
)
apply = _build_mode_command("apply", ("sequential",), "Bring SITE to the state that its parameters describe.")
verify = _build_mode_command(
    "verify", (*_CHANGE_OPTIONS, *_RESUME_OPTIONS), "Compare SITE with its parameters, and report differences as drift."
)
