"""Marathon's znodes: the election of a leader, and the state.

- `/marathon/leader/member_NNNNNNNNNN`: the instances, each an ephemeral `hostname:http_port`. The lowest number leads.
  In the later release: `/marathon/leader-curator/_c_UUID-latch-NNNNNNNNNN`
- `/marathon/state/`: `framework:id`, `group:root`, `app:ID:VERSION`, `task:ID`, `taskFailure:ID` and `deployment:ID`
"""

import dataclasses
import json
import logging
import os
import re
import threading
import uuid
from collections.abc import Callable
from contextlib import suppress

from kazoo.client import KazooClient, KazooState
from kazoo.exceptions import KazooException, NodeExistsError, NoNodeError

from ..common.http import Json
from ..common.releases import LATER
from ..common.zookeeper import PATIENCE, ZooKeeperUrl

RECONNECT = 5.0
"""Seconds for which a leader that has lost ZooKeeper may reconnect. Marathon ends at its first failed attempt."""
LAST_ANSWER = 0.5  # seconds in which the request to abdicate is answered (LeaderResource.scala)
LEADERSHIP_LOST = 103  # an exit status of the later release

log = logging.getLogger(__name__)


def connect(url: str, session_timeout: float) -> tuple[KazooClient, str]:
    """Return a client that is not started yet, and the path in `url`. Raises ValueError with Marathon's message.

    1.1.1 ignores credentials in the URL.
    """
    try:
        parsed = ZooKeeperUrl.parse(url)
    except ValueError:
        raise ValueError(f"[scallop] Error: Validation failure for 'zk' option parameters: {url}") from None
    if not all(re.fullmatch(r".+:\d+", host) for host in parsed.hosts.split(",")):
        raise ValueError("java.lang.IllegalArgumentException: requirement failed: expected host:port for zk servers")
    if not LATER:
        parsed = dataclasses.replace(parsed, credentials=None)
    return parsed.client(session_timeout), parsed.path


class Election(threading.Thread):
    """A thread that takes part in the election as `address` (`host:port`).

    `changed` is called from this thread, with True when this instance becomes the leader, and with False when it no
    longer is. `leader` is the address of the current leader, or None if it is unknown.

    A leader of 1.1.1 abdicates as soon as its connection drops, and ends if it then cannot delete its member.
    """

    def __init__(self, zookeeper: KazooClient, path: str, address: str, changed: Callable[[bool], None]) -> None:
        super().__init__(name="election", daemon=True)
        self.leader: str | None = None
        self._zookeeper = zookeeper
        self._directory = f"{path}/leader-curator" if LATER else f"{path}/leader"
        self._prefix = f"_c_{uuid.uuid4()}-latch-" if LATER else "member_"
        self._address = address
        self._changed = changed
        self._leads = False
        self._member: str | None = None
        self._wake = threading.Event()
        self._abdicates = False
        self._suicide: threading.Timer | None = None  # runs while a former leader has no connection
        self._state = KazooState.LOST
        zookeeper.add_listener(self._note_state)

    def leave(self) -> None:
        """Close the session, which removes this instance from the election at once."""
        self._zookeeper.remove_listener(self._note_state)
        self._zookeeper.stop()

    def run(self) -> None:
        while True:
            self._wake.wait()
            self._wake.clear()
            if self._abdicates:
                self._set_leader(None, leads=False)
            if self._state == KazooState.LOST:
                self._member = None
                self._set_leader(None, leads=False)
            elif self._state == KazooState.CONNECTED:
                try:
                    self._refresh()
                except (KazooException, self._zookeeper.handler.timeout_exception):
                    self._wake.wait(PATIENCE)
                    self._wake.set()

    def abdicate(self) -> None:
        """Leave the election and join it again behind the other instances. The later release ends instead."""
        log.info("Abdicating")
        if LATER:
            threading.Timer(LAST_ANSWER, self._end).start()
            return
        self._abdicates = True
        self._wake.set()

    def _end(self) -> None:
        self.leave()
        os._exit(LEADERSHIP_LOST)

    def give_up(self, reason: str) -> None:
        """End the process with the status of Marathon's suicide. Its member stays until the session expires."""
        log.error(reason)
        os._exit(9)

    def restart(self) -> None:
        """Start a new term with the state in ZooKeeper, if this instance still leads."""
        self._leads = False
        self._wake.set()

    def _note_state(self, state: str) -> None:
        """Record a new connection state. kazoo allows no requests to ZooKeeper in this callback."""
        self._state = state
        if state == KazooState.CONNECTED and self._suicide:
            self._suicide.cancel()
            self._suicide = None
        elif state != KazooState.CONNECTED and self._leads and not self._suicide and not LATER:
            self._suicide = threading.Timer(RECONNECT, self._end_without_zookeeper)
            self._suicide.start()
            self.abdicate()
        self._wake.set()

    def _end_without_zookeeper(self) -> None:
        log.error("Got ZooKeeper exception: KeeperErrorCode = ConnectionLoss for %s/%s", self._directory, self._member)
        self.give_up("Committing suicide to avoid invalidating ZooKeeper state")

    def _refresh(self) -> None:
        if self._abdicates:
            self._set_leader(None, leads=False)
            if self._member:
                with suppress(NoNodeError):  # deleted by an earlier attempt, before the connection was lost
                    self._zookeeper.delete(f"{self._directory}/{self._member}")
            self._abdicates = False
        self._zookeeper.ensure_path(self._directory)
        names = self._members()
        if self._member not in names:
            created = self._zookeeper.create(
                f"{self._directory}/{self._prefix}", self._address.encode(), ephemeral=True, sequence=True
            )
            self._member = created.rpartition("/")[2]
            if not LATER:
                log.info("Using HA and therefore offering leadership")
                log.info("Set group member ID to %s", self._member)
            names = self._members()
        for name in names:
            try:
                data, _ = self._zookeeper.get(f"{self._directory}/{name}")
            except NoNodeError:
                continue  # it has just ended, and the watch fires
            self._set_leader(data.decode(), leads=name == self._member)
            return

    def _members(self) -> list[str]:
        names = self._zookeeper.get_children(self._directory, watch=lambda event: self._wake.set())
        return sorted((name for name in names if name.startswith(("member_", "_c_"))), key=lambda name: name[-10:])

    def _set_leader(self, leader: str | None, leads: bool) -> None:
        self.leader = leader
        if leads != self._leads:
            self._changed(leads)
            self._leads = leads


class Store:
    """Marathon's state in ZooKeeper, by key. Methods that write return after the write, or raise KazooException."""

    def __init__(self, zookeeper: KazooClient, path: str) -> None:
        self._zookeeper = zookeeper
        self._directory = f"{path}/state"

    def get(self, key: str) -> Json | None:
        try:
            data, _ = self._zookeeper.retry(self._zookeeper.get, self._path(key))
        except NoNodeError:
            return None
        value: Json = json.loads(data)
        return value

    def put(self, key: str, value: Json) -> None:
        data = json.dumps(value, separators=(",", ":")).encode()
        try:
            self._zookeeper.retry(self._zookeeper.set, self._path(key), data)
        except NoNodeError:
            try:
                self._zookeeper.retry(self._zookeeper.create, self._path(key), data, makepath=True)
            except NodeExistsError:  # created by an earlier attempt, before the connection was lost
                self._zookeeper.retry(self._zookeeper.set, self._path(key), data)

    def remove(self, key: str) -> None:
        try:
            self._zookeeper.retry(self._zookeeper.delete, self._path(key))
        except NoNodeError:
            return

    def keys(self, prefix: str) -> list[str]:
        """Return the sorted keys that start with `prefix`. In the result, ids are in the form of `_name`."""
        try:
            names = self._zookeeper.retry(self._zookeeper.get_children, self._directory)
        except NoNodeError:
            return []
        return sorted(name for name in names if name.startswith(_name(prefix)))

    def _path(self, key: str) -> str:
        return f"{self._directory}/{_name(key)}"


def _name(key: str) -> str:
    """Return the name of a key's znode: `app:/shop/web` is `app:shop_web`."""
    return key.replace(":/", ":").replace("/", "_")
