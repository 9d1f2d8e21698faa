"""All rules, and the causes that they can find."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from functools import cache
from importlib import import_module
from importlib.util import find_spec
from pkgutil import iter_modules
from typing import Any

from runbook.causes.areas import Area
from runbook.causes.cause import KnownCause
from runbook.causes.rule import ChapterGuard, Rule

SERVICES = "runbook.services"
"""Each of its packages may have a package `rules`. They are a layer above, so they are found by name."""


@cache
def all_rules() -> tuple[Rule, ...]:
    """Return all rules, those of the lowest area first. A module offers them by name, or in a tuple `RULES`."""
    order = list(Area)
    return tuple(sorted(dict.fromkeys(_declared()), key=lambda rule: order.index(rule.area)))


def causes_of(areas: Iterable[Area] = Area) -> tuple[KnownCause, ...]:
    """Return the causes that the rules of these areas can find, each once."""
    areas = set(areas)
    return tuple(dict.fromkeys(cause for rule in all_rules() if rule.area in areas for cause in rule.causes))


@cache
def chapter_guards() -> Mapping[str, ChapterGuard]:
    """Return what judges an apply that a finding offers, by chapter. A module offers them in a mapping `GUARDS`."""
    return {chapter: guard for names in _modules() for chapter, guard in names.get("GUARDS", {}).items()}


def _declared() -> Iterator[Rule]:
    for names in _modules():
        yield from (value for value in names.values() if isinstance(value, Rule))
        yield from names.get("RULES", ())


def _modules() -> Iterator[Mapping[str, Any]]:
    """Yield the names in each module of rules."""
    for service in iter_modules(import_module(SERVICES).__path__):
        package = f"{SERVICES}.{service.name}.rules"
        if not service.ispkg or find_spec(package) is None:
            continue
        for module in iter_modules(import_module(package).__path__):
            yield vars(import_module(f"{package}.{module.name}"))
