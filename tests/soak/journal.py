"""Read the journal of a record and follow its chain, as docs/record-format.md describes them."""

import hashlib
import json
from datetime import datetime
from pathlib import Path

from .observations import Event


def lines(record: Path) -> list[bytes]:
    """Return the complete lines of the journal; none if it does not exist yet."""
    journal = record / "journal.jsonl"
    return journal.read_bytes().split(b"\n")[:-1] if journal.exists() else []


def digest(line: bytes) -> str:
    return hashlib.sha256(line).hexdigest()


def events(journal: list[bytes]) -> list[Event]:
    """Return the events of these lines. A line that is no JSON is left to `breaks`."""
    entries = filter(None, map(_parse, journal))
    return [entry | {"time": datetime.fromisoformat(entry["time"]).timestamp()} for entry in entries]


def breaks(record: Path) -> list[str]:
    """Return where a closed record contradicts its own hashes."""
    problems, previous, number = [], "0" * 64, 0
    entries = [(line, _parse(line)) for line in lines(record)]
    for place, (line, entry) in enumerate(entries, 1):
        if entry is None:
            following = entries[place][1] if place < len(entries) else None
            if following is None or following["event"] != "torn_line":
                problems.append(f"line {place} is no JSON")
            continue
        number += 1
        if (entry["seq"], entry["prev"]) != (number, previous):
            problems.append(f"line {place} does not follow the line before it")
        previous = digest(line)
    if not (record / "record.json").exists():
        return [*problems, "record.json is missing"]
    summary = json.loads((record / "record.json").read_bytes())
    if summary["journal"]["last"] != previous:
        problems.append("record.json has the hash of another last line")
    for name, expected in summary["files"].items():
        if not (record / name).exists() or digest((record / name).read_bytes()) != expected:
            problems.append(f"{name} does not have the hash in record.json")
    return problems


def _parse(line: bytes) -> Event | None:
    try:
        return dict(json.loads(line))
    except ValueError:
        return None
