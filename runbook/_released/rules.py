"""The members of facts and daemons that the rules of 0.4.0 used."""

from __future__ import annotations

import shlex
from collections.abc import Iterable
from typing import TYPE_CHECKING

from runbook.facts import disks, firewall
from runbook.facts.disks import Disk, DiskSpace
from runbook.facts.fact import Fetched
from runbook.facts.firewall import FilterRule

if TYPE_CHECKING:
    from runbook.findings import Finding
    from runbook.services.common.rules.daemon import HostDaemon

DISK_STATUSES = (0,)
START_WARNING = ""
"""A start that can cost anything is no longer offered."""


def read_disk(self: Disk, fetched: Fetched) -> DiskSpace:
    return disks._parse_df_row(fetched.out.splitlines()[1])


def _format_delete_command(rule: FilterRule) -> str:
    return shlex.join(["iptables", "-D", *rule.words[1:]])


def _is_about_hosts(rule: FilterRule) -> bool:
    return bool(rule._named(firewall._ADDRESSES)) and not rule._named(firewall._PORTS)


deletion = property(_format_delete_command)
is_about_hosts = property(_is_about_hosts)


def cuts_off(self: FilterRule, addresses: Iterable[str]) -> bool:
    """Return whether a rule discards all packets from or to exactly one of these hosts."""
    hosts = {f"{address}/32" for address in addresses}
    discards = self.chain in ("INPUT", "OUTPUT") and self.target in firewall._DISCARDING
    return discards and _is_about_hosts(self) and hosts.issuperset(self._named(firewall._ADDRESSES))


def why_not_to_start(self: HostDaemon, finding: Finding) -> str:
    """Return why its chapter would not start the daemon as the host is now; empty if it would."""
    return self._explain_unsafe_start(())
