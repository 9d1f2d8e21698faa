"""The addresses of the hosts when a backup was made, and now. A host is identified by its name."""

import re
from collections.abc import Mapping
from dataclasses import dataclass

from runbook._util.concurrency import run_concurrently
from runbook.errors import EndpointUnreachable
from runbook.services.common.daemon.addresses import ip_of
from runbook.site import HostParameters, Site
from runbook.store import Backup, BackupWriter

ENTRY = "hosts.json"
"""The entry that every backup has: `address`, `ip` and `roles` by the name of the host."""


def save_addresses(writer: BackupWriter, site: Site) -> None:
    """Add `ENTRY` to a backup."""
    ips = zip(site.hosts, run_concurrently(_resolve_or_keep_address, site.hosts), strict=True)
    hosts = {host.name: {"address": host.address, "ip": ip, "roles": list(host.roles)} for host, ip in ips}
    writer.add_json(ENTRY, hosts)


def _resolve_or_keep_address(host: HostParameters) -> str:
    try:
        return ip_of(host)
    except EndpointUnreachable:
        return host.address  # one such host must not prevent the backup of all


@dataclass(frozen=True)
class MovedAddresses:
    """The new address for each old one that has changed."""

    new: Mapping[str, str]

    @classmethod
    def of(cls, backup: Backup, site: Site) -> MovedAddresses:
        """Compare the hosts of a backup with those of the same names in a site. Raises BackupError."""
        saved = backup.json(ENTRY)
        new: dict[str, str] = {}
        for host in site.hosts:
            if (old := saved.get(host.name)) and old["address"] != host.address:
                new |= {old["ip"]: ip_of(host), old["address"]: host.address}
        return cls({old: address for old, address in new.items() if old != address})

    def replace(self, text: str) -> str:
        """Return `text` with the new address for each old one. One pass is made: two hosts may have swapped theirs."""
        if not self.new:
            return text
        pattern = rf"(?<![\w.-])({'|'.join(map(re.escape, self.new))})(?![\w-]|\.\w)"
        return re.sub(pattern, lambda match: self.new[match[1]], text)
