"""Files of a registry that a full disk or a crash has left without their content.

One such file makes pulls of its image fail with status 500, and ends every garbage collection with a message that does
not name it (distribution/distribution#1960).

Source: `registry/storage/paths.go` and `linkedblobstore.go` of distribution: a `link` file contains a digest.
"""

import re
from collections.abc import Iterator

from runbook._util.hashing import sha256
from runbook._util.shell_text import Sh, sh
from runbook.cluster.causes import KnownCause
from runbook.engine.probes import values
from runbook.services.registry.location import LAYOUT
from runbook.views.findings import Finding

DEADLINE = 600.0
"""Seconds for reading all link files."""

_SOURCE = "distribution/distribution#1960"
EMPTY_BLOB = KnownCause(
    "registry.blob-empty",
    "a blob of the registry is empty",
    hint="move the file aside, restart the registry's container, and push the images with this blob again",
    on_host="mv {path} {path}.empty",
    source="the sizes of the registry's files",
)
EMPTY_LINK = KnownCause(
    "registry.link-empty",
    "a link file of the registry contains no digest",
    hint="take the digest from the file's path, and write it into the file",
    on_host="printf {digest} > {path}",
    source=_SOURCE,
)
EMPTY_TAG = KnownCause(
    "registry.tag-empty",
    "the file of a tag contains no digest",
    hint="push this tag again; or write the digest of its last image to the file, as sha256:HEX without a newline",
    on_host="ls -lt {index}",
    source=_SOURCE,
)
DAMAGES = (EMPTY_BLOB, EMPTY_LINK, EMPTY_TAG)


def damaged_script(data_dir: str) -> Sh:
    """Return the sh text whose output `damaged_files` reads. It changes nothing."""
    root, empty_blob = f"{data_dir}/{LAYOUT}", f"*/{sha256(b'')}/*"
    return sh(t"""\
if [ -d {root}/repositories ]; then
  grep -raLE --include=link '^sha[0-9]+:[0-9a-f]{{64,}}$' {root}/repositories | sort | sed 's/^/damaged=/'
fi
if [ -d {root}/blobs ]; then
  find {root}/blobs -type f -name data -empty ! -path {empty_blob} | sort | sed 's/^/damaged=/'
fi
""")


def damaged_files(host: str, output: str) -> Iterator[Finding]:
    """Yield a finding for each damaged file, with the command that repairs it."""
    for path in values(output, "damaged"):
        if path.endswith("/data"):
            yield EMPTY_BLOB.finding(host, path, path=path)
        elif named := re.search(r"/(sha\d+)/([0-9a-f]{64,})/link$", path):
            yield EMPTY_LINK.finding(host, path, path=path, digest=f"{named[1]}:{named[2]}")
        else:
            yield EMPTY_TAG.finding(host, path, index=f"{path.removesuffix('/current/link')}/index/sha256")
