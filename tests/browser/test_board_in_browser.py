"""The board and a live panel in JupyterLab, on doubles: they show nothing old as new, and ask in view."""

import json
import re
import socket
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import Browser, Locator, Page, expect

from tests.support.browser.board import DIAGNOSED, INCOMPLETE_APP, SILENT, show_board
from tests.support.browser.jupyterlab import JupyterLab, run_all
from tests.support.doubles.http_server import Loopback, Piece, Request, answer
from tests.support.doubles.marathon import FakeMarathon
from tests.support.paths import CHECKOUT
from tests.support.recorded.mesos import text
from tests.support.running.page_widgets import until
from tests.support.samples.marathon_answers import VERSION

pytestmark = pytest.mark.browser

SITE = """
name: test
hosts:
  - {{name: node1, address: 127.0.0.1, roles: [zookeeper, mesos_master, mesos_slave, docker, marathon, registry]}}
  - {{name: node2, address: 127.0.0.2, roles: [zookeeper]}}
  - {{name: node3, address: 127.0.0.3, roles: [zookeeper]}}
ssh: {{port: {closed}}}
zookeeper: {{client_port: {closed}}}
mesos: {{master: {{allow_even: true, port: {mesos}}}, slave: {{ports: '[3-4]'}}}}
marathon: {{http_port: {marathon}}}
registry: {{port: {registry}}}
open_ports: 1-65535
images: {{registry: {{tag: "registry:2.8.2", file: registry.tar, sha256: "{digest}"}}}}
"""
IS_CUT_OFF = "cell => cell.scrollWidth > cell.clientWidth + 1"


@dataclass
class Cluster:
    """The doubles. The tasks of the app `dying` have just failed three times, whenever Mesos is asked."""

    site_file: Path
    marathon: FakeMarathon = field(default_factory=FakeMarathon)
    dying: str = ""
    has_registry: bool = True
    was_pinged: bool = False

    def reply_as_mesos(self, request: Request) -> Iterator[Piece]:
        state, now = json.loads(text("one-node/master_state.json")), time.time()
        failed = {"id": f"{self.dying}.0c1d2e3f-1111-11e6-8888-0242ac110002", "slave_id": "S", "state": "TASK_FAILED"}
        state["frameworks"][0]["completed_tasks"] = [
            failed | {"statuses": [{"state": "TASK_RUNNING", "timestamp": end - 25}, {"timestamp": end}]}
            for end in (now - 60, now - 30, now)
        ]
        if "metrics" in request.target:
            yield answer(200, {"master/elected": 1})
        else:
            yield answer(200, state) if "state" in request.target else answer(404)

    def reply_as_registry(self, request: Request) -> Iterator[Piece]:
        self.was_pinged |= request.target == "/v2/"
        yield answer(200, {"repositories": []}) if self.has_registry else answer(500)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    cluster = Cluster(tmp_path_factory.mktemp("board") / "site.yml")
    with (
        Loopback(cluster.marathon.reply) as marathon,
        Loopback(cluster.reply_as_mesos) as mesos,
        Loopback(cluster.reply_as_registry) as registry,
        socket.socket() as closed,
    ):
        closed.bind(("127.0.0.1", 0))
        ports = {"marathon": marathon.port, "mesos": mesos.port, "registry": registry.port}
        cluster.site_file.write_text(SITE.format(**ports, closed=closed.getsockname()[1], digest="0" * 64))
        yield cluster


def open_notebook(jupyterlab: JupyterLab, browser: Browser, name: str, cells: list[str]) -> Page:
    jupyterlab.write(name, cells)
    page = jupyterlab.open(browser, name)
    page.set_viewport_size({"width": 1280, "height": 800})
    run_all(page)
    return page


@pytest.fixture(scope="module")
def page(cluster: Cluster, jupyterlab: JupyterLab, browser: Browser) -> Iterator[Page]:
    """One board for all tests. Each has an app of its own."""
    code = f"import sys; sys.path.insert(0, {str(CHECKOUT)!r})\nimport {show_board.__module__} as board\n"
    code += f"board.{show_board.__name__}({str(cluster.site_file)!r})"
    with open_notebook(jupyterlab, browser, "board.ipynb", [code]) as page:
        expect(page.locator(".bd-sources")).to_contain_text(re.compile(r"Marathon \d+ s"))
        yield page


def press(page: Page, name: str) -> None:
    page.get_by_role("button", name=name, exact=True).click()


def row(page: Page, table: str, content: str) -> Locator:
    return page.get_by_role("table", name=table, exact=True).locator("tbody tr", has_text=content)


def open_app(page: Page, cluster: Cluster, name: str, **fields: Any) -> None:
    cluster.marathon.put({"id": name, "cmd": "sleep 25", **fields})
    press(page, "Apps")
    # Until the tab has changed, the overview shows a table of this name too, with three columns.
    row(page, "Apps", name).filter(has=page.locator("td:nth-child(4)")).click()
    expect(page.get_by_role("heading", name=name, level=2)).to_contain_text("running")


def test_an_ended_task_shows_the_stream_that_is_selected(page: Page, cluster: Cluster) -> None:
    open_app(page, cluster, "/ending")
    task = cluster.marathon.apps["/ending"]["tasks"][0]["id"]
    row(page, "Tasks", task).click()
    expect(page.locator(".bd-log")).to_have_text(f"stdout of {task}")
    cluster.marathon.apps["/ending"]["tasks"] = []
    expect(page.get_by_text(f"{task} has ended")).to_be_visible()
    expect(page.get_by_role("button", name="Kill task…")).to_be_hidden()
    press(page, "stderr")
    expect(page.locator(".bd-log")).to_have_text(f"stderr of {task}")


def test_an_app_that_keeps_dying_has_a_warning_and_its_whole_reason(page: Page, cluster: Cluster) -> None:
    open_app(page, cluster, "/flaky")
    message = "Docker container run error: Container exited on error: exited with status 1"
    failure = {"state": "TASK_FAILED", "message": message, "timestamp": datetime.now(UTC).isoformat()}
    failure |= {"taskId": "flaky.0c1d2e3f-1111-11e6-8888-0242ac110002", "host": "127.0.0.1"}
    cluster.marathon.apps["/flaky"]["lastTaskFailure"], cluster.dying = failure, "flaky"
    expect(row(page, "Apps", "/flaky")).to_contain_text("⚠ keeps dying")
    expect(page.get_by_role("heading", name="/flaky", level=2)).to_contain_text("⚠ keeps dying")
    for column in ("td.bd-state", "td:last-child"):
        assert not row(page, "Apps", message).locator(column).evaluate(IS_CUT_OFF)
    cluster.dying = "another"
    expect(row(page, "Apps", "/flaky")).to_contain_text("✓ running")


def test_a_question_appears_in_view(page: Page, cluster: Cluster) -> None:
    open_app(page, cluster, "/long", labels={f"label{number}": "x" for number in range(30)})
    cluster.marathon.deployments = [{"id": "d7", "affectedApps": ["/long"], "version": VERSION, "steps": []}]
    row(page, "Running deployments", "d7").click()
    expect(page.locator(".bd-sources")).not_to_be_in_viewport()
    press(page, "Roll back…")
    expect(page.get_by_role("heading", name="cancel the deployment of /long")).to_be_in_viewport(ratio=0.9)
    expect(page.get_by_role("button", name="Refuse")).to_be_in_viewport(ratio=0.9)
    press(page, "Refuse")
    expect(page.locator(".rc-log")).to_contain_text("refused")
    cluster.marathon.deployments = []


@pytest.mark.parametrize("number", ["-3", "999999", "2.7"])
def test_a_number_out_of_range_is_refused(page: Page, cluster: Cluster, number: str) -> None:
    open_app(page, cluster, f"/scaled{number}")
    page.get_by_label("Instances").fill(number)
    page.get_by_label("Instances").press("Tab")
    press(page, "Scale…")
    expect(page.get_by_text(f"{number} is not a valid number of instances")).to_be_visible()
    expect(page.get_by_role("button", name="Approve")).to_be_hidden()
    cluster.marathon.put({"id": f"/scaled{number}", "instances": 2})
    expect(page.get_by_label("Instances")).to_have_value("2")


def test_only_the_dead_host_is_marked(page: Page, cluster: Cluster) -> None:
    press(page, "Services")
    sources, markers = page.locator(".bd-sources"), [cluster.site_file.with_name(name) for name in (SILENT, DIAGNOSED)]
    ensemble = page.locator(".runbook-topology g", has_text="ZooKeeper").first.locator("text").last
    expect(ensemble).to_have_text("✓ node1, node2, node3")
    expect(sources).to_contain_text(re.compile(r"Registry \d+ (s|min)"))
    markers[0].touch()
    expect(ensemble).to_have_text("– node1")
    markers[1].touch()
    expect(ensemble).to_have_text("✗ node1")
    expect(page.locator(".runbook-topology .card.bad")).to_have_count(1)
    expect(page.locator(".bd-causes td").nth(2)).to_have_text("timed out")
    until(lambda: cluster.was_pinged)  # the next whole reading may be two minutes away
    cluster.has_registry = False
    expect(sources).to_contain_text("✗ Registry")
    cluster.has_registry = True
    for marker in markers:
        marker.unlink()
    expect(sources).to_contain_text(re.compile(r"Registry \d+ (s|min)"))
    expect(ensemble).to_have_text("✓ node1, node2, node3")


def test_a_cause_leads_to_its_app_below_a_long_list(page: Page, cluster: Cluster) -> None:
    names = ["/troubled", *(f"/web{number}" for number in range(12))]
    for name in names:
        cluster.marathon.put({"id": name, "cmd": "sleep 25"})
    marker = cluster.site_file.with_name(INCOMPLETE_APP)
    marker.touch()
    press(page, "Overview")
    expect(row(page, "Apps", "/").first).to_contain_text(re.compile("/troubled.*✗"))
    expect(row(page, "Hosts", "node2")).to_contain_text("✓ healthy")
    press(page, "/troubled")
    expect(page.get_by_role("heading", name="/troubled", level=2)).to_be_in_viewport(ratio=0.9)
    expect(row(page, "Tasks", "troubled.0")).to_be_in_viewport(ratio=0.9)
    marker.unlink()
    for name in names:
        del cluster.marathon.apps[name]
    press(page, "Close app")


def test_the_frame_of_a_panel_follows_it(cluster: Cluster, jupyterlab: JupyterLab, browser: Browser) -> None:
    cells = [
        "from runbook import chapters\nfrom runbook.run.live.panels import LivePanels\n"
        "from runbook.site import Site\nfrom pathlib import Path\n"
        f"site = Site.load(Path({str(cluster.site_file)!r}))\n"
        "apps = LivePanels().attach(site, 'apps', chapters.MarathonChapter.read(site.file).show_apps())\napps",
        "print('frame:', apps.frame.set_index('app')['running']['/counted'])",
    ]
    cluster.marathon.put({"id": "/counted", "instances": 1})
    with open_notebook(jupyterlab, browser, "panel.ipynb", cells) as page:
        output = page.locator(".jp-OutputArea-output", has_text="frame: ")
        expect(output).to_have_text("frame: 1")
        cluster.marathon.put({"id": "/counted", "instances": 3})
        expect(row(page, "Apps", "/counted").locator("td").nth(3)).to_have_text("3")
        page.locator(".jp-CodeCell .cm-content", has_text="set_index").click()
        page.keyboard.press("Control+Enter")
        expect(output).to_have_text("frame: 3")
