"""The version that wrote MySQL's data, and whether an image may start on it.

Sources: InnoDB's LOG_HEADER_CREATOR, 32 bytes at offset 16 of each redo log, from MySQL 5.7.9 and MariaDB 10.2 on;
mysql_upgrade_history, as MySQL 8.4.2 writes it; the variables MYSQL_VERSION and MARIADB_VERSION of the official images.
"""

import re
from collections.abc import Mapping

from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.contents import FileStart
from runbook.hosts.facts.fact import AnyFact
from runbook.hosts.facts.files import DirectoryEntries, FileText
from runbook.services.common.versions import version_numbers
from runbook.services.versions.routes import GUIDE, Hop, line
from runbook.services.versions.table import Component, Refusal, dotted, of_image, unsupported

Release = tuple[Component, str]
"""MySQL or MariaDB, and its version."""

_CREATOR = slice(16, 48)
_UPGRADE_FILES = ("mysql_upgrade_history", "mysql_upgrade_info")


def facts_of(directory: str) -> list[AnyFact]:
    """Return the facts that `of_data` reads first, so that a caller can load them in advance."""
    texts = (FileText(f"{directory}/{name}") for name in _UPGRADE_FILES)
    return [DirectoryEntries(directory), DirectoryEntries(f"{directory}/#innodb_redo"), *texts]


def of_data(host: HostFacts, directory: str) -> Release | None:
    """Return the newest release that has left its version in a data directory; None if none has. Raises FactUnknown."""
    logs = [file.path for file in host.value(DirectoryEntries(directory)) or () if file.name == "ib_logfile0"]
    later = host.value(DirectoryEntries(f"{directory}/#innodb_redo")) or ()
    logs += [file.path for file in later if re.fullmatch(r"#ib_redo\d+", file.name)]
    headers = host.existing(FileStart(path, _CREATOR.stop) for path in logs)
    stamps = [re.sub(rb"[^A-Za-z0-9. ]", b"", header.data[_CREATOR]).decode() for header in headers]
    for file in host.existing(FileText(f"{directory}/{name}") for name in _UPGRADE_FILES):
        stamps += re.findall(r"\d+\.\d+\.\d+(?:-MariaDB)?", file.text)
    stamps = [stamp for stamp in stamps if re.match(r"(MySQL |MariaDB )?\d+\.\d+\.\d+", stamp)]
    if not stamps:
        return None
    newest = max(stamps, key=version_numbers)
    return Component.MARIADB if "MariaDB" in newest else Component.MYSQL, dotted(version_numbers(newest))


def of_environment(variables: Mapping[str, str]) -> Release | None:
    """Return the release that the variables of the image name; None if they name none."""
    for component, name in ((Component.MARIADB, "MARIADB_VERSION"), (Component.MYSQL, "MYSQL_VERSION")):
        if numbers := version_numbers(variables.get(name, "")):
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
