"""The product writes the stored journals. See `journals.py` for how to renew them."""

import pytest

from . import journals


@pytest.mark.slow
@pytest.mark.parametrize(
    "numbers", [journals.NUMBERS[:50], pytest.param(journals.NUMBERS[50:], marks=pytest.mark.long(part="variants"))]
)
def test_fixed_scenarios_give_the_stored_journals(numbers: range) -> None:
    differences = journals.find_differences(journals.play_all(numbers))
    assert not differences, differences[0]
