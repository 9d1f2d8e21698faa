"""Drift around a packaged daemon: foreign flags, processes outside its unit, and the permissions of its files."""

import re
from collections.abc import Sequence
from dataclasses import dataclass, field

from runbook.engine.change import Change
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.daemons import daemon_processes, main_pid
from runbook.hosts.facts.fact import AnyFact
from runbook.hosts.facts.files import FileTree
from runbook.hosts.facts.options import parse_flags
from runbook.hosts.facts.paths import HostFile
from runbook.hosts.facts.processes import Processes
from runbook.hosts.facts.units import NO_UNIT, Unit
from runbook.services.common.daemon.flag_source import FlagSource
from runbook.services.common.daemon.flags import Flags
from runbook.services.common.daemon.running import foreign_flags, in_force
from runbook.steps.units import ReportOnlyStep, SafePaths


@dataclass(frozen=True)
class StrayDaemons(ReportOnlyStep):
    """A report of the processes of a daemon that run outside its unit. Nothing is stopped.

    `names` matches the name of such a process, and `word` one word of its command line; both are regular expressions.
    """

    unit: str
    names: str
    word: str = ".*"

    @property
    def label(self) -> str:
        return f"processes of {self.unit}"

    @property
    def needed_facts(self) -> Sequence[AnyFact]:
        return (Unit(self.unit), Processes())

    def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        strays = []
        main, cgroup = main_pid(host, self.unit), rf"(?m)/{re.escape(self.unit)}\.service(/|$)"
        for process in daemon_processes(host, self.names, self.word):
            if process.pid != main and not re.search(cgroup, process.cgroups):
                flags = parse_flags(process.command.split(), separate=True)
                port = flags.get("http_port") or flags.get("port")
                strays.append(f"process {process.pid} of {process.user}" + (f" at port {port}" if port else ""))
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
    """Corrects unsafe owners and modes of the paths of the unit `name`, and of all in its `directories` of flags.

    The user as which the unit runs is accepted as an owner: it could not write to a directory that was given to root.
    """

    directories: tuple[str, ...] = field(default=(), kw_only=True)

    @property
    def needed_facts(self) -> Sequence[AnyFact]:
        return (*super().needed_facts, Unit(self.name), *map(FileTree, self.directories))

    def _files(self, host: HostFacts) -> list[HostFile]:
        """Return the paths of the base class, and the entries of `directories` except links and hidden files."""
        entries = [entry for tree in host.existing(map(FileTree, self.directories)) for entry in tree]
        links = tuple(f"{entry.path}/" for entry in entries if entry.is_link)  # what they lead to is not the daemon's
        own = [entry for entry in entries if not f"{entry.path}/".startswith(links) and not entry.name.startswith(".")]
        return [*own, *super()._files(host)]

    def _owners(self, host: HostFacts) -> tuple[str, ...]:
        return (*self.owners, (host.value(Unit(self.name)) or NO_UNIT).user)


@dataclass(frozen=True)
class ForeignFlags(ReportOnlyStep):
    """A report of the flags and variables that no parameter names, with their files. Nothing is removed."""

    flags: FlagSource
    allowed: frozenset[str] = frozenset()

    @property
    def label(self) -> str:
        return f"foreign flags of {self.flags.unit}"

    @property
    def needed_facts(self) -> Sequence[AnyFact]:
        return self.flags.needed_facts

    def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        flags = Flags.read(self.flags, host)
        flags.launch.require_known()
        effects = {True: "in force", False: "activated by the next start", None: "read at the next start"}
        foreign = [(flag, effects[in_force(flags, flag)]) for flag in foreign_flags(flags, self.allowed)]
        if not foreign:
            return None
        summary = "; ".join(f"{flag.masked_word} ({flag.path}; {effect})" for flag, effect in foreign)
        return Change(
            f"not in the parameters: {summary}; the runbook leaves it as is (accept it in allowed_flags, or remove it)",
            "".join(f"+{flag.path}: {flag.masked_word}\n" for flag, _ in foreign),
            kept=True,
        )


@dataclass(frozen=True)
class OwnUnit(ReportOnlyStep):
    """A daemon that runs under the expected unit, or not at all. Otherwise the step fails, before a stop or a start."""

    flags: FlagSource

    @property
    def label(self) -> str:
        return f"process of {self.flags.unit}"

    @property
    def needed_facts(self) -> Sequence[AnyFact]:
        return self.flags.needed_facts

    def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        Flags.read(self.flags, host).require_own_unit()
        return None
