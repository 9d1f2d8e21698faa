"""Limit `apply --plan` to the changes that the reviewed plan showed. Any other asks at the gate `unplanned-change`.

A change is *within the plan* if the plan listed it and found the same state, or if what differs now is the effect of an
earlier change that was within the plan. For example, a restart is within the plan if a planned change wrote its file.

- `ListedChange`: a change as the plan showed it.
- `ProposedChange`: a change that the apply is about to make.
- `ChangeEffect`: a change that the apply has begun or made. The planned ones are the *causes* that may explain why a
proposed change differs from the listed one.
- `HostLimit.objection` compares the three for one host. `PlanLimit` has the limits of all hosts.

Diffs are compared by the hashes of their lines, and files by *marks*: hashes of their states. A step *touches* the
paths, or other subjects such as apps, that it alters.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import asdict, dataclass, field, replace

lazy import pandas as pd

from runbook._util.hashing import sha256
from runbook.engine.diff import masked_diff
from runbook.engine.gates.cost import STEP_COLUMNS
from runbook.engine.gates.request import GateRequest
from runbook.events import emit
from runbook.secrets import redact

UNPLANNED = "unplanned-change"
EVENT = "effect"

FileMarks = Mapping[str, Sequence[str]]
"""Hashes that identify the states of files, by path. Two states are the same if they share one.

A key that begins with `LISTING` has paths instead. One that begins with `VERSION` has the version of what a step
`touches` behind an API.
"""
LISTING, VERSION = "files of ", "version of "


@dataclass(frozen=True)
class DiffLines:
    """The hashes of the lines that a diff removes and adds. Each copy of a line has its own."""

    removed: frozenset[str] = frozenset()
    added: frozenset[str] = frozenset()

    @classmethod
    def of(cls, diff: str) -> DiffLines:
        """Return the hashes of the removed and the added lines of a diff. Its secrets must be masked already."""
        lines = diff.splitlines()
        if diff.startswith("--- "):  # the header of a unified diff
            lines = lines[2:]

        def hash_lines(sign: str) -> frozenset[str]:
            counts = Counter(line[1:] for line in lines if line.startswith(sign))
            return frozenset(short_hash(f"{copy} {line}") for line, count in counts.items() for copy in range(count))

        return cls(hash_lines("-"), hash_lines("+"))


def short_hash(text: str) -> str:
    """Return the first 16 hexadecimal digits of the SHA-256 of a text."""
    return sha256(text.encode(errors="backslashreplace"))[:16]


@dataclass(frozen=True)
class ListedChange:
    """A step that the plan showed as `would change`. If it is `uncertain`, it depends on other changes."""

    step: str
    lines: DiffLines
    uncertain: bool = False


@dataclass(frozen=True)
class ChangeEffect:
    """What a change of the apply does to its host. It is recorded before the change, and again when it `has_ended`.

    touches: the paths or other subjects that it alters. is_broad: it may alter anything, as a package does.
    added: see `DiffLines`. files: those that it may alter; once it has ended, those that it did, with their marks.
    is_planned: False if it passed the gate. No further change is within the plan because of such a one.
    is_complete: it has ended in the desired state.
    """

    step: str
    touches: frozenset[str] = frozenset()
    added: frozenset[str] = frozenset()
    files: FileMarks = field(default_factory=dict)
    is_broad: bool = False
    is_planned: bool = True
    has_ended: bool = False
    is_complete: bool = False


@dataclass(frozen=True)
class ProposedChange:
    """A change that the apply is about to make on a host, or through the service that `host` names.

    touches, reads: the paths or other subjects that the step alters, and those on which its plan depends.
    activates: the paths that the change puts into effect, if it does nothing else, as a restart does.
    files: the current marks of the files that the step writes or watches.
    is_broad: it may alter anything, as a package does.
    is_part: it belongs to a larger change that was compared as a whole (`part_of_a_change`).
    is_in_use: the diff changes with ordinary work, and is not compared.
    """

    host: str
    step: str
    summary: str
    diff: str = ""
    touches: frozenset[str] = frozenset()
    reads: frozenset[str] = frozenset()
    activates: frozenset[str] = frozenset()
    files: FileMarks = field(default_factory=dict)
    is_broad: bool = False
    is_part: bool = False
    is_in_use: bool = False

    @property
    def lines(self) -> DiffLines:
        """The hashes of the lines of the diff, with secrets masked as in the record of a plan."""
        return DiffLines.of(redact(masked_diff(self.diff)))

    def effect(self, *, is_planned: bool = True) -> ChangeEffect:
        """Return the `ChangeEffect` to record when this change begins. Its files have no marks yet."""
        files = {path: () for path in self.touches if path.startswith("/")}
        return ChangeEffect(redact(self.step), self.touches, self.lines.added, files, self.is_broad, is_planned)

    def shown(self, objection: str) -> str:
        """Return the text for the gate's table: the summary, why the change exceeds the plan, and the masked diff."""
        return f"{self.summary} ({objection})\n{masked_diff(self.diff)}".rstrip()


@dataclass
class HostLimit:
    """The limit for one host or service.

    listed: the changes that the plan showed. files: the marks of the files that the plan saw, by path.
    effects: the changes that the apply has begun or made since, in order.
    """

    listed: list[ListedChange] = field(default_factory=list)
    files: dict[str, Sequence[str]] = field(default_factory=dict)
    effects: list[ChangeEffect] = field(default_factory=list)

    def add(self, effect: ChangeEffect) -> None:
        """Append an effect to `effects`. One that has ended replaces the entry for the beginning of the same step."""
        if effect.has_ended:
            self.effects = [other for other in self.effects if other.has_ended or other.step != effect.step]
        self.effects.append(effect)

    def is_edited(self, path: str, marks: Sequence[str]) -> bool:
        """Return whether someone else has edited a file, whose current state has these `marks`.

        That is so if it is neither as the plan saw it, nor as the apply has left it. The result is False if that cannot
        be known: the plan did not see the file, or a change of it has not ended.
        """
        if path not in self.files or not set(marks).isdisjoint(self.files[path]):
            return False
        last = next((effect for effect in reversed(self.effects) if path in effect.files), None)
        if last is None:
            return True
        return last.has_ended and set(marks).isdisjoint(last.files[path])

    def objection(self, change: ProposedChange) -> str:
        """Return why a change is not within the plan; empty if it is."""
        if change.is_part:
            return ""
        if edited := list(dict.fromkeys(self._find_foreign_edits(change))):
            return f"changed since the plan: {', '.join(edited)}"
        label = redact(change.step)
        listings = [listing for listing in self.listed if listing.step == label]
        causes = [effect for effect in self.effects if effect.is_planned]
        if change.touches & change.files.keys():
            # A file is replaced whole or not at all, so an incomplete attempt of this step explains no difference.
            causes = [cause for cause in causes if cause.step != label or cause.is_complete]
        if listings and change.is_in_use:
            return ""
        if any(_is_as_listed(change, listing, causes) for listing in listings):
            return ""
        if self._is_caused_by(change, causes):
            return ""
        return "the plan showed another difference" if listings else "not in the plan"

    def _find_foreign_edits(self, change: ProposedChange) -> Iterator[str]:
        """Yield the files and subjects of a change that someone else has edited, created or removed since the plan.

        Only those for which the plan recorded marks are compared.
        """
        for key, marks in change.files.items():
            if key not in self.files:
                continue
            if key.startswith(LISTING):
                created_or_removed = sorted(set(marks) ^ set(self.files[key]))
                yield from (path for path in created_or_removed if not self._may_have_altered(path))
            elif key.startswith(VERSION):
                subject = key.removeprefix(VERSION)
                if set(marks).isdisjoint(self.files[key]) and not self._may_have_altered(subject):
                    yield subject
            elif self.is_edited(key, marks):
                yield key

    def _may_have_altered(self, subject: str) -> bool:
        """Return whether this apply may itself have altered a path or subject, or a directory that contains it."""
        if any(effect.is_broad for effect in self.effects):
            return True
        return any(_is_within(subject, path) for effect in self.effects for path in effect.touches)

    def _is_caused_by(self, change: ProposedChange, causes: Sequence[ChangeEffect]) -> bool:
        """Return whether `change` is needed only because of `causes`, the planned changes so far, even if not listed.

        It is if it activates a path that they altered, if it rewrites only files that they wrote and the plan saw, or
        if it removes only lines that they added.
        """
        written = {path for cause in causes if cause.has_ended for path in cause.files}
        for path in written.union(*(cause.touches for cause in causes)):
            if any(_is_within(path, watched) for watched in change.activates):
                return True
        if own_files := change.touches & change.files.keys():
            return own_files <= (written & self.files.keys())
        removed = change.lines.removed
        return bool(removed) and removed <= _collect_added_lines(
            cause for cause in causes if cause.touches & change.touches
        )


def _is_within(path: str, directory: str) -> bool:
    """Return whether `path` is `directory`, or lies below it."""
    return f"{path}/".startswith(f"{directory}/")


def _collect_added_lines(causes: Iterable[ChangeEffect]) -> frozenset[str]:
    """Return the hashes of all lines that these changes have added."""
    return frozenset(line for cause in causes for line in cause.added)


def _is_as_listed(change: ProposedChange, listing: ListedChange, causes: Sequence[ChangeEffect]) -> bool:
    """Return whether a change is the listed one, a part of it, or what the planned changes so far have made of it.

    Two tests recur below. It has the *same aim* if it adds only lines that the listed change adds. It starts from a
    *known state* if it removes only lines that the listed change removes, or that `causes` have added.
    """
    lines = change.lines
    has_same_aim = lines.added <= listing.lines.added
    if lines == DiffLines():  # a change without a diff matches only a listing without one
        has_same_aim = lines == listing.lines
    added_earlier = _collect_added_lines(cause for cause in causes if cause.touches & change.touches)
    is_known_state = lines.removed <= (listing.lines.removed | added_earlier)
    if has_same_aim and is_known_state:
        return True
    attempts = [cause for cause in causes if cause.step == listing.step]
    if attempts and not attempts[-1].is_complete:
        # A failed change may have left any state, and a failed restart needs a start.
        return has_same_aim or listing.uncertain or not change.touches
    if any(cause.added >= listing.lines.added for cause in attempts):
        return False  # the listed change was made, so this is a new difference
    if any(cause.is_broad or cause.touches & change.reads for cause in causes):
        # An earlier change has altered what this step depends on, so the plan could not show its exact diff.
        writes_marked_file = bool(change.touches & change.files.keys())
        return listing.uncertain or has_same_aim or is_known_state or writes_marked_file
    if attempts and has_same_aim:  # such as the stop of a daemon that the apply has restarted
        return True
    if not listing.uncertain:
        return False
    # A service did not answer the plan. Either the apply has started it on this host, or the change only creates.
    return any(not cause.touches for cause in causes) or not lines.removed


@dataclass
class PlanLimit:
    """The limit that the plan with the name `plan` sets, by host or service."""

    plan: str
    hosts: dict[str, HostLimit] = field(default_factory=dict)

    def on(self, host: str) -> HostLimit:
        """Return the limit of a host or service. If it has none, an empty one is added to `hosts`."""
        return self.hosts.setdefault(host, HostLimit())

    def requests(self, changes: Iterable[ProposedChange]) -> list[GateRequest]:
        """Return one request for the gate `unplanned-change` that lists the changes outside the plan; empty if none."""
        rows = []
        for change in changes:
            if objection := self.on(change.host).objection(change):
                rows.append((change.host, change.step, change.shown(objection)))
        if not rows:
            return []
        hosts = ", ".join(dict.fromkeys(host for host, _, _ in rows))
        return [GateRequest(UNPLANNED, f"{UNPLANNED} on {hosts}", pd.DataFrame(rows, columns=list(STEP_COLUMNS)))]

    @contextmanager
    def making(self, changes: Sequence[ProposedChange]) -> Iterator[None]:
        """Record the effects of `changes` before the `with` block, and again as complete if it ends without an error.

        Steps inside the block count as parts of these changes, and are not compared with the plan.
        """
        effects = []
        for change in changes:
            is_planned = not self.on(change.host).objection(change)
            effects.append((change.host, change.effect(is_planned=is_planned)))
        for host, effect in effects:
            self.record(host, effect)
        with part_of_a_change():
            yield
        for host, effect in effects:
            self.record(host, replace(effect, has_ended=True, is_complete=True))

    def record(self, host: str, effect: ChangeEffect) -> None:
        """Add an effect, and write it to the journal for later chapters and attempts. Raises RecordError."""
        sets = {"touches": sorted(effect.touches), "added": sorted(effect.added)}
        emit(event=EVENT, plan=self.plan, host=host, **(asdict(effect) | sets))
        self.on(host).add(effect)


_is_part: ContextVar[bool] = ContextVar("is_part", default=False)


@contextmanager
def part_of_a_change() -> Iterator[None]:
    """Let the steps inside run without a comparison with the reviewed plan. Their own gates still ask.

    This is for the parts of a procedure that the plan showed as a whole, at a gate or as one step.
    """
    token = _is_part.set(True)
    try:
        yield
    finally:
        _is_part.reset(token)


def is_part_of_a_change() -> bool:
    """Return whether the caller runs inside a `with part_of_a_change()` block."""
    return _is_part.get()
