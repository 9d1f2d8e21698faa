"""Find the record that an option or a parameter names."""

from pathlib import Path

from runbook import own
from runbook._util.paths import upwards
from runbook.records.record import all_of, find


def find_record(reference: str, outputs: Path | None = None) -> Path:
    """Return the directory of a record, from its path, its name in `outputs`, a prefix of that name, or `last`.

    A name that the given `outputs` lacks is also looked up in the default one; `last` is not.
    Raises RecordError if there is none, or several.
    """
    if outputs and (reference == "last" or any(path.name.startswith(reference) for path in all_of(outputs))):
        return find(reference, outputs)
    return find(reference, upwards("outputs"))


def find_to_follow(reference: str, outputs: Path | None = None) -> Path:
    """Return the directory of a record that decides what runs: its parameter file, notebooks and approvals.

    Raises ParameterError for one of another user, unless `reference` is its path.
    """
    directory = find_record(reference, outputs)
    if directory != Path(reference):
        own.refuse_foreign(directory.parent, [directory])
    return directory
