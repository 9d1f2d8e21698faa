"""The parameter files of a fleet run: all are validated before the first site starts."""

import json
import os
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from runbook._util.hashing import sha256
from runbook._util.paths import upwards
from runbook.errors import ParameterError, Problem
from runbook.fleet.order import QUESTIONS, FleetOrder, FleetSite
from runbook.run import notebooks
from runbook.run.locks import lock_files
from runbook.run.notebooks import Notebook
from runbook.run.resuming.scope import Scope
from runbook.run.workspace.layout import is_example
from runbook.site import Role, Site

SUFFIXES = (".yml", ".yaml")


def files_in(paths: Iterable[Path]) -> list[Path]:
    """Return the parameter files, with each directory replaced by its YAML files in alphabetical order.

    Hidden files and the unchanged example of `runbook init` are no sites.
    Raises ParameterError for a directory without any.
    """
    files: list[Path] = []
    for path in paths:
        if not os.path.isdir(path):
            files.append(path)
        elif inside := sorted(filter(_is_site, path.iterdir())):
            files += inside
        else:
            raise ParameterError.of(path, "", "has no file *.yml or *.yaml", "name the parameter files")
    return files


def _is_site(file: Path) -> bool:
    return file.suffix.lower() in SUFFIXES and not file.name.startswith(".") and not is_example(file)


def notebooks_of(order: FleetOrder) -> Sequence[Notebook]:
    """Return the notebooks that an order runs. Raises ParameterError if it selects none, or one that is missing."""
    if order.command in QUESTIONS:
        return ()
    options = order.options
    directory = Path(options.get("notebooks") or upwards("notebooks"))
    if order.operation:
        return (notebooks.notebook_of(directory, order.operation),)
    present = notebooks.notebooks_in(directory)
    return tuple(Scope.of_options(options).spans(present, notebooks.choose(present, options.get("chapters"))))


def digests(site: Site, chosen: Sequence[Notebook], parameters: Mapping[str, Any]) -> tuple[str, str]:
    """Return one digest for the parameter file with the files that it names, and one for the notebooks with `own/`."""
    own = notebooks.sources(site.file, (), parameters, site.app_paths)
    shared = {name: path for name, path in notebooks.sources(site.file, chosen, {}).items() if name not in own}
    return _hash_files(own), _hash_files(shared)


def _hash_files(paths: Mapping[str, Path]) -> str:
    return sha256(json.dumps(notebooks.hashes_in_effect(paths), sort_keys=True).encode())


@dataclass
class LoadedSites:
    """The sites of a run in their order, and for each name the addresses that a rollout of the site locks."""

    sites: list[FleetSite] = field(default_factory=list)
    addresses: dict[str, set[tuple[str, int]]] = field(default_factory=dict)


def load(files: Iterable[Path], order: FleetOrder, examine: Callable[[Site], None]) -> LoadedSites:
    """Validate parameter files, and return their sites. No host is contacted and no secret is resolved.

    `examine` may raise ParameterError for a site. Raises ParameterError with the problems of all files.
    """
    chosen, loaded = notebooks_of(order), LoadedSites()
    needs = {notebook.number: notebooks.needs(notebook.prepare({}, {})) for notebook in chosen}
    file_by_name: dict[str, Path] = {}
    problems: set[Problem] = set()
    for file in files:
        try:
            site = Site.load(file)
            if site.name in file_by_name:
                message = f"{site.name} is also the name in {file_by_name[site.name]}"
                raise ParameterError([site.problem("name", message, "list each site once, under a name of its own")])
            file_by_name[site.name] = file
            _require_roles(site, needs, each="chapters" in order.options)
            examine(site)
        except ParameterError as error:
            problems.update(_attribute_to_site(file, problem) for problem in error.problems)
            continue
        own, shared = digests(site, chosen, order.parameters_of(site.name))
        worker = site.worker or ""
        loaded.sites.append(FleetSite(name=site.name, file=str(file), worker=worker, parameters=own, notebooks=shared))
        loaded.addresses[site.name] = lock_files.addresses(site)
    if problems:
        raise ParameterError(problems)
    return loaded


def _require_roles(site: Site, needs: Mapping[str, Sequence[Role]], *, each: bool) -> None:
    """Raise ParameterError if the site lacks roles for all chapters in `needs` or, with `each`, for any of them."""
    lacking = [site.lacking(number, roles) for number, roles in needs.items()]
    if any(lacking) and (each or all(lacking)):
        raise ParameterError(problem for problems in lacking for problem in problems)


def _attribute_to_site(file: Path, problem: Problem) -> Problem:
    """Return the problem with the site's `file` as its place, unless it already names an existing file."""
    return problem if os.path.isfile(problem.file) or problem.file == file else replace(problem, file=file)
