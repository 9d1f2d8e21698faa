"""What a plan adds to a summary: that it depends on an earlier step, and that the change has no way back."""

from collections.abc import Sequence

from runbook.engine.change import Change
from runbook.engine.restartable import as_daemon
from runbook.engine.step import ANYTHING, FactStep
from runbook.engine.undo.life_cycle import why_irreversible
from runbook.hosts.facts import HostFacts
from runbook.views.changes import IDLE


def unknown_until(earlier: str, currently: str) -> str:
    """Return the summary of a step that depends on the step `earlier`, with its present difference, if any."""
    ending = f"(currently: {currently})" if currently else IDLE
    return f"unknown until '{earlier}' is applied {ending}"


def limit_of_rollback(
    step: FactStep, change: Change, facts: HostFacts, earlier: Sequence[tuple[FactStep, Change]]
) -> str:
    """Return why a change could not be rolled back, or which earlier steps a rollback would not undo; else empty.

    `earlier` has the changes before it on its host. A first start needs no way back. Raises FactUnknown.
    """
    daemon = as_daemon(step)
    if daemon is None:
        return f"no rollback: {change.undo.irreversible}" if change.undo.irreversible and change.gates else ""
    not_undone = [other.label for other, made in earlier if ANYTHING in other.touches or made.undo.outlasts_rollback]
    if change.review.uncertain or not (
        not_undone or change.undo.irreversible or any(made.undo.irreversible for _, made in earlier)
    ):
        return ""
    current = daemon.read_daemon(facts)
    if not current.instance:
        return ""
    of_files = (made.undo.irreversible for other, made in earlier if current.reads(other.rewrites(made)))
    if cause := why_irreversible(change, of_files):
        return f"no rollback: {cause}"
    return f"a rollback does not undo {', '.join(not_undone)}" if not_undone else ""
