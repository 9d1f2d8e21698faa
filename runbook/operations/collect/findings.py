"""Findings about the bundle itself, and from the incidents in the logs."""

from collections.abc import Iterable, Iterator

from runbook._util.wording import first, plural
from runbook.operations.collect.gathering import SourceOutput
from runbook.operations.collect.timeline import Incident
from runbook.views.findings import Finding, Severity


def of_host(host: str, sources: Iterable[SourceOutput]) -> Iterator[Finding]:
    if late := [source.name for source in sources if source.timed_out]:
        hint = "a hanging program may be the cause of the outage; increase source_seconds if the host is only slow"
        yield Finding(host, "some sources did not end in time", first(late, 5), hint, Severity.WARNING)


def of_incident(incident: Incident) -> Finding:
    evidence = f"{incident.first:%Y-%m-%d %H:%M:%S} UTC"
    if len(incident.times) > 1:
        evidence = f"{plural(len(incident.times), 'line')} from {evidence} to {incident.last:%H:%M:%S}"
    cause = incident.failure
    evidence = f"{evidence}: {incident.line}"
    return Finding(incident.host, cause.cause, evidence, incident.hint, cause.severity, id=cause.id)
