"""The settings that the parameters ask of a master, a slave or Marathon."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import replace

from runbook.errors import StepFailed
from runbook.facts import HostFacts
from runbook.secrets.words import names_secret
from runbook.services.common.daemon.flag_source import SETTING_VARIABLES, ConfiguredFlag, FlagSource
from runbook.services.common.daemon.flags import Flags
from runbook.services.common.daemon.foreign import foreign_flags
from runbook.services.common.daemon.protection import with_digest
from runbook.services.common.daemon.running import in_force
from runbook.services.common.daemon.settings import Setting
from runbook.site import HostParameters, Site
from runbook.site.as_found import FLAGS, flag_entry, found_flags
from runbook.site.declared import DECLARED_IN, DaemonRole
from runbook.site.declared_rules import why_refused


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
        if value is None:
            for other in source.spellings(name):
                declared.setdefault(other, None)
            declared[name] = None
        else:
            declared[name] = Setting(value, f"{DECLARED_IN[source.role][0]}.{key}")
    return declared


def seen_from(site: Site, host: HostParameters, flags: Flags) -> Flags:
    """Return a daemon with its host, which resolves other spellings of machines, and with its declared settings."""
    peers: tuple[HostParameters, ...] = ()
    if flags.source.role == "marathon":
        peers = tuple(peer for peer in site.having("marathon") if peer.name != host.name)
    declared = declared_settings(flags.source, site, host)
    unwritable = _find_unwritable_flags(site, host, flags.source.role)
    return replace(flags, host=host, peers=peers, declared=declared, unwritable=unwritable)


def _find_unwritable_flags(site: Site, host: HostParameters, role: DaemonRole) -> dict[str, StepFailed]:
    refusals = {flag: site.refusal_to_write(("as_found", flag_entry(role, flag), host.name)) for flag in FLAGS[role]}
    return {flag: refusal for flag, refusal in refusals.items() if refusal}


def declarable(flags: Flags, host: HostFacts) -> dict[str, str]:
    """Return what a daemon has beyond the runbook's own flags, as `flags` of a parameter file.

    Left out: secrets, computed values, what the program lacks, and what is not in force. Raises FactUnknown.
    """
    known = flags.source.switches(host, flags.launch) or {}
    foreign = {flag.name for flag in foreign_flags(flags)}
    values = {}
    for name, flag in flags.upcoming.items():
        if flag.is_flag:
            is_setting = name in known
        elif name == "ULIMIT":
            is_setting = name in foreign
        else:
            is_setting = re.fullmatch(SETTING_VARIABLES, name) is not None
        if not is_setting or name in flags.source.own:
            continue
        if is_plain(flag, flags) and in_force(flags, flag) is not False:
            values[name] = flag.value
    return values


def is_plain(flag: ConfiguredFlag, flags: Flags) -> bool:
    """Return whether a value is literal text that a parameter file may have."""
    text = flags.launch.files.get(flag.path, "")
    is_computed = not flag.is_known or re.search(rf"(?m)^[^#\n]*\b{flag.variable or flag.name}[= ].*[$`]", text)
    return not (is_computed or names_secret(flag.name) or why_refused(flags.source.role, flag.name, flag.value))
