"""Time `verify`, `plan` and an apply on a lab with a dead host: `python -m benchmarks.dead_host`.

The node is repaired after each fault.
"""

import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path

import click
import yaml

from benchmarks import lab, measure, report, rollout
from benchmarks.fleet import BenchmarkError
from benchmarks.report import Sheet
from benchmarks.status import RECOVERY, RUNBOOK, broken, frozen, run
from benchmarks.tools import all_tools
from rehearsal import Lab, Node
from rehearsal.directory import site_file
from runbook._util.concurrency import poll
from runbook.engine.step import FactStep
from runbook.services.zookeeper.client import four_letter_word

Fault = Callable[[Lab], AbstractContextManager[None]]

ANSIBLE_UNREACHABLE = 4
"""The exit status of ansible-playbook if a host cannot be reached."""
_DROP = "iptables -w -t raw {} PREROUTING ! -i lo -j DROP"
_SYNC_LIMIT = 6
_NEW_LINE = f"syncLimit={_SYNC_LIMIT}"


@contextmanager
def switched_off(cluster: Lab) -> Iterator[None]:
    """Cut the power of the last node. Its packets are dropped first: a killed container would close its connections."""
    node = cluster.nodes[-1]
    cluster.exec(node, "iptables -w -t raw -I OUTPUT -j DROP")
    cluster.kill(node)
    try:
        yield
    finally:
        cluster.start(node)


def cut_off(cluster: Lab) -> AbstractContextManager[None]:
    """Drop all packets that reach the last node."""
    return broken(cluster, _DROP.format("-I"), _DROP.format("-D"))


FAULTS: dict[str, Fault] = {"is off": switched_off, "drops all packets": cut_off, "is frozen": frozen}


def execute(*words: str, status: int = 0) -> measure.Process:
    """Run a recorded command. Raises BenchmarkError unless it ends with `status`."""
    with tempfile.TemporaryDirectory() as outputs:
        options = ["--outputs", outputs, "--notebooks", str(rollout.NOTEBOOKS)]
        return measure.execute(f"runbook {words[0]}", [RUNBOOK, *words, *options], {}, status)


def time_failure(command: str, node: str) -> float:
    """Return the seconds of a command. Raises BenchmarkError unless it lists one failure, which names `node`."""
    done = execute(command, str(site_file()), status=1)
    failures = [line for line in done.output.splitlines() if line.startswith("✗")]
    if len(failures) != 1 or node not in failures[0]:
        raise BenchmarkError(f"runbook {command} did not list one failure of {node}:\n{done.output}")
    return done.wall


def time_ansible(rivals: Path, steps: Sequence[dict[str, FactStep]]) -> float:
    """Return the seconds of the playbook of all steps while a host is dead."""
    options = ("--check", "--timeout", "10")
    return lab.play(rivals, lab.site(), *rollout.playbook(steps), *options, status=ANSIBLE_UNREACHABLE).wall


def time_rollback(cluster: Lab, fault: Fault) -> float:
    """Return the seconds from a fault until the end of an apply that has changed zoo.cfg on all hosts.

    Raises BenchmarkError if the apply leaves another host with a file that its ZooKeeper does not run with.
    """
    parameters = yaml.safe_load(site_file().read_text())
    parameters.setdefault("zookeeper", {})["sync_limit"] = _SYNC_LIMIT
    *others, victim = cluster.nodes
    with tempfile.NamedTemporaryFile("w", dir=site_file().parent, suffix=".yml") as file, ThreadPoolExecutor(1) as pool:
        yaml.safe_dump(parameters, file)
        file.flush()
        applying = pool.submit(execute, "apply", file.name, "--chapters", "1", "--yes", status=1)
        poll(lambda: applying.done() or has_new_file(cluster, victim), seconds=RECOVERY, interval=0.05)
        with fault(cluster):
            began = time.monotonic()
            done = applying.result()
            seconds = time.monotonic() - began
    for node in others:
        settings = four_letter_word(node.address, lab.site().zookeeper.client_port, "conf")
        if has_new_file(cluster, node) != (_NEW_LINE in settings):
            raise BenchmarkError(f"the apply has left an untried zoo.cfg on {node.name}:\n{done.output}")
    return seconds


def has_new_file(cluster: Lab, node: Node) -> bool:
    """Return whether the zoo.cfg of a node has the setting that `time_rollback` applies."""
    return cluster.exec(node, f"grep -qx {_NEW_LINE} /etc/zookeeper/conf/zoo.cfg").status == 0


def repair() -> None:
    """Apply the lab's parameters until it is healthy. Raises BenchmarkError."""

    def is_repaired() -> bool:
        with tempfile.TemporaryDirectory() as outputs:
            applied = run("apply", str(site_file()), "--yes", "--outputs", outputs)
        return applied.returncode == 0 and run("status", str(site_file())).returncode == 0

    if not poll(is_repaired, seconds=RECOVERY, interval=5):
        raise BenchmarkError("the lab has not recovered")


@click.command()
@report.ANSIBLE
@report.RIVALS
@report.SAVE
def main(*, ansible: bool, rivals: Path, save: bool) -> None:
    """Measure how much longer an operator waits while one host is dead."""
    cluster = lab.running()
    node = cluster.nodes[-1].name
    steps = rollout.steps_of_notebooks() if ansible else []
    times = {f"{command}, all is well": [execute(command, str(site_file())).wall] for command in ("verify", "plan")}
    if ansible:
        times["Ansible, all is well"] = [rollout.by_ansible(rivals, steps)]
    rollbacks = []
    for name, fault in FAULTS.items():
        with fault(cluster):
            for command in ("verify", "plan"):
                times[f"{command}, {node} {name}"] = [time_failure(command, node)]
            if ansible:
                times[f"Ansible, {node} {name}"] = [time_ansible(rivals, steps)]
        repair()
        rollbacks.append((f"{node} {name}", f"{time_rollback(cluster, fault):.1f}"))
        repair()
    sheets = [
        report.times("Nine chapters", times),
        Sheet("From the fault during an apply to the end of the rollback", ("fault", "seconds"), rollbacks),
    ]
    versions = all_tools(rivals)["ansible"].versions() if ansible else {}
    report.publish("dead-host", "One of three hosts is dead", versions, sheets, save=save)


if __name__ == "__main__":
    main()
