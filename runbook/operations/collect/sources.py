"""What is collected on a host. Each source is a sh text that only reads.

The texts use variables that `gathering.script` exports: the address of the host, the period, and the paths and ports of
the site. A command that may hang runs through `limited`, so that those after it still run. A source whose service is
not on the host prints nothing, and leaves no file.
"""

import posixpath
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from runbook._util.shell_text import Sh, sh
from runbook.engine.hosts import Hosts
from runbook.errors import RunbookError
from runbook.hosts.facts.docker import LEAVE_STOPPED
from runbook.hosts.facts.logs import SYSTEM_LOGS
from runbook.services.common.daemon.containers import DaemonContainer, daemon_containers
from runbook.services.common.daemon.protection import Protection
from runbook.services.common.deployments import instance_url
from runbook.services.mesos.client import master_url, slave_url
from runbook.services.mesos.flags import MASTER, SLAVE, directories
from runbook.site import HostParameters, Site
from runbook.site.roles import ROLE_OF_UNIT


@dataclass(frozen=True)
class HostSource:
    """One source: its output becomes the file `name`. `text` is the sh text that prints it."""

    name: str
    text: str


def variables(site: Site, host: HostParameters, since: int, until: int) -> Mapping[str, object]:
    """Return the variables of the sources on a host. `since` and `until` are in seconds since 1970."""
    site = site.on(host)
    return {
        "since": since,
        "until": until,
        "address": host.address,
        "zookeeper_conf": site.zookeeper.conf_dir,
        "zookeeper_data": site.zookeeper.data_dir,
        "zookeeper_logs": site.zookeeper.log_dir,
        "zookeeper_port": site.zookeeper.client_port,
        "mesos_logs": site.mesos.master.log_dir,
        "program_logs": site.syslog.log_dir,
        "window": _WINDOW,
        "daemons": "",
    }


def log_directories(hosts: Hosts, host: HostParameters) -> dict[str, str]:
    """Return the variables with the log directories that Mesos uses on a host, besides that of the parameters.

    One that cannot be read is left out: the rest of a damaged host is still worth collecting.
    """
    paths: dict[str, str] = {}
    facts = hosts.reading(host.name)
    for program in (program for program in (MASTER, SLAVE) if ROLE_OF_UNIT[program] in host.roles):
        try:
            (path,) = directories(hosts.site, program, "log_dir").on(facts)
        except RunbookError:
            break
        if path not in (hosts.site.on(host).mesos.master.log_dir, *paths.values()):
            paths[f"{ROLE_OF_UNIT[program]}_logs"] = path
    return paths


def containers_of(hosts: Hosts, host: HostParameters) -> list[DaemonContainer]:
    """Return the containers of a host's daemons; none if they cannot be read, so that the rest is still collected."""
    try:
        containers = daemon_containers(hosts.site, hosts.reading(host.name), host.roles)
    except RunbookError:
        return []
    return [container for container in containers.values() if container.details]


def container_variables(containers: Sequence[DaemonContainer]) -> dict[str, str]:
    """Return the sources' variables for daemons in these containers: their names, and ZooKeeper's conf directory."""
    values = {"daemons": " ".join(f"{container.program}:{container.name}" for container in containers)}
    for container in containers:
        if container.config_file:
            values["zookeeper_conf"] = posixpath.dirname(container.config_file)
    return values


# Prints the lines of a log between `begin` and `end` (MMDDhh:mm:ss in the host's time), with the lines without a time
# that follow them. It reads the times of log4j and ISO 8601, of glog, and of syslog. mawk has no intervals such as {4}.
_WINDOW = r"""
function stamp(s) {
  if (s ~ /^[0-9][0-9][0-9][0-9]-[0-9][0-9]-[0-9][0-9][T ][0-9][0-9]:/)
    return substr(s, 6, 2) substr(s, 9, 2) substr(s, 12, 8)
  if (s ~ /^[IWEF][0-9][0-9][0-9][0-9] [0-9][0-9]:/) return substr(s, 2, 4) substr(s, 7, 8)
  if (s ~ /^[A-Z][a-z][a-z] [ 0-9][0-9] [0-9][0-9]:/)
    return sprintf("%02d%02d", (index("JanFebMarAprMayJunJulAugSepOctNovDec", substr(s, 1, 3)) + 2) / 3, \
      substr(s, 5, 2)) substr(s, 8, 8)
  return ""
}
{ t = stamp($0) }
t != "" { inside = begin <= end ? t >= begin && t <= end : t >= begin || t <= end }
inside
"""

_SYSTEM = r"""
cat /etc/redhat-release /etc/os-release 2>/dev/null
uname -a
date; date -u
echo "uptime (s): $(cat /proc/uptime)"; echo "load: $(cat /proc/loadavg)"
limited ip -o addr; limited ip route
cat /etc/hosts /etc/resolv.conf
! command -v rpm >/dev/null || rpm -qa | sort
! command -v dpkg-query >/dev/null || dpkg-query -W -f '${Package} ${Version} ${Status}\n'
"""
_UNITS = r"""
if [ ! -d /run/systemd/system ] && command -v initctl >/dev/null; then limited initctl list; fi
command -v systemctl >/dev/null || { echo "the host has no systemd"; exit 0; }
limited systemctl list-units --failed --no-legend --plain --full | sed 's/^/failed: /'
limited systemctl list-units --all --no-pager --full
for unit in mesos-master mesos-slave marathon docker rsyslog sshd chronyd ntpd firewalld; do
  limited systemctl show -p Id -p ActiveState -p SubState -p Result -p MainPID -p ExecMainStatus "$unit"
  echo
done
"""
_DISK = r"""
limited df -Pkl; limited df -Pil
cat /proc/mounts
"""
_MEMORY = r"""
cat /proc/meminfo /proc/vmstat
"""
_KERNEL = "dmesg -T\n"
_JOURNAL = r"""
command -v journalctl >/dev/null || exit 0
journalctl -q --no-pager -o short-iso --since "@$since" --until "@$until"
"""

# A file named like a secret contains just the bare secret, which no pattern could find, so its content is not shown.
_CONFIGURATION = r"""
show() {
  for f; do
    [ -f "$f" ] || continue
    echo "==> $f <=="
    case $f in (*[Cc]redential*|*[Ss]ecret*|*[Pp]ass*|*[Tt]oken*|*key*|*htpasswd*|*[Jj][Aa][Aa][Ss]*)
      echo '***'; continue;;
    esac
    head -c 262144 "$f"; echo
  done
}
show "$zookeeper_conf"/* "$zookeeper_data/myid" /etc/mesos/* /etc/mesos-master/* /etc/mesos-slave/* /etc/mesos-slave/*/*
show /etc/mesos-agent/* /etc/mesos-agent/*/*
show /etc/default/mesos* /etc/default/marathon /etc/marathon/conf/* /etc/sysconfig/marathon
show /etc/docker/daemon.json /etc/sysconfig/docker* /etc/rsyslog.conf /etc/rsyslog.d/*
show /etc/default/docker /etc/default/zookeeper
for unit in zookeeper mesos-master mesos-slave marathon docker; do
  show "/etc/init/$unit.conf" "/etc/init/$unit.override"
  limited systemctl cat "$unit" 2>/dev/null
done
:
"""


def _build_log_script(*files: str) -> Sh:
    """Return the sh text that prints the lines of the period from each file. A glob pattern must be `Sh`."""
    return sh(rt"""
for f in {files}; do
  [ -f "$f" ] && [ "$(stat -L -c %Y "$f")" -ge "$since" ] || continue
  echo "==> $f <=="
  tail -c 100000000 "$f" | awk -v begin="$begin" -v end="$end" "$window"
done
""")


# Upstart adds no time to what a job prints.
_UPSTART = r"""
for job in zookeeper mesos-master mesos-slave marathon docker; do
  f=/var/log/upstart/$job.log
  [ -f "$f" ] && [ "$(stat -L -c %Y "$f")" -ge "$since" ] || continue
  echo "==> $f <=="
  tail -n 2000 "$f"
done
"""
_MESOS_LOGS = (
    Sh('"${mesos_logs:-/nonexistent}"/*.log.INFO.*'),
    Sh('"${mesos_master_logs:-/nonexistent}"/*.log.INFO.*'),
    Sh('"${mesos_slave_logs:-/nonexistent}"/*.log.INFO.*'),
)
_IF_DOCKER = "command -v docker >/dev/null 2>&1 || exit 0\n" + LEAVE_STOPPED
_DOCKER = r"""
limited docker version; limited docker info; limited docker ps -a --no-trunc; limited docker images
"""
# The line with the environment serves to mask the log, and is not stored (`masking.py`).
_CONTAINERS = r"""
docker ps -a --format '{{.Names}}' | head -n 50 | while read -r name; do
  echo "==> $name <=="
  echo "$(timeout 5 docker inspect --type container -f '{{json .Config.Env}}' "$name" 2>/dev/null | base64 -w 0)"
  timeout 5 docker logs --timestamps --tail 300 "$name" 2>&1
done
"""
# `daemons` has PROGRAM:CONTAINER for each daemon in a container. Docker 1.11 has no --until.
_DAEMON_LOGS = r"""
for daemon in $daemons; do
  echo "==> ${daemon%%:*} <=="
  limited docker logs --timestamps --since "$since" "${daemon#*:}" 2>&1 |
    awk -v last="$(date -u -d "@$until" +%Y-%m-%dT%H:%M:%S)" 'substr($0, 1, 19) <= last || !/^[0-9]/' |
    tail -c "$((most / 4))" | sed '1{/^[0-9]*-[0-9]*-[0-9]*T/!d;}'
done
"""
_DAEMON_DEFINITIONS = r"""
set --
for daemon in $daemons; do set -- "$@" "${daemon#*:}"; done
[ $# = 0 ] || docker inspect --type container "$@"
"""

# /dev/tcp is bash's own: CentOS 7 has neither nc nor telnet.
_ZOOKEEPER = r"""
[ -d "$zookeeper_conf" ] || exit 0
for word in srvr mntr conf cons envi wchs dump; do
  echo "==> $word <=="
  timeout 3 bash -c 'exec 3<>"/dev/tcp/$0/$1" && printf %s "$2" >&3 && cat <&3' "$address" "$zookeeper_port" "$word"
  echo
done
"""

ALWAYS: tuple[HostSource, ...] = (
    HostSource("system.txt", _SYSTEM),
    HostSource("units.txt", _UNITS),
    HostSource("processes.txt", "ps -eo pid,ppid,user,lstart,pcpu,rss,stat,args\n"),
    HostSource("sockets.txt", "ss -antup\n"),
    HostSource("disk.txt", _DISK),
    HostSource("memory.txt", _MEMORY),
    HostSource("kernel.txt", _KERNEL),
    HostSource("journal.txt", _JOURNAL),
    HostSource("messages.txt", _build_log_script("/var/log/syslog.1", *SYSTEM_LOGS)),
    HostSource("upstart.txt", _UPSTART),
    HostSource("programs.txt", _build_log_script(Sh('"$program_logs"/*.log'))),
    HostSource("mesos-logs.txt", _build_log_script(*_MESOS_LOGS)),
    HostSource("zookeeper-logs.txt", _build_log_script(Sh('"$zookeeper_logs"/*.log "$zookeeper_logs"/*.out'))),
    HostSource("configuration.txt", _CONFIGURATION),
    HostSource("docker.txt", _IF_DOCKER + _DOCKER),
    HostSource("containers.txt", _IF_DOCKER + _CONTAINERS),
    HostSource("daemon-logs.txt", _IF_DOCKER + _DAEMON_LOGS),
    HostSource("daemon-containers.json", _IF_DOCKER + _DAEMON_DEFINITIONS),
    HostSource("zookeeper.txt", _ZOOKEEPER),
)
"""The sources of every host."""


def endpoints(site: Site, host: HostParameters) -> Iterator[tuple[str, str]]:
    """Yield the name and URL of each HTTP endpoint on a host, as far as its roles have any."""
    if "mesos_master" in host.roles:
        master = master_url(site, host)
        yield "mesos-master-state", f"{master}/master/state"
        yield "mesos-master-metrics", f"{master}/metrics/snapshot"
        yield "mesos-master-maintenance", f"{master}/master/maintenance/status"
    if "mesos_slave" in host.roles:
        slave = slave_url(site, host)
        yield "mesos-slave-state", f"{slave}/slave(1)/state"
        yield "mesos-slave-metrics", f"{slave}/metrics/snapshot"
    if "marathon" in host.roles:
        marathon = instance_url(site, host)
        yield "marathon-info", f"{marathon}/v2/info"
        yield "marathon-apps", f"{marathon}/v2/apps?embed=apps.counts&embed=apps.deployments&embed=apps.lastTaskFailure"
        yield "marathon-tasks", f"{marathon}/v2/tasks"
        yield "marathon-deployments", f"{marathon}/v2/deployments"
        yield "marathon-queue", f"{marathon}/v2/queue"


def sources(site: Site, host: HostParameters) -> tuple[HostSource, ...]:
    def fetched(name: str, url: str) -> HostSource:
        protection = Protection.of_marathon(site) if name.startswith("marathon") else Protection.of_mesos(site)
        arguments = sh(t"-sS -g -m 15 --noproxy '*' -H 'Accept: application/json' {url}")
        return HostSource(f"{name}.json", sh(t"{protection.curl(arguments)}\n"))

    return (*ALWAYS, *(fetched(name, url) for name, url in endpoints(site, host)))
