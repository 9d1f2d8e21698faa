"""`--skip SITE`: an attempt leaves sites out, and the others take their places in the waves."""

from collections import Counter
from collections.abc import Collection, Iterator

from runbook._util.interactive import operator
from runbook._util.wording import first
from runbook.fleet import waves
from runbook.fleet.history import FleetHistory, SiteState
from runbook.fleet.order import refusal, require_site
from runbook.fleet.record import FleetRecord
from runbook.fleet.results import LEFT_OUT


def validate(skip: Collection[str], names: Collection[str], done: Collection[str] = ()) -> None:
    """Raise ParameterError if `skip` has a site that is not in `names` or is `done`, or if it leaves no site."""
    for name in skip:
        require_site("--skip", name, names)
        if name in done:
            raise refusal(
                "--skip",
                f"no effect, because {name} has already ended without an error in this run",
                f"remove --skip {name}",
            )
    if set(skip) == set(names):
        raise refusal("--skip", "no site is left to run", "leave out fewer sites")


def leave_out(fleet: FleetRecord, skip: Collection[str]) -> None:
    """Record that this attempt leaves out exactly these sites, with a note for each consequence. Raises RecordError."""
    history, names = fleet.history, set(skip)
    if names == {state.site.name for state in history.having(LEFT_OUT)}:
        return
    placed = _assign_waves(history, names)
    notes = list(_describe_skips(history, names, placed))
    fleet.add("sites_left_out", sites=sorted(names), waves=placed, by=operator())
    for text in notes:
        fleet.note(f"attempt {history.attempts}: {text}")


def _assign_waves(history: FleetHistory, skip: Collection[str]) -> dict[str, int]:
    """Return the wave of each site that moves to another one, or takes part again.

    A site that was started stays in its wave, unless it was left out unchanged. The others fill the waves in their
    order, from the last that has begun. So a first wave keeps its size, and no site gets ahead of an error.
    """

    def stays(state: SiteState) -> bool:
        return history.may_have_changed(state) if state.is_left_out else not state.is_new

    included = [state for name, state in history.states.items() if name not in skip]
    taken = Counter(state.wave for state in included if stays(state))
    wave = max(taken, default=1)
    placed = {}
    for state in included:
        if stays(state):
            continue
        if taken[wave] >= waves.capacity(history.order, len(included), wave):
            wave += 1
        taken[wave] += 1
        if state.wave != wave or state.is_left_out:
            placed[state.site.name] = wave
    return placed


def _describe_skips(history: FleetHistory, skip: Collection[str], placed: dict[str, int]) -> Iterator[str]:
    """Yield a note for each site that is newly left out or included again, and one for those that change wave."""
    for name, state in history.states.items():
        if state.is_left_out and name not in skip:
            yield f"{name} is no longer left out"
        elif name in skip and not state.is_left_out:
            text = f"{name} is left out by {operator()}"
            if state.has_error:
                text += f"; its error ({state.outcome}) no longer counts for --max-errors"
            if history.may_have_changed(state):
                text += ", although this run may have changed it"
            yield text
    if moved := [f"{name} to wave {wave}" for name, wave in placed.items() if wave != history.states[name].wave]:
        yield f"moved {first(moved, 5)}"
