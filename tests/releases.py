"""Snapshots of what each release offered, in tests/payloads/releases/, for tests/unit/released/test_releases.py.

To add one, run in a checkout of the release: `python PATH/TO/tests/releases.py NAME`. Never edit a snapshot.
"""

from __future__ import annotations

import importlib
import inspect
import json
import re
import sys
import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import click

RELEASES = Path(__file__).parent / "payloads" / "releases"


def parameters(thing: object) -> list[str] | None:
    """Return the parameters of a function or class as `name`, with `=` if optional and `:` if only by keyword."""
    if not (inspect.isclass(thing) or inspect.isroutine(thing)):
        return None
    try:
        listed = inspect.signature(thing).parameters.values()
    except ValueError:  # built in
        return None
    return [
        f"{':' * (item.kind is item.KEYWORD_ONLY)}{item.name}{'=' * (item.default is not item.empty)}"
        for item in listed
        if item.kind in (item.POSITIONAL_OR_KEYWORD, item.KEYWORD_ONLY)
    ]


def names(root: Path) -> Iterator[tuple[str, list[str] | None]]:
    """Yield each name in an `__all__`, and each member of those classes, as `module:name.member`, with parameters."""
    for path in sorted((root / "runbook").rglob("*.py")):
        if "doubles" in path.parts or not re.search(r"^__all__", path.read_text(), re.MULTILINE):
            continue
        module = importlib.import_module(
            ".".join(path.relative_to(root).with_suffix("").parts).removesuffix(".__init__")
        )
        for name in module.__all__:
            thing = getattr(module, name)
            yield f"{module.__name__}:{name}", parameters(thing)
            own = (base for base in getattr(thing, "__mro__", ()) if base.__module__.startswith("runbook"))
            for member in sorted({key for base in own for key in (*vars(base), *inspect.get_annotations(base))}):
                if not member.startswith(("_", "model_")):
                    yield f"{module.__name__}:{name}.{member}", parameters(getattr(thing, member, None))


def commands(command: click.Command, words: str = "runbook") -> Iterator[str]:
    """Yield each command, and each with each of its options."""
    yield words
    options = (item for item in command.params if isinstance(item, click.Option))
    yield from (f"{words} {flag}" for option in options for flag in (*option.opts, *option.secondary_opts))
    if isinstance(command, click.Group):
        context = click.Context(command)
        for name in command.list_commands(context):
            if (inner := command.get_command(context, name)) is not None:
                yield from commands(inner, f"{words} {name}")


def offers(root: Path) -> list[str]:
    """Return the commands, make targets and extras of a checkout whose package is imported."""
    targets = re.findall(r"^([a-z-]+):.*## ", (root / "Makefile").read_text(), re.MULTILINE)
    extras = tomllib.loads((root / "pyproject.toml").read_text())["project"]["optional-dependencies"]
    main = importlib.import_module("runbook.cli").main
    return [*commands(main), *(f"make {name}" for name in targets), *(f"extra {name}" for name in extras)]


def snapshot(root: Path, target: Path) -> None:
    """Write the interface of a checkout, its example of parameters, and the code cells of its notebooks."""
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
    (target / "offers.txt").write_text("\n".join(offers(root)) + "\n")


if __name__ == "__main__":
    sys.path[:1] = [str(Path.cwd()), str(Path.cwd() / "rehearsal" / "src")]
    snapshot(Path.cwd(), RELEASES / sys.argv[1])
