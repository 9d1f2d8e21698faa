"""Chapter 3: install, configure and start the Mesos slaves of a site, and check them.

Each method with `@section` is one cell of the chapter's notebook. A section changes hosts only in mode `apply`; in
`plan` and `verify` it reports what differs. `start` is the section that writes flags and restarts slaves, through
`SlaveDaemon.start`.

A *forecast* predicts what a slave will do with its new settings. A *reset* deletes a slave's stored registration, so
that it loses its tasks and gets a new id. A *gate* is an approval that the operator must give.
"""

from collections.abc import Mapping
from dataclasses import replace
from functools import partial

from runbook.cluster.causes import Area
from runbook.cluster.cluster import Cluster
from runbook.engine.checks import CheckResult
from runbook.engine.results import ApplyResult
from runbook.engine.step import FactStep
from runbook.errors import RunbookError, StepFailed
from runbook.run.chapter import section
from runbook.services.common import logs
from runbook.services.common.daemon.flags import Flags
from runbook.services.common.daemon.refusals import RefusedSettings
from runbook.services.common.sections import check_selected, record_unavailable
from runbook.services.mesos.chapter import MesosChapter
from runbook.services.mesos.client import masters_of
from runbook.services.mesos.flags import DEFAULT_WORK_DIR, SLAVE, directories
from runbook.services.mesos.host_names import host_names
from runbook.services.mesos.log_lines import REGISTRATION
from runbook.services.mesos.questions import slave_registrations
from runbook.services.mesos.slave import checks, effect, forecast, offers
from runbook.services.mesos.slave.daemon import SlaveDaemon
from runbook.services.mesos.slave.reset import EndLeftoverTasks
from runbook.services.mesos.tables import slaves_table
from runbook.site import HostParameters
from runbook.views.tables import Table
from runbook.views.usage import Usage


class MesosSlaves(MesosChapter):
    """Chapter 3: mesos-slave, from the installation to registered slaves that offer their resources."""

    number = "3"
    areas = (Area.HOST, Area.ZOOKEEPER, Area.MASTERS, Area.SLAVES)
    title = "mesos-slave"
    needs = ("mesos_slave",)
    daemon = SlaveDaemon
    _foreseen: Mapping[str, effect.Forecast] | None = None

    @section("3.1", "Install")
    def install(self) -> ApplyResult:
        """Install the package on slaves that do not have it yet. It contains both mesos-master and mesos-slave.

        Another version is an upgrade behind the gate `upgrade`: once all masters run it, each slave gets the package
        and restarts as in 3.2.
        """
        return SlaveDaemon(self.members).install()

    @section("3.1 versions", "Installed versions")
    def show_versions(self) -> Table:
        """Return the versions of the package and of mesos-slave on each host, and which services start at boot."""
        return self._tabulate_versions()

    @section("3.2 forecast", "Effect of the new settings on each slave")
    def show_forecast(self) -> Table:
        """Return what the new settings will do to each slave: nothing, a restart, a first registration, or a reset."""
        self._foreseen = forecast.forecasts(self.site, self.members.managed())  # kept for `start`
        return effect.table(self._foreseen.values())

    @section("3.2", "Configure and start, one slave at a time")
    def start(self) -> ApplyResult:
        """Write the configuration of each slave and start or restart the slave, one host at a time (3.2 and 3.3).

        If Mesos would refuse the new settings, the slave must be reset. The gate `reset-slave-metadata` then lists the
        tasks that will be lost, before anything on the host is changed. The next host follows when the slave is
        registered and its tasks still run. Raises ApplyFailed, CheckFailed and GateRefused.
        """
        return SlaveDaemon(self.members, self._take_recent_forecasts()).start()

    def _take_recent_forecasts(self) -> Mapping[str, effect.Forecast] | None:
        """Return the forecasts that `show_forecast` stored, and clear them so that they are used at most once.

        Return None unless `show_forecast` was the previous section of a run without a person: they may be outdated.
        """
        foreseen = self._foreseen
        self._foreseen = None
        if not self._chapter_run.launcher.is_batch:  # a person may wait between two cells
            return None
        follows_forecast = self._chapter_run.itinerary.called[-2:-1] == ["3.2 forecast"]
        return foreseen if follows_forecast else None

    @section("3.2 registration", "Every slave is registered")
    def check_registration(self) -> CheckResult:
        """Check that the leader lists every slave as active, and that the log of each slave confirms this."""
        return self.check("every slave is registered", lambda: checks.registration(self.members), deadline=90.0)

    @section("3.2 files", "Log files")
    def show_log_files(self) -> Table:
        """Return the files to which mesos-slave.INFO, WARNING and ERROR link."""
        return logs.links(self.members, self._logs, self.log_name)

    @section("3.2 log", "Log lines of the registration")
    def show_registration_log(self) -> Table:
        """Return the log lines about the registration that the 2016 guide shows, from the current log of each slave."""
        return logs.milestones_table(self.members, self._logs, self.log_name, REGISTRATION)

    @section("3.3 leftovers", "Executors of earlier slaves")
    def end_orphaned_tasks(self) -> ApplyResult:
        """End executors and tasks that kept running after their slave registered under a new id.

        Mesos no longer manages them. Ending them needs the gate `reset-slave-metadata`.
        """
        work_dir = directories(self.site, SLAVE, "work_dir")
        flags = Flags.ask(work_dir.source, self.members)

        def steps_for(host: HostParameters) -> list[FactStep]:
            try:
                work_dirs = (*work_dir.of(flags[host.name]), self.site.on(host).mesos.slave.work_dir, DEFAULT_WORK_DIR)
            except StepFailed as error:
                return [RefusedSettings.because(SLAVE, error)]
            return [EndLeftoverTasks(tuple(dict.fromkeys(work_dirs)))]

        return self.members.apply(steps_for, name="executors of earlier slaves")

    @section("3.3", "Resources that the slaves offer")
    def check_offers(self) -> CheckResult:
        """Check that every slave offers the ports in the parameters and runs with the configured flags.

        Settings that would make the tasks of chapters 5 and 6 fail are shown as warnings.
        """
        offered = partial(offers.offered, self.site)
        return check_selected("slave", "offers its resources", self.members, offered, deadline=10)

    @section("3.4", "State of the slaves")
    def show_slaves(self) -> Table:
        """Return the slaves with their total, used and free resources, as the web UI of the leader shows them."""
        registrations = slave_registrations(Cluster(self.site))
        table = registrations.table()
        if registrations.problem is not None:
            table = replace(table, caption=record_unavailable(self.mode, registrations.problem))
        return self._live("slaves", table)

    @section("3.4 usage", "Used and free resources")
    def show_usage(self) -> Usage:
        """Return a chart of the used and free resources of the slaves, readable for a few slaves or a thousand."""
        with masters_of(self.site) as masters:
            try:
                state = masters.cluster()
                names, table = host_names(self.site, state), slaves_table(state)
                return Usage(table.assign(host=[names.get(host, host) for host in table["host"]]))
            except RunbookError as error:
                return Usage(slaves_table({"slaves": [], "frameworks": []}), record_unavailable(self.mode, error))
