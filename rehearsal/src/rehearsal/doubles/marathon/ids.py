"""The ids of apps and groups, which are paths (PathId.scala)."""

import posixpath


def absolute(path: str, base: str = "/") -> str:
    """Return the absolute id for an id that may be relative to `base`."""
    return "/" + posixpath.normpath(posixpath.join(base, path)).strip("/")


def parent(path: str) -> str:
    """Return the id of the group that contains an app or a group."""
    return posixpath.dirname(path)


def is_within(path: str, group: str) -> bool:
    """Return whether `path` is `group` or below it."""
    return path == group or path.startswith(group.rstrip("/") + "/")
