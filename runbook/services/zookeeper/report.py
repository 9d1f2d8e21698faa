"""A member's report for the diagnosis. One read-only script per host prints it."""

from __future__ import annotations

import base64
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import cached_property

from runbook.findings import Finding
from runbook.remote.hosts import Output
from runbook.remote.probes import LISTENERS, OWN_NAMES, Listener, listeners, timed, values
from runbook.remote.ssh.shell import facts, quote
from runbook.services.common.machines import MachineReport
from runbook.services.zookeeper import process
from runbook.services.zookeeper.config import (
    PROCESS,
    ServerLine,
    ZooCfg,
    names_probe,
    pid_file,
    same_path,
    server_lines,
    zoo_cfg_path,
)
from runbook.site import HostParameters, Site

_LOG, _SNAPSHOT, _SNAPSHOT_END = "5a4b4c47", "5a4b534e", "000000012f"
"""In hex: the first bytes of a transaction log (ZKLG) and of a snapshot (ZKSN), and the last bytes of a complete
snapshot, a string of length 1, `/` (FileTxnLog.TXNLOG_MAGIC, FileSnap.SNAP_MAGIC, Util.isValidSnapshot)."""


# paths that zookeeper-env.sh changes

ENVIRONMENT = r"""
sed -n -e 's/^[[:space:]]*\(export[[:space:]]\{{1,\}}\)\{{0,1\}}ZOOPIDFILE=/zookeeper_env=ZOOPIDFILE /p' \
  -e 's/^[[:space:]]*\(export[[:space:]]\{{1,\}}\)\{{0,1\}}ZOO_LOG_DIR=/zookeeper_env=ZOO_LOG_DIR /p' \
  {conf}/zookeeper-env.sh 2>/dev/null
"""
"""Prints the variables for zkServer.sh in zookeeper-env.sh, in order."""


def moved(site: Site, text: str) -> Iterator[tuple[str, str, str]]:
    """Yield cause, evidence and hint if the pid file or log directory in zookeeper-env.sh is not the expected one.

    `text` is the output of ENVIRONMENT. Ambari's file sets /var/run/zookeeper and /var/log/zookeeper. Values that
    contain variables are ignored. Source: zkEnv.sh and zkServer.sh of 3.4.6.
    """
    file, expected, log_dir = f"{site.zookeeper.conf_dir}/zookeeper-env.sh", pid_file(site), site.zookeeper.log_dir
    variables = {}
    for line in values(text, "zookeeper_env"):
        name, _, value = line.partition(" ")
        variables[name] = re.sub(r"""^(?:"([^"]*)"|'([^']*)'|([^\s#;]*)).*""", r"\1\2\3", value)
    pids, logs = variables.get("ZOOPIDFILE", ""), variables.get("ZOO_LOG_DIR", "")
    if pids and "$" not in pids and not _same_run_path(pids, expected):
        directory, _, name = pids.rpartition("/")
        hint = f"set zookeeper.pid_dir to {directory}"
        if name != expected.rpartition("/")[2]:
            hint = f"set ZOOPIDFILE there to {expected}"
        yield "zkServer.sh writes another pid file", f"{file} has ZOOPIDFILE={pids}, expected {expected}", hint
    if logs and "$" not in logs and not _same_run_path(logs, log_dir):
        evidence = f"{file} has ZOO_LOG_DIR={logs}, expected {log_dir}"
        yield "ZooKeeper logs to another directory", evidence, f"set zookeeper.log_dir to {logs}"


def _same_run_path(path: str, other: str) -> bool:
    """Return whether two paths are the same; /var/run is a link to /run."""
    return len({re.sub(r"^/var/run(?=/|$)", "/run", name.rstrip("/")) for name in (path, other)}) == 1


# the report

_DATA_FILES = r"""
data_files() {
  (cd "$1/version-2" 2>/dev/null && ls -t | head -n 40) | while read -r f; do
    p=$1/version-2/$f
    case $f in (log.*|snapshot.*|*Epoch) ;; (*) continue;; esac
    begin=; for byte in $(od -An -v -tx1 -N 4 "$p"); do begin=$begin$byte; done
    end=; for byte in $(tail -c 5 "$p" | od -An -v -tx1); do end=$end$byte; done
    stat -c "$2=$f %s %U ${begin:--} ${end:--}" "$p"
  done
}
"""

COMPLAINTS = r"""
complaints() {
  for kind in log out; do
    f=$(ls -t "$1"/*zookeeper*."$kind" 2>/dev/null | head -n 1)
    [ -n "$f" ] || continue
    tail -n 4000 "$f" | awk '
      /Reading configuration from/ { n = 0 }
      / - (INFO|DEBUG) / || /^[ \t]+(at |\.\.\. )/ || !NF { next }
      { line[n++] = substr($0, 1, 300) }
      END { for (i = (n > 30 ? n - 30 : 0); i < n; i++) print "complaint=" line[i] }'
  done
}
"""
"""Defines `complaints DIRECTORY`: prints the warnings and errors of each log since the last start, without stack
frames."""

_PROBE = r"""
desired=$data
own_names {addresses}
echo "user=$(member_user)"
for p in $(host_processes {process}); do
  if [ "$p" = "$(pid_of)" ] || ! c=$(config_of "$p") || [ "$c" = "$(readlink -f "$conf/zoo.cfg")" ]; then echo "runs=$p"
  else echo "neighbour=$p $c"
  fi
done
echo "unit=$(running_unit)"
if [ -e "$pids" ]; then
  pid=$(head -c 20 "$pids" | tr -cd '0-9'); echo "pidfile=$pid"
  [ -n "$pid" ] && [ -d "/proc/$pid" ] && echo "pidprocess=$(command_of "$pid")"
  if [ -n "$pid" ] && in_container "$pid"; then echo pidcontained=yes; fi
  if pid_of >/dev/null; then
    c=$(tr '\0' '\n' < "/proc/$pid/cmdline" | tail -n 1); f=$c; [ "${{c#/}}" != "$c" ] || f=/proc/$pid/cwd/$c
    [ "$(readlink -f "$f")" = "$(readlink -f "$conf/zoo.cfg")" ] || echo "runswith=$pid $c"
  fi
fi
data=; txns=
if [ -r "$conf/zoo.cfg" ]; then
  echo "cfg=$(head -c 262144 "$conf/zoo.cfg" | base64 -w 0)"
  data=$(setting dataDir "$conf/zoo.cfg"); [ -z "$data" ] || data=$(absolute "$data")
  txns=$(setting dataLogDir "$conf/zoo.cfg"); [ -z "$txns" ] || txns=$(absolute "$txns")
  f=$(setting dynamicConfigFile "$conf/zoo.cfg")
  if [ -n "$f" ]; then
    f=$(absolute "$f"); echo "dynamicfile=$f"
    [ -r "$f" ] && echo "dynamic=$(head -c 262144 "$f" | base64 -w 0)"
  fi
else echo "nocfg=$conf/zoo.cfg"
fi
data=${{data:-$desired}}; txns=${{txns:-$data}}
echo "data=$data"; echo "txns=$txns"; echo "desired=$desired"
echo "data_at=$(resolve "$data")"; echo "txns_at=$(resolve "$txns")"; echo "desired_at=$(resolve "$desired")"
for d in "$data" "$conf"; do if [ -f "$d/myid" ]; then echo "myid=$d $(head -c 40 "$d/myid" | tr '\n' ' ')"; fi; done
if [ -d "$data" ]; then
  [ -w "$data" ] && echo writable=yes
  echo "owner=$(stat -L -c %U "$data")"
  data_files "$data" file
else echo nodata=yes
fi
if [ "$(resolve "$txns")" != "$(resolve "$data")" ]; then
  if [ -d "$txns" ]; then data_files "$txns" txnfile; else echo notxns=yes; fi
fi
for d in "$data" "$txns" "$logs"; do
  [ -d "$d" ] && df -Pk "$d" | awk -v d="$d" 'NR == 2 {{ print "disk=" $4, d }}'
  [ -d "$d" ] && df -Pi "$d" | awk -v d="$d" 'NR == 2 && $2 > 0 {{ print "inodes=" $4, d }}'
done
complaints "$logs"
:
"""


def probe(site: Site) -> str:
    """Return the sh text that prints a member's report."""
    zookeeper = site.zookeeper
    script = ENVIRONMENT.format(conf=quote(zookeeper.conf_dir)) + _PROBE.format(
        addresses=" ".join(quote(host.address) for host in site.having("zookeeper")),
        process=PROCESS,
    )
    script += names_probe(zoo_cfg_path(site), server_lines(site).values())
    return timed(LISTENERS + OWN_NAMES + process.functions(site) + _DATA_FILES + COMPLAINTS + script)


@dataclass(frozen=True)
class DataFile:
    """A file of version-2: name, size in bytes, owner, and its first four and last five bytes in hex."""

    name: str
    size: int
    owner: str
    begin: str
    end: str

    def damage(self) -> str | None:
        """Return what is wrong with the file, judging by its first and last bytes; None if they are correct."""
        if self.size == 0:
            return f"{self.name} is empty"
        if self.name.startswith("log.") and self.begin != _LOG:
            return f"{self.name} is not a transaction log"
        plain = self.name.startswith("snapshot.") and not self.name.endswith((".gz", ".snappy"))
        if plain and (self.begin != _SNAPSHOT or self.end != _SNAPSHOT_END):
            return f"{self.name} is not a complete snapshot"
        return None


@dataclass(frozen=True)
class MemberReport:
    """The output of `probe` on one host."""

    site: Site
    host: HostParameters
    output: Output

    def finding(self, cause: str, evidence: str, hint: str) -> Finding:
        """Return a finding about this host."""
        return Finding(self.host.name, cause, evidence, hint)

    @property
    def text(self) -> str:
        """The output as text."""
        return self.output.stdout

    @cached_property
    def facts(self) -> Mapping[str, str]:
        """The values that occur only once in the report, by name."""
        return facts(self.text)

    @cached_property
    def running(self) -> tuple[int, ...]:
        """The ids of the member's processes: not those in containers, nor the `neighbours`."""
        return tuple(map(int, values(self.text, "runs")))

    @cached_property
    def neighbours(self) -> dict[int, str]:
        """The other ZooKeepers of the host: the path of each one's zoo.cfg by the id of its process."""
        lines = (line.partition(" ") for line in values(self.text, "neighbour"))
        return {int(pid): path for pid, _, path in lines}

    @property
    def user(self) -> str:
        """The user as which the member runs, or will start."""
        return self.facts.get("user", "root")

    @property
    def stores(self) -> tuple[str, ...]:
        """The directories version-2: that of the snapshots, and that of the transaction logs if it is another."""
        same = self.facts["data_at"] == self.facts["txns_at"]
        return tuple(f"{directory}/version-2" for directory in ((self.data,) if same else (self.data, self.txns)))

    @cached_property
    def zoo_cfg(self) -> ZooCfg:
        """zoo.cfg, with the members of its dynamic file if there is one."""
        static = ZooCfg.parse(base64.b64decode(self.facts.get("cfg", "")), MachineReport.read(self.text))
        dynamic = self.facts.get("dynamic")
        return static.joined(ZooCfg.parse(base64.b64decode(dynamic)) if dynamic is not None else None)

    @property
    def data(self) -> str:
        """The data directory: dataDir in zoo.cfg, or else the directory in the parameters."""
        return self.facts.get("data", "")

    @property
    def txns(self) -> str:
        """The directory of the transaction logs: dataLogDir in zoo.cfg, or else the data directory."""
        return self.facts.get("txns", "")

    @property
    def same_data_dir(self) -> bool:
        """Whether dataDir in zoo.cfg is the directory in the parameters, even if it is written differently."""
        if "dataDir" not in self.zoo_cfg.values:
            return False
        current, desired = self.facts["data_at"], self.facts["desired_at"]
        return current == desired if current and desired else same_path(self.data, self.facts["desired"])

    @property
    def client_port(self) -> str:
        """The port for clients, from zoo.cfg or from the member's own line in the dynamic file."""
        own = ServerLine.parse(self.zoo_cfg.servers.get(f"server.{self.host.myid}", ""))
        return self.zoo_cfg.values.get("clientPort", str(own.client_port or "") if own else "")

    @cached_property
    def myids(self) -> dict[str, str]:
        """The content of each `myid` file, by its directory."""
        directories = sorted((self.data, self.site.zookeeper.conf_dir), key=len, reverse=True)  # they may have blanks
        line = rf"(?m)^myid=({'|'.join(map(re.escape, directories))})( .*)?$"
        return {directory: content.strip() for directory, content in re.findall(line, self.text)}

    @cached_property
    def files(self) -> tuple[DataFile, ...]:
        """The files in version-2 of the data directory, the newest first."""
        return self._files("file")

    @cached_property
    def txn_files(self) -> tuple[DataFile, ...]:
        """The files in version-2 of dataLogDir, if that is another directory."""
        return self._files("txnfile")

    def _files(self, key: str) -> tuple[DataFile, ...]:
        rows = (line.rsplit(" ", 4) for line in values(self.text, key))
        return tuple(DataFile(name, int(size), owner, begin, end) for name, size, owner, begin, end in rows)

    @cached_property
    def listeners(self) -> tuple[Listener, ...]:
        """The processes that listen at TCP ports, as far as the host shows them."""
        return listeners(self.text) or ()

    @cached_property
    def complaints(self) -> tuple[str, ...]:
        """The warnings and errors in the logs since the last start."""
        return values(self.text, "complaint")
