"""`runbook status`: print the cluster's state, and the cause of any trouble."""

import json
from collections.abc import Iterator
from dataclasses import asdict
from pathlib import Path
from typing import Any

import click
lazy from rich.table import Table
lazy from rich.text import Text

from runbook.cli.common import echo, print_table, site_argument, table_console, telling_waits
lazy from runbook.cluster.causes import text
lazy from runbook.cluster.causes.diagnosis import Diagnosis
lazy from runbook.metrics.routine import STATUS, Routine, count_findings, measure_health
lazy from runbook.overview.changed_text import comparison_lines
lazy from runbook.overview.status import ClusterStatus
lazy from runbook.secrets import mask_output, mask_outputs
lazy from runbook.site import Site
lazy from runbook.site.rollout_secrets import register_secrets
lazy from runbook.views.lines import plain
lazy from runbook.views.marks import MARKS

SHOWN = 3
"""The causes that are printed in full. They fit on the first screen; each further one gets a line."""


@click.command()
@site_argument
@click.option(
    "--json", "as_json", is_flag=True, help="Print one JSON object, with every host and app, and all findings."
)
@click.option(
    "--without",
    type=click.Choice(["mysql", "hosts"], case_sensitive=False),
    multiple=True,
    help="Leave out a part for which you lack the access: the login to MySQL, or reading the hosts over SSH.",
)
@click.pass_context
def status(ctx: click.Context, site: Path, as_json: bool, without: tuple[str, ...]) -> None:
    """Show the state of SITE, and the cause of any trouble.

    Asks each service, logs in to MySQL, and reads the hosts over SSH. It changes nothing, and leaves no record. If a
    part is unhealthy, it prints the cause, its evidence, the next command, and what differs from the parameters.

    Exit status 0 means that the cluster is healthy, 3 that it works with less than it should have, and 1 that a part
    does not work or was not seen. With the parameter `metrics`, it also writes those, unless a part is left out.
    """
    loaded = Site.load(site)
    is_exported = loaded.metrics and not without
    result = _export_status(loaded) if is_exported else read_status(loaded, without)
    if as_json:  # only known secrets: masking by names would hide the state of an app such as /token-service
        click.echo(json.dumps(mask_outputs(_build_json_data(result)), indent=2))
    else:
        print_status(result)
    ctx.exit(result.exit_status)


def read_status(site: Site, without: tuple[str, ...] = ()) -> ClusterStatus:
    """Ask the cluster for its state, and for the cause of any trouble. Raises SecretError."""
    register_secrets(site)
    with telling_waits():
        return ClusterStatus.ask(site, explain=True, without=without)


def _export_status(site: Site) -> ClusterStatus:
    """Return `read_status`, and write its metrics. The run has failed if it raises, or if something was not seen."""
    routine = Routine.of(site, STATUS)
    routine.start()
    try:
        result = read_status(site)
    except BaseException:
        routine.end(failed=True)
        raise
    health = measure_health(result.state, {part.part: part.state for part in result.parts})
    findings = count_findings(finding.severity for finding in result.diagnosis or ())
    has_seen_all = not result.not_seen and all(part.is_seen for part in result.parts)
    routine.end([*health, *findings], failed=not has_seen_all)
    return result


def print_status(result: ClusterStatus) -> None:
    if result.applying:
        echo(f"an apply is running: {result.applying}")
    _print_parts(result)
    for line in _explain_status(result):
        echo(mask_output(line))
    limit = " (no host could be read)" if result.no_host_read else ""
    click.echo(f"{result.site}: {result.state}{limit}")


def _build_json_data(result: ClusterStatus) -> dict[str, Any]:
    """Return the status as `--json` prints it, before secrets are masked."""
    return {
        "state": result.state,
        "site": result.site,
        "parts": [asdict(part) for part in result.parts],
        "not_seen": result.not_seen,
        "no_host_read": result.no_host_read,
        "applying": result.applying or None,
        **(result.diagnosis or Diagnosis()).as_data(),
        "comparisons": [asdict(comparison) for comparison in result.comparisons],
    }


def _print_parts(result: ClusterStatus) -> None:
    """Print a row for each part of the cluster: its mark, its name and its summary, with secrets masked."""
    table = Table.grid(padding=(0, 2))
    for part in result.parts:
        mark = MARKS[part.state]
        table.add_row(Text(f"{mark.symbol} {part.part}", mark.tone.style), Text(mask_output(part.summary)))
    print_table(table)


def _explain_status(result: ClusterStatus) -> Iterator[str]:
    """Yield the lines below the table: causes, risks and differences; without a diagnosis, what was not seen."""
    diagnosis = result.diagnosis
    if diagnosis is None:  # a diagnosis has its own findings for these
        yield from (f"not seen: {reason}" for reason in result.not_seen[:SHOWN])
        if len(result.not_seen) > SHOWN:
            yield "--json has the rest of what was not seen"
        return
    findings = [*diagnosis.roots, *diagnosis.risks]
    for finding in findings[:SHOWN]:
        yield ""
        yield from plain(text.in_full(finding, diagnosis.roots.get(finding, ())), table_console().width)
    if further := findings[SHOWN:]:
        yield ""
        yield from text.in_brief(further)
    if result.comparisons:
        yield ""
        yield from comparison_lines(result.comparisons)
    if not diagnosis.has_cause:
        yield ""
        yield from text.ruled_out(diagnosis)
    yield ""
