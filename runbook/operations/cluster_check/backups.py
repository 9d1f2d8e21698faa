"""Check whether the cluster could be rebuilt from its backups. It reads the manifests, and needs no key."""

import shutil
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import datetime, timedelta
from pathlib import Path

import humanize

from runbook._util.wording import first, plural, size
from runbook.cluster.causes.thresholds import Thresholds
from runbook.engine.hosts import Hosts
from runbook.errors import BackupError
from runbook.hosts.facts import Unknown
from runbook.operations.backup.loss_findings import report_losses, report_unreadable
from runbook.operations.backup.part import Part
from runbook.operations.backup.parts import PARTS
from runbook.operations.backup.selection import BackupSelection
from runbook.operations.backup.software.coverage import rebuildable
from runbook.operations.backup.software.part import SoftwarePart
from runbook.operations.backup.standing import RestoreEntry, RestoreStanding
from runbook.store import Backup, Store, choosing
from runbook.store.attempts import unfinished_restores
from runbook.store.damage import StoreDamage
from runbook.store.ledger import LossLedger
from runbook.store.manifest import CLOCK_SKEW
from runbook.store.proofs import ProofResult, proofs_of, refuted
from runbook.views.findings import Finding, Severity

MAKE = "run `runbook backup SITE` (with --directory DIR unless backups.store is set)"
PROVE = "run `runbook backup verify DIR --restore SITE`"
_WEEK = timedelta(days=7)
_NEARLY_FULL = 0.05
"""With less than this share of the disk free, other programs may take the rest."""


def findings(hosts: Hosts, limits: Thresholds, now: datetime) -> Iterator[Finding]:
    """Yield findings on the store, on the last backup and proof of each part, and on whether hosts could be rebuilt."""
    if not limits.backups:
        hint = "name their directory as `backups.store` in the parameters, or with -p backups=DIR"
        yield Finding(
            "", "backups were not examined", "no directory is named", hint, Severity.WARNING, id="backup.not-examined"
        )
        return
    try:
        store = Store.open(Path(limits.backups).expanduser())
    except BackupError as error:
        yield Finding("", "no usable backup", error.message, MAKE, id="backup.none-usable")
        return
    readable, damaged = store.backups()
    own = [backup for backup in readable if backup.manifest.site == hosts.site.name]
    for name, problem in damaged.items():
        if f"-{hosts.site.name}-" in name:
            yield Finding(
                "",
                "a backup cannot be read",
                problem.message,
                "run `runbook backup verify DIR`",
                id="backup.unreadable",
            )
    if future := [backup.id for backup in own if backup.manifest.is_future]:
        hint = "correct the clock of this machine, or of the one that made it; such a backup is not counted"
        cause = "a backup is dated in the future"
        finding = Finding("", cause, first(future, 3), hint, Severity.WARNING, id="backup.dated-in-future")
        yield replace(finding, items=tuple(future))
    if damage := StoreDamage.find(store, hosts.site.name):
        finding = Finding("", "backups are damaged", str(damage), damage.hint, Severity.WARNING, id="backup.damaged")
        yield replace(finding, items=damage.backups)
    yield from report_space(store, readable)
    yield from _report_unfinished_restores(store, hosts.site.name)
    try:
        ledger = LossLedger.read(store, hosts.site.name, own, hosts.site.backups.volatile)
    except BackupError as error:
        yield report_unreadable(error)
    else:
        yield from report_losses(store, hosts.site, ledger, own, now)
    routine = [backup for backup in own if backup.manifest.is_routine]
    if not routine:
        yield Finding(
            "", "no usable backup", f"{store.root}: no backup of {hosts.site.name}", MAKE, id="backup.none-usable"
        )
        return
    for kind in PARTS:
        having = [backup for backup in routine if kind.name in backup.manifest.attempted]
        if kind(hosts, BackupSelection()).is_due():
            yield from _judge_part_backups(kind, having, limits, now)
    if SoftwarePart(hosts, BackupSelection()).is_due():
        yield from _judge_rebuildability(store, hosts)


def _report_unfinished_restores(store: Store, site: str) -> Iterator[Finding]:
    """Yield a finding for each restore of `site` that has not finished, or one if the attempts cannot be read."""
    try:
        attempts = unfinished_restores(store)
    except BackupError as error:
        yield Finding(
            "",
            "a restore has not finished",
            error.message,
            error.hint or "",
            Severity.UNKNOWN,
            id="backup.restore-unfinished",
        )
        return
    entries = [RestoreEntry(attempt, attempt.path(store)) for attempt in attempts if attempt.site == site]
    if not entries:
        return
    *earlier, last = entries
    advice = RestoreStanding(last, "runbook restore SITE", earlier, subject="it").advise()
    hint = f"If the restore is still running, wait for its end. {advice.instruction}"
    for entry in entries:
        attempt = entry.attempt
        lines = advice.lines if entry is last else ["A later restore has not finished either."]
        evidence = " ".join([f"It began at {attempt.started:%Y-%m-%d %H:%M} UTC.", *lines])
        cause = "a restore has not finished"
        finding = Finding("", cause, evidence, hint, Severity.WARNING, id="backup.restore-unfinished")
        yield replace(finding, items=(f"{attempt.backup} at {attempt.started.isoformat()}",))


def _judge_part_backups(
    kind: type[Part], backups: Sequence[Backup], limits: Thresholds, now: datetime
) -> Iterator[Finding]:
    """Yield findings on a part's last backup and proof. `backups`: the routine ones that tried it, oldest first."""
    part = kind.name
    if not backups:
        yield Finding(
            part, "was never backed up", "no backup has this part", MAKE, Severity.WARNING, id="backup.never-made"
        )
        return
    last = choosing.last(backups, [part], {})
    health = backups[-1].manifest.health(part)
    evidence, hint = f"{backups[-1].id}: {health.shortcoming}", f"fix the cause, then {MAKE}"
    if last is None:
        yield Finding(part, "no usable backup", evidence, hint, id="backup.none-usable")
        return
    yield _judge_age(
        "backup.last", part, "the last backup", now - last.manifest.started, limits.backup_hours, last.id, MAKE
    )
    if health.shortcoming:
        finding = Finding(part, "the newest backup is not whole", evidence, hint, Severity.WARNING, id="backup.partial")
        if health.is_usable:  # otherwise the failure is the item
            finding = replace(finding, items=tuple(sorted(health.lacks)))
        yield finding
    if part in refuted(last):  # a later proof of an older backup must not hide this
        yield _judge_last_proof(part, [last], limits, now)
    elif kind.can_prove(last.manifest):
        yield _judge_last_proof(part, backups, limits, now)


def _judge_last_proof(part: str, backups: Sequence[Backup], limits: Thresholds, now: datetime) -> Finding:
    """Return a finding on the latest restore proof of a part. A success dated in the future does not count."""
    proofs = [(proof, backup) for backup in backups if (proof := proofs_of(backup).get(part))]
    proofs.sort(key=lambda pair: pair[0].time, reverse=True)
    for proof, backup in proofs:
        evidence = f"{backup.id}, in the record {proof.record}"
        if proof.result is ProofResult.DIFFERS:
            return Finding(
                part, "the last proof of a restore failed", evidence, "read that record", id="backup.proof-failed"
            )
        if proof.result is ProofResult.EQUAL and proof.time <= now + CLOCK_SKEW:
            return _judge_age(
                "backup.proof",
                part,
                "the last proved restore",
                now - proof.time,
                24 * limits.proof_days,
                evidence,
                PROVE,
            )
    attempts = (f"{proof}, in the record {proof.record}" for proof, _ in proofs)
    evidence = next(attempts, f"{plural(len(backups), 'backup')} with this part")
    return Finding(part, "no restore was proved", evidence, PROVE, Severity.WARNING, id="backup.never-proved")


def _judge_rebuildability(store: Store, hosts: Hosts) -> Iterator[Finding]:
    """Compare each host's software with the last backup of software. Yield findings on which could be rebuilt."""
    try:
        backup = store.find("last", hosts.site.name, [SoftwarePart.name])
    except BackupError as error:
        yield Finding("", "no host could be rebuilt", error.message, MAKE, id="backup.no-software")
        return
    lacking = rebuildable(backup, hosts)
    for host, items in lacking.items():
        for unknown in (item for item in items if isinstance(item, Unknown)):
            cause = "it is unknown whether it could be rebuilt"
            yield Finding(
                host, cause, unknown.cause, "fix this error on the host", Severity.UNKNOWN, id="backup.rebuild-unknown"
            )
        if missing := [item for item in items if isinstance(item, str)]:
            hint = f"{MAKE}; add software of which you keep your own copy to backups.exclude"
            evidence = f"{backup.id} lacks {first(missing, 5)}"
            finding = Finding(
                host, "could not be rebuilt", evidence, hint, Severity.WARNING, id="backup.not-rebuildable"
            )
            yield replace(finding, items=tuple(missing))
    if whole := [host for host, missing in lacking.items() if not missing]:
        cause, evidence = "hosts that could be rebuilt", f"{first(whole, 20)}, from {backup.id}"
        yield Finding("", cause, evidence, "", Severity.OK, id="backup.rebuildable")


def _judge_age(stem: str, part: str, what: str, age: timedelta, hours: float, evidence: str, hint: str) -> Finding:
    """Return a warning if `age` has reached `hours`, else an OK finding. Its id begins with `stem`."""
    evidence = f"{humanize.naturaltime(age)}: {evidence}"
    if age.total_seconds() >= hours * 3600:
        finding = Finding(part, f"{what} is too old", evidence, hint, Severity.WARNING, id=f"{stem}-too-old")
        return replace(finding, items=(part,), measure=age.total_seconds())
    return Finding(part, f"{what} is recent", evidence, "", Severity.OK, id=f"{stem}-recent")


def report_space(store: Store, backups: Sequence[Backup]) -> Iterator[Finding]:
    """Yield a warning if the disk is nearly full, or lacks the room for another week like the last one.

    `backups`: those of all sites, the oldest first. What `prune` will free is not counted on.
    """
    disk = shutil.disk_usage(store.root)
    needed = _measure_last_week(store, backups)
    if disk.free >= max(needed, _NEARLY_FULL * disk.total):
        return
    evidence = (
        f"{store.root}: {size(disk.free)} of {size(disk.total)} free, with {plural(len(backups), 'backup')}; "
        f"those of the last week added {size(needed)}"
    )
    hint = (
        "enlarge the disk, or lower `backups.keep`; `runbook backup prune SITE --dry-run` shows why each backup stays"
    )
    yield Finding(
        "", "the disk of the backups is filling up", evidence, hint, Severity.WARNING, id="backup.store-filling"
    )


def _measure_last_week(store: Store, backups: Sequence[Backup]) -> int:
    """Return the bytes on disk of the files that the last week has added. A site's first backup is no growth."""
    dated = [backup for backup in backups if not backup.manifest.is_future]
    sites: set[str] = set()
    earlier: set[str] = set()
    added: set[str] = set()
    for backup in dated:
        manifest = backup.manifest
        is_recent = manifest.site in sites and manifest.started > dated[-1].manifest.started - _WEEK
        files = added if is_recent else earlier
        with suppress(BackupError):  # a damaged list only lowers the estimate; `verify` and `prune` report it
            files.update(backup.stored_files())
        sites.add(manifest.site)
    paths = map(store.blobs.path, added - earlier)
    return sum(path.stat().st_size for path in paths if path.exists())
