"""The start page of `runbook open` in a real browser, on a site whose hosts do not answer."""

import socket
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, expect

from rehearsal.waiting import until
from tests.support.browser.jupyterlab import PATIENCE, choose
from tests.support.running.open_site import opened

pytestmark = pytest.mark.browser

NOTEBOOKS = Path(__file__).parents[2] / "notebooks"
SITE = """\
name: shop
hosts: [{name: node1, address: 127.0.0.1, roles: [zookeeper, mesos_master, marathon], ssh: {port: %d}}]
zookeeper: {allow_even: true, client_port: %d}
mesos: {master: {allow_even: true, port: %d}}
marathon: {http_port: %d}
open_ports: 1-65535
"""


@pytest.fixture
def site_file(tmp_path: Path) -> Iterator[Path]:
    """The parameters of a site whose ports are bound, and refuse every connection."""
    with ExitStack() as stack:
        sockets = [stack.enter_context(socket.socket()) for _ in range(4)]
        for bound in sockets:
            bound.bind(("127.0.0.1", 0))
        (tmp_path / "site.yml").write_text(SITE % tuple(bound.getsockname()[1] for bound in sockets))
        yield tmp_path / "site.yml"


def refresh(page: Page) -> bool:
    """Run the page, and return whether it was drawn anew. JupyterLab drops the request while it connects."""
    choose(page, "Run", "Run All Cells")
    try:
        expect(page.locator(".jp-OutputArea-executeResult .runbook-workspace")).to_be_visible(timeout=60_000)
    except AssertionError:
        return False
    return True


def test_the_page_hides_its_code_and_leads_to_a_job(browser: Browser, site_file: Path, tmp_path: Path) -> None:
    with opened(tmp_path, site_file, home=tmp_path / "home", notebooks=NOTEBOOKS) as site:
        page = browser.new_page(viewport={"width": 1280, "height": 800})
        page.set_default_timeout(PATIENCE)
        page.goto(site.url)
        start = page.locator(".runbook-workspace")
        expect(start.get_by_role("link", name="Investigate the cause")).to_be_in_viewport()
        expect(start).not_to_contain_text("first rollout")
        expect(page.get_by_text("start.show")).to_be_hidden()
        page.get_by_text("Python 3 (ipykernel) | Idle").wait_for()
        until(lambda: refresh(page), seconds=PATIENCE / 1000)
        start.get_by_role("link", name="Deploy an app").click()
        page.get_by_role("tabpanel", name="app.ipynb").wait_for()
        page.close()
