"""Run one part of a backup as the operations do, without a record."""

from pathlib import Path

from runbook.engine.checks import require
from runbook.operations.backup.addresses import save_addresses
from runbook.operations.backup.part import Part, RestorablePart, RestorePlan
from runbook.store import Backup, Recipients, Store


def saved(part: Part, directory: Path) -> Backup:
    """Return a new backup of the part."""
    with Store.create(directory).writer(part.site.name, Recipients()) as writer:
        save_addresses(writer, part.site)
        writer.parts[part.name] = part.save(writer)
        return writer.finish()


def restored(part: RestorablePart, backup: Backup) -> RestorePlan:
    """Restore the part, check that nothing differs afterwards, and return the plan that was carried out."""
    backup.require(part.needs(backup))
    plan = part.plan(backup)
    require(part.preconditions(backup, plan))
    assert not part.restore(backup, plan)
    assert list(part.compare(backup)) == []
    return plan


def summaries(plan: RestorePlan) -> dict[str, str]:
    """Return the summary of each difference, by its subject."""
    return {difference.subject: difference.summary for difference in plan.differences}
