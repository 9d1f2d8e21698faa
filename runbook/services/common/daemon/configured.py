"""The precondition of every start of a daemon: its settings are on the host."""

from collections.abc import Sequence

from runbook.engine.checks import CheckOutcome
from runbook.engine.hosts import Hosts
from runbook.engine.step import FactStep, plan_alone


def in_place(hosts: Hosts, host: str, settings: Sequence[FactStep], hint: str) -> CheckOutcome:
    """Check that none of the steps in `settings` would change `host`. Raises HostUnreachable and StepFailed."""
    facts = hosts.reading(host)
    facts.load(fact for step in settings for fact in step.needed_facts)
    changes = {step.label: plan_alone(step, facts) for step in settings}
    missing = [label for label, change in changes.items() if change is not None and not change.kept]
    text = f"not as in the parameters: {', '.join(missing)}" if missing else "its files are as in the parameters"
    return CheckOutcome(not missing, text, hint=hint, final=True, left_to_chapter=True)
