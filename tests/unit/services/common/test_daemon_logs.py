"""The tables and the diagnosis that are made from the logs of a daemon."""

from __future__ import annotations

import os
from pathlib import Path

import pytest
from local_host import LocalHost
from mesos_site import site
from model_host import ModelHost, on_models

from runbook.errors import HostUnreachable
from runbook.facts import Unknown
from runbook.facts.logs import JournalLines, LogEnd, LogLines
from runbook.findings import Finding
from runbook.remote.hosts import Hosts
from runbook.services.common import logs

HOSTS = Hosts.of(site()).only("node1")
DROPPED = "Suppressed 4321 messages from /system.slice/marathon.service"
CRASH = (
    "marathon.service: main process exited, code=exited, status=1/FAILURE",
    "Unit marathon.service entered failed state.",
)


def with_journal(output: tuple[str, ...] = (), systemd: tuple[str, ...] = (), drops: tuple[str, ...] = ()) -> ModelHost:
    def lines(journal: JournalLines) -> LogLines:
        fields = {"SYSLOG_IDENTIFIER": output, "UNIT": systemd, "MESSAGE_ID": drops}
        return LogLines(fields[journal.selection[-1].partition("=")[0]])

    return ModelHost(given={JournalLines: lines})


def explained(host: ModelHost | Unknown, monkeypatch: pytest.MonkeyPatch) -> list[Finding]:
    on_models(monkeypatch, lambda _: host)
    return list(logs.explain(HOSTS, "marathon", ()))


@pytest.mark.parametrize(
    "message",
    [
        "Failed at step EXEC spawning /usr/bin/marathon: No such file or directory",
        "marathon.service: main process exited, code=exited, status=203/EXEC",
    ],
)
def test_a_missing_program_is_found_in_the_messages_of_systemd(message: str, monkeypatch: pytest.MonkeyPatch) -> None:
    host = with_journal((f"{logs.DELIVERY_CHECK} 1f",), (message, CRASH[1]))
    (finding,) = explained(host.unit("marathon", active="activating"), monkeypatch)
    assert (finding.cause, finding.evidence) == (logs.NOT_EXECUTABLE.cause, message)
    assert explained(host.unit("marathon", 7), monkeypatch) == []


def test_without_a_known_cause_the_evidence_is_from_program_and_systemd(monkeypatch: pytest.MonkeyPatch) -> None:
    host = with_journal(("unknown flag foo", "  --usage", f"{logs.DELIVERY_CHECK} 1f"), CRASH)
    (finding,) = explained(host.unit("marathon", active="failed"), monkeypatch)
    assert finding.evidence.splitlines() == ["state failed", "unknown flag foo", *CRASH]


@pytest.mark.parametrize(
    "host",
    [
        ModelHost(given={JournalLines: Unknown("broken")}).unit("marathon", 7),
        Unknown("broken", HostUnreachable("broken")),
    ],
)
def test_a_log_that_cannot_be_read_is_a_finding(host: ModelHost | Unknown, monkeypatch: pytest.MonkeyPatch) -> None:
    (finding,) = explained(host, monkeypatch)
    assert (finding.cause, finding.evidence.splitlines()[1]) == ("its state or its log could not be read", "broken")


def test_dropped_lines_are_shown_beside_each_log_that_can_be_read(monkeypatch: pytest.MonkeyPatch) -> None:
    host = with_journal(drops=(DROPPED, DROPPED.replace("marathon", "sshd"))).unit("marathon", 7)
    assert [finding.evidence for finding in explained(host, monkeypatch)] == [DROPPED]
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
    rows = logs.links(HOSTS, str(tmp_path), "mesos-master").frame
    assert rows.values.tolist() == [["node1", "mesos-master.INFO", 3, "1970-01-01 00:01:00", "current"]]
    assert logs.links(HOSTS, str(tmp_path), "mesos-slave").frame["last written (UTC)"].tolist() == ["nothing yet"]
