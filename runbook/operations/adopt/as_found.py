"""Fill the parameter `as_found`: the values on the hosts that the other parameters would change."""

from collections.abc import Iterator, Mapping
from typing import Any

from runbook.cluster.daemon import daemon_class
from runbook.errors import RunbookError
from runbook.hosts.facts.as_found import AsFound, FirstReading
from runbook.operations.adopt.draft import ClusterHost, Draft, Location
from runbook.services.common.daemon.desired import seen_from
from runbook.services.common.daemon.flag_source import ZK_FILE
from runbook.services.common.daemon.flags import Flags
from runbook.services.common.daemon.protection import without_digest
from runbook.services.common.daemon.running import in_force
from runbook.services.common.daemon.writing import is_satisfied
from runbook.services.mesos.wrapper import DEFAULT_PORTS, same_value
from runbook.site import Role, Site
from runbook.site.as_found import FLAGS, displaced, flag_entry, found_on, with_ports
from runbook.site.declared import DaemonRole
from runbook.site.ports import PortRanges
from runbook.site.values import is_scratch
from runbook.views.findings import Finding, Severity

UNDO = "the parameters have the running value: undo the edit on the host, or read the plan before an apply"
"""The hint for a setting with a parameter of its own that waits for a restart."""

_RISKS = {
    "data in ": ("systemd-tmpfiles removes old files from a data directory", "make a backup, then move the directory"),
    "time of ": ("a file is newer than its daemon", "review the file: the daemon's next start activates it"),
    "enablement of ": ("a reboot would change which daemons run", "remove that entry from as_found, and apply"),
}
"""The cause and the hint for entries that deserve a warning, by the beginning of their names."""


def keep_scratch_directories(draft: Draft) -> None:
    """Add each data directory below /tmp to the draft's `as_found`; the parameters would otherwise refuse it."""
    roles: tuple[Role, ...] = ("zookeeper", "registry")
    for role in roles:
        path = draft.data.get(role, {}).get("data_dir", "")
        if is_scratch(path):
            for host in draft.having(role):
                _add_as_found_entry(draft, f"data in {path}", host, role)


def keep_flags(draft: Draft, site: Site) -> None:
    """Add the running flags that `site` would change to the draft's `as_found`. Warn of flags awaiting a restart."""
    for host in draft.hosts:
        parameters = site.host(host.name)
        for role, flags in _list_running_flags(host):
            try:
                desired = daemon_class(role).build_own_flags(site, parameters)
            except RunbookError:  # a missing secret or an unknown address, which the comparison of the steps reports
                continue
            flags = seen_from(site, parameters, flags)
            for name, setting in desired.items():
                if not (parameters.read_only or is_satisfied(name, setting, flags)):
                    value = _get_running_value(flags, name)
                    if value and name == "resources":
                        value = _strip_declared_ports(value, site.on(parameters).mesos.slave.ports)
                    _add_as_found_entry(draft, flag_entry(role, name), host.name, value)
            if waiting := _list_pending_flags(flags):
                evidence = f"{role}: the next start changes {', '.join(waiting)}"
                draft.findings.append(Finding(host.name, "a setting is not in force", evidence, UNDO, Severity.WARNING))


def drop_displaced(draft: Draft, site: Site) -> None:
    """Remove from the draft the parameters that `as_found` overrides."""
    for place, _ in displaced(site):
        _remove_value(draft.data, place)


def _remove_value(data: Any, place: Location) -> None:
    key, rest = place[0], place[1:]
    if isinstance(data, dict) and key not in data:
        return
    if rest:
        _remove_value(data[key], rest)
    if not rest or not data[key]:
        del data[key]


def first_readings(draft: Draft, site: Site) -> dict[str, AsFound]:
    """Return, by host, an `AsFound` that collects entries while steps compare, except for files awaiting a restart."""
    readings: dict[str, AsFound] = {}
    for host in draft.hosts:
        daemons = host.survey.daemons.values() if host.survey else ()
        waiting = [f"/{name}" for daemon in daemons for name in daemon.waiting_drop_ins]
        if any(flags.source.znodes.keys() & _list_pending_flags(flags) for _, flags in _list_running_flags(host)):
            waiting.append(f"file {ZK_FILE}")
        readings[host.name] = FirstReading(found_on(site, host.name), waiting)
    return readings


def keep_readings(draft: Draft, readings: Mapping[str, AsFound]) -> None:
    """Add the entries that `readings` collected to the draft's `as_found`, and a warning for each risky entry."""
    for host, reading in readings.items():
        for name, value in reading.entries.items():
            _add_as_found_entry(draft, name, host, value)
    for name, values in draft.data.get("as_found", {}).items():
        for prefix, (cause, hint) in _RISKS.items():
            if name.startswith(prefix):
                draft.findings.append(Finding(", ".join(values), cause, name, hint, Severity.WARNING))


def _add_as_found_entry(draft: Draft, name: str, host: str, value: str | None) -> None:
    draft.data.setdefault("as_found", {}).setdefault(name, {})[host] = value


def _list_running_flags(host: ClusterHost) -> Iterator[tuple[DaemonRole, Flags]]:
    """Yield the role and the flags of each daemon of a host whose process shows its flags."""
    for role in FLAGS:
        flags = host.daemon(role).flags
        if role in host.roles and flags is not None and flags.running:
            yield role, flags


def _get_running_value(flags: Flags, name: str) -> str | None:
    """Return a flag's value in the process, without a digest; None if it is unset or the start script supplies it."""
    running = flags.running_value(name)
    if not running or (name not in flags.upcoming and flags.next_value(name) == running):
        return None
    return without_digest(running)


def _strip_declared_ports(resources: str, ports: PortRanges) -> str:
    """Return a slave's `resources` flag for `as_found`: without its ports if the parameter `ports` has the same.
    Otherwise it keeps its ports, or gets Mesos' default ports if it names none.
    """
    others = [entry for entry in resources.split(";") if not entry.strip().startswith("ports")]
    for text in (";".join(others), resources):
        if text and same_value("resources", with_ports(text, ports), resources):
            return text
    return resources if "ports" in resources else f"{resources};{DEFAULT_PORTS}"


def _list_pending_flags(flags: Flags) -> list[str]:
    """Return the names of the flags that have a parameter, and whose files differ from the running process."""
    upcoming = (flag for name, flag in flags.upcoming.items() if name in flags.source.own and flag.is_known)
    return [flag.name for flag in upcoming if in_force(flags, flag) is False]
