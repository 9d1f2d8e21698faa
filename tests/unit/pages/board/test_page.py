"""The page of the board, on a cluster in memory, and its session as a chapter."""

import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from benchmarks.board import open_page, site_of
from benchmarks.mesos_tables import big_state
from runbook.engine.modes import Mode
from runbook.errors import EndpointUnreachable, ParameterError
from runbook.pages.board import ClusterBoard, charts, markup
from runbook.pages.board.actions import Restart
from runbook.pages.board.labels import Labels
from runbook.pages.board.page import BoardPage
from runbook.pages.board.sources import Source
from runbook.pages.board.state import MesosState
from runbook.pages.session import ActionSession
from runbook.services.common.http.client import Answer
from runbook.services.marathon.client import Marathon
from runbook.services.mesos.model import ClusterState, decode_answer
from tests.support.doubles.marathon import marathon_site, parameters
from tests.support.recorded.mesos import text
from tests.support.running.page_widgets import html_of, labelled, until


@pytest.fixture(scope="module")
def big() -> Iterator[BoardPage]:
    """The page of a cluster of 1,000 slaves and 20,000 tasks."""
    document = big_state(1_000, 20_000)
    page = open_page(site_of(1_000), lambda: document, 20_000)
    until(lambda: page.tasks.view["total"] == 20_000 and page.apps.view["total"] == 1_000)
    yield page
    page.stop()
    assert page.join(60)


def test_a_large_cluster_is_shown_and_searched(big: BoardPage) -> None:
    assert big.slaves.view["total"] == 1_000
    big.slaves.handle({"query": "node77"})
    assert [row[1][0][0] for row in big.slaves.view["rows"][:2]] == ["node77", "node770"]
    big.tasks.handle({"query": "node999"})
    assert big.tasks.view["total"] == 20
    assert len(big._html["topology"].value) < 300_000


def test_charts_of_a_large_cluster_are_drawn(big: BoardPage) -> None:
    big.show("slaves")
    until(lambda: all("<svg" in chart.value for chart in big._charts.slaves.children))
    big.show("overview")


def test_a_failing_source_shows_its_error_and_the_others_their_data() -> None:
    def connect(site: Any, changed: Callable[[Source[Any]], None]) -> dict[str, Source[Any]]:
        def fail(publish: Callable[[Any], None]) -> None:
            raise EndpointUnreachable("marathon on node1: connection refused", "start it")

        mesos = MesosState(
            decode_answer(Answer("", 200, {}, text("one-node/master_state.json").encode()), ClusterState)
        )
        return {
            "marathon": Source("marathon", fail, 60.0, changed),
            "mesos": Source("mesos", lambda publish: publish(mesos), 60.0, changed),
        }

    session = ActionSession(lambda run: None)  # type: ignore[arg-type, return-value]
    site = site_of(3)
    page = BoardPage(session, site, Mode.PLAN, Path("record"), session.close, lambda *_: "", Labels("zh"), connect)
    try:
        until(lambda: page.slaves.view["total"] == 4 and "connection refused" in page._html["errors"].value)
        assert "尚无数据" in page._html["ages"].value
    finally:
        page.stop()
        assert page.join(60)


def test_dollar_signs_make_no_formula() -> None:
    import ipywidgets

    widget = ipywidgets.HTML()
    markup.put(widget, '<b title="$PORT">echo $HOST $PORT</b>')
    assert widget.value == '<b title="$PORT">echo <span>$</span>HOST <span>$</span>PORT</b>'


def test_charts_need_no_network_and_have_the_colour_of_the_text() -> None:
    mesos = MesosState(decode_answer(Answer("", 200, {}, text("one-node/master_state.json").encode()), ClusterState))
    labels = Labels()
    samples = [(float(second), "/web", second, 3) for second in range(4)]
    for chart in (
        charts.resources(mesos, {}, labels),
        charts.instances(mesos, {}, labels),
        charts.progress(samples, labels),
        charts.failures(mesos.cluster.failures, labels),
    ):
        svg = chart.svg()
        assert svg.startswith("<svg")
        assert "currentColor" in svg
        assert "href" not in svg


@pytest.fixture
def board(working_directory: Path) -> Iterator[ClusterBoard]:
    """A session on a site whose Marathon alone answers, with the app /web."""
    with marathon_site() as (site, fake):
        fake.put({"id": "/web", "instances": 1, "env": {"PASSWORD": "secret"}})
        (working_directory / "site.yml").write_text(parameters(site.marathon.http_port))
        board = ClusterBoard.open("site.yml", mode="apply")
        yield board
        board.close()
        if isinstance(board._page, BoardPage):
            assert board._page.join(60)  # a source may still write to the test's directories


def test_a_session_scales_an_app_and_leaves_no_thread(board: ClusterBoard) -> None:
    before = set(threading.enumerate())
    board.show()
    page = board._page
    assert isinstance(page, BoardPage)
    until(lambda: page.apps.view["total"] == 1)
    page.apps.handle({"selected": "/web"})
    until(lambda: not labelled(page.app.widget, "Instances").disabled)
    assert "secret" not in html_of(page.app.widget)
    labelled(page.app.widget, "Instances").value = "2"
    labelled(page.app.widget, "Scale…").click()
    until(lambda: page._panel.question)
    page._panel.approve.click()
    board.session.wait(60)
    assert board.session.runs[-1].status == "changed"
    until(lambda: page.apps.view["rows"][0][1][2][0] == "2")
    summary = board.end()
    assert summary is not None
    assert summary.outcome == "changed"
    assert page.join(60)
    until(lambda: not [thread for thread in set(threading.enumerate()) - before if thread.name.startswith("board")])


def test_a_board_has_labels_in_two_languages_only(board: ClusterBoard) -> None:
    with pytest.raises(ParameterError, match="no labels in 'fr'"):
        board.show("fr")


def test_the_chart_of_instances_ends_with_the_result_of_a_deployment() -> None:
    earlier = [(1.0, "/web", 2, 0), (1.0, "/deleted", 1, 1), (1.0, "/steady", 1, 1)]
    apps = [{"id": name, "instances": count, "tasksRunning": count} for name, count in (("/web", 0), ("/steady", 1))]
    samples = charts.sample_progress(earlier, [*apps, {"id": "/other", "instances": 1}], 2.0)
    assert samples == [(2.0, "/web", 0, 0), (2.0, "/deleted", 0, 0)]
    assert charts.sample_progress([*earlier, *samples], apps, 3.0) == []


def test_an_ended_session_claims_no_current_state(board: ClusterBoard) -> None:
    board.show()
    page = board._page
    assert isinstance(page, BoardPage)
    until(lambda: "✓ running" in str(page.app_states.view))
    assert "✓" not in page._html["ages"].value
    board.end()
    assert page.join(60)
    assert "read until" in page._html["ages"].value
    assert "✓" not in page._html["ages"].value + page._html["topology"].value
    assert "✓" not in str([page.host_states.view, page.app_states.view, page.apps.view])


@pytest.mark.parametrize("text", ["2.7", "", "-3", "1e3", "100001"])
def test_only_a_whole_number_scales_an_app(board: ClusterBoard, text: str) -> None:
    board.show()
    page = board._page
    assert isinstance(page, BoardPage)
    page.app_states.handle({"selected": "/web"})
    until(lambda: not labelled(page.app.widget, "Instances").disabled)
    labelled(page.app.widget, "Instances").value = text
    labelled(page.app.widget, "Scale…").click()
    assert "is not a valid number of instances" in html_of(page.app.widget)
    assert not board.session.runs


def test_the_restart_of_a_suspended_app_is_refused(board: ClusterBoard) -> None:
    with Marathon.of(board.site) as marathon:
        marathon.scale("/web", 0)
    board.session.start(Restart(board.site, "/web"))
    board.session.wait(60)
    (run,) = board.session.runs
    assert run.result is not None
    assert (run.status, "it is suspended" in run.result.summary) == ("refused", True)
