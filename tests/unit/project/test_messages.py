"""Words that messages, hints and help texts avoid."""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import runbook

AVOIDED = re.compile(
    r"\b[Tt]he\s+(source\s+)?document\b|\bdocument \d"  # an operator does not have it
    r"|\brollout( \S+)?( --\S+ \S+)* --mode\b"  # write `runbook plan`, `apply` or `verify`
)


def texts(source: str) -> Iterator[str]:
    """Yield the strings of a module, without the docstrings that are no help of a command."""
    nodes = list(ast.walk(ast.parse(source)))
    docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
    for node in nodes:
        match node:
            case ast.FunctionDef() if re.search(
                r"\.(command|group)\(", " ".join(map(ast.unparse, node.decorator_list))
            ):
                yield ast.get_docstring(node) or ""
            case ast.JoinedStr() | ast.TemplateStr():
                yield "".join(part.value if isinstance(part, ast.Constant) else "X" for part in node.values)
            case ast.Constant(value=str()) if node not in docstrings:
                yield node.value


def test_no_message_cites_the_document_or_the_long_form_of_a_command() -> None:
    sources = {path: path.read_text(encoding="utf-8") for path in Path(runbook.__file__).parent.rglob("*.py")}
    suspects = [path for path, source in sources.items() if re.search(r"document\b|--mode", source)]
    assert [(path, text) for path in suspects for text in texts(sources[path]) if AVOIDED.search(text)] == []


def test_hints_and_help_are_searched_but_no_docstring() -> None:
    source = '"the document"\n@click.command()\ndef f():\n "The document"\n return f"rollout {site} --mode plan"'
    assert list(filter(AVOIDED.search, texts(source))) == ["The document", "rollout X --mode plan"]
