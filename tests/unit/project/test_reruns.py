"""A test is repeated only by a mark with its reason."""

import re
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.support.reruns import refuse_unjustified

flaky = pytest.mark.flaky
REASON = "Chromium may start late"


def collected(directory: str, decorator: pytest.MarkDecorator) -> list:
    return [SimpleNamespace(nodeid=f"{directory}/test_a.py::test_b", iter_markers=lambda name: [decorator.mark])]


@pytest.mark.parametrize("directory", ["tests/lab", "tests/browser", "tests/contract", "rehearsal/tests/contract"])
def test_rerun_needs_a_reason(directory: str) -> None:
    refuse_unjustified(collected(directory, flaky(reason=REASON)))
    for decorator in (flaky, flaky(reruns=1), flaky(reason=" "), flaky(reason=None)):
        with pytest.raises(pytest.UsageError, match=f"{directory}/test_a.py::test_b: a rerun needs its reason"):
            refuse_unjustified(collected(directory, decorator))


@pytest.mark.parametrize("directory", ["tests/unit", "rehearsal/tests/unit", "tests/simulation"])
def test_unit_test_gets_no_rerun(directory: str) -> None:
    with pytest.raises(pytest.UsageError, match="a unit test gets no rerun"):
        refuse_unjustified(collected(directory, flaky(reason=REASON)))


@pytest.mark.parametrize("decorator", [flaky(2, reason=REASON), flaky(reruns=3, reason=REASON)])
def test_one_rerun_at_most(decorator: pytest.MarkDecorator) -> None:
    with pytest.raises(pytest.UsageError, match="at most one rerun"):
        refuse_unjustified(collected("tests/lab", decorator))


@pytest.mark.parametrize("file", ["Makefile", "pyproject.toml", ".ci/run"])
def test_no_option_repeats_all_tests(file: str) -> None:
    assert not re.search(r"--(force-)?reruns\b|^reruns\b", (Path(__file__).parents[3] / file).read_text(), re.MULTILINE)
