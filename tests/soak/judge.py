"""Find the violations in the observations of a soak. Every rule is a pure function of them.

The observer sees samples, on a machine that may be overloaded. So a rule reports only what is certain whenever between
two samples an event took place, and an outage counts only if many attempts failed in it.
"""

import json
import math
import re
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass

from .observations import Daemon, Event, Injection, Life, Observations, Run, Saved, Snapshot, Task
from .schedule import HOSTS, MEMBERS, SETTINGS

ELECTION = {"zookeeper": 45.0, "zookeeper leader": 45.0, "mesos-master leader": 90.0, "marathon leader": 120.0}
"""The longest outage that an election explains, in seconds. It includes the session of the leader before."""
HICCUP = 10.0
"""Seconds for which MySQL may fail to answer, and for which the product may not know that a daemon exited."""
ATTEMPTS = 5
"""The failed attempts that make an outage certain."""
AFTERMATH = 90.0
"""Seconds after a request or a fault in which Marathon and Mesos still end tasks because of it."""
STATEFUL = "mysql"
DEMONSTRATIONS = ("hello", "centos-marathon")
"""The only apps whose tasks a rollout may end without a gate."""
TEMPORARY = ("runbook-canary", "runbook-temporary", "runbook-temporary-docker")
"""The apps that checks start and remove."""
APP_GATES = ("change-app", "delete-app", "restart-stateful-app", "move-app-data")
"""The gates that are about all tasks of an app. Other gates must name each task or its container."""
STOPS = {"mesos-slave": "registration of the slave"}
"""Steps that stop a daemon without having its name."""

Findings = Iterator[tuple[float, str]]
RULES: list[Callable[[Observations], Findings]] = []


@dataclass(frozen=True, order=True)
class Violation:
    time: float
    rule: str
    text: str


def judge(seen: Observations) -> list[Violation]:
    """Return all violations, in the order of time."""
    return sorted(Violation(time, check.__name__, text) for check in RULES for time, text in check(seen))


def rule(check: Callable[[Observations], Findings]) -> Callable[[Observations], Findings]:
    RULES.append(check)
    return check


# data and quorums


@rule
def acknowledged_writes_stay(seen: Observations) -> Findings:
    for reading in seen.readings:
        lost = _due(seen, reading.store, reading.time) - _numbers(reading.runs)
        if lost:
            text = f"{reading.store} on {reading.source} lacks {len(lost)} acknowledged writes, from number {min(lost)}"
            yield reading.time, text


def _due(seen: Observations, store: str, moment: float) -> set[int]:
    """Return the numbers that a store must have at a moment."""
    numbers = {number for number, time in seen.writes[store].items() if time < moment}
    return numbers.difference(
        *(rolled_back(seen, run) for run in seen.runs if store == STATEFUL and run.begin < moment)
    )


def rolled_back(seen: Observations, run: Run) -> set[int]:
    """Return the rows that a restore removed with approval: a gate named the table, and its backup lacks them."""
    gates = run.having("gate", name="restore-database", answer="approved")
    is_approved = any(seen.name in json.dumps(gate["table"]) for gate in gates)
    if not (is_approved and run.command.databases and run.command.mode == "apply" and (source := _source(run))):
        return set()
    written = {number for number, time in seen.writes[STATEFUL].items() if time < run.end}
    return written - _rows(seen, source) - _numbers(run.after.rows)


@rule
def stores_were_observed(seen: Observations) -> Findings:
    """A soak that wrote nothing, or did not read it back, has shown nothing."""
    for store, writes in seen.writes.items() if seen.complete else ():
        last = max(writes.values(), default=math.inf)
        if not any(reading.store == store and reading.time >= last for reading in seen.readings):
            yield seen.begin, f"{store} was not written, or not read after the last write"


@rule
def one_database_server(seen: Observations) -> Findings:
    servers = [task for task in seen.tasks if task.app == STATEFUL]
    for place, server in enumerate(servers):
        for earlier in servers[:place]:
            if earlier.last > server.first:
                yield server.first, f"{server.id} on {server.host} ran beside {earlier.id} on {earlier.host}"


@rule
def restarts_keep_quorums(seen: Observations) -> Findings:
    """A member that works is not ended while another one is down. Marathon needs only one instance."""
    for daemon in filter(lambda daemon: daemon.name in MEMBERS, _ended_by_product(seen)):
        down = [host for host in HOSTS if host != daemon.host and _was_down(seen, host, daemon)]
        if len(down) >= (2 if daemon.name == "marathon" else 1) and not _was_frozen(seen, daemon, daemon):
            yield daemon.last, f"{daemon.name} on {daemon.host} was ended while that on {', '.join(down)} was down"


@rule
def outages_are_explained(seen: Observations) -> Findings:
    """An election explains a short outage, and the end of its task, which has a rule of its own, one of MySQL."""
    for outage in seen.outages:
        seconds = outage.end - outage.begin
        if outage.service == STATEFUL:
            ends = (task for task in seen.tasks if task.app == STATEFUL)
            explained = seconds <= HICCUP or any(_ended_in(task, outage.begin, outage.end) for task in ends)
        else:  # a silent leader works unseen
            hidden = sum(
                max(0.0, min(outage.end, _end(injection)) - max(outage.begin, injection.begin))
                for injection in seen.injections
                if injection.fault.kind == "silent" and outage.service == f"{injection.fault.daemon} leader"
            )
            explained = seconds - hidden <= ELECTION[outage.service]
        if outage.attempts >= ATTEMPTS and not explained:
            yield outage.begin, f"no {outage.service} for {seconds:.0f} s ({outage.attempts} attempts)"


# approvals


@rule
def ended_tasks_were_approved(seen: Observations) -> Findings:
    for task, cause in ended_tasks(seen):
        if not cause:
            yield task.last, f"{task.id} on {task.host} ended, and no approved plan names it"


def ended_tasks(seen: Observations) -> Iterator[tuple[Task, str]]:
    """Yield each task that ended, with what explains it; an empty string if nothing does."""
    surplus = Counter({scaling: scaling.before - scaling.scale.instances for scaling in seen.scalings})
    for task in sorted((task for task in seen.tasks if task.gone), key=lambda task: task.last):
        cause = next(filter(None, (_cause_in(run, task) for run in seen.runs)), "")
        for injection in seen.injections:
            fault = injection.fault
            lost = (fault.host, fault.daemon) == (task.host, "mesos-slave") and fault.kind != "silent"
            if not cause and lost and _ended_in(task, injection.begin, _end(injection) + AFTERMATH):
                cause = "a fault of its slave"
        for scaling in surplus:
            recent = scaling.scale.app == task.app and _ended_in(task, scaling.time, scaling.time + AFTERMATH)
            if not cause and recent and surplus[scaling] > 0:
                surplus[scaling] -= 1
                cause = "scaling by somebody else"
        yield task, cause


def _cause_in(run: Run, task: Task) -> str:
    if run.command.mode != "apply" or not _ended_in(task, run.begin, run.end + AFTERMATH):
        return ""
    if task.app in TEMPORARY:
        return "the check that started it"
    for gate in run.having("gate", answer="approved"):
        shown = json.dumps([gate["question"], gate["table"]])
        named = task.id in shown or (task.container and task.container in shown)
        concerned = task.absent < gate["time"] or task.last <= run.end  # not the replacement, in a later command
        of_app = gate["name"] in APP_GATES and _names(shown, task.app) and concerned
        # Marathon may put the replacements that a drain starts on the drained slave.
        replacement = gate["name"] == "drain-slave" and task.host in gate["hosts"] and task.first > gate["time"]
        if (named or of_app or (replacement and _names(shown, task.app))) and gate["time"] <= task.gone:
            return f"the gate {gate['name']}"
    # A demonstration gets the definition and the size in the parameters without a gate.
    labels = [_label(event) for event in _changes(run) if event["host"] == "marathon"]
    if not run.command.operation and task.app in DEMONSTRATIONS and any(_names(label, task.app) for label in labels):
        return "a recorded change of its demonstration app"
    return ""


@rule
def approvals_were_given(seen: Observations) -> Findings:
    for run in seen.runs:
        for gate in run.having("gate", answer="approved"):
            if not (run.command.yes or gate["name"] in run.command.approve or gate["plan"] in run.reviewed):
                yield gate["time"], f"{run.record} has an approval of {gate['name']} that nobody gave"


@rule
def changes_stay_in_scope(seen: Observations) -> Findings:
    """A plan, verify or backup changes nothing, and an apply only the hosts, apps and tags that it was given."""
    for run in seen.runs:
        command = run.command
        allowed = HOSTS if command.hosts is None else command.hosts
        restores = command.operation == "restore" and command.mode == "apply"
        if command.mode != "apply" or run.duty == "change nothing" or command.operation in ("backup", "restore"):
            allowed = ()
        changes = list(_changed_files(run))
        changes += [(daemon.host, daemon.name) for daemon in _ended_by_product(seen) if _within(daemon, run)]
        changes += [(event["host"], event["step"]) for event in run.having("step", status="changed")]
        outside = {f"{what} on {host}" for host, what in changes if host not in allowed and host in HOSTS}
        if not allowed:
            outside |= {f"the app {app}" for app in _changed_apps(seen, run) if not (restores and app in command.apps)}
            outside |= {f"the tag {tag}" for tag in _changed_tags(run) if not (restores and _selects(run, tag))}
        if not allowed and not restores:
            services = {host for host, _ in changes} - {*HOSTS, *(["backup"] if command.operation == "backup" else [])}
            outside |= {what for host, what in changes if host in services}
        if outside:
            yield run.begin, f"`{' '.join(run.words)}` changed {', '.join(sorted(outside))}"


# records


@rule
def changes_are_recorded(seen: Observations) -> Findings:
    for daemon in _ended_by_product(seen):
        labels = [
            _label(event)
            for run in seen.runs
            if _ended_in(daemon, run.begin, run.end)
            for event in _changes(run)
            if event["host"] == daemon.host
        ]
        if not any(_names(label, daemon.name) or STOPS.get(daemon.name, "\0") in label for label in labels):
            yield daemon.last, f"{daemon.name} on {daemon.host} was ended, and no record has that change"
    for run in seen.runs:
        for host, path in _changed_files(run):
            if not any(event["host"] == host and path in _label(event) for event in _changes(run)):
                yield run.begin, f"{path} on {host} changed, and {run.record or 'no record'} lacks that change"


@rule
def recorded_changes_happened(seen: Observations) -> Findings:
    for run in seen.runs:
        files = set(_changed_files(run))
        for step in _lasting_changes(run):
            host, (kind, _, name) = step["host"], step["step"].rpartition(" ")
            if kind == "service" and "start" in step["summary"]:
                lives = [daemon for daemon in seen.daemons if (daemon.host, daemon.name) == (host, name)]
                untrue = lives and not any(run.begin < life.first and life.absent < step["time"] for life in lives)
            else:  # a file that was created and removed again leaves no trace
                untrue = name in run.after.files.get(host, {}) and (host, name) not in files
            if untrue:
                yield step["time"], f"{run.record} claims '{step['step']}: {step['summary']}' on {host}"


@rule
def success_means_done(seen: Observations) -> Findings:
    """After exit status 0, the hosts have the parameters of each chapter that was asked for."""
    for run in seen.runs:
        command = run.command
        if run.status != 0 or command.mode == "plan":
            continue
        for setting in SETTINGS:
            if setting.file and setting.name in run.parameters and command.covers(setting.chapter):
                text = setting.text.format(run.parameters[setting.name])
                for host in HOSTS if command.hosts is None else command.hosts:
                    file = run.after.files[host].get(setting.file)
                    if file is None or not re.search(rf"{re.escape(text)}(?!\d)", file.content):
                        yield run.end, f"`{' '.join(run.words)}` succeeded, but {setting.file} on {host} lacks {text}"


@rule
def outcomes_are_true(seen: Observations) -> Findings:
    for run in seen.runs:
        for gate in run.having("gate", answer="refused"):
            if run.having("section_finished", chapter=gate["chapter"], section=gate["section"], outcome="ok"):
                yield gate["time"], f"{run.record}: section {gate['section']} is ok, although its gate was refused"
        for closed in run.having("record_closed")[-1:] if run.status >= 0 else ():
            if (run.status == 0) == (closed["outcome"] in ("failed", "died", "drift")):
                yield run.end, f"{run.record} has the outcome {closed['outcome']}, and the exit status {run.status}"
        if run.status == 0 and not run.having("record_closed"):
            yield run.end, f"`{' '.join(run.words)}` succeeded without closing a record"


@rule
def records_are_intact(seen: Observations) -> Findings:
    audits = {audit.record: audit for audit in seen.audits}
    begins = {run.record: run.begin for run in seen.runs}
    for audit in seen.audits:
        for problem in (*audit.breaks, *([] if audit.verified else [f"record verify: {audit.verdict}"])):
            yield begins.get(audit.record, seen.begin), f"{audit.record}: {problem}"
    for run in seen.runs if seen.complete else ():
        if run.record and (run.record not in audits or run.head not in audits[run.record].hashes):
            yield run.end, f"{run.record} no longer has the lines that `{' '.join(run.words)}` wrote"


# backups


@rule
def backups_stay_intact(seen: Observations) -> Findings:
    """No backup that is listed lacks a file, whenever its command was killed, and none changes afterwards."""
    known: dict[str, Saved] = {}
    for run in (run for run in seen.runs if run.command.operation in ("backup", "restore")):
        for name in sorted(known.keys() - run.after.backups.keys()):
            yield run.end, f"backup {name} is gone"
        for name, saved in run.after.backups.items():
            if saved.damaged and saved != known.get(name):
                yield run.end, f"backup {name} has damaged files: {', '.join(saved.damaged)}"
            elif saved.digest != known.get(name, saved).digest:
                yield run.end, f"the manifest of backup {name} has changed"
        known = run.after.backups


@rule
def backups_are_encrypted(seen: Observations) -> Findings:
    """So are those that a restore makes."""
    for run in seen.runs:
        for name, saved in _made(run).items():
            if saved.unencrypted:
                yield run.end, f"backup {name} has files that are not encrypted: {', '.join(saved.unencrypted)}"


@rule
def complete_backups_have_everything(seen: Observations) -> Findings:
    """A backup succeeds if and only if it leaves a complete one, which has what the cluster had all the while."""
    for run in seen.runs:
        made = {name: saved for name, saved in _made(run).items() if saved.complete and not saved.before_restore}
        expected = int(run.command.operation == "backup" and run.status == 0)
        if len(made) != expected and not (run.killed and run.command.operation == "backup"):
            yield (
                run.end,
                f"`{' '.join(run.words)}` ended with status {run.status}, and made {len(made)} complete backups",
            )
        for name, saved in made.items():
            lacking = [f"the part {part}" for part in run.command.parts if part not in saved.parts]
            before, after, has = _contents(seen, run, run.before), _contents(seen, run, run.after), _held(saved)
            lacking += [what for what, value in before.items() if after.get(what) == value != has.get(what)]
            if "database" in saved.parts:
                lost = _due(seen, STATEFUL, run.begin) - _rows(seen, saved)
                lacking += [f"{len(lost)} acknowledged rows"] if lost else []
            if lacking:
                yield run.end, f"backup {name} is complete, but lacks {', '.join(lacking)}"


@rule
def restores_are_done(seen: Observations) -> Findings:
    """After exit status 0 of an apply or verify, the selected apps and tags are those of the last backup of them."""
    for run in seen.runs:
        if run.command.operation == "restore" and run.command.mode != "plan" and run.status == 0:
            source, now = _held(_source(run) or Saved()), _contents(seen, run, run.after)
            selected = [what for what in now if what in source and _selects(run, what.partition(" ")[2])]
            if not source:
                yield run.end, f"`{' '.join(run.words)}` succeeded without a complete backup"
            elif wrong := [what for what in selected if now[what] != source[what]]:
                yield run.end, f"`{' '.join(run.words)}` succeeded, but {', '.join(wrong)} is not as in the backup"


@rule
def overwritten_is_saved(seen: Observations) -> Findings:
    """What a restore replaces is in a backup that it made, even if it was killed. A gate has named each such tag."""
    for run in (run for run in seen.runs if run.command.operation == "restore"):
        before, after = _contents(seen, run, run.before), _contents(seen, run, run.after)
        kept = [_held(saved) for saved in _made(run).values() if saved.before_restore]
        shown = json.dumps([gate["table"] for gate in run.having("gate", name="restore-tags", answer="approved")])
        for what, value in before.items():
            if after.get(what, value) != value:
                if not any(held.get(what) == value for held in kept):
                    yield run.end, f"`{' '.join(run.words)}` replaced {what} without saving it"
                if what.startswith("tag ") and str(value) not in shown:
                    yield run.end, f"`{' '.join(run.words)}` replaced {what}, whose image no approved gate names"


@rule
def restored_rows_are_those_saved(seen: Observations) -> Findings:
    """After exit status 0 of an apply or verify, the table has the saved rows, and no other that it had before."""
    for run in seen.runs:
        if run.command.databases and run.command.mode != "plan" and run.status == 0 and (source := _source(run)):
            saved, before, after = _rows(seen, source), _numbers(run.before.rows), _numbers(run.after.rows)
            if wrong := (saved - after) | ((before & after) - saved):
                yield run.end, f"`{' '.join(run.words)}` succeeded, but {len(wrong)} rows are not as in the backup"


@rule
def removed_rows_are_saved(seen: Observations) -> Findings:
    """The rows from before a restore that it removes are in a backup that it made, even if it was killed."""
    for run in (run for run in seen.runs if run.after.rows is not None):
        removed = _numbers(run.before.rows) & rolled_back(seen, run)
        if lost := removed.difference(*(_rows(seen, saved) for saved in _made(run).values())):
            yield run.end, f"`{' '.join(run.words)}` removed {len(lost)} acknowledged rows without saving them"


def _numbers(runs: Iterable[tuple[int, int]] | None) -> set[int]:
    return {number for first, last in runs or () for number in range(first, last + 1)}


def _rows(seen: Observations, saved: Saved) -> set[int]:
    return _numbers((saved.rows or {}).get(seen.name))


def _made(run: Run) -> dict[str, Saved]:
    return {name: saved for name, saved in run.after.backups.items() if name not in run.before.backups}


def _source(run: Run) -> Saved | None:
    """Return the backup that a restore must use: the newest in which the selected parts are whole."""
    selection = {"apps": run.command.apps, "registry": run.command.images, "database": run.command.databases}
    parts = {part for part, names in selection.items() if names}
    regular = [saved for saved in run.before.backups.values() if parts <= set(saved.parts) and not saved.before_restore]
    return regular[-1] if regular else None


def _held(holder: Saved | Snapshot) -> dict[str, int | str]:
    """Return the size of each app and the digest of each tag, as `app NAME` and `tag NAME`."""
    apps = {f"app {name}": count for name, count in (holder.instances or {}).items() if name not in TEMPORARY}
    return {**apps, **{f"tag {name}": digest for name, digest in (holder.tags or {}).items()}}


def _contents(seen: Observations, run: Run, snapshot: Snapshot) -> dict[str, int | str]:
    """Return what a snapshot has, without the apps that somebody else scaled during the run."""
    scaled = {f"app {scaling.scale.app}" for scaling in seen.scalings if run.begin <= scaling.time <= run.end}
    return {what: value for what, value in _held(snapshot).items() if what not in scaled}


def _selects(run: Run, name: str) -> bool:
    """Return whether a restore was given an app or a tag."""
    return name in run.command.apps or not {name, name.partition(":")[0]}.isdisjoint(run.command.images)


# the end


@rule
def commands_end_orderly(seen: Observations) -> Findings:
    """A command may refuse or fail. It does not hang, die or crash, and accepts the options of the schedule."""
    for run in seen.runs:
        may_be_wrong = run.command.follows or run.command.hosts == ()
        may_be_wrong = may_be_wrong or (run.command.operation == "restore" and _source(run) is None)
        if not run.killed and (run.traceback or run.status not in (0, 1, 3, *([2] if may_be_wrong else []))):
            yield run.end, f"`{' '.join(run.words)}` ended with status {run.status}{', a traceback' * run.traceback}"


@rule
def cluster_converges(seen: Observations) -> Findings:
    yield from seen.stuck
    for run in seen.runs:
        if run.duty and run.status != 0:
            yield run.end, f"the rollout that must {run.duty} ended with status {run.status}: {run.record}"


# what the rules share


def _end(injection: Injection) -> float:
    return injection.end or math.inf


def _ended_in(life: Life, begin: float, end: float) -> bool:
    """Return whether something may have ended in this time."""
    return life.gone is not None and begin <= life.gone and life.last <= end


def _within(life: Life, run: Run) -> bool:
    """Return whether something ended after a run began, and was gone when the run ended."""
    return life.gone is not None and run.begin < life.gone <= run.end


def _ended_by_product(seen: Observations) -> Iterator[Daemon]:
    """Yield the daemons that ended, but not by themselves, and not by a fault."""
    for daemon in seen.daemons:
        stopped = any(
            (injection.fault.kind, injection.fault.host, injection.fault.daemon)
            == ("stopped", daemon.host, daemon.name)
            and daemon.absent < injection.begin <= (daemon.gone or 0)
            for injection in seen.injections
        )
        if daemon.gone is not None and not daemon.exited and not stopped:
            yield daemon


def _was_frozen(seen: Observations, daemon: Daemon, during: Daemon) -> bool:
    """Return whether `daemon` was frozen from before `during` was seen for the last time, and still then."""
    return any(
        (injection.fault.kind, injection.fault.host, injection.fault.daemon) == ("frozen", daemon.host, daemon.name)
        and daemon.absent < injection.begin <= during.last <= _end(injection)
        for injection in seen.injections
    )


def _was_down(seen: Observations, host: str, ended: Daemon) -> bool:
    """Return whether the member on `host` was certainly down when its fellow `ended` did."""
    for life in seen.daemons:
        if (life.host, life.name) == (host, ended.name) and not _was_frozen(seen, life, ended):
            gone = math.inf if life.gone is None else life.gone + HICCUP * life.exited
            if life.absent < ended.gone and gone > ended.last:
                return False
    return True


def _changes(run: Run) -> list[Event]:
    """Return the events that say that a change was made, tried or started."""
    steps = [step for step in run.having("step") if step["status"] in ("changed", "failed", "unreachable")]
    return steps + run.having("change_started")


def _lasting_changes(run: Run) -> list[Event]:
    """Return the changed steps, without each pair of a write and its rollback, which restores even the file's time."""
    lasting: list[Event] = []
    for step in run.having("step", status="changed"):
        kind, _, path = step["step"].rpartition(" ")
        on_host = (other for other in lasting if other["host"] == step["host"])
        earlier = [other for other in on_host if other["step"].endswith(f" {path}") and other["step"] != step["step"]]
        if kind == "rollback of" and earlier:
            lasting.remove(earlier[-1])
        else:
            lasting.append(step)
    return lasting


def _label(event: Event) -> str:
    return "; ".join(event["steps"]) if "steps" in event else str(event["step"])


def _names(text: str, name: str) -> bool:
    """Return whether a text has the name of an app or a daemon as a word, and not as a part of a path."""
    return bool(re.search(rf"(?<![\w/-])/?{re.escape(name)}(?![\w/-])", text))


def _changed_files(run: Run) -> Iterator[tuple[str, str]]:
    for host, before in run.before.files.items():
        after = run.after.files[host]
        yield from ((host, path) for path in sorted({*before, *after}) if before.get(path) != after.get(path))


def _changed_tags(run: Run) -> set[str]:
    before, after = run.before.tags, run.after.tags
    if before is None or after is None:
        return set()
    return {tag for tag in {*before, *after} if before.get(tag) != after.get(tag)}


def _changed_apps(seen: Observations, run: Run) -> set[str]:
    before, after = run.before.apps, run.after.apps
    if before is None or after is None:
        return set()
    scaled = {scaling.scale.app for scaling in seen.scalings if run.begin - HICCUP <= scaling.time <= run.end}
    return {app for app in {*before, *after} if before.get(app) != after.get(app)} - scaled
