"""The preconditions of every start, restart and stop of a master or a slave."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial

from runbook.errors import ServiceError, StepFailed
from runbook.remote.checks import CheckOutcome, Precondition
from runbook.remote.engine.step import Change, Step
from runbook.remote.engine.targets import READ_ONLY_HINT
from runbook.remote.hosts import Hosts
from runbook.remote.presence import Presence
from runbook.services.common.daemon.configured import connected, in_place
from runbook.services.common.daemon.costs import INTERRUPT as INTERRUPT
from runbook.services.common.daemon.flags import Flags
from runbook.services.common.daemon.writing import RefusedSettings, seen_from, unless_refused
from runbook.services.common.deployments import before_interruption
from runbook.services.mesos.checks import MasterEnsemble, catching_up
from runbook.services.mesos.client import MesosMaster
from runbook.services.mesos.flags import MASTER, SLAVE, flag_source
from runbook.services.mesos.forecast import Forecast, forecasts
from runbook.services.mesos.reset import RESET, describe_loss, latest_path
from runbook.site import HostParameters, Site
from runbook.site.as_found import found_flags
from runbook.steps import Directory
from runbook.steps.services import pending_paths, starts

Observer = Callable[[Forecast], None]

HostSettings = Callable[[HostParameters, Flags], Sequence[Step]]
"""A function that returns the steps for the files that a daemon on a host must have."""

_ASK_FOR_RESET = "touch /etc/{}/hostname there, and apply section 3.2, which then asks whether to reset the slave"


def _configured(
    site: Site, hosts: Hosts | None, host: str, settings: HostSettings, change: Change, program: str
) -> CheckOutcome:
    """Check the `settings` of a daemon, except those that are written before `change` is made."""
    sections = "sections 2.2.3 to 2.2.5" if program == MASTER else "section 3.2"
    with connected(site, hosts) as reachable:
        member = next(member for member in site.hosts if member.name == host)
        flags = seen_from(site, member, Flags.ask(flag_source(program, site), reachable.only(host))[host])
        needed = [
            step for step in unless_refused(flags, lambda: settings(member, flags)) if not isinstance(step, Directory)
        ]
        for step in needed:
            if isinstance(step, RefusedSettings):
                return CheckOutcome(False, step.message, hint=step.hint, final=True)
        others = [step for step in needed if not step.touches <= pending_paths(change)]
        return in_place(reachable, host, others, f"apply {sections} first")


def with_votes(site: Site, ensemble: MasterEnsemble, hosts: Hosts | None = None) -> MasterEnsemble:
    """Return `ensemble` with the masters that are not known to vote. Needed before a running master is taken away.

    The working leader is not asked: it has recovered the registry from its own replica.
    """
    with connected(site, hosts) as reachable:
        standbys = reachable.only(*(ensemble.answering.keys() - {ensemble.leader}))
        return replace(ensemble, catching_up=catching_up(site, standbys))


@dataclass(frozen=True)
class MasterGuard:
    """What must hold before a master is started or stopped."""

    site: Site
    settings: HostSettings
    hosts: Hosts | None = None
    leaderless: bool = False

    def __call__(self, host: str, change: Change) -> Sequence[Precondition]:
        if "stop" in change.actions:
            return before_stop_of_master(self.site, host, change)
        configured = Precondition(f"{MASTER} on {host} has its settings", partial(self._has_settings, host, change))
        if not starts(change):
            return (configured,)
        spared = Precondition(f"the cluster can do without {host}", partial(self._can_spare, host))
        if change.is_rollback:
            return (replace(spared, probe=partial(self._can_roll_back, host)),)
        return configured, *before_interruption(self.site, change), spared

    def _has_settings(self, host: str, change: Change) -> CheckOutcome:
        if all(member.name != host for member in self.site.having("mesos_master")):
            return CheckOutcome(False, f"{host} does not have the role mesos_master", final=True)
        quorum = found_flags(self.site, host, "mesos_master").get("quorum")
        if quorum not in (None, str(self.site.quorum)):  # whether the others can spare it is judged by the majority
            text = f"it keeps the quorum {quorum}, and the majority of the masters is {self.site.quorum}"
            hint = "add the missing masters to `hosts`, or remove mesos_master.quorum from as_found"
            return CheckOutcome(False, text, hint=hint, final=True)
        return _configured(self.site, self.hosts, host, self.settings, change, MASTER)

    def _can_roll_back(self, host: str) -> CheckOutcome:
        """A master that has failed may hang. Whether it votes does not matter if the others are a quorum without it."""
        with connected(self.site, self.hosts) as hosts:
            ensemble = MasterEnsemble.ask(self.site, hosts)
            if ensemble.presence(host) is not Presence.UNKNOWN:
                return self._can_spare(host)
            return with_votes(self.site, ensemble, hosts).can_spare_silent(host)

    def _can_spare(self, host: str) -> CheckOutcome:
        with connected(self.site, self.hosts) as hosts:
            ensemble = MasterEnsemble.ask(self.site, hosts)
            if host in ensemble.answering:
                ensemble = with_votes(self.site, ensemble, hosts)
            return ensemble.can_spare(host, leaderless=self.leaderless)


def before_stop_of_master(site: Site | None, host: str, change: Change) -> Sequence[Precondition]:
    """Return what must hold before the master on `host` is stopped for good, whatever the roles of the host."""

    def can_stop() -> CheckOutcome:
        if site is None:
            return CheckOutcome(False, "the other masters are unknown", hint="pass the site to the step", final=True)
        ensemble = MasterEnsemble.ask(site, also=[other for other in site.hosts if other.name == host])
        return with_votes(site, ensemble).can_stop(host)

    claim = f"the other masters keep their quorum without {host}"
    if "stop" not in change.actions:
        return []
    return [*(before_interruption(site, change) if site else ()), Precondition(claim, can_stop)]


def require_quorum_of_read_only(site: Site) -> None:
    """Raise StepFailed unless each read-only master runs with the quorum of the site: all masters need the same."""
    for host in (host for host in site.having("mesos_master") if host.read_only):
        try:
            with MesosMaster.of(site, host) as master:
                quorum = master.flags().get("quorum")
        except ServiceError as error:
            quorum = f"unknown ({error.message})"
        if quorum != str(site.quorum):
            message = f"all masters need the quorum {site.quorum}, but that of the read-only {host.name} is {quorum}"
            raise StepFailed(message, READ_ONLY_HINT)


def led(site: Site) -> Precondition:
    """Return the precondition of whatever interrupts a slave: it can register again only with a working leader."""
    return Precondition("a master leads", lambda: MasterEnsemble.ask(site).led())


@dataclass(frozen=True)
class SlaveGuard:
    """What must hold before a slave is started. `observe` gets the forecast that is made just before the start."""

    site: Site
    settings: HostSettings
    hosts: Hosts | None = None
    observe: Observer | None = None

    def __call__(self, host: str, change: Change) -> Sequence[Precondition]:
        if not starts(change) or change.is_rollback:  # the former settings are those of its registration
            return ()
        has_settings = partial(_configured, self.site, self.hosts, host, self.settings, change, SLAVE)
        return (
            Precondition(f"{SLAVE} on {host} has its settings", has_settings),
            led(self.site),
            Precondition(f"Mesos accepts the settings of {host}", partial(self._is_accepted, host, change)),
        )

    def _is_accepted(self, host: str, change: Change) -> CheckOutcome:
        """Check that the start costs no task without a gate, as far as a new forecast shows."""
        with connected(self.site, self.hosts) as hosts:
            forecast = forecasts(self.site, hosts.only(host))[host]
        ask_for_reset = _ASK_FOR_RESET.format(self.site.mesos.slave_program)
        if forecast.problem:
            return CheckOutcome(False, f"could not determine its registration: {forecast.problem}")
        if forecast.slave_id and forecast.differences:
            if latest_path(forecast.work_dir) in pending_paths(change):
                return CheckOutcome(True, "its registration is removed first")
            text = f"Mesos refuses {'; '.join(map(str, forecast.differences))}"
            return CheckOutcome(False, text, hint=ask_for_reset, final=True)
        if forecast.abandons_tasks and RESET not in change.gates:
            text = f"{latest_path(forecast.work_dir)} is missing: {describe_loss(forecast.tasks, forecast.executors)}"
            return CheckOutcome(False, text, hint=ask_for_reset, final=True)
        if forecast.interruption() and {INTERRUPT, RESET}.isdisjoint(change.gates):
            hint = "apply section 3.2, which asks whether these tasks may end"
            return CheckOutcome(False, forecast.interruption(), hint=hint, final=True)
        if self.observe is not None:
            self.observe(forecast)
        return CheckOutcome(True, "no known setting differs from its registration")
