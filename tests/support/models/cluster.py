"""A cluster as data, for the rules of the catalogue: hosts are models, and each question has a given answer."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any

from runbook.cluster.causes import ClusterReading
from runbook.cluster.causes.rule import Rule
from runbook.hosts.facts import HostFacts, Unknown
from runbook.services.common.rules.guarded import refused_apply, refused_start
from runbook.services.zookeeper.questions import divergence
from runbook.site import Site
from runbook.views.findings import Finding
from tests.support.models.host import ModelHost


class ModelCluster(ClusterReading):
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
        self.given = {asked.__wrapped__: answer for asked, answer in (answers or {}).items()}
        self.given.setdefault(refused_start.__wrapped__, None)  # the guards of the chapters allow each start
        self.given.setdefault(refused_apply.__wrapped__, None)
        self.given.setdefault(divergence.__wrapped__, "")
        self.derived = {asked.__wrapped__ for asked in derived}

    def host(self, name: str) -> HostFacts:
        model = self.models[name]
        if isinstance(model, Unknown):
            return HostFacts(lambda batches: dict.fromkeys(batches, model), name)
        return model if isinstance(model, HostFacts) else replace(model, name=name).facts()

    def answer(self, ask: Callable[..., Any], *arguments: Any) -> Any:
        if ask in self.derived:
            return ask(self, *arguments)
        assert ask in self.given, f"the test has no answer to {ask.__name__}"
        if isinstance(self.given[ask], Exception):
            raise self.given[ask]
        return self.given[ask]

    def found(self, rule: Rule, host: str | None = None) -> list[Finding]:
        """Run one rule, and return its findings. Its errors are raised."""
        judged = rule.function(self, *([self.host(host)] if host else []))
        findings = [item for item in judged if isinstance(item, Finding)]
        assert {finding.id for finding in findings} <= {cause.id for cause in rule.causes}
        return findings
