"""The daemon of a member: when it must restart, as which user, and whether zkServer.sh or a unit starts it."""

from __future__ import annotations

import re
import shlex
from dataclasses import dataclass, field, replace

from runbook.errors import StepFailed
from runbook.remote.diff import Differences, before_after
from runbook.remote.engine.step import Change
from runbook.remote.ssh.shell import facts, quote
from runbook.remote.ssh.state_directory import state_path
from runbook.services.common.daemon.steps import activating
from runbook.services.common.precautions import KEEP_QUORUM
from runbook.services.zookeeper import files, process, restart
from runbook.services.zookeeper.config import SETTING
from runbook.services.zookeeper.files import READ_FILES, MemberFiles
from runbook.services.zookeeper.process import BOOT_STARTERS, JAVA, UNIT, UNIT_FILE, make_directory
from runbook.services.zookeeper.restart import MemberRestart
from runbook.services.zookeeper.running import RunningSettings, of_dynamic_file
from runbook.site import Site
from runbook.steps import CommandService
from runbook.steps.services import starts


@dataclass(frozen=True)
class MemberService(CommandService):
    """The ZooKeeper daemon of one host, restarted if it is older than its files or runs with other settings.

    No restart is needed if ZooKeeper wrote zoo.cfg itself, as it does for a reconfiguration from 3.5 on. In this case
    zoo.cfg and the dynamic file were changed at the same time.
    """

    zoo_cfg: str = ""
    running_settings: RunningSettings | None = None

    def probe(self) -> str:
        path = quote(self.zoo_cfg)
        changed = of_dynamic_file(path, 'echo "dynamic_changed=$(stat -L -c %.Y "$f")"')
        return f"{super().probe()}pids={quote(self.pid_file)}\n{SETTING}if [ -f {path} ]; then\n{changed}fi\n"

    def plan(self, state: str, pending: frozenset[str] = frozenset()) -> Change | None:
        current = facts(state)
        if (written := current.get("dynamic_changed")) and self.zoo_cfg not in pending:
            own = re.search(rf"(?m)^watched=(\S+) {re.escape(self.zoo_cfg)}$", state)
            if own and abs(float(own[1]) - float(written)) < WRITTEN_TOGETHER:
                state = state.replace(own[0], "")
        change, running = super().plan(state, pending), self.running_settings
        if change is not None or running is None or running.pid != current["pid"] or not running.differences:
            return change
        summary = f"restart, because it runs with other settings than its files: {', '.join(running.differences)}"
        return Change(summary, before_after(running.differences), actions=("stop", "start"))


WRITTEN_TOGETHER = 2.0
"""Maximum number of seconds between ZooKeeper's writes of the dynamic file and of zoo.cfg."""


_PROBE = r"""
member_processes | sed 's/^/member=/'
echo "unit=$(running_unit)"
! has_own_unit || echo own_unit=yes
! has_java "$conf" || echo java=yes
"""

# A stopped member is started by the unit that would start this installation at boot, if there is one.
_CHOOSE_UNIT = r"""
running=$(running_unit); unit=$running
pid_of >/dev/null || for f in $(boot_starters | grep '\.service$'); do
  ! grep -qF -e "$home/bin/zkServer.sh" -e "$conf/" "$f" || unit=${f##*/}
done
"""

# The variables come from a process of the member's user, so only that user's shell gets them, and no command line does.
# zkServer.sh is given zoo.cfg if it would read another one.
_INHERIT = r"""
inheriting() {
  _heir=$1; shift
  printf %s "$inherited" | as_user "$_heir" sh -c 'eval "$(cat)"; exec "$@" </dev/null' sh "$@"
}
config=$conf/zoo.cfg
[ -d "$home/conf" ] && [ "$(readlink -f "$home/conf/zoo.cfg")" != "$(readlink -f "$config")" ] || config=
"""

_START_UNIT = """\
systemctl daemon-reload; systemctl reset-failed "$unit" 2>/dev/null
  systemctl restart "$unit" || { systemctl --no-pager --full -n 20 status "$unit" >&2; false; }"""

# An incomplete file would show changes that did not happen.
_NOTE_FILES = """\
mkdir -p {state} && (umask 077; read_files started_with > {file}.new) && mv -f {file}.new {file} || rm -f {file}
"""


@dataclass(frozen=True)
class ManagedMember(MemberService):
    """The member of a site. A restart changes nothing else about it that its plan does not show.

    It keeps its user, unless `zookeeper.user` names another, and the unit that started it. With
    `zookeeper.start_at_boot`, a member that was started by hand is restarted by the runbook's unit. A restart that
    activates files which others changed (`MemberFiles`) needs the gate `activate-foreign-flags`. It keeps the options
    and variables of its process, or is refused before the stop (`MemberRestart`).
    """

    site: Site = field(kw_only=True, repr=False, compare=False)

    @property
    def functions(self) -> str:
        return process.functions(self.site)

    def probe(self) -> str:
        return super().probe() + JAVA + _PROBE + files.probe() + restart.PROBE

    def compare(self, state: str, pending: frozenset[str]) -> Differences:
        current = facts(state)
        if "member" in current and not current["pid"]:
            raise StepFailed(
                f"process {current['member']} is the member, but {self.pid_file} does not name it: zkServer.sh cannot "
                "stop it, and would start a second one",
                "correct zookeeper.pid_dir; or, if the file was lost: "
                f"echo {current['member']} > {quote(self.pid_file)}",
            )
        differences = dict(super().compare(state, pending))
        if self.running and current["pid"] and self._needs_own_unit(state, pending):
            differences["started by"] = (current["unit"] or "zkServer.sh", UNIT)
        return differences

    def _needs_own_unit(self, state: str, pending: frozenset[str]) -> bool:
        return self.site.zookeeper.start_at_boot and ("own_unit" in facts(state) or UNIT_FILE in pending)

    def plan(self, state: str, pending: frozenset[str] = frozenset()) -> Change | None:
        change, member = super().plan(state, pending), MemberFiles(state)
        if change is None or not starts(change):
            return change
        if obstacle := member.obstacle() or self._obstacle_of_unit(state, pending):
            raise StepFailed(*obstacle)
        if member.user != "root":
            change = replace(change, summary=f"{change.summary} (as user {member.user})")
        changed = member.changes(self.site.zookeeper.allowed_settings)
        if "stop" not in change.actions:
            return replace(change, diff=change.diff + "".join(f"+foreign {file}\n" for file in changed))
        waiting = [str(file) for file in changed if file.waits]
        comparison = self._compared(state, pending)
        waiting += [f"{setting} gets another value" for setting in comparison.changed]
        if comparison.inherited:
            note = f" kept from the process: {', '.join(comparison.inherited)}\n"
            change = replace(change, diff=change.diff + note, content=comparison.exports.encode())
        return activating(change, waiting, f"the restart activates changes by others: {'; '.join(waiting)}")

    def _compared(self, state: str, pending: frozenset[str]) -> MemberRestart:
        """Compare the process with its next start. Raises StepFailed if that would lose a setting."""
        unit = UNIT if self._needs_own_unit(state, pending) else facts(state).get("unit", "")
        edited = any(file.waits for file in MemberFiles(state).changes(()))
        comparison = MemberRestart.read(self.site, state, unit, edited)
        if comparison.lost:
            places = f"{self.site.zookeeper.conf_dir}/zookeeper-env.sh{unit and ' or in the unit'}"
            raise StepFailed(
                f"ZooKeeper is not restarted: {unit or 'zkServer.sh'} would lose {', '.join(comparison.lost)}",
                f"set that in {places} (options: SERVER_JVMFLAGS); or, to give it up, restart this member by hand: "
                f"{KEEP_QUORUM}",
            )
        return comparison

    def _obstacle_of_unit(self, state: str, pending: frozenset[str]) -> tuple[str, str] | None:
        """Return message and hint if a unit could not start the member as the parameters describe it."""
        current = facts(state)
        if self._needs_own_unit(state, pending):
            hint = f"set JAVA_HOME in {self.site.zookeeper.conf_dir}/java.env"
            return None if "java" in current else (f"{UNIT} would not find Java: systemd reads no profile", hint)
        if current.get("unit") and self.user not in (None, current["running_user"]):
            message = f"{current['unit']} runs ZooKeeper as {current['running_user']}, expected {self.user}"
            return message, "correct zookeeper.user, or User= in that unit"
        return None

    def _choose_user(self) -> str:
        return "user=$(member_user)\n"

    def _prepare(self, change: Change) -> str:
        zookeeper, text = self.site.zookeeper, super()._prepare(change) + BOOT_STARTERS + _CHOOSE_UNIT
        text += f"inherited={quote((change.content or b'').decode())}{_INHERIT}"
        if zookeeper.start_at_boot:
            text += f"! has_own_unit || unit={UNIT}\n"
        for directory in (zookeeper.pid_dir, zookeeper.log_dir) if starts(change) else ():
            text += make_directory(directory, '"$user"') + " || exit 1\n"
        return text

    def _command(self, action: str) -> str:
        unit, by_unit = ("$unit", _START_UNIT) if action == "start" else ("$running", 'systemctl stop "$running"')
        if action == "start":
            by_script = f'inheriting "$user" env LC_ALL={quote(self.locale)} {shlex.join(self.start)}'
        else:
            by_script = f'ZOOPIDFILE="$pids" {shlex.join(self.stop)}'
        return f'if [ -n "{unit}" ]; then\n  {by_unit}\nelse {by_script} ${{config:+"$config"}}\nfi'

    def script(self, change: Change) -> str:
        note = _NOTE_FILES.format(state=state_path(), file=files.started_with())
        return super().script(change) + (READ_FILES + note if starts(change) else "")
