"""The methods of the notebook `collect`."""

import math
import time
from collections.abc import Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime

import pandas as pd

from runbook._util.concurrency import run_concurrently
from runbook._util.wording import first, plural, size
from runbook.cluster.causes import ExaminedCluster
from runbook.cluster.causes.diagnosis import find_causes
from runbook.engine.hosts import Output
from runbook.engine.probes import skew
from runbook.errors import CheckFailed
from runbook.events import emit_progress
from runbook.hosts.facts.lines import facts
from runbook.operations.collect import gathering, page, znodes
from runbook.operations.collect.bundle import Bundle
from runbook.operations.collect.masking import mask_sources, masked
from runbook.operations.collect.sources import container_variables, containers_of, log_directories, sources, variables
from runbook.operations.collect.timeline import HostClock, Incident, incidents
from runbook.operations.operation import Operation
from runbook.records.conclusion import Conclusion
from runbook.run.chapter import section
from runbook.site import HostParameters
from runbook.site.arguments import HostNames, Moment, OperationArguments, Positive
from runbook.views.cells import Cell
from runbook.views.findings import Finding, Findings
from runbook.views.tables import Table

MEGABYTE = 1_000_000


@dataclass(frozen=True)
class Collected:
    """The findings and incidents of one host, or the `error` that prevented collecting from it."""

    host: str
    findings: Sequence[Finding]
    incidents: Sequence[Incident] = ()
    error: str = ""


@dataclass(frozen=True)
class CollectExtent:
    """What to collect: the hosts, the period in seconds since 1970, and the limits of each source."""

    hosts: Sequence[HostParameters]
    since: int
    until: int
    seconds: int
    most: int


class CollectDiagnostics(Operation):
    """A diagnostic bundle of the whole cluster. It changes nothing in any mode."""

    number = "collect"
    title = "Collect diagnostics"
    takes_lock = False

    _findings: tuple[Finding, ...] = ()

    class Arguments(OperationArguments):
        hosts: HostNames = ()
        """The hosts to collect from. Without it, all hosts."""
        hours: Positive = 6
        """Hours of logs before and after the time of the failure."""
        around: Moment = None
        """The time of the failure in UTC, such as "2016-05-12 14:30". Without it, now."""
        source_seconds: Positive = 20
        """Seconds after which a source is ended; the others continue."""
        source_mb: Positive = 5
        """Megabytes that are kept of the end of each source."""

    arguments: Arguments

    def configure(self, *values: object, **given: object) -> None:
        super().configure(*values, **given)
        arguments = self.arguments
        centre, span = (arguments.around or datetime.now(UTC)).timestamp(), 3600 * arguments.hours
        limits = math.ceil(arguments.source_seconds), int(MEGABYTE * arguments.source_mb)
        self._extent = CollectExtent(
            arguments.hosts or self.site.hosts, int(centre - span), int(centre + span) + 1, *limits
        )

    @section("1", "Collect")
    def collect(self) -> Table:
        """Write the bundle to `collect/` in the record, and return what each host contributed.

        Raises CheckFailed if no host answered.
        """
        extent = replace(self._extent, until=min(self._extent.until, int(time.time()) + 1))
        self.site.missing_secrets()  # resolves all secrets, so that they are masked
        bundle = Bundle.begin(self.directory)
        collected = self._gather_all(bundle, extent)
        happened = sorted((item for host in collected for item in host.incidents), key=lambda item: item.first)
        answering = [host.host for host in collected if not host.error]
        self._findings = (
            *find_causes(ExaminedCluster(self.site, self.hosts()), hosts=answering).findings(self.site.name),
            *(finding for host in collected for finding in host.findings),
            *(incident.finding for incident in happened),
        )
        names, files = [host.name for host in extent.hosts], bundle.files()
        period = extent.since, extent.until
        bundle.write(
            "index.html", page.render(self.site.name, period, names, self._findings, happened, files, bundle.notes)
        )
        begin, end = (datetime.fromtimestamp(moment, UTC).isoformat() for moment in period)
        errors = {host.host: host.error for host in collected if host.error}
        bundle.close({"site": self.site.name, "since": begin, "until": end, "hosts": names, "unreachable": errors})
        table = _build_host_table(bundle, collected, files)
        if len(errors) == len(names):
            message = f"no host answered; {bundle.directory} has only what this machine could read"
            message += "".join(f"\n{name}: {errors[name]}" for name in names[:3])
            raise CheckFailed(message, "check the network and the SSH key: runbook check SITE", result=table)
        hosts = f"{len(answering)} of {plural(len(names), 'host')}"
        lines = [f"Collected {plural(len(files), 'file')} ({size(sum(files.values()))}) from {hosts}."]
        if bundle.notes:
            lines.append(f"⚠ Incomplete: {first(sorted(bundle.notes), 5)}")
        Conclusion(f"Open {bundle.directory}/index.html\nor send {bundle.archive}", lines).record()
        return table

    @section("2", "What stands out")
    def findings(self) -> Findings:
        """Return the causes of what is wrong now, then the known failures in the logs in the order of time."""
        return Findings(self.site.name, self._findings)

    def _gather_all(self, bundle: Bundle, extent: CollectExtent) -> list[Collected]:
        """Write all hosts' files, the parameters and the znode list to `bundle`, and return each host's result.

        All are collected at once. Only errors of this machine are raised.
        """
        ended: list[str] = []

        def gather(host: HostParameters | None) -> Collected | None:
            """Collect from one host; for None, write the cluster's files instead."""
            if host is None:
                bundle.write("cluster/parameters.json", f"{self.site.to_json()}\n")
                bundle.write("cluster/znodes.txt", masked("znodes.txt", znodes.listing(self.site)))
                return None
            result = self._gather_host(bundle, extent, host)
            ended.append(host.name)
            emit_progress("collected", host=host.name, done=len(ended), total=len(extent.hosts))
            return result

        return [result for result in run_concurrently(gather, [None, *extent.hosts], name="collect") if result]

    def _gather_host(self, bundle: Bundle, extent: CollectExtent, host: HostParameters) -> Collected:
        """Run a host's sources, write their masked output to `bundle`, and return its findings and incidents."""
        settings = {
            **variables(self.site, host, extent.since, extent.until),
            **log_directories(self.hosts(), host),
            **container_variables(containers_of(self.hosts(), host)),
        }
        script = gathering.script(sources(self.site, host), settings, extent.seconds, extent.most)
        deadline = extent.seconds + gathering.TRANSFER
        output = self.hosts().only(host.name).run(script, deadline=deadline)[host.name]
        if not output.ok:
            return _build_unreachable_result(host.name, output)
        parts = mask_sources(gathering.outputs(output.stdout))
        for part in parts:
            bundle.add(host.name, part, part.text)
        clock = HostClock.of(facts(output.stdout)["zone"], skew(output), extent.until)
        findings = tuple(gathering.report_late(host.name, parts))
        return Collected(host.name, findings, incidents(self.site, host.name, parts, clock))


def _build_unreachable_result(host: str, output: Output) -> Collected:
    error = output.failure()
    hint = (output.error.hint if output.error else "") or "log in on its console"
    return Collected(host, [Finding(host, "nothing was collected from the host", error, hint)], error=error)


def _build_host_table(bundle: Bundle, collected: Sequence[Collected], files: dict[str, int]) -> Table:
    """Return a table of each host's state, number and size of files, and known failures."""
    rows = []
    for host in collected:
        own = {name: count for name, count in files.items() if name.startswith(f"{host.host}/")}
        incomplete = sum(name in bundle.notes for name in own)
        if host.error:
            state = f"✗ {host.error}"
        elif incomplete:
            state = f"⚠ {incomplete} incomplete"
        else:
            state = "✓"
        total = sum(own.values())
        rows.append((host.host, state, len(own), Cell(size(total), total, "Int64"), len(host.incidents)))
    frame = pd.DataFrame(rows, columns=["host", "state", "files", "size", "known failures in logs"], dtype=object)
    return Table(frame, f"open {bundle.directory}/index.html, or send {bundle.archive.name}", states=("state",))
