"""Get the RPM file of each installed package: the original if it can be found, otherwise a rebuilt one.

Sources: rpm(8) of 4.11; yum(8) of 3.4.3 ('--downloadonly'); tar(1) of 1.26.
"""

import os
import tarfile
import tempfile
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from functools import partial
from itertools import chain
from pathlib import Path
from typing import IO

from runbook._util.hashing import file_sha256, sha256
from runbook._util.paths import open_regular
from runbook._util.pipes import pipeline
from runbook._util.shell_text import sh
from runbook.engine.hosts import Hosts
from runbook.errors import StepFailed
from runbook.events import Note, emit_note
from runbook.hosts.facts import HostFacts, Unknown
from runbook.hosts.facts.files import FileDigest, PathStatus
from runbook.hosts.facts.packages import ChangedFile, ChangedFiles, PackageHeader
from runbook.hosts.ssh.shell import heredoc
from runbook.hosts.ssh.state_directory import state_path
from runbook.hosts.ssh.streams import CHUNK, read_stream
from runbook.operations.backup.archives import require_arrival
from runbook.operations.backup.software.harvest import ASKED, COUNT, Harvest, files_in
from runbook.operations.backup.software.inventory import PackageInUse
from runbook.operations.backup.software.parsing import parse_package
from runbook.operations.backup.software.rebuilding import Rebuild, build_of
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
# yum 3 does not copy from a `file://` repository, and saves each transaction that it does not run in TMPDIR.
_ORIGINALS = r"""
found=$(mktemp -d -p /var/tmp) && [ -d "$found" ] || exit 1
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
  run_yum() {
    LC_ALL=C TMPDIR=$found timeout -k 10 240 \
      yum --setopt='*.skip_if_unavailable=1' --setopt=timeout=10 --setopt=retries=1 "$@" 2>/dev/null </dev/null
  }
  run_yum -y -q --downloadonly --downloaddir="$found/downloads" reinstall "$@" >/dev/null
  beat; find "$found/downloads" -type f -name '*.rpm' | take
  run_yum -C -v repolist | grep '^Repo-baseurl' | grep -o 'file://[^ ,]*' | while IFS= read -r url; do
    for package; do find -H "${url#file://}" -name "$package.rpm" 2>/dev/null; done | take
  done
fi
tar -chf - --hard-dereference -C "$found/builds" .
"""

_EXISTING = r"""while IFS= read -r file; do [ ! -f "$file" ] || printf '%s\0' "$file"; done"""


def originals_script(packages: Collection[PackageInUse]) -> str:
    """Return the sh text that prints a tar archive of the original files that a host can get, named by their builds."""
    wanted = "".join(f" {package.build}={package}" for package in sorted(packages))
    return sh(t"wanted={wanted}; artifacts={state_path('artifacts')}") + _ORIGINALS


def files_script(paths: Collection[str]) -> str:
    """Return the sh text that prints a tar archive of those of these files that exist."""
    names = heredoc(b"".join(os.fsencode(path) + b"\n" for path in paths))
    return pipeline(sh(t"base64 -d {names}"), _EXISTING, "tar -chPf - --hard-dereference --null -T -") + "\n"


def save_packages(harvest: Harvest, hosts: Hosts, holders: Mapping[PackageInUse, Sequence[str]]) -> None:
    """Add each package's file: from an earlier backup, an artifact or a host, or else rebuilt; failing that, enter it
    in `harvest.lacks`. Raises BackupError if the store cannot be written.

    holders: the names of the hosts that have each package.
    """
    unsaved = {package.build: package for package in holders if not harvest.reuse(package.file, package.build)}

    def add_original(build: str, content: IO[bytes], source: str) -> None:
        if package := unsaved.get(build):
            chunks = iter(partial(content.read, CHUNK), b"")
            harvest.add(package.file, build, chunks, parse_package, source, rebuilt=package.rebuilt)
            del unsaved[build]

    def search(host: str) -> None:
        if wanted := [package for package in unsaved.values() if host in holders[package][:ASKED]]:
            stream = read_stream(hosts.session(host), originals_script(wanted), "original packages")
            for name, _, content in files_in(stream, host):
                add_original(name.removeprefix("./"), content, host)

    def try_source(source: str, save: Callable[[str], None]) -> None:
        if reason := harvest.attempt(source, save):
            emit_note(Note.detail(f"trying another source of packages: {reason}"))

    for artifact in hosts.site.artifacts.values():
        if build := _read_build_digest(artifact.file, artifact.sha256):
            with open_regular(artifact.file) as file:
                try_source("artifacts", partial(add_original, build, file))
    for host in hosts:
        try_source(host.name, search)
    for package in unsaved.values():
        _save_rebuilt(harvest, hosts.only(*holders[package][:ASKED]), package)


def _read_build_digest(path: Path, digest: str) -> str | None:
    """Return the build of an RPM file on this machine; None if it is something else, missing, or has another digest."""
    try:
        with open_regular(path) as file:
            build = build_of(MAGIC + header_in(file))
        return build if file_sha256(path) == digest else None
    except OSError, ValueError:
        return None


@dataclass(frozen=True)
class PackageState:
    """The header of an installed package, and each file that differs from it, with its SHA-256 if it is regular."""

    header: bytes = field(repr=False)
    changed: Mapping[ChangedFile, str] = field(repr=False)

    @classmethod
    def read(cls, package: PackageInUse, host: HostFacts) -> PackageState:
        """Read a package on a host. Raises FactUnknown."""
        header, changed = host.need(PackageHeader(str(package))), host.need(ChangedFiles(str(package)))
        regular = [
            file.path for file in host.existing(PathStatus(item.path) for item in changed) if file.kind == "file"
        ]
        host.load(map(FileDigest, regular))
        digests = {path: host.need(FileDigest(path)) for path in regular}
        return cls(header, {file: digests.get(file.path, "") for file in changed})

    @property
    def identity(self) -> str:
        """A digest of the state, without the contents of `OMITTED`. Its form is that of earlier backups.

        The manifest is not encrypted, and would let its reader test guesses of a password in them.
        """
        lines = [f"header={self.header.hex()}"]
        for file, digest in self.changed.items():
            lines.append(f"verify={file}")
            if digest and not any(fnmatchcase(file.path, pattern) for pattern in OMITTED):
                lines.append(f"content={digest}  -")
        return sha256("\n".join(lines).encode())


def _save_rebuilt(harvest: Harvest, hosts: Hosts, package: PackageInUse) -> None:
    """Add a package that is rebuilt on the host with the fewest changed files, or enter it in `harvest.lacks`."""
    states = hosts.examine(partial(PackageState.read, package))
    changes = {host: len(state.changed) for host, state in states.items() if isinstance(state, PackageState)}
    least_changed_first = sorted(states, key=lambda host: changes.get(host, 0))
    harvest.take(
        package.item, least_changed_first, lambda host: _rebuild_from_host(harvest, hosts, host, package, states[host])
    )


def _rebuild_from_host(
    harvest: Harvest, hosts: Hosts, host: str, package: PackageInUse, state: PackageState | Unknown
) -> None:
    """Add an RPM file built from the package's files on `host`, or reuse an equal one. Raises StepFailed."""
    place, hint = f"{host}: cannot rebuild {package}", "put its RPM file into /root of that host, and back up again"
    if isinstance(state, Unknown):
        raise StepFailed(f"{place}: {state}", hint)
    header, identity = state.header, state.identity
    if harvest.reuse(package.file, identity, counted=True):
        return
    try:
        if build_of(MAGIC + header) != package.build:
            raise ValueError("its header in rpm's database does not match the digest that rpm reports for it")
        rebuild = Rebuild(header)
        # `rpm -V` cannot tell what the host has: it is silent on what was never installed, such as manuals.
        present = hosts.reading(host).existing(map(PathStatus, rebuild.files))
        listed = {file.path for file in present if file.kind == "file"}
        stream = read_stream(hosts.session(host), files_script(rebuild.files), f"files of {package.name}")
        directory = harvest.writer.store.blobs.temporary
        # The file has no name, so nothing unencrypted stays if this process is killed.
        with writing(directory), tempfile.TemporaryFile(dir=directory) as scratch:
            files = _require_listed_files(files_in(stream, host), listed, place)
            chunks = rebuild.package(str(package), files, scratch, OMITTED)
            whole = chain([next(chunks)], chunks)  # all files are read before the first chunk
            changes = list(map(str, state.changed))
            facts = {"verify": changes, "changed_settings": rebuild.changed_settings, COUNT: len(listed)}
            harvest.add(package.file, identity, whole, parse_package, host, rebuilt=True, **facts)
    except (ValueError, tarfile.TarError) as error:
        raise StepFailed(f"{place}: {error}", hint) from error


def _require_listed_files(
    files: Iterable[tuple[str, int, IO[bytes]]], listed: Collection[str], place: str
) -> Iterator[tuple[str, int, IO[bytes]]]:
    """Yield the files. At their end, raise StepFailed if one of the `listed` paths was not among them."""
    missing = set(listed)
    for path, size, content in files:
        missing.discard(path)
        yield path, size, content
    require_arrival(place, missing)
