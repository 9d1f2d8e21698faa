"""A record together with the options for showing it, which every part of a briefing takes."""

import json
import shlex
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

from runbook._util.paths import upwards
from runbook.engine import outcomes
from runbook.engine.modes import Mode
from runbook.records.changes import RecordedChange, list_changes
from runbook.records.history import ChapterHistory, History
from runbook.records.section_history import SectionHistory
from runbook.views.changes import abridge_hosts
from runbook.views.tables import WIDEST

_SELECTION = ("chapters", "from", "to", "hosts")


@dataclass(frozen=True)
class ShownRecord:
    """A record, and how to show it: with tables of at most `width` columns and, if `verbose`, with nothing left out.

    `in_report`: `report.html` moves with its record, so its commands have placeholders instead of paths.
    """

    directory: Path
    history: History
    width: int = WIDEST
    verbose: bool = False
    in_report: bool = False

    @cached_property
    def changes(self) -> list[RecordedChange]:
        return list_changes(self.history)

    @cached_property
    def sections(self) -> list[tuple[ChapterHistory, SectionHistory]]:
        """The runs of sections that count for the outcome, each with its chapter."""
        return [(chapter, section) for chapter in self.history.chapters for section in chapter.counted]

    @cached_property
    def addresses(self) -> dict[str, str]:
        """The address of each host by its name."""
        return {host["name"]: host.get("address", "") for host in self.history.opened["parameters"]["hosts"]}

    @property
    def argument(self) -> str:
        """The record as an argument of a command."""
        if self.in_report:
            return "RECORD"
        return shlex.quote(str(self.directory))

    @property
    def site_argument(self) -> str:
        """The parameter file as an argument of a command; `SITE` if the record does not name it."""
        if self.in_report:
            return "SITE"
        return shlex.quote(self.name_file(self.history.inputs.get("site_file") or "SITE"))

    def name_file(self, path: str) -> str:
        """Return the path of a file, relative if that of the record is. A report gets only the name."""
        file = Path(path)
        if self.in_report:
            return file.name
        if not self.directory.is_absolute() and file.is_relative_to(Path.cwd()):
            file = file.relative_to(Path.cwd())
        return str(file)

    def command(self, mode: Mode) -> str:
        """Return the command that runs the same chapters on the same hosts, or the same operation, in this mode."""
        options = self.history.request
        selection = () if self.history.operation else _SELECTION
        words = [f"--{name} {shlex.quote(str(options[name]))}" for name in selection if options.get(name)]
        notebooks = options.get("notebooks")
        if notebooks and Path(notebooks).resolve() != upwards("notebooks").resolve():
            directory = "NOTEBOOKS" if self.in_report else shlex.quote(notebooks)
            words.append(f"--notebooks {directory}")
        if operation := self.history.operation:
            words += (f"-p {_format_argument(*item)}" for item in self.history.arguments.items())
            words += [f"--mode {mode}"] if mode is not Mode.PLAN else []
            return " ".join([f"runbook operate {operation}", self.site_argument, *words])
        # The option makes a plan, and so its apply, repeat the drills. A verify has not asked for that.
        if options.get("active_checks") and (self.history.mode, mode) != (Mode.VERIFY, Mode.PLAN):
            words.append("--active-checks")
        return " ".join([f"runbook {mode}", self.site_argument, *words])

    def hosts(self, names: Iterable[str]) -> str:
        """Return the names as one text, in the order of the parameter file; abridged unless `verbose`."""
        if self.verbose:
            return ", ".join(outcomes.in_order(names, self.history.hosts))
        return name_hosts(names, self.history.hosts)


def _format_argument(name: str, value: object) -> str:
    """Return a parameter of an operation as `-p` takes it. JSON is also YAML."""
    return shlex.quote(f"{name}={value if isinstance(value, str) else json.dumps(value)}")


def name_hosts(names: Iterable[str], of_site: Sequence[str]) -> str:
    """Name some hosts of a site in its order: `node1, node2`, `node1, node2, node3 and 9 more`, or `all 300 hosts`."""
    return abridge_hosts(outcomes.in_order(names, of_site), of_site)
