"""Recognize tasks that a drill or a restart of Docker ended, by state files on their host. Mesos calls them failed."""

import re

from runbook._util.shell_text import Sh, sh
from runbook.hosts.facts import Found, HostFacts
from runbook.hosts.facts.files import FileText
from runbook.hosts.ssh.state_directory import state_path
from runbook.services.mesos.model import TaskRecord

KILLS = state_path("drills", "killed-tasks")
"""Has a line for each kill: its time in seconds since 1970, and the id of the task."""
RESTARTED = state_path("docker-restarted")
"""An empty file on a host, whose time is that of the runbook's last restart of Docker."""
DELAY = 120
"""Seconds within which Mesos notices a kill. A task with a persistent volume runs again under the same id."""


def note_kill(task: str) -> Sh:
    """Return the sh line that appends a task's id and the time to `KILLS`. A full disk does not stop the drill."""
    directory = state_path("drills")
    return sh(t'mkdir -p -m 700 {directory} && echo "$(date +%s)" {task} >> {KILLS} || true\n')


def find_last_restart(host: HostFacts) -> float:
    """Return the time of the runbook's last restart of Docker on a host; 0 without a state file."""
    state_file = host[FileText(RESTARTED)]
    return state_file.value.modified if isinstance(state_file, Found) else 0.0


def was_ended_by_restart(host: HostFacts, task: TaskRecord) -> bool:
    """Return whether a task ended just after the runbook's last restart of Docker."""
    return 0 <= (task.ended or 0.0) - find_last_restart(host) <= DELAY


def was_killed_by_drill(host: HostFacts, task: TaskRecord) -> bool:
    """Return whether the host's state file lists a kill near the end of a task; False if it cannot be read."""
    state_file = host[FileText(KILLS)]
    if not isinstance(state_file, Found):
        return False
    times = re.findall(rf"(?m)^(\d+) {re.escape(task.id)}$", state_file.value.text)
    return any(abs((task.ended or 0.0) - int(time)) <= DELAY for time in times)
