"""Refuse to run a cell on outdated input: on files or parameters that have changed, or on those of an ended run."""

import os
import threading
from pathlib import Path
from typing import Any

from runbook._util.interactive import is_batch, is_kernel
from runbook.errors import OutdatedInput, ParameterError
from runbook.records import record
from runbook.run import loaded
from runbook.run.cells import namespace, notebook_copy, parameter_cells
from runbook.run.kernels import stopping
from runbook.site import Site
from runbook.site.digest import digest_in_effect
lazy from runbook.run.chapter import Chapter


def refuse_ended_run() -> None:
    """Raise OutdatedInput in the notebook of a record whose run has ended: its approvals were for that run alone."""
    if name := _find_ended_record():
        raise OutdatedInput(
            f"this notebook is part of the record {name}, and is only for reading: its run and approvals have ended",
            "close it without saving. To run the chapter again, use `runbook open SITE` or `runbook plan SITE`, or "
            "give this notebook to papermill with new parameters",
        )


def _find_ended_record() -> str | None:
    """Return the name of the record to which this kernel's notebook belongs, unless the kernel continues it."""
    if not is_kernel():
        return None
    bound: str | None = namespace.read_all().get(parameter_cells.RECORD)
    if bound and bound != record.name_of(Path(os.environ.get(record.VARIABLE, os.sep))):
        return bound
    if is_batch() and stopping.has_waiting_launcher():  # papermill starts a kernel in its caller's directory
        return None
    # The notebooks of formats before 8 name no record. JupyterLab and nbconvert start a kernel beside its notebook.
    return record.find_enclosing(notebook_copy.find() or Path.cwd())


def read_parameters(chapter: Chapter) -> dict[str, Any]:
    """Return the present values of the variables of a notebook that are parameters of its chapter."""
    names = {*parameter_cells.COMMON, *chapter.parameters, *chapter.Arguments.model_fields}
    variables = namespace.select_plain(namespace.read_all()).items()
    return {name: value for name, value in variables if name in names and value is not None}


class Inputs:
    """What a chapter has read when it was opened: its files and, if a person runs it, the notebook's parameters.

    has_refused: whether the last comparison has found a change. has_begun: whether this cell has begun a change.
    """

    def __init__(self, chapter: Chapter, *, is_by_hand: bool) -> None:
        self.has_refused = False
        self._chapter = chapter
        self._site = chapter.site
        self._file = chapter.site.file.absolute()
        self._hashes = _hash_files(chapter.site)
        self._parameters = read_parameters(chapter) if is_by_hand else {}
        self.has_begun = False
        self._turn = threading.Lock()  # the hosts of a call begin their changes in several threads

    def refuse_outdated(self) -> None:
        """Raise OutdatedInput if a parameter or file has changed since the chapter was opened. Sets `has_refused`."""
        change = self._find_changed_parameter() or self._find_changed_file()
        self.has_refused = change is not None
        if change is not None:
            opening = f"{type(self._chapter).__name__}.open(…)"
            raise OutdatedInput(
                f"{change} since chapter {self._chapter.number} was opened, so this cell has changed nothing",
                f"rerun the cell with `{opening}`, and then the cells below it",
            ).with_parts(is_way_on=True)

    def begin_cell(self) -> None:
        """Reset `has_begun`, so that the first change of the new cell checks the inputs again."""
        self.has_begun = False

    def begin_change(self) -> None:
        """Call `refuse_outdated` before the first change of a cell, which may have waited at a gate.

        Later changes pass: a restart must follow its files, and a failed one must be rolled back.
        """
        with self._turn:
            if not self.has_begun:
                self.refuse_outdated()
            self.has_begun = True

    def begin_rollback(self) -> None:
        """Set `has_begun`, so that no further change of this cell is refused for outdated input."""
        self.has_begun = True

    def _find_changed_parameter(self) -> str | None:
        """Describe the first notebook parameter that has changed since the chapter opened; None if none has."""
        if not self._parameters:
            return None
        for name, value in read_parameters(self._chapter).items():
            if value != self._parameters.get(name, value):
                return f"`{name}` has changed from {self._parameters[name]!r} to {value!r}"
        return None

    def _find_changed_file(self) -> str | None:
        """Describe the first input file or SSH route that has changed since the chapter opened; None if none has."""
        for path, digest in self._hashes.items():
            if _hash_file(path) != digest:
                return f"{path} has changed"
        if not (self._site.app_files or any(host.route for host in self._site.hosts)):
            return None
        try:  # a pattern of `app_files` may match another file now, and `ssh.config` may include one
            site = Site.load(self._file)
        except ParameterError as error:
            return f"{error.problems[0].file} has changed"
        if added := _hash_files(site).keys() - self._hashes.keys():
            return f"{min(added)} was added"
        if loaded.route_hashes(site) != loaded.route_hashes(self._site):
            return f"the `ssh.config` of {self._file} has changed"
        return None


def _hash_files(site: Site) -> dict[Path, str | None]:
    """Return the SHA-256 of the parameter file and of the files that it includes."""
    paths = (site.file, *site.app_paths, *loaded.site_files(site).values())
    return {path.absolute(): _hash_file(path) for path in paths}


def _hash_file(path: Path) -> str | None:
    try:
        return digest_in_effect(path)
    except OSError:
        return None
