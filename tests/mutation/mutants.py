"""Make mutants with the operators of Cosmic Ray. No file is written: a mutant is a copy of a module's text."""

import ast
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass

from cosmic_ray.ast import ast_nodes, get_ast
from cosmic_ray.operators.operator import Operator
from cosmic_ray.operators.provider import OperatorProvider

from tests.support.paths import CHECKOUT

_CHOSEN = re.compile(
    r"ReplaceBinaryOperator_(Add_Sub|Sub_Add|Mul_Add|FloorDiv_Mul|BitOr_BitAnd|BitAnd_BitOr)"
    r"|ReplaceComparisonOperator_(Eq_NotEq|NotEq_Eq|Is_IsNot|IsNot_Is|Lt_LtE|Lt_GtE|LtE_Lt|LtE_Gt|Gt_GtE|Gt_LtE"
    r"|GtE_Gt|GtE_Lt)|ReplaceUnaryOperator_Delete_(Not|USub)|AddNot|Replace\w+With\w+|NumberReplacer"
    r"|ZeroIterationForLoop"
)
"""Left out are replacements such as `<<` for `+`, which any test catches, and which would only raise the score."""


class DropCondition(Operator):
    """Removes one operand of `and` or `or`."""

    def mutation_positions(self, node):
        if node.type in ("and_test", "or_test"):
            for operand in node.children[::2]:
                yield operand.start_pos, operand.end_pos

    def mutate(self, node, index):
        start = max(2 * index - 1, 0)
        del node.children[start : start + 2]
        return node

    @classmethod
    def examples(cls):
        return ()


class SwapBuiltin(Operator):
    """Calls `all` for `any`, `max` for `min`, and the reverse."""

    OPPOSITES = (("any", "all"), ("all", "any"), ("min", "max"), ("max", "min"))

    def mutation_positions(self, node):
        if node.type == "name" and node.value in dict(self.OPPOSITES) and node.get_next_leaf() == "(":
            yield node.start_pos, node.end_pos

    def mutate(self, node, index):
        node.value = dict(self.OPPOSITES)[node.value]
        return node

    @classmethod
    def examples(cls):
        return ()


@dataclass(frozen=True)
class Mutant:
    """The module at `path` with the text `source`, which differs in `function`.

    `lines` are those of the changed statement, without its body. `change` shows the first line that differs.
    """

    path: str
    function: str
    lines: range
    source: str
    change: str

    @property
    def name(self) -> str:
        """A name that stays the same when lines move."""
        return f"{self.path} {self.function}: {self.change}"


def mutants_of(entries: Iterable[str]) -> list[Mutant]:
    """Return the mutants of entries of the subject, each once."""
    mutants = {}
    for entry in entries:
        module, *names = entry.split()
        for mutant in _in_module(f"runbook/{module}", names):
            mutants.setdefault((mutant.path, mutant.source), mutant)
    return list(mutants.values())


def _functions(node: ast.Module | ast.ClassDef, prefix: str = "") -> Iterator[tuple[str, ast.FunctionDef]]:
    for child in node.body:
        if isinstance(child, ast.ClassDef):
            yield from _functions(child, f"{prefix}{child.name}.")
        elif isinstance(child, ast.FunctionDef):
            yield f"{prefix}{child.name}", child


def _in_module(path: str, names: list[str]) -> Iterator[Mutant]:
    source = (CHECKOUT / path).read_text()
    functions = list(_functions(ast.parse(source)))
    included = {name for name in names if not name.startswith("-")}
    excluded = {name[1:] for name in names if name.startswith("-")}
    if unknown := (included | excluded) - {part for name, _ in functions for part in name.split(".")}:
        raise SystemExit(f"{path} has no {', '.join(sorted(unknown))}: correct tests/mutation/subject.py")
    for name, function in functions:
        parts = set(name.split("."))
        if (not included or parts & included) and not parts & excluded:
            yield from _in_function(path, source.splitlines(keepends=True), name, function)


def _in_function(path: str, lines: list[str], name: str, function: ast.FunctionDef) -> Iterator[Mutant]:
    start, end = function.lineno - 1, function.end_lineno
    indentation = " " * function.col_offset
    text = "".join(line.removeprefix(indentation) for line in lines[start:end])
    statements = [node for node in ast.walk(function) if isinstance(node, ast.stmt)]
    for line, changed in _changed_texts(text):
        line += start
        statement = [node for node in statements if node.lineno <= line <= node.end_lineno][-1]
        if statement is function:  # its signature is evaluated when the module is imported
            continue
        last = statement.body[0].lineno - 1 if hasattr(statement, "body") else statement.end_lineno
        new = [f"{indentation}{row}" if row.strip() else row for row in changed.splitlines(keepends=True)]
        before, after = next(pair for pair in zip(lines[start:end], [*new, ""], strict=False) if pair[0] != pair[1])
        change = f"{before.strip()}  ->  {' '.join(after.split())}"
        source = "".join([*lines[:start], *new, *lines[end:]])
        yield Mutant(path, name, range(statement.lineno, max(last, line) + 1), source, change)


def _changed_texts(text: str) -> Iterator[tuple[int, str]]:
    """Yield the line and the whole new text for each mutation of a function."""
    provider = OperatorProvider()
    operators = [provider[name]() for name in provider if _CHOSEN.fullmatch(name)]
    operators += [DropCondition(), SwapBuiltin()]
    for number, node in enumerate(ast_nodes(get_ast(text))):
        if node.search_ancestor("annassign") and node.type == "operator" and node.value == "|":
            continue
        for operator in operators:
            for index, ((line, _), _) in enumerate(operator.mutation_positions(node)):
                tree = get_ast(text)
                target = list(ast_nodes(tree))[number]
                siblings = target.parent.children
                position = next(position for position, sibling in enumerate(siblings) if sibling is target)
                prefix = target.get_first_leaf().prefix
                siblings[position] = operator.mutate(target, index)
                if isinstance(operator, DropCondition):
                    siblings[position].get_first_leaf().prefix = prefix
                with suppress(SyntaxError):  # as `not` before `:=`
                    ast.parse(changed := tree.get_code())
                    yield line, changed
