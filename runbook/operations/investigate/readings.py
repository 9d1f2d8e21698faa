"""The frames and logs that any cell of an open chapter can ask for."""

from __future__ import annotations

import difflib
import time
from collections.abc import Callable, Collection, Mapping
from functools import wraps
from typing import Concatenate, cast

lazy import pandas as pd

from runbook._util.stdio import print_note
from runbook._util.wording import first, plural, size
from runbook.errors import NotFound, ParameterError, RunbookError
from runbook.events import Note, emit_note
from runbook.run.chapter import Chapter
from runbook.run.open_chapter.calls import read_once
from runbook.secrets import mask
from runbook.site.arguments import NOTEBOOK
lazy from runbook.cluster.cluster import Cluster
lazy from runbook.hosts.facts import HostFacts, Unknown
lazy from runbook.hosts.facts.cache import cache
lazy from runbook.operations.investigate.frames import Sample, tabulate_disks, tabulate_tasks, tabulate_usage
lazy from runbook.operations.investigate.task_log import TaskLog
lazy from runbook.services.marathon.questions import known_tasks, listed_apps, read_task_log
lazy from runbook.services.marathon.task_history import KnownTask
lazy from runbook.services.mesos.questions import slave_statistics
lazy from runbook.services.platform.questions import host_disks

STREAMS = ("stdout", "stderr")
SAMPLING = 1.0
"""The least seconds between the two samples from which the use of CPUs is computed."""
LOG_KB = 32
_MOST_KB = 10_000
_MOST_WARNINGS = 5


def _also_when_closed[ChapterT: Chapter, **Arguments, Result](
    method: Callable[Concatenate[ChapterT, Arguments], Result],
) -> Callable[Concatenate[ChapterT, Arguments], Result]:
    """Let a method work like a `show_` section if its chapter is not open: on connections of its own, unrecorded."""

    @wraps(method)
    def call(chapter: ChapterT, /, *args: Arguments.args, **kwargs: Arguments.kwargs) -> Result:
        run = chapter._chapter_run
        if run.is_open or run.is_reading or run.is_included:
            return method(chapter, *args, **kwargs)
        return cast(Result, read_once(run, lambda reader: method(reader, *args, **kwargs)))

    return call


class Readings(Chapter):
    """A chapter whose cells can read tasks, logs and disks. Each call reads afresh, in any mode, and changes nothing.

    What does not answer is named in a warning, in the record, and in the frame's `attrs["unanswered"]`.
    An unknown `app` or `host` raises ParameterError.
    """

    @_also_when_closed
    def tasks(self, app: str = "", host: str = "") -> pd.DataFrame:
        """Return the running tasks, then the ended ones, the latest first.

            run.tasks("/shop").query("failed").groupby("host").size()

        Mesos 0.28 keeps no `reason` or `message`: there, only the last failure of each app has them.
        """
        tasks, silent = self._find_tasks(self._begin_reading(), app, host)
        return _name_silent(tabulate_tasks(tasks, time.time()), silent, "tasks or their details may be missing")

    @_also_when_closed
    def usage(self, app: str = "", host: str = "") -> pd.DataFrame:
        """Return the memory and the CPUs that each running task really uses, beside its limits.

            run.usage(host="node2").nlargest(5, "mem_percent")

        `cpus` is measured over a second or more. A task `in_docker` is killed at its limit of memory. For any other,
        the limit includes 32 MB for Mesos' executor, and is enforced only by the isolator `cgroups/mem`.
        """
        tasks, silent = self._find_tasks(self._begin_reading(), app, host, only_live=True)
        hosts = {task.host for task in tasks}
        silent |= dict.fromkeys(hosts - set(self._list_slaves("")), "it is no slave of the parameter file")

        def sample() -> Sample:
            uses = {}
            for name, answer in slave_statistics(self._begin_reading(), *sorted(hosts - silent.keys())).items():
                if isinstance(answer, RunbookError):
                    silent[name] = answer.message
                else:
                    uses.update({(name, use.executor_id): use.statistics for use in answer})
            return uses

        before = sample()
        time.sleep(SAMPLING if before else 0)
        return _name_silent(tabulate_usage(tasks, before, sample()), silent, "tasks or their numbers may be missing")

    @_also_when_closed
    def disks(self, host: str = "") -> pd.DataFrame:
        """Return the space and the inodes in use on each host and mount point, and what the cluster keeps there.

        run.disks().query("percent > 80 or inodes_percent > 80")
        """
        return self._read_disks(self._list_hosts(host))

    def _read_disks(self, names: Collection[str]) -> pd.DataFrame:
        hosts = host_disks(self._begin_reading(), *names)
        silent = {}
        for name, disks in hosts.items():
            if isinstance(disks, Unknown):
                silent[name] = disks.cause
            else:
                silent |= {f"{name}:{path}": disk.cause for path, disk in disks.items() if isinstance(disk, Unknown)}
        return _name_silent(tabulate_disks(hosts), silent, "its row has no numbers")

    @_also_when_closed
    def log(self, task: str, stream: str = "stdout", *, kb: int = LOG_KB) -> TaskLog:
        """Return the last `kb` kilobytes of a task's `stdout` or `stderr`, masked, even after the task has ended.

            run.log(run.tasks("/shop").query("failed").task.iloc[0], "stderr")

        Raises ParameterError; NotFound if its sandbox is gone; SecretsUnknown if it cannot be masked; and the errors of
        a host or a Marathon that is silent.
        """
        if stream not in STREAMS:
            raise ParameterError.of(NOTEBOOK, "stream", f"no stream {stream!r}", "use stdout or stderr")
        if type(kb) is not int or not 1 <= kb <= _MOST_KB:
            raise ParameterError.of(NOTEBOOK, "kb", f"cannot read {kb!r} kB", f"use an integer from 1 to {_MOST_KB}")
        hint = "pass one value of the column `task` of tasks()"
        if not isinstance(task, str) or not task:
            raise ParameterError.of(NOTEBOOK, "task", f"expected the id of a task, got {task!r:.60}", hint)
        cluster = self._begin_reading()
        for slaves in ((), self._list_slaves("")):  # the leader knows most tasks
            tasks, silent = known_tasks(cluster, *slaves)
            found = next((known for known in tasks if known.id == task), None)
            if found is not None and (slaves or found.host in self.site.names.values()):
                return self._read_log(cluster, found, stream, kb)
        if silent:
            raise NotFound(f"no task {task} is known, but {first(list(silent), 5)} did not answer", "try again later")
        raise ParameterError.of(NOTEBOOK, "task", f"the cluster knows no task {task!r}", hint)

    def _read_log(
        self, cluster: Cluster, task: KnownTask, stream: str, kb: int, facts: HostFacts | None = None
    ) -> TaskLog:
        self.site.missing_secrets()  # resolves all secrets, so that they are masked
        lines, length = read_task_log(cluster, task, stream, kb * 1024, facts)
        extent = f"the last {plural(len(lines), 'line')} of {size(length)}" if length > kb * 1024 else size(length)
        return TaskLog.of(lines, f"{stream} of {task.id} on {task.host}: {extent}")

    def _begin_reading(self) -> Cluster:
        """Empty the cache of facts, and return a new reading."""
        cache.close()
        return Cluster(self.site, self.hosts().whole_site())

    def _list_hosts(self, host: str) -> list[str]:
        """Return the name of this host, or without it of all hosts. Raises ParameterError."""
        names = [known.name for known in self.site.hosts]
        if not isinstance(host, str) or (host and host not in names):
            raise _build_unknown_error("host", host, names)
        return [host] if host else names

    def _list_slaves(self, host: str) -> list[str]:
        slaves = {slave.name for slave in self.site.having("mesos_slave")}
        return [name for name in self._list_hosts(host) if name in slaves]

    def _find_tasks(
        self, cluster: Cluster, app: str, host: str, *, only_live: bool = False
    ) -> tuple[list[KnownTask], dict[str, str]]:
        """Return the tasks of an app on a host, and the error of whatever did not answer. Raises ParameterError."""
        slaves = self._list_slaves(host)
        if not isinstance(app, str):
            raise _build_unknown_error("app", app, ())
        tasks, silent = known_tasks(cluster, *(() if only_live else slaves))
        if only_live and silent:  # otherwise the leader knows all live tasks
            tasks, silent = known_tasks(cluster, *slaves)
        if app:
            names = {task.app for task in tasks}
            if self.site.having("marathon") and "Marathon" not in silent:
                names |= {listed["id"] for listed in listed_apps(cluster)}
            name = app if app in names else f"/{app.strip('/')}"
            if name not in names and silent.keys() <= set(slaves):
                raise _build_unknown_error("app", app, names)
            tasks = [task for task in tasks if task.app == name]
        chosen = [task for task in tasks if host in ("", task.host) and (not only_live or task.is_live)]
        return chosen, {name: error.message for name, error in silent.items()}


def _build_unknown_error(kind: str, given: object, known: Collection[str]) -> ParameterError:
    if not isinstance(given, str):
        return ParameterError.of(NOTEBOOK, kind, f"expected a name, got {given!r:.60}", f"name one {kind}, as a string")
    names = difflib.get_close_matches(given, known) or sorted(known)
    hint = f"use one of: {first(names, 20)}" if names else f"the cluster has no {kind}"
    return ParameterError.of(NOTEBOOK, kind, f"the cluster has no {kind} {given!r}", hint)


def _name_silent(frame: pd.DataFrame, silent: Mapping[str, str], effect: str) -> pd.DataFrame:
    """Warn of what did not answer, and return the frame with that in its `attrs`."""
    frame.attrs["unanswered"] = warn_of_silent(silent, effect)
    return frame


def warn_of_silent(silent: Mapping[str, str], effect: str) -> dict[str, str]:
    """Show and record a warning for each error of `silent`, and return the errors, masked."""
    errors = {name: mask(error) for name, error in silent.items()}
    warnings = [f"no answer from {name}, so {effect}: {error}" for name, error in errors.items()]
    if len(warnings) > _MOST_WARNINGS:
        warnings[_MOST_WARNINGS:] = [f"no answer either from {', '.join(list(errors)[_MOST_WARNINGS:])}"]
    for warning in map(Note.warning, warnings):
        emit_note(warning)
        print_note(warning.marked)
    return errors
