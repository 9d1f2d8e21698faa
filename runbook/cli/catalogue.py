"""The list of operations, and the help of each: from its notebook and its class `Arguments`."""

import re
from collections.abc import Iterator
from pathlib import Path
from types import NoneType, UnionType
from typing import Any, Literal, Union, get_args, get_origin

import click
from pydantic.fields import FieldInfo

from runbook import chapters
from runbook._util.stdio import VISIBLE
from runbook.cli.common import NOTEBOOK_OPTIONS
from runbook.errors import ParameterError
from runbook.run.notebooks import Notebook, operations_in
from runbook.run.rollout import own_code
from runbook.site.arguments import Metavar

_METAVARS: dict[Any, str] = {bool: "true|false", int: "INTEGER", float: "NUMBER", str: "TEXT", Path: "PATH"}


def write_list(formatter: click.HelpFormatter, notebooks: Path) -> None:
    """Write the name and title of each operation. No module of the user is imported. Raises ParameterError."""
    if not (present := operations_in(notebooks)):
        hint = "run this in a working directory (`runbook init`), or name its notebooks with --notebooks"
        raise ParameterError.of(notebooks / "operations", "", "no operations here", hint)
    with formatter.section("Operations"):
        formatter.write_dl([(_clean_text(notebook.number), _clean_text(notebook.heading)) for notebook in present])
    formatter.write_paragraph()
    formatter.write_text("`runbook operate NAME --help` shows the parameters of one.")


def write_help(formatter: click.HelpFormatter, notebook: Notebook) -> None:
    """Write what an operation does, and its parameters. Raises ParameterError if its module cannot be imported."""
    kind = own_code.chapter_of(notebook) or chapters.operation(notebook.number)
    formatter.write_paragraph()
    with formatter.indentation():
        formatter.write_text(_clean_text(f"{notebook.heading}. {(kind and kind.__doc__) or ''}"))
        formatter.write_paragraph()
        formatter.write_text(_clean_text(f"Details, and how to undo it: {notebook.path}"))
    if rows := list(_describe_parameters(notebook, kind.Arguments.model_fields if kind else {})):
        with formatter.section("Parameters"):
            formatter.write_dl(rows)


def _describe_parameters(notebook: Notebook, fields: dict[str, FieldInfo]) -> Iterator[tuple[str, str]]:
    """Yield each parameter with its description. The defaults are those of the notebook, which may be customised."""
    defaults = {name: value for name, value in notebook.defaults.items() if name not in NOTEBOOK_OPTIONS}
    if "reason" not in fields:
        defaults.pop("reason", None)  # --reason sets it
    for name in dict.fromkeys([*(name for name in fields if name in defaults), *defaults]):
        field, default = fields.get(name) or FieldInfo(annotation=type(defaults[name]), default=None), defaults[name]
        if default not in ("", None, [], ()):
            note = f"[default: {str(default).lower() if isinstance(default, bool) else default}]"
        else:
            note = "[required]" if field.is_required() else ""
        metavars = [item.text for item in field.metadata if isinstance(item, Metavar)]
        metavar = metavars[-1] if metavars else _format_metavar(field.annotation)
        yield (
            _clean_text(f"-p {name}={metavar}"),
            f"{_clean_text(field.description or '')}  {_clean_text(note)}".strip(),
        )


def _format_metavar(annotation: Any) -> str:
    """Return the placeholder that the help shows for a value of this type, such as `INTEGER` or `a|b`."""
    origin, parts = get_origin(annotation), get_args(annotation)
    if origin is Literal:
        return "|".join(map(str, parts))
    if origin in (Union, UnionType):
        return "|".join(dict.fromkeys(_format_metavar(part) for part in parts if part is not NoneType))
    return "[LIST]" if (origin or annotation) in (list, tuple) else _METAVARS.get(annotation, "VALUE")


def _clean_text(text: str) -> str:
    return re.sub(r"\s+", " ", text).strip().translate(VISIBLE)
