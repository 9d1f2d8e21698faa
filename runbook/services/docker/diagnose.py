"""Why containers do not start or do not keep running: known failures of chapters 5 and 6.

One query per host returns the relevant log lines of Docker and the slave, the exit states of Mesos containers, and the
disk usage; pure functions turn the answers into findings.

Sources: Mesos, 'Docker Containerizer'; the known failures of `services.mesos.diagnose`; signal(7): 137 is 128 + KILL;
Docker, 'Use the Device Mapper storage driver', on loop-lvm.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial

from runbook.errors import StepFailed
from runbook.findings import Finding, Findings, Severity
from runbook.remote.hosts import Hosts, Output
from runbook.remote.probes import INSPECT_EACH, values
from runbook.remote.ssh.shell import facts, quote
from runbook.secrets import mask
from runbook.services.common.known_failures import FailureKey, find_failures, select
from runbook.services.common.logs import as_extended
from runbook.services.common.precautions import FREE_DOCKER_SPACE
from runbook.services.docker.client import failure
from runbook.services.docker.known_failures import OF_DAEMON, OF_STARTS
from runbook.services.docker.steps import UNIT
from runbook.services.mesos.diagnose import KNOWN as KNOWN_OF_MESOS
from runbook.services.mesos.flags import SLAVE, directories
from runbook.site import Site
from runbook.wording import plural

KNOWN = select(
    KNOWN_OF_MESOS,
    FailureKey.NO_DOCKER_CONTAINERIZER,
    FailureKey.EXECUTOR_TOO_LATE,
    FailureKey.PORT_TAKEN,
    FailureKey.FIREWALL_CHAINS_GONE,
    FailureKey.DISK_NEARLY_FULL,
    FailureKey.DOCKER_VERSION,
    FailureKey.DOCKER_TOO_NEW,
)
"""The known failures of Mesos that keep a container from running."""

FULL = 90
"""Disk usage, in per cent, at which a disk counts as full: Docker and Mesos fail long before it reaches 100."""
MANY = 50
"""Exited Mesos containers are reported if a host has at least this many."""


def explain(site: Site, hosts: Hosts) -> Findings:
    """Return what keeps containers from running on these hosts, according to their logs and disks. Raises nothing."""
    answers = directories(site, SLAVE, "work_dir", "log_dir").run(hosts, partial(question, site), deadline=90.0)
    unknown = [
        Finding(host, "the slave's directories are unknown", output.error.message, "check the slave", Severity.UNKNOWN)
        for host, output in answers.items()
        if isinstance(output.error, StepFailed)
    ]
    if unknown:  # Docker itself can still be diagnosed
        answers |= hosts.only(*(finding.subject for finding in unknown)).run(question(site), deadline=90.0)
    causes = (finding for host, output in answers.items() for finding in findings(host, output))
    return Findings("Docker", (*causes, *unknown))


def question(site: Site, work_dir: str = "", log_dir: str = "") -> str:
    """Return the sh text whose output `findings` reads, for a slave with these directories. It changes nothing."""
    return INSPECT_EACH + _QUESTION.format(
        unit=UNIT,
        patterns=" ".join(f"-e {quote(as_extended(known.pattern.pattern))}" for known in (*KNOWN, *OF_STARTS)),
        last_start=LAST_START,
        log=quote(f"{log_dir or site.mesos.master.log_dir}/{site.mesos.slave_program}.INFO"),
        work_dir=quote(work_dir or site.mesos.slave.work_dir),
        ends=quote(_ENDS),
    )


LAST_START = f"""\
journalctl -q -o cat --no-pager -n 60 -u {UNIT} | cut -c 1-600 |
  awk '/^Starting / {{ first = last; last = NR }} {{ lines[NR] = $0 }}
    END {{ for (i = first ? first : 1; i <= NR; i++) print lines[i] }}'"""
"""The sh text that prints Docker's log of its last two starts: systemd may just have begun another one."""
_ENDS = "{{.State.ExitCode}} {{.State.OOMKilled}} {{.State.FinishedAt}} {{.HostConfig.Memory}} {{.Name}}"
# `docker ps -a` lists the latest first.
_QUESTION = """\
{{ journalctl -q -o cat --no-pager --since '15 min ago' -u {unit} | tail -n 2000
  tail -c 1000000 {log}; }} 2>/dev/null |
  grep -aE {patterns} | tail -n 50 | cut -c 1-1000 | sed 's/^/line=/'
usage() {{
  df -Pk "$1" 2>/dev/null | awk 'NR == 2 && sub("%", "", $5) {{ print "disk=" $5, substr($0, index($0, " /") + 1) }}'
  df -Pi "$1" 2>/dev/null | awk 'NR == 2 && sub("%", "", $5) {{ print "inodes=" $5, substr($0, index($0, " /") + 1) }}'
}}
usage {work_dir}
command -v docker >/dev/null 2>&1 || {{ echo docker=absent; exit 0; }}
info=$(timeout 30 docker info 2>&1) || {{
  printf 'docker=%s\\n' "$(printf '%s\\n' "$info" | grep -v '^errors pretty printing' | tail -n 1)"
  {last_start} | sed 's/^/daemon=/'
  usage /var/lib/docker
  exit 0
}}
echo docker=yes
root=$(printf '%s\\n' "$info" | sed -n 's/^ *Docker Root Dir: //p')
usage "${{root:-/var/lib/docker}}"
printf '%s\\n' "$info" | grep -q 'Data loop file' && echo loop=yes
ended=$(docker ps -aq --no-trunc --filter status=exited --filter name=mesos-)
echo "exited=$(printf '%s\\n' "$ended" | grep -c .)"
inspect_each {ends} $(printf '%s\\n' "$ended" | head -n 20) | sed 's/^/end=/'
exit 0
"""


def findings(host: str, output: Output) -> Iterator[Finding]:
    """Return what is wrong on a host, from the output of `question`, in the order in which to fix it."""
    if not output.ok:
        yield Finding(host, "the host does not answer", failure(output), "check that it runs and accepts SSH")
        return
    present = facts(output.stdout)
    if present["docker"] == "absent":
        yield Finding(host, "Docker is not installed", "there is no docker command", "run section 5.1")
    elif present["docker"] != "yes":
        log = values(output.stdout, "daemon")
        evidence = mask("\n".join([present["docker"] or "no answer within 30 s", *log[-8:]]))
        hint = "read its log: journalctl -u docker; run section 5.2"
        yield from of_daemon(host, log) or [Finding(host, "Docker does not answer", evidence, hint)]
    yield from (logged.finding(host) for logged in find_failures(values(output.stdout, "line"), (*KNOWN, *OF_STARTS)))
    yield from _out_of_memory(host, output.stdout)
    yield from _storage(host, output.stdout)


def of_daemon(host: str, log: Sequence[str]) -> list[Finding]:
    """Return the known causes for which Docker ended, from the lines of LAST_START."""
    return [logged.finding(host) for logged in find_failures(log, OF_DAEMON)]


def _out_of_memory(host: str, text: str) -> Iterator[Finding]:
    """Yield containers killed by the kernel for lack of memory; exit status 137 alone may also be a requested stop."""
    for line in values(text, "end"):
        code, killed, finished, memory, name = line.split(" ", 4)
        if killed == "true":
            if not int(memory):
                evidence = f"{name.lstrip('/')}, which has no limit, ended with {code} at {finished[:19]}Z"
                yield Finding(host, "the host ran out of memory", evidence, "look for oom-killer in dmesg")
                continue
            yield Finding(
                host,
                "a task exceeded its memory limit, and the kernel killed it",
                f"{name.lstrip('/')} ended with {code} at {finished[:19]}Z, at a limit of {int(memory) / 2**20:.0f} MB",
                "raise `mem` of the app (6.3: MySQL does not start with 128 MB)",
            )


def _storage(host: str, text: str) -> Iterator[Finding]:
    present = facts(text)
    exited = int(present.get("exited", 0))
    usages = [(disk, "full") for disk in values(text, "disk")]
    usages += [(disk, "full by its inodes") for disk in values(text, "inodes")]
    for disk, full in dict.fromkeys(usages):
        used, mount = disk.split(" ", 1)
        if int(used) >= FULL:
            holds = f"; {plural(exited, 'exited container')} of Mesos on the host" if exited else ""
            yield Finding(
                host,
                "the disk is nearly full",
                f"{mount} is {used} % {full}{holds}",
                f"{FREE_DOCKER_SPACE}; lower the slave's gc_delay (1weeks) and docker_remove_delay (6hrs)",
            )
    if present.get("loop") == "yes":
        yield Finding(
            host,
            "Docker keeps images and containers in loop files",
            "devicemapper with a data loop file",
            "use overlay (kernel 3.18 or later, or CentOS 7.2's) or give devicemapper a volume, then load the images "
            "again (section 5.3): the switch discards them",
        )
    if exited >= MANY:
        yield Finding(
            host,
            "exited containers accumulate",
            plural(exited, "exited container"),
            "lower the slave's docker_remove_delay (default: 6hrs)",
        )
