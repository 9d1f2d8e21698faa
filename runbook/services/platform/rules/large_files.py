"""The files that fill a disk, and how to empty the log of a container. Source: Docker, 'JSON File logging driver'."""

import re
import shlex
from collections.abc import Mapping, Sequence
from dataclasses import replace

from runbook._util.wording import size
from runbook.hosts.facts import Found, HostFacts
from runbook.hosts.facts.containers import InspectedContainer
from runbook.hosts.facts.disks import DeletedFiles, DiskSpace, HeldFile, LargeFiles
from runbook.hosts.facts.processes import Processes
from runbook.services.platform.rules.directories import DOCKER, LOGS, SANDBOXES, Content
from runbook.views.findings import Finding

SHARE = 0.05
"""A file that takes less of the used space is not what fills a disk."""
NAMED = 2
"""The output of a task is both in Docker's log and in its sandbox."""


def with_large_files(finding: Finding, host: HostFacts, space: DiskSpace, contents: Mapping[str, Content]) -> Finding:
    """Search a full disk, and return `finding` with its two largest files. `contents`: its directories.

    If one is a container's log, the hint and the command are replaced by those that empty it. Deleted files
    are named instead if they take more than the largest.
    """
    of_docker = [f"{path}/containers" for path, content in contents.items() if content is DOCKER]
    likely = [path for path, content in contents.items() if content in (LOGS, SANDBOXES)]
    least = int(space.used * SHARE)
    search = LargeFiles(least // 1024, tuple(dict.fromkeys([*of_docker, *likely, space.mount])))
    host.load([search, DeletedFiles(space.mount)])
    sizes = {}
    if isinstance(answer := host[search], Found):
        sizes = {path: taken for path, taken in answer.value.items() if taken >= least}  # a sparse file is only long
    if isinstance(deleted := host[DeletedFiles(space.mount)], Found):
        held = sorted(deleted.value, key=lambda file: file.size, reverse=True)
        if sum(file.size for file in held) > max([least, *sizes.values()]):
            return _blame_deleted_files(finding, host, held)
    largest = sorted(sizes, key=sizes.__getitem__, reverse=True)[:NAMED]
    for path in largest:  # the sandbox has a copy of the log, which may be the larger one
        if sizes[path] < sizes[largest[0]] / 2:
            break  # emptying it would lose its lines, and leave the cause
        log = re.fullmatch(r"(.*)/([0-9a-f]{64})/\2-json\.log", path)
        if log and log[1] in of_docker:
            return _blame_container_log(finding, path, sizes[path], _describe_container(host, log[2]))
    descriptions = [f"{size(sizes[path])} in {path}" for path in largest]
    return replace(finding, evidence="; ".join([finding.evidence, *descriptions]))


def _blame_deleted_files(finding: Finding, host: HostFacts, files: Sequence[HeldFile]) -> Finding:
    """Return the finding with the first of the deleted `files` and its process. Its command empties nothing."""
    file, table = files[0], host[Processes()]
    holder = f"process {file.pid}"
    if isinstance(table, Found) and file.pid in table.value.processes:
        holder += f" ({table.value.processes[file.pid].name})"
    evidence = f"{finding.evidence}; {size(file.size)} in the deleted {file.path}, which {holder} keeps open"
    if others := files[1:]:
        evidence += f"; {size(sum(other.size for other in others))} in other deleted files"
    return replace(
        finding,
        evidence=evidence,
        hint=f"if that file is a log, empty it with `truncate -c -s 0 {file.link}`, and let the program reopen its "
        f"logs. If it has data, copy {file.link} to another disk: it is lost when the process ends",
        command=f"ls -l /proc/{file.pid}/fd | grep -F '(deleted)'",
    )


def _describe_container(host: HostFacts, container_id: str) -> str:
    """Return a phrase for a container: by its Marathon app, else its name, or by its id if it cannot be inspected."""
    container = host[InspectedContainer(container_id)]
    if not isinstance(container, Found):
        return f"the container {container_id[:12]}"
    if app := container.value.environment.get("MARATHON_APP_ID"):
        return f"a container of {app}"
    return f"the container {container.value.name}"


def _blame_container_log(finding: Finding, path: str, taken: int, owner: str) -> Finding:
    """Return the finding with the size of a container's log at `path`, and the command that empties it."""
    return replace(
        finding,
        evidence=f"{finding.evidence}; the log of {owner} takes {size(taken)}",
        hint="the command empties that log, whose lines are lost; the container keeps running. Removing the file would "
        "free nothing. Then let the program log less, or set max-size in Docker's log-opts, for new containers",
        command=f"truncate -c -s 0 {shlex.quote(path)}",
    )
