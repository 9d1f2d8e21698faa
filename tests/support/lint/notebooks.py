"""Rules for the runbook's notebooks: prose, and cells that make one library call each, or query a table's frame."""

import ast
from collections.abc import Iterator
from pathlib import Path

import nbformat
from IPython.core.inputtransformer2 import TransformerManager
from nbformat import NotebookNode

PARAMETERS = frozenset({"site_file", "mode", "approve_all", "reason"})
STAYS_OPEN = "stays-open"
"""The tag of a last cell that shows something with an end of its own, and does not finish the chapter."""
KEYWORDS: dict[type[ast.AST], str] = {
    ast.FunctionDef: "def",
    ast.AsyncFunctionDef: "def",
    ast.ClassDef: "class",
    ast.Lambda: "lambda",
    ast.For: "for",
    ast.AsyncFor: "for",
    ast.comprehension: "for",
    ast.While: "while",
    ast.If: "if",
    ast.IfExp: "if",
    ast.With: "with",
    ast.Try: "try",
    ast.NamedExpr: ":=",
    ast.Await: "await",
    ast.Yield: "yield",
    ast.YieldFrom: "yield",
}
"""What no cell may contain."""


def lint(path: Path) -> list[str]:
    """Return what is wrong with a notebook, one line each."""
    notebook = nbformat.read(path, as_version=4)
    try:
        nbformat.validate(notebook)
    except nbformat.ValidationError as error:
        return [f"{path.name}: not a valid notebook: {error.message}"]
    code = [cell for cell in notebook.cells if cell.cell_type == "code"]
    problems = [*_parameters(code), *_last(code)]
    for number, cell in enumerate(notebook.cells, 1):
        if cell.cell_type == "code":
            first = cell.source.partition("\n")[0]
            problems += [f"cell {number} ({first}): {problem}" for problem in (*_outputs(cell), *_code(cell.source))]
    return [f"{path.name}: {problem}" for problem in problems]


def _parameters(code: list[NotebookNode]) -> Iterator[str]:
    tagged = [cell for cell in code if "parameters" in cell.metadata.get("tags", [])]
    if len(tagged) != 1:
        yield f"{len(tagged)} cells are tagged `parameters`, expected one"
        return
    if tagged[0] is not code[0]:
        yield "the `parameters` cell is not the first one with code"
    names = set()
    for statement in _parse(tagged[0].source):
        match statement:
            case ast.Assign(targets=[ast.Name(id=name)], value=ast.Constant()):
                names.add(name)
            case ast.AnnAssign(target=ast.Name(id=name), value=ast.Constant()):
                names.add(name)
            case _:
                yield "the `parameters` cell contains more than names and plain values"
    if not names >= PARAMETERS:
        yield f"the `parameters` cell lacks {', '.join(sorted(PARAMETERS - names))}"


def _last(code: list[NotebookNode]) -> Iterator[str]:
    if code and STAYS_OPEN in code[-1].metadata.get("tags", []):
        return
    match _parse(code[-1].source) if code else []:
        case [ast.Expr(value=ast.Call(func=ast.Attribute(value=ast.Name(), attr="finish"), args=[], keywords=[]))]:
            return
    yield "the last cell with code does not finish the chapter"


def _outputs(cell: NotebookNode) -> Iterator[str]:
    if cell.outputs:
        yield "has outputs"
    if cell.execution_count is not None:
        yield "has an execution count"


def _code(source: str) -> Iterator[str]:
    if not source.strip():
        yield "is empty"
        return
    if TransformerManager().transform_cell(source) != source.rstrip("\n") + "\n":
        yield "uses `!`, `%` or `?`, which are not Python"
        return
    statements = _parse(source)
    if not statements:
        yield "is not Python"
    nodes = [node for statement in statements for node in ast.walk(statement)]
    yield from (f"uses `{KEYWORDS[type(node)]}`" for node in nodes if type(node) in KEYWORDS)
    for statement in statements:
        match statement:
            case ast.Import() | ast.ImportFrom() | ast.Expr() | ast.Assign(targets=[ast.Name()]) | ast.AnnAssign():
                continue
        if type(statement) not in KEYWORDS:
            yield f"contains more than imports and one call: {ast.unparse(statement)}"
    calls = sum(isinstance(node, ast.Call) and ".frame." not in ast.unparse(node.func) for node in nodes)
    if calls > 1:
        yield f"makes {calls} calls, expected one"


def _parse(source: str) -> list[ast.stmt]:
    try:
        return ast.parse(source).body
    except SyntaxError:
        return []
