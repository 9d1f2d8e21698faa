"""Run a user's step under the gates and preconditions of the matching step in the daemon's chapter (the *judge*)."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

from runbook.engine.change import Change
from runbook.engine.checks import Precondition
from runbook.engine.gates.approval import UPGRADE
from runbook.engine.restartable import DaemonReading, Restartable, as_daemon
from runbook.engine.step import ANYTHING, FactStep, plan_alone
from runbook.errors import StepFailed
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.fact import AnyFact
from runbook.hosts.facts.packages import InstalledPackage
from runbook.hosts.ssh.state_directory import state_path
from runbook.steps import CommandService, Service
from runbook.steps.services import interrupts

_REQUEST = state_path("requested-restart")
"""No such file exists. A service that watches it plans a restart if it is pending."""
_OF_JUDGE = "judge_"
"""The prefix of the judge's `DaemonReading.details` among those of the step."""
_HARMLESS = frozenset({"enable", "disable", "disable --runtime"})


@dataclass
class JudgedStep(Restartable):
    """A user's `step` on one host. Its change gets the gates of `judge`, but only the script of `step` runs.

    prelude: sh text that runs before a change that is judged.
    refusal: message and hint if no change is allowed at all.
    """

    step: FactStep
    judge: FactStep
    prelude: str = ""
    refusal: tuple[str, str] | None = None
    _judged: Change | None = field(default=None, init=False)  # belongs to the last plan

    def __post_init__(self) -> None:
        """Replace `judge` by a copy that plans a restart on request, and accepts the flags that `step` watches."""
        if isinstance(self.judge, Service | CommandService):
            self.judge = replace(self.judge, restart_if_newer=(*self.judge.restart_if_newer, _REQUEST))
        if isinstance(self.judge, Service):
            self.judge = self.judge.watching(self.step.activates)

    @property
    def label(self) -> str:
        return self.step.label

    @property
    def touches(self) -> frozenset[str]:
        return self.step.touches

    @property
    def reads(self) -> frozenset[str]:
        # The guards take a pending change of the daemon's settings for that of the chapter. These are not, so they are
        # written first, and judged as they are.
        flags = {path for path in self.step.activates if path.rpartition("/")[0] in self.judge.activates}
        return self.step.reads | self.judge.activates | flags

    @property
    def activates(self) -> frozenset[str]:
        return self.step.activates

    @property
    def needed_facts(self) -> Sequence[AnyFact]:
        return (*self.step.needed_facts, *self.judge.needed_facts)

    def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        """Return the change of `step` with the judge's gates; keep the judge's in `_judged`. Raises StepFailed."""
        change = self.step.plan_on(host, pending)
        self._judged = None
        if change is None or _is_harmless(change):
            return change
        if self.refusal:
            raise StepFailed(*self.refusal)
        if _is_service(self.judge) and not _is_service(self.step):  # a package whose scriptlets may restart the daemon
            if not _is_installed(self.step, host):
                return change
            change = change.with_gate(UPGRADE, change.summary)

        judged = self._plan_with_judge(change, host, pending)
        self._judged = judged
        if judged.review.chosen and judged.review.chosen != change.review.chosen:  # install the version that was judged
            change = self.step.with_choice(judged.review.chosen).plan_on(host, pending) or change
        change = change.as_irreversible(change.undo.irreversible or judged.undo.irreversible)
        return _copy_gates(judged, change)

    def _plan_with_judge(self, change: Change, host: HostFacts, pending: frozenset[str]) -> Change:
        """Return the judge's change for a requested restart. Raises StepFailed if its guards do not cover `change`."""
        judged = plan_alone(self.judge, host, pending | {_REQUEST})
        if judged is None or not _are_guards_sufficient(judged, change):
            raise StepFailed(
                f"cannot tell whether it is safe to {change.summary}: the daemon's own step, '{self.judge.label}', "
                "plans no such change, so its guards do not cover this one",
                "plan the daemon's chapter to see its state; if this is not a daemon of the cluster, pass "
                "has_guards=True to your step",
            )
        return judged

    def plan_ahead(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        """Plan before a watched file is written, so that a refusal comes first; None if no such write is pending."""
        # A setting that is left behind by a refusal would take effect at the daemon's next crash.
        if ANYTHING in pending or pending.isdisjoint(self.activates):
            return None
        try:
            self.step.plan_on(host, pending)
        except StepFailed:  # the pending change may remove the cause, such as a missing unit; if not, `plan_on` tells
            return None
        return self.plan_on(host, pending)

    def preconditions(self, host: str, change: Change) -> Sequence[Precondition]:
        of_daemon = self.judge.preconditions(host, self._judged) if self._judged else ()
        return (*self.step.preconditions(host, change), *of_daemon)

    def with_choice(self, chosen: str) -> FactStep:
        return replace(self, step=self.step.with_choice(chosen), judge=self.judge.with_choice(chosen))

    def reviewed(self, change: Change) -> Sequence[str]:
        return self.step.reviewed(change)

    @property
    def keeps_running(self) -> bool:
        return as_daemon(self.step) is not None

    @property
    def _daemon(self) -> Restartable:
        assert isinstance(self.step, Restartable)
        return self.step

    def read_daemon(self, host: HostFacts) -> DaemonReading:
        """Return the reading of `step`, merged with that of the judge, whose details get the prefix `judge_`."""
        own = self._daemon.read_daemon(host)
        judge = as_daemon(self.judge)
        if judge is None:
            return own
        judged = judge.read_daemon(host)
        details = {f"{_OF_JUDGE}{name}": value for name, value in judged.details.items()} | own.details
        return replace(judged, instance=own.instance, settings=(*own.settings, *judged.settings), details=details)

    def plan_rollback(self, host: HostFacts, former: DaemonReading) -> Change:
        """Return the rollback of `step` with the judge's gates, and keep the judge's rollback in `_judged`."""
        judge = as_daemon(self.judge)
        if judge is None:
            raise StepFailed(
                f"cannot roll back '{self.label}': its guards are unknown",
                "plan the daemon's chapter to see why it refuses this host",
            )
        details = {name.removeprefix(_OF_JUDGE): text for name, text in former.details.items() if _OF_JUDGE in name}
        self._judged = judge.plan_rollback(host, replace(former, details=details)).as_rollback()
        return _copy_gates(self._judged, self._daemon.plan_rollback(host, former))

    def files_at_restart(self, host: HostFacts) -> Sequence[str]:
        daemons = filter(None, map(as_daemon, (self.step, self.judge)))
        return [path for daemon in daemons for path in daemon.files_at_restart(host)]

    def drift_in(self, host: HostFacts, path: str) -> Mapping[str, bool]:
        return (as_daemon(self.judge) or self._daemon).drift_in(host, path)

    def last_log_lines(self, host: HostFacts) -> Sequence[str]:
        return self._daemon.last_log_lines(host)

    def script(self, change: Change) -> str:
        return (self.prelude if self._judged else "") + self.step.script(change)


def _is_harmless(change: Change) -> bool:
    """Return whether a change leaves the daemon's process alone."""
    if change.kept:
        return True
    return bool(change.actions) and _HARMLESS.issuperset(change.actions)


def _are_guards_sufficient(judged: Change, change: Change) -> bool:
    """Return whether the guards of `judged` are enough for `change`. Those of a start do not allow a stop."""
    if judged.kept:
        return False
    return interrupts(judged) or not interrupts(change)


def _copy_gates(judged: Change, change: Change) -> Change:
    """Return a copy of `change` with the gates, the consequence and the listed tasks of `judged`."""
    consequence = judged.consequence
    for gate in judged.gates:
        change = change.with_gate(gate, consequence)
        consequence = ""  # one text describes all the gates
    return change.covering(*judged.covered_gates).listing(*judged.listings)


def _is_installed(step: FactStep, host: HostFacts) -> bool:
    """Return whether the host already has the package of a step, in any version."""
    return bool(host.existing(fact for fact in step.needed_facts if isinstance(fact, InstalledPackage)))


def _is_service(step: FactStep) -> bool:
    return isinstance(step, Service | CommandService)
