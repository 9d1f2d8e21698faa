"""A command that has been silent tells what it waits for."""

import queue
from unittest.mock import Mock

from runbook import events
from runbook.engine.applying.fetching import fetch
from runbook.hosts import trace
from runbook.hosts.facts.docker import DockerInfo
from runbook.hosts.facts.files import PathStatus
from runbook.hosts.facts.host import batches_of
from runbook.hosts.ssh.session import SshSession
from runbook.hosts.ssh.shell import Frame, Transcript
from runbook.views import reminder
from runbook.views.reminder import Reminder


def test_a_reminder_names_the_oldest_open_exchange_and_nothing_at_a_prompt(monkeypatch):
    shown = []
    waits = Reminder(trace.describe_wait, shown.append)
    with trace.span("node3", lambda: "log in", "the SSH login"):
        waits.remind_if_due()
    monkeypatch.setattr(reminder, "LONGEST_SILENCE", 0)
    waits.remind_if_due()
    assert shown == []
    with trace.span("node3", lambda: "log in", "the SSH login"), trace.span("node1", lambda: "read Unit"):
        waits.remind_if_due()
    assert shown == ["node3: waiting for the SSH login"]


def test_a_wait_names_the_program_of_the_script_that_runs(monkeypatch):
    waits = []

    def run_pieces(session, pieces, deadline, on_mark, *options):
        waits.append(trace.describe_wait())
        for piece in pieces:
            on_mark("begin", piece.key)
            waits.append(trace.describe_wait())
        return Transcript({piece.key: Frame(status=0) for piece in pieces})

    monkeypatch.setattr(SshSession, "_run_pieces", run_pieces)
    facts = [PathStatus("/etc/docker"), PathStatus("/etc/mesos"), DockerInfo()]
    fetch(SshSession("node2", Mock()), batches_of(facts))
    assert waits == [
        "node2: waiting for an answer",
        "node2: waiting for the file system (/etc/docker and 1 more)",
        "node2: waiting for Docker",
    ]


def test_a_reminder_needs_no_event(monkeypatch):
    monkeypatch.setattr(reminder, "LONGEST_SILENCE", 0)
    shown = queue.Queue()
    with Reminder(lambda: "working", shown.put):
        assert shown.get(timeout=30) == "working"


def test_a_slow_exchange_is_reported_as_progress_of_its_host(monkeypatch):
    monkeypatch.setattr(trace, "SLOW", 0.02)
    seen = queue.Queue()
    unsubscribe = events.subscribe(seen.put)
    try:
        with trace.reporting_waits(), trace.span("node3", lambda: "read Unit; read Clock", "systemd"):
            event = seen.get(timeout=30)
    finally:
        unsubscribe()
    assert (event["event"], event["host"]) == ("progress", "node3")
    assert event["step"] == "waiting for systemd"
