"""Record the exchanges of a contract test with a real program, and replay them against the program that replaces it.

A test brings the program into a state, and sends a request under a name:

    replay.send("app-scale", marathon.url, "PUT", "/v2/apps/web", {"instances": 2})

With RUNBOOK_CONTRACT_RECORD=1, request and answer are written to `tests/payloads/PROGRAM/http/app-scale.json`.
Otherwise they are compared with that file. A difference fails the test, unless `known_differences.py` names it.
"""

import json
import os
import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing, contextmanager
from dataclasses import dataclass, field
from fnmatch import fnmatch
from http.client import HTTPConnection, HTTPResponse
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from rehearsal import waiting
from rehearsal_support.known_differences import KNOWN, KnownDifference
from rehearsal_support.recordings import PAYLOADS

Json = dict[str, Any]
JSON_HEADERS = {"Accept": "application/json", "Content-Type": "application/json"}
SECONDS = 120.0
ABSENT = "(absent)"
PLACEHOLDERS = {
    r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z": "TIME",
    r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}(-[SO]?\d+)?": "UUID",
    r"(127\.0\.0\.\d+|localhost)(:\d+)?": "ADDRESS",
    r"\[B@[0-9a-f]+": "JAVA_OBJECT",
    r"^I\d{4} \d\d:\d\d:\d\d\.\d{6} +\d+": "GLOG",
    r"(?:(?<=command at )|(?<=at pid )|(?<=\(pid: )|(?<=^--- ))\d+": "PID",
}
"""Parts of strings that differ from run to run."""


@dataclass(frozen=True)
class Program:
    """A real program, by its directory in tests/payloads.

    `varying` and `unordered` are the ends of places, such as `tasks[].ports[]`. At a varying place only
    the type is compared. An unordered list is a set.
    """

    name: str
    varying: tuple[str, ...] = ()
    unordered: tuple[str, ...] = ()

    @property
    def directory(self) -> Path:
        return PAYLOADS / self.name / "http"

    def load(self, name: str) -> Json:
        exchange: Json = json.loads((self.directory / f"{name}.json").read_text(encoding="utf-8"))
        return exchange

    def differences(self, recorded: Json, actual: Json) -> dict[str, str]:
        """Return a description of each difference between two exchanges, by its place."""
        pair = (self._stable({**exchange, "headers": _by_name(exchange)}, "") for exchange in (recorded, actual))
        return dict(_differences(*pair, ""))

    def _stable(self, value: Any, place: str) -> Any:
        """Return a value without what differs from run to run."""
        if isinstance(value, dict):
            return {key: self._stable(content, f"{place}.{key}") for key, content in value.items()}
        if isinstance(value, list):
            elements = [self._stable(content, f"{place}[]") for content in value]
            return sorted(elements, key=_sort_key) if _ends(place, self.unordered) else elements
        if _ends(place, ("headers.date", "headers.content-length", *self.varying)) and value is not None:
            return "a string" if isinstance(value, str) else "a number"
        if isinstance(value, str):
            for pattern, placeholder in PLACEHOLDERS.items():
                value = re.sub(pattern, placeholder, value)
        return float(value) if type(value) is int else value


@dataclass
class Replay:
    """The exchanges of one test. `real` is true if the real program answers: then no difference is known.

    `private` has replacements for texts that belong to this machine, such as directories.
    """

    program: Program
    real: bool
    private: Mapping[str, str] = field(default_factory=dict)
    known: tuple[KnownDifference, ...] = KNOWN
    problems: list[str] = field(default_factory=list)

    def send(
        self,
        name: str,
        url: str,
        method: str,
        path: str,
        body: object = None,
        *,
        headers: Mapping[str, str] | None = None,
        to: str = "leader",
        until: Callable[[Any], object] = lambda body: True,
    ) -> Any:
        """Send a request, check the exchange, and return the body of the answer.

        The request is repeated `until` that body shows the state to be recorded. `to` describes the server at `url`.
        """
        if headers is None:
            headers = {"Accept": "application/json"} if body is None else JSON_HEADERS
        request = {"to": to, "method": method, "path": path, "headers": dict(headers), "body": body}
        exchanges = []

        def shows_state() -> bool:
            with answer_to(url, request) as response:
                exchanges.append(exchange_of(request, response, _parsed(response.read().decode())))
            return bool(until(exchanges[-1]["body"]))

        waiting.until(shows_state, seconds=SECONDS)
        self.check(name, exchanges[-1])
        return exchanges[-1]["body"]

    def check(self, name: str, exchange: Json) -> None:
        """Record an exchange, or add its differences from the recording to `problems`."""
        text = json.dumps(exchange, indent=1)
        for private, public in self.private.items():
            text = text.replace(private, public)
        if os.environ.get("RUNBOOK_CONTRACT_RECORD") == "1":
            assert self.real, f"only the real {self.program.name} can be recorded: see docs/development/tests.md"
            self.program.directory.mkdir(parents=True, exist_ok=True)
            (self.program.directory / f"{name}.json").write_text(text + "\n", encoding="utf-8")
            return
        differences = self.program.differences(self.program.load(name), json.loads(text))
        recording = f"{self.program.name}/{name}"
        explained = set()
        for known in self.known:
            if not self.real and fnmatch(recording, known.recordings):
                places = {place for place in differences if re.fullmatch(known.place, place)}
                explained |= places
                if not places:
                    self.problems.append(f"{recording}: {known.place} no longer differs; update known_differences.py")
        self.problems += [f"{recording}: {at}: {text}" for at, text in differences.items() if at not in explained]


@contextmanager
def replaying(program: Program, *, real: bool, private: Mapping[str, str] | None = None) -> Iterator[Replay]:
    """Yield a `Replay`, and fail afterwards with all of its differences."""
    replay = Replay(program, real, private or {})
    yield replay
    assert not replay.problems, "\n".join(["the answers differ from the recordings:", *replay.problems])


@contextmanager
def answer_to(url: str, request: Json) -> Iterator[HTTPResponse]:
    """Send a request with only its own headers. A body that is not a string is sent as JSON."""
    body = request["body"]
    with closing(HTTPConnection(urlsplit(url).netloc, timeout=SECONDS)) as connection:
        data = body if isinstance(body, str | None) else json.dumps(body)
        connection.request(request["method"], request["path"], data, request["headers"])
        with connection.getresponse() as response:
            yield response


def exchange_of(request: Json, response: HTTPResponse, body: object) -> Json:
    """Return an exchange in the form of its file. The body of a stream is the list of its events."""
    return {"request": request, "status": response.status, "headers": response.getheaders(), "body": body}


def _parsed(text: str) -> Any:
    return json.loads(text) if text.startswith(("{", "[")) else text


def _by_name(exchange: Json) -> dict[str, str]:
    return {name.lower(): value for name, value in exchange["headers"]}


def _ends(place: str, ends: tuple[str, ...]) -> bool:
    return any(place.endswith(f".{end}") for end in ends)


def _sort_key(value: object) -> str:
    return json.dumps(value, sort_keys=True)


def _differences(recorded: Any, actual: Any, place: str) -> Iterator[tuple[str, str]]:
    if isinstance(recorded, dict) and isinstance(actual, dict):
        for key in recorded | actual:
            yield from _differences(recorded.get(key, ABSENT), actual.get(key, ABSENT), f"{place}.{key}".lstrip("."))
    elif isinstance(recorded, list) and isinstance(actual, list) and len(recorded) == len(actual):
        for number, pair in enumerate(zip(recorded, actual, strict=True)):
            yield from _differences(*pair, f"{place}[{number}]")
    elif _sort_key(recorded) != _sort_key(actual):
        yield place, f"recorded {_sort_key(recorded):.600}, got {_sort_key(actual):.600}"
