"""Play moves in a real `runbook open` on a loopback host, and note what the person and the host have seen."""

import json
import os
import signal
from dataclasses import dataclass, replace

import nbformat
from nbformat.v4 import new_code_cell, new_markdown_cell, new_notebook

from tests.support.running.entries import COMMANDS, NOTEBOOK, SITE, Browser, Shop
from tests.support.running.sessions.moves import WORK

MODULE = '''
import os
from dataclasses import replace
from runbook import Chapter, Command, File, section
from runbook.hosts.ssh import state_directory
from runbook.steps import CommandService

state_directory.STATE_DIR = "state"
HOME = {home!r}


class LoggedFile(File):
    """The host itself appends `NAME FORMER NEW` to the file `changes` whenever it writes this file."""

    def plan_on(self, host, pending):
        change = super().plan_on(host, pending)
        if change and self.path.endswith("size"):
            return replace(change, gate="change-setting", consequence="the shop gets another size")
        return change

    def script(self, change):
        log = f'echo "{{os.path.basename(self.path)}} $former $(cat {{self.path}})" >> {{HOME}}/changes'
        return f"set -e\\nformer=$(cat {{self.path}})\\n(\\n{{super().script(change)}}\\n)\\n{{log}}"


class Shop(Chapter):
    number, title = "20", "Shop"

    def write(self, name, value):
        file = LoggedFile(f"{{HOME}}/{{name}}", f"{{value}}\\n", owner=str(os.getuid()), group=str(os.getgid()))
        return self.hosts().apply([file])

    @section("20.1", "Colour")
    def colour(self):
        return self.write("colour", self.site.apps["paint"]["cmd"])

    @section("20.2", "Size")
    def size(self):
        return self.write("size", self.site.apps["measure"]["cmd"])

    @section("20.3", "Supplier")
    def supplier(self):
        return self.hosts().apply([Command("supplier", f"test ! -e {{HOME}}/down", "exit 1")])

    @section("20.4", "Settings")
    def settings(self):
        colour, owner, group = self.site.apps["paint"]["cmd"], str(os.getuid()), str(os.getgid())
        settings = File(f"{{HOME}}/shop.conf", colour, owner=owner, group=group)
        return self.hosts().apply([settings], read_by=lambda host: [self.daemon()])

    @section("20.5", "Restart")
    def restart(self):
        return self.hosts().apply([self.daemon()])

    def daemon(self):
        start, stop = ([f"{{HOME}}/shop.sh", word] for word in ("start", "stop"))
        return CommandService("shop", start, stop, f"{{HOME}}/pid", "shopd", (f"{{HOME}}/shop.conf",), timeout=10)
'''
INCLUDED = "parameters/measure.json"
TEXT = "# 20 · Shop\n\nThe shop gets its colour and its size."
CELLS = {
    "opening": "from runbook.own.shop import Shop\n\n"
    "chapter = Shop.open(site_file, mode=mode, approve_all=approve_all, reason=reason)",
    "colour": "chapter.colour()",
    "size": "chapter.size()",
    "supplier": "chapter.supplier()",
    "own": "chapter.write('sign', chapter.site.apps['paint']['cmd'])",
    "settings": "chapter.settings()",
    "restart": "chapter.restart()",
    "typo": "chapter.colur()",
    "finish": "chapter.finish()",
}


@dataclass(frozen=True)
class Inputs:
    """What the person has asked for. `colour` is in the parameter file, `size` in a file that it includes."""

    mode: str = "plan"
    reason: str = ""
    colour: str = "colour-1"
    size: str = "size-1"


@dataclass(frozen=True)
class Daemon:
    """The content of shop.conf, and of the pid file. Both are empty in a shop without the daemon."""

    settings: str = ""
    pid: str = ""


@dataclass(frozen=True)
class Played:
    """A move, and what followed. `status` is the kernel's `ok` or `error`; empty if no cell ran.

    `changes` are the new lines in the host's log: the name of a file, its former and its new content.
    `shown` is the text of the cell's outputs in the browser. `daemon` has its settings and its pid, before and after.
    """

    move: str
    inputs: Inputs
    is_supplier_down: bool
    source: str
    status: str
    changes: list[tuple[str, ...]]
    shown: str
    daemon: tuple[Daemon, Daemon]

    def __str__(self) -> str:
        return "  ".join([self.move, self.status, *(" ".join(change) for change in self.changes)]).strip()


class Person:
    """Works in the JupyterLab of a shop."""

    browser: Browser  # set by `play`

    def __init__(self, shop: Shop) -> None:
        self.shop = shop
        self.inputs = Inputs()
        self.played: list[Played] = []
        self._daemon = Daemon()

    def play(self, moves: list[str]) -> list[Played]:
        """Start `runbook open`, make the moves, and end it with Ctrl-C."""
        self._furnish_shop(has_daemon="run settings" in moves)
        self._daemon = self._read_daemon()
        self.shop.start(COMMANDS["open"](self.inputs.mode))
        self.browser = self.shop.connect_browser()
        for move in moves:
            self._note_move(move, *self._make(move))
        self.shop.family()
        os.killpg(self.shop.process.pid, signal.SIGINT)
        self.shop.wait_for_end()
        self._note_move("ctrl-c", "", "", "")
        return self.played

    def _note_move(self, move: str, source: str, status: str, shown: str) -> None:
        is_down = (self.shop.home / "down").exists()
        before, self._daemon = self._daemon, self._read_daemon()
        changes = self._take_changes()
        self.played.append(Played(move, self.inputs, is_down, source, status, changes, shown, (before, self._daemon)))

    def _read_daemon(self) -> Daemon:
        paths = (self.shop.home / name for name in ("shop.conf", "pid"))
        return Daemon(*(path.read_text() for path in paths if path.exists()))

    def _make(self, move: str) -> tuple[str, str, str]:
        """Make a move. Return the source, the status and the outputs of its cell, if it runs one."""
        match move.split():
            case ["run", cell]:
                return CELLS[cell], *self.browser.run_and_read(CELLS[cell], cell)
            case ["mode" | "reason" as name, value]:
                self.inputs = replace(self.inputs, **{name: value})
                source = self._build_parameters_cell()
                return source, *self.browser.run_and_read(source, "parameters")
            case ["edit", "site"]:
                self.inputs = replace(self.inputs, colour=f"colour-{len(self.played) + 2}")
                self._save_files()
            case ["edit", "included"]:
                self.inputs = replace(self.inputs, size=f"size-{len(self.played) + 2}")
                self._save_files()
            case ["save", "same"]:
                self._save_files()
            case ["toggle", "supplier"] if (self.shop.home / "down").exists():
                (self.shop.home / "down").unlink()
            case ["toggle", "supplier"]:
                (self.shop.home / "down").touch()
            case ["restart", "kernel"]:
                self.browser.restart_kernel()
            case _:
                raise ValueError(f"unknown move: {move}")
        return "", "", ""

    def _furnish_shop(self, *, has_daemon: bool) -> None:
        """Write the chapter, its notebook, the parameter files, and the former values on the host."""
        shop = self.shop
        left_out = ("typo", "settings", "restart")
        if has_daemon:
            shop.start_daemon()
            left_out = ("typo", *WORK)
        (shop.directory / "own/shop.py").write_text(MODULE.format(home=str(shop.home)))
        cells = [
            new_markdown_cell(TEXT, id="text"),
            new_code_cell(self._build_parameters_cell(), id="parameters", metadata={"tags": ["parameters"]}),
            *(new_code_cell(source, id=name) for name, source in CELLS.items() if name not in left_out),
        ]
        kernel = {"name": "python3", "display_name": "Python 3", "language": "python"}
        nbformat.write(new_notebook(cells=cells, metadata={"kernelspec": kernel}), shop.directory / NOTEBOOK)
        self._save_files()
        (shop.home / "changes").touch()
        for name in ("colour", "size", "sign"):
            (shop.home / name).write_text(f"{name}-0\n")
            (shop.home / name).chmod(0o644)

    def _build_parameters_cell(self) -> str:
        values = {"site_file": str(self.shop.directory / SITE), "mode": self.inputs.mode, "reason": self.inputs.reason}
        return "\n".join([*(f"{name} = {value!r}" for name, value in values.items()), "approve_all = True"])

    def _save_files(self) -> None:
        """Write both files. The values are the commands of apps, because only apps can be in an included file."""
        site = self.shop.directory / SITE
        apps = {"apps": {"paint": {"cmd": self.inputs.colour}}, "app_files": ["measure.json"]}
        site.write_text(json.dumps(json.loads(site.read_text()) | apps, indent=1))
        (self.shop.directory / INCLUDED).write_text(json.dumps({"id": "measure", "cmd": self.inputs.size}))

    def _take_changes(self) -> list[tuple[str, ...]]:
        """Return the lines of the host's log that no earlier move has caused."""
        lines = (self.shop.home / "changes").read_text().splitlines()
        known = sum(len(played.changes) for played in self.played)
        return [tuple(line.split()) for line in lines[known:]]
