"""Run a failover drill: the sections of the notebook `failover_drill`."""

import math
from collections import Counter
from dataclasses import replace
from functools import partial
from typing import Annotated

import pandas as pd

from runbook._util.concurrency import run_concurrently
from runbook.cluster.cluster import Cluster
from runbook.engine.checks import CheckOutcome, CheckResult, wait_for
from runbook.engine.gates.limit import part_of_a_change
from runbook.engine.hosts import Hosts
from runbook.engine.modes import Mode, Status
from runbook.engine.results import BAD, StepResult
from runbook.errors import ApplyFailed, CheckFailed, GateRefused, StepFailed
from runbook.operations.arguments import Validation
from runbook.operations.completeness import completeness
from runbook.operations.drain.placement import DrainForecast
from runbook.operations.drain.quorums import can_rejoin
from runbook.operations.drills import faults
from runbook.operations.drills.observer import INTERVAL, Observer
from runbook.operations.drills.removal import removal
from runbook.operations.drills.scenario import DRILLS, ELECTED, ON_A_HOST, TAKEOVER, ClusterSnapshot, Scenario, is_lab
from runbook.operations.operation import Operation
from runbook.records.conclusion import Conclusion
from runbook.run.chapter import section
from runbook.services.marathon.apps.completeness import is_rolled_out, with_known_health
from runbook.services.marathon.apps.next_start import require_images
from runbook.services.marathon.client import Marathon
from runbook.services.marathon.instances.stalls import none_stalled
from runbook.services.marathon.instances.steps import restart_stalled
from runbook.services.marathon.questions import marathon_instances
from runbook.services.mesos.client import MesosMaster
from runbook.services.zookeeper.marathon import canary, foresee_canary
from runbook.site import Site
from runbook.site.arguments import HostNames, Metavar, OperationArguments, one_of
from runbook.site.roles import ROLES
from runbook.views.availability import Availability, ServiceLane
from runbook.views.tables import Table

HEALTHY, REACTS = "the cluster is healthy", "the cluster reacts"
RECOVERED = "the cluster has recovered"
STALL = 5.0
"""Seconds between two searches of Marathon's logs for a stalled instance."""
RECOVERY = 300.0
"""Seconds that the cluster may take to recover. systemd restarts a daemon 20 s after it exits."""
WATCHDOG = 60
"""A host ends the fault by itself this many seconds after the drill's time limit."""


class FailoverDrill(Operation):
    """Cause one fault, measure its effect, and end it. It needs no inverse; leaders and tasks stay where they moved."""

    number = "failover_drill"
    title = "Failover drill"
    needs = ("zookeeper", "mesos_master", "mesos_slave", "marathon")

    _availability: Availability | None = None

    class Arguments(OperationArguments):
        drill: Annotated[str, one_of(DRILLS, "drill"), Metavar("|".join(DRILLS))] = "master-leader"
        """The fault to cause: freeze a leader, a slave, all daemons of a host or a quorum, or cut off a host."""
        host: Annotated[HostNames, Metavar("HOST")] = ()
        """The host of the drills slave, host and partition."""

    arguments: Arguments

    def configure(self, *values: object, **given: object) -> None:
        """Set the arguments. Raise ParameterError if the drill does not suit its host or the site's redundancy."""
        super().configure(*values, **given)
        drill, named = self.arguments.drill, self.arguments.host
        self._drill = drill
        with Validation() as validation:
            if drill in ON_A_HOST and not named:
                validation.hosts("host", "", self.site.hosts, required=True)
            self._host = named[0] if named else None
            roles = [role for role in DRILLS[self._drill] if not named or role in named[0].roles]
            if named and drill not in ON_A_HOST:
                validation.refuse("host", f"the drill {drill} always targets the leader", "omit the parameter `host`")
            elif len(named) > 1:
                validation.refuse("host", "a drill affects one host", "name only one")
            elif not roles:
                message = f"{named[0].name} runs nothing that the drill {drill} affects"
                validation.refuse("host", message, "name another host")
            for role in roles:
                count, fewest = len(self.site.voters(role)), ROLES[role].fewest_redundant
                if count < fewest:
                    message = f"a failover needs {fewest} hosts with the role {role}, the site has {count}"
                    validation.refuse("drill", message, "add hosts with the operation change_members")
            if drill == "partition" and not is_lab(self.site):
                validation.refuse(
                    "drill", "partition changes the firewall, and runs on a lab only", "use -p drill=host"
                )

    @section("1", "Prediction")
    def prediction(self) -> Table:
        """Return the affected daemons and the predicted effects. Changes nothing. Raises ServiceError."""
        scenario = self._build_scenario()
        return Table(scenario.table(), f"drill {self._drill}: the fault lasts {scenario.limit} s at most")

    @section("2", "The drill")
    def run(self) -> CheckResult:
        """Run the drill on a healthy cluster, and return prediction and measurement.

        In plan and verify mode, only check that the cluster is healthy. Raises GateRefused and ApplyFailed, and
        CheckFailed if the cluster is not healthy, does not react within the limit, or does not recover.
        """
        healthy = self.check(HEALTHY, self._check_ready, deadline=30.0, required=True)
        if self.mode is not Mode.APPLY:
            if healthy.holds and self.mode is Mode.PLAN:
                self._get_approved_scenario()
                foresee_canary(self.site, self.mode)
            self.check(REACTS, lambda: CheckOutcome.not_evaluated(f"`{self.mode}` causes no fault", routine=True))
            return healthy
        scenario = self._get_approved_scenario()
        observer = Observer(self.site, marathon_instances(Cluster(self.site)).aliases)
        with observer.running(), part_of_a_change():  # the gate has shown the whole drill
            try:
                fault = self._inject_fault(scenario, observer)
            except CheckFailed:  # the fault has ended, and must not leave Marathon without a leader
                wait_for(RECOVERED, lambda: _check_recovery(self.hosts(), observer), scenario.limit)
                restart_stalled(self.hosts("marathon"))
                raise
            self._wait_for_recovery(observer)
        lanes = [ServiceLane(ROLES[role].title, observer.samples[role], scenario.outage(role)) for role in ELECTED]
        self._availability = Availability(lanes, fault)
        canary(self.site, self.mode, self.hosts().approval, active=True)  # without offers no task is replaced
        result = self.check(
            "the cluster is as before", lambda: _compare_with_prediction(self.hosts(), scenario, lanes), RECOVERY
        )
        if result.holds and result.outcome.table is not None:
            lines = [
                f"{mark[0]} {subject}: {measure}: {measured} (predicted: at most {predicted})"
                for subject, measure, predicted, measured, mark in result.outcome.table.itertuples(index=False)
            ]
            Conclusion(f"The drill {self._drill} has ended: {result.outcome.text}.", lines).record()
        return result

    @section("3", "Leaders over time")
    def timeline(self) -> Availability | None:
        """Return a picture of the drill, or None if it was not run."""
        return self._availability

    def _check_ready(self) -> CheckOutcome:
        """Check that the cluster is healthy, and that the standbys of Marathon can take over."""
        health = _check_health(self.hosts())
        if health.holds and not (standbys := none_stalled(self.hosts("marathon"))).holds:
            return standbys
        return health

    def _build_scenario(self) -> Scenario:
        """Ask the cluster, and return the drill's victims and predictions.

        Raises StepFailed if one cannot be frozen, or if a member or a task might not come back.
        """
        scenario = Scenario.of(self.site, self._drill, self._host, ClusterSnapshot.ask(self.site))
        for host, roles in scenario.victims.items():
            faults.require_units(self.hosts().only(host), roles)
            if not (rejoins := can_rejoin(self.hosts(), self.site.host(host), roles)).holds:
                raise StepFailed(f"no drill is run, because {rejoins.text}", rejoins.hint)
        if not scenario.hosts("mesos_slave"):
            return scenario
        forecast = DrainForecast.ask(self.site)
        scenario = scenario.with_tasks(forecast)
        require_images(self.site, forecast.apps_of(scenario.moves))
        return scenario

    def _get_approved_scenario(self) -> Scenario:
        """Build the scenario, ask for its approval, and return it. `--yes` approves a drill only on a lab.

        Checks the cluster's health again after the answer. Records skipped steps and raises GateRefused if refused.
        """
        lab, scenarios = is_lab(self.site), list[Scenario]()

        def plan() -> Scenario:
            if scenarios:  # the answer may have taken long
                self.wait_until(f"{HEALTHY} after the approval", self._check_ready, 30.0)
            scenarios.append(self._build_scenario())
            return scenarios[-1]

        approval = self.hosts().approval
        try:
            return replace(approval, yes=approval.yes and lab).agree(self.mode, plan, lambda it: it.requests(self.site))
        except GateRefused as refused:
            gates = [request.name for request in scenarios[-1].requests(self.site)]
            quoted = [f"'{gate}'" for gate in gates]
            summary = f"gate {' or '.join(quoted)} was not approved"
            for host in scenarios[-1].victims:
                StepResult(host, self._build_fault(scenarios[-1], host).name, Status.SKIPPED, summary).record()
            if not lab and approval.yes:
                refused.hint = "; ".join(filter(None, ["--yes approves a drill only on a lab", refused.hint]))
            raise

    def _build_fault(self, scenario: Scenario, name: str) -> faults.InjectedFault:
        if scenario.drill == "partition":
            return faults.cut_off(self.site, self.site.host(name))
        return faults.frozen(self.site.on(name), scenario.victims[name])

    def _inject_fault(self, scenario: Scenario, observer: Observer) -> tuple[float, float]:
        """Cause the fault, await the cluster's reaction, and always end it. Return its start and end on `observer`."""
        hosts = self.hosts().only(*scenario.victims)
        try:
            hosts.apply(
                lambda host: [self._build_fault(scenario, host.name).begun(hosts.record, scenario.limit + WATCHDOG)]
            )
            began, observer.hidden = observer.now, scenario.victims
            self.check(REACTS, lambda: _check_reaction(self.site, scenario, observer), scenario.limit)
            for host in scenario.hosts("mesos_slave"):
                removed = partial(_check_slave_removed, self.site, scenario, observer, host)
                self.check(f"Mesos removes the slave of {host}", removed, TAKEOVER)
            return began, observer.now
        finally:
            self._end_fault(scenario, hosts)
            observer.hidden = {}

    def _wait_for_recovery(self, observer: Observer) -> None:
        """Wait until all daemons take part again, and restart the instances of Marathon that the fault has stalled."""
        marathons, deadline = self.hosts("marathon"), observer.now + RECOVERY

        def recovery() -> CheckOutcome:
            outcome = wait_for(RECOVERED, lambda: _check_recovery(self.hosts(), observer), STALL)
            standbys = none_stalled(marathons)
            return outcome if standbys.holds else standbys

        for _ in marathons:  # each one notices the end of its session at another time
            if wait_for(RECOVERED, recovery, deadline - observer.now).holds or not restart_stalled(marathons):
                break
        self.check(RECOVERED, recovery, max(deadline - observer.now, 0.0))

    def _end_fault(self, scenario: Scenario, hosts: Hosts) -> None:
        """End the fault on all victims, and only then record the results. Raises ApplyFailed."""

        def undo(host: str) -> StepResult:
            return self._build_fault(scenario, host).undo(hosts, host, hosts.record)

        results = [result.record() for result in run_concurrently(undo, scenario.victims)]
        if failed := [f"{result.host}: {result.step}: {result.summary}" for result in results if result.status in BAD]:
            hint = f"wait: the host ends the fault by itself, {scenario.limit + WATCHDOG} s after it began"
            raise ApplyFailed("\n".join(failed), hint)


def _check_reaction(site: Site, scenario: Scenario, observer: Observer) -> CheckOutcome:
    """Check that other hosts have taken over or, in the drill `quorum`, that ZooKeeper and Mesos have no leader."""
    hint = "read the logs of the remaining hosts: runbook operate collect SITE"
    leaders = {role: observer.leader(role) for role in ELECTED}
    text = "; ".join(f"{ROLES[role].title}: {leader or 'no host'} leads" for role, leader in leaders.items())
    if scenario.drill == "quorum":
        observed = all(observer.samples.values())
        return CheckOutcome(observed and not leaders["zookeeper"] and not leaders["mesos_master"], text, hint=hint)
    if any(leader in (None, *scenario.hosts(role)) for role, leader in leaders.items()):
        return CheckOutcome(False, text, hint=hint)
    for host in scenario.hosts("mesos_slave"):
        outcome = _check_slave_removed(site, scenario, observer, host)
        if outcome.evaluated and not outcome.holds:
            return CheckOutcome(False, f"{text}; {outcome.text}", hint=hint)
    return CheckOutcome(True, text)


def _check_slave_removed(site: Site, scenario: Scenario, observer: Observer, host: str) -> CheckOutcome:
    """Check with the master that `observer` last saw leading that it has removed the slave of `host`."""
    if (leader := observer.leader("mesos_master")) is None:
        return CheckOutcome(False, "no master leads")
    # The leader is asked directly: a frozen master would delay the answer.
    with MesosMaster.of(site, site.host(leader)) as master:
        return removal(master, site.host(host), scenario.before.removals, scenario.before.reregistration)


def _check_health(hosts: Hosts) -> CheckOutcome:
    """Check that all daemons take part, and that all apps have their instances."""
    outcome = completeness(hosts)
    if not outcome.holds:
        return outcome
    with Marathon.of(hosts.site) as marathon:
        apps = with_known_health(marathon.apps_with_tasks(), marathon.apps_with_tasks)
    incomplete = [app["id"] for app in apps if not is_rolled_out(app)]
    if incomplete:
        text = f"{', '.join(incomplete)}: outdated, deploying, or without all instances"
        return CheckOutcome(False, text, hint="run the operation cluster_check")
    return replace(outcome, text=f"{outcome.text}, and all apps have their instances")


def _check_recovery(hosts: Hosts, observer: Observer) -> CheckOutcome:
    """Check that `observer` last saw a leader for each elected role, and that all daemons take part."""
    if missing := [ROLES[role].title for role in ELECTED if observer.leader(role) is None]:
        return CheckOutcome(False, f"{', '.join(missing)}: no leader", hint="run the operation cluster_check")
    return completeness(hosts)


def _describe_stranded_apps(site: Site, scenario: Scenario) -> list[str]:
    """Describe each app that has fewer tasks than before on the host of its data."""
    before = Counter((move.app, move.host, move.data) for move in scenario.moves if move.leaves_data)
    if not before:
        return []
    now = DrainForecast.ask(site)
    return [
        f"{app} runs elsewhere, without {', '.join(data)} of {host}"
        for (app, host, data), tasks in before.items()
        if app in now.apps and now.count(app, host) < tasks
    ]


def _compare_with_prediction(hosts: Hosts, scenario: Scenario, lanes: list[ServiceLane]) -> CheckOutcome:
    """Check that the cluster is healthy again, with prediction and measurement as the evidence."""
    site, health = hosts.site, _check_health(hosts)
    if not health.holds:
        return health
    if stranded := _describe_stranded_apps(site, scenario):
        hint = "stop the app before it writes more, and start it again on the host that has its data"
        return CheckOutcome(False, "; ".join(stranded), hint=hint, final=True)
    rows: list[tuple[str, str, int, int]] = []
    for lane in lanes:
        requests = f"failed requests, of {len(lane.samples)}"
        rows.append((lane.name, "seconds without a leader", math.ceil(lane.predicted), round(lane.outage)))
        rows.append((lane.name, requests, math.ceil(lane.predicted / INTERVAL), lane.failed))
    ended = scenario.before.tasks.keys() - ClusterSnapshot.ask(site).tasks.keys()
    rows.append(("tasks", f"ended and replaced, of {len(scenario.before.tasks)}", scenario.tasks, len(ended)))
    table = pd.DataFrame(rows, columns=["subject", "measure", "predicted at most", "measured"])
    exceeded = [measured > predicted for _, _, predicted, measured in rows]
    table["result"] = ["⚠ more than predicted" if more else "✓" for more in exceeded]
    return CheckOutcome(True, f"{health.text}; {sum(exceeded)} of {len(rows)} values exceed the prediction", table)
