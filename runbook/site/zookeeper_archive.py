"""Check that a file is a binary release of Apache ZooKeeper, before it is copied to any host.

Sources: the layout of zookeeper-3.4.x.tar.gz (the jar at the top) and of apache-zookeeper-3.x-bin.tar.gz (in lib).
"""

import re
import tarfile
import zlib
from pathlib import Path, PurePosixPath

_UNREADABLE = (tarfile.TarError, zlib.error, EOFError, OSError)
_JAR = re.compile(r"[^/]+/(?:lib/)?zookeeper-(\d[^/]*)\.jar")


def version(archive: Path) -> str:
    """Return the version of ZooKeeper in this file; nothing if it has a `defect`, which is reported on its own."""
    try:
        with tarfile.open(archive, "r:gz") as tar:
            return next((jar[1] for member in tar if (jar := _JAR.fullmatch(member.name))), "")
    except _UNREADABLE:
        return ""


def defect(archive: Path) -> str | None:
    """Return why ZooKeeper cannot be installed from this file; None if it can."""
    try:
        with tarfile.open(archive, "r:gz") as tar:
            members = tar.getmembers()
    except _UNREADABLE as error:
        return f"is not a complete .tar.gz archive: {error}"
    for member in members:
        for name in (member.name, member.linkname):
            if name.startswith("/") or ".." in PurePosixPath(name).parts:
                return f"has an entry that leads out of its directory: {member.name}"
    paths = [member.name.partition("/") for member in members]
    names = {name for _, _, name in paths}
    if len({top for top, _, _ in paths}) != 1 or "bin/zkServer.sh" not in names:
        return "does not consist of one directory with bin/zkServer.sh"
    if not any(_JAR.fullmatch(member.name) for member in members):
        return "has no zookeeper-VERSION.jar: it may be a source release"
    return None
