"""Let a chapter's kernel query its rollout, which owns the lock, the options, the terminal and the cached facts.

Each question is a line of JSON on a connection of its own to a Unix socket in a private directory; so is its answer.
"""

import contextlib
import os
import socket
import socketserver
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import msgspec

from runbook._util import sockets
from runbook._util.decoding import from_builtins
from runbook.engine.choices import Choices
from runbook.engine.gates.consent import Consent
from runbook.engine.gates.request import GateAnswer, GateRequest
from runbook.errors import LockHeld, LockUnavailable, RecordError, RunbookError
from runbook.hosts import trace
from runbook.hosts.facts.cache import FactStore
from runbook.run import loaded
from runbook.site import Site
from runbook.site.digest import digest_in_effect
lazy from runbook.run.approvals.terminal import Terminal

VARIABLE = "RUNBOOK_SUPERVISOR"
"""Environment variable that passes the path of the socket to the Jupyter kernels of a rollout."""
ERRORS = {kind.__name__: kind for kind in (LockHeld, LockUnavailable, RecordError)}
"""The errors that an answer can carry."""


@dataclass(frozen=True)
class Terms:
    """What a rollout fixed for one of its chapters.

    terminal: whether a person can be asked. sources: the SHA-256 of the parameter files by their absolute paths.
    site_file, destinations: the real path of the parameter file, and the hash of where its `ssh.config` leads.
    own: the directory `own/`, if it is used. listed: the real paths of its files and of the `app_files`.
    shares_facts: whether the chapter uses the rollout's facts. active_checks: that option of the rollout.
    rolls_back: False for `--no-rollback`. approves_all: `--yes`, for a notebook without the parameter `approve_all`.
    """

    consent: Consent = field(default_factory=Consent)
    terminal: bool = False
    sources: Mapping[str, str] = field(default_factory=dict)
    site_file: str = ""
    destinations: str = ""
    own: tuple[str, ...] = ()
    listed: frozenset[str] = frozenset()
    shares_facts: bool = False
    active_checks: bool = False
    rolls_back: bool = True
    approves_all: bool = False

    @classmethod
    def of(cls, site: Site, sources: Mapping[Path, str], own: Iterable[Path]) -> Terms:
        """Return the terms that bind each kernel to what the rollout has loaded."""
        directories = tuple(map(str, own))
        return cls(
            sources={str(path.absolute()): digest for path, digest in sources.items()},
            site_file=os.path.realpath(site.file),
            destinations=loaded.route_hashes(site)["destinations"],
            own=directories,
            listed=_list_input_paths(site, directories),
        )

    def refuse_edits(self, site: Site | None = None) -> None:
        """Raise RecordError if an input file or an SSH route was changed or added since the rollout began.

        `site` is the one that the kernel has loaded.
        """
        hint = "start a new rollout, or resume this one with --accept-changes"
        for name, digest in self.sources.items():
            if not Path(name).is_file() or digest_in_effect(Path(name)) != digest:
                raise RecordError(f"{name}: changed while the rollout was running", hint)
        if site is None or os.path.realpath(site.file) != self.site_file:
            return
        if added := _list_input_paths(site, self.own) - self.listed:
            raise RecordError(f"{min(added)}: added while the rollout was running", hint)
        if loaded.route_hashes(site)["destinations"] != self.destinations:
            raise RecordError(f"{site.file}: the routes in ssh.config changed while the rollout was running", hint)


def _list_input_paths(site: Site, own: Iterable[str]) -> frozenset[str]:
    files = (path for directory in own for path in loaded.own_files(Path(directory)))
    return frozenset(os.path.realpath(path) for path in (*site.app_paths, *files))


@dataclass(frozen=True)
class Supervisor:
    """The rollout, as one of its kernels sees it. Each method raises LockUnavailable if the rollout has ended."""

    address: str

    @classmethod
    def of_environment(cls) -> Supervisor | None:
        """Return the rollout that started this kernel; None if there is none."""
        return cls(os.environ[VARIABLE]) if os.environ.get(VARIABLE) else None

    def terms(self, chapter: str) -> Terms:
        """Return the terms for the chapter with this number."""
        return self._send_request(Terms, "terms", chapter)

    def choices(self, chapter: str) -> Choices:
        """Return the choices that are fixed for that chapter. Unlike the terms, they are needed before it begins."""
        return self._send_request(Choices, "choices", chapter)

    def check_lock(self, host: str = "") -> None:
        """Raise LockHeld or LockUnavailable if the rollout lost the lock of the cluster and cannot take it again."""
        self._send_request(object, "lock", host)

    def is_stopping(self) -> bool:
        """Return whether a signal has asked the rollout to begin nothing more."""
        return self._send_request(bool, "stopping")

    def trace(self, line: str) -> None:
        """Add a line to the rollout's trace. Raises nothing: the next change notices a rollout that has ended."""
        with contextlib.suppress(LockUnavailable):
            self._send_request(object, "trace", line)

    def ask(self, request: GateRequest, require_reason: bool) -> GateAnswer:
        """Return the answer of the person at the terminal."""
        return self._send_request(GateAnswer, "gate", request.name, request.prompt, require_reason)

    def get_facts(self, host: str, keys: list[str]) -> dict[str, tuple[str, float]]:
        """Return the facts of a host that the rollout has cached under these keys, with their read times."""
        return self._send_request(dict[str, tuple[str, float]], "get facts", host, keys)

    def put_facts(self, host: str, answers: dict[str, str], read_at: float) -> None:
        """Add facts of a host to the rollout's cache."""
        self._send_request(object, "put facts", host, answers, read_at)

    def empty_facts(self) -> None:
        """Clear the rollout's cache of facts."""
        self._send_request(object, "empty facts")

    def _send_request[Answer](self, kind: type[Answer], *question: object) -> Answer:
        """Send a request to the rollout, and return its answer as `kind`. Raises the error that the reply carries."""
        try:
            with socket.socket(socket.AF_UNIX) as connection:
                connection.connect(self.address)
                connection.sendall(msgspec.json.encode(question) + b"\n")
                with connection.makefile("rb") as stream:
                    answer, error = msgspec.json.decode(stream.readline())
        except (OSError, msgspec.DecodeError) as silence:
            message = "the rollout that started this chapter has ended, and no longer holds the lock"
            raise LockUnavailable(message, "resume the rollout") from silence
        if error:
            name, message, hint = error
            raise ERRORS.get(name, RunbookError)(message, hint)
        return from_builtins(answer, kind)


class _Server(socketserver.ThreadingUnixStreamServer):
    request_queue_size = socket.SOMAXCONN  # all hosts of a wave ask for the lock at once

    def __init__(self, address: str, handler: type[socketserver.BaseRequestHandler]) -> None:
        self._pool = ThreadPoolExecutor(socket.SOMAXCONN, "supervisor")
        super().__init__(address, handler)

    def process_request(self, request: Any, client_address: Any) -> None:
        """Answer in an idle thread if there is one: a rollout asks for facts hundreds of times for each host."""
        self._pool.submit(self.process_request_thread, request, client_address)

    def server_close(self) -> None:
        super().server_close()
        self._pool.shutdown()


@contextlib.contextmanager
def supervising(
    terms: Callable[[str], Terms],
    check_lock: Callable[[str], None],
    terminal: Terminal | None,
    choices: Callable[[str], Choices] = lambda chapter: Choices(),
    facts: FactStore[str, str] | None = None,
    is_stopping: Callable[[], bool] = lambda: False,
) -> Iterator[dict[str, str]]:
    """Answer the questions of kernels while the `with` block runs. Yields the environment variable for them."""
    answers: dict[str, Callable[..., Any]] = {"terms": terms, "lock": check_lock, "choices": choices}
    answers |= {"stopping": is_stopping, "trace": trace.log}
    facts = facts or FactStore()
    answers |= {"get facts": facts.get, "put facts": facts.put, "empty facts": facts.empty}
    if terminal is not None:
        answers["gate"] = terminal.ask

    class Handler(socketserver.StreamRequestHandler):
        def handle(self) -> None:
            """Read one request, and reply with its result or its RunbookError."""
            if not (line := self.rfile.readline()):  # the connection that ends `serve`, or a kernel that was killed
                return
            name, *arguments = msgspec.json.decode(line)
            try:
                reply = [answers[name](*arguments), None]
            except RunbookError as error:
                reply = [None, [type(error).__name__, error.message, error.hint]]
            with contextlib.suppress(ConnectionError):  # the kernel has ended, which the rollout records
                self.wfile.write(msgspec.json.encode(reply) + b"\n")

    ended = threading.Event()

    def serve() -> None:  # `serve_forever` would notice its shutdown only at its next poll
        while not ended.is_set():
            server.handle_request()

    with sockets.directory("supervisor") as directory, _Server(f"{directory}/supervisor", Handler) as server:
        thread = threading.Thread(target=serve, name="supervisor", daemon=True)
        thread.start()
        try:
            yield {VARIABLE: f"{directory}/supervisor"}
        finally:
            ended.set()
            if terminal is not None:
                terminal.close()
            with socket.socket(socket.AF_UNIX) as connection:
                connection.connect(f"{directory}/supervisor")
            thread.join()
