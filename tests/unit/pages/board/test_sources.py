"""The sources of the board: a thread each, which survives errors and never delays another one."""

import threading
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from runbook.errors import EndpointUnreachable
from runbook.pages.board import sources
from runbook.pages.board.sources import Source
from tests.support.running.page_widgets import until

Start = Callable[..., Source[Any]]


@pytest.fixture
def start(monkeypatch: pytest.MonkeyPatch) -> Iterator[Start]:
    """Starts a source, and closes it at the end."""
    monkeypatch.setattr(sources, "SHORTEST_PAUSE", 0.001)
    started: list[Source[Any]] = []

    def start_(read: Callable[[Any], None], interval: float = 0.005, **options: Any) -> Source[Any]:
        started.append(Source("test", read, interval, lambda source: None, **options))
        started[-1].start()
        return started[-1]

    yield start_
    for source in started:
        source.close()
        assert source.join(10)


def test_a_source_reads_again_and_again(start: Start) -> None:
    numbers = iter(range(1000))
    source = start(lambda publish: publish(next(numbers)))
    until(lambda: (source.reading.data or 0) > 3)
    assert source.reading.error is None


def test_an_error_keeps_the_last_data_with_its_age(start: Start) -> None:
    answers = iter(["data"])

    def read(publish: Callable[[str], None]) -> None:
        for answer in answers:
            publish(answer)
            return
        raise EndpointUnreachable("connection refused", "start it")

    source = start(read)
    until(lambda: source.reading.error)
    assert source.reading.data == "data"
    assert source.reading.read_at is not None
    assert source.reading.age(source.reading.read_at + 5) == 5


def test_an_unexpected_error_is_shown_and_the_source_recovers(start: Start) -> None:
    outcomes: Iterator[Any] = iter([1 / 3, 0])

    def read(publish: Callable[[float], None]) -> None:
        publish(1 / next(outcomes, 1))

    source = start(read)
    until(lambda: source.reading.error)
    assert "ZeroDivisionError" in str(source.reading.error)
    until(lambda: source.reading.data == 1 and source.reading.error is None)


def test_requests_never_pile_up(start: Start) -> None:
    running, most, resume = [0], [0], threading.Event()

    def read(publish: Callable[[int], None]) -> None:
        running[0] += 1
        most[0] = max(most[0], running[0])
        resume.wait(10)
        publish(1)
        running[0] -= 1

    source = start(read)
    for _ in range(20):
        source.refresh()
    resume.set()
    until(lambda: source.reading.data)
    assert most == [1]


def test_closing_interrupts_the_current_request(start: Start) -> None:
    entered, interrupted, released = threading.Event(), threading.Event(), threading.Event()

    def read(publish: Callable[[int], None]) -> None:
        entered.set()
        assert interrupted.wait(10)
        publish(1)

    source = start(read, interrupt=interrupted.set, release=released.set)
    assert entered.wait(10)
    source.close()
    assert source.join(10)
    assert released.is_set()
    assert source.reading.data is None


def test_a_source_recovers_after_more_than_a_thousand_errors(start: Start, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sources, "SHORTEST_PAUSE", 0.0)
    monkeypatch.setattr(sources, "LONGEST_PAUSE", 0.0)
    divisors = iter([0] * 1100)  # 2 ** 1024 is too large for a float
    source = start(lambda publish: publish(1 / next(divisors, 1)), interval=0.0)
    until(lambda: source.reading.data)


def test_a_probe_finds_an_outage_between_two_readings(start: Start, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sources, "PROBE_INTERVAL", 0.005)
    down, readings, probes = threading.Event(), iter(range(1, 1000)), list[bool]()

    def probe() -> None:
        probes.append(True)
        if down.is_set():
            raise EndpointUnreachable("connection refused", "start it")

    def read(publish: Callable[[int], None]) -> None:
        probe()
        publish(next(readings))

    source = start(read, 3600.0, probe=probe)
    until(lambda: source.has_read)
    first = source.reading
    until(lambda: len(probes) > 5)
    assert source.reading is first  # a probe does not make the data younger
    down.set()
    until(lambda: source.reading.error)
    down.clear()
    until(lambda: source.reading.current == 2)
