"""The parameter `as_found`: the names of its entries, and their values on one host.

docs/reference/adoption.md describes each kind of entry. Steps read them through `runbook.facts.as_found`.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping

from runbook.secrets.recognition import holds_secret
from runbook.site.declared import DaemonRole
from runbook.site.errors import did_you_mean
from runbook.site.schema import SiteParameters
from runbook.site.source import Location

FLAGS: Mapping[DaemonRole, Mapping[str, tuple[str, ...]]] = {
    "mesos_master": {
        **dict.fromkeys(("ip", "hostname", "zk", "quorum", "port", "log_dir"), ()),
        "work_dir": ("mesos.master.work_dir",),
        "cluster": ("mesos.cluster",),
    },
    "mesos_slave": {
        **dict.fromkeys(("ip", "hostname", "master", "port", "log_dir"), ()),
        "work_dir": ("mesos.slave.work_dir",),
        "containerizers": ("mesos.slave.containerizers",),
        "executor_registration_timeout": ("mesos.slave.executor_registration_timeout",),
        "resources": ("mesos.slave.cpus", "mesos.slave.mem"),
        "attributes": ("mesos.slave.attributes",),
    },
    "marathon": {
        **dict.fromkeys(("hostname", "master", "zk", "http_port", "mesos_user", "LIBPROCESS_IP"), ()),
        "LIBPROCESS_PORT": ("marathon.libprocess_port",),
    },
}
"""The flags that the runbook derives from parameters, each with the parameters that serve nothing but that flag."""
FLAG_PARAMETERS = tuple(field for flags in FLAGS.values() for fields in flags.values() for field in fields)

TRUST = "trust in the registry"

_ANY = r"[^\n]+"
_VALUES = {
    "mode of /.*": "[0-7]{1,4}",
    "(owner|group) of /.*": r"[^-\s]\S*",
    f"(time of|SELinux label of|link|file) /.*|enablement of .+|(unit of|container) .+: .+|zoo.cfg: .+|{TRUST}": _ANY,
}
"""The names of the other entries, and the form of their values, as regular expressions."""


def flag_entry(role: DaemonRole, flag: str) -> str:
    """Return the name of the entry for a flag or variable of a daemon."""
    return f"{role}.{flag}"


_FLAG_ROLES = {flag_entry(role, flag): role for role, flags in FLAGS.items() for flag in flags}


def found_on(site: SiteParameters, host: str) -> dict[str, str | None]:
    """Return the entries of the host with this name."""
    return {name: values[host] for name, values in site.as_found.items() if host in values}


def found_flags(site: SiteParameters, host: str, role: DaemonRole) -> dict[str, str | None]:
    """Return the flags that a daemon keeps, whatever the parameters give. None: the flag stays unset."""
    entries = found_on(site, host)
    return {flag: entries[flag_entry(role, flag)] for flag in FLAGS[role] if flag_entry(role, flag) in entries}


def displaced(site: SiteParameters) -> Iterator[tuple[Location, str]]:
    """Yield each place of the file where a value would have no effect, and the entry that keeps its flag."""
    for name in filter(_FLAG_ROLES.__contains__, site.as_found):
        role, keeping = _FLAG_ROLES[name], site.as_found[name]
        for field in FLAGS[role][name.partition(".")[2]]:
            section, *rest = field.split(".")
            if all(host.name in keeping for host in site.having(role)):
                yield (section, *rest), name
            for position, host in enumerate(site.hosts):
                if host.name in keeping:
                    yield ("hosts", position, "overrides", field), name
                    yield ("hosts", position, *rest), name


def violations(site: SiteParameters) -> Iterator[tuple[Location, str, str]]:
    """Yield the place, the message and the hint of each entry that is not valid."""
    roles = {host.name: host.roles for host in site.hosts}
    for name, values in site.as_found.items():
        role = _FLAG_ROLES.get(name)
        form = next((form for names, form in _VALUES.items() if re.fullmatch(names, name)), None)
        if role is None and form is None:
            hint = did_you_mean(name, _FLAG_ROLES) or "restore the name that `adopt` wrote, or remove the entry"
            yield ("as_found", name), "no step has a value of this name", hint
            continue
        for host, value in values.items():
            place = ("as_found", name, host)
            if host not in roles:
                yield place, f"no host is called {host}", "rename or remove it here as under `hosts`"
            elif role and role not in roles[host]:
                yield place, f"no effect, because {host} does not have the role {role}", "remove it"
            elif role and value and holds_secret(name, value):
                yield place, "the value has a secret", "write a URL without credentials: zk_digest adds them"
            elif not (role and value is None) and not re.fullmatch(form or _ANY, value or ""):
                yield place, f"not a value for {name}", "restore the value that `adopt` wrote, or remove it"
