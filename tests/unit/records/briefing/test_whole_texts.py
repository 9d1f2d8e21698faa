"""The briefings on recorded runs of the lab, as whole texts."""

import math

import pytest

from tests.support.recorded.briefings import NAMES, STORED, entries_of, text_of

TOO_LONG = {"plan-failed-with-gate": 32}
"""The rows of a briefing that misses the limit. It must not grow."""

pytestmark = pytest.mark.parametrize("name", NAMES)


def test_briefing_is_the_reviewed_text(name):
    assert text_of(entries_of(name)) == (STORED / f"{name}.txt").read_text(encoding="utf-8")


def test_briefing_fits_one_screen(name):
    lines = text_of(entries_of(name)).splitlines()
    assert sum(max(1, math.ceil(len(line) / 100)) for line in lines) <= TOO_LONG.get(name, 30)
