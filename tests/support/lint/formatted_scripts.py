"""Find the scripts that are built with an f-string or `str.format`, which do not quote their values as `sh` does.

The search reads one module. It follows `+`, `join`, conditions and variables, but no call of another function.
"""

import ast
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence

SINKS: Mapping[str, slice] = {
    **dict.fromkeys(("Sh", "Probe", "marked", "question", "timed", "with_input", "exec_command"), slice(0, 1)),
    **dict.fromkeys(("run", "run_checked", "run_own", "run_script", "send_script"), slice(0, 1)),
    **dict.fromkeys(("Piece", "run_recorded", "keeping", "read_stream", "write_stream", "serving"), slice(1, 2)),
    "Dialogue": slice(1, 2),
    "Command": slice(1, 3),
    "noting_loaded": slice(2, 3),
    "pipeline": slice(None),
}
"""The functions, methods and classes that take sh text, each with the positions of those arguments."""

KEYWORDS = frozenset({"script", "probe_script", "shell", "setup", "prologue"})
"""The keyword arguments that are sh text in any call."""
_SINK_KEYWORDS = frozenset({"text", "command"})

_KEEPING = frozenset({"strip", "lstrip", "rstrip", "removeprefix", "removesuffix", "replace", "values"})
"""The methods whose result still has the text of their object."""

type Variables = Mapping[str, Sequence[ast.expr]]
"""All that is assigned or added to each variable."""


def find_formatted_scripts(source: str) -> list[int]:
    """Return the lines of a module at which a formatted string begins that becomes a script, or a part of one."""
    return sorted({text.lineno for text in _search_scope(ast.parse(source), {})})


def _search_scope(scope: ast.AST, outer: Variables) -> Iterator[ast.expr]:
    nodes = list(_walk_scope(scope))
    variables = {**outer, **_collect_variables(nodes)}
    for node in nodes:
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
            yield from _search_scope(node, outer if isinstance(scope, ast.ClassDef) else variables)
        for script in _list_scripts(node, scope):
            yield from _trace(script, variables)


def _walk_scope(node: ast.AST) -> Iterator[ast.AST]:
    """Yield the nodes below a node, without those inside its functions and classes."""
    for child in ast.iter_child_nodes(node):
        yield child
        if not isinstance(child, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
            yield from _walk_scope(child)


def _collect_variables(nodes: Sequence[ast.AST]) -> Variables:
    variables: defaultdict[str, list[ast.expr]] = defaultdict(list)
    for node in nodes:
        match node:
            case ast.arg(name):
                variables.setdefault(name, [])  # it hides an outer variable
            case ast.Assign([ast.Tuple(targets)], ast.Tuple(values)) if len(targets) == len(values):
                for target, value in zip(targets, values, strict=True):
                    variables[ast.unparse(target)].append(value)
            case (
                ast.Assign([ast.Name(name) | ast.Subscript(ast.Name(name))], value)
                | ast.AnnAssign(ast.Name(name), value=ast.expr() as value)
                | ast.AugAssign(ast.Name(name), value=value)
                | ast.NamedExpr(ast.Name(name), value)
                | ast.For(ast.Name(name), value)
                | ast.comprehension(ast.Name(name), value)
                | ast.Call(ast.Attribute(ast.Name(name), "append" | "extend" | "insert"), [*_, value])
            ):
                variables[name].append(value)
    return variables


def _list_scripts(node: ast.AST, scope: ast.AST) -> Iterator[ast.expr]:
    """Yield the expressions that a node uses as sh text."""
    match node, scope:
        case ast.Return(ast.expr() as value), ast.FunctionDef(name) if name == "script" or name.endswith("_script"):
            yield value
        case ast.Assign([ast.Name("script")], value), ast.ClassDef():  # of a fact
            yield value
        case ast.Call(ast.Name(name) | ast.Attribute(attr=name), arguments, keywords), _:
            yield from arguments[SINKS.get(name, slice(0))]
            names = KEYWORDS | _SINK_KEYWORDS if name in SINKS else KEYWORDS
            yield from (keyword.value for keyword in keywords if keyword.arg in names)


def _trace(node: ast.expr, variables: Variables) -> Iterator[ast.expr]:
    """Yield the formatted strings whose text an expression contains as it is."""
    parts: Sequence[ast.expr] = ()
    match node:
        case ast.JoinedStr() | ast.Call(ast.Attribute(attr="format")) | ast.BinOp(ast.Constant(str()), ast.Mod()):
            yield node
        case ast.Name(name):
            parts, variables = variables.get(name, ()), {**variables, name: ()}
        case ast.Call(ast.Attribute(ast.Call(ast.Name("Sh")), "join")):
            pass  # it quotes its parts
        case ast.Call(ast.Attribute(attr="join") | ast.Name("str" | "list" | "tuple" | "sorted"), arguments):
            parts = arguments
        case ast.Call(ast.Attribute(value, method)) if method in _KEEPING:
            parts = [value]
        case ast.BinOp(first, ast.Add(), second) | ast.IfExp(_, first, second):
            parts = [first, second]
        case ast.List(items) | ast.Tuple(items) | ast.BoolOp(values=items) | ast.Dict(values=items):
            parts = items
        case ast.Starred(value) | ast.Subscript(value) | ast.ListComp(value) | ast.GeneratorExp(value):
            parts = [value]
    for part in parts:
        yield from _trace(part, variables)
