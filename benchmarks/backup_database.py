"""Time the backup of MySQL against plain mysqldump: `python -m benchmarks.backup_database`.

The lab's server gets a database with rows of about 1 kB, which is dropped at the end. The runbook saves it into an
empty store. Plain mysqldump runs in the same container with the same options, and OpenSSH's `ssh` writes its output to
a file. All dumps must have the same SHA-256.
"""

from __future__ import annotations

import base64
import os
import shlex
import shutil
import tempfile
from collections import defaultdict
from collections.abc import Sequence
from functools import partial
from pathlib import Path

import click

from benchmarks import backups, lab, report
from benchmarks.backups import Timing
from benchmarks.fleet import BenchmarkError
from benchmarks.report import Sheet
from runbook.hashing import file_sha256
from runbook.operations.backup.database import DUMP
from runbook.remote.hosts import Hosts
from runbook.services.mysql.checks import Placement
from runbook.services.mysql.client import Account, MySqlSession
from runbook.services.mysql.dumps import ContainedServer
from runbook.services.mysql.steps import data_host
from runbook.site import Site

USUAL = 100
DATABASE = "runbook_benchmark"
PLAIN = "ssh mysqldump"


def fill(session: MySqlSession, megabytes: int) -> None:
    """Create a table with a thousand rows for each MB."""
    session.rows(f"CREATE TABLE {DATABASE}.t (id INT PRIMARY KEY AUTO_INCREMENT, text TEXT) ENGINE = InnoDB")
    for _ in range(megabytes):
        texts = [base64.b64encode(os.urandom(744)).decode() for _ in range(1000)]
        session.rows(f"INSERT INTO {DATABASE}.t (text) VALUES {', '.join(['(%s)'] * len(texts))}", *texts)


def dump(tool: str, site: Site, directory: Path) -> tuple[Timing, str]:
    """Dump the server, and return the SHA-256 of the dump too. `directory` has the script for plain mysqldump."""
    if tool == PLAIN:
        host, file = data_host(site), directory / "dump.sql"
        login = ("-F", "none", "-o", f"UserKnownHostsFile={host.ssh.known_hosts}", "-i", str(host.ssh.key))
        ssh = shlex.join(["ssh", *login, "-p", str(host.ssh.port), f"{host.ssh.user}@{host.address}", "sh"])
        return Timing.of(tool, ["sh", "-c", f"exec {ssh} < {directory}/dump.sh > {file}"]), file_sha256(file)
    store = directory / "store"
    shutil.rmtree(store, ignore_errors=True)
    timing = Timing.of_part(tool, site.file, "database", store)
    return timing, backups.saved(store).entry(DUMP).sha256


def measured(site: Site, megabytes: int, tools: Sequence[str]) -> tuple[Sheet, str]:
    """Return the table of the runs, and the version of the server. Raises BenchmarkError."""
    runs: dict[str, list[Timing]] = defaultdict(list)
    digests = set()
    with tempfile.TemporaryDirectory() as temporary, Hosts.of(site) as hosts:
        root = partial(Placement.find(site).server(site).session, Account.root(site))
        with root() as session:
            version = session.catalog().version
            session.rows(f"CREATE DATABASE {DATABASE}")
        try:
            with root() as session:
                fill(session, megabytes)
            server = ContainedServer.of(hosts)
            Path(temporary, "dump.sh").write_text(server.dump_script(server.tables(), lock=False))
            dump(PLAIN, site, Path(temporary))  # not counted: the server still writes the new rows to its disk
            for tool in tools:
                timing, digest = dump(tool, site, Path(temporary))
                runs[tool].append(timing)
                digests.add(digest)
        finally:
            with root() as session:
                session.rows(f"DROP DATABASE {DATABASE}")
    if len(digests) != 1:
        raise BenchmarkError("the dumps differ")
    return backups.sheet(f"Database: {megabytes:,} MB", runs), version


@click.command()
@backups.sizes("--megabytes", USUAL, "The size of the dump")
@backups.ROUNDS
@report.SAVE
def main(sizes: Sequence[int], rounds: int | None, save: bool) -> None:
    """Measure the backup of the lab's database."""
    for megabytes in sizes:
        tools = backups.turns((*backups.ROWS, PLAIN), rounds, megabytes > USUAL)
        sheet, version = measured(lab.site(), megabytes, tools)
        backups.publish({"server": version}, [sheet], save=save)


if __name__ == "__main__":
    main()
