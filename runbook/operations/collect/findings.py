"""Findings from a host's collected output, and from the incidents in its logs."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator

from runbook.findings import Finding, Severity
from runbook.operations.collect.gathering import SourceOutput
from runbook.operations.collect.timeline import Incident
from runbook.wording import first, plural

FULL = 95
"""Usage of space or inodes, in percent, at which a filesystem is reported as full."""


def of_host(host: str, sources: Iterable[SourceOutput]) -> Iterator[Finding]:
    """Yield failed units, full filesystems, and sources that timed out."""
    by_name = {source.name: source for source in sources}
    if failed := re.findall(r"^failed: (\S+)", _text(by_name, "units.txt"), re.MULTILINE):
        yield Finding(host, "units have failed", first(failed, 5), "read units.txt, then the failures in journal.txt")
    for percent, mount in dict.fromkeys(re.findall(r" (\d+)% (/\S*)$", _text(by_name, "disk.txt"), re.MULTILINE)):
        if int(percent) >= FULL:
            evidence = f"{mount}: {percent} % of the space or of the inodes are used"
            yield Finding(host, "a filesystem is full", evidence, "find what grows: du -xk DIRECTORY | sort -n | tail")
    if late := [name for name, source in by_name.items() if source.timed_out]:
        hint = "a hanging program may be the cause of the outage; raise source_seconds if the host is only slow"
        yield Finding(host, "some sources did not end in time", first(late, 5), hint, Severity.WARNING)


def of_incident(incident: Incident) -> Finding:
    """Return an incident as a finding."""
    evidence = f"{incident.first:%Y-%m-%d %H:%M:%S} UTC"
    if len(incident.times) > 1:
        evidence = f"{plural(len(incident.times), 'line')} from {evidence} to {incident.last:%H:%M:%S}"
    return Finding(incident.host, incident.failure.cause, f"{evidence}: {incident.line}", incident.hint)


def _text(sources: dict[str, SourceOutput], name: str) -> str:
    return sources[name].text if name in sources else ""
