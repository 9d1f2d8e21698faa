"""Write the parts of the documentation that come from the code: `python -m docs.reference`.

A page has a line `<!-- generated: NAME …-->`; everything after it is replaced. `PARTS` has the names. The pages are
committed, so that they can be read without the site, and a test keeps them in step.
"""

import difflib
import inspect
import json
import pkgutil
import re
import typing
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from functools import cache
from importlib import import_module
from pathlib import Path
from types import UnionType
from typing import Any

import click
from pydantic import BaseModel
from pydantic_core import PydanticUndefined
from sphinx.pycode import ModuleAnalyzer

import runbook.steps
from docs import json_schema, versions
from runbook import cli
from runbook.cluster.causes import Area
from runbook.cluster.causes.catalogue import causes_of
from runbook.cluster.causes.cause import in_general
from runbook.engine.step import FactStep
from runbook.services.common.daemon.costs import COSTS, Cost, CostRow
from runbook.site import editor_schema, schema, values
from runbook.site.roles import ROLES

ROOT = Path(__file__).parents[1]
PLACE = re.compile(r"^<!-- generated: ([\w-]+).*-->$", re.MULTILINE)
SECTIONS = re.compile(r" ?\((\d[\d.]*(?:, \d[\d.]*| and \d[\d.]*)*)\):? ?")
"""Sections of the document in a comment of the schema: `(2.2.3)`, `(1, 2.2.1)`."""


# parameters


@dataclass(frozen=True)
class Parameter:
    """One parameter of a site, as the reference shows it."""

    name: str
    type: str
    default: str
    sections: str
    description: str


def parameters() -> Iterator[tuple[str, str, list[Parameter]]]:
    """Yield each section of a parameter file: its dotted name, its description, its parameters."""
    yield from _section("", schema.SiteParameters, {})


def _section(
    prefix: str, model: type[BaseModel], seen: dict[type[BaseModel], str]
) -> Iterator[tuple[str, str, list[Parameter]]]:
    """Yield a section and those within it. `seen` has the names of the sections so far, by their models."""
    hints = typing.get_type_hints(model, include_extras=True)
    rows, nested = [], {}
    for name, field in model.model_fields.items():
        description, sections = _described(_comment(model, name))
        kind = _type(hints[name])
        if inner := _model(hints[name]):
            repeated = (
                "" if inner in _plain(hints[name]) else ".NAME" if typing.get_origin(hints[name]) is dict else "[]"
            )
            if inner not in seen:
                seen[inner] = nested[inner] = f"{prefix}{name}{repeated}"
            kind = f"[{seen[inner]}](#{anchor(seen[inner])})"
            if not description:
                first = re.split(r"\.\s", inspect.getdoc(inner) or "", maxsplit=1)[0]
                description, sections = _described(first.rstrip("."))
        default = field.get_default(call_default_factory=True)
        rows.append(Parameter(name, kind, _default(default), sections, description))
    yield prefix.rstrip("."), inspect.getdoc(model) or "", rows
    for inner, path in nested.items():
        yield from _section(f"{path}.", inner, seen)


def _plain(hint: Any) -> tuple[Any, ...]:
    """Return a type, or the types of a union."""
    return typing.get_args(hint) if isinstance(hint, UnionType) or typing.get_origin(hint) is typing.Union else (hint,)


def _model(hint: Any) -> type[BaseModel] | None:
    """Return the model in a type, such as that of the elements of a list."""
    if isinstance(hint, type) and issubclass(hint, BaseModel):
        return hint
    return next((model for part in typing.get_args(hint) if (model := _model(part))), None)


@cache
def _comments() -> Mapping[tuple[str, str], list[str]]:
    """Return the comments on the fields of the schema, by class and field. Sphinx reads those that begin with `#:`."""
    source = re.sub(r"(^| )# ", r"\1#: ", inspect.getsource(schema), flags=re.MULTILINE)
    return ModuleAnalyzer.for_string(source, schema.__name__).find_attr_docs()


def _comment(model: type[BaseModel], name: str) -> str:
    """Return the comment on a field, which may be inherited."""
    found = (_comments().get((kind.__name__, name)) for kind in model.__mro__)
    return " ".join(next((comment for comment in found if comment), [])).strip()


def _described(comment: str) -> tuple[str, str]:
    """Separate a comment into its text and the sections of the document that it names."""
    sections = ", ".join(SECTIONS.findall(comment))
    return re.sub(r" (?=[;,.:])", "", SECTIONS.sub(" ", comment)).strip(), sections


def _type(hint: Any) -> str:
    """Return a type in words: `port`, `list of flag name`, `host path or null`."""
    if hint is schema.AppDefinition:
        return "app in the form of Marathon's API"
    if hint is schema.OwnValues:
        return "section"
    if alias := next((name for name, alias in vars(values).items() if alias is hint), None):
        return {"Slug": "name", "Switch": "true or false"}.get(alias) or _words(alias)
    origin, arguments = typing.get_origin(hint), typing.get_args(hint)
    if origin is typing.Annotated:
        return _type(arguments[0])
    if origin is typing.Literal:
        return ", ".join(f"`{value}`" for value in arguments)
    if origin is tuple:
        return f"list of {_type(arguments[0])}"
    if origin is dict:
        return f"{_type(arguments[1])} by {_type(arguments[0])}"
    if len(_plain(hint)) > 1:
        return " or ".join(_type(part) for part in _plain(hint))
    plain = {type(None): "null", int: "number", str: "text"}
    if hint in plain:
        return plain[hint]
    return _words(hint.__name__)


def _words(name: str) -> str:
    """Return the name of a class as words: `host path` for HostPath."""
    return re.sub(r"(?<=[a-z])(?=[A-Z])", " ", name).lower()


def _default(value: Any) -> str:
    """Return a default as it stands in a parameter file; empty if the parameter is required."""
    if value is PydanticUndefined:
        return "*required*"
    if isinstance(value, BaseModel):
        return ""
    if isinstance(value, Mapping) and {*map(repr, value.values())} == {"1"}:  # one number stands for all keys
        value = 1
    if isinstance(value, tuple):
        value = list(value)
    text = value if isinstance(value, str) else json.dumps(value, default=str)
    text = re.sub(f"^{re.escape(str(Path.home()).rstrip('/'))}/(?=[.])", "~/", text.strip('"'))
    return f"`{text}`" if len(text) < 100 else "those of the 2016 guide"


def anchor(path: str) -> str:
    """Return the anchor of the heading of a section."""
    return re.sub(r"[^\w-]", "", path.lower())


def _row(*cells: str) -> str:
    return "| " + " | ".join(cell.replace("|", r"\|") for cell in cells) + " |"


def _parameters() -> str:
    lines = []
    for path, description, rows in parameters():
        lines += [f"## {path or 'Top level'}", "", description, ""]
        lines += ["| parameter | meaning | type | default | 2016 guide |", "| --- | --- | --- | --- | --- |"]
        for row in rows:
            lines.append(_row(f"`{row.name}`", row.description, row.type, row.default, row.sections))
        lines.append("")
    return "\n".join(lines)


# commands


def commands(command: click.Command = cli.main, parent: click.Context | None = None) -> Iterator[click.Context]:
    """Yield the context of a command, and of each command below it."""
    context = click.Context(command, parent, command.name if parent else "runbook", **command.context_settings)
    yield context
    if isinstance(command, click.Group):
        for name in command.list_commands(context):
            nested = command.get_command(context, name)
            assert nested is not None
            yield from commands(nested, context)


def _commands() -> str:
    lines = []
    for context in list(commands())[1:]:
        command, path = context.command, context.command_path
        usage = " ".join([path, *command.collect_usage_pieces(context)])
        lines += [f"### {path}", "", f"`{usage}`", "", _help(command), ""]
        options = [option.get_help_record(context) for option in command.params if isinstance(option, click.Option)]
        if rows := [_row(f"`{names}`", " ".join(text.split())) for names, text in filter(None, options)]:
            lines += ["| option | meaning |", "| --- | --- |", *rows, ""]
    return "\n".join(lines)


def _help(command: click.Command) -> str:
    """Return the help of a command. Paragraphs that click does not wrap, after a backspace, become blocks."""
    return re.sub(
        r"\x08\n((?:.+\n?)+)",
        lambda block: f"```text\n{block[1].rstrip()}\n```\n",
        inspect.cleandoc(command.help or ""),
    )


# steps


def steps() -> list[type[FactStep]]:
    """Return the kinds of steps that are for general use: those of `runbook.steps`."""
    package = f"{runbook.steps.__name__}."
    for module in pkgutil.walk_packages(runbook.steps.__path__, package):
        import_module(module.name)
    found = {
        kind for kind in _subclasses(FactStep) if not inspect.isabstract(kind) and kind.__module__.startswith(package)
    }
    return sorted(found, key=lambda kind: (kind.__module__, kind.__name__))


def _subclasses(kind: type) -> Iterator[type]:
    for subclass in kind.__subclasses__():
        yield subclass
        yield from _subclasses(subclass)


def _steps() -> str:
    lines, module = [], ""
    for kind in steps():
        if kind.__module__ != module:
            module = kind.__module__
            lines += [f"## {module}", "", _text(import_module(module)), ""]
        arguments = [_argument(argument) for argument in inspect.signature(kind).parameters.values()]
        lines += [f"### {kind.__name__}", "", f"`{kind.__name__}({', '.join(arguments)})`", "", _text(kind), ""]
    return "\n".join(lines)


def _argument(argument: inspect.Parameter) -> str:
    if argument.default is argument.empty:
        return argument.name
    default = repr(argument.default)
    return f"{argument.name}={default if len(default) < 60 and not default.startswith('<') else '…'}"


def _text(thing: object) -> str:
    """Return a docstring as Markdown: its lines `name: meaning` become a list."""
    return re.sub(r"^([a-z_]\w*(?:, \w+)*): ", r"- `\1`: ", inspect.getdoc(thing) or "", flags=re.MULTILINE)


# exit statuses, costs, causes


def _exit_statuses() -> str:
    rows = [f"| {status} | {meaning} |" for status, meaning in cli.EXIT_STATUSES.items()]
    return "\n".join(["| exit status | meaning |", "| --- | --- |", *rows])


def _costs() -> str:
    lines = []
    for role, rows in COSTS.items():
        restart = " ".join(row.names for row in rows if row.cost is Cost.RESTART)
        lines += [f"## {ROLES[role].title}", "", "| settings | cost | why |", "| --- | --- | --- |"]
        for row in (CostRow(Cost.RESTART, restart), *(row for row in rows if row.cost is not Cost.RESTART)):
            names = ", ".join(f"`{name}`" for name in row.names.split())
            lines.append(f"| {names} | {row.cost.value} | {row.effect} |")
        lines.append("")
    return "\n".join(lines)


def _causes() -> str:
    lines, listed = [], set()
    for area in Area:
        causes = [cause for cause in causes_of([area]) if cause not in listed]
        listed.update(causes)
        lines += [f"### {area[0].upper()}{area[1:]}", "", _row("id", "cause", "way out", "source"), _row(*["---"] * 4)]
        for cause in sorted(causes, key=lambda cause: cause.id):
            command = in_general(cause.command or cause.on_host)
            way_out = "; next: ".join(filter(None, [_literal(in_general(cause.hint)), command and f"`{command}`"]))
            lines.append(_row(f"`{cause.id}`", _literal(cause.cause), way_out, _literal(cause.source)))
        lines.append("")
    return "\n".join(lines)


def _literal(text: str) -> str:
    """Escape what Markdown would interpret outside of backticks."""
    return re.sub(r"(`[^`]*`)|([*<\[])", lambda match: match[1] or f"\\{match[2]}", text)


PARTS: Mapping[str, Callable[[], str]] = {
    "parameters": _parameters,
    "commands": _commands,
    "steps": _steps,
    "exit-statuses": _exit_statuses,
    "costs": _costs,
    "causes": _causes,
}


def pages() -> Iterator[tuple[Path, str]]:
    """Yield each generated page with the text that it should have."""
    yield versions.PAGE, versions.page()
    yield editor_schema.SOURCE, json_schema.text(lambda model, name: _described(_comment(model, name))[0])
    for path in sorted((ROOT / "docs").rglob("*.md")):
        text = path.read_text(encoding="utf-8")
        if place := PLACE.search(text):
            mark = f"<!-- generated: {place[1]}. `python -m docs.reference` rewrites the rest of this page. -->"
            yield path, f"{text[: place.start()]}{mark}\n\n{PARTS[place[1]]().strip()}\n"


@click.command()
@click.option("--check", is_flag=True, help="Write nothing. Print the differences, and exit with 1 if there are any.")
def main(check: bool) -> None:
    """Rewrite the generated pages of docs/."""
    outdated = {path: text for path, text in pages() if path.read_text(encoding="utf-8") != text}
    for path, text in outdated.items():
        name = str(path.relative_to(ROOT))
        if check:
            current = path.read_text(encoding="utf-8").splitlines()
            click.echo("\n".join(difflib.unified_diff(current, text.splitlines(), name, name, n=0, lineterm="")))
        else:
            path.write_text(text, encoding="utf-8")
            click.echo(f"wrote {name}")
    if check and outdated:
        raise click.ClickException("generated pages are outdated: run `python -m docs.reference`")


if __name__ == "__main__":
    main()
