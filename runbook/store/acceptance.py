"""Accept losses: that ends their warnings, and lets `prune` remove the copies from before them."""

from collections.abc import Iterator, Sequence
from datetime import UTC, datetime

from runbook._util.wording import first
from runbook.errors import BackupError
from runbook.store.layout import BACKUP_NAME
from runbook.store.ledger import STORE, LossLedger, StoredLoss, matches


def accept_losses(ledgers: Sequence[LossLedger], targets: Sequence[str]) -> list[str]:
    """Mark losses as accepted in these ledgers, and return a line for each. Writes nothing.

    A target is `store`, or the name or pattern of an item. With `@BACKUP` after it, later losses stay unaccepted.
    Raises BackupError if a target fits no loss, or the losses of several sites.
    """
    now = datetime.now(UTC)
    lines = []
    for target in targets:
        if target == STORE:
            fitting = [ledger for ledger in ledgers if ledger.vanished]
        else:
            fitting = [ledger for ledger in ledgers if any(_select_losses(ledger, target))]
        if not fitting:
            names = sorted({loss.name for ledger in ledgers for loss in ledger.unaccepted})
            raise BackupError(f"no loss matches {target}", f"the unaccepted losses are: {first(names, 10) or 'none'}")
        if len(fitting) > 1:
            sites = ", ".join(ledger.site for ledger in fitting)
            raise BackupError(
                f"{target} matches losses of several sites: {sites}",
                "name the parameter file of one site in place of the directory",
            )
        (ledger,) = fitting
        if target == STORE and ledger.vanished:
            ledger.vanished.accepted = ledger.vanished.accepted or now
            lines.append(f"the earlier backups of {ledger.site} are gone")
        for loss in _select_losses(ledger, target):
            loss.accepted = loss.accepted or now
            lines.append(f"{loss.item} fell {loss.text}, found in {loss.found_in}")
    return lines


def _select_losses(ledger: LossLedger, target: str) -> Iterator[StoredLoss]:
    """Yield the losses that a target names. Accepted ones count, so that a command can be repeated."""
    pattern, _, backup = target.rpartition("@")
    if not BACKUP_NAME.fullmatch(backup):  # the name of an image may have an `@` too
        yield from (loss for loss in ledger.losses if matches(loss.name, target))
    elif until := next((loss.time for loss in ledger.losses if loss.found_in == backup), None):
        yield from (loss for loss in ledger.losses if loss.time <= until and matches(loss.name, pattern))
