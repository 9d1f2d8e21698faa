"""What can happen in a scenario: an edit of the parameters, an incident in the cluster, a command of the operator."""

import re
from contextlib import suppress
from dataclasses import dataclass

from .model import IP, IP_COMMAND, MASTER, SLAVE, ZOO_CFG, ZOOKEEPER, Cluster, Refused
from .parameters import Parameters, sparse_repr
from .settings import SETTINGS

FORWARDING = "forwarding"
"""The key in `Host.silent` for the tunnels of the host's SSH server."""
_APPS = ("/web", "/files")
_TUNED = {
    ZOOKEEPER: (ZOO_CFG, r"syncLimit=\d+", "syncLimit=9"),
    MASTER: ("/etc/mesos-master/cluster", r".+", "tuned"),
    SLAVE: ("/etc/mesos-slave/executor_registration_timeout", r".+", "9mins"),
}


def _of_master(files: dict[str, str]) -> dict[str, str]:
    """Return the files of a host without those of its slave and its member of ZooKeeper."""
    return {path: text for path, text in files.items() if "slave" not in path and "zookeeper" not in path}


def _strand(cluster: Cluster, daemon: str) -> None:
    """After a restart, this makes the product roll back a daemon that votes, while a second one is down."""
    running = cluster.running(daemon)
    if not running:
        return
    newest = max(running, key=lambda name: running[name].started)
    cluster.hosts[newest].silent[daemon] = "timeout"
    for name, process in running.items():
        leads = name == cluster.zookeeper_leader if daemon == ZOOKEEPER else process.pid == cluster.master_leader
        if name != newest and not leads:
            cluster.stop(cluster.hosts[name], daemon)
            return


@dataclass(frozen=True, repr=False)
class Setup:
    """The beginning of a scenario.

    `subject`: the chapters that it rolls out (`123`), or `drain`, `members` or `backup`. `bare`: nothing is rolled out
    yet. `web`: the instances of a stateless app. `files`: whether an app runs that writes to its host but is not tied
    to it. `bad_values`: the operator sets values with which a daemon does not work. `outages`: see `outages.py`.
    `is_history`: see `histories.py`. `trap`: see `traps.py`. `full_disk`: see `full_disk.py`.
    `life`: the seconds after which the tasks of the stateless app fail, as each has done once already.
    """

    subject: str
    parameters: Parameters
    bare: bool = False
    web: int = 0
    files: bool = False
    packs: bool = False
    bad_values: bool = False
    outages: bool = False
    is_history: bool = False
    trap: str = ""
    full_disk: bool = False
    life: int = 0

    __repr__ = sparse_repr


@dataclass(frozen=True)
class Edit:
    """The operator changes a field of `Parameters`."""

    name: str
    value: object


@dataclass(frozen=True)
class HandEdit:
    """An administrator gives one of the `SETTINGS` on a host the value with this `number`, and restarts nothing."""

    host: str
    setting: str
    number: int

    def happen(self, cluster: Cluster) -> None:
        host, setting = cluster.hosts[self.host], SETTINGS[self.setting]
        cluster.write(host, setting.path, setting.edit(host.files, self.number))


@dataclass(frozen=True, repr=False)
class Incident:
    """Something that the operator did not do.

    | kind | effect |
    | --- | --- |
    | `kill` | the daemon on the host ends |
    | `revive` | an administrator starts it, if its files are valid |
    | `restart`, `reboot` | an administrator restarts it, or the host; a daemon with invalid files stays down |
    | `timeout`, `cut` | it works, but does not answer the operator's machine |
    | `strand` | the daemon of this kind that started last times out, and another one that does not lead ends |
    | `spoil` | after its next start it runs, but does not take part |
    | `firewall` | nothing on the host answers the operator's machine |
    | `close` | the host rejects new connections to ZooKeeper's peer port `number` |
    | `untag` | the image of /web leaves the registry |
    | `forbid`, `sever` | the SSH server of the host, or of every host, forbids or loses tunnels; scripts still run |
    | `slow` | the daemons and tasks of the host take `number` seconds to become ready |
    | `lose` | the host is switched off for good |
    | `failover` | the leading master restarts |
    | `scale` | somebody scales /web to `number` |
    | `batch` | another framework starts a task on the host |
    | `replace` | the oldest task on the host ends |
    | `cancel` | an operator force-cancels the deployments that cannot end, which rolls nothing back |
    | `copy` | the host gets older data of MySQL |
    | `redefine`, `delete` | somebody gives more memory to, or deletes, /web (`number` 0) or /files (1) |
    | `schedule`, `quota` | somebody sets a window for the host, or a quota, of size `number`; 0 removes it |
    | `edit`, `erase` | somebody adds a comment to zoo.cfg on the host, or removes a flag of its master |
    | `tune` | another operator changes a setting that the runbook writes for the daemon on the host |
    | `discover` | the master on the host turns out to have `--ip_discovery_command` in place of `--ip` |
    | `stop`, `wipe`, `start` | Marathon is stopped; is stopped and loses its znodes; is started |
    | `reconnect` | everything answers the operator's machine again |
    | `repair` | the faults end, but what was killed stays down |
    """

    kind: str
    host: str = ""
    daemon: str = ""
    number: int = 0

    __repr__ = sparse_repr

    def happen(self, cluster: Cluster) -> None:
        host = cluster.hosts.get(self.host)
        match self.kind:
            case "kill":
                cluster.stop(host, self.daemon)
            case "revive":
                with suppress(Refused):
                    cluster.start(host, self.daemon)
            case "restart":
                cluster.stop(host, self.daemon)
                Incident("revive", self.host, self.daemon).happen(cluster)
            case "reboot":
                cluster.tasks = {key: task for key, task in cluster.tasks.items() if task.host != host.name}
                for daemon in sorted({ZOOKEEPER, *host.enabled}):
                    Incident("restart", self.host, daemon).happen(cluster)
            case "reconnect":
                for host in cluster.hosts.values():
                    host.silent, host.firewalled = {}, False
            case "timeout" | "cut":
                host.silent[self.daemon] = self.kind
            case "strand":
                _strand(cluster, self.daemon)
            case "spoil":
                host.spoiled.add(self.daemon)
            case "firewall":
                host.firewalled = True
            case "close":
                host.closed.add(self.number)
            case "untag":
                cluster.has_image = False
            case "forbid" | "sever":
                for server in [host] if host else cluster.hosts.values():
                    server.silent[FORWARDING] = self.kind
            case "slow":
                host.delay = float(self.number)
            case "lose":
                host.lost = True
                for daemon in list(host.processes):
                    cluster.stop(host, daemon)
            case "failover" if cluster.master_leader and len(cluster.voting()) == len(cluster.running(MASTER)):
                host = cluster.hosts[cluster.elected[1]]
                if _of_master(host.files) == _of_master(host.processes[MASTER].files):  # it makes no pending change
                    cluster.stop(host, MASTER)
                    with suppress(Refused):
                        cluster.start(host, MASTER)
            case "scale" | "redefine" | "delete" if cluster.stored is not None:
                return  # Marathon is stopped
            case "redefine" if app := cluster.apps.get(_APPS[self.number]):
                cluster.deploy({"id": _APPS[self.number], "mem": app.definition["mem"] + 16})
            case "delete" if _APPS[self.number] in cluster.apps:
                cluster.delete(_APPS[self.number])
            case "schedule":
                machines = [{"hostname": host.address, "ip": host.address}]
                time = {"start": {"nanoseconds": 0}, "duration": {"nanoseconds": self.number}}
                cluster.windows = [window for window in cluster.windows if window["machine_ids"] != machines]
                cluster.windows += [{"machine_ids": machines, "unavailability": time}] if self.number else []
            case "quota":
                cluster.quotas = {"batch": float(self.number)} if self.number else {}
            case "edit":
                cluster.write(host, ZOO_CFG, f"{host.files[ZOO_CFG]}# edited\n")
            case "tune":
                path, pattern, value = _TUNED[self.daemon]
                if path in host.files:
                    cluster.write(host, path, re.sub(pattern, value, host.files[path]))
            case "erase" if "/etc/mesos-master/cluster" in host.files:
                cluster.remove(host, "/etc/mesos-master/cluster")
            case "discover" if IP in host.files:
                for files in (host.files, *(process.files for process in host.processes.values())):
                    files.pop(IP, None)
                    files[IP_COMMAND] = "/opt/detect_ip\n"
                host.modified[IP_COMMAND] = host.modified.pop(IP)
            case "stop" | "wipe":
                cluster.stored = cluster.znodes() if self.kind == "stop" else {}
            case "start":
                cluster.start_marathon()
            case "scale" if "/web" in cluster.apps:
                cluster.deploy({"id": "/web", "instances": self.number}).wanted = self.number
            case "batch" if host in cluster.with_room():
                cluster.launch(host)
            case "replace" if SLAVE in host.processes and (tasks := cluster.tasks_on(host.name)):
                tasks[0].killed = True
            case "cancel":
                for app in cluster.apps.values():
                    if not app.starts:
                        app.deployment = ""
            case "copy":
                host.data |= {"/srv/mysql", "/srv/other"}
            case "repair":
                cluster.has_image = True
                for name in cluster.apps:
                    cluster.set_life(name, 0.0)
                for host in cluster.hosts.values():
                    host.closed = set()
                    host.silent, host.spoiled, host.firewalled, host.delay = {}, set(), False, 3.0
                    for process in host.processes.values():
                        process.stuck = False
        cluster.settle()


@dataclass(frozen=True)
class DockerRestart:
    """The product has restarted Docker on a host, and waits for its workload (`failing_apps.py`)."""

    host: str


@dataclass(frozen=True, repr=False)
class Cut:
    """The connection breaks in SSH execution number `at` of a command. Its host is unreachable until the command ends.

    `ran`: how many of the pieces have run. `heard`: how many of their answers have arrived.
    `silences`: the daemons of the host stop answering the operator's machine too.
    """

    at: int
    ran: int = 0
    heard: int = 0
    silences: bool = False

    __repr__ = sparse_repr


@dataclass(frozen=True, repr=False)
class Outage:
    """Nothing answers for some `seconds` after SSH execution number `at`, counted from the first restart of a command.

    `is_heard`: the answer of that execution still arrives. `everywhere`: all hosts are out of reach, not only that one.
    """

    at: int
    seconds: int
    is_heard: bool = True
    everywhere: bool = False

    __repr__ = sparse_repr


@dataclass(frozen=True, repr=False)
class Command:
    """A run of `runbook rollout`, or of the `operation`.

    `again`: `resume` or `retry` continue from the record of the last apply. `first`, `last`, `hosts`, `max_errors`
    and `no_rollback` are the options. `slaves` and `lost` are parameters of operations; a drain that `reboots` has a
    command.

    `approval`: `--yes`; `--approve GATE`; `--plan`, for the last plan; the answers of a person at one gate after the
    other, such as `yn`, after which all are `y`; empty if no one answers.

    The process dies at its journal entry number `crash`, or after its change number `crash_after`. `meanwhile` happens
    while a person reads gate number `when`; if no person answers, after that many scripts have changed a host.
    The operator presses Ctrl-C once, before the product looks for that the `signal`th time. `cut` loses a connection.
    From journal entry number `full` on, the disk of the records is full.

    A `backup` or `restore` has all `parts` of the model, or these; a restore may name an `app`, or the hosts that are
    `configured`. It takes the last `backup`, the one with this number, or the `newest` of any kind. Before the command,
    file number `decay` of the backups is damaged. At its flush number `crash_on_disk` it dies, and `full` counts the
    flushes of the backups' disk. For `when`, a backup also counts its requests, and a restore its flushes and changes.
    """

    operation: str = ""
    mode: str = "apply"
    again: str = ""
    first: str = ""
    last: str = ""
    hosts: str = ""
    max_errors: str = ""
    no_rollback: bool = False
    slaves: str = ""
    reboots: bool = False
    lost: str = ""
    approval: str = "--yes"
    crash: int = 0
    crash_after: int = 0
    signal: int = 0
    cut: Cut | None = None
    outage: Outage | None = None
    meanwhile: Incident | None = None
    when: int = 1
    parts: str = ""
    app: str = ""
    configured: str = ""
    backup: str = ""
    decay: int = 0
    crash_on_disk: int = 0
    full: int = 0

    __repr__ = sparse_repr

    @property
    def asks(self) -> bool:
        """Whether a person answers at the gates."""
        return self.approval[:1] in ("y", "n")


Move = Edit | HandEdit | Incident | Command | DockerRestart
