"""Patch day: update the packages of one host after the other, and reboot it. The loop is in `drain/`."""

import re
from collections.abc import Sequence
from dataclasses import replace
from typing import Annotated

import pandas as pd
from pydantic import AfterValidator

from runbook._util.wording import first, plural
from runbook.engine.modes import Mode, Status
from runbook.errors import StepFailed
from runbook.events import Note, emit_note
from runbook.hosts.facts import FactUnknown, HostFacts
from runbook.hosts.facts.yum import PendingUpdates
from runbook.operations.drain.plan import DrainPlan
from runbook.operations.drain.reboot import LABEL, HostWork, Reboot, RebootOperation
from runbook.records.conclusion import Conclusion
from runbook.run.chapter import section
from runbook.site import HostParameters
from runbook.site.arguments import HostNames, Names, OperationArguments, Positive
from runbook.site.values import refusal, shortened
from runbook.steps.installing import require_rpm
from runbook.steps.updates import UpdatedPackages, list_cluster_packages, read_updates
from runbook.views.tables import Table


def _check_patterns(names: tuple[str, ...]) -> tuple[str, ...]:
    for name in names:
        if not re.fullmatch(r"[\w*?][\w.+:*?-]*", name):
            raise refusal(f"{shortened(repr(name))} is not a name", "write names or globs, with commas between them")
    return names


Patterns = Annotated[Names, AfterValidator(_check_patterns)]


class PatchHosts(RebootOperation):
    """Update and reboot the hosts, one at a time. Repeating it continues with the hosts that are left."""

    number = "patch_hosts"
    title = "Patch the hosts"

    class Arguments(OperationArguments):
        hosts: HostNames = ()
        """The hosts to patch, in this order. By default all that are not read-only."""
        hold: Patterns = ()
        """Further packages to hold back, such as selinux-policy*. Those of the cluster are always held back."""
        without_repositories: Patterns = ()
        """The ids of yum's repositories to leave out, such as one that no longer answers."""
        minutes: Positive = 10
        """How long each deployment, each reboot and each proof may take."""

    arguments: Arguments

    def configure(self, *values: object, **given: object) -> None:
        super().configure(*values, **given)
        self._deadline = 60 * self.arguments.minutes

    @property
    def _chosen(self) -> Sequence[HostParameters]:
        return self.arguments.hosts or [host for host in self.site.hosts if not host.read_only]

    @section("1", "What each host needs")
    def updates(self) -> Table:
        """Return the updates of each host, and any other reason for its reboot. Raises StepFailed."""
        self._require_maintainable(self._chosen, "patch")
        needs = self._survey(self._chosen)
        rows = [(host, text) for host, work in needs.items() for text in [*work.changes, *work.reasons] or ["nothing"]]
        due = sum(work.is_due for work in needs.values())
        caption = f"{due} of {plural(len(needs), 'host')} to reboot; held back: {', '.join(self._pending.held)}"
        return Table(pd.DataFrame(rows, columns=["host", "needs"]), caption)

    @section("2", "Patch, one host at a time")
    def patch(self) -> Table:
        """Drain, update, reboot, prove and return each host that needs it. Return the changes.

        Raises GateRefused, ApplyFailed, CheckFailed, StepFailed and ServiceError; later hosts are then not changed.
        """
        if not self.arguments.hosts and (left := [host.name for host in self.site.hosts if host.read_only]):
            emit_note(Note.warning(f"not patched, because `read_only` is set: {first(left, 10)}"))
        plans = self._reboot_in_turn(self._chosen)
        if self.mode is not Mode.VERIFY:
            self._build_conclusion(plans).record()
        return self.changes()

    @property
    def _pending(self) -> PendingUpdates:
        held = (*list_cluster_packages(self.site), *self.arguments.hold)
        return PendingUpdates(held, self.arguments.without_repositories)

    def _find_work(self, host: HostFacts) -> HostWork:
        require_rpm(host, "update packages")
        try:
            updates = read_updates(host, replace(self._pending, is_fresh=True))
        except FactUnknown as error:
            hint = (
                "repair yum on that host. To leave out a repository that is dead, pass -p without_repositories=NAME; "
                "to leave out a package, pass -p hold=NAME"
            )
            raise StepFailed(f"{host.name}: {error.message}", hint) from error
        steps = [UpdatedPackages(self._pending, updates)] if updates else []
        reasons = Reboot().list_reasons(host, list_cluster_packages(self.site))
        return HostWork(steps, list(map(str, updates)), reasons)

    def _build_conclusion(self, plans: Sequence[DrainPlan]) -> Conclusion:
        """Return the conclusion: a line for each host, with the apps that are down during its turn."""
        is_plan = self.mode is Mode.PLAN
        down = {plan.host: sorted({move.app for move in plan.interrupted}) for plan in plans}
        rebooted = [result.host for result in self._results if result.step == LABEL and result.status is not Status.OK]
        lines = []
        for host, work in self._work.items():
            if host not in rebooted:
                lines.append(f"✓ {host}: no update is pending, and it has booted since the last one")
                continue
            text = f"{host}: {plural(len(work.changes), 'package')} and a reboot"
            if apps := down.get(host):
                lines.append(f"⚠ {text}; {'down meanwhile' if is_plan else 'interrupted'}: tasks of {first(apps, 10)}")
            else:
                lines.append(text if is_plan else f"✓ {text}")
        if not rebooted:
            return Conclusion("✓ No host needs an update or a reboot.", lines)
        if is_plan:
            return Conclusion(f"The patch day would reboot {first(rebooted, 10)}, one at a time.", lines, (), True)
        return Conclusion(f"✓ Patched, and back in service: {first(rebooted, 10)}.", lines, covers_changes=True)
