"""The rollout's store of facts, as the kernel of a chapter uses it.

Answers travel pickled over the supervisor's socket, which only this user can reach. The rollout keeps them as they
come, and only its kernels unpickle them.
"""

import base64
import pickle
from collections.abc import Hashable, Iterable, Mapping
from dataclasses import astuple
from typing import Any

from runbook.hosts.facts.cache import AnswerStore
from runbook.hosts.facts.fact import AnyFact, FactAnswer
from runbook.run.supervision import Supervisor


class SharedFacts(AnswerStore):
    """The facts of the rollout. What this kernel has once read or decoded is not asked for again.

    Each method raises LockUnavailable if the rollout has ended.
    """

    def __init__(self, supervisor: Supervisor) -> None:
        super().__init__()
        self._supervisor = supervisor

    def get(self, host: Hashable, facts: Iterable[AnyFact]) -> dict[AnyFact, tuple[FactAnswer[Any], float]]:
        """Return the cached answers and their times. Fetch missing ones from the rollout, and cache them here."""
        facts = list(facts)
        decoded = super().get(host, facts)
        lacking = _index_by_key(fact for fact in facts if fact not in decoded)
        if not lacking:
            return decoded
        for key, (text, read_at) in self._supervisor.get_facts(str(host), list(lacking)).items():
            answer = pickle.loads(base64.b64decode(text))
            super().put(host, {lacking[key]: answer}, read_at)
        return super().get(host, facts)

    def put(self, host: Hashable, answers: Mapping[AnyFact, FactAnswer[Any]], read_at: float) -> None:
        """Store answers here, and send those of the runbook's own fact classes to the rollout's cache."""
        super().put(host, answers, read_at)
        texts = {
            key: base64.b64encode(pickle.dumps(answers[fact])).decode() for key, fact in _index_by_key(answers).items()
        }
        self._supervisor.put_facts(str(host), texts, read_at)

    def empty(self) -> None:
        super().empty()
        self._supervisor.empty_facts()


def _index_by_key(facts: Iterable[AnyFact]) -> dict[str, AnyFact]:
    """Return the facts by their cache keys. Omit classes defined in notebooks, which may differ in the next one."""
    keyed = {}
    for fact in facts:
        kind = type(fact)
        if kind.__module__.startswith("runbook."):
            keyed[f"{kind.__module__}.{kind.__qualname__}{astuple(fact)!r}"] = fact
    return keyed
