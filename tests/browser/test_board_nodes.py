"""The board in a real browser, on the cluster of the lab."""

import itertools
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Locator, Page, expect

import rehearsal as labs
from rehearsal import Lab
from rehearsal.waiting import until
from runbook.errors import ServiceError
from runbook.records import record
from runbook.records.verification import verify
from runbook.services.marathon.client import Marathon
from runbook.site import Site
from tests.support.browser.contrast import CONTRASTS
from tests.support.browser.jupyterlab import run_all
from tests.support.browser.jupyterlab import running as jupyterlab
from tests.support.running.console_server import Console, serving_page

pytestmark = [pytest.mark.browser, pytest.mark.lab, pytest.mark.timeout(3600)]

APP = {"id": "/board", "cmd": "echo started with $PORT and $PWD; sleep 86400", "cpus": 0.1, "mem": 16, "instances": 1}
WIDTH = 1280


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    with labs.attach() or labs.up() as lab:
        yield lab


@pytest.fixture(scope="module")
def marathon(lab: Lab, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Marathon]:
    """The Marathon of the lab, with an app for these tests. If none answers, chapters 1 to 5 are rolled out."""
    with Marathon.of(Site.load(lab.site_file)) as marathon:
        try:
            marathon.leader()
        except ServiceError:
            command = "from runbook.cli import main; main()"
            options = [
                "--chapters",
                "1-5",
                "--mode",
                "apply",
                "--yes",
                "--outputs",
                str(tmp_path_factory.mktemp("out")),
            ]
            subprocess.run([sys.executable, "-c", command, "rollout", str(lab.site_file), *options], check=True)
        marathon.put(APP)
        yield marathon
        marathon.delete(APP["id"], force=True)


@pytest.fixture(scope="module")
def board(lab: Lab, marathon: Marathon, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Console]:
    with serving_page("board", tmp_path_factory.mktemp("board"), lab.site_file, "apply") as board:
        yield board
        assert board.end() == 0
        assert [directory for directory in board.records if not (directory / record.RECORD).exists()] == []


@pytest.fixture
def page(board: Console, browser: Browser) -> Iterator[Page]:
    """The page, which must cause no error, load nothing from other servers, and fit its window."""
    page = browser.new_page(viewport={"width": WIDTH, "height": 900})
    problems: list[str] = []
    page.on("console", lambda message: problems.append(message.text) if message.type == "error" else None)
    page.on("pageerror", lambda error: problems.append(str(error)))
    own = (board.address, "data:", "blob:")
    page.on("request", lambda request: None if request.url.startswith(own) else problems.append(request.url))
    page.goto(board.url, timeout=300_000)
    expect(page.locator(".bd-sources")).to_contain_text(re.compile(r"Marathon \d+ s"))
    yield page
    assert page.evaluate("document.documentElement.scrollWidth") <= WIDTH
    page.close()
    assert problems == []


def press(page: Page, name: str) -> None:
    page.get_by_role("button", name=name, exact=True).click()


def row(page: Page, table: str, text: str) -> Locator:
    return page.get_by_role("table", name=table, exact=True).locator("tbody tr", has_text=text)


def running(marathon: Marathon) -> int:
    return int(marathon.app("/board")["tasksRunning"])


def test_an_app_is_scaled_and_its_output_read(page: Page, board: Console, marathon: Marathon) -> None:
    press(page, "Apps")
    # Until the tab has changed, the overview shows a table of this name too, with three columns.
    row(page, "Apps", "/board").filter(has=page.locator("td:nth-child(4)")).click()
    expect(page.get_by_role("heading", name="/board")).to_contain_text("running")
    page.get_by_label("Instances").fill("2")
    page.get_by_label("Instances").press("Tab")
    press(page, "Scale…")
    expect(page.get_by_role("heading", name="scale /board to 2: 1 instance at the moment")).to_be_visible()
    assert marathon.app("/board")["instances"] == 1
    press(page, "Approve")
    expect(page.locator(".rc-log")).to_contain_text("changed")
    expect(row(page, "Apps", "/board").locator("td").nth(3)).to_have_text("2")
    until(lambda: running(marathon) == 2, seconds=300)
    row(page, "Tasks", "board.").first.press("Enter")
    expect(page.get_by_role("log")).to_contain_text(" and /var/lib/mesos/slaves/")
    press(page, "End session")
    expect(page.get_by_text("This session has ended")).to_be_visible()
    assert verify(board.records[-1]).ok


@pytest.mark.long(part="chapters")
def test_a_stopped_slave_turns_and_returns(page: Page, lab: Lab) -> None:
    node = lab.nodes[2]
    press(page, "Slaves")
    state = row(page, "Slaves", node.name).locator("td").nth(1)
    expect(state).to_have_text("✓ active")
    assert lab.exec(node, "systemctl stop mesos-slave").status == 0
    try:
        expect(state).to_have_text("✗ inactive")
        press(page, "Services")
        expect(page.locator(".runbook-topology .alarm", has_text=node.name)).to_be_visible()
    finally:
        assert lab.exec(node, "systemctl start mesos-slave").status == 0
    press(page, "Slaves")
    expect(state).to_have_text("✓ active")


def test_the_contrast_is_sufficient_in_light_and_dark(page: Page) -> None:
    for scheme, tab in itertools.product(("light", "dark"), ("Overview", "Apps", "Slaves", "Services")):
        page.emulate_media(color_scheme=scheme)  # type: ignore[arg-type]
        press(page, tab)
        if tab == "Slaves":
            expect(page.locator(".bd-chart svg:visible").first).to_be_visible()
        texts = page.evaluate(CONTRASTS)
        assert len(texts) > 20
        assert [text for text in texts if text[0] < 4.5] == [], (scheme, tab)


@pytest.mark.long(part="chapters")
def test_the_board_works_in_jupyterlab(marathon: Marathon, lab: Lab, browser: Browser, tmp_path: Path) -> None:
    with jupyterlab(tmp_path) as server:
        opening = f"from runbook.chapters import ClusterBoard\nboard = ClusterBoard.open('{lab.site_file}')"
        server.write("board.ipynb", [opening, "board.show('zh')"])
        page = server.open(browser, "board.ipynb")
        run_all(page)
        press(page, "应用")
        expect(row(page, "应用", "/board")).to_be_visible()
        press(page, "结束会话")
        expect(page.get_by_text("会话已结束")).to_be_visible()
        page.close()
