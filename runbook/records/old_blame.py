"""Derive from the texts of records up to format 7 what later ones have as data: the hosts that a failure blames."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from runbook.records.briefing.failures.failure import Failure

LAST_FORMAT = 7
IF_LOST = "if it is lost for good"
"""Marks a hint that is written for a dead host."""


def find_blamed(failure: Failure, hosts: Collection[str]) -> frozenset[str]:
    """Return those of the site's `hosts` on which a failure happened, or which its message names before a colon."""
    named = frozenset({*failure.hosts, *list_subjects(failure.message), *re.findall(r"(\S+): ", failure.message)})
    return named.intersection(hosts)


def blame_dead_hosts(failure: Failure, dead: set[str], addresses: Mapping[str, str]) -> None:
    """Set `keeps_hint` and `keeps_message`, and blame the `dead` hosts if the failure blames none but mentions one."""
    if not failure.blamed and _mentions_dead_host(failure, dead, addresses):
        failure.blamed = frozenset(dead)
    failure.keeps_hint = IF_LOST in failure.hint
    failure.keeps_message = _may_tell_of_more(failure.message, dead, addresses)


def _mentions_dead_host(failure: Failure, dead: set[str], addresses: Mapping[str, str]) -> bool:
    if mentions(failure.message, {address for host, address in addresses.items() if host not in dead}):
        return False  # such as a connection string: the living hosts have not answered either
    if mentions(failure.message, {*dead, *(addresses.get(host, host) for host in dead)}):
        return True
    claims = "; ".join(failure.claims)
    return mentions(claims, dead) and not mentions(f"{claims}; {failure.message}", addresses.keys() - dead)


def _may_tell_of_more(message: str, dead: set[str], addresses: Mapping[str, str]) -> bool:
    """Return whether a message names another host, or lists a problem that concerns none of the dead hosts."""
    others = {name for host, address in addresses.items() if host not in dead for name in (host, address)}
    if mentions(message, others):
        return True
    if list_subjects(message).isdisjoint(dead):
        return False
    return not all(mentions(problem, dead) for problem in message.split("; "))


def find_offered_chapter(command: str) -> str | None:
    """Return the chapter that the next command of a finding applies, if any."""
    offer = re.match(r"runbook apply .* --chapters (\S+)", command)
    return offer[1] if offer else None


def mentions(text: str, names: Collection[str]) -> bool:
    """Return whether a text has one of these host names or addresses as a whole word: `node1` is not in `node10`."""
    return any(word in names for word in re.findall(r"\w+(?:[-.]\w+)*", text))


def list_subjects(text: str) -> set[str]:
    """Return the names before the colons of a list of problems, such as `node1, node2: stopped; node3: no answer`."""
    lists = re.findall(r"(?:^|; )([\w.-]+(?:, [\w.-]+)*): ", text, re.MULTILINE)
    return {name for names in lists for name in names.split(", ")}
