"""One cause of a failure, with all that a record has about it."""

from dataclasses import dataclass, field

from runbook.engine.typed_events import GateEvent
from runbook.records.journal import Entry
from runbook.views.next_action import NextAction


@dataclass
class Failure:
    """A failed step or check, an error, a refused gate, or a finding. `message` is never shortened.

    hosts: where it happened; also a service or an app. places: such as `section 5.2`.
    steps: the labels of the failed steps. claims: the names of the failed checks.
    sequels: the checks and steps of later chapters that failed, and for which no other cause was found.
    logs: what programs printed on the first of the `hosts`.
    state: pairs of a host and what became of it. parameters: as `runbook.site.suspects.Suspect`.
    error_hints: those of the errors that ended its sections, such as the way on after a rollback.
    evidence, action, found_in: of a finding; the last are the places whose failure it may explain.
    causes: the findings that explain this failure.
    varies: whether the texts of the other hosts differ from these, as in a name or an address.
    is_unanswered: it is a step that got no answer. is_dead_host: it is the finding that its hosts do not answer.
    is_way_on: as in `ErrorParts`.
    blamed, keeps_hint: as in `CheckOutcome`. keeps_message: the message is shown even if a dead host explains it.
    is_of_old_format: its record lacks these three, so they are derived from its texts (`upgrade.py`).
    """

    message: str
    hint: str = ""
    hosts: list[str] = field(default_factory=list)
    places: list[str] = field(default_factory=list)
    steps: list[str] = field(default_factory=list)
    claims: list[str] = field(default_factory=list)
    sequels: list[str] = field(default_factory=list)
    logs: list[str] = field(default_factory=list)
    state: list[tuple[str, str]] = field(default_factory=list)
    parameters: list[Entry] = field(default_factory=list)
    error_hints: list[str] = field(default_factory=list)
    gate: GateEvent | None = None
    evidence: str = ""
    action: NextAction = field(default_factory=NextAction)
    found_in: list[str] = field(default_factory=list)
    causes: list[Failure] = field(default_factory=list)
    is_way_on: bool = False
    varies: bool = False
    is_unanswered: bool = False
    is_dead_host: bool = False
    blamed: frozenset[str] = frozenset()
    keeps_hint: bool = False
    keeps_message: bool = False
    is_of_old_format: bool = False

    @property
    def hints(self) -> list[str]:
        """All hints, without those that another one contains."""
        hints = list(dict.fromkeys(filter(None, [self.hint, *self.error_hints])))
        return [hint for hint in hints if not any(hint in other for other in hints if other != hint)]

    def absorb(self, other: Failure) -> None:
        """Merge another occurrence of the same cause into this failure. A step's hint replaces that of a check."""
        if other.hint and (not self.hint or (other.steps and not self.steps)):
            self.hint, self.keeps_hint = other.hint, other.keeps_hint
        if self.hosts and other.hosts and self.hosts[0] not in other.hosts:
            self.varies |= (self.message, self.evidence, self.action) != (other.message, other.evidence, other.action)
            self.varies |= self.hosts[0] in self.hint and self.hint != other.hint
        if self.blamed and other.blamed:
            self.blamed |= other.blamed
        else:
            self.blamed = frozenset()
        self.hosts += other.hosts
        self.is_way_on |= other.is_way_on
        self.found_in += other.found_in
        self.places += other.places
        self.steps += other.steps
        self.claims += other.claims
        self.sequels += other.sequels
        self.error_hints += other.error_hints
        self.state += other.state
        self.parameters += other.parameters
