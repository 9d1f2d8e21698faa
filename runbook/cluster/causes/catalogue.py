"""Collect the rules of all services, and the causes that they can find."""

from collections.abc import Iterable, Iterator, Mapping
from functools import cache
from importlib import import_module
from importlib.util import find_spec
from pkgutil import iter_modules
from typing import Any

from runbook.cluster.causes.areas import Area
from runbook.cluster.causes.cause import KnownCause
from runbook.cluster.causes.rule import ChapterGuard, Rule

SERVICES = "runbook.services"
"""Each of its packages may have a package `rules`. They are a layer above, so they are found by name."""


@cache
def all_rules() -> tuple[Rule, ...]:
    """Return all rules, those of the lowest area first. A module offers them by name, or in a tuple `RULES`."""
    order = list(Area)
    return tuple(sorted(dict.fromkeys(_find_declared_rules()), key=lambda rule: order.index(rule.area)))


def causes_of(areas: Iterable[Area] = Area) -> tuple[KnownCause, ...]:
    """Return the causes that the rules of these areas can find, each once."""
    areas = set(areas)
    return tuple(dict.fromkeys(cause for rule in all_rules() if rule.area in areas for cause in rule.causes))


@cache
def chapter_guards() -> Mapping[str, ChapterGuard]:
    """Return, by chapter, the guard for the applies that findings offer. Modules list theirs in `GUARDS`."""
    return {chapter: guard for names in _import_rule_modules() for chapter, guard in names.get("GUARDS", {}).items()}


def _find_declared_rules() -> Iterator[Rule]:
    """Import the services' rule modules, and yield each `Rule` that they name or list in `RULES`."""
    for names in _import_rule_modules():
        yield from (value for value in names.values() if isinstance(value, Rule))
        yield from names.get("RULES", ())


def _import_rule_modules() -> Iterator[Mapping[str, Any]]:
    """Import each module in the services' `rules` packages, and yield its global names."""
    for service in iter_modules(import_module(SERVICES).__path__):
        package = f"{SERVICES}.{service.name}.rules"
        if not service.ispkg or find_spec(package) is None:
            continue
        for module in iter_modules(import_module(package).__path__):
            yield vars(import_module(f"{package}.{module.name}"))
