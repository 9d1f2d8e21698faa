"""What one script reads on each host: disks, clocks, logs, reboots, certificates and the version of Docker."""

from __future__ import annotations

import base64
import re
from collections.abc import Iterator, Mapping
from datetime import UTC, datetime
from typing import Any

from cryptography import x509

from runbook.findings import Finding, Severity
from runbook.operations.cluster_check.baseline import DAY, Baseline
from runbook.operations.cluster_check.thresholds import Thresholds, share_of
from runbook.remote.hosts import Output
from runbook.remote.probes import skew, timed, values
from runbook.remote.ssh.shell import facts, quote
from runbook.services.common.precautions import FREE_DOCKER_SPACE
from runbook.services.overview.host_report import required_space
from runbook.services.registry.steps import CERTIFICATE_FILE
from runbook.site import Site
from runbook.views.headroom import Gauge
from runbook.wording import size

LOGS = "/var/log"

_QUESTION = r"""
echo "boot=$(cat /proc/sys/kernel/random/boot_id)"
echo "uptime=$(cut -d ' ' -f 1 /proc/uptime)"
for p in {paths}; do
  [ -e "$p" ] || continue
  timeout 10 df -Pk "$p" | awk 'NR == 2 {{ print "disk=" $3, $4, substr($0, index($0, " /") + 1) }}'
  timeout 10 df -Pi "$p" | awk 'NR == 2 && $2 > 0 {{ print "inodes=" $3, $4, substr($0, index($0, " /") + 1) }}'
done
for d in {logs}; do
  [ -d "$d" ] && echo "log=$(timeout 20 du -skx "$d" 2>/dev/null | cut -f 1) $d"
done
command -v docker >/dev/null 2>&1 && echo "docker=$(docker --version 2>/dev/null)"
for f in {certificate} /etc/docker/certs.d/*/*.crt; do
  [ -f "$f" ] && echo "certificate=$(base64 < "$f" | tr -d '\n') $f"
done
:
"""


def question(site: Site) -> str:
    """Return the sh text that prints what `measured` and `judge` evaluate. It changes nothing."""
    paths = dict.fromkeys(path for host in site.hosts for path in ("/", *required_space(site, host)))
    directories = (LOGS, site.zookeeper.log_dir, site.mesos.master.log_dir, site.syslog.log_dir)
    logs = dict.fromkeys(path for path in directories if path == LOGS or not path.startswith(f"{LOGS}/"))
    return timed(
        _QUESTION.format(
            paths=" ".join(map(quote, paths)),
            logs=" ".join(map(quote, logs)),
            certificate=quote(CERTIFICATE_FILE),
        )
    )


def measured(outputs: Mapping[str, Output], time: float) -> dict[str, Any]:
    """Return the numbers to store as the baseline for later checks, in the form that `Baseline` reads.

    For each host that answered: `boot`, the id of its last start; `disk`, used kB, and `inodes`, used inodes, by mount
    point; `logs`, kB by directory.
    """
    hosts = {
        name: {
            "boot": facts(output.stdout)["boot"],
            **{kind: {mount: used for mount, (used, _) in _usage(output, kind).items()} for kind in _KINDS},
            "logs": _log_sizes(output),
        }
        for name, output in outputs.items()
        if output.ok
    }
    return {"time": time, "hosts": hosts}


def _log_sizes(output: Output) -> dict[str, int]:
    """Return the size of each log directory in kB. One that took too long to measure is left out."""
    lines = (line.partition(" ") for line in values(output.stdout, "log"))
    return {directory: int(kilobytes) for kilobytes, _, directory in lines if kilobytes}


_KINDS = ("disk", "inodes")


def _usage(output: Output, kind: str) -> dict[str, tuple[int, int]]:
    """Return the used and free amounts of each filesystem by its mount point."""
    lines = (line.split(" ", 2) for line in values(output.stdout, kind))
    return {mount: (int(used), int(free)) for used, free, mount in lines}


def judge(host: str, output: Output, limits: Thresholds, baseline: Baseline, time: float) -> Iterator[Finding | Gauge]:
    """Yield the findings about one host, and its measured values. `time` is when it was asked."""
    if not output.ok:
        evidence = output.failure()
        hint = (output.error.hint if output.error else "") or "check that the host is up: ping, then its console"
        yield Finding(host, "the host does not answer over SSH", evidence, hint)
        return
    yield from _disks(host, output, limits, baseline, time)
    yield from _clock(host, output, limits)
    yield from _logs(host, output, limits, baseline, time)
    yield from _reboot(host, output, baseline, time)
    yield from _certificates(host, output, limits, time)


def _disks(host: str, output: Output, limits: Thresholds, baseline: Baseline, time: float) -> Iterator[Finding | Gauge]:
    for kind in _KINDS:
        for mount, (used, free) in _usage(output, kind).items():
            share = used / (used + free) if used + free else 1.0
            growth = baseline.growth(host, kind, mount, used, time)
            days = free / growth if growth and growth > 0 else None
            severity = Severity.OK
            amount = f"{size(free * 1024)} free" if kind == "disk" else f"{free:,} inodes free"
            evidence = f"{mount}: {share:.0%} used, {amount}"
            if share * 100 >= limits.disk_percent:
                severity = Severity.PROBLEM
            elif days is not None and days <= limits.disk_days:
                severity = Severity.WARNING
                evidence += f"; full in {days:.0f} days at the growth rate since {_moment(baseline.time)}"
            if severity is not Severity.OK:
                yield Finding(host, _RUNNING_OUT[kind], evidence, _MAKE_ROOM, severity)
            yield Gauge(
                host,
                f"{kind} {mount}",
                evidence.partition(": ")[2],
                share_of(share * 100, limits.disk_percent),
                severity,
            )


_RUNNING_OUT = {"disk": "the disk is running out of space", "inodes": "a filesystem is running out of inodes"}
_MAKE_ROOM = (
    f"find what grows: du -xk DIRECTORY | sort -n | tail; {FREE_DOCKER_SPACE}; lower the slave's gc_delay and "
    "docker_remove_delay; rotate logs. Delete nothing by hand in the directories of ZooKeeper, Mesos, MySQL or the "
    "registry: their logs and blobs are data"
)


def _clock(host: str, output: Output, limits: Thresholds) -> Iterator[Finding | Gauge]:
    offset = skew(output)
    severity = Severity.WARNING if abs(offset) >= limits.clock_seconds else Severity.OK
    text = f"{abs(offset):.1f} s {'ahead of' if offset > 0 else 'behind'} this machine" if offset else "no offset"
    if severity is Severity.WARNING:
        yield Finding(host, "the clock is wrong", text, "start chronyd or ntpd, and check its state", severity)
    yield Gauge(host, "clock", text, share_of(abs(offset), limits.clock_seconds), severity)


def _logs(host: str, output: Output, limits: Thresholds, baseline: Baseline, time: float) -> Iterator[Finding | Gauge]:
    for directory, kilobytes in _log_sizes(output).items():
        growth = baseline.growth(host, "logs", directory, kilobytes, time)
        if growth is None:
            continue
        gigabytes = max(0.0, growth) / 1e6 * 1.024
        severity = Severity.WARNING if gigabytes >= limits.log_gb_per_day else Severity.OK
        text = f"{gigabytes:.2g} GB a day"
        if severity is Severity.WARNING:
            evidence = f"{directory}: {size(kilobytes * 1024)}, grows by {text}"
            hint = "read the newest log there: a daemon may be restarting or retrying in a loop; check logrotate"
            yield Finding(host, "the logs grow fast", evidence, hint, severity)
        yield Gauge(host, f"log growth {directory}", text, share_of(gigabytes, limits.log_gb_per_day), severity)


def _reboot(host: str, output: Output, baseline: Baseline, time: float) -> Iterator[Finding]:
    present = facts(output.stdout)
    earlier = baseline.hosts.get(host, {}).get("boot")
    if earlier is not None and earlier != present["boot"]:
        evidence = f"up since {_moment(time - float(present['uptime']))}, last check at {_moment(baseline.time)}"
        hint = "find out why: last -x, journalctl -b -1; `runbook operate collect` gathers the logs of that time"
        yield Finding(host, "the host was rebooted since the last check", evidence, hint, Severity.WARNING)


def _certificates(host: str, output: Output, limits: Thresholds, time: float) -> Iterator[Finding | Gauge]:
    for line in values(output.stdout, "certificate"):
        encoded, _, path = line.partition(" ")
        try:
            certificates = x509.load_pem_x509_certificates(base64.b64decode(encoded))
        except ValueError as error:
            evidence = f"{path}: {error}"
            yield Finding(host, "a certificate cannot be read", evidence, "run chapter 7, which writes it again")
            continue
        expires = min(certificate.not_valid_after_utc for certificate in certificates)
        days = (expires.timestamp() - time) / DAY
        severity = (
            Severity.PROBLEM if days <= 0 else Severity.WARNING if days <= limits.certificate_days else Severity.OK
        )
        text = f"expires on {expires:%Y-%m-%d}"
        if severity is not Severity.OK:
            cause = "a certificate has expired" if days <= 0 else "a certificate expires soon"
            hint = "get a new certificate, name it in registry.tls, and run chapter 7"
            yield Finding(host, cause, f"{path} {text}", hint, severity)
        yield Gauge(host, path, text, share_of(limits.certificate_days, max(days, 0.0)), severity)


def docker_version(output: Output) -> str | None:
    """Return the version of Docker on a host; None if it is not installed."""
    match = re.match(r"Docker version ([^,\s]+)", facts(output.stdout).get("docker", "")) if output.ok else None
    return match[1] if match else None


def _moment(seconds: float) -> str:
    return f"{datetime.fromtimestamp(seconds, UTC):%Y-%m-%d %H:%M} UTC"
