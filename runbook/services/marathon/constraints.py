"""The constraints of an app: which slaves they allow.

Sources: 'Constraints' of Marathon's documentation; `Constraints.scala` of 1.1.1 and 1.3.0.
"""

import re
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from runbook._util.wording import plural

_OPERATORS = ("UNIQUE", "CLUSTER", "IS", "LIKE", "UNLIKE", "MAX_PER", "GROUP_BY")
_PLAIN_NAMES = re.compile(r"(?:[\w|-]|\\?\.)+")


class Constraint(NamedTuple):
    """One constraint, such as `rack LIKE r[12]`."""

    field: str = ""
    operator: str = ""
    value: str = ""

    def __str__(self) -> str:
        return " ".join(filter(None, self))

    @property
    def attribute(self) -> str:
        """The field, with one name for the hostname, which later versions also call `@hostname`."""
        return "hostname" if self.field == "@hostname" else self.field

    @property
    def listed_values(self) -> list[str]:
        """All values that it allows; none if it does not list them."""
        if self.operator in ("CLUSTER", "IS") and self.value:
            return [self.value]
        is_wildcard = re.search(r"(?<!\\)\.(?![\w-])", self.value)  # `node.`, unlike the dots inside a name
        if self.operator == "LIKE" and _PLAIN_NAMES.fullmatch(self.value) and not is_wildcard:
            return self.value.replace("\\", "").split("|")
        return []

    def doubt(self, attributes: Mapping[str, str]) -> str | None:
        """Return why it cannot be evaluated for a slave with these attributes, or None.

        Fault domains (`@zone`, `@region`) are not attributes, and Mesos' state contains them only from 1.5 on.
        """
        if self.attribute.startswith("@") and self.attribute not in attributes:
            return f"{self.field} is unknown"
        if self.operator not in _OPERATORS:
            return f"the operator {self.operator} is unknown"
        try:
            re.compile(self.value if "LIKE" in self.operator else "")
        except re.error as error:  # only Java may be able to read it
            return f"the pattern is invalid: {error}"
        return None

    def violation(self, attributes: Mapping[str, str], occupied: Sequence[Mapping[str, str]] = ()) -> str | None:
        """Return why one more task on a slave with these attributes would violate it, or None. It must have no `doubt`.

        `occupied`: for each current task, the attributes of its slave.
        """
        name, operator, value = self
        here = attributes.get(self.attribute)
        if here is None:
            return None if operator == "UNLIKE" else f"it has no {name}"
        groups = Counter(task.get(self.attribute) for task in occupied)
        match operator:
            case "UNIQUE" if here in groups:
                return f"a task is on {here} already"
            case "CLUSTER" if value and value != here:
                return f"its {name} is {here}"
            case "CLUSTER" if set(groups) - {here}:
                return f"the tasks are on {', '.join(map(str, groups))}"
            case "IS" if _round_number(value) != _round_number(here):
                return f"its {name} is {here}"
            case "LIKE" if not re.fullmatch(value, here):
                return f"its {name} is {here}"
            case "UNLIKE" if re.fullmatch(value, here):
                return f"its {name} is {here}"
            case "MAX_PER" if value.isdigit() and groups[here] >= int(value):
                return f"{here} has {plural(groups[here], 'task')} already"
            case "GROUP_BY" if here in groups:
                if value.isdigit() and len(groups) < int(value):
                    return f"only {len(groups)} of {value} groups have tasks, and {here} is one of them"
                if groups[here] > min(groups.values()):
                    return f"{here} has {plural(groups[here], 'task')}, another group {min(groups.values())}"
        return None


def _round_number(value: str) -> str:
    """Return a number rounded to three decimal places, as Marathon compares it, and any other text unchanged."""
    return f"{round(float(value), 3):g}" if re.fullmatch(r"[0-9]+(?:\.[0-9]+)?", value) else value
