"""The types of all options and arguments that name something on this machine."""

import os
import re
import shlex
from pathlib import Path
from typing import Any

import click

from runbook._util.paths import LOCAL_HINT, STORE_HINT, NotLocal, local_path, where_written

SITE_FILE = f"{__name__}.site"
"""The key in `Context.meta` of the command's parameter file, for the commands that a failure offers."""


class PathType(click.Path):
    """A `local_path`. It expands `~`, which a shell leaves in `--to=~/x`."""

    def __init__(self, *, file_okay: bool = True, dir_okay: bool = True, hint: str = LOCAL_HINT) -> None:
        super().__init__(path_type=Path, file_okay=file_okay, dir_okay=dir_okay)
        self._hint = hint

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        if isinstance(value, str):
            value = self._parse_path(value)
        if ctx is not None and isinstance(param, click.Argument) and str(value).endswith((".yml", ".yaml")):
            ctx.meta[SITE_FILE] = shlex.quote(str(value))
        return super().convert(value, param, ctx)

    def _parse_path(self, text: str) -> Path:
        """Return the path with `~` expanded. Raises BadParameter if it is not local, or a literal `~…` exists."""
        if text.startswith("~") and os.path.lexists(text):
            raise click.BadParameter(
                f"{text!r} is ambiguous: a path that begins with a literal ~ exists here\n"
                f"  hint: write the full path. {where_written(Path(text))}"
            )
        path = _validate_local_path(text, self._hint)
        if text.startswith("./") and not re.fullmatch(r"[\w.-]*", str(path).partition("/")[0]):
            return path.absolute()  # a Path drops the ./ that marks the name as literal
        return path


class PathText(click.types.StringParamType):
    """A `local_path` that is passed on unchanged, or a text that matches the pattern `other`."""

    def __init__(self, *, other: str = "", hint: str = LOCAL_HINT) -> None:
        self._other, self._hint = other, hint

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> str:
        text = str(value)
        if text.strip() and not re.fullmatch(self._other, text):
            _validate_local_path(text, self._hint)
        return text


def _validate_local_path(text: str, hint: str) -> Path:
    try:
        return local_path(text, is_input=os.path.isfile(text), hint=hint)
    except NotLocal as error:
        raise click.BadParameter(str(error)) from None


ANY_PATH = PathType()
DIRECTORY = PathType(file_okay=False)
FILE = PathType(dir_okay=False)
STORE = PathType(file_okay=False, hint=STORE_HINT)
STORE_OR_SITE = PathType(hint=STORE_HINT)
PATH_TEXT = PathText()
SIGNING_KEY = PathText(other="agent:.*")
