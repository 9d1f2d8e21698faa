"""Search with a plain random generator, and reduce a scenario that violates an invariant to what causes that."""

import random
import re
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import MISSING, dataclass, fields, replace

from . import drawing, histories
from .invariants import Violation
from .moves import Command, Move, Setup
from .simulation import Simulation

HISTORY = "history"
"""The subject of `histories.py`, which is played only if it is asked for."""
_NEEDED = ("operation", "slaves", "lost", "again", "is_history")
"""The fields that shrinking leaves as they are."""


@dataclass(frozen=True)
class Counterexample:
    """A scenario, and the violation to which it leads."""

    setup: Setup
    moves: tuple[Move, ...]
    violation: Violation

    @property
    def kind(self) -> str:
        """The violation without its numbers, by which similar ones are recognised."""
        return re.sub(r"\.[0-9a-f]{8}|\d+", "", str(self.violation))[:100]

    def __str__(self) -> str:
        lines = "".join(f"    {part!r},\n" for part in (self.setup, *self.moves))
        return f"{self.violation}\nreplay(\n{lines})"


def replay(setup: Setup, *moves: Move) -> None:
    """Play a scenario to its end. Raises Violation."""
    simulation = (histories.History if setup.is_history else Simulation)(setup, Counter())
    for move in moves:
        simulation.play(move)
    simulation.finish()


def scenario(
    seed: int, number: int, counts: Counter[str], subjects: Sequence[str] = drawing.SUBJECTS
) -> Counterexample | None:
    """Draw and play scenario `number` of a seed. It depends on no other scenario."""
    if HISTORY in subjects:
        return history(seed, number, counts)
    counts["scenarios"] += 1
    choose = random.Random(f"{seed}/{number}").choice
    simulation = Simulation(drawing.setup(choose, subjects), counts)
    try:
        play_turns(choose, simulation)
    except Violation as violation:
        return Counterexample(simulation.setup, tuple(simulation.moves), violation)
    return None


def play_turns(choose: drawing.Choose, simulation: Simulation) -> None:
    """Draw and play up to three turns, and then the final rerun. Raises Violation."""
    for _ in range(choose([1, 1, 1, 2, 2, 3])):
        for move in drawing.turn(choose, simulation):
            simulation.play(move)
    simulation.finish()


def history(seed: int, number: int, counts: Counter[str]) -> Counterexample | None:
    """Draw and play history `number` of a seed. It depends on no other history."""
    counts["scenarios"] += 1
    generator = random.Random(f"{seed}/{number}")
    simulation = histories.History(histories.draw_setup(generator), counts)
    try:
        for move in histories.draw_moves(generator, simulation):
            simulation.play(move)
    except Violation as violation:
        return Counterexample(simulation.setup, tuple(simulation.moves), violation)
    return None


def shrunk(example: Counterexample) -> Counterexample:
    """Return the example without the moves and options that the violation of its invariant does not need."""
    position, has_shrunk = 0, False
    while position < len(candidates := list(_simpler((example.setup, *example.moves)))):
        setup, *moves = candidates[position]
        try:
            replay(setup, *moves)
        except Violation as violation:
            if violation.invariant == example.violation.invariant:
                example, has_shrunk = Counterexample(setup, tuple(moves), violation), True
                continue
        position += 1
    return shrunk(example) if has_shrunk else example


def _simpler(parts: tuple[Setup | Move, ...]) -> Iterator[tuple[Setup | Move, ...]]:
    for position in range(1, len(parts)):
        yield parts[:position] + parts[position + 1 :]
    for position, part in enumerate(parts):
        for item in fields(part) if isinstance(part, Setup | Command) else ():
            optional = item.default is not MISSING and item.name not in _NEEDED
            if optional and getattr(part, item.name) != item.default:
                yield (*parts[:position], replace(part, **{item.name: item.default}), *parts[position + 1 :])
