"""Build the sentence on the state of the cluster that ends the daily check."""

from collections import Counter
from collections.abc import Collection, Iterable

from runbook._util.wording import plural
from runbook.views.findings import Finding, Severity, by_cause


def verdict(
    site: str,
    troubles: Iterable[Finding],
    findings: Iterable[Finding],
    left_out: Collection[str],
    accepted: Iterable[Finding] = (),
) -> str:
    """Return one sentence with the state of the cluster and the number of causes by severity.

    troubles: what is wrong now, with its consequences, and without mere risks. left_out: what no section has examined.
    accepted: the warnings that are among neither `troubles` nor `findings`.
    """
    accepted_causes = len(by_cause(accepted))
    counts = Counter(group[0].severity for group in by_cause(findings))
    trouble = {finding.severity for finding in troubles}
    if Severity.PROBLEM in trouble:
        state = f"✗ Cluster {site} is unhealthy"
    elif counts[Severity.PROBLEM]:
        state = f"✗ Cluster {site} needs attention"
    elif Severity.WARNING in trouble:
        state = f"⚠ Cluster {site} is degraded"
    elif Severity.UNKNOWN in trouble or left_out:
        state = f"⚠ Cluster {site} was not fully examined"
    elif counts[Severity.WARNING] or counts[Severity.UNKNOWN]:
        state = f"⚠ Cluster {site} works"
    elif accepted_causes:
        state = f"✓ Cluster {site} works"
    else:
        state = f"✓ Cluster {site} is healthy"
    texts = [plural(counts[kind], kind) for kind in (Severity.PROBLEM, Severity.WARNING) if counts[kind]]
    if counts[Severity.UNKNOWN]:
        texts.append(f"{counts[Severity.UNKNOWN]} not examined")
    if accepted_causes:
        texts.append(plural(accepted_causes, "accepted warning"))
    if left_out:
        texts.append(f"no result for {' and '.join(left_out)}")
    return f"{state}: {', '.join(texts) or 'nothing found'}."
