"""`runbook status`."""

from __future__ import annotations

import json
from dataclasses import asdict
from pathlib import Path

import click

from runbook.cli.common import print_table, site_argument


@click.command()
@site_argument
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object, with the state of every host and app.")
@click.pass_context
def status(ctx: click.Context, site: Path, as_json: bool) -> None:
    """Show leaders, quorums, slaves, apps and the registry of SITE.

    Asks each service once, changes nothing, and leaves no record. Exit status 0 means that all is well, 3 that the
    cluster works with less than it should have, and 1 that a part does not work or its state is unknown.
    """
    from rich.table import Table
    from rich.text import Text

    from runbook.operations.status import ClusterStatus
    from runbook.secrets import redact, redact_data
    from runbook.site import Site
    from runbook.views.marks import MARKS

    result = ClusterStatus.ask(Site.load(site))
    if as_json:  # only known secrets: masking by names would hide the state of an app such as /token-service
        click.echo(json.dumps(redact_data({"state": result.state, **asdict(result)}), indent=2))
    else:
        table = Table.grid(padding=(0, 2))
        for part in result.parts:
            mark = MARKS[part.state]
            table.add_row(Text(f"{mark.symbol} {part.part}", mark.tone.style), Text(redact(part.summary)))
        print_table(table)
        click.echo(f"{result.site}: {result.state}")
    ctx.exit(result.exit_status)
