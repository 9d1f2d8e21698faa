"""Mask the source of a notebook's cell, for the copy that a record keeps."""

import ast
import re
from collections.abc import Iterator
from itertools import accumulate

from runbook.secrets.exits import mask_output
from runbook.secrets.masking import may_have_secret
from runbook.secrets.redaction import MASK, redact
from runbook.secrets.scripts import mask_script
from runbook.secrets.words import is_certain_secret, is_secret_value

GUARD = 'raise RuntimeError("this copy of the cell is masked: run the original notebook")\n'
"""The first line of a masked cell. Otherwise it would set `***` as a password, or write `‹content›` to a file."""

_RUNS_COMMAND = re.compile(r"\b(?:run_command|run_checked|run|Command)\(")
_SHELL_LINE = re.compile(r"(?m)^([ \t]*!)(.*)")
_MAGIC = re.compile(r"\A%(?=%)|^!", re.MULTILINE)
_COMMENT = re.compile(r"(?m)(?:^|(?<=\s))#.*")
_REFERENCE = re.compile(r"(?:env|file|keyring):")


def mask_cell(source: str) -> str:
    """Return a cell's source with its strings and comments masked; as scripts if it runs commands.

    >>> mask_cell('File("/etc/my.cnf", "password = tiger")\\nconnect(user="me", password="heron")')
    'File("/etc/my.cnf", \\'password = ***\\')\\nconnect(user="me", password=\\'***\\')'
    """
    source = _SHELL_LINE.sub(lambda line: line[1] + mask_script(line[2]), redact(source))
    runs_command = _RUNS_COMMAND.search(source) is not None
    if not (runs_command or may_have_secret(source)):
        return source
    try:
        tree = ast.parse(_MAGIC.sub("#", source))  # of the same length, so the positions hold
    except SyntaxError, ValueError:
        return mask_output(source)
    code = source.encode()  # the columns of `ast` count bytes
    lines = list(accumulate(map(len, code.splitlines(keepends=True)), initial=0))
    strings = sorted(_find_strings(tree), key=lambda item: (item[0].lineno, item[0].col_offset), reverse=True)
    for node, name, text in strings:
        masked = _mask_string(name, mask_script(text) if runs_command else text)
        if masked != text and node.end_lineno and node.end_col_offset:
            start, end = lines[node.lineno - 1] + node.col_offset, lines[node.end_lineno - 1] + node.end_col_offset
            code = code[:start] + repr(masked).encode() + code[end:]
    return _COMMENT.sub(lambda comment: mask_output(comment[0], is_note=True), code.decode())


def _mask_string(name: str, text: str) -> str:
    is_secret = MASK not in text and not _REFERENCE.match(text) and is_secret_value(name, text)
    return MASK if is_secret else mask_output(text)


def _find_strings(node: ast.AST, name: str = "") -> Iterator[tuple[ast.expr, str, str]]:
    """Yield each string with the variable, argument or key whose value it is, and its text.

    The fields of an f-string or a template string count as masked: their values are not in the cell.
    """
    match node:
        case ast.JoinedStr(parts) | ast.TemplateStr(parts):
            yield node, name, "".join(str(part.value) if isinstance(part, ast.Constant) else MASK for part in parts)
        case ast.Constant(str(text)):
            yield node, name, text
        case ast.Constant(bytes(data)):
            yield node, name, data.decode(errors="replace")
        case ast.Constant(int(number)) if is_certain_secret(name, str(number)):
            yield node, name, str(number)
        case ast.arguments(posonlyargs=first, args=further, defaults=defaults, kwonlyargs=named, kw_defaults=values):
            pairs = zip([*reversed([*first, *further])][: len(defaults)], reversed(defaults), strict=True)
            for argument, default in (*pairs, *zip(named, values, strict=True)):
                yield from _find_strings(default, argument.arg) if default else ()
        case ast.Assign([target], value) | ast.AnnAssign(target, value=ast.expr() as value):
            yield from _find_strings(target)
            yield from _find_strings(value, _name_target(target))
        case ast.keyword(str(keyword), value):
            yield from _find_strings(value, keyword)
        case ast.Dict(keys, values):
            for key, value in zip(keys, values, strict=True):
                yield from _find_strings(key) if key else ()
                yield from _find_strings(value, _name_target(key))
        case _:
            for child in ast.iter_child_nodes(node):
                yield from _find_strings(child)


def _name_target(node: ast.AST | None) -> str:
    """Return the last name in `name`, `item.name`, `item["name"]` or `"name"`; empty for anything else."""
    match node:
        case ast.Name(name) | ast.Attribute(attr=name) | ast.Constant(str(name)):
            return name
        case ast.Subscript(slice=key):
            return _name_target(key)
    return ""
