"""A known cause of trouble: its stable id, its hint, and its source."""

import re
import shlex
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import KW_ONLY, dataclass
from enum import Enum, IntEnum, auto

from runbook.cluster.causes.areas import Area
from runbook.secrets import mask
from runbook.views.findings import ApplyCommand, Finding, Severity

EVIDENCE = 1000
"""The most characters of a log line that a finding keeps."""


class Kind(IntEnum):
    """How much a cause explains. Within an area, a finding can explain those of a later kind."""

    ROOT = 1
    """It was seen directly, and remains when everything else is repaired: a stopped unit, a wrong myid."""
    EFFECT = 2
    """It tells why something fails, but may follow from another trouble: a lost quorum, a pull that fails."""
    SYMPTOM = 3
    """It tells only that something does not work."""
    RISK = 4
    """Nothing is broken by it yet. It explains nothing, and nothing explains it."""


class Basis(Enum):
    """What a cause is concluded from. That decides whether it holds if some request has failed (`doubts`)."""

    READING = auto()
    """All that its rule has read. As an effect or a symptom of a whole area, it needs the state of every daemon."""
    ANSWER = auto()
    """What a daemon has reported. No missing answer could refute it."""
    SILENCE = auto()
    """The silence of a host. It holds unless one of its daemons answers, or all other hosts are silent too."""


@dataclass(frozen=True)
class KnownCause:
    """One entry of the catalogue.

    id: `SUBJECT.WHAT`, such as `docker.hung`. Users' scripts match it, so it never changes.
    cause: what is wrong, in the same words wherever it occurs.
    hint: the way out, with any harm that it can do.
    command, on_host: the next command, for the workstation or for a host; at most one of them. An apply is an
        `ApplyCommand`.
    source: where the trouble is documented, or with which program it was provoked.
    pattern: matches the log lines that reveal it, of which `at_least` must occur.
    ended_by: matches a log line after which the earlier ones no longer count.
    is_planned: an outage that is only a warning because it is intended. It explains what a problem would.
    follows: a lower area whose trouble explains it from any host, as the registry's explains a failed pull.
    despite: the lower areas whose trouble cannot explain it, as a slave's does not make a task exit by itself.

    Hint and commands have `{names}` for the values that `finding` gets, and `SITE` for the parameter file.
    """

    id: str
    cause: str
    _: KW_ONLY
    hint: str
    source: str
    command: str = ""
    on_host: str = ""
    kind: Kind = Kind.ROOT
    severity: Severity = Severity.PROBLEM
    pattern: str = ""
    at_least: int = 1
    ended_by: str = ""
    is_planned: bool = False
    basis: Basis = Basis.READING
    follows: Area | None = None
    despite: tuple[Area, ...] = ()

    def search(self, text: str) -> re.Match[str] | None:
        """Return the first match of `pattern`; None also for a cause without one."""
        return re.search(self.pattern, text) if self.pattern else None

    def finding(
        self,
        subject: str,
        evidence: str,
        *,
        involves: Iterable[str] = (),
        severity: Severity | None = None,
        **values: object,
    ) -> Finding:
        """Return this cause as a finding about a host, an app, or the whole area (an empty `subject`).

        `involves`: other hosts and apps whose trouble would explain this one. The first line of `evidence` must stand
        alone; it is masked here. `{host}` is the subject unless `values` has it, and `on_host` runs there. In commands
        the values are quoted, and a list becomes several words. Raises KeyError if a value is missing.
        """
        values = {"host": subject, **values}
        words = {name: _join_for_shell(value) for name, value in values.items()}
        command = (self.command or self.on_host).format_map(words)
        if isinstance(self.command, ApplyCommand):
            command = ApplyCommand(self.command.chapter.format_map(words), self.command.host.format_map(words))
        return Finding(
            subject,
            self.cause,
            mask(evidence),
            _fill_in_hint(self.hint, values),
            severity or self.severity,
            id=self.id,
            command=command,
            command_host=str(values["host"]) if self.on_host else "",
            involves=tuple(dict.fromkeys(involves)),
        )


def in_general(template: str, values: Mapping[str, object] | None = None) -> str:
    """Return a hint or a command with `NAME` for each `{name}` that is not among the `values`."""

    class Names(dict[str, object]):
        def __missing__(self, name: str) -> str:
            return name.upper()

    return template.format_map(Names(values or {}))


def logged(lines: Iterable[str], causes: Iterable[KnownCause]) -> Iterator[tuple[KnownCause, str]]:
    """Yield the causes that log lines reveal, in the order of their first lines, each with its last line, masked."""
    patterns = [(cause, re.compile(cause.pattern)) for cause in causes if cause.pattern]
    matches: dict[KnownCause, list[str]] = {}
    for line in lines:
        for cause, pattern in patterns:
            if pattern.search(line):
                matches.setdefault(cause, []).append(line)
            elif cause in matches and cause.ended_by and re.search(cause.ended_by, line):
                del matches[cause]
    for cause, matching in matches.items():
        if len(matching) >= cause.at_least:
            yield cause, mask(matching[-1].strip())[:EVIDENCE]


def _fill_in_hint(template: str, values: Mapping[str, object]) -> str:
    """Fill in a hint. Within a command in backticks the values are quoted, unless one is the whole command."""
    texts = {name: ", ".join(_list_as_strings(value)) for name, value in values.items()}
    words = {name: _join_for_shell(value) for name, value in values.items()}
    parts = re.split(r"(`[^`]*`)", template)
    return "".join(part.format_map(words if re.match(r"`[^{]", part) else texts) for part in parts)


def _list_as_strings(value: object) -> list[str]:
    if isinstance(value, list | tuple):
        return [str(item) for item in value]
    return [str(value)]


def _join_for_shell(value: object) -> str:
    return shlex.join(_list_as_strings(value))
