"""Translate the commands of findings, which are written for systemd, for hosts without it, such as Ubuntu 14.04."""

import re
from dataclasses import replace

from runbook.hosts.facts import Found, HostFacts
from runbook.hosts.facts.logs import SYSTEM_LOGS
from runbook.hosts.facts.system import Platform
from runbook.views.findings import Finding

_UNIT = r"([\w@.-]*\w)"
_LOGS = " ".join(SYSTEM_LOGS)
_WITHOUT_SYSTEMD = {
    rf"systemctl (?:reset-failed {_UNIT}|start docker\.socket) && ": "",
    r" && systemctl enable docker": "",
    r"`systemctl daemon-reload` and ": "",
    r",? run `systemctl daemon-reload`": "",
    rf"systemctl (start|stop|restart|status) {_UNIT}": r"service \2 \1",
    rf"systemctl cat {_UNIT}": r"grep -s . /etc/init/\1.conf /etc/init/\1.override /etc/default/\1",
    rf"journalctl -n 50 --no-pager -u {_UNIT}": r"tail -n 50 /var/log/upstart/\1.log",
    rf"journalctl -n 50 --no-pager SYSLOG_IDENTIFIER={_UNIT}": rf"grep -sh \1 {_LOGS} | tail -n 50",
    r"timedatectl status": "date; ntpq -pn",
}


def without_systemd(text: str) -> str:
    """Return a hint or a command with systemd's commands replaced by those for Upstart."""
    for pattern, replacement in _WITHOUT_SYSTEMD.items():
        text = re.sub(pattern, replacement, text)
    return text


def for_platform(finding: Finding, host: HostFacts) -> Finding:
    """Return `finding`, translated for Upstart if its host lacks systemd. The host is asked only if it matters."""
    adapted = replace(finding, hint=without_systemd(finding.hint))
    if not finding.offered_chapter:
        adapted = replace(adapted, command=without_systemd(finding.command))
    if adapted == finding:
        return finding
    platform = host[Platform()]
    if isinstance(platform, Found) and not platform.value.has_systemd:
        return adapted
    return finding
