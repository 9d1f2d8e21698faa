"""The judge of the soak: each rule finds its violation, and accepts what is explained."""

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from tests.soak import report
from tests.soak.judge import RULES, judge
from tests.soak.observations import (
    Audit,
    Daemon,
    Event,
    File,
    Injection,
    Observations,
    Outage,
    Reading,
    Run,
    Saved,
    Scaling,
    Snapshot,
    Task,
)
from tests.soak.schedule import HOSTS, Command, Fault, Scale

ZOO_CFG = "/etc/zookeeper/conf/zoo.cfg"
YES = Command(yes=True)
DRAIN = Command(operation="drain_slaves", hosts=("node1",), yes=True)


def snapshot(apps: dict[str, str] | None = None, **limits: int) -> Snapshot:
    """All hosts with initLimit=10, unless `limits` has another value."""
    return Snapshot({host: {ZOO_CFG: File("0", f"initLimit={limits.get(host, 10)}\n")} for host in HOSTS}, apps)


def event(kind: str, time: float = 110, **values: object) -> Event:
    return {"event": kind, "time": time, "chapter": "1", "section": "1.2", **values}


def step(host: str, label: str, summary: str = "restart", status: str = "changed") -> Event:
    return event("step", 160, host=host, step=label, status=status, summary=summary)


def gate(name: str, shown: str, answer: str = "approved", time: float = 110) -> Event:
    return event("gate", time, name=name, question="", table=[{"a": shown}], answer=answer, plan="p", hosts=["node1"])


def run(command: Command = YES, *events: Event, outcome: str = "ok", **values: Any) -> Run:
    """A command from 100 to 200."""
    defaults = {"round": 1, "words": ["rollout"], "parameters": {}, "begin": 100, "end": 200, "status": 0}
    defaults |= {"record": "r", "head": "h", "before": snapshot(), "after": snapshot()}
    return Run(command=command, events=[*events, event("record_closed", outcome=outcome)], **defaults | values)


def life(first: float, gone: float | None) -> dict[str, Any]:
    return {"absent": first - 1, "first": first, "last": gone - 1 if gone else 999, "gone": gone}


def daemon(host: str, first: float = 1, gone: float | None = None, name: str = "zookeeper", **more: Any) -> Daemon:
    return Daemon(host=host, name=name, pid=1, **life(first, gone), **more)


def task(name: str, first: float = 1, gone: float | None = 150, host: str = "node1") -> Task:
    return Task(id=name, host=host, container=f"mesos-{name[-1]}", **life(first, gone))


def restart(*others: Daemon, faults: tuple[Injection, ...] = (), name: str = "zookeeper") -> Observations:
    """A recorded restart on node1 at 150, while node3 runs."""
    daemons = [daemon("node1", 1, 150, name), daemon("node1", 152, None, name), daemon("node3", name=name), *others]
    return Observations(runs=[run(YES, step("node1", f"service {name}"))], daemons=daemons, injections=list(faults))


def fault(kind: Any, host: str = "node2", name: str = "zookeeper", end: float = 300) -> Injection:
    return Injection(Fault(kind, host, name), 50, end)


def stored(*runs: tuple[int, int]) -> Observations:
    """Writes 1 to 3 were acknowledged before the reading, and 4 after it."""
    writes = {"mysql": {1: 1.0, 2: 2.0, 3: 3.0, 4: 6.0}}
    return Observations(writes=writes, readings=[Reading("mysql", "node1", 5, list(runs))])


def ended(command: Command, *events: Event, tasks: tuple[Task, ...] = (task("hello.1"),), **more: Any) -> Observations:
    return Observations(runs=[run(command, *events)], tasks=list(tasks), **more)


def of(*runs: Run, **more: Any) -> Observations:
    return Observations(runs=list(runs), **more)


def holding(hello: int, image: str, **backups: Saved) -> Snapshot:
    """A cluster with this number of instances and this image in soak:a."""
    held = {"instances": {"hello": hello}, "tags": {"soak:a": image}, "backups": backups}
    return replace(snapshot({"hello": str(hello)}), **held)


def saved(hello: int, image: str, **values: Any) -> Saved:
    held = {"instances": {"hello": hello}, "tags": {"soak:a": image}, "rows": {"soak_0": [(1, 2)]}}
    return Saved(**{"complete": True, "parts": list(BACKUP.parts), **held, **values})


def backed_up(*made: Saved, **values: Any) -> Observations:
    """A backup of a cluster that stays as it is. Rows 1 and 2 were acknowledged before it."""
    states = {"before": holding(2, "old"), "after": holding(2, "old", **dict(zip("bc", made, strict=False)))}
    result = run(BACKUP, step("backup", "save apps"), **states | values)
    return of(result, writes={"mysql": {1: 1.0, 2: 2.0, 3: 150.0}})


def restored(after: Snapshot, command: Command | None = None, shown: str = "sha-new", **values: Any) -> Observations:
    """A restore of the backup GOOD to a cluster that has changed since."""
    events = gate("restore-tags", shown), step("marathon", "app /hello")
    return of(run(command or RESTORE, *events, before=holding(5, "sha-new", b=GOOD), after=after, **values))


def reloaded(*rows: tuple[int, int], kept: int = 3, shown: str = "table soak.soak_0", **values: Any) -> Observations:
    """A restore of rows 1 and 2 that leaves `rows`, and has saved those up to `kept`. Row 4 was written meanwhile."""
    undo = saved(2, "old", before_restore="b", rows={"soak_0": [(1, kept)]})
    before = replace(holding(2, "old", b=GOOD), rows=[(1, 3)])
    after = replace(holding(2, "old", b=GOOD, c=undo), rows=list(rows))
    command = replace(RESTORE, databases=("soak",))
    result = run(command, gate("restore-database", shown), before=before, after=after, **values)
    writes = {"mysql": {1: 1.0, 2: 2.0, 3: 3.0, 4: 150.0, 5: 250.0}}
    return of(result, writes=writes, readings=[Reading("mysql", "node1", 199, list(rows))])


BACKUP = Command(operation="backup", parts=("apps", "database", "registry"))
RESTORE = Command(operation="restore", apps=("hello",), images=("soak",), yes=True)
GOOD, UNDO = saved(2, "old"), saved(5, "sha-new", before_restore="b")
RESTORED = holding(2, "old", b=GOOD, c=UNDO)
KILLED = {"status": -9, "killed": True}
EDIT = step("node2", f"lines in {ZOO_CFG}", "edit")
ROLLBACK = step("node2", f"rollback of {ZOO_CFG}", "put back")
EDITED = snapshot(node2=11)
LIMIT = {"zookeeper.init_limit": 11}
MYSQL = (task("mysql.1"),)
TWO = (task("hello.1"), task("hello.2"))
ENSEMBLE = [daemon("node2"), daemon("node3")]

VIOLATIONS = {
    "acknowledged_writes_stay": {
        "one is missing": stored((1, 1), (3, 3)),
        "the store is empty": stored(),
        "a killed restore has lost a saved row": reloaded((1, 1), **KILLED),
        "the gate named another table": reloaded((1, 2), shown="table shop.orders"),
        "a write after a restore": replace(reloaded((1, 2)), readings=[Reading("mysql", "node1", 300, [(1, 2)])]),
    },
    "backups_are_encrypted": {"the dump is not": backed_up(saved(2, "old", unencrypted=["database/dump.sql"]))},
    "restored_rows_are_those_saved": {"a later row is left": reloaded((1, 3))},
    "removed_rows_are_saved": {"saved too late": reloaded((1, 2), kept=2, **KILLED)},
    "stores_were_observed": {
        "nothing was written": Observations(complete=True),
        "the last write was not read": replace(stored((1, 3)), complete=True),
    },
    "one_database_server": {
        "two at once": Observations(tasks=[task("mysql.1", 1, None), task("mysql.2", 50, None, "node2")])
    },
    "restarts_keep_quorums": {
        "another is stopped": restart(daemon("node2", 1, 51), faults=(fault("stopped"),)),
        "another is frozen": restart(daemon("node2"), faults=(fault("frozen"),)),
        "another exited long ago": restart(daemon("node2", 1, 100, exited=True)),
    },
    "outages_are_explained": {
        "longer than an election": Observations(outages=[Outage("zookeeper", 100, 160, 20)]),
        "a silent member explains no failed writes": Observations(
            outages=[Outage("zookeeper", 100, 160, 20)], injections=[fault("silent")]
        ),
        "no leader after the silence": Observations(
            outages=[Outage("zookeeper leader", 100, 400, 20)], injections=[fault("silent")]
        ),
        "MySQL runs and fails": Observations(outages=[Outage("mysql", 100, 130, 20)], tasks=[task("mysql.1", 1, None)]),
    },
    "ended_tasks_were_approved": {
        "no gate": ended(YES),
        "the gate names another task": ended(YES, gate("restart-docker", "hello.2")),
        "the gate names only the app": ended(YES, gate("restart-docker", "/hello")),
        "the gate names another app": ended(YES, gate("change-app", "/hello-world")),
        "refused": ended(YES, gate("kill-task", "hello.1", "refused")),
        "approved afterwards": ended(YES, gate("kill-task", "hello.1", time=170)),
        "approved long before": ended(YES, gate("kill-task", "hello.1"), tasks=(task("hello.1", 1, 900),)),
        "a stateful app without a gate": ended(YES, step("marathon", "app /mysql"), tasks=MYSQL),
        "a canary in a plan": ended(Command("plan"), tasks=(task("runbook-canary.1", 140),)),
        "the replacement ends in a later command": ended(
            YES, gate("restart-stateful-app", "/mysql"), tasks=(task("mysql.2", 150, 230),)
        ),
        "a drain scales down": ended(DRAIN, step("marathon", "tasks of /hello on node1")),
        "more than somebody scaled down": ended(YES, tasks=TWO, scalings=[Scaling(Scale("hello", 3), 4, 140)]),
        "somebody scaled up": ended(YES, scalings=[Scaling(Scale("hello", 9), 4, 140)]),
        "an own app without a gate": ended(YES, step("marathon", "app /shop"), tasks=(task("shop.1"),)),
        "a fault of another slave": ended(YES, injections=[fault("frozen", "node2", "mesos-slave")]),
    },
    "approvals_were_given": {
        "another gate": of(run(Command(approve=("kill-task",)), gate("restart-docker", ""))),
        "another plan": of(run(Command(follows="--plan"), gate("restart-docker", ""), reviewed=["q"])),
    },
    "changes_stay_in_scope": {
        "a plan edits": of(run(Command("plan"), EDIT, after=EDITED)),
        "a verify deploys": of(run(Command("verify"), before=snapshot({"a": "1"}), after=snapshot({"a": "2"}))),
        "another host": of(run(Command(hosts=("node1",)), EDIT, after=EDITED)),
        "no host": of(run(Command(hosts=()), EDIT, after=EDITED)),
        "the second rollout": of(run(Command(), step("marathon", "app /hello"), duty="change nothing")),
        "a backup scales": backed_up(GOOD, before=holding(3, "old")),
        "a backup pushes": backed_up(GOOD, before=holding(2, "other")),
        "a restore of another app": restored(RESTORED, replace(RESTORE, apps=("shop",))),
        "a restore of another tag": restored(RESTORED, replace(RESTORE, images=("soak:b",))),
        "the plan of a restore": restored(RESTORED, replace(RESTORE, mode="plan")),
    },
    "backups_stay_intact": {
        "a killed backup lacks a file": backed_up(saved(2, "old", damaged=["hosts.json"]), **KILLED),
        "an earlier one is gone": of(*backed_up(GOOD).runs, *backed_up(**KILLED).runs),
        "an earlier one is rewritten": of(*backed_up(GOOD).runs, *backed_up(saved(2, "old", digest="x")).runs),
    },
    "complete_backups_have_everything": {
        "success without a backup": backed_up(),
        "success with a partial one": backed_up(saved(2, "old", complete=False)),
        "a failure looks complete": backed_up(GOOD, status=1, outcome="failed"),
        "a killed one lacks a part": backed_up(saved(2, "old", parts=["apps"]), **KILLED),
        "another size": backed_up(saved(1, "old")),
        "no tag": backed_up(saved(2, "old", tags={})),
        "a row is missing": backed_up(saved(2, "old", rows={"soak_0": [(1, 1)]})),
    },
    "restores_are_done": {
        "the app is left": restored(holding(5, "old", b=GOOD, c=UNDO)),
        "the tag is left": restored(holding(2, "sha-new", b=GOOD, c=UNDO)),
        "no backup": of(run(RESTORE)),
    },
    "overwritten_is_saved": {
        "nothing is saved": restored(holding(2, "old", b=GOOD), **KILLED),
        "saved too late": restored(holding(2, "old", b=GOOD, c=saved(2, "old", before_restore="b"))),
        "the gate showed another image": restored(RESTORED, shown="sha-other"),
    },
    "changes_are_recorded": {
        "a restart": of(run(), daemons=[daemon("node1", 1, 150), *ENSEMBLE]),
        "a restart on another host": of(
            run(YES, event("change_started", host="node2", steps=["service zookeeper"])),
            daemons=[daemon("node1", 1, 150), *ENSEMBLE],
        ),
        "a file of the daemon is no restart": of(
            run(YES, step("node1", f"lines in {ZOO_CFG}", status="failed")),
            daemons=[daemon("node1", 1, 150), *ENSEMBLE],
        ),
        "an edit": of(run(after=EDITED)),
    },
    "recorded_changes_happened": {
        "a restart": of(run(YES, step("node2", "service zookeeper")), daemons=ENSEMBLE),
        "an edit": of(run(YES, EDIT)),
        "a rollback of nothing": of(run(YES, ROLLBACK)),
        "an edit after a rollback": of(run(YES, EDIT, ROLLBACK, EDIT)),
    },
    "success_means_done": {
        "apply": of(run(Command(bounds=("1", "1")), parameters=LIMIT)),
        "verify": of(run(Command("verify"), parameters=LIMIT)),
        "a longer number": of(run(parameters={"zookeeper.init_limit": 1})),
    },
    "outcomes_are_true": {
        "ok after a refusal": of(run(YES, gate("kill-task", "", "refused"), event("section_finished", outcome="ok"))),
        "status 0 after a failure": of(run(outcome="failed")),
        "status 1 after a success": of(run(status=1)),
        "no record": of(replace(run(), events=[], record="")),
    },
    "records_are_intact": {
        "a broken chain": Observations(audits=[Audit("r", [], ["line 2"], True)]),
        "record verify fails": Observations(audits=[Audit("r", [], [], False)]),
        "rewritten": of(run(), audits=[Audit("r", ["other"], [], True)], complete=True, writes={}),
        "removed": of(run(), complete=True, writes={}),
    },
    "commands_end_orderly": {
        "died": of(run(status=4, outcome="died")),
        "hung": of(run(status=-9)),
        "crashed": of(run(status=1, outcome="failed", traceback=True)),
        "unknown option": of(run(status=2, outcome="failed")),
    },
    "cluster_converges": {
        "stuck": Observations(stuck=[(1, "a master names no leader")]),
        "the last rollout fails": of(run(status=1, outcome="failed", duty="converge")),
    },
}

EXPLAINED = {
    "an edit that was rolled back": of(run(YES, EDIT, ROLLBACK)),
    "a backup": backed_up(GOOD),
    "a backup that was killed before its end": backed_up(**KILLED),
    "a backup that was killed after its end": backed_up(GOOD, **KILLED),
    "a partial backup": backed_up(saved(1, "old", complete=False), status=1, outcome="failed"),
    "a scaling during a backup": replace(backed_up(saved(4, "old")), scalings=[Scaling(Scale("hello", 4), 2, 140)]),
    "a restore": restored(RESTORED),
    "a restore of MySQL": reloaded((1, 2)),
    "a write just after a table was restored": reloaded((1, 2), (4, 4)),
    "a restore that was killed before it replaced the table": reloaded((1, 4), **KILLED),
    "a restore that was killed half-way": restored(holding(5, "old", b=GOOD, c=UNDO), **KILLED),
    "a restore without a backup is refused": of(run(RESTORE, status=2, outcome="failed")),
    "writes that failed or came later": stored((0, 3)),
    "a rolling restart": restart(daemon("node2")),
    "a restart beside a silent member": restart(daemon("node2"), faults=(fault("silent"),)),
    "a restart after a thaw": restart(daemon("node2"), faults=(fault("frozen", end=90),)),
    "a restart just after another exited": restart(daemon("node2", 1, 147, exited=True)),
    "one Marathon is left": restart(name="marathon"),
    "an election": Observations(outages=[Outage("zookeeper", 100, 115, 20)]),
    "a stalled observer": Observations(outages=[Outage("zookeeper", 100, 300, 2)]),
    "a silent leader": Observations(outages=[Outage("zookeeper leader", 50, 310, 90)], injections=[fault("silent")]),
    "an approved restart of MySQL": ended(
        YES,
        gate("restart-stateful-app", "/mysql"),
        tasks=(*MYSQL, task("mysql.2", 170, None)),
        outages=[Outage("mysql", 149, 180, 50)],
    ),
    "a gate names the task": ended(YES, gate("reset-slave-metadata", "1 task lost: hello.1")),
    "a gate names the container": ended(YES, gate("restart-docker", "mesos-1 (image)")),
    "a replacement on a drained slave": ended(DRAIN, gate("drain-slave", "/hello"), tasks=(task("hello.1", 120),)),
    "a rollout scales a stateless app": ended(YES, step("marathon", "instances of /hello")),
    "somebody scaled down": ended(YES, tasks=TWO, scalings=[Scaling(Scale("hello", 2), 4, 140)]),
    "the canary of a check": ended(YES, tasks=(task("runbook-canary.1", 140),)),
    "a frozen slave": ended(YES, injections=[fault("frozen", "node1", "mesos-slave")]),
    "a reviewed plan": of(run(Command(follows="--plan"), gate("restart-docker", ""), reviewed=["p"])),
    "an edit on the selected host": of(run(Command(hosts=("node2",)), EDIT, after=EDITED, parameters=LIMIT)),
    "another chapter": of(run(Command(chapters=(2, 3)), parameters=LIMIT)),
    "killed during a restart": of(
        run(YES, event("change_started", host="node1", steps=["service zookeeper"]), status=-9, killed=True),
        daemons=[daemon("node1", 1, 150), *ENSEMBLE],
    ),
    "an intact record": of(run(), audits=[Audit("r", ["h", "later"], [], True)], complete=True, writes={}),
}


@pytest.mark.parametrize(("rule", "case"), [(rule, case) for rule, cases in VIOLATIONS.items() for case in cases])
def test_violation_is_found_by_its_rule_alone(rule: str, case: str) -> None:
    assert {violation.rule for violation in judge(VIOLATIONS[rule][case])} == {rule}


def test_every_rule_has_a_violation() -> None:
    assert {rule.__name__ for rule in RULES} == VIOLATIONS.keys()


@pytest.mark.parametrize("case", EXPLAINED)
def test_explained_is_no_violation(case: str) -> None:
    assert judge(EXPLAINED[case]) == []


def test_saved_observations_are_judged_and_reported_alike(tmp_path: Path) -> None:
    seen = VIOLATIONS["restarts_keep_quorums"]["another is frozen"]
    seen.save(tmp_path / "observations.json")
    loaded = Observations.load(tmp_path / "observations.json")
    assert [report.violation(loaded, violation) for violation in judge(loaded)] == [
        "02:29 VIOLATION restarts_keep_quorums: zookeeper on node1 was ended while that on node2 was down"
    ]
    assert report.timeline(loaded)[:3] == [
        "00:50 fault: zookeeper on node2 is frozen",
        "01:40 runbook rollout",
        "02:29     zookeeper on node1 was ended",
    ]
    assert "daemons that were ended: zookeeper 1" in report.counts(loaded)
