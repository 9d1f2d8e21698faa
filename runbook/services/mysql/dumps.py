"""Dump and load the databases of a server in a container, with the container's own programs.

The password is the first line of the programs' standard input, as in `client.exec_script`.

Sources: the references of mysqldump and mysql (MySQL 5.7 and 8.4, MariaDB 10.11); 'The INFORMATION_SCHEMA TABLES Table'
and 'Stored Program Binary Logging' of MySQL.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from typing import NamedTuple

from runbook.errors import BackupError, NotReady, RunbookError
from runbook.remote.hosts import Hosts
from runbook.remote.session import SshSession
from runbook.remote.shell import heredoc, quote
from runbook.remote.streams import read_stream, write_stream
from runbook.services.mysql.client import CONNECT_TIMEOUT, Account
from runbook.services.mysql.host import DataHost
from runbook.services.mysql.steps import data_host
from runbook.wording import plural

SYSTEM_DATABASES = ("information_schema", "mysql", "performance_schema", "sys")
SILENCE = 3600.0
"""Seconds for which a load may accept nothing: after the rows of a MyISAM table, the server builds its indexes."""

_DUMP_OPTIONS = (
    *("--routines", "--events", "--triggers", "--hex-blob", "--add-drop-database", "--no-tablespaces"),
    "--skip-dump-date",  # so that an unchanged server gives the same bytes, which are stored once
)
_LOAD_OPTIONS = (
    "--binary-mode",  # turns off the client's own commands, such as `system`
    "--comments",  # keeps those in routines
    "--init-command=SET lock_wait_timeout = 60",  # by default, an open transaction delays DROP for up to a year
)
_LAST_LINE = b"\n-- Dump completed\n"
_LARGEST_PACKET = 1 << 30
_GRANT_WITHOUT_SUBJECT = (1054, 1146, 1305, 1959)
"""The errors for a grant on a column, table or routine that does not exist, and for one of MariaDB's roles."""

_INSIDE = """\
IFS= read -r MYSQL_PWD && export MYSQL_PWD || exit 1
program=$(command -v "$1" || command -v "$2") || { echo "the image has neither $1 nor $2" >&2; exit 1; }
shift 2
if "$program" --no-defaults --help | grep -q set-gtid-purged; then set -- --set-gtid-purged=OFF "$@"; fi
exec "$program" --no-defaults --protocol=TCP --host=127.0.0.1 --default-character-set=utf8mb4 \\
  --max-allowed-packet=1G "$@"
"""
_PROGRAM = """\
{{ base64 -d {input}
{more}
}} | docker exec -i {container} sh -c {inside} sh {arguments}
"""
# Only the errors are shown: MariaDB's client prints the whole statement too, and a syntax error quotes it.
_LOAD = """\
client() {{
{client}}}
output=$(client 2>&1); status=$?
errors=$(printf '%s\\n' "$output" | grep -a '^ERROR [0-9]' | sed 's/ near .*//' | cut -c 1-300)
if [ -n "$errors" ]; then ! printf '%s\\n' "$errors" | grep -Ev {tolerated} >&2
elif [ "$status" != 0 ]; then printf '%s\\n' "$output" | tail -n 1 | cut -c 1-300 >&2; exit "$status"
fi
"""


class ServerTable(NamedTuple):
    """A table or view. `engine` is empty for a view. `is_broken`: a view whose tables are missing."""

    database: str
    name: str
    engine: str
    is_broken: bool = False

    def __str__(self) -> str:
        return f"{self.database}.{self.name}"


@dataclass(frozen=True)
class ServerTables:
    """The databases of a server, except its own, and their tables and views; both sorted."""

    databases: tuple[str, ...]
    tables: tuple[ServerTable, ...]

    def only(self, databases: Collection[str]) -> ServerTables:
        """Return those of these databases."""
        names = tuple(name for name in self.databases if name in databases)
        return ServerTables(names, tuple(table for table in self.tables if table.database in names))

    @property
    def without_transactions(self) -> list[ServerTable]:
        """The tables of which a transaction has no snapshot."""
        return [table for table in self.tables if table.engine not in ("", "InnoDB")]

    def __str__(self) -> str:
        return f"{plural(len(self.tables), 'table')} in {plural(len(self.databases), 'database')}"


@dataclass(frozen=True)
class ContainedServer:
    """The server in a container. `port` is the one inside it. Methods raise StepFailed and HostUnreachable."""

    session: SshSession
    container: str
    port: int
    account: Account

    @classmethod
    def of(cls, hosts: Hosts) -> ContainedServer:
        """Return the server of the site, without asking Marathon. Raises NotReady, SecretError and HostUnreachable."""
        site, name = hosts.site, data_host(hosts.site).name
        host = DataHost.ask(hosts)
        if host.problem:
            raise host.problem
        running = [container for container in host.of_app(site) if container.running]
        if len(running) != 1:
            message = f"{name}: {plural(len(running), 'container')} of {site.mysql.app} running, expected 1"
            raise NotReady(message, "roll out chapter 6, or read its diagnosis")
        return cls(hosts.session(name), running[0].id, site.mysql.container_port, Account.root(site))

    # reading

    def rows(self, statements: str) -> list[list[str]]:
        """Return the rows of statements that change nothing."""
        output = b"".join(read_stream(self.session, self.query_script(statements), "query MySQL"))
        lines = output.decode(errors="surrogateescape").split("\n")[:-1]
        return [[_unescaped(value) for value in line.split("\t")] for line in lines]

    def tables(self) -> ServerTables:
        """Return what a dump would contain."""
        # The comment of an invalid view is its error. MariaDB finds that only if a column makes it open the view.
        rows = self.rows(
            "SELECT schema_name FROM information_schema.schemata;"
            "SELECT table_schema, table_name, IFNULL(engine, ''),"
            " table_type = 'VIEW' AND table_comment <> 'VIEW', table_rows"
            f" FROM information_schema.tables WHERE table_schema NOT IN {SYSTEM_DATABASES};"
        )
        # Up to 5.7, a directory such as lost+found is listed as a database, with this prefix.
        names = [row[0] for row in rows if len(row) == 1 and not row[0].startswith("#mysql50#")]
        tables = [ServerTable(row[0], row[1], row[2], row[3] == "1") for row in rows if len(row) > 1]
        return ServerTables(tuple(sorted(set(names) - set(SYSTEM_DATABASES))), tuple(sorted(tables)))

    def dump(self, tables: ServerTables, *, lock: bool = False) -> Iterator[bytes]:
        """Yield a dump of the databases, without broken views. With `lock`, all writers wait until it ends.

        Raises BackupError if it ends early, whatever the exit status.
        """
        if not tables.databases:
            return
        end = b""
        with closing(read_stream(self.session, self.dump_script(tables, lock=lock), "dump MySQL")) as chunks:
            for chunk in chunks:
                end = (end + chunk[-len(_LAST_LINE) :])[-len(_LAST_LINE) :]
                yield chunk
        if end != _LAST_LINE:
            raise BackupError(f"{self.session.name}: the dump of MySQL ends before its last line", "run this again")

    def _accounts(self) -> list[str]:
        """Return the accounts, as `'user'@'host'`, except root and those of the server itself."""
        rows = self.rows(
            "SELECT CONCAT(QUOTE(user), '@', QUOTE(host)) FROM mysql.user"
            " WHERE user NOT IN ('root', 'mariadb.sys') AND user NOT LIKE 'mysql.%' AND host <> '';"
        )
        return sorted(name for (name,) in rows)

    def account_statements(self) -> dict[str, list[str]]:
        """Return for each account the statement that creates it, with the hash of its password, then its grants."""
        names = self._accounts()
        shown = "".join(f"SELECT ''; SHOW CREATE USER {name}; SHOW GRANTS FOR {name};" for name in names)
        statements: list[list[str]] = []
        for (line,) in self.rows(f"/*!80017 SET print_identified_with_as_hex = ON */;{shown}") if names else ():
            if line:
                statements[-1].append(line)
            else:
                statements.append([])
        return dict(zip(names, statements, strict=True))

    # changing

    def load(self, chunks: Iterable[bytes], size: int, longest_line: int) -> None:
        """Load a dump of `size` bytes, which drops its databases first."""
        with self._accepting_dump(longest_line):
            write_stream(self.session, self.load_script(), chunks, "load the dump", total=size, silence=SILENCE)

    def create_accounts(self, accounts: Mapping[str, Sequence[str]]) -> None:
        """Create accounts (`account_statements`) that do not exist, with their grants on what exists."""
        self._execute([statements[0] for statements in accounts.values()])
        self.grant(accounts)

    def grant(self, accounts: Mapping[str, Sequence[str]]) -> None:
        """Give accounts their grants, except those on tables and routines that do not exist."""
        self._execute([grant for _, *grants in accounts.values() for grant in grants], _GRANT_WITHOUT_SUBJECT)

    def _execute(self, statements: Sequence[str], tolerated: Sequence[int] = ()) -> None:
        if statements:
            text = "".join(f"{statement};\n" for statement in statements).encode(errors="surrogateescape")
            write_stream(self.session, self.load_script(tolerated), [text], "change MySQL")

    @contextmanager
    def _accepting_dump(self, longest_line: int) -> Iterator[None]:
        """Lift, for the time of a load, two limits that would end it after it has dropped the databases.

        A blob has twice its size in a dump. With a binary log, the default from 8.0 on, most functions are refused.
        """
        [[packet, refuses]] = self.rows("SELECT @@max_allowed_packet, @@log_bin > @@log_bin_trust_function_creators;")
        needed = min(longest_line + (2 << 20), _LARGEST_PACKET)  # MariaDB's statements have lines of 1 MB before it
        values = {"max_allowed_packet": (needed, int(packet))} if needed > int(packet) else {}
        values |= {"log_bin_trust_function_creators": (1, 0)} if refuses == "1" else {}
        reset = [f"SET GLOBAL {name} = {usual}" for name, (_, usual) in values.items()]
        try:
            self._execute([f"SET GLOBAL {name} = {lifted}" for name, (lifted, _) in values.items()])
            yield
        except BaseException:
            with suppress(RunbookError):  # the first error is the cause, and a restart of the server resets them too
                self._execute(reset)
            raise
        self._execute(reset)

    # scripts

    def query_script(self, statements: str) -> str:
        """Return the sh text that prints the rows of statements."""
        return self._client(("--batch", "--skip-column-names"), statements)

    def dump_script(self, tables: ServerTables, *, lock: bool) -> str:
        """Return the sh text that prints a dump."""
        options = (
            *_DUMP_OPTIONS,
            "--lock-all-tables" if lock else "--single-transaction",
            *(f"--ignore-table={table}" for table in tables.tables if table.is_broken),
        )
        return self._program(("mysqldump", "mariadb-dump"), (*options, "--databases", "--", *tables.databases))

    def load_script(self, tolerated: Sequence[int] = ()) -> str:
        """Return the sh text that executes its input. It goes on after the errors with the `tolerated` numbers."""
        client = self._client((*_LOAD_OPTIONS, *(["--force"] if tolerated else [])), more="cat")
        return _LOAD.format(client=client, tolerated=quote(f"^ERROR ({'|'.join(map(str, tolerated or [0]))}) "))

    def _client(self, options: Sequence[str], statements: str = "", more: str = ":") -> str:
        return self._program(("mysql", "mariadb"), (f"--connect-timeout={CONNECT_TIMEOUT}", *options), statements, more)

    def _program(self, names: tuple[str, str], options: Sequence[str], statements: str = "", more: str = ":") -> str:
        arguments = (*names, f"--port={self.port}", f"--user={self.account.user}", *options)
        return _PROGRAM.format(
            input=heredoc(f"{self.account.password.reveal()}\n{statements}".encode(errors="surrogateescape")),
            more=more,
            container=quote(self.container),
            inside=quote(_INSIDE),
            arguments=" ".join(map(quote, arguments)),
        )


def _unescaped(value: str) -> str:
    """Return a value that the client printed with `--batch`."""
    return re.sub(r"\\(.)", lambda match: {"n": "\n", "t": "\t", "0": "\0"}.get(match[1], match[1]), value)
