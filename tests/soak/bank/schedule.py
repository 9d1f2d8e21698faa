"""The rounds that follow from a seed. Each backs up a bank in use, and restores it among the visits of a plot."""

import random
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Literal

Work = Literal["transfer", "register", "reload", "hold a read", "hold a transfer"]
Moment = Literal["start", "saved", "load", "loaded", "switch"]
"""Before a command; after it has saved a backup; when a restore loads its first table and its last; at its mark."""

MONEY, PEOPLE, CATALOGS = ("accounts", "ledger"), ("customers", "orders"), ("catalog", "staged_catalog")
"""A backup reads the tables by name, so three lie between the two catalogs."""
TABLES = (*MONEY, *PEOPLE, *CATALOGS)
WRITERS: dict[Work, tuple[str, ...]] = {"transfer": MONEY, "register": PEOPLE, "reload": CATALOGS}


@dataclass(frozen=True)
class Visit:
    """A client works for `seconds`, from `delay` seconds after a moment; with None, until the command has ended.

    pooled: it has an idle connection before and after that.
    """

    work: Work
    moment: Moment = "start"
    delay: float = 0.0
    seconds: float | None = None
    pooled: bool = False


@dataclass(frozen=True)
class Restore:
    """`tables`: none for the whole database. `kill`: seconds after the moment `switch` at which it is killed."""

    tables: tuple[str, ...] = ()
    visits: tuple[Visit, ...] = ()
    kill: float | None = None


@dataclass(frozen=True)
class Round:
    """`backup`: the visits during the backup."""

    plot: str
    backup: tuple[Visit, ...]
    restore: Restore


def _delay(draw: random.Random, longest: float = 0.3) -> float:
    return round(draw.uniform(0, longest), 2)


def _writer(draw: random.Random, moment: Moment, seconds: float | None) -> Restore:
    """Draw one writer, and a selection that has its tables."""
    work = draw.choice(list(WRITERS))
    visit = Visit(work, moment, _delay(draw, 0.1), seconds, pooled=draw.random() < 0.5)
    return Restore(draw.choice([(), WRITERS[work]]), (visit,))


def _bystanders(draw: random.Random) -> Restore:
    """Clients work on all tables but those that are restored."""
    idle = draw.choice(list(WRITERS))
    return Restore(WRITERS[idle], tuple(Visit(work) for work in WRITERS if work != idle))


def _parents(draw: random.Random) -> Restore:
    """Only the customers go back; their later orders stay."""
    return Restore(("customers",), (Visit(draw.choice(["transfer", "reload"])),))


def _overlooked(draw: random.Random) -> Restore:
    """A writer never stops."""
    return _writer(draw, "start", None)


def _pausing(draw: random.Random) -> Restore:
    """A writer stops some time after the start, and comes back for a moment."""
    work = draw.choice(list(WRITERS))
    again = Visit(work, draw.choice(["saved", "load", "switch"]), _delay(draw, 1.5), 0.1)
    return Restore(draw.choice([(), WRITERS[work]]), (Visit(work, seconds=round(draw.uniform(1, 6), 1)), again))


def _late(draw: random.Random) -> Restore:
    """A writer commits a few rows after the copy for undoing, or during the load."""
    return _writer(draw, draw.choice(["saved", "load"]), 0.1)


def _last_moment(draw: random.Random) -> Restore:
    """A writer begins just before the switch, or during it."""
    return _writer(draw, draw.choice(["loaded", "loaded", "switch"]), draw.choice([0.1, None]))


def _forgotten(draw: random.Random) -> Restore:
    """A transaction that has read the ledger stays open."""
    return Restore(draw.choice([(), MONEY]), (Visit("hold a read", draw.choice(["start", "load"])),))


def _slow(draw: random.Random) -> Restore:
    """A transfer is committed seconds after it began."""
    visit = Visit("hold a transfer", draw.choice(["saved", "load", "loaded"]), 0.0, round(draw.uniform(0.5, 4), 1))
    return Restore(draw.choice([(), MONEY]), (visit,))


def _killed(draw: random.Random) -> Restore:
    """The restore is killed around the switch."""
    return Restore(kill=draw.choice([0.0, _delay(draw, 0.1)]))


PLOTS: dict[str, Callable[[random.Random], Restore]] = {
    "bystanders": _bystanders,
    "parents": _parents,
    "overlooked": _overlooked,
    "pausing": _pausing,
    "late": _late,
    "last-moment": _last_moment,
    "forgotten": _forgotten,
    "slow": _slow,
    "killed": _killed,
}


def rounds(seed: int, plots: tuple[str, ...] = ()) -> Iterator[Round]:
    """Yield rounds without end. Each of `plots`, by default of all, is played once before any is repeated."""
    draw = random.Random(seed)
    names = plots or tuple(PLOTS)
    while True:
        for plot in draw.sample(names, len(names)):
            holder = draw.choice([Visit("hold a read"), Visit("hold a transfer", seconds=round(draw.uniform(1, 8), 1))])
            yield Round(plot, (*map(Visit, WRITERS), holder), PLOTS[plot](draw))
