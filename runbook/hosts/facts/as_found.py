"""Differences from the parameters that a host had when it was adopted, and may keep.

A step asks `host.as_found` about each difference that a working host may have. `adopt` plans the same steps with a
`FirstReading`, and writes its entries to `as_found` of the parameter file. So what is recorded and what is left alone
are decided by one line of code.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field


@dataclass(frozen=True)
class AsFound:
    """The entries of `as_found` for one host, by name."""

    entries: dict[str, str | None] = field(default_factory=dict)

    def accepts(self, name: str, current: str) -> bool:
        """Return whether a difference was there at the adoption. `current` describes it, and has no secret."""
        return self.entries.get(name) == current

    def accepts_instead(self, name: str, current: str, desired: str) -> bool:
        """Return whether the entry `name` records both this `current` and this `desired` value."""
        return self.accepts(name, f"{current}, instead of {desired}")

    def desired(self, name: str, current: str, usual: str) -> str:
        """Return the value that the entry `name` records, or else `usual`. A `FirstReading` records `current` first."""
        if current != usual and self.accepts(name, current):
            return current
        return self.entries.get(name) or usual

    def attributes(self, path: str, current: Mapping[str, str], usual: Mapping[str, str]) -> dict[str, str]:
        """Return the `desired` mode, owner or group of a path. `current` is empty if the path does not exist."""
        return {key: self.desired(f"{key} of {path}", current.get(key, value), value) for key, value in usual.items()}


@dataclass(frozen=True)
class FirstReading(AsFound):
    """Accepts every difference and adds it to `entries`, unless its name ends with one of the `waiting` paths."""

    waiting: Collection[str] = ()

    def accepts(self, name: str, current: str) -> bool:
        """Record `current` under a new `name`, except for `waiting` paths. Return whether the entry matches."""
        if not name.endswith(tuple(self.waiting)):
            self.entries.setdefault(name, current)
        return super().accepts(name, current)
