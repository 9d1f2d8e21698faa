"""Findings: what a diagnosis found wrong with the cluster, with cause, evidence and hint."""

from collections.abc import Callable, Container, Iterable, Iterator, Mapping
from dataclasses import asdict, dataclass, field, fields
from enum import StrEnum
from itertools import takewhile
from operator import attrgetter
from typing import Any, ClassVar, Self

from markupsafe import Markup
lazy import pandas as pd
lazy from rich.console import Console, ConsoleOptions, RenderResult

from runbook._util.html_text import html
from runbook.views.cells import to_typed
from runbook.views.marks import MARKS
from runbook.views.next_action import NextAction, as_sentence
from runbook.views.tables import Table
lazy from runbook._util.wording import plural

NO_ACCESS_ID = "runbook.no-access"
"""The id of the finding that this machine could not ask a host or a service."""
DEAD_HOST_ID = "host.unreachable"
"""The id of the finding that a host is off, frozen or cut off."""


class Severity(StrEnum):
    """How serious a finding is. `unknown`: it could not be determined. `note`: it is only evidence."""

    OK = "ok"
    WARNING = "warning"
    PROBLEM = "problem"
    UNKNOWN = "unknown"
    NOTE = "note"

    @property
    def is_alarming(self) -> bool:
        """Whether a finding of this severity may count for a verdict and an exit status."""
        return self not in (Severity.OK, Severity.NOTE)

    @property
    def symbol(self) -> str:
        """The symbol of the severity in tables."""
        return MARKS[self].symbol


class ApplyCommand(str):
    """The next command that applies a `chapter` to one `host`, or else to all: a string that keeps its parts.

    `site` is the parameter file as a word of the shell. In a `KnownCause`, chapter and host may be `{names}`.
    """

    chapter: str
    host: str
    site: str

    def __new__(cls, chapter: int | str, host: str = "", site: str = "SITE") -> Self:
        selection = f" --hosts {host}" if host else ""
        command = super().__new__(cls, f"runbook apply {site} --chapters {chapter}{selection}")
        command.chapter, command.host, command.site = str(chapter), host, site
        return command

    def __reduce__(self) -> tuple[type[Self], tuple[str, str, str]]:
        return type(self), (self.chapter, self.host, self.site)


@dataclass(frozen=True)
class Finding:
    """Something that is wrong: its subject (a host, an app, or empty), its cause, the evidence, and how to fix it.

    Findings of the same kind have the same `cause`, so that they can be counted and searched for. Those of the
    catalogue of causes have a stable `id`, and mostly a next `command`. It runs on `command_host`, or else on
    the workstation. `involves`: the other hosts and apps whose trouble would explain this one.

    The daily check compares two more fields with its last run. `items` name the things or events that the finding
    stands for: with another one, it is new. `measure` is a positive number that grows as it gets worse.
    """

    subject: str
    cause: str
    evidence: str
    hint: str
    severity: Severity = Severity.PROBLEM
    id: str = field(default="", kw_only=True)
    command: str = field(default="", kw_only=True)
    command_host: str = field(default="", kw_only=True)
    involves: tuple[str, ...] = field(default=(), kw_only=True, repr=False)
    items: tuple[str, ...] = field(default=(), kw_only=True, repr=False, compare=False)
    measure: float | None = field(default=None, kw_only=True, repr=False, compare=False)

    @classmethod
    def from_row(cls, row: Mapping[str, Any]) -> Self:
        """Return the finding in a row of a record, without its lists."""
        names = {item.name for item in fields(cls)} - {"involves", "items"}
        values = {name: value for name, value in row.items() if name in names}
        return cls(**{**values, "severity": Severity(row.get("severity", Severity.PROBLEM))})

    @property
    def offered_chapter(self) -> str:
        """The chapter that `command` applies; empty if it is no `ApplyCommand`."""
        return self.command.chapter if isinstance(self.command, ApplyCommand) else ""

    @property
    def marked_cause(self) -> str:
        """The cause as tables show it."""
        return f"{self.severity.symbol} {self.cause}"

    @property
    def title(self) -> str:
        """The subject and the cause."""
        return ": ".join(filter(None, [self.subject, self.cause]))

    @property
    def summary(self) -> str:
        """The finding on one line, without its hint."""
        return ": ".join(filter(None, [self.subject, self.cause, self.evidence]))

    @property
    def next_action(self) -> NextAction:
        if not self.command:
            return NextAction.of_hint(self.hint)
        if self.command_host:
            return NextAction(self.hint, self.command, self.command_host)
        purpose = "To see the tasks and their logs, run" if self.command.startswith("runbook board ") else "Run"
        return NextAction(f"{as_sentence(self.hint)} {purpose}".strip(), self.command)

    @property
    def next_step(self) -> str:
        """The next command with its place, as one line; empty if there is none."""
        if not self.command:
            return ""
        place = f" (on {self.command_host})" if self.command_host else ""
        return f"next{place}: {self.command}"

    @property
    def way_out(self) -> str:
        """The hint, and below it the next command."""
        return "\n".join(filter(None, [self.hint, self.next_step]))

    def __str__(self) -> str:
        return "\n  ".join(filter(None, [self.summary, f"hint: {self.hint}", self.next_step]))


class News(StrEnum):
    """How a finding compares with the last check. `back`: it was accepted then, and is no longer."""

    NEW = "new"
    WORSE = "worse"
    BACK = "back"
    STILL_THERE = "still there"
    ACCEPTED = "accepted"


@dataclass(frozen=True, kw_only=True)
class ComparedFinding(Finding):
    """A finding of the daily check. What is in order has no `news`.

    age: seconds since a check first found it. remark: the reason of its acceptance, or why that does not apply.
    raises_alarm: whether it counts for the exit status of `verify`. is_acceptable: whether an entry would accept it.
    """

    news: News | None = None
    age: float = 0.0
    remark: str = ""
    raises_alarm: bool = False
    is_acceptable: bool = False

    @classmethod
    def from_row(cls, row: Mapping[str, Any]) -> Self:
        return super().from_row({**row, "news": News(row["news"]) if row["news"] else None})

    @property
    def is_news(self) -> bool:
        """Whether the finding is new, worse, or no longer accepted since the last check."""
        return self.news in (News.NEW, News.WORSE, News.BACK)

    @property
    def marked_cause(self) -> str:
        if self.news is None:
            return super().marked_cause
        return f"{super().marked_cause} ({': '.join(filter(None, [self.news, self.remark]))})"


def list_blamed(findings: Iterable[Finding], hosts: Container[str]) -> tuple[str, ...]:
    """Return the subjects of the findings if each is one of the `hosts`, and otherwise none (`CheckOutcome.blamed`)."""
    subjects = tuple(finding.subject for finding in findings)
    return subjects if all(subject in hosts for subject in subjects) else ()


def by_cause[FindingT: Finding](findings: Iterable[FindingT]) -> list[list[FindingT]]:
    """Group findings by severity and cause: problems, warnings, unknowns, notes, then those that are ok.

    Leading findings of a failed access stay first, because the other findings may then be incomplete.
    """
    findings = list(findings)
    leading = list(takewhile(lambda finding: finding.id == NO_ACCESS_ID, findings))
    order = (Severity.PROBLEM, Severity.WARNING, Severity.UNKNOWN, Severity.NOTE, Severity.OK)
    groups: dict[tuple[str, str, str], list[FindingT]] = {}
    others = sorted(findings[len(leading) :], key=lambda finding: order.index(finding.severity))
    for finding in (*leading, *others):
        groups.setdefault((finding.severity, finding.id, finding.cause), []).append(finding)
    return list(groups.values())


@dataclass(frozen=True, repr=False)
class Findings:
    """All findings of a diagnosis, in the order in which to fix them."""

    subject: str
    items: tuple[Finding, ...]

    COLUMNS: ClassVar = ["host", "cause", "evidence", "hint"]
    ITEM: ClassVar[type[Finding]] = Finding
    advise: ClassVar[Callable[[Finding], str]] = attrgetter("way_out")
    """Words the next action in the table. A notebook sets its own."""

    def __iter__(self) -> Iterator[Finding]:
        return iter(self.items)

    def __len__(self) -> int:
        return len(self.items)

    def of(self, subject: str) -> tuple[Finding, ...]:
        """Return the findings about one subject."""
        return tuple(item for item in self.items if item.subject == subject)

    @property
    def table(self) -> Table:
        """The findings as a table."""
        rows = [(item.subject, item.marked_cause, item.evidence, Findings.advise(item)) for item in self]
        frame = pd.DataFrame(rows, columns=self.COLUMNS)
        return Table(frame, self._heading, states=("cause",), headings={"host": "where"})

    @property
    def frame(self) -> pd.DataFrame:
        """A row per finding, with a column for each of its fields."""
        frame = to_typed(pd.DataFrame(map(asdict, self), columns=[item.name for item in fields(self.ITEM)]))
        return frame.astype({"measure": "Float64"})

    @property
    def _heading(self) -> str:
        return f"{self.subject}: {plural(len(self), 'finding') if self.items else 'nothing found'}"

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        yield self.table if self.items else f"[green]✓[/green] {self._heading}"

    def _repr_html_(self) -> Markup:
        return self.table._repr_html_() if self.items else html(t"<p>✓ <b>{self._heading}</b></p>")

    def __repr__(self) -> str:
        return "\n".join([self._heading, *map(str, self.items)])


@dataclass(frozen=True, repr=False)
class ComparedFindings(Findings):
    """The findings of a section of the daily check, and the titles of the last check's that are `gone`.

    margin: the indentation of the entries of `accepted_warnings` in the parameter file; None if it lacks that key.
    """

    items: tuple[ComparedFinding, ...]
    gone: tuple[str, ...] = ()
    margin: str | None = None

    ITEM: ClassVar[type[Finding]] = ComparedFinding
