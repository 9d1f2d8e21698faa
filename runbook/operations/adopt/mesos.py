"""Derive the section `mesos`, and the resources of individual slaves.

If a flag is not set, its default counts as its value: a slave without `--containerizers` has `containerizers: mesos`.
Source: the defaults of Mesos 0.28 (`src/master/flags.cpp`, `src/slave/flags.cpp`).
"""

import operator
from collections.abc import Mapping
from functools import reduce

from runbook.operations.adopt.draft import Draft, Section, most_common, needs_allow_even
from runbook.operations.adopt.survey import DaemonSurvey, number, zookeeper_url
from runbook.services.mesos.flags import DEFAULT_WORK_DIR, MASTER, SLAVE
from runbook.services.mesos.slave.info import DEFAULT_PORT, DEFAULT_PORTS
from runbook.site.ports import PortRanges
from runbook.site.resources import Value, parse_attributes, parse_resources, show
from runbook.site.schema import MesosParameters
from runbook.views.findings import Finding

_EXPRESSIBLE = {("cpus", "*"), ("mem", "*"), ("ports", "*")}


def mesos(draft: Draft) -> Section:
    """Return the section `mesos`. Add findings, and the values in which single hosts differ, to `draft`."""
    masters, slaves = draft.daemons("mesos_master"), draft.daemons("mesos_slave")
    url_flags = [("zk", masters), ("master", slaves), ("master", draft.daemons("marathon"))]
    urls = [(host, daemon.flag(name) or "") for name, daemons in url_flags for host, daemon in daemons.items()]
    urls = urls or [(host, survey.url) for host, survey in draft.having().items()]
    paths: dict[str, str] = {}
    for host, text in urls:
        if url := zookeeper_url(text):
            paths.setdefault(host, url[1])
    version = draft.version("mesos.version", "mesos_master", "mesos_slave")
    surveys = draft.having("mesos_master") | draft.having("mesos_slave")
    packaging = draft.common("mesos.packaging", {host: survey.packaging for host, survey in surveys.items()})
    versions = {entry.get("overrides", {}).get("mesos.version", version) for entry in draft.data["hosts"]}
    programs = {MesosParameters.model_construct(version=own or "").slave_program for own in versions}
    implied = {"mesosphere" if program == SLAVE else "apache" for program in programs}
    return {
        "version": version,
        "packaging": None if implied == {packaging} else packaging,
        "zk_path": draft.common("mesos.zk_path", paths),
        "cluster": draft.common("mesos.cluster", _get_flag_by_host(masters, "cluster", None)),
        "master": _adopt_master_section(draft, masters),
        "slave": _adopt_slave_section(draft, slaves) if slaves else {},
    }


def _adopt_master_section(draft: Draft, masters: Mapping[str, DaemonSurvey]) -> Section:
    """Return the section `mesos.master`. Add the values in which single hosts differ to `draft`."""
    return {
        "port": draft.common("mesos.master.port", _get_port_by_host(masters, 5050)),
        "work_dir": _adopt_directory(draft, "mesos.master.work_dir", masters),
        "log_dir": _adopt_directory(draft, "mesos.master.log_dir", masters),
        "allow_even": needs_allow_even(sum("mesos_master" in host.roles for host in draft.hosts)),
        "allowed_drop_ins": draft.drop_ins(MASTER),
    }


def _adopt_slave_section(draft: Draft, slaves: Mapping[str, DaemonSurvey]) -> Section:
    """Return the section `mesos.slave`. Add the values in which single hosts differ to `draft`."""

    def flag(name: str, default: str) -> str | None:
        return draft.common(f"mesos.slave.{name}", _get_flag_by_host(slaves, name, default))

    return {
        "port": draft.common("mesos.slave.port", _get_port_by_host(slaves, DEFAULT_PORT)),
        "work_dir": _adopt_directory(draft, "mesos.slave.work_dir", slaves, DEFAULT_WORK_DIR),
        "containerizers": flag("containerizers", "mesos"),
        "executor_registration_timeout": flag("executor_registration_timeout", "1mins"),
        **_adopt_resources(draft, slaves),
        "allow_cgroup_v2": any(host.cgroup_v2 and host.runs("mesos_slave") for host in draft.having().values()),
        "allowed_drop_ins": draft.drop_ins(SLAVE),
    }


def _get_flag_by_host(daemons: Mapping[str, DaemonSurvey], name: str, default: str | None) -> dict[str, str | None]:
    return {host: daemon.flag(name) or default for host, daemon in daemons.items()}


def _get_port_by_host(daemons: Mapping[str, DaemonSurvey], default: int) -> dict[str, int | None]:
    return {host: number(daemon.port("port", default)) for host, daemon in daemons.items()}


def _adopt_directory(
    draft: Draft, name: str, daemons: Mapping[str, DaemonSurvey], default: str | None = None
) -> str | None:
    """Return the most common host path in the flag of the parameter `name`. Add differing hosts to `draft`."""
    paths = _get_flag_by_host(daemons, name.rpartition(".")[2], default)
    return draft.directory(name, {host: (path, daemons[host].process) for host, path in paths.items() if path})


def _adopt_resources(draft: Draft, slaves: Mapping[str, DaemonSurvey]) -> Section:
    """Return the slaves' common resources and attributes. Add each host's others, and invalid flags, to `draft`."""
    offers: dict[str, Mapping[tuple[str, str], Value]] = {}
    attributes: dict[str, dict[str, str]] = {}
    for host, daemon in slaves.items():
        try:
            offered = parse_resources(daemon.flag("resources"))
            attributes[host] = {
                name: show(value) for name, value in parse_attributes(daemon.flag("attributes")).items()
            }
        except ValueError as error:
            draft.findings.append(
                Finding(
                    host,
                    "invalid resources or attributes",
                    str(error),
                    "correct the slave's --resources or --attributes on that host",
                )
            )
            continue
        offers[host] = offered
    shared, own = _split_offers(draft, offers)
    pairs = [set(of_host.items()) for of_host in attributes.values()]
    shared["attributes"] = dict(sorted(set.intersection(*pairs))) if pairs else {}
    for host, of_host in attributes.items():
        if more := {name: value for name, value in of_host.items() if name not in shared["attributes"]}:
            own[host]["attributes"] = more
    for host, offer in own.items():
        if offer:
            draft.entry(host)["slave"] = offer
    return shared


def _split_offers(
    draft: Draft, offers: Mapping[str, Mapping[tuple[str, str], Value]]
) -> tuple[Section, dict[str, Section]]:
    """Return the shared resources, and each host's differing cpus and mem. Add differing ports to `draft`."""
    # The flag of a slave with roles or further resources stays as found, so its values are no model for the others.
    expressible_hosts = [host for host, offer in offers.items() if offer.keys() <= _EXPRESSIBLE] or list(offers)
    ports = {host: str(_sum_resource(offer, "ports") or DEFAULT_PORTS) for host, offer in offers.items()}
    shared: Section = {"ports": most_common([ports[host] for host in expressible_hosts])}
    for host, ranges in ports.items():
        if ranges != shared["ports"]:
            draft.override(host, "mesos.slave.ports", ranges)
    own: dict[str, Section] = {host: {} for host in offers}
    for name in ("cpus", "mem"):
        values = {host: _sum_resource(offer, name) for host, offer in offers.items()}
        # `null` for a host means the shared value, so there is none if any slave leaves the amount to Mesos.
        usual = None if None in values.values() else most_common([values[host] for host in expressible_hosts])
        shared[name] = _drop_zero_fraction(usual)
        for host, value in values.items():
            if value != usual:
                own[host][name] = _drop_zero_fraction(value)
    return shared, own


def _sum_resource(offer: Mapping[tuple[str, str], Value], name: str) -> Value | None:
    """Return the sum of a resource over all roles; None if the slave leaves it to Mesos."""
    values = [value for (resource, _), value in offer.items() if resource == name]
    if ranges := [value for value in values if isinstance(value, PortRanges)]:
        return reduce(operator.or_, ranges)
    amounts = [value for value in values if isinstance(value, float)]
    return round(sum(amounts), 3) if amounts else None  # Mesos counts in thousandths


def _drop_zero_fraction(value: Value | None) -> Value | int | None:
    """Return a number without a fraction as an int, which YAML shows without `.0`."""
    return int(value) if isinstance(value, float) and value.is_integer() else value
