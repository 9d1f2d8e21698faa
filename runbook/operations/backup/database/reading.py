"""Read the items of MySQL one by one, so that a damaged item does not stop the others."""

from collections.abc import Callable
from dataclasses import dataclass, field

from runbook.services.mysql.console import LOCKED, LOST, SqlConsole, SqlFailed
from runbook.services.mysql.definitions import read_definition
from runbook.services.mysql.items import ItemState, RowSum, SqlItem

Measure = Callable[[SqlConsole, ItemState], RowSum]


@dataclass
class ItemReader:
    """Reads items. `fatal`: the tables whose reading crashed the server, with the reason. They are not read again."""

    fatal: dict[SqlItem, str] = field(default_factory=dict)

    def read(self, console: SqlConsole, state: ItemState, measure: Measure | None = None) -> None:
        """Store an item's definition, or its `problem`, in `state`. With `measure`, for a comparison, also its `total`.

        A comparison raises SqlFailed for a table that another session has locked, which is not damage.
        """
        state.problem = state.problem or self.fatal.get(state.item, "")
        if state.problem:
            return
        console.announce(f"read {state.item}")
        try:
            read_definition(console, state)
            if measure and state.has_rows:
                state.total = measure(console, state)
        except SqlFailed as error:
            if measure and error.number in LOCKED:
                raise
            state.problem = error.reason
            if error.number in LOST:
                self.fatal[state.item] = error.reason
