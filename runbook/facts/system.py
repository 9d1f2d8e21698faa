"""The host as a whole: its clock, its users and its programs."""

from __future__ import annotations

from dataclasses import dataclass

from runbook.facts.fact import Fetched, Missing, SingleFact


class ReaderId(SingleFact[int]):
    """The id of the user as whom facts are read. Only root sees the environments and sockets of all processes."""

    program = "id"
    script = "exec id -u"

    def read(self, fetched: Fetched) -> int:
        return int(fetched.out)


@dataclass(frozen=True)
class HostClock:
    """One moment on a host: `now` in seconds since 1970, `uptime` in seconds. `hertz`: clock ticks in a second."""

    now: float
    uptime: float
    hertz: int = 100

    @property
    def booted(self) -> float:
        """When the host started, by its present clock. Setting the clock moves this too."""
        return self.now - self.uptime

    def time_of(self, ticks: int) -> float:
        """Return the moment of a process's start (`HostProcess.started`), in seconds since 1970."""
        return self.booted + ticks / self.hertz


class Clock(SingleFact[HostClock]):
    """The clocks of the host."""

    program = "the clock"
    # On a busy host the shell may be suspended between the two clocks, which would make a process seem older.
    script = """\
for _ in 1 2 3 4 5 6 7 8 9; do
  read -r before _ < /proc/uptime; now=$(date +%s.%N) || exit; read -r uptime _ < /proc/uptime
  [ "$before" != "$uptime" ] || break
done
echo "$now $uptime"; exec getconf CLK_TCK"""

    def read(self, fetched: Fetched) -> HostClock:
        now, uptime, hertz = fetched.out.split()
        return HostClock(float(now), float(uptime), int(hertz))


@dataclass(frozen=True)
class ProgramPath(SingleFact[str]):
    """The path at which the shell finds a program."""

    name: str

    program = "sh"
    script = 'command -v "$1" || echo none'

    def read(self, fetched: Fetched) -> str | Missing:
        (path,) = fetched.out.splitlines()
        return Missing() if path == "none" else path


@dataclass(frozen=True)
class Usage(SingleFact[str]):
    """The text that an installed program prints for `--help`, whatever its exit status."""

    name: str

    program = "a daemon for its flags"
    script = 'command -v "$1" >/dev/null || { echo none; exit; }\nexec "$1" --help 2>&1'
    statuses = (0, 1)

    def read(self, fetched: Fetched) -> str | Missing:
        if fetched.out.strip() == "none":
            return Missing()
        if "--" not in fetched.out:
            raise ValueError("no flag is listed")
        return fetched.out
