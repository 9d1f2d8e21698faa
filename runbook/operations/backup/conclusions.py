"""Build the closing lines of a backup and of a restore."""

from collections.abc import Iterable, Mapping, Sequence

from runbook._util.wording import first, size
from runbook.operations.backup.part import Difference
from runbook.records.conclusion import Conclusion
from runbook.store.manifest import BackupManifest

UNSELECTED = "the part "
"""Precedes the name of a part among what a backup does not cover."""
NAMED = 10
"""Maximum number of items in the line of a part."""


def part_lines(rows: Sequence[tuple[str, str, str]]) -> list[str]:
    """Align rows of a symbol, the name of a part, and a text."""
    width = max((len(name) for _, name, _ in rows), default=0)
    return [f"{symbol} {name:{width}}  {text}" for symbol, name, text in rows]


def not_saved(texts: Iterable[str]) -> list[str]:
    """Return the warning about what a backup does not cover, if anything."""
    lines = [f"  - {text}" for text in texts]
    return ["⚠ Not saved:", *lines] if lines else []


def of_backup(manifest: BackupManifest, new_bytes: int) -> Conclusion:
    """Return a line for each part, what was not saved, and the name and size of a backup."""
    rows = []
    for name, summary in manifest.parts.items():
        if name in manifest.shortcomings:
            rows.append(("⚠", name, f"not whole: {summary['text']}"))
        else:
            rows.append(("✓", name, summary["text"]))
    rows += [("⚠", name, "not saved") for name in manifest.failures]
    if not new_bytes:
        new = "nothing new"
    elif new_bytes >= manifest.size or size(new_bytes) == size(manifest.size):
        new = "all new"
    else:
        new = f"{size(new_bytes)} of it new"
    verdict = f"✓ Backup {manifest.id} is complete: {size(manifest.size)}, {new}."
    if not manifest.complete:
        verdict = ""  # the failure names the backup
    return Conclusion(verdict, [*part_lines(rows), *not_saved(_summarize_uncovered(manifest))], covers_changes=True)


def describe_partial(manifest: BackupManifest) -> list[str]:
    """Return sentences on what a partial backup lacks, and what it has."""
    lines = [f"Backup {manifest.id} is partial."]
    if manifest.failures:
        lines.append(f"It lacks these parts: {', '.join(manifest.failures)}.")
    if incomplete := [name for name in manifest.parts if name in manifest.shortcomings]:
        lines.append(f"It has only some of these parts: {', '.join(incomplete)}.")
    return [*lines, "All that it has can be restored."]


def _summarize_uncovered(manifest: BackupManifest) -> list[str]:
    """Return the texts on what a backup lacks. Unselected parts share one text."""
    parts, others = [], []
    for text in manifest.uncovered:
        if text.startswith(UNSELECTED):
            parts.append(text.removeprefix(UNSELECTED))
        else:
            others.append(text)
    if parts:
        parts = [f"not selected: {', '.join(parts)}"]
    return [*parts, *others]


def restored_lines(done: Mapping[str, Sequence[Difference]], failed: Mapping[str, Sequence[str]]) -> list[str]:
    """Return the closing lines of a restore. By part, `done` has the changes, `failed` the unrestored items."""
    rows = []
    for part, left in failed.items():
        items: dict[str, list[str]] = {}
        for item in done.get(part, ()):
            items.setdefault(_choose_verb(item), []).append(item.subject)
        rows += [("●", part, f"{verb} {first(list(dict.fromkeys(names)), NAMED)}") for verb, names in items.items()]
        if left:
            rows.append(("✗", part, f"not restored: {first(left, NAMED)}"))
        elif not items:
            rows.append(("✓", part, "already as in the backup"))
    return part_lines(rows)


def _choose_verb(item: Difference) -> str:
    if item.drops:
        return "dropped"
    return "replaced" if item.overwrites else "restored"
