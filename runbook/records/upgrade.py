"""All that differs in the journals of earlier formats.

`upgrade_entry` gives an entry today's form while `History` reads it. The stored bytes stay as they are, and hashes are
always over those. `FormatTraits` names what no entry can express, such as the rules by which a format has sealed its
outcome and its counts. Two writers derive old bytes for verification, and so know the formats too: `record_json` and
`statement`. So does `old_sittings`.
"""

import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from functools import cache
from typing import Protocol

from runbook.records.journal import Entry
lazy from runbook.engine.changing import Announcement
lazy from runbook.engine.choices import BACKUP, of_step


@dataclass(frozen=True)
class FormatTraits:
    """What the records of a format have, and how they are summed up. Today's format has every trait."""

    has_current_wording: bool
    """Steps, checks and their results are worded much as today (`match_reworded`)."""
    has_statements: bool
    """The record has `record.intoto.json`, and can be signed."""
    has_expected_gates: bool
    """A plan lists the gates that its apply will meet."""
    replaces_repeated_sections: bool
    """A section no longer counts once a later attempt has repeated it."""
    marks_uncertain_steps: bool
    """A planned step states whether it is `uncertain`, and a plan counts each change once."""
    announces_changes: bool
    """Each change is recorded before it is sent. Otherwise a step that failed may have left one without a trace."""
    names_machines: bool
    """A step of a service has its `machines`. Otherwise only its label names them."""
    ends_with_last_section: bool
    """Events after a chapter's last section, as of a rollback, do not decide how the chapter ended."""
    names_blamed_hosts: bool
    """A failure lists the hosts that it blames. Otherwise they are read from its texts (`find_blamed`)."""
    counts_each_change: bool
    """The outcome is `changed` or worse if any section has changed something, even one that ran again."""
    counts_rollbacks: bool
    """A change that was rolled back counts as that, and not as `changed`."""
    verifies_read_only_hosts: bool
    """A verify compares the read-only hosts too, or has skipped steps for them."""
    announces_values: bool
    """A change is recorded with its values when it is sent. Otherwise they are read from the diff of its result."""
    hashes_notebook_code: bool
    """A plan and a resumed run are tied to the code of their notebooks. Otherwise, to the whole files."""
    states_way_on: bool
    """An operation that must not simply be repeated has recorded what to do instead."""


@cache
def traits_of(number: int) -> FormatTraits:
    return FormatTraits(
        has_current_wording=number >= 2,
        has_statements=number >= 3,
        has_expected_gates=number >= 4,
        replaces_repeated_sections=number >= 4,
        marks_uncertain_steps=number >= 5,
        announces_changes=number >= 5,
        names_machines=number >= 6,
        ends_with_last_section=number >= 6,
        names_blamed_hosts=number >= 8,
        counts_each_change=number >= 8,
        counts_rollbacks=number >= 9,
        verifies_read_only_hosts=number >= 9,
        announces_values=number >= 10,
        hashes_notebook_code=number >= 10,
        states_way_on=number >= 10,
    )


# entries

FORMER_FIELDS = {"hint": ("remedy",)}
"""The earlier names of fields, for SQL, which reads the stored lines."""

_CHOSEN_BACKUP = re.compile(r"backup (\S+), from .* UTC: the needed files are intact")
_CHOSEN_PACKAGE = re.compile(r"install \S+ (\S+-\S+), the newest")
_OFFERED_CHAPTER = re.compile(r"runbook apply .* --chapters (\S+)")


def upgrade_entry(entry: Entry, number: int, operation: str | None) -> Iterator[Entry]:
    """Yield today's form of an entry in a journal of format `number`, then the entries that it implies.

    `operation` is the one that the record has run, if any. The given entry is not changed.
    """
    if number <= 7:
        entry = _add_offered_chapters(entry)
    if number <= 9:
        entry = _add_change(entry)
    yield _add_later_fields(entry)
    if number <= 4 and entry["event"] in ("note", "step"):
        yield from _parse_choice(entry, operation)


def _add_later_fields(entry: Entry) -> Entry:
    """Return an entry with the fields that were added to its event later. Some came within a format."""
    match entry["event"]:
        case "record_opened" if "format" not in entry:
            return entry | {"format": 1}
        case "chapter_started" if "run" in entry:
            return entry | {"by_hand": True}
        case "check" if "tried" in entry:
            return {"evaluated": entry["tried"]} | entry
        case "step" if entry.get("summary", "").startswith("undo the write of record "):
            return entry | {"of_other_record": True}
        case "section_skipped" if "outside" not in entry:
            return entry | {"outside": entry["reason"].startswith("outside")}
        case "section_finished" if "drift" not in entry and entry["outcome"] == "drift":
            return entry | {"drift": entry.get("error")}
    return entry


def _add_change(entry: Entry) -> Entry:
    """Return an announcement with its labels as `changes`, or a step's result with the `change` that its diff shows."""
    match entry:
        case {"event": "change_started", "steps": labels}:
            return entry | {"changes": [{"step": label, "subject": label} for label in labels]}
        case {"event": "step", "status": "changed" | "failed" | "unreachable" as status, "step": str(label)}:
            summary = entry.get("summary", "") if status == "changed" else ""
            diff = entry.get("attempted") or entry.get("diff") or ""
            return entry | {"change": Announcement(label, summary, diff).row()}
    return entry


def _add_offered_chapters(entry: Entry) -> Entry:
    """Return an entry whose findings have `offered_chapter` if their next command applies a chapter."""

    def add(finding: Entry) -> Entry:
        if offer := _OFFERED_CHAPTER.match(finding.get("command") or ""):
            return finding | {"offered_chapter": offer[1]}
        return finding

    match entry:
        case {"event": "section_finished", "failure": {"findings": findings} as failure}:
            return entry | {"failure": {**failure, "findings": list(map(add, findings))}}
        case {"event": "result", "title": "Causes", "rows": findings}:
            return entry | {"rows": list(map(add, findings))}
    return entry


def _parse_choice(entry: Entry, operation: str | None) -> Iterator[Entry]:
    """Yield the entry `chosen` for a backup or a package's version that only a sentence names."""
    chosen = {"event": "chosen", "time": entry["time"]}
    if entry["event"] == "note" and operation and (backup := _CHOSEN_BACKUP.fullmatch(entry["text"])):
        yield chosen | {"chapter": operation, "name": BACKUP, "value": backup[1]}
    if entry["event"] == "step" and (package := _CHOSEN_PACKAGE.search(entry["summary"])):
        name = of_step(entry["host"], entry["step"])
        yield chosen | {"chapter": entry["chapter"], "name": name, "value": package[1]}


# notes about the lock in ZooKeeper, which runs up to 0.8.0 took

_LOCK_TAKEN = "the lock in ZooKeeper was taken later; until then only lock files were held: "
_LOCK_MISSING = "no lock in ZooKeeper: {}; rollouts on other machines are not locked out"


def remove_outdated_note(notes: list[str], text: str) -> None:
    """If the note `text` reports that the lock was taken, remove from `notes` the last one that it was missing."""
    outdated = _LOCK_MISSING.format(text.removeprefix(_LOCK_TAKEN))
    if text.startswith(_LOCK_TAKEN) and outdated in notes:
        del notes[max(position for position, note in enumerate(notes) if note == outdated)]


# without `names_blamed_hosts`. Whom a text blames depends on which hosts are found dead later in the journal.

_IF_LOST = "if it is lost for good"
"""Marks a hint that is written for a dead host."""


class _OldFailure(Protocol):
    """A `runbook.records.briefing.failures.failure.Failure`."""

    message: str
    hint: str
    hosts: list[str]
    claims: list[str]
    blamed: frozenset[str]
    keeps_hint: bool
    keeps_message: bool


def find_blamed(failure: _OldFailure, hosts: Collection[str]) -> frozenset[str]:
    """Return those of the site's `hosts` on which a failure happened, or which its message names before a colon."""
    named = frozenset({*failure.hosts, *_list_subjects(failure.message), *re.findall(r"(\S+): ", failure.message)})
    return named.intersection(hosts)


def blame_dead_hosts(failure: _OldFailure, dead: set[str], addresses: Mapping[str, str]) -> None:
    """Set `keeps_hint` and `keeps_message`, and blame the `dead` hosts if the failure blames none but mentions one."""
    if not failure.blamed and _mentions_dead_host(failure, dead, addresses):
        failure.blamed = frozenset(dead)
    failure.keeps_hint = _IF_LOST in failure.hint
    failure.keeps_message = _may_tell_of_more(failure.message, dead, addresses)


def _mentions_dead_host(failure: _OldFailure, dead: set[str], addresses: Mapping[str, str]) -> bool:
    if _mentions(failure.message, {address for host, address in addresses.items() if host not in dead}):
        return False  # such as a connection string: the living hosts have not answered either
    if _mentions(failure.message, {*dead, *(addresses.get(host, host) for host in dead)}):
        return True
    claims = "; ".join(failure.claims)
    return _mentions(claims, dead) and not _mentions(f"{claims}; {failure.message}", addresses.keys() - dead)


def _may_tell_of_more(message: str, dead: set[str], addresses: Mapping[str, str]) -> bool:
    """Return whether a message names another host, or lists a problem that concerns none of the dead hosts."""
    others = {name for host, address in addresses.items() if host not in dead for name in (host, address)}
    if _mentions(message, others):
        return True
    if _list_subjects(message).isdisjoint(dead):
        return False
    return not all(_mentions(problem, dead) for problem in message.split("; "))


def _mentions(text: str, names: Collection[str]) -> bool:
    """Return whether a text has one of these host names or addresses as a whole word: `node1` is not in `node10`."""
    return any(word in names for word in re.findall(r"\w+(?:[-.]\w+)*", text))


def _list_subjects(text: str) -> set[str]:
    """Return the names before the colons of a list of problems, such as `node1, node2: stopped; node3: no answer`."""
    lists = re.findall(r"(?:^|; )([\w.-]+(?:, [\w.-]+)*): ", text, re.MULTILINE)
    return {name for names in lists for name in names.split(", ")}


# without `has_current_wording`


def match_reworded(old: Collection[str], new: Collection[str]) -> dict[str, str]:
    """Return today's name for each step, or each check, of one section that the first release named differently.

    Two names match if they are the only ones with the same paths that the other record lacks.
    """

    def by_paths(names: Collection[str], others: Collection[str]) -> dict[tuple[str, ...], list[str]]:
        groups: dict[tuple[str, ...], list[str]] = {}
        for name in (name for name in names if name not in others):
            groups.setdefault(tuple(re.findall(r"(?<!\S)/\S+", name)), []).append(name)
        return groups

    successors = by_paths(new, old)
    return {
        names[0]: successors[paths][0]
        for paths, names in by_paths(old, new).items()
        if len(names) == len(successors.get(paths, ())) == 1
    }
