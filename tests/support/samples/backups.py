"""Backups with chosen dates and summaries, written by the store alone."""

import re
import shlex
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


def way_back(output: str) -> list[dict[str, str]]:
    """Return the arguments of each restore that the last line on undoing names, in its order."""
    line = re.findall(r"to undo this, restore the backup (.*)", output)[-1]
    steps = (shlex.split(f"--backup {step}") for step in line.split(", then "))
    return [{option[2:]: value for option, value in zip(words[::2], words[1::2], strict=True)} for words in steps]
