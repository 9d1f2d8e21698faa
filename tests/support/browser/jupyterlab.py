"""A JupyterLab with temporary directories, which listens on the loopback and connects to no other server."""

import json
import os
import re
import secrets
import shutil
import subprocess
import sys
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import nbformat
import requests
from nbformat.v4 import new_code_cell, new_notebook
from playwright.sync_api import Browser, Page, expect, sync_playwright

from rehearsal.waiting import until
from runbook.run.workspace.settings import DEFAULTS
from tests.support.running.console_server import free_port

PATIENCE = 300_000
"""Milliseconds. Waits end as soon as their condition holds, so that only a fault takes as long."""
expect.set_options(timeout=PATIENCE)

KERNELS = "@jupyterlab/apputils-extension:kernels-settings"
"""The plugin that decides whether widgets work while a cell runs. The tests set it as `runbook open` does."""

CHROMIUM = (
    "--headless",
    "--no-sandbox",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
)


@contextmanager
def chromium() -> Iterator[Browser]:
    """Debian's Chromium, without anything that it does by itself."""
    program = shutil.which("chromium-headless-shell") or shutil.which("chromium")
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=program, args=list(CHROMIUM))
        yield browser
        browser.close()


@dataclass(frozen=True)
class JupyterLab:
    """A server that runs; notebooks are below `directory`."""

    url: str
    token: str
    directory: Path
    settings: Path

    def configure(self, plugin: str, **settings: object) -> None:
        """Settings of a plugin (as `@jupyterlab/apputils-extension:notification`), for pages opened from now on."""
        extension, _, name = plugin.partition(":")
        path = self.settings / extension / f"{name}.jupyterlab-settings"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(json.dumps(settings))

    def write(self, name: str, cells: Sequence[str]) -> None:
        """A notebook of code cells."""
        notebook = new_notebook(
            cells=[new_code_cell(cell) for cell in cells],
            metadata={"kernelspec": {"name": "python3", "display_name": "Python 3", "language": "python"}},
        )
        nbformat.write(notebook, self.directory / name)

    def end_kernels(self) -> None:
        with requests.Session() as client:
            client.trust_env = False
            client.headers["Authorization"] = f"token {self.token}"
            for session in client.get(f"{self.url}api/sessions", timeout=60).json():
                client.delete(f"{self.url}api/sessions/{session['id']}", timeout=60).raise_for_status()

    def open(self, browser: Browser, name: str) -> Page:
        """The notebook in a workspace of its own, once its kernel is there."""
        page = browser.new_page(viewport={"width": 1300, "height": 1000})
        page.set_default_timeout(PATIENCE)
        page.goto(f"{self.url}lab/workspaces/{secrets.token_hex(4)}/tree/{name}?token={self.token}")
        page.locator(".jp-Notebook .jp-Cell").first.wait_for()
        page.get_by_text("Python 3 (ipykernel) | Idle").wait_for()  # in the status bar
        return page


def choose(page: Page, menu: str, entry: str) -> None:
    """Click an entry of a menu, by its label: its role varies."""
    page.get_by_role("menuitem", name=menu, exact=True).click()
    page.locator(".lm-Menu-itemLabel").get_by_text(entry, exact=True).click()


def run_all(page: Page) -> None:
    """Run the cells of the visible notebook, one after the other.

    JupyterLab drops the request if the notebook was opened just before and is still connecting to its kernel.
    """

    def is_started() -> bool:
        choose(page, "Run", "Run All Cells")
        # A notebook in another tab keeps its size, so Playwright counts it as visible.
        tab = page.locator("#jp-main-dock-panel .lm-TabBar-tab.lm-mod-current").get_attribute("id")
        prompt = page.locator(f'.jp-NotebookPanel[aria-labelledby="{tab}"] .jp-CodeCell .jp-InputPrompt').first
        try:
            expect(prompt).not_to_have_text("[ ]:", timeout=10_000)
        except AssertionError:
            return False
        return True

    until(is_started, seconds=PATIENCE / 1000)


@contextmanager
def running(directory: Path, **environment: str) -> Iterator[JupyterLab]:
    """A JupyterLab whose notebooks, settings, data and home are below `directory`."""
    token = secrets.token_hex(16)
    (directory / "notebooks").mkdir()
    (directory / "home").mkdir()
    command = [
        sys.executable,
        *("-c", "import runbook, jupyterlab.labapp; jupyterlab.labapp.main()"),  # runbook speeds up the imports
        # With --port=0, jupyter-server 2.14 reports the port 0, and a client then connects to port 80.
        *("--no-browser", "--allow-root", "--ip=127.0.0.1", f"--port={free_port()}", "--ServerApp.port_retries=0"),
        *(f"--ServerApp.root_dir={directory}/notebooks", f"--IdentityProvider.token={token}"),
        *("--LabApp.check_for_updates_class=jupyterlab.NeverCheckForUpdate", "--LabApp.extension_manager=readonly"),
        "--ServerApp.terminals_enabled=False",
    ]
    own = {
        "HOME": f"{directory}/home",
        "JUPYTER_CONFIG_DIR": f"{directory}/config",
        "JUPYTER_DATA_DIR": f"{directory}/data",
        "JUPYTER_RUNTIME_DIR": f"{directory}/runtime",
        "JUPYTERLAB_SETTINGS_DIR": f"{directory}/settings",
        "JUPYTERLAB_WORKSPACES_DIR": f"{directory}/workspaces",
        "IPYTHONDIR": f"{directory}/ipython",
    }
    server = subprocess.Popen(
        command, env={**os.environ, **own, **environment}, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True
    )
    log: list[str] = []
    assert server.stderr is not None
    reading = threading.Thread(target=log.extend, args=(server.stderr,), daemon=True)
    reading.start()
    try:
        lab = JupyterLab(_address(server, log), token, directory / "notebooks", directory / "settings")
        lab.configure("@jupyterlab/apputils-extension:notification", fetchNews="false", checkForUpdates=False)
        lab.configure(KERNELS, **DEFAULTS[KERNELS])
        yield lab
    finally:
        server.terminate()
        try:
            server.wait(10)
        except subprocess.TimeoutExpired:  # JupyterLab can hang in its own shutdown; its kernels end with it
            server.kill()
            server.wait()
        reading.join()
        server.stderr.close()


def _address(server: subprocess.Popen[str], log: list[str]) -> str:
    """Return the address of the server, which it prints before it answers."""

    def address() -> str | None:
        assert server.poll() is None, "".join(log)
        match = re.search(r"http://127\.0\.0\.1:\d+/", "".join(log))
        return match[0] if match else None

    return until(address, seconds=PATIENCE / 1000)
