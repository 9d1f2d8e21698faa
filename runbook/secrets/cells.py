"""Mask the commands in the source of a notebook's cell, for the copy that a record keeps."""

import ast
import re
from collections.abc import Iterator
from itertools import accumulate

from runbook.secrets.masking import mask
from runbook.secrets.redaction import MASK
from runbook.secrets.scripts import mask_script

GUARD = 'raise RuntimeError("this copy of the cell is masked: run the original notebook")\n'
"""The first line of a masked cell. Otherwise it would set `***` as a password, or write `‹content›` to a file."""

_RUNS_COMMAND = re.compile(r"\b(?:run_command|run_checked|run|Command)\(")
_SHELL_LINE = re.compile(r"(?m)^([ \t]*!)(.*)")
_MAGIC = re.compile(r"\A%(?=%)|^!", re.MULTILINE)


def mask_cell(source: str) -> str:
    """Return a cell's source with its `!` lines masked as scripts, and all its strings too if it runs commands."""
    source = _SHELL_LINE.sub(lambda line: line[1] + mask_script(line[2]), source)
    if not _RUNS_COMMAND.search(source):
        return source
    try:
        tree = ast.parse(_MAGIC.sub("#", source))  # of the same length, so the positions hold
    except SyntaxError, ValueError:
        return mask(source)
    code = source.encode()  # the columns of `ast` count bytes
    lines = list(accumulate(map(len, code.splitlines(keepends=True)), initial=0))
    for node, text in sorted(_find_strings(tree), key=lambda item: (item[0].lineno, item[0].col_offset), reverse=True):
        if (masked := mask_script(text)) != text and node.end_lineno and node.end_col_offset:
            start, end = lines[node.lineno - 1] + node.col_offset, lines[node.end_lineno - 1] + node.end_col_offset
            code = code[:start] + repr(masked).encode() + code[end:]
    return code.decode()


def _find_strings(node: ast.AST) -> Iterator[tuple[ast.expr, str]]:
    """Yield each string with its text. The fields of an f-string count as masked: their values are not in the cell."""
    if isinstance(node, ast.JoinedStr):
        yield node, "".join(str(part.value) if isinstance(part, ast.Constant) else MASK for part in node.values)
    elif isinstance(node, ast.Constant) and isinstance(node.value, str):
        yield node, node.value
    else:
        for child in ast.iter_child_nodes(node):
            yield from _find_strings(child)
