"""A command that has been silent tells what it waits for."""

import queue

from runbook import events
from runbook.remote import trace
from runbook.views import reminder
from runbook.views.reminder import Reminder


def test_a_reminder_names_the_oldest_open_exchange_and_nothing_at_a_prompt(monkeypatch):
    shown = []
    waits = Reminder(trace.describe_wait, shown.append)
    with trace.span("node3", lambda: "log in"):
        waits.remind_if_due()
    monkeypatch.setattr(reminder, "LONGEST_SILENCE", 0)
    waits.remind_if_due()
    assert shown == []
    with trace.span("node3", lambda: "log in"), trace.span("node1", lambda: "read Unit"):
        waits.remind_if_due()
    assert shown == ["node3: waiting for: log in"]


def test_a_wait_for_many_readings_fits_on_a_line():
    with trace.span("node1", lambda: "read Unit; " + "; ".join(f"read FileText /etc/{n}" for n in range(50))):
        assert trace.describe_wait() == "node1: waiting for: read Unit, among others"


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
        with trace.reporting_waits(), trace.span("node3", lambda: "read Unit; read Clock"):
            event = seen.get(timeout=30)
    finally:
        unsubscribe()
    assert (event["event"], event["host"]) == ("progress", "node3")
    assert event["step"] == "waiting for: read Unit, among others"
