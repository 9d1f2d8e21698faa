"""The rules of rsyslog for one log file per program (2016 guide, 2.2.7), and the rotation of these files.

The start scripts of Mesos and Marathon send all output to syslog under the program's name. The 2016 guide's rules write
it to one file per program, but lack `stop`, so every line also goes to /var/log/messages; and no file is ever rotated
(Marathon's has 120 MB after a week). Sources: rsyslog's documentation (omfile, `stop`), logrotate(8).
"""

import re
import secrets
from pathlib import PurePosixPath

import pandas as pd

from runbook._util.concurrency import run_concurrently
from runbook._util.shell_text import Sh, sh
from runbook.engine.active_checks import ActiveCheck
from runbook.engine.checks import CheckOutcome
from runbook.engine.hosts import Hosts, Output
from runbook.engine.probes import values
from runbook.engine.step import FactStep
from runbook.errors import ParameterError
from runbook.services.common.logs import DELIVERY_CHECK
from runbook.services.syslog.order import RuleOrder
from runbook.site import ROLES as ALL_ROLES
from runbook.site import HostParameters, Site
from runbook.steps import Directory, File, Service

ROLES = frozenset(role for role, facts in ALL_ROLES.items() if facts.syslog_name)
"""The roles whose daemons log to syslog."""

KEEP = 14
"""The number of rotated files to keep for each log."""
SIZE = "100M"
"""The size at which a log is rotated before the end of the day.

This works only if logrotate runs more than once a day and adds no date to the file names. On CentOS 7, cron runs it
once a day with `dateext`, so a log can grow for a whole day.
"""

HEADER = "# Written by the runbook (2.2.7): changes made here are lost.\n"


def programs_of(site: Site) -> tuple[str, ...]:
    """Return the names that get a log file. `mesos-slave` also stands for the name under which the slave logs."""
    names = site.syslog.programs
    return tuple(dict.fromkeys((*names, site.mesos.slave_program))) if "mesos-slave" in names else names


def steps(site: Site) -> tuple[FactStep, ...]:
    """Return the steps that write the rules and the rotation, and make rsyslog load the rules.

    rsyslog restarts only if the rules changed after its start. Raises ParameterError if the path of the log directory
    contains characters with a special meaning in these files.
    """
    if not re.fullmatch(r"[\w ./+-]+", site.syslog.log_dir, re.ASCII):
        message = f"{site.syslog.log_dir!r} contains characters with a special meaning in rsyslog or logrotate"
        hint = "use a directory of letters, digits, blanks and _ . / + -"
        raise ParameterError.of(site.file, "syslog.log_dir", message, hint)
    return (
        Directory(site.syslog.log_dir),
        File(site.syslog.config, rules(site), mode="0644"),
        File(rotation_path(site), rotation(site), mode="0644"),
        RuleOrder(site.syslog.config, programs_of(site)),
        Service("rsyslog", restart_if_newer=(site.syslog.config,)),
    )


def rules(site: Site) -> str:
    """Return the content of rsyslog's file: the output of each program goes to its log file, and nowhere else."""
    return HEADER + "".join(
        f"""
if $programname == '{program}' then {{
   action(type="omfile" file="{site.syslog.log_dir}/{program}.log")
   stop
}}
"""
        for program in programs_of(site)
    )


def rotation_path(site: Site) -> str:
    """Return the path of the logrotate configuration, named after the rsyslog file without its suffix."""
    return f"/etc/logrotate.d/{PurePosixPath(site.syslog.config).stem}"


def rotation(site: Site) -> str:
    """Return the content of logrotate's file. On SIGHUP, rsyslog reopens its log files without losing a line.

    logrotate runs in the SELinux domain logrotate_t. The policy of CentOS 7.2 allows it to signal every process and to
    ask systemd for the state of a unit, but not to signal through systemd: `systemctl kill` needs the permission
    `stop`, which fedora-selinux/selinux-policy-contrib e4637c2bb added later.
    """
    files = " ".join(f'"{site.syslog.log_dir}/{program}.log"' for program in programs_of(site))
    return f"""{HEADER}
{files} {{
    daily
    maxsize {SIZE}
    rotate {KEEP}
    missingok
    notifempty
    compress
    delaycompress
    sharedscripts
    postrotate
        pid=$(systemctl show -p MainPID rsyslog.service | sed 's/.*=//')
        [ "${{pid:-0}}" -eq 0 ] || kill -HUP "$pid"
    endscript
}}
"""


# delivery


def _build_delivery_script(programs: list[str], text: str, directory: str) -> Sh:
    return sh(t"""\
for program in {programs}; do
  logger -p user.info -t "${{program}}[$$]" {text}
done
for program in {programs}; do
  n=0
  until grep -qF -e {text} {directory}/"$program.log" 2>/dev/null; do
    n=$((n+1)); [ $n -lt 25 ] || {{ echo "missing=$program"; break; }}
    sleep 0.2
  done
done
""")


def daemons(site: Site, host: HostParameters) -> list[str]:
    """Return the programs on a host that have their own log file."""
    programs = {ALL_ROLES[role].syslog_name.format(site=site) for role in host.roles}
    return [program for program in programs_of(site) if program in programs]


TEST_LINES = ActiveCheck("rsyslog", DELIVERY_CHECK, "a line in each daemon's log")
"""What `delivered` writes."""


def delivered(site: Site, hosts: Hosts) -> CheckOutcome:
    """Write a test line to syslog under each daemon's tag, and check that it reaches the log file, where it stays."""
    text = f"{DELIVERY_CHECK} {secrets.token_hex(8)}"

    def deliver(host: HostParameters) -> Output:
        script = _build_delivery_script(daemons(site, host), text, site.syslog.log_dir)
        return hosts.only(host.name).run(script)[host.name]

    if hosts:
        TEST_LINES.begin()
    outputs = run_concurrently(deliver, hosts)
    if any(output.ok for output in outputs):
        TEST_LINES.confirm()
    rows = []
    for host, output in zip(hosts, outputs, strict=True):
        missing = values(output.stdout, "missing")
        for program in daemons(site, host):
            fault = output.failure() if not output.ok else "no line within 5 s" if program in missing else ""
            rows.append((host.name, program, f"{site.syslog.log_dir}/{program}.log", fault))
    shown = [(*row, f"✗ {fault}" if fault else "✓") for *row, fault in rows]
    table = pd.DataFrame(shown, columns=["host", "program", "file", "line"])
    lost = [f"{host}: {program}" for host, program, _, fault in rows if fault]
    if lost:
        blamed = [host for host, _, _, fault in rows if fault]
        hint = "check that rsyslog runs, and look for an earlier rule that ends with `stop` or `~` (rsyslogd -N1)"
        return CheckOutcome(False, f"no line arrived from {', '.join(lost)}", table, hint).blaming(*blamed)
    return CheckOutcome(True, f"a line from each of {len(rows)} daemons arrived", table)
