"""A failure in a real JupyterLab: shown once and in view after Run All, with a link, and never as a traceback."""

import os
from pathlib import Path

import pytest
from playwright.sync_api import Browser, expect

from tests.support.browser.jupyterlab import JupyterLab, choose, run_all
from tests.support.paths import CHECKOUT

pytestmark = pytest.mark.browser

SITE = "name: practice\nhosts: [{name: node1, address: 127.0.0.1, roles: [docker]}]\n"
CHAPTER = """
import threading

from runbook.errors import StepFailed
from runbook.run import chapter


class Practice(chapter.Chapter):
    number, title = "1", "Practice"
    takes_lock = False

    @chapter.section("1.1", "Shelf")
    def fail(self):
        raise StepFailed("the shelf broke", "find the cause: runbook status SITE")

    @chapter.section("1.2", "Wait")
    def wait(self):
        print("waiting", flush=True)
        threading.Event().wait()
"""


def write(lab: JupyterLab, name: str, mode: str, call: str) -> None:
    (lab.directory / "site.yml").write_text(SITE)
    (lab.directory / "practice_fails.py").write_text(CHAPTER)
    (lab.directory / "operations").mkdir(exist_ok=True)
    (lab.directory / "operations/investigate.ipynb").write_bytes(
        (CHECKOUT / "notebooks/operations/investigate.ipynb").read_bytes()
    )
    opening = f'import practice_fails\n\nchapter = practice_fails.Practice.open("site.yml", "{mode}")'
    lab.write(name, [opening, call, *["# a later cell\n" * 12] * 8, "chapter.finish()"])


@pytest.mark.parametrize("mode", ["apply", pytest.param("plan", marks=pytest.mark.long(part="variants"))])
def test_run_all_leaves_the_view_at_the_failure(jupyterlab: JupyterLab, browser: Browser, mode: str) -> None:
    write(jupyterlab, f"{mode}.ipynb", mode, "chapter.fail()")
    page = jupyterlab.open(browser, f"{mode}.ipynb")
    run_all(page)
    cell = page.locator(".jp-Notebook .jp-Cell").nth(1)
    failure = cell.locator(".runbook-failure")
    expect(failure).to_contain_text("the shelf broke")
    expect(page.locator('[data-status="idle"]').first).to_be_attached()
    expect(failure).to_be_in_viewport()
    assert cell.inner_text().count("the shelf broke") == 1
    if directory := os.environ.get("RUNBOOK_PICTURES"):
        page.screenshot(path=Path(directory) / f"failure-{mode}.png")
    failure.get_by_role("link", name="investigate").click()
    expect(page.get_by_role("tab", name="investigate.ipynb")).to_be_visible()


def test_the_stop_button_shows_the_state_and_no_traceback(jupyterlab: JupyterLab, browser: Browser) -> None:
    write(jupyterlab, "stopped.ipynb", "apply", "chapter.wait()")
    page = jupyterlab.open(browser, "stopped.ipynb")
    run_all(page)
    cell = page.locator(".jp-Notebook .jp-Cell").nth(1)
    expect(cell.locator(".jp-OutputArea")).to_contain_text("waiting")
    choose(page, "Kernel", "Interrupt Kernel")
    expect(cell.locator(".runbook-failure")).to_contain_text("This run has changed nothing.")
    expect(cell).to_contain_text("The cell has stopped here.")
    assert "Traceback" not in cell.inner_text()
