"""The hosts of a site: steps on all of them at once or one at a time, and read-only scripts."""

from __future__ import annotations

import os
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from types import TracebackType
from typing import Self

from runbook.concurrency import run_concurrently
from runbook.errors import ApplyFailed, CheckFailed, GateRefused, RunbookError, StepFailed
from runbook.events import emit
from runbook.remote.checks import CheckOutcome, check
from runbook.remote.connection import OPENING, Gateway
from runbook.remote.engine import HostRun
from runbook.remote.gates import Approval
from runbook.remote.login import Login
from runbook.remote.modes import Mode, Status
from runbook.remote.relay import relay
from runbook.remote.results import BAD, ApplyResult
from runbook.remote.session import SshSession
from runbook.remote.shell import Piece, question, quote
from runbook.remote.step import Step, Upload
from runbook.remote.targets import NOT_SELECTED, Targets
from runbook.secrets import redact
from runbook.site import HostParameters, Site
from runbook.wording import plural

DEADLINE = 300.0
"""Default number of seconds that a call may take on each host."""
UPLOAD_DEADLINE = 3600.0
"""Seconds for steps that upload images or packages: the files are large, and links to a closed network are slow."""

Steps = Sequence[Step] | Callable[[HostParameters], Sequence[Step]]
"""The steps for every host, or a function that returns the steps of one host."""


@dataclass(frozen=True)
class Output:
    """What a script printed on a host, or the error that prevented it.

    `sent` and `received` are times of this machine's clock, in seconds since 1970, before and after the script ran.
    """

    stdout: str = ""
    stderr: str = ""
    status: int | None = None
    error: RunbookError | None = None
    sent: float = 0.0
    received: float = 0.0

    @property
    def ok(self) -> bool:
        """Whether the script ran and exited with status 0."""
        return self.status == 0

    def failure(self, otherwise: str = "") -> str:
        """Return why the script has no result: the connection's error, else stderr, `otherwise`, or the exit status."""
        if self.error:
            return self.error.message
        return self.stderr.strip() or otherwise or f"exit status {self.status}"


@dataclass(frozen=True)
class _Fleet:
    """The connections to all hosts of a site, shared by all selections of its hosts."""

    sessions: Mapping[str, SshSession]
    gateways: Sequence[Gateway]

    @classmethod
    def of(cls, site: Site) -> _Fleet:
        logins = {host.name: Login.of(host) for host in site.hosts}
        gateways = {login.gateway: Gateway(login.gateway) for login in logins.values() if login.gateway is not None}
        sessions = {
            name: SshSession(name, login, gateways[login.gateway] if login.gateway else None)
            for name, login in logins.items()
        }
        return cls(sessions, tuple(gateways.values()))


@dataclass(frozen=True)
class Hosts:
    """Some or all hosts of a site, in one mode. Connections are opened on first use, and kept.

    `targets` limits the hosts that may be changed; the steps of the others are skipped, and `run` still reads them.
    At the end of a `with` block, the connections of the whole site are closed.
    """

    site: Site
    members: tuple[HostParameters, ...]
    mode: Mode = Mode.PLAN
    approval: Approval = field(default_factory=Approval)
    record: str = field(default_factory=lambda: _record())
    targets: Targets = field(default_factory=Targets)
    _fleet: _Fleet = field(repr=False, default_factory=lambda: _Fleet({}, ()))

    @classmethod
    def of(cls, site: Site, role: str | None = None, mode: Mode | str = Mode.PLAN, yes: bool = False) -> Hosts:
        """Return the hosts of `site` that have `role`, or all hosts if no role is given. `yes` approves all gates.

        No connection is opened yet.
        """
        hosts = cls(site, tuple(site.hosts), Mode(mode), Approval.of(site, yes), _fleet=_Fleet.of(site))
        return hosts.having(role) if role else hosts

    def having(self, role: str) -> Hosts:
        """Return the hosts of this selection that have `role`. The connections are shared."""
        return self.only(*(host.name for host in self.members if role in host.roles))

    def only(self, *names: str) -> Hosts:
        """Return the hosts of this selection with these names. The connections are shared."""
        return replace(self, members=tuple(host for host in self.members if host.name in names))

    def selected(self) -> Hosts:
        """Return the hosts of this selection that may be changed."""
        return self.only(*(host.name for host in self.members if self.targets.include(host.name)))

    def __iter__(self) -> Iterator[HostParameters]:
        return iter(self.members)

    def __len__(self) -> int:
        return len(self.members)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, tb: TracebackType | None) -> None:
        self.close()

    def close(self) -> None:
        """Close the connections of the whole site. The next call opens them again."""
        for session in self._fleet.sessions.values():
            session.close()
        for gateway in self._fleet.gateways:
            gateway.close()

    def run(self, script: str, deadline: float = 60.0) -> dict[str, Output]:
        """Run a read-only sh script on all hosts at once, and return its outputs by host name.

        If a host cannot be reached, or does not finish within `deadline` seconds, its Output holds the error; nothing
        is raised.
        """

        def run_on(host: HostParameters) -> Output:
            sent, began = time.time(), time.monotonic()
            try:
                transcript = self._fleet.sessions[host.name].execute([Piece("0", question(script))], began + deadline)
            except RunbookError as error:
                return Output(error=error, sent=sent, received=sent + time.monotonic() - began)
            received = sent + time.monotonic() - began  # the clock may have been set meanwhile
            frame = transcript.frames["0"]
            return Output(frame.out, frame.err, frame.status, sent=sent, received=received)

        outputs = run_concurrently(run_on, self.members, workers=OPENING)
        return dict(zip((host.name for host in self.members), outputs, strict=True))

    def run_checked(self, script: str) -> dict[str, str]:
        """Run a read-only sh script that must succeed on all hosts, and return its standard output by host name.

        Raises HostUnreachable, and StepFailed if the script fails.
        """
        outputs = self.run(script)
        for host, output in outputs.items():
            if not output.ok:
                reason = redact(output.failure())
                raise output.error or StepFailed(f"{host}: could not determine the current state: {reason}")
        return {host: output.stdout for host, output in outputs.items()}

    def read(self, path: str) -> dict[str, str]:
        """Return the content of a small text file by host name, empty where it is missing (see `run_checked`)."""
        return self.run_checked(f"[ ! -e {quote(path)} ] || cat {quote(path)}")

    def apply(self, steps: Steps, name: str = "", deadline: float = DEADLINE) -> ApplyResult:
        """Bring all hosts to the desired state concurrently, and return the results.

        In plan and verify mode nothing is changed. `name` is the title of the results. `deadline` is the number of
        seconds that the work on each host may take; waiting for approval is not counted. `targets` limits which hosts
        are changed, how many at the same time, and how many may fail before no further change is started.

        Raises ApplyFailed if a step failed or a host could not be reached. Raises GateRefused if a change was not
        approved; the hosts concerned then skip all changes of that wave and of later waves. Both errors carry the
        results of all hosts. Raises ValueError if two steps of a host have the same label.
        """
        runs = self._runs(steps, deadline)
        _announce(name, self.mode, runs)
        return _concluded(name, self.mode, runs, self._work(runs, _Gates(self.approval)))

    def rolling(
        self,
        steps: Steps,
        *,
        until: Callable[[HostParameters], CheckOutcome],
        before: Callable[[HostParameters], CheckOutcome] | None = None,
        order: Callable[[Sequence[HostParameters]], Sequence[HostParameters]] = lambda hosts: hosts,
        name: str = "",
        deadline: float = DEADLINE,
        patience: float = 60.0,
    ) -> ApplyResult:
        """Bring the hosts to the desired state one after the other, so that a quorum is never lost.

        order: sorts the hosts, such as followers before the leader.
        before: evaluates whether the cluster can do without a host. This must hold before the host is changed.
        until: evaluates whether a host is back. This must hold after the host was changed, before the next one.
        patience: seconds within which `before` and `until` must hold.

        If one of them does not hold, or a host fails or cannot be reached, the remaining hosts are not changed.
        Approval for the first wave is requested once for all hosts. In plan and verify mode this is the same as
        `apply`. Raises ApplyFailed, GateRefused and CheckFailed with the results of all hosts.
        """
        if self.mode is not Mode.APPLY:
            return self.apply(steps, name, deadline)
        hosts = order(self.members)
        if sorted(host.name for host in hosts) != sorted(host.name for host in self.members):
            raise ValueError(f"`order` must return each of {', '.join(host.name for host in self.members)} once")
        runs = {run.host: run for run in self._runs(steps, deadline)}
        gates = _Gates(self.approval)
        _announce(name, self.mode, list(runs.values()))
        _look(list(runs.values()))
        stopped: GateRefused | CheckFailed | None = gates.ask([runs[host.name] for host in hosts])
        for position, host in enumerate(hosts):
            run = runs[host.name]
            if run.finished:
                continue
            turn = f"host {position + 1} of {len(hosts)}"
            names = [other.name for other in hosts]
            emit(event="progress", host=host.name, step=turn, done=position, total=len(hosts), order=names)
            if bad := [other.host for other in runs.values() if _is_bad(other)]:
                run.skip(f"not changed, because {', '.join(bad)} failed or cannot be reached")
            elif isinstance(stopped, CheckFailed):
                run.skip(f"not changed, because of an earlier host: {stopped.message}")
            else:
                try:
                    if before is not None:
                        check(f"the cluster can do without {host.name}", partial(before, host), deadline=patience)
                    stopped = self._work([run], gates) or stopped
                    if any(result.status is Status.CHANGED for result in run.results) and not _is_bad(run):
                        check(f"{host.name} is back", partial(until, host), deadline=patience)
                except CheckFailed as error:
                    stopped = error
                    run.skip(f"not changed: {error.message}")
        return _concluded(name, self.mode, list(runs.values()), stopped)

    def _runs(self, steps: Steps, deadline: float) -> list[HostRun]:
        runs = []
        for host in self.members:
            own = steps(host) if callable(steps) else steps
            labels = Counter(step.label for step in own)
            if twice := [label for label, count in labels.items() if count > 1]:
                raise ValueError(
                    f"{host.name}: more than one step is called '{twice[0]}': join them (Lines takes several lines) "
                    "or apply them in separate calls"
                )
            run = HostRun(self._fleet.sessions[host.name], own, self.mode, self.record, deadline)
            if not self.targets.include(host.name):
                run.skip(NOT_SELECTED)
            runs.append(run)
        return runs

    def _work(self, runs: list[HostRun], gates: _Gates) -> GateRefused | None:
        """Probe the hosts, then make their changes wave by wave, with the gates before each wave.

        Returns the last refusal, or None.
        """
        refused: GateRefused | None = None
        selected = [run for run in runs if self.targets.include(run.host)]

        def stop() -> str | None:
            if self.targets.max_errors is None:  # reading all results for each host would take quadratic time
                return None
            return self.targets.stop([run.host for run in selected if _is_bad(run)], len(selected))

        def act(run: HostRun) -> None:
            if reason := stop():
                run.skip(reason)
            else:
                run.guarded(run.act)

        _look(runs)
        while left := [run for run in runs if not run.finished]:
            refused = gates.ask(left) or refused
            workers = self.targets.workers(len(selected))
            approved = [run for run in left if not run.finished]
            if not stop():
                _relay(approved, workers)
            run_concurrently(act, approved, workers=workers)
        return refused


@dataclass
class _Gates:
    """The gates of one call. Approval is requested once per gate, and remains valid for the hosts that it covered."""

    approval: Approval
    _approved: set[tuple[str, str]] = field(default_factory=set)

    def ask(self, runs: Sequence[HostRun]) -> GateRefused | None:
        """Ask for the approvals that the next wave of each host needs, and skip the hosts whose gate is refused.

        Returns the last refusal, or None.
        """
        gates: dict[str, list[tuple[HostRun, Step, str]]] = {}
        for run in runs:
            for step, change in run.changes if not run.finished else ():
                if change.gate is not None and (change.gate, run.host) not in self._approved:
                    gates.setdefault(change.gate, []).append((run, step, change.consequence or change.summary))
        refused: GateRefused | None = None
        for gate, changes in gates.items():
            changes = [change for change in changes if not change[0].finished]
            if changes:  # otherwise all these hosts were skipped because another gate was refused
                refused = self._ask(gate, changes) or refused
        return refused

    def _ask(self, gate: str, changes: Sequence[tuple[HostRun, Step, str]]) -> GateRefused | None:
        import pandas as pd

        rows = [(run.host, step.label, consequence) for run, step, consequence in changes]
        evidence = pd.DataFrame(rows, columns=["host", "step", "consequence"])
        try:
            self.approval.ask(gate, f"{gate} on {', '.join(evidence['host'].unique())}", evidence)
        except GateRefused as refused:
            for run in {run.host: run for run, _, _ in changes}.values():
                steps = [step for other, step, _ in changes if other is run]
                run.skip(f"gate '{gate}' was not approved", steps)
            return refused
        self._approved |= {(gate, run.host) for run, _, _ in changes}
        return None


def _announce(name: str, mode: Mode, runs: Sequence[HostRun]) -> None:
    """Report which steps a call has on each host, so that they can be shown before they have results."""
    if steps := {run.host: [step.label for step in run.steps] for run in runs if run.steps}:
        text = f"{name or 'steps'} on {plural(len(steps), 'host')}"
        call = {"name": name, "mode": mode, "steps": steps}
        emit(event="progress", host="", step=text, done=0, total=0, call=call)


def _look(runs: Sequence[HostRun]) -> None:
    run_concurrently(lambda run: run.guarded(run.look), [run for run in runs if not run.finished], workers=OPENING)


def _relay(runs: Sequence[HostRun], workers: int | None) -> None:
    """Relay each file that several hosts with `ssh.relay` need for their next wave.

    A relay may take as long as the hosts have left. Its time is not deducted from theirs, because they need that time
    for a direct upload if the relay fails.
    """
    needed: dict[Upload, dict[str, HostRun]] = {}
    for run in runs:
        for _, change in run.changes if run.session.login.relay else ():
            for upload in change.uploads:
                needed.setdefault(upload, {})[run.host] = run
    for upload, hosts in needed.items():
        if len(hosts) > 1:
            deadline = time.monotonic() + min(run.seconds for run in hosts.values())
            for host, delivery in relay(upload, [run.session for run in hosts.values()], deadline, workers).items():
                hosts[host].deliveries[upload] = delivery


def _concluded(
    name: str, mode: Mode, runs: Sequence[HostRun], stopped: GateRefused | CheckFailed | None
) -> ApplyResult:
    """Return the result of a call, or raise the error that ended it."""
    result = ApplyResult(name, mode, tuple(result for run in runs for result in run.results))
    if result.failed:
        count = len({failed.host for failed in result.having(*BAD)})
        more = f"\n{stopped.message}" if stopped else ""
        raise ApplyFailed(
            f"{name or 'steps'}: {count} of {len(runs)} hosts failed\n{result.problems()}{more}",
            "fix the errors above, then run again; completed steps are skipped",
            result=result,
        )
    if stopped is not None:
        stopped.result = result
        raise stopped
    return result


def _is_bad(run: HostRun) -> bool:
    return any(result.status in BAD for result in run.results)


def _record() -> str:
    """Return the name of the record, under which backups are kept on the hosts."""
    directory = os.environ.get("RUNBOOK_RECORD")
    return Path(directory).name if directory else datetime.now(UTC).strftime("by-hand-%Y%m%dT%H%M%SZ")
