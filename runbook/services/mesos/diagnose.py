"""Known failures of Mesos: their log patterns, and the slave settings that cause them."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from datetime import timedelta

from runbook._released import released_function
from runbook.services.common.known_failures import FailureKey, KnownFailure
from runbook.services.common.logs import Milestones
from runbook.services.common.precautions import FREE_DOCKER_SPACE, KEEP_QUORUM
from runbook.services.mesos.flags import DEFAULT_WORK_DIR, runs_docker
from runbook.site.ports import PortRanges

_RECORDED = "recorded from Mesos 0.28.0"

DESTROYED = re.compile(
    r"Failed to update resources for container \S+ of executor '(\S+)' of framework \S+, destroying container"
)
"""The log line of a slave that ends a task when it restarts. The group is the id of the executor.

A similar line, "on status update for terminal task", is about a task that had ended before, such as with Docker."""

UNIFIED_CGROUP = (
    "/proc/self/cgroup has a line `0::`, which this Mesos cannot parse: each restart of its slave then ends the "
    "Docker tasks"
)
"""The warning for a kernel with the unified hierarchy of cgroups (src/linux/cgroups.cpp of 0.28.0)."""

KNOWN: tuple[KnownFailure, ...] = (
    KnownFailure(
        "no containerizer for Docker",
        re.compile(r"[Nn]one of the enabled containerizers"),
        cause="the slave runs with --containerizers=mesos, the default, and received a Docker task",
        hint="set mesos.slave.containerizers to docker,mesos, and apply chapter 5",
        source="Mesos, src/slave/slave.cpp; 'Docker Containerizer' of its documentation",
        key=FailureKey.NO_DOCKER_CONTAINERIZER,
    ),
    KnownFailure(
        "Docker is too new",
        re.compile(r"Unable to find 'ContainerConfig"),
        cause="Docker 26 and later omit ContainerConfig, which the slave requires of every image",
        hint="set docker.version to 25 or earlier, and run chapter 5",
        source="Mesos, src/docker/docker.cpp; Docker, docs/deprecated.md",
        key=FailureKey.DOCKER_TOO_NEW,
    ),
    KnownFailure(
        "no cgroup v1",
        re.compile(r"Failed to locate systemd cgroups hierarchy|Failed to find a mounted cgroups hierarchy"),
        cause="the slave needs the hierarchies systemd and cpu of cgroup v1, which a host with cgroup v2 lacks",
        hint="if /sys/fs/cgroup/cgroup.controllers exists, boot the host with systemd.unified_cgroup_hierarchy=0",
        source="Mesos, src/linux/systemd.cpp and src/docker/docker.cpp",
    ),
    KnownFailure(
        "executor registered too late",
        re.compile(r"because it did not register within"),
        cause="pulling the image took longer than --executor_registration_timeout, 1 minute by default",
        hint="raise mesos.slave.executor_registration_timeout and apply chapter 3; load the image beforehand",
        source="Mesos, src/slave/slave.cpp; 'Docker Containerizer' of its documentation",
        key=FailureKey.EXECUTOR_TOO_LATE,
    ),
    KnownFailure(
        "incompatible slave info",
        re.compile(r"Incompatible (?:slave|agent) info detected"),
        cause="resources, attributes, hostname or port of a registered slave have changed",
        hint="run chapter 3: it shows which tasks a reset loses, asks, and removes only meta/slaves/latest",
        source=f"{_RECORDED}: slave-incompatible-*.log",
    ),
    KnownFailure(
        "restart destroys containers",
        DESTROYED,
        cause="the slave could not read the cgroups of a task when it restarted, and destroyed its container",
        hint="if /proc/self/cgroup has a line `0::`, use a kernel without it, or drain each slave before a restart",
        source=f"{_RECORDED}: slave-restart-destroys-docker-task.log",
    ),
    KnownFailure(
        "port taken by something else",
        re.compile(r"port is already allocated|address already in use"),
        cause="another process listens on a port that Mesos offers",
        hint="find the process with `ss -ltnp`; remove its port from mesos.slave.ports, or stop it if it is unused",
        source="Docker, libnetwork's portallocator",
        key=FailureKey.PORT_TAKEN,
    ),
    KnownFailure(
        "own port taken",
        re.compile(r"Address already in use"),
        cause="another process listens on the port of the daemon itself",
        hint="find it with `ss -ltnp`. Stop a copy that was started by hand once no quorum or task depends on it. For "
        "ZooKeeper's admin server apply chapter 1: its process is the member",
        source="libprocess, src/process.cpp; java.net.BindException",
        key=FailureKey.OWN_PORT_TAKEN,
    ),
    KnownFailure(
        "registry cannot be read",
        re.compile(r"Failed to perform fetch within"),
        cause="the leader found no quorum of log replicas: masters are down, or have a wrong quorum or --ip",
        hint="count the children of /mesos/log_replicas, start the other masters, and compare their quorum and ip",
        source=f"{_RECORDED}: lone-master-timeline.log",
    ),
    KnownFailure(
        "registry cannot be written",
        re.compile(r"Failed to perform store within"),
        cause="the leader lost the quorum of log replicas, and exited at its next write",
        hint="start the missing masters; systemd restarts the leader that exited",
        source=f"{_RECORDED}: quorum-loss-leader-abort.log",
    ),
    KnownFailure(
        "answers do not reach the framework",
        re.compile(r"already registered, resending acknowledgement"),
        cause="the master's answers are lost: it cannot reach the address that the framework or slave announced",
        hint="check that the masters reach the host's address, which chapters 3 and 4 set as ip and LIBPROCESS_IP",
        source="Mesos, src/master/master.cpp",
        at_least=3,
        key=FailureKey.FRAMEWORK_UNREACHABLE,
    ),
    KnownFailure(
        "bound to the loopback",
        re.compile(r"(?:Slave|Agent|Master|Scheduler driver) bound to loopback interface"),
        cause="--ip (LIBPROCESS_IP for a framework) is not set, and the name of the host resolves to 127.0.0.1",
        hint="apply chapter 2, 3 or 4, which sets ip, or Marathon's LIBPROCESS_IP, to the host's address",
        source=f"{_RECORDED}: slave-incompatible-resources.log",
        key=FailureKey.BOUND_TO_LOOPBACK,
    ),
    KnownFailure(
        "slave lost",
        re.compile(r"Removed slave .*: health check timed out|with message 'health check timed out'"),
        cause="the slave missed 5 pings of 15 s, and its tasks are lost: the host or the network is down or overloaded",
        hint="check the load and network of the host; when the slave returns, it exits and starts again with a new id",
        source=f"{_RECORDED}: KEY-LOG-LINES.log",
    ),
    KnownFailure(
        "slave unreachable",
        re.compile(r"Marked agent .* unreachable: health check timed out"),
        cause="the slave missed its pings, so its tasks may be replaced: the host or the network is down or overloaded",
        hint="check the load and network of the host; the slave keeps its id when it returns",
        source="Mesos 1.11.0, src/master/master.cpp",
    ),
    KnownFailure(
        "slave returned after its removal",
        re.compile(r"re-register after removal"),
        cause="the master had removed the slave after 75 s of missed pings, so the slave exits",
        hint="wait 20 s: systemd restarts it, and it registers with a new id",
        source=f"{_RECORDED}: slave-reregister-after-removal.log",
    ),
    KnownFailure(
        "slave hears no master",
        re.compile(r"No pings from master received within"),
        cause="no master leads, or the leader does not reach the slave",
        hint="run the checks of chapter 2; check that the leader reaches the slave at mesos.slave.port",
        source=f"{_RECORDED}: KEY-LOG-LINES.log",
    ),
    KnownFailure(
        "leadership lost",
        re.compile(r"(?:Lost leadership|Lost candidacy|Conceded leadership).*committing suicide"),
        cause="the ZooKeeper session of the leader expired (10 s), and it exited to prevent two leaders",
        hint="check the quorum of ZooKeeper and the network to it; systemd restarts the master as a standby",
        source=f"{_RECORDED}: KEY-LOG-LINES.log",
    ),
    KnownFailure(
        "ZooKeeper out of reach",
        re.compile(r"Timed out waiting to connect to ZooKeeper"),
        cause="ZooKeeper does not answer at the addresses in /etc/mesos/zk, or has no quorum",
        hint="run the checks of chapter 1",
        source=f"{_RECORDED}: KEY-LOG-LINES.log",
    ),
    KnownFailure(
        "chains of the firewall are gone",
        re.compile(r"No chain/target/match by that name"),
        cause="firewalld or another program removed the iptables chains of Docker",
        hint="drain the host and restart Docker, which restores them; start the firewall before Docker",
        source="Docker, libnetwork's iptables",
        key=FailureKey.FIREWALL_CHAINS_GONE,
    ),
    KnownFailure(
        "disk nearly full",
        re.compile(r"Current disk usage (?:9\d|100)(?:\.\d+)?%|No space left on device"),
        cause="sandboxes, images or exited mesos-* containers fill the disk of the work_dir",
        hint=f"lower gc_delay (1weeks) and docker_remove_delay (6hrs); {FREE_DOCKER_SPACE}",
        source=f"{_RECORDED}: the form of the line, KEY-LOG-LINES.log; Mesos, src/slave/slave.cpp",
        key=FailureKey.DISK_NEARLY_FULL,
    ),
    KnownFailure(
        "flag given twice",
        re.compile(r"Duplicate flag '|is already loaded via name '"),
        cause="a flag is set by a file and by a variable in /etc/default, or under its old and its new name",
        hint="remove one of them; for the port of the master keep PORT in /etc/default/mesos-master",
        source="stout, flags.hpp; Mesosphere's mesos-init-wrapper",
    ),
    KnownFailure(
        "unknown flag",
        re.compile(r"Failed to load unknown flag '"),
        cause="every file in /etc/mesos-master, -slave or -agent becomes a flag, even a backup or *.rpmnew",
        hint="move that file to another directory",
        source="stout, flags.hpp; Mesosphere's mesos-init-wrapper",
    ),
    KnownFailure(
        "invalid value of a flag",
        re.compile(r"Failed to load (?:non-boolean |boolean )?flag '|Invalid value '.*' for --"),
        cause="a flag has a value that Mesos does not accept",
        hint="correct the file or the variable of the flag that the line names",
        source="stout, flags.hpp; Mesos 1.11.0, src/master/master.cpp",
    ),
    KnownFailure(
        "required flag missing",
        re.compile(r"is required, but it was not provided|Missing required option|--work_dir needed|specify --quorum"),
        cause="the daemon started without a flag that it needs: its files are missing, or are not read",
        hint="apply chapter 2 or 3; for a slave of Apache's RPM, set mesos.packaging to apache",
        source="stout, flags.hpp; Mesos 1.11.0, src/master/main.cpp, src/slave/main.cpp",
    ),
    KnownFailure(
        "invalid URL of ZooKeeper",
        re.compile(r"Failed to create a master (?:detector|contender)|Error parsing ZooKeeper URL"),
        cause="/etc/mesos/zk does not contain a URL such as zk://host:2181/mesos",
        hint="apply chapter 2 or 3, which writes the file",
        source="Mesos 1.11.0, src/master/main.cpp, src/slave/main.cpp",
    ),
    KnownFailure(
        "address not on the host",
        re.compile(r"Failed to bind.*Cannot assign requested address|Failed to obtain the IP address for"),
        cause="the daemon's ip is not an address of its host, or the name of the host does not resolve",
        hint="set the host's address in the parameters to one that `ip addr` shows there, and apply again",
        source="libprocess 1.11.0, src/process.cpp",
    ),
    KnownFailure(
        "directory cannot be created",
        re.compile(r"Failed to create (?:agent )?work directory|initialize logging: Failed to create directory"),
        cause="the daemon cannot create its work_dir or log_dir",
        hint="check that the file system of the path is mounted and writable for the user of the unit",
        source="Mesos 1.11.0, src/master/main.cpp, src/slave/slave.cpp, src/logging/logging.cpp",
    ),
    KnownFailure(
        "log replica locked",
        re.compile(r"Failed to recover the log: .*LOCK"),
        cause="another process, usually a second master, has the replicated log of this work_dir open",
        hint=f"stop the master that was started by hand, which verify names: {KEEP_QUORUM}; do not remove LOCK or "
        "the log",
        source="Mesos 1.11.0, src/log/replica.cpp; LevelDB",
    ),
    KnownFailure(
        "log replica damaged",
        re.compile(r"Failed to recover the log: (?:Corruption|Bad record|Failed to deserialize)"),
        cause="the replica of the registry's log on this host is damaged",
        hint="only while a quorum of the other masters runs: move replicated_log out of the work_dir on this host",
        source="Mesos 1.11.0, src/log/replica.cpp, src/log/leveldb.cpp",
    ),
    KnownFailure(
        "too many slaves missing",
        re.compile(r"Post-recovery (?:slave|agent) removal limit exceeded"),
        cause="more slaves stayed away after an election than recovery_slave_removal_limit allows",
        hint="start the slaves, or repair the network to them; raise the limit only if they are gone for good",
        source="Mesos 1.11.0, src/master/master.cpp",
    ),
    KnownFailure(
        "authentication refused",
        re.compile(r"Master (?:\S+ )?refused authentication"),
        cause="the master does not accept the credential of the slave or framework",
        hint="compare its principal and secret with the file that the master's flag credentials names",
        source="Mesos 1.11.0, src/slave/slave.cpp, src/sched/sched.cpp",
    ),
    KnownFailure(
        "invalid resources",
        re.compile(r"Failed to determine (?:slave|agent) resources"),
        cause="the slave cannot parse its flag resources",
        hint="apply chapter 3, which writes the flag from the parameters",
        source="Mesos 1.11.0, src/slave/slave.cpp",
    ),
    KnownFailure(
        "change not permitted",
        re.compile(r"Configuration change not permitted under"),
        cause="the reconfiguration_policy of the slave does not allow its new resources or attributes",
        hint="restore the earlier values, or run chapter 3, which asks before it resets the slave",
        source="Mesos 1.11.0, src/slave/compatibility.cpp",
    ),
    KnownFailure(
        "Docker does not answer",
        re.compile(r"(?:Timed out getting|Failed to get) docker version|Failed to perform recovery: .*docker.* ps "),
        cause="the slave has the containerizer docker, but Docker is missing, stopped or hangs",
        hint="start Docker (chapter 5); keep meta/slaves/latest and the containers, although the log suggests removal",
        source="Mesos 1.11.0, src/docker/docker.cpp, src/slave/slave.cpp",
    ),
    KnownFailure(
        "Docker too old",
        re.compile(r"Insufficient version '.*' of Docker"),
        cause="the installed Docker is older than this version of Mesos requires",
        hint="raise docker.version to the version that the line names, and apply chapter 5",
        source="Mesos 1.11.0, src/docker/docker.cpp",
    ),
    KnownFailure(
        "too many open files",
        re.compile(r"Too many open files"),
        cause="the daemon has reached its limit of open files",
        hint="raise ULIMIT in /etc/default/mesos, add ULIMIT to allowed_flags, and restart the daemon: a slave after "
        f"a drain, a master on {KEEP_QUORUM}",
        source="mesos-init-wrapper; errno(3)",
    ),
    KnownFailure(
        "no systemd",
        re.compile(r"Failed to locate systemd runtime directory"),
        cause="systemd is not process 1 on the host of the slave",
        hint="create an empty file ?no-systemd_enable_support beside the slave's flags, and add it to allowed_flags",
        source=f"{_RECORDED}: slave-systemd-support-exit1.log",
    ),
    KnownFailure(
        "Docker's version not understood",
        re.compile(r"Failed to parse docker version"),
        cause="`docker --version` prints a version with a suffix, as on Debian (20.10.24+dfsg1)",
        hint="install the docker-engine package, which prints a plain version",
        source="seen with Mesos 0.28.0 and Debian's docker.io",
        key=FailureKey.DOCKER_VERSION,
    ),
)
"""The known failures of masters and slaves. The diagnoses of Docker and Marathon select some of them by key."""


ELECTION: Milestones = {
    "contends": re.compile(r"\] (Joining the ZK group)"),
    "is a candidate": re.compile(r"New candidate (\(id='\d+'\)) has entered the contest"),
    "knows the leader": re.compile(r"A new leading master \(UPID=(\S+)\) is detected"),
    "names the leader": re.compile(r"The newly elected leader is (\S+)"),
    "is elected": re.compile(r"(Elected as the leading master)"),
    "has the registry": re.compile(r"(Recovered \d+ (?:slaves|agents) from the [Rr]egistry)"),
}
"""Messages in the log of a master after its start (document 2.2.7). The last two appear only on the leader."""

REGISTRATION: Milestones = {
    "recovered": re.compile(r"\] (Finished recovery)"),
    "knows the leader": re.compile(r"New master detected at (\S+)"),
    "is registered": re.compile(r"(?:Registered|Re-registered) with master (\S+?)(?:;|$)"),
}
"""Messages in the log of a slave after its start (document 3.2)."""


def slave_warnings(flags: Mapping[str, str], *, ports: PortRanges, open_ports: PortRanges) -> Iterator[str]:
    """Yield a warning with a hint for each setting of a slave that will cause a failure.

    `flags`: the flags of the slave, by name. `ports`: the ports that it offers. `open_ports`: the ports that the
    firewall of the site accepts. Sources: `KNOWN`, and the document's 3.3.
    """
    timeout = flags.get("executor_registration_timeout", "1mins")
    if not runs_docker(flags.get("containerizers")):
        yield "it runs no Docker tasks (--containerizers): set mesos.slave.containerizers to docker,mesos"
    elif duration(timeout) < timedelta(minutes=5):
        yield (
            f"a Docker task must start within {timeout}, including the pull of its image: set "
            "mesos.slave.executor_registration_timeout to 5mins"
        )
    work_dir = flags.get("work_dir", DEFAULT_WORK_DIR)
    if work_dir == "/tmp" or work_dir.startswith("/tmp/"):
        yield (
            f"its work_dir is {work_dir}, which systemd-tmpfiles clears after 10 days: set mesos.slave.work_dir "
            "to /var/lib/mesos (it then registers again)"
        )
    if not ports:
        yield "it offers no ports: set mesos.slave.ports"
    if closed := ports - open_ports:
        yield (
            f"it offers ports that the firewall blocks, {closed}: offer only ports within {open_ports} in "
            "mesos.slave.ports"
        )


_UNITS: Mapping[str, timedelta] = {
    "ns": timedelta(0),  # too short to matter here, but Mesos writes a duration of zero as 0ns
    "us": timedelta(microseconds=1),
    "ms": timedelta(milliseconds=1),
    "secs": timedelta(seconds=1),
    "mins": timedelta(minutes=1),
    "hrs": timedelta(hours=1),
    "days": timedelta(days=1),
    "weeks": timedelta(weeks=1),
}


def duration(text: str) -> timedelta:
    """Parse a duration as in the flags of Mesos, such as `5mins` or `1.5hrs`. Raises ValueError for anything else."""
    match = re.fullmatch(r"(\d+(?:\.\d+)?)([a-z]+)", text.strip())
    if match is None or match[2] not in _UNITS:
        raise ValueError(f"{text!r} is not a duration such as 5mins ({', '.join(_UNITS)})")
    return float(match[1]) * _UNITS[match[2]]


released_function(__name__)
