"""A scenario: a cluster, the moves that happen to it, and the rerun that must converge at the end."""

import atexit
import copy
import functools
import hashlib
import io
import pickle
import shutil
import tempfile
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext, redirect_stderr, redirect_stdout, suppress
from dataclasses import replace
from pathlib import Path

import pytest

from runbook.hosts.ssh import routes
from runbook.services.marathon.instances.restore_guard import UNFINISHED

from . import (
    approvers,
    backups,
    bad_values,
    bastion,
    commands,
    failing_apps,
    full_disk,
    outages,
    seams,
    shortcuts,
    traps,
)
from .commands import Record, Run
from .contents import TREE, Shelf
from .invariants import Judge, check_data, require
from .model import MASTER, NEVER_STARTS, SLAVE, TASK_CPUS, ZOOKEEPER, Cluster, Refused
from .moves import Command, DockerRestart, Edit, HandEdit, Incident, Move, Setup
from .parameters import MYSQL, NODES, Parameters, nodes

Patching = Callable[[pytest.MonkeyPatch], None]

PAUSE = 15.0
"""Seconds between two moves."""
_converging: set[bytes] = set()
"""Hashes of the states from which the final rerun has converged. The product would do the same again."""
_CHAPTERS = {ZOOKEEPER: "1", MASTER: "2", SLAVE: "3"}


@contextmanager
def simulated(*patches: Patching) -> Iterator[None]:
    """Put the model behind the product, and drop what the product prints. Scenarios run inside this context."""
    with seams.installed() as patch, redirect_stdout(io.StringIO()), redirect_stderr(io.StringIO()):
        for install in (
            shortcuts.install,
            commands.install,
            approvers.install,
            full_disk.install,
            bastion.install,
            traps.install,
            *patches,
        ):
            install(patch)
        with afresh() if patches else nullcontext():
            yield


@contextmanager
def afresh() -> Iterator[None]:
    """Forget which states converge, before and after the block: a patched product may differ from the real one."""
    _converging.clear()
    try:
        yield
    finally:
        _converging.clear()


@functools.cache
def _directory() -> Path:
    directory = tempfile.mkdtemp(prefix="runbook-simulation-")
    atexit.register(shutil.rmtree, directory)
    return Path(directory)


@functools.cache
def _file(parameters: Parameters) -> Path:
    path = _directory() / f"{hashlib.sha256(parameters.text().encode()).hexdigest()[:12]}.yml"
    path.write_text(parameters.text())
    return path


@functools.cache
def _rolled_out(parameters: Parameters) -> bytes:
    """Return the cluster after the first rollout. A second one must change nothing, and ask no gate."""
    chapters = "123" + "4" * bool(parameters.store) + "6" * bool(parameters.mysql)
    simulation = Simulation(Setup(chapters, parameters, bare=True), Counter())
    for command in (Command(), Command(approval="")):
        succeeded = simulation.run(command)
        require(succeeded, "convergence", f"the rollout on bare hosts fails: {simulation.runs[-1].error}")
        simulation.cluster.wait(PAUSE)
    return pickle.dumps(simulation.cluster)


class Simulation:
    """A cluster and its operator. `play` and `finish` raise Violation."""

    def __init__(self, setup: Setup, counts: Counter[str]) -> None:
        self.setup, self.counts, self.parameters = setup, counts, setup.parameters
        self.cluster: Cluster = Cluster(NODES) if setup.bare else pickle.loads(_rolled_out(setup.parameters))
        routes.forget()  # those of an earlier scenario
        self.cluster.packs = setup.packs
        self.moves: list[Move] = []
        self.runs: list[Run] = []
        self.record: Record | None = None
        """That of the last apply, if it did not succeed."""
        self._plan: Record | None = None
        self._converged = not setup.bare  # nothing has happened since a complete rollout
        self._undisturbed = False  # nothing has happened since `record` began
        self._killed: list[Incident] = []
        self.shelf = Shelf(_directory()) if setup.subject == "backup" else None
        app = {"cmd": "serve", "cpus": TASK_CPUS, "mem": 16, "ports": []}
        if setup.web:
            image = failing_apps.IN_DOCKER if setup.life else {}
            if setup.parameters.registry:
                image = traps.PULLED
            self.cluster.deploy({"id": "/web", "instances": setup.web, **app, **image})
        if setup.files:
            volume = {"containerPath": "/data", "hostPath": "/srv/files", "mode": "RW"}
            container = {"type": "DOCKER", "docker": {"image": "files"}, "volumes": [volume]}
            self.cluster.deploy({"id": "/files", "instances": 1, "container": container, **app})
        self.cluster.wait(PAUSE)
        if setup.life and setup.web:  # shrinking may take the app away
            self.cluster.set_life("/web", setup.life)
            self.cluster.wait(2 * setup.life)
        self._before_bad_values = copy.deepcopy(self.cluster) if setup.bad_values else None  # until an incident

    def play(self, move: Move) -> None:
        self.moves.append(move)
        match move:
            case Edit():
                self.parameters = replace(self.parameters, **{move.name: move.value})
                self._note(None)
            case HandEdit():
                move.happen(self.cluster)
                self._note(None)
            case Incident():
                move.happen(self.cluster)
                self._note(move)
                self.counts["incidents"] += 1
            case DockerRestart():
                self._restart_docker(move.host)
            case Command():
                self.run(move)
        self.cluster.wait(PAUSE)
        check_data(self.cluster)
        has_run = isinstance(move, Command) and bool(self.runs)  # shrinking can leave a resume without its first run
        if self._before_bad_values and has_run and self.setup.outages:
            outages.check_daemons_run(self.cluster, self._before_bad_values)
        is_bad = self._before_bad_values and not outages.has_harmless_value(self)
        if is_bad and has_run and not self.runs[-1].crashed:
            bad_values.check_taken_back(self.cluster, self._before_bad_values)
        if has_run and self.setup.full_disk:
            full_disk.check_notified(self.runs[-1])
        if has_run and self.setup.life:
            failing_apps.check_nothing_is_blamed(self.runs[-1])

    def _restart_docker(self, host: str) -> None:
        """Let the product judge a restart of Docker, in a process that may change nothing."""
        seams.World.process = process = Run(self.cluster, Command(), self.counts, None, None)
        process.judge = Judge(self.cluster, self.parameters, may_change=frozenset(), consent=frozenset())
        self.counts["restarts of Docker"] += 1
        failing_apps.restart_docker(self.cluster, _file(self.parameters), host)

    def _note(self, incident: Incident | None) -> None:
        self._converged = self._undisturbed = False
        if incident is not None:
            self._before_bad_values = None
        if incident is not None and incident.kind == "kill":
            self._killed.append(incident)

    def run(self, command: Command) -> bool:
        """Run a command, judge its outcome, and return whether it succeeded."""
        if command.again and self.record is None:
            return False
        self.counts["commands"] += 1
        run = Run(self.cluster, command, self.counts, self.record if command.again else None, self._plan, self.shelf)
        self.runs.append(run)
        self._prepare(run)
        original = run.record.command
        arguments = {"hosts": ",".join(nodes(original.slaves))} if original.slaves else {}
        if original.reboots:
            arguments["command"] = "true"
        if original.operation == "change_members":
            arguments = {"previous": str(_file(self.setup.parameters)), "lost": ",".join(nodes(original.lost))}
        if original.operation in backups.OPERATIONS:
            if command.decay:
                self.shelf.decay(command.decay)
            if not command.again:
                run.record.source = backups.source_of(command, self.shelf)
            arguments, self._converged = backups.arguments_of(original, self.shelf, run.record.source), False
        chapters = "2" if self.shelf else self.setup.subject  # between backups, the masters may be changed
        succeeded = run.execute(chapters, self.parameters, _file(self.parameters), **arguments)
        if not run.record.entries:
            return False
        if command.mode == "apply":
            self._undisturbed |= original is command or run.accepts_changes
            self.record = None if succeeded else run.record
        elif command.mode == "plan":
            self._plan = run.record if succeeded else None
        if run.disturbed:
            self._note(command.meanwhile)
        elif not original.operation:
            self._judge_rollout(run, succeeded)
        return succeeded

    def _prepare(self, run: Run) -> None:
        """Set the options of a run that is about to begin. A history has some."""

    def _judge_rollout(self, run: Run, succeeded: bool) -> None:
        """A rollout that succeeds has done the chapters in its scope; after that, it finds nothing to do."""
        command, original = run.command, run.record.command
        if self._converged:
            require(not run.judge.changes, "convergence", f"a second rollout changes {run.judge.changes}")
        whole = "." not in original.first + original.last and not original.hosts and not original.again
        if succeeded and whole and (command.mode == "verify" or (command.mode == "apply" and self._undisturbed)):
            chapters = [key for key in self.setup.subject if (original.first or "0") <= key <= (original.last or "9")]
            differences = "; ".join(self.parameters.differences(self.cluster, chapters))
            require(not differences, "record", f"{command.mode} of {chapters} succeeds, although {differences}")
            self._converged |= command.mode == "apply" and len(chapters) == len(self.setup.subject)

    # the end

    def finish(self) -> None:
        """End the faults, and rerun with `--yes`: the cluster must reach the state that the parameters describe."""
        if self._converged:
            return
        self._repair()
        if self.shelf:
            self._restore_and_back_up()
            return
        drains = self._drained, self._unfinished_drain
        state = f"{self.setup.subject} {self.setup.parameters} {self.parameters} {drains} {self.cluster.essence()}"
        if (digest := hashlib.sha256(state.encode()).digest()) in _converging:
            self.counts["final states met before"] += 1
        else:
            self._converge()
            _converging.add(digest)

    def _converge(self) -> None:
        subject = self.setup.subject
        if subject == "drain":
            self._return_slaves()
        elif subject == "members":
            lost = "".join(name[-1] for name, host in self.cluster.hosts.items() if host.lost)
            if self.parameters == self.setup.parameters or set(nodes(lost)) & set(self.parameters.hosts):
                return  # there is no transition, or none that replaces the lost host
            self._rerun(Command("change_members", lost=lost))
        else:
            self._rerun(Command())
        chapters = subject if subject.isdecimal() else "123"
        differences = "; ".join(self.parameters.differences(self.cluster, chapters))
        require(not differences, "convergence", differences)

    def _restore_and_back_up(self) -> None:
        """Whatever was killed or refused before, the oldest intact backup can be restored, and a new one made."""
        cluster, shelf = self.cluster, self.shelf
        numbered = enumerate(shelf.backups.values(), 1)
        usable = {str(number): saved for number, saved in numbered if saved.is_regular and not shelf.damaged(saved)}
        if cluster.stored is not None:
            trees = {number: saved.contents[TREE] for number, saved in usable.items() if TREE in saved.contents}
            if number := next((number for number, tree in trees.items() if f"/marathon/{UNFINISHED}" not in tree), ""):
                self._rerun(Command("restore", parts="znodes", backup=number))
            Incident("start").happen(cluster)
            cluster.wait(PAUSE)
        without = {"apps"} if cluster.stored is not None else set()  # its znodes are lost, and no backup has them
        for number, saved in list(usable.items())[:1]:
            if parts := saved.parts - {"parameters", "znodes", *without}:
                self._rerun(Command("restore", parts=",".join(sorted(parts)), backup=number))
        self._rerun(Command("backup", parts="configuration,mesos,znodes" if without else ""))

    def _rerun(self, command: Command) -> None:
        """Run a command that must succeed.

        It gets a second try for what shows only when a stopped slave starts: that it refuses its settings, or that a
        task ends which was killed meanwhile.
        """
        pending = any(task.killed and not task.orphan for task in self.cluster.tasks.values())
        succeeded = self.run(command)
        if not succeeded and (pending or any(host.refused for host in self.cluster.hosts.values())):
            succeeded = self.run(command)
        require(succeeded, "convergence", f"without faults, {command} fails: {self.runs[-1].error}")
        self.cluster.wait(PAUSE)

    @property
    def _drained(self) -> str:
        """The numbers of all slaves that a command has named."""
        return "".join(sorted({digit for run in self.runs for digit in run.command.slaves}))

    @property
    def _unfinished_drain(self) -> str:
        """The slaves of the last apply, if it was a drain that did not succeed."""
        return self.record.command.slaves if self.record and self.record.command.operation == "drain_slaves" else ""

    def _return_slaves(self) -> None:
        """Complete a drain that failed, unless Marathon keeps filling the slave; then return all slaves."""
        cluster = self.cluster
        if (unfinished := self._unfinished_drain) and not cluster.packs:
            # As the hint of a refused drain says, the host whose drain has left a surplus comes first. It has a file.
            for name, host in cluster.hosts.items():
                if name[-1] != unfinished and any("draining.json" in path for path in host.files):
                    self.run(Command("drain_slaves", slaves=name[-1]))
            self._rerun(Command("drain_slaves", slaves=unfinished))
        if self._drained:
            self._rerun(Command("return_slaves", slaves=self._drained))
        require(not cluster.windows, "convergence", f"{cluster.windows} is still scheduled")
        for name, app in cluster.apps.items():
            require(app.instances == app.wanted, "convergence", f"{name} has {app.instances}, not {app.wanted} tasks")

    def _repair(self) -> None:
        """Do what the product leaves to the operator, as its hints say."""
        cluster, parameters = self.cluster, self.parameters
        if self.setup.bad_values:
            parameters = self.setup.parameters
        Incident("repair").happen(cluster)
        for incident in self._killed:
            host, daemon = cluster.hosts[incident.host], incident.daemon
            if _CHAPTERS[daemon] not in self.setup.subject and (daemon == ZOOKEEPER or daemon in host.enabled):
                with suppress(Refused):
                    if not host.lost:
                        cluster.start(host, daemon)
        if self.setup.subject.isdecimal():
            for name in cluster.running(MASTER).keys() - set(nodes(parameters.masters)):
                cluster.stop(cluster.hosts[name], MASTER)
            parameters = replace(parameters, zookeepers=self.setup.parameters.zookeepers)
            parameters = replace(parameters, zk_path=next(iter(cluster.znodes_in_use()), parameters.zk_path))
            if parameters.release == NEVER_STARTS:
                parameters = replace(parameters, release="v3")
            Incident("cancel").happen(cluster)
            if database := cluster.apps.get(MYSQL):
                parameters = replace(parameters, mysql=database.pinned[-1], volume=database.path)
            self.parameters = parameters
        cluster.wait(300.0)
