"""`runbook check` and `runbook rollout`."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import click
from click.core import ParameterSource

from runbook.cli.common import (
    DIRECTORY,
    FILE,
    cell_timeout_option,
    echo,
    mode_option,
    print_table,
    record_path,
    site_argument,
)
from runbook.cli.gates import gate_options, with_plan


@click.command()
@site_argument
@click.pass_context
def check(ctx: click.Context, site: Path) -> None:
    """Validate the parameter file SITE and check every host. Changes nothing."""
    from runbook.paths import upwards
    from runbook.services.overview import preflight
    from runbook.site import Site

    loaded = Site.load(site)
    if loaded.own:
        from runbook.rollout import own_code

        own_code.validate_sections(loaded, upwards("notebooks"))
    result = preflight.run(loaded)
    print_table(result)
    ctx.exit(0 if result.ok else 1)


DEFAULT = ParameterSource.DEFAULT
FIXED = ("chapters", "mode", "from", "to", "hosts", "outputs", "active_checks", "retry_failed")
"""Options that cannot be changed when a rollout is resumed."""


@click.command()
@click.argument("site", type=FILE, required=False)
@click.option("--chapters", metavar="LIST", help="Chapters to run: numbers and ranges, for instance 1 or 0-3 or 0,2-4.")
@click.option("--from", metavar="NUMBER", help="First chapter or section to run, in the order of execution: 4 or 4.2.")
@click.option("--to", metavar="NUMBER", help="Last chapter or section to run, with the sections below it.")
@click.option(
    "--hosts",
    metavar="NAMES",
    help="Change only these hosts, for instance node2,node3. Others are read where a decision needs them; steps of "
    "services that concern the whole cluster are skipped.",
)
@mode_option(
    "plan shows differences and changes nothing; apply removes them; verify reports them as drift.", "apply", "verify"
)
@gate_options
@click.option(
    "--active-checks", is_flag=True, help="Allow verify to run checks that write something temporary, such as a znode."
)
@click.option(
    "--max-concurrency",
    metavar="N|P%",
    help="How many hosts are changed at the same time: a number, or a percentage of the hosts of a step. Services that "
    "are restarted one host at a time are not affected.  [default: 32]",
)
@click.option(
    "--max-errors",
    metavar="N|P%",
    help="How many hosts may fail: with 3, no further change is started after the fourth failure. Changes that are "
    "already running are completed.  [default: no limit]",
)
@click.option(
    "--resume",
    metavar="RECORD",
    help="Continue the rollout that left RECORD, with its options, in the same record. Completed sections are not run "
    "again. Give approvals (--yes, --approve, --plan) again if they are needed.",
)
@click.option(
    "--accept-changes", is_flag=True, help="Resume even if the parameters or notebooks changed; all sections run again."
)
@click.option(
    "--retry-failed",
    metavar="RECORD",
    help="Begin a new rollout on the hosts that failed in RECORD, from the first chapter that failed to the last one "
    "that was run. It ends by naming what is still unfinished.",
)
@click.option("--outputs", type=DIRECTORY, help="Directory for the record.  [default: outputs]")
@click.option("--notebooks", type=DIRECTORY, help="Directory of the notebooks.  [default: notebooks]")
@cell_timeout_option
@click.option(
    "--sign",
    metavar="KEY",
    help="Sign the record: an Ed25519 key file, agent, or agent:FINGERPRINT.  [default: signing.key of the settings]",
)
@click.option(
    "--notify",
    metavar="COMMAND",
    help="When the record closes, run COMMAND with its directory and outcome as arguments.  [default: notify of SITE, "
    "else of the settings]",
)
@click.pass_context
def rollout(
    ctx: click.Context,
    /,
    site: Path | None,
    accept_changes: bool,
    sign: str | None,
    notify: str | None,
    **options: Any,
) -> None:
    """Run the chapters on SITE in order and write a record.

    Mode apply stops at the first chapter that fails; plan and verify run all chapters. The last line printed is the
    record's directory. The exit status is that of the worst chapter: died, then failed, then drift.

    With --resume, --retry-failed and --plan, SITE is the parameter file of that rollout unless another one is given.
    """
    from runbook import settings
    from runbook.records import notification, signatures
    from runbook.rollout import start

    given = {name: value for name, value in options.items() if ctx.get_parameter_source(name) is not DEFAULT}
    if empty := [name for name in ("resume", "retry_failed") if given.get(name) == ""]:
        raise click.UsageError(f"--{empty[0].replace('_', '-')} is empty: name a record")
    resumed = given.pop("resume", None)
    if resumed and (fixed := [f"--{name.replace('_', '-')}" for name in FIXED if name in given]):
        raise click.UsageError(f"--resume continues with the options of the record: remove {', '.join(fixed)}")
    if accept_changes and not resumed:
        raise click.UsageError("--accept-changes needs --resume")
    retried = given.pop("retry_failed", None)
    if retried and "plan" in given:
        raise click.UsageError("--retry-failed runs other hosts and sections than a plan showed: remove --plan")
    given = with_plan(given, resumed=bool(resumed))
    with signatures.signing_with(sign), settings.given(notification.VARIABLE, notify):
        if resumed:
            finished = start.resume(record_path(resumed), site, given, accept_changes=accept_changes)
        elif retried:
            finished = start.retry_failed(record_path(retried), site, given)
        elif "plan" in given:
            finished = start.apply_plan(site, given)
        elif site is not None:
            finished = start.start(site, given)
        else:
            raise click.UsageError("Missing argument 'SITE'.")
    for line in finished.lines():
        echo(line)
    ctx.exit(finished.status)
