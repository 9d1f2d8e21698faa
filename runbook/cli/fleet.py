"""`runbook fleet`: the commands for many sites, and the scheduler and workers that carry them."""

import importlib.util
import json
import os
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

import click

from runbook._util.paths import STORE_HINT, upwards
from runbook.cli import completion
from runbook.cli.backup import saving_options, texts_of
from runbook.cli.common import (
    DIRECTORY,
    cell_timeout_option,
    combined,
    echo,
    mode_option,
    names_option,
    print_table,
    reason_option,
)
from runbook.cli.operate import parameters_option, validated_parameters
from runbook.cli.path_types import ANY_PATH, PATH_TEXT, PathText
from runbook.cli.running import given_options
from runbook.errors import RunbookError, install_hint
from runbook.views.terminal import SafeConsole
lazy from runbook.fleet import FleetRun, cluster, record, run, tables
lazy from runbook.fleet.dask_import import import_dask
lazy from runbook.fleet.history import FleetHistory
lazy from runbook.fleet.order import FleetAccess, FleetOrder, require_site
lazy from runbook.fleet.reviewed import FleetPlan, as_rollout, concerns_plan
lazy from runbook.run.approvals import last_plan

ACCESS = ("scheduler", "tls_ca", "tls_cert", "tls_key", "store", "parallel", "worker_timeout")
"""The options that are fields of `FleetAccess`."""
RESUMING = (*ACCESS, "max_errors", "approve_wave", "skip", "resume", "outputs", "as_json")
"""The options that `--resume` accepts. All others are those of the run."""
OF_ROLLOUTS = ("chapters", "from", "to", "active_checks", "cell_timeout", "notebooks", "reason")
"""The options that are passed on to the rollout of each site."""


_RECORD_STORE = PathText(other=r"[\w+.:-]+://[^$]*", hint="name a directory or s3://BUCKET/PREFIX, without variables")
outputs_option = click.option("--outputs", type=DIRECTORY, help="Directory for the records.  [default: outputs]")
json_option = click.option("--json", "as_json", is_flag=True, help="Print the result as one JSON object.")
tls_options = combined(
    click.option(
        "--tls-ca", type=PATH_TEXT, metavar="FILE", help="The CA that signed the certificates of scheduler and workers."
    ),
    click.option("--tls-cert", type=PATH_TEXT, metavar="FILE", help="The certificate of this machine."),
    click.option("--tls-key", type=PATH_TEXT, metavar="FILE", help="Its private key."),
)
site_options = combined(
    click.argument("sites", nargs=-1, type=ANY_PATH),
    click.option(
        "--waves",
        metavar="LIST",
        help="The sizes of the waves, in the order of SITES; the last one repeats.  [default: 1,10%,rest for changes, "
        "otherwise rest]",
    ),
    click.option(
        "--max-errors",
        metavar="N|P%",
        help="How many sites may fail. A wave begins only if those before it stay within their share of this.  "
        "[default: 0; no limit within a wave that changes nothing]",
    ),
    click.option("--ask-waves", is_flag=True, help="Ask before each wave but the first; without a terminal, stop."),
    click.option("--resume", metavar="RUN", help="Continue this run with the sites that have not ended well."),
    click.option(
        "--skip",
        metavar="SITE",
        multiple=True,
        help="Leave out the site with this name, and record that; may be repeated. The next site takes its place in "
        "the waves. A later --resume without this option catches it up.",
    ),
    click.option("--approve-wave", type=click.IntRange(2), metavar="N", help="With --resume: begin the waiting wave."),
    click.option(
        "--parallel",
        type=click.IntRange(1),
        metavar="N",
        help="How many sites run at once.  [default: two per processor, or as many as the workers take]",
    ),
    click.option("--scheduler", metavar="ADDRESS", help="Run the sites on the workers of tls://HOST:PORT."),
    tls_options,
    click.option(
        "--worker-timeout",
        type=click.IntRange(0),
        metavar="SECONDS",
        help="How long a site waits for a worker that reaches it.  [default: 60]",
    ),
    reason_option,
    outputs_option,
    json_option,
)
record_options = combined(
    click.option(
        "--store",
        type=_RECORD_STORE,
        metavar="URL",
        help="The directory or s3://BUCKET/PREFIX to which workers send records.",
    ),
    click.option(
        "--notebooks", type=PATH_TEXT, metavar="DIRECTORY", help="Directory of the notebooks.  [default: notebooks]"
    ),
    cell_timeout_option,
)
chapter_options = combined(
    names_option("--chapters", metavar="LIST", as_text=True, help="Chapters to run: names, numbers and ranges."),
    click.option("--from", metavar="NUMBER", help="First chapter or section to run."),
    click.option("--to", metavar="NUMBER", help="Last chapter or section to run."),
)
plan_options = combined(
    click.option(
        "--plan",
        metavar="RUN",
        help="Apply what this fleet plan showed, and approve exactly its gates. SITES are by default all of its sites.",
    )
)


@click.group()
def fleet() -> None:
    """Run a command on many sites, in waves, here or on workers near them.

    SITES are parameter files, or directories with such files. All are validated before the first site starts. The last
    two lines printed are the outcome and the directory of the run's record. The exit status is that of the worst site,
    and 4 if a site is unknown, or if none has an error but some were left out or not started. Gates are approved only
    by --plan or by the parameters.
    """


@fleet.command("check")
@site_options
@click.pass_context
def fleet_check(ctx: click.Context, /, **_: Any) -> None:
    """Check the files and hosts of each site. Changes nothing."""
    _run_fleet(ctx, dict)


@fleet.command("status")
@site_options
@click.pass_context
def fleet_status(ctx: click.Context, /, **_: Any) -> None:
    """Show whether the services of each site work. Changes nothing."""
    _run_fleet(ctx, dict)


@fleet.command("plan")
@chapter_options
@site_options
@record_options
@click.pass_context
def fleet_plan(ctx: click.Context, /, **_: Any) -> None:
    """Show what an apply would change on each site, and the gates that it would meet."""
    _run_fleet(ctx, lambda: {"mode": "plan"})


@fleet.command("verify")
@chapter_options
@click.option("--active-checks", is_flag=True, help="Allow checks that write something temporary, and repeat drills.")
@site_options
@record_options
@click.pass_context
def fleet_verify(ctx: click.Context, /, **_: Any) -> None:
    """Report the drift of each site, grouped by cause."""
    _run_fleet(ctx, lambda: {"mode": "verify"})


@fleet.command("apply")
@chapter_options
@plan_options
@site_options
@record_options
@click.pass_context
def fleet_apply(ctx: click.Context, /, **_: Any) -> None:
    """Roll the chapters out on each site. A site that works worse afterwards counts as an error."""
    _run_fleet(ctx, lambda: {"mode": "apply"})


@fleet.command("operate")
@click.argument("name", required=False, shell_complete=completion.operations)
@parameters_option
@mode_option("plan shows what would happen; apply does it; verify reports problems.", "apply", "verify")
@plan_options
@site_options
@record_options
@click.pass_context
def fleet_operate(ctx: click.Context, /, name: str | None, parameters: dict[str, str], mode: str, **_: Any) -> None:
    """Run the operation NAME on each site. In a value of -p, {site} stands for the name of the site."""

    def options() -> dict[str, Any]:
        if name is None:
            raise click.UsageError("Missing argument 'NAME'.")
        return _build_operation_options(ctx, name, mode, parameters)

    _run_fleet(ctx, options)


@fleet.command("backup")
@click.option(
    "--directory",
    type=PathText(hint=STORE_HINT),
    metavar="DIR",
    help="Save each site to DIR/SITE, on the machine that runs it.",
)
@saving_options
@site_options
@record_options
@click.pass_context
def fleet_backup(ctx: click.Context, /, directory: str | None, **_: Any) -> None:
    """Back up each site. Nothing changes on the clusters."""

    def options() -> dict[str, Any]:
        if directory is None:
            raise click.UsageError("Missing option '--directory'.")
        texts = texts_of(ctx, "backup") | {"directory": os.path.join(directory, "{site}")}
        return _build_operation_options(ctx, "backup", "apply", texts)

    _run_fleet(ctx, options)


def _build_operation_options(ctx: click.Context, name: str, mode: str, texts: dict[str, str]) -> dict[str, Any]:
    """Return the options that run an operation. Its arguments are validated later, for each site."""
    values = validated_parameters(name, None, Path(ctx.params["notebooks"] or upwards("notebooks")), texts)
    return {"mode": mode, "operation": name, **({"parameters": values} if values else {})}


def _run_fleet(ctx: click.Context, options: Callable[[], Mapping[str, Any]]) -> None:
    """Begin or resume the run of this command, print its result, and exit. `options` are those of its rollouts."""
    _require_extra()
    given = _read_given_options(ctx)
    outputs, console = given.get("outputs") or upwards("outputs"), SafeConsole(stderr=True)
    access = {name: given[name] for name in ACCESS if name in given}
    if "://" not in access.get("store", "://"):  # a worker has another working directory
        access["store"] = os.path.abspath(os.path.expanduser(access["store"]))
    skip = given.get("skip", ())
    if "resume" in given:
        if refused_options := _format_option_names(ctx, [name for name in given if name not in RESUMING]):
            raise click.UsageError(f"--resume continues with the options of the run: remove {refused_options}")
        earlier = FleetRun.find_fitting(given["resume"], outputs, lambda other: other.command == ctx.command.name)
        if (command := earlier.history().order.command) != ctx.command.name:
            raise click.UsageError(f"{earlier.directory} is a run of `runbook fleet {command}`: use that command")
        end = run.resume(earlier, access, console, given.get("max_errors", ""), given.get("approve_wave", 0), skip)
    else:
        order = _build_order(ctx, given, options())
        plan = None
        if "plan" in given:
            planned = FleetRun.find_fitting(given["plan"], outputs, lambda other: concerns_plan(order, other))
            plan = FleetPlan.of(planned)
            if given["plan"] == last_plan.LAST:
                line = last_plan.require_plain(planned.directory, site_named="sites" in given, as_rollout=as_rollout)
                click.echo(line, err=True)
        end = run.start(given.get("sites", ()), order, FleetAccess(**access), outputs, console, plan, skip)
    _print_run(end.history, end.directory, as_json="as_json" in given)
    ctx.exit(end.status)


def _read_given_options(ctx: click.Context) -> dict[str, Any]:
    """Return the options and arguments on the command line. Raises UsageError for an empty one."""
    given = {name: value for name, value in given_options(ctx, ctx.params).items() if value != ()}
    if empty := _format_option_names(
        ctx, [name for name, value in given.items() if isinstance(value, str) and not value.strip()]
    ):
        raise click.UsageError(f"{empty} is empty")  # an empty variable must not select a default
    return given


def _format_option_names(ctx: click.Context, names: Sequence[str]) -> str:
    """Return these parameters of the command as they are written."""
    chosen = (parameter for parameter in ctx.command.params if parameter.name in names)
    return ", ".join(item.opts[0] if isinstance(item, click.Option) else item.human_readable_name for item in chosen)


def _build_order(ctx: click.Context, given: Mapping[str, Any], options: Mapping[str, Any]) -> FleetOrder:
    """Return the order of a new run. Raises UsageError for options that contradict each other."""
    for name, needed in (("approve_wave", "resume"), ("worker_timeout", "scheduler")):
        if name in given and needed not in given:
            raise click.UsageError(f"{_format_option_names(ctx, [name])} needs --{needed}")
    if "plan" in given and options["mode"] != "apply":
        raise click.UsageError("--plan needs --mode apply")
    if "sites" not in given and "plan" not in given:
        raise click.UsageError("Missing argument 'SITES...'.")
    return FleetOrder(
        command=ctx.command.name or "",
        options={**options, **{name: given[name] for name in OF_ROLLOUTS if name in given}},
        waves=given.get("waves", ""),
        max_errors=given.get("max_errors", ""),
        ask="ask_waves" in given,
    )


def _print_run(history: FleetHistory, directory: Path, *, as_json: bool) -> None:
    if as_json:
        click.echo(json.dumps({"record": str(directory), **record.summary(history)}, indent=2))
        return
    print_table(tables.of_sites(history))
    for line in tables.lines(history, directory):
        echo(line)


def _require_extra() -> None:
    """Import Dask without the operator's settings. Raises RunbookError if the extra `fleet` is not installed."""
    if missing := [name for name in ("distributed", "fsspec") if importlib.util.find_spec(name) is None]:
        raise RunbookError(f"a fleet needs the extra `fleet`: {missing[0]} is not installed", install_hint(*missing))
    import_dask()


@fleet.command("show")
@click.argument("reference", metavar="[RUN]", default="last")
@click.option("--site", metavar="SITE", help="Show all findings and errors of the site with this name.")
@outputs_option
@json_option
@click.pass_context
def fleet_show(ctx: click.Context, reference: str, site: str | None, outputs: Path | None, as_json: bool) -> None:
    """Show a run, by default the last one, and verify its record and those of its sites.

    It may still be running. The exit status is 1 if a record was modified, otherwise 0.
    """
    if site is not None and as_json:
        raise click.UsageError("--json always prints all sites in full: remove --site")
    run = FleetRun.find(reference, outputs or "outputs")
    history = run.history()
    if site is None:
        _print_run(history, run.directory, as_json=as_json)
    else:
        require_site("--site", site, history.states)
        for line in tables.lines_of_site(history.states[site], run.outputs):
            echo(line)
    faults = run.faults()
    for line in faults or ["the records are intact"]:
        echo(line, err=True)
    ctx.exit(1 if faults else 0)


@fleet.command("scheduler")
@click.argument("address")
@tls_options
@click.pass_context
def fleet_scheduler(ctx: click.Context, /, address: str, **_: Any) -> None:
    """Run a Dask scheduler at ADDRESS, such as tls://0.0.0.0:8786, until it is ended. It keeps no state."""
    _require_extra()
    access = FleetAccess(
        scheduler=address, **{name: value for name, value in _read_given_options(ctx).items() if name in ACCESS}
    )
    cluster.serve_scheduler(access, lambda where: echo(f"listening at {where}"))


@fleet.command("worker")
@click.argument("address")
@click.option(
    "--reaches",
    metavar="RESOURCE",
    multiple=True,
    help="Take the sites whose parameter `worker` is RESOURCE; may be repeated.  [default: the sites without it]",
)
@click.option(
    "--parallel", type=click.IntRange(1), metavar="N", help="How many sites run at once.  [default: two per processor]"
)
@click.option(
    "--listen",
    metavar="HOST:PORT",
    default="",
    help="Where the scheduler connects to this worker.  [default: any port, on the address that leads to it]",
)
@tls_options
@outputs_option
@click.pass_context
def fleet_worker(ctx: click.Context, /, address: str, reaches: tuple[str, ...], listen: str, **_: Any) -> None:
    """Run sites for the scheduler at ADDRESS, until it is ended.

    Start it in a copy of the working directory, with the keys and secrets of its sites.
    """
    _require_extra()
    given = _read_given_options(ctx)
    access = FleetAccess(scheduler=address, **{name: value for name, value in given.items() if name in ACCESS})
    cluster.serve_worker(access, given.get("outputs") or upwards("outputs"), reaches, listen, echo)
