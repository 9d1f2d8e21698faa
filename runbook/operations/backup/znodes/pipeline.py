"""A session with ZooKeeper for many requests: a batch is sent at once, and the answers are read as they are used.

kazoo encodes the requests and decodes the answers. Its client takes several system calls and a change of thread for
each, and waits without a limit while no member answers.

Source: zookeeper.jute. A message follows its length. A request begins with its number and type, and an answer with that
number, a transaction id and an error code. A session's requests are carried out and answered in their order.
"""

import struct
import time
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from typing import Any

from kazoo.client import KazooClient
from kazoo.exceptions import EXCEPTIONS, ConnectionLoss, NoNodeError, ZookeeperError
from kazoo.protocol.serialization import Auth, CloseInstance, Connect, Exists, PingInstance

SESSION = 40.0
"""Seconds for which the session outlasts a pause of its user: the most that ZooKeeper grants by default."""
SILENCE = 30.0
"""Seconds for which the member may send nothing."""

_REQUEST, _ANSWER = struct.Struct("!iii"), struct.Struct("!iqi")
_PING, _AUTH = -2, -4  # the numbers of these requests
_PIECE = 1 << 16
_CLOSING = 1.0  # seconds
_LARGEST = 1 << 28  # an answer of another program would otherwise be taken for a length of gigabytes


class ZnodePipeline:
    """A session with one member. It raises kazoo's errors, after which it cannot be used."""

    def __init__(self, client: KazooClient, member: tuple[str, int]) -> None:
        self._name = f"{member[0]}:{member[1]}"
        with self._convert_socket_errors():
            self._socket = client.handler.create_connection(member)
        self._socket.settimeout(SILENCE)
        self._file = self._socket.makefile("rb", _PIECE)
        self._count, self._sent, self._ping_interval = 0, 0.0, SESSION

    @classmethod
    @contextmanager
    def beside(cls, client: KazooClient) -> Iterator[ZnodePipeline]:
        """Open a session with the identities of a client, at the first of its members that grants one."""
        failures = []
        for member in client.hosts:
            try:
                pipeline = cls(client, member)
            except ConnectionLoss as error:
                failures.append(str(error))
                continue
            with closing(pipeline):
                try:
                    pipeline._log_in(client)
                except ConnectionLoss as error:  # a member without a quorum closes each connection
                    failures.append(str(error))
                    continue
                yield pipeline
                return
        raise ConnectionLoss("; ".join(failures))

    def ask(self, requests: Sequence[Any], *, may_vanish: bool = False) -> Iterator[Any]:
        """Send requests of `kazoo.protocol.serialization`, and yield their answers. Take all before the next call.

        With `may_vanish`, the answer about a missing znode is None.
        """
        numbers = range(self._count + 1, self._count + 1 + len(requests))
        self._count += len(requests)
        pending = bytearray()
        for number, request in zip(numbers, requests, strict=True):
            pending += _frame_request(number, request)
            if len(pending) >= _PIECE or number == self._count:  # SILENCE limits each call as a whole
                self._send(bytes(pending))
                pending.clear()
        for number, request in zip(numbers, requests, strict=True):
            try:
                answer = request.deserialize(self._receive_answer(number), _ANSWER.size)
            except NoNodeError:
                if not may_vanish:
                    raise
                answer = None
            yield answer

    def ask_all(self, *requests: Any) -> list[Any]:
        return list(self.ask(requests))

    def exists(self, path: str) -> bool:
        try:
            self.ask_all(Exists(path, None))
        except NoNodeError:
            return False
        return True

    def close(self) -> None:
        """End the session. Wait a moment for the answer, because ZooKeeper 3.4.6 logs an error if it cannot send it."""
        with self._socket, self._file, suppress(OSError):  # otherwise the session expires; it owns no znode
            self._socket.settimeout(_CLOSING)
            self._socket.send(_frame_request(self._count + 1, CloseInstance))
            self._file.read(_PIECE)  # the member answers, and closes the connection

    def _log_in(self, client: KazooClient) -> None:
        """Open the session on the connection, authenticate with the client's identities, and set the ping interval."""
        request = Connect(0, 0, int(SESSION * 1000), 0, bytes(16), False).serialize()
        self._send(len(request).to_bytes(4) + request)
        granted, _ = Connect.deserialize(self._read_message(), 0)
        self._ping_interval = granted.time_out / 1000 / 3
        for scheme, credentials in client.auth_data:
            self._send(_frame_request(_AUTH, Auth(0, scheme, credentials)))
            self._receive_answer(_AUTH)

    def _receive_answer(self, number: int) -> bytes:
        """Return the answer to request `number`, and send a ping if one is due. Raises kazoo's error for its code."""
        if time.monotonic() - self._sent > self._ping_interval:  # only requests keep a session alive, not answers
            self._send(_frame_request(_PING, PingInstance))
        answered = _PING
        while answered == _PING:
            answered, _, error = _ANSWER.unpack_from(message := self._read_message())
        if answered != number:
            raise ConnectionLoss(f"{self._name} answered request {answered} instead of {number}")
        if error:  # later versions have codes for which kazoo raises RuntimeError, such as that of a throttled request
            raise EXCEPTIONS[error]() if error in EXCEPTIONS else ZookeeperError(f"{self._name}: error code {error}")
        return message

    def _read_message(self) -> bytes:
        """Read and return one length-prefixed message. Raises ConnectionLoss."""
        try:  # not `_convert_socket_errors`, which would take longer than the rest
            length = int.from_bytes(self._file.read(4))
            message: bytes = self._file.read(min(length, _LARGEST))
        except OSError as error:
            raise ConnectionLoss(f"{self._name}: {error}") from error
        if len(message) < max(length, _ANSWER.size):
            raise ConnectionLoss(f"{self._name} closed the connection")
        return message

    def _send(self, data: bytes) -> None:
        """Send bytes, and store the time, from which the next ping is due. Raises ConnectionLoss."""
        with self._convert_socket_errors():
            self._socket.sendall(data)
        self._sent = time.monotonic()

    @contextmanager
    def _convert_socket_errors(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            raise ConnectionLoss(f"{self._name}: {error}") from error


def _frame_request(number: int, request: Any) -> bytes:
    body: bytes = request.serialize()
    return _REQUEST.pack(8 + len(body), number, request.type) + body
