"""The guards, host order and health check of each daemon (`remote.guarding.DaemonRules`), taken from its chapter."""

from __future__ import annotations

import math
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path

from runbook.errors import RunbookError
from runbook.facts.docker import SETTINGS
from runbook.remote.checks import CheckOutcome, Precondition
from runbook.remote.engine.change import Change
from runbook.remote.engine.step import Step
from runbook.remote.hosts import Hosts
from runbook.services.common.daemon.containers import BY_HAND
from runbook.services.common.http.client import Timeouts
from runbook.services.docker import steps as docker
from runbook.services.docker.checks import DockerSnapshot
from runbook.services.docker.client import daemon_states
from runbook.services.docker.workload import REMEMBER
from runbook.services.guarding.step import JudgedStep
from runbook.services.marathon.apps import next_start
from runbook.services.marathon.client import Marathon
from runbook.services.marathon.daemon import steps as marathon
from runbook.services.marathon.daemon.checks import Instances, can_spare
from runbook.services.marathon.model import MarathonTask
from runbook.services.mesos import steps as mesos
from runbook.services.mesos.flags import MASTER, SLAVE
from runbook.services.mesos.master import steps as master_steps
from runbook.services.mesos.master.checks import MasterEnsemble
from runbook.services.mesos.slave import rolling
from runbook.services.mesos.slave.forecast import forecasts
from runbook.services.versions.order import UpgradeOrder
from runbook.services.versions.steps import MarathonPackage, MesosPackage, keep_setup
from runbook.services.zookeeper import steps as zookeeper
from runbook.services.zookeeper.running import ensemble_of, running_members
from runbook.site import HostParameters, Role
from runbook.steps import CommandService, Package, Rpm, Service
from runbook.steps.containers import Container
from runbook.steps.daemons import package_name


class _Rules(ABC):
    """The guards of one daemon for one call of a user's chapter. `hosts` are all that have the role."""

    patience = 60.0

    def __init__(self, hosts: Hosts, role: Role) -> None:
        self.site, self.role = hosts.site, role
        self.hosts = replace(hosts, members=tuple(hosts.site.having(role)))
        self._must_run: dict[str, bool] = {}

    def guarded(self, host: HostParameters, step: Step) -> Step:
        """Return a user's step wrapped in the guards; for a service, store in `_must_run` whether it must run.

        Raises ValueError unless the step is a package, a container or a service.
        """
        if isinstance(step, Package):
            return self.package(host, step, step.name, step.version)
        if isinstance(step, Rpm):
            return self.package(host, step, step.package, step.version)
        if isinstance(step, Container):
            message = f"the runbook does not change the container of a daemon: {step.name} has the role {self.role}"
            return JudgedStep(step, step, refusal=(message, BY_HAND))
        if not isinstance(step, Service | CommandService):
            raise ValueError(f"{step.label}: only a service or a package can get the guards of {self.role}")
        self._must_run[host.name] = step.running
        return self.service(host, step)

    def order(self, hosts: Sequence[HostParameters]) -> Sequence[HostParameters]:
        return hosts

    def is_well(self, host: HostParameters) -> CheckOutcome:
        """Check that the daemon works on `host`; pass without a check if the steps do not start it."""
        # A host that is not selected has no step here, and counts like those that are.
        if self._must_run.get(host.name, any(self._must_run.values())):
            return self.is_back(host)
        return CheckOutcome(True, f"its {self.role} is not started by these steps")

    def works(self, host: HostParameters) -> CheckOutcome:
        return self.is_well(host)

    def rollback_after(self) -> float:
        return math.inf

    def count_tasks(self) -> Mapping[str, int]:
        """Return the number of Marathon's live tasks by app; empty if Marathon is absent or does not answer."""
        if not self.site.having("marathon"):
            return {}
        try:
            with Marathon.of(self.site, timeouts=Timeouts(connect=2.0, read=5.0, whole=10.0)) as client:
                return Counter(task.app for task in map(MarathonTask.of, client.tasks()) if task.may_run)
        except RunbookError:
            return {}

    def require_successors(self, host: str, change: Change) -> None:
        next_start.require_successors(self.site, host, change)

    @abstractmethod
    def service(self, host: HostParameters, step: Service | CommandService) -> Step:
        """Return the user's `step` for the daemon's service, wrapped in the daemon's guards."""

    @abstractmethod
    def package(self, host: HostParameters, step: Step, name: str, version: str | None) -> Step:
        """Return the user's `step` for a package of the daemon, wrapped in the daemon's guards."""

    @abstractmethod
    def is_back(self, host: HostParameters) -> CheckOutcome:
        """Check that the daemon works on a host."""

    def _compare_package(
        self, host: HostParameters, section: str, name: str, version: str | None
    ) -> tuple[str, str] | None:
        """Return message and hint if the package differs from the parameters, by which upgrades are ordered."""
        declared = self.site.on(host).value(section)
        if (name, version) == (declared.package, declared.version):
            return None
        return (
            f"the step installs {name} {version or 'in any version'}, expected {declared.package} {declared.version}",
            f"give the step the values of {section}.package and {section}.version, or leave it to the chapters",
        )


class _ZooKeeperRules(_Rules):
    def service(self, host: HostParameters, step: Service | CommandService) -> Step:
        return JudgedStep(step, replace(zookeeper.service(self.site.on(host), hosts=self.hosts), running=step.running))

    def package(self, host: HostParameters, step: Step, name: str, version: str | None) -> Step:
        return JudgedStep(step, zookeeper.service(self.site.on(host), hosts=self.hosts), refusal=_vet_name(name))

    def order(self, hosts: Sequence[HostParameters]) -> Sequence[HostParameters]:
        return ensemble_of(self.site, running_members(self.site, self.hosts)).order(hosts)

    def is_back(self, host: HostParameters) -> CheckOutcome:
        return ensemble_of(self.site, running_members(self.site, self.hosts)).is_back(host.name)


class _MesosRules(_Rules):
    def package(self, host: HostParameters, step: Step, name: str, version: str | None) -> Step:
        """Wrap `step` in the guards of the package of Mesos; it is refused if it differs from the parameters."""
        steps = mesos.install(self.site.on(host), UpgradeOrder(self.site, self.role, self.hosts))
        judge = next(replace(other, software=None) for other in steps if isinstance(other, MesosPackage))
        return JudgedStep(step, judge, keep_setup(judge.name), self._compare_package(host, "mesos", name, version))


class _MasterRules(_MesosRules):
    def service(self, host: HostParameters, step: Service | CommandService) -> Step:
        """Wrap `step` in the guards of a master's start or, if it is not to run, of its permanent stop."""
        if step.running:
            return JudgedStep(step, master_steps.master_service(self.site, hosts=self.hosts, host=host))
        return JudgedStep(step, _pick_service(master_steps.without_master(_drop_roles(host), self.site), MASTER))

    def order(self, hosts: Sequence[HostParameters]) -> Sequence[HostParameters]:
        return MasterEnsemble.ask(self.site, self.hosts).order(hosts)

    def is_back(self, host: HostParameters) -> CheckOutcome:
        return MasterEnsemble.ask(self.site).is_back(host.name)


class _SlaveRules(_MesosRules):
    def __init__(self, hosts: Hosts, role: Role) -> None:
        super().__init__(hosts, role)
        expected = forecasts(self.site, self.hosts)
        self._rolling = rolling.RollingSlaves(self.site, self.hosts, expected, rolling.restarts_end_tasks(expected))

    def service(self, host: HostParameters, step: Service | CommandService) -> Step:
        steps = self._rolling.steps(host) if step.running else mesos.without_slave(_drop_roles(host))
        return JudgedStep(step, _pick_service(steps, SLAVE))

    def is_back(self, host: HostParameters) -> CheckOutcome:
        return self._rolling.is_back(host)

    def works(self, host: HostParameters) -> CheckOutcome:
        return self._rolling.works(host)

    def rollback_after(self) -> float:
        return rolling.rollback_after(self.site)


class _MarathonRules(_Rules):
    patience = 90.0

    def service(self, host: HostParameters, step: Service | CommandService) -> Step:
        """Wrap `step` in the guards of Marathon's chapter, plus the check that the others can spare this host."""
        judge = marathon.service(self.site, host, self.hosts)

        def guard(name: str, change: Change) -> Sequence[Precondition]:
            spared = Precondition(f"the cluster can do without {name}", partial(can_spare, self.hosts, host))
            return (*judge.preconditions(name, change), spared)

        return JudgedStep(step, replace(judge, running=step.running, guard=guard))

    def package(self, host: HostParameters, step: Step, name: str, version: str | None) -> Step:
        """Wrap `step` in the guards of Marathon's package; it is refused if it differs from the parameters."""
        declared, order = self.site.on(host).marathon, UpgradeOrder(self.site, self.role, self.hosts)
        # A judge installs nothing, so it needs no file.
        judge = MarathonPackage(declared.package, declared.version, Path("none.rpm"), "0" * 64, order=order)
        return JudgedStep(step, judge, refusal=self._compare_package(host, "marathon", name, version))

    def order(self, hosts: Sequence[HostParameters]) -> Sequence[HostParameters]:
        return Instances.ask(self.site).order(hosts)

    def is_back(self, host: HostParameters) -> CheckOutcome:
        return Instances.ask(self.site).is_back(host.name)


class _DockerRules(_Rules):
    patience = docker.PATIENCE

    def __init__(self, hosts: Hosts, role: Role) -> None:
        super().__init__(hosts, role)
        self._before = DockerSnapshot.take(self.site, daemon_states(self.hosts))

    def service(self, host: HostParameters, step: Service | CommandService) -> Step:
        judge = replace(docker.service(self.site.on(host)), running=step.running, restart_if_newer=(SETTINGS,))
        return JudgedStep(step, judge, REMEMBER if step.running else "")

    def package(self, host: HostParameters, step: Step, name: str, version: str | None) -> Step:
        """Wrap `step` in the guards of Docker's package, and remember whether Docker must run afterwards."""
        daemon = self._before.daemons[host.name]
        self._must_run.setdefault(host.name, bool(daemon.pid or daemon.problem or daemon.awaited))
        shipped = docker.install(self.site, host)
        assert isinstance(shipped, Package)
        software = step.software if isinstance(step, Package) else None
        judge = replace(shipped, name=name, version=version, software=software)
        return JudgedStep(step, judge, REMEMBER, _vet_name(name))

    def order(self, hosts: Sequence[HostParameters]) -> Sequence[HostParameters]:
        return sorted(hosts, key=lambda host: self._before.daemons[host.name].awaited is None)

    def is_back(self, host: HostParameters) -> CheckOutcome:
        return self._before.recovered(self.hosts, host)

    def works(self, host: HostParameters) -> CheckOutcome:
        return self._before.works(self.hosts, host)


def _vet_name(name: str) -> tuple[str, str] | None:
    """Return message and hint for a name with a version or glob: rpm reports it as missing, hiding an upgrade."""
    if name == package_name(name) and set(name).isdisjoint("*?["):
        return None
    return f"cannot tell which package {name} replaces", "give the step a plain name and a version"


def _drop_roles(host: HostParameters) -> HostParameters:
    return host.model_copy(update={"roles": ()})


def _pick_service(steps: Sequence[Step], name: str) -> Step:
    """Return the service `name` among a chapter's steps, or else the first step, which has the refusal."""
    return next((step for step in steps if isinstance(step, Service) and step.name == name), steps[0])


_RULES: dict[Role, type[_Rules]] = {
    "zookeeper": _ZooKeeperRules,
    "mesos_master": _MasterRules,
    "mesos_slave": _SlaveRules,
    "marathon": _MarathonRules,
    "docker": _DockerRules,
}


def rules_of(hosts: Hosts, role: Role) -> _Rules:
    """Return the rules of a role's daemon for one call of `hosts`. Raises RunbookError if they cannot be read."""
    return _RULES[role](hosts, role)
