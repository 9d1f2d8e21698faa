"""The sh functions with which scripts that change a member find its process, its user, and what starts it.

They decide as member.py does, but at the moment of the change.

Sources: zkServer.sh and zkEnv.sh of 3.4.6 and 3.8.4; proc(5); systemd.unit(5) of systemd 219.
"""

from runbook._util.shell_text import Sh, sh
from runbook.services.zookeeper.config import PROCESS, pid_file, zoo_cfg_path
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


def _build_member_functions(site: Site) -> Sh:
    # The rules are those of `member.unit_of` and `HostMember`.
    zookeeper, pids = site.zookeeper, pid_file(site)
    user = sh(t"echo {zookeeper.user}") if zookeeper.user else Sh("last_user")
    return sh(rt"""
conf={zookeeper.conf_dir}; home={zookeeper.home}; data={zookeeper.data_dir}; logs={zookeeper.log_dir}; pids={pids}
member_processes() {{
  for _pid in $(host_processes {PROCESS}); do
    if _own=$(config_of "$_pid") && [ "$_own" = "$(readlink -f {zoo_cfg_path(site)})" ]; then echo "$_pid"; fi
  done
}}
owner_of_newest() {{ _file=$(ls -td -- "$@" 2>/dev/null | head -n 1); [ -n "$_file" ] && stat -c %U "$_file"; }}
last_user() {{
  running_user || owner_of_newest "$data"/version-2/* || owner_of_newest "$logs"/zookeeper*.out || id -un
}}
member_user() {{ {user}; }}
unit_of() {{
  _pid=$1
  _unit=$(sed -nE 's,^[0-9]*:(name=systemd)?:.*/([^/]*\.service)$,\2,p' "/proc/$_pid/cgroup" 2>/dev/null | head -n 1)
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
has_own_unit() {{ grep -qsxF {OWN_UNIT} {UNIT_FILE}; }}
""")


def functions(site: Site) -> str:
    """Return the sh text that defines, besides `CommandService.functions`:

    - `$conf`, `$home`, `$data`, `$logs`, and the pid file `$pids`.
    - `member_processes`: the ids of the host's processes that run with the site's zoo.cfg, whatever the pid file has.
    - `pid_of`, which also finds a member that a unit runs in the foreground, without a pid file.
    - `last_user`: the user of the process. For a stopped member, the owner of the newest file that it wrote.
    - `member_user`: the user as which it must start: `zookeeper.user`, or else `last_user`.
    - `running_unit`: the systemd unit that started the process; it fails if there is none.
    - `has_own_unit`: whether the unit of `zookeeper.start_at_boot` exists.
    """
    service = CommandService("zookeeper", (), (), pid_file(site), PROCESS)
    return service.functions + CONFIG_OF + _build_member_functions(site)


def make_directory(path: str, owner: str) -> Sh:
    """Return the sh command that creates a directory if it is missing."""
    return sh(t"[ -d {path} ] || {{ mkdir -p {path} && chown {owner} {path}; }}")
