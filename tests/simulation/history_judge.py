"""The invariants of histories. They are judged from the model and the journal, never from a host's state file.

`verified` needs no memory, and is in `histories.py`. `fallback` does not apply to an apply that is killed or has
`--no-rollback`. Each method states its further exceptions.
"""

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass

from .commands import Record, Run
from .invariants import require
from .model import MASTER, SLAVE, ZOOKEEPER, Cluster, Process
from .moves import HandEdit
from .parameters import Parameters, nodes
from .settings import SETTINGS, Setting, select_settings

_ROLLBACK = "rollback of "


@dataclass(frozen=True)
class HostState:
    """A host at one moment. `passes`: the operator's machine can see that its daemon is healthy."""

    files: dict[str, str]
    modified: dict[str, float]
    process: Process | None
    passes: bool

    def has_loaded(self, path: str) -> bool:
        """Return whether the daemon runs with a file as it is."""
        process = self.process
        return bool(process) and process.files.get(path) == self.files[path] and self.modified[path] < process.started


@dataclass
class Authorship:
    """Who has set one setting on one host.

    theirs: the value that another person has set last, unless the runbook could take it for its own.
    must_return: that value was in force when an apply replaced it.
    saved: the value in the file when another person last saved that file, whichever setting they changed.
    ours: the values that applies have written, from the last successful one on.
    """

    theirs: str | None = None
    must_return: bool = False
    saved: tuple[str | None, ...] = ()
    ours: tuple[str | None, ...] = ()


class HistoryJudge:
    """The judge of all applies about one daemon on the hosts with these `names`."""

    def __init__(self, cluster: Cluster, daemon: str, names: Sequence[str]) -> None:
        self.cluster, self.daemon, self.names = cluster, daemon, names
        self._settings = select_settings(daemon)
        self._authors: dict[tuple[str, Setting], Authorship] = defaultdict(Authorship)
        self._attempts: dict[str, list[tuple[Run, dict[str, HostState]]]] = defaultdict(list)
        self._starters: dict[int, Record] = {}  # by pid
        self._edited_under: set[tuple[int, str]] = set()  # a pid, and a path that was edited while it ran
        self._half_rolled_back: set[int] = set()  # the pids whose rollback has stopped between files and restart

    def read_hosts(self) -> dict[str, HostState]:
        """Return the present state of each host."""
        hosts = (self.cluster.hosts[name] for name in self.names)
        return {
            host.name: HostState(
                dict(host.files), dict(host.modified), host.processes.get(self.daemon), self._passes(host.name)
            )
            for host in hosts
        }

    def _passes(self, name: str) -> bool:
        cluster, host = self.cluster, self.cluster.hosts[name]
        if host.firewalled or self.daemon in host.silent:
            return False
        if self.daemon == ZOOKEEPER:
            return name in cluster.serving()
        if not cluster.master_leader:
            return False
        leader = cluster.hosts[cluster.elected[1]]
        works = cluster.listed.get(name) if self.daemon == SLAVE else name in cluster.voting()
        return bool(works) and not leader.firewalled and MASTER not in leader.silent

    def note_edit(self, edit: HandEdit) -> None:
        """Note an edit that is about to be made."""
        edited, files = SETTINGS[edit.setting], self.cluster.hosts[edit.host].files
        saved = files | {edited.path: edited.edit(files, edit.number)}
        for setting in self._settings:
            if setting.path == edited.path:
                self._authors[edit.host, setting].saved = (setting.read(saved),)
        if process := self.cluster.hosts[edit.host].processes.get(self.daemon):
            self._edited_under.add((process.pid, edited.path))
        author, value = self._authors[edit.host, edited], edited.read(saved)
        author.theirs, author.must_return = None if value in author.ours else value, False

    def judge_apply(
        self, run: Run, parameters: Parameters, before: dict[str, HostState], plan: Record | None, *, succeeded: bool
    ) -> None:
        """Judge an apply that has ended. `plan` is the one that it was given, or one that directly preceded it."""
        self._attempts[run.record.name].append((run, before))
        after = self.read_hosts()
        if plan is not None:
            self._judge_plan(run, plan, before, after)
        for name in self.names:
            if (process := after[name].process) and process is not before[name].process:
                self._starters[process.pid] = run.record
            if run.crashed or _is_held_up(run, name, before, after):
                if process and self._is_half_rolled_back(run, name, before[name], after[name]):
                    self._half_rolled_back.add(process.pid)
            elif not (succeeded or run.command.no_rollback):
                self._judge_process(run, name, before[name], after[name])
                self._judge_files(run, name, after[name])
            is_complete = succeeded and not run.command.again and name in _select_hosts(run, self.names)
            for setting in self._settings:
                self._judge_author(name, setting, parameters, before[name], after[name], is_complete=is_complete)

    def _keeps_new_file(self, run: Run, process: Process, path: str) -> bool:
        """The exception to `fallback` for drift: a file that was edited under a running process need not return.

        The file that replaced it then stays, even with a value that stops the daemon. The apply must report that.
        """
        texts = [str(run.error), *(entry["text"] for entry in run.judge.entries if entry["event"] == "note")]
        is_reported = any(f"{path}: the daemon never ran with the former file" in text for text in texts)
        return (process.pid, path) in self._edited_under and is_reported

    def _is_half_rolled_back(self, run: Run, name: str, before: HostState, after: HostState) -> bool:
        """Return whether a file on a host was rolled back after a start with it, and no further start has followed.

        That start is one of the record, or another person's between two of its attempts.
        """
        changes = self._list_changes(run, name)
        starts = [position for position, label in enumerate(changes) if "service " in label]
        if starts:
            return any(label.startswith(_ROLLBACK) for label in changes[starts[-1] + 1 :])
        return any(
            setting.read(before.files) == setting.read(after.process.files) != setting.read(after.files)
            for setting in self._settings
            if _ROLLBACK + setting.path in changes
        )

    def _list_changes(self, run: Run, name: str) -> list[str]:
        """Return the labels of the changes on a host, by all attempts of a record."""
        attempts = self._attempts[run.record.name]
        return [label for attempt, _ in attempts for host, label in attempt.judge.changes if host == name]

    def _list_beginnings(self, run: Run, name: str) -> list[HostState]:
        """Return the state of a host at the beginning of each attempt of a record."""
        return [before[name] for _, before in self._attempts[run.record.name]]

    def _judge_process(self, run: Run, name: str, before: HostState, after: HostState) -> None:
        """`fallback`: a failed apply leaves running what ran when it began, apart from other people's edits.

        Exceptions, which the manual states:

        - A daemon that has restarted successfully keeps the new settings. A hung one need not return.
        - The reset of a slave is not rolled back.
        - A daemon that runs, and did not pass its check before the restart either, is not rolled back.
        - A resumed apply may return to what ran when an earlier attempt began, if that attempt ended it. If someone
          has restarted the daemon since, it may do so only while the daemon does not pass its check.
        """
        former, process = before.process, after.process
        changes = self._list_changes(run, name)
        if former is None or former.stuck or process is former or _has_reset(changes):
            return
        if process is None and any(self._keeps_new_file(run, former, setting.path) for setting in self._settings):
            return
        require(process, "fallback", f"a failed apply leaves {self.daemon} on {name} stopped")
        is_rolled_back = _is_rolled_back(changes)
        if not is_rolled_back and not (process.stuck and before.passes):
            return
        formers = [former]
        if self._starters.get(former.pid) is run.record or not before.passes:
            formers = [state.process for state in self._list_beginnings(run, name) if state.process]
        for setting in self._settings:
            value = setting.read(process.files)
            allowed = [*(setting.read(other.files) for other in formers), *self._authors[name, setting].saved]
            text = f"{self.daemon} on {name} runs with {setting.name}={value}, not {setting.read(former.files)}"
            is_excepted = any(self._keeps_new_file(run, other, setting.path) for other in formers)
            require(value in allowed or is_excepted, "fallback", f"after a failed apply, {text}")

    def _judge_files(self, run: Run, name: str, after: HostState) -> None:
        """`fallback`: after a failed apply, the files are those that the process runs with, or other people's edits.

        Exceptions:

        - The apply has changed nothing on the host. It may have stopped before it read what earlier runs left there.
        - An earlier rollback has put the files back, and was killed or held up before it replaced the process.
        - The reset of a slave is not rolled back.
        """
        has_changed = any(host == name for host, _ in run.judge.changes)
        if after.process is None or not has_changed or _has_reset(self._list_changes(run, name)):
            return
        if after.process.pid in self._half_rolled_back:
            return
        for setting in self._settings:
            if self._keeps_new_file(run, after.process, setting.path):
                continue
            value, loaded = setting.read(after.files), setting.read(after.process.files)
            text = f"a failed apply leaves {setting.name}={value} on {name}, whose process runs with {loaded}"
            require(value in (loaded, *self._authors[name, setting].saved), "fallback", text)

    def _judge_plan(self, run: Run, plan: Record, before: dict[str, HostState], after: dict[str, HostState]) -> None:
        """`planned`: an apply changes nothing that its plan did not show, apart from rolling back its own changes.

        The plan must have each step, and its diffs each value that the apply leaves in a file.
        All applies of one reviewed plan count as one. They may also write again what a planned rollback has undone.
        If someone else has made a planned restart, the rollback of the apply's own file includes that restart.
        """
        steps = [entry for entry in plan.entries if entry["event"] == "step" and entry["status"] == "would change"]
        for name in self.names:
            shown = [entry for entry in steps if entry["host"] == name]
            records = {run.record.name, *(record.name for record in plan.applies)}
            attempts = [attempt for record in records for attempt, _ in self._attempts[record]]
            made = [label for attempt in attempts for host, label in attempt.judge.changes if host == name]
            own = [label for label in made if not label.startswith(_ROLLBACK)]
            met = [states[name].process for record in records for _, states in self._attempts[record]]
            was_restarted = len({process.pid for process in met if process}) > 1  # between two attempts
            if was_restarted and any(_undoes(label, own) for label in made):
                own += [entry["step"] for entry in shown if entry["step"].startswith("service ")]
            undone = [entry["step"] for entry in shown if entry["step"] in made]
            for label in (label for host, label in run.judge.changes if host == name):
                is_shown = any(entry["step"] == label for entry in shown)
                is_redone = any(_undoes(rollback, [label]) for rollback in undone)
                text = f"the plan does not show '{label}' on {name}"
                require(is_shown or is_redone or _undoes(label, own), "planned", text)
            lines = [line for entry in shown for line in (entry.get("diff") or "").splitlines()]
            for setting in self._settings:
                old, new = setting.read(before[name].files), setting.read(after[name].files)
                earlier = [plan.files[name], *(state.files for state in self._list_beginnings(run, name))]
                is_back = any(new == setting.read(files) for files in earlier)
                text = f"the plan does not show that {setting.name} on {name} changes from {old} to {new}"
                require(is_back or _shows(lines, setting, old, new), "planned", text)

    def _judge_author(
        self,
        name: str,
        setting: Setting,
        parameters: Parameters,
        before: HostState,
        after: HostState,
        *,
        is_complete: bool,
    ) -> None:
        """`theirs`: a setting that the parameters do not name, and that another person has set, keeps its value.

        If a line has replaced a value that was in force, and is deleted, it returns.
        Exception: a person sets the very value that an apply has written, and no apply has succeeded with another.
        """
        author, old, new = self._authors[name, setting], setting.read(before.files), setting.read(after.files)
        is_named = bool(setting.field and getattr(parameters, setting.field))
        if author.theirs is not None and not is_named:
            is_due = old == author.theirs or (is_complete and author.must_return)
            text = f"{setting.name} on {name} is {new}; another person has set {author.theirs}"
            require(new == author.theirs or not is_due, "theirs", text)
        if old == author.theirs and new != old and old is not None:
            author.must_return = before.has_loaded(setting.path)
            if not author.must_return:
                author.theirs = None
        if is_complete:
            author.ours = () if new == author.theirs else (new,)
        elif new != old:
            author.ours += (new,)


def _select_hosts(run: Run, names: Sequence[str]) -> Sequence[str]:
    return nodes(run.record.command.hosts) or names


def _is_held_up(run: Run, name: str, before: dict[str, HostState], after: dict[str, HostState]) -> bool:
    """The exception to `fallback` for quorums: a rollback may refuse to end a voter while another one is in doubt.

    The apply must report that, with the advice to resume.
    """
    is_in_doubt = not all(state.passes for state in before.values())
    is_reported = f"{name}: the rollback failed" in str(run.error) and "--resume" in str(run.error)
    return is_in_doubt and is_reported and after[name].process is not None


def _has_reset(changes: Sequence[str]) -> bool:
    return any("of the slave" in label for label in changes)


def _is_rolled_back(changes: Sequence[str]) -> bool:
    """Return whether the last start on a host was that of a rollback."""
    return next((label.startswith(_ROLLBACK) for label in reversed(changes) if "service " in label), False)


def _undoes(label: str, own: Sequence[str]) -> bool:
    """Return whether a step rolls back one of these."""
    subject = label.removeprefix(_ROLLBACK)
    return label != subject and any(subject in other for other in own)


def _shows(diff: Sequence[str], setting: Setting, old: str | None, new: str | None) -> bool:
    """Return whether the lines of a diff add the new value; if there is none, whether they remove the old one."""
    if new is None:
        return any(line.startswith("-") and (line.endswith(old) or setting.path in line) for line in diff)
    return any(line.startswith("+") and line.endswith(new) for line in diff)
