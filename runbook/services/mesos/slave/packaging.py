"""The check that the installed package of Mesos reads the files that the runbook writes.

| package | unit of the slave | its start script reads | its program and logs |
| --- | --- | --- | --- |
| Mesosphere's | mesos-slave | /etc/mesos-slave, /etc/default/mesos-slave | mesos-slave |
| Apache's, from 1.5 on | mesos-slave | /etc/mesos-agent, /etc/default/mesos-agent | mesos-agent |
| Clusterd's (not supported) | mesos-agent | | |

Apache's package also contains the files of the first row, which nothing reads.

Sources: Mesosphere's mesos-deb-packaging; `support/packaging` of Mesos 1.11.0.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass

from runbook.engine.change import Change
from runbook.errors import StepFailed
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.fact import AnyFact
from runbook.hosts.facts.files import text_of
from runbook.hosts.facts.packages import InstalledPackage, PackageFiles
from runbook.services.mesos.flags import SLAVE
from runbook.site.schema import MesosParameters
from runbook.steps.installing import from_packages
from runbook.steps.units import ReportOnlyStep

_UNIT = re.compile(r".*/systemd/system/(mesos-(?:slave|agent)[.]service)")
_PACKAGINGS = {"slave": "mesosphere", "agent": "apache"}
"""The packaging, by the argument with which its unit calls the start script."""


@dataclass(frozen=True)
class SlavePackaging(ReportOnlyStep):
    """The installed package, which must be of the kind that the parameters imply. The step fails otherwise."""

    mesos: MesosParameters

    @property
    def label(self) -> str:
        return f"packaging of {self.mesos.package}"

    @property
    def needed_facts(self) -> Sequence[AnyFact]:
        return (InstalledPackage(self.mesos.package),)

    def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        """Return None. Raises StepFailed if the installed package has another unit, or reads other files."""
        installed = from_packages(host, InstalledPackage(self.mesos.package))
        version = installed.version if installed else ""
        if self.mesos.version not in (version, version.partition("-")[0]):  # the step of the package reports that
            return None
        paths = from_packages(host, PackageFiles(self.mesos.package)) or ()
        units = {match[1]: path for path in paths if (match := _UNIT.fullmatch(path))}
        package = f"{self.mesos.package} {version}"
        if units and f"{SLAVE}.service" not in units:
            raise StepFailed(
                f"{package} has the unit mesos-agent instead of {SLAVE}, as Clusterd does, which is not supported",
                "install an RPM of Mesosphere or of Apache, and name it in mesos.package and mesos.version",
            )
        argument = _read_wrapper_argument(host, units[f"{SLAVE}.service"]) if units else ""
        if argument in _PACKAGINGS and f"mesos-{argument}" != self.mesos.slave_program:
            raise StepFailed(
                f"the slave of {package} reads /etc/mesos-{argument}, and would ignore /etc/{self.mesos.slave_program}",
                f"set mesos.packaging to {_PACKAGINGS[argument]}",
            )
        return None


def _read_wrapper_argument(host: HostFacts, unit_file: str) -> str:
    """Return the argument with which a unit calls the start script; empty if it does not."""
    match = re.search(r"(?m)^ExecStart=.*mesos-init-wrapper +(.*)$", text_of(host, unit_file) or "")
    return match[1] if match else ""
