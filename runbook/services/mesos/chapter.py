"""What chapters 2 and 3, the masters and the slaves, have in common."""

from typing import ClassVar

import pandas as pd

from runbook.engine.hosts import Hosts
from runbook.hosts.facts import HostFacts, Unknown
from runbook.hosts.facts.packages import InstalledPackage
from runbook.hosts.facts.system import ProgramVersion
from runbook.hosts.facts.units import NO_UNIT, Unit
from runbook.run.chapter import Chapter
from runbook.services.common.daemon.containers import refuse_containers
from runbook.services.common.daemon.directories import DaemonDirectories
from runbook.services.mesos.flags import MASTER, SLAVE, directories, program_of
from runbook.services.mesos.packaged import MesosDaemon
from runbook.views.tables import Table


class MesosChapter(Chapter):
    """The base class of the chapters about mesos-master and mesos-slave."""

    daemon: ClassVar[type[MesosDaemon]]

    @property
    def program(self) -> str:
        """mesos-master or mesos-slave."""
        return self.daemon.program

    @property
    def members(self) -> Hosts:
        """The hosts with the role of `program`."""
        return self.hosts(self.daemon.role).for_daemons()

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
        """Raise if a selected daemon runs in a container. The run then reverts deleted settings."""
        refuse_containers(self.members.selected(), *self.needs)
        self._chapter_run.use_site(self.daemon(self.members).site_with_reverted)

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
        host.load([installed, program, *map(Unit, (MASTER, SLAVE))])
        package, version = host.value(installed), host[program]
        if package is None:
            return "not installed", "", ""
        units = []
        for unit in (MASTER, SLAVE):
            if isinstance(host[Unit(unit)], Unknown):
                units.append(f"{unit} (unknown)")
            elif (host.value(Unit(unit)) or NO_UNIT).enablement.startswith("enabled"):
                units.append(unit)
        if isinstance(version, Unknown):
            return package.version, f"unknown: {version}", " ".join(units)
        return package.version, host.value(program) or "", " ".join(units)
