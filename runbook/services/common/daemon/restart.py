"""What the restart of a master, a slave or Marathon activates, and what it loses."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import replace

from runbook._util.wording import plural
from runbook.errors import StepFailed
from runbook.remote.engine.change import Change
from runbook.services.common.daemon.costs import DROP, Cost, activating, cost_of
from runbook.services.common.daemon.flag_source import SETTING_VARIABLES, Edit
from runbook.services.common.daemon.flags import Flags
from runbook.services.common.daemon.launch import DaemonProcess
from runbook.services.common.daemon.running import waiting_flags
from runbook.services.common.daemon.settings import SettingChange, SettingStates
from runbook.services.common.daemon.zk_url import ZkUrl


def settings_to_activate(
    flags: Flags, edits: Sequence[Edit], allowed: frozenset[str], watched: Sequence[str], pending: frozenset[str]
) -> SettingStates:
    """Return the settings that a start after `edits` changes, and that no other guard or gate judges.

    `allowed`: the names in the parameters. `watched`: the files of flags that an own chapter writes. A plan knows only
    whether they are `pending`, so they count as uncertain in an apply too: both must ask alike.
    """
    settings = flags.states(edits)
    flag_of_file = {path: flags.source.switch(path.rpartition("/")[2].removeprefix("?"))[0] for path in watched}
    rewritten = {name for path, name in flag_of_file.items() if path in pending}
    compared = set()
    for change in settings.changes():
        if change.name in flag_of_file.values() and cost_of(settings.role, change.name) is not Cost.IDENTITY:
            rewritten.add(change.name)
        elif _has_cost(change, flags, edits, allowed):
            compared.add(change.name)
    costly = [name for name in rewritten if cost_of(settings.role, name) in (Cost.LEADER, Cost.TASKS)]
    return replace(settings.only(compared), uncertain=dict.fromkeys(costly, "this chapter writes its file"))


def _has_cost(change: SettingChange, flags: Flags, edits: Sequence[Edit], allowed: frozenset[str]) -> bool:
    """Return whether the table of costs judges a change, and no other guard or gate."""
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


def guarded(restart: Change, unit: str, flags: Flags, allowed: frozenset[str]) -> Change:
    """Return the restart of `unit` behind the gates for the foreign flags that it activates, and for what it drops.

    `allowed`: the names in the parameters. Raises StepFailed if the daemon would lose its state or its cluster.
    """
    waiting = waiting_flags(flags, allowed)
    consequence = f"the restart activates {plural(len(waiting), 'foreign flag')}: {', '.join(map(str, waiting))}"
    restart = activating(restart, waiting, consequence)
    managed = frozenset(flags.declared)
    if flags.uses_script:
        managed |= flags.source.own
    _refuse_lost_state(unit, flags, managed)
    if lost := lost_settings(flags, managed):
        return restart.with_gate(DROP, f"the restart drops {', '.join(lost)}, which only the running process has")
    return restart


def _refuse_lost_state(unit: str, flags: Flags, managed: frozenset[str]) -> None:
    needed = {name for name in flags.source.own - managed if flags.source.holds_state(name)}
    missing = [flag for name, flag in flags.running.items() if name in needed and flags.next_value(name) is None]
    if missing:
        place = flags.launch.next_start.place if flags.launch.next_start else "its unit"
        message = f"a restart of {unit} would lose {', '.join(flag.masked_option for flag in missing)}"
        raise StepFailed(message, f"write that as plain text in {place}, then run this again")


def lost_settings(flags: Flags, managed: frozenset[str] = frozenset()) -> list[str]:
    """Describe the settings of the process that its next start would lack. Raises StepFailed if that is unknown.

    `managed`: flags and variables to leave out, because the caller sets them.
    """
    flags.require_known()
    if flags.launch.process is None:
        return []
    unmanaged = [flag for flag in flags.running.values() if flag.is_flag and flag.name not in managed]
    lost = [flag.masked_option for flag in unmanaged if loses(flags, flag.name)]
    return lost + _lost_beside_flags(flags, flags.launch.process, managed)


def _lost_beside_flags(flags: Flags, process: DaemonProcess, managed: frozenset[str]) -> list[str]:
    """Describe the user, the variables and the options of Java that the next start would lack."""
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
    """Return whether the next start lacks a running flag. Another value is a loss only if the flag holds state."""
    running, upcoming = flags.running[name].value, flags.next_value(name)
    holds_state = flags.source.holds_state(name)
    if upcoming is None:  # a variable of the start script may have a value that is not known
        return holds_state or not (flags.uses_script and flags.is_computed(name))
    if not holds_state or flags.source.same(name, running, upcoming):
        return False
    old, new = ZkUrl.parse(running), ZkUrl.parse(upcoming)
    if old is None or new is None:
        return True
    return old.path != new.path or set(old.members).isdisjoint(new.members)  # members may join and leave
