"""Whether the cluster could be rebuilt from its backups. Only their manifests are read, so no key is needed."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import datetime, timedelta
from pathlib import Path

import humanize

from runbook.errors import BackupError
from runbook.findings import Finding, Severity
from runbook.operations.backup.software.coverage import rebuildable
from runbook.operations.backup.software.part import SoftwarePart
from runbook.operations.cluster_check.thresholds import Thresholds
from runbook.remote.hosts import Hosts
from runbook.store import Store
from runbook.store.proofs import RestoreProof
from runbook.wording import first, plural

MAKE = "run: runbook backup SITE --to DIR"
PROVE = "run: runbook backup verify DIR --restore SITE"


def findings(hosts: Hosts, limits: Thresholds, now: datetime) -> Iterator[Finding]:
    """Yield the age of the last backup and of the last proved restore, and whether each host could be rebuilt."""
    if not limits.backups:
        hint = "name their directory with -p backups=DIR"
        yield Finding("", "backups were not examined", "no directory is named", hint, Severity.UNKNOWN)
        return
    try:
        store = Store.open(Path(limits.backups).expanduser())
        last = store.find("last", hosts.site.name)
    except BackupError as error:
        yield Finding("", "no usable backup", error.message, MAKE)
        return
    own = [backup for backup in store.backups()[0] if backup.manifest.site == hosts.site.name]
    evidence = f"{last.id}, with {', '.join(last.manifest.parts)}"
    yield _aged("the last backup", now - last.manifest.started, limits.backup_hours, evidence, MAKE)
    proofs = [(proof, backup) for backup in own if (proof := RestoreProof.of(backup))]
    if not proofs:
        yield Finding(
            "", "no restore was proved", f"the directory has {plural(len(own), 'backup')}", PROVE, Severity.WARNING
        )
    else:
        proof, backup = max(proofs, key=lambda pair: pair[0].time)
        evidence = f"{', '.join(proof.parts)} of {backup.id}, in the record {proof.record}"
        if proof.holds:
            yield _aged("the last proved restore", now - proof.time, 24 * limits.proof_days, evidence, PROVE)
        else:
            yield Finding("", "the last proof of a restore failed", evidence, "read that record")
    yield from _rebuilding(store, hosts)


def _rebuilding(store: Store, hosts: Hosts) -> Iterator[Finding]:
    """Compare the software of each host with the last backup that has any."""
    try:
        backup = store.find("last", hosts.site.name, [SoftwarePart.name])
    except BackupError as error:
        yield Finding("", "no host could be rebuilt", error.message, MAKE)
        return
    lacking = rebuildable(backup, hosts)
    for host, missing in lacking.items():
        if missing:
            hint = f"{MAKE}; keep your own copy of what that run names as not covered"
            evidence = f"{backup.id} lacks {first(missing, 5)}"
            yield Finding(host, "could not be rebuilt", evidence, hint, Severity.WARNING)
    if whole := [host for host, missing in lacking.items() if not missing]:
        yield Finding("", "hosts that could be rebuilt", f"{first(whole, 20)}, from {backup.id}", "", Severity.OK)


def _aged(what: str, age: timedelta, hours: float, evidence: str, hint: str) -> Finding:
    evidence = f"{humanize.naturaltime(age)}: {evidence}"
    if age.total_seconds() >= hours * 3600:
        return Finding("", f"{what} is too old", evidence, hint, Severity.WARNING)
    return Finding("", f"{what} is recent", evidence, "", Severity.OK)
