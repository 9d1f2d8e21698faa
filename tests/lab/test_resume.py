"""Rollouts on nodes that are killed while they change things, and are then resumed."""

import itertools
import json
import os
import signal
import subprocess
import sys
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import pytest

from rehearsal import Lab
from runbook.records import files, journal, record
from runbook.records.process import ProcessIdentity
from runbook.records.verification import verify
from runbook.run.locks.lock_files import holder_of
from runbook.site import Site
from tests.support.lab.asking import Ask, wait_for
from tests.support.lab.chapters import changed
from tests.support.paths import CHECKOUT

pytestmark = pytest.mark.long(part="sweep")

PROGRAM = "import signal; signal.signal(signal.SIGINT, signal.SIG_DFL); from runbook.cli import main; main()"
"""The command, which reacts to Ctrl-C even if the tests run in the background."""
VICTIMS = ("rollout", "kernel", "rollout and kernel")
SWEEP = [(110, "rollout and kernel"), *zip(range(2, 270, 14), itertools.cycle(VICTIMS))]
"""The line of the journal at which a process is killed, and which one: chapters 1 to 3 write over 300 lines."""
STAGED = "find / -xdev -name '.runbook.*' 2>/dev/null || true"
"""Prints the staging directories on a node (`runbook/steps/files.py`)."""
CUT = ("iptables -I INPUT ! -i lo -j DROP", "iptables -D INPUT ! -i lo -j DROP")
SILENCE = 12.0
"""Seconds for which a node is silent: longer than ZooKeeper waits for a member."""

variants = itertools.count(1)


@dataclass(frozen=True)
class Command:
    """The command `runbook rollout`, with its files in `directory`."""

    directory: Path
    site_file: Path

    @contextmanager
    def running(self, *arguments: str) -> Iterator[subprocess.Popen[str]]:
        """The process of the command. It is killed at the end of the `with` block."""
        options = ["--outputs", str(self.directory / "outputs")] if "--resume" not in arguments else []
        command = [sys.executable, "-c", PROGRAM, "rollout", *arguments, *options]
        with (
            (self.directory / "log").open("a") as log,
            subprocess.Popen(command, cwd=CHECKOUT, stdout=log, stderr=log, text=True) as process,
        ):
            try:
                yield process
            finally:
                process.kill()

    def applying(self, chapters: str) -> AbstractContextManager[subprocess.Popen[str]]:
        """The process that applies chapters."""
        return self.running(str(self.site_file), "--chapters", chapters, "--mode", "apply", "--yes")

    def run(self, *arguments: str) -> None:
        """Run the command. It must succeed."""
        with self.running(*arguments) as process:
            assert process.wait() == 0, self.log

    @property
    def record(self) -> Path:
        """The first record."""
        return min((self.directory / "outputs").glob("*/"))

    def entries(self) -> list[journal.Entry]:
        """The journal so far."""
        try:
            return journal.read(self.record / journal.NAME)
        except FileNotFoundError, ValueError:  # not begun yet
            return []

    @property
    def log(self) -> str:
        """What all processes printed."""
        return (self.directory / "log").read_text()


@pytest.fixture(scope="module")
def parameters(lab: Lab) -> Iterator[Path]:
    """The parameters of the lab. Its nodes are new before the tests, and again after them."""
    lab.reset(*lab.nodes)
    yield lab.site_file
    lab.reset(*lab.nodes)


@pytest.fixture
def command(parameters: Path, tmp_path: Path) -> Command:
    """The command, with parameters for which ZooKeeper, masters and slaves must be restarted."""
    number = next(variants)
    mesos = {"cluster": f"variant {number}", "slave": {"executor_registration_timeout": f"{5 + number}mins"}}
    return Command(tmp_path, changed(parameters, tmp_path, zookeeper={"sync_limit": 5 + number % 10}, mesos=mesos))


def kill(process: subprocess.Popen[str], victim: str, entries: Sequence[journal.Entry]) -> None:
    """Kill the process of a rollout, the Jupyter kernel of the running chapter, or both."""
    kernels = [entry["process"]["pid"] for entry in entries if entry["event"] == "chapter_started"]
    if "rollout" in victim:
        process.kill()
    if "kernel" in victim and kernels:
        with suppress(ProcessLookupError):  # it ends after its chapter
            os.kill(kernels[-1], signal.SIGKILL)


def check_writes(entries: Sequence[journal.Entry]) -> None:
    """Check that no change of a file was recorded twice, unless a rollback of that file lies between the two."""
    written = defaultdict(set)
    for entry in entries:
        if entry.get("status") != "changed":
            continue
        host, step, diff = entry["host"], entry["step"], entry["diff"]
        if step.startswith("rollback of /"):
            written[host, step.removeprefix("rollback of ")].clear()
        elif diff.startswith("---"):
            path = diff.splitlines()[1].removeprefix("+++ ")
            assert (step, diff) not in written[host, path], f"{host}: {step} was recorded twice"
            written[host, path].add((step, diff))


def check_end(command: Command, lab: Lab, ask: Ask, chapters: str) -> None:
    """Check that the cluster is as after an undisturbed rollout, and that nothing else is left."""
    content = json.loads((command.record / record.RECORD).read_text())
    assert (content["outcome"], verify(command.record).verdict) == ("changed", "intact"), command.log
    assert not any(files.TEMPORARY in name for name in files.names(command.record))
    starts = [entry for entry in command.entries() if entry["event"] == "chapter_started"]
    kernels = [ProcessIdentity(**entry["process"]) for entry in starts]  # a busy machine reuses a pid within a minute
    wait_for(lambda: all(kernel.ended() for kernel in kernels))
    check_writes(command.entries())
    assert holder_of(Site.load(command.site_file)) is None
    assert [ask(node, STAGED) for node in lab.nodes] == [""] * len(lab.nodes)
    command.run(str(command.site_file), "--chapters", chapters, "--mode", "verify")


@pytest.mark.parametrize(("line", "victim"), SWEEP)
def test_killed_rollout_ends_like_an_undisturbed_one(
    command: Command, lab: Lab, ask: Ask, line: int, victim: str
) -> None:
    with command.applying("1-3") as process:
        wait_for(lambda: len(command.entries()) >= line or process.poll() is not None)
        assert process.poll() is None, f"the rollout ended before it was killed\n{command.log}"

        def is_killed() -> bool:
            kill(process, victim, command.entries())  # between two chapters no kernel runs: the next one is killed
            return process.poll() is not None

        wait_for(is_killed)
        assert process.returncode != 0, command.log
    command.run("--resume", str(command.record), "--yes")
    assert len(record.history_of(command.record).attempts) == 2
    check_end(command, lab, ask, "1-3")


@pytest.mark.parametrize("fault", ["frozen", "cut off"])
def test_node_that_is_silent_for_a_while_is_changed_in_the_end(
    command: Command, lab: Lab, ask: Ask, fault: str
) -> None:
    node = lab.nodes[-1]
    container = lab.engine.client.containers.get(node.container)
    with command.applying("1") as process:
        wait_for(lambda: any(entry["event"] == "step" for entry in command.entries()))
        if fault == "frozen":
            container.pause()
        else:
            ask(node, CUT[0])
        try:
            with suppress(subprocess.TimeoutExpired):
                process.wait(SILENCE)
        finally:
            if fault == "frozen":
                container.unpause()
            else:
                ask(node, CUT[1])
        failed = process.wait() != 0
    if failed:
        command.run("--resume", str(command.record), "--yes")
    check_end(command, lab, ask, "1")


@pytest.mark.parametrize("names", ["SIGINT", "SIGINT SIGINT", "SIGTERM"])
def test_signal_during_a_rolling_restart_closes_the_record(command: Command, lab: Lab, ask: Ask, names: str) -> None:
    with command.applying("1") as process:
        wait_for(lambda: any(entry.get("name", "").endswith(" is back") for entry in command.entries()))
        for name in names.split():
            process.send_signal(signal.Signals[name])
            wait_for(lambda: any(entry["event"] == "stopped" for entry in command.entries()))
        assert process.wait() == 128 + signal.Signals[name], command.log
    assert verify(command.record).verdict == "intact"
    command.run("--resume", str(command.record), "--yes")
    check_end(command, lab, ask, "1")


def test_rebooted_node_gets_its_zookeeper_again(command: Command, lab: Lab, ask: Ask) -> None:
    with command.applying("1-3") as process:
        wait_for(lambda: any(entry.get("chapter") == "2" for entry in command.entries()))
        lab.kill(lab.nodes[-1])
        try:
            assert process.wait() == 1, command.log
        finally:
            lab.start(lab.nodes[-1])
    command.run("--resume", str(command.record), "--yes")
    assert "node3 was rebooted" in command.log
    check_end(command, lab, ask, "1-3")


def test_full_disk_on_a_node_leaves_its_file_as_it_was(command: Command, lab: Lab, ask: Ask) -> None:
    node, conf = lab.nodes[-1], "/etc/zookeeper/conf"
    before = ask(node, f"cat {conf}/zoo.cfg")
    ask(node, f"cp -a {conf} /run/conf; mount -t tmpfs -o size=64k,mode=755 full {conf}; cp -a /run/conf/* {conf}")
    try:
        ask(node, f"rm -r /run/conf; ! cat /dev/zero > {conf}/filler")
        with command.applying("1") as process:
            assert process.wait() == 1, command.log
        assert "No space left on device" in command.log
        assert ask(node, f"cat {conf}/zoo.cfg; find {conf} -name '.runbook.*'") == before
    finally:
        ask(node, f"umount {conf}")
    command.run("--resume", str(command.record), "--yes")
    check_end(command, lab, ask, "1")
