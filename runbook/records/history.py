"""The history of a rollout: its chapters and their sections, reconstructed from events.

`record.json`, the report, `runbook record list` and the summary of a chapter are derived from these classes.
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

from runbook.engine import outcomes
from runbook.engine.modes import Mode, Status, Verdict
from runbook.engine.outcomes import Outcome
from runbook.engine.typed_events import (
    ActiveCheckEvent,
    ChangeStarted,
    ChapterFinished,
    ChapterStarted,
    CheckEvent,
    ExpectedGate,
    GateEvent,
    NoteEvent,
    SectionFinished,
    SectionSkipped,
    SectionStarted,
    StepEvent,
    Stopped,
    TypedEvent,
    decode,
)
from runbook.records.journal import Entry
from runbook.records.machines import Machines
from runbook.records.planned_changes import count_changes
from runbook.records.section_history import SectionHistory, last_runs
from runbook.records.undone import find_undone
from runbook.records.upgrade import FormatTraits, remove_outdated_note, traits_of, upgrade_entry
from runbook.views.next_action import NextAction

NO_END = "ended without reporting a result"
OPENED = ("record", "site", "mode", "operator", "commit", "dirty", "parameters")
"""Fields of the first entry of a journal. It also contains `format`."""
INPUTS = ("site_file", "options", "sources")
"""Fields of the first entry of each attempt that name its inputs, since format 3."""
FURTHER_INPUTS = ("selection", "plan", "retried", "fleet", "route_hashes", "sources_in_effect", "defaults", "sitting")
"""The same since format 4, where they apply: the selected chapters, the reviewed plan, the record that is retried, the
job of a fleet run, what `ssh.config` resolved to, and the `runbook open` in which it ran. A record with `route_hashes`
also has all `further_sources`."""
UNKNOWN = "started, result unknown"


@dataclass
class ChapterHistory:
    """A run of a chapter. `reason` states why it failed or died, unless its sections give the reason.

    A resumed rollout continues it: `attempt` is the last one, and `sections` are those of all attempts.

    `not_run` has the numbers of the sections that are outside the range, or whose cells were not run. It is None if a
    chapter that was opened by hand does not report them. `format` is that of the record.
    `standing` is its last account of what it has changed, and `way_on` the hint and the command that go with it
    (`runbook.engine.changing.record_standing`).
    `interruption` names the request after which it stopped at a safe point, since format 7.

    `started` is the entry that began it. `notebook` names the one that its kernel has kept, since format 8.
    """

    number: str
    title: str
    mode: Mode = Mode.APPLY
    outcome: Outcome = Outcome.DIED  # until it reports another one
    reason: str | None = None
    seconds: float | None = None
    finished: bool = False
    attempt: int = 1
    sections: list[SectionHistory] = field(default_factory=list)
    not_run: list[str] | None = None
    format: int = 4
    standing: Sequence[str] = ()
    way_on: NextAction = field(default_factory=NextAction)
    interruption: str | None = None
    started: Entry = field(default_factory=dict, repr=False)
    notebook: str = ""

    @property
    def traits(self) -> FormatTraits:
        return traits_of(self.format)

    @property
    def is_by_hand(self) -> bool:
        """Whether a person has run its cells, and so may have repeated some."""
        return bool(self.started.get("by_hand"))

    @property
    def has_changed(self) -> bool:
        return any(section.has_changed for section in self.sections)

    @property
    def outcome_text(self) -> str:
        """The outcome as it is shown: `interrupted` in place of `died`, after a clean stop."""
        if self.outcome is Outcome.DIED and self.interruption:
            return outcomes.INTERRUPTED
        return self.outcome.value

    def set_interruption(self, reason: str | None) -> None:
        """Set `interruption`, and mark the section that it has cut short."""
        self.interruption = reason
        if (last := self.last_section) and last.outcome is Outcome.DIED:
            last.is_interrupted = reason is not None

    @property
    def counted(self) -> list[SectionHistory]:
        """The sections that make up the chapter: those of its last run, and earlier ones that ended well.

        An earlier one counts only until a later attempt repeats it. Of the cells that a person has run
        several times, the last runs count.
        """
        if self.is_by_hand:
            last = {id(section) for section in last_runs(section for section in self.sections if section.name)}
            return [section for section in self.sections if id(section) in last or not section.name]

        def is_repeated(section: SectionHistory) -> bool:
            """Return whether a later attempt has run this section again."""
            later = (other for other in self.sections if other.attempt > section.attempt)
            return self.traits.replaces_repeated_sections and any(other.repeats(section) for other in later)

        return [
            section
            for section in self.sections
            if section.attempt == self.attempt or (section.ended_well and not is_repeated(section))
        ]

    @property
    def last_section(self) -> SectionHistory | None:
        """The section that the last run began last, if any.

        Events between two sections do not count: a chapter takes its files back after a failure.
        """
        sections = [section for section in self.sections if section.attempt == self.attempt]
        if self.traits.ends_with_last_section:
            sections = [section for section in sections if section.name]
        return sections[-1] if sections else None

    def achieved_by(self, kept: Iterable[SectionHistory]) -> Outcome:
        """Return the worst outcome of the `kept` sections, at least `changed` if any section changed something."""
        changed = [Outcome.CHANGED] if self.has_changed else []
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
        last = self.last_section
        if last is not None and last.outcome is Outcome.FAILED:
            self.outcome, self.reason = Outcome.FAILED, last.error
        else:
            self.outcome, self.reason = Outcome.DIED, self.interruption or NO_END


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
    reason: str = ""


@dataclass
class History:
    """One run or rollout. `stopped` is the reason if its last attempt was cut short, as by a signal or an error.

    `opened` has its `OPENED` fields.
    `inputs` describes how the rollout was started: `INPUTS` and `FURTHER_INPUTS`.
    `stored` contains values that chapters need again if they are resumed, by the number of the chapter and their name.
    `choices` has what the rollout resolved (`runbook.engine.choices`), or took from its plan, by the same keys.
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
    choices: dict[str, dict[str, str]] = field(default_factory=dict)
    undo_log: dict[str, Entry] = field(default_factory=dict)
    """The last entry of each host (`runbook.engine.undo.undo_log`)."""
    rolled_back_in: int = 0
    """The last attempt in which a rollback put files back."""
    results: list[Entry] = field(default_factory=list)
    """What sections returned in the last attempt (`runbook.records.results`). Earlier results may be out of date."""
    note_levels: dict[str, str] = field(default_factory=dict)
    """The level that each of the `notes` had last (`runbook.events.NoteLevel`)."""
    earlier_notes: set[str] = field(default_factory=set)
    """Those of the `notes` that only an earlier attempt has made."""
    conclusion: Entry = field(default_factory=dict)
    """The last conclusion of the last attempt, if any (`runbook.records.conclusion`)."""
    parameter_sources: dict[int, Entry] = field(default_factory=dict)
    """By attempt, the parameter `file`, its git `commit` and whether it was `dirty`; since format 6."""
    scripts: dict[str, str] = field(default_factory=dict, repr=False)
    """The text of each script and request by its key, since format 6 (`runbook.hosts.executions`)."""
    reasons: list[str] = field(default_factory=list)
    """Why it was run, in the operators' words: the reasons of the record, its attempts and its runs, each once."""
    _is_signalled: bool = field(default=False, init=False, repr=False)
    _machines: Machines | None = field(default=None, init=False, repr=False, compare=False)

    @classmethod
    def of(cls, entries: Iterable[Entry]) -> History:
        """Return the history that the entries of a journal describe. They may be only the last part of the journal."""
        history = cls()
        history.extend(entries)
        return history

    def extend(self, entries: Iterable[Entry]) -> None:
        for stored in entries:
            for entry in upgrade_entry(stored, self.format, self.operation):
                self._add_entry(entry)
        self._settle_outcomes()

    @property
    def traits(self) -> FormatTraits:
        return traits_of(self.format)

    @property
    def mode(self) -> Mode:
        return Mode(self.opened["mode"])

    @property
    def reason(self) -> str:
        """All `reasons` as one text; empty if none was given."""
        return "; ".join(self.reasons)

    @property
    def options(self) -> Mapping[str, Any]:
        """The options of the command (`RolloutRequest.recorded`); empty for a run that no rollout has started."""
        return {} if self.request.get("standalone") else self.request

    @property
    def request(self) -> Mapping[str, Any]:
        """The same, or, since format 9, the options of the command that equals a notebook's standalone run."""
        return self.inputs.get("options") or {}

    @property
    def sources_in_effect(self) -> dict[str, str]:
        """The hashes of the input files by name, those of parameter files without their accepted warnings."""
        return {**self.inputs["sources"], **(self.inputs.get("sources_in_effect") or {})}

    @property
    def operation(self) -> str | None:
        """The name of the operation that the command ran; None if it ran chapters."""
        return self.options.get("operation")

    @property
    def arguments(self) -> Mapping[str, Any]:
        """The parameters that the command gave to its operation."""
        return self.options.get("parameters") or {}

    @property
    def sections(self) -> list[SectionHistory]:
        return [section for chapter in self.chapters for section in chapter.sections]

    @property
    def current_sections(self) -> list[SectionHistory]:
        """The `sections` without those of a plan that were repeated."""
        counted = {id(section) for chapter in self.chapters for section in chapter.counted}
        return [section for section in self.sections if section.mode is not Mode.PLAN or id(section) in counted]

    @property
    def outcome(self) -> Outcome:
        """The worst outcome of the chapters; `died` if the rollout was stopped or no chapter was started.

        It is `changed` or worse if any chapter has changed something.
        """
        if self.stopped or not self.chapters or any(chapter.interruption for chapter in self.chapters):
            return Outcome.DIED
        reached = [chapter.outcome for chapter in self.chapters]
        if self.traits.counts_each_change and any(chapter.has_changed for chapter in self.chapters):
            reached.append(Outcome.CHANGED)
        return outcomes.worst(reached)

    @property
    def interruption(self) -> str | None:
        """The request after which the run stopped cleanly; None without one, or if a chapter reported nothing."""
        if any(chapter.outcome_text == Outcome.DIED for chapter in self.chapters):
            return None
        if self._is_signalled:
            return self.stopped
        return next((chapter.interruption for chapter in self.chapters if chapter.interruption), None)

    @property
    def outcome_text(self) -> str:
        """The outcome as it is shown: `interrupted` in place of `died`, after a clean stop."""
        return outcomes.INTERRUPTED if self.interruption else self.outcome.value

    @property
    def unknown(self) -> list[str]:
        """A line for each change that was started and has no result, except in sections that were run again.

        For a chapter that was cut off, its own account takes their place, if it gave one.
        """
        lines: list[str] = []
        for chapter in self.chapters:
            if standing := self._list_account(chapter):
                lines += standing
                continue
            for section in chapter.counted:
                place = f"section {section.number}: " if section.number else ""
                lines += [f"{place}{UNKNOWN}: {host}: {label}" for host, label in section.unknown]
        return lines + self.describe_open_restarts()

    @property
    def awaits_rollback(self) -> bool:
        """Whether a rollback is due, and has not ended."""
        return any(restart["failed"] is not None for entry in self.undo_log.values() for restart in entry["restarts"])

    def describe_open_restarts(self) -> list[str]:
        """Return a line for each begun rollback, and each restart of a running daemon, not known to have ended."""
        lines = []
        for host, entry in self.undo_log.items():
            for restart in entry["restarts"]:
                if not restart.get("has_begun", True):  # the journals of 0.5.0 have no others
                    continue
                if restart["failed"] is not None:
                    lines.append(f"{host}: the rollback of {restart['label']} is not finished; the next apply ends it")
                elif restart["former"]["instance"] and not restart["irreversible"]:
                    lines.append(f"{host}: {restart['label']} is not known to be back; the next apply checks that")
        return lines

    @property
    def standing(self) -> list[str]:
        """The lines in which unfinished chapters state what they changed and what to do next, and the open restarts."""
        return [
            line for chapter in self.chapters for line in self._list_account(chapter)
        ] + self.describe_open_restarts()

    def _list_account(self, chapter: ChapterHistory) -> Sequence[str]:
        """Return a chapter's own account of its changes and of the way on, if that holds; otherwise ()."""
        if not self.holds_account(chapter):
            return ()
        way_on = ": ".join(filter(None, [chapter.way_on.text, chapter.way_on.command]))
        return [*chapter.standing, *filter(None, [way_on])]

    def build_resume_command(self, argument: str) -> str:
        """Return the command that continues this run. `argument` names its record, quoted for a shell."""
        command = f"operate {self.operation}" if self.operation else "apply"
        return f"runbook {command} --resume {argument}"

    def holds_account(self, chapter: ChapterHistory) -> bool:
        """Return whether a chapter's `standing` tells how it has ended.

        One without a way on was written only for the case that the chapter is cut off.
        """
        is_cut_off = bool(self.stopped or chapter.interruption) or chapter.outcome is Outcome.DIED
        if chapter.way_on:
            return is_cut_off or chapter.outcome.is_failure
        return is_cut_off and bool(chapter.standing)

    @property
    def unfinished(self) -> list[str]:
        """After `--retry-failed`: a line for each unfinished part of the earlier rollout, and the command to resume."""
        retried = self.inputs.get("retried") or {}
        lines = [f"still unfinished: {part}" for part in retried.get("unfinished", ())]
        return [*lines, f"to finish it, run: runbook apply --resume {retried['record']}"] if lines else []

    @property
    def hosts(self) -> list[str]:
        return [host["name"] for host in self.opened["parameters"]["hosts"]]

    def machines_of(self, step: StepEvent) -> Sequence[str]:
        """Return the machines that a step concerns. Most steps of a service, such as an app, concern none."""
        if self._machines is None:
            self._machines = Machines.of(self.opened["parameters"])
        if self.traits.names_machines:
            return self._machines.of_step(step)
        return self._machines.of_earlier_step(step)

    def describe_parameters(self, attempt: int) -> str:
        """Return the parameter file of an attempt with its commit, as far as the record has them."""
        source = self.parameter_sources.get(attempt)
        if source is None:
            return f"{self.inputs.get('site_file') or 'a file'}, whose commit this record does not have"
        if source["commit"] is None:
            return f"{source['file']}, not under git"
        changes = ", with uncommitted changes" if source["dirty"] else ""
        return f"{source['file']} at commit {source['commit'][:12]}{changes}"

    @property
    def counts(self) -> dict[str, int]:
        """The number of steps by status, and the number of checks. `failed` includes steps on unreachable hosts.

        If a section was run again, only its last run counts, plus the changes made by its earlier runs. A plan counts
        each change once, and apart from those that it cannot know (`count_changes`). A change that was rolled back
        counts as that, and neither it nor its rollback as `changed`. One that was sent, and has failed, is
        `unconfirmed` too.
        """
        return self._count([section for chapter in self.chapters for section in chapter.counted])

    def _count(self, sections: Sequence[SectionHistory], checked: Sequence[SectionHistory] = ()) -> dict[str, int]:
        """Return `counts` for these sections, with the changes of all others, and the checks of the `checked` too."""
        identities = set(map(id, sections))
        redone = [section for section in self.sections if id(section) not in identities]
        steps = Counter(step.status for section in sections for step in section.steps)
        steps[Status.CHANGED] += sum(step.status == Status.CHANGED for part in redone for step in part.steps)
        checks = Counter(check.verdict for section in (*sections, *checked) for check in section.checks)
        rare = {"kept": steps[Status.KEPT], "not_evaluated": checks[Verdict.NOT_EVALUATED]}
        rare["unknown"] = sum(len(section.unknown) for section in sections)
        undone = find_undone(self.sections) if self.traits.counts_rollbacks else []
        if self.traits.announces_values:
            sent = (step for section in self.sections for _, step in section.sent if step is not None)
            failed = {id(step) for step in sent if step.status in (Status.FAILED, Status.UNREACHABLE)}
            rare["unconfirmed"] = len(failed - {id(step) for step, _ in undone})
        if undone:
            rare["rolled_back"] = len({id(step) for step, _ in undone if step.status == Status.CHANGED})
            steps[Status.CHANGED] -= rare["rolled_back"] + len(undone)
        differing = {"would_change": steps[Status.WOULD_CHANGE]}
        if self.traits.marks_uncertain_steps and self.mode is Mode.PLAN:
            planned = count_changes(step for section in sections for step in section.steps)
            differing = {name: count for name, count in planned.items() if count or name == "would_change"}
        return {
            "changed": steps[Status.CHANGED],
            "ok": steps[Status.OK],
            "failed": steps[Status.FAILED] + steps[Status.UNREACHABLE],
            **differing,
            "skipped": steps[Status.SKIPPED],
            "checks": checks.total(),
            **{name: count for name, count in rare.items() if count},
        }

    @property
    def differences(self) -> list[str]:
        """Differences from the parameters that were found but not removed, one line each."""
        return [line for chapter in self.chapters for line in chapter.differences(self.hosts)]

    @property
    def failures(self) -> list[tuple[ChapterHistory, str]]:
        """A pair of chapter and reason for each reason why a chapter failed or died."""
        return [(chapter, line) for chapter in self.chapters for line in chapter.failures(self.hosts)]

    def validate(self) -> None:
        """Compute all derived values once, so that malformed entries raise an error here and not during display.

        Raises LookupError, TypeError, ValueError or AttributeError.
        """
        str([self.mode, self.outcome, self.counts, self.differences, self.failures])
        datetime.fromisoformat(self.started)
        datetime.fromisoformat(self.finished)

    def _add_entry(self, entry: Entry) -> None:
        self.started = self.started or entry["time"]
        self.finished = entry["time"]
        match event := decode(entry):
            case StepEvent() | CheckEvent() | GateEvent() | ExpectedGate() | ChangeStarted() | ActiveCheckEvent():
                self._find_or_begin_section(event).add(event)
            case NoteEvent():
                remove_outdated_note(self.notes, event.text)
                self.notes.append(event.text)
                self.note_levels[event.text] = event.level
                self.earlier_notes.discard(event.text)
            case SectionStarted():
                chapter = self._find_or_begin_chapter(event)
                section = SectionHistory(event.section or "", event.title, chapter.mode, started=event.time)
                section.attempt, section.call = chapter.attempt, event.call
                chapter.sections.append(section)
            case SectionFinished():
                section = self._find_or_begin_section(event)
                section.outcome, section.error, section.seconds = Outcome(event.outcome), event.error, event.seconds
                section.failure, section.drift = event.failure, event.drift
            case SectionSkipped(outside=True):
                chapter = self._find_or_begin_chapter(event)
                chapter.not_run = [*(chapter.not_run or ()), event.section or ""]
            case ChapterStarted():
                chapter = self._begin_chapter(
                    ChapterHistory(event.chapter, event.title, Mode(event.mode), started=entry)
                )
                chapter.notebook = event.notebook and f"{event.notebook}.ipynb"
                self._add_reason(event.reason)
            case ChapterFinished():
                chapter = self._find_or_begin_chapter(event)
                chapter.outcome, chapter.finished = Outcome(event.outcome), True
                chapter.reason, chapter.seconds = event.reason, event.seconds
                if event.not_run is not None:
                    chapter.not_run = event.not_run
                chapter.set_interruption(event.interruption)
            case Stopped():
                self.stopped, self._is_signalled = event.reason, event.interrupted
            case _:
                self._add_untyped_entry(entry, event)

    def _add_untyped_entry(self, entry: Entry, place: TypedEvent) -> None:
        """Add an entry that only this class reads, or whose content has a reader of its own."""
        match entry["event"]:
            case "would_send" | "sent" | "returned":
                if "text" in entry:
                    self.scripts[entry["script"]] = entry["text"]
                self._find_or_begin_section(place).executions.add(
                    {**entry, "text": self.scripts.get(entry["script"], "")}
                )
            case "record_opened":
                self.opened = {name: entry[name] for name in OPENED}
                if "version" in entry:  # since 0.2.0
                    self.opened["version"] = entry["version"]
                self.format = entry["format"]
                self.inputs = {name: entry.get(name) for name in (*INPUTS, *FURTHER_INPUTS)}
                self._begin_attempt(1, entry)
            case "attempt_started":
                self._settle_outcomes()
                self.stopped, self.closed, self._is_signalled = None, False, False
                self.results = []
                self.conclusion = {}
                self.earlier_notes = set(self.notes)
                self.opened["parameters"] = entry.get("parameters", self.opened["parameters"])
                self.inputs |= {name: entry[name] for name in INPUTS}
                if entry.get("accepted"):  # the plan was made for other files
                    self.inputs["plan"] = None
                self.inputs |= {name: entry[name] for name in FURTHER_INPUTS if entry.get(name)}
                self.format = entry.get("format", self.format)
                if entry.get("afresh") or entry.get("accepted"):
                    self.valid_from = entry["attempt"]
                self._begin_attempt(entry["attempt"], entry)
            case "result":
                self.results.append({name: entry[name] for name in entry if name not in ("event", "seq", "prev")})
            case "conclusion":
                self.conclusion = entry
            case "stored":
                self.stored[entry["chapter"], entry["name"]] = entry["value"]
            case "undo_log":
                self.undo_log[entry["host"]] = entry
            case "rollback":
                self.rolled_back_in = len(self.attempts)
            case "standing":
                chapter = self._find_or_begin_chapter(place)
                chapter.standing = entry["lines"]
                chapter.way_on = NextAction(entry.get("hint", ""), entry.get("command", ""))
            case "chosen":
                self.choices.setdefault(entry["chapter"], {})[entry["name"]] = entry["value"]
            case "record_closed":
                self.closed = True
            case "interrupted":
                self._find_or_begin_chapter(place).set_interruption(entry["reason"])
            case "output_cut":
                size = f"{entry['characters']} characters" if "characters" in entry else f"{entry['bytes']} bytes"
                self.notes.append(f"{entry['messages']} messages ({size}) of a cell's output were cut")
            case "torn_line":
                self.notes.append(f"line {entry['line']} of the journal was torn, as a power loss does")
            case "versions":
                self.versions.setdefault(entry["host"], {}).update(entry["versions"])

    def _begin_attempt(self, number: int, entry: Entry) -> None:
        """Append an attempt, and store the reason, the parameter source and the choices in its first entry."""
        who = (entry["operator"], entry["commit"], entry["dirty"])
        reason = entry.get("reason") or (entry.get("options") or {}).get("reason") or ""
        self.attempts.append(Attempt(number, entry["time"], *who, entry.get("accepted", ()), reason))
        self._add_reason(reason)
        self._machines = None
        if "parameter_source" in entry:
            self.parameter_sources[number] = entry["parameter_source"]
        for chapter, chosen in entry.get("choices", {}).items():
            self.choices.setdefault(chapter, {}).update(chosen)

    def _add_reason(self, reason: str | None) -> None:
        if reason and reason not in self.reasons:
            self.reasons.append(reason)

    def _begin_chapter(self, chapter: ChapterHistory) -> ChapterHistory:
        """Add a run of a chapter, and return it. It replaces the run of an earlier attempt, and takes its sections."""
        chapter.attempt, chapter.format = len(self.attempts) or 1, self.format
        for position, earlier in enumerate(self.chapters):
            if earlier.number == chapter.number and earlier.attempt < chapter.attempt:
                chapter.sections = earlier.sections
                self.chapters[position] = chapter
                return chapter
        self.chapters.append(chapter)
        return chapter

    def _settle_outcomes(self) -> None:
        """Set the outcome of unfinished chapters."""
        for chapter in self.chapters:
            if not chapter.finished:
                chapter.conclude()

    def _list_runs(self, event: TypedEvent) -> Iterable[ChapterHistory]:
        """Return the runs of an event's chapter in this attempt, the last one first."""
        attempt = len(self.attempts) or 1
        return (run for run in reversed(self.chapters) if run.number == event.chapter and run.attempt == attempt)

    def _find_or_begin_chapter(self, event: TypedEvent) -> ChapterHistory:
        """Return the run to which an event belongs. Add one if there is none."""
        for chapter in self._list_runs(event):
            return chapter
        return self._begin_chapter(ChapterHistory(event.chapter, event.stored.get("title", "")))

    def _find_or_begin_section(self, event: TypedEvent) -> SectionHistory:
        """Return the section to which an event belongs. Append an untitled one for an event between sections."""
        chapter, number = self._find_or_begin_chapter(event), event.section or ""
        last = chapter.sections[-1] if chapter.sections else None
        is_ended_cell = last is not None and not last.number and last.seconds is not None
        if last is None or is_ended_cell or (last.number, last.attempt) != (number, chapter.attempt):
            # events between two sections: there will be no `section_finished`
            last = SectionHistory(number, "", chapter.mode, Outcome.OK, attempt=chapter.attempt)
            chapter.sections.append(last)
        return last
