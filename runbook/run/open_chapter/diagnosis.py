"""Show why a section has failed."""

from collections.abc import Callable
from dataclasses import replace
from typing import cast

from IPython.display import display

from runbook.engine.checks import known_broken
from runbook.engine.first_pass import require_fresh_facts
from runbook.engine.modes import Mode
from runbook.engine.results import ApplyResult
from runbook.engine.targets import Targets
from runbook.errors import RERUN, ApplyFailed, CheckFailed
from runbook.hosts.facts.cache import cache
from runbook.hosts.ssh import silence
from runbook.run.kernels import stopping
from runbook.run.open_chapter.sections import SectionLog, fails_only_for_silent_hosts
lazy from runbook.cluster.causes.areas import Area
lazy from runbook.cluster.causes.diagnosis import confirmed_causes
lazy from runbook.records import results
lazy from runbook.run.chapter import Chapter
lazy from runbook.views.findings import ApplyCommand, Finding, Findings


class SectionDiagnosis:
    """Asks a chapter for the causes of its failures.

    If silent hosts explain all that has failed in the running one of `sections`, the other hosts are not examined.
    """

    def __init__(self, chapter: Chapter, sections: SectionLog | None = None) -> None:
        self.chapter = chapter
        self._sections = sections
        self._has_sought_causes = False
        self._has_found_problem = False
        self._has_reported_silence = False

    def call[Result](self, section: str, method: Callable[[], Result]) -> Result:
        """Return `method()`. If a step or check fails, diagnose it, and raise the error with the causes.

        In `verify` mode, failed steps raise nothing: the results of all hosts are returned.
        """
        try:
            with known_broken(self._has_found_problem):
                return method()
        except (ApplyFailed, CheckFailed) as error:
            if self.chapter.mode is Mode.VERIFY and isinstance(error.result, ApplyResult):
                return cast(Result, error.result)
            if stopping.is_requested():  # whoever asked for the stop may kill the kernel soon
                raise
            if error.parts.diagnosis is not None:  # by an included chapter, which knows its service
                raise
            require_fresh_facts()
            findings = self.explain(section, error)
            if not findings:
                raise
            if self.chapter.mode is Mode.APPLY:
                findings = without_failed_apply(findings, self.chapter.number, self.chapter.hosts().targets)
            explanation: object = findings
            if not isinstance(explanation, Findings):  # an own chapter's table: the failure itself shows only findings
                display(explanation)
            raise error.explained(findings, RERUN) from error

    def explain(self, section: str, error: ApplyFailed | CheckFailed) -> Findings | None:
        """Examine the hosts, and return the causes of `error`: only those of silent hosts if they explain it."""
        if self._is_explained_by_silence():
            return self._diagnose_silent_hosts()
        return self.chapter.explain_failure(section, error)

    def report_causes(self) -> None:
        """Diagnose a failing verify on fresh facts (this closes the cache); show and record the causes once."""
        if self._has_sought_causes or not self.chapter.areas:
            return
        if not self._is_explained_by_silence():
            self._has_sought_causes = True
            cache.close()
            causes = self.chapter.find_causes()
            self._has_found_problem = any(cause.severity == "problem" for cause in causes)
            _report_findings(causes)
        elif not self._has_reported_silence:
            self._has_reported_silence = True
            _report_findings(self._diagnose_silent_hosts())

    def _is_explained_by_silence(self) -> bool:
        section = self._sections.running if self._sections else None
        return section is not None and fails_only_for_silent_hosts(section)

    def _diagnose_silent_hosts(self) -> Findings:
        """Examine only the hosts that did not answer, and return the confirmed causes."""
        chapter = self.chapter
        diagnosis = confirmed_causes(chapter.site, chapter.hosts(), [Area.HOST], silence.list_silent_hosts())
        return diagnosis.findings(chapter.title)


def _report_findings(findings: Findings) -> None:
    """Show and record the causes of a failure, if any were found."""
    if findings:
        display(findings)
        results.record("Causes", findings)


def without_failed_apply(findings: Findings, chapter: str, targets: Targets) -> Findings:
    """Return `findings` without next commands that only repeat the failed apply. Those for other hosts stay."""
    explanation: object = findings
    if not isinstance(explanation, Findings):  # an own chapter may explain a failure with a text or a table
        return findings

    def repeats_apply(finding: Finding) -> bool:
        offer = finding.command
        if not isinstance(offer, ApplyCommand) or offer.chapter != chapter:
            return False
        if not offer.host:
            return targets.selected is None
        return targets.include(offer.host)

    items = (replace(finding, command="") if repeats_apply(finding) else finding for finding in findings)
    return replace(findings, items=tuple(items))
