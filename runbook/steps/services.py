"""Services: systemd units, and daemons with start scripts of their own."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from typing import ClassVar

from runbook.errors import StepFailed
from runbook.remote.checks import Precondition
from runbook.remote.diff import Differences, before_after
from runbook.remote.engine.step import Change, StateStep, check_name, check_path
from runbook.remote.probes import HOST_PROCESSES, values
from runbook.remote.queries import Queries, Query
from runbook.remote.ssh.shell import Facts, facts, quote, shared, shared_value
from runbook.site import Role, Site
from runbook.steps.daemons import PROGRAMS, DaemonStep, roles_of_service

STEADY = 2.0
"""Seconds that a service must stay up to count as started: with a wrong flag it exits within one second."""

_UNTIL_BOOT = "enabled-runtime"
"""The UnitFileState after `systemctl enable --runtime`, whose links are gone after the next boot."""

_PROPERTIES = "LoadState,ActiveState,SubState,UnitFileState,MainPID,ActiveEnterTimestampMonotonic,NeedDaemonReload"
"""The unit properties that the probe reads. No value contains a blank."""

# systemctl prints a paragraph for each unit. An alias gets no answer, because Id is the primary name.
_UNITS = Query(
    f'shown=$(systemctl show -p Id,{_PROPERTIES} "$@") || return\n'
    r"""printf '%s\n' "$shown" | awk -v RS= '{
  id = line = ""
  for (i = 1; i <= NF; i++) { if ($i ~ /^Id=/) id = id substr($i, 4); line = line " " $i }
  print line "  " id
}'"""
)

HERTZ = f"_hertz={shared_value('getconf CLK_TCK')}"
"""Sets `$_hertz` to the number of clock ticks in a second."""

# Field 22 of /proc/PID/stat is a process's start in clock ticks since boot; the name in field 2 may contain anything.
_PROBE_START = f"""\
if read -r stat < "/proc/$pid/stat"; then
  set -- ${{stat##*) }}; echo "ticks=${{20}}"; {HERTZ}; echo "hertz=$_hertz"
fi 2>/dev/null
"""


# Both clocks are read at the same moment: on a busy host the shell may be suspended between the two readings, which
# would make a process seem older.
_CLOCKS = shared("""\
for try in 1 2 3 4 5 6 7 8 9; do
  read -r before _ < /proc/uptime; now=$(date +%s.%N); read -r up _ < /proc/uptime
  [ "$before" != "$up" ] || break
done
echo "now=$now"; echo "uptime=$up"
""")
_PROBE_WATCHED = """\
{clocks}
read -r up _ < /proc/uptime; echo "watched_at=$up"
set --
for f in {paths}; do [ ! -e "$f" ] || set -- "$@" "$f"; done
[ $# -eq 0 ] || stat -L -c 'watched=%.Y %n' "$@"
"""


def watched(paths: Sequence[str]) -> str:
    """Return the sh text that prints what `newer` needs: the files' modification times, the host's clock and uptime."""
    return _PROBE_WATCHED.format(clocks=_CLOCKS, paths=" ".join(map(quote, paths))) if paths else ""


def newer(
    name: str, state: str, started: float, pending: frozenset[str], paths: Sequence[str], *, since_boot: bool = True
) -> list[str]:
    """Return the files of `paths` that will change (`pending`), or have changed since the service `name` started.

    `state` is the output of `watched(paths)`. `started` is in seconds since boot, so that setting the host's clock does
    not matter; if `since_boot` is False, it is in seconds since 1970 by the host's clock. Raises StepFailed if a
    modification time is in the future: the file would seem newer than the service even after a restart.
    """
    if not paths:
        return []
    present = facts(state)
    now = float(present["now"])
    began = started + (now - float(present["uptime"]) if since_boot else 0.0)
    if "watched_at" in present:  # an earlier probe of the execution may have read the clocks
        now += float(present["watched_at"]) - float(present["uptime"])
    newer = [path for path in paths if path in pending]
    for line in values(state, "watched"):
        modified, path = line.split(" ", 1)
        if float(modified) > now + 1:
            raise StepFailed(
                f"{path} is dated {float(modified) - now:.0f} s in the future: cannot tell if {name} has loaded it",
                f"set the host's clock, then `touch {quote(path)}`",
            )
        if float(modified) > began and path not in newer:
            newer.append(path)
    return newer


def _outdated(files: Sequence[str]) -> tuple[str, str]:
    return f"older than {', '.join(files)}", "current"


Guard = Callable[[str, Change], Sequence[Precondition]]
"""A function that returns the preconditions of a change on a host, which it gets by name."""


def starts(change: Change) -> bool:
    """Return whether the change of a service starts a process."""
    return not {"start", "restart"}.isdisjoint(change.actions)


def interrupts(change: Change) -> bool:
    """Return whether the change of a service ends a process."""
    return "stop" in change.actions or ("restart" in change.actions and not change.after_crash)


def pending_paths(change: Change) -> frozenset[str]:
    """Return the paths that earlier steps will have changed when the change of a guarded service is made."""
    return frozenset(change.observed.splitlines())


@dataclass(frozen=True)
class _Guarded(StateStep, DaemonStep):
    """A service whose changes have the preconditions of `guard`."""

    guard: Guard | None = field(default=None, kw_only=True, compare=False, repr=False)

    def plan(self, state: str, pending: frozenset[str] = frozenset()) -> Change | None:
        change = super().plan(state, pending)
        return replace(change, observed="\n".join(sorted(pending))) if change and self.guard else change

    def preconditions(self, host: str, change: Change) -> Sequence[Precondition]:
        return self.guard(host, change) if self.guard else ()

    def reviewed(self, change: Change) -> Sequence[str]:
        # The diff lists the reasons for a restart, of which a plan cannot know those that earlier sections will cause.
        return ()


@dataclass(frozen=True)
class Service(_Guarded):
    """A systemd unit: running or not, enabled or not, restarted if a watched file changed after it started.

    enabled: None leaves enablement as it is.
    restart_if_newer: the paths of the watched files.
    gate: the approval required for a restart or stop.
    consequence: the side effects of a restart or stop, shown at the gate.
    gates_start: a start needs the gate too, because it may end what outlived the service.
    guard: returns what must hold just before a change, such as a quorum of the other hosts.
    has_guards: for a daemon of the cluster, do not add the guards, gates and order of its chapter.

    Sources: systemctl(1); the units of Mesos have Restart=always.
    """

    name: str
    running: bool = True
    enabled: bool | None = True
    restart_if_newer: tuple[str, ...] = ()
    gate: str | None = None
    consequence: str = ""
    gates_start: bool = field(default=False, kw_only=True)

    _DIRECTORIES: ClassVar = ("/etc/systemd/system", "/run/systemd/system", "/usr/lib/systemd/system")

    def __post_init__(self) -> None:
        check_name(self.name, "a service")
        for path in self.restart_if_newer:
            check_path(path)

    @property
    def label(self) -> str:
        return f"service {self.name}"

    @property
    def _unit(self) -> str:
        return self.name if "." in self.name else f"{self.name}.service"

    @property
    def _files(self) -> list[str]:
        return [f"{directory}/{self._unit}" for directory in self._DIRECTORIES]

    @property
    def reads(self) -> frozenset[str]:
        return frozenset(self._files)

    @property
    def activates(self) -> frozenset[str]:
        return frozenset(self.restart_if_newer)

    @property
    def queries(self) -> Queries:
        return ((_UNITS, self._unit),)

    def probe(self) -> str:
        # Old versions of systemd show a new unit only after a daemon-reload, which a probe must not do.
        shared = _UNITS.variable(self._unit)
        text = (
            f"if [ -n \"${{{shared}-}}\" ]; then unit=$(printf '%s\\n' ${shared})\n"
            f"else unit=$(systemctl show -p Id,{_PROPERTIES} {quote(self.name)}) || exit 1; fi\n"
            "printf '%s\\n' \"$unit\"\n"
            f'for f in {" ".join(map(quote, self._files))}; do [ ! -e "$f" ] || echo file=yes; done\n'
        )
        if self.restart_if_newer:
            text += f"pid=${{unit#*MainPID=}}; pid=${{pid%%[!0-9]*}}\n{_PROBE_START}"
        return text + ("" if self.has_guards else PROGRAMS) + watched(self.restart_if_newer)

    def unguarded_roles(self, site: Site, state: str) -> Sequence[Role]:
        return () if self.has_guards else roles_of_service(state, self.name)

    def compare(self, state: str, pending: frozenset[str]) -> Differences:
        present = facts(state)
        load, active, sub = present["LoadState"], present["ActiveState"], present["SubState"]
        if load != "loaded" and not (self.running or self.enabled):
            return {}
        if load != "loaded" and (load, present.get("file")) != ("not-found", "yes"):
            if load == "not-found":
                raise StepFailed(f"systemd has no service {self.name}", "install the package that contains it")
            raise StepFailed(f"the unit of {self.name} is {load}", f"see `systemctl status {self.name}`")
        differences = self._compare_enablement(present.get("UnitFileState", ""))
        # Between two crashes, a unit with Restart=always is 'activating (auto-restart)': neither running nor stopped.
        running = active in ("active", "reloading", "activating") and not (self.running and sub == "auto-restart")
        if running != self.running:
            differences["state"] = (f"{active} ({sub})", "active" if self.running else "inactive")
        elif running:
            if reasons := self._stale(present, state, pending):
                differences["configuration"] = _outdated(reasons)
            differences |= self._runs_differently(present, state)
        return differences

    def _compare_enablement(self, enablement: str) -> dict[str, tuple[str, str]]:
        if self.enabled is None or (enablement != _UNTIL_BOOT and (enablement == "enabled") == self.enabled):
            return {}
        if self.enabled and enablement in ("static", "indirect", "generated", "transient"):
            raise StepFailed(
                f"{self.name} cannot be enabled: its unit is {enablement}",
                "pass enabled=None, which leaves it as it is",
            )
        return {"enabled": (enablement or "no", "enabled" if self.enabled else "disabled")}

    def change(self, differences: Differences) -> Change:
        actions = []
        if "enabled" in differences:
            if differences["enabled"][0] == _UNTIL_BOOT:
                actions.append("disable --runtime")
            actions.append("enable" if self.enabled else "disable")
        if "state" in differences:
            # After a crash, only `restart` ends systemd's wait before the next start. Otherwise `start` is better: it
            # does nothing if someone has started the service meanwhile.
            crashed = "auto-restart" in differences["state"][0]
            actions.append("stop" if not self.running else "restart" if crashed else "start")
        elif differences.keys() - {"enabled"}:
            actions.append("restart")
        ends = "stop" in actions or ("restart" in actions and "state" not in differences)
        gated = ends or (self.gates_start and "state" in differences)
        return Change(
            ", ".join(actions if ends else [action.replace("restart", "start") for action in actions]),
            before_after(differences),
            actions=tuple(actions),
            gate=self.gate if gated else None,
            consequence=self.consequence if gated else "",
            after_crash="restart" in actions and not ends,
        )

    def _runs_differently(self, present: Facts, state: str) -> dict[str, tuple[str, str]]:
        """Return how the process runs and how it would run after a restart, if they differ.

        For subclasses whose probe compares the process with its configuration.
        """
        return {}

    def _stale(self, present: Facts, state: str, pending: frozenset[str]) -> list[str]:
        """Return the files that changed, or will change, after the service started."""
        if "ticks" in present:
            started = int(present["ticks"]) / int(present["hertz"])
        else:  # a unit without a main process
            started = int(present["ActiveEnterTimestampMonotonic"]) / 1e6
        changed = newer(self.name, state, started, pending, self.restart_if_newer)
        if present.get("NeedDaemonReload") == "yes":
            # systemd may have restarted the service by itself (Restart=) after its unit file changed, but with the old
            # version of the unit that it still had in memory.
            units = (*self._files, *(f"{file}.d" for file in self._files))
            changed += [path for path in self.restart_if_newer if path.startswith(units) and path not in changed]
        return changed

    def script(self, change: Change) -> str:
        name = quote(self.name)
        status = f"systemctl --no-pager --full -n 20 status {name} >&2"
        lines = ["systemctl daemon-reload || exit 1"]
        for action in change.actions:
            if action in ("start", "restart"):
                lines.append(f"systemctl reset-failed {name} 2>/dev/null")  # lifts the limit on starts
            lines.append(f"systemctl {action} {name} || {{ {status}; exit 1; }}")
            if action == "stop":  # a JVM exits with 143, which leaves its unit failed
                lines.append(f"systemctl reset-failed {name} 2>/dev/null || :")
        if starts(change):
            lines += [
                f"{steady()}state() {{ systemctl show -p ActiveState,SubState,MainPID {name}; }}",
                f"steady state && state | grep -qx ActiveState=active || {{ {status}; exit 1; }}",
            ]
        return "\n".join(lines) + "\n"


def steady() -> str:
    """Return the definition of the sh function `steady COMMAND…`.

    It succeeds if the command does, and its output stays the same for STEADY seconds. `$was` keeps the first output.
    The output must identify the process, so that a restart between two calls is noticed.
    """
    return _STEADY.format(pause=STEADY / 4)


_STEADY = """\
steady() {{
  was=$("$@") || return 1
  for _ in 1 2 3 4; do sleep {pause:g}; [ "$("$@")" = "$was" ] || return 1; done
}}
"""


_AWAIT = """\
await() {{
  n=0
  while [ $n -lt {rounds} ]; do "$@" && return 0; sleep 0.2; n=$((n+1)); done
  return 1
}}
"""


_PID_OF = """\
ours() {{
  {{ _words=$(exec tr '\\0' ' ' < "/proc/$1/cmdline"); }} 2>/dev/null || return 1
  case $_words in (*{process}*) ! in_container "$1";; (*) return 1;; esac
}}
pid_of() {{
  pid=$(cat {pid_file} 2>/dev/null)
  case $pid in (''|*[!0-9]*) return 1;; esac
  ours "$pid" && echo "$pid"
}}
running_user() {{
  _pid=$(pid_of) && _uid=$(awk '$1 == "Uid:" {{ print $3 }}' "/proc/$_pid/status") || return 1
  _entry=$(getent passwd "$_uid") || _entry=$_uid
  echo "${{_entry%%:*}}"
}}
as_user() {{
  _user=$1; shift
  if [ "$_user" = "$(id -un)" ]; then "$@"; else runuser -u "$_user" -- "$@"; fi
}}
"""


_STOP = """\
old=$(pid_of)
{stop} || exit 1
gone() {{ [ -z "$old" ] || ! ours "$old"; }}
await gone || {{ echo {name} did not stop within {timeout} s: process "$old" still runs >&2; exit 1; }}
"""


# If the pid file names another process, only its program is shown: its arguments may contain passwords.
_START = """\
( cd {directory} 2>/dev/null || cd /; {start} ) || exit 1
failed() {{
  echo {name} "$1" >&2
  pid=$(cat {pid_file} 2>/dev/null)
  if [ -n "$pid" ] && [ -r "/proc/$pid/cmdline" ] && ! ours "$pid"; then
    other=$(tr '\\0' '\\n' < "/proc/$pid/cmdline" | head -n 1)
    echo {pid_file} names process "$pid", which is another program: "$other" >&2
  fi
  exit 1
}}
await pid_of > /dev/null || failed "did not start within {timeout} s"
steady pid_of || failed "ended as soon as it had started: read its log"
"""


@dataclass(frozen=True)
class CommandService(_Guarded):
    """A service with start and stop commands instead of a unit, such as ZooKeeper's zkServer.sh (document 1.2).

    The service counts as running if the process in `pid_file` exists and has `process` in its command line: the number
    in a stale pid file may belong to another program, or to a container, by now. `start` and `stop` are lists of words.
    The daemon runs in `directory` (in / if that does not exist) and with `locale`, not with those of the script that
    starts it. It starts as `user`; with None, a restart keeps the user of the process.
    """

    name: str
    start: Sequence[str]
    stop: Sequence[str]
    pid_file: str
    process: str
    restart_if_newer: tuple[str, ...] = ()
    running: bool = True
    timeout: int = 30
    """Seconds within which the process must appear after `start`, and end after `stop`."""
    directory: str = "/"
    locale: str = "en_US.UTF-8"
    """The default is the locale of the Mesos and Marathon units. On hosts that lack it, programs use the C locale."""
    user: str | None = field(default=None, kw_only=True)

    def __post_init__(self) -> None:
        for path in (self.pid_file, *self.restart_if_newer):
            check_path(path)
        if self.directory != "/":
            check_path(self.directory)

    @property
    def label(self) -> str:
        return f"service {self.name}"

    def unguarded_roles(self, site: Site, state: str) -> Sequence[Role]:
        return () if self.has_guards else roles_of_service("", self.name, self.process)

    @property
    def activates(self) -> frozenset[str]:
        return frozenset(self.restart_if_newer)

    @property
    def functions(self) -> str:
        """The sh functions `as_user USER COMMAND…`, and `pid_of` and `running_user`, which fail without a process."""
        return HOST_PROCESSES + _PID_OF.format(process=quote(self.process), pid_file=quote(self.pid_file))

    def probe(self) -> str:
        user = 'echo "running_user=$(running_user)"\n' if self.user else ""
        return (
            f'{self.functions}pid=$(pid_of)\necho "pid=$pid"\n{user}'
            f'if [ -n "$pid" ]; then\n{_PROBE_START}fi\n{watched(self.restart_if_newer)}'
        )

    def compare(self, state: str, pending: frozenset[str]) -> Differences:
        present = facts(state)
        pid = present["pid"]
        if bool(pid) != self.running:
            current = f"running, pid {pid}" if pid else "not running"
            return {"state": (current, "running" if self.running else "stopped")}
        if not pid:
            return {}
        started = int(present["ticks"]) / int(present["hertz"])
        changed = newer(self.name, state, started, pending, self.restart_if_newer)
        differences = {"configuration": _outdated(changed)} if changed else {}
        return differences | ({"user": (present["running_user"], self.user)} if self.user else {})

    def change(self, differences: Differences) -> Change:
        if "state" not in differences:
            return Change("restart", before_after(differences), actions=("stop", "start"))
        action = "start" if self.running else "stop"
        return Change(action, before_after(differences), actions=(action,))

    def script(self, change: Change) -> str:
        fields = {
            "name": quote(self.name),
            "pid_file": quote(self.pid_file),
            "timeout": self.timeout,
            "directory": quote(self.directory),
            "start": self._command("start"),
            "stop": self._command("stop"),
        }
        actions = {"start": _START, "stop": _STOP}
        return (
            self.functions
            + _AWAIT.format(rounds=self.timeout * 5)
            + steady()
            + self._prepare(change)
            + "".join(actions[action].format(**fields) for action in change.actions)
        )

    def _prepare(self, change: Change) -> str:
        """Return the sh text that runs before the daemon is stopped. It fails if the user cannot be assumed."""
        return f'{self._choose_user()}(cd / && as_user "$user" true) || exit 1\n' if starts(change) else ""

    def _choose_user(self) -> str:
        return f"user={quote(self.user)}\n" if self.user else "user=$(running_user || id -un)\n"

    def _command(self, action: str) -> str:
        """Return the sh command for `start` or `stop`."""
        if action == "stop":
            return " ".join(map(quote, self.stop))
        return f'as_user "$user" env LC_ALL={quote(self.locale)} {" ".join(map(quote, self.start))}'
