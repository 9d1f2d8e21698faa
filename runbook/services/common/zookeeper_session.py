"""ZooKeeper sessions that fail within a time limit if the ensemble does not answer."""

import logging
from collections.abc import Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress

from kazoo.exceptions import KazooException, NoAuthError, NoNodeError
from kazoo.handlers.threading import KazooTimeoutError

from runbook.engine.checks import is_known_broken
from runbook.errors import NotReady, ServiceError, TunnelFailed
from runbook.hosts.ssh import routes
from runbook.hosts.ssh.routed_kazoo import KazooClient, connection_errors
from runbook.secrets import Secret
from runbook.site import Site

SESSION_TIMEOUT = 10.0
"""Seconds to wait for a session."""
ANSWER_TIMEOUT = 3.0
"""Seconds to wait for one member; a healthy one answers within milliseconds."""

LOG = logging.getLogger("runbook.kazoo")
LOG.addHandler(logging.NullHandler())  # lost connections reach the caller as errors


@contextmanager
def session(members: str, timeout: float = SESSION_TIMEOUT, *, digests: Iterable[Secret] = ()) -> Iterator[KazooClient]:
    """Open a session with one of `members` (`a:2181,b:2181`), and close it afterwards.

    `digests`: `user:password` of each identity that the session has.
    Raises NotReady if no member is reached or none opens a session within `timeout` seconds, TunnelFailed if SSH
    leaves that unknown, and ServiceError for an error of ZooKeeper within the context.
    """
    ensemble = f"ZooKeeper at {members}"
    hint = "check that a majority of the members runs (section 1.3)"
    errors = connection_errors(members, ANSWER_TIMEOUT)
    listening = [member for member, error in errors.items() if error is None]
    if not listening:  # kazoo would try until its time-out
        blamed = routes.name_hosts(members.rpartition(":")[0]) if len(errors) == 1 else ()
        for failure in errors.values():
            if isinstance(failure, TunnelFailed):
                raise type(failure)(f"{ensemble}: {failure.message}", failure.hint).blaming(*blamed)
        for member, failure in errors.items():
            if not isinstance(failure, ConnectionRefusedError):
                message = f"{ensemble}: no member can be reached ({member}: {failure})"
                hint = "check that the hosts are up, and that no firewall blocks this port"
                raise NotReady(message, hint).blaming(*blamed)
        raise NotReady(f"{ensemble}: no member listens", hint)
    if is_known_broken():
        timeout = min(timeout, ANSWER_TIMEOUT)
    identities = {("digest", digest.reveal()) for digest in digests}
    client = KazooClient(members, timeout=timeout, logger=LOG, first=listening, auth_data=identities)
    try:
        try:
            client.start(timeout)
        except KazooTimeoutError as error:
            raise NotReady(f"{ensemble} opened no session within {timeout:g} s", hint) from error
        yield client
    except NoAuthError as error:
        hint = "set mesos.zk_digest and marathon.zk_digest, or check the ACLs (zkCli.sh: getAcl)"
        raise ServiceError(f"{ensemble}: an ACL denies this machine access", hint) from error
    except KazooException as error:
        raise ServiceError(
            f"{ensemble}: {type(error).__name__} {error}".rstrip(), "read its log (section 1.2)"
        ) from error
    finally:
        client.stop()
        client.close()


def session_of(site: Site, timeout: float = SESSION_TIMEOUT) -> AbstractContextManager[KazooClient]:
    """Open a session with the ensemble of a site, as Mesos and Marathon. Raises like `session`, and SecretError."""
    routes.use(site)
    return session(site.zookeeper_hosts, timeout, digests=digests_of(site))


def digests_of(site: Site) -> list[Secret]:
    """Return the identities of Mesos and Marathon in ZooKeeper. Raises SecretError."""
    return [reference.resolve() for reference in (site.mesos.zk_digest, site.marathon.zk_digest) if reference]


def read_children(zookeeper: KazooClient, path: str) -> dict[str, bytes]:
    """Return the data of each child of `path`, by name. Znodes that are missing or disappear are left out."""
    children: dict[str, bytes] = {}
    with suppress(NoNodeError):
        for name in zookeeper.get_children(path):
            with suppress(NoNodeError):
                children[name] = zookeeper.get(f"{path}/{name}")[0]
    return children
