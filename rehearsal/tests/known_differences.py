"""Where a replay may differ from its recording. An entry that names a recording which does not differ fails."""

from __future__ import annotations

from typing import NamedTuple


class KnownDifference(NamedTuple):
    recordings: str  # PROGRAM/NAME, with wildcards
    place: str  # a regular expression
    reason: str


KNOWN = (
    KnownDifference("marathon-1.1.1/body-broken-400", "body.details", "the text comes from the JSON parser"),
    # Debian's registry 2.8.2 replaces 2.3.0.
    KnownDifference("registry-2.3.0/oci-put", "status|headers.*|body", "2.3.0 refuses OCI manifests"),
    KnownDifference(
        "registry-2.3.0/list-converted",
        "headers.(docker-content-digest|etag)",
        "2.3.0 announces the digest of the list, but sends one of its images",
    ),
    *(
        KnownDifference(f"registry-2.3.0/{name}", "headers.content-type", "an old Go gives an empty body a type")
        for name in ("manifest-put", "mount", "delete")
    ),
)
