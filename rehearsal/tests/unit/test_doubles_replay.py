"""The comparison of exchanges with their recordings (replay.py)."""

from collections import defaultdict
from collections.abc import Callable
from fnmatch import fnmatch
from pathlib import Path
from typing import Any

import pytest
from rehearsal_support.known_differences import KNOWN, KnownDifference
from rehearsal_support.recorded_programs import MARATHON
from rehearsal_support.recordings import PAYLOADS
from rehearsal_support.replay import Program, Replay, replaying

Json = dict[str, Any]
RECORDINGS = [f"{file.parents[1].name}/{file.stem}" for file in PAYLOADS.glob("*/http/*.json")]


@pytest.fixture(autouse=True)
def not_recording(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("RUNBOOK_CONTRACT_RECORD", raising=False)


def problems(exchange: Json, *known: KnownDifference, real: bool = False) -> list[str]:
    replay = Replay(MARATHON, real, known=known)
    replay.check("events", exchange)
    return replay.problems


@pytest.mark.parametrize(
    ("change", "place"),
    [
        (lambda exchange: exchange.update(status=201), "status"),
        (lambda exchange: exchange["request"].update(method="PUT"), "request.method"),
        (lambda exchange: exchange["headers"].append(["Vary", "Accept"]), "headers.vary"),
        (lambda exchange: exchange["headers"].clear(), "headers.content-type"),
        (lambda exchange: exchange["body"][0].pop("timestamp"), "body[0].timestamp"),
        (lambda exchange: exchange["body"][0].update(timestamp=1), "body[0].timestamp"),
        (lambda exchange: exchange["body"][0].update(more=None), "body[0].more"),
        (lambda exchange: exchange["body"].reverse(), "body[0].eventType"),
        (lambda exchange: exchange["body"].pop(), "body"),
    ],
)
def test_a_difference_fails_with_its_place(change: Callable[[Json], object], place: str) -> None:
    exchange = MARATHON.load("events")
    change(exchange)
    with pytest.raises(AssertionError) as failure, replaying(MARATHON, real=False) as replay:
        replay.check("events", exchange)
    assert f"marathon-1.1.1/events: {place}: recorded " in str(failure.value)


def test_times_and_addresses_may_differ() -> None:
    exchange = MARATHON.load("events")
    exchange["body"][0].update(timestamp="2016-05-31T07:00:00.000Z", remoteAddress="127.0.0.9")
    assert problems(exchange) == []


def test_a_known_difference_must_exist_and_does_not_excuse_the_real_program() -> None:
    known, exchange = KnownDifference("marathon-*/events", "status", "a reason"), MARATHON.load("events")
    assert "status no longer differs" in problems(exchange, known)[0]
    assert problems({**exchange, "status": 201}, known) == []
    assert problems({**exchange, "status": 201}, known, real=True) != []


def test_only_the_real_program_is_recorded(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("RUNBOOK_CONTRACT_RECORD", "1")
    monkeypatch.setattr("rehearsal_support.replay.PAYLOADS", tmp_path)
    with pytest.raises(AssertionError, match="only the real p can be recorded"):
        Replay(Program("p"), real=False).check("a", {})
    Replay(Program("p"), real=True, private={"/home/me": "/srv"}).check("a", {"body": "/home/me/file"})
    assert Program("p").load("a") == {"body": "/srv/file"}


def test_each_known_difference_names_a_recording() -> None:
    assert [known for known in KNOWN if not any(fnmatch(name, known.recordings) for name in RECORDINGS)] == []


def test_each_recording_is_replayed() -> None:
    files = [*PAYLOADS.parent.glob("contract/*/test_*_recorded.py"), *Path(__file__).parents[1].rglob("*_recorded.py")]
    tests: dict[str, str] = defaultdict(str)
    for file in files:
        for word in file.name.split("_"):  # the name has those of the programs
            tests[word] += file.read_text(encoding="utf-8")
    unused = [name for name in RECORDINGS if f'"{name.partition("/")[2]}"' not in tests[name.partition("-")[0]]]
    assert unused == []
