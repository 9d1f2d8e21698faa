"""Keep one failure for each cause, however many hosts and sections it has failed."""

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from runbook.errors import MAY_HAVE_CHANGED
from runbook.records import upgrade
from runbook.records.briefing.failures.failure import Failure
from runbook.views.excerpts import evidence

_TIME = re.compile(r"\d\d:\d\d:\d\d([.,]\d+)?( +\d+ )?")
"""The time in a line of a log, and the thread that glog puts after it."""
_NAME = re.compile(r"\w+(?:[-.]\w+)*")


def merged(failures: Iterable[Failure], addresses: Mapping[str, str]) -> list[Failure]:
    """Merge failures that differ only in place, time, and their host's name and address into the first. Return these.

    The first of them gives the texts. `addresses` has the address of each host by its name.
    """
    causes: list[Failure] = []
    known: dict[str, Failure] = {}
    for failure in failures:
        keys = _build_cause_keys(failure, addresses)
        cause = next((known[key] for key in keys if key in known), None)
        if cause is None or _is_another_gate(failure, cause):
            cause = failure
            causes.append(failure)
        else:
            cause.absorb(failure)
        known.update(dict.fromkeys(keys, cause))
    return causes


def group_by_dead_host(failures: Sequence[Failure], addresses: Mapping[str, str]) -> list[Failure]:
    """Add the failures that follow from a dead host to the finding on that host, and return the remaining ones."""
    findings = [failure for failure in failures if failure.is_dead_host]
    remaining = []
    for failure in failures:
        cause = _find_explanation(failure, findings, addresses)
        if cause is None:
            remaining.append(failure)
            continue
        if failure.keeps_message:
            cause.message += f"\n{failure.message}"
        if MAY_HAVE_CHANGED in failure.message:
            text = f"{', '.join(dict.fromkeys(failure.steps))}: {MAY_HAVE_CHANGED}"
            cause.state += [(host, text) for host in dict.fromkeys(failure.hosts)]
        if failure.keeps_hint:
            cause.error_hints.append(failure.hint)
        # Any other hint, such as to wait for an election, would mislead.
        cause.absorb(replace(failure, hint="", hosts=[], steps=[]))
    return remaining


def attach_causes(failures: Sequence[Failure]) -> list[Failure]:
    """Move each finding into the failure that it was sought for, and return the remaining failures.

    The first finding's action replaces the hint of a check, which knew only the symptom.
    """
    remaining = []
    for finding in failures:
        symptoms = (other for other in failures if not other.found_in and set(other.places) & set(finding.found_in))
        symptom = next(symptoms, None)
        if symptom is None or finding.claims or finding.is_dead_host:
            remaining.append(finding)
            continue
        symptom.causes.append(finding)
        symptom.sequels += finding.sequels
        if finding.action and not (symptom.action or symptom.is_way_on):
            symptom.action = finding.action
            symptom.hint = "" if symptom.claims and not symptom.keeps_hint else symptom.hint
    return remaining


def _find_explanation(failure: Failure, findings: Sequence[Failure], addresses: Mapping[str, str]) -> Failure | None:
    """Return the dead-host finding that covers all hosts a failure blames, or None. Sets `blamed` in old records."""
    if failure.is_dead_host or failure.logs or not (failure.claims or failure.is_unanswered):
        return None
    for finding in findings:
        if failure.is_of_old_format:
            upgrade.blame_dead_hosts(failure, set(finding.hosts), addresses)
        if failure.blamed and failure.blamed.issubset(finding.hosts):
            return finding
    return None


def _is_another_gate(failure: Failure, cause: Failure) -> bool:
    """Return whether `failure` is a refused gate with a plan or a cost that `cause` does not show."""
    if failure.gate is None:
        return False
    if cause.gate is None or failure.gate.plan != cause.gate.plan:
        return True
    return failure.gate.cost != cause.gate.cost


def _build_cause_keys(failure: Failure, addresses: Mapping[str, str]) -> list[str]:
    """Return the texts that identify a cause: without times, also without its host, and with `HOST: ` in front."""
    text = _TIME.sub("", failure.message + failure.evidence + evidence(*failure.logs))
    own = {name for host in failure.hosts if host in addresses for name in (host, addresses[host])}
    anonymous = _NAME.sub(lambda name: "HOST" if name[0] in own else name[0], text)
    return [text, anonymous, *(f"{host}: {text}" for host in failure.hosts)]
