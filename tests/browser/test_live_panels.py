"""The tables of the live panels in a narrow JupyterLab: no word is cut off."""

import pytest
from playwright.sync_api import Browser, expect

from tests.support.browser.jupyterlab import JupyterLab, run_all

pytestmark = pytest.mark.browser

SETUP = """
from unittest.mock import MagicMock
from runbook.pages.board import embedded, markup, rows
from runbook.pages.board.table import Share

now = 1_800_000_000
shares = [Share(0.5, text) for text in ("12.5 / 32", "100.5 GB / 250.7 GB", "512 MB / 931.5 GB", "12 / 1,001")]
failure = "2027-01-04 18:23:45 failed: Docker container run error: no such image: sha256:" + "0" * 64
rows.slave_rows = lambda *_: [("1", "mesos-slave-014", "active", *shares, 12, now)]
rows.app_rows = lambda _: [("1", "/shop/centos-marathon", "deploying", 12, 11, 10, "0.25 CPU, 512 MB", failure)]
rows.repository_rows = lambda _: [("1", "shop/frontend/docker-registry-web", 12, 123456789, now)]
markup.sources = markup.problems = lambda *_: ""
embedded.sources_of = MagicMock()
"""
CUT_OFF = """panel => [...panel.querySelectorAll("th, td, .bd-sort")]
  .filter(cell => cell.scrollWidth > cell.clientWidth + 1
    || cell.getBoundingClientRect().right > panel.getBoundingClientRect().right + 1)
  .map(cell => cell.textContent)"""


def test_no_word_is_cut_off_at_1280_pixels(jupyterlab: JupyterLab, browser: Browser) -> None:
    names = ("slaves", "apps", "registry")
    cells = [f"embedded.EmbeddedPanel(MagicMock(names={{}}), {name!r}).widget" for name in names]
    jupyterlab.write("panels.ipynb", [SETUP, *cells])
    page = jupyterlab.open(browser, "panels.ipynb")
    page.set_viewport_size({"width": 1280, "height": 2000})
    page.get_by_title("Property Inspector").first.click()  # the right side bar; the left one is open
    run_all(page)
    expect(page.locator(".bd-embedded tbody tr")).to_have_count(len(names), timeout=60_000)
    for panel in page.locator(".bd-embedded").all():
        assert panel.evaluate(CUT_OFF) == []
    page.close()
