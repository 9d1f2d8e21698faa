"""A diagnosis as lines for a terminal."""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from runbook._util.wording import first, plural
from runbook.cluster.causes.diagnosis import Diagnosis, name_effects
from runbook.views.failure import ShownFailure
from runbook.views.findings import Finding
from runbook.views.lines import Line

WIDTH = 240
"""The most characters of a line of evidence."""
LISTED = 10
"""The most findings of `in_brief`."""


def first_line(text: str) -> str:
    """Return the first line of a text, cut to `WIDTH` characters."""
    line = text.partition("\n")[0]
    if len(line) > WIDTH:
        return f"{line[: WIDTH - 1]}…"
    return line


def headline(finding: Finding) -> str:
    """Return the severity, the subject, the cause and the id of a finding."""
    return f"{finding.severity.symbol} {finding.title} [{finding.id}]"


def in_full(finding: Finding, consequences: Sequence[Finding] = ()) -> Iterator[Line]:
    """Return the lines of a finding: one of its evidence, the troubles that follow from it, and the next action."""
    failure = ShownFailure.of_finding(finding, first_line(finding.evidence.strip()))
    if consequences:
        failure = replace(failure, evidence=[*failure.evidence, ("Effects", name_effects(consequences))])
    return failure.lines()


def in_brief(findings: Sequence[Finding]) -> Iterator[str]:
    """Yield a line for each of the first findings, and where to see the rest."""
    yield from map(headline, findings[:LISTED])
    if rest := findings[LISTED:]:
        yield f"and {plural(len(rest), 'further finding')}"
    yield "--json has their evidence and hints"


def ruled_out(diagnosis: Diagnosis) -> Iterator[str]:
    """Yield the lines that list the rules that found nothing, and the hosts that were not examined."""
    if diagnosis.ruled_out:
        yield "No known cause was found. Ruled out:"
    else:
        yield "No known cause was found, and none could be ruled out."
    for area, titles in diagnosis.ruled_out.items():
        yield f"  {area}: {', '.join(dict.fromkeys(titles))}"
    if diagnosis.skipped:
        yield f"Not examined: {first(diagnosis.skipped, 5)}. The daily check examines all hosts."
    if diagnosis.without_login:
        yield f"Not examined, for lack of access: {first(diagnosis.without_login, 5)}."
    else:
        yield "`runbook operate collect` gathers the logs of all hosts."
