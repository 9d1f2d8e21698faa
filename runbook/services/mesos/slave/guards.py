"""The preconditions of every start and restart of a Mesos slave.

The engine evaluates a *precondition* just before it makes a change, after the operator has approved the change's
*gates*. A *forecast* predicts, from a reading of the host, what the slave will do with its settings. A *reset* deletes
the slave's stored registration, without which Mesos refuses other resources or attributes.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial

from runbook.cluster.cluster import Afresh, Cluster
from runbook.engine.change import Change
from runbook.engine.checks import CheckOutcome, Precondition
from runbook.services.common.daemon.costs import INTERRUPT
from runbook.services.mesos.configuration import HostSettings, settings_in_place
from runbook.services.mesos.flags import SLAVE
from runbook.services.mesos.questions import master_ensemble
from runbook.services.mesos.slave.effect import Forecast
from runbook.services.mesos.slave.forecast import forecasts
from runbook.services.mesos.slave.reset import RESET, describe_loss, latest_path
from runbook.site import Site
from runbook.steps.loaded import outdating_command
from runbook.steps.services import starts

Observer = Callable[[Forecast], None]

_ASK_FOR_RESET = "run `{}` there, and apply section 3.2, which then asks whether to reset the slave"


def leader_precondition(site: Site) -> Precondition:
    """Return the precondition that a master leads. Without a leader, a restarted slave cannot register."""
    return Precondition("a master leads", lambda: master_ensemble(Cluster(site)).led())


@dataclass(frozen=True)
class SlaveGuard:
    """Called with a host's name and a change of its slave, it returns the preconditions of that change.

    settings: returns the steps for the files that the slave must have.
    afresh: makes the reading of each check.
    observe: gets the forecast that is made just before the start.
    """

    site: Site
    settings: HostSettings
    afresh: Afresh = Cluster
    observe: Observer | None = None

    def __call__(self, host: str, change: Change) -> Sequence[Precondition]:
        """Return the preconditions of a start: the files are written, a master leads, and Mesos accepts the settings.

        A stop or a rollback has none.
        """
        if not starts(change):
            return ()
        if change.undo.is_rollback:  # the former settings are those of its registration
            return ()
        has_settings = partial(settings_in_place, self.site, self.afresh, host, self.settings, change, SLAVE)
        return (
            Precondition(f"{SLAVE} on {host} has its settings", has_settings),
            leader_precondition(self.site),
            Precondition(f"Mesos accepts the settings of {host}", partial(self._check_forecast, host, change)),
        )

    def _check_forecast(self, host: str, change: Change) -> CheckOutcome:
        """Make a new forecast, and check that Mesos accepts the settings and that no task ends without a gate.

        If the check holds, pass the forecast to `observe`, unless a reset comes first.
        """
        with self.afresh(self.site) as cluster:
            forecast = forecasts(self.site, cluster.hosts.only(host))[host]
        program = self.site.mesos.slave_program
        ask_for_reset = _ASK_FOR_RESET.format(outdating_command("mesos-slave", f"/etc/{program}/hostname"))
        if forecast.problem:
            return CheckOutcome(False, f"could not determine its registration: {forecast.problem}")
        if forecast.slave_id and forecast.differences:
            if latest_path(forecast.work_dir) in change.payload.pending:
                return CheckOutcome(True, "its registration is removed first")
            text = f"Mesos refuses {'; '.join(map(str, forecast.differences))}"
            return CheckOutcome(False, text, hint=ask_for_reset, final=True, left_to_chapter=True)
        if forecast.abandons_tasks and RESET not in change.gates:
            text = f"{latest_path(forecast.work_dir)} is missing: {describe_loss(forecast.tasks, forecast.executors)}"
            return CheckOutcome(False, text, hint=ask_for_reset, final=True, left_to_chapter=True)
        interruption = forecast.interruption()
        has_task_gate = INTERRUPT in change.gates or RESET in change.gates
        if interruption and not has_task_gate:
            hint = "apply section 3.2, which asks whether these tasks may end"
            return CheckOutcome(False, interruption, hint=hint, final=True, left_to_chapter=True)
        if self.observe is not None:
            self.observe(forecast)  # these are the tasks that must still run after the restart
        return CheckOutcome(True, "no known setting differs from its registration")
