"""The order of a restore: conditions, gates and copies for all parts first, and only then the changes."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial

from runbook._util.wording import first, plural
from runbook.engine.changing import Announcement, begin_change
from runbook.engine.checks import CheckOutcome, Precondition, require
from runbook.engine.gates.limit import ProposedChange
from runbook.engine.gates.request import GateRequest
from runbook.engine.gates.rounds import ROUNDS, cleared
from runbook.engine.modes import Mode, Status
from runbook.engine.results import StepResult
from runbook.errors import GateRefused, RunbookError, StepFailed
from runbook.events import Note, emit_note
from runbook.operations.backup.data.part import RESTORE_DATA
from runbook.operations.backup.database.plan import RESTORE_DATABASE
from runbook.operations.backup.part import Clearance, Difference, RestorablePart, RestorePlan
from runbook.operations.backup.saving import FATAL, announce, record_failure
from runbook.operations.backup.undo import Plans, Undo
from runbook.operations.operation import Operation
from runbook.store import Backup

_BESIDE = {
    RESTORE_DATABASE: "to keep the live tables, restore beside them: --tables or --databases with --into NAME",
    RESTORE_DATA: "to keep the live files, restore beside them: --data with --into PATH",
}
"""For a gate, the way that loses nothing."""


@dataclass
class RestoreRun:
    """One run of the restore of `parts`. `stateful`: the parts that must not be half restored when apps start.

    `ages`: the age of the backup for the gates, then those at which an approval in the parameters may have been made.
    `done`: by part, what is confirmed as restored. `failed`: for each part that has ended, the items that still differ.
    `compared`: in mode `verify`, the differences of each part that could be compared.
    """

    operation: Operation
    backup: Backup
    parts: Sequence[RestorablePart]
    undo: Undo
    stateful: Sequence[RestorablePart]
    ages: Sequence[str] = ()
    _approved: set[str] = field(default_factory=set)
    _coming: frozenset[str] = frozenset()
    done: dict[str, list[Difference]] = field(default_factory=dict)
    failed: dict[str, list[str]] = field(default_factory=dict)
    compared: dict[str, Sequence[Difference]] = field(default_factory=dict)

    def show(self) -> bool:
        """Record the differences, and in a plan its conditions and gates. An error does not hide the other parts.

        Return whether all parts are known to be as in the backup.
        """
        self.undo.name_earlier_state()
        planned: list[Difference] = []
        is_equal = True
        for part in self.parts:
            try:
                if self.operation.mode is Mode.PLAN:
                    planned += self._show_plan(part).differences
                else:
                    announce(f"compare {part.name}")
                    part.coming = self._coming
                    differences = self.compared[part.name] = part.compare(self.backup)
                    is_equal &= not differences
                    self._add_coming_items(differences)
                    _record_differences(part, differences, Status.WOULD_CHANGE)
            except FATAL:
                raise
            except RunbookError as error:
                record_failure("restore", part.name, error)
                is_equal = False
        # If other items can be restored, the plan must not fail: only then can it approve them.
        if planned and all(item.obstacle for item in planned):
            summary = f"nothing can be restored: {first([item.subject for item in planned], 5)}"
            StepResult("restore", "plan", Status.FAILED, summary).record()
        return is_equal and not planned

    def _show_plan(self, part: RestorablePart) -> RestorePlan:
        """Record a part's plan with its gates, notes and differences, evaluate its preconditions, and return it."""
        plan = self._plan_part(part)
        self._ask_at_gates({part: plan})
        for text in plan.notes:
            emit_note(text)
        _record_differences(part, plan.differences, Status.WOULD_CHANGE)
        for condition in self._list_preconditions(part, plan, self.parts):
            outcome = self.operation.check(condition.claim, condition.probe).outcome
            if outcome.holds:
                emit_note(Note.detail(f"condition holds: {condition.claim}"))
            else:
                emit_note(
                    Note.warning(f"an apply changes nothing until {condition.claim}: {outcome.hint or outcome.text}")
                )
        return plan

    def apply(self) -> None:
        """Restore the parts, and record how to undo that. Raises like `Restore.restore`."""
        self.undo.name_earlier_state(is_applying=True)
        self.undo.record_standing()
        try:
            failed = self._restore_all()
        except GateRefused:
            self.undo.record_refusal()
            raise
        self.undo.end()
        if failed:
            message = f"{first(failed, 10)}: still different from the backup after the restore"
            raise StepFailed(message).with_parts(message)  # each item has its failed step
        for part in self.parts:
            part.check_working(self.backup, {item.subject for item in self.done.get(part.name, ())})

    def _restore_all(self) -> list[str]:
        """Prepare and restore each part in turn, and fill `failed`. Return the items that were not restored."""
        plans = self._prepare_plans(self.parts)
        for plan in plans.values():
            for text in plan.notes:
                emit_note(text)
        for part in self.parts:
            # With several parts, the others have taken time since this one was planned.
            plan = plans[part] if len(plans) == 1 else self._prepare_plans([part], " again, just before its turn")[part]
            left = self._restore_part(part, plan)
            if not left or self._check_not_half_restored(part).holds:
                self.undo.end_part(part.name, left)
            self.failed[part.name] = left
        return [item for items in self.failed.values() for item in items]

    # before any change

    def _prepare_plans(self, parts: Sequence[RestorablePart], why: str = "") -> Plans:
        """Return the parts' plans, after waiting for preconditions, asking at gates, and saving what they overwrite.

        After each wait, answer or copy, the parts are planned again. `why` is appended to the first announcement.
        """

        def plan(delay: str) -> Plans:
            self._coming = frozenset()
            reason = f" again, for changes during the {delay}" if delay else why
            return {part: self._plan_part(part, reason) for part in parts}

        def has_waited(plans: Plans) -> bool:
            return not require(item for part in parts for item in self._list_preconditions(part, plans[part], parts))

        def has_saved(plans: Plans) -> bool:
            return self.undo.save(plans, self.operation.directory.name)

        delays = {"wait": has_waited, "approval": self._ask_at_gates, "saving": has_saved}
        with cleared(plan, delays, lambda: ", ".join(part.name for part in parts), rounds=2 * ROUNDS) as plans:
            return plans

    def _plan_part(self, part: RestorablePart, why: str = "") -> RestorePlan:
        """Return a part's plan, and add its items to `_coming`, the items that later parts may count on. On an error,
        add `--without` to the hint.
        """
        announce(f"compare {part.name}{why}")
        part.coming = self._coming
        try:
            plan = part.plan(self.backup)
        except RunbookError as error:
            if len(self.parts) > 1 and not isinstance(error, FATAL) and "--without" not in (error.hint or ""):
                error.hint = f"{error.hint or 'fix the cause'}; or restore the rest: --without {part.name}"
            raise
        self._add_coming_items(plan.differences)
        return plan

    def _add_coming_items(self, differences: Sequence[Difference]) -> None:
        """Add the items without an obstacle to `_coming`, so that later parts may count on their restore."""
        self._coming |= {item.subject for item in differences if not item.obstacle}

    def _list_preconditions(
        self, part: RestorablePart, plan: RestorePlan, ahead: Sequence[RestorablePart]
    ) -> list[Precondition]:
        """Return a plan's preconditions; none if nothing can be restored. Those of `apps` include that no stateful part
        is half restored, except the parts `ahead`, which this run has yet to restore.
        """
        if not plan.feasible:
            return []
        conditions = list(part.preconditions(self.backup, plan))
        if part.name == "apps":
            to_restore = {other.name for other in ahead}
            conditions += [
                Precondition(
                    f"{other.name} is not known to be half restored", partial(self._check_not_half_restored, other), 0
                )
                for other in self.stateful
                if other.name not in to_restore
            ]
        return conditions

    def _check_not_half_restored(self, part: RestorablePart) -> CheckOutcome:
        """Check that a part is not half restored. If the cluster does not answer, use the store's entries.

        A dead host must not prevent the restore of all apps.
        """
        hint = f"finish its restore first: --only {part.name}"
        if not (part.applies() or part.name in self.backup.manifest.parts):
            return self._check_store_entries(part, "this backup does not show where it is", hint)
        try:
            items = part.half_restored(self.backup)
        except FATAL:
            raise
        except RunbookError as error:
            return self._check_store_entries(part, error.message, hint)
        return CheckOutcome(not items, f"half restored: {first(list(items), 5) or 'nothing'}", hint=hint)

    def _check_store_entries(self, part: RestorablePart, cause: str, hint: str) -> CheckOutcome:
        """Check that the store lists no interrupted restore of a part, which cannot be examined because of `cause`."""
        if paths := self.undo.unfinished(part.name):
            hint = f"{hint}; if that is impossible, and apps may start anyway, delete {' '.join(map(str, paths))}"
            return CheckOutcome(False, f"its restore was interrupted, and {cause}", hint=hint)
        return CheckOutcome(True, f"the store lists no interrupted restore; the part could not be examined: {cause}")

    def _ask_at_gates(self, plans: Plans) -> bool:
        """Ask at the gates not yet in `_approved` (a plan records them), and add them. Return whether any was new."""
        unapproved = [
            request for request in self._build_gate_requests(plans) if not request.consequences <= self._approved
        ]
        try:
            self.operation.agree(lambda: unapproved, list)
        except GateRefused as error:
            gates = {request.name for request in unapproved}
            ways = [way for gate, way in _BESIDE.items() if gate in gates]
            error.hint = "; or ".join(filter(None, [*self.undo.hints(), *ways, error.hint]))
            raise
        for request in unapproved:
            self._approved |= request.consequences
        return bool(unapproved)

    def _build_gate_requests(self, plans: Plans) -> list[GateRequest]:
        """Return the plans' gate requests, each naming the backup, after any for changes beyond a reviewed plan."""
        requests = (item for part, plan in plans.items() for item in (*plan.requests, *self.undo.requests(part, plan)))
        changes = (change for part, plan in plans.items() for change in _list_proposed_changes(part, plan))
        return [*self.operation.hosts().approval.beyond_plan(changes), *map(self._name_backup_in_request, requests)]

    def _name_backup_in_request(self, request: GateRequest) -> GateRequest:
        """Return the request with the backup's id and age in its question.

        An earlier age is used if the parameters approve that wording's hash: an approval must not expire with age.
        """
        if not self.ages:
            return replace(request, question=f"from backup {self.backup.id}: {request.question}")
        origins = (f"from backup {self.backup.id}, which was {age} when this was planned" for age in self.ages)
        worded = [replace(request, question=f"{origin}: {request.question}") for origin in origins]
        if approved := {approval.plan for approval in self.operation.site.approvals if approval.plan}:
            return next((other for other in worded if other.plan in approved), worded[0])
        return worded[0]

    # the changes

    def _restore_part(self, part: RestorablePart, plan: RestorePlan) -> list[str]:
        """Restore a part, record the results, and return the failed items. A comparison confirms each change."""
        if not plan.feasible:
            _record_differences(part, plan.differences, Status.FAILED)
            return [item.subject for item in plan.differences]
        self._announce_items(part, plan)
        if part.reports_changes:
            self.undo.begin(part.name, [item.subject for item in plan.differences if not item.is_leftover])
        else:
            self.undo.begin(part.name)
        announce(f"restore {part.name}")

        def renew() -> RestorePlan:
            nonlocal plan
            renewed = self._prepare_plans([part], " again, for the changes of its clients")[part]
            known = {(item.host, item.subject): item for item in (*plan.differences, *renewed.differences)}
            plan = replace(renewed, differences=tuple(known.values()))  # the record needs all that was changed
            return renewed

        save = partial(self.undo.save_again, part, record=self.operation.directory.name)
        clearance = Clearance(renew, save, self.undo.report, self.undo.leave)
        try:
            with self.operation.hosts().approval.making(_list_proposed_changes(part, plan)):
                reasons = part.restore_in_use(self.backup, plan, clearance) or {}
        except FATAL:
            raise
        except RunbookError as error:
            record_failure("restore", part.name, error)
            try:
                self._record_changes(part, plan, {})
            except RunbookError as further:
                emit_note(Note.warning(_describe_failed_comparison(part, further)))
            raise
        try:
            remaining = self._record_changes(part, plan, reasons)
        except FATAL:
            raise
        except RunbookError as error:
            for subject, reason in reasons.items():
                emit_note(Note.warning(f"{subject}: {reason}"))
            error.message = _describe_failed_comparison(part, error)
            record_failure("restore", part.name, error)
            raise
        if remaining:
            _record_differences(part, remaining, Status.FAILED)
            StepResult("restore", part.name, Status.FAILED, f"{plural(len(remaining), 'item')} not restored").record()
        else:
            _record_differences(part, (), Status.OK)
        return [item.subject for item in remaining]

    def _announce_items(self, part: RestorablePart, plan: RestorePlan) -> None:
        """Announce a part and its items. The part is a change of its own only if it fails, or is interrupted."""
        gates, restore = [request.name for request in plan.requests], f"restore from backup {self.backup.id}"
        begin_change("restore", Announcement(part.name, restore, gates=gates))
        by_host: dict[str, list[Announcement]] = {}
        for item in plan.feasible:
            if not item.waits:
                action = "drop" if item.drops else restore
                summary = f"{action}; before: {item.summary}" if part.summarizes_state else f"{action}: {item.summary}"
                subject = item.subject.replace("volumes of /", "app /")
                change = Announcement(item.subject, summary, item.diff or item.values, gates, item.machines, subject)
                by_host.setdefault(item.host, []).append(change)
        for host, changes in by_host.items():
            begin_change(host, *changes)

    def _record_changes(self, part: RestorablePart, plan: RestorePlan, reasons: Mapping[str, str]) -> list[Difference]:
        """Compare the part again, and record the differences that are gone, also in `done`.

        Return the remaining ones, with `reasons` as their obstacles.
        """
        announce(f"compare {part.name} again, to confirm the result")
        remaining = [
            replace(item, obstacle=reasons.get(item.subject, item.obstacle)) for item in part.compare(self.backup)
        ]
        places = {(item.host, item.subject) for item in remaining}
        if done := [item for item in plan.feasible if (item.host, item.subject) not in places]:
            self.done[part.name] = done
            _record_differences(part, done, Status.CHANGED)
        unseen = sorted(reasons.keys() - {item.subject for item in remaining})
        return remaining + [Difference(part.name, subject, "failed", obstacle=reasons[subject]) for subject in unseen]


def _list_proposed_changes(part: RestorablePart, plan: RestorePlan) -> list[ProposedChange]:
    changes = []
    for item in plan.differences:
        only_waits = item.waits and not (item.diff or item.overwrites)
        if not (item.obstacle or only_waits or item.is_leftover):
            subject = frozenset({f"{part.name}: {item.subject}"})
            changes.append(
                ProposedChange(item.host, item.subject, item.summary, item.diff, subject, is_in_use=part.is_in_use)
            )
    return changes


def _describe_failed_comparison(part: RestorablePart, error: RunbookError) -> str:
    return f"{part.name} may be partly restored, and cannot be compared: {error.message}"


def _record_differences(part: RestorablePart, differences: Sequence[Difference], status: Status) -> None:
    """Record each difference with a status, or that the part has none. A row that only `waits` gets `ok`."""
    for item in differences:
        own = Status.OK if item.waits and status is Status.CHANGED else status
        summary = item.summary
        if item.obstacle:
            summary = f"{summary}; cannot be restored: {item.obstacle}"
        elif own is Status.CHANGED and part.summarizes_state:
            summary = f"{'dropped' if item.drops else 'restored'}; before: {summary}"
        elif own is Status.WOULD_CHANGE and item.drops:
            summary = f"{summary}; a restore drops it"
        StepResult(item.host, item.subject, own, summary, item.diff, machines=item.machines).record()
    if not differences:
        StepResult("restore", part.name, Status.OK, "as in the backup").record()
