"""Jobs in /etc/cron.d. Sources: crontab(5); entry.c, database.c and do_command.c of cronie."""

import re
from collections.abc import Sequence
from dataclasses import KW_ONLY, dataclass

from runbook.engine.change import Change
from runbook.engine.step import FactStep, check_name
from runbook.errors import StepFailed
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.fact import AnyFact
from runbook.hosts.facts.files import PathStatus
from runbook.hosts.facts.system import ProgramPath
from runbook.hosts.facts.units import Unit
from runbook.hosts.facts.users import HomeDirectory, UserName
from runbook.steps.files import Absent, File

DIRECTORY = "/etc/cron.d"

_DAEMONS = ("crond", "cron")
_HEADER = "# Managed by runbook.\nPATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin\n"
_LONGEST_COMMAND = 998
"""Bytes. Cron cuts a longer command off, and runs the first part."""
_NICKNAMES = ("@reboot", "@hourly", "@daily", "@midnight", "@weekly", "@monthly", "@yearly", "@annually")
_FIELDS = (
    ("minute", 0, 59, ""),
    ("hour", 0, 23, ""),
    ("day of the month", 1, 31, ""),
    ("month", 1, 12, "jan feb mar apr may jun jul aug sep oct nov dec"),
    ("day of the week", 0, 7, "sun mon tue wed thu fri sat"),
)


@dataclass(frozen=True)
class Cron(FactStep):
    """A cron job, in `/etc/cron.d/runbook-NAME`. The step fails without cron, without `user`, or without its home.

    schedule: the five fields of crontab(5), in the host's time zone, or a nickname such as `@daily`.
    command: one line of sh. Only root can read its file, but `ps` shows it while it runs.
        `%` needs no backslash. `PATH` includes `sbin`.
    absent: remove the job. Only `name` is needed then.

    Cron also skips the jobs of a user whose password has expired. The step does not detect that.
    """

    name: str
    schedule: str = ""
    command: str = ""
    _: KW_ONLY
    user: str = "root"
    absent: bool = False

    def __post_init__(self) -> None:
        # cronie ignores names such as `job.rpmnew` and `job~`, and Debian's cron all with a dot.
        if not isinstance(self.name, str) or not re.fullmatch(r"[\w-]{1,200}", self.name, re.ASCII):
            raise ValueError(f"{self.name!r} is not the name of a cron job: use only letters, digits, '-' and '_'")
        if self.absent:
            return
        check_name(self.user, "a user")
        if problem := _find_schedule_problem(self.schedule) or _find_command_problem(self.command):
            raise ValueError(f"{self.label}: {problem}")

    @property
    def label(self) -> str:
        return f"cron job {self.name}"

    @property
    def path(self) -> str:
        return f"{DIRECTORY}/runbook-{self.name}"

    @property
    def _file_step(self) -> File | Absent:
        if self.absent:
            return Absent(self.path)
        return File(
            self.path,
            f"{_HEADER}{' '.join(self.schedule.split())} {self.user} {_escape_percent(self.command)}\n",
            mode="0600",
        )

    @property
    def touches(self) -> frozenset[str]:
        return self._file_step.touches

    @property
    def reads(self) -> frozenset[str]:
        return self.touches

    @property
    def needed_facts(self) -> Sequence[AnyFact]:
        user = UserName(self.user), HomeDirectory(self.user)
        return (*self._file_step.needed_facts, *user, *map(ProgramPath, _DAEMONS), *map(Unit, _DAEMONS))

    def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        """Return the change that writes or removes the job's file. Raises StepFailed if cron would not run the job."""
        if not self.absent:
            self._require_cron(host)
        return self._file_step.plan_on(host, pending)

    def _require_cron(self, host: HostFacts) -> None:
        """Raise StepFailed unless cron is installed, is not stopped, and can run a job as the user."""
        if not host.existing(map(ProgramPath, _DAEMONS)):
            raise StepFailed("cron is not installed", 'apply Package("cronie") and Service("crond") in an earlier call')
        units = host.existing(map(Unit, _DAEMONS))
        if units and all(unit.is_stopped for unit in units):
            raise StepFailed("cron does not run", 'apply Service("crond") in an earlier call')
        if host.value(UserName(self.user)) != self.user:  # cron takes no uid
            raise StepFailed(f"the host has no user named {self.user}", "create the user first, or name another")
        home = host.need(HomeDirectory(self.user))
        if self.user != "root" and host.value(PathStatus(home)) is None:
            message = f"cron runs no job of {self.user}, because its home {home} does not exist"
            raise StepFailed(message, "create it with a Directory step in an earlier call, or name another user")

    def reviewed(self, change: Change) -> Sequence[str]:
        return self._file_step.reviewed(change)

    def script(self, change: Change) -> str:
        return self._file_step.script(change)


def _escape_percent(command: str) -> str:
    """Return a command with a backslash before each `%` that has none. Cron would end the command there."""
    return re.sub(r"(\\.)|%", lambda match: match[1] or r"\%", command.strip())


def _find_command_problem(command: str) -> str:
    """Return why cron would not run the whole command; empty if it would."""
    if not isinstance(command, str) or not command.strip() or re.search(r"[\n\r\0]", command.strip()):
        return "expected a command of one line; put a longer one into a script, with File"
    pieces = re.findall(r"""\\.|'[^']*'|"(?:\\.|[^"\\])*\"""", command)  # escapes, and quoted texts
    if "\\\\" in command or any("\\%" in piece[1:] for piece in pieces):
        return (
            "cron may drop a backslash before % or \\; write % without one, or put the command into a script, with File"
        )
    if len(_escape_percent(command).encode()) > _LONGEST_COMMAND:
        return f"the command is longer than {_LONGEST_COMMAND} bytes; put it into a script, with File"
    return ""


def _find_schedule_problem(schedule: str) -> str:
    """Return why cron would ignore or misread a schedule; empty if it is valid."""
    fields = str(schedule).split()
    if len(fields) == 1 and fields[0] in _NICKNAMES:
        return ""
    if len(fields) != len(_FIELDS):
        return f"{schedule!r} is not a schedule: write five fields, such as '0 3 * * *', or a name such as '@daily'"
    for text, (title, low, high, names) in zip(fields, _FIELDS, strict=True):
        numbers = {name: number for number, name in enumerate(names.split(), low)}
        numbers |= {form: number for number in range(low, high + 1) for form in (str(number), f"{number:02}")}
        for part in text.lower().split(","):
            span, slash, step = part.replace("*", f"{low}-{high}").partition("/")
            ends = [numbers.get(end, -1) for end in span.split("-", 1)]
            is_step = len(ends) == 2 and re.fullmatch("[0-9]{1,2}", step) and 0 < int(step) <= high
            if not 0 <= ends[0] <= ends[-1] or (slash and not is_step) or ("*" in part and part.split("/")[0] != "*"):
                return (
                    f"{part!r} in {schedule!r} is no {title}: write *, a number from {low} to {high}, "
                    f"a rising range such as {low}-5, or a step such as */2"
                )
    return ""
