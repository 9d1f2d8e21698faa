"""A daemon with real files and a real process on each host of the loopback, and a run that is killed."""

import os
import signal
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from runbook import events
from runbook.engine.checks import CheckOutcome
from runbook.engine.hosts import Hosts
from runbook.engine.undo.undo_log import UndoLog
from runbook.steps import CommandService, File, services
from tests.support.hosts.loopback import Fleet

OWNER = {"owner": str(os.getuid()), "group": str(os.getgid())}
PROGRAM = """#!/bin/sh
cd "${0%/*}"
case $1 in
start)
  cat etc/* > loaded
  # It reports its pid after its last exec, during which its command line is empty.
  body='echo $$; exec >/dev/null; grep -q exits loaded && sleep 0.1 && exit; while :; do sleep 1; done'
  echo "$(nohup sh -c "$body" shopd 2>/dev/null </dev/null &)" > pid;;
stop) kill "$(cat pid)";;
esac
"""


class Killed(BaseException):
    """The process of the run ends here."""


@dataclass
class Shop:
    """A daemon on each host. It exits if one of its files has `exits`, and does not work if one has `hangs`."""

    fleet: Fleet
    hosts: Hosts
    journal: list[events.Event]

    def path(self, host, name="etc/shop.conf") -> Path:
        return self.fleet[getattr(host, "name", host)].home / name

    def file(self, host, content, name="etc/shop.conf", **options):
        return File(str(self.path(host, name)), content, **{"mode": "0644", **OWNER, **options})

    def service(self, host, **options):
        program, watched = str(self.path(host, "shop.sh")), (str(self.path(host, "etc")), str(self.path(host)))
        commands = [program, "start"], [program, "stop"]
        return CommandService("shop", *commands, str(self.path(host, "pid")), "shopd", watched, timeout=1, **options)

    def steps(self, content, **options):
        return lambda host: [self.file(host, content), self.service(host, **options)]

    def roll(self, content, **options):
        return self.hosts.rolling(self.steps(content, **options), until=self.works, patience=0.0)

    def works(self, host) -> CheckOutcome:
        return CheckOutcome(self.running(host) not in (None, "hangs"), f"it runs with {self.running(host)}")

    def pid(self, host) -> int:
        return int(self.path(host, "pid").read_text())

    def running(self, host) -> str | None:
        """Return the settings that the process has loaded; None if there is none."""
        with suppress(FileNotFoundError, ProcessLookupError):
            if b"shopd" in Path(f"/proc/{self.pid(host)}/cmdline").read_bytes():
                return self.path(host, "loaded").read_text()
        return None

    def files(self):
        paths = [path for host in self.hosts for path in self.path(host, "etc").iterdir()]
        return {path: (path.read_text(), path.stat().st_mode, path.stat().st_mtime_ns) for path in paths}

    def resume(self) -> None:
        """Forget all but the journal."""
        entries = {event["host"]: event for event in self.journal if event["event"] == "undo_log"}
        self.hosts = replace(self.hosts, undo=UndoLog(lambda: entries), rolls_back=True)

    def begin_anew(self) -> None:
        """Forget the journal too, as a run on another workstation does."""
        self.hosts = replace(self.hosts, undo=UndoLog(announces=True), record=f"{self.hosts.record}-next")
        self.journal.clear()

    def notes(self) -> list[str]:
        return [event["text"] for event in self.journal if event["event"] == "note"]


@pytest.fixture
def shop(fleet: Fleet, monkeypatch: pytest.MonkeyPatch) -> Iterator[Shop]:
    monkeypatch.setattr(services, "STEADY", 0.4)
    with fleet.hosts() as hosts:
        shop = Shop(fleet, hosts, [])
        for host in hosts:
            shop.path(host, "etc").mkdir()
            shop.path(host, "shop.sh").write_text(PROGRAM)
            shop.path(host, "shop.sh").chmod(0o755)
        unsubscribe = events.subscribe(shop.journal.append)
        hosts.apply(shop.steps("good"))
        yield shop
        unsubscribe()
        for host in filter(shop.running, hosts):
            os.kill(shop.pid(host), signal.SIGKILL)


@contextmanager
def at(action, **fields) -> Iterator[None]:
    """Call `action` at each event that has these fields."""
    unsubscribe = events.subscribe(
        lambda event: action() if all(event.get(k) == v for k, v in fields.items()) else None
    )
    try:
        yield
    finally:
        unsubscribe()


def kill() -> None:
    raise Killed
