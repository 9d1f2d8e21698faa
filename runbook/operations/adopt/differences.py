"""Convert the differences that `verify` would report for an adopted site to findings."""

from collections.abc import Collection, Iterator, Mapping

from runbook.engine.hosts import Hosts
from runbook.engine.modes import DIFFERING, Status
from runbook.engine.results import ApplyResult
from runbook.errors import RunbookError
from runbook.overview.comparison import compared_sections
from runbook.site import Role, Site
from runbook.views.findings import Finding

_BAD = (*DIFFERING, Status.FAILED)


def differences(site: Site, hosts: Hosts, skipped: Mapping[Role, Collection[str]]) -> Iterator[Finding]:
    """Yield a finding for each difference between hosts and parameters, with its section of the 2016 guide.

    `skipped`: by role, the hosts on which it is not compared.
    """
    for section in compared_sections(site, hosts, skipped):
        try:
            yield from findings_of(section.number, section.compare())
        except RunbookError as error:
            yield Finding("", f"{section.number}: could not be compared", error.message, error.hint or "run `verify`")


def findings_of(section: str, result: ApplyResult) -> Iterator[Finding]:
    """Yield each difference and each failed step once, with the hosts that share it."""
    hosts: dict[tuple[str, str, str, Status], list[str]] = {}
    for item in result.having(*_BAD):
        hosts.setdefault((item.step, item.summary, item.diff.rstrip(), item.status), []).append(item.host)
    for (step, summary, diff, status), names in hosts.items():
        message, _, hint = summary.partition("\n  hint: ")  # the text of an error has its own hint
        evidence = "\n".join(filter(None, [message, diff]))
        if status is Status.KEPT:
            hint = hint or "no rollout changes this; `verify` reports it until it is removed or allowed"
        hint = hint or "let a rollout make this change, or correct the parameters"
        yield Finding(", ".join(names), f"{section}: {step}", evidence, hint)
