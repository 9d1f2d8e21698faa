"""The messages in the log of a registry that ends, or that fails requests."""

from __future__ import annotations

import re

from runbook.services.common.known_failures import KnownFailure

_SOURCE = "distribution 2.8.2 and 3.1.1: registry/registry.go, registry/handlers/app.go, the filesystem driver"


def _known(name: str, pattern: str, cause: str, hint: str) -> KnownFailure:
    return KnownFailure(name, re.compile(pattern), cause, hint, _SOURCE)


AT_START: tuple[KnownFailure, ...] = (
    _known(
        "configuration",
        r"configuration error: |^panic: (?:readonly|uploadpurging|Unable to parse upload purge|StorageDriver not)",
        "its configuration is missing or invalid",
        "run section 7.3, which removes variables and commands that the parameters lack; if it finds no difference, "
        "correct the configuration in the image",
    ),
    _known(
        "certificate",
        r"(?:fatal|FATA).*(?:tls: |open \S+\.pem: )",
        "it cannot use its certificate or key",
        "run section 7.3, which writes both from registry.tls",
    ),
    _known(
        "users",
        r"unable to configure authorization",
        "it cannot read its users",
        "remove invalid lines from /etc/registry/htpasswd, then run section 7.3",
    ),
)
"""Why a registry ends at its start."""

OF_STORAGE: tuple[KnownFailure, ...] = (
    _known(
        "disk full",
        r"no space left on device|disk quota exceeded",
        "the registry's disk is full",
        "free space or inodes on the disk of registry.data_dir (df, df -i); then delete tags and collect garbage",
    ),
    _known(
        "disk fails",
        r"read-only file system|input/output error|stale (?:NFS )?file handle",
        "the file system of the registry's directory fails",
        "read `dmesg`, and repair or mount it again; then restart the registry's container",
    ),
    _known(
        "open files",
        r"too many open files",
        "the registry has too many open files",
        "restart its container; if that happens again, raise LimitNOFILE of Docker's unit",
    ),
)
"""Why a running registry answers with status 500."""
