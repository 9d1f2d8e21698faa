"""`runbook approve`: show and sign the plan of a gate as the second person."""

from pathlib import Path

import click
lazy import pandas as pd

from runbook.cli import completion
from runbook.cli.common import DIRECTORY, echo
from runbook.cli.path_types import SIGNING_KEY
from runbook.errors import RecordError
lazy from runbook.engine.gates.cost import GateCost
lazy from runbook.engine.gates.cost_text import CostText
lazy from runbook.records.approvals import SHORTEST, PendingApproval, command
lazy from runbook.views.tables import folded


@click.command()
@click.argument("record", type=DIRECTORY)
@click.option("--gate", required=True, shell_complete=completion.gates, help="The gate at which the rollout waits.")
@click.option("--hash", "plan", metavar="HASH", help="The hash of the plan, or its beginning.  [default: the newest]")
@click.option(
    "--sign", "key", type=SIGNING_KEY, metavar="KEY", help="An Ed25519 key: a file, `agent`, or agent:FINGERPRINT."
)
def approve(record: Path, gate: str, key: str | None, plan: str | None) -> None:
    """Approve a gate as the second person.

    RECORD is the record directory of the waiting rollout. Shows the plan that needs approval. With --sign, signs the
    plan so that the rollout continues. The key must be in the site's `allowed_signers` file.

    --sign needs --hash as soon as the gate has had more than one plan in the record.
    """
    if plan is not None and len(plan) < SHORTEST:
        raise click.BadParameter(f"expected at least {SHORTEST} characters, got {plan!r}", param_hint="'--hash'")
    pending = PendingApproval.find(record, gate, plan)
    content = pending.content
    echo(f"gate {gate}: {content['question']}")
    if content["table"]:  # the signature covers it, and not the cost
        echo(folded(pd.DataFrame(content["table"])))
    if apps := GateCost.recorded(content).apps:
        echo(f"by app (not signed):\n{CostText().text(GateCost(apps=apps))}")
    if values := content.get("values"):
        echo(values)
    echo(f"plan: {content['plan']}")
    if content["reason"]:
        echo(f"reason: {content['reason']}")
    signing = f"{command(record, gate, content['plan'])} --sign KEY"
    if key is None:
        echo(f"to approve it, run: {signing}")
    elif plan is None and not pending.is_only_plan:
        message = f"nothing was signed: the gate '{gate}' has had several plans, so --sign needs --hash"
        raise RecordError(message, f"to approve the plan above, run: {signing}")
    else:
        echo(f"approved by {pending.sign(key)}")
