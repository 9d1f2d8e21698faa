"""The check that the installed package of Mesos reads the files that the runbook writes.

| package | unit of the slave | its start script reads | its program and logs |
| --- | --- | --- | --- |
| Mesosphere's | mesos-slave | /etc/mesos-slave, /etc/default/mesos-slave | mesos-slave |
| Apache's, from 1.5 on | mesos-slave | /etc/mesos-agent, /etc/default/mesos-agent | mesos-agent |
| Clusterd's (not supported) | mesos-agent | | |

Apache's package also contains the files of the first row, which nothing reads.

Sources: Mesosphere's mesos-deb-packaging; `support/packaging` of Mesos 1.11.0.
"""

from __future__ import annotations

from dataclasses import dataclass

from runbook.errors import StepFailed
from runbook.remote.engine.step import Change
from runbook.remote.probes import values
from runbook.remote.ssh.shell import facts, quote
from runbook.services.mesos.flags import SLAVE
from runbook.site.schema import MesosParameters
from runbook.steps.units import ReportOnlyStep

_PROBE = """\
v=$(rpm -q --qf '%{{VERSION}}-%{{RELEASE}}' {package} 2>/dev/null) || exit 0
echo "version=$v"
rpm -ql {package} | grep -E '/systemd/system/mesos-(slave|agent)[.]service$' | while IFS= read -r f; do
  echo "unit=${{f##*/}} $(sed -n 's/^ExecStart=.*mesos-init-wrapper  *//p' "$f" 2>/dev/null)"
done
"""
_PACKAGINGS = {"slave": "mesosphere", "agent": "apache"}
"""The packaging, by the argument with which its unit calls the start script."""


@dataclass(frozen=True)
class SlavePackaging(ReportOnlyStep):
    """The installed package, which must be of the kind that the parameters imply. The step fails otherwise."""

    mesos: MesosParameters

    @property
    def label(self) -> str:
        return f"packaging of {self.mesos.package}"

    def probe(self) -> str:
        return _PROBE.format(package=quote(self.mesos.package))

    def plan(self, state: str, pending: frozenset[str] = frozenset()) -> Change | None:
        version = facts(state).get("version", "")
        if self.mesos.version not in (version, version.partition("-")[0]):  # the step of the package reports that
            return None
        units = {name: argument for name, _, argument in (line.partition(" ") for line in values(state, "unit"))}
        package = f"{self.mesos.package} {version}"
        if units and f"{SLAVE}.service" not in units:
            raise StepFailed(
                f"{package} has the unit mesos-agent instead of {SLAVE}, as Clusterd does, which is not supported",
                "install an RPM of Mesosphere or of Apache, and name it in mesos.package and mesos.version",
            )
        argument = units.get(f"{SLAVE}.service", "")
        if argument in _PACKAGINGS and f"mesos-{argument}" != self.mesos.slave_program:
            raise StepFailed(
                f"the slave of {package} reads /etc/mesos-{argument}, and would ignore /etc/{self.mesos.slave_program}",
                f"set mesos.packaging to {_PACKAGINGS[argument]}",
            )
        return None
