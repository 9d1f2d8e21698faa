"""A fleet run of mode `plan` as the approval of its apply: `--plan RUN`."""

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Self

import msgspec

from runbook.errors import ParameterError, Problem
from runbook.fleet.history import FleetHistory
from runbook.fleet.order import FleetOrder, FleetSite, SitePlan, refusal
from runbook.fleet.reading import FleetRun
from runbook.records.journal import Entry
from runbook.run.approvals.reviewed_plan import AGAIN, FIXED


def as_rollout(opened: Entry) -> Entry:
    """Return the first entry of a run's journal with the fields that `last_plan.require_plain` compares."""
    options = opened["order"]["options"]
    sites = " ".join(sorted(site["name"] for wave in opened["waves"] for site in wave))
    return {**opened, "record": opened["run"], "site": sites, "mode": options.get("mode"), "options": options}


def concerns_plan(apply: FleetOrder, earlier: FleetOrder) -> bool:
    """Return whether an earlier run is a plan, or an apply of the same operation, which outdates its plan. `--plan
    last` selects the newest such run.
    """
    return earlier.mode == "plan" or (earlier.mode == "apply" and earlier.operation == apply.operation)


@dataclass(frozen=True)
class FleetPlan:
    """An intact, closed fleet run of mode `plan`. Each site applies its own plan, and approves only what that shows."""

    history: FleetHistory

    @classmethod
    def of(cls, run: FleetRun) -> Self:
        """Read a run. Raises ParameterError if it cannot approve an apply, and RecordError."""
        history = run.history()
        if history.order.mode != "plan":
            raise refusal(
                "--plan", f"{history.name} is not a plan", "make one with `runbook fleet plan` or --mode plan"
            )
        if not history.closed:
            raise refusal(
                "--plan",
                f"{history.name} has not ended",
                "wait until that run ends; if it was cut off, continue it with --resume",
            )
        if faults := run.faults():
            raise refusal("--plan", faults[0], AGAIN)
        return cls(history)

    @property
    def files(self) -> list[Path]:
        return [Path(state.site.file) for state in self.history.states.values()]

    def order(self, given: FleetOrder) -> FleetOrder:
        """Return the order of the apply, with what the plan selected. Raises ParameterError for a conflict."""
        planned = self.history.order.options
        operation = self.history.order.operation
        if given.operation != operation:
            command = f"operate {operation} --mode apply" if operation else "apply"
            raise refusal("--plan", f"{self.history.name} is for `runbook fleet {command}`", "use that command")
        for name in FIXED:
            if name in given.options and given.options[name] != planned.get(name):
                option = "-p" if name == "parameters" else f"--{name}"
                raise refusal(option, f"differs from the plan {self.history.name}", f"remove it, or {AGAIN}")
        kept = {name: planned[name] for name in (*FIXED, "notebooks") if name in planned}
        return msgspec.structs.replace(given, options=kept | given.options, plan=self.history.name)

    def approve(self, sites: Sequence[FleetSite], skip: Collection[str] = ()) -> list[FleetSite]:
        """Return the sites with their plans. Raises ParameterError for all that have none, or have changed since.

        Such a site is returned without a plan if `skip` has its name.
        """
        approved, problems = [], []
        for site in sites:
            obstacle = self._explain_missing_plan(site)
            if not obstacle:
                state = self.history.states[site.name]
                assert state.result is not None
                plan = SitePlan(state.result.record, state.result.sha256, state.station)
                approved.append(msgspec.structs.replace(site, plan=plan))
            elif site.name in skip:
                approved.append(site)
            else:
                problems.append(Problem(Path(site.file), 0, "", obstacle, f"add --skip {site.name}, or {AGAIN}"))
        if problems:
            raise ParameterError(problems)
        return approved

    def _explain_missing_plan(self, site: FleetSite) -> str:
        """Return why the plan does not cover a site; empty if it does."""
        state = self.history.states.get(site.name)
        if state is None or not state.is_done:
            cause = f"its outcome in that plan is `{state.outcome}`" if state else "the site is not in that plan"
            return f"{self.history.name} does not show its changes: {cause}"
        if site.parameters != state.site.parameters:
            return f"this file or one that it names has changed since {self.history.name}"
        if site.notebooks != state.site.notebooks:
            return f"the notebooks changed since {self.history.name}"
        return ""
