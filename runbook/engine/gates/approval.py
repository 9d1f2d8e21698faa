"""Gates: approvals before disruptive changes.

A *gate* has a name, such as `interrupt-tasks`. Before such a change, an apply calls `Approval.ask`, which returns or
raises GateRefused. A plan calls `Approval.foresee` instead, which only records the question.

A gate is approved by an option of the command, by an approval in the parameters, or by a person at a terminal or in a
notebook. If no one can answer, the gate is refused, and the change is not made. Each answer is recorded with the
question, the table shown, and the SHA-256 of both, which is called the request's `plan`. An approval is valid for that
question and table alone.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, field, replace
from datetime import UTC, date, datetime

lazy import pandas as pd

from runbook._util.interactive import is_interactive, operator
from runbook.engine.first_pass import require_fresh_facts
from runbook.engine.gates.consent import Consent
from runbook.engine.gates.cost import GateCost
from runbook.engine.gates.limit import UNPLANNED, ProposedChange
from runbook.engine.gates.request import RECORDED, DiffHashes, GateAnswer, GateRequest
from runbook.engine.gates.rounds import cleared
from runbook.engine.gates.values import ChangedValues
from runbook.engine.modes import Mode
from runbook.errors import GateRefused, SigningError
from runbook.events import emit, emit_progress
from runbook.site import GATES, ApprovalParameters, Site
from runbook.site.roles import ROLES
lazy from runbook.engine.gates.dialog import ask_person

BUTTON_DEADLINE = 600.0
"""Seconds to wait for the press of a button."""
WITHOUT_OUTAGE = frozenset(
    {"abdicate-marathon", "collect-garbage", "delete-tag", "drain-slave", "overwrite-tags", "prune-registry"}
)
"""The gates whose changes end no task before it is replaced, and stop no daemon. Any other may cause an outage."""
UPGRADE = "upgrade"
"""The gate for a change of the version of an installed package."""
ROLLING = frozenset({"activate-foreign-flags", "change-setting", "drop-settings", UPGRADE})
"""The gates of restarts on one host at a time. If such a restart ends tasks, it has another gate as well."""


@dataclass(frozen=True)
class Approval:
    """The rules and the means by which the gates of one run are approved.

    yes: `--yes`, which approves all gates.
    consent: what `--approve` and a reviewed plan (`--plan`) approve in advance.
    approvals: the approvals in the parameter file.
    terminal: asks the person at the terminal, if there is one. Its second argument is `require_reason`.
    require_reason: an approval counts only if it has a reason, which `yes` does not give.
    two_persons: the gates that also need a second person. If these are all gates of the runbook, any other gate needs
    one too, except those in `one_person`.
    second: waits for the second person, and returns the name or None.
    count_tasks: returns the number of tasks by app, for the cost shown at a gate.
    has_parameters: whether approvals come from the parameters of papermill, instead of a command's options.
    is_redundant: whether every service keeps its quorum during a rolling restart.
    refusals: if it is not None, the requests that were refused, by their `consequences`. They are not asked again.
    """

    yes: bool = False
    approvals: tuple[ApprovalParameters, ...] = ()
    require_reason: bool = False
    two_persons: frozenset[str] = frozenset()
    second: Callable[[GateRequest, GateAnswer], str | None] | None = None
    consent: Consent = field(default_factory=Consent)
    terminal: Callable[[GateRequest, bool], GateAnswer] | None = None
    one_person: frozenset[str] = field(default=frozenset(), kw_only=True)
    count_tasks: Callable[[], Mapping[str, int]] = field(default=dict, repr=False, compare=False, kw_only=True)
    has_parameters: bool = field(default=False, repr=False, compare=False, kw_only=True)
    is_redundant: bool = field(default=False, repr=False, compare=False, kw_only=True)
    refusals: dict[frozenset[str], GateRefused] | None = field(default=None, repr=False, compare=False, kw_only=True)

    @classmethod
    def of(cls, site: Site, yes: bool = False) -> Approval:
        """Return the approval rules that the parameters of a site set."""
        two_persons = frozenset(gate for gate, count in site.approvers.items() if count > 1)
        one_person = frozenset(site.approvers) - two_persons
        elected = {role: facts.fewest_redundant for role, facts in ROLES.items() if facts.has_leader}
        is_redundant = not any(0 < len(site.having(role)) < fewest for role, fewest in elected.items())
        return cls(
            yes, site.approvals, site.require_reason, two_persons, one_person=one_person, is_redundant=is_redundant
        )

    def needs_two(self, gate: str) -> bool:
        """Return whether a second person must approve a gate, because of its own rule or that of a lesser gate."""
        return any(map(self._has_two_person_rule, GateRequest(gate, "").gates))

    def _has_two_person_rule(self, gate: str) -> bool:
        """Return whether the site demands two approvers for this gate itself, regardless of the gates it covers."""
        if gate in self.two_persons:
            return True
        return self.two_persons.issuperset(GATES) and gate not in self.one_person

    def require(self, request: GateRequest) -> GateAnswer:
        """Call `ask` with the fields of a request: record and return the answer, or raise GateRefused."""
        fields = (request.name, request.question, request.evidence, request.covers, request.diffs, request.cost)
        return self.ask(*fields, values=request.values)

    def expect(self, request: GateRequest) -> None:
        """Call `foresee` with the fields of a request: record that the apply will ask it."""
        self.foresee(request.name, request.question, request.evidence, request.covers, request.diffs, request.cost)

    def ask(
        self,
        name: str,
        question: str,
        evidence: pd.DataFrame | None = None,
        covers: tuple[str, ...] = (),
        diffs: DiffHashes = frozenset(),
        cost: GateCost | None = None,
        *,
        values: tuple[ChangedValues, ...] = (),
    ) -> GateAnswer:
        """Ask for approval of the gate `name`, record the answer, and return it. This may wait for a person.

        `question` states what will be done and what it affects; `evidence` lists the hosts, containers or tasks. For
        the other arguments see `GateRequest`. Raises GateRefused if the gate is not approved.

        It first empties the cache of facts. If the section has used a cached one, FreshFactsNeeded makes it run again.
        """
        require_fresh_facts()
        request = self._add_task_totals(GateRequest(name, question, evidence, covers, diffs, cost=cost, values=values))
        if self.refusals and request.consequences in self.refusals:
            raise self.refusals[request.consequences]
        answer = self._answer(request)
        second, problem = None, None
        if answer.approved and any(map(self.needs_two, request.gates)):
            try:
                second = self.second(request, answer) if self.second else None
            except SigningError as error:
                problem = error
            problem = problem or SigningError(
                "no second person signed the plan", "rerun, and have a second person sign it"
            )
            answer = replace(answer, approved=second is not None)
        self._record_answer(request, answer, second)
        if not answer.approved:
            refusal = self._build_refusal(request, problem).with_parts(_format_not_approved(request), gate=name)
            if self.refusals is not None:
                self.refusals[request.consequences] = refusal
            raise refusal
        return answer

    def foresee(
        self,
        name: str,
        question: str,
        evidence: pd.DataFrame | None = None,
        covers: tuple[str, ...] = (),
        diffs: DiffHashes = frozenset(),
        cost: GateCost | None = None,
    ) -> None:
        """Record in a plan that its apply will `ask` this, as a `gate_expected` event. Nobody is asked."""
        request = self._add_task_totals(GateRequest(name, question, evidence, covers, diffs, cost=cost))
        optional: dict[str, object] = {}
        if diffs:
            optional["diffs"] = sorted(map(list, diffs))
        if self.is_redundant and ROLLING.issuperset(request.gates):
            optional["rolling"] = True
        if any(map(self.needs_two, request.gates)):
            optional["approvers"] = 2
        emit(
            event="gate_expected",
            name=request.name,
            question=request.question,
            outage=not WITHOUT_OUTAGE.issuperset(request.gates),
            consequences=sorted(request.consequences),
            hosts=request.hosts,
            plan=request.plan,
            table=request.rows,  # all of them: this entry may approve them
            **_build_covers_field(request),
            **request.recorded_cost,
            **optional,
        )

    def agree[Plan](
        self, mode: Mode, plan: Callable[[], Plan], requests: Callable[[Plan], Iterable[GateRequest]]
    ) -> Plan:
        """Call `plan`, get approval at the gates that `requests` returns for its result, and return the result.

        `plan` is called again after the answers, which may have taken long, and what differs then is asked again. In
        plan mode the gates are only recorded. Raises GateRefused, and StepFailed if the plan keeps changing.
        """
        approved: set[str] = set()
        unapproved: list[GateRequest] = []

        def ask_unapproved(current: Plan) -> bool:
            """Ask at the gates that are not approved yet, and return whether there were any. A plan only records."""
            nonlocal unapproved
            unapproved = [request for request in requests(current) if not request.consequences <= approved]
            for request in unapproved:
                if mode is Mode.PLAN:
                    self.expect(request)
                elif mode is Mode.APPLY:
                    self.require(request)
                    approved.update(request.consequences)
            return mode is Mode.APPLY and bool(unapproved)

        with cleared(lambda _: plan(), {"approval": ask_unapproved}, lambda: unapproved[0].question) as current:
            return current

    def beyond_plan(self, changes: Iterable[ProposedChange]) -> list[GateRequest]:
        """Return a list with one request, for the changes that exceed the reviewed plan.

        The list is empty if no change does, or if there is no such plan.
        """
        return self.consent.limit.requests(changes) if self.consent.limit else []

    def making(self, changes: Sequence[ProposedChange]) -> AbstractContextManager[None]:
        """Return a context manager in which to make approved changes.

        With a reviewed plan, it records their effects in the journal (`PlanLimit.making`). Otherwise it does nothing.
        """
        return self.consent.limit.making(changes) if self.consent.limit else nullcontext()

    def _add_task_totals(self, request: GateRequest) -> GateRequest:
        """Return the request with each app's total number of tasks in its cost, if the cost affects only a share.

        The totals come from `count_tasks`. Any other request is returned as it is.
        """
        if not any(app.is_share for app in request.shown_cost.apps):
            return request
        return replace(request, cost=request.shown_cost.among(self.count_tasks()))

    def _answer(self, request: GateRequest) -> GateAnswer:
        """Return the first answer that counts, and wait for a person if none was given in advance.

        The order is `--yes`, `consent`, the approvals in the parameters, a person in the notebook, and a person at the
        terminal. If nobody can be asked, the answer is a refusal.
        """
        if self.yes and not self.require_reason:
            return GateAnswer(True, "--yes", self.consent.reason)
        answer = self.consent.answer(request)
        if answer and (answer.reason or not self.require_reason):
            return answer
        for approval in self.approvals:
            if approval.gate == request.name and mismatch(approval, request) is None:
                return GateAnswer(True, "approval in the parameters", approval.reason)
        if is_interactive():
            text = f"waiting for an answer at the gate {request.name}"
            emit_progress(text, at_gate=True)
            return ask_person(request, self.require_reason, BUTTON_DEADLINE)
        if self.terminal:
            return self.terminal(request, self.require_reason)
        return GateAnswer(False)

    @staticmethod
    def _record_answer(request: GateRequest, answer: GateAnswer, second: str | None) -> None:
        """Emit the `gate` event for the journal. `second` is the name of the second approver, if there was one."""
        optional: dict[str, object] = {}
        if len(request.rows) > RECORDED:
            optional["rows"] = len(request.rows)
        if second is not None:
            optional["second"] = second
        if not answer.approved and request.values:  # no step records what was not changed
            optional["values"] = request.values_text
        emit(
            event="gate",
            name=request.name,
            question=request.question,
            answer="approved" if answer.approved else "refused",
            by=operator() if answer.how else "",
            how=answer.how,
            reason=answer.reason,
            hosts=request.hosts,
            plan=request.plan,
            table=request.rows[:RECORDED],
            **optional,
            **_build_covers_field(request),
            **request.recorded_cost,
        )

    def _build_refusal(self, request: GateRequest, problem: SigningError | None) -> GateRefused:
        """Return the error for a gate that was not approved, with the reasons and a hint on how to approve it.

        `problem` is why a required second person did not sign.
        """
        lines = [_format_not_approved(request)]
        if problem is not None:
            if not self._has_two_person_rule(request.name):
                lines.append(
                    f"the change also falls under {', '.join(filter(self._has_two_person_rule, request.gates))}"
                )
            return GateRefused("\n".join([*lines, f"this gate needs two persons: {problem.message}"]), problem.hint)
        lines += self._explain_ignored_approvals(request)
        if is_interactive():
            return GateRefused("\n".join(lines), "to be asked again, run the cell again")
        if request.name == UNPLANNED:
            return GateRefused("\n".join(lines), "plan again, review the new plan, and apply that")
        options = f"--approve {request.name}{' --reason TEXT' if self.require_reason else ''}"
        if self.has_parameters:
            options = f"-p approve {request.name}{' -r reason TEXT' if self.require_reason else ''}"
        return GateRefused("\n".join(lines), f"if you accept the consequences, run again with {options}")

    def _explain_ignored_approvals(self, request: GateRequest) -> Iterable[str]:
        """For a refused request, yield why each approval that was given in advance does not count."""
        if self.yes and self.require_reason:
            yield "--yes does not count: the site requires a reason for each approval"
        if answer := self.consent.answer(request):
            yield f"{answer.how} does not count without --reason: the site requires a reason for each approval"
        elif request.name == UNPLANNED and self.consent.limit:
            yield f"this goes beyond the reviewed plan {self.consent.limit.plan}: make a new plan"
        elif self.consent.differs(request):
            yield f"the reviewed plan {self.consent.plan} showed another diff for this change: make a new plan"
        elif self.consent.plan:
            tasks = ", or showed them for other tasks" if any("task" in row for row in request.rows) else ""
            yield f"the reviewed plan {self.consent.plan} did not show these consequences{tasks}: make a new plan"
        for approval in self.approvals:
            if approval.gate == request.name and (why := mismatch(approval, request)):
                yield f"the approval in the parameters does not count: {why}"


def _format_not_approved(request: GateRequest) -> str:
    """Return the start of the message for a refused gate: its name, its question and its cost."""
    return f"gate '{request.name}' was not approved: {request.text}"


def _build_covers_field(request: GateRequest) -> dict[str, list[str]]:
    """Return the event field `covers`, with the other gates that an approval includes. Empty if there are none."""
    _, *covered = request.gates
    return {"covers": covered} if covered else {}


def mismatch(approval: ApprovalParameters, request: GateRequest, today: date | None = None) -> str | None:
    """Return why an approval of this gate in the parameters does not cover the request; None if it does.

    `today` is the date in UTC.
    """
    if approval.until is not None and (today or datetime.now(UTC).date()) > approval.until:
        return f"it expired after {approval.until}"
    if approval.hosts and (not request.hosts or set(request.hosts) - set(approval.hosts)):
        others = [host for host in request.hosts if host not in approval.hosts]
        return f"it covers {', '.join(approval.hosts)}, not {', '.join(others) or 'a change without hosts'}"
    if approval.plan is not None and approval.plan != request.plan:
        return f"it is for the plan {approval.plan[:12]}…, and this is {request.plan[:12]}…"
    return None
