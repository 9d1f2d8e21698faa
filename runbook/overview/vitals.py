"""Read the hosts for `status`, to find faults that keep a service from working although it answers.

It runs the rules that `vital_rules` lists. See docs/how-to/check-a-cluster.md.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial

from runbook._util.concurrency import run_concurrently
from runbook._util.wording import first, plural
from runbook.cluster.causes import ExaminedCluster
from runbook.cluster.causes.areas import only_runs_tasks
from runbook.cluster.causes.diagnosis import WORKERS_EXAMINED
from runbook.engine.undo import host_note
from runbook.errors import AuthenticationRefused, BecomeFailed, RunbookError
from runbook.hosts.facts import FactUnknown
from runbook.hosts.facts.files import FileText
from runbook.hosts.facts.system import Uname
from runbook.overview.open_changes import OpenChanges
from runbook.overview.parts import NAMED, PartStatus
from runbook.overview.vital_rules import examine
from runbook.run.locks.holder import HOST_FILE
from runbook.secrets import mask
from runbook.services.docker.rules.defaults import not_reached
from runbook.services.platform.rules.directories import mysql_directory
from runbook.site import Site
from runbook.views.findings import Finding, Severity

HOSTS = "hosts"
CHANGE = "change"
_NEXT = "`runbook plan` shows how the next apply completes it or rolls it back"


@dataclass(frozen=True)
class Vitals:
    """What the vital rules found: the `faults` by row, the hosts that were `read`, and why something was `not_seen`.

    `unfinished` describes the damaged state files of these hosts, and `open_changes` has the content of the others.
    `failed` names the hosts that could not be read. `workers` counts those of a large cluster that are not read.
    `notes` name the containers that a setting of Docker has not reached. That is no fault.
    """

    faults: Mapping[str, Sequence[Finding]]
    read: Sequence[str]
    not_seen: Sequence[str]
    unfinished: Sequence[str] = ()
    failed: Sequence[str] = ()
    open_changes: Sequence[OpenChanges] = ()
    workers: int = 0
    notes: Sequence[str] = ()

    @classmethod
    def ask(cls, cluster: ExaminedCluster) -> Vitals:
        """Read the hosts. Raises nothing."""
        names = select_hosts_to_read(cluster.site)
        reasons = run_concurrently(partial(_explain_failed_login, cluster), names)
        failures = {name: reason for name, reason in zip(names, reasons, strict=True) if reason}
        read = [name for name in names if name not in failures]
        not_seen = []
        if failures:
            reason = next(iter(failures.values()))
            not_seen.append(f"disks, kernel and Docker of {first(list(failures), NAMED)}: {reason}")
        faults: Mapping[str, Sequence[Finding]] = {}
        if read:
            faults, gaps = examine(cluster, read)
            not_seen += [gap.summary for gap in gaps]
        damaged, open_changes = [], []
        for name in read:
            try:
                open_changes.append(OpenChanges.read(cluster.hosts, cluster.host(name)))
            except FactUnknown as error:
                not_seen.append(f"unfinished changes of {name}: {mask(error.cause)}")
            except RunbookError as error:
                damaged.append(f"{name}: {mask(error.message)}")
        workers = len(cluster.site.hosts) - len(names)
        notes = [note for name in read for note in _note_unreached_containers(cluster, name)]
        return cls(faults, read, not_seen, damaged, list(failures), open_changes, workers, notes)

    def added_to(self, parts: Sequence[PartStatus], running: str | None = None) -> tuple[PartStatus, ...]:
        """Return the rows of the services with their faults, and one for the hosts if any was read.

        An unfinished change comes first: it is the likeliest cause of any other trouble. `running` is the record of an
        apply that is at work; its changes are not listed.
        """
        if self.read:
            parts = [*parts, self._build_hosts_row()]
        unfinished = [*self.unfinished, *(line for host in self.open_changes for line in host.describe(parts, running))]
        if unfinished:
            lines = [*unfinished[:NAMED], _NEXT]
            if further := unfinished[NAMED:]:
                lines.insert(-1, f"and {len(further)} more")
            parts = [PartStatus(CHANGE, Severity.WARNING, "\n".join(lines), {}), *parts]
        return tuple(map(self._add_faults, parts))

    def _build_hosts_row(self) -> PartStatus:
        """Return the row of the hosts. If one was not read, it is unknown."""
        troubled = {finding.subject for finding in self.faults.get(HOSTS, ())}
        members = {name: "troubled" if name in troubled else "running" for name in self.read}
        summary = f"{len(self.read)} read over SSH"
        if self.workers:
            summary += f"; the daily check reads the {plural(self.workers, 'host')} that only run tasks"
        if self.notes:
            summary += f"; {first(list(self.notes), 1)}"
        if not self.failed:
            return PartStatus(HOSTS, Severity.OK, summary, members)
        summary += f"; not read: {first(list(self.failed), NAMED)}"
        return PartStatus(HOSTS, Severity.UNKNOWN, summary, members, is_seen=False)

    def _add_faults(self, part: PartStatus) -> PartStatus:
        """Return a row with its first fault in the summary. A healthy row with a fault becomes a warning."""
        titles = list(dict.fromkeys(finding.title for finding in self.faults.get(part.part, ())))
        if not titles:
            return part
        summary = f"{part.summary}; {titles[0]}"
        if further := titles[1:]:
            summary += f" (and {len(further)} more)"
        if part.is_unwell:
            return replace(part, summary=summary)
        return replace(part, state=Severity.WARNING, summary=summary, is_seen=True)


def _note_unreached_containers(cluster: ExaminedCluster, name: str) -> list[str]:
    """Return a line for a host's containers that lack a setting of Docker."""
    if "docker" not in cluster.site.host(name).roles:
        return []
    try:
        items = list(not_reached.function(cluster, cluster.host(name)))
    except RunbookError:  # the vital rules report a silent Docker
        return []
    return [f"{name}: {item.evidence}" for item in items if isinstance(item, Finding)]


def _explain_failed_login(cluster: ExaminedCluster, name: str) -> str:
    """Return why a host cannot be read; empty if it can."""
    try:
        cluster.host(name).load([Uname(), host_note.fact(), FileText(HOST_FILE)])  # `status` needs these files later
        cluster.host(name).need(Uname())
    except (AuthenticationRefused, BecomeFailed) as error:  # the hint warns before another try locks the account
        return mask("; ".join(filter(None, (error.message, error.hint))))
    except RunbookError as error:
        return mask(error.message)
    return ""


def select_hosts_to_read(site: Site) -> list[str]:
    """Return all hosts of a small cluster, and of a large one those on which others depend."""
    if sum(map(only_runs_tasks, site.hosts)) <= WORKERS_EXAMINED:
        return [host.name for host in site.hosts]
    return [host.name for host in site.hosts if not only_runs_tasks(host) or mysql_directory(site, host.name)]
