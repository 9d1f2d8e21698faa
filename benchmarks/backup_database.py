"""Time the backup of MySQL against plain mysqldump: `python -m benchmarks.backup_database`.

The lab's server gets a database with rows of about 1 kB, which is dropped at the end. The runbook saves it into an
empty store. Plain mysqldump runs in the same container, and OpenSSH's `ssh` writes its output to a file. Each dump must
have the text of every row.
"""

import base64
import os
import re
import shlex
import shutil
import tempfile
import zlib
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import click

from benchmarks import backups, lab, report
from benchmarks.backups import Timing
from benchmarks.fleet import BenchmarkError
from benchmarks.report import Sheet
from runbook.engine.hosts import Hosts
from runbook.services.mysql.checks import Placement
from runbook.services.mysql.client import Account, MySqlSession
from runbook.services.mysql.host import DataHost
from runbook.services.mysql.steps import data_host
from runbook.site import Site

USUAL = 100
DATABASE = "runbook_benchmark"
PLAIN = "ssh mysqldump"
_TEXT = re.compile(rb"<[A-Za-z0-9+/]{992}>")
_MYSQLDUMP = """\
docker exec -i {container} sh <<'END'
MYSQL_PWD={password} exec mysqldump --no-defaults --protocol=TCP --host=127.0.0.1 --port={port} --user=root \\
  --default-character-set=utf8mb4 --single-transaction --routines --events --hex-blob --skip-dump-date {database}
END
"""


@contextmanager
def as_root(site: Site) -> Iterator[MySqlSession]:
    """Yield a session of the lab's server."""
    with Placement.find(site).server(site).session(Account.root(site)) as session:
        yield session


@contextmanager
def database(site: Site) -> Iterator[str]:
    """Create the benchmark's database, yield the version of the server, and drop the database."""
    with as_root(site) as session:
        version = session.catalog().version
        session.rows(f"CREATE DATABASE {DATABASE}")
    try:
        yield version
    finally:
        with as_root(site) as session:
            session.rows(f"DROP DATABASE {DATABASE}")


def fill(site: Site, table: str, rows: int) -> int:
    """Add rows of 1 kB to a table, which is created if it is missing. Return the sum of the CRC-32 of their texts."""
    total = 0
    with as_root(site) as session:
        session.rows(f"CREATE TABLE IF NOT EXISTS {DATABASE}.{table} (id INT PRIMARY KEY AUTO_INCREMENT, text TEXT)")
        for done in range(0, rows, 1000):
            texts = [f"<{base64.b64encode(os.urandom(744)).decode()}>" for _ in range(min(1000, rows - done))]
            session.rows(f"INSERT INTO {DATABASE}.{table} (text) VALUES {', '.join(['(%s)'] * len(texts))}", *texts)
            total += sum(zlib.crc32(text.encode()) for text in texts)
    return total


def require_rows(tool: str, chunks: Iterable[bytes], expected: int) -> None:
    """Raise BenchmarkError unless a dump has the texts for which `fill` returned the sum `expected`."""
    total, rest = 0, b""
    for chunk in chunks:
        lines, _, rest = (rest + chunk).rpartition(b"\n")
        total += sum(map(zlib.crc32, _TEXT.findall(lines)))
    if total != expected:
        raise BenchmarkError(f"the dump of {tool} differs from the rows")


def dump_plain(site: Site, file: Path, expected: int) -> Timing:
    """Write the output of mysqldump to a file in a private directory, and check it. Raises BenchmarkError."""
    with Hosts.of(site) as hosts:
        (container,) = (container.id for container in DataHost.ask(hosts).of_app(site) if container.running)
    host, script = data_host(site), file.with_suffix(".sh")
    password, port = shlex.quote(Account.root(site).password.reveal()), site.mysql.container_port
    script.write_text(_MYSQLDUMP.format(container=container, password=password, port=port, database=DATABASE))
    login = ("-F", "none", "-o", f"UserKnownHostsFile={host.ssh.known_hosts}", "-i", str(host.ssh.key))
    ssh = shlex.join(["ssh", *login, "-p", str(host.ssh.port), f"{host.ssh.user}@{host.address}", "sh"])
    timing = Timing.of(PLAIN, ["sh", "-c", f"exec {ssh} < {script} > {file}"])
    with file.open("rb") as lines:
        require_rows(PLAIN, lines, expected)
    return timing


def back_up(row: str, site: Site, store: Path, expected: int) -> Timing:
    """Add a backup of the server to a store, and check it. Raises BenchmarkError."""
    timing = Timing.of_part(row, site.file, "database", store)
    backup = backups.saved(store)
    require_rows(row, (chunk for name in backup.names("database/") for chunk in backup.chunks(name)), expected)
    return timing


def measured(site: Site, megabytes: int, tools: Sequence[str]) -> tuple[Sheet, str]:
    """Return the table of the runs, and the version of the server. Raises BenchmarkError."""
    runs: dict[str, list[Timing]] = defaultdict(list)
    with tempfile.TemporaryDirectory() as temporary, database(site) as version:
        file, store = Path(temporary, "dump.sql"), Path(temporary, "store")
        expected = fill(site, "large", 1000 * megabytes)
        dump_plain(site, file, expected)  # not counted: the server still writes the new rows to its disk
        for tool in tools:
            if tool == PLAIN:
                runs[tool].append(dump_plain(site, file, expected))
            else:
                runs[tool].append(back_up(tool, site, store, expected))
                shutil.rmtree(store)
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
