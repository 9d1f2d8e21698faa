"""Use the record of a plan as the approval of its apply: `runbook apply --plan RECORD`.

A *gate* is an approval that a disruptive change needs. A plan records each gate that its apply will reach, with hashes
of the *consequences* shown there. An apply with `--plan` passes those gates without asking, but only for the same
consequences. It is refused if its options, its input files or its SSH routes differ from the plan's.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Self

from runbook._util.hashing import file_sha256
from runbook._util.interactive import operator
from runbook._util.paths import upwards
from runbook.engine.gates.request import DiffHashes
from runbook.engine.modes import Mode
from runbook.engine.typed_events import (
    ExpectedGate,
    StepEvent,
)
from runbook.errors import COMMAND_LINE, ParameterError, Problem
from runbook.records import record, verification
from runbook.records.briefing.shown import ShownRecord
from runbook.records.history import History
from runbook.records.section_history import expected_gates
from runbook.run import loaded
from runbook.run.approvals import last_plan
from runbook.run.references import find_to_follow
from runbook.secrets import MASK
from runbook.site import Site

FIXED = ("chapters", "from", "to", "hosts", "operation", "parameters")
"""The options that determine what a plan showed. Its apply has the same."""
_INHERITED = (*FIXED, "active_checks", "notebooks", "max_errors", "max_concurrency")
"""The options that an apply takes over from its plan."""
AGAIN = "make a new plan, review it, and apply that"


@dataclass(frozen=True)
class ReviewedPlan:
    """The record of a plan that may approve an apply: it is intact and closed, and the plan did not fail.

    directory: where the record is. history: its parsed journal. gates: the journal entries of the gates that it showed.
    """

    directory: Path
    history: History
    gates: Sequence[ExpectedGate]

    @classmethod
    def of(cls, directory: Path) -> Self:
        """Verify and load the plan recorded in `directory`.

        Raises ParameterError if it cannot approve an apply, and RecordError if it cannot be read.
        """
        verified = verification.verify(directory)
        if not verified.ok or not verified.closed:
            raise _build_plan_error(f"{directory}: {verified.verdict}", f"run: runbook record verify {directory}")
        history = record.history_of(directory)
        if history.mode is not Mode.PLAN or not history.request:
            message = f"{directory} is not the record of a plan"
            raise _build_plan_error(message, "find the plan with: runbook record list")
        if history.outcome.is_failure:
            message = f"{directory}: the plan {history.outcome}, so it does not show all changes"
            raise _build_plan_error(message, f"fix the cause, {AGAIN}")
        if MASK in str(history.request.get("parameters")):
            message = f"{directory}: a value of -p contained a secret, which the record does not keep"
            raise _build_plan_error(message, f"pass the secret in the environment, {AGAIN}")
        return cls(directory, history, expected_gates(history.sections))

    @classmethod
    def find(cls, reference: str, outputs: Path | None, *, site_named: bool) -> tuple[Self, str]:
        """Load the plan that the value of `--plan` names. For `last`, also return a line that tells which it is.

        Raises the errors of `of`, `find_to_follow` and `last_plan.require_plain`.
        """
        if reference != last_plan.LAST:
            return cls.of(find_to_follow(reference, outputs)), ""
        plan = cls.of(find_to_follow(last_plan.find(outputs or upwards("outputs")).name, outputs))
        return plan, last_plan.require_plain(plan.directory, site_named=site_named)

    @classmethod
    def behind(cls, directory: Path, history: History) -> Self | None:
        """Load the plan that an earlier apply used; return None if it used none.

        `directory` and `history` are the record of that apply. The plan's record must lie beside it. Raises
        ParameterError if it is missing, and the errors of `of`.
        """
        if not (link := history.inputs["plan"]):
            return None
        beside = record.parent_of(directory) / link["record"]
        if not beside.is_dir():
            raise _build_plan_error(
                f"{beside}: the reviewed plan of this apply is missing",
                "if the plan's record was moved, give its new directory to --plan; otherwise give it a new plan",
            )
        return cls.of(beside)

    @property
    def _again(self) -> str:
        """The hint for a plan that is outdated, with the command that has made it."""
        if not self.history.options:
            return AGAIN
        return f"{AGAIN}: {ShownRecord(self.directory, self.history).command(Mode.PLAN)}"

    @property
    def name(self) -> str:
        """The name of the plan's record."""
        return record.name_of(self.directory)

    @property
    def choices(self) -> dict[str, dict[str, str]]:
        """What the plan resolved, such as the backup `last`, by the number of the chapter and the choice's name."""
        return self.history.choices

    @property
    def steps(self) -> list[StepEvent]:
        """The plan's `step` events. If its format does not mark the `uncertain` ones, all are."""
        steps = [step for section in self.history.sections for step in section.steps]
        return steps if self.history.traits.marks_uncertain_steps else [replace(step, uncertain=True) for step in steps]

    def link(self) -> dict[str, str]:
        """Return the name and the SHA-256 of the plan's record, by which the record of the apply refers to it."""
        return {"record": self.name, "sha256": file_sha256(self.directory / record.RECORD)}

    def options(self, given: Mapping[str, Any], *, resumed: bool = False) -> dict[str, Any]:
        """Return the options of the apply: those of the plan, merged with those `given` on the command line.

        Raises ParameterError if `given` contradicts the plan in one of `FIXED`. Such an option may be omitted, except
        in a rollout that is `resumed`.
        """
        planned = self.history.request
        operation = planned.get("operation")
        if "notebooks" not in planned:
            message = f"{self.name} is the plan of a notebook that is neither NN_NAME.ipynb nor in operations/"
            raise _build_plan_error(message, f"run that notebook with mode apply and plan {self.name}")
        if given.get("operation") != operation:
            command = f"operate {operation}" if operation else "apply"
            raise _build_plan_error(f"{self.name} is a plan for `runbook {command}`", "apply it with that command")
        for name in FIXED:
            must_match = resumed or given.get(name) not in (None, {})
            if must_match and given.get(name) != planned.get(name):
                raise self._build_conflict_error(name)
        inherited = {name: planned[name] for name in _INHERITED if name in planned}
        overrides = {name: value for name, value in given.items() if value is not None and name not in FIXED}
        return inherited | overrides

    def _build_conflict_error(self, name: str) -> ParameterError:
        """Return the error for an apply whose option `name` differs from that of the plan."""
        option = "-p" if name == "parameters" else f"--{name}"
        if planned := self.history.request.get(name):
            message = f"{self.name} was made with {option} {planned}"
        else:
            message = f"{self.name} was made without {option}"
        return _build_plan_error(message, f"remove {option}, or {AGAIN}")

    def refuse_changes(
        self,
        sources: Mapping[str, Path],
        hashes: Mapping[str, str],
        further: Collection[str] = (),
        ignored: Collection[str] = (),
    ) -> None:
        """Raise ParameterError if an input file was changed, added or removed since the plan.

        `sources` and `hashes` have the current paths and hashes of the files, by name. `further` names the files that a
        plan of an older release does not list; for such a plan they are not compared. The `ignored` never are.
        """
        if not self.history.inputs.get("route_hashes"):
            hashes = {name: digest for name, digest in hashes.items() if name not in further}
        planned = self.history.sources_in_effect
        names = (name for name in {**planned, **hashes} if name not in ignored)
        if changed := [name for name in names if planned.get(name) != hashes.get(name)]:
            message = f"changed since the plan {self.name}"
            raise ParameterError(
                Problem(sources.get(name, Path(name)), 0, "", message, self._again) for name in changed
            )

    def refuse_other_routes(self, site: Site) -> None:
        """Raise ParameterError if `ssh.config` now leads to other machines than in the plan.

        Users and keys are compared too, but only for the operator who made the plan: another one has their own.
        """
        is_same_operator = self.history.opened["operator"] == operator()
        if loaded.routes_changed(site, self.history, logins=is_same_operator):
            message = f"the routes to the hosts changed since the plan {self.name}"
            raise ParameterError.of(site.file, "ssh.config", message, self._again)

    def consequences(self, chapter: str) -> frozenset[str]:
        """Return the hashes of the consequences that the plan approves in the chapter with this number."""
        return frozenset(part for gate in self.gates if gate.chapter == chapter for part in gate.consequences)

    def diffs(self, chapter: str) -> DiffHashes:
        """Return the hashes of what the steps behind gates would write, in the chapter with this number."""
        hashes: set[tuple[str, str]] = set()
        for section in self.history.sections:
            for gate in section.expected:
                if gate.chapter == chapter:
                    hashes.update((step, text) for step, text in gate.diffs)
        return frozenset(hashes)


def _build_plan_error(message: str, hint: str) -> ParameterError:
    """Return an error about the option `--plan`, for the caller to raise."""
    return ParameterError.of(COMMAND_LINE, "--plan", message, hint)
