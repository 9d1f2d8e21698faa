"""The paths that belong to any host. A container that mounts one watches or uses the host, and keeps no data there.

Source: hier(7).
"""

import re
from collections.abc import Iterable
from fnmatch import fnmatchcase
from pathlib import PurePosixPath

SYSTEM = (
    *("/bin", "/boot", "/dev", "/proc", "/run", "/sbin", "/sys", "/usr/bin", "/usr/sbin", "/var/lock", "/var/run"),
    *("/var/lib/dbus", "/var/lib/dpkg", "/var/lib/rpm", "/var/lib/systemd", "/var/lib/yum"),
)
"""The host's own directories, with all that is below them."""
LIBRARIES = ("/lib", "/lib64", "/usr/lib", "/usr/lib64", "/usr/libexec")
SYSTEM_PARENTS = (
    *LIBRARIES,
    *("/etc", "/etc/default", "/etc/docker", "/etc/pki", "/etc/pki/tls", "/etc/pki/tls/certs", "/etc/ssl"),
    *("/etc/ssl/certs", "/etc/sysconfig", "/usr", "/usr/local/bin", "/usr/local/sbin", "/usr/share", "/var/log"),
)
"""The host's own directories. One below them may be the data of an app."""
_WATCHED = re.compile(r"/|/var/lib/docker(/containers)?|/cgroup(/.*)?|/.*\.sock")
"""What agents for monitoring and logs mount besides."""

# Each of these names the entries of a directory that are not an app's, as patterns.
_LIBRARY = "*.so *.so.[0-9]* *-linux-gnu docker firmware jvm locale modules os-release systemd udev"
_LOGS = "audit auth.log boot.log btmp cron dmesg docker docker.log journal kern.log lastlog maillog messages secure"
_LOGS += " syslog wtmp yum.log"
SYSTEM_ENTRIES = {
    **dict.fromkeys(LIBRARIES, _LIBRARY),
    "/etc": (
        "*-release cron.* crontab fstab group gshadow hostname hosts localtime machine-id marathon mesos mesos-agent"
        " mesos-master mesos-slave mtab nsswitch.conf pam.d passwd resolv.conf runbook security selinux shadow ssh"
        " sudoers sudoers.d systemd timezone zookeeper"
    ),
    "/etc/docker": "certs.d daemon.json key.json",
    "/etc/pki": "ca-trust",
    "/etc/pki/tls/certs": "ca-bundle.*",
    "/etc/ssl/certs": "ca-bundle.* ca-certificates.crt",
    "/usr/share": "ca-certificates locale zoneinfo",
    "/var/log": " ".join(f"{name} {name}[.-][0-9]*" for name in _LOGS.split()),
}


def is_host_own(path: str) -> bool:
    """Return whether a path is the host's own, such as `/`, `/proc`, `/etc/hosts` or Docker's socket."""
    if path in SYSTEM_PARENTS or _WATCHED.fullmatch(path):
        return True
    return bool(find_above(path, SYSTEM) or find_entry(path, SYSTEM_ENTRIES.items()))


def find_entry(path: str, entries: Iterable[tuple[str, str]]) -> str | None:
    """Return the path at or above `path` that is among `entries`: directories, each with patterns of names."""
    for directory, patterns in entries:
        if path.startswith(f"{directory}/"):
            name = path.removeprefix(f"{directory}/").partition("/")[0]
            if any(fnmatchcase(name, pattern) for pattern in patterns.split()):
                return f"{directory}/{name}"
    return None


def find_above(path: str, directories: Iterable[str]) -> str | None:
    """Return the first of `directories` that is `path`, or contains it."""
    return next((other for other in directories if PurePosixPath(path).is_relative_to(other)), None)


def find_within(path: str, directories: Iterable[str]) -> str | None:
    """Return the first of `directories` that is `path`, or lies in it."""
    return next((other for other in directories if PurePosixPath(other).is_relative_to(path)), None)
