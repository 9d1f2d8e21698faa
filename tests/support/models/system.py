"""A `ModelHost` as a machine: its addresses, its system, and its disks."""

from collections.abc import Mapping

from runbook.hosts.facts.disks import DeletedFiles, Disk, DiskSpace, LargeFiles, QuickUsage, XfsHasFileTypes
from runbook.hosts.facts.names import Interfaces, NameAddresses, ResolvedName
from runbook.hosts.facts.processes import WorkingDirectories
from runbook.hosts.facts.system import Capacity, HostCapacity, LoadableModule, ProgramPath, ProgramVersion
from runbook.hosts.facts.units import FailedUnits, SystemState
from tests.support.models.host import ModelHost

GB = 1 << 30
CENTOS = 'PRETTY_NAME="CentOS Linux 7 (Core)"\nID="centos"\nVERSION_ID="7"\n'


def disk(available: float, mount: str = "/", kind: str = "xfs") -> DiskSpace:
    """Return a file system of 200 GB with this many bytes free."""
    return DiskSpace(mount, kind, 200 * GB, 200 * GB - int(available), int(available))


def networked(host: ModelHost, *addresses: str, names: Mapping[str, str] | None = None) -> ModelHost:
    """Give a host these addresses, besides the loopback and Docker's bridge. `names`: what it resolves."""
    interfaces = (("lo", "127.0.0.1"), *(("eth0", address) for address in addresses), ("docker0", "172.17.0.1"))
    resolved = {name: ResolvedName((address,)) for name, address in (names or {}).items()}
    host.given |= {Interfaces: interfaces, NameAddresses: lambda fact: resolved.get(fact.name)}
    return host


def with_system(host: ModelHost, *addresses: str, names: Mapping[str, str] | None = None) -> ModelHost:
    """Make a host a healthy CentOS 7 with all programs, and with room for all roles."""
    host.given |= {
        Capacity: HostCapacity(8, 32 * GB),
        SystemState: "running",
        FailedUnits: (),
        ProgramPath: lambda fact: f"/usr/bin/{fact.name}",
        ProgramVersion: None,
        Disk: disk(100 * GB),
        QuickUsage: None,
        LargeFiles: {},
        DeletedFiles: (),
        XfsHasFileTypes: True,
        LoadableModule: True,
        WorkingDirectories: ("/",),
    }
    return networked(host, *addresses, names=names).write("/etc/os-release", CENTOS)
