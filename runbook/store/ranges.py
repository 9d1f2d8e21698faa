"""The sizes that an item has had lately. A loss is a fall far below them."""

from collections.abc import Mapping
from datetime import datetime, timedelta
from typing import Annotated

import msgspec

AwareTime = Annotated[datetime, msgspec.Meta(tz=True)]

RECENT = timedelta(days=35)
"""How long a dip counts. It covers a table that is cleared once a month."""
LEVEL = 0.75
"""An amount below this share of an earlier one has dipped. At this share or above, it is back."""


class AmountRange(msgspec.Struct, omit_defaults=True):
    """An item's size in one unit: the `last` amount, the `high` since the last dip, and the recent `dips`."""

    last: int
    high: int
    dips: list[tuple[AwareTime, int]] = []  # msgspec copies it


class ItemRange(msgspec.Struct):
    """The sizes of an item by unit, from the backup that began at `first_seen` to that of `last_seen`.

    Only amounts to which it fell count as lows. The small beginnings of a growing table must not hide its loss.
    """

    first_seen: AwareTime
    last_seen: AwareTime
    units: dict[str, AmountRange] = {}  # msgspec copies it

    @property
    def last(self) -> dict[str, int]:
        """Its last size."""
        return {unit: amounts.last for unit, amounts in self.units.items()}

    def find_low(self, time: datetime) -> dict[str, int]:
        """Return, by unit, the lower end of the range at `time`: the last size, or a recent dip below that."""
        return {
            unit: min([amounts.last, *(amount for dipped, amount in amounts.dips if dipped > time - RECENT)])
            for unit, amounts in self.units.items()
        }

    def add(self, time: datetime, size: Mapping[str, int]) -> None:
        """Record the item's size in a later backup, with any dip, and remove the dips that are no longer recent."""
        self.last_seen = time
        self.units = {unit: self.units.get(unit, AmountRange(amount, amount)) for unit, amount in size.items()}
        for unit, amount in size.items():
            amounts = self.units[unit]
            amounts.last = amount
            amounts.dips = [dip for dip in amounts.dips if dip[0] > time - RECENT]
            if amount < LEVEL * amounts.high:
                amounts.dips.append((time, amount))
                amounts.high = amount
            else:
                amounts.high = max(amounts.high, amount)

    def forget_dips(self, since: datetime) -> None:
        for amounts in self.units.values():
            amounts.dips = [dip for dip in amounts.dips if dip[0] < since]
