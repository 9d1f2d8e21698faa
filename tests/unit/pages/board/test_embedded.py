"""A panel of the board in a chapter: live for a person, a plain table in batch, and gone when the chapter ends."""

import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pandas as pd
import pytest

from rehearsal.waiting import until
from runbook import chapters
from runbook.errors import EndpointUnreachable
from runbook.pages.board import embedded, readers
from runbook.pages.board.panel_tables import tabulate
from runbook.pages.board.state import MarathonState, MastersState, MesosState, RegistryState
from runbook.run.chapter import Chapter
from runbook.run.live import panels
from runbook.services.common.http.client import Answer
from runbook.services.marathon.client import InstanceView
from runbook.services.mesos.model import ClusterState, decode_answer
from runbook.services.mesos.questions import master_ensemble
from runbook.services.registry.tables import for_people, repositories_table, survey
from runbook.views.tables import Table
from tests.support.doubles.marathon import site_of
from tests.support.doubles.registry import FakeRegistry
from tests.support.recorded.mesos import text

WIDGET = "application/vnd.jupyter.widget-view+json"
SITE = """
name: practice
hosts: [{name: node1, address: 127.0.0.1, roles: [zookeeper, mesos_master]}]
zookeeper: {allow_even: true, lock_path: null}
mesos: {master: {allow_even: true}}
"""


def pollers() -> int:
    return sum(thread.name in ("board masters", "panel masters") for thread in threading.enumerate())


@pytest.fixture
def outputs(monkeypatch: pytest.MonkeyPatch) -> dict[object, dict[str, Any]]:
    """The outputs of a notebook that a person runs, as they would be saved."""
    shown: dict[object, dict[str, Any]] = {}

    def display(content: dict[str, Any], display_id: str = "", **_: object) -> None:
        shown[display_id or len(shown)] = content

    monkeypatch.setattr(panels, "display", display)
    monkeypatch.setattr(panels, "is_interactive", lambda: True)
    return shown


@pytest.fixture
def chapter(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Any]:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(readers, "mesos_masters", lambda site, masters: MastersState({}, 7, 2))
    monkeypatch.setattr(chapters.MesosMasters, "examine_site", lambda self: None)
    monkeypatch.setattr(chapters.MesosMasters, "expected_reads", Chapter.expected_reads)
    monkeypatch.setattr(
        master_ensemble, "ask", lambda site: Mock(table=lambda: Table(pd.DataFrame({"host": ["node1"]})))
    )
    Path("site.yml").write_text(SITE)
    opened = chapters.MesosMasters.open("site.yml")
    yield opened
    opened.close()
    until(lambda: pollers() == 0, seconds=30)


def test_batch_gets_the_plain_table(chapter: Any) -> None:
    assert type(chapter.show_masters()) is Table
    assert pollers() == 0


def test_only_a_displayed_table_polls_and_only_once(chapter: Any, outputs: dict[object, dict[str, Any]]) -> None:
    table = chapter.show_masters()
    assert (pollers(), outputs) == (0, {})
    table._ipython_display_()
    chapter.show_masters()._ipython_display_()
    until(lambda: pollers() == 2, seconds=30)  # one reads, and one paints
    assert [WIDGET in output for output in outputs.values()] == [False, False, True, False]


def test_finish_leaves_only_the_table(chapter: Any, outputs: dict[object, dict[str, Any]]) -> None:
    table = chapter.show_masters()
    table._ipython_display_()
    chapter.finish()
    table._ipython_display_()
    until(lambda: pollers() == 0, seconds=30)
    assert [output["text/plain"] for output in outputs.values()] == ["", repr(table), repr(table)]
    assert not any(WIDGET in output for output in outputs.values())


def test_panel_shows_its_source_and_records_nothing(chapter: Any) -> None:
    journal = (chapter.directory / "journal.jsonl").read_bytes()
    panel = embedded.EmbeddedPanel(chapter.site, "masters")
    try:
        until(lambda: "7" in panel.widget.children[2].value, seconds=30)
    finally:
        panel.stop()
    assert (chapter.directory / "journal.jsonl").read_bytes() == journal


def test_the_frame_is_what_the_cell_shows(
    chapter: Any, outputs: dict[object, dict[str, Any]], monkeypatch: pytest.MonkeyPatch
) -> None:
    state = MastersState({"node1": EndpointUnreachable("timed out")}, None, 1)
    monkeypatch.setattr(readers, "mesos_masters", lambda site, masters: state)
    table, hidden = chapter.show_masters(), chapter.show_masters()
    table._ipython_display_()
    until(lambda: "role" in table.frame, seconds=30)
    assert list(table.frame["role"]) == list(table.cells["role"]) == ["unknown"]
    assert table.frame["log replica"].isna().all()  # ZooKeeper did not answer
    assert list(hidden.frame) == ["host"]
    chapter.finish()
    assert list(table.frame) == ["host"]
    assert table.caption.startswith("read at 2")


def test_the_frame_of_the_slaves_has_the_columns_of_the_chapter() -> None:
    document = text("one-node/master_state.json").replace("198.51.100.154", "127.0.0.1")
    frame = tabulate(
        site_of(9), "slaves", MesosState(decode_answer(Answer("", 200, {}, document.encode()), ClusterState))
    ).frame
    assert frame[["host", "memory used (MB)"]].to_numpy().tolist() == [["node1", 32]]


def test_the_frame_of_the_instances_has_the_state_of_the_panel() -> None:
    state = MarathonState([InstanceView("node1", "a:8080", leader="a:8080")], (), (), ())
    assert list(tabulate(site_of(9), "marathons", state).frame["role"]) == ["leader"]


def test_the_frame_of_the_repositories_equals_that_of_the_chapter() -> None:
    registry = FakeRegistry()
    registry.push("web/shop", "1.0", "base", "one")
    published: list[RegistryState] = []
    readers.registry_repositories(registry, published.append)
    expected = Table(for_people(repositories_table(survey(registry)))).frame
    pd.testing.assert_frame_equal(tabulate(site_of(9), "registry", published[-1]).frame, expected)
