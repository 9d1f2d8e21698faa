"""The process of a member on its host: how it is found, as which user it runs, and what starts it.

Sources: zkServer.sh and zkEnv.sh of 3.4.6 and 3.8.4; proc(5); systemd.unit(5) of systemd 219.
"""

from __future__ import annotations

from runbook.remote.ssh.shell import quote
from runbook.services.zookeeper.config import PROCESS, SETTING, pid_file, zoo_cfg_path
from runbook.site import Site
from runbook.steps import CommandService

UNIT = "zookeeper.service"
UNIT_FILE = f"/etc/systemd/system/{UNIT}"
OWN_UNIT = "# Written by the runbook for zookeeper.start_at_boot."
"""The first line of the runbook's unit, which tells it from an administrator's unit of the same name."""

START_COMMAND = r'[^#]*(zkServer\.sh|zookeeper-server("|\s))'
"""Matches the start of a line that runs ZooKeeper, in Python and for GNU grep."""

CONFIG_OF = r"""
config_of() {
  _config=$(tr '\0' '\n' 2>/dev/null < "/proc/$1/cmdline" | tail -n 1)
  [ "${_config#/}" != "$_config" ] || _config=/proc/$1/cwd/$_config
  [ -f "$_config" ] && readlink -f "$_config"
}
"""
"""Defines the sh function `config_of PID`: the real path of the zoo.cfg of a process, which is its last argument."""

BOOT_STARTERS = r"""
boot_starters() {
  _start='^[^#]*(zkServer\.sh|zookeeper-server["[:space:]])'
  grep -lsE "$_start" /etc/systemd/system/*.wants/*.service
  grep -LsE "$_start" /etc/systemd/system/*.wants/zookeeper.service /etc/systemd/system/*.wants/zookeeper-server.service
  for _file in /etc/rc3.d/S*zookeeper*; do [ ! -x "$_file" ] || echo "$_file"; done
  [ ! -x /etc/rc.local ] || grep -lsE "$_start" /etc/rc.local
  grep -lsE "^@reboot${_start#^}" /etc/crontab /etc/cron.d/* /var/spool/cron/* /var/spool/cron/crontabs/*
  return 0
}
"""
"""Defines the sh function `boot_starters`, which prints the files that start ZooKeeper at boot.

These are enabled units and init scripts, rc.local, and crontabs.
"""

JAVA = r"""
has_java() {
  grep -qsE '^[^#]*JAVA_HOME=' "$1/zookeeper-env.sh" "$1/java.env" ||
    (PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin; command -v java >/dev/null)
}
"""
"""Defines the sh function `has_java CONF_DIR`: whether zkServer.sh finds Java without the variables of a login."""

# systemd 219 takes the only daemon that rc.local leaves for the main process of rc-local.service (GuessMainPID). A
# restart of that unit would run all of rc.local again.
_MEMBER = r"""
conf={conf}; home={home}; data={data}; logs={logs}; pids={pids}
txns=; [ ! -r {zoo_cfg} ] || txns=$(setting dataLogDir {zoo_cfg})
txns=$(absolute "${{txns:-$data}}")
member_processes() {{
  for _pid in $(host_processes {process}); do
    if _own=$(config_of "$_pid") && [ "$_own" = "$(readlink -f {zoo_cfg})" ]; then echo "$_pid"; fi
  done
}}
owner_of_newest() {{ _file=$(ls -td -- "$@" 2>/dev/null | head -n 1); [ -n "$_file" ] && stat -c %U "$_file"; }}
last_user() {{
  running_user || owner_of_newest "$data"/version-2/* || owner_of_newest "$logs"/zookeeper*.out || id -un
}}
member_user() {{ {user}; }}
unit_of() {{
  _pid=$1; _unit=$(sed -n 's,.*/\([^/]*\.service\)$,\1,p' "/proc/$_pid/cgroup" 2>/dev/null | tail -n 1)
  case $_unit in
    (''|rc-local.service) return 1;;
    (*[Zz]oo[Kk]eeper*) echo "$_unit";;
    (*) systemctl show -p MainPID "$_unit" 2>/dev/null | grep -qx "MainPID=$_pid" && echo "$_unit";;
  esac
}}
running_unit() {{ _pid=$(pid_of) && unit_of "$_pid"; }}
pid_of() {{
  pid=$(cat "$pids" 2>/dev/null)
  case $pid in (''|*[!0-9]*) ;; (*) ours "$pid" && echo "$pid" && return 0;; esac
  for pid in $(member_processes); do unit_of "$pid" >/dev/null && echo "$pid" && return 0; done
  return 1
}}
has_own_unit() {{ grep -qsxF {own_unit} {unit_file}; }}
"""


def functions(site: Site) -> str:
    """Return the sh text that defines, besides `CommandService.functions`:

    - `$conf`, `$home`, `$data`, `$txns` (dataLogDir, or else dataDir), `$logs`, and the pid file `$pids`.
    - `member_processes`: the ids of the host's processes that run with the site's zoo.cfg, whatever the pid file has.
    - `pid_of`, which also finds a member that a unit runs in the foreground, without a pid file.
    - `last_user`: the user of the process. For a stopped member, the owner of the newest file that it wrote.
    - `member_user`: the user as which it must start: `zookeeper.user`, or else `last_user`.
    - `running_unit`: the systemd unit that started the process; it fails if there is none.
    - `has_own_unit`: whether the unit of `zookeeper.start_at_boot` exists.
    """
    zookeeper = site.zookeeper
    member = _MEMBER.format(
        conf=quote(zookeeper.conf_dir),
        home=quote(zookeeper.home),
        data=quote(zookeeper.data_dir),
        logs=quote(zookeeper.log_dir),
        pids=quote(pid_file(site)),
        zoo_cfg=quote(zoo_cfg_path(site)),
        process=PROCESS,
        user=f"echo {quote(zookeeper.user)}" if zookeeper.user else "last_user",
        own_unit=quote(OWN_UNIT),
        unit_file=UNIT_FILE,
    )
    return CommandService("zookeeper", (), (), pid_file(site), PROCESS).functions + SETTING + CONFIG_OF + member


def make_directory(path: str, owner: str) -> str:
    """Return the sh command that creates a directory if it is missing. `owner` is already quoted."""
    return f"[ -d {quote(path)} ] || {{ mkdir -p {quote(path)} && chown {owner} {quote(path)}; }}"
