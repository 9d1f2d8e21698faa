"""The masters as a `Daemon`: start and restart them one at a time, the leader last."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial

from IPython.display import display

from runbook._util.concurrency import poll
from runbook.cluster.cluster import Cluster
from runbook.cluster.daemon import Comparison
from runbook.cluster.judged_step import JudgedStep
from runbook.engine.checks import CheckOutcome
from runbook.engine.modes import Mode
from runbook.engine.results import ApplyResult
from runbook.engine.step import FactStep
from runbook.errors import RunbookError
from runbook.services.common.daemon.drift import OwnUnit
from runbook.services.common.daemon.flags import Flags
from runbook.services.common.daemon.launch import LaunchQuery
from runbook.services.common.daemon.refusals import steps_by_host
from runbook.services.common.http.client import Timeouts
from runbook.services.common.machines import match_hosts
from runbook.services.common.sections import unavailable
from runbook.services.mesos.client import MesosMaster
from runbook.services.mesos.configuration import HostSettings, desired_master
from runbook.services.mesos.election import RECOVERED
from runbook.services.mesos.flags import MASTER, SLAVE, flag_source
from runbook.services.mesos.master import guards, steps
from runbook.services.mesos.master.checks import no_master_ran
from runbook.services.mesos.packaged import MesosDaemon, without_roles
from runbook.services.mesos.questions import master_ensemble
from runbook.services.mesos.steps import install
from runbook.services.versions.order import UpgradeOrder
from runbook.site import HostParameters, Site
from runbook.steps import CommandService, Service

FAILOVER = 30.0
"""Seconds after which masters without a leader count as down. A failover takes 9 to 12 s on Mesos 0.28.0."""


class MasterDaemon(MesosDaemon):
    """mesos-master. Its steps have the quorum as their precondition (`guards`)."""

    role = "mesos_master"
    elects_leader = True
    program = MASTER
    build_own_flags = staticmethod(desired_master)

    def write_flags(self, section: str, name: str) -> ApplyResult:
        """Plan or write the flags of a section on each master. No master is restarted."""
        return self.hosts.apply(
            self._bind_host_flags(self._select_settings(section)),
            name=name,
            read_by=lambda host: [steps.master_service(self.site, host=host)],
        )

    def start(self, upgrade: bool = False) -> ApplyResult:
        start_steps = partial(self._build_start_steps, leaderless=self._stays_leaderless(), upgrade=upgrade)
        return self.roll_out(self._bind_host_flags(start_steps), "service mesos-master start")

    def list_comparisons(self) -> Iterator[Comparison]:
        def compare(settings: HostSettings) -> ApplyResult:
            return self.hosts.apply(steps_by_host(flag_source(MASTER, self.site), self.hosts, settings))

        yield "2.1", self._compare_package
        for section in steps.SECTIONS:
            yield section, partial(compare, self._select_settings(section))
        yield "2.2.6", partial(compare, partial(steps.master_start, self.site))

    def _select_settings(self, section: str) -> HostSettings:
        return partial(steps.master_settings, self.site, names=steps.SECTIONS[section])

    def _bind_host_flags(self, settings: HostSettings) -> Callable[[HostParameters], Sequence[FactStep]]:
        """Read the masters' flags. Return a function that gives the steps of `settings` for a host, or a refusal."""
        slaves = flag_source(SLAVE, self.site)
        return steps_by_host(flag_source(MASTER, self.site), self.hosts, settings, {"mesos_slave": slaves})

    def _stays_leaderless(self) -> bool:
        """Return whether it is certain that no master leads. Mode apply first waits `FAILOVER` s for an election.

        If the masters cannot be asked, display the error and return False.
        """
        mode = self.hosts.mode
        try:
            ensemble = poll(
                lambda: master_ensemble(self.afresh(self.site), probes=True),
                until=lambda ensemble: not ensemble.may_be_electing,
                seconds=FAILOVER if mode is Mode.APPLY else 0.0,
            )
            return ensemble.leaderless
        except RunbookError as error:
            display(replace(unavailable(mode, error), caption="the current leader, which is restarted last"))
            return False

    def _build_start_steps(
        self, host: HostParameters, flags: Flags, leaderless: bool, upgrade: bool
    ) -> Sequence[FactStep]:
        """Return the steps that start a master; in an upgrade or a plan, also those of its package and settings."""
        site = self.site.on(host)
        includes_setup = upgrade or self.hosts.mode is Mode.PLAN  # a plan has restarts for pending changes
        installation: list[FactStep] = []
        if upgrade:
            installation.append(OwnUnit(flags.source))
        if includes_setup:
            can_spare = guards.MasterGuard(site, lambda *_: (), self.afresh, leaderless)  # the settings follow later
            installation += install(site, UpgradeOrder(site, self.role, self.afresh, can_spare))
        start = steps.master_start(
            site, host, flags, afresh=self.afresh, leaderless=leaderless, configures=includes_setup
        )
        return (*installation, *start)

    def guard_service(self, host: HostParameters, step: Service | CommandService) -> FactStep:
        """Wrap `step` in the guards of a master's start or, if it is not to run, of its permanent stop."""
        if step.running:
            return JudgedStep(step, steps.master_service(self.site, afresh=self.afresh, host=host))
        return JudgedStep(step, self._pick_service(steps.without_master(without_roles(host), self.site)))

    def order(self, hosts: Sequence[HostParameters]) -> Sequence[HostParameters]:
        return master_ensemble(self.afresh(self.site), probes=True).order(hosts)

    def never_ran(self) -> bool:
        return no_master_ran(self.hosts)

    def can_spare(self, host: HostParameters) -> CheckOutcome:
        return guards.with_votes(self.site, master_ensemble(Cluster(self.site)), self.afresh).can_spare(host.name)

    def can_rejoin(self, host: HostParameters) -> CheckOutcome:
        return guards.can_rejoin(self.site, host.name, self.afresh)

    def works(self, host: HostParameters) -> CheckOutcome:
        """Check that the master of a host has its log replica online."""
        return master_ensemble(Cluster(self.site)).is_back(host.name)

    def is_complete(self) -> CheckOutcome:
        return master_ensemble(Cluster(self.site)).complete()

    @staticmethod
    def build_launch_query(site: Site) -> LaunchQuery:
        return flag_source(MASTER, site).query

    @classmethod
    def answers_as_leader(cls, site: Site, host: HostParameters, seconds: float, aliases: Mapping[str, str]) -> bool:
        with MesosMaster.of(site, host, timeouts=Timeouts(connect=seconds, read=seconds, whole=seconds)) as master:
            return RECOVERED in master.metrics()

    @classmethod
    def find_signs_of_life(cls, survivors: Site, lost: Mapping[str, HostParameters]) -> Iterator[str]:
        """Yield a message for each lost master with a session in ZooKeeper, and if masters lead another election."""
        masters = master_ensemble(Cluster(survivors))
        election = masters.election
        if elected := masters.elected_elsewhere:
            yield f"the master on {', '.join(elected)} leads an election that is not at mesos.zk_path"
        for name in match_hosts([*election.replicas, *(master.address for master in election.masters)], lost):
            yield f"the master on {name} has a session in ZooKeeper"
