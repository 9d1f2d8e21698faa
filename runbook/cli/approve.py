"""`runbook approve`."""

from __future__ import annotations

from pathlib import Path

import click

from runbook.cli.common import DIRECTORY


@click.command()
@click.argument("record", type=DIRECTORY)
@click.option("--gate", required=True, help="The gate at which the rollout waits.")
@click.option("--sign", "key", metavar="KEY", help="An Ed25519 key: a file, `agent`, or agent:FINGERPRINT.")
def approve(record: Path, gate: str, key: str | None) -> None:
    """Approve a gate as the second person.

    RECORD is the record directory of the waiting rollout. Shows the plan that needs approval. With --sign, signs the
    plan so that the rollout continues. The key must be in the site's `allowed_signers` file.
    """
    import pandas as pd

    from runbook.records.approvals import PendingApproval
    from runbook.views.tables import folded

    pending = PendingApproval.find(record, gate)
    content = pending.content
    click.echo(f"gate {gate}: {content['question']}")
    if content["table"]:
        click.echo(folded(pd.DataFrame(content["table"])))
    click.echo(f"plan: {content['plan']}")
    if content["reason"]:
        click.echo(f"reason: {content['reason']}")
    if key is None:
        click.echo("to approve it, run the command again with --sign KEY")
    else:
        click.echo(f"approved by {pending.sign(key)}")
