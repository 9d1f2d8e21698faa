"""Fixtures of all tests: lock files of their own, the events they emit, and a lint of the scripts they send."""

import gc
import os
import re
import sys
import tempfile
from collections.abc import Iterable, Iterator
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings
from xdist.remote import Producer
from xdist.scheduler import LoadFileScheduling

from runbook import events
from runbook.hosts.ssh import routes, session
from runbook.hosts.ssh.shell import Piece
from runbook.records import record
from runbook.run.kernels.startup import skip_iri_grammar
from runbook.run.open_chapter.run import ChapterRun
from tests.support.confinement import confine_writes
from tests.support.lint.centos7 import violations
from tests.support.reruns import WITH_DAEMONS, refuse_unjustified

ON_NODES = re.compile(r"tests/(lab/|browser/\w+_nodes\.py)")
"""Matches the ids of the tests that share the lab's nodes."""

_linted: set[str] = set()

skip_iri_grammar()

# The result for a commit must depend neither on chance nor on load. `--hypothesis-profile default` draws new examples.
settings.register_profile("repeatable", derandomize=True, deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.load_profile("repeatable")


class _OneLab(LoadFileScheduling):
    """Gives all tests that share the lab's nodes to one process, and each other module to any.

    `--dist loadgroup` of xdist 3.8 would do the same, but has no effect with pytest 9.2.
    """

    def _split_scope(self, nodeid: str) -> str:
        return "lab" if ON_NODES.match(nodeid) else super()._split_scope(nodeid)


def pytest_xdist_make_scheduler(config: pytest.Config, log: Producer) -> _OneLab:
    return _OneLab(config, log)


@pytest.hookimpl(tryfirst=True)  # before tests are deselected
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    refuse_unjustified(items)
    for item in items:
        if WITH_DAEMONS.match(item.nodeid) or item.get_closest_marker("slow"):
            item.add_marker(pytest.mark.integration)


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    """Name a failure at once: a run that is cut off prints no summary."""
    if report.failed and "PYTEST_XDIST_WORKER" not in os.environ:
        reason = getattr(getattr(report.longrepr, "reprcrash", None), "message", "").partition("\n")[0]
        print(
            f"\nfailed after {report.duration:.0f} s: {report.nodeid}: {reason[:200]}", file=sys.__stdout__, flush=True
        )


@pytest.fixture(autouse=True, scope="session")
def root_is_confined(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> None:
    """In a run of quick tests alone, keep root from changing this machine, on which the scripts of steps run."""
    marks = {mark.name for item in request.session.items for mark in item.iter_markers()}
    if os.getuid() == 0 and marks.isdisjoint({"integration", "long", "lock"}):
        os.environ["HOME"] = str(tmp_path_factory.mktemp("home"))
        # Python and pytest keep their caches in the checkout. A backup's scripts put large files into /var/tmp.
        confine_writes(
            tempfile.gettempdir(), "/var/tmp", tmp_path_factory.getbasetemp(), request.config.rootpath, "/dev"
        )


def pytest_collection_finish() -> None:
    """Exempt the imported modules from garbage collection, which took a quarter of the time of the unit tests."""
    gc.collect()
    gc.freeze()


@pytest.fixture(autouse=True)
def locks(monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """The directory of lock files, for this process and those that the test starts.

    Otherwise tests that run at the same time would lock each other's loopback hosts.
    """
    with tempfile.TemporaryDirectory(prefix="runbook-locks-") as directory:
        monkeypatch.setenv("RUNBOOK_LOCKS", directory)
        yield Path(directory)


@pytest.fixture(autouse=True)
def no_routes_remain() -> Iterator[None]:
    """Close the tunnels of a test: the next one may use the same loopback addresses directly."""
    yield
    routes.forget()


@pytest.fixture
def working_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, locks: Path) -> Iterator[Path]:
    """Work in `tmp_path`, where chapters begin their records. Close the open one while its lock files still exist."""
    (tmp_path / "outputs").mkdir()
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv(record.VARIABLE, raising=False)
    yield tmp_path
    if ChapterRun.open_chapter is not None:
        ChapterRun.open_chapter.close()


@pytest.fixture
def emitted() -> Iterator[list[events.Event]]:
    """The events that the test emits."""
    recorded: list[events.Event] = []
    unsubscribe = events.subscribe(recorded.append)
    yield recorded
    unsubscribe()


@pytest.fixture(autouse=True)
def sent_scripts_fit_centos7(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Fails a test that sent a script which CentOS 7 would reject or misread (centos7_lint.py).

    Texts that are no scripts, as some tests send, are ignored.
    """
    sent: list[str] = []
    compose = session.compose

    def watched(pieces: Iterable[Piece], marker: str, prologue: str = "") -> str:
        pieces = list(pieces)
        sent.extend(re.sub(r"(\w)\1{99,}", r"\1", piece.text) for piece in pieces)  # some are megabytes of one letter
        return compose(pieces, marker, prologue)

    monkeypatch.setattr(session, "compose", watched)
    yield
    texts = [text for text in dict.fromkeys(sent) if text not in _linted]
    _linted.update(texts)
    problems = [
        f"{problem}\nin {text}" for text in texts for problem in violations(text) if not problem.startswith("cannot")
    ]
    assert not problems, "\n".join(problems)


@pytest.fixture(autouse=True)
def task_places(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> dict[str, object]:
    """By host, the places that a survey of its tasks finds: by default, none. The lab's nodes are really read."""
    answers: dict[str, object] = {}
    if not ON_NODES.match(request.node.nodeid):
        monkeypatch.setattr(
            "runbook.services.marathon.apps.task_data._survey_hosts",
            lambda _, names: {name: answers.get(name, []) for name in names},
        )
    return answers
