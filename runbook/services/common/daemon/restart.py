"""Decide whether a Mesos master, a slave or Marathon restarts, and which approvals (*gates*) that restart needs.

1. `find_restart_reasons` decides whether it restarts. Marathon's step adds two reasons of its own.
2. `add_restart_gates` adds the gates for foreign flags that the restart activates, and for settings that it drops.
3. `settings_to_activate` selects the changed settings that the table in `costs.py` judges.

`flags` is a reading of the daemon: `running` has the settings of its process, and `upcoming` those of its next start. A
flag is *foreign* if neither the parameters nor the package set it. `allowed` holds the names that the parameters
declare or accept, which do not count as foreign. No function here contacts a host or changes its arguments.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

from runbook._util.wording import plural
from runbook.engine.change import Change
from runbook.errors import StepFailed
from runbook.services.common.daemon.costs import DROP, Cost, add_foreign_gate, cost_of
from runbook.services.common.daemon.flag_source import SETTING_VARIABLES, ZK_FILE, Edit
from runbook.services.common.daemon.flags import Flags
from runbook.services.common.daemon.launch import DaemonProcess
from runbook.services.common.daemon.running import running_differences, waiting_flags
from runbook.services.common.daemon.settings import SettingChange, SettingStates
from runbook.services.common.daemon.zk_url import ZkUrl


@dataclass(frozen=True)
class RestartReasons:
    """Why a running daemon must be restarted. All three fields are empty if nothing here calls for that."""

    files: tuple[str, ...] = ()
    """The watched files that are newer than the process, or that this run will change."""
    package: str = ""
    """The name of its package, if that is newer than the process or this run will replace it."""
    flags: Mapping[str, tuple[str, str]] = field(default_factory=dict)
    """The settings in which the process differs from its files: the running and the configured value, by label."""


def find_restart_reasons(
    newer: RestartReasons, flags: Flags, edits: Sequence[Edit], allowed: frozenset[str], pending: frozenset[str]
) -> RestartReasons:
    """Decide whether a running daemon restarts, and return the reasons. This is a pure function.

    A newer package is a reason, and so is a setting in which the process differs from its files. A newer file is one
    too, unless the daemon does not read it, or the restart would only activate foreign flags.

    newer: the files and the package that are newer than the process, judged by their times alone.
    edits: what earlier steps of this run will write. `pending` holds all paths that these steps change.
    """
    files = tuple(path for path in newer.files if not _is_unread(path, flags))
    is_changed_by_run = not pending.isdisjoint(files)
    are_files_of_flags = all(flags.source.reads(path) for path in files)  # and not the unit, for instance
    may_be_foreign_edit = bool(files) and are_files_of_flags and not is_changed_by_run and not newer.package
    if may_be_foreign_edit and _differs_only_in_foreign_flags(flags, allowed):
        files = ()
    return RestartReasons(files, newer.package, running_differences(flags.after(edits), allowed))


def _is_unread(path: str, flags: Flags) -> bool:
    """Return whether `path` is a file of the package that the next start of this daemon does not read."""
    is_optional = path == ZK_FILE or (flags.source.reads(path) and not flags.uses_script)
    return is_optional and not flags.names(path)


def _differs_only_in_foreign_flags(flags: Flags, allowed: frozenset[str]) -> bool:
    """Return whether the files have foreign flags that the process lacks, and agree with it in everything else."""
    if not flags.is_parsed:
        return False
    return bool(waiting_flags(flags, allowed)) and not running_differences(flags, allowed)


def settings_to_activate(
    flags: Flags, edits: Sequence[Edit], allowed: frozenset[str], watched: Sequence[str], pending: frozenset[str]
) -> SettingStates:
    """Return a comparison of the settings that a start after `edits` changes, and that no other guard or gate judges.

    `watched`: the files of flags that a user's own chapter writes. A plan knows only whether they are `pending`, and
    not their content. So their costly flags count as uncertain, in an apply too: both must ask the same question.
    """
    settings = flags.states(edits)
    flag_of_file = {path: _find_flag_name(path, flags) for path in watched}
    rewritten = {name for path, name in flag_of_file.items() if path in pending}
    compared = set()
    for change in settings.changes():
        if change.name in flag_of_file.values() and cost_of(settings.role, change.name) is not Cost.IDENTITY:
            rewritten.add(change.name)
        elif _is_judged_by_cost(change, flags, edits, allowed):
            compared.add(change.name)
    costly = [name for name in rewritten if cost_of(settings.role, name) in (Cost.LEADER, Cost.TASKS)]
    return replace(settings.only(compared), uncertain=dict.fromkeys(costly, "this chapter writes its file"))


def _find_flag_name(path: str, flags: Flags) -> str:
    """Return the name of the flag that a file in the directory of flags sets. The file of a switch begins with `?`."""
    name, _position = flags.source.switch(path.rpartition("/")[2].removeprefix("?"))
    return name


def _is_judged_by_cost(change: SettingChange, flags: Flags, edits: Sequence[Edit], allowed: frozenset[str]) -> bool:
    """Return whether the table of costs must judge a changed setting, because no other guard or gate does."""
    source = flags.source
    if change.name in source.judged | source.registered:
        return False
    if change.name in flags.declared:
        return True
    cost = cost_of(source.role, change.name)
    is_known = change.after is None or change.after.is_known
    if cost is Cost.IDENTITY:  # the step that writes such a flag guards it
        return is_known and all(edit.name != change.name for edit in edits)
    if change.name in source.own:
        return is_known and cost is not None
    if cost is not None:
        return True
    # Of the unlisted settings, a foreign one and a dropped one have gates of their own.
    flag = flags.upcoming.get(change.name)
    return flag in waiting_flags(flags) and flag not in waiting_flags(flags, allowed)


def add_restart_gates(restart: Change, unit: str, flags: Flags, allowed: frozenset[str]) -> Change:
    """Return a copy of `restart` that needs approval if it activates foreign flags, or drops a setting of the process.

    Raises StepFailed if the daemon `unit` would lose a flag by which it finds its state or its cluster.
    """
    waiting = waiting_flags(flags, allowed)
    consequence = f"the restart activates {plural(len(waiting), 'foreign flag')}: {', '.join(map(str, waiting))}"
    restart = add_foreign_gate(restart, waiting, consequence)
    managed = frozenset(flags.declared)
    if flags.uses_script:
        managed |= flags.source.own
    _refuse_lost_state(unit, flags, managed)
    if lost := lost_settings(flags, managed):
        return restart.with_gate(DROP, f"the restart drops {', '.join(lost)}, which only the running process has")
    return restart


def _refuse_lost_state(unit: str, flags: Flags, managed: frozenset[str]) -> None:
    """Raise StepFailed if the next start lacks a flag by which the process finds its state or its cluster.

    `managed`: the flags to leave out, because the runbook writes them.
    """
    needed = {name for name in flags.source.own - managed if flags.source.holds_state(name)}
    missing = [flag for name, flag in flags.running.items() if name in needed and flags.next_value(name) is None]
    if missing:
        place = flags.launch.next_start.place if flags.launch.next_start else "its unit"
        message = f"a restart of {unit} would lose {', '.join(flag.masked_option for flag in missing)}"
        raise StepFailed(message, f"write these flags as plain text in {place}, then repeat this command")


def lost_settings(flags: Flags, managed: frozenset[str] = frozenset()) -> list[str]:
    """Describe the settings of the process that its next start would lack. Raises StepFailed if that is unknown.

    `managed`: flags and variables to leave out, because the caller sets them.
    """
    flags.require_known()
    if flags.launch.process is None:
        return []
    unmanaged = [flag for flag in flags.running.values() if flag.is_flag and flag.name not in managed]
    lost = [flag.masked_option for flag in unmanaged if loses(flags, flag.name)]
    return lost + _describe_other_losses(flags, flags.launch.process, managed)


def _describe_other_losses(flags: Flags, process: DaemonProcess, managed: frozenset[str]) -> list[str]:
    """Describe what the next start would lack besides flags: the user, variables, and options of Java."""
    start = flags.launch.next_start
    variables = {name for name in process.environment if re.fullmatch(SETTING_VARIABLES, name)}
    variables -= managed | flags.upcoming.keys()
    runs_java = start is not None and start.arguments[0].endswith("java")
    lost = [text for text in flags.launch.lost("|".join(variables), options=runs_java) if not text.startswith("--")]
    is_packaged = flags.uses_script and not (start and start.place.startswith("/etc/"))
    if is_packaged:  # an upgrade of the package may change the user
        return [text for text in lost if not text.startswith("user ")]
    return lost


def loses(flags: Flags, name: str) -> bool:
    """Return whether the next start loses the flag `name` of the process.

    Another value is a loss only if the daemon finds its state or its cluster by that flag. A ZooKeeper URL is kept if
    it has the same path and at least one of the same members.
    """
    running = flags.running[name].value
    upcoming = flags.next_value(name)
    holds_state = flags.source.holds_state(name)
    if upcoming is None:  # a variable of the start script may have a value that is not known
        return holds_state or not (flags.uses_script and flags.is_computed(name))
    if not holds_state or flags.source.same(name, running, upcoming):
        return False
    old, new = ZkUrl.parse(running), ZkUrl.parse(upcoming)
    if old is None or new is None:
        return True
    return old.path != new.path or set(old.members).isdisjoint(new.members)  # members may join and leave
