"""tests/unit mirrors the package, and each test file can be moved alone."""

import re
from pathlib import Path

import pytest

from tests.mutation.subject import TESTS
from tests.support.paths import CHECKOUT

UNIT = CHECKOUT / "tests" / "unit"
NO_PACKAGES = {"golden", "golden/scripts", "notebooks", "project", "site_cases"}
"""The tests of the repository, and data."""

IMPORT = re.compile(r"^ *(?:lazy )?(?:from [\w.]+ )?import (?:\([^)]*\)|.*)", re.MULTILINE)
"""Matches an import statement. Parsing all files would take seconds."""


def imported_tests(source: str) -> list[str]:
    return [name for statement in IMPORT.findall(source) for name in re.findall(r"\btest_\w+\b(?!\.py)", statement)]


def test_each_directory_names_a_package() -> None:
    files = (path for path in UNIT.rglob("*") if path.suffix in {".py", ".yml", ".sh", ".txt"})
    directories = {str(path.parent.relative_to(UNIT)) for path in files}
    assert {name for name in directories if not Path(CHECKOUT, "runbook", name, "__init__.py").exists()} == NO_PACKAGES


def test_no_test_file_is_imported() -> None:
    files = [*CHECKOUT.glob("tests/**/*.py"), *CHECKOUT.glob("rehearsal/tests/**/*.py")]
    assert len(files) > 500
    assert {str(path): names for path in files if (names := imported_tests(path.read_text(encoding="utf-8")))} == {}


@pytest.mark.parametrize(
    "source",
    [
        "from tests.unit.steps.test_api import Value",
        "from tests.unit.steps import (\n    other,\n    test_api,\n)",
        "from .test_api import Value",
        "def helper():\n    import test_api",
        "lazy import tests.unit.steps.test_api as api",
    ],
)
def test_each_form_of_import_is_found(source: str) -> None:
    assert imported_tests(source) == ["test_api"]


def test_the_mutants_lose_no_tests_when_a_file_moves() -> None:
    assert [pattern for pattern in TESTS if not any(CHECKOUT.glob(pattern))] == []
