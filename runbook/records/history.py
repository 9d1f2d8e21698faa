"""The history of a rollout: its chapters and their sections, reconstructed from events.

`record.json`, the report, `runbook record list` and the summary of a chapter are derived from these classes.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

from runbook import outcomes
from runbook.outcomes import Outcome
from runbook.records.journal import Entry
from runbook.remote.modes import Mode, Status, Verdict
from runbook.wording import plural

NO_END = "ended without reporting a result"
OPENED = ("record", "site", "mode", "operator", "commit", "dirty", "parameters")
"""Fields of the first entry of a journal. Since format 2 the entry also contains `format`."""
INPUTS = ("site_file", "options", "sources")
"""Fields of the first entry of each attempt that name its inputs, since format 3."""
FURTHER_INPUTS = ("selection", "plan", "retried")
"""The same since format 4, where they apply: the selected chapters, the reviewed plan, the record that is retried."""
UNKNOWN = "started, result unknown"


@dataclass
class SectionHistory:
    """One run of a section. `number` is empty for events outside any section.

    `drift` is the message of the DriftFound error that ended the section, if any. `attempt` counts from 1.
    `call` identifies the method and its arguments, since format 4: sections may share a number and a title.
    `expected` has the gates that a plan foresees.
    """

    number: str
    title: str
    mode: Mode
    outcome: Outcome = Outcome.DIED  # until it reports another one
    error: str | None = None
    drift: str | None = None
    seconds: float | None = None
    started: str = ""
    attempt: int = 1
    steps: list[Entry] = field(default_factory=list)
    checks: list[Entry] = field(default_factory=list)
    gates: list[Entry] = field(default_factory=list)
    call: str = ""
    expected: list[Entry] = field(default_factory=list)
    _awaited: dict[tuple[str, str], None] = field(default_factory=dict, repr=False)

    def add(self, event: Entry) -> None:
        """Add the event of a step, a check, a gate, or a change that begins; others are ignored."""
        match event["event"]:
            case "step":
                self.steps.append(event)
                self._awaited.pop((event.get("host", ""), event.get("step", "")), None)
            case "check":
                self.checks.append(event)
            case "gate":
                self.gates.append(event)
            case "gate_expected":
                self.expected.append(event)
            case "change_started":
                self._awaited |= dict.fromkeys((event["host"], label) for label in event["steps"])

    @property
    def ended_well(self) -> bool:
        """Whether the section reached its end and did not fail."""
        return self.seconds is not None and not self.outcome.is_failure

    @property
    def completed(self) -> bool:
        """Whether the section ended well and left nothing out: a resumed rollout does not run it again."""
        return self.ended_well and not self.omissions

    @property
    def worst(self) -> Outcome:
        refused = filter(outcomes.is_omitted, self.gates)
        return outcomes.of_section((*self.steps, *self.checks, *refused), self.mode)

    @property
    def omissions(self) -> str:
        """What the section left out, such as `2 steps skipped, 1 check not evaluated`; empty if nothing."""
        kinds = (
            (self.steps, "step", "skipped"),
            (self.checks, "check", "not evaluated"),
            (self.gates, "gate", "refused"),
        )
        counts = ((sum(map(outcomes.is_omitted, events)), noun, word) for events, noun, word in kinds)
        return ", ".join(f"{plural(count, noun)} {word}" for count, noun, word in counts if count)

    @property
    def unknown(self) -> list[tuple[str, str]]:
        """The host and label of each change that was started, and has no result because the section was cut short."""
        return [] if self.ended_well else list(self._awaited)

    def repeats(self, earlier: SectionHistory) -> bool:
        """Return whether this is another run of the same call. Records before format 4 know only number and title."""
        return (self.number, self.title) == (earlier.number, earlier.title) and earlier.call in ("", self.call)

    def failures(self, hosts: Sequence[str]) -> list[str]:
        """Return a line for each failure, with hosts in the given order."""
        if self.outcome is Outcome.DIED:
            return self._numbered(["stopped before its end"])
        if self.outcome is not Outcome.FAILED:
            return []
        return self._numbered(self._describe(Outcome.FAILED, hosts) or [self.error or "failed"])

    def differences(self, hosts: Sequence[str]) -> list[str]:
        """Return a line for each difference from the parameters that was found but not removed."""
        outcome = Outcome.DRIFT if self.mode is Mode.VERIFY else Outcome.WOULD_CHANGE
        lines = [*self._describe(outcome, hosts), *filter(None, [self.drift])]
        return self._numbered([f"{outcome}: {line}" for line in lines])

    def _describe(self, outcome: Outcome, hosts: Sequence[str]) -> list[str]:
        events = (*self.steps, *self.checks)
        return outcomes.describe_all((e for e in events if outcomes.of_event(e, self.mode) is outcome), hosts)

    def _numbered(self, lines: Iterable[str]) -> list[str]:
        return [f"section {self.number}: {line}" if self.number else line for line in lines]


@dataclass
class ChapterHistory:
    """A run of a chapter. `reason` states why it failed or died, unless its sections give the reason.

    A chapter can run again in two ways. A resumed rollout continues it: there is one ChapterHistory, whose `attempt` is
    the last one and whose `sections` are those of all attempts. In JupyterLab it starts over: each run has its own
    ChapterHistory, and all but the last are `superseded`.

    `not_run` has the numbers of the sections that are outside the range, or whose cells were not run. It is None if a
    chapter that was opened by hand does not report them. `format` is that of the record.
    """

    number: str
    title: str
    mode: Mode = Mode.APPLY
    outcome: Outcome = Outcome.DIED  # until it reports another one
    reason: str | None = None
    seconds: float | None = None
    finished: bool = False
    attempt: int = 1
    superseded: bool = False
    sections: list[SectionHistory] = field(default_factory=list)
    not_run: list[str] | None = None
    format: int = 4

    @property
    def counted(self) -> list[SectionHistory]:
        """The sections that make up the chapter: those of its last run, and earlier ones that ended well.

        Since format 4, an earlier one counts only until a later attempt repeats it.
        """

        def is_repeated(section: SectionHistory) -> bool:
            later = (other for other in self.sections if other.attempt > section.attempt)
            return self.format >= 4 and any(other.repeats(section) for other in later)

        return [
            section
            for section in self.sections
            if section.attempt == self.attempt or (section.ended_well and not is_repeated(section))
        ]

    @property
    def achieved(self) -> Outcome:
        """The outcome of the runs so far. It is `changed` even if only an unfinished section made a change."""
        return self.achieved_by(section for section in self.sections if section.completed)

    def achieved_by(self, kept: Iterable[SectionHistory]) -> Outcome:
        """Return the outcome of the sections that are `kept`, and of the changes of all; `skipped` without any."""
        steps = (step["status"] for section in self.sections for step in section.steps)
        changed = [Outcome.CHANGED] if Status.CHANGED in steps else []
        return outcomes.of_chapter((*(section.outcome for section in kept), *changed))

    def failures(self, hosts: Sequence[str]) -> list[str]:
        """Return a line for each reason why the chapter failed or died."""
        if not self.outcome.is_failure:
            return []
        return [self.reason] if self.reason else [line for part in self.counted for line in part.failures(hosts)]

    def differences(self, hosts: Sequence[str]) -> list[str]:
        """Return a line for each difference from the parameters that was found but not removed."""
        return [line for section in self.counted for line in section.differences(hosts)]

    def conclude(self) -> None:
        """Set the outcome of a chapter that did not report one: failed if its last section failed, else died."""
        last = next((section for section in reversed(self.sections) if section.attempt == self.attempt), None)
        if last is not None and last.outcome is Outcome.FAILED:
            self.outcome, self.reason = Outcome.FAILED, last.error
        else:
            self.outcome, self.reason = Outcome.DIED, NO_END


@dataclass(frozen=True)
class Attempt:
    """One attempt of a rollout: the first one, or one that continued the record.

    `accepted` names the parameter file and notebooks that were changed since the attempt before.
    """

    number: int
    started: str
    operator: str
    commit: str | None
    dirty: bool | None
    accepted: Sequence[str] = ()


@dataclass
class History:
    """One rollout. `stopped` is the reason if its last attempt was interrupted, for instance by a signal or an error.

    `inputs` describes how the rollout was started: `INPUTS` and `FURTHER_INPUTS`.
    `stored` contains values that chapters need again if they are resumed, by the number of the chapter and their name.
    """

    opened: Entry = field(default_factory=dict)
    format: int = 1
    inputs: Entry = field(default_factory=dict)
    attempts: list[Attempt] = field(default_factory=list)
    stored: dict[tuple[str, str], Any] = field(default_factory=dict)
    chapters: list[ChapterHistory] = field(default_factory=list)
    versions: dict[str, dict[str, str]] = field(default_factory=dict)
    notes: list[str] = field(default_factory=list)
    stopped: str | None = None
    started: str = ""
    finished: str = ""
    closed: bool = False
    valid_from: int = 1
    """The last attempt that ran all sections again. What an attempt before it completed no longer counts."""

    @classmethod
    def of(cls, entries: Iterable[Entry]) -> History:
        """Return the history that the entries of a journal describe. They may be only the last part of the journal."""
        history = cls()
        history.extend(entries)
        return history

    def extend(self, entries: Iterable[Entry]) -> None:
        """Add the entries that follow in the journal."""
        for entry in entries:
            self._add(entry)
        self._conclude()

    @property
    def mode(self) -> Mode:
        return Mode(self.opened["mode"])

    @property
    def last_runs(self) -> list[ChapterHistory]:
        """The runs that count for the outcome, the failures and the differences: those that are not superseded."""
        return [chapter for chapter in self.chapters if not chapter.superseded]

    @property
    def sections(self) -> list[SectionHistory]:
        """Every run of every section, chapter by chapter."""
        return [section for chapter in self.chapters for section in chapter.sections]

    @property
    def outcome(self) -> Outcome:
        """The worst outcome of the chapters; `died` if the rollout was stopped or no chapter was started."""
        if self.stopped or not self.chapters:
            return Outcome.DIED
        return outcomes.worst(chapter.outcome for chapter in self.last_runs)

    @property
    def unknown(self) -> list[str]:
        """A line for each change that was started and has no result, except in sections that were run again."""
        return [
            f"{f'section {section.number}: ' if section.number else ''}{UNKNOWN}: {host}: {label}"
            for chapter in self.last_runs
            for section in chapter.counted
            for host, label in section.unknown
        ]

    @property
    def unfinished(self) -> list[str]:
        """Of `--retry-failed`: a line for each part of the earlier rollout that is still not done, and the way out."""
        retried = self.inputs.get("retried") or {}
        lines = [f"still unfinished: {part}" for part in retried.get("unfinished", ())]
        return [*lines, f"to finish it, run: runbook rollout --resume {retried['record']}"] if lines else []

    @property
    def hosts(self) -> list[str]:
        return [host["name"] for host in self.opened["parameters"]["hosts"]]

    @property
    def counts(self) -> dict[str, int]:
        """The number of steps by status, and the number of checks. `failed` includes steps on unreachable hosts.

        If a section was run again, only its last run counts, plus the changes made by its earlier runs.
        """
        sections = [section for chapter in self.chapters for section in chapter.counted]
        steps = Counter(Status(step["status"]) for section in sections for step in section.steps)
        redone = (part for chapter in self.chapters for part in chapter.sections if part not in chapter.counted)
        steps[Status.CHANGED] += sum(step["status"] == Status.CHANGED for part in redone for step in part.steps)
        checks = Counter(outcomes.verdict(check) for section in sections for check in section.checks)
        rare = {"kept": steps[Status.KEPT], "not_evaluated": checks[Verdict.NOT_EVALUATED]}
        rare["unknown"] = sum(len(section.unknown) for section in sections)
        return {
            "changed": steps[Status.CHANGED],
            "ok": steps[Status.OK],
            "failed": steps[Status.FAILED] + steps[Status.UNREACHABLE],
            "would_change": steps[Status.WOULD_CHANGE],
            "skipped": steps[Status.SKIPPED],
            "checks": checks.total(),
            **{name: count for name, count in rare.items() if count},
        }

    @property
    def differences(self) -> list[str]:
        """Differences from the parameters that were found but not removed, one line each."""
        return [line for chapter in self.last_runs for line in chapter.differences(self.hosts)]

    @property
    def failures(self) -> list[tuple[ChapterHistory, str]]:
        """A pair of chapter and reason for each reason why a chapter failed or died."""
        return [(chapter, line) for chapter in self.last_runs for line in chapter.failures(self.hosts)]

    def validate(self) -> None:
        """Compute all derived values once, so that malformed entries raise an error here and not during display.

        Raises LookupError, TypeError, ValueError or AttributeError.
        """
        str([self.mode, self.outcome, self.counts, self.differences, self.failures])
        datetime.fromisoformat(self.started)
        datetime.fromisoformat(self.finished)

    def _add(self, entry: Entry) -> None:
        self.started = self.started or entry["time"]
        self.finished = entry["time"]
        match entry["event"]:
            case "record_opened":
                self.opened = {name: entry[name] for name in OPENED}
                self.format = entry.get("format", 1)
                self.inputs = {name: entry.get(name) for name in (*INPUTS, *FURTHER_INPUTS)}
                self._begin_attempt(1, entry)
            case "attempt_started":
                self._conclude()
                self.stopped, self.closed = None, False
                self.opened["parameters"] = entry.get("parameters", self.opened["parameters"])
                self.inputs |= {name: entry[name] for name in INPUTS}
                self.inputs |= {name: entry[name] for name in FURTHER_INPUTS if entry.get(name)}
                self.format = entry.get("format", self.format)
                if entry.get("afresh") or entry.get("accepted"):
                    self.valid_from = entry["attempt"]
                self._begin_attempt(entry["attempt"], entry)
            case "stored":
                self.stored[entry["chapter"], entry["name"]] = entry["value"]
            case "record_closed":
                self.closed = True
            case "stopped":
                self.stopped = entry["reason"]
            case "note":
                self.notes.append(entry["text"])
            case "output_cut":
                size = f"{entry['characters']} characters" if "characters" in entry else f"{entry['bytes']} bytes"
                self.notes.append(f"{entry['messages']} messages ({size}) of a cell's output were cut")
            case "torn_line":
                self.notes.append(f"line {entry['line']} of the journal was torn, as a power loss does")
            case "versions":
                self.versions.setdefault(entry["host"], {}).update(entry["versions"])
            case "chapter_started":
                for chapter in self.chapters:
                    chapter.superseded |= chapter.number == entry["chapter"] and entry.get("again", False)
                self._begin_chapter(ChapterHistory(entry["chapter"], entry["title"], Mode(entry["mode"])))
            case "chapter_finished":
                chapter = self._chapter(entry)
                chapter.outcome, chapter.finished = Outcome(entry["outcome"]), True
                chapter.reason, chapter.seconds = entry.get("reason"), entry.get("seconds")
                chapter.not_run = entry.get("not_run", chapter.not_run)
            case "section_skipped" if entry.get("outside", entry["reason"].startswith("outside")):  # format 3: no flag
                chapter = self._chapter(entry)
                chapter.not_run = [*(chapter.not_run or ()), entry["section"]]
            case "section_started":
                chapter = self._chapter(entry)
                section = SectionHistory(entry["section"], entry["title"], chapter.mode, started=entry["time"])
                section.attempt, section.call = chapter.attempt, entry.get("call", "")
                chapter.sections.append(section)
            case "section_finished":
                section = self._section(entry)
                section.outcome, section.error = Outcome(entry["outcome"]), entry.get("error")
                section.seconds = entry["seconds"]
                section.drift = entry.get("drift", section.error if section.outcome is Outcome.DRIFT else None)
            case "step" | "check" | "gate" | "gate_expected" | "change_started":
                self._section(entry).add(entry)

    def _begin_attempt(self, number: int, entry: Entry) -> None:
        who = (entry["operator"], entry["commit"], entry["dirty"])
        self.attempts.append(Attempt(number, entry["time"], *who, entry.get("accepted", ())))

    def _begin_chapter(self, chapter: ChapterHistory) -> ChapterHistory:
        """Add a run of a chapter. It takes the place of the run in an earlier attempt."""
        chapter.attempt, chapter.format = len(self.attempts) or 1, self.format
        for position, earlier in enumerate(self.chapters):
            if earlier.number == chapter.number and earlier.attempt < chapter.attempt:
                chapter.sections = earlier.sections
                self.chapters[position] = chapter
                return chapter
        self.chapters.append(chapter)
        return chapter

    def _conclude(self) -> None:
        for chapter in self.chapters:
            if not chapter.finished:
                chapter.conclude()

    def _chapter(self, entry: Entry) -> ChapterHistory:
        """Return the last run of the chapter that an entry names. In JupyterLab several can be open at once."""
        for chapter in reversed(self.chapters):
            if chapter.number == entry["chapter"] and chapter.attempt == (len(self.attempts) or 1):
                return chapter
        return self._begin_chapter(ChapterHistory(entry["chapter"], entry.get("title", "")))

    def _section(self, entry: Entry) -> SectionHistory:
        chapter, number = self._chapter(entry), entry["section"] or ""
        last = chapter.sections[-1] if chapter.sections else None
        if last is None or (last.number, last.attempt) != (number, chapter.attempt):
            # events between two sections: there will be no `section_finished`
            last = SectionHistory(number, "", chapter.mode, Outcome.OK, attempt=chapter.attempt)
            chapter.sections.append(last)
        return last


def expected_gates(sections: Iterable[SectionHistory]) -> list[Entry]:
    """Return the gates that the plan in these sections foresees: outages first, otherwise in order, and each once."""
    gates: list[Entry] = []
    seen: set[tuple[str, str]] = set()
    for gate in (gate for section in sections for gate in section.expected):
        consequences = {(gate["chapter"], part) for part in gate.get("consequences", [gate["plan"]])}
        if not consequences <= seen:  # a plan repeats a change in later sections that depend on it
            gates.append(gate)
            seen |= consequences
    return sorted(gates, key=lambda gate: not gate.get("outage"))


def last_runs(sections: Iterable[SectionHistory]) -> list[SectionHistory]:
    """Return the runs that decide the outcome of a chapter. A run takes the place of an earlier one of the same call.

    A run that left something out does not replace a failure or drift: it has not shown that the cause is gone.
    """
    runs: list[SectionHistory] = []
    for section in sections:
        earlier = [run for run in runs if section.repeats(run)]
        position = runs.index(earlier[0]) if earlier else len(runs)
        unresolved = [run for run in earlier if run.outcome.is_failure or run.outcome is Outcome.DRIFT]
        runs = [run for run in runs if not section.repeats(run)]
        runs[position:position] = [*(unresolved if section.omissions and section.ended_well else ()), section]
    return runs
