"""The output of a task, from its sandbox."""

from __future__ import annotations

import pytest

from runbook.engine.hosts import Hosts
from runbook.errors import StepFailed
from runbook.hosts.facts.logs import LogEnd, LogLines
from runbook.pages.board.output import BYTES, tail
from tests.support.models.host import on_models
from tests.support.models.mesos import MesosHost
from tests.support.samples.mesos_site import site


def test_the_output_is_read_below_the_work_dir_of_the_slave(monkeypatch: pytest.MonkeyPatch) -> None:
    path = "/data/slaves/a-S0/frameworks/F/executors/web.1/runs/latest/stdout"
    host = MesosHost().daemon("mesos-slave", {"work_dir": "/data"}).write(path, "")
    host.given[LogEnd(path, BYTES)] = LogLines(("started", "calling with tiger", "zk://me:output-9@a:2181/x"))
    on_models(monkeypatch, lambda _: host)
    output = tail(Hosts.of(site()), "node1", "web.1", "stdout", {"tiger"})
    assert output.startswith("started\ncalling with ***\n")
    assert "output-9" not in output
    with pytest.raises(StepFailed, match="the sandbox has been removed"):
        tail(Hosts.of(site()), "node1", "web.*", "stdout", ())
