"""An unknown fact causes no change and no good verdict, and the secrets in facts reach no record or output.

`tests/unit/hosts/facts/test_faults.py` shows that a command which fails, hangs or prints nothing makes its fact
unknown.
"""

import subprocess
import sys
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from rehearsal.cluster import Lab
from runbook.engine import checks
from runbook.engine.applying.step_run import StepRun
from runbook.errors import RunbookError
from runbook.hosts.facts import HostFacts, Unknown
from runbook.hosts.facts.cache import FactCache
from runbook.hosts.facts.fact import AnyFact
from runbook.site import Site
from tests.support.lab.chapters import NOTEBOOKS, Journal, Operate, at_once, recording

pytestmark = pytest.mark.long(part="readings")

SECRET = "Tr0ub4dor-in-a-fact"

NOT_NEEDED = {
    ("ContainerFile", "container registry"): "it matters only if the container differs from the parameters",
    ("ContainerLog", "registry of "): "the log only explains a failure",
    ("ContainerLog", "the web UI queries "): "the log only explains a failure",
    ("InspectedContainer", "3 hosts trust "): "the containers matter only for a restart",
    ("InspectedContainer", "executors of earlier slaves"): "a container's name shows its slave",
    ("PathStatus", "nothing keeps it from starting"): "data elsewhere matters only if the server would start empty",
}
"""Steps and checks, by the beginning of their text, that read a class of facts without depending on it here."""


class Fault:
    """Makes the facts of one class unknown, and notes each step and check that has read one and found nothing wrong."""

    def __init__(self, patch: pytest.MonkeyPatch, kind: type | None) -> None:
        self.asked: set[type] = set()
        self.unconcerned: set[str] = set()
        self._kind, self._reads, self._counting = kind, 0, threading.Lock()
        self._of_thread = threading.local()
        answer, plan, outcome_of = HostFacts.__getitem__, StepRun.plan, checks._evaluate_catching

        def answering(host: HostFacts, fact: AnyFact) -> Any:
            self.asked.add(type(fact))
            if type(fact) is not self._kind:
                return answer(host, fact)
            self._of_thread.has_read = True
            with self._counting:
                self._reads += 1
            return Unknown("out of luck")

        def planning(run: StepRun, *arguments: Any) -> Any:
            self._of_thread.has_read = False
            change = plan(run, *arguments)
            if change is None and self._of_thread.has_read:
                self.unconcerned.add(run.step.label)
            return change

        def judging(probe: Callable[[], checks.CheckOutcome]) -> checks.CheckOutcome:
            before = self._reads
            outcome = outcome_of(probe)
            if outcome.holds and outcome.allowed and self._reads > before:
                self.unconcerned.add(outcome.text)
            return outcome

        patch.setattr(HostFacts, "__getitem__", answering)
        patch.setattr(StepRun, "plan", planning)
        patch.setattr(checks, "_evaluate_catching", judging)


def planned(operate: Operate, chapter: int, kind: type | None, directory: Path) -> tuple[Fault, set[tuple[str, str]]]:
    """Plan a chapter without the facts of one class. Return the fault, and the steps that would change."""
    with pytest.MonkeyPatch.context() as patch, at_once():
        fault = Fault(patch, kind)
        try:
            journal = operate(chapter, mode="plan", yes=False)
        except RunbookError:
            journal = Journal.newest(max(directory.iterdir(), key=lambda path: path.stat().st_mtime_ns))
    assert not [event for event in journal.having("section_finished") if "Traceback" in str(event.get("error"))]
    return fault, set(journal.steps("would change"))


@pytest.fixture
def fetched_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let the plans of a test share their facts. They change nothing, and fetching takes most of their time."""
    shared = FactCache()
    shared.open()
    monkeypatch.setattr("runbook.engine.applying.fetching.cache", shared)


@pytest.mark.usefixtures("fetched_once")
@pytest.mark.parametrize("chapter", NOTEBOOKS)
def test_an_unknown_fact_is_no_change_and_no_good_verdict(
    operate: Operate, chapter: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def raise_unexpected(section: object, error: Exception, show: object) -> None:
        if not isinstance(error, RunbookError):
            raise error

    monkeypatch.setattr("runbook.run.open_chapter.sections._show_section_error", raise_unexpected)
    healthy, changes = planned(operate, chapter, None, tmp_path)
    assert len(healthy.asked) > 3
    wrong = {}
    for kind in sorted(healthy.asked, key=lambda kind: kind.__name__):
        fault, faulty_changes = planned(operate, chapter, kind, tmp_path)
        excused = tuple(text for name, text in NOT_NEEDED if name == kind.__name__)
        if found := {text for text in fault.unconcerned if not text.startswith(excused)} | (faulty_changes - changes):
            wrong[kind.__name__] = found
    assert wrong == {}


PLANT = f"""\
printf '%s\\n' {SECRET} > /etc/mesos-master/.password
printf '%s\\n' ADMIN_PASSWORD={SECRET} >> /etc/default/mesos-master
mkdir -p /etc/systemd/system/docker.service.d
printf '[Service]\\nEnvironment=API_TOKEN=%s\\n' {SECRET} > /etc/systemd/system/docker.service.d/planted.conf
systemctl daemon-reload
systemd-run --unit planted --setenv PLAIN={SECRET} sh -c 'sleep 3000; :' sh --password={SECRET}
docker run -d --name planted -e PLAIN={SECRET} {{image}} sh -c 'sleep 3000; :' sh --password={SECRET}
"""
REMOVE = """\
rm -f /etc/mesos-master/.password /etc/systemd/system/docker.service.d/planted.conf
sed -i /^ADMIN_PASSWORD=/d /etc/default/mesos-master; touch -r /run/planted /etc/default/mesos-master
systemctl stop planted; systemctl daemon-reload; docker rm -f planted
"""


def test_planted_secrets_reach_no_record_and_no_output(
    operate: Operate, lab: Lab, ask: Callable[..., str], site: Site, tmp_path: Path
) -> None:
    node, file = lab.nodes[0], str(site.file)
    commands = (
        ["rollout", file, "--mode", "plan"],
        ["operate", "cluster_check", file],
        ["operate", "collect", file],
        ["status", file],
    )
    (tmp_path / "notebooks").symlink_to(NOTEBOOKS[0].parent)
    ask(node, f"touch -r /etc/default/mesos-master /run/planted\n{PLANT.format(image=site.image('userland').tag)}")
    try:
        with recording(tmp_path):
            runs = [
                subprocess.run(
                    [Path(sys.executable).with_name("runbook"), *words], capture_output=True, text=True, check=False
                )
                for words in commands
            ]
    finally:
        ask(node, REMOVE)
    assert "ADMIN_PASSWORD" in runs[0].stdout + runs[0].stderr
    assert [run for run in runs if run.returncode == 2 or SECRET in run.stdout + run.stderr] == []
    files = [path for path in tmp_path.rglob("*") if path.is_file()]
    assert len([path for path in files if path.name == "journal.jsonl"]) == 3
    assert [path for path in files if SECRET.encode() in path.read_bytes()] == []
