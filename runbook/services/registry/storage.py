"""Files of a registry that a full disk or a crash has left without their content.

One such file makes pulls of its image fail with status 500, and ends every garbage collection with a message that does
not name it (distribution/distribution#1960).

Source: `registry/storage/paths.go` and `linkedblobstore.go` of distribution: a `link` file contains a digest.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from runbook.findings import Finding, Severity
from runbook.hashing import sha256
from runbook.remote.hosts import Hosts
from runbook.remote.probes import values
from runbook.remote.ssh.shell import quote
from runbook.services.registry.location import LAYOUT, RegistrySettings
from runbook.wording import first

DEADLINE = 600.0
"""Seconds for reading all link files."""

_DAMAGED = """\
if [ -d {root}/repositories ]; then
  grep -raLE --include=link '^sha[0-9]+:[0-9a-f]{{64,}}$' {root}/repositories | sort | sed 's/^/damaged=/'
fi
if [ -d {root}/blobs ]; then
  find {root}/blobs -type f -name data -empty ! -path '*/{empty}/*' | sort | sed 's/^/damaged=/'
fi
"""


def damaged_script(data_dir: str) -> str:
    """Return the sh text whose output `damaged_files` reads. It changes nothing."""
    return _DAMAGED.format(root=quote(f"{data_dir}/{LAYOUT}"), empty=sha256(b""))


def damaged_files(host: str, output: str) -> Iterator[Finding]:
    """Yield a finding for each damaged file, with the command that repairs it."""
    for path in values(output, "damaged"):
        if path.endswith("/data"):
            hint = (
                f"run `rm -r {quote(path.removesuffix('/data'))}`, restart the registry's container, and push the "
                "images with this blob again"
            )
            yield Finding(host, "a blob of the registry is empty", path, hint)
            continue
        if named := re.search(r"/(sha\d+)/([0-9a-f]{64,})/link$", path):
            hint = f"its path has the digest: run `printf {named[1]}:{named[2]} > {quote(path)}`"
        else:
            hint = (
                "push this tag again; or write the digest of its last image to the file, as sha256:HEX without a "
                f"newline: {path.removesuffix('/current/link')}/index/sha256 lists its images"
            )
        yield Finding(host, "a link file of the registry contains no digest", path, hint)


def findings(hosts: Hosts) -> Iterator[Finding]:
    """Yield the damaged files on the registry's host. Raises nothing."""
    if not hosts.having("registry"):
        return
    settings = RegistrySettings.ask(hosts)
    if settings.unknown:
        host, hint = hosts.site.having("registry")[0].name, "check the host and the registry's container"
        yield Finding(host, "the registry's files could not be read", settings.problem, hint, Severity.UNKNOWN)
    if settings.directory is None:
        return
    for host, output in hosts.run(damaged_script(settings.directory), deadline=DEADLINE).items():
        yield from damaged_files(host, output.stdout)
        if reason := output.failure() if output.error else first(output.stderr.splitlines(), 3):
            hint = f"check the host and the disk of {settings.directory}"
            yield Finding(host, "the registry's files could not be read", reason, hint, Severity.UNKNOWN)
