"""The questions to the hosts themselves."""

import re

from runbook.cluster.cluster import Cluster, question
from runbook.hosts.facts import Found, HostFacts, Unknown
from runbook.hosts.facts.disks import Disk, read_mounts
from runbook.services.platform.rules.directories import written_directories
from runbook.services.platform.rules.disks import UsedDisk, used_disks

_NO_DISK = re.compile(r"/(proc|sys|dev|run)(/|$)|.*/[0-9a-f]{64}(/|$)|/etc/(hostname|hosts|resolv\.conf)$")
"""The mounts of the kernel, and those that Docker makes for a container."""


@question
def host_disks(cluster: Cluster, *names: str) -> dict[str, dict[str, UsedDisk | Unknown] | Unknown]:
    """Return each host's file systems by mount point, or by path where `df` has failed."""

    def read(host: HostFacts) -> dict[str, UsedDisk | Unknown]:
        mounts = [mount for mount in read_mounts(host) if not _NO_DISK.match(mount)]
        disks: dict[str, UsedDisk | Unknown] = {disk.space.mount: disk for disk in used_disks(cluster, host)}
        host.load(map(Disk, mounts))  # the volume of an app that is not running is among these
        for path in (*mounts, *written_directories(cluster, host)):
            answer = host[Disk(path)]
            if isinstance(answer, Unknown):
                disks[path] = answer
            elif isinstance(answer, Found) and answer.value.size:
                disks.setdefault(answer.value.mount, UsedDisk(answer.value))
        return disks

    return cluster.hosts.only(*names).examine(read)
