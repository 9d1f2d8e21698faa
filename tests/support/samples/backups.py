"""Backups with chosen dates and summaries, written by the store alone."""

import re
import shlex
from collections.abc import Iterable, Mapping
from datetime import UTC, datetime, timedelta
from typing import Any

from click.testing import CliRunner, Result

from runbook.cli import main
from runbook.store import Backup, Recipients, Store

ORDERS, USERS = "table shop.orders", "table shop.users"
WHOLE = {"holds": [ORDERS, USERS]}
DROPPED = {"holds": [USERS]}
CORRUPT = {"holds": [USERS], "lacks": {ORDERS: "it is corrupt"}}
DEAD = "node3: unreachable"


def made(
    store: Store, days: float, *, site: str = "test", before: str = "", during: str = "", **parts: dict[str, Any] | str
) -> Backup:
    """Return a new backup that is `days` old. A part is given by its summary, or by the reason of its failure."""
    with store.writer(site, Recipients()) as writer:
        writer.started = datetime.now(UTC) - timedelta(days=days)
        writer.before_restore, writer.during_restore = before, during
        for part, summary in parts.items():
            writer.add_json(f"{part}/content", days, identity="same", parsed=True)
            if isinstance(summary, str):
                writer.failures[part] = summary
            else:
                writer.parts[part] = summary
        return writer.finish()


def command(name: str, store: Store, *options: object, typed: str = "") -> Result:
    """Run `runbook backup NAME DIR`."""
    return CliRunner().invoke(main, ["backup", name, str(store.root), *map(str, options)], input=typed)


def last_standing(events: Iterable[Mapping[str, Any]]) -> str:
    """Return the lines, the hint and the command of the last standing among these events."""
    standing = [event for event in events if event["event"] == "standing"][-1]
    return "\n".join([*standing["lines"], standing.get("hint", ""), standing.get("command", "")]).strip()


def options_of(command: str) -> dict[str, str]:
    """Return the options of a `runbook restore SITE`, without their dashes."""
    words = shlex.split(command)[3:]
    return {option[2:]: value for option, value in zip(words[::2], words[1::2], strict=True)}


def way_back(events: Iterable[Mapping[str, Any]]) -> list[dict[str, str]]:
    """Return the options of each restore that the last standing names for undoing, in its order, without the keys."""
    [line] = re.findall(r"If you want to undo .*", last_standing(events))
    steps = map(options_of, re.findall(r"`(.*?)`", line))
    return [{option: value for option, value in step.items() if option != "identity"} for step in steps]
