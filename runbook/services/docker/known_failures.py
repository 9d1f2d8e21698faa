"""The messages with which Docker ends, refuses to start a container, or a container ends before its program runs."""

from __future__ import annotations

import re

from runbook.services.common.known_failures import KnownFailure
from runbook.services.common.precautions import FREE_DOCKER_SPACE
from runbook.services.docker.client import SETTINGS

_DOCKERD = "dockerd 20.10.24; moby/moby, docker/daemon.go (1.x) and cmd/dockerd/daemon.go"
_START = "then run section 5.2"


def _known(name: str, pattern: str, cause: str, hint: str, source: str = _DOCKERD) -> KnownFailure:
    return KnownFailure(name, re.compile(pattern), cause, hint, source)


OF_DAEMON: tuple[KnownFailure, ...] = (
    _known(
        "set twice",
        r"specified both as a flag and in the configuration file",
        f"a setting is both on Docker's command line and in {SETTINGS}",
        f"remove it from {SETTINGS}, {_START}; for insecure-registries run section 7.2, which keeps the entries",
    ),
    _known(
        "invalid daemon.json",
        r"unable to configure the Docker daemon with file (?!.*specified both as a flag)",
        f"{SETTINGS} is not valid JSON, or has a setting that this version of Docker does not support",
        f"correct or remove what the message names, {_START}",
    ),
    _known(
        "unknown flag",
        r"flag provided but not defined|unknown (?:shorthand )?flag|`docker daemon` is not supported",
        "Docker's unit has a command or a flag of another version",
        f"find it with `systemctl cat docker`, correct it, run `systemctl daemon-reload`, {_START}",
    ),
    _known(
        "log settings",
        r"(?i)failed to set log opts|no log driver named",
        "Docker does not support its log driver or an option of it",
        f"correct log-driver and log-opts in {SETTINGS} or in the unit, {_START}",
    ),
    _known(
        "several storage drivers",
        r"contains (?:several valid|other) graph ?drivers",
        "Docker's root directory has the data of several storage drivers",
        f"set storage-driver in {SETTINGS} to the one whose directory there has the images, {_START}; delete nothing",
    ),
    _known(
        "storage driver",
        r"error initializing graphdriver(?!.*(?:graph ?drivers|no space left))",
        "Docker cannot use its storage driver",
        f"if storage-driver was changed in {SETTINGS} or in the unit, change it back; otherwise check the kernel "
        f"module and the volume that the message names; {_START}. Do not delete /var/lib/docker: it has the volumes",
    ),
    _known(
        "another daemon",
        r"pid file found|error while opening volume store metadata database: timeout",
        "another Docker daemon runs, or left its pid file",
        f"look for it with `ps -ef`; drain the host and stop it, which ends its containers; if there is none, remove "
        f"/var/run/docker.pid; {_START}",
    ),
    _known(
        "no socket unit",
        r"(?i)no sockets found",
        "Docker is started with -H fd://, but docker.socket does not run",
        f"run `systemctl start docker.socket`; if there is no such unit, remove -H fd:// from Docker's; {_START}",
    ),
    _known(
        "network",
        r"Error initializing network controller",
        "Docker cannot create its bridge or its firewall rules",
        f"if the message is about addresses, set bip in {SETTINGS} to an unused network; if it is about iptables, "
        f"check that `iptables -t nat -S` works; {_START}",
    ),
    _known(
        "cgroups",
        r"(?i)cgroup isn't mounted",
        "a cgroup hierarchy that Docker needs is not mounted",
        "boot the host with cgroup v1 (systemd.unified_cgroup_hierarchy=0)",
    ),
    _known(
        "empty key",
        r"Error loading key file",
        "Docker's own key, /etc/docker/key.json, is empty or damaged",
        f"move the file away, {_START}: Docker creates another",
    ),
    _known(
        "disk full",
        r"no space left on device",
        "a disk that Docker writes to is full",
        f"free space or inodes (df, df -i), {_START}",
    ),
)
"""Why the daemon ends at its start."""

OF_STARTS: tuple[KnownFailure, ...] = (
    _known(
        "thin pool full",
        r"Thin Pool has \d+ free",
        "the thin pool of devicemapper is full, which df does not show",
        f"extend the pool, whose space `docker info` shows; or {FREE_DOCKER_SPACE}",
    ),
    _known(
        "log driver fails",
        r"[Ff]ailed to initialize logging driver|error looking up logging plugin",
        "Docker's log driver is unknown or cannot reach its destination, so no container starts",
        f"start the destination that the message names, or correct log-driver and log-opts in {SETTINGS}",
    ),
    _known(
        "layers damaged",
        r"error creating overlay mount",
        "Docker cannot mount the layers of an image",
        "if the registry or an archive has the image, remove it from the host (docker rmi); section 5.3 loads "
        "archives again",
    ),
    _known(
        "command missing",
        r"container process.*executable file not found in|Container command .* not found or does not exist",
        "the image does not contain the command of a container",
        "correct `cmd` or `args` of the app, or its image",
    ),
    _known(
        "memory cgroups leaked",
        r"mkdir /sys/fs/cgroup/memory/\S+ (?:cannot allocate memory|no space left on device)",
        "the kernel has leaked all its memory cgroups",
        "drain the host, and boot it with cgroup.memory=nokmem",
        "kubernetes/kubernetes#61937, on the kernel 3.10 of CentOS 7",
    ),
)
"""Why a running daemon does not start a container. The patterns are also for `grep -E` (`as_extended`)."""

OF_IMAGES: tuple[KnownFailure, ...] = (
    _known(
        "another processor",
        r"CPU does not support x86-64-v\d|exec format error",
        "the image was built for another or a newer processor",
        "use an image for this host's processor (uname -m); in a virtual machine, pass the host's CPU model through",
        "execve(2); glibc, sysdeps/x86/dl-hwcap-check.h",
    ),
    _known(
        "system call refused",
        r"pthread_create failed(?:: Operation not permitted| \(EPERM\))|Can't create thread .*errno: 1\)"
        r"|cannot access .*: Operation not permitted|FATAL: kernel too old",
        "the image uses a system call that this Docker's seccomp profile or the kernel does not support",
        "use an image on an older base system, or Docker 20.10.10 or later",
        "moby/moby#42680 (clone3)",
    ),
    _known(
        "log not readable",
        r'logging driver does not support reading|"logs" command is supported only for',
        "the cause is unknown, because Docker's log driver does not let `docker logs` read the log",
        "read it at the destination of the driver that `docker info` names",
    ),
)
"""What the log of a container has in place of messages of its program."""
