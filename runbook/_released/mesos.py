"""Adapters for `runbook.services.mesos` of the first release."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import Any, Literal

import pandas as pd

from runbook._released.known_failures import OF_MESOS, KnownFailure
from runbook._released.marathon import basic
from runbook._released.tables import table, widened
from runbook.errors import NoLeader, RunbookError
from runbook.findings import Severity
from runbook.remote.engine.probing import host_of
from runbook.remote.engine.step import Step
from runbook.secrets import mask
from runbook.services.common.http.client import Timeouts
from runbook.services.common.typed_table import SPAN, TIME
from runbook.services.mesos import tables
from runbook.services.mesos.client import MesosMaster, MesosSlave, State, _Daemon
from runbook.services.mesos.election import Election, MasterRecord, MasterView, address_of, judge_masters
from runbook.services.mesos.flags import SLAVE, slave_warnings
from runbook.services.mesos.master.guards import before_stop_of_master
from runbook.services.mesos.model import SCALARS
from runbook.services.mesos.slave.info import Incompatibility, Machine, SlaveInfo, incompatibilities
from runbook.services.mesos.slave.reset import EndLeftoverTasks
from runbook.services.mesos.steps import StopSlave, stopped
from runbook.services.mesos.workload import RunningExecutor
from runbook.site import Site
from runbook.site.ports import PortRanges
from runbook.steps import Service

# clients


class _ReleasedDaemon(_Daemon):
    def __init__(
        self,
        url: str,
        *,
        name: str | None = None,
        timeouts: Timeouts | None = None,
        auth: tuple[str, str] | None = None,
        **options: Any,
    ) -> None:
        super().__init__(url, name=name, timeouts=timeouts, **{"protection": basic(auth), **options})

    def version(self) -> dict[str, Any]:
        return dict(self.endpoint.get("/version").json())


class ReleasedMaster(_ReleasedDaemon, MesosMaster):
    @classmethod
    def of(cls, record: MasterRecord, *, timeouts: Timeouts | None = None) -> MesosMaster:  # type: ignore[override]
        return cls(f"http://{record.address}", timeouts=timeouts)

    @classmethod
    def leading(cls, election: Election, *, timeouts: Timeouts | None = None) -> MesosMaster:
        if election.leader is None:
            raise NoLeader("no master is registered in ZooKeeper", "start the masters, and check /etc/mesos/zk")
        return cls.of(election.leader, timeouts=timeouts)

    def view(self) -> ReleasedMasterView:
        view = super().view()
        answer = self.endpoint.get("/master/state", expect={200, 307, 503})
        return ReleasedMasterView.extending(view, answer.json() if answer.status == 200 else {})


class ReleasedSlave(_ReleasedDaemon, MesosSlave):
    def flags(self) -> dict[str, str]:
        return dict(self.endpoint.get("/slave(1)/flags").json()["flags"])

    def metrics(self) -> dict[str, float]:
        return dict(self.endpoint.get("/metrics/snapshot").json())

    def statistics(self) -> list[dict[str, Any]]:
        return list(self.endpoint.get("/monitor/statistics").json())


# the election


class ReleasedMasterView(MasterView):
    hostname: str
    started: datetime | None
    slaves: int

    def __init__(
        self,
        address: str,
        hostname: str,
        version: str,
        leader: str | None,
        elected: datetime | None,
        started: datetime | None,
        quorum: int | None,
        slaves: int,
        recovered: bool | None,
        uptime: timedelta | None,
    ) -> None:
        # None meant that the metrics were not read, which was no evidence against the master.
        super().__init__(address, version, leader, elected, quorum, recovered is not False, uptime)
        vars(self).update(hostname=hostname, started=started, slaves=slaves)

    @classmethod
    def of(cls, state: Mapping[str, Any], metrics: Mapping[str, float] | None = None) -> ReleasedMasterView:
        view = MasterView.of(state, metrics or {})
        return cls.extending(view, state, **({"recovered": None} if metrics is None else {}))

    @classmethod
    def extending(cls, view: MasterView, state: Mapping[str, Any], **values: Any) -> ReleasedMasterView:
        """Convert a `MasterView` to the released class. The removed fields are read from `state`."""
        names = ("address", "version", "leader", "elected", "quorum", "recovered", "uptime")
        return cls(
            **{name: getattr(view, name) for name in names} | values,
            hostname=state.get("hostname", view.address.rpartition(":")[0]),
            started=datetime.fromtimestamp(state["start_time"], UTC) if state.get("start_time") else None,
            slaves=int(state.get("activated_slaves", 0)),
        )


@dataclass(frozen=True)
class ReleasedFinding:
    severity: Literal["broken", "degraded"]
    what: str
    remedy: str


def verdict(
    views: Mapping[str, MasterView | RunbookError], election: Election, *, quorum: int, slaves: int | None = None
) -> list[ReleasedFinding]:
    """Return the findings about the masters, the worst first. `slaves`: how many should be registered."""
    findings = [
        ReleasedFinding("broken" if item.severity is Severity.PROBLEM else "degraded", item.summary, item.hint)
        for item in judge_masters(views, election, quorum=quorum)
    ]
    for name, view in views.items():
        if isinstance(view, ReleasedMasterView) and view.elected and slaves and view.slaves < slaves:
            what = f"{name} leads, and {view.slaves} of {slaves} slaves are registered and active"
            findings.append(ReleasedFinding("degraded" if view.slaves else "broken", what, "read the slaves' logs"))
    return sorted(findings, key=lambda finding: finding.severity != "broken")


def works(findings: Iterable[ReleasedFinding]) -> bool:
    return all(finding.severity != "broken" for finding in findings)


def masters_table(views: Mapping[str, MasterView | RunbookError], election: Election) -> pd.DataFrame:
    """Return a row for each master, with its answer or its error, and its part in the election."""

    def row(view: MasterView | RunbookError) -> dict[str, Any]:
        """Return the cells of one master."""
        if isinstance(view, RunbookError):
            return {"answers": False, "problem": view.message}
        record = next((item for item in election.masters if view.address in (item.address, item.name)), None)
        started = getattr(view, "started", None)
        return {
            "answers": True,
            "address": view.address,
            "version": view.version,
            "leads": view.elected is not None,
            "names": view.leader,
            "elected": view.elected and view.elected.timestamp(),
            "started": started and started.timestamp(),
            "uptime": None if view.uptime is None else view.uptime.total_seconds(),
            "znode": record and record.znode,
            "log_replica": (record or view).address in election.replicas,
        }

    columns = "master address answers version leads names elected started uptime znode log_replica problem"
    switches = dict.fromkeys(("answers", "leads", "log_replica"), "boolean")
    rows = ({"master": name, **row(view)} for name, view in views.items())
    return table(rows, columns, elected=TIME, started=TIME, uptime=SPAN, **switches)


# slaves


class ReleasedRanges(PortRanges):
    __slots__ = ()

    @classmethod
    def parse(cls, text: str | None) -> ReleasedRanges:
        return cls(PortRanges.of_mesos(text).spans)

    def __str__(self) -> str:
        return super().__str__().replace(",", ", ")

    def __or__(self, other: PortRanges) -> ReleasedRanges:
        return ReleasedRanges(super().__or__(other).spans)

    def __sub__(self, other: PortRanges) -> ReleasedRanges:
        return ReleasedRanges(super().__sub__(other).spans)

    def __and__(self, other: PortRanges) -> ReleasedRanges:
        return self - (self - other)


class ReleasedMachine(Machine):
    @staticmethod
    def probe(work_dir: str) -> str:
        """Return a script that prints the CPU count, the memory in kB, and the blocks of the disk of `work_dir`."""
        return (
            f"d={work_dir}\n"
            'while [ ! -d "$d" ]; do d=$(dirname "$d"); done\n'
            "getconf _NPROCESSORS_ONLN\n"
            "awk '/^MemTotal:/ {print $2}' /proc/meminfo\n"
            "stat -f -c '%b %S' \"$d\"\n"
        )

    @classmethod
    def parse(cls, printed: str) -> Machine:
        cpus, kilobytes, blocks, block_size = map(int, printed.split())
        return cls(cpus, kilobytes * 1024, blocks * block_size)


class ReleasedSlaveInfo(SlaveInfo):
    RECOVERY = SlaveInfo.REFUSAL

    @classmethod
    def wanted(cls, flags: Mapping[str, str], machine: Machine) -> SlaveInfo:
        return cls.desired(flags, machine)


class ReleasedIncompatibility(Incompatibility):
    def __init__(self, what: str, stored: str, wanted: str, detected: bool = False) -> None:
        super().__init__(what, stored, wanted, detected)

    wanted = property(lambda self: self.desired)


def incompatible(stored: SlaveInfo, wanted: SlaveInfo) -> list[ReleasedIncompatibility]:
    found = incompatibilities(stored, wanted)
    return [ReleasedIncompatibility(item.what, item.stored, item.desired, item.detected) for item in found]


def slave_findings(
    flags: Mapping[str, str], *, ports: PortRanges, open_ports: PortRanges | None = None
) -> Iterator[ReleasedFinding]:
    for warning in slave_warnings(flags, ports=ports, open_ports=ports if open_ports is None else open_ports):
        what, separator, hint = warning.rpartition(": ")
        yield ReleasedFinding("degraded", what if separator else warning, hint)


def foreign_listeners(listening: str, ports: PortRanges, used: PortRanges) -> ReleasedRanges:
    """Return the ports that Mesos offers as free although the output of `ss -ltn` has a listener on them."""
    numbers = map(int, re.findall(r"^LISTEN\s+\S+\s+\S+\s+\S*:(\d+)", listening, re.MULTILINE))
    return (ReleasedRanges((number, number) for number in numbers) & ports) - used


# the state of the cluster


def tasks_table(state: State, *, slave_id: str | None = None) -> pd.DataFrame:
    """Return today's table of tasks with the first release's further columns; with `slave_id`, only that slave's."""
    hosts = {slave["id"]: slave["hostname"] for slave in state["slaves"]}
    orphans = {task["id"] for task in state.get("orphan_tasks", ())}

    def row(task: Mapping[str, Any]) -> dict[str, Any]:
        """Return the further cells of one task."""
        reports = task.get("statuses") or [{}]
        running = (report.get("timestamp") for report in reports if report.get("state") == "TASK_RUNNING")
        return {
            "cpus": 0.0,
            "mem": 0.0,
            "disk": 0.0,
            "ports": "[]",
            **task.get("resources", {}),
            "name": task.get("name"),
            "host": hosts.get(task["slave_id"]),
            "orphan": task["id"] in orphans,
            "healthy": reports[-1].get("healthy"),
            "image": (task.get("container") or {}).get("docker", {}).get("image"),
            "running_since": next(running, None),
            "updated": reports[-1].get("timestamp"),
        }

    frameworks = (*state["frameworks"], *state.get("completed_frameworks", ()))
    lists = [item.get(kind, ()) for item in frameworks for kind in ("tasks", "unreachable_tasks", "completed_tasks")]
    rows = (row(task) for tasks in (*lists, state.get("orphan_tasks", ())) for task in tasks)
    types = dict.fromkeys(SCALARS, "float64") | dict.fromkeys(("orphan", "healthy"), "boolean")
    columns = "name host orphan healthy cpus mem disk ports image running_since updated"
    tasks = widened(tables.tasks_table(state), rows, columns, running_since=TIME, updated=TIME, **types)
    return tasks if slave_id is None else tasks[tasks["slave_id"] == slave_id].reset_index(drop=True)


def slaves_table(state: State) -> pd.DataFrame:
    """Return today's table of slaves with the columns `address` and `ports_used` added."""
    slaves = tables.slaves_table(state)
    by_id = {slave["id"]: slave for slave in state["slaves"]}
    rows = (
        {"address": address_of(slave["pid"]), "ports_used": slave.get("used_resources", {}).get("ports", "[]")}
        for slave in (by_id[key] for key in slaves["id"])
    )
    return widened(slaves, rows, "address ports_used")


def frameworks_table(state: State) -> pd.DataFrame:
    """Return today's table of frameworks with the first release's further columns."""
    frameworks = tables.frameworks_table(state)
    by_id = {item["id"]: item for item in (*state.get("completed_frameworks", ()), *state["frameworks"])}
    rows = (
        item
        | {"role": item.get("role") or ", ".join(item.get("roles", ())) or None, "webui": item.get("webui_url") or None}
        | {f"{name}_used": item.get("used_resources", {}).get(name, 0.0) for name in ("cpus", "mem")}
        | {"unregistered": item.get("unregistered_time")}
        for item in (by_id.get(key, {}) for key in frameworks["id"])
    )
    numbers = dict.fromkeys(("failover_timeout", "cpus_used", "mem_used"), "float64")
    columns = "role user checkpoint failover_timeout unregistered cpus_used mem_used webui"
    return widened(frameworks, rows, columns, checkpoint="boolean", unregistered=TIME, **numbers)


def metrics_table(metrics: Mapping[str, float], *, everything: bool = False) -> pd.DataFrame:
    key = tables.metrics_table(metrics)
    if not everything:
        return key
    rows = ({"metric": name, "value": metrics[name]} for name in sorted(metrics.keys() - set(key["metric"])))
    return pd.concat([key, table(rows, "metric value meaning", value="float64")], ignore_index=True)


def cluster_findings(state: State) -> Iterator[ReleasedFinding]:
    """Yield a finding for each inactive slave, and one for the tasks that run without their framework."""
    for slave in state["slaves"]:
        if not slave["active"]:
            what = f"the slave {slave['hostname']} ({slave['id']}) does not answer"
            yield ReleasedFinding("degraded", what, "start it within 75 s of its end, or its tasks are lost")
    orphans = tasks_table(state).query("orphan and live")["id"]
    if len(orphans):
        what = f"{len(orphans)} tasks run without their framework: {', '.join(orphans[:5])}"
        yield ReleasedFinding("degraded", what, "wait until the framework registers again, or tear it down")


def fit_table(
    state: State,
    *,
    cpus: float = 0.0,
    mem: float = 0.0,
    disk: float = 0.0,
    ports: int = 0,
    host_ports: Collection[int] = (),
) -> pd.DataFrame:
    """Return for each slave whether one task fits, and what it lacks."""

    def lacks(slave: Mapping[Any, Any]) -> Iterator[str]:
        """Yield each reason why the task does not fit on a slave."""
        free, offered = PortRanges.of_mesos(slave["ports_free"]), PortRanges.of_mesos(slave["ports"])
        if not slave["active"]:
            yield "it is not active"
        for name, amount in (("cpus", cpus), ("mem", mem), ("disk", disk)):
            if amount > slave[f"{name}_free"]:
                yield f"{name}: {amount:g} wanted, {slave[f'{name}_free']:g} of {slave[name]:g} free"
        for port in (port for port in host_ports if port not in free):
            yield f"port {port}: {'in use' if port in offered else f'not among its ports {offered}'}"
        if ports > len(free):
            yield f"ports: {ports} wanted, {len(free)} free"

    slaves = ((slave, "; ".join(lacks(slave))) for slave in tables.slaves_table(state).to_dict("records"))
    rows = ({"host": slave["host"], "slave_id": slave["id"], "fits": not text, "lacks": text} for slave, text in slaves)
    return table(rows, "host slave_id fits lacks", fits="boolean")


# logs


@dataclass(frozen=True)
class ReleasedDiagnosis:
    failure: KnownFailure
    count: int
    first: str
    last: str


KNOWN = OF_MESOS


def diagnose(lines: Iterable[str], failures: Iterable[KnownFailure] = KNOWN) -> list[ReleasedDiagnosis]:
    """Return the known failures that enough log lines match, each with its count and its first and last line."""
    failures = tuple(failures)
    matches: dict[KnownFailure, list[str]] = {}
    for line in lines:
        for failure in (failure for failure in failures if failure.pattern.search(line)):
            matches.setdefault(failure, []).append(line.strip())
    return [
        ReleasedDiagnosis(failure, len(matching), matching[0], mask(matching[-1]))
        for failure, matching in matches.items()
        if len(matching) >= failure.at_least
    ]


def diagnoses_table(diagnoses: Iterable[ReleasedDiagnosis]) -> pd.DataFrame:
    rows = (
        {"failure": item.failure.name, "lines": item.count, "last_line": item.last}
        | {"cause": item.failure.cause, "remedy": item.failure.hint}
        for item in diagnoses
    )
    return table(rows, "failure lines cause remedy last_line", lines="Int64")


def milestones_table(lines: Iterable[str], milestones: Mapping[str, re.Pattern[str]]) -> pd.DataFrame:
    rows: dict[str, dict[str, Any]] = {name: {"milestone": name, "reached": False} for name in milestones}
    for line in lines:
        for name, pattern in milestones.items():
            if match := pattern.search(line.rstrip()):
                rows[name] |= {"reached": True, "detail": match[1], "line": line.strip()}
    return table(rows.values(), "milestone reached detail line", reached="boolean")


def off(program: str, consequence: str, site: Site | None = None) -> tuple[Step, ...]:
    if program == SLAVE:
        return stopped(StopSlave, program, consequence)
    return stopped(Service, program, consequence, partial(before_stop_of_master, site))


def leftovers(self: EndLeftoverTasks, state: str) -> Iterable[RunningExecutor]:
    return self.leftovers_on(host_of(state))
