"""Turn the parameters of a site into the desired settings of a Mesos master, a slave or Marathon.

A desired setting has one of three sources:

- *own*: the runbook manages it through a dedicated parameter, such as `mesos.master.port`.
- *as found*: the parameter `as_found` keeps the value that an adopted host already had, in place of the own one.
- *declared*: the operator lists it under the daemon's `flags` in the parameters.

Settings are mappings by name, in which None means "must not be set". `declarable` goes the other way, from a host to
parameters. Nothing in this module changes a host.
"""

import re
from collections.abc import Mapping
from dataclasses import replace

from runbook.errors import StepFailed
from runbook.hosts.facts import HostFacts
from runbook.secrets.words import names_secret
from runbook.services.common.daemon.flag_source import SETTING_VARIABLES, ConfiguredFlag, FlagSource
from runbook.services.common.daemon.flags import Flags
from runbook.services.common.daemon.protection import with_digest
from runbook.services.common.daemon.running import foreign_flags, in_force
from runbook.services.common.daemon.settings import Setting
from runbook.site import HostParameters, Site
from runbook.site.as_found import FLAGS, flag_entry, found_flags
from runbook.site.declared import DECLARED_IN, DaemonRole
from runbook.site.declared_rules import why_refused
from runbook.site.roles import ROLES


def own_settings(values: Mapping[str, str | None]) -> dict[str, Setting | None]:
    """Wrap each value in a `Setting` whose origin is "the parameters". None stays None."""
    return {name: None if value is None else Setting(value, "the parameters") for name, value in values.items()}


def found_settings(site: Site, host: HostParameters, role: DaemonRole) -> dict[str, Setting | None]:
    """Return the settings that `as_found` keeps for a daemon on a host. They override `own_settings`.

    A ZooKeeper URL gets the site's credentials. Raises SecretError if these cannot be read.
    """
    settings: dict[str, Setting | None] = {}
    for name, value in found_flags(site, host.name, role).items():
        digest = site.value(ROLES[role].software if name == "zk" else "mesos").zk_digest  # `zk` is its own znode
        settings[name] = None if value is None else Setting(with_digest(value, digest), "as_found")
    return settings


def declared_settings(source: FlagSource, site: Site, host: HostParameters) -> dict[str, Setting | None]:
    """Return the settings that the parameters list under `flags` for a daemon on a host.

    A negated switch gets its positive name, as in `Flags`. A flag declared as null is None under each of its spellings.
    """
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
    """Return a copy of `flags`, which were read from `host`, completed with what the parameters say about that host.

    The copy has the declared settings and the flags that must not be written. It also has the host and the other
    Marathon hosts, on which host names are resolved when two addresses are compared.
    """
    peers = flags.source.list_peers(site, host)
    declared = declared_settings(flags.source, site, host)
    unwritable = _find_unwritable_flags(site, host, flags.source.role)
    return replace(flags, host=host, peers=peers, declared=declared, unwritable=unwritable)


def _find_unwritable_flags(site: Site, host: HostParameters, role: DaemonRole) -> dict[str, StepFailed]:
    """Return the flags whose `as_found` value may stay on a host but must not be written, each with its error."""
    refusals = {flag: site.refusal_to_write(("as_found", flag_entry(role, flag), host.name)) for flag in FLAGS[role]}
    return {flag: refusal for flag, refusal in refusals.items() if refusal}


def declarable(flags: Flags, host: HostFacts) -> dict[str, str]:
    """Return the settings in a daemon's files that a parameter file could list under `flags`, by name.

    Left out: the runbook's own flags, secrets, computed values, flags that the program does not know, and values with
    which the process does not run. Raises FactUnknown.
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
    """Return whether a parameter file could hold the value of `flag`: it is not computed, secret or refused."""
    text = flags.launch.files.get(flag.path, "")
    is_computed = not flag.is_known or re.search(rf"(?m)^[^#\n]*\b{flag.variable or flag.name}[= ].*[$`]", text)
    return not (is_computed or names_secret(flag.name) or why_refused(flags.source.role, flag.name, flag.value))
