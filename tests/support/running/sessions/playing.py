"""Play runs in a real `runbook open`, with a host and a Marathon on the loopback, and note what was seen."""

import json
import os
import re
import shutil
import signal
import socket
from collections.abc import Iterator
from contextlib import ExitStack
from itertools import count
from pathlib import Path

from tests.support.doubles.http_server import Loopback, Piece, Request
from tests.support.doubles.marathon import FakeMarathon, Json
from tests.support.paths import CHECKOUT
from tests.support.running.entries import COMMANDS, SITE, Browser, Shop
from tests.support.running.sessions.judge import Run, State, hash_closed, observe
from tests.support.running.sessions.moves import Errand
from tests.support.samples.marathon_answers import fail_task

MODULE = '''
import os
from dataclasses import replace
from runbook import Chapter, Command, File, section
from runbook.hosts.ssh import state_directory
from runbook.steps import CommandService

state_directory.STATE_DIR = "state"
HOME = {home!r}
OWNER = dict(owner=str(os.getuid()), group=str(os.getgid()))


class HeldFile(File):
    """After the write, its script creates `held`, and waits as long as `hold` exists."""

    def plan_on(self, host, pending):
        change = super().plan_on(host, pending)
        if change and self.path.endswith("size"):
            return replace(change, gate="change-setting", consequence="the shop gets another size")
        return change

    def script(self, change):
        wait = f"touch {{HOME}}/held; while [ -e {{HOME}}/hold ]; do sleep 0.05; done"
        return f"set -e\\n(\\n{{super().script(change)}}\\n)\\n{{wait}}"


class Shop(Chapter):
    number, title = "20", "Shop"

    def write(self, name):
        return self.hosts().apply([HeldFile(f"{{HOME}}/{{name}}", self.site.apps[name]["cmd"] + "\\n", **OWNER)])

    @section("20.1", "Colour")
    def colour(self):
        return self.write("colour")

    @section("20.2", "Size")
    def size(self):
        return self.write("size")

    @section("20.3", "Supplier")
    def supplier(self):
        return self.hosts().apply([Command("supplier", "false", "exit 1")])

    @section("20.4", "Settings")
    def settings(self):
        settings = File(f"{{HOME}}/shop.conf", self.site.apps["settings"]["cmd"], **OWNER)
        return self.hosts().apply([settings], read_by=lambda host: [self.daemon()])

    @section("20.5", "Restart")
    def restart(self):
        return self.hosts().apply([self.daemon()])

    def daemon(self):
        start, stop = ([f"{{HOME}}/shop.sh", word] for word in ("start", "stop"))
        return CommandService("shop", start, stop, f"{{HOME}}/pid", "shopd", (f"{{HOME}}/shop.conf",), timeout=3)
'''
APP_NOTEBOOK = "operations/app.ipynb"
SETUP = """\
import os
from runbook.chapters import AppOperation
from runbook.engine.gates import dialog
from runbook.own.shop import Shop
from runbook.services.marathon.apps import staying_up
from runbook.services.mesos.model import ClusterState

staying_up.leader_state = lambda cluster: ClusterState.of({})  # no master runs
dialog.SUBSHELL_DEADLINE, dialog._has_subshell = 0.1, lambda: False  # no page shows the buttons, so the answer is typed
print(os.getpid())"""
CELLS = {"sign": "chapter.write('sign')", "deploy": "chapter.change()"}
"""The cells that are not named after their section."""


class MoodyMarathon(FakeMarathon):
    """The tasks of a command with `crashing` keep failing. With `stop` or `kill`, none starts."""

    def put(self, app: Json) -> None:
        self.runs = not app["cmd"].startswith(("stop", "kill"))
        super().put({name: value for name, value in app.items() if name != "lastTaskFailure"})

    def reply(self, request: Request) -> Iterator[Piece]:
        for app in self.apps.values():
            if app["cmd"].startswith("crashing"):
                fail_task(app, replaced=True)
        return super().reply(request)


class Person:
    """Works in the JupyterLab of a shop. `runs` are those that were begun."""

    def __init__(self, shop: Shop) -> None:
        self.shop = shop
        self.runs: list[Run] = []
        self._marathon = MoodyMarathon()
        self._browsers: dict[bool, Browser] = {}
        self._numbers = count(1)
        self._site = json.loads((shop.directory / SITE).read_text())

    def play(self, errands: list[Errand]) -> None:
        """Start `runbook open`, do the errands, and end it with Ctrl-C."""
        with ExitStack() as stack:
            self._furnish_shop(stack)
            self.shop.start(COMMANDS["open"]("plan"))
            for errand in errands:
                self._do(errand)
            self.shop.family()
            os.killpg(self.shop.process.pid, signal.SIGINT)
            assert self.shop.wait_for_end() == 0, self.shop.log.read_text()
            self.runs[-1].after = self._observe()

    def _observe(self) -> State:
        return observe(self.shop.home, self._marathon.apps)

    def _do(self, errand: Errand) -> None:
        is_app = bool(errand.app)
        if is_app not in self._browsers:
            self._browsers[is_app] = self.shop.connect_browser(APP_NOTEBOOK if is_app else "20_shop.ipynb")
        browser = self._browsers[is_app]
        kernel = int(browser.run_and_read(SETUP, "setup")[1])
        self._edit_values(errand)
        run = self._open(browser, errand)
        for move in errand.moves:
            run.statuses[move] = self._make(browser, kernel, errand, move)
        if errand.ending == "finish":
            run.statuses["finish"] = browser.run("chapter.finish()", "finish")
        elif errand.ending == "restart kernel":
            browser.restart_kernel()

    def _edit_values(self, errand: Errand) -> None:
        """Give each cell a value that it never had. The values are the commands of apps, of which two are deployed."""
        for move in errand.moves:
            name = errand.app or move.split()[-1]
            self._site["apps"][name] = {"cmd": f"{move.split()[0]}-{next(self._numbers)}", "cpus": 0.1, "mem": 16}
        (self.shop.directory / SITE).write_text(json.dumps(self._site, indent=1))

    def _open(self, browser: Browser, errand: Errand) -> Run:
        options = f"{str(self.shop.directory / SITE)!r}, mode={errand.mode!r}, reason={errand.reason!r}"
        call = f"AppOperation.open({options}, app={errand.app!r})" if errand.app else f"Shop.open({options})"
        status, shown = browser.run_and_read(f"chapter = {call}", "opening")
        assert status == "ok", shown
        (record,) = map(Path, re.findall(r"^record: (\S+)", shown, re.MULTILINE)[-1:])
        state = self._observe()
        if self.runs:
            self.runs[-1].after = state
        self.runs.append(Run(errand, record, state, hash_closed(record.parent)))
        return self.runs[-1]

    def _make(self, browser: Browser, kernel: int, errand: Errand, move: str) -> str:
        """Run the cell of a move, and return its status."""
        how, _, cell = move.rpartition(" ")
        source = CELLS.get(cell, f"chapter.{cell}()")
        browser.approves = how != "refuse"
        if how not in ("stop", "kill"):
            status, shown = browser.run_and_read(source, cell)
            print(f"--- {move}: {status}\n{shown}")
            assert how != "crashing" or "does not stay up" in shown
            return status
        hold, held = self.shop.home / "hold", self.shop.home / "held"
        held.unlink(missing_ok=True)
        hold.touch()
        browser.send(source, cell)
        if errand.app:
            browser.answer_gate()
            desired = self._site["apps"][errand.app]["cmd"]
            self.shop.wait_for(lambda: self._marathon.apps[f"/{errand.app}"]["cmd"] == desired)
        else:
            self.shop.wait_for(held.exists)
        if how == "kill":
            os.kill(kernel, signal.SIGKILL)
        else:
            browser.press_stop()
        hold.unlink()
        return "killed" if how == "kill" else browser.read_reply()

    def _furnish_shop(self, stack: ExitStack) -> None:
        """Write the chapter, the notebooks and the parameters, and give the host and Marathon their former values."""
        shop = self.shop
        shop.start_daemon(waits=False)
        shop.write_notebook("plan")
        (shop.directory / "own/shop.py").write_text(MODULE.format(home=str(shop.home)))
        (shop.directory / "notebooks/operations").mkdir()
        shutil.copy(CHECKOUT / "notebooks" / APP_NOTEBOOK, shop.directory / "notebooks" / APP_NOTEBOOK)
        for name in ("colour", "size", "sign"):
            (shop.home / name).write_text(f"{name}-0\n")
            (shop.home / name).chmod(0o644)
        for name in ("web", "api"):
            self._marathon.put({"id": name, "cmd": f"{name}-0", "cpus": 0.1, "mem": 16})
            self._marathon.versions[f"/{name}"] = {}
        zookeeper, master = (stack.enter_context(socket.socket()) for _ in range(2))
        for refusing in (zookeeper, master):
            refusing.bind(("127.0.0.1", 0))
        self._site["hosts"][0]["roles"] += ["zookeeper", "mesos_master", "marathon"]
        self._site |= {
            "zookeeper": {"allow_even": True, "client_port": zookeeper.getsockname()[1], "lock_path": None},
            "mesos": {"master": {"allow_even": True, "port": master.getsockname()[1]}},
            "marathon": {"http_port": stack.enter_context(Loopback(self._marathon.reply)).port, "watch_seconds": 1},
            "open_ports": "1-65535",
            "apps": {},
        }
        (shop.directory / SITE).write_text(json.dumps(self._site, indent=1))
