"""Run SQL, request by request, in one session of the `mysql` client in a server's container.

The client ends at its first error, so nothing runs after a statement that failed. The next request starts another one.
The password is the first line of its input.

Sources: 'mysql Client Options' of MySQL 5.7 and 8.4, and of MariaDB 10.11.
"""

import re
import secrets
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import NamedTuple

from runbook._util.concurrency import poll
from runbook._util.shell_text import Sh, sh
from runbook.errors import HostDiskFull, NotReady, StepFailed
from runbook.hosts.executions.execution import Language
from runbook.hosts.executions.recording import NewExecution
from runbook.hosts.ssh.full_disks import DOCKER_ROOT, NO_SPACE, explain_failure, find_full_disk, require_room
from runbook.hosts.ssh.streams import Dialogue
from runbook.secrets import mask
from runbook.services.mysql.client import CONNECT_TIMEOUT
from runbook.services.mysql.dumps import CLIENT, ContainedServer
from runbook.services.mysql.items import SETTINGS, decoded, encoded

SILENCE = 3600.0
"""Seconds for which a statement may print nothing, such as the checksum of a large table."""
LOCK_WAIT = 60
"""Seconds for which a statement waits for the transactions of others. The server's default is a year."""
RESTART = 300.0
"""Seconds in which a server must be back after it has crashed, as InnoDB does when it reads a corrupt page."""
DEADLOCK = 1213
LOCKED = (1205, DEADLOCK)
LOST = (2006, 2013)
_WRITE_FAILED = (3, 1004, 1005, 1021, 1026, 1030, 1114, 1180, 1598, 3675)
"""The errors that a full disk causes. Most have other causes too, such as the size limit of a MEMORY table."""

_OPTIONS = (
    *("--batch", "--skip-column-names", "--quick", "--unbuffered", "--skip-reconnect"),
    f"--connect-timeout={CONNECT_TIMEOUT}",
    "--default-character-set=latin1",  # the client treats each byte by itself; `SETTINGS` has the one for the server
    "--binary-mode",  # turns off the client's own commands, such as `system`
    "--comments",  # keeps those in routines
)
_SESSION = """\
SET autocommit = 1, sql_quote_show_create = 1, sql_select_limit = 18446744073709551615, sql_big_selects = 1,
 sql_safe_updates = 0, net_write_timeout = 3600, net_read_timeout = 3600, wait_timeout = 28800, lock_wait_timeout = {}
 /*!50708 , max_execution_time = 0 */ /*!80017 , print_identified_with_as_hex = ON */
 /*M!100304 , max_statement_time = 0, system_versioning_alter_history = KEEP */;
"""
# At the end of its input, the client executes what it has of a statement. `read` fails for a line that was cut.
_WHOLE_REQUESTS = Sh("""while IFS= read -r request; do printf '%b' "$request"; done | """)
_ERROR = re.compile(r"ERROR (\d+)(?: \(\w+\))?(?: at line \d+)?: (.*)")
_VALUES = re.compile(r" near .*|(?<=Duplicate entry) .*|(?<= value)[: ].*")


_RECORDED = re.compile(r"(?m)^(?:RENAME TABLE|DROP|TRUNCATE|(?:CREATE|ALTER) DATABASE|SET GLOBAL) [^'\"\n]*;$")
"""The statements that remove or replace data. They consist of names, whereas others may quote rows or passwords."""
_PROGRAM = re.compile(r"(?ms)^DELIMITER (\S+)$.*?^\1\nDELIMITER ;$")
"""The definition of a stored program, whose statements do not run now (`ItemState.script`)."""


class SqlFailed(StepFailed):
    """A statement failed with the error `number`. `reason` quotes neither the statement nor a value."""

    def __init__(self, place: str, number: int, text: str) -> None:
        self.number = number
        self.reason = f"{_VALUES.sub('', text)} (error {number})"
        super().__init__(
            f"{place}: {self.reason}", "check MySQL's log and its open transactions, then repeat this command"
        )


class _SentStep(NamedTuple):
    position: int
    execution: NewExecution
    is_one_statement: bool


def _record_results(sent: Iterable[_SentStep], done: int, error: SqlFailed | None) -> None:
    """Record the results of a request whose first `done` steps have succeeded. `error`: why the next failed."""
    for position, execution, is_one_statement in sent:
        if error is None or position < done:
            execution.end(0)
        elif error.number in LOST:  # the answers of further steps may have got lost
            execution.end(None, error.reason)
        elif position > done:
            execution.end_unrun()
        else:
            execution.end(error.number if is_one_statement else None, error.reason)


def console_script(server: ContainedServer, marker: str, *, whole_requests: bool) -> Sh:
    """Return the sh text that runs the client. When that ends, it prints `MARKER!`, the error, and `MARKER.`."""
    feed = _WHOLE_REQUESTS if whole_requests else Sh("")
    # Only the error is shown: MariaDB's client prints the whole statement too.
    return sh(t"""\
{feed}{{
  {{ output=$({server.command(CLIENT, _OPTIONS)} 2>&1 >&5); }} 5>&1
  error=$(printf '%s\\n' "$output" | grep -a '^ERROR [0-9]' || printf '%s\\n' "$output")
  printf '%s!%s%s.' {marker} "$(printf '%s\\n' "$error" | tail -n 1 | cut -c 1-400)" {marker}
}}
""")


class SqlConsole:
    """A session as a context manager. Methods raise SqlFailed, NotReady without a login, and what `Dialogue` does.

    find: returns the server. It is called again after a crash, which gives the server another container.
    changes: wait for other scripts that change the host, such as that of an interrupted run.
    whole_requests: a request that arrives in part is not executed at all. Too slow for rows.

    If a statement fails because a disk is full, the caller can still tidy up: the block ends with HostDiskFull, even if
    the SqlFailed was handled. If the server waits for space, or cannot start without it, methods raise HostDiskFull.
    """

    is_pinned = False
    """Set it while the session holds locks: if the session ends, requests raise StepFailed instead of reconnecting."""

    def __init__(
        self, find: Callable[[], ContainedServer], *, changes: bool = False, whole_requests: bool = False
    ) -> None:
        self.server = find()
        self._find = find
        self._changes = changes
        self._whole_requests = whole_requests
        self._marker = secrets.token_hex(16)
        self._label = "query MySQL"
        self._dialogue: Dialogue | None = None
        self._pending = bytearray()
        self._is_lost = False
        self._full: HostDiskFull | None = None

    def __enter__(self) -> SqlConsole:
        return self

    def __exit__(self, *error: object) -> None:
        self.close()
        if error[1] is None or isinstance(error[1], SqlFailed):
            self.raise_if_full()

    def raise_if_full(self) -> None:
        """Raise HostDiskFull if a statement has failed for lack of space since the last call."""
        full, self._full = self._full, None
        if full:
            raise full

    def close(self) -> None:
        """End the session, with its transaction and its locks."""
        if self._dialogue is not None:
            self._dialogue.close()
        self._dialogue = None

    def announce(self, label: str) -> None:
        """Set the label under which progress and errors report the following requests."""
        self._label = label
        if self._dialogue is not None:
            self._dialogue.announce(label)

    def rows(self, statements: str) -> list[list[str]]:
        """Execute statements, each with its semicolon, and return their rows. NULL is returned as `NULL`."""
        sent = self._record_statements([statements])
        try:
            lines = decoded(b"".join(self.output([encoded(statements)]))).split("\n")[:-1]
        except SqlFailed as error:
            _record_results(sent, 0, error)
            raise
        _record_results(sent, 1, None)
        return [[_unescape_value(value) for value in line.split("\t")] for line in lines]

    def attempt(self, statements: str) -> str:
        """Execute statements, and return why one failed; empty if none did."""
        try:
            self.rows(statements)
        except SqlFailed as error:
            return error.reason
        return ""

    def until_failure(self, steps: Sequence[str]) -> tuple[int, SqlFailed | None]:
        """Execute steps that return no rows in one request. Return how many succeeded, and the error of the next."""
        printed, sent = bytearray(), self._record_statements(steps)
        done, failure = len(steps), None
        try:
            for chunk in self.output([encoded("".join(f"{step}\nSELECT 1;\n" for step in steps))]):
                printed += chunk
        except SqlFailed as error:
            done, failure = min(printed.count(b"1"), len(steps) - 1), error
        _record_results(sent, done, failure)
        return done, failure

    def _record_statements(self, steps: Sequence[str]) -> list[_SentStep]:
        """Record the statements that remove or replace data, except on a scratch server; return their entries."""
        sent = []
        for position, step in enumerate(steps):
            lines = _RECORDED.findall(_PROGRAM.sub("", step))
            if lines and not self.server.is_scratch:
                execution = NewExecution(self.server.session.name, "MySQL", mask("\n".join(lines)), Language.SQL)
                sent.append(_SentStep(position, execution.record(), is_one_statement=step.strip() == lines[0]))
        return sent

    def output(self, statements: Iterable[bytes]) -> Iterator[bytes]:
        """Execute statements, logging in first if no session is open, and yield the client's tab-separated output."""
        if self._dialogue is None:
            if self.is_pinned:
                message = f"{self.server.session.name}: {self._label}: the session that held the tables has ended"
                raise StepFailed(message, "check MySQL's log, then repeat this command")
            patience = RESTART if self._is_lost else 0
            if problem := poll(self._open_session, until=lambda text: not text, seconds=patience, interval=1):
                hint = "run `runbook status SITE`, which shows why MySQL does not answer"
                if "(error 1045)" in problem:
                    hint = "let mysql.root_password in the parameters refer to the password that MySQL has now"
                raise NotReady(problem, hint)
        yield from self._send_request(statements)

    def _open_session(self) -> str:
        """Start the client and log in, after a crash in the new container. Return why that failed; empty on success."""
        try:
            if self._is_lost:
                self.server = self._find()
            script = console_script(self.server, self._marker, whole_requests=self._whole_requests)
            session = self.server.session
            on_stall = self._require_room if self._changes else None  # a long query works on a full disk too
            self._dialogue = Dialogue(
                session, script, self._label, silence=SILENCE, exclusive=self._changes, on_stall=on_stall
            )
            self._pending = bytearray(b"\n")
            login = f"{self.server.account.password.reveal()}\n{SETTINGS}{_SESSION.format(LOCK_WAIT)}"
            list(self._send_request([encoded(login)]))
        except (SqlFailed, NotReady) as error:
            self.raise_if_full()
            if self._is_lost:
                require_room(self.server.session, [self.server.directory], error.message)
            return error.message
        self._is_lost = False
        return ""

    def _require_room(self) -> None:
        """Raise HostDiskFull if the data's disk is full: MyISAM, Aria and the binary log would wait for ever."""
        cause = f"{self._label}: MySQL does not answer, and may finish the statement when there is room"
        require_room(self.server.session, [self.server.directory], cause)

    def _send_request(self, statements: Iterable[bytes]) -> Iterator[bytes]:
        """Send statements to the client, and yield its output. Any exception closes the session."""
        dialogue = self._dialogue
        assert dialogue is not None
        request = _append_to_last_chunk(statements, f"\nSELECT '{self._marker}.';\n".encode())
        try:
            if self._whole_requests:
                dialogue.send(
                    re.sub(rb"[^ -\[\]-~]", lambda match: b"\\0%03o" % match[0][0], b"".join(request)) + b"\n"
                )
            else:
                all(map(dialogue.send, request))  # if the client has exited, the answer has its error
            yield from self._receive_answer(dialogue)
        except BaseException:
            self.close()
            raise

    def _receive_answer(self, dialogue: Dialogue) -> Iterator[bytes]:
        """Yield the output up to the end marker, and keep the rest in `_pending`. Raises SqlFailed."""
        marker, pending = self._marker.encode(), self._pending
        pending += dialogue.receive()
        del pending[:1]  # the line break after the previous answer
        while (end := pending.find(marker)) < 0:
            yield bytes(pending[: -len(marker)])
            del pending[: -len(marker)]
            pending += dialogue.receive()
        while marker + b"." not in pending:
            pending += dialogue.receive()
        answer, _, self._pending = pending.partition(marker + b".")
        yield bytes(answer[:end])
        if len(answer) > end:
            raise self._handle_failure(mask(answer[end + len(marker) + 1 :].decode(errors="replace")))

    def _handle_failure(self, text: str) -> SqlFailed:
        """Return the client's error as SqlFailed. Set `_is_lost` if the server is gone, `_full` if a disk is full."""
        match = _ERROR.match(text)
        # A server that crashes ends its container, and so the client, which may print nothing.
        number, message = (int(match[1]), match[2]) if match else (LOST[-1], text or "the client has exited")
        self._is_lost |= number in LOST
        session = self.server.session
        error = SqlFailed(f"{session.name}: {self._label}", number, message)
        if not match:  # the message is Docker's or the shell's
            self._full = self._full or explain_failure(session, error)
        elif number in _WRITE_FAILED or NO_SPACE.search(error.reason):  # temporary files are on Docker's disk
            self._full = self._full or find_full_disk(session, error.message, [self.server.directory, DOCKER_ROOT])
        return error


def _append_to_last_chunk(chunks: Iterable[bytes], end: bytes) -> Iterator[bytes]:
    """Yield the chunks, the last one joined with `end`: a second small packet would wait for an acknowledgement."""
    held = b""
    for chunk in chunks:
        if held:
            yield held
        held = chunk
    yield held + end


def _unescape_value(value: str) -> str:
    """Undo the escapes in a value that the client printed with `--batch`."""
    return re.sub(r"\\(.)", lambda match: {"n": "\n", "t": "\t", "0": "\0"}.get(match[1], match[1]), value)
