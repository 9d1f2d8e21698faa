"""`papermill --help-notebook` explains every parameter of every notebook."""

import papermill
import pytest

from runbook.run.notebooks import Notebook
from tests.support.paths import CHECKOUT

NOTEBOOKS = sorted(path for path in (CHECKOUT / "notebooks").rglob("*.ipynb") if ".ipynb_checkpoints" not in path.parts)
TYPES = {"int": int, "str": str, "bool": bool, "float": int | float}


@pytest.mark.parametrize("path", NOTEBOOKS, ids=lambda path: str(path.relative_to(CHECKOUT)))
def test_each_parameter_has_a_type_and_a_sentence(path):
    inspected, defaults = papermill.inspect_notebook(str(path)), Notebook(path).defaults
    assert defaults
    assert inspected.keys() == defaults.keys()
    for name, parameter in inspected.items():
        assert isinstance(defaults[name], TYPES[parameter["inferred_type_name"]]), name
        assert parameter["help"].endswith("."), name
