"""Import and validate the user's own chapters and operations (`runbook.own`) before any notebook runs.

A rollout without one of their notebooks imports none of them: a mistake there must not hinder an operation in need.
"""

import importlib
import re
import traceback
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from types import ModuleType
from typing import Any

from runbook import own
from runbook.errors import ParameterError, Problem
from runbook.run.notebooks import Notebook
from runbook.site import Site
from runbook.site.own import sections_of

_CHAPTER = ("open", "number", "configure", "Arguments")  # `Chapter` is in a layer above


def chapter_of(notebook: Notebook) -> type[Any] | None:
    """Import and return the class from `runbook.own` that a notebook opens; None if there is none.

    Raises ParameterError if it cannot be imported, or if its number is not that of the notebook.
    """
    if not notebook.uses_own:
        return None
    directory = own.beside(notebook.path.parent)
    for module, name, bound in notebook.imports:
        if module.startswith(f"{own.__name__}.") and f"{bound}.open(" in notebook.code:
            kind: type[Any] | None = getattr(_import_own_module(module, directory), name, None)
            if kind is None or not all(hasattr(kind, attribute) for attribute in _CHAPTER):
                message = f"{module} has no chapter {name}"
                raise ParameterError.of(
                    notebook.path,
                    "",
                    message,
                    f"define {name} there as a subclass of Chapter, or correct the notebook's import",
                )
            if kind.number != notebook.number:
                message = f"{name} has the number {kind.number!r}, and its notebook {notebook.number!r}"
                raise ParameterError.of(
                    notebook.path, "", message, f"change `number` in the class {name}, or rename the notebook"
                )
            return kind
    return None


def validate(site: Site, notebooks: Iterable[Notebook], parameters: Mapping[str, Any]) -> None:
    """Raise ParameterError if the parameters or arguments would keep a user's chapter in `notebooks` from opening.

    `parameters` are those that the command gives to an operation. No host is contacted.
    """
    chosen = {notebook: kind for notebook in notebooks if (kind := chapter_of(notebook))}
    if not chosen:
        return
    problems = [problem for kind in chosen.values() for problem in _find_section_problems(site, kind)]
    problems += [problem for kind in chosen.values() for problem in site.lacking(kind.number, kind.needs)]
    if problems := problems + _find_undeclared_sections(
        site, own.beside(next(iter(chosen)).path.parent), chosen.values()
    ):
        raise ParameterError(set(problems))
    for notebook, kind in chosen.items():
        if fields := kind.Arguments.model_fields:
            given = {**notebook.defaults, **parameters}
            kind(site).configure(**{name: given[name] for name in fields if name in given})


def validate_directory(site: Site, notebooks: Path) -> None:
    """Raise ParameterError with all that `find_problems` returns for a site."""
    if problems := find_problems([site], notebooks):
        raise ParameterError(problems)


def find_problems(sites: Iterable[Site], notebooks: Path) -> set[Problem]:
    """Import all modules of `own/`. Return their problems, and those of their chapters and sections on each site."""
    directory = own.beside(notebooks)
    own.use(directory)
    problems: set[Problem] = set()
    kinds: list[type[Any]] = []
    for path in _list_modules(directory):
        try:
            kinds += _import_classes(path, directory)
        except ParameterError as error:
            problems.update(error.problems)
    chapters = []
    for path in (*notebooks.glob("[0-9][0-9]_*.ipynb"), *notebooks.glob("operations/[!.]*.ipynb")):
        if path.match("changed-*") or not _has_own_code(Notebook(path)):
            continue
        try:
            if (kind := chapter_of(Notebook(path))) and path.parent == notebooks:
                chapters.append(kind)
        except ParameterError as error:
            problems.update(error.problems)
    for site in sites:
        for kind in kinds:
            will_run = kind in chapters and not site.lacking(kind.number, kind.needs)
            problems.update(_find_section_problems(site, kind, only_given=not will_run))
        problems.update(_find_undeclared_sections(site, directory, kinds))
    return problems


def _has_own_code(notebook: Notebook) -> bool:
    """Return whether a notebook imports from `own/`; False for a damaged one, which only `validation` reports."""
    try:
        return notebook.uses_own and bool(notebook.imports)
    except ParameterError, OSError, ValueError, LookupError, TypeError, AttributeError:
        return False


def _find_section_problems(site: Site, kind: type, *, only_given: bool = False) -> Iterator[Problem]:
    """Yield the problems in the `own` sections that a class declares. `only_given` skips those the site omits."""
    for section in sections_of(kind):
        if section.name in site.own or not only_given:
            try:
                section.of(site)
            except ParameterError as error:
                yield from error.problems


def _find_undeclared_sections(site: Site, directory: Path, kinds: Iterable[type]) -> list[Problem]:
    """Return a problem for each `own` section of the site that neither `kinds` nor a module's source declares."""
    declared = {section.name for kind in kinds for section in sections_of(kind)}
    for path in _list_modules(directory):
        declared.update(re.findall(r"""OwnSection\(\s*["']([^"']+)""", path.read_text("utf-8", errors="replace")))
    return site.undeclared_sections(declared)


def _list_modules(directory: Path) -> list[Path]:
    return sorted(path for path in directory.rglob("*.py") if all(map(str.isidentifier, _split_name(path, directory))))


def _split_name(path: Path, directory: Path) -> tuple[str, ...]:
    """Return the parts of a module's name below `runbook.own`."""
    return tuple(part for part in path.relative_to(directory).with_suffix("").parts if part != "__init__")


def _import_classes(path: Path, directory: Path) -> list[type]:
    module = _import_own_module(".".join([own.__name__, *_split_name(path, directory)]), directory)
    return [value for value in vars(module).values() if isinstance(value, type)]


def _import_own_module(module: str, directory: Path) -> ModuleType:
    """Import a module of the user. Raises ParameterError with the file and line of any error in it."""
    if list(own.__path__) != [str(directory)]:
        own.use(directory)
    own.refuse_foreign(directory, directory.rglob("*"))  # the import would report it as an error of the module
    try:
        return importlib.import_module(module)
    except (Exception, SystemExit) as error:
        places = [(frame.filename, frame.lineno) for frame in traceback.extract_tb(error.__traceback__)]
        places += [(error.filename or "", error.lineno)] if isinstance(error, SyntaxError) else []
        inside = [(Path(name), line or 0) for name, line in places if Path(name).is_relative_to(directory)]
        path, line = inside[-1] if inside else (directory.joinpath(*module.split(".")[2:]).with_suffix(".py"), 0)
        message = f"cannot be imported: {type(error).__name__}: {error}"
        hint = "fix this module; until then, a rollout can leave its chapter out with --chapters"
        raise ParameterError.of(path, "", message, hint, line=line) from error
