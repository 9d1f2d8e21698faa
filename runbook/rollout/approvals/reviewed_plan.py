"""The record of a plan as the approval of its apply: `--mode apply --plan RECORD`."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Self

from runbook._util.hashing import file_sha256
from runbook._util.interactive import operator
from runbook.errors import COMMAND_LINE, ParameterError, Problem
from runbook.records import record, verification
from runbook.records.choices import choices_of
from runbook.records.history import History
from runbook.records.journal import Entry
from runbook.records.section_history import expected_gates
from runbook.remote.gates.request import DiffHashes
from runbook.remote.modes import Mode
from runbook.rollout import loaded
from runbook.secrets import MASK
from runbook.site import Site

FIXED = ("chapters", "from", "to", "hosts", "operation", "parameters")
"""The options that determine what a plan showed. Its apply has the same."""
AGAIN = "make a new plan, review it, and apply that"


@dataclass(frozen=True)
class ReviewedPlan:
    """An intact, closed record of mode `plan`, and the gates that it showed."""

    directory: Path
    history: History
    gates: Sequence[Entry]

    @classmethod
    def of(cls, directory: Path) -> Self:
        """Read the record in `directory`. Raises ParameterError if it cannot approve an apply, and RecordError."""
        verified = verification.verify(directory)
        if not verified.ok or not verified.closed:
            raise _refusal(f"{directory}: {verified.verdict}", f"run: runbook record verify {directory}")
        history = record.history_of(directory)
        if history.mode is not Mode.PLAN or not history.options:
            message = f"{directory} is not the record of a plan"
            raise _refusal(message, "find the plan with: runbook record list")
        if history.outcome.is_failure:
            message = f"{directory}: the plan {history.outcome}, so it does not show all changes"
            raise _refusal(message, f"fix the cause, {AGAIN}")
        if MASK in str(history.arguments):
            message = f"{directory}: a value of -p contained a secret, which the record does not keep"
            raise _refusal(message, f"pass the secret in the environment, {AGAIN}")
        return cls(directory, history, expected_gates(history.sections))

    @classmethod
    def behind(cls, directory: Path, history: History) -> Self | None:
        """Return the plan of the apply with this record, if it has one. Raises ParameterError if that is gone."""
        if not (link := history.inputs["plan"]):
            return None
        beside = record.parent_of(directory) / link["record"]
        if not beside.is_dir():
            raise _refusal(
                f"{beside}: the reviewed plan of this apply is missing", "name it, or a new plan, with --plan"
            )
        return cls.of(beside)

    @property
    def name(self) -> str:
        return record.name_of(self.directory)

    @property
    def choices(self) -> dict[str, dict[str, str]]:
        """What the plan resolved, such as the backup `last`, by the number of the chapter and the choice's name."""
        return choices_of(self.history)

    @property
    def steps(self) -> list[Entry]:
        """Its `step` events. Before format 5 they do not state which ones are uncertain, so each may be."""
        default = {"uncertain": True} if self.history.format < 5 else {}
        return [default | step for section in self.history.sections for step in section.steps]

    def link(self) -> dict[str, str]:
        """Return what the record of the apply states about this plan."""
        return {"record": self.name, "sha256": file_sha256(self.directory / record.RECORD)}

    def options(self, given: Mapping[str, Any], *, resumed: bool = False) -> dict[str, Any]:
        """Return the options of the apply: those of the plan, and those `given`.

        Raises ParameterError for a conflict. A rollout that is `resumed` must have all options of the plan already.
        """
        planned = self.history.options
        operation = self.history.operation
        if given.get("operation") != operation:
            command = f"operate {operation}" if operation else "apply"
            raise _refusal(f"{self.name} is a plan for `runbook {command}`", "apply it with that command")
        for name in FIXED:
            if given.get(name) != planned.get(name) and (resumed or given.get(name) not in (None, {})):
                option = "-p" if name == "parameters" else f"--{name}"
                message = f"{self.name} was made with {option} {planned[name]}" if planned.get(name) else ""
                raise _refusal(message or f"{self.name} was made without {option}", f"remove {option}, or {AGAIN}")
        kept = {
            name: planned[name]
            for name in (*FIXED, "active_checks", "notebooks", "max_errors", "max_concurrency")
            if name in planned
        }
        return kept | {name: value for name, value in given.items() if value is not None and name not in FIXED}

    def refuse_changes(
        self, sources: Mapping[str, Path], hashes: Mapping[str, str], further: Collection[str] = ()
    ) -> None:
        """Raise ParameterError unless the files with these hashes are those of the plan.

        `further` names those that a plan of an older release does not list.
        """
        if not self.history.inputs.get("route_hashes"):
            hashes = {name: digest for name, digest in hashes.items() if name not in further}
        planned = self.history.inputs["sources"]
        if changed := [name for name in planned | hashes if planned.get(name) != hashes.get(name)]:
            message = f"not as in the plan {self.name}"
            raise ParameterError(Problem(sources.get(name, Path(name)), 0, "", message, AGAIN) for name in changed)

    def refuse_other_routes(self, site: Site) -> None:
        """Raise ParameterError if `ssh.config` resolves differently. Another operator may have other users and keys."""
        is_same_operator = self.history.opened["operator"] == operator()
        if loaded.routes_changed(site, self.history, logins=is_same_operator):
            message = f"the routes to the hosts are not as in the plan {self.name}"
            raise ParameterError.of(site.file, "ssh.config", message, AGAIN)

    def consequences(self, chapter: str) -> frozenset[str]:
        """Return what the plan approves in the chapter with this number (`Consent.consequences`)."""
        return frozenset(part for gate in self.gates if gate["chapter"] == chapter for part in gate["consequences"])

    def diffs(self, chapter: str) -> DiffHashes:
        """Return what the gated steps of that chapter would write (`Consent.diffs`)."""
        gates = (gate for section in self.history.sections for gate in section.expected if gate["chapter"] == chapter)
        return frozenset((step, text) for gate in gates for step, text in gate.get("diffs", ()))


def _refusal(message: str, hint: str) -> ParameterError:
    return ParameterError.of(COMMAND_LINE, "--plan", message, hint)
