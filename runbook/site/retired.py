"""Parameters that stored files may contain, and that mean nothing any more. Such a file loads as if it lacked them."""

from collections.abc import Iterator, Mapping

from runbook.errors import Problem
from runbook.site.source import ParameterFile

RETIRED: Mapping[str, str] = {
    "backups.data": "the data of all apps is saved, except that in `backups.exclude`",
    "revert_removed_settings": "a line that leaves `flags` or `settings` is always reverted",
}
"""Why each parameter has no effect, by its dotted name."""


def drop_retired(file: ParameterFile) -> None:
    """Remove the retired parameters from the data of a file. Their lines stay known."""
    for name in filter(file.gives, RETIRED):
        *sections, key = name.split(".")
        data = file.data
        for section in sections:
            data = data[section]
        data.pop(key, None)


def list_retired(file: ParameterFile) -> Iterator[Problem]:
    """Yield a warning for each retired parameter that the file has."""
    for name in filter(file.gives, RETIRED):
        yield file.problem(name, f"no effect, because {RETIRED[name]}", "remove the line")
