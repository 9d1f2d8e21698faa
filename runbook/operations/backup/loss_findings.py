"""The findings on a site's losses, which the backup and the daily check both report."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import datetime

from runbook.errors import BackupError
from runbook.site import Site
from runbook.store import Backup, Store
from runbook.store.ledger import LossLedger, StoredLoss, accepting_command
from runbook.views.findings import Finding, Severity

STORE_LOST = "backup.store-lost"


def report_losses(
    store: Store, site: Site, ledger: LossLedger, backups: Sequence[Backup], now: datetime
) -> Iterator[Finding]:
    """Yield a finding for a vanished store, and one for each item with unaccepted losses.

    `backups`: those of the site, the oldest first. The command that accepts a loss is in the hint: as the finding's
    `command`, an operator would take it for the repair.
    """
    place = store.root
    if site.backups.store and site.backups.store.absolute() == store.root:
        place = site.file  # the directory may have other sites too
    if ledger.vanished and not ledger.vanished.accepted:
        evidence = f"{store.root} has no backups, although the record {ledger.vanished.record} saved one there"
        hint = "if its disk is not mounted, move the new store away, and mount it. If the backups are lost, accept that"
        hint += f": `{accepting_command(place, None)}`"
        yield Finding("", "the earlier backups are gone", evidence, hint, id=STORE_LOST)
    by_item: dict[str, list[StoredLoss]] = defaultdict(list)
    for loss in ledger.unaccepted:
        by_item[loss.item].append(loss)
    for item, losses in sorted(by_item.items(), key=lambda pair: pair[1][-1].time, reverse=True):
        alarming = [loss for loss in losses if ledger.is_alarming(loss, now)]
        urgent = (alarming or losses)[0]
        evidence = _describe_losses(losses, backups)
        if copies := urgent.find_copies(backups):
            hint = f"restore it with --backup {copies[-1].id}, which `prune` keeps until you accept the loss"
            if urgent.part in ("data", "database") and not ledger.is_stored(store, urgent):
                hint += " (before the next backup, `backups.volatile` releases it too)"
        else:
            hint = "the store has no copy from before the loss: restore it from another store, or accept the loss"
        accepted = f"all {len(losses)} losses" if len(losses) > 1 else "it"
        hint += f". To accept {accepted}: `{accepting_command(place, losses[-1])}`"
        if alarming:
            cause = "the last backup has lost content"
            finding = Finding(item, cause, evidence, hint, Severity.WARNING, id="backup.content-lost")
        else:
            cause = "an earlier loss is not accepted"
            hint = f"if content is still missing, {hint}"
            finding = Finding(item, cause, evidence, hint, Severity.NOTE, id="backup.loss-unaccepted")
        # With `items`, a further loss is new, even if the parameter file accepts the warning.
        yield replace(finding, items=tuple(loss.found_in for loss in losses))


def _describe_losses(losses: Sequence[StoredLoss], backups: Sequence[Backup]) -> str:
    """Describe the losses that one command accepts. If there are several, name the copy that each one protects."""
    texts = []
    for loss in losses:
        text = f"{loss.text} in {loss.found_in}"
        if len(losses) > 1 and (copies := loss.find_copies(backups)):
            text += f" (kept copy: {copies[-1].id})"
        texts.append(text)
    return "; then ".join(texts)


def report_unreadable(error: BackupError) -> Finding:
    cause = "losses are unknown, so `prune` keeps every backup"
    return Finding("", cause, error.message, error.hint or "", Severity.WARNING, id="backup.losses-unreadable")
