"""The tables that are made from the logs of a daemon."""

import os
from pathlib import Path

import pytest

from runbook.engine.hosts import Hosts
from runbook.hosts.facts import Unknown
from runbook.hosts.facts.logs import JournalLines, LogEnd, LogLines
from runbook.services.common import logs
from tests.support.hosts.local import LocalHost
from tests.support.models.host import ModelHost, on_models
from tests.support.samples.mesos_site import site

HOSTS = Hosts.of(site()).only("node1")
DROPPED = "Suppressed 4321 messages from /system.slice/marathon.service"


def test_dropped_lines_are_shown_beside_each_log_that_can_be_read(monkeypatch: pytest.MonkeyPatch) -> None:
    host = ModelHost(given={JournalLines: LogLines((DROPPED, DROPPED.replace("marathon", "sshd")))})
    on_models(monkeypatch, lambda _: host)
    host.write("/log/marathon.log", "abc").write("/log/chronos.log", "")
    host.given[LogEnd("/log/marathon.log")] = LogLines(("1", "2", "3", "HTTP GET for /"))
    host.given[LogEnd] = Unknown("denied")
    rows = logs.last_lines(HOSTS, "/log", ["marathon", "chronos", "none"], 2).frame
    assert rows["log"].tolist() == ["marathon.log", "chronos.log", "⚠ journald"]
    assert rows["last lines"].tolist()[:2] == ["2\n3", "unknown: denied"]
    assert rows["last lines"][2].startswith(f"{DROPPED}\nno log has these lines")


def test_only_links_that_lead_to_a_file_are_listed(
    host: LocalHost, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Hosts, "reading", lambda *_: host.facts())
    (tmp_path / "current").write_text("abc")
    os.utime(tmp_path / "current", (60, 60))
    (tmp_path / "mesos-master.INFO").symlink_to("current")
    (tmp_path / "mesos-master.ERROR").symlink_to("removed")
    rows = logs.links(HOSTS, str(tmp_path), "mesos-master").shown
    assert rows.values.tolist() == [["node1", "mesos-master.INFO", 3, "1970-01-01 00:01:00", "current"]]
    assert logs.links(HOSTS, str(tmp_path), "mesos-slave").shown["last written (UTC)"].tolist() == ["nothing yet"]
