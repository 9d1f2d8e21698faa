"""A list of all znodes, without their data."""

from collections.abc import Iterator
from datetime import UTC, datetime

from kazoo.client import KazooClient
from kazoo.exceptions import NoAuthError, NoNodeError

from runbook.errors import ServiceError
from runbook.services.common.zookeeper_session import session_of
from runbook.site import Site

MOST = 20_000
"""Number of znodes after which the list ends."""


def listing(site: Site) -> str:
    """Return a line for each znode: bytes, children, whether it is ephemeral, last change, path.

    If ZooKeeper does not answer, the text is the error.
    """
    try:
        with session_of(site) as zookeeper:
            return "".join(
                f"{line}\n" for line in ["bytes children ephemeral changed path", *_describe_znodes(zookeeper)]
            )
    except ServiceError as error:
        return f"{error.message}\n"


def _describe_znodes(zookeeper: KazooClient) -> Iterator[str]:
    """Yield a line for each znode, level by level, until the next level would exceed `MOST`."""
    paths, count = ["/"], 0
    while paths:  # one level after the other, with all requests of a level at once
        requests = [(path, zookeeper.get_children_async(path, include_data=True)) for path in paths]
        paths = []
        for path, request in requests:
            try:
                children, stat = request.get()
            except NoNodeError:
                continue  # deleted meanwhile
            except NoAuthError:
                yield f"- - - - {path}: an ACL denies access"
                continue
            changed = datetime.fromtimestamp(stat.mtime / 1000, UTC).isoformat(timespec="seconds")
            ephemeral = "ephemeral" if stat.ephemeralOwner else "-"
            yield f"{stat.dataLength} {stat.numChildren} {ephemeral} {changed} {path}"
            paths += [f"{path.rstrip('/')}/{child}" for child in sorted(children)]
            count += 1
        if count + len(paths) > MOST:
            yield f"the list ends here: more than {MOST:,} znodes"
            return
