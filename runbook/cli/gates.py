"""The options with which `runbook rollout` and `runbook operate` answer gates."""

from collections.abc import Mapping
from typing import Any

import click

from runbook.cli import completion
from runbook.cli.common import combined
lazy from runbook.run.approvals.reviewed_plan import ReviewedPlan

gate_options = combined(
    click.option(
        "--approve",
        metavar="GATE",
        multiple=True,
        shell_complete=completion.gates,
        help="Approve this gate; may be repeated.",
    ),
    click.option(
        "--plan",
        metavar="RECORD",
        shell_complete=completion.records,
        help="Apply what the plan in RECORD showed, and approve exactly its gates and consequences. "
        '"last" is your newest plan. '
        "Any other change asks at the gate unplanned-change. Refused if a file that the plan loaded has changed since.",
    ),
    click.option("--yes", is_flag=True, help="Approve all gates."),
    click.option("--no-input", is_flag=True, help="Do not ask on the terminal: refuse gates that are not approved."),
)


def with_plan(options: Mapping[str, Any], *, resumed: bool = False, site_named: bool = False) -> dict[str, Any]:
    """Return the options with the `ReviewedPlan` that `--plan` names, or without the key `plan`.

    `resumed`: the mode is that of a record. `site_named`: the command has SITE. Raises UsageError for options that
    contradict each other, and the errors of `ReviewedPlan.find`.
    """
    others = {name: value for name, value in options.items() if name != "plan"}
    reference = options.get("plan")
    if reference is None:
        return others
    if not reference.strip():
        raise click.UsageError("--plan is empty: name the record of a plan")
    if not resumed and options.get("mode") != "apply":
        raise click.UsageError("--plan needs --mode apply")
    plan, which = ReviewedPlan.find(reference, options.get("outputs"), site_named=site_named or resumed)
    if which:
        click.echo(which, err=True)
    return {**others, "plan": plan}
