"""Find saved packages that do not fit the update level of a host, before anything is uploaded.

A subpackage such as cyrus-sasl-md5 requires exactly its own release of cyrus-sasl-lib, which a minimal host already
has. Other kinds of requirements are left to rpm, which refuses the whole installation if one is unmet.

Source: rpm 4.11.3, `rpmdsCompare` in lib/rpmds.c.
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from runbook.errors import StepFailed
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.packages import ProvidedVersions
from runbook.steps.rpm_header import Tag, header_of
lazy from runbook.site.software import SavedPackage, Software

_COMPARISON, _EQUAL = 0b1110, 0b1000


class _Capabilities(NamedTuple):
    """The names that a package provides, and the exact version that it requires of others."""

    provided: frozenset[str]
    required: dict[str, str]


def require_fit(software: Software, packages: Sequence[SavedPackage], host: HostFacts) -> None:
    """Raise StepFailed if one of `packages` requires an exact version of something that the host has in another."""
    capabilities = {package.name: _read_capabilities(software.path(package)) for package in packages}
    provided_together = {name for own in capabilities.values() for name in own.provided}
    needed = sorted({name for own in capabilities.values() for name in own.required} - provided_together)
    host.load(map(ProvidedVersions, needed))
    installed = {name: versions for name in needed if (versions := host.value(ProvidedVersions(name)))}
    conflicts = {
        package: f"the saved {package} requires {name} {version}, but the host has {', '.join(sorted(installed[name]))}"
        for package, own in capabilities.items()
        for name, version in own.required.items()
        if name in installed
        if not any(_is_same_version(version, present) for present in installed[name])
    }
    if conflicts:
        hint = (
            f"install {', '.join(conflicts)} from the installation medium of this host, and run again; "
            "or reinstall the host with the same OS updates as the old hosts"
        )
        raise StepFailed("; ".join(conflicts.values()), hint)


def _is_same_version(required: str, provided: str) -> bool:
    """Return whether two texts `[EPOCH:]VERSION[-RELEASE]` agree. A missing version or release matches any."""
    pairs = zip(required.removeprefix("0:").split("-"), provided.removeprefix("0:").split("-"), strict=False)
    return not provided or all(left == right for left, right in pairs)


def _read_capabilities(path: Path) -> _Capabilities:
    """Return what an RPM file provides, and the exact versions that it requires of other packages."""
    header = header_of(path)
    provided = frozenset(name.decode(errors="replace") for name in header.strings(Tag.PROVIDENAME))
    names = (name.decode(errors="replace") for name in header.strings(Tag.REQUIRENAME))
    listed = zip(names, header.numbers(Tag.REQUIREFLAGS), header.strings(Tag.REQUIREVERSION), strict=False)
    required = {
        name: version.decode(errors="replace")
        for name, flags, version in listed
        if flags & _COMPARISON == _EQUAL and name not in provided
    }
    return _Capabilities(provided, required)
