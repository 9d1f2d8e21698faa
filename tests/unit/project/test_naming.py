"""A name stands for one thing."""

import ast
from collections import defaultdict
from pathlib import Path

import runbook


def test_no_two_classes_have_the_same_name() -> None:
    places = defaultdict(list)
    for module in Path(runbook.__file__).parent.rglob("*.py"):
        for statement in ast.parse(module.read_text()).body:
            if isinstance(statement, ast.ClassDef):
                places[statement.name].append(str(module))
    assert len(places) > 100
    assert {name: modules for name, modules in places.items() if len(modules) > 1} == {}
