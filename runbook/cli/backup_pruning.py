"""`runbook backup prune`: remove old backups. A *last copy* is an item that all later backups lack or have empty."""

from __future__ import annotations

import re
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from typing import Any

import click

from runbook._util.wording import plural, size
from runbook.cli.common import combined, cut_off, echo, print_json, showing_progress
from runbook.cli.stores import backups_in, named_site, store_argument
from runbook.errors import BackupError
lazy from runbook.site.schema import KeepParameters
lazy from runbook.site.values import PERIOD, PERIOD_HINT
lazy from runbook.store import Backup, Store, policy, readers, removal
lazy from runbook.store.acceptance import accept_losses
lazy from runbook.store.ledger import LossLedger, list_sites
lazy from runbook.store.policy import OLDEST, with_default_period
lazy from runbook.store.retention import Retention

_COUNTS = {
    "last": "Keep the N newest backups. Here and below, -1 sets no limit.",
    "hourly": "Keep the newest backup in each of the last N hours that have one.",
    "daily": "Likewise for days.",
    "weekly": "Likewise for weeks, from Monday to Sunday.",
    "monthly": "Likewise for months.",
    "yearly": "Likewise for years.",
}


def _validate_period(text: str) -> str:
    if not re.fullmatch(PERIOD, text, re.ASCII):
        raise click.BadParameter(f"{text!r} is not a period: {PERIOD_HINT}")
    return text


rule_options = combined(
    *(
        click.option(f"--keep-{rule}", metavar="N", type=click.IntRange(min=-1), help=text)
        for rule, text in _COUNTS.items()
    ),
    click.option(
        "--keep-within",
        metavar="PERIOD",
        type=_validate_period,
        help="Keep all backups of this period before the newest one: 2d, 1y6m. `m` stands for months.",
    ),
)


@dataclass(frozen=True)
class _Pruning:
    """What is decided about the backups, each by its name.

    reasons: the rules that keep a backup.
    names: the backups to remove without a question of their own.
    held_back: those that no rule keeps, and that have last copies.
    """

    backups: Sequence[Backup]
    retention: Retention
    reasons: Mapping[str, Sequence[str]]
    names: Sequence[str]
    held_back: Sequence[str]

    def remove(self, store: Store, names: Sequence[str]) -> int:
        """Remove backups, with the last copies that were shown, and return the bytes that were freed."""
        with showing_progress():
            return store.remove(names, self.retention.last_copies, _read_volatile())

    def data(self) -> list[dict[str, object]]:
        """Return the backups as `--json` prints them."""
        return [
            {
                "backup": item.id,
                "site": item.manifest.site,
                "started": item.manifest.started.isoformat(),
                "keep": item.id not in self.names,
                "rules": self.reasons.get(item.id, []),
                "protected": self.retention.protected.get(item.id),
                "last_copies": self.retention.last_copies.get(item.id, []),
            }
            for item in self.backups
        ]


@click.command("prune")
@store_argument
@rule_options
@click.option("--keep", metavar="AGE", type=cut_off, help="Keep backups newer than this: 90d, 6mo, or a date.")
@click.option("--damaged", is_flag=True, help="Also remove backups whose manifest cannot be read.")
@click.option(
    "--last-copies", is_flag=True, help="Also remove backups with the last copy of a table, app or other item."
)
@click.option(
    "--accept-loss",
    "accepted",
    metavar="ITEM",
    multiple=True,
    help="Accept the loss of this table or directory, or of the `store`, and remove nothing yet; may be repeated.",
)
@click.option("--yes", is_flag=True, help="Do not ask. Last copies are then kept, unless --last-copies is given.")
@click.option("--dry-run", is_flag=True, help="Only show what would be removed.")
@click.option("--json", "as_json", is_flag=True, help="Print JSON. Needs --yes or --dry-run.")
def backup_prune(
    directory: Path,
    keep: datetime | None,
    damaged: bool,
    last_copies: bool,
    yes: bool,
    dry_run: bool = False,
    as_json: bool = False,
    accepted: Sequence[str] = (),
    **options: Any,
) -> None:
    """Remove the backups that no rule keeps, after listing them and asking.

    With SITE, only its own backups are pruned, and each rule that no option names is that of its `backups.keep`. With
    DIR, only the options count, for each site in it. The rules mean the same as in `restic forget`.

    The newest whole copy of each part of a site is always kept. A copy that is empty, has failed its proof or is dated
    in the future does not replace it. The last copy of a table, app, image or other item, and the last proved copy of
    a part, is named, and is removed only after a question of its own, or with --last-copies. That ends after 35 days
    for a deleted app, an old tag and a dated table with a successor.

    The copy from before a loss stays, even with --last-copies, until --accept-loss names the item. That also ends the
    warning. ITEM may be a pattern, such as 'shop.*'. ITEM@BACKUP leaves out the losses after that backup.
    """
    if accepted:
        if keep or damaged or last_copies or any(value is not None for value in options.values()):
            raise click.UsageError(
                "--accept-loss cannot be combined with options for pruning: run it alone first, then prune"
            )
        _accept_losses(Store.open(directory), accepted, dry_run=dry_run, as_json=as_json)
        return
    rules = _merge_keep_rules(options)
    if keep is None and not policy.rules_of(rules):
        raise click.UsageError("Missing option '--keep', --keep-daily or another rule; or set backups.keep in SITE.")
    if as_json and not (yes or dry_run):
        raise click.UsageError("with --json, the removal cannot be confirmed at a prompt: add --yes or --dry-run")
    store = Store.open(directory)
    pruning = _decide_pruning(store, rules, keep, damaged=damaged, last_copies=last_copies)
    if as_json:
        freed = 0
        if not dry_run:
            freed = pruning.remove(store, pruning.names)
        asked = {"rules": policy.rules_of(rules), "cut_off": keep and keep.isoformat(), "dry_run": dry_run}
        print_json({**asked, "backups": pruning.data(), "remove": pruning.names, "freed_bytes": freed})
        return
    _print_pruning(pruning, policy.in_words(rules), keep)
    if dry_run:
        echo("nothing was removed, because of --dry-run", err=True)
        return
    _ask_and_remove(store, pruning, yes=yes)


def _read_volatile() -> dict[str, Sequence[str]]:
    """Return `{site name: backups.volatile}` if the command was given a parameter file; otherwise nothing."""
    if site := named_site():
        return {site.name: site.backups.volatile}
    return {}


def _accept_losses(store: Store, targets: Sequence[str], *, dry_run: bool, as_json: bool) -> None:
    """Record all these losses as accepted in the store, or none, and print them.

    Raises BackupError. With `dry_run`, only print them.
    """
    volatile = _read_volatile()
    with store.locked():
        backups, _ = backups_in(store)
        sites = list(volatile) or list_sites(store, backups)
        ledgers = [LossLedger.read(store, site, backups, volatile.get(site)) for site in sites]
        lines = accept_losses(ledgers, targets)
        if not dry_run:
            _store_acceptance(store, ledgers)
    if as_json:
        print_json({"accepted": lines, "dry_run": dry_run})
    elif dry_run:
        echo("\n".join(f"would accept: {line}" for line in lines))
    else:
        echo("\n".join(f"accepted: {line}" for line in lines))
        echo("nothing was removed; the next `prune` may remove the copies from before an accepted loss", err=True)


def _store_acceptance(store: Store, ledgers: Sequence[LossLedger]) -> None:
    """Write the ledgers to the locked store. On a full disk, first delete the files that no backup uses."""
    unwritten = removal.store_ledgers(store, ledgers)
    if unwritten:
        removal.remove(store, (), {}, then_store=unwritten)


def _merge_keep_rules(options: Mapping[str, Any]) -> KeepParameters:
    """Return the rules of the site, if one is named, with those of the options in their place."""
    given = {name.removeprefix("keep_"): value for name, value in options.items() if value is not None}
    if site := named_site():
        return with_default_period(site.backups.keep.model_copy(update=given))
    return KeepParameters(**given)


def _decide_pruning(
    store: Store, rules: KeepParameters, keep: datetime | None, *, damaged: bool, last_copies: bool
) -> _Pruning:
    """Return which backups to keep, to remove, and to hold back for their last copies. Remove nothing.

    Raises BackupError if a manifest cannot be read and is not to be removed: its files would count as unused.
    """
    readable, unreadable = backups_in(store)
    if unreadable and not damaged:
        raise BackupError(next(iter(unreadable.values())).message, "add --damaged to remove this unreadable backup too")
    retention = store.retention(readable, _read_volatile())
    reasons = policy.selected(readable, rules)
    for item in readable:
        if keep and keep <= item.manifest.started and not item.manifest.is_future:
            reasons.setdefault(item.id, []).append("after the cut-off")
        if item.id not in reasons and readers.is_in_use(item):
            retention.protected.setdefault(item.id, readers.IN_USE)
    removable = [item.id for item in readable if item.id not in reasons and item.id not in retention.protected]
    held_back = [name for name in removable if name in retention.last_copies and not last_copies]
    names = [*(name for name in removable if name not in held_back), *unreadable]
    return _Pruning(readable, retention, reasons, names, held_back)


def _print_pruning(pruning: _Pruning, rules: str, keep: datetime | None) -> None:
    """Print the names to remove on standard output, and all reasons on standard error.

    Scripts read the names, so those lines have nothing else.
    """
    heading = []
    if rules:
        heading.append(f"keep: {rules}")
    if keep:
        heading.append(f"cut-off: begun before {keep.isoformat(' ', 'seconds')}")
    total = len({*pruning.names, *(item.id for item in pruning.backups)})
    echo(f"{'; '.join(heading)}; {len(pruning.names)} of {plural(total, 'backup')} to remove", err=True)
    for item in pruning.backups:
        if item.id not in pruning.reasons:
            _print_retention(item, pruning.retention, is_removed=item.id in pruning.names)
        elif rules:
            echo(f"{item.id} is kept: {'; '.join(pruning.reasons[item.id])}", err=True)
    if any(reason.startswith(OLDEST) for reasons in pruning.reasons.values() for reason in reasons):
        echo("oldest: a rule also keeps the oldest backup until it has enough days, weeks or other periods", err=True)
    if pruning.names:
        echo("to remove:", err=True)
    for name in pruning.names:
        echo(name)


def _print_retention(item: Backup, retention: Retention, *, is_removed: bool) -> None:
    """Print on standard error why a backup is protected, or else which undo and last copies are lost with it."""
    if item.id in retention.protected:
        echo(f"{item.id} is kept: {retention.protected[item.id]}", err=True)
        return
    if is_removed and (restored := item.manifest.before_restore):
        echo(f"once {item.id} is removed, the restore of {restored} can no longer be undone", err=True)
    if item.id in retention.last_copies:
        echo(f"{item.id} has the last copy of:", err=True)
        for text in retention.last_copies[item.id]:
            echo(f"  {text}", err=True)


def _ask_and_remove(store: Store, pruning: _Pruning, *, yes: bool) -> None:
    """Remove the selected backups, after a question unless `yes`. Last copies need a question of their own."""
    names, held_back = list(pruning.names), pruning.held_back
    if names and not (yes or click.confirm(f"Remove {plural(len(names), 'backup')}?", err=True)):
        return
    if held_back and not yes and _confirm_loss(held_back):
        names += held_back
    elif held_back:
        echo(f"kept {plural(len(held_back), 'backup')} with last copies; to remove those, add --last-copies", err=True)
    freed = pruning.remove(store, names)  # also the files that a killed backup or prune has left
    if names or freed:
        echo(f"{size(freed)} freed")
    else:
        echo("nothing to remove")


def _confirm_loss(names: Sequence[str]) -> bool:
    """Ask whether to remove the last copies, and return whether `lose` was typed. A script may send `y`."""
    question = f"Type `lose` to remove {plural(len(names), 'backup')} with the last copies above, or Enter to keep them"
    click.echo(f"{question}: ", nl=False, err=True)
    return sys.stdin.readline().strip() == "lose"
