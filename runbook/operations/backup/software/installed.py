"""Software without an RPM package: its installed files are saved, to be unpacked by hand at `/`.

Sources: dpkg-query(1); Debian's package `libzookeeper-java`, which has its jars in /usr/share/java.
"""

import re
from dataclasses import dataclass

from runbook._util.shell_text import Sh, sh

# A JVM keeps the jars of its class path open. grep and find also fail for a process that has just ended, so only their
# output shows that they work.
_JARS = Sh(r"""
counts=$(grep -cs 'org[.]apache[.]zookeeper[.]server[.]' /proc/[0-9]*/cmdline) || true
[ -n "$counts" ] || { echo 'grep could not search the processes' >&2; exit 1; }
descriptors=$(for count in $counts; do [ "${count##*:}" = 0 ] || echo "${count%/*}/fd"; done)
[ -n "$descriptors" ] || { echo 'ZooKeeper does not run here, so its jars cannot be listed' >&2; exit 1; }
jars=$(find $descriptors -lname '*.jar' -printf '%l\n' 2>/dev/null) || true
[ -n "$jars" ] || { echo 'find listed no jar of the running ZooKeeper' >&2; exit 1; }
printf '%s\n' "$jars"
printf '%s\n' /usr/share/java/zookeeper*.jar
""")


@dataclass(frozen=True, order=True)
class InstalledFiles:
    """The files of a program. `listing`: sh text that prints their absolute paths, and may print others."""

    item: str
    version: str
    listing: Sh

    @classmethod
    def of_package(cls, name: str, version: str) -> InstalledFiles:
        return cls(f"package {name}", version, sh(t"dpkg-query -L {name}"))

    @classmethod
    def of_java(cls, home: str) -> InstalledFiles:
        """Return the files of the Java in a directory. Its links lead to settings, and some may dangle or loop.

        So only the walk without them can report an error of the disk.
        """
        listing = sh(t"find -H {home} -type f || exit; find -L {home} -type f 2>/dev/null || true")
        return cls("Java", home.strip("/"), listing)

    @classmethod
    def of_zookeeper(cls) -> InstalledFiles:
        """Return the jars of a ZooKeeper that has them outside of its directory. Only a running one shows them."""
        return cls("ZooKeeper", "jars", _JARS)

    def __str__(self) -> str:
        return f"{self.item} ({self.version})"

    @property
    def file(self) -> str:
        """Its path in the part."""
        name = re.sub(r"[^\w.-]", "_", f"{self.item.removeprefix('package ').lower()}-{self.version}")
        return f"installed/{name}.tar.gz"
