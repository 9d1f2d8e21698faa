"""The *ledger*: it records how each value of a Marathon definition was converted.

A leaf is accounted for only if a reader has read it and a remark covers it. So a field that no reader knows is reported
as unknown wherever it stands, and so is one that a reader took and a writer forgot.
"""

import functools
import operator
from collections.abc import Iterator
from dataclasses import dataclass, field
from enum import IntEnum
from typing import Any, NamedTuple

from runbook.site.errors import did_you_mean, type_mismatch
from runbook.site.source import Location

FORGOTTEN = "read, but not written"
_LARGEST = 2**31 - 1  # Kubernetes has integers of 32 bits


class Treatment(IntEnum):
    """What the export did with a value, from best to worst."""

    MAPPED = 0
    APPROXIMATED = 1
    REFUSED = 2
    UNKNOWN = 3


class Need(IntEnum):
    """What a remark asks of the operator. From `DECISION` on, the app is not written."""

    NOTHING = 0
    REVIEW = 1
    DECISION = 2
    REPAIR = 3


class Harm(IntEnum):
    """What can happen if a remark is ignored, from least to worst. The report begins with the worst."""

    NONE = 0
    BEHAVIOUR = 1
    OUTAGE = 2
    EXPOSURE = 3
    DATA_LOSS = 4


CAUSES: dict[str, Cause] = {}
"""All causes, by name."""


@dataclass(frozen=True, eq=False)
class Cause:
    """Why remarks are made. The report groups them by it.

    `name`: how a decision accepts it. Decision files store the name, so it never changes.
    `title`: one short line that is true for every app with such a remark.
    """

    name: str
    title: str
    harm: Harm
    need: Need = Need.REVIEW

    def __post_init__(self) -> None:
        if CAUSES.setdefault(self.name, self) is not self:
            raise ValueError(f"two causes have the name {self.name}")


UNKNOWN_FIELD = Cause("unknown-field", "An unknown field is not exported", Harm.BEHAVIOUR)
INVALID = Cause("invalid", "The definition is invalid", Harm.OUTAGE, Need.REPAIR)


class Remark(NamedTuple):
    """The treatment of the value at `location`, and of all that were read below it."""

    location: Location
    treatment: Treatment
    reason: str
    hint: str = ""
    cause: Cause | None = None

    @property
    def need(self) -> Need:
        """What the operator must do about it. A mapped value has no cause, and needs nothing."""
        return self.cause.need if self.cause else Need.NOTHING


@functools.lru_cache(maxsize=4096)
def dotted(location: Location) -> str:
    """Return the name of a field: `container.volumes[0].mode`."""
    return "".join(f"[{part}]" if isinstance(part, int) else f".{part}" for part in location).removeprefix(".")


def leaves(value: Any, location: Location = ()) -> Iterator[Location]:
    """Yield the locations of all scalars, empty lists and empty objects."""
    if value and isinstance(value, dict | list):
        for key, item in value.items() if isinstance(value, dict) else enumerate(value):
            yield from leaves(item, (*location, key))
    else:
        yield location


@dataclass
class Ledger:
    """The remarks on one definition. `read`: the leaves that were read. `asked`: the fields that were looked up."""

    data: Any
    read: set[Location] = field(default_factory=set)
    asked: set[Location] = field(default_factory=set)
    remarks: dict[Location, list[Remark]] = field(default_factory=dict)

    @property
    def root(self) -> Cursor:
        return Cursor(self, (), self.data)

    @property
    def need(self) -> Need:
        """The greatest need among the remarks so far."""
        return max((remark.need for remarks in self.remarks.values() for remark in remarks), default=Need.NOTHING)

    def add(self, remark: Remark) -> None:
        """Add a remark, unless the ledger has it already."""
        if remark not in (remarks := self.remarks.setdefault(remark.location, [])):
            remarks.append(remark)

    def balance(self) -> dict[Location, Remark]:
        """Return, for every leaf, the worst remark that covers it; of equal ones, the nearest."""
        return {leaf: self._find_worst_remark(leaf) for leaf in leaves(self.data)}

    def _find_worst_remark(self, leaf: Location) -> Remark:
        """Return the worst remark on a leaf or a field above it, or an `unknown` one if it was not read or written."""
        if leaf not in self.read:
            return self._build_unknown_remark(leaf)
        covering = [remark for end in range(len(leaf), -1, -1) for remark in self.remarks.get(leaf[:end], ())]
        if len(covering) == 1:
            return covering[0]
        if not covering:
            return Remark(leaf, Treatment.UNKNOWN, FORGOTTEN, "carry it over by hand", UNKNOWN_FIELD)
        return max(covering, key=lambda remark: remark.treatment)

    def _build_unknown_remark(self, leaf: Location) -> Remark:
        """Return an `unknown` remark on the outermost unasked field above `leaf`; `not set` if that is empty."""
        place = next((leaf[:end] for end in range(1, len(leaf)) if leaf[:end] not in self.asked), leaf)
        if place and functools.reduce(operator.getitem, place, self.data) in (None, [], {}):
            return Remark(place, Treatment.MAPPED, "not set")
        known = [str(other[-1]) for other in self.asked if other[:-1] == place[:-1] and other != place]
        hint = (place and did_you_mean(str(place[-1]), sorted(known))) or "check whether the app relies on it"
        return Remark(place, Treatment.UNKNOWN, "not a known field at this place; not exported", hint, UNKNOWN_FIELD)


@dataclass(slots=True)
class Cursor:
    """A field of a definition, which may be absent. Reading marks it in the ledger; a wrong type blocks the app."""

    ledger: Ledger
    location: Location
    value: Any

    def __bool__(self) -> bool:
        return self.value is not None and self.value != [] and self.value != {}

    def __getitem__(self, key: str) -> Cursor:
        """Return the cursor of a key, and mark it as asked. If this field is no object, record it as invalid."""
        fields = self._require_type(dict, "an object") or {}
        return self._open_child(key, fields.get(key), key in fields)

    @property
    def name(self) -> str:
        """The name of the field in the report."""
        return dotted(self.location)

    def each(self) -> list[Cursor]:
        """Return a cursor for each item of a list. Empty items are left out, and recorded as not set."""
        items = (
            self._open_child(index, item, True) for index, item in enumerate(self._require_type(list, "a list") or ())
        )
        return [item for item in items if item]

    def pairs(self) -> list[tuple[str, Cursor]]:
        """Return the sorted keys of an object, each with a cursor. Empty values are only recorded as not set."""
        fields = self._require_type(dict, "an object") or {}
        return [(key, item) for key in sorted(fields) if (item := self._open_child(key, fields[key], True))]

    def text(self, default: str = "") -> str:
        """Return the string, or `default` if absent or invalid. Mark it as read; an invalid one blocks the app."""
        text: str | None = self._read_scalar(str, "a string")
        if text and not text.isprintable() and any(char == "\0" or "\ud800" <= char <= "\udfff" for char in text):
            self.invalid("has a NUL or half of a surrogate pair")
            return default
        return default if text is None else text

    def word(self) -> str:
        """Return a string, number or boolean as text, and mark it as read."""
        return str(self.whole().value).lower() if isinstance(self.value, int | float) else self.text()

    def flag(self, default: bool = False) -> bool:
        """Return the boolean, or `default` if absent or invalid. Mark it as read; an invalid one blocks the app."""
        value: bool | None = self._read_scalar(bool, "true or false")
        return default if value is None else value

    def number(self, default: float = 0, most: float = _LARGEST) -> float:
        """Return the number from 0 to `most`, or `default`. Mark it as read; an invalid one blocks the app."""
        value: float | None = self._read_scalar((int, float), "a number")
        if value is not None and (isinstance(value, bool) or not 0 <= value <= most):
            self.invalid(f"expected a number from 0 to {most}")
            return default
        return default if value is None else value

    def integer(self, default: int = 0, most: int = _LARGEST) -> int:
        """Return the whole number from 0 to `most`, or `default`. Mark it as read; an invalid one blocks the app."""
        if (value := self.number(default, most)) != int(value):
            self.invalid("expected a whole number")
        return int(value)

    def choice(self, default: str, *others: str) -> str:
        """Return which of the given words the value is, or `default`. Mark it as read; any other word blocks the app.

        Case is ignored, as in Marathon (`enum.liquid`).
        """
        words = {word.lower(): word for word in (default, *others)}
        given = self.text(default).lower()
        if given not in words:
            self.invalid(f"expected one of {', '.join((default, *others))}")
        return words.get(given, default)

    def whole(self) -> Cursor:
        """Mark everything below this field as read, so that one remark covers all of it. Return this cursor."""
        self.ledger.read.update(leaves(self.value, self.location))
        return self

    def mapped(self, how: str) -> None:
        """Record in the ledger that the value was converted exactly, or has no effect. Skip an absent value."""
        if self.value is not None:
            self.ledger.add(Remark(self.location, Treatment.MAPPED, how))

    def approximated(self, reason: str, hint: str, cause: Cause) -> None:
        """Record in the ledger that the target does only something similar."""
        self.ledger.add(Remark(self.location, Treatment.APPROXIMATED, reason, hint, cause))

    def refused(self, reason: str, hint: str, cause: Cause) -> None:
        """Record in the ledger that the value is not exported."""
        self.ledger.add(Remark(self.location, Treatment.REFUSED, reason, hint, cause))

    def invalid(self, reason: str) -> None:
        """Record in the ledger that Marathon would not accept the value either. That blocks the app."""
        self.whole().refused(reason, "correct the definition", INVALID)

    def _open_child(self, key: str | int, value: Any, present: bool) -> Cursor:
        """Return the cursor of a key or index, and mark it as asked. Record an empty value as not set."""
        child = Cursor(self.ledger, (*self.location, key), value)
        self.ledger.asked.add(child.location)
        if present and not child:
            self.ledger.read.add(child.location)
            self.ledger.add(Remark(child.location, Treatment.MAPPED, "not set"))
        return child

    def _require_type(self, kind: type | tuple[type, ...], noun: str) -> Any:
        """Return the value if it has this type, or else None. A value of another type is recorded as invalid."""
        if isinstance(self.value, kind):
            return self.value
        if self:
            self.invalid(type_mismatch(noun, self.value))
        return None

    def _read_scalar(self, kind: type | tuple[type, ...], noun: str) -> Any:
        self.ledger.read.add(self.location)
        return self._require_type(kind, noun)
