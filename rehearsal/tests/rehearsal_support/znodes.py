"""A tree of znodes in the form of an exchange (replay.py)."""

import re
from typing import Any

from kazoo.client import KazooClient

from rehearsal_support.replay import PLACEHOLDERS

VARYING = {**PLACEHOLDERS, r"\d{10}$": "SEQUENCE", r"(?<=/)[0-9a-f](?=/[^/]*UUID|$)": "BUCKET"}
"""Marathon puts an entry into one of 16 buckets, by a hash of its id."""


def layout(zookeeper: str, root: str) -> dict[str, Any]:
    """Return the paths below `root` that have data or no children, and whether each is ephemeral."""
    client = KazooClient(zookeeper)
    client.start()
    kinds, unread = {}, [""]
    try:
        while unread:
            path = unread.pop()
            children, stat = client.get_children(root + path, include_data=True)
            unread += [f"{path}/{child}" for child in children]
            for pattern, placeholder in VARYING.items():
                path = re.sub(pattern, placeholder, path)
            if stat.dataLength or not children:
                kinds[path] = "ephemeral" if stat.ephemeralOwner else "persistent"
    finally:
        client.stop()
        client.close()
    return {"request": {"to": "zookeeper"}, "headers": [], "body": dict(sorted(kinds.items()))}
