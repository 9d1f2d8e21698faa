"""How things stand after a run that has failed or was stopped."""

from collections.abc import Sequence

from runbook._util.wording import first
from runbook.engine.modes import Mode, WriteState
from runbook.records.briefing.shown import ShownRecord
from runbook.records.changes import Result
from runbook.records.history import ChapterHistory, History
from runbook.records.section_history import list_active_checks

NAMED = 3
"""Maximum number of changes that a sentence names."""
_SENTENCES = {
    (Result.CHANGED, Result.SENT): "These changes of this run stay in effect: {}",
    (Result.FAILED,): "These changes were begun and have failed, so they may be partly in effect: {}",
    (Result.UNKNOWN,): "These changes were sent without an answer, so they may be in effect or under way: {}",
}


def find_account(history: History) -> ChapterHistory | None:
    """Return the chapter whose own account of the state holds at the end of the run, if there is one."""
    return next(filter(history.holds_account, reversed(history.chapters)), None)


def describe_state(record: ShownRecord, explained: Sequence[str] = ()) -> list[str]:
    """Return sentences on what the run has left. `explained` are the subjects whose state a failure tells itself."""
    history = record.history
    if history.mode is not Mode.APPLY:
        if any(check.state != WriteState.PLANNED for check in list_active_checks(history.sections)):
            return [f"This {history.mode} has applied no step, but its active checks may have written to the cluster."]
        return [f"Nothing was changed: a {history.mode} only reads."]
    account = find_account(history)
    sentences = list(account.standing) if account else _describe_changes(record, explained)
    return [*sentences, *history.describe_open_restarts()]


def _describe_changes(record: ShownRecord, explained: Sequence[str]) -> list[str]:
    if not record.history.traits.announces_changes:
        return [*record.history.unknown, "This record is too old to show all that the run has changed."]
    changes = [(change.result, change.sent.subject, change.hosts) for change in record.changes]
    listed = {(change.sent.host, change.sent.step) for change in record.changes}
    for _, section in record.sections:  # the writes of tests, which are no changes
        changes += [(Result.UNKNOWN, label, [host]) for host, label in section.unknown if (host, label) not in listed]
    if not changes:
        return ["This run has changed nothing."]
    if all(result is Result.ROLLED_BACK for result, _, _ in changes):
        return ["All changes of this run were rolled back."]
    sentences = []
    for results, sentence in _SENTENCES.items():
        hosts: dict[str, list[str]] = {}
        for result, subject, places in changes:
            if result in results and subject not in explained:
                hosts.setdefault(subject, []).extend(places)
        if names := [f"{subject} ({record.hosts(places)})" for subject, places in reversed(hosts.items())]:
            sentences.append(sentence.format(first(names, NAMED)))
    return sentences
