"""The steps that end tasks: reset a slave, stop it for good, end the executors of its earlier registrations."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from typing import ClassVar

from runbook.errors import StepFailed
from runbook.remote.checks import Precondition
from runbook.remote.engine.step import Change, Step
from runbook.remote.probes import VALUE_OF, values
from runbook.remote.ssh.shell import facts, quote, shared
from runbook.secrets import mask
from runbook.services.common.host_data import host_data
from runbook.services.mesos.flags import SLAVE
from runbook.services.mesos.slave_info import Incompatibility
from runbook.services.mesos.slave_tasks import with_data
from runbook.steps import Service
from runbook.wording import plural

RESET = "reset-slave-metadata"
"""The gate for removing the registration of a slave, and for ending executors of earlier registrations."""

_UNLISTED = "tasks that cannot be listed"
_TAKES_TASKS = ("active", "activating")


def latest_path(work_dir: str) -> str:
    """Return the path of the link to a slave's current registration."""
    return f"{work_dir}/meta/slaves/latest"


def _probe_latest(path: str) -> str:
    return f'latest=$(readlink {quote(path)} 2>/dev/null)\necho "latest=${{latest##*/}}"\n'


@dataclass(frozen=True)
class ResetSlaveMetadata(Step):
    """Removal of the registration `slave_id`, so that the slave can register with its new settings.

    The step stops the slave and removes only the link `<work_dir>/meta/slaves/latest`, because a work_dir may also
    contain the replicated log of a master. `differences`: the settings that Mesos refuses. `tasks`: the tasks that will
    be lost; None if no leader can list them, in which case the host lists its executors. `requires`: what must hold
    just before the reset.
    """

    work_dir: str
    slave_id: str
    differences: tuple[Incompatibility, ...]
    tasks: tuple[str, ...] | None
    requires: tuple[Precondition, ...] = field(default=(), compare=False, repr=False)

    @property
    def path(self) -> str:
        """The link that is removed."""
        return latest_path(self.work_dir)

    @property
    def touches(self) -> frozenset[str]:
        return frozenset({self.path})

    @property
    def label(self) -> str:
        return "registration of the slave"

    def probe(self) -> str:
        return _probe_latest(self.path) + (PROBE_EXECUTORS if self.tasks is None else "")

    def plan(self, state: str, pending: frozenset[str] = frozenset()) -> Change | None:
        if facts(state)["latest"] != self.slave_id:
            return None
        diff = "".join(
            f"-{difference.what}: {difference.stored or '(none)'}\n"
            f"+{difference.what}: {difference.desired or '(none)'}\n"
            for difference in self.differences
        )
        loss = describe_loss(self.tasks)
        if executors := [executor for executor in _executors(state) if executor.slave_id == self.slave_id]:
            loss += f"; the host runs {_names(executors)}"
        return Change(
            f"reset: {'unknown tasks' if self.tasks is None else plural(len(self.tasks), 'task')} lost",
            f"{diff}-{self.path} -> {self.slave_id}\n" + "".join(f"-task {task}\n" for task in self.tasks or ()),
            observed=self.slave_id,
            gate=RESET,
            consequence=f"{loss}; Mesos refuses {'; '.join(map(str, self.differences))}",
        )

    def preconditions(self, host: str, change: Change) -> Sequence[Precondition]:
        return self.requires

    def script(self, change: Change) -> str:
        return (
            f'{_probe_latest(self.path)}[ "${{latest##*/}}" = {quote(change.observed)} ] || {{\n'
            '  echo "the slave registered again in the meantime: run this again" >&2; exit 1\n}\n'
            f"systemctl stop {SLAVE} || exit 1\n"
            f"rm -f -- {quote(self.path)}\n"
        )


def describe_loss(tasks: tuple[str, ...] | None, executors: Sequence[str] = ()) -> str:
    """Describe the tasks that are lost in a reset. `tasks`: None if no leader can list them; the host may show some."""
    if tasks is None and executors:
        return f"its tasks are lost; the host runs {', '.join(executors)}"
    if tasks is None:
        return "its tasks are lost, and cannot be listed: no master leads, or the leader does not list this slave"
    return f"{plural(len(tasks), 'task')} lost: {'; '.join(tasks)}" if tasks else "it runs no tasks"


@dataclass(frozen=True)
class LeftoverExecutor:
    """An executor of an earlier slave registration that still runs, as processes or as a Docker container."""

    executor: str
    slave_id: str
    pids: tuple[int, ...] = ()
    container: str = ""
    command: str = ""
    data: tuple[str, ...] = ()

    def __str__(self) -> str:
        parts = [f"container {self.container}"] if self.container else []
        if self.pids:
            parts.append(f"{plural(len(self.pids), 'process', 'processes')} {', '.join(map(str, self.pids))}")
        return f"{self.executor} of {self.slave_id} ({'; '.join(parts)}): {self.command}"


@dataclass(frozen=True)
class EndLeftoverTasks(Step):
    """End executors and tasks of earlier slave registrations, which Mesos neither lists nor ends.

    Processes are recognised by the environment that Mesos sets: a MESOS_SLAVE_ID other than that of the current
    registration, and a sandbox below one of `work_dirs`. They get a SIGTERM, and a SIGKILL after `GRACE` seconds.
    Docker containers are recognised by their names, `mesos-SLAVE_ID.CONTAINER`, and get a `docker stop`. From
    Mesos 1.4 on they are named `mesos-CONTAINER`, and the path of their sandbox shows the slave. Sources:
    tests/payloads/README.md; src/slave/containerizer/docker.hpp.
    """

    work_dirs: tuple[str, ...]
    """The current and earlier work_dirs of the slave, the current one first."""

    GRACE: ClassVar = 10

    @property
    def label(self) -> str:
        return "executors of earlier slaves"

    def probe(self) -> str:
        return _probe_latest(latest_path(self.work_dirs[0])) + PROBE_EXECUTORS

    def plan(self, state: str, pending: frozenset[str] = frozenset()) -> Change | None:
        if "containers" in facts(state):
            raise StepFailed("could not list the containers: Docker does not answer", "see `systemctl status docker`")
        executors = list(self.leftovers(state))
        if not executors:
            return None
        actions = []
        for executor in executors:
            actions += [f"{pid}:{executor.slave_id}" for pid in executor.pids]
            actions += [executor.container] if executor.container else []
        return Change(
            f"end {plural(len({left.executor for left in executors}), 'executor')}",
            "".join(f"-{executor}\n" for executor in executors),
            actions=tuple(actions),
            gate=RESET,
            consequence=f"these run outside Mesos and will be ended: {_names(executors)}",
        )

    def leftovers(self, state: str) -> Iterator[LeftoverExecutor]:
        """Yield the leftover executors in the output of the probe."""
        latest = facts(state)["latest"]
        if not latest:  # without a current registration, nothing shows which executors are leftovers
            return
        yield from (executor for executor in _executors(state, self.work_dirs) if executor.slave_id != latest)

    def script(self, change: Change) -> str:
        processes = " ".join(action for action in change.actions if ":" in action)
        containers = " ".join(action for action in change.actions if ":" not in action)
        return _END_EXECUTORS.format(rounds=self.GRACE * 5) + f"end_executors {quote(containers)} {quote(processes)}\n"


@dataclass(frozen=True)
class EndSlaveTasks(EndLeftoverTasks):
    """Stop the slave and all its tasks, before it registers under a new id.

    They would outlive their registration and run beside their replacements: a second server may start on the same data.

    `slave_id`: the registration that is about to be reset. Until its slave has stopped, Mesos may start further tasks
    there, such as the replacements for the slave that was reset before. The gate covers them, and they are ended too.
    """

    slave_id: str = ""

    @property
    def label(self) -> str:
        return "tasks of the slave"

    def leftovers(self, state: str) -> Iterator[LeftoverExecutor]:
        return _executors(state, self.work_dirs)

    def probe(self) -> str:
        return f'{super().probe()}echo "slave=$(systemctl is-active {SLAVE})"\n'

    def plan(self, state: str, pending: frozenset[str] = frozenset()) -> Change | None:
        change, current = super().plan(state, pending), facts(state)
        doomed = [_names(list(self.leftovers(state)))] if change else []
        if self.slave_id and current["latest"] == self.slave_id and current.get("slave") in _TAKES_TASKS:
            change = change or Change("stop the slave", gate=RESET)
            doomed.append("tasks that Mesos starts there until the slave has stopped")
        consequence = f"these are ended before the slave registers again: {', and '.join(doomed)}"
        return change and replace(change, consequence=consequence)

    def script(self, change: Change) -> str:
        script = f"systemctl stop {SLAVE} || exit 1\n{super().script(change)}"
        if not self.slave_id:
            return script
        return script + _END_LATECOMERS.format(probe=PROBE_EXECUTORS, slave=quote(self.slave_id))


@dataclass(frozen=True)
class StopSlave(Service):
    """A slave that is stopped for good. Its gate names the executors that run on the host, and their data."""

    def probe(self) -> str:
        return f"{super().probe()}if systemctl is-active -q {SLAVE}; then\n{PROBE_EXECUTORS}echo listed=yes\nfi\n"

    def plan(self, state: str, pending: frozenset[str] = frozenset()) -> Change | None:
        change, current = super().plan(state, pending), facts(state)
        if change is None or "stop" not in change.actions:
            return change
        lost = ", ".join(running_executors(state) if "listed" in current else [_UNLISTED]) or "none runs"
        return replace(change, consequence=f"{change.consequence}: {lost}")


def running_executors(state: str, slave_id: str = "") -> tuple[str, ...]:
    """Describe the executors in the output of `PROBE_EXECUTORS` with their data; with `slave_id`, only its own.

    The result is empty only if it is certain that none runs.
    """
    executors = [executor for executor in _executors(state) if slave_id in ("", executor.slave_id)]
    return (*_described(executors), *([_UNLISTED] if "containers" in facts(state) else []))


def _executors(state: str, work_dirs: Sequence[str] | None = None) -> Iterator[LeftoverExecutor]:
    """Yield the executors in the output of `PROBE_EXECUTORS`; with `work_dirs`, only the processes below them."""
    processes: dict[tuple[str, str], list[tuple[int, str]]] = {}
    executors: dict[str, str] = {}  # by the id of the container, with which the path of a sandbox ends
    slaves: dict[str, str] = {}  # likewise
    for line in values(state, "process"):
        pid, slave_id, sandbox, executor, command = line.split(" ", 4)
        sandbox = sandbox.replace("\t", " ")
        slaves[sandbox.rpartition("/")[2]] = slave_id
        executors[sandbox.rpartition("/")[2]] = executor
        if work_dirs is None or any(sandbox.startswith(f"{work_dir}/slaves/{slave_id}/") for work_dir in work_dirs):
            processes.setdefault((executor, slave_id), []).append((int(pid), mask(command.strip())[:200]))
    for (executor, slave_id), commands in processes.items():
        yield LeftoverExecutor(executor, slave_id, tuple(pid for pid, _ in commands), command=commands[0][1])
    mounts = dict(line.removeprefix("/").split(" ", 1) for line in values(state, "mounts"))
    for line in values(state, "container"):
        name, _, image = line.partition(" ")
        if not (match := re.fullmatch(r"mesos-(?:(.+-S\d+)\.)?([^.]+)", name)):
            continue
        mounted = re.search(rf'/slaves/([^/"]+)/[^"]*/{re.escape(match[2])}"', mounts.get(name, ""))
        if owner := match[1] or (mounted[1] if mounted else slaves.get(match[2])):
            data = host_data({"Mounts": json.loads(mounts[name])}) if name in mounts else ("volumes that are unknown",)
            yield LeftoverExecutor(executors.get(match[2], match[2]), owner, (), name, image, data)


def _names(executors: Sequence[LeftoverExecutor]) -> str:
    return ", ".join(_described(executors))


def _described(executors: Sequence[LeftoverExecutor]) -> list[str]:
    """Name each executor once, with its data: a Docker task has both processes and a container."""
    data: dict[str, set[str]] = {}
    for executor in executors:
        data.setdefault(executor.executor, set()).update(executor.data)
    return [f"{name}{with_data(sorted(data[name]))}" for name in sorted(data)]


# If the daemon of Docker is stopped, so are its containers. Blanks separate the fields of a line, so those in the path
# of a sandbox are printed as tabs.
_EXECUTORS = """\
for f in $(grep -lz '^MESOS_SLAVE_ID=' /proc/[0-9]*/environ 2>/dev/null); do
  p=${f%/environ}
  environ=$(grep -zE '^MESOS_(SLAVE_ID|EXECUTOR_ID|DIRECTORY|SANDBOX)=' "$f" 2>/dev/null | tr '\\0' '\\n')
  [ -n "$environ" ] || continue
  value_of MESOS_SLAVE_ID "$environ"; _slave=$_value
  value_of MESOS_EXECUTOR_ID "$environ"; _executor=$_value
  value_of MESOS_DIRECTORY "$environ"; [ -n "$_value" ] || value_of MESOS_SANDBOX "$environ"
  sandbox=$_value
  case $sandbox in (*' '*) sandbox=$(printf %s "$sandbox" | tr ' ' '\\t');; esac
  echo "process=${p#/proc/} $_slave ${sandbox:--} $_executor \
$(tr '\\0\\n' '  ' 2>/dev/null < "$p/cmdline")"
done
if command -v docker >/dev/null 2>&1; then
  if running=$(timeout 20 docker ps --format '{{.Names}} {{.Image}}' 2>/dev/null); then
    printf '%s\\n' "$running" | sed -n 's/^mesos-/container=mesos-/p'
    printf '%s\\n' "$running" | sed -n 's/^\\(mesos-[^ ]*\\) .*/\\1/p' |
      xargs -r timeout 20 docker inspect --format 'mounts={{.Name}} {{json .Mounts}}' 2>/dev/null || :
  elif [ "$(systemctl is-active docker)" = active ]; then echo containers=unknown
  fi
fi
"""
PROBE_EXECUTORS = shared(VALUE_OF + _EXECUTORS) + "\n"

# `is_left` checks each process again, because its pid may have been reused.
_END_EXECUTORS = """\
is_left() {{ grep -qzxF "MESOS_SLAVE_ID=${{1#*:}}" "/proc/${{1%%:*}}/environ" 2>/dev/null; }}
signal() {{
  left=
  for executor in $processes; do
    if is_left "$executor"; then left="$left $executor"; [ -z "$1" ] || kill "$1" "${{executor%%:*}}" 2>/dev/null; fi
  done
}}
end_executors() {{
  processes=$2
  for container in $1; do echo "$container"; done | xargs -r docker stop >/dev/null || exit 1
  signal -TERM
  n=0
  while [ -n "$left" ] && [ $n -lt {rounds} ]; do sleep 0.2; n=$((n+1)); signal ''; done
  signal -KILL
  return 0
}}
"""

# An executor that has just begun may still start a process or a container while it is being ended: hence the rounds.
_END_LATECOMERS = """\
executors() {{
{probe}}}
slave={slave}
for _ in 1 2 3 4 5; do
  found=$(executors)
  containers=$(printf '%s\\n' "$found" | awk -F '[= ]' -v s="mesos-$slave." -v d="/slaves/$slave/" \\
    '$1 == "container" && index($2, s) == 1 {{print $2}} $1 == "mounts" && index($0, d) {{print substr($2, 2)}}' |
    sort -u)
  processes=$(printf '%s\\n' "$found" | awk -F '[= ]' -v s="$slave" '$1 == "process" && $3 == s {{print $2 ":" s}}')
  [ -n "$containers$processes" ] || break
  end_executors "$containers" "$processes"
done
"""
