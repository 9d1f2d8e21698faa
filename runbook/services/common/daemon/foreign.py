"""The flags and variables of a master, a slave or Marathon that neither a parameter nor the package sets."""

import re

from runbook.services.common.daemon.flag_source import SETTING_VARIABLES, ConfiguredFlag, FlagSource
from runbook.services.common.daemon.flags import Flags
from runbook.services.common.daemon.launch import MANAGER


def foreign_flags(flags: Flags, allowed: frozenset[str] = frozenset()) -> list[ConfiguredFlag]:
    """Return the foreign flags and variables of the next start that are not `allowed`."""
    if flags.uses_script:
        foreign = [flag for flag in flags.assigned if _is_foreign_to_script(flag, flags.source)]
    else:
        foreign = [flag for flag in flags.upcoming.values() if flag.is_flag and flag.name not in flags.source.own]
    return [flag for flag in foreign if not flag.is_among(allowed)]


def _is_foreign_to_script(flag: ConfiguredFlag, source: FlagSource) -> bool:
    """Return whether a setting affects the daemon, and neither the package nor the runbook put it there."""
    if flag.path == MANAGER:
        return flag.is_flag or re.fullmatch(f"LD_.+|{SETTING_VARIABLES}", flag.name) is not None
    if flag.name in source.own:
        return flag.path in source.defaults and flag.origin != source.home(flag.name, None).origin
    has_effect = flag.is_flag or not (source.flag_of(flag.name) or flag.name.startswith(source.no_flags))
    is_shipped = source.shipped.get(flag.origin) == flag.value
    return has_effect and source.reads(flag.path) and not is_shipped
