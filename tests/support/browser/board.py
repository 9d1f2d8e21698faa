"""A board for a test's kernel. Marathon, Mesos and the registry are the test's own servers; nothing uses SSH."""

from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import ipywidgets

from runbook.cluster.causes.diagnosis import Diagnosis
from runbook.engine.modes import Mode
from runbook.engine.results import ApplyResult, StepResult
from runbook.errors import EndpointUnreachable, GateRefused
from runbook.pages.board.connections import Sources, sources_of
from runbook.pages.board.labels import Labels
from runbook.pages.board.page import BoardPage
from runbook.pages.board.sources import Source
from runbook.pages.gate import PageApproval
from runbook.pages.session import ActionRun, ActionSession
from runbook.services.marathon.client import Marathon
from runbook.services.marathon.rules.apps import INCOMPLETE
from runbook.services.marathon.task_history import KnownTask
from runbook.services.platform.rules.access import UNREACHABLE
from runbook.services.zookeeper.client import ServerStats
from runbook.services.zookeeper.ensemble import EnsembleMember
from runbook.site import Site
from runbook.steps import api

SILENT, DIAGNOSED, INCOMPLETE_APP = "silent", "diagnosed", "incomplete"
"""Files beside the parameters. With the first, ZooKeeper on node1 times out. With the second, the cause is known.

With the third, a cause names the app `/troubled`.
"""


def show_board(site_file: str) -> ipywidgets.Widget:
    """Return a board in mode `apply`. A task's output is its stream and its id."""
    site, directory = Site.load(Path(site_file)), Path(site_file).parent

    def read_members(publish: Callable[[Any], None]) -> None:
        error = EndpointUnreachable("node1: timed out") if (directory / SILENT).exists() else None
        others = [_serving("node2", "leader"), _serving("node3", "follower")]
        publish([replace(_serving("node1", "follower"), error=error), *others])

    def diagnose(publish: Callable[[Any], None]) -> None:
        causes = {
            DIAGNOSED: UNREACHABLE.finding("node1", "timed out", address="127.0.0.1"),
            INCOMPLETE_APP: INCOMPLETE.finding("/troubled", "0 of 1 instances run"),
        }
        publish(Diagnosis({finding: () for name, finding in causes.items() if (directory / name).exists()}))

    def connect(site: Site, changed: Callable[[Source[Any]], None]) -> Sources:
        return {
            **sources_of(site, changed, only=["mesos", "marathon", "registry"]),
            "zookeeper": Source("zookeeper", read_members, 0.5, changed),
            "causes": Source("causes", diagnose, 0.5, changed),
        }

    def perform(run: ActionRun) -> StepResult:
        with Marathon.of(site) as marathon:
            try:
                return api.run(run.step, marathon, Mode.APPLY, PageApproval(gate=session.gate)).results[0]
            except GateRefused as refused:
                assert isinstance(refused.result, ApplyResult)  # noqa: PT017
                return refused.result.results[0]

    def read_output(task: KnownTask, stream: str, is_requested: bool) -> str:
        return f"{stream} of {task.id}"

    session = ActionSession(perform)
    page = BoardPage(session, site, Mode.APPLY, directory, lambda: page.stop(), read_output, Labels(), connect)
    return page.widget


def _serving(host: str, mode: str) -> EnsembleMember:
    return EnsembleMember(host, ServerStats("3.4.6", mode, 0, 1, 4, (0, 0, 0)))
