"""The daemon of a member: when it must restart, as which user, and whether zkServer.sh or a unit starts it."""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace

from runbook._util.shell_text import Sh, quote, sh
from runbook.cluster.daemon import BY_HAND
from runbook.engine.change import Change
from runbook.engine.diff import Differences, before_after
from runbook.engine.restartable import DaemonReading
from runbook.errors import StepFailed
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.fact import AnyFact
from runbook.hosts.facts.files import FileText, PathStatus
from runbook.hosts.facts.logs import LogEnd
from runbook.hosts.facts.processes import ProcessDetails
from runbook.hosts.ssh.state_directory import state_path
from runbook.services.common.daemon.containers import daemon_containers
from runbook.services.common.daemon.costs import add_cost_gates, add_foreign_gate, add_start_gates
from runbook.services.common.daemon.flag_source import ZK_FILE
from runbook.services.common.precautions import KEEP_QUORUM
from runbook.services.zookeeper import process
from runbook.services.zookeeper.files import MemberFiles, note_files, read_paths
from runbook.services.zookeeper.member import ConfigFiles, HostMember, has_java, is_directory, newest_log
from runbook.services.zookeeper.process import START_COMMAND, UNIT, UNIT_FILE, make_directory
from runbook.services.zookeeper.restart import (
    MemberRestart,
    find_undeclared_keys,
    refuse_moved_data,
    settings_to_activate,
)
from runbook.services.zookeeper.running import RunningSettings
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

    @property
    def needed_facts(self) -> Sequence[AnyFact]:
        return (*super().needed_facts, *([FileText(self.zoo_cfg)] if self.zoo_cfg else ()))

    def compare_on(self, host: HostFacts, pending: frozenset[str]) -> Differences:
        """Compare as for any service, but ignore a newer zoo.cfg that ZooKeeper wrote itself in a reconfiguration."""
        step = self
        if self.zoo_cfg and self.zoo_cfg not in pending and self._was_reconfigured(host):
            step = replace(self, restart_if_newer=tuple(path for path in self.restart_if_newer if path != self.zoo_cfg))
        return super(MemberService, step).compare_on(host, pending)

    def _was_reconfigured(self, host: HostFacts) -> bool:
        """Return whether zoo.cfg and its dynamic file were written together, as ZooKeeper's `reconfig` does."""
        dynamic = ConfigFiles(host, self.zoo_cfg, self.pid_file).dynamic_path
        if dynamic is None:
            return False
        times = [file.modified for file in host.existing(map(PathStatus, (self.zoo_cfg, dynamic)))]
        return len(times) == 2 and abs(times[0] - times[1]) < WRITTEN_TOGETHER

    def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        """Plan as for any service; also plan a restart if the process reports other settings than its files."""
        change = super().plan_on(host, pending)
        running = self.running_settings
        if change is not None or running is None or not running.differences:
            return change
        process = self.process_on(host)
        if process is None or str(process.pid) != running.pid:
            return None
        summary = f"restart, because it runs with other settings than its files: {', '.join(running.differences)}"
        return Change(summary, before_after(running.differences), actions=("stop", "start"))


WRITTEN_TOGETHER = 2.0
"""Maximum number of seconds between ZooKeeper's writes of the dynamic file and of zoo.cfg."""


# A stopped member is started by the unit that would start this installation at boot, if there is one.
_CHOOSE_UNIT = sh(rt"""
running=$(running_unit); unit=$running
pid_of >/dev/null || for f in /etc/systemd/system/*.wants/*.service; do
  case ${{f##*/}} in
    (zookeeper.service|zookeeper-server.service) ;;
    (*) grep -qsE {"^" + START_COMMAND} "$f" || continue;;
  esac
  ! grep -qsF -e "$home/bin/zkServer.sh" -e "$conf/" "$f" || unit=${{f##*/}}
done
""")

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

_VARIABLES_FILE = "zookeeper-variables"

_START_UNIT = """\
restart_unit() {
  systemctl daemon-reload; systemctl reset-failed "$unit" 2>/dev/null
  systemctl restart "$unit" || { systemctl --no-pager --full -n 20 status "$unit" >&2; false; }
}
"""


def _save_variables() -> Sh:
    """Return the sh text that keeps `$inherited` for a rollback.

    The variables end with the process, and may contain secrets. So the host keeps them, and the journal does not.
    """
    return sh(t'(umask 077; printf %s "$inherited" > {state_path(_VARIABLES_FILE)}) || exit 1\n')


def _load_variables() -> Sh:
    """Return the sh text that sets `$inherited` to what was kept. A member that the runbook never stopped has none."""
    # Release 0.5.0 kept them in the backup of its record.
    return sh(t"""\
for kept in {state_path(_VARIABLES_FILE)} "$RUNBOOK_BACKUP/.rollback/zookeeper-variables"; do
  [ ! -e "$kept" ] || inherited=$(cat "$kept") || exit 1
done
""")


@dataclass(frozen=True)
class ManagedMember(MemberService):
    """The member of a site. A restart changes nothing else about it that its plan does not show.

    It keeps its user, unless `zookeeper.user` names another, and the unit that started it. With
    `zookeeper.start_at_boot`, a member that was started by hand is restarted by the runbook's unit. A start that
    activates files which others changed (`MemberFiles`) needs the gate `activate-foreign-flags`. It keeps the options
    and variables of its process, or is refused before the stop (`MemberRestart`).
    """

    site: Site = field(kw_only=True, repr=False, compare=False)

    @property
    def functions(self) -> str:
        return process.functions(self.site)

    @property
    def needed_facts(self) -> Sequence[AnyFact]:
        return (*super().needed_facts, FileText(UNIT_FILE))

    def process_on(self, host: HostFacts) -> ProcessDetails | None:
        return HostMember(self.site, host).process

    def compare_on(self, host: HostFacts, pending: frozenset[str]) -> Differences:
        """Return how the daemon differs from the desired state, including what started it.

        Raises StepFailed if the pid file does not name the running member, or if ZooKeeper runs in a container.
        """
        member = HostMember(self.site, host)
        if member.process is None and member.candidates:
            pid = member.candidates[-1].pid
            raise StepFailed(
                f"ZooKeeper runs as process {pid}, but {self.pid_file} does not contain that pid: zkServer.sh cannot "
                "stop it, and would start a second one",
                f"correct zookeeper.pid_dir; or, if the file was lost: echo {pid} > {quote(self.pid_file)}",
            )
        if member.site.zookeeper != self.site.zookeeper:
            raise StepFailed("the step ignores the overrides of this host", "build it from `site.on(host)`")
        if member.process is None and (containers := daemon_containers(self.site, member.host, ["zookeeper"])):
            raise StepFailed(
                f"{containers['zookeeper']}: the runbook neither stops it nor starts a second one", BY_HAND
            )
        differences = dict(super().compare_on(host, pending))
        if self.running and member.process and self._needs_own_unit(member, pending):
            differences["started by"] = (member.unit or "zkServer.sh", UNIT)
        return differences

    def _needs_own_unit(self, member: HostMember, pending: frozenset[str]) -> bool:
        return self.site.zookeeper.start_at_boot and (UNIT_FILE in pending or member.has_own_unit)

    def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        """Plan the start, restart or stop, with the gates for the settings and files that it activates.

        Raises StepFailed if the member could not start, or would lose data or settings.
        """
        change = super().plan_on(host, pending)
        if change is None or not starts(change):
            return change
        files = MemberFiles.read(self.site, host)
        if obstacle := files.obstacle() or self._find_unit_obstacle(files.member, pending):
            raise StepFailed(*obstacle)
        if files.user != "root":
            change = replace(change, summary=f"{change.summary} (as user {files.user})")
        changed = files.changes(self.site.zookeeper.allowed_settings)
        if "stop" not in change.actions:
            consequence = f"the start may activate changes by others: {'; '.join(map(str, changed))}"
            change = add_foreign_gate(change, changed, consequence)
            keys, allowed = find_undeclared_keys(files.member), self.site.zookeeper.allowed_settings
            if "dataLogDir" in keys and is_directory(host, f"{self.site.zookeeper.data_dir}/version-2"):
                refuse_moved_data(files.member, self.zoo_cfg, reported={})
            return add_start_gates(change, "zookeeper", "zoo.cfg", keys, allowed)

        reported = self.running_settings.differences if self.running_settings else {}
        refuse_moved_data(files.member, self.zoo_cfg, reported)
        change = add_cost_gates(change, settings_to_activate(files.member))
        waiting = [str(file) for file in changed if file.waits]
        return self._compare_with_next_start(files, pending).guarded(change, waiting)

    def _compare_with_next_start(self, files: MemberFiles, pending: frozenset[str]) -> MemberRestart:
        """Return the comparison of the process with its next start. Raises StepFailed if that would lose a setting."""
        unit = UNIT if self._needs_own_unit(files.member, pending) else files.member.unit
        edited = any(file.waits for file in files.changes(()))
        comparison = MemberRestart.read(files.member, unit, edited)
        if comparison.lost:
            places = f"{self.site.zookeeper.conf_dir}/zookeeper-env.sh{unit and ' or in the unit'}"
            raise StepFailed(
                f"ZooKeeper is not restarted: {unit or 'zkServer.sh'} would lose {', '.join(comparison.lost)}",
                f"to keep these settings, put them in {places} (JVM options go in SERVER_JVMFLAGS). To drop them, "
                "restart this member by hand: "
                f"{KEEP_QUORUM}",
            )
        return comparison

    def _find_unit_obstacle(self, member: HostMember, pending: frozenset[str]) -> tuple[str, str] | None:
        """Return message and hint if the runbook's unit would find no Java, or another unit has the wrong user."""
        if self._needs_own_unit(member, pending):
            conf = self.site.zookeeper.conf_dir
            if has_java(member.host, conf):
                return None
            return f"{UNIT} would not find Java: systemd reads no profile", f"set JAVA_HOME in {conf}/java.env"
        if member.process and member.unit and self.user not in (None, member.process.user):
            message = f"{member.unit} runs ZooKeeper as {member.process.user}, expected {self.user}"
            return message, "correct zookeeper.user, or User= in that unit"
        return None

    def read_daemon(self, host: HostFacts) -> DaemonReading:
        daemon = super().read_daemon(host)
        unit = HostMember(self.site, host).unit or ""
        return replace(daemon, shared=(ZK_FILE,), details=daemon.details | {"unit": unit})

    def files_at_restart(self, host: HostFacts) -> Sequence[str]:
        watched = super().files_at_restart(host)
        return (*watched, *read_paths(self.site)) if watched else ()

    def plan_rollback(self, host: HostFacts, former: DaemonReading) -> Change:
        """Plan the rollback. Raises StepFailed if a foreign edit of the former zoo.cfg would hide the data."""
        rollback = super().plan_rollback(host, former)
        refuse_moved_data(HostMember(self.site, host), self.zoo_cfg, reported={})
        return rollback

    def last_log_lines(self, host: HostFacts) -> Sequence[str]:
        log = newest_log(host, self.site.zookeeper.log_dir)
        return host.need(LogEnd(log.path)).lines if log else ()

    def _choose_user(self) -> str:
        return "user=$(member_user)\n"

    def _prepare(self, change: Change) -> str:
        """Return the sh text that runs first: choose the unit, save or load the variables, create directories."""
        zookeeper = self.site.zookeeper
        text = _CHOOSE_UNIT + super()._prepare(change) + _INHERIT
        if change.undo.is_rollback:
            return text + "inherited=\n" + _load_variables()
        text += sh(t"inherited={quote(change.payload.shell)}\n")
        if change.undo.is_revocable and "stop" in change.actions:
            text += _save_variables()
        elif change.undo.is_revocable:
            text += _load_variables()
        if zookeeper.start_at_boot:
            text += sh(t"! has_own_unit || unit={UNIT}\n")
        if starts(change):
            for directory in (zookeeper.pid_dir, zookeeper.log_dir):
                text += make_directory(directory, Sh('"$user"')) + " || exit 1\n"
        return text

    def _command(self, action: str) -> Sh:
        """Return the sh command that starts or stops the member: by its unit if any, else by zkServer.sh."""
        if action == "start":
            unit, by_unit = Sh('"$unit"'), Sh("restart_unit")
            by_script = sh(t'inheriting "$user" env LC_ALL={self.locale} {self.start}')
        else:
            unit, by_unit = Sh('"$running"'), Sh('systemctl stop "$running"')
            by_script = sh(t'ZOOPIDFILE="$pids" {self.stop}')
        return sh(t'if [ -n {unit} ]; then {by_unit}; else {by_script} ${{config:+"$config"}}; fi')

    def script(self, change: Change) -> str:
        if not starts(change):
            return super().script(change)
        return _START_UNIT + super().script(change) + note_files(self.site)
