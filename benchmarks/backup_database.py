"""Time the backup of MySQL against plain mysqldump: `python -m benchmarks.backup_database --megabytes 100`.

The lab's server gets a database with rows of about 1 kB, which is dropped at the end. The runbook saves it into an
empty store. Plain mysqldump runs in the same container with the same options, and OpenSSH's `ssh` writes its output to
a file. Both dumps must have the same SHA-256.
"""

from __future__ import annotations

import base64
import os
import shlex
import shutil
import tempfile
from collections import defaultdict
from pathlib import Path

import click

from benchmarks import backups, lab, report
from benchmarks.backups import RECIPIENTS, Timing
from benchmarks.fleet import BenchmarkError
from runbook.hashing import file_sha256
from runbook.operations.backup.database import DUMP
from runbook.remote.hosts import Hosts
from runbook.services.mysql.checks import Placement
from runbook.services.mysql.client import Account, MySqlSession
from runbook.services.mysql.dumps import ContainedServer
from runbook.services.mysql.steps import data_host
from runbook.site import Site
from runbook.store import Store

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
    return timing, Store.open(store).find().entry(DUMP).sha256


@click.command()
@click.option("--megabytes", type=click.IntRange(min=1), default=100, help="The size of the dump.")
@backups.ROUNDS
@report.SAVE
def main(megabytes: int, rounds: int, save: bool) -> None:
    """Measure the backup of the lab's database."""
    site, digests = lab.site(), set()
    runs: dict[str, list[Timing]] = defaultdict(list)
    with (
        tempfile.TemporaryDirectory() as temporary,
        Hosts.of(site) as hosts,
        Placement.find(site).server(site).session(Account.root(site)) as session,
    ):
        session.rows(f"CREATE DATABASE {DATABASE}")
        try:
            fill(session, megabytes)
            server = ContainedServer.of(hosts)
            Path(temporary, "dump.sh").write_text(server.dump_script(server.tables(), lock=False))
            for tool in (*RECIPIENTS, PLAIN) * rounds:
                timing, digest = dump(tool, site, Path(temporary))
                runs[tool].append(timing)
                digests.add(digest)
        finally:
            session.rows(f"DROP DATABASE {DATABASE}")
        version = session.catalog().version
    if len(digests) != 1:
        raise BenchmarkError("the dumps differ")
    sheets = [backups.sheet(f"a dump of {megabytes} MB", runs)]
    report.publish(f"backup-database-{megabytes}mb", "The backup of MySQL", {"server": version}, sheets, save=save)


if __name__ == "__main__":
    main()
