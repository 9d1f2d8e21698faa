"""Remember on each host what a numbered notebook has added, and report what it no longer declares.

Each *addition* has a note in `added/` of the state directory. docs/record-format.md describes the format.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import PurePosixPath

import msgspec

from runbook._util.decoding import from_json
from runbook._util.hashing import sha256
from runbook._util.shell_text import Sh, quote, sh
from runbook.engine.change import Change
from runbook.engine.hosts import Hosts
from runbook.engine.step import FactStep
from runbook.errors import StepFailed
from runbook.events import Note, emit_note
from runbook.hosts.facts import HostFacts, Unknown
from runbook.hosts.facts.containers import InspectedContainer
from runbook.hosts.facts.fact import AnyFact
from runbook.hosts.facts.files import FileTree, LinkStatus
from runbook.hosts.ssh.state_directory import state_path
from runbook.steps.containers import Container
from runbook.steps.cron import Cron
from runbook.steps.files import Directory, File
from runbook.steps.sysctl import Sysctl
from runbook.steps.units import ReportOnlyStep

FORMAT = 1
_CONTAINER = "container:"


class Addition(msgspec.Struct, frozen=True):
    """What the step `label` of a `notebook` creates: a path, or `container:NAME`. `removal` says how to remove it."""

    subject: str
    label: str
    removal: str
    notebook: str
    format: int = FORMAT

    @classmethod
    def of(cls, step: FactStep, notebook: str) -> Addition | None:
        """Return what a step creates; None if that is nothing, or not known."""
        match step:
            case Cron(absent=False) | Sysctl(absent=False):
                subject, removal = step.path, f"apply {type(step).__name__}({step.name!r}, absent=True)"
            case File():
                subject, removal = step.path, f"apply Absent({step.path!r})"
            case Directory():
                subject, removal = step.path, f"empty it, and run `rmdir {quote(step.path)}` there"
            case Container():
                subject, removal = (
                    f"{_CONTAINER}{step.name}",
                    f"run `docker rm -f {step.name}`, which deletes its own files",
                )
            case _:
                return None
        return cls(subject, step.label, removal, notebook)

    @property
    def note(self) -> str:
        return state_path("added", f"{sha256(self.subject.encode(errors='surrogateescape'))[:16]}.json")

    @property
    def fact(self) -> AnyFact:
        """The fact that is missing unless it exists."""
        name = self.subject.removeprefix(_CONTAINER)
        return LinkStatus(name) if name == self.subject else InspectedContainer(name)


@dataclass(frozen=True)
class Undeclared(ReportOnlyStep):
    """Reports an addition that still exists, although its notebook no longer declares it."""

    addition: Addition

    @property
    def label(self) -> str:
        return self.addition.label

    @property
    def needed_facts(self) -> Sequence[AnyFact]:
        return (self.addition.fact,)

    def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        addition = self.addition
        if host.value(addition.fact) is None:
            return None
        ways = f"to remove it, {addition.removal}; to keep it, apply it in a notebook or delete {addition.note}"
        return Change(f"this notebook has added it, and no longer declares it: {ways}", kept=True)


@contextmanager
def remembering_additions(hosts: Hosts, steps: Mapping[str, Sequence[FactStep]], notebook: str) -> Iterator[None]:
    """After the block has applied these steps, note what they have created, or taken over from another notebook.

    It warns if a host cannot store a note. A host that cannot be read is left to its steps.
    """

    def list_unnoted(host: HostFacts) -> list[Addition]:
        declared = [addition for step in steps[host.name] if (addition := Addition.of(step, notebook))]
        host.load([_ask_notes(), *(addition.fact for addition in declared)] if declared else [])
        noted = {addition.subject: addition for addition in _read_notes(host)} if declared else {}
        new = (item for item in declared if noted.get(item.subject) != item)
        return [item for item in new if item.subject in noted or host.value(item.fact) is None]

    found = hosts.examine(list_unnoted)
    unnoted = {name: items for name, items in found.items() if items and not isinstance(items, Unknown)}
    try:
        yield
    finally:  # a call that fails may have added some
        made = hosts.only(*unnoted).examine(lambda host: _select_existing(host, unnoted[host.name]))
        _update_notes(hosts, made, note_script)


def _select_existing(host: HostFacts, additions: Sequence[Addition]) -> list[Addition]:
    host.load(addition.fact for addition in additions)
    return [addition for addition in additions if host.value(addition.fact) is not None]


def note_script(additions: Iterable[Addition]) -> Sh:
    """Return the sh text that writes the notes of these additions."""
    notes = (sh(t"printf '%s\\n' {msgspec.json.encode(item).decode()} > {item.note}\n") for item in additions)
    return sh(t"set -e\numask 077\nmkdir -p {state_path('added')}\n{Sh('').join(notes)}")


def forget_removed(hosts: Hosts, notebook: str) -> None:
    """Delete the notes of a notebook's additions that are gone: whoever creates such a path next, it is theirs."""

    def list_gone(host: HostFacts) -> list[Addition]:
        own = [addition for addition in _read_notes(host) if addition.notebook == notebook]
        existing = _select_existing(host, own)
        return [addition for addition in own if addition not in existing]

    _update_notes(hosts, hosts.examine(list_gone), lambda gone: sh(t"rm -f {[item.note for item in gone]}"))


def _update_notes(
    hosts: Hosts, additions: Mapping[str, list[Addition] | Unknown], script: Callable[[list[Addition]], str]
) -> None:
    """Run the `script` for its additions on each host that has some. Warn where it fails."""
    for name, own in additions.items():
        if own and not isinstance(own, Unknown) and not (output := hosts.only(name).run(script(own))[name]).ok:
            emit_note(Note.warning(f"{name}: could not note what this notebook has added: {output.failure()}"))


def list_undeclared(
    hosts: Hosts, steps: Mapping[str, Sequence[FactStep]], ran: Collection[tuple[str, str]], notebook: str
) -> tuple[dict[str, list[Undeclared]], list[str]]:
    """Return by host the additions of a notebook that exist, and of which none of its `steps` speaks.

    `ran`: the host and label of each step with a result, however it was applied.
    The second result has the reason for each host whose notes cannot be read.
    """

    def list_on(host: HostFacts) -> list[Undeclared]:
        own = [addition for addition in _read_notes(host) if addition.notebook == notebook]
        own = [addition for addition in own if (host.name, addition.label) not in ran]
        used = {subject for step in steps.get(host.name, ()) for subject in step.touches | step.reads}
        used |= {str(parent) for subject in used for parent in PurePosixPath(subject).parents}
        return list(map(Undeclared, _select_existing(host, [item for item in own if item.subject not in used])))

    found = hosts.examine(list_on)
    unknown = [f"{name}: {left}" for name, left in found.items() if isinstance(left, Unknown)]
    return {name: left for name, left in found.items() if left and not isinstance(left, Unknown)}, unknown


def _ask_notes() -> FileTree:
    return FileTree(state_path("added"))


def _read_notes(host: HostFacts) -> list[Addition]:
    """Return the notes of a host. Raises FactUnknown. A run that was killed may have left an empty one."""
    files = (file for file in host.value(_ask_notes()) or () if file.kind == "file" and file.size)
    try:
        return [from_json(file.data, Addition) for file in files]
    except msgspec.DecodeError as error:
        raise StepFailed(f"a note in {state_path('added')} is damaged: {error}", "delete that note") from error
