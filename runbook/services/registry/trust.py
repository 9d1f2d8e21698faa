"""Which registries Docker trusts on each host, and whether that is what the site requires (document 7.2).

Docker reads `insecure-registries` from /etc/docker/daemon.json, or `--insecure-registry` from its command line. **If
both are set, Docker does not start** ('the following directives are specified both as a flag and in the configuration
file'). So it matters where the flag comes from: a packaged unit that was edited as in the document, a drop-in, or a
variable of /etc/sysconfig/docker.

With `security: tls` Docker needs the site's CA as /etc/docker/certs.d/HOST:PORT/ca.crt, a file that it reads at every
connection. The registry must then not be listed as insecure, because Docker does not verify the certificates of
insecure registries.

Sources: dockerd's reference ('Daemon configuration file', 'Configuration reload behavior'), 'Test an insecure registry'
and 'Verify repository client with certificates' of Docker's documentation; systemd.unit(5), systemd.exec(5).
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import PurePosixPath
from typing import Any

import pandas as pd

from runbook.hashing import sha256
from runbook.remote.hosts import Hosts
from runbook.remote.probes import values
from runbook.remote.ssh.shell import decoded, facts, quote
from runbook.services.common.daemon.unit_file import assignments, expanded, split_words
from runbook.services.common.versions import version_numbers
from runbook.services.docker import client as docker
from runbook.services.docker.client import SETTINGS, DaemonState
from runbook.services.docker.steps import REGISTRY_DROP_IN
from runbook.site import Site
from runbook.views.tables import Table

KEY = "insecure-registries"
FLAG = "--insecure-registry"
DROPIN = REGISTRY_DROP_IN
VARIABLE = "RUNBOOK_INSECURE_REGISTRIES"
"""The variable with which the runbook's drop-in adds flags to the command of the unit."""
CERTIFICATES = "/etc/docker/certs.d"
_SHELLS = frozenset({"sh", "bash", "dash"})
_LOOPBACK = frozenset({"127.0.0.0/8", "::1/128"})  # always trusted by Docker

RELOADS = (17, 6)
"""The first version that reloads the list of insecure registries without a restart."""


@dataclass(frozen=True)
class Trust(DaemonState):
    """The registries that Docker trusts on one host, according to its unit, daemon.json, and the daemon itself.

    - `command`: the ExecStart of Docker's unit, without the runbook's own drop-in.
    - `flags`: the insecure registries in `command`.
    - `sources`: the unit and environment files that contain `--insecure-registry`.
    - `by_shell`: a shell starts Docker, and may add flags.
    - `added`: the insecure registries in the runbook's drop-in; None without this drop-in.
    - `overridden_by`: a later drop-in that makes the runbook's drop-in ineffective.
    - `listed`: the insecure registries in daemon.json; None if it does not have this key.
    - `settings_file`: the configuration file that Docker reads.
    - `reported`: the insecure registries that the running daemon reports; None if it does not (before 1.13).
    - `arguments`: the insecure registries on the command line of the running daemon.
    - `ca`: the SHA-256 of the installed CA file for the registry; empty without this file.
    """

    command: str = ""
    flags: tuple[str, ...] = ()
    sources: tuple[str, ...] = ()
    added: tuple[str, ...] | None = None
    overridden_by: str = ""
    listed: tuple[str, ...] | None = None
    settings_file: str = SETTINGS
    reported: tuple[str, ...] | None = None
    arguments: tuple[str, ...] = ()
    by_shell: bool = False
    ca: str = ""

    @classmethod
    def _fields(cls, text: str) -> dict[str, Any]:
        present, unit = facts(text), DockerUnit.read(text)
        listed = docker.settings_of(present).get(KEY)
        return super()._fields(text) | {
            "command": unit.command,
            "flags": insecure_flags(unit.words),
            "sources": unit.sources,
            "added": None if unit.own_flags is None else insecure_flags(unit.own_flags.split()),
            "overridden_by": unit.overridden_by,
            "listed": tuple(map(str, listed)) if isinstance(listed, list) else None,
            "settings_file": _option(unit.words, "--config-file") or SETTINGS,
            "reported": reported_registries(present.get("registries", "")),
            "arguments": insecure_flags(docker.arguments_of(present)),
            "by_shell": PurePosixPath("".join(unit.words[:1])).name in _SHELLS,
            "ca": present.get("ca", ""),
        }

    @property
    def unclear(self) -> bool:
        """True if a file contains the flag but a shell starts Docker, so that Docker may or may not get the flag."""
        return self.by_shell and bool(self.sources)

    @property
    def reloads(self) -> bool:
        """Whether the daemon reloads daemon.json without a restart, and reports the result."""
        return self.reported is not None and version_numbers(self.version) >= RELOADS

    @property
    def effective(self) -> tuple[str, ...]:
        """The insecure registries of the running daemon; before 1.13 those of its command line and daemon.json."""
        if self.reported is not None:
            return self.reported
        return tuple(dict.fromkeys((*self.arguments, *(self.listed or ()))))


@dataclass(frozen=True)
class DockerUnit:
    """The settings in the files of Docker's unit, without the runbook's own drop-in.

    `command` is the last ExecStart, `variables` are the environment variables, and `sources` the files that contain
    `--insecure-registry`. `own_flags` are the flags that the runbook's drop-in adds (None without this drop-in), and
    `overridden_by` is a later drop-in that sets ExecStart.
    """

    command: str = ""
    variables: Mapping[str, str] = field(default_factory=dict)
    sources: tuple[str, ...] = ()
    own_flags: str | None = None
    overridden_by: str = ""

    @classmethod
    def read(cls, output: str) -> DockerUnit:
        """Parse the lines `unit=BASE64 PATH` and `environment=BASE64 PATH` that the probe prints.

        Of several unit files with the same name, the first one counts.
        """
        units: dict[str, tuple[str, str]] = {}  # by file name; the first file of each name counts
        for line in values(output, "unit"):
            content, _, path = line.partition(" ")
            units.setdefault(PurePosixPath(path).name, (path, decoded(content)))
        own_name = PurePosixPath(DROPIN).name
        own = units.pop(own_name, None)
        files = [units.pop("docker.service")] if "docker.service" in units else []
        files += [units[name] for name in sorted(units)]
        command, overridden_by, variables = "", "", dict[str, str]()
        for path, text in files:
            starts = _settings(text, "ExecStart")
            command = starts[-1] if starts else command
            overridden_by = path if any(starts) and PurePosixPath(path).name > own_name else overridden_by
            variables |= assignments(_settings(text, "Environment"))
        for line in values(output, "environment"):
            content, _, path = line.partition(" ")
            files.append((path, decoded(content)))
            variables |= assignments(files[-1][1].splitlines())
        sources = tuple(path for path, text in files if FLAG in _uncommented(text))
        own_flags = None if own is None else assignments(_settings(own[1], "Environment")).get(VARIABLE, "")
        return cls(command, variables, sources, own_flags, overridden_by)

    @property
    def words(self) -> tuple[str, ...]:
        """The words of the command, with variables replaced as systemd does."""
        return tuple(expanded(split_words(self.command), self.variables))


def insecure_flags(words: Sequence[str]) -> tuple[str, ...]:
    """Return the insecure registries on a command line of dockerd, without duplicates."""
    flags = []
    for position, word in enumerate(words):
        if match := re.fullmatch(r"--?insecure-registry(?:=(.*))?", word):
            flags.append(match[1] if match[1] is not None else "".join(words[position + 1 : position + 2]))
    return tuple(dict.fromkeys(filter(None, flags)))


def covers(entry: str, address: str) -> bool:
    """Return whether `entry`, an insecure registry, covers the registry at `address` (HOST:PORT).

    It does if it is the same address, or a network that contains the host. An entry without a port covers only ports 80
    and 443.
    """
    entry = re.sub(r"^https?://", "", entry).rstrip("/")
    if entry == address:
        return True
    try:
        return "/" in entry and ipaddress.ip_address(address.rpartition(":")[0]) in ipaddress.ip_network(entry, False)
    except ValueError:
        return False


def trusts(entries: Iterable[str], address: str) -> bool:
    """Return whether any of these insecure registries covers the registry at `address`."""
    return any(covers(entry, address) for entry in entries)


def same_host(entry: str, address: str) -> bool:
    """Return whether an entry has the registry's host but another port."""
    return entry != address and entry.rpartition(":")[0] == address.rpartition(":")[0]


def reported_registries(text: str) -> tuple[str, ...] | None:
    """Return the insecure registries in the RegistryConfig of `docker info`, or None if it is empty."""
    config = docker.json_object(text)
    if not config:
        return None
    single = [name for name, index in (config.get("IndexConfigs") or {}).items() if index.get("Secure") is False]
    return (*single, *(config.get("InsecureRegistryCIDRs") or ()))


def of(hosts: Hosts, address: str) -> dict[str, Trust]:
    """Return the `Trust` of each host by host name, for the registry at `address` (HOST:PORT).

    If a host does not answer, its `Trust` has a `problem`.
    """
    return {host: Trust.read(output) for host, output in hosts.run(probe(address)).items()}


def probe(address: str) -> str:
    """Return the sh text whose output `Trust.read` reads, for the registry at `address`."""
    return docker.PROBE + _PROBE.format(ca=quote(f"{CERTIFICATES}/{address}/ca.crt"))


# Reads the files themselves, because `systemctl cat` does not show drop-ins that systemd has not loaded yet, but would
# load before a restart of Docker.
_PROBE = """\
for d in /etc/systemd/system /run/systemd/system /usr/lib/systemd/system /lib/systemd/system; do
  for f in "$d/docker.service" "$d"/docker.service.d/*.conf; do
    [ -f "$f" ] || continue
    echo "unit=$(content "$f") $f"
    sed -n 's/^EnvironmentFile=-\\{{0,1\\}}//p' "$f" | while read -r e; do
      [ -f "$e" ] && echo "environment=$(content "$e") $e"
    done
  done
done
s=$(sha256sum < {ca} 2>/dev/null) && echo "ca=${{s%% *}}"
case $unit in (*ActiveState=active*)
  echo "registries=$(docker info -f '{{{{json .RegistryConfig}}}}' 2>/dev/null)"
esac
exit 0
"""


# judging


def judge(site: Site, trust: Trust, ca: bytes = b"") -> tuple[bool, str]:
    """Return whether the running Docker of a host trusts the site's registry as required, and the reason.

    `ca` is the content of the site's CA file, for TLS.
    """
    address = site.registry_address or ""
    if trust.problem:
        return False, trust.problem
    if not trust.installed:
        return False, "Docker is not installed"
    if trust.pid is None:
        return False, "Docker is not running"
    insecurely = trusts(trust.effective, address)
    if site.registry.security == "insecure":
        if insecurely:
            return True, "insecure"
        configured = trusts((*trust.flags, *(trust.added or ()), *(trust.listed or ())), address)
        return False, "configured, but Docker must be restarted" if configured else "no"
    if not trust.ca:
        return False, "the CA is missing"
    if trust.ca != sha256(ca):
        return False, "another CA is installed"
    return (False, "insecure: Docker does not verify the certificate") if insecurely else (True, "by the CA")


def table(site: Site, trusts_by_host: Mapping[str, Trust], ca: bytes = b"") -> Table:
    """Return which registries Docker trusts on each host, and whether the site's is trusted as required."""
    address = site.registry_address or ""
    rows = [(host, *_row(site, trust, address, ca)) for host, trust in trusts_by_host.items()]
    columns = ["host", "Docker", f"trusts {address}", "configured in", "insecure registries", "notes"]
    return Table(
        pd.DataFrame(rows, columns=columns), f"registries that Docker trusts ({site.registry.security})", (columns[2],)
    )


def _row(site: Site, trust: Trust, address: str, ca: bytes) -> tuple[str, str, str, str, str]:
    trusted, reason = judge(site, trust, ca)
    mark = "✓" if trusted else "✗" if trust.installed or trust.problem else "–"
    entries = [entry for entry in trust.effective if entry not in _LOOPBACK]
    if site.registry.security == "tls":
        places = [f"{CERTIFICATES}/{address}/ca.crt"] if trust.ca else []
    else:
        places = [*trust.sources] if trusts(trust.flags, address) else []
        places += [DROPIN] if trusts(trust.added or (), address) else []
        places += [SETTINGS] if trusts(trust.listed or (), address) else []
    notes = [f"⚠ {entry} is the same host with another port" for entry in entries if same_host(entry, address)]
    if (trust.flags or trust.added) and trust.listed is not None:
        notes.append(f"⚠ {FLAG} and {KEY} in {SETTINGS} are both set: Docker will not start again")
    return trust.version, f"{mark} {reason}", "\n".join(places), ", ".join(entries), "\n".join(notes)


# unit files


def _option(words: Sequence[str], name: str) -> str:
    for position, word in enumerate(words):
        if word == name:
            return "".join(words[position + 1 : position + 2])
        if word.startswith(f"{name}="):
            return word.removeprefix(f"{name}=")
    return ""


def _uncommented(text: str) -> str:
    return "\n".join(line for line in text.splitlines() if not line.lstrip().startswith(("#", ";")))


def _settings(text: str, name: str) -> list[str]:
    """Return the values of a setting in the [Service] section of a unit file, with continued lines joined."""
    section, entries = "", []
    for line in re.sub(r"\\\n\s*", " ", _uncommented(text)).splitlines():
        if header := re.fullmatch(r"\s*\[(.+)\]\s*", line):
            section = header[1]
        key, equals, value = line.partition("=")
        if section == "Service" and equals and key.strip() == name:
            entries.append(value.strip())
    return entries
