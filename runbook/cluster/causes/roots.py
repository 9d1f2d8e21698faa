"""Sort findings into root causes and the consequences that they explain."""

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from runbook.cluster.causes.areas import NEEDS_AS_A_WHOLE, NEEDS_IN_PLACE, Area
from runbook.cluster.causes.cause import Kind
from runbook.views.findings import Finding, Severity

_URGENCY = (Severity.PROBLEM, Severity.WARNING, Severity.UNKNOWN, Severity.NOTE, Severity.OK)


@dataclass(frozen=True)
class PlacedFinding:
    """A finding with the area of its rule, and `kind`, `is_planned`, `follows` and `despite` of its cause."""

    finding: Finding
    area: Area
    kind: Kind
    is_planned: bool = False
    follows: Area | None = None
    despite: tuple[Area, ...] = ()

    @property
    def rank(self) -> tuple[int, int, int]:
        """The sort key that puts the findings which explain most first: kind, urgency, area."""
        return self.kind, _URGENCY.index(self.finding.severity), list(Area).index(self.area)

    def explains(self, other: PlacedFinding) -> bool:
        """Return whether `other` may follow from this finding, given that they concern the same place."""
        if other.kind not in (Kind.EFFECT, Kind.SYMPTOM) or self.kind is Kind.RISK or self.area in other.despite:
            return False
        if self.finding.severity in (Severity.UNKNOWN, Severity.NOTE):
            return False
        if self.finding.severity is Severity.WARNING and other.kind is Kind.EFFECT and not self.is_planned:
            return False  # what still works must not hide a cause that was seen
        if self.area is other.area:
            return self.kind < other.kind
        if (self.area, other.area, other.kind) == (Area.REGISTRY, Area.APPS, Kind.EFFECT):
            return other.follows is self.area  # a task needs the registry only for its pull
        if self.finding.subject:
            return self.area in NEEDS_IN_PLACE[other.area]
        return self.area in NEEDS_AS_A_WHOLE.get(other.area, ())


def with_consequences(placed: Sequence[PlacedFinding]) -> dict[PlacedFinding, list[PlacedFinding]]:
    """Return the findings that no other explains, in the order in which to fix them, each with its consequences.

    A consequence of several roots is listed under each.
    """
    ranked = _sort_by_rank(list(dict.fromkeys(placed)))
    by_subject = defaultdict(list)
    by_area = defaultdict(list)
    for item in ranked:
        by_subject[item.finding.subject].append(item)
        by_area[item.area].append(item)
    explaining = {item: list(_find_explanations(item, by_subject, by_area)) for item in ranked}
    consequences: dict[PlacedFinding, list[PlacedFinding]] = {item: [] for item in ranked if not explaining[item]}
    roots: dict[PlacedFinding, set[PlacedFinding]] = {}
    # Only a lower area, or an earlier kind in the same area, explains: in this order its roots are known already.
    for item in sorted(ranked, key=lambda item: (list(Area).index(item.area), item.kind)):
        roots[item] = {root for other in explaining[item] for root in roots[other]} or {item}
        for root in roots[item] - {item}:
            consequences[root].append(item)
    return consequences


def _sort_by_rank(placed: Sequence[PlacedFinding]) -> list[PlacedFinding]:
    """Sort by rank. Of equally urgent risks the rarer comes first: one that all hosts share must not hide it."""
    counts = Counter((item.area, item.finding.id) for item in placed)

    def place(item: PlacedFinding) -> tuple[int, ...]:
        kind, urgency, area = item.rank
        frequency = counts[item.area, item.finding.id] if item.kind is Kind.RISK else 0
        return kind, urgency, frequency, area

    return sorted(placed, key=place)


def _find_explanations(
    item: PlacedFinding, by_subject: Mapping[str, list[PlacedFinding]], by_area: Mapping[Area, list[PlacedFinding]]
) -> Iterator[PlacedFinding]:
    """Yield the findings that explain `item`, among those on the cluster, its hosts and apps, or its `follows`."""
    if item.follows:
        yield from (other for other in by_area.get(item.follows, ()) if other.explains(item))
    for subject in dict.fromkeys(("", item.finding.subject, *item.finding.involves)):
        yield from (other for other in by_subject.get(subject, ()) if other.explains(item))
