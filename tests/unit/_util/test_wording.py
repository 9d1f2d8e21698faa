"""Numbers as people write them."""

import pytest

from runbook._util.wording import clock, duration, first, megabytes, plural, size


@pytest.mark.parametrize(
    ("count", "nouns", "text"),
    [
        (0, ("task",), "0 tasks"),
        (1, ("task",), "1 task"),
        (2, ("repository", "repositories"), "2 repositories"),
        (1, ("repository", "repositories"), "1 repository"),
        (10_000, ("tag",), "10,000 tags"),
    ],
)
def test_plural(count: int, nouns: tuple[str, ...], text: str) -> None:
    assert plural(count, *nouns) == text


@pytest.mark.parametrize(("count", "text"), [(None, ""), (999, "999 Bytes"), (1000, "1.0 kB"), (123_456, "123.5 kB")])
def test_size(count: int | None, text: str) -> None:
    assert size(count) == text


@pytest.mark.parametrize(
    ("amount", "text"),
    [
        (0, "0 MB"),
        (32, "32 MB"),
        (32.5, "32.5 MB"),
        (1000, "1,000 MB"),
        (1024, "1 GB"),
        (1100, "1,100 MB"),
        (1536, "1.5 GB"),
    ],
)
def test_megabytes_read_as_they_were_typed(amount: float, text: str) -> None:
    assert megabytes(amount) == text


@pytest.mark.parametrize(
    ("seconds", "text"),
    [(None, ""), (0.04, "0.0 s"), (9.94, "9.9 s"), (10, "10 s"), (200, "3 min 20 s"), (3600, "1 h 0 min")],
)
def test_duration(seconds: float | None, text: str) -> None:
    assert duration(seconds) == text


@pytest.mark.parametrize(("seconds", "text"), [(0.9, "00:00"), (61, "01:01"), (3725, "62:05")])
def test_clock(seconds: float, text: str) -> None:
    assert clock(seconds) == text


def test_first_counts_the_others() -> None:
    assert first(["a", "b"], 2) == "a, b"
    assert first([*"abc", *["d"] * 1000], 2) == "a, b and 1,001 more"
