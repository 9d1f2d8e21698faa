"""Excerpts of logs: the line that shows why a program failed, and collapsed logs for notebooks."""

import re
from collections.abc import Iterable

from markupsafe import Markup

from runbook._util.html_text import html

SHORT = 3
"""Maximum number of lines that are shown without a click."""
_RELEVANT = re.compile(
    r"^[EF]\d{4} "  # glog, as Mesos writes errors and fatal errors
    r"|\b(ERROR|FATAL|CRITICAL|SEVERE|Exception|Traceback|Caused by)\b"
    r"|\w(Exception|Error)\b"
    r"|\b(?i:error|fatal|failed|failure|refused|denied|cannot|unable to|out of memory|killed)\b",
)
_WARNING = re.compile(r"^W\d{4} |(?<!')\bWARN(ING)?\b", re.IGNORECASE)
_ROUTINE = re.compile(
    r"^\s|^$|^I\d{4} |(^| )INFO |level=info|Exiting JVM with code|Check failure stack trace"
    r"|Failed to get event.*transport is closing|containerd: deleting container"
)
"""Stack frames, usage, lines of the level INFO, what ZooKeeper and glog add to a fatal error, and Docker to a stop."""
_OF_SYSTEMD = re.compile(r'^Job for |^See "systemctl |^\S \S+\.service\b|^TriggeredBy: |^Hint: | systemd\[1\]: ')
_SYSLOG_PREFIX = re.compile(r"^\w{3} [ \d]\d \d\d:\d\d:\d\d \S+ [^\s:]+: ?")


def notable(lines: Iterable[str]) -> list[str]:
    """Return each line of a log once, at its last place, except for those that every run has."""
    newest_first = dict.fromkeys(reversed(list(lines)))
    return [line for line in reversed(newest_first) if not _ROUTINE.search(line)]


def evidence(*logs: str) -> str:
    """Return the line that best shows why a program failed: its own last error, or else what systemd has reported.

    It is empty if there are only warnings, which a program that works logs too.
    """
    lines = [line for log in logs for line in log.splitlines() if line.strip() and not _WARNING.search(line)]
    own = notable(_SYSLOG_PREFIX.sub("", line) for line in lines if not _OF_SYSTEMD.search(line))
    exits = [line for line in lines if "code=" in line and "status=0" not in line]
    candidates = _select_errors(own) or own or exits or lines or [""]
    return _SYSLOG_PREFIX.sub("", candidates[-1]).strip()


def _select_errors(lines: list[str]) -> list[str]:
    """Return the lines that report an error. Many a warning has the word `failed` too."""
    return [line for line in lines if _RELEVANT.search(line) and not _WARNING.search(line)]


def relevant(lines: list[str], most: int = SHORT) -> list[str]:
    """Return the last lines that report an error, else those with a warning, else the last lines: at most `most`."""
    warnings = [line for line in lines if _WARNING.search(line)]
    return (_select_errors(lines) or warnings or lines)[-most:]


def excerpt_html(text: object) -> Markup:
    """Return log lines as HTML: the relevant ones, and all of them after a click if there are more than `SHORT`."""
    lines = [line for line in str(text).splitlines() if line.strip()]
    if len(lines) <= SHORT:
        return _render_lines(lines)
    return html(
        t"<details><summary>{_render_lines(relevant(lines))}</summary>"
        t'<div style="border-top:1px solid rgba(128,128,128,.4);margin-top:.3em">{_render_lines(lines)}</div></details>'
    )


def _render_lines(lines: list[str]) -> Markup:
    text = "\n".join(lines)
    return html(t'<span style="font-family:monospace;font-size:90%;white-space:pre-wrap">{text}</span>')
