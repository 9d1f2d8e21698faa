"""Validate and look up the parameter `as_found`: what `adopt` found on each host, and the runbook leaves alone.

docs/how-to/adopt-a-cluster.md describes each kind of entry. Steps read them through `runbook.hosts.facts.as_found`.
"""

import ipaddress
import re
from collections.abc import Callable, Iterator, Mapping

from runbook.secrets.recognition import holds_secret
from runbook.site.declared import DaemonRole
from runbook.site.errors import did_you_mean
from runbook.site.overrides import OverridableSite
from runbook.site.ports import PortRanges
from runbook.site.resources import parse_attributes, parse_resources
from runbook.site.schema import SiteParameters
from runbook.site.source import Location
from runbook.site.values import DURATION_UNIT, shortened

FLAGS: Mapping[DaemonRole, Mapping[str, tuple[str, ...]]] = {
    "mesos_master": {
        **dict.fromkeys(("ip", "hostname", "zk", "quorum", "port"), ()),
        "log_dir": ("mesos.master.log_dir",),
        "work_dir": ("mesos.master.work_dir",),
        "cluster": ("mesos.cluster",),
    },
    "mesos_slave": {
        **dict.fromkeys(("ip", "hostname", "master", "port"), ()),
        "log_dir": ("mesos.master.log_dir",),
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
    "(time of|SELinux label of|link|file|data in) /.*": _ANY,
    f"enablement of .+|(unit of|container) .+: .+|zoo.cfg: .+|{TRUST}": _ANY,
}
"""The names of the other entries, and the form of their values, as regular expressions."""

_MESOS_PORTS = PortRanges.parse("31000-32000")
"""What a slave offers if its resources name no ports."""


def _build_pattern_check(pattern: str) -> Callable[[str], object]:
    def parse(text: str) -> None:
        if not re.fullmatch(pattern, text, re.ASCII):
            raise ValueError(text)

    return parse


def _check_port(text: str) -> None:
    if not re.fullmatch("[0-9]{1,5}", text) or int(text) > 65535:  # 0 stands for any free port
        raise ValueError(text)


_ZK_URL = "zk://[^/]+/.*"
_CONTAINERIZER = "(docker|mesos|external)"
_FLAG_FORMS: Mapping[str, tuple[Callable[[str], object], str]] = {
    "resources": (parse_resources, "cpus:2;mem(prod):768, with `;` between resources, and megabytes without a unit"),
    "attributes": (parse_attributes, "rack:r1;level:3"),
    "quorum": (_build_pattern_check("0*[1-9][0-9]{0,8}"), "2"),
    "ip": (ipaddress.ip_address, "192.0.2.10"),
    "zk": (_build_pattern_check(_ZK_URL), "zk://HOST:2181,HOST:2181/ZNODE"),
    "master": (
        _build_pattern_check(rf"{_ZK_URL}|https?://\S+|[\w.@:,-]+"),
        "zk://HOST:2181,HOST:2181/ZNODE, or HOST:PORT",
    ),
    "containerizers": (_build_pattern_check(f"{_CONTAINERIZER}(,{_CONTAINERIZER})*"), "docker,mesos"),
    "executor_registration_timeout": (_build_pattern_check(rf"(\d+\.?\d*|\.\d+){DURATION_UNIT}"), "5mins"),
    **dict.fromkeys(("port", "http_port", "LIBPROCESS_PORT"), (_check_port, "8080")),
    **dict.fromkeys(
        ("hostname", "LIBPROCESS_IP", "mesos_user"), (_build_pattern_check(r"\S+"), "name, without blanks")
    ),
}
"""For flags that are not free text: a parser that raises ValueError, and an example.

They accept whatever a running daemon may have, which is more than the parameters of these flags do.
"""


def flag_entry(role: DaemonRole, flag: str) -> str:
    return f"{role}.{flag}"


_FLAG_ROLES = {flag_entry(role, flag): role for role, flags in FLAGS.items() for flag in flags}


def is_flag_entry(name: str) -> bool:
    """Return whether an entry keeps a flag or variable of a daemon."""
    return name in _FLAG_ROLES


def found_on(site: SiteParameters, host: str) -> dict[str, str | None]:
    """Return the entries of the host with this name."""
    return {name: values[host] for name, values in site.as_found.items() if host in values}


def found_flags(site: OverridableSite, host: str, role: DaemonRole) -> dict[str, str | None]:
    """Return the flags of a daemon that `as_found` fixes on a host (None: unset). `resources` may gain `ports`."""
    entries = found_on(site, host)
    flags = {flag: entries[flag_entry(role, flag)] for flag in FLAGS[role] if flag_entry(role, flag) in entries}
    if resources := flags.get("resources"):
        flags["resources"] = with_ports(resources, site.on(host).mesos.slave.ports)
    return flags


def with_ports(resources: str, ports: PortRanges) -> str:
    """Return `resources` with `ports` appended, unless they name ports, are JSON, or `ports` are Mesos' default."""
    if "ports" in resources or resources.startswith("[") or ports == _MESOS_PORTS:
        return resources
    return f"{resources};ports:{ports}"


def displaced(site: SiteParameters) -> Iterator[tuple[Location, str]]:
    """Yield the location of each parameter that `as_found` makes ineffective, with the entry that replaces it."""
    for field in dict.fromkeys(FLAG_PARAMETERS):
        entry_names = [name for name, role in _FLAG_ROLES.items() if field in FLAGS[role][name.partition(".")[2]]]
        if site.as_found.keys().isdisjoint(entry_names):
            continue
        section, *rest = field.split(".")
        is_used = False
        for position, host in enumerate(site.hosts):
            host_entries = [name for name in entry_names if _FLAG_ROLES[name] in host.roles]
            if any(host.name not in site.as_found.get(name, {}) for name in host_entries):
                is_used = True
            elif host_entries:
                yield ("hosts", position, "overrides", field), host_entries[0]
                yield ("hosts", position, *rest), host_entries[0]
        if not is_used:
            yield (section, *rest), entry_names[0]


def with_other_ports(site: OverridableSite) -> Iterator[tuple[Location, str]]:
    """Yield the location of `mesos.slave.ports` and the host name, for each slave with other ports in `as_found`."""
    for position, host in enumerate(site.hosts):
        flags = found_flags(site, host.name, "mesos_slave")
        resources = flags.get("resources") or ""
        if "resources" not in flags or resources.startswith("file://"):
            continue
        if _suggest_example_if_invalid("mesos_slave.resources", resources):  # it has a warning of its own
            continue
        taken = PortRanges.of(site.listening(host).values())  # the parameter cannot have these
        if _parse_offered_ports(resources) - taken == site.on(host).mesos.slave.ports:
            continue
        if "mesos.slave.ports" in host.overrides:
            yield ("hosts", position, "overrides", "mesos.slave.ports"), host.name
        else:
            yield ("mesos", "slave", "ports"), host.name


def _parse_offered_ports(resources: str) -> PortRanges:
    """Return the ports that a slave with this flag offers to any role."""
    if "ports" not in resources:
        return _MESOS_PORTS
    ports = PortRanges()
    for (name, _), value in parse_resources(resources).items():
        if name == "ports" and isinstance(value, PortRanges):
            ports |= value
    return ports


def kept_flags(site: SiteParameters) -> Iterator[tuple[str, tuple[str, ...], list[str]]]:
    """Yield each entry of a flag: its name, the parameters that it replaces, and the hosts on which it does."""
    for name, values in site.as_found.items():
        if name in _FLAG_ROLES and values:
            yield name, FLAGS[_FLAG_ROLES[name]][name.partition(".")[2]], list(values)


def violations(site: SiteParameters) -> Iterator[tuple[Location, str, str]]:
    """Yield the place, the message and the hint of each entry that is not valid."""
    site_hosts = {host.name: host for host in site.hosts}
    for name, values in site.as_found.items():
        role = _FLAG_ROLES.get(name)
        form = next((form for names, form in _VALUES.items() if re.fullmatch(names, name)), None)
        if role is None and form is None:
            similar = "" if " " in name else did_you_mean(name, _FLAG_ROLES)
            hint = similar or "restore the name that `adopt` wrote, or remove the entry"
            yield ("as_found", name), "unknown entry: no step reads this name", hint
            continue
        for host, value in values.items():
            place = ("as_found", name, host)
            if host not in site_hosts:
                yield place, f"no host is called {host}", "rename or remove it here as under `hosts`"
            elif role and role not in site_hosts[host].roles:
                yield place, f"no effect, because {host} does not have the role {role}", "remove it"
            elif role and value and holds_secret(name, value):
                yield place, "the value has a secret", "write a URL without credentials: zk_digest adds them"
            elif (
                role and (field := _find_conflicting_zk_parameter(site, name, value)) and not site_hosts[host].read_only
            ):
                yield (
                    place,
                    f"the znode in this URL differs from {field}",
                    "set both to the znode that the cluster uses",
                )
            elif not (role and value is None) and not re.fullmatch(form or _ANY, value or ""):
                yield place, f"not a value for {name}", "restore the value that `adopt` wrote, or remove it"


def malformed_flags(site: SiteParameters) -> Iterator[tuple[Location, str, str]]:
    """Yield the place, the message and the hint of each flag with which a daemon would probably not start."""
    for name, values in site.as_found.items():
        for host, value in values.items():
            if is_flag_entry(name) and value and (example := _suggest_example_if_invalid(name, value)):
                message = f"{shortened(value)!r} is not a value for {name}"
                yield ("as_found", name, host), message, f"write it like {example}"


def _suggest_example_if_invalid(name: str, value: str) -> str:
    """Return an example if the daemon would refuse this value of a flag's entry; otherwise an empty text."""
    flag = name.partition(".")[2]
    if flag not in _FLAG_FORMS or value.startswith("file://"):  # Mesos reads such a value from that file
        return ""
    parse, example = _FLAG_FORMS[flag]
    try:
        parse(value.strip())
    except ValueError:
        return example
    return ""


def _find_conflicting_zk_parameter(site: SiteParameters, name: str, value: str | None) -> str:
    """Return the parameter with the path of a znode if the URL of an entry has another; otherwise an empty text."""
    field = "marathon.zk_path" if name == "marathon.zk" else "mesos.zk_path"
    url = re.fullmatch(r"zk://[^/]+(/.*?)/?", value or "")
    return field if url and url[1] != site.value(field) else ""
