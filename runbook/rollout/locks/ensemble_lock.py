"""The lock of a cluster in its own ZooKeeper ensemble, which excludes rollouts on other machines.

The lock is an ephemeral znode of kazoo's Lock recipe: ZooKeeper removes it when the session of its holder ends. Before
chapter 1 there is no ensemble yet, and one that is down must be repairable. So a rollout continues without this lock,
with a note, but only on evidence that the ensemble serves no other machine either.
"""

from __future__ import annotations

import contextlib
import logging
import re
from collections.abc import Callable, Collection, Mapping
from typing import Any

from kazoo.exceptions import (
    ConnectionClosedError,
    ConnectionLoss,
    KazooException,
    LockTimeout,
    NoAuthError,
    NoNodeError,
    OperationTimeoutError,
    SessionExpiredError,
)
from kazoo.handlers.threading import KazooTimeoutError
from kazoo.protocol.states import KazooState
from kazoo.retry import RetryFailedError
from kazoo.security import ACL, CREATOR_ALL_ACL

from runbook._released import locks
from runbook._util.concurrency import poll
from runbook.errors import ForwardingForbidden, LockHeld, LockUnavailable, TunnelFailed
from runbook.events import Note
from runbook.remote import serving
from runbook.remote.presence import Presence
from runbook.remote.ssh import routes
from runbook.remote.ssh.routed_kazoo import KazooClient, connection_errors
from runbook.rollout.locks.holder import Holder, lock_held
from runbook.site import Site

SESSION = 10.0
"""Session timeout in seconds: ZooKeeper releases the lock of a holder that has been silent for this long."""
PATIENCE = 3.0
"""Seconds to wait for a connection, and for a lock whose holder is alive."""
ATTEMPTS = 3
"""How often the lock is tried while the ensemble may serve: an election can end between the attempt and the probe."""
NODE = "lock-cluster"
"""The znode of the lock, below `zookeeper.lock_path`."""
NOT_SET_UP = "the ensemble is not set up yet"
"""The reason why there is no lock if every member's host shows that it has never been one."""
NOT_ANSWERING = (
    ConnectionClosedError,
    ConnectionLoss,
    KazooTimeoutError,
    OperationTimeoutError,
    RetryFailedError,
    SessionExpiredError,
)
"""Errors which mean that the ensemble does not answer; any other error of kazoo is a refusal."""

_Errors = Mapping[str, OSError | TunnelFailed | None]

logging.getLogger("kazoo").addHandler(logging.NullHandler())  # lost connections are reported as notes


class EnsembleLock:
    """The lock in ZooKeeper. `note` is called with messages for the operator about earlier holders."""

    def __init__(self, site: Site, holder: Holder, note: Callable[[str], None]) -> None:
        self._site = site
        self._holder = holder
        self._note = note
        self._path = znode(site, NODE)  # of the lock that is being taken, or was taken last
        self._paths = tuple(dict.fromkeys((self._path, *locks.znodes(site.name, site.zookeeper.lock_path))))
        self._tick = max(site.values_in_use("zookeeper.tick_time")) / 1000
        # The minimum session timeout is two ticks (ZooKeeper Administrator's Guide, minSessionTimeout).
        self._session = max(SESSION, 2 * self._tick)
        self._nodes: list[str] = []  # our own znodes
        self.client: KazooClient | None = None
        self.valid = False
        """Whether the lock was taken in a session that has not been lost since."""

    @property
    def _place(self) -> str:
        return f"ZooKeeper {self._site.zookeeper_hosts}, {self._path}"

    def is_held(self) -> bool:
        """Return whether the znodes of this lock still exist in the ensemble. If a member is lost, ask another."""
        if (exists := self._check_own_znodes()) is None:
            exists = poll(
                self._check_own_znodes, until=lambda answer: answer is not None, seconds=PATIENCE, interval=0.1
            )
        return bool(exists)

    def _check_own_znodes(self) -> bool | None:
        """Return whether this lock's znodes exist; None without an answer. After a timeout, switch members."""
        client = self.client
        if client is None or not self.valid:
            return False
        try:
            return all(client.exists_async(node).get(timeout=PATIENCE) for node in self._nodes)
        except KazooTimeoutError:
            client.leave_member()
            return None
        except ConnectionLoss:
            return None
        except KazooException:
            return False

    def take(self) -> str | None:
        """Release any earlier session, and take the lock. Return None, or why no ensemble is available to hold it.

        Raises LockHeld if another rollout holds the lock, and LockUnavailable if ZooKeeper answers but refuses the
        znode, if SSH forbids the tunnel to it, or if it is out of reach and not known to be down.
        """
        self.release()
        self._path = self._paths[0]
        members = self._site.zookeeper_hosts
        if not members:
            return "the parameters name no ensemble"
        if self._site.zookeeper.lock_path is None:
            return "zookeeper.lock_path is null in the parameters"
        for attempt in range(ATTEMPTS):
            errors = _connection_errors(self._site)
            reason = self._try_to_lock(errors, max(PATIENCE, self._session) if attempt else PATIENCE)
            if reason is None:
                return None
            answers = _ask_members(self._site, errors)
            if sum(answer.is_new for answer in answers.values()) == len(self._site.having("zookeeper")):
                return NOT_SET_UP
            possible_servers = _find_possible_servers(self._site, errors, answers)
            if not possible_servers:
                return reason
            if None not in errors.values() and possible_servers[0].presence is Presence.UNKNOWN:
                break  # neither the ports nor the hosts answer
        raise self._build_unreachable_error(str(reason), possible_servers)

    def release(self) -> None:
        """Release the lock by ending the ZooKeeper session. A second call does nothing."""
        self.valid = False
        if self.client is not None:
            self.client.stop()
            self.client.close()
            self.client = None

    def _try_to_lock(self, error_by_member: _Errors, seconds: float) -> str | None:
        """Take the lock through the members that accept connections, waiting up to `seconds` for a session.

        Return None on success, or why ZooKeeper could not be reached. Raises LockHeld and LockUnavailable.
        """
        members = self._site.zookeeper_hosts
        if listening := [member for member, error in error_by_member.items() if error is None]:
            try:
                self._connect_and_lock(listening, seconds)
            except NOT_ANSWERING as error:
                self.release()
                return f"the ensemble {members} does not answer ({type(error).__name__})"
            return None
        failures = [error for error in error_by_member.values() if isinstance(error, TunnelFailed)]
        for failure in failures:
            if isinstance(failure, ForwardingForbidden):
                raise LockUnavailable(f"{self._place}: the lock cannot be taken: {failure.message}", failure.hint)
        return failures[0].message if failures else f"no member of {members} accepts connections"

    def _build_unreachable_error(self, reason: str, doubts: list[serving.Serving]) -> LockUnavailable:
        """Return the error for an unreachable ensemble that may be running, so another machine may hold the lock."""
        evidence = "; ".join(doubt.evidence for doubt in doubts)
        message = f"{self._place}: the lock cannot be taken: {reason}"
        if doubts[0].presence is Presence.PRESENT:
            port = self._site.zookeeper.client_port
            hint = f"open port {port} of the members for this machine, or set `ssh.tunnel: always`"
            if all(map(routes.is_tunnelled, self._site.having("zookeeper"))):
                hint = f"check that `ssh -W ADDRESS:{port} HOST` reaches the members, then repeat this command"
            return LockUnavailable(f"{message}, although the ensemble runs: {evidence}", hint)
        return LockUnavailable(
            f"{message}; whether the ensemble runs is unknown: {evidence}",
            f"{doubts[0].hint or 'check these members'}; if the ensemble is down and no one else applies, set "
            "`zookeeper.lock_path: null` for the repair",
        )

    def _connect_and_lock(self, listening: Collection[str], seconds: float) -> None:
        """Open a session as `self.client`, delete stale lock znodes, lock every path, and set `_nodes` and `valid`.

        Raises LockHeld if another rollout keeps a lock, and LockUnavailable if ZooKeeper refuses a request.
        """
        client = self.client = new_client(self._site, self._session, listening)
        try:
            client.start(seconds)
            client.add_listener(self._invalidate_if_lost)
            self._nodes = [self._wait_for_lock(client, path) for path in self._paths]
        except NOT_ANSWERING:
            raise
        except KazooException as error:
            refusal = self._build_refusal_error(client, error)
            self.release()
            raise refusal from error
        self.valid = True

    def _invalidate_if_lost(self, state: str) -> None:
        if state == KazooState.LOST:  # the session has ended
            self.valid = False

    def _wait_for_lock(self, client: KazooClient, path: str) -> str:
        """Remove stale znodes, take the lock at `path` (stored as `_path`), and return our znode.

        Waits for the session of a holder that may have been killed. Calls `release` and raises LockHeld on a timeout.
        """
        self._path = path
        self._remove_stale_znodes(client)
        patience, holder = PATIENCE, self._read_holder(client)
        if holder is not None and not holder.running:
            patience = self._session + 2 * self._tick  # ZooKeeper ends sessions once per tick
            self._note(
                Note.detail(
                    f"{self._place}: {_describe_holder(holder)}; waiting up to {patience:.0f} s for ZooKeeper to end "
                    "the session of a killed process",
                    at_once=True,
                )
            )
        lock = client.Lock(self._path, identifier=self._holder.data())
        try:
            if not lock.acquire(timeout=patience):
                raise ConnectionLoss("the connection to ZooKeeper was lost while waiting for the lock")
        except LockTimeout:
            holder = self._read_holder(client)
            self.release()
            if holder is not None and holder.running is False:
                raise LockHeld(
                    f"{self._place}: {_describe_holder(holder)}",
                    "wait until its ZooKeeper session has ended, then repeat this command",
                ) from None
            raise lock_held(self._site.name, holder, self._place) from None
        return f"{self._path}/{lock.node}"

    def _remove_stale_znodes(self, client: KazooClient) -> None:
        """Remove znodes left by ended processes of this machine or by an earlier session of this process."""
        with contextlib.suppress(NoNodeError, NoAuthError):  # gone, or created with other credentials
            for node, holder in self._list_contenders(client):
                if holder is not None and (holder == self._holder or holder.running is False):
                    client.delete(node)
                    if holder != self._holder and self._path == self._paths[0]:
                        self._note(f"{self._place}: {_describe_holder(holder)}; the lock was removed")

    def _read_holder(self, client: KazooClient) -> Holder | None:
        """Return the holder of the lock; None if it cannot be read."""
        with contextlib.suppress(KazooException):
            return next((holder for _, holder in self._list_contenders(client)), None)
        return None

    def _list_contenders(self, client: KazooClient) -> list[tuple[str, Holder | None]]:
        """Return the path and holder of each znode that holds or waits for the lock, the current holder first."""
        contenders = []
        for name in sorted(client.get_children(self._path), key=lambda name: name.rpartition("__")[2]):
            with contextlib.suppress(NoNodeError):  # released meanwhile
                data, _ = client.get(f"{self._path}/{name}")
                contenders.append((f"{self._path}/{name}", Holder.of(data.decode(errors="replace"))))
        return contenders

    def _build_refusal_error(self, client: KazooClient, error: KazooException) -> LockUnavailable:
        """Return the error for a znode that ZooKeeper refuses. If access is denied, read the ACL, and quote it."""
        message = f"{self._place}: the lock cannot be taken: {type(error).__name__} {error}".rstrip()
        if not isinstance(error, NoAuthError):
            return LockUnavailable(message, "read the log of ZooKeeper (section 1.2)")
        node = self._path
        try:
            while node != "/" and client.exists(node) is None:  # find the deepest znode that exists
                node = node.rpartition("/")[0] or "/"
            acl = f"the ACL of {node} is {_format_acls(client.get_acls(node)[0])}"
        except (KazooException, KazooTimeoutError) as unreadable:  # ZooKeeper 3.4.14 and later also protect the ACL
            acl = f"the ACL of {node} cannot be read either ({type(unreadable).__name__})"
        root = self._site.zookeeper.lock_path
        return LockUnavailable(
            f"{message}: {acl}",
            f"create {root} as a user who may do so, with an ACL that lets rollouts write "
            f'(zkCli.sh: create {root} "" world:anyone:cdrwa); or set zookeeper.lock_path to a znode that they may '
            "write, or zookeeper.lock_digest to credentials that ZooKeeper accepts",
        )


def znode(site: Site, name: str) -> str:
    """Return the path of one of the runbook's own znodes, which are below `zookeeper.lock_path`."""
    return f"{(site.zookeeper.lock_path or '').rstrip('/')}/{name}"


def new_client(site: Site, session: float, first: Collection[str] = ()) -> KazooClient:
    """Make the site's SSH routes the active ones, and return a client with its credentials, not yet started.

    `session` is the session timeout in seconds. The members in `first` (`host:port`) are tried before the others.
    """
    routes.use(site)
    options: dict[str, Any] = {}
    if (digest := site.zookeeper.lock_digest) is not None:
        options = {"auth_data": [("digest", digest.resolve().reveal())], "default_acl": CREATOR_ALL_ACL}
    return KazooClient(site.zookeeper_hosts, timeout=session, first=first, **options)


def accepts_connections(site: Site) -> bool:
    """Return whether a member of the site's ensemble accepts connections, after at most `PATIENCE` seconds."""
    return bool(list_listening(site))


def list_listening(site: Site) -> list[str]:
    """Return the members (`host:port`) that accept connections, after at most `PATIENCE` seconds."""
    return [member for member, error in _connection_errors(site).items() if error is None]


def _connection_errors(site: Site) -> dict[str, OSError | TunnelFailed | None]:
    routes.use(site)
    return connection_errors(site.zookeeper_hosts, PATIENCE)


def _find_refusing_members(site: Site, errors: _Errors) -> set[str]:
    """Return the names of the members whose client port refused the connection."""
    members, port = site.having("zookeeper"), site.zookeeper.client_port
    return {host.name for host in members if isinstance(errors[f"{host.address}:{port}"], ConnectionRefusedError)}


def _ask_members(site: Site, errors: _Errors) -> dict[str, serving.Serving]:
    """Ask each member over SSH whether it serves. Skip those on this machine whose client port is closed."""
    members, refused = site.having("zookeeper"), _find_refusing_members(site, errors)
    asked = [host for host in members if not (host.name in refused and _is_this_machine(host.address))]
    return serving.ask(site, asked) if asked else {}


def _find_possible_servers(
    site: Site, errors: _Errors, answers: Mapping[str, serving.Serving]
) -> list[serving.Serving]:
    """Return the members that serve, or else the unknown ones if they could be a quorum. Empty: the ensemble is down.

    A firewall can refuse a connection as a closed port does, so a refusal decides only if the host itself cannot tell.
    """
    members, refused = site.having("zookeeper"), _find_refusing_members(site, errors)
    if present := [answer for answer in answers.values() if answer.presence is Presence.PRESENT]:
        return present
    refused -= {name for name, answer in answers.items() if answer.listens}
    voters = [host.name for host in members if not host.observer]
    unknown = [answers[name] for name in voters if name not in refused and answers[name].presence is Presence.UNKNOWN]
    return unknown if len(unknown) > len(voters) // 2 else []


def _is_this_machine(address: str) -> bool:
    """Return whether connections to an address cross no network."""
    return bool(re.fullmatch(r"127\.[\d.]+", address)) and not routes.through_ssh(address)


def _describe_holder(holder: Holder) -> str:
    if holder.running is False:
        return f"process {holder.process} of this machine left the lock when it was killed (record {holder.record})"
    return f"the lock is held by {holder}"


def _format_acls(acls: list[ACL]) -> str:
    """Return ACLs as zkCli.sh prints them: `world:anyone:cdrwa`."""
    letters = {4: "c", 8: "d", 1: "r", 2: "w", 16: "a"}
    return ", ".join(
        f"{acl.id.scheme}:{acl.id.id}:{''.join(letter for bit, letter in letters.items() if acl.perms & bit)}"
        for acl in acls
    )
