"""The rows of the board's first tab: one for each host and each app, the unhealthy ones first."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from runbook.cluster.causes.diagnosis import Diagnosis
from runbook.overview.daemon_states import UNKNOWN
from runbook.pages.board.health import ClusterReadings
from runbook.pages.board.labels import Labels
from runbook.pages.board.rows import app_rows
from runbook.pages.board.table import Column, Row
from runbook.site import Role, Site
from runbook.views.marks import Tone, mark_of

_ORDER = (Tone.BAD, Tone.WARNING, Tone.QUIET, Tone.GOOD)


class _Verdict(NamedTuple):
    state: str
    details: str


def host_columns(labels: Labels) -> Sequence[Column]:
    return Column(labels("name"), 25), Column(labels("state"), 27, "state"), Column(labels("details"), 48)


def app_columns(labels: Labels) -> Sequence[Column]:
    return Column(labels("name"), 35, "link"), Column(labels("state"), 27, "state"), Column(labels("details"), 38)


def judge_hosts(site: Site, states: Mapping[tuple[str, Role], str], readings: ClusterReadings) -> Sequence[Row]:
    """Return a row for each host. It is `healthy` only if each of its roles is. `states`: see `node_states`."""
    verdicts = {}
    for host in site.hosts:
        unhealthy: dict[str, list[Role]] = {}
        for role in host.roles:
            state = states[host.name, role]
            if mark_of(state).tone is not Tone.GOOD and not (host.observer and state == "observer"):
                unhealthy.setdefault(state, []).append(role)
        worst = min(unhealthy, key=_rank, default="healthy")
        verdicts[host.name] = _Verdict(worst, ", ".join(unhealthy.get(worst, ())))
    return _sort_rows(_add_causes(verdicts, readings))


def judge_apps(readings: ClusterReadings, labels: Labels) -> Sequence[Row]:
    """Return a row for each app. Its state is unknown while Marathon does not answer."""
    marathon = readings.marathon
    if marathon.data is None:
        return ()
    verdicts = {}
    for name, _, state, instances, running, *_ in app_rows(marathon.data):
        if marathon.error:
            verdicts[name] = _Verdict(UNKNOWN, "")
        else:
            verdicts[name] = _Verdict(state, labels("running_of", running, instances))
    return _sort_rows(_add_causes(verdicts, readings))


def _add_causes(verdicts: Mapping[str, _Verdict], readings: ClusterReadings) -> Iterator[Row]:
    """Yield a row for each verdict. A root cause with that subject replaces a verdict that is better."""
    diagnosis = readings.causes.current or Diagnosis()
    causes: dict[str, list[_Verdict]] = {}
    for root in diagnosis.roots:
        if root.severity.is_alarming:
            causes.setdefault(root.subject, []).append(_Verdict(root.severity.value, root.cause))
    for name, verdict in verdicts.items():
        worst = min([verdict, *causes.get(name, ())], key=lambda candidate: _rank(candidate.state))
        yield name, name, *worst


def _sort_rows(rows: Iterable[Row]) -> Sequence[Row]:
    return sorted(rows, key=lambda row: (_rank(row[2]), row[1]))


def _rank(state: str) -> int:
    return _ORDER.index(mark_of(state).tone)
