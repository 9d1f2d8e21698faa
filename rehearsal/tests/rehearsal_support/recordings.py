"""Answers that were recorded from real programs, in tests/payloads."""

import json
from pathlib import Path
from typing import Any

PAYLOADS = Path(__file__).parents[3] / "tests" / "payloads"
MESOS = PAYLOADS / "mesos-0.28.0"
CONVERSATION: list[dict[str, Any]] = [
    json.loads(line) for line in (MESOS / "one-node" / "scheduler-v1.jsonl").read_text(encoding="utf-8").splitlines()
]
"""Calls, responses and events of a framework on Mesos' scheduler API."""
_VERDICTS = (PAYLOADS / "marathon-1.8.222" / "verdicts.jsonl").read_text(encoding="utf-8").splitlines()
LATER_VERDICTS: dict[str, Any] = {verdict["name"]: verdict for verdict in map(json.loads, _VERDICTS)}
"""What Marathon 1.8.222 made of each definition, by name."""


def recorded(*names: str) -> list[Any]:
    """Return recorded answers of Mesos by the names of their files."""
    return [json.loads((MESOS / name).read_text(encoding="utf-8")) for name in names]
