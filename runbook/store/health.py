"""The items that one part of a backup holds and lacks. `last`, `prune` and the daily check rely on this."""

import msgspec

from runbook._util.wording import first

_NO_CONTENT = (
    "database ",
    "account ",
    "view ",
    "trigger ",
    "procedure ",
    "function ",
    "event ",
    "maintenance ",
    "znode ",
)
"""The kinds of items that are created again on a server that has lost its data, or that end by themselves.
The znodes of other programs must not hide that Marathon has lost its own."""


class PartHealth(msgspec.Struct, frozen=True):
    """The state of one part of a backup. An item is named by its kind and its name, such as `table shop.orders`.

    holds: the items that were saved.
    empty: those of them without content.
    lacks: the reason for each item that should have been saved and was not.
    unfinished: an interrupted restore had left half of a state.
    failure: why the part was not saved at all.
    unlisted: in format 1, the SHA-256 of an entry with further items, which the manifest does not name.
    """

    holds: frozenset[str] = frozenset()
    empty: frozenset[str] = frozenset()
    lacks: dict[str, str] = {}  # msgspec copies it
    unfinished: bool = False
    failure: str = ""
    unlisted: str = ""

    @property
    def is_usable(self) -> bool:
        """Whether the part's saved items can be restored."""
        return not (self.failure or self.unfinished)

    @property
    def is_whole(self) -> bool:
        return self.is_usable and not self.lacks

    @property
    def filled(self) -> frozenset[str]:
        """The items with content."""
        return self.holds - self.empty

    @property
    def content(self) -> frozenset[str]:
        """The filled items that a server would not have after the loss of its data."""
        return frozenset(item for item in self.filled if not item.startswith(_NO_CONTENT))

    @property
    def has_content(self) -> bool:
        """Whether the part has more than a server would have after the loss of its data."""
        return bool(self.unlisted or self.content)

    @property
    def shortcoming(self) -> str:
        """Why the part is not whole, in one line; empty for a whole part."""
        if self.failure:
            text = self.failure
        elif self.unfinished:
            text = "half of a state: a restore had not finished"
        elif self.lacks:
            text = "lacks " + first([f"{item} ({reason})" for item, reason in sorted(self.lacks.items())], 3)
        else:
            text = ""
        return " ".join(text.split())

    def may_hold(self, item: str) -> bool:
        """Return whether the part holds an item, or could hold it among those that the manifest does not name."""
        kind, _, name = item.partition(" ")
        if kind == "repository" and any(held.startswith(f"image {name}:") for held in self.holds):
            return True  # a backup lacks a repository whose images could not be listed
        return item in self.holds or (bool(self.unlisted) and item not in self.lacks)
