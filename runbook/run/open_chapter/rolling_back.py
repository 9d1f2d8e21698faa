"""Tell the operator about *untried* files, which were written for a daemon that has not been restarted since."""

from collections.abc import Callable

from IPython.display import display

from runbook import events
from runbook._util.stdio import print_note
from runbook._util.wording import first
from runbook.engine.modes import Mode
from runbook.engine.results import ApplyResult
from runbook.run.live.state import LiveState
lazy from runbook.engine.hosts import Hosts
lazy from runbook.engine.undo.life_cycle import paths_of


def roll_back(take_back: Callable[[], None], title: str, *, is_shown: bool) -> ApplyResult:
    """Call `take_back`, and return the results of its steps. If `is_shown`, show them and its notes in the cell."""
    state = LiveState()
    notes: list[str] = []

    def collect(event: events.Event) -> None:
        if event["event"] == "note":
            notes.append(event["text"])
        elif event["event"] in ("step", "sent", "returned"):
            state.add(event)

    unsubscribe = events.subscribe(collect)
    try:
        take_back()
    finally:
        unsubscribe()
        steps = tuple(step for call in reversed(list(state.calls)) for step in call.result)
        result = ApplyResult(title, Mode.APPLY, steps)
        if is_shown and steps:
            display(result)
        if is_shown and notes:
            print_note("\n".join(notes))
    return result


def list_owed_restarts(hosts: Hosts) -> list[str]:
    """Return a warning for each daemon that has not loaded the files of this record. No host is asked."""
    if hosts.mode is not Mode.APPLY or not hosts.undo.is_loaded:
        return []
    names: dict[tuple[str, str], list[str]] = {}
    for host in hosts.whole_site().selected():
        state = hosts.undo[host.name]
        for restart in state.restarts:
            writes = [write for write in state.read_by(restart.former) if not write.is_foreign_to(hosts.record)]
            if writes and not restart.has_begun:
                names.setdefault((restart.label, first(paths_of(writes), 6)), []).append(host.name)
    return [
        f"{first(owing, 6)}: {label} must still restart to load {paths}. Until then, a later run in this record "
        "rolls these files back if it fails, or is left before its last cell"
        for (label, paths), owing in names.items()
    ]
