"""The time of a host: its clock, and its last boot."""

from collections.abc import Iterator

from runbook.cluster.causes import Area, ExaminedCluster, Kind, KnownCause, host_rule
from runbook.cluster.causes.baseline import in_utc
from runbook.cluster.causes.thresholds import share_of
from runbook.cluster.cluster import question
from runbook.engine.probes import skew, timed
from runbook.errors import StepFailed
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.system import BOOT_ID, Clock
from runbook.views.findings import Finding, Severity
from runbook.views.headroom import Gauge

CLOCK_WRONG = KnownCause(
    "host.clock-wrong",
    "the clock is wrong",
    hint="start chronyd or ntpd, which correct the clock in small steps; "
    "a jump of the clock can expire sessions of ZooKeeper",
    on_host="timedatectl status",
    source="deis/deis#3634",
    kind=Kind.RISK,
    severity=Severity.WARNING,
)
REBOOTED = KnownCause(
    "host.rebooted",
    "the host was rebooted since the last check",
    hint="find out why it rebooted; `runbook operate collect SITE` gathers the logs of that time",
    on_host="last -x | head",
    source="random(4), boot_id",
    kind=Kind.RISK,
    severity=Severity.WARNING,
)


@question
def clock_offset(cluster: ExaminedCluster, name: str) -> float:
    """Return the seconds by which a host's clock is at least ahead of this machine's; negative if behind.

    This runs a command on the host, because a fact does not record when it arrived.
    """
    output = cluster.hosts.only(name).run(timed(":"), deadline=cluster.patience or 60.0)[name]
    if not output.ok:
        raise output.error or StepFailed(f"could not read the clock: {output.failure()}")
    return skew(output)


@host_rule(Area.HOST, "clock", CLOCK_WRONG)
def clock(cluster: ExaminedCluster, host: HostFacts) -> Iterator[Finding | Gauge]:
    """Find a clock that differs from this machine's."""
    host.need(Clock())  # a silent host is not awaited again
    offset, limit = clock_offset(cluster, host.name), cluster.limits.clock_seconds
    text, severity = "no offset", Severity.OK
    if offset:
        text = f"{abs(offset):.1f} s {'ahead of' if offset > 0 else 'behind'} this machine"
    if abs(offset) >= limit:
        severity = Severity.WARNING
        yield CLOCK_WRONG.finding(host.name, text)
    yield Gauge(host.name, "clock", text, share_of(abs(offset), limit), severity)


@host_rule(Area.HOST, "reboots", REBOOTED, foresees=True)
def reboot(cluster: ExaminedCluster, host: HostFacts) -> Iterator[Finding]:
    """Find a host that has booted since the last check."""
    boot, earlier = host.need(BOOT_ID).text.strip(), cluster.baseline.hosts.get(host.name, {}).get("boot")
    if earlier and earlier != boot:
        booted = in_utc(cluster.time - host.need(Clock()).uptime)
        yield REBOOTED.finding(host.name, f"up since {booted}, last check at {cluster.baseline.moment}")
