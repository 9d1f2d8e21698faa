"""The version that wrote MySQL's data, and whether an image may start on it.

Sources: InnoDB's LOG_HEADER_CREATOR, 32 bytes at offset 16 of each redo log, from MySQL 5.7.9 and MariaDB 10.2 on;
mysql_upgrade_history, as MySQL 8.4.2 writes it; the variables MYSQL_VERSION and MARIADB_VERSION of the official images.
"""

from __future__ import annotations

import re

from runbook.remote.probes import values
from runbook.services.common.versions import version_numbers
from runbook.services.versions.routes import GUIDE, Hop, line
from runbook.services.versions.table import Component, Refusal, dotted, of_image, unsupported

Release = tuple[Component, str]
"""MySQL or MariaDB, and its version."""

PROBE = r"""
for f in "$d"/ib_logfile0 "$d"/'#innodb_redo'/'#ib_redo'*[0-9]; do
  [ ! -f "$f" ] || echo "creator=$(head -c 48 "$f" | tail -c 32 | tr -cd 'A-Za-z0-9. ')"
done
cat "$d"/mysql_upgrade_history "$d"/mysql_upgrade_info 2>/dev/null | tr '\0' ' ' |
  grep -oE '[0-9]+\.[0-9]+\.[0-9]+(-MariaDB)?' | sed 's/^/upgraded=/'
[ -z "$image" ] || docker inspect --type image -f '{{range .Config.Env}}{{println .}}{{end}}' "$image" 2>/dev/null |
  grep -E '^(MYSQL|MARIADB)_VERSION='
"""
"""Prints the versions in the data directory `$d` and in the image `$image`."""


def of_data(output: str) -> Release | None:
    """Return the newest release that has left its version in the data directory; None if there is none."""
    stamps = [*values(output, "creator"), *values(output, "upgraded")]
    stamps = [stamp for stamp in stamps if re.match(r"(MySQL |MariaDB )?\d+\.\d+\.\d+", stamp)]
    if not stamps:
        return None
    newest = max(stamps, key=version_numbers)
    return Component.MARIADB if "MariaDB" in newest else Component.MYSQL, dotted(version_numbers(newest))


def of_environment(output: str) -> Release | None:
    """Return the release that the variables of the image name; None if they name none."""
    for component, name in ((Component.MARIADB, "MARIADB_VERSION"), (Component.MYSQL, "MYSQL_VERSION")):
        for numbers in filter(None, map(version_numbers, values(output, name))):
            return component, dotted(numbers)
    return None


def are_apart(image: Release | None, data: Release | None) -> bool:
    """Return whether an image and the data are known to have different minor versions."""
    return image is not None and data is not None and line(image[1]) != line(data[1])


def refusal(tag: str, image: Release | None, data: Release | None, *, has_data: bool) -> Refusal | None:
    """Return why the image `tag` must not start on the data directory; None if it may.

    `image`: the release that its variables name. `data`: the release that wrote the data, if the directory `has_data`.
    """
    image = image or of_image(tag)
    if image is not None and image[0] is Component.MYSQL and (refused := unsupported(*image)):
        return refused
    if not has_data:
        return None
    if image is None:
        return Refusal(f"the version of {tag} cannot be read", "name the image like mysql:5.7.13, with its version")
    if data is None:
        return Refusal("the version that wrote the data cannot be read", f"start {tag} on it by hand first ({GUIDE})")
    if data[0] is not image[0]:
        cause = f"{data[0]} {data[1]} wrote the data, but {tag} is {image[0]}"
        return Refusal(cause, "dump the data, and load it into a server with an empty directory")
    return Hop(image[0], data[1], image[1]).refusal
