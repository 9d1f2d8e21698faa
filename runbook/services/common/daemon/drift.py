"""Drift around a packaged daemon: copies of it that its unit does not control, and the permissions of its files."""

from __future__ import annotations

from dataclasses import dataclass, field, replace

from runbook.remote.diff import Differences
from runbook.remote.engine.step import Change
from runbook.remote.probes import unit_properties, values
from runbook.remote.ssh.shell import facts, quote
from runbook.services.common.daemon.launch import DAEMON_PROCESSES
from runbook.steps.units import ReportOnlyStep, SafePaths

_STRAYS = """\
for pid in $(daemon_processes {names} {word}); do
  p=/proc/$pid
  [ "$pid" != "$main" ] && ! grep -qsE {cgroups} "$p/cgroup" || continue
  words=$(tr '\\0' '\\n' 2>/dev/null < "$p/cmdline") || continue
  port=$(printf '%s\\n' "$words" | tr '\\n' ' ' | sed -n 's/.* --\\(http_\\)\\{{0,1\\}}port[= ]\\([0-9]*\\).*/\\2/p')
  echo "stray=${{p#/proc/}} $(stat -c %U "$p" 2>/dev/null) $port"
done
"""


@dataclass(frozen=True)
class StrayDaemons(ReportOnlyStep):
    """A report of the processes of a daemon that run outside its unit. Nothing is stopped.

    `names` matches the name of such a process, and `word` one word of its command line; both are extended regular
    expressions.
    """

    unit: str
    names: str
    word: str = ".*"

    @property
    def label(self) -> str:
        return f"processes of {self.unit}"

    def probe(self) -> str:
        cgroups = f"/{self.unit}[.]service(/|$)"
        strays = _STRAYS.format(names=quote(self.names), word=quote(self.word), cgroups=quote(cgroups))
        return DAEMON_PROCESSES + unit_properties(self.unit, main="MainPID") + strays

    def plan(self, state: str, pending: frozenset[str] = frozenset()) -> Change | None:
        fields = ([*line.split(), "", ""][:3] for line in values(state, "stray"))
        strays = [f"process {pid} of {user}" + (f" at port {port}" if port else "") for pid, user, port in fields]
        if not strays:
            return None
        return Change(
            f"{self.unit} also runs outside its unit: {', '.join(strays)}; the runbook leaves it as is "
            "(stop it once no quorum or task depends on it)",
            "".join(f"+{stray}\n" for stray in strays),
            kept=True,
        )


@dataclass(frozen=True)
class DaemonPaths(SafePaths):
    """The paths of the daemon with the unit `name`, and everything in the `directories` from which it reads flags.

    The user as which the unit runs is accepted as an owner: it could not write to a directory that was given to root.
    """

    directories: tuple[str, ...] = field(default=(), kw_only=True)

    def probe(self) -> str:
        contents = "".join(
            f"[ ! -d {path} ] || find {path}/ -mindepth 1 ! -type l ! -name '.*' -printf 'path=%m %u %p\\n'\n"
            for path in map(quote, self.directories)
        )
        return unit_properties(self.name, user="User") + f'echo "User=$user"\n{contents}{super().probe()}'

    def compare(self, state: str, pending: frozenset[str]) -> Differences:
        user = facts(state).get("User", "")
        return SafePaths.compare(replace(self, owners=(*self.owners, user)), state, pending)
