"""What chapters 2 and 3, the masters and the slaves, have in common."""

from __future__ import annotations

from collections.abc import Callable
from typing import ClassVar

import pandas as pd

from runbook.chapter import Chapter
from runbook.facts import HostFacts, Unknown
from runbook.facts.packages import InstalledPackage
from runbook.facts.system import ProgramVersion
from runbook.facts.units import NO_UNIT, Unit
from runbook.remote.hosts import Hosts
from runbook.remote.results import ApplyResult
from runbook.services.common.daemon.containers import refuse_containers
from runbook.services.common.daemon.directories import DaemonDirectories
from runbook.services.common.daemon.reverting import RevertibleFlags, with_reverted
from runbook.services.mesos import steps
from runbook.services.mesos.configuration import daemon
from runbook.services.mesos.flags import MASTER, directories, flag_source, program_of
from runbook.services.versions.order import UpgradeOrder, review_route, upgrades_daemons
from runbook.site import Role, Site
from runbook.views.tables import Table


class MesosChapter(Chapter):
    """The base class of the chapters about mesos-master and mesos-slave. `program` is the name of one of them."""

    program: ClassVar[str]

    @property
    def members(self) -> Hosts:
        """The hosts with the role of `program`."""
        return self.hosts(steps.ROLES[self.program]).for_daemons()

    @property
    def log_dir(self) -> str:
        """The log directory, which mesos-master and mesos-slave share."""
        return self.site.mesos.master.log_dir

    @property
    def _logs(self) -> DaemonDirectories:
        return directories(self.site, self.program, "log_dir")

    @property
    def log_name(self) -> str:
        """The name under which the program logs: Apache's package runs the slave as mesos-agent."""
        return program_of(self.site, self.program)

    def examine_site(self) -> None:
        """Raise if a selected daemon runs in a container; then make `site_with_reverted` the site of this run."""
        refuse_containers(self.members.selected(), *self.needs)
        self._chapter_run.use_site(self.site_with_reverted)

    def site_with_reverted(self) -> Site:
        """Return the site with the former values of deleted settings. In mode apply this updates the state files."""
        members, mesos = self.members.selected(), self.site.mesos
        allowed = (mesos.master if self.program == MASTER else mesos.slave).allowed_flags
        settings = [
            RevertibleFlags(
                self.site,
                host,
                flag_source(self.program, self.site.on(host)),
                left_to_others=allowed,
                daemon=daemon(self.site.on(host), self.program, host),
            )
            for host in members
        ]
        return with_reverted(self.site, members, flag_source(self.program).role, settings)

    def _install_or_upgrade(self, role: Role, upgrade: Callable[[], ApplyResult]) -> ApplyResult:
        """Install the package, or call `upgrade` if it replaces another version while daemons of `role` run."""
        if upgrades_daemons(review_route(self.hosts(), role), role):
            return upgrade()
        order = UpgradeOrder(self.site, role, self.members)
        command = "rpm -Uvh" if self.site.saved_software else "yum install"
        return self.members.apply(
            lambda host: steps.install(self.site.on(host), order), name=f"{command} {self.site.mesos.package}"
        )

    def _tabulate_versions(self) -> Table:
        """Return a table of the installed versions on each host, and write them to the record."""
        package, rows = self.site.mesos.package, []
        for host, row in self.members.examine(self._read_versions).items():
            installed, version, units = (f"unknown: {row}", "", "") if isinstance(row, Unknown) else row
            rows.append((host, installed, version, units))
            if version and not version.startswith("unknown"):
                self.versions(host, {self.program: version.removeprefix("mesos ")})
        columns = ["host", f"package {package}", f"{self.program} --version", "started at boot"]
        return Table(pd.DataFrame(rows, columns=columns), "installed", states=(columns[1],))

    def _read_versions(self, host: HostFacts) -> tuple[str, str, str]:
        """Return the versions of the package and of the program, and the units that start at boot."""
        installed, program = InstalledPackage(self.site.mesos.package), ProgramVersion(self.program)
        host.load([installed, program, *map(Unit, steps.ROLES)])
        package, version = host.value(installed), host[program]
        if package is None:
            return "not installed", "", ""
        units = []
        for unit in steps.ROLES:
            if isinstance(host[Unit(unit)], Unknown):
                units.append(f"{unit} (unknown)")
            elif (host.value(Unit(unit)) or NO_UNIT).enablement.startswith("enabled"):
                units.append(unit)
        if isinstance(version, Unknown):
            return package.version, f"unknown: {version}", " ".join(units)
        return package.version, host.value(program) or "", " ".join(units)
