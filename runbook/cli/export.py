"""`runbook export`: convert the apps for Kubernetes or Compose, and compare old and new."""

import gc
import shlex
from dataclasses import asdict
from pathlib import Path
from typing import Any

import click
lazy import msgspec
lazy from rich.table import Table
lazy from rich.text import Text

from runbook.cli.common import DIRECTORY, FILE, combined, echo, json_option, print_json, print_table, telling_waits
from runbook.cli.path_types import ANY_PATH
lazy from runbook.export import compare as probes
lazy from runbook.export import run
lazy from runbook.export.reading import sources
lazy from runbook.export.report import overview
lazy from runbook.export.report.result import ExportReport
lazy from runbook.export.run import Target

_sources = click.argument("paths", metavar="SOURCE...", nargs=-1, required=True, type=ANY_PATH)
_identities = click.option(
    "--identity", "identities", type=FILE, multiple=True, help="Private key that decrypts the backup."
)
_export_options = combined(
    _sources,
    click.option("--to", type=DIRECTORY, required=True, help="A new or empty directory, or an earlier export."),
    click.option("--strict", is_flag=True, help="Exit with status 3 unless every field is mapped exactly."),
    click.option("--details", is_flag=True, help="Print every app with all its remarks, secrets and addresses."),
    _identities,
    json_option,
)


@click.group()
def export() -> None:
    """Export the apps to Kubernetes or Compose. Nothing on the cluster is changed.

    SOURCE is a parameter file (its running Marathon is read), a backup or a directory of backups (the last one is
    read), or files and directories with apps, groups and pods of Marathon 1.1 to 1.11.
    """


@export.command()
@_export_options
def kubernetes(**options: Any) -> None:
    """Write a file for each app, a kustomization, and a report on every field.

    The first run also writes decisions.yml into the directory. Edit it, and repeat the command.
    """
    _run_export("kubernetes", **options)


@export.command()
@_export_options
def compose(**options: Any) -> None:
    """Write a file for each app, compose.yaml, and a report on every field.

    The first run also writes decisions.yml into the directory. Edit it, and repeat the command.
    """
    _run_export("compose", **options)


def _run_export(
    target: Target,
    paths: tuple[Path, ...],
    to: Path,
    strict: bool,
    identities: tuple[Path, ...],
    details: bool,
    as_json: bool,
) -> None:
    """Write the export to `to`, and print its report.

    Exit with status 3 while a decision is open or an app is blocked; with `strict`, unless the export is exact.
    """
    gc.disable()  # the ledgers are a million small objects, none of which is garbage
    try:
        with telling_waits():
            report = run.export(target, sources.read(paths, identities=identities, without=to), to)
    finally:
        gc.enable()
    if as_json:
        print_json(msgspec.to_builtins(report))
    else:
        _print_report(report, target, to, details)
    if strict and not report.is_exact:
        echo("--strict: the export is not exact", err=True)
        raise click.exceptions.Exit(3)
    if any(item.status in ("needs a decision", "blocked") for item in report.items):
        raise click.exceptions.Exit(3)


def _print_report(report: ExportReport, target: Target, to: Path, details: bool) -> None:
    """Print an export's overview, or all `details`, and the next steps."""
    echo("\n".join(report.text() if details else overview.lines(report)))
    echo(f"report on every field: {to / 'report.html'}")
    if any(item.status == "needs a decision" for item in report.items):
        echo(f"next: decide what is marked with ! in {to / 'decisions.yml'}, and repeat the command")
    if report.command:
        purpose = "to start the apps with their secrets" if target == "compose" else "to create namespaces and secrets"
        echo(f"{purpose}: (cd {shlex.quote(str(to))} && {report.command})")


@export.command()
@_sources
@click.option(
    "--new",
    metavar="APP=HOST:PORT",
    multiple=True,
    required=True,
    help="Where the first port of an app answers now. APP:1=… names its second port; HOST may begin with https://.",
)
@click.option("--old", metavar="APP=HOST:PORT", multiple=True, help="Likewise.  [default: a running task of the site]")
@click.option("--path", "urls", metavar="PATH", multiple=True, help="Request this path from both sides as well.")
@click.option("--status-only", is_flag=True, help="Do not compare the bodies of the answers to --path.")
@_identities
@json_option
def compare(
    paths: tuple[Path, ...],
    new: tuple[str, ...],
    old: tuple[str, ...],
    urls: tuple[str, ...],
    status_only: bool,
    identities: tuple[Path, ...],
    as_json: bool,
) -> None:
    """Probe old and new side by side, with the health checks of each app and with given paths.

    Exit status 3 means that a probe differs or fails on both sides, or that none of an app's health checks could be
    run and no --path is given. Certificates are not verified.
    """
    with telling_waits():
        content = sources.read(paths, identities=identities)
        pairs = probes.compare(content, new, old, urls, bodies=not status_only)
    same, left_out = (sum(pair.outcome == outcome for pair in pairs) for outcome in ("same", "not evaluated"))
    uncompared = probes.uncompared(pairs)
    ok = not uncompared and same + left_out == len(pairs)
    if as_json:
        print_json({"ok": ok, "probes": [asdict(pair) for pair in pairs], "not_compared": uncompared})
        raise click.exceptions.Exit(0 if ok else 3)
    table = Table("app", "probe", "old", "new", "outcome", box=None, pad_edge=False)
    for pair in pairs:
        table.add_row(*map(Text, (pair.app, pair.probe, pair.old, pair.new, pair.outcome)))
    print_table(table)
    apps = f"{len({pair.app for pair in pairs}) - len(uncompared)} of {len(content.workloads)} apps compared"
    echo(f"{apps}: {same} of {len(pairs)} probes the same, {left_out} not evaluated")
    for app in uncompared:
        echo(f"{app} was not compared: none of its health checks could be run; add --path, or run them yourself")
    if not ok:
        raise click.exceptions.Exit(3)
