"""A session of the registry console as a chapter: its record, its gates, the lock, and its end."""

import json
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from runbook import events
from runbook._util.concurrency import poll
from runbook.engine.change import Change
from runbook.engine.hosts import Hosts
from runbook.engine.outcomes import Outcome
from runbook.errors import EndpointUnreachable, LockHeld, ParameterError
from runbook.pages.console import RegistryConsole
from runbook.pages.panel import SessionPanel
from runbook.pages.session import ActionRun
from runbook.records import journal, record, verification
from runbook.run.locks.lock import Holder, SiteLock
from runbook.services.registry.client import Registry
from runbook.services.registry.garbage import CollectGarbage, Garbage, GarbageBlob
from runbook.services.registry.tags import DeleteImage
from runbook.site import Site
from tests.support.doubles.registry import FakeRegistry

SITE = """\
name: console-test
hosts:
  - {name: node1, address: 127.0.0.1, roles: [zookeeper, docker, registry]}
zookeeper: {allow_even: true, client_port: 9}
images:
  registry: {tag: "registry:2.8.2", file: registry.tar, sha256: "%s"}
""" % ("0" * 64)
DELETE = DeleteImage("web/shop", "1.0")
Open = Callable[..., RegistryConsole]


@pytest.fixture
def site(working_directory: Path) -> Path:
    path = working_directory / "site.yml"
    path.write_text(SITE)
    return path


@pytest.fixture
def registry(monkeypatch: pytest.MonkeyPatch) -> FakeRegistry:
    fake = FakeRegistry()
    fake.push("web/shop", "1.0", "base")
    monkeypatch.setattr(Registry, "of", lambda site, **_: fake)
    return fake


@pytest.fixture
def open_console(site: Path, registry: FakeRegistry) -> Iterator[Open]:
    with ExitStack() as stack:
        yield lambda mode="apply": stack.enter_context(closing(RegistryConsole.open(site, mode=mode)))


def await_question(console: RegistryConsole) -> None:
    assert poll(lambda: console.session.gate.question, seconds=10, interval=0.005)


def answer(console: RegistryConsole, approved: bool = True) -> ActionRun:
    await_question(console)
    question = console.session.gate.question
    assert question is not None
    console.session.gate.answer(question, approved)
    console.session.wait(10)
    return console.session.runs[-1]


def recorded(console: RegistryConsole, *names: str) -> list[journal.Entry]:
    return [entry for entry in journal.read(console.directory / journal.NAME) if entry["event"] in names]


def test_each_action_is_a_section_of_the_record(registry: FakeRegistry, open_console: Open) -> None:
    console = open_console()
    console.session.start(DELETE)
    answer(console)
    (gate,) = recorded(console, "gate")
    (step,) = recorded(console, "step")
    assert (gate["name"], gate["answer"], gate["how"]) == ("delete-tag", "approved", "button on the page")
    assert (step["host"], step["step"], step["status"]) == ("registry", "delete web/shop:1.0", "changed")
    assert [gate["section"], step["section"]] == ["action 1"] * 2
    summary = console.end()
    assert summary is not None
    assert summary.outcome is Outcome.CHANGED
    assert verification.verify(console.directory).faults == []
    content = json.loads((console.directory / record.RECORD).read_text())
    assert (content["outcome"], content["changed"]) == ("changed", 1)
    (chapter,) = content["chapters"]
    assert (chapter["number"], chapter["title"]) == ("8.3.3", "Registry console")
    assert [(section["number"], section["title"]) for section in chapter["sections"]] == [
        ("action 1", "delete web/shop:1.0")
    ]
    assert not console.session.start(DELETE)
    assert registry.closed


def test_a_refused_action_does_not_fail_its_section(open_console: Open) -> None:
    console = open_console()
    console.session.start(DELETE)
    assert answer(console, approved=False).status == "refused"
    assert recorded(console, "gate")[0]["answer"] == "refused"
    assert recorded(console, "section_finished")[0]["outcome"] == "skipped"
    summary = console.end()
    assert summary is not None
    assert [section.outcome_text for section in summary.chapter.sections if section.gates] == ["refused"]
    assert "⊘ refused" in (console.directory / "report.html").read_text()


def test_an_image_in_use_does_not_fail_the_session(open_console: Open, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(DeleteImage, "_describe_users", lambda *_: ("web/shop:1.0 (used by app /shop)",))
    console = open_console()
    console.session.start(DELETE)
    console.session.wait(60)
    (step,) = recorded(console, "step")
    assert (step["status"], "app /shop" in step["summary"]) == ("skipped", True)
    summary = console.end()
    assert summary is not None
    assert summary.outcome is Outcome.OK


def test_a_required_reason_is_demanded_and_recorded(site: Path, open_console: Open) -> None:
    site.write_text(SITE + "require_reason: true\n")
    console = open_console()
    panel = SessionPanel(console.session, threading.RLock(), console.end)
    console.session.on_change = panel.show
    console.session.start(DELETE)
    assert poll(lambda: panel.question and panel.reason.layout.display is None, seconds=10, interval=0.005)
    for reason in (" ", "change 4711"):
        panel.reason.value = reason
        panel.approve.click()
    console.session.wait(10)
    assert [(gate["answer"], gate["reason"]) for gate in recorded(console, "gate")] == [("approved", "change 4711")]
    assert panel.reason.value == ""


def test_an_unanswered_gate_is_not_attributed_to_the_operator(open_console: Open) -> None:
    console = open_console()
    console.session.start(DELETE)
    await_question(console)
    console.end()
    assert [(gate["answer"], gate["by"], gate["how"]) for gate in recorded(console, "gate")] == [("refused", "", "")]


def test_approvals_in_the_parameters_do_not_count(site: Path, open_console: Open) -> None:
    site.write_text(SITE + "approvals: [delete-tag]\n")
    console = open_console()
    console.session.start(DELETE)
    await_question(console)


@pytest.mark.parametrize("mode", ["plan", "apply"])
def test_a_failed_action_ends_in_every_mode(
    registry: FakeRegistry, open_console: Open, mode: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("runbook.run.launcher.Launcher.is_batch", True)  # as in a kernel after a click on a button

    def unreachable(request: str) -> None:
        raise EndpointUnreachable("registry: connection refused", "start it")

    registry.before = unreachable
    console = open_console(mode)
    console.session.start(DELETE)
    console.session.wait(10)
    assert not console.session.busy
    assert isinstance(console.session.runs[0].error, EndpointUnreachable)
    summary = console.end()
    assert summary is not None
    assert summary.outcome is Outcome.FAILED


def test_nothing_changes_while_another_rollout_holds_the_lock(
    site: Path, registry: FakeRegistry, open_console: Open
) -> None:
    console = open_console()
    with SiteLock(Site.load(site), Holder("ann@desk", "20160531-rollout", 1, "2016-05-31T14:12:00Z")):
        console.session.start(DELETE)
        assert isinstance(answer(console).error, LockHeld)
    assert registry.requests["delete"] == 0


def test_garbage_is_collected_on_the_hosts_after_approval(open_console: Open, monkeypatch: pytest.MonkeyPatch) -> None:
    garbage = Garbage("node1", (GarbageBlob("sha256:ab", 123_456, ("web/shop",)),))
    started, resume = threading.Event(), threading.Event()

    def apply(step: CollectGarbage, client: Hosts, change: Change) -> None:
        assert isinstance(client, Hosts)
        events.emit(event="progress", host="node1", step="container registry (read-only)", done=0, total=1)
        started.set()
        assert resume.wait(10)

    monkeypatch.setattr(CollectGarbage, "read", lambda step, client: garbage)
    monkeypatch.setattr(CollectGarbage, "apply", apply)
    console = open_console()
    console.session.start(CollectGarbage(untagged=True))
    await_question(console)
    question = console.session.gate.question
    assert question is not None
    assert "remove 1 blob, 123.5 kB" in question.question
    console.session.gate.answer(question, True)
    assert started.wait(10)
    assert console.session.progress == "node1: container registry (read-only)"
    resume.set()
    console.session.wait(10)
    assert console.session.runs[0].status == "changed"
    assert [step["step"] for step in recorded(console, "step")] == ["collect garbage, with images without a tag"]


def test_ending_refuses_the_current_question(registry: FakeRegistry, open_console: Open) -> None:
    console = open_console()
    console.session.start(DELETE)
    await_question(console)
    summary = console.end()
    assert summary is not None
    assert summary.outcome is Outcome.OK
    assert recorded(console, "gate")[0]["answer"] == "refused"
    assert registry.requests["delete"] == 0


def test_ending_waits_for_the_running_action(registry: FakeRegistry, open_console: Open) -> None:
    deleting, resume = threading.Event(), threading.Event()

    def before(request: str) -> None:
        if request == "delete":
            deleting.set()
            assert resume.wait(10)

    registry.before = before
    console = open_console()
    console.session.start(DELETE)
    await_question(console)
    question = console.session.gate.question
    assert question is not None
    console.session.gate.answer(question, True)
    assert deleting.wait(10)
    ending = threading.Thread(target=console.end)
    ending.start()
    assert poll(lambda: console.session.closed, seconds=10, interval=0.005)
    assert console.session.summary is None
    resume.set()
    ending.join(10)
    assert console.session.summary is not None
    assert console.session.summary.outcome is Outcome.CHANGED


def test_the_next_session_ends_the_one_before(open_console: Open) -> None:
    first, second = open_console(), open_console()
    assert first.session.summary is not None
    assert first.directory != second.directory
    assert (first.directory / record.RECORD).exists()


def test_the_page_is_created_once(open_console: Open) -> None:
    console = open_console()
    assert console.show() is console.show()


@pytest.mark.parametrize(
    ("mode", "yes", "message"),
    [("verify", False, "no verify mode"), ("plan", True, "approval of every action"), ("do", False, "mode")],
)
def test_unsupported_parameters_are_refused_before_a_record_begins(
    site: Path, registry: FakeRegistry, mode: str, yes: bool, message: str
) -> None:
    with pytest.raises(ParameterError, match=message):
        RegistryConsole.open(site, mode=mode, approve_all=yes)
    assert not any((site.parent / "outputs").iterdir())


def test_a_site_without_a_registry_is_refused(site: Path, registry: FakeRegistry) -> None:
    site.write_text(SITE.replace(", registry]", "]"))
    with pytest.raises(ParameterError, match="no host has the role registry"):
        RegistryConsole.open(site)
