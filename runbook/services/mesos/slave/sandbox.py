"""The files in the sandbox of a task."""

from __future__ import annotations

import glob

from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.files import matching_files
from runbook.services.mesos.flags import SLAVE, directories
from runbook.site import Site


def output_file(site: Site, host: HostFacts, task: str, stream: str, slave_id: str = "") -> str | None:
    """Return the path of `stdout` or `stderr` of a task's last run; None if its sandbox is gone. Raises StepFailed."""
    (work_dir,) = directories(site, SLAVE, "work_dir").on(host)
    slave = glob.escape(slave_id) or "*"
    # In a container, the link `runs/latest` has a path of that container.
    run = f"{glob.escape(work_dir)}/slaves/{slave}/frameworks/*/executors/{glob.escape(task)}/runs/*"
    files = [file for file in matching_files(host, f"{run}/{stream}") if file.kind == "file"]
    if not files:
        return None
    return max(files, key=lambda file: (file.modified, "/runs/latest/" not in file.path)).path
