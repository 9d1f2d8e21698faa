"""The packages of Mesos and Marathon. A change of their version is an upgrade: judged, gated, and in order."""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace

from runbook._util.shell_text import Sh, sh
from runbook.engine.change import Change
from runbook.engine.checks import Precondition
from runbook.engine.gates.approval import UPGRADE
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.packages import installed_version
from runbook.services.common.daemon.steps import package_mark
from runbook.services.versions.inventory import has_cgroup_v2
from runbook.services.versions.order import UpgradeOrder
from runbook.services.versions.routes import Hop, refuse, require_hop
from runbook.services.versions.table import CGROUP_V2, Component, VersionRange, conflict
from runbook.site.files import UNKNOWN_SHA256
from runbook.steps import Package, Rpm
from runbook.steps.installing import MARATHON, MESOS

_RESTART = Change("restart", actions=("restart",))

_STOPS_IN_PREUN = VersionRange((1, 7))
"""The packages of Marathon whose %preun stops and disables the unit, also in an upgrade, where that would bypass the
guards of the restart. The script does nothing else. Source: tools/packager/scripts/systemd.disable."""

# An upgrade must change the programs alone. A daemon can restart at any time, and later steps may never be reached.
# - Mesosphere's package enables both units. After a reboot, a host without the role would run a master with the
#   package's quorum of 1.
# - rpm adds the package's settings where the host has no such file, and as NAME.rpmnew beside one that differs. The
#   former override variables: 1.0.4 gives a slave another work_dir. With the latter, an unknown flag, no daemon starts.
_SETTINGS = Sh("/etc/mesos/* /etc/mesos-master/* /etc/mesos-slave/* /etc/mesos-agent/* /etc/default/mesos*")
_KEEP_SETUP = sh(t"""\
off=
for unit in mesos-master mesos-slave; do
  [ "$(systemctl is-enabled $unit 2>/dev/null)" != disabled ] || off="$off $unit"
done
settings=$(printf ':%s:' {_SETTINGS})
keep_setup() {{
  for unit in $off; do systemctl disable $unit || exit 1; done
  for file in {_SETTINGS}; do
    case $settings in (*":$file:"*) continue;; esac
    if [ -f "$file" ] && rpm -qf "${{file%.rpmnew}}" >/dev/null 2>&1; then rm -f "$file" || exit 1; fi
  done
}}
""")


def keep_setup(package: str) -> Sh:
    """Return the sh text after which an upgrade of this package of Mesos adds no setting and enables no unit."""
    return sh(t"{_KEEP_SETUP}! rpm -q {package} >/dev/null 2>&1 || trap keep_setup EXIT\n")


def gated(change: Change, hop: Hop, effect: str) -> Change:
    """Return the change of a package behind the gate `upgrade`. `effect`: what it does to the daemons."""
    change = change.as_irreversible("the former package is not kept")
    return change.with_gate(UPGRADE, "; ".join([f"{hop}: {effect}", *hop.notes]))


def _list_upgrade_preconditions(order: UpgradeOrder, host: str, change: Change) -> Sequence[Precondition]:
    """Return the preconditions of an upgrade: the order of the hosts, and those of the restart that follows."""
    if UPGRADE not in change.gates:
        return ()
    return order.before_package(host), *(order.then(host, _RESTART) if order.then else ())


@dataclass(frozen=True)
class MesosPackage(Package):
    """The package of Mesos. `needs_cgroup_v1`: refuse a first installation on a host with cgroup v2."""

    units = MESOS

    order: UpgradeOrder = field(kw_only=True, compare=False, repr=False)
    needs_cgroup_v1: bool = field(default=False, kw_only=True)
    has_guards: bool = field(default=True, kw_only=True, compare=False, repr=False)

    @property
    def touches(self) -> frozenset[str]:
        return super().touches | {package_mark(self.name)}

    def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        """Return the package's change, gated if it is an upgrade; or None. Raises StepFailed for a refused version."""
        if (change := super().plan_on(host, pending)) is None or change.kept:
            return change
        hop = Hop(Component.MESOS, installed_version(host, self.name), self.version or "")
        require_hop(hop.component, hop.current, hop.desired)
        if hop.current:
            return gated(change, hop, "masters, then slaves, then Marathon restart with it, one at a time")
        refuse(CGROUP_V2 if self.needs_cgroup_v1 and has_cgroup_v2(host) else None)
        return change

    def preconditions(self, host: str, change: Change) -> Sequence[Precondition]:
        """Return those of an upgrade, in the role of a master if `host` has one, and else of a slave."""
        is_master = any(master.name == host for master in self.order.site.having("mesos_master"))
        return _list_upgrade_preconditions(
            self.order if is_master else replace(self.order, role="mesos_slave"), host, change
        )

    def script(self, change: Change) -> str:
        return (keep_setup(self.name) if UPGRADE in change.gates else "") + super().script(change)


@dataclass(frozen=True)
class MarathonPackage(Rpm):
    """The package of Marathon. The file must contain the version of the parameters, which is the one that is judged."""

    units = MARATHON

    order: UpgradeOrder = field(kw_only=True, compare=False, repr=False)
    has_guards: bool = field(default=True, kw_only=True, compare=False, repr=False)

    @property
    def touches(self) -> frozenset[str]:
        return super().touches | {package_mark(self.package)}

    def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        """Return the package's change, gated if it is an upgrade; or None. Raises StepFailed for a refused version."""
        if (change := super().plan_on(host, pending)) is None or change.kept:
            return change
        if self.sha256 == UNKNOWN_SHA256:  # only `verify` gets here: the chapter refuses the other modes
            summary = f"install {self.package} {self.version}, once its RPM file is provided"
            change = replace(change, summary=summary, payload=replace(change.payload, uploads=()))
        hop = Hop(Component.MARATHON, installed_version(host, self.package), self.version)
        require_hop(hop.component, hop.current, hop.desired)
        refuse(conflict(hop.component, hop.desired, {Component.MESOS: self.order.site.on(host.name).mesos.version}))
        return gated(change, hop, "the instances restart one at a time, the leader last") if hop.current else change

    def preconditions(self, host: str, change: Change) -> Sequence[Precondition]:
        return _list_upgrade_preconditions(self.order, host, change)

    def script(self, change: Change) -> str:
        """Return the sh text that installs the RPM file, after checking that it contains `version`."""
        message = f"{self.file.name} does not contain marathon.version {self.version}, but"
        check = sh(t"""\
v=$(rpm -qp --qf '%{{VERSION}}-%{{RELEASE}}' {self._remote} 2>/dev/null)
[ "$v" = {self.version} ] || {{ echo {message} "${{v:-no package}}" >&2; exit 1; }}
""")
        return check + super().script(change)

    def _options(self, change: Change) -> str:
        """Return rpm's options, with `--nopreun` for an upgrade whose old package would stop and disable Marathon."""
        # The script is the installed package's. That has the same minor version, because other hops are refused.
        if "replace" in change.actions and self.version in _STOPS_IN_PREUN:
            return f"{super()._options(change)} --nopreun"
        return super()._options(change)
