"""A chapter at work in a real JupyterLab: the matrix moves, a difference opens, and a gate is approved by keyboard."""

import os
from collections.abc import Iterator
from pathlib import Path

import nbformat
import pytest
import yaml
from playwright.sync_api import Browser, Page, expect

from rehearsal.waiting import until
from tests.support.browser.jupyterlab import PATIENCE, JupyterLab, run_all
from tests.support.hosts.loopback import Fleet
from tests.support.hosts.loopback import running as hosts_running

pytestmark = [
    pytest.mark.browser,
    pytest.mark.skipif(os.getuid() != 0, reason="the hosts are this machine, and only root gives files away"),
]

CHAPTER = '''
"""A chapter whose steps wait until the test lets them go on."""

from runbook.run import chapter
from runbook.run.chapter import section
from runbook.engine.checks import CheckOutcome
from runbook.hosts.ssh import state_directory
from runbook.steps import Command, File

state_directory.STATE_DIR = "state"


class Practice(chapter.Chapter):
    number, title = "1", "Practice"
    takes_lock = False

    @section("1.1", "Settings")
    def settings(self, directory):
        def steps(host):
            wait = f"until [ -e {directory}/go-{host.name} ]; do sleep 0.1; done; touch done"
            return [File(f"{directory}/{host.name}/conf", "a=$1\\nb=$2\\n"), Command("restart", "test -e done", wait)]

        return self.hosts().rolling(
            steps,
            before=lambda host: CheckOutcome(True, "3 of 3 members serve, quorum 2"),
            until=lambda host: CheckOutcome(True, "it serves"),
            name="settings",
        )

    @section("1.2", "Restart")
    def restart(self):
        command = Command(
            "docker", "test -e restarted", "touch restarted", gate="restart-docker", consequence="costs $3 and $4"
        )
        return self.hosts().apply([command], name="restart")
'''
CELLS = [
    'import practice_at_work\n\nchapter = practice_at_work.Practice.open("site.yml", "apply")',
    "chapter.settings({directory!r})",
    "chapter.restart()",
    "chapter.finish()",
]


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    directory = tmp_path_factory.mktemp("hosts")
    with hosts_running(directory, 2) as fleet:
        yield fleet


def write_chapter(lab: JupyterLab, fleet: Fleet) -> None:
    hosts = [
        {"name": name, "address": server.address, "roles": ["docker"], "ssh": {"port": server.port}}
        for name, server in fleet.servers.items()
    ]
    ssh = {"user": "root", "key": str(fleet.directory / "id"), "known_hosts": str(fleet.known_hosts)}
    site = {"name": "practice", "ssh": ssh, "hosts": hosts, "require_reason": True}
    (lab.directory / "site.yml").write_text(yaml.safe_dump(site))
    (lab.directory / "practice_at_work.py").write_text(CHAPTER)
    lab.write("work.ipynb", [cell.replace("{directory!r}", repr(str(fleet.directory))) for cell in CELLS])


def look(page: Page, name: str) -> None:
    """Save a picture of the page if RUNBOOK_PICTURES names a directory."""
    if directory := os.environ.get("RUNBOOK_PICTURES"):
        page.screenshot(path=Path(directory) / f"{name}.png")


def test_a_section_is_shown_while_it_runs(jupyterlab: JupyterLab, fleet: Fleet, browser: Browser) -> None:
    write_chapter(jupyterlab, fleet)
    page = jupyterlab.open(browser, "work.ipynb")
    errors: list[str] = []
    page.on("console", lambda message: errors.append(message.text) if message.type == "error" else None)
    page.on("pageerror", lambda error: errors.append(str(error)))
    run_all(page)
    cells = page.locator(".jp-Notebook .jp-Cell")

    # the status moves
    status, matrix = cells.nth(1).locator(".runbook-live"), cells.nth(1).locator(".runbook-result")
    expect(status).to_contain_text("◐ node1 → · node2")
    expect(status).to_contain_text("◐ restart: node1")
    look(page, "running")
    (fleet.directory / "go-node1").touch()
    expect(status).to_contain_text("✓ node1 → ◐ node2")
    expect(status).to_contain_text("the cluster can do without node2: 3 of 3 members serve, quorum 2")

    # a value is visible without a click, and is no formula
    expect(matrix.get_by_text("a: (none) → $1").first).to_be_visible()
    look(page, "difference")
    (fleet.directory / "go-node2").touch()

    # a gate is answered by keyboard, and not without a reason
    reason = cells.nth(2).get_by_label("Reason (required)")
    expect(reason).to_be_focused()
    expect(cells.nth(2)).to_contain_text("costs $3 and $4")  # no formula
    look(page, "gate")
    reason.press("Enter")
    expect(cells.nth(2).get_by_role("button", name="Approve")).to_be_focused()
    page.keyboard.press("Enter")
    expect(cells.nth(2).get_by_role("alert")).to_contain_text("Enter a reason")
    expect(reason).to_be_focused()
    reason.fill("window 4711")
    reason.press("Enter")
    page.keyboard.press("Enter")
    expect(cells.nth(2).locator(".runbook-gate summary")).to_contain_text("window 4711")
    expect(cells.nth(2).get_by_role("button", name="Approve")).to_have_count(0)

    # the end: each result once, and nothing that needs the kernel
    expect(cells.nth(3)).to_contain_text("1 Practice: changed (apply)")
    expect(matrix).to_have_count(1)
    expect(status).to_contain_text("finished in")
    look(page, "end")
    page.locator(".jp-Notebook").press("Control+s")
    notebook = jupyterlab.directory / "work.ipynb"
    until(lambda: "1 Practice: changed (apply)" in notebook.read_text(), seconds=PATIENCE / 1000)
    saved = nbformat.read(notebook, as_version=4)
    data = [output.data for cell in saved.cells for output in cell.outputs if "data" in output]
    assert not any("application/vnd.jupyter.widget-view+json" in content for content in data)
    pages = "".join(str(content.get("text/html", "")) for content in data)
    assert pages.count("settings (apply): ") == 1
    assert "window 4711" in pages
    assert errors == []
    page.close()
