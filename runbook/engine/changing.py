"""Announce a change just before it is sent, so that the lock is checked and the journal has it, whatever follows."""

import re
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import PurePosixPath
from typing import Any, Self

from runbook._util.wording import first
from runbook.engine.change import Change
from runbook.engine.diff import masked_diff
from runbook.engine.first_pass import require_fresh_facts
from runbook.engine.undone import ROLLBACK, find_subject
from runbook.events import emit
from runbook.secrets import mask_message
from runbook.views.values import list_reasons, read_values

EVENT = "change_started"


@dataclass(frozen=True)
class Announcement:
    """The change of the step with this `label`. Its `summary` and `diff` are not masked yet.

    gates: those that have approved it. machines: the hosts that the change of a service concerns.
    subject: what it changes, such as `app /web`. By default that is the file of the diff or the label, or the label.
    files: those that it may write. The summary names the ones that neither the subject nor the diff does.
    """

    label: str
    summary: str = ""
    diff: str = ""
    gates: Sequence[str] = ()
    machines: Sequence[str] = ()
    subject: str = ""
    files: Sequence[str] = ()

    @classmethod
    def of(
        cls, label: str, change: Change, *, subject: str = "", machines: Sequence[str] = (), files: Sequence[str] = ()
    ) -> Self:
        """Return the announcement of a step's change. The change's own subject comes before `subject`."""
        diff = change.diff if change.values is None else change.values
        return cls(label, change.summary, diff, change.gates, machines, change.subject or subject, files)

    def row(self) -> dict[str, Any]:
        """Return it as the journal stores it: masked, and with the values in place of the diff."""
        diff = masked_diff(self.diff)
        values = read_values(diff)
        subject = self.subject or self._derive_subject(diff)
        shown = {row for value in values for row in value.format_rows()}
        clauses = [part for part in mask_message(self.summary).split("; ") if part.replace(" -> ", " → ") not in shown]
        if further := [
            path for path in self.files if not PurePosixPath(path).is_relative_to(subject) and path not in diff
        ]:
            clauses.append(f"may also write {first(further, 3)}")
        optional = {
            "summary": " ".join(["; ".join(clauses), *list_reasons(diff)]).strip(),
            "values": [list(value) for value in values],
            "gates": list(self.gates),
            "machines": list(self.machines),
        }
        return {"step": self.label, "subject": subject, **{name: value for name, value in optional.items() if value}}

    def _derive_subject(self, diff: str) -> str:
        """Return the file of the diff, or the path or app with which the label ends, or else the label."""
        if diff.startswith("--- ") or re.match(r"(?:file|directory) /|.* /\S*$", self.label):
            return find_subject(self.label, diff)
        return self.label.removeprefix(ROLLBACK)


def begin_change(host: str, what: str | Announcement, *more: str | Announcement) -> None:
    """Announce that `what`, such as the label of a step, is about to be changed on `host` or by a service.

    The open chapter checks that it still has the lock of the cluster, and writes the entry to its journal. So the
    record shows the change even if the process dies before it has a result. Raises LockHeld, LockUnavailable and
    RecordError; the change must not be made then.
    """
    require_fresh_facts()
    changes = [Announcement(change) if isinstance(change, str) else change for change in (what, *more)]
    emit(event=EVENT, host=host, steps=[change.label for change in changes], changes=[item.row() for item in changes])


def begin_test(host: str, what: str) -> None:
    """Do the same before a write that only tests the cluster. The table of changes leaves it out."""
    require_fresh_facts()
    emit(event=EVENT, host=host, steps=[what], changes=[])


def record_standing(*lines: str, hint: str = "", command: str = "") -> None:
    """Record how things stand if the chapter fails or dies from now on, and the one action that then holds.

    `lines` are whole sentences on the present state. `hint` says what to do, and `command` does it, with `SITE` for the
    parameter file. A failure shows them after `Now:` and `Next:`. Each call replaces the last, and one without
    arguments withdraws it. Call it before a change too: a kernel that is killed records nothing.
    """
    way_on = {name: text for name, text in {"hint": hint, "command": command}.items() if text}
    emit(event="standing", lines=list(lines), **way_on)
