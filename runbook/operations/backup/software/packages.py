"""Get the RPM file of each installed package: the original if it can be found, otherwise a rebuilt one.

Sources: rpm(8) of 4.11; yum(8) of 3.4.3 ('--downloadonly'); tar(1) of 1.26.
"""

from __future__ import annotations

import os
import tarfile
import tempfile
from collections.abc import Callable, Collection, Mapping, Sequence
from fnmatch import fnmatchcase
from functools import partial
from itertools import chain, pairwise
from pathlib import Path
from typing import IO

from runbook.errors import StepFailed
from runbook.events import emit
from runbook.hashing import file_sha256, sha256
from runbook.operations.backup.software.harvest import ASKED, Harvest, files_in
from runbook.operations.backup.software.inventory import InstalledPackage
from runbook.operations.backup.software.parsing import parse_package
from runbook.operations.backup.software.rebuilding import Rebuild, build_of
from runbook.paths import open_regular
from runbook.remote.hosts import Hosts, Output
from runbook.remote.probes import values
from runbook.remote.ssh.shell import heredoc, quote
from runbook.remote.ssh.state_directory import state_path
from runbook.remote.ssh.streams import CHUNK, read_stream
from runbook.steps.rpm_header import MAGIC, header_in
from runbook.store.blobs import writing

OMITTED = (
    *(f"/etc/{name}/*" for name in ("mesos", "mesos-master", "mesos-slave", "mesos-agent", "marathon", "docker")),
    *(f"/etc/default/{name}" for name in ("mesos", "mesos-master", "mesos-slave", "mesos-agent", "marathon", "docker")),
    *(f"/etc/sysconfig/{name}" for name in ("docker", "docker-storage", "docker-network")),
)
"""Patterns of the files that a rebuilt package lacks if they were changed.

They may contain a password. Also, rpm would take their content for the vendor's, and an upgrade would replace it.
The part `configuration` has them, and a rollout writes what the programs need.
"""

# Only the installed build is taken, with intact digests. yum downloads, and installs nothing.
_ORIGINALS = r"""
found=$(mktemp -d -p /var/tmp) || exit 1
trap 'rm -rf "$found"' EXIT
trap 'exit 1' HUP INT TERM PIPE
mkdir "$found/builds" "$found/downloads"
take() {
  while IFS= read -r file; do
    build=$(rpm -qp --nosignature --qf '%{SHA1HEADER}' "$file" 2>/dev/null) || continue
    case $wanted in (*" $build="*) ;; (*) continue;; esac
    [ -e "$found/builds/$build" ] || ! rpm -K --nosignature "$file" >/dev/null 2>&1 ||
      ln -s "$file" "$found/builds/$build"
    beat
  done
}
find /var/cache/yum /var/cache/dnf "$artifacts" -type f -name '*.rpm' 2>/dev/null | take
find /root -maxdepth 2 -type f -name '*.rpm' 2>/dev/null | take
set --
for pair in $wanted; do [ -e "$found/builds/${pair%%=*}" ] || set -- "$@" "${pair#*=}"; done
if [ $# -gt 0 ]; then
  timeout -k 10 240 yum -y -q --setopt='*.skip_if_unavailable=1' --setopt=timeout=10 --setopt=retries=1 \
    --downloadonly --downloaddir="$found/downloads" reinstall "$@" >/dev/null 2>&1 </dev/null
  beat; find "$found/downloads" -type f -name '*.rpm' | take
fi
tar -chf - --hard-dereference -C "$found/builds" .
"""

_STATE = r"""
export LC_ALL=C
header=$(rpm -q --qf '%{HEADERIMMUTABLE}' "$package") || { echo "$header" >&2; exit 1; }
echo "header=$header"
rpm -V --nodeps --noscripts "$package" 2>&1 | while IFS= read -r line; do
  echo "verify=$line"
  [ ! -f "/${line#*/}" ] || echo "content=$(sha256sum < "/${line#*/}")"
done
"""

_FILES = r"""
paths() {{
  base64 -d {paths}
}}
paths | while IFS= read -r file; do [ ! -f "$file" ] || printf '%s\0' "$file"; done |
  tar -chPf - --hard-dereference --null -T -
"""


def originals_script(packages: Collection[InstalledPackage]) -> str:
    """Return the sh text that prints a tar archive of the original files that a host can get, named by their builds."""
    wanted = "".join(f" {package.build}={package}" for package in sorted(packages))
    return f"wanted={quote(wanted)}; artifacts={quote(state_path('artifacts'))}{_ORIGINALS}"


def state_script(package: InstalledPackage) -> str:
    """Return the sh text that prints the header of a package, and how its files differ from it."""
    return f"package={quote(str(package))}{_STATE}"


def files_script(paths: Collection[str]) -> str:
    """Return the sh text that prints a tar archive of those of these files that exist."""
    return _FILES.format(paths=heredoc(b"".join(os.fsencode(path) + b"\n" for path in paths)))


def save_packages(harvest: Harvest, hosts: Hosts, holders: Mapping[InstalledPackage, Sequence[str]]) -> None:
    """Add the file of each package, or enter it in `harvest.lacks`. Raises BackupError if the store cannot be written.

    holders: the names of the hosts that have each package.
    """
    left = {package.build: package for package in holders if not harvest.reuse(package.file, package.build)}

    def add_original(build: str, content: IO[bytes], source: str) -> None:
        if package := left.get(build):
            chunks = iter(partial(content.read, CHUNK), b"")
            harvest.add(package.file, build, chunks, parse_package, source, rebuilt=package.rebuilt)
            del left[build]

    def search(host: str) -> None:
        if wanted := [package for package in left.values() if host in holders[package][:ASKED]]:
            stream = read_stream(hosts.session(host), originals_script(wanted), "original packages")
            for name, _, content in files_in(stream, host):
                add_original(name.removeprefix("./"), content, host)

    def try_source(source: str, save: Callable[[str], None]) -> None:
        if reason := harvest.attempt(source, save):
            emit(event="note", text=f"trying another source of packages: {reason}")

    for artifact in hosts.site.artifacts.values():
        if build := _build_in(artifact.file, artifact.sha256):
            with open_regular(artifact.file) as file:
                try_source("artifacts", partial(add_original, build, file))
    for host in hosts:
        try_source(host.name, search)
    for package in left.values():
        _save_rebuilt(harvest, hosts.only(*holders[package][:ASKED]), package)


def _build_in(path: Path, digest: str) -> str | None:
    """Return the build of an RPM file on this machine; None if it is something else, missing, or has another digest."""
    try:
        with open_regular(path) as file:
            build = build_of(MAGIC + header_in(file))
        return build if file_sha256(path) == digest else None
    except (OSError, ValueError):
        return None


def identity_of(state: str) -> str:
    """Return a digest of the output of `state_script`, without the contents of `OMITTED`.

    The manifest is not encrypted, and would let its reader test guesses of a password in them.
    """

    def is_omitted(line: str) -> bool:
        return any(fnmatchcase(line, f"verify=* {pattern}") for pattern in OMITTED)

    lines = pairwise(["", *state.splitlines()])
    kept = (line for before, line in lines if not (line.startswith("content=") and is_omitted(before)))
    return sha256("\n".join(kept).encode())


def _save_rebuilt(harvest: Harvest, hosts: Hosts, package: InstalledPackage) -> None:
    outputs = hosts.run(state_script(package), deadline=600)
    least_changed_first = sorted(outputs, key=lambda host: len(values(outputs[host].stdout, "verify")))
    harvest.take(package.item, least_changed_first, lambda host: _rebuild(harvest, hosts, host, package, outputs[host]))


def _rebuild(harvest: Harvest, hosts: Hosts, host: str, package: InstalledPackage, output: Output) -> None:
    place, hint = f"{host}: cannot rebuild {package}", "put its RPM file into /root of that host, and back up again"
    if not output.ok:
        raise StepFailed(f"{place}: {output.failure()}", hint)
    identity = identity_of(output.stdout)
    if harvest.reuse(package.file, identity):
        return
    try:
        header = bytes.fromhex("".join(values(output.stdout, "header")))
        if build_of(MAGIC + header) != package.build:
            raise ValueError("the header in the database of rpm has another digest")
        rebuild = Rebuild(header)
        stream = read_stream(hosts.session(host), files_script(rebuild.files), f"files of {package.name}")
        directory = harvest.writer.store.blobs.temporary
        # The file has no name, so nothing unencrypted stays if this process is killed.
        with writing(directory), tempfile.TemporaryFile(dir=directory) as scratch:
            chunks = rebuild.package(str(package), files_in(stream, host), scratch, OMITTED)
            whole = chain([next(chunks)], chunks)  # all files are read before the first chunk
            facts = {"verify": list(values(output.stdout, "verify")), "changed_settings": rebuild.changed_settings}
            harvest.add(package.file, identity, whole, parse_package, host, rebuilt=True, **facts)
    except (ValueError, tarfile.TarError) as error:
        raise StepFailed(f"{place}: {error}", hint) from error
