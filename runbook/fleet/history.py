"""The state of a fleet run, reconstructed from its journal. docs/record-format.md describes the events."""

from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from datetime import datetime

import msgspec

from runbook._util.decoding import from_builtins
from runbook.engine.outcomes import Outcome
from runbook.fleet import results
from runbook.fleet.order import FleetAccess, FleetOrder, FleetSite
from runbook.fleet.results import LEFT_OUT, NOT_STARTED, RUNNING, UNHEALTHY, UNKNOWN, SiteResult
from runbook.fleet.waves import ErrorBudget
from runbook.records.journal import Entry

ORDER = (
    *(NOT_STARTED, RUNNING, *list(Outcome)[:6], "warning", "incomplete", "drift", LEFT_OUT),
    *("problem", UNHEALTHY, "failed", "died", UNKNOWN),
)
"""The states of sites, from the least to the most urgent."""


@dataclass
class SiteState:
    """A site in a run. `jobs` counts those that were sent for it; `station` got the first, and gets all others.

    `result` is None before the first job, and while one runs. `doing` is the chapter that its worker last announced.
    `has_record` is whether the record of any job was fetched. `record_names` has the name that each job would give it.
    A site that `is_left_out` of the last attempt keeps the `result` of an earlier one.
    It `is_requeued` from when it gets a new place in the waves until its turn comes.
    """

    site: FleetSite
    wave: int
    jobs: int = 0
    record: str = ""
    station: str = ""
    worker: str = ""
    started: str = ""
    seconds: float | None = None
    result: SiteResult | None = None
    doing: str = ""
    has_record: bool = False
    record_names: tuple[str, ...] = ()
    is_left_out: bool = False
    is_requeued: bool = False

    @property
    def outcome(self) -> str:
        """`left out`, or the outcome of the site's result; without a result, `running` or `not started`."""
        if self.is_left_out:
            return LEFT_OUT
        if self.result:
            return self.result.outcome
        return RUNNING if self.jobs else NOT_STARTED

    @property
    def is_done(self) -> bool:
        """Whether the site ended without an error: a resumed run leaves it alone."""
        return self.result is not None and not self.result.is_error

    @property
    def is_new(self) -> bool:
        """Whether the site has no result yet, or is requeued. It then starts only if the errors of others allow."""
        return self.result is None or self.is_requeued

    @property
    def has_error(self) -> bool:
        return self.result is not None and self.result.is_error


@dataclass
class FleetHistory:
    """One fleet run.

    `stopped` is why its last attempt ended early. `waiting` is the number of the wave that it left for lack of an
    approval, and `approved` has the waves that got one. `format` is that of its last attempt.
    """

    opened: Entry = field(default_factory=dict)
    order: FleetOrder = field(default_factory=lambda: FleetOrder(command=""))
    access: FleetAccess = field(default_factory=FleetAccess)
    states: dict[str, SiteState] = field(default_factory=dict)
    notes: list[str] = field(default_factory=list)
    approved: set[int] = field(default_factory=set)
    attempts: int = 1
    stopped: str = ""
    waiting: int = 0
    finished: str = ""
    closed: bool = False
    format: int = 1

    @classmethod
    def of(cls, entries: Iterable[Entry]) -> FleetHistory:
        """Return the run that these entries describe. Raises one of `journal.MALFORMED` if they do not."""
        history = cls()
        for entry in entries:
            history.add(entry)
        return history

    def add(self, entry: Entry) -> None:
        """Update the run and the states of its sites from the next entry of the journal."""
        self.finished = entry["time"]
        self.format = entry.get("format", self.format)
        match entry["event"]:
            case "run_opened":
                self.opened = entry
                self.order = from_builtins(entry["order"], FleetOrder)
                self.access = from_builtins(entry["access"], FleetAccess)
                for number, wave in enumerate(from_builtins(entry["waves"], list[list[FleetSite]]), 1):
                    self.states |= {site.name: SiteState(site, number) for site in wave}
            case "run_resumed":
                self.abandon()
                self.access = from_builtins(entry["access"], FleetAccess)
                self.order = msgspec.structs.replace(self.order, max_errors=entry["max_errors"])
                self.attempts, self.stopped, self.waiting, self.closed = self.attempts + 1, "", 0, False
            case "sites_left_out":
                for name, state in self.states.items():
                    state.is_left_out = name in entry["sites"]
                    state.wave = entry["waves"].get(name, state.wave)
                    state.is_requeued |= name in entry["waves"]
                self.approved -= set(entry["waves"].values())  # the approval was for other sites
            case "wave_approved":
                self.approved.add(entry["wave"])
            case "site_started":
                state = self.states[entry["site"]]
                state.jobs, state.record, state.station = entry["job"], entry["record"], entry["station"]
                state.worker, state.started, state.seconds, state.result = entry["worker"], entry["time"], None, None
                state.is_requeued = False
                if state.record and state.record not in state.record_names:
                    state.record_names += (state.record,)
            case "site_finished":
                state = self.states[entry["site"]]
                if state.outcome == RUNNING:
                    began, ended = map(datetime.fromisoformat, (state.started, entry["time"]))
                    state.seconds = (ended - began).total_seconds()
                state.result, state.doing = from_builtins(entry["result"], SiteResult), ""
                state.is_requeued = False
                if state.result.record:
                    state.record, state.has_record = state.result.record, True
            case "note":
                self.notes.append(entry["text"])
            case "run_closed":
                self.abandon()
                self.stopped, self.waiting, self.closed = entry["stopped"], entry["waiting"], True

    def abandon(self) -> None:
        """Set the result of each running site to unknown, because the fleet command has ended."""
        for state in self.having(RUNNING):
            state.result = SiteResult.unknown("the fleet command ended before it had the result")

    def having(self, outcome: str) -> Iterator[SiteState]:
        return (state for state in self.states.values() if state.outcome == outcome)

    @property
    def name(self) -> str:
        return str(self.opened["run"])

    @property
    def included(self) -> list[SiteState]:
        return [state for state in self.states.values() if not state.is_left_out]

    @property
    def waves(self) -> list[list[SiteState]]:
        """The included sites of each wave. A wave is empty if all its sites were left out after it had passed."""
        last = max((state.wave for state in self.included), default=0)
        waves: list[list[SiteState]] = [[] for _ in range(last)]
        for state in self.included:
            waves[state.wave - 1].append(state)
        return waves

    @property
    def budget(self) -> ErrorBudget:
        included = len(self.included)
        return ErrorBudget.of(self.order, included, len(self.states) - included)

    @property
    def unplanned(self) -> list[str]:
        """The sites that the reviewed plan of this run does not cover. No attempt may start them."""
        return [name for name, state in self.states.items() if self.order.plan and state.site.plan is None]

    def may_have_changed(self, state: SiteState) -> bool:
        """Return whether this run changed a site, or cannot tell how it ended."""
        if state.result is None or not self.order.changes:
            return False
        if state.result.changed or state.result.change_started:
            return True
        return state.result.outcome in (UNKNOWN, UNHEALTHY, Outcome.DIED)

    @property
    def counts(self) -> dict[str, int]:
        """The number of sites in each state, the most urgent first."""
        counts = Counter(state.outcome for state in self.states.values())
        return {outcome: counts[outcome] for outcome in sorted(counts, key=ORDER.index, reverse=True)}

    @property
    def status(self) -> int:
        """The exit status of the worst site; 4 if sites are unfinished and none has failed."""
        ended = [state.result for state in self.states.values() if state.result]
        if len(ended) < len(self.states) and not any(result.is_error for result in ended):
            return 4
        return results.worst(result.status for result in ended)

    @property
    def outcome(self) -> str:
        """The outcome of the worst site, also of one that was left out after its error.

        While sites are unfinished and none has failed, it is `running` or `stopped`.
        It is `incomplete` if the unfinished sites were left out.
        """
        status, counts = self.status, self.counts
        ended = (state.result for state in self.states.values() if state.result)
        if worst := [result.outcome for result in ended if result.status == status]:
            return max(worst, key=ORDER.index)
        if RUNNING in counts:
            return RUNNING
        return "stopped" if NOT_STARTED in counts else "incomplete"

    @property
    def causes(self) -> dict[str, list[str]]:
        """For each cause of drift, the names of the sites that have it; the most frequent cause first."""
        sites: dict[str, list[str]] = {}
        for name, state in self.states.items():
            for cause in state.result.causes if state.result else ():
                sites.setdefault(cause, []).append(name)
        return dict(sorted(sites.items(), key=lambda item: -len(item[1])))

    @property
    def versions(self) -> dict[tuple[str, str], list[str]]:
        """For each pair of program and version, the names of the sites that have it."""
        sites: dict[tuple[str, str], list[str]] = {}
        for name, state in self.states.items():
            for program, versions in state.result.versions.items() if state.result else ():
                for version in versions:
                    sites.setdefault((program, version), []).append(name)
        return dict(sorted(sites.items()))
