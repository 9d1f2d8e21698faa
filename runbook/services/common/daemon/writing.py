"""Plan the file edits that give a Mesos master, a slave or Marathon its desired settings, however a host starts it.

    edits = edits_for(desired, flags)  # what to write where
    steps = write(edits, flags)  # the steps that write it

`flags` is a reading of the daemon: `upcoming` has the settings in its files, and `source` describes its package. The
functions only return edits and steps; none changes a host. A value of None means "must not be set".

- An *own* setting has a dedicated parameter, such as the port. A *declared* one is listed under `flags`.
- The *home* of a setting is the place in the package's files where the runbook writes it by default: the file of that
  flag, or a line in a file of variables. `source.home` returns the edit for that place.
- An edit that changes nothing is still useful: the daemon's step *watches* its file, and restarts if that is newer.

| the setting | is |
| --- | --- |
| has the desired value, in any place or spelling | left alone, so that nothing restarts |
| is computed in a file of variables | left alone if the process has that value, or shows none for its address or name |
| is set nowhere | written to its home, or to the runbook's drop-in if the unit bypasses the package's script |
| differs in the file of a flag, or in a plain file of variables that only this daemon reads | changed there |
| differs in another place | overridden from its home or that drop-in; if that is impossible, refused with the place |
| excludes a flag of the next start | left out if the daemon finds the value by itself; otherwise refused |
| names another znode | refused as `znodes.py` describes |
| is missing or differs, and the desired value is unwritable (`Site.refusal_to_write`) | refused with that warning |

Sources: stout's `flags.hpp` (the command line overrides the environment; a flag that it has twice is fatal).
"""

import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from runbook.engine.step import FactStep
from runbook.errors import StepFailed
from runbook.services.common.daemon.costs import refuse_identity_changes
from runbook.services.common.daemon.flag_source import ZK_FILE, ConfiguredFlag, Edit, FlagSource, is_variable
from runbook.services.common.daemon.flags import Flags
from runbook.services.common.daemon.hiding import hidden, shown
from runbook.services.common.daemon.protection import without_digest
from runbook.services.common.daemon.settings import DesiredSettings, Setting, SettingStates
from runbook.services.common.daemon.spellings import resolved_on, same_machines, why_peers_miss
from runbook.services.common.daemon.znodes import ZnodeFlag
from runbook.services.common.precautions import KEEP_QUORUM
from runbook.steps import Absent, Directory, File, Lines

_ONE_ASSIGNMENT = re.compile(r"""(?:'[^']*'|"(?:[^"\\]|\\.)*"|\$\([^()]*\)|\s#.*|(?!\s\w+=)[^'";&|\\])*""")
"""The rest of a line that assigns one variable, and does nothing else."""


def edits_for(desired: DesiredSettings, flags: Flags) -> tuple[Edit, ...]:
    """Return the edits after which the next start has the `desired` settings.

    Raises StepFailed if a setting cannot be written, or must not be: see the table above.
    """
    values = {name: setting.value if setting else None for name, setting in desired.items()}
    values = {name: value for name, value in values.items() if value is None or not _has_conflicting_flag(name, flags)}
    _refuse_other_znodes(values, flags)
    edits: list[Edit] = []
    for name, value in values.items():
        if name in flags.source.own:
            edits += _plan_own_setting(name, value, flags)
        else:
            edits += _plan_declared_setting(name, value, flags)
    _refuse_unwritable(edits, flags)
    declared = values.keys() - flags.source.own - flags.source.registered
    refuse_identity_changes(settings_to_write(flags, edits, declared))
    _refuse_incomplete_pairs(declared, flags.after(edits))
    return tuple(edits)


def settings_to_write(flags: Flags, edits: Sequence[Edit], names: set[str]) -> SettingStates:
    """Return a comparison of the settings in `names` before and after `edits`.

    Their gates are asked by the restart, which withholds the files until it is approved (`ConfiguredDaemon`).
    """
    return flags.states(edits).only(names)


def _refuse_unwritable(edits: Sequence[Edit], flags: Flags) -> None:
    """Raise StepFailed if an edit would change a flag that is in `flags.unwritable`."""
    for edit in edits:
        if edit.name in flags.unwritable and not _is_already_set(edit, flags):
            raise flags.unwritable[edit.name]


def _is_already_set(edit: Edit, flags: Flags) -> bool:
    """Return whether the files already have the value that `edit` writes, or lack the setting that it removes."""
    current = flags.upcoming.get(edit.name)
    if current is None:
        return edit.value is None
    return current.is_known and current.value == edit.value


def _refuse_other_znodes(values: Mapping[str, str | None], flags: Flags) -> None:
    """Raise StepFailed if a desired ZooKeeper URL would lead the daemon to another znode than its current one."""
    for name, url in values.items():
        if name not in flags.source.znodes:
            continue
        if url is None:  # as found: the start script takes it from ZK_FILE
            continue
        upcoming = flags.next_value(name) or ""
        changes_url = without_digest(upcoming) != without_digest(url) and not _is_same_value(name, upcoming, url, flags)
        ZnodeFlag(flags, name, url).require_same(changes=changes_url)


def _refuse_incomplete_pairs(declared: set[str], written: Flags) -> None:
    """Raise StepFailed if the declared settings leave a flag without another one that it needs."""
    for name, other in written.source.needs:
        if declared.isdisjoint({name, other}):
            continue
        is_set = name in written.upcoming and written.upcoming[name].value != "false"
        if is_set and other not in written.upcoming:
            message = f"{written.source.unit} does not start with --{name} unless --{other} is set too"
            raise StepFailed(message, "set both flags under the daemon's `flags` in the parameters")


def is_satisfied(name: str, setting: Setting | None, flags: Flags) -> bool:
    """Return whether the running process already has the desired value of an own setting, so nothing must be written.

    A value that the start script only derives as a fallback does not count.
    """
    running = flags.running_value(name)
    if running is None:
        return setting is None or _may_stay_unset(name, setting.value, flags)
    if setting is None:
        return running == flags.source.implied.get(name)
    is_fallback = name not in flags.upcoming and flags.next_value(name) == running
    return _is_same_value(name, running, setting.value, flags) and not is_fallback


def _may_stay_unset(name: str, value: str, flags: Flags) -> bool:
    """Return whether the flag `name`, which the process lacks, need not be written with the desired `value`.

    A flag with a default need not if `value` equals that default. A flag without one need not if the daemon detects its
    value itself (such as `ip`), and either a conflicting flag is set or the unit bypasses the start script.
    """
    default = flags.source.implied.get(name)
    if default is not None:
        return _is_same_value(name, default, value, flags)
    is_excluded = any(other in flags.upcoming for other in flags.source.excluding(name))
    return name in flags.source.detected and (is_excluded or not flags.uses_script)


def _is_same_value(name: str, value: str, desired: str, flags: Flags) -> bool:
    """Return whether `value` means the same as `desired`. Two names or addresses of one machine are the same.

    `hostname` is stricter, because another one would cost a slave its tasks: `value` must be the name that the daemon
    already has, and its peers must be able to reach it by that name.
    """
    if value == desired or flags.source.same(name, value, hidden(name, desired)):
        return True
    in_force = flags.effective.get(name)
    current_name = flags.hostname or (in_force.value if in_force else None)
    is_new_name = name == "hostname" and value != current_name
    if flags.host is None or is_new_name or not same_machines(flags.host, name, value, desired):
        return False
    return name != "hostname" or not why_peers_miss(resolved_on(flags.peers, value))


def _has_conflicting_flag(name: str, flags: Flags) -> bool:
    """Return whether to leave out the flag `name`, because another flag is set with which it cannot be combined.

    Raises StepFailed if it cannot be left out: the files already have both, or the daemon cannot detect its value.
    """
    settings = {**flags.upcoming, **flags.declared}
    for other in flags.source.excluding(name):
        if (setting := settings.get(other)) is None:
            continue
        conflict = f"{flags.source.unit} does not start with both --{name} and --{other} ({setting.origin})"
        if current := flags.upcoming.get(name):
            raise StepFailed(f"{current.origin}: {conflict}", "remove one of the two flags, then repeat this command")
        if name not in flags.source.detected:
            raise StepFailed(conflict, f"remove --{other}, or manage this daemon without the runbook")
        return True
    return False


def _plan_own_setting(name: str, value: str | None, flags: Flags) -> list[Edit]:
    """Return the edits that add, remove or change an own setting. Raises StepFailed if it cannot be written.

    If its home already has the value, the result is an edit that changes nothing, so that the file is watched.
    """
    current = flags.upcoming.get(name)
    if current is None:
        return _plan_own_addition(name, value, flags)
    home = flags.source.home(name, value)
    if _reads_home_files(flags) and _is_passed_twice(name, flags):
        return [home]  # `FlagDirectory` names both places
    if value is None:
        return _plan_own_removal(home, current, flags)
    has_same_credentials = _extract_credentials(current.value) == _extract_credentials(value)
    if _is_same_value(name, current.value, value, flags) and has_same_credentials:
        is_watched = _is_at_home(home, current, flags) and _is_spelled_alike(home, current, flags)
        return [home] if is_watched else []
    return _plan_own_change(name, value, current, flags)


def _plan_own_removal(home: Edit, current: ConfiguredFlag, flags: Flags) -> list[Edit]:
    """Return the edit that removes an own setting; none if it has its default value, or is in someone else's file."""
    if current.value == flags.source.implied.get(home.name):
        return []
    if _is_at_home(home, current, flags):
        return [home]
    if _reads_home_files(flags) and current.path == f"{flags.source.directory}/{home.name}":
        return [Edit(home.name, None, current.path)]  # its home is a variable, such as LOGS
    return []


def _plan_own_addition(name: str, value: str | None, flags: Flags) -> list[Edit]:
    """Return the edit for an own setting that no file has; none if the daemon does as well without it.

    Raises StepFailed if it is needed and there is no place for it.
    """
    default = flags.source.implied.get(name)
    if name == "hostname" and name not in flags.effective:  # the slave found its name by itself
        default = flags.hostname
    is_default = value is not None and default is not None and _is_same_value(name, default, value, flags)
    if _reads_home_files(flags):
        runs_without = flags.launch.process is not None and name not in flags.effective
        if is_default and runs_without:
            return []  # writing it would only cause a restart
        return [flags.source.home(name, value)]
    if value is None or is_default or name in flags.source.detected:
        return []
    return _plan_outside_home(name, value, None, flags)


def _plan_own_change(name: str, value: str, current: ConfiguredFlag, flags: Flags) -> list[Edit]:
    """Return the edits (none or one) that change an own setting from its `current` value to `value`.

    The edit goes to the setting's default place (its home) if it is set there, and else to `_plan_outside_home`. None
    is needed if a start script computes an acceptable value, or reads the URL from /etc/mesos/zk. Raises StepFailed if
    the current place cannot be changed or overridden, or if a URL would lose its credentials.
    """
    home_edit = flags.source.home(name, value)
    is_set_at_home = _is_at_home(home_edit, current, flags)
    if _reads_home_files(flags) and not is_set_at_home and _may_stay_computed(name, value, flags):
        return []
    home_reads_zk_file = home_edit.text is None
    drops_credentials = _extract_credentials(current.value) and not _extract_credentials(value)
    if is_set_at_home and not (drops_credentials and home_reads_zk_file):
        return [home_edit]  # a step guards the credentials in its own file
    if home_reads_zk_file and _comes_from_url_file(current, flags):
        return []  # the other place takes the URL from that file, which is written
    if drops_credentials:
        raise _build_refusal(name, value, current, flags)
    return _plan_outside_home(name, value, current, flags)


def _may_stay_computed(name: str, value: str, flags: Flags) -> bool:
    """Return whether a setting that a start script computes may stay as it is, instead of being set to `value`.

    It may if the running process has that value. If the process shows none, only the settings that the daemon can
    detect by itself may stay, such as its address and host name.
    """
    if not flags.is_computed(name):
        return False
    running = flags.running_value(name)
    if running is None:
        return name in flags.source.detected
    return _is_same_value(name, running, value, flags)


def _reads_home_files(flags: Flags) -> bool:
    """Return whether the daemon reads the homes of its settings: its expected unit runs the package's start script."""
    return flags.uses_script and not flags.elsewhere


def _is_at_home(home: Edit, current: ConfiguredFlag, flags: Flags) -> bool:
    """Return whether `current` is set in the place that `home` writes, and the daemon reads that place."""
    return _reads_home_files(flags) and current.origin.rstrip("/") == home.origin


def _is_passed_twice(name: str, flags: Flags) -> bool:
    """Return whether both a variable and a file put a flag on the command line."""
    arguments = [flag for flag in flags.assigned if flag.name == name and _is_argument(flag, flags.source)]
    return any(flag.variable for flag in arguments) and any(not flag.variable for flag in arguments)


def _plan_outside_home(name: str, value: str | None, current: ConfiguredFlag | None, flags: Flags) -> list[Edit]:
    """Return the edit for an own setting that the daemon does not read from its home.

    The setting is edited where it is, or overridden from a file of the runbook. Raises StepFailed if neither is safe.
    """
    source = flags.source
    if flags.elsewhere:
        raise _build_refusal(name, value, current, flags)
    edit = source.on(flags.launch).placed(name, value, current, flags.launch)
    home = source.home(name, value)
    if edit == home:
        return [home]
    # Only in their own files do steps guard the quorum, a work_dir, and the credentials in a URL.
    needs_own_file = _extract_credentials(value or "") or (source.holds_state(name) and name not in source.znodes)
    if needs_own_file:
        raise _build_refusal(name, value, current, flags)
    if current and _is_editable(current, flags) and not _is_expanded(current, flags):
        return [_plan_edit_in_place(name, value, current, source)]
    if edit and (current is None or current.is_known):
        return [edit]
    raise _build_refusal(name, value, current, flags)


def _plan_declared_setting(name: str, value: str | None, flags: Flags) -> list[Edit]:
    """Return the edits that set a declared setting, or remove it from all its places; none if it has the value.

    Raises StepFailed if a place cannot be edited, or if the daemon runs outside its expected unit.
    """
    current = flags.upcoming.get(name)
    if current is None and flags.elsewhere:  # without a unit, only its process shows what it has
        current = flags.effective.get(name)
    if flags.source.home(name, value).value is None:  # also a switch that is turned off by leaving it out
        edits = [_plan_removal(flag, value, flags) for flag in flags.assigned if flag.name == name]
        edits.reverse()
    elif current and _is_same_value(name, current.value, value or "", flags):
        edits = []
    else:
        edits = _plan_declared_value(name, value, current, flags)
    if edits:
        flags.require_own_unit()
    return edits


def _plan_declared_value(name: str, value: str | None, current: ConfiguredFlag | None, flags: Flags) -> list[Edit]:
    """Return the edit that sets a declared value, preceded by the removal of another spelling of that setting.

    Raises StepFailed if there is no place where it can be written.
    """
    edit: Edit | None
    if current and _is_editable(current, flags):
        edit = _plan_edit_in_place(name, value, current, flags.source)
    else:
        edit = flags.source.on(flags.launch).placed(name, value, current, flags.launch)
    if edit is None or (edit.variable and not _can_assign(edit, flags)):
        raise _build_refusal(name, value, current, flags)
    if current is None:
        return [edit]
    is_respelled = not current.variable and current.origin != edit.origin
    is_renamed = edit.variable and current.variable != edit.variable
    if is_respelled or is_renamed:
        return [_plan_removal(current, value, flags), edit]
    return [edit]


def _plan_removal(flag: ConfiguredFlag, desired: str | None, flags: Flags) -> Edit:
    """Return the edit that removes a setting from one place. Raises StepFailed if that place must not be edited."""
    if not _is_editable(flag, flags):
        raise _build_refusal(flag.name, desired, flag, flags)
    return Edit(flag.name, None, flag.path, flag.variable)


def _plan_edit_in_place(name: str, value: str | None, current: ConfiguredFlag, source: FlagSource) -> Edit:
    """Return the edit that writes `value` to the variable or file that sets `current`."""
    if current.variable:
        return source.as_variable(name, value, current.path, current.variable)
    home = source.home(name, value)
    return Edit(name, value, current.path, text=value) if home.variable else home


def _is_editable(flag: ConfiguredFlag, flags: Flags) -> bool:
    """Return whether the runbook may edit the place that sets `flag`.

    It may edit the file of a flag, its own drop-in, and a plain assignment in a file that only this daemon reads.
    """
    source, launch = flags.source, flags.launch
    if not flag.variable:
        return flags.uses_script and flag.path.startswith(f"{source.directory or '?'}/")
    if flag.path == source.drop_in:
        return True
    is_start = flag.path in launch.unit_files or (launch.next_start and flag.path == launch.next_start.place)
    is_wrapper = flag.path not in source.defaults and launch.files.get(flag.path, "#!").startswith("#!")
    if is_start or is_wrapper or source.is_shared(flag.path) or not _find_assignments(flag.variable, flag.path, flags):
        return False
    return _can_assign(Edit(flag.name, None, flag.path, flag.variable), flags)


def _can_assign(edit: Edit, flags: Flags) -> bool:
    """Return whether the variable of `edit` can safely be written as one line that replaces all its assignments."""
    source = flags.source
    text, lines = flags.launch.files.get(edit.path, ""), _find_assignments(edit.variable, edit.path, flags)
    mentions = re.findall(rf"(?m)^[^#\n]*\b{edit.variable}\+?=", text)
    is_plain = len(mentions) == len(lines) and all(_ONE_ASSIGNMENT.fullmatch(rest) for _, rest in lines)
    # systemd 219 takes a backslash for an escape even inside single quotes.
    is_escaped = "\\" in (edit.text or "") and edit.path not in source.scripts
    # Marathon's start script splits the value of MARATHON_NAME into several arguments.
    is_split = " " in (edit.text or "") and source.read_as_flag(edit.variable) and source.flag_of(edit.variable)
    return edit.path == source.drop_in or (is_plain and not is_escaped and not is_split)


def _find_assignments(variable: str, path: str, flags: Flags) -> list[tuple[str, str]]:
    """Return a pair for each line of a file that begins by assigning `variable`: `export ` or "", and the value."""
    return re.findall(rf"(?m)^(export[ \t]+)?{variable}=(.*)$", flags.launch.files.get(path, ""))


def _is_expanded(flag: ConfiguredFlag, flags: Flags) -> bool:
    """Return whether an assignment of the flag's variable contains `$` or a backtick, which a shell would expand."""
    return any(re.search("[$`]", rest) for _, rest in _find_assignments(flag.variable, flag.path, flags))


def _is_argument(flag: ConfiguredFlag, source: FlagSource) -> bool:
    """Return whether the start script puts a flag on the command line."""
    if flag.variable:
        return source.flag_of(flag.variable) is not None
    return source.reads(flag.path)


def _comes_from_url_file(current: ConfiguredFlag, flags: Flags) -> bool:
    """Return whether the place that sets `current` mentions `ZK_FILE`, and the value is that file's content."""
    files = flags.launch.files
    text = files.get(current.path, " ".join(flags.references))
    return ZK_FILE in text and files.get(ZK_FILE, "").strip() == current.value


def _is_spelled_alike(edit: Edit, current: ConfiguredFlag, flags: Flags) -> bool:
    """Return whether an edit would leave the content of its file as it is."""
    if edit.variable:
        _, line = _build_variable_line(edit, flags)
        return line in flags.launch.files.get(edit.path, line).splitlines()
    referenced_paths = [text.removeprefix("file://").strip() for text in flags.references]
    is_referenced = any(flags.launch.files.get(path, "").strip() == current.value for path in referenced_paths)
    return current.value == edit.value and edit.path not in flags.unterminated and not is_referenced


def _build_refusal(name: str, value: str | None, current: ConfiguredFlag | None, flags: Flags) -> StepFailed:
    """Return, without raising it, the error for a setting that the runbook cannot change in the place that has it."""
    unit = flags.source.unit
    if current:
        place = current.origin
    elif flags.launch.next_start:
        place = flags.launch.next_start.place
    else:
        place = "its command line"
    option = name if is_variable(name) else f"--{name}"
    if current and not current.is_known:
        hint = (
            "write the value there as plain text; or restart the daemon by hand: a slave after a drain, a master on "
            f"{KEEP_QUORUM}"
        )
        return StepFailed(f"{place}: could not determine {option} of {unit} without running it", hint)
    actual = shown(current.value) if current else "not set"
    expected = "not set" if value is None else shown(hidden(name, value))
    return StepFailed(
        f"{place}: {option} of {unit} is {actual}, expected {expected}; the runbook cannot edit that place",
        "set it there by hand, then repeat this command; or put the current value in the parameters",
    )


def _extract_credentials(url: str) -> str:
    """Return the part of a ZooKeeper URL before the `@`; empty if the URL has no credentials."""
    return "" if url == without_digest(url) else url.rpartition("@")[0]


# steps


def write(edits: Sequence[Edit], flags: Flags, files: Sequence[FactStep] = ()) -> Iterator[FactStep]:
    """Yield the steps that make `edits`: directories first, then files of flags, then files of variables.

    `files`: steps to use instead of the default one for the path that they touch.
    """
    source = flags.source
    special = {path: step for step in files for path in step.touches}
    has_files = any(edit.value is not None and not edit.variable for edit in edits)
    if has_files and (flags.lacks_directory or source.directory in special):
        yield Directory(source.directory)
    for edit in edits:
        if not edit.variable:
            yield special.get(edit.path) or _build_file_step(edit, flags)
    for path in dict.fromkeys(edit.path for edit in edits if edit.variable):
        yield from _build_variable_steps(path, edits, flags, special.get(path))


def _build_variable_steps(
    path: str, edits: Sequence[Edit], flags: Flags, special: FactStep | None
) -> Iterator[FactStep]:
    """Yield the steps for those of the edits that are in the file of variables `path`.

    If `special` is a `Lines` step, a copy of it writes the lines.
    """
    lines = tuple(_build_variable_line(edit, flags) for edit in edits if edit.path == path)
    if path == flags.source.drop_in:
        yield Directory(path.rpartition("/")[0])
        lines = ((r"\[Service\]", "[Service]"), *lines)
    if isinstance(special, Lines):
        yield replace(special, lines=lines)
    else:
        yield Lines(path, lines, public=True)


def _build_file_step(edit: Edit, flags: Flags) -> FactStep:
    if edit.value is None:
        return Absent(edit.path)
    exists = any(flag.origin == edit.path for flag in flags.assigned)
    if exists and edit.text and edit.name not in flags.source.own:
        return Lines(edit.path, ((".*", edit.text),), public=True)  # it keeps its administrator's mode
    return File(edit.path, f"{edit.text}\n" if edit.text else "", mode="0644")


def _build_variable_line(edit: Edit, flags: Flags) -> tuple[str, str]:
    """Return a pattern that matches the assignments of the edit's variable, and the line that replaces them.

    The line is empty if the edit removes the variable.
    """
    if edit.path == flags.source.drop_in:
        escaped = re.sub(r'(["\\])', r"\\\1", edit.text or "").replace("%", "%%")
        pattern, line = f'Environment="{edit.variable}=', f'Environment="{edit.variable}={escaped}"'
    else:
        exports = any(export for export, _ in _find_assignments(edit.variable, edit.path, flags))
        text = f"`cat {ZK_FILE}`" if edit.text is None else shlex.quote(edit.text)
        pattern, line = rf"\s*(export\s+)?{edit.variable}=", f"{'export ' if exports else ''}{edit.variable}={text}"
    return pattern, "" if edit.value is None else line
