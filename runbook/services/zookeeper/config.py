"""zoo.cfg: the paths and members of a site, the file as ZooKeeper reads it, and how a running member differs from it.

zoo.cfg is a Java properties file, and `QuorumPeerConfig` trims each key and value: CRLF, trailing blanks, tabs,
escapes, continued lines, `key = value` and `key: value` make no difference. A byte order mark does: it becomes part of
the first key. From 3.5 on the members may be listed in a separate file, which `dynamicConfigFile` names and ZooKeeper
itself writes.

Sources: java.util.Properties.load (Java SE API); QuorumPeerConfig.parseProperties, QuorumPeer.QuorumServer,
QuorumHierarchical and ConfCommand of 3.4.6 and 3.8; zkServer.sh of 3.4.6.
"""

import posixpath
import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from fnmatch import fnmatchcase
from functools import cached_property

from runbook.services.common.machines import MachineReport
from runbook.site import Site

BOM = b"\xef\xbb\xbf".decode("latin-1")
"""A byte order mark of UTF-8 in Latin-1, the charset of properties files."""

OWN = ("tickTime", "initLimit", "syncLimit", "dataDir", "clientPort")
"""The settings of zoo.cfg that the parameters define, besides the members."""

DIRECTORIES = ("dataDir", "dataLogDir")
"""The settings that name the directories with a member's data."""

PROCESS = "QuorumPeerMain"
"""Part of the command line of every ZooKeeper server."""

_BLANKS = "".join(map(chr, range(33)))
"""The characters that Java's String.trim() removes."""

DEFAULTS: Mapping[str, str] = {
    "maxClientCnxns": "60",
    "electionAlg": "3",
    "quorumListenOnAllIPs": "false",
    "syncEnabled": "true",
    "autopurge.snapRetainCount": "3",
    "autopurge.purgeInterval": "0",
    "standaloneEnabled": "true",
    "reconfigEnabled": "false",
    "localSessionsEnabled": "false",
    "localSessionsUpgradingEnabled": "false",
    "sslQuorum": "false",
    "portUnification": "false",
    "clientPortListenBacklog": "-1",
    "observerMasterPort": "0",
}
"""The defaults of ZooKeeper for settings that zoo.cfg does not contain (QuorumPeerConfig of 3.4.6 and 3.8)."""

_HARMLESS_PROPERTIES = (
    *("log.dir", "log.file", "root.logger", "console.threshold", "log.threshold", "tracelog.*"),
    *("4lw.commands.whitelist", "admin.*"),
)
"""Java properties `zookeeper.…` that are not foreign: zkServer.sh sets them, or they only affect queries."""


# of a site


def zoo_cfg_path(site: Site) -> str:
    return f"{site.zookeeper.conf_dir}/zoo.cfg"


def pid_file(site: Site) -> str:
    """Return the file to which zkServer.sh writes the process id."""
    return f"{site.zookeeper.pid_dir}/zookeeper_server.pid"


def myid_path(site: Site) -> str:
    return f"{site.zookeeper.data_dir}/myid"


def server_lines(site: Site) -> dict[str, str]:
    """Return the lines `server.N` of zoo.cfg (2.2.2): the address, quorum port and election port of each member."""
    zookeeper = site.zookeeper
    return {
        f"server.{host.myid}": f"{host.address}:{zookeeper.quorum_port}:{zookeeper.election_port}"
        + (":observer" if host.observer else "")
        for host in site.having("zookeeper")
    }


# the file


@dataclass(frozen=True)
class PropertyLine:
    """A setting in a properties file, and the range of its lines: index `first` is included, `end` is not."""

    key: str
    value: str
    first: int
    end: int


def natural_lines(text: str) -> list[str]:
    """Return the lines of a properties file, including their line ends (LF, CR or CRLF)."""
    return re.findall(r"[^\r\n]*(?:\r\n|\r|\n)|[^\r\n]+", text)


def parse_settings(text: str) -> Iterator[PropertyLine]:
    """Yield the settings of a properties file (in Latin-1), with keys and values trimmed as ZooKeeper does."""
    lines = natural_lines(text)
    index = 0
    while index < len(lines):
        first, line = index, lines[index].rstrip("\r\n").lstrip(" \t\f")
        index += 1
        if not line or line[0] in "#!":
            continue
        while re.search(r"(?<!\\)(?:\\\\)*\\$", line):  # an odd number of backslashes continues the line
            line = line[:-1]
            if index < len(lines):
                line += lines[index].rstrip("\r\n").lstrip(" \t\f")
                index += 1
        match = re.match(r"((?:\\.|[^\\=: \t\f])*)[ \t\f]*[=:]?[ \t\f]*(.*)", line, re.DOTALL)
        assert match is not None  # the pattern matches any text
        yield PropertyLine(_unescape(match[1]).strip(_BLANKS), _unescape(match[2]).strip(_BLANKS), first, index)


def _unescape(text: str) -> str:
    """Return a key or value of a properties file with its backslash escapes decoded."""

    def replacement(escape: re.Match[str]) -> str:
        if escape[1]:
            return chr(int(escape[1], 16))
        return {"t": "\t", "n": "\n", "r": "\r", "f": "\f"}.get(escape[2], escape[2])

    return re.sub(r"\\(?:u([0-9a-fA-F]{4})|(.))", replacement, text, flags=re.DOTALL)


@dataclass(frozen=True)
class ServerLine:
    """The value of `server.N`: `host:port:port[:type][;[host:]port]`; from 3.6 on several hosts, separated by `|`."""

    addresses: tuple[tuple[str, int, int | None], ...]
    """Host, quorum port, election port."""
    observer: bool = False
    client_port: int | None = None

    @classmethod
    def parse(cls, value: str) -> ServerLine | None:
        """Parse a value; return None if ZooKeeper would refuse it."""
        hosts, _, client = value.partition(";")
        pattern = r"(\[[^\]]+\]|[^:\[\]]+):(\d+)(?::(\d+))?(?::(participant|observer))?"
        matches = [re.fullmatch(pattern, host.strip(), re.IGNORECASE) for host in hosts.split("|")]
        port = re.fullmatch(r"(?:.*:)?(\d+)", client.strip())
        valid = [match for match in matches if match]
        if len(valid) < len(matches) or (client.strip() and not port):
            return None
        addresses = tuple((match[1].lower(), int(match[2]), int(match[3]) if match[3] else None) for match in valid)
        observer = any((match[4] or "").lower() == "observer" for match in valid)
        return cls(addresses, observer, int(port[1]) if port else None)

    def means(self, desired: str, client_port: int, machine: MachineReport | None = None) -> bool:
        """Return whether this line describes the same member as `desired`, even if it is written differently.

        `desired` is a value of `server_lines`, and `client_port` the site's port for clients. Two names or
        addresses are the same if they resolve alike on `machine`, the host that has this line.
        """
        other = ServerLine.parse(desired)
        return (
            other is not None
            and other._resolve_endpoints(machine) <= self._resolve_endpoints(machine)
            and self.observer == other.observer
            and self.client_port in (None, client_port)
        )

    def _resolve_endpoints(self, machine: MachineReport | None) -> set[tuple[frozenset[str], int, int | None]]:
        """Return the IPs, quorum port and election port of each host of the line. An unresolved name stands
        for itself.
        """
        return {
            (frozenset((machine.resolve(host) if machine else ()) or (host,)), quorum_port, election_port)
            for host, quorum_port, election_port in self.addresses
        }


@dataclass(frozen=True)
class ZooCfg:
    """The content of zoo.cfg, or of its dynamic file. If a setting is given twice, the last one counts.

    `machine`: what the names of the members mean on the host of the file (`ConfigFiles.joined`).
    """

    text: str = field(repr=False)
    machine: MachineReport | None = field(default=None, repr=False, compare=False)

    @classmethod
    def parse(cls, content: bytes, machine: MachineReport | None = None) -> ZooCfg:
        return cls(content.decode("latin-1"), machine)

    @cached_property
    def values(self) -> dict[str, str]:
        """The settings by name."""
        return {setting.key: setting.value for setting in parse_settings(self.text)}

    @property
    def servers(self) -> dict[str, str]:
        """The lines `server.N`, by name."""
        return {key: value for key, value in self.values.items() if re.fullmatch(r"server\.\d+", key)}

    @property
    def voters(self) -> dict[str, ServerLine]:
        """The valid lines `server.N` that are not observers, by name."""
        lines = {key: ServerLine.parse(value) for key, value in self.servers.items()}
        return {key: line for key, line in lines.items() if line is not None and not line.observer}

    @property
    def groups(self) -> dict[str, str]:
        """The lines `group.N` and `weight.N` of a hierarchical quorum."""
        return {key: value for key, value in self.values.items() if re.match(r"(group|weight)\.\d+$", key)}

    def joined(self, dynamic: ZooCfg | None) -> ZooCfg:
        """Return this file and its dynamic file, if there is one, as one `ZooCfg`."""
        return self if dynamic is None else replace(self, text=f"{self.text}\n{dynamic.text}")

    @property
    def dynamic_file(self) -> str | None:
        """The path of the file with the members; None if they are in zoo.cfg."""
        return self.values.get("dynamicConfigFile")


def same_path(path: str, other: str) -> bool:
    """Return whether two paths differ only in slashes, `.` and `..`."""
    return bool(path) and posixpath.normpath(path) == posixpath.normpath(other)


# members


def member_differences(
    servers: Mapping[str, str], desired: Mapping[str, str], client_port: int, machine: MachineReport | None = None
) -> dict[str, tuple[str, str]]:
    """Return the members that differ from the desired ones, by name (`server.N`): current and desired line.

    A missing line is an empty string. An additional observer is ignored: it does not count towards the majority.
    """
    differences = {}
    for key in dict.fromkeys((*desired, *servers)):
        server = ServerLine.parse(servers.get(key, ""))
        if key not in desired:
            if server is None or not server.observer:
                differences[key] = (servers[key], "")
        elif server is None or not server.means(desired[key], client_port, machine):
            differences[key] = (servers.get(key, ""), desired[key])
    return differences


def could_split(config: ZooCfg, site: Site, new_hosts: Collection[str], gone: str = "") -> bool:
    """Return whether the voters of a zoo.cfg and those of the site can form two majorities without a common member.

    During a rolling restart both lists are in use, so each majority could elect a leader. Voters are compared by id,
    because a line may use a different name for the same host. The exception is `new_hosts`, whose zoo.cfg lists no
    members: if such a host reuses a voter's id but has a different address, it counts as a separate machine. `gone`
    is the name `server.N` of a voter that will never run again.
    """
    current, lines = config.voters, server_lines(site)
    desired = {f"server.{host.myid}": host.name for host in site.having("zookeeper") if not host.observer}
    common = {
        key
        for key in current.keys() & desired.keys()
        if desired[key] not in new_hosts or current[key].means(lines[key], site.zookeeper.client_port, config.machine)
    }
    machines = len(desired) + len(current.keys() - common - {gone})
    return (len(current) // 2 + 1) + (len(desired) // 2 + 1) <= machines


@dataclass(frozen=True)
class VotingRule:
    """The rule for a quorum: more than half of the voters.

    With `groups` (a hierarchical quorum), members form a quorum if they have more than half of the weight in each of
    more than half of the groups (QuorumHierarchical.containsQuorum).
    """

    voters: frozenset[int]
    groups: tuple[frozenset[int], ...]
    weights: Mapping[int, int]

    @classmethod
    def of(cls, voters: Iterable[int], config: ZooCfg) -> VotingRule:
        groups, weights = [], {}
        for key, value in config.groups.items():
            kind, _, number = key.partition(".")
            if kind == "group":
                groups.append(frozenset(int(member) for member in value.split(":") if member.strip().isdecimal()))
            elif value.isdecimal():
                weights[int(number)] = int(value)
        return cls(frozenset(voters), tuple(groups), weights)

    def is_quorum(self, members: Collection[int]) -> bool:
        present = self.voters.intersection(members)
        if not self.groups:
            return len(present) > len(self.voters) // 2

        def weight(numbers: Iterable[int]) -> int:
            return sum(self.weights.get(number, 1) for number in numbers)

        counted = [group for group in self.groups if weight(group)]
        won = [group for group in counted if 2 * weight(group & present) > weight(group)]
        return 2 * len(won) > len(counted)


# foreign settings


def foreign_settings(config: ZooCfg, allowed: Collection[str], desired: Mapping[str, str]) -> dict[str, str]:
    """Return the zoo.cfg settings that are not set by the parameters, not at their default, and not `allowed`.

    `allowed` contains names, in which `*` and `?` are wildcards. `desired` contains the lines `server.N` of the site.
    """
    values = config.values
    tick = values.get("tickTime", "")
    ticks = int(tick) if tick.isdecimal() else 0

    def expected(key: str, value: str) -> bool:
        match key:
            case "dynamicConfigFile" | "peerType":
                return True
            case "admin.enableServer":  # the runbook may have switched it off
                return value == "false"
            case "dataLogDir":
                return same_path(value, values.get("dataDir", ""))
            case "minSessionTimeout" | "maxSessionTimeout":
                return value in ("-1", str(SESSION_TICKS[key] * ticks))
        return key in OWN or key in desired or DEFAULTS.get(key, "\0").lower() == value.lower()

    return {key: value for key, value in values.items() if not expected(key, value) and not _matches_any(key, allowed)}


SESSION_TICKS = {"minSessionTimeout": 2, "maxSessionTimeout": 20}


def foreign_properties(command: str, allowed: Collection[str]) -> dict[str, str]:
    """Return the foreign Java properties of a process by name: `-Dzookeeper.NAME=…` and `-Djute.maxbuffer=…`."""
    properties = re.findall(r"(?:^|\s)-D(?:zookeeper\.|(?=jute\.))([^\s=]+)(?:=(\S*))?", command)
    return {name: value for name, value in properties if not _matches_any(name, (*_HARMLESS_PROPERTIES, *allowed))}


def _matches_any(name: str, patterns: Iterable[str]) -> bool:
    return any(fnmatchcase(name, pattern) for pattern in patterns)
