"""Build the commands that continue an unfinished fleet run, for the terminal and the run's page."""

import shlex
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from runbook._util.wording import first
from runbook.fleet.history import FleetHistory
from runbook.fleet.order import QUESTIONS
from runbook.fleet.results import LEFT_OUT, RUNNING

NAMED = 5
"""How many sites a line names."""


@dataclass(frozen=True)
class WayOn:
    """A purpose and the command for it, or advice without a command."""

    text: str
    command: str = ""

    def __str__(self) -> str:
        return f"{self.text}, run: {self.command}" if self.command else self.text


def ways_on(history: FleetHistory, directory: Path) -> Iterator[WayOn]:
    """Yield the ways to go on with the run in `directory`, the most cautious first; none while a site runs."""
    if RUNNING in history.counts:
        return
    failed = [state.site for state in history.included if state.has_error]
    if history.order.command in QUESTIONS and failed and not any(state.is_new for state in history.included):
        # A resumed run would refuse the corrected parameters.
        files = shlex.join(site.file for site in failed)
        yield WayOn("to ask these sites again", f"runbook fleet {history.order.command} {files}")
        return
    resume = f"runbook fleet {history.order.command} --resume {shlex.quote(str(directory))}"
    unplanned = history.unplanned
    skipped = [state.site.name for state in history.having(LEFT_OUT) if state.site.name not in unplanned]
    if not all(state.is_done for state in history.included):
        resume += _format_skip_options(skipped)
        if history.waiting:
            resume += f" --approve-wave {history.waiting}"
        yield from _list_resume_commands(history, resume)
    elif skipped:
        yield WayOn(f"to catch up {first(skipped, NAMED)}", resume)
    if unplanned:
        files = shlex.join(history.states[name].site.file for name in unplanned)
        yield WayOn(f"to catch up what the plan does not cover, make and apply a new plan for: {files}")


def needed_budget(history: FleetHistory) -> int:
    """Return the lowest `--max-errors` with which all sites start if the errors stay; 0 if the present one does."""
    budget = history.budget
    errors = earlier_sites = needed = 0
    is_blocked = False
    if not any(state.is_new for state in history.included):
        return 0
    for wave in history.waves:
        if not all(state.is_done for state in wave):
            is_blocked |= bool(budget.unhealthy(errors, earlier_sites))
            needed = max(needed, budget.needed(errors, earlier_sites))
        errors += sum(state.has_error for state in wave)
        earlier_sites += len(wave)
    return max(needed, errors) if is_blocked or budget.exceeded(errors) else 0


def _list_resume_commands(history: FleetHistory, resume: str) -> Iterator[WayOn]:
    """Yield `resume` and, if errors block the run, its variants that skip or tolerate the failed sites."""
    needed = needed_budget(history)
    if not needed:
        yield WayOn("to continue", resume)
        return
    failed = [state.site.name for state in history.included if state.has_error]
    names = first(failed, NAMED)
    yield WayOn(f"to try {names} again and then continue", resume)
    if changed := [name for name in failed if history.may_have_changed(history.states[name])]:
        yield WayOn(
            f"this run may have changed {first(changed, NAMED)}: find the cause before you change further sites"
        )
    yield WayOn(f"to continue without {names}", resume + _format_skip_options(failed))
    sites = len(history.included)
    allowed = "every site" if needed >= sites else f"{needed:,} of {sites:,} sites"
    yield WayOn(f"to continue and allow {allowed} to fail", f"{resume} --max-errors {needed}")


def _format_skip_options(names: Iterable[str]) -> str:
    return "".join(f" --skip {shlex.quote(name)}" for name in names)
