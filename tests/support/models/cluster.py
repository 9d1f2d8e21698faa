"""A cluster as data, for the rules of the catalogue: hosts are models, and each question has a given answer."""

from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any

from runbook.cluster.causes import ExaminedCluster
from runbook.cluster.causes.rule import Rule
from runbook.cluster.cluster import Question
from runbook.hosts.facts import HostFacts, Unknown
from runbook.services.common.rules.guarded import refused_apply, refused_start
from runbook.services.zookeeper.questions import divergence
from runbook.site import Site
from runbook.views.findings import Finding
from tests.support.models.host import ModelHost


class ModelCluster(ExaminedCluster):
    """`hosts`: a model, facts or `Unknown` by name. `answers`: the result, or the error to raise, by question.

    It opens no connection: a question without an answer fails the test, unless it is among the `derived`, which only
    use other questions and facts.
    """

    def __init__(
        self,
        site: Site,
        hosts: Mapping[str, ModelHost | HostFacts | Unknown] | None = None,
        answers: Mapping[Callable[..., Any], Any] | None = None,
        derived: tuple[Callable[..., Any], ...] = (),
        **options: Any,
    ) -> None:
        super().__init__(site, **options)
        self.models = dict(hosts or {})
        self.given = dict(answers or {})
        self.given.setdefault(refused_start, None)  # the guards of the chapters allow each start
        self.given.setdefault(refused_apply, None)
        self.given.setdefault(divergence, "")
        self.derived = set(derived)

    def host(self, name: str) -> HostFacts:
        model = self.models[name]
        if isinstance(model, Unknown):
            return HostFacts(lambda batches: dict.fromkeys(batches, model), name)
        return model if isinstance(model, HostFacts) else replace(model, name=name).facts()

    def answer(self, question: Question[..., Any], *arguments: Any, **options: Any) -> Any:
        if question.is_derived or question in self.derived:
            return question.ask(self, *arguments, **options)
        assert question in self.given, f"the test has no answer to {question.ask.__name__}"
        if isinstance(self.given[question], Exception):
            raise self.given[question]
        return self.given[question]

    def found(self, rule: Rule, host: str | None = None) -> list[Finding]:
        """Run one rule, and return its findings. Its errors are raised."""
        judged = rule.function(self, *([self.host(host)] if host else []))
        findings = [item for item in judged if isinstance(item, Finding)]
        assert {finding.id for finding in findings} <= {cause.id for cause in rule.causes}
        return findings
