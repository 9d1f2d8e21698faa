"""What can happen in a scenario: an edit of the parameters, an incident in the cluster, a command of the operator."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass

from .model import MASTER, SLAVE, Cluster, Refused
from .parameters import Parameters, sparse_repr


@dataclass(frozen=True, repr=False)
class Setup:
    """The beginning of a scenario.

    `subject`: the chapters that it rolls out (`123`), or `drain`, or `members`. `bare`: nothing is rolled out yet.
    `web`: the instances of a stateless app. `files`: whether an app runs that writes to its host but is not tied to it.
    """

    subject: str
    parameters: Parameters
    bare: bool = False
    web: int = 0
    files: bool = False
    packs: bool = False

    __repr__ = sparse_repr


@dataclass(frozen=True)
class Edit:
    """The operator changes a field of `Parameters`."""

    name: str
    value: object


@dataclass(frozen=True, repr=False)
class Incident:
    """Something that the operator did not do.

    | kind | effect |
    | --- | --- |
    | `kill` | the daemon on the host ends |
    | `timeout`, `cut` | it works, but does not answer the operator's machine |
    | `spoil` | after its next start it runs, but does not take part |
    | `firewall` | nothing on the host answers the operator's machine |
    | `slow` | the daemons and tasks of the host take `number` seconds to become ready |
    | `lose` | the host is switched off for good |
    | `failover` | the leading master restarts |
    | `scale` | somebody scales /web to `number` |
    | `batch` | another framework starts a task on the host |
    | `replace` | the oldest task on the host ends |
    | `copy` | the host gets older data of MySQL |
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
            case "timeout" | "cut":
                host.silent[self.daemon] = self.kind
            case "spoil":
                host.spoiled.add(self.daemon)
            case "firewall":
                host.firewalled = True
            case "slow":
                host.delay = float(self.number)
            case "lose":
                host.lost = True
                for daemon in list(host.processes):
                    cluster.stop(host, daemon)
            case "failover" if cluster.master_leader and len(cluster.voting()) == len(cluster.running(MASTER)):
                host = cluster.hosts[cluster.elected[1]]
                if host.files == host.processes[MASTER].files:  # it does not make a change that is pending
                    cluster.stop(host, MASTER)
                    with suppress(Refused):
                        cluster.start(host, MASTER)
            case "scale" if "/web" in cluster.apps:
                cluster.deploy({"id": "/web", "instances": self.number}).wanted = self.number
            case "batch" if host in cluster.with_room():
                cluster.launch(host)
            case "replace" if SLAVE in host.processes and (tasks := cluster.tasks_on(host.name)):
                tasks[0].killed = True
            case "copy":
                host.data |= {"/srv/mysql", "/srv/other"}
            case "repair":
                for host in cluster.hosts.values():
                    host.silent, host.spoiled, host.firewalled, host.delay = {}, set(), False, 3.0
                    for process in host.processes.values():
                        process.stuck = False
        cluster.settle()


@dataclass(frozen=True, repr=False)
class Command:
    """A run of `runbook rollout`, or of the `operation`.

    `again`: `resume` or `retry` continue from the record of the last apply. `first`, `last`, `hosts` and `max_errors`
    are the options. `slaves` and `lost` are parameters of operations; a drain that `reboots` has a command.

    `approval`: `--yes`; `--approve GATE`; `--plan`, for the last plan; the answers of a person at one gate after the
    other, such as `yn`, after which all are `y`; empty if no one answers.

    The process dies at its journal entry number `crash`, or after its change number `crash_after`. `meanwhile` happens
    while a person reads gate number `when`; if no person answers, after that many scripts have changed a host.
    """

    operation: str = ""
    mode: str = "apply"
    again: str = ""
    first: str = ""
    last: str = ""
    hosts: str = ""
    max_errors: str = ""
    slaves: str = ""
    reboots: bool = False
    lost: str = ""
    approval: str = "--yes"
    crash: int = 0
    crash_after: int = 0
    meanwhile: Incident | None = None
    when: int = 1

    __repr__ = sparse_repr

    @property
    def asks(self) -> bool:
        """Whether a person answers at the gates."""
        return self.approval[:1] in ("y", "n")


Move = Edit | Incident | Command
