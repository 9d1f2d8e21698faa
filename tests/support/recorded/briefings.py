"""The journals in tests/payloads/briefings, whose README explains how to add one."""

import json
import lzma
import sys
from pathlib import Path

from runbook.records import journal
from runbook.records.briefing.shown import ShownRecord
from runbook.records.briefing.whole import briefing
from runbook.records.history import History
from runbook.views.lines import plain
from tests.support.paths import CHECKOUT, PAYLOADS

STORED = PAYLOADS / "briefings"
NAMES = sorted(path.name.removesuffix(".jsonl.xz") for path in STORED.glob("*.jsonl.xz"))


def entries_of(name):
    return [json.loads(line) for line in lzma.decompress((STORED / f"{name}.jsonl.xz").read_bytes()).splitlines()]


def text_of(entries, width=100, verbose=False):
    history = History.of(entries)
    record = ShownRecord(Path("outputs", history.opened["record"]), history, width, verbose)
    return "\n".join(plain(briefing(record), width)) + "\n"


def store(name, record):
    text = (Path(record) / journal.NAME).read_text(encoding="utf-8")
    opening = json.loads(text.partition("\n")[0])
    lab = Path(opening["parameters"]["ssh"]["known_hosts"]).parent
    for directory, replacement in ((lab, ".lab/"), (Path.cwd(), ""), (CHECKOUT, "")):
        text = text.replace(f"{directory}/", replacement)
    (STORED / f"{name}.jsonl.xz").write_bytes(lzma.compress(text.encode()))


if __name__ == "__main__":
    if sys.argv[1:]:
        store(*sys.argv[1:])
    for stored in sys.argv[1:2] or NAMES:
        (STORED / f"{stored}.txt").write_text(text_of(entries_of(stored)), encoding="utf-8")
