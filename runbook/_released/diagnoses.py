"""The diagnoses and the daily check of 0.3.0, answered by today's rules."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any

from runbook.causes import Area, ClusterReading
from runbook.causes.diagnosis import confirmed_causes
from runbook.causes.thresholds import Thresholds
from runbook.findings import Finding, Findings
from runbook.remote.hosts import Hosts
from runbook.services.marathon.apps import stranded
from runbook.services.marathon.rules import scheduling
from runbook.services.mesos import model
from runbook.services.mesos.client import State
from runbook.site import Site
from runbook.views.headroom import Gauge

FAILED = model.FAILED | {"TASK_UNREACHABLE"}

_REGISTRY = (Area.HOST, Area.DOCKER, Area.REGISTRY)


def of_registry(hosts: Hosts) -> Findings:
    if hosts.site.registry_address is None:
        return Findings("registry", ())
    return confirmed_causes(hosts.site, hosts, _REGISTRY, [host.name for host in hosts]).findings("registry")


def of_web_ui(site: Site, registry: object, web_uis: object) -> Findings:
    """Ignore the reports: the rules read the hosts themselves."""
    with Hosts.of(site) as hosts:
        return confirmed_causes(site, hosts, (*_REGISTRY, Area.WEB_UI)).findings("registry web UI")


def of_zookeeper(site: Site, outputs: Mapping[str, object], serving: object) -> Findings:
    """Take only the names of the hosts from `outputs`: the rules read the hosts themselves."""
    with Hosts.of(site) as hosts:
        diagnosis = confirmed_causes(site, hosts, (Area.HOST, Area.ZOOKEEPER), list(outputs))
    return diagnosis.findings("ZooKeeper: why members do not serve")


class _GivenState(ClusterReading):
    """A reading for rules that ask only for the state of Mesos. Its site has no Marathon, and is never contacted."""

    def __init__(self, state: State, limits: Thresholds) -> None:
        text = "name: given\nhosts: [{name: none, address: none.invalid, roles: [docker]}]"
        super().__init__(Site.parse(text, Path("given.yml")), limits=limits)
        self._state = model.ClusterState.of(state)

    def answer(self, ask: Callable[..., Any], *arguments: Hashable) -> Any:
        assert ask.__name__ == "leader_state", ask
        return self._state


def capacity(state: State, limits: Thresholds) -> Iterator[Finding | Gauge]:
    yield from scheduling.spare_capacity.function(_GivenState(state, limits))


def failures(state: State, limits: Thresholds, time: float) -> Iterator[Finding | Gauge]:
    cluster = _GivenState(state, limits)
    cluster.time = time
    yield from scheduling.repeated_failures.function(cluster)


def stranded_tasks(state: State, tasks: Iterable[Any], names: Mapping[str, str], time: float) -> Iterator[Finding]:
    return stranded.stranded_tasks(model.ClusterState.of(state), tasks, names, time)
