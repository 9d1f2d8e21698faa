"""Snapshots of what each release offered, in tests/payloads/releases/, for tests/unit/released/test_releases.py.

To add one, run in a checkout of the release: `python PATH/TO/tests/releases.py NAME`. Never edit a snapshot by hand.
After this script has been extended, run it again for each release.
"""

from __future__ import annotations

import contextlib
import gzip
import importlib
import inspect
import itertools
import json
import pkgutil
import re
import shutil
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Iterator, Set
from pathlib import Path
from typing import Any, Literal, get_args, get_origin

import click
from click.testing import CliRunner
from pydantic import BaseModel

RELEASES = Path(__file__).parent / "payloads" / "releases"
REQUIRES = " requires "
"""Marks a line of offers.txt that may disappear in a later release, but must not appear."""
ANY = "*"
"""In an offer `SUBJECT: VALUE`, a value that is not declared. It matches every earlier value, and is not saved."""
READERS = {
    "records": ("record list {} --json", "record verify {}", "record verify {} --json"),
    "records/*/": ("record show {}",),
    "backups/*/": (
        *("backup list {}", "backup list {} --json", "backup verify {}", "backup verify {} --json"),
        *("backup extract {} --part apps --to OUT", "export kubernetes {} --to OUT", "export compose {} --to OUT"),
    ),
    "bundles/*.tar": ("bundle verify {}", "bundle verify {} --json", "bundle unpack {} --to OUT"),
    "fleet/*/": ("fleet show --outputs {} --json",),
}
"""The commands that read each kind of fixture in tests/payloads/."""


def parameters(thing: object) -> list[str] | None:
    """Return the parameters of a function or class as `name`, with `=` if optional and `:` if only by keyword."""
    if not (inspect.isclass(thing) or inspect.isroutine(thing)):
        return None
    if inspect.isclass(thing) and issubclass(thing, BaseModel):
        thing.model_rebuild()  # a deferred model has its signature only after its first use
    try:
        listed = inspect.signature(thing).parameters.values()
    except (TypeError, ValueError):  # a descriptor, or built in
        return None
    return [
        f"{':' * (item.kind is item.KEYWORD_ONLY)}{item.name}{'=' * (item.default is not item.empty)}"
        for item in listed
        if item.kind in (item.POSITIONAL_OR_KEYWORD, item.KEYWORD_ONLY) and not item.name.startswith("_")
    ]


def public(root: Path) -> Iterator[tuple[str, Any]]:
    """Yield each name in an `__all__` or in `runbook.errors` as `module:name`, with its object."""
    for path in sorted((root / "runbook").rglob("*.py")):
        if "doubles" in path.parts or not re.search(r"^__all__", path.read_text(), re.MULTILINE):
            continue
        module = importlib.import_module(
            ".".join(path.relative_to(root).with_suffix("").parts).removesuffix(".__init__")
        )
        for name in module.__all__:
            yield f"{module.__name__}:{name}", getattr(module, name)
    for name, thing in vars(importlib.import_module("runbook.errors")).items():
        if name.isupper() or getattr(thing, "__module__", "") == "runbook.errors":
            yield f"runbook.errors:{name}", thing


def imported(root: Path) -> Iterator[str]:
    """Yield each name that a benchmark or a page of the manual imports, as `module:name`."""
    pages = [*root.glob("*.md"), *root.glob("*/README.md"), *root.glob("docs/**/*.md")]
    for path in (*pages, *root.glob("benchmarks/*.py")):
        for module, listed in re.findall(r"(?m)^ *from (runbook[\w.]*) import (\([^)]*\)|[\w, ]+)", path.read_text()):
            yield from (f"{module}:{name}" for name in re.findall(r"(\w+)(?: as \w+)?", listed))


def names(root: Path) -> Iterator[tuple[str, list[str] | None]]:
    """Yield each public name, and each member of those classes as `module:name.member`, with parameters."""
    for name, thing in public(root):
        yield name, parameters(thing)
        own = (base for base in getattr(thing, "__mro__", ()) if base.__module__.startswith("runbook"))
        for member in sorted({key for base in own for key in (*vars(base), *inspect.get_annotations(base))}):
            if not member.startswith(("_", "model_")):
                yield f"{name}.{member}", parameters(getattr(thing, member, None))
    for name in sorted(set(imported(root)) - dict(public(root)).keys()):
        yield name, parameters(resolve(name))


def resolve(dotted: str) -> Any:
    """Return the object `module:name.member`. As in an import statement, the name may be that of a module."""
    module, _, name = dotted.partition(":")
    __import__(module, fromlist=[name.partition(".")[0]])
    return pkgutil.resolve_name(dotted)


def class_offers(name: str, thing: object) -> Iterator[str]:
    """Yield the classes as which an error is caught, and the methods that a subclass must define."""
    if inspect.isclass(thing):
        yield f"class {name}"
        yield from (f"class {name}{REQUIRES}{method}" for method in sorted(getattr(thing, "__abstractmethods__", ())))
        if issubclass(thing, BaseException):
            bases = (base for base in thing.__mro__[1:] if base not in Exception.__mro__)
            yield from (f"class {name} is caught as {base.__name__}" for base in bases)


def commands(command: click.Command, words: str = "runbook") -> Iterator[str]:
    """Yield each command, its arguments and options, and how each of them is used."""
    yield words
    arguments = [item for item in command.params if isinstance(item, click.Argument)]
    for position, argument in enumerate(arguments, 1):
        yield from _usage(words, f"argument {position}", argument)
    for option in command.params:
        if isinstance(option, click.Option):
            for flag in (*option.opts, *option.secondary_opts):
                yield from _usage(words, flag, option)
    if isinstance(command, click.Group):
        context = click.Context(command, **command.context_settings)  # a command keeps its first help option
        for name in command.list_commands(context):
            if (inner := command.get_command(context, name)) is not None:
                yield from commands(inner, f"{words} {name}")


def _usage(words: str, name: str, parameter: click.Parameter) -> Iterator[str]:
    subject = f"{words} {name}"
    yield subject
    if parameter.required:
        yield f"{words}{REQUIRES}{name}"
    if parameter.multiple or parameter.nargs == -1:
        yield f"{subject} repeats"
    if getattr(parameter, "is_flag", False):
        yield f"{subject} is a switch"
        return
    yield f"{subject} has a value"
    yield from (f"{subject} accepts: {choice}" for choice in getattr(parameter.type, "choices", [ANY]))
    is_declared = isinstance(parameter.default, str | int | float | Path)  # otherwise the command computes it
    yield f"{subject} defaults to: {parameter.default if is_declared else ANY}"


def _optional(root: Path, module: str, name: str) -> Any:
    """Return an attribute of a module; None if the checkout lacks it, although an installed package may have it."""
    path = root.joinpath(*module.split("."))
    if path.is_dir() or path.with_suffix(".py").is_file():
        return getattr(importlib.import_module(module), name, None)
    return None


def keys(root: Path) -> Iterator[str]:
    """Yield the keys of parameter files, settings, decisions and operations (`-p`)."""
    models = {
        "parameters": _optional(root, "runbook.site", "Site"),
        "settings": _optional(root, "runbook.settings", "OperatorSettings"),
        "decisions": _optional(root, "runbook.export.decisions", "Decisions"),
    }
    if operation := _optional(root, "runbook.chapters", "operation"):
        for path in sorted(root.glob("notebooks/operations/*.ipynb")):
            models[path.stem] = getattr(operation(path.stem), "Arguments", None)
    for name, model in models.items():
        if model is not None:
            yield from model_offers(model, f"key {name}")


def model_offers(model: type[BaseModel], place: str) -> Iterator[str]:
    """Yield the keys of a model at any depth, their choices, and those that are required."""
    mapping = f"{place} as a mapping"
    yield mapping
    for name, field in model.model_fields.items():
        key = f"{place}.{field.alias or name}"
        yield key
        if field.is_required():
            yield f"{mapping}{REQUIRES}{field.alias or name}"
        for kind in _types(field.annotation):
            if get_origin(kind) is Literal:
                yield from (f"{key} accepts: {choice}" for choice in get_args(kind))
            elif kind is str:
                yield f"{key} accepts: {ANY}"
            elif inspect.isclass(kind) and issubclass(kind, BaseModel):
                yield f"{key} accepts: {ANY}"  # a model may have a short form, as an approval has
                yield from model_offers(kind, key)


def _types(annotation: object) -> Iterator[Any]:
    yield annotation
    for argument in get_args(annotation):
        yield from _types(argument)


def stored_data(root: Path, main: click.Command) -> Iterator[str]:
    """Yield each command that can read a checkout's fixtures, with the files that it writes and its keys of JSON."""
    with tempfile.TemporaryDirectory() as directory, contextlib.chdir(directory):
        for kind in ("records", "backups", "bundles", "fleet"):
            if (root / "tests/payloads" / kind).is_dir():
                shutil.copytree(root / "tests/payloads" / kind, kind)
        for path in Path().glob("bundles/*.gz"):
            path.with_suffix("").write_bytes(gzip.decompress(path.read_bytes()))
        for pattern, readers in READERS.items():
            for path, reader in itertools.product(sorted(Path().glob(pattern)), readers):
                yield from _read(main, reader.format(path))


def _read(main: click.Command, line: str) -> Iterator[str]:
    shutil.rmtree("OUT", ignore_errors=True)
    result = CliRunner().invoke(main, line.split())
    if result.exit_code == 2 or "Error:" in result.stderr:  # no such command or option yet, or the data needs a key
        return
    yield f"`{line}` exits with {result.exit_code}"
    yield from (f"`{line}` writes {path}" for path in sorted(Path("OUT").rglob("*")))
    if "--json" in line:
        yield from _json_keys(json.loads(result.stdout), f"`{line}` prints ")
    if Path("OUT/report.json").exists():
        yield from _json_keys(json.loads(Path("OUT/report.json").read_bytes()), f"`{line}` reports ")


def _json_keys(data: object, place: str) -> Iterator[str]:
    if isinstance(data, list):
        for item in data:
            yield from _json_keys(item, f"{place}[]")
    elif isinstance(data, dict):
        for key, item in data.items():
            yield f"{place}.{key}"
            yield from _json_keys(item, f"{place}.{key}")


def project_offers(root: Path) -> Iterator[str]:
    """Yield the targets and variables of make, extras, entry points, environment variables and gates."""
    for name in re.findall(r"(?m)^([a-z-]+(?=:.*## )|[A-Z]+(?= \?= ))", (root / "Makefile").read_text()):
        yield f"make {name}"
    project = tomllib.loads((root / "pyproject.toml").read_text())["project"]
    groups = {"extra": project["optional-dependencies"], "script": project["scripts"]}
    for group, entries in (groups | project.get("entry-points", {})).items():
        yield from (f"{group} {name}" for name in entries)
    for path in sorted([*root.glob("runbook/**/*.py"), *root.glob("rehearsal/src/**/*.py")]):
        yield from (f"variable {name}" for name in re.findall(r"RUNBOOK_[A-Z_]+", path.read_text()))
    gates = (root / "parameters/README.md").read_text().partition("## Gates")[2]  # a test compares it with the code
    yield from (f"gate {name}" for name in re.findall(r"(?m)^\| `([a-z-]+)` \|", gates))


def offers(root: Path) -> list[str]:
    """Return the lines of offers.txt for a checkout whose package is imported."""
    main = importlib.import_module("runbook.cli").main
    classes = (line for name, thing in public(root) for line in class_offers(name, thing))
    return list(
        dict.fromkeys([*commands(main), *project_offers(root), *keys(root), *classes, *stored_data(root, main)])
    )


def broken(old: Set[str], now: Set[str]) -> list[str]:
    """Return the old offers that are gone, and the new requirements of commands, keys and classes that existed."""
    gone = (line for line in old - now if REQUIRES not in line and f"{line.partition(': ')[0]}: {ANY}" not in now)
    required = (line for line in now - old if REQUIRES in line and line.partition(REQUIRES)[0] in old)
    return sorted([*gone, *required])


def snapshot(root: Path, target: Path) -> None:
    """Write the interface of a checkout, its example of parameters, its notebooks' code, and its adopted files."""
    for path in sorted(root.glob("notebooks/**/*.ipynb")):
        if "zh" not in path.parts:
            notebook: dict[str, Any] = json.loads(path.read_bytes())
            notebook["cells"] = [cell for cell in notebook["cells"] if cell["cell_type"] == "code"]
            copy = target / path.relative_to(root)
            copy.parent.mkdir(parents=True, exist_ok=True)
            copy.write_text(json.dumps(notebook, ensure_ascii=False) + "\n")
    (target / "production.yml").write_bytes((root / "parameters" / "production.yml").read_bytes())
    lines = (name if listed is None else f"{name}({','.join(listed)})" for name, listed in names(root))
    (target / "names.txt").write_text("\n".join(lines) + "\n")
    (target / "offers.txt").write_text("".join(f"{line}\n" for line in offers(root) if not line.endswith(ANY)))
    if (root / "runbook/operations/adopt").is_dir():
        subprocess.run([sys.executable, Path(__file__).with_name("adopted_files.py"), target], cwd=root, check=True)


if __name__ == "__main__":
    sys.path[:1] = [str(Path.cwd()), str(Path.cwd() / "rehearsal" / "src")]
    snapshot(Path.cwd(), RELEASES / sys.argv[1])
