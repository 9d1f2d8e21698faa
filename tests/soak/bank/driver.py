"""Play rounds: run the commands of the product as an operator would, among clients, and collect what they left."""

import os
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path

import psutil

from rehearsal.waiting import until

from .. import journal
from . import books
from .clients import Clients
from .host import PASSWORD, Host
from .observations import Played, Run, Saved
from .schedule import TABLES, Restore, Round, Visit

LIMIT = 600.0
"""Seconds after which a command counts as hanging, and is killed."""
_LOOK = 0.01
"""Seconds between two looks at the stage of a command."""


class Driver:
    """Plays one round with the `runbook` of a checkout. Backups, records and output stay in `directory`."""

    def __init__(self, host: Host, checkout: Path, directory: Path, played: Played) -> None:
        self._host, self._checkout, self._directory, self._played = host, checkout, directory, played
        self._store = directory / "backups"
        self._clients = Clients(host)
        # Up to 0.8.0, which lacks this package, the options for the store had other names.
        self._to, self._from = ("--directory",) * 2 if (checkout / "runbook/run").is_dir() else ("--to", "--from")
        directory.mkdir(parents=True)
        (directory / "notebooks").symlink_to(checkout / "notebooks")

    def play(self, planned: Round) -> None:
        """Back up and restore. Without clients, repeat a partial backup, and finish a restore that left its mark."""
        with self._host.connect() as connection:
            books.open_bank(connection)
        self._clients.do_business()
        source = self._back_up(planned.backup) or self._back_up(())
        if source and self._restore(source, planned.restore).marked:
            self._back_up(())
            self._restore(source, Restore(planned.restore.tables))

    def _back_up(self, visits: tuple[Visit, ...]) -> Saved | None:
        """Return the new backup, if it is complete."""
        words = ["backup", "make", str(self._host.site), self._to, self._store.name, "--unencrypted"]
        run = self._run([*words, "--only", "database"], visits)
        return next((saved for saved in run.made if saved.complete), None)

    def _restore(self, source: Saved, restore: Restore) -> Run:
        words = ["restore", str(self._host.site), self._from, self._store.name, "--backup", source.name]
        if restore.tables:
            words += ["--tables", ",".join(f"bank.{table}" for table in restore.tables)]
        else:
            words += ["--databases", "bank"]
        # `--yes` would also approve that something is overwritten without a copy.
        words += ["--mode", "apply", "--approve", "restore-database", "--no-input"]
        run = self._run(words, restore.visits, restore)
        run.source, run.tables = source, restore.tables
        return run

    def _run(self, words: list[str], visits: tuple[Visit, ...], restore: Restore | None = None) -> Run:
        clients, outputs = self._clients, self._directory / "outputs"
        words = [*words, "--outputs", str(outputs)]
        log = self._directory / f"{len(self._played.runs) + 1}-{words[0]}.txt"
        log.write_text(f"runbook {' '.join(words)}\n" + "".join(f"{visit}\n" for visit in visits))
        manifests, records = books.manifests(self._store), set(outputs.glob("[!.]*/"))
        clients.commits, clients.errors = [], []
        with self._host.connect() as connection:
            run = Run(operation=words[0], before=books.of_server(connection), after={}, visited=bool(visits))
            run.begin = time.time()
            with clients.visiting(visits), self._start(words, log) as process:
                try:
                    run.killed = self._attend(process, manifests, restore or Restore())
                finally:
                    if process.poll() is None:
                        _kill(_family(process))
            run.end, run.status = time.time(), process.returncode
            until(self._host.is_idle, seconds=LIMIT)
            run.marked = books.MARK in books.databases(connection)
            run.errors, clients.errors = clients.errors, []
            if not run.marked:
                clients.do_business()
            run.after, run.commits, run.closed = books.of_server(connection), clients.commits, clients.errors
        run.made = [books.of_backup(path) for path in sorted(books.manifests(self._store) - manifests)]
        for record in set(outputs.glob("[!.]*/")) - records:
            events = journal.events(journal.lines(record))
            steps = [event for event in events if event["event"] == "step" and event["host"] != "backup"]
            run.changed |= any(step["status"] == "changed" for step in steps)
        run.crashed = "Traceback (most recent call last)" in log.read_text()
        run.log = f"{self._directory.name}/{log.name}"
        self._played.runs.append(run)
        return run

    def _start(self, words: list[str], log: Path) -> subprocess.Popen[bytes]:
        with log.open("a") as output:
            return subprocess.Popen(
                [str(Path(sys.executable).with_name("runbook")), *words],
                cwd=self._directory,
                env=os.environ | {"PYTHONPATH": str(self._checkout), PASSWORD: self._host.password},
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=subprocess.STDOUT,
                start_new_session=True,
            )

    def _attend(self, process: subprocess.Popen[bytes], manifests: set[Path], restore: Restore) -> bool:
        """Tell the clients each moment of a command, until it ends or hangs. Return whether it was killed."""
        deadline = time.monotonic() + LIMIT
        doomed: list[psutil.Process] = []
        with self._host.connect() as connection:
            while process.poll() is None and time.monotonic() < deadline:
                if books.manifests(self._store) != manifests:
                    self._clients.reach("saved")
                if staged := books.staged_tables(connection):
                    self._clients.reach("load")
                    if restore.kill is not None and not doomed:
                        doomed = _family(process)  # at the switch, the search would take too long
                if staged >= len(restore.tables or TABLES):
                    self._clients.reach("loaded")
                if books.MARK in books.databases(connection):
                    self._clients.reach("switch")
                    if restore.kill is not None:
                        time.sleep(restore.kill)
                        _kill(doomed or _family(process))
                        process.wait()
                        return True
                time.sleep(_LOOK)
        return False


def _family(process: subprocess.Popen[bytes]) -> list[psutil.Process]:
    """Return a command and its descendants. Its kernel would outlive it for a moment, and finish the switch."""
    command = psutil.Process(process.pid)
    return [*command.children(recursive=True), command]


def _kill(processes: list[psutil.Process]) -> None:
    for process in processes:
        with suppress(psutil.NoSuchProcess):
            process.kill()
