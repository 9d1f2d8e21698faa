"""Keep executors out of the slave's unit, so that they outlive it with any KillMode.

Source: the callers of `systemd::mesos::extendLifetime` in Mesos' launchers and Docker containerizer.
"""

import subprocess
from pathlib import Path

SLICE = "mesos_executors.slice"
HIERARCHIES = ("/sys/fs/cgroup/systemd", "/sys/fs/cgroup/unified", "/sys/fs/cgroup")
"""Where systemd tracks processes: with cgroup v1, with both versions, and with v2."""


def extend_lifetime(pid: int) -> None:
    """Move a process to the slice of executors. Do nothing unless this slave runs in a unit named mesos-….

    Raises OSError if the process cannot be moved.
    """
    if "/system.slice/mesos-" not in Path("/proc/self/cgroup").read_text(encoding="utf-8"):
        return
    groups = [Path(hierarchy, SLICE) for hierarchy in HIERARCHIES]
    if not any(group.is_dir() for group in groups):
        subprocess.run(["systemctl", "start", SLICE], check=False)
    for group in filter(Path.is_dir, groups):
        (group / "cgroup.procs").write_text(str(pid), encoding="utf-8")
