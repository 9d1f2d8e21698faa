"""The messages with which Docker ends, refuses to start a container, or a container ends before its program runs."""

from runbook.cluster.causes import KnownCause
from runbook.hosts.facts.docker import SETTINGS
from runbook.services.common.precautions import FREE_DOCKER_SPACE

_DOCKERD = "Docker 1.11.2, daemon/daemon.go"
START = "systemctl reset-failed docker && systemctl start docker"
_THEN = "then run `systemctl start docker`"


def _define_cause(name: str, pattern: str, cause: str, hint: str, on_host: str, source: str = _DOCKERD) -> KnownCause:
    return KnownCause(f"docker.{name}", cause, hint=hint, source=source, on_host=on_host, pattern=pattern)


SETTINGS_INVALID = _define_cause(
    "settings-invalid",
    r"unable to configure the Docker daemon with file (?!.*specified both as a flag)",
    f"{SETTINGS} is not valid JSON, or has a setting that this version of Docker does not support",
    f"correct or remove what the evidence names, {_THEN}. Keep data-root, graph and storage-driver: without them "
    "Docker starts without its images and volumes",
    f"cat -n {SETTINGS}",
    "moby/moby#41268",
)

OF_DAEMON: tuple[KnownCause, ...] = (
    _define_cause(
        "set-twice",
        r"specified both as a flag and in the configuration file",
        f"a setting is both on Docker's command line and in {SETTINGS}",
        f"remove it from {SETTINGS}, {_THEN}; for insecure-registries, applying chapter 7 keeps the entries of both",
        f"systemctl cat docker; cat -n {SETTINGS}",
        source="Docker 1.11.2, daemon/config.go",
    ),
    SETTINGS_INVALID,
    _define_cause(
        "unknown-flag",
        r"flag provided but not defined|unknown (?:shorthand )?flag|`docker daemon` is not supported",
        "Docker's unit has a command or a flag of another version",
        f"correct it in the unit or in its EnvironmentFile, run `systemctl daemon-reload`, {_THEN}",
        "systemctl cat docker",
        source="Docker 1.11.2, pkg/mflag/flag.go; spf13/pflag, flag.go",
    ),
    _define_cause(
        "log-settings",
        r"(?i)failed to set log opts|no log driver named",
        "Docker does not support its log driver or an option of it",
        f"correct log-driver and log-opts in {SETTINGS} or in the unit, {_THEN}",
        f"systemctl cat docker; cat -n {SETTINGS}",
        source="Docker 1.11.2, docker/daemon.go and daemon/logger/factory.go",
    ),
    _define_cause(
        "several-storage-drivers",
        r"contains (?:several valid|other) graph ?drivers",
        "Docker's root directory has the data of several storage drivers",
        f"set storage-driver in {SETTINGS} to the one whose directory there has the images, {_THEN}; delete nothing",
        "du -shx /var/lib/docker/*",
        source="Docker 1.11.2, daemon/graphdriver/driver.go",
    ),
    _define_cause(
        "storage-driver",
        r"error initializing graphdriver(?!.*(?:graph ?drivers|no space left|read-only file))",
        "Docker cannot use its storage driver",
        f"change storage-driver back in {SETTINGS} or in the unit, or check the kernel module and the volume that the "
        f"evidence names; {_THEN}. Do not delete /var/lib/docker: it has the volumes",
        f"systemctl cat docker; cat -n {SETTINGS}",
        source="Docker 1.11.2, layer/layer_store.go",
    ),
    _define_cause(
        "another-daemon",
        r"pid file found|error while opening volume store metadata database: timeout",
        "another Docker daemon runs, or left its pid file",
        "if another one runs, drain the host and stop it, which ends its containers; otherwise this command moves the "
        "pid file aside and starts Docker",
        f"! pgrep -a '^dockerd' && ! pgrep -af '[d]ocker daemon' && mv /var/run/docker.pid /var/run/docker.pid.stale "
        f"&& {START}",
        source="Docker 20.10.24, pkg/pidfile/pidfile.go and volume/service/store.go",
    ),
    _define_cause(
        "no-socket-unit",
        r"(?i)no sockets found",
        "Docker is started with -H fd://, but docker.socket does not run",
        "start docker.socket; if there is no such unit, remove -H fd:// from docker.service",
        f"systemctl start docker.socket && {START}",
        source="Docker 1.11.2, docker/listeners/listeners_unix.go",
    ),
    _define_cause(
        "network-fails",
        r"Error initializing network controller",
        "Docker cannot create its bridge or its firewall rules",
        f"if the evidence is about addresses, set bip in {SETTINGS} to an unused network; if it is about iptables, "
        f"make that program work; {_THEN}",
        "ip route; iptables -t nat -S",
    ),
    _define_cause(
        "no-cgroups",
        r"(?i)cgroup isn't mounted",
        "a cgroup hierarchy that Docker needs is not mounted",
        "drain the host, and boot it with cgroup v1 (systemd.unified_cgroup_hierarchy=0)",
        "grep cgroup /proc/mounts",
    ),
    _define_cause(
        "key-damaged",
        r"Error loading key file",
        "Docker's own key, /etc/docker/key.json, is empty or damaged",
        "move the file aside: Docker creates another",
        f"mv /etc/docker/key.json /etc/docker/key.json.damaged && {START}",
        source="Docker 1.11.2, api/common.go",
    ),
)
"""Why the daemon ends at its start."""

POOL_FULL = _define_cause(
    "thin-pool-full",
    r"Thin Pool has \d+ free",
    "the thin pool of devicemapper is full, which df does not show",
    f"extend the pool; or {FREE_DOCKER_SPACE}",
    "docker info",
    source="Docker 1.11.2, daemon/graphdriver/devmapper/deviceset.go",
)

OF_STARTS: tuple[KnownCause, ...] = (
    POOL_FULL,
    _define_cause(
        "log-driver-fails",
        r"[Ff]ailed to initialize logging driver|error looking up logging plugin",
        "Docker's log driver is unknown or cannot reach its destination, so no container starts",
        f"start the destination that the evidence names, or correct log-driver and log-opts in {SETTINGS}",
        f"cat -n {SETTINGS}",
        source="Docker 20.10.24, container/container.go and daemon/logger/plugin.go",
    ),
    _define_cause(
        "layers-damaged",
        r"error creating overlay mount",
        "Docker cannot mount the layers of an image",
        "only if the registry or an archive has the image, remove it from {host} with `docker rmi`; applying chapter 5 "
        "loads archives again",
        "docker images",
        source="Docker 1.11.2, daemon/graphdriver/overlay/overlay.go",
    ),
    _define_cause(
        "runtime-missing",
        r'(?:runc|containerd-shim)[\w-]*\\*"?:? (?:executable file not found|permission denied|binary not installed'
        r"|no such file)",
        "a program with which Docker starts containers is missing or not executable",
        "restore the program that the evidence names, or its mode, from its package",
        "ls -l /usr/*bin/*runc* /usr/*bin/*containerd*",
        source="the error with which a container fails to start",
    ),
    _define_cause(
        "memory-cgroups-leaked",
        r"mkdir /sys/fs/cgroup/memory/\S+ (?:cannot allocate memory|no space left on device)",
        "the kernel has leaked all its memory cgroups",
        "drain {host}, and boot it with cgroup.memory=nokmem",
        "cat /proc/cgroups",
        "kubernetes/kubernetes#61937, on the kernel 3.10 of CentOS 7",
    ),
)
"""Why a running daemon starts no container."""

OF_IMAGES: tuple[KnownCause, ...] = (
    _define_cause(
        "image-lacks-command",
        r"container process.*executable file not found in|Container command .* not found or does not exist",
        "the image does not contain the command of a container",
        "correct the command of the container, or its image",
        "docker ps -a --no-trunc",
        source="Docker 1.11.2, daemon/start.go",
    ),
    _define_cause(
        "image-for-another-processor",
        r"CPU does not support x86-64-v\d|exec format error",
        "the image was built for another or a newer processor",
        "use an image for the processor of {host}; in a virtual machine, pass the host's CPU model through",
        "uname -m",
        "execve(2), ENOEXEC",
    ),
    _define_cause(
        "system-call-refused",
        r"pthread_create failed(?:: Operation not permitted| \(EPERM\))|Can't create thread .*errno: 1\)"
        r"|cannot access .*: Operation not permitted|FATAL: kernel too old",
        "the image uses a system call that this Docker's seccomp profile or the kernel does not support",
        "use an image on an older base system, or Docker 20.10.10 or later",
        "docker version",
        "moby/moby#42680 (clone3)",
    ),
)
"""What the log or the state of a container has in place of messages of its program."""
