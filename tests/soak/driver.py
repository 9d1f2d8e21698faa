"""Perform the rounds of a soak, and end with a cluster that has the lab's own parameters again."""

import shlex
import time
from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path

from rehearsal.waiting import until

from . import report
from .cluster import Cluster
from .commands import Product
from .faults import Faults
from .judge import Violation, judge
from .observations import Observations, Run
from .observer import Observer
from .schedule import HOSTS, Command, Fault, Heal, Parameters, Push, Round, Scale, StopWriter

RECOVERY = 90.0
"""Seconds in which a cluster without faults becomes whole by itself: a session, a restart by systemd, an election."""

_FORGET_REGISTRIES = "! grep -qs ':82[0-9][0-9]' /etc/docker/daemon.json || rm /etc/docker/daemon.json"
"""Docker still trusts the registry's ports of an earlier soak, so changing to them would restart nothing."""


class NotReady(Exception):
    """The lab could not be rolled out before the soak."""


class Driver:
    """One soak, which keeps its files in `directory`."""

    def __init__(self, cluster: Cluster, checkout: Path, directory: Path, seed: int) -> None:
        self.seen = Observations(seed, time.time())
        self._cluster, self._directory = cluster, directory
        self._faults = Faults(cluster, self.seen)
        self._product = Product(checkout, directory, cluster, self._faults.scale)
        self._number = 0
        self._reported: set[Violation] = set()

    def prepare(self) -> None:
        """Roll out the lab's parameters, before anything is observed. Raises NotReady."""
        for host in HOSTS:
            self._cluster.run(host, _FORGET_REGISTRIES)
        if self._product.run(0, Command(yes=True), {}, self._announce).status != 0:
            raise NotReady(f"the first rollout failed: read {self._directory}/logs/001.txt")

    def soak(self, rounds: Iterable[tuple[int, Round]], seconds: float) -> None:
        """Begin rounds for `seconds`, or until the cluster cannot be repaired. Then converge, and audit the records."""
        deadline = time.monotonic() + seconds
        try:
            with Observer(self._cluster, self.seen) as self._observer:
                for self._number, current in rounds:
                    if time.monotonic() > deadline or self.seen.stuck:
                        break
                    self._perform(current)
                    self._report()
                self._say("the end: the lab's own parameters, twice")
                self._run(Command(yes=True), {}, "converge")
                self._run(Command(), {}, "change nothing")
                self._require_whole()
            self.seen.audits = self._product.audit()
            self.seen.complete = True
        finally:
            self.seen.save(self._directory / "observations.json")
            self._cluster.registry.clear()

    def _perform(self, current: Round) -> None:
        self._say(f"round {self._number}: {current.title}")
        self._product.forget_record()
        try:
            for action in current.actions:
                match action:
                    case Fault():
                        self._say(f"  {action.daemon} on {action.host} is {action.kind}")
                        self._faults.inject(action)
                    case Heal():
                        self._say("  no faults")
                        self._faults.heal()
                    case Scale():
                        self._say(f"  somebody scales {action.app} to {action.instances}")
                        self._faults.scale(action)
                    case Push():
                        self._say(f"  somebody pushes the tag {action.tag}")
                        self._faults.push(action)
                    case StopWriter():
                        self._say("  the writer of MySQL is stopped")
                        self._observer.paused.add("mysql")
                    case Command():
                        self._run(action, current.parameters)
        finally:
            self._observer.paused.clear()
            self._faults.heal()
        if defect := self._wait_until_whole():
            self._say(f"  repair: {defect}")
            self._repair(current)

    def _repair(self, current: Round) -> None:
        """Let the product finish what a killed or refused command left, so that the next faults leave a quorum."""
        for action in current.actions:
            if isinstance(action, Command) and action.operation == "return_slaves":
                self._run(replace(action, yes=True), current.parameters)
        if self._cluster.defect():
            self._run(Command(chapters=(1, 5), yes=True), current.parameters)
        self._require_whole()

    def _require_whole(self) -> None:
        if defect := self._wait_until_whole():
            self.seen.stuck.append((time.time(), defect))

    def _wait_until_whole(self) -> str:
        """Return what is still wrong after RECOVERY."""
        try:
            until(lambda: not self._cluster.defect(), seconds=RECOVERY, pause=2)
        except TimeoutError:
            return self._cluster.defect()
        return ""

    def _run(self, command: Command, parameters: Parameters, duty: str = "") -> Run:
        self._observer.catch_up()
        rows = self._observer.rows() if command.operation == "restore" else None
        run = self._product.run(self._number, command, parameters, self._announce)
        if command.operation == "restore":
            before, after = replace(run.before, rows=rows), replace(run.after, rows=self._observer.rows())
            run = replace(run, before=before, after=after)
        self._observer.catch_up()
        self.seen.runs.append(run := replace(run, end=time.time(), duty=duty))
        self._say(f"    {report.result(run)}")
        return run

    def _report(self) -> None:
        """Print the violations that are new, and keep the observations so far."""
        self._observer.catch_up()
        self.seen.save(self._directory / "observations.json")
        for violation in judge(Observations.load(self._directory / "observations.json")):
            if violation not in self._reported:
                self._reported.add(violation)
                print(report.violation(self.seen, violation), flush=True)

    def _announce(self, arguments: list[str]) -> None:
        self._say(f"  runbook {shlex.join(arguments)}")

    def _say(self, text: str) -> None:
        print(f"{report.clock(self.seen, time.time())} {text}", flush=True)
