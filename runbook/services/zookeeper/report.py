"""A member's processes, data files and logs, which the rules read in addition to `HostMember`."""

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import cached_property

from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.files import FileEnds, text_of
from runbook.hosts.facts.logs import LogEnd
from runbook.secrets import mask
from runbook.services.zookeeper.config import ServerLine, pid_file, same_path
from runbook.services.zookeeper.member import (
    HostMember,
    config_of,
    entries,
    newest_first,
    server_processes,
)
from runbook.site import HostParameters, Site

_LOG, _SNAPSHOT, _SNAPSHOT_END = b"ZKLG", b"ZKSN", b"\0\0\0\1/"
"""The first bytes of a transaction log (ZKLG) and of a snapshot (ZKSN), and the last bytes of a complete
snapshot, a string of length 1, `/` (FileTxnLog.TXNLOG_MAGIC, FileSnap.SNAP_MAGIC, Util.isValidSnapshot)."""

START_LINE = "Reading configuration from"
"""What a member logs when it starts."""
_NEWEST = 40
"""The number of files in version-2 that are examined."""
_LOG_END = 1 << 19
"""The bytes at the end of a log that are searched: about 4000 lines."""
_NO_COMPLAINT = re.compile(r" - (INFO|DEBUG) |^[ \t]+(at |\.\.\. )|^\s*$")


# paths that zookeeper-env.sh changes


def moved(site: Site, text: str) -> Iterator[tuple[str, str, str]]:
    """Yield cause, evidence and hint if the pid file or log directory in zookeeper-env.sh is not the expected one.

    `text` is the content of that file. Ambari's file sets /var/run/zookeeper and /var/log/zookeeper. Values that
    contain variables are ignored. Source: zkEnv.sh and zkServer.sh of 3.4.6.
    """
    file, expected, log_dir = f"{site.zookeeper.conf_dir}/zookeeper-env.sh", pid_file(site), site.zookeeper.log_dir
    variables = {}
    for name, value in re.findall(r"(?m)^[ \t]*(?:export[ \t]+)?(ZOOPIDFILE|ZOO_LOG_DIR)=(.*)", text):
        variables[name] = re.sub(r"""^(?:"([^"]*)"|'([^']*)'|([^\s#;]*)).*""", r"\1\2\3", value)
    pids, logs = variables.get("ZOOPIDFILE", ""), variables.get("ZOO_LOG_DIR", "")
    if pids and "$" not in pids and not _is_same_path(pids, expected):
        directory, _, name = pids.rpartition("/")
        hint = f"set zookeeper.pid_dir to {directory}"
        if name != expected.rpartition("/")[2]:
            hint = f"set ZOOPIDFILE there to {expected}"
        yield "zkServer.sh writes another pid file", f"{file} has ZOOPIDFILE={pids}, expected {expected}", hint
    if logs and "$" not in logs and not _is_same_path(logs, log_dir):
        evidence = f"{file} has ZOO_LOG_DIR={logs}, expected {log_dir}"
        yield "ZooKeeper logs to another directory", evidence, f"set zookeeper.log_dir to {logs}"


def _is_same_path(path: str, other: str) -> bool:
    """Return whether two paths are the same; /var/run is a link to /run."""
    return len({re.sub(r"^/var/run(?=/|$)", "/run", name.rstrip("/")) for name in (path, other)}) == 1


# the report


def complaints(host: HostFacts, directory: str) -> tuple[str, ...]:
    """Return up to 30 warnings and errors each from the newest `.log` and the newest `.out` in a directory.

    They are the last since the member's start, within the final 512 KB: masked, shortened, and without stack frames.
    """
    warnings = []
    for log in host.existing(LogEnd(path, _LOG_END) for path in newest_logs(host, directory)):
        warnings += warnings_among(since_last_start(log.lines))
    return tuple(warnings)


def newest_logs(host: HostFacts, directory: str) -> list[str]:
    """Return the paths of the newest log and of the newest console output in a directory."""
    kinds = [newest_first(entries(host, directory, f"*zookeeper*.{kind}")) for kind in ("log", "out")]
    return [files[0].path for files in kinds if files]


def since_last_start(lines: Sequence[str]) -> Sequence[str]:
    """Return the lines of a log from the member's last start on; all if they show no start."""
    starts = [number for number, line in enumerate(lines) if START_LINE in line]
    return lines[max(starts, default=0) :]


def warnings_among(lines: Iterable[str]) -> list[str]:
    """Return the last 30 lines that are not INFO, DEBUG, blank or stack frames, masked and cut to 300 characters."""
    warnings = [line for line in lines if not _NO_COMPLAINT.search(line)]
    return [mask(line)[:300] for line in warnings[-30:]]


@dataclass(frozen=True)
class DataFile:
    """A file of version-2: name, size in bytes, owner, and its first and last bytes."""

    name: str
    size: int
    owner: str
    begin: bytes
    end: bytes

    def damage(self) -> str | None:
        """Describe the file's damage, judging by its first and last bytes; None if they are correct."""
        if self.size == 0:
            return f"{self.name} is empty"
        if self.name.startswith("log.") and not self.begin.startswith(_LOG):
            return f"{self.name} is not a transaction log"
        plain = self.name.startswith("snapshot.") and not self.name.endswith((".gz", ".snappy"))
        if plain and not (self.begin.startswith(_SNAPSHOT) and self.end.endswith(_SNAPSHOT_END)):
            return f"{self.name} is not a complete snapshot"
        return None


def _index_by_zxid(files: Iterable[DataFile], prefix: str) -> dict[int, str]:
    """Return the names of the logs or of the snapshots, by the id of the transaction in each name."""
    matches = (re.fullmatch(rf"{prefix}\.([0-9a-f]+)(?:\.gz|\.snappy)?", file.name) for file in files)
    return {int(match[1], 16): match[0] for match in matches if match}


@dataclass(frozen=True)
class MemberReport:
    """The member on `host`. Each part is fetched when it is first used, and raises FactUnknown by itself."""

    host: HostParameters
    member: HostMember = field(repr=False)

    @property
    def site(self) -> Site:
        return self.member.site

    @property
    def facts(self) -> HostFacts:
        """The reading of its host."""
        return self.member.host

    @property
    def noted_pid(self) -> str | None:
        """The digits in the pid file; None if it is missing."""
        text = self.member.files.pid_text
        return None if text is None else re.sub("[^0-9]", "", text[:20])

    @cached_property
    def running(self) -> tuple[int, ...]:
        """The ids of the member's processes: not those in containers, nor the `neighbours`."""
        return tuple(process.pid for process in server_processes(self.facts) if process.pid not in self.neighbours)

    @cached_property
    def neighbours(self) -> dict[int, str]:
        """The other ZooKeepers of the host: the path of each one's zoo.cfg by the id of its process."""
        others = [process for process in server_processes(self.facts) if process != self.member.process]
        paths = {process.pid: config_of(self.facts, process) for process in others}
        return {pid: path for pid, path in paths.items() if path and not self.member.is_config(path)}

    @property
    def data(self) -> str:
        """The data directory: dataDir in zoo.cfg, or else the directory in the parameters."""
        return self.member.data_dir

    @property
    def txns(self) -> str:
        """The directory of the transaction logs: dataLogDir in zoo.cfg, or else the data directory."""
        return self.member.data_log_dir

    @cached_property
    def stores(self) -> tuple[str, ...]:
        """The directories version-2: that of the snapshots, and that of the transaction logs if it is another."""
        if self.txns == self.data or len(set(self.member.files.resolved(self.data, self.txns))) == 1:
            return (f"{self.data}/version-2",)
        return f"{self.data}/version-2", f"{self.txns}/version-2"

    @property
    def same_data_dir(self) -> bool:
        """Whether dataDir in zoo.cfg is the directory in the parameters, even if it is written differently."""
        if "dataDir" not in self.member.config.values:
            return False
        if self.data == self.site.zookeeper.data_dir:
            return True
        current, desired = self.member.files.resolved(self.data, self.site.zookeeper.data_dir)
        return current == desired if current and desired else same_path(self.data, self.site.zookeeper.data_dir)

    @property
    def client_port(self) -> str:
        """The port for clients, from zoo.cfg or from the member's own line in the dynamic file."""
        config = self.member.config
        own = ServerLine.parse(config.servers.get(f"server.{self.host.myid}", ""))
        return config.values.get("clientPort", str(own.client_port or "") if own else "")

    @cached_property
    def myids(self) -> dict[str, str]:
        """The start of each `myid` file, by its directory."""
        texts = {place: text_of(self.facts, f"{place}/myid") for place in (self.data, self.site.zookeeper.conf_dir)}
        return {place: text[:40].replace("\n", " ").strip() for place, text in texts.items() if text is not None}

    @cached_property
    def files(self) -> tuple[DataFile, ...]:
        """The files in version-2 of the data directory, the newest first."""
        return self._read_data_files(self.stores[0])

    @cached_property
    def txn_files(self) -> tuple[DataFile, ...]:
        """The files in version-2 of dataLogDir, if that is another directory."""
        return self._read_data_files(self.stores[1]) if len(self.stores) > 1 else ()

    @property
    def replayed_logs(self) -> list[str]:
        """The paths of the transaction logs that a start reads after the newest snapshot, the oldest first.

        The name of a log has its first transaction, so that the last one which begins before the snapshot counts too
        (FileTxnLog.FileTxnIterator.init).
        """
        intact = [file for file in self.files if not file.damage()]
        snapshot = max(_index_by_zxid(intact, "snapshot"), default=0)
        logs = _index_by_zxid(self.txn_files or self.files, "log")
        oldest = max((zxid for zxid in logs if zxid <= snapshot), default=0)
        return [f"{self.stores[-1]}/{logs[zxid]}" for zxid in sorted(logs) if zxid >= oldest]

    def _read_data_files(self, store: str) -> tuple[DataFile, ...]:
        """Return the logs, snapshots and epoch files among the 40 newest in `store`, with their first and
        last bytes.
        """
        newest = newest_first(entries(self.facts, store))[:_NEWEST]
        files = [file for file in newest if re.fullmatch(r"log\..*|snapshot\..*|.*Epoch", file.name)]
        self.facts.load(FileEnds(file.path) for file in files)
        return tuple(
            DataFile(file.name, file.size, file.owner, *ends)
            for file in files
            if (ends := self.facts.value(FileEnds(file.path)))  # ZooKeeper may just have purged it
        )

    @cached_property
    def complaints(self) -> tuple[str, ...]:
        """The last warnings and errors since the start, from the newest log and console output (30 of each at most)."""
        return complaints(self.facts, self.site.zookeeper.log_dir)
