"""The settings that the parameters ask of a master, a slave or Marathon."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from runbook.services.common.daemon.flag_source import FlagSource
from runbook.services.common.daemon.flags import Flags
from runbook.services.common.daemon.protection import with_digest
from runbook.services.common.daemon.settings import Setting
from runbook.site import HostParameters, Site
from runbook.site.as_found import found_flags
from runbook.site.declared import DECLARED_IN, DaemonRole


def own_settings(values: Mapping[str, str | None]) -> dict[str, Setting | None]:
    """Return the values of settings that have parameters of their own."""
    return {name: None if value is None else Setting(value, "the parameters") for name, value in values.items()}


def found_settings(site: Site, host: HostParameters, role: DaemonRole) -> dict[str, Setting | None]:
    """Return the settings that a daemon keeps as found, in place of `own_settings`. Raises SecretError."""
    settings: dict[str, Setting | None] = {}
    for name, value in found_flags(site, host.name, role).items():
        digest = site.marathon.zk_digest if (role, name) == ("marathon", "zk") else site.mesos.zk_digest
        settings[name] = None if value is None else Setting(with_digest(value, digest), "as_found")
    return settings


def declared_settings(source: FlagSource, site: Site, host: HostParameters) -> dict[str, Setting | None]:
    """Return the `flags` of a daemon on a host, under the names that `Flags` has for them."""
    declared: dict[str, Setting | None] = {}
    for key, value in site.declared(host, source.role).items():
        name, position = source.switch(key)
        if position == "false" and value in ("true", "false"):  # `disable_ha: true` is `ha: false`
            value = "false" if value == "true" else "true"
        for other in source.spellings(name) if value is None else ():
            declared.setdefault(other, None)
        declared[name] = None if value is None else Setting(value, f"{DECLARED_IN[source.role][0]}.{key}")
    return declared


def seen_from(site: Site, host: HostParameters, flags: Flags) -> Flags:
    """Return a daemon with its host, which resolves other spellings of machines, and with its declared settings."""
    peers: tuple[HostParameters, ...] = ()
    if flags.source.role == "marathon":
        peers = tuple(peer for peer in site.having("marathon") if peer.name != host.name)
    return replace(flags, host=host, peers=peers, declared=declared_settings(flags.source, site, host))
