"""Which registries Docker trusts on each host, and whether that is what the site requires (2016 guide, 7.2).

Docker reads `insecure-registries` from /etc/docker/daemon.json, or `--insecure-registry` from its command line. **If
both are set, Docker does not start** ('the following directives are specified both as a flag and in the configuration
file'). So it matters where the flag comes from: a packaged unit that was edited as in the 2016 guide, a drop-in, or a
variable of /etc/sysconfig/docker.

With `security: tls` Docker needs the site's CA as /etc/docker/certs.d/HOST:PORT/ca.crt, a file that it reads at every
connection. The registry must then not be listed as insecure, because Docker does not verify the certificates of
insecure registries.

Sources: dockerd's reference ('Daemon configuration file', 'Configuration reload behavior'), 'Test an insecure registry'
and 'Verify repository client with certificates' of Docker's documentation; systemd.unit(5), systemd.exec(5).
"""

import ipaddress
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import PurePosixPath

lazy import pandas as pd

from runbook._util.hashing import sha256
from runbook.engine.hosts import Hosts
from runbook.hosts.facts import HostFacts, Unknown
from runbook.hosts.facts.docker import SETTINGS, DockerInfo, daemon_json, daemon_options
from runbook.hosts.facts.files import FileDigest, FileText, text_of
from runbook.services.common.daemon.unit_file import assignments, service_lines, split_words
from runbook.services.common.versions import version_numbers
from runbook.services.docker.client import DaemonState
from runbook.services.docker.restart import QUERY
from runbook.services.docker.steps import REGISTRY_DROP_IN
from runbook.site import Site
from runbook.site.as_found import TRUST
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
    - `sources`: the files of the unit, and those that it names, that contain `--insecure-registry`.
    - `by_shell`: a shell starts Docker, and may add flags.
    - `added`: the insecure registries in the runbook's drop-in; None without this drop-in.
    - `overridden_by`: a later drop-in that makes the runbook's drop-in ineffective.
    - `listed`: the insecure registries in daemon.json; None if it does not have this key.
    - `settings_file`: the configuration file that Docker reads.
    - `reported`: the insecure registries that the running daemon reports; None if it does not (before 1.12).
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
    def for_registry(cls, host: HostFacts, address: str) -> Trust:
        """Read a host, for the registry at `address` (HOST:PORT). Raises StepFailed if its unit is unknown."""
        ca = FileDigest(f"{CERTIFICATES}/{address}/ca.crt")
        host.load([*QUERY.needed_facts, FileText(SETTINGS), FileText(DROPIN), ca])
        launch = replace(QUERY, without=DROPIN).read(host)
        launch.require_known()
        state = cls.of(host)
        words = launch.next_start.arguments if launch.next_start else ()
        commands = [*_find_unit_settings(path, launch.files, "ExecStart") for path in launch.unit_files]
        command, place = commands[-1] if commands else ("", "")
        is_later = place.endswith(".conf") and PurePosixPath(place).name > PurePosixPath(DROPIN).name
        is_wrapped = launch.next_start is not None and launch.next_start.place != place
        listed = daemon_json(host).get(KEY)
        return replace(
            state,
            command=command,
            flags=insecure_flags(words),
            sources=tuple(path for path, text in launch.files.items() if FLAG in _strip_comments(text)),
            added=_read_dropin_entries(host),
            overridden_by=place if is_later else "",
            listed=tuple(map(str, listed)) if isinstance(listed, list) else None,
            settings_file=dict(daemon_options(words)).get("--config-file", SETTINGS),
            reported=host.need(DockerInfo()).insecure_registries if state.version else None,
            arguments=insecure_flags(launch.process.arguments if launch.process else ()),
            by_shell=is_wrapped or PurePosixPath("".join(split_words(command)[:1])).name in _SHELLS,
            ca=host.value(ca) or "",
        )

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
        """The insecure registries of the running daemon; before 1.12 those of its command line and daemon.json."""
        if self.reported is not None:
            return self.reported
        return tuple(dict.fromkeys((*self.arguments, *(self.listed or ()))))


def _read_dropin_entries(host: HostFacts) -> tuple[str, ...] | None:
    """Return the insecure registries that the runbook's drop-in adds; None if the host has no such file."""
    text = text_of(host, DROPIN)
    if text is None:
        return None
    words = [*split_words(line) for line, _ in _find_unit_settings(DROPIN, {DROPIN: text}, "Environment")]
    return insecure_flags(["dockerd", *assignments(words).get(VARIABLE, "").split()])


def insecure_flags(command: Sequence[str]) -> tuple[str, ...]:
    """Return the insecure registries on a command line of dockerd, without duplicates."""
    entries = (value for name, value in daemon_options(command) if name == FLAG and value not in ("", "true"))
    return tuple(dict.fromkeys(entries))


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


def of(hosts: Hosts, address: str) -> dict[str, Trust]:
    """Return the `Trust` of each host by host name, for the registry at `address` (HOST:PORT).

    If a host does not answer, its `Trust` has a `problem`.
    """
    return {
        host: Trust(problem=str(trust)) if isinstance(trust, Unknown) else trust
        for host, trust in hosts.examine(lambda host: Trust.for_registry(host, address)).items()
    }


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


def clients(hosts: Hosts) -> Hosts:
    """Return the Docker hosts, except those that `as_found` lists as not trusting the registry."""
    found, dockers = hosts.site.as_found.get(TRUST, {}), hosts.having("docker")
    if not found:
        return dockers
    return dockers.only(*(host.name for host in dockers if found.get(host.name) != absence(hosts.site)))


def absence(site: Site) -> str:
    """Return the `as_found` value of a host without trust. It stops matching once the registry moves or gets TLS."""
    return f"none at {site.registry_address} ({site.registry.security})"


def table(site: Site, trusts_by_host: Mapping[str, Trust], ca: bytes = b"") -> Table:
    """Return which registries Docker trusts on each host, and whether the site's is trusted as required."""
    address = site.registry_address or ""
    rows = [(host, *_format_row(site, trust, address, ca)) for host, trust in trusts_by_host.items()]
    columns = ["host", "Docker", f"trusts {address}", "configured in", "insecure registries", "notes"]
    return Table(
        pd.DataFrame(rows, columns=columns), f"registries that Docker trusts ({site.registry.security})", (columns[2],)
    )


def _format_row(site: Site, trust: Trust, address: str, ca: bytes) -> tuple[str, str, str, str, str]:
    """Return the cells of one host: Docker's version, the verdict, the files, the insecure registries, and notes."""
    trusted, reason = judge(site, trust, ca)
    if trusted:
        mark = "✓"
    elif trust.installed or trust.problem:
        mark = "✗"
    else:
        mark = "–"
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


def _strip_comments(text: str) -> str:
    return "\n".join(line for line in text.splitlines() if not line.lstrip().startswith(("#", ";")))


def _find_unit_settings(path: str, files: Mapping[str, str], name: str) -> list[tuple[str, str]]:
    """Return the values of a setting in a file of the unit, each with its file. Continued lines lose their indent."""
    joined = {file: re.sub(r"\\\n\s*", " ", _strip_comments(text)) for file, text in files.items()}
    return [(value, place) for key, value, place in service_lines(path, joined) if key == name]
