"""An edit just before the start of a daemon needs no restart, and one just after it does."""

import shutil
import subprocess
from pathlib import Path

import pytest

from runbook.hosts.facts.processes import Process
from runbook.steps import Service
from runbook.steps.services import newer, started_at
from tests.support.hosts.local import LocalHost, write_program
from tests.support.models.host import STARTED, ModelHost


def test_a_busy_host_does_not_make_a_process_seem_older(host: LocalHost, tmp_path: Path) -> None:
    """There the shell continues long after `date` has read the clock."""
    write_program(tmp_path / "slow", "date", f'{shutil.which("date")} "$@"; sleep 0.06')
    host.environment["PATH"] = f"{tmp_path}/slow:/usr/bin:/bin"
    edited = tmp_path / "edited"
    edited.touch()
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as process:
        facts = host.facts()
        started = started_at(facts, facts.need(Process(process.pid)))
    assert newer("cat", facts, started, frozenset(), [str(edited)]) == []


@pytest.mark.parametrize(
    ("stamped", "edited", "restarts"),
    [
        (0.004, 0.003, False),
        (0.004, 0.005, True),
        # /proc was accessed much later, so only the tick of the start is known
        (100, 0.009, False),
        (100, 0.011, True),
        # the clock was an hour behind at the start
        (-3600, -60, False),
    ],
)
def test_the_order_of_edit_and_start_decides(stamped: float, edited: float, restarts: bool) -> None:
    host = ModelHost().unit("web", 7).run(7, "/usr/bin/web", stamped=STARTED + stamped)
    host.write("/etc/web.conf", "", STARTED + edited, seen=host.clock.uptime)
    assert (host.plan(Service("web", restart_if_newer=("/etc/web.conf",))) is not None) is restarts
