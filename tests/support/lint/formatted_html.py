"""Find the HTML and SVG that is built with an f-string, `format` or `%`, and not with `html`, which escapes its values.

The search reads the literal text at the place where it is formatted. It follows no variable.
"""

import ast
import re

_TAG = re.compile(
    r"""
      </(?:[a-z][a-z0-9]*|\{\})>                    # an end tag
    | <[a-z][a-z0-9]*(?:\{\})?\s[^<>]*\w=["']       # a start tag with an attribute
    | (?<!\?P)<(?:b|br|code|details|div|g|h[1-6]|hr|i|li|p|pre|small|span|summary|table|td|th|tr|ul)(?:\{\}|\s?/)?>
    """,
    re.VERBOSE,
)
"""A bare start tag counts only with a common name: messages, sh and regular expressions have angle brackets too."""


def find_formatted_html(source: str) -> list[int]:
    """Return the lines of a module at which a formatted string with a tag begins."""
    expressions = (node for node in ast.walk(ast.parse(source)) if isinstance(node, ast.expr))
    return sorted({node.lineno for node in expressions if _TAG.search(_read_format(node))})


def _read_format(node: ast.expr) -> str:
    """Return the text into which an expression formats values; empty if it formats none."""
    match node:
        case ast.JoinedStr(parts) if any(isinstance(part, ast.FormattedValue) for part in parts):
            return "".join(str(part.value) if isinstance(part, ast.Constant) else "{}" for part in parts)
        case ast.Call(ast.Attribute(text, "format" | "format_map")) | ast.BinOp(text, ast.Mod()):
            return _read_literal(text)
    return ""


def _read_literal(node: ast.expr) -> str:
    match node:
        case ast.Constant(str(text)) | ast.Call(ast.Name("Markup"), [ast.Constant(str(text))]):
            return text
    return ""
