"""Reset a slave so that it registers under a new id, and end the executors that earlier registrations left running."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import ClassVar

from runbook.remote.probes import values
from runbook.remote.shell import facts, quote
from runbook.remote.step import Change, Step
from runbook.secrets import mask_arguments
from runbook.services.mesos.flags import SLAVE
from runbook.services.mesos.slave_info import Incompatibility
from runbook.wording import plural

RESET = "reset-slave-metadata"
"""The gate for removing the registration of a slave, and for ending executors of earlier registrations."""


def latest_path(work_dir: str) -> str:
    """Return the path of the link to a slave's current registration."""
    return f"{work_dir}/meta/slaves/latest"


@dataclass(frozen=True)
class ResetSlaveMetadata(Step):
    """Removal of the registration `slave_id`, so that the slave can register with its new settings.

    The step stops the slave and removes only the link `<work_dir>/meta/slaves/latest`, because a work_dir may also
    contain the replicated log of a master. `differences`: the settings that Mesos refuses. `tasks`: the tasks that will
    be lost; None if no leader can list them.
    """

    work_dir: str
    slave_id: str
    differences: tuple[Incompatibility, ...]
    tasks: tuple[str, ...] | None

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
        return f'latest=$(readlink {quote(self.path)} 2>/dev/null)\necho "latest=${{latest##*/}}"\n'

    def plan(self, state: str, pending: frozenset[str] = frozenset()) -> Change | None:
        if facts(state)["latest"] != self.slave_id:
            return None
        diff = "".join(
            f"-{difference.what}: {difference.stored or '(none)'}\n"
            f"+{difference.what}: {difference.desired or '(none)'}\n"
            for difference in self.differences
        )
        return Change(
            f"reset: {'unknown tasks' if self.tasks is None else plural(len(self.tasks), 'task')} lost",
            f"{diff}-{self.path} -> {self.slave_id}\n" + "".join(f"-task {task}\n" for task in self.tasks or ()),
            observed=self.slave_id,
            gate=RESET,
            consequence=f"{describe_loss(self.tasks)}; Mesos refuses {'; '.join(map(str, self.differences))}",
        )

    def script(self, change: Change) -> str:
        return (
            f'{self.probe()}[ "${{latest##*/}}" = {quote(change.observed)} ] || {{\n'
            '  echo "the slave registered again in the meantime: run this again" >&2; exit 1\n}\n'
            f"systemctl stop {SLAVE} || exit 1\n"
            f"rm -f -- {quote(self.path)}\n"
        )


def describe_loss(tasks: tuple[str, ...] | None) -> str:
    """Describe the tasks that are lost in a reset. `tasks`: None if no leader can list them."""
    if tasks is None:
        return "its tasks are lost, and cannot be listed: no master leads"
    return f"{plural(len(tasks), 'task')} lost: {'; '.join(tasks)}" if tasks else "it runs no tasks"


@dataclass(frozen=True)
class LeftoverExecutor:
    """An executor of an earlier slave registration that still runs, as processes or as a Docker container."""

    executor: str
    slave_id: str
    pids: tuple[int, ...] = ()
    container: str = ""
    command: str = ""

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
    Docker containers are recognised by their names, `mesos-SLAVE_ID.CONTAINER`, and get a `docker stop`. Source:
    tests/payloads/README.md.
    """

    work_dirs: tuple[str, ...]
    """The current and earlier work_dirs of the slave, the current one first."""

    GRACE: ClassVar = 10

    @property
    def label(self) -> str:
        return "executors of earlier slaves"

    def probe(self) -> str:
        return _PROBE_EXECUTORS.format(latest=quote(latest_path(self.work_dirs[0])))

    def plan(self, state: str, pending: frozenset[str] = frozenset()) -> Change | None:
        executors = list(self.leftovers(state))
        if not executors:
            return None
        actions = []
        for executor in executors:
            actions += [f"{pid}:{executor.slave_id}" for pid in executor.pids]
            actions += [executor.container] if executor.container else []
        return Change(
            f"end {plural(len(executors), 'executor')}",
            "".join(f"-{executor}\n" for executor in executors),
            actions=tuple(actions),
            gate=RESET,
            consequence=f"these run outside Mesos and will be ended: {', '.join(left.executor for left in executors)}",
        )

    def leftovers(self, state: str) -> Iterator[LeftoverExecutor]:
        """Yield the leftover executors in the output of the probe."""
        latest = facts(state)["latest"]
        if not latest:  # without a current registration, nothing shows which executors are leftovers
            return
        processes: dict[tuple[str, str], list[tuple[int, str]]] = {}
        for line in values(state, "process"):
            pid, slave_id, sandbox, executor, command = line.split(" ", 4)
            ours = any(sandbox.startswith(f"{work_dir}/slaves/{slave_id}/") for work_dir in self.work_dirs)
            if slave_id != latest and ours:
                processes.setdefault((executor, slave_id), []).append((int(pid), mask_arguments(command.strip())))
        for (executor, slave_id), commands in processes.items():
            yield LeftoverExecutor(executor, slave_id, tuple(pid for pid, _ in commands), command=commands[0][1])
        for line in values(state, "container"):
            name, _, image = line.partition(" ")
            match = re.fullmatch(r"mesos-(.+-S\d+)\.([^.]+)", name)
            if match and match[1] != latest:
                yield LeftoverExecutor(match[2], match[1], container=name, command=image)

    def script(self, change: Change) -> str:
        return _END_EXECUTORS.format(
            processes=" ".join(quote(action) for action in change.actions if ":" in action),
            containers=" ".join(quote(action) for action in change.actions if ":" not in action),
            rounds=self.GRACE * 5,
        )


_PROBE_EXECUTORS = """\
latest=$(readlink {latest} 2>/dev/null)
echo "latest=${{latest##*/}}"
of() {{ printf '%s\\n' "$environ" | sed -n "s/^$1=//p" | head -n 1; }}
for f in $(grep -lz '^MESOS_SLAVE_ID=' /proc/[0-9]*/environ 2>/dev/null); do
  p=${{f%/environ}}
  environ=$(tr '\\0' '\\n' 2>/dev/null < "$f") || continue
  sandbox=$(of MESOS_DIRECTORY); [ -n "$sandbox" ] || sandbox=$(of MESOS_SANDBOX)
  echo "process=${{p#/proc/}} $(of MESOS_SLAVE_ID) ${{sandbox:--}} $(of MESOS_EXECUTOR_ID) \
$(tr '\\0\\n' '  ' 2>/dev/null < "$p/cmdline" | cut -c 1-200)"
done
if command -v docker >/dev/null 2>&1; then
  timeout 20 docker ps --format '{{{{.Names}}}} {{{{.Image}}}}' 2>/dev/null | sed -n 's/^mesos-/container=mesos-/p'
fi
"""

# `is_left` checks each process again, because its pid may have been reused.
_END_EXECUTORS = """\
set -- {containers}
[ $# -eq 0 ] || docker stop "$@" >/dev/null || exit 1
is_left() {{ grep -qzxF "MESOS_SLAVE_ID=${{1#*:}}" "/proc/${{1%%:*}}/environ" 2>/dev/null; }}
signal() {{
  left=
  for executor in {processes}; do
    if is_left "$executor"; then left="$left $executor"; [ -z "$1" ] || kill "$1" "${{executor%%:*}}" 2>/dev/null; fi
  done
}}
signal -TERM
n=0
while [ -n "$left" ] && [ $n -lt {rounds} ]; do sleep 0.2; n=$((n+1)); signal ''; done
signal -KILL
exit 0
"""
