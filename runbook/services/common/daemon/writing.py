"""Put the desired settings of a daemon in force, however a host starts it: `write(edits_for(desired, flags), flags)`.

| the setting | is |
| --- | --- |
| has the desired value, in any place or spelling | left alone, so that nothing restarts |
| is computed in a file of variables | left alone if the process has that value, or it is an address or a name |
| is set nowhere | written to the runbook's own place in that packaging |
| differs in the file of a flag, or in a plain file of variables that only this daemon reads | changed there |
| differs in another place | overridden from the runbook's own place; if that is impossible, refused with the place |
| excludes a flag of the next start | left out if the daemon finds the value by itself; otherwise refused |
| names another znode | refused as `znodes.py` describes |
| is missing or differs, and the desired value has a warning of a `later_rule` | refused with that warning |

Sources: stout's `flags.hpp` (the command line overrides the environment; a flag that it has twice is fatal).
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from runbook.errors import StepFailed
from runbook.remote.engine.step import Step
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
    """Return the edits that put settings in force at the next start. Raises StepFailed if one cannot be."""
    values = {name: setting.value if setting else None for name, setting in desired.items()}
    values = {name: value for name, value in values.items() if value is None or not _is_excluded(name, flags)}
    _refuse_other_znodes(values, flags)
    edits: list[Edit] = []
    for name, value in values.items():
        if name in flags.source.own:
            edits += _own_edits(name, value, flags)
        else:
            edits += _declared_edits(name, value, flags)
    _refuse_unwritable(edits, flags)
    declared = values.keys() - flags.source.own - flags.source.registered
    refuse_identity_changes(settings_to_write(flags, edits, declared))
    _refuse_incomplete_pairs(declared, flags.after(edits))
    return tuple(edits)


def settings_to_write(flags: Flags, edits: Sequence[Edit], names: set[str]) -> SettingStates:
    """Return the settings with these names, and what `edits` make of them.

    Their gates are those of the restart, which withholds the files until it is approved (`ConfiguredDaemon`).
    """
    return flags.states(edits).only(names)


def _refuse_unwritable(edits: Sequence[Edit], flags: Flags) -> None:
    """Raise StepFailed if an edit of an unwritable flag does more than keep its file watched."""
    for edit in edits:
        if edit.name in flags.unwritable and not _is_in_place(edit, flags):
            raise flags.unwritable[edit.name]


def _is_in_place(edit: Edit, flags: Flags) -> bool:
    current = flags.upcoming.get(edit.name)
    if current is None:
        return edit.value is None
    return current.is_known and current.value == edit.value


def _refuse_other_znodes(values: Mapping[str, str | None], flags: Flags) -> None:
    for name, url in values.items():
        if name not in flags.source.znodes:
            continue
        if url is None:  # as found: the start script takes it from ZK_FILE
            continue
        upcoming = flags.next_value(name) or ""
        is_written = without_digest(upcoming) != without_digest(url) and not _same(name, upcoming, url, flags)
        ZnodeFlag(flags, name, url).require_same(changes=is_written)


def _refuse_incomplete_pairs(declared: set[str], written: Flags) -> None:
    """Raise StepFailed if the declared settings leave a flag without another one that it needs."""
    for name, other in written.source.needs:
        if declared.isdisjoint({name, other}):
            continue
        is_set = name in written.upcoming and written.upcoming[name].value != "false"
        if is_set and other not in written.upcoming:
            message = f"{written.source.unit} does not start with --{name} but without --{other}"
            raise StepFailed(message, "declare both")


def is_satisfied(name: str, setting: Setting | None, flags: Flags) -> bool:
    """Return whether a running daemon has a setting with a parameter of its own, so that no file must get it."""
    running = flags.running_value(name)
    if running is None:
        return setting is None or _is_optional(name, setting.value, flags)
    if setting is None:
        return running == flags.source.implied.get(name)
    is_fallback = name not in flags.upcoming and flags.next_value(name) == running
    return _same(name, running, setting.value, flags) and not is_fallback


def _is_optional(name: str, value: str, flags: Flags) -> bool:
    """Return whether nothing would be written for a flag that the process lacks."""
    default = flags.source.implied.get(name)
    if default is not None:
        return _same(name, default, value, flags)
    is_excluded = any(other in flags.upcoming for other in flags.source.excluding(name))
    return name in flags.source.detected and (is_excluded or not flags.uses_script)


def _same(name: str, value: str, desired: str, flags: Flags) -> bool:
    """Compare values, and names of machines by what they mean. Another `hostname` would cost a slave its tasks."""
    if value == desired or flags.source.same(name, value, hidden(name, desired)):
        return True
    in_force = flags.effective.get(name)
    is_new_name = name == "hostname" and value != (flags.hostname or (in_force and in_force.value))
    if flags.host is None or is_new_name or not same_machines(flags.host, name, value, desired):
        return False
    return name != "hostname" or not why_peers_miss(resolved_on(flags.peers, value))


def _is_excluded(name: str, flags: Flags) -> bool:
    """Return whether the next start has a flag in place of this one. Raises StepFailed if that cannot stay so."""
    settings = {**flags.upcoming, **flags.declared}
    for other in flags.source.excluding(name):
        if (setting := settings.get(other)) is None:
            continue
        conflict = f"{flags.source.unit} does not start with both --{name} and --{other} ({setting.origin})"
        if current := flags.upcoming.get(name):
            raise StepFailed(f"{current.origin}: {conflict}", "remove one of them, then run this again")
        if name not in flags.source.detected:
            raise StepFailed(conflict, f"remove --{other}, or manage this daemon without the runbook")
        return True
    return False


def _own_edits(name: str, value: str | None, flags: Flags) -> list[Edit]:
    """Return the edits for a setting with a parameter of its own. One that changes nothing keeps its file watched."""
    current = flags.upcoming.get(name)
    if current is None:
        return _add_own(name, value, flags)
    home = flags.source.home(name, value)
    if _reads_own_places(flags) and _is_passed_twice(name, flags):
        return [home]  # `FlagDirectory` names both places
    if value is None:
        return _remove_own(home, current, flags)
    if _same(name, current.value, value, flags) and _digest(current.value) == _digest(value):
        is_watched = _is_at(home, current, flags) and _is_spelled_alike(home, current, flags)
        return [home] if is_watched else []
    return _change_own(name, value, current, flags)


def _remove_own(home: Edit, current: ConfiguredFlag, flags: Flags) -> list[Edit]:
    """Return the edits for a setting with a parameter of its own that is set, and must not be."""
    if current.value == flags.source.implied.get(home.name):
        return []
    if _is_at(home, current, flags):
        return [home]
    if _reads_own_places(flags) and current.path == f"{flags.source.directory}/{home.name}":
        return [Edit(home.name, None, current.path)]  # its home is a variable, such as LOGS
    return []


def _add_own(name: str, value: str | None, flags: Flags) -> list[Edit]:
    """Return the edits for a setting with a parameter of its own that is set nowhere."""
    default = flags.source.implied.get(name)
    if name == "hostname" and name not in flags.effective:  # the slave found its name by itself
        default = flags.hostname
    is_default = value is not None and default is not None and _same(name, default, value, flags)
    if _reads_own_places(flags):
        runs_without = flags.launch.process is not None and name not in flags.effective
        if is_default and runs_without:
            return []  # writing it would only cause a restart
        return [flags.source.home(name, value)]
    if value is None or is_default or name in flags.source.detected:
        return []
    return _moved(name, value, None, flags)


def _change_own(name: str, value: str, current: ConfiguredFlag, flags: Flags) -> list[Edit]:
    """Return the edits for a setting with a parameter of its own that has another value."""
    home = flags.source.home(name, value)
    is_home = _is_at(home, current, flags)
    if _reads_own_places(flags) and not is_home and _may_stay_computed(name, value, flags):
        return []
    refers_to_url_file = home.text is None
    loses_digest = _digest(current.value) and not _digest(value)
    if is_home and not (loses_digest and refers_to_url_file):
        return [home]  # a step guards the credentials in its own file
    if refers_to_url_file and _comes_from_url_file(current, flags):
        return []  # the other place takes the URL from that file, which is written
    if loses_digest:
        raise _refusal(name, value, current, flags)
    return _moved(name, value, current, flags)


def _may_stay_computed(name: str, value: str, flags: Flags) -> bool:
    if not flags.is_computed(name):
        return False
    running = flags.running_value(name)
    if running is None:
        return name in flags.source.detected  # the daemon finds this value by itself
    return _same(name, running, value, flags)


def _reads_own_places(flags: Flags) -> bool:
    """Return whether the daemon gets what the runbook writes to its own places in the package's files."""
    return flags.uses_script and not flags.elsewhere


def _is_at(home: Edit, current: ConfiguredFlag, flags: Flags) -> bool:
    return _reads_own_places(flags) and current.origin.rstrip("/") == home.origin


def _is_passed_twice(name: str, flags: Flags) -> bool:
    """Return whether both a variable and a file put a flag on the command line."""
    arguments = [flag for flag in flags.assigned if flag.name == name and _is_argument(flag, flags.source)]
    return any(flag.variable for flag in arguments) and any(not flag.variable for flag in arguments)


def _moved(name: str, value: str | None, current: ConfiguredFlag | None, flags: Flags) -> list[Edit]:
    """Return the edits for a setting with a parameter of its own that is not in the runbook's own place."""
    source = flags.source
    if flags.elsewhere:
        raise _refusal(name, value, current, flags)
    edit = source.on(flags.launch).placed(name, value, current, flags.launch)
    home = source.home(name, value)
    if edit == home:
        return [home]
    # Only in their own files do steps guard the quorum, a work_dir, and the credentials in a URL.
    needs_own_file = _digest(value or "") or (source.holds_state(name) and name not in source.znodes)
    if needs_own_file:
        raise _refusal(name, value, current, flags)
    if current and _is_editable(current, flags) and not _is_expanded(current, flags):
        return [_in_place(name, value, current, source)]
    if edit and (current is None or current.is_known):
        return [edit]
    raise _refusal(name, value, current, flags)


def _declared_edits(name: str, value: str | None, flags: Flags) -> list[Edit]:
    """Return the edits for one of the `flags` of the parameters."""
    current = flags.upcoming.get(name)
    if current is None and flags.elsewhere:  # without a unit, only its process shows what it has
        current = flags.effective.get(name)
    if flags.source.home(name, value).value is None:  # also a switch that is turned off by leaving it out
        edits = [_removal(flag, value, flags) for flag in flags.assigned if flag.name == name]
        edits.reverse()
    elif current and _same(name, current.value, value or "", flags):
        edits = []
    else:
        edits = _set_declared(name, value, current, flags)
    if edits:
        flags.require_own_unit()
    return edits


def _set_declared(name: str, value: str | None, current: ConfiguredFlag | None, flags: Flags) -> list[Edit]:
    """Return the edit that sets a value, after the removal of another spelling of that setting."""
    edit: Edit | None
    if current and _is_editable(current, flags):
        edit = _in_place(name, value, current, flags.source)
    else:
        edit = flags.source.on(flags.launch).placed(name, value, current, flags.launch)
    if edit is None or (edit.variable and not _can_assign(edit, flags)):
        raise _refusal(name, value, current, flags)
    if current is None:
        return [edit]
    is_respelled = not current.variable and current.origin != edit.origin
    is_renamed = edit.variable and current.variable != edit.variable
    if is_respelled or is_renamed:
        return [_removal(current, value, flags), edit]
    return [edit]


def _removal(flag: ConfiguredFlag, desired: str | None, flags: Flags) -> Edit:
    """Return the edit that removes a setting from one place. Raises StepFailed if that place must not be edited."""
    if not _is_editable(flag, flags):
        raise _refusal(flag.name, desired, flag, flags)
    return Edit(flag.name, None, flag.path, flag.variable)


def _in_place(name: str, value: str | None, current: ConfiguredFlag, source: FlagSource) -> Edit:
    if current.variable:
        return source.as_variable(name, value, current.path, current.variable)
    home = source.home(name, value)
    return Edit(name, value, current.path, text=value) if home.variable else home


def _is_editable(flag: ConfiguredFlag, flags: Flags) -> bool:
    """Return whether a setting is in the file of a flag, or in a plain file of variables of this daemon alone."""
    source, launch = flags.source, flags.launch
    if not flag.variable:
        return flags.uses_script and flag.path.startswith(f"{source.directory or '?'}/")
    if flag.path == source.drop_in:
        return True
    is_start = flag.path in launch.unit_files or (launch.next_start and flag.path == launch.next_start.place)
    is_wrapper = flag.path not in source.defaults and launch.files.get(flag.path, "#!").startswith("#!")
    if is_start or is_wrapper or source.is_shared(flag.path) or not _assignments(flag.variable, flag.path, flags):
        return False
    return _can_assign(Edit(flag.name, None, flag.path, flag.variable), flags)


def _can_assign(edit: Edit, flags: Flags) -> bool:
    """Return whether one line can replace all that assign a variable in a file, and they do nothing else."""
    source = flags.source
    text, lines = flags.launch.files.get(edit.path, ""), _assignments(edit.variable, edit.path, flags)
    mentions = re.findall(rf"(?m)^[^#\n]*\b{edit.variable}\+?=", text)
    is_plain = len(mentions) == len(lines) and all(_ONE_ASSIGNMENT.fullmatch(rest) for _, rest in lines)
    # systemd 219 takes a backslash for an escape even inside single quotes.
    is_escaped = "\\" in (edit.text or "") and edit.path not in source.scripts
    # Marathon's start script splits the value of MARATHON_NAME into several arguments.
    is_split = " " in (edit.text or "") and source.read_as_flag(edit.variable) and source.flag_of(edit.variable)
    return edit.path == source.drop_in or (is_plain and not is_escaped and not is_split)


def _assignments(variable: str, path: str, flags: Flags) -> list[tuple[str, str]]:
    """Return the lines of a file that begin by assigning a variable: `export ` if they have it, and their rest."""
    return re.findall(rf"(?m)^(export[ \t]+)?{variable}=(.*)$", flags.launch.files.get(path, ""))


def _is_expanded(flag: ConfiguredFlag, flags: Flags) -> bool:
    return any(re.search("[$`]", rest) for _, rest in _assignments(flag.variable, flag.path, flags))


def _is_argument(flag: ConfiguredFlag, source: FlagSource) -> bool:
    """Return whether the start script puts a flag on the command line."""
    return source.flag_of(flag.variable) is not None if flag.variable else source.reads(flag.path)


def _comes_from_url_file(current: ConfiguredFlag, flags: Flags) -> bool:
    files = flags.launch.files
    text = files.get(current.path, " ".join(flags.references))
    return ZK_FILE in text and files.get(ZK_FILE, "").strip() == current.value


def _is_spelled_alike(edit: Edit, current: ConfiguredFlag, flags: Flags) -> bool:
    """Return whether an edit would leave the content of its file as it is."""
    if edit.variable:
        _, line = _line(edit, flags)
        return line in flags.launch.files.get(edit.path, line).splitlines()
    is_referenced = current.value in (flags.launch.files.get(text[7:].strip(), "").strip() for text in flags.references)
    return current.value == edit.value and edit.path not in flags.unterminated and not is_referenced


def _refusal(name: str, value: str | None, current: ConfiguredFlag | None, flags: Flags) -> StepFailed:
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
    return StepFailed(
        f"{place}: {option} of {unit} is {shown(current.value) if current else 'not set'}, "
        f"expected {'not set' if value is None else shown(hidden(name, value))}; the runbook cannot change that there",
        "set it there and run this again, or give the parameters the current value",
    )


def _digest(url: str) -> str:
    return "" if url == without_digest(url) else url.rpartition("@")[0]


# steps


def write(edits: Sequence[Edit], flags: Flags, files: Sequence[Step] = ()) -> Iterator[Step]:
    """Yield the steps that make edits. `files`: steps that take the place of the plain one for their path."""
    source = flags.source
    special = {path: step for step in files for path in step.touches}
    has_files = any(edit.value is not None and not edit.variable for edit in edits)
    if has_files and (flags.lacks_directory or source.directory in special):
        yield Directory(source.directory)
    for edit in edits:
        if not edit.variable:
            yield special.get(edit.path) or _file(edit, flags)
    for path in dict.fromkeys(edit.path for edit in edits if edit.variable):
        yield from _write_variables(path, edits, flags, special.get(path))


def _write_variables(path: str, edits: Sequence[Edit], flags: Flags, special: Step | None) -> Iterator[Step]:
    """Yield the steps for those of the edits that are in one file of variables."""
    lines = tuple(_line(edit, flags) for edit in edits if edit.path == path)
    if path == flags.source.drop_in:
        yield Directory(path.rpartition("/")[0])
        lines = ((r"\[Service\]", "[Service]"), *lines)
    if isinstance(special, Lines):
        yield replace(special, lines=lines)
    else:
        yield Lines(path, lines)


def _file(edit: Edit, flags: Flags) -> Step:
    if edit.value is None:
        return Absent(edit.path)
    if edit.name not in flags.source.own and edit.text and any(flag.origin == edit.path for flag in flags.assigned):
        return Lines(edit.path, ((".*", edit.text),))  # it keeps the mode that its administrator chose
    return File(edit.path, f"{edit.text}\n" if edit.text else "")


def _line(edit: Edit, flags: Flags) -> tuple[str, str]:
    """Return the pattern and the line of `Lines` for a variable."""
    if edit.path == flags.source.drop_in:
        escaped = re.sub(r'(["\\])', r"\\\1", edit.text or "").replace("%", "%%")
        pattern, line = f'Environment="{edit.variable}=', f'Environment="{edit.variable}={escaped}"'
    else:
        exports = any(export for export, _ in _assignments(edit.variable, edit.path, flags))
        text = f"`cat {ZK_FILE}`" if edit.text is None else shlex.quote(edit.text)
        pattern, line = rf"\s*(export\s+)?{edit.variable}=", f"{'export ' if exports else ''}{edit.variable}={text}"
    return pattern, "" if edit.value is None else line
