"""Read the definition of a daemon's container, so that an operator can create it again. It may contain secrets."""

import posixpath
import re
from collections.abc import Iterator
from typing import Any

from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.containers import mounted_path
from runbook.hosts.facts.files import FileText, FileTree, PathStatus
from runbook.hosts.facts.paths import HostFile
from runbook.services.common.daemon.containers import DaemonContainer

_DEFINING = ("Id", "Name", "Image", "Path", "Args", "Config", "HostConfig", "Mounts")
"""The fields of `docker inspect` that do not change while a container exists. The id makes the digest unguessable."""


def definition(host: HostFacts, container: DaemonContainer) -> dict[str, Any]:
    """Return the container as `docker inspect` shows it, and the texts of ZooKeeper's settings. Raises FactUnknown."""
    inspected = container.details.inspected if container.details else {}
    fields = {name: inspected[name] for name in _DEFINING if name in inspected}
    if fields.get("Mounts"):
        fields["Mounts"] = sorted(fields["Mounts"], key=lambda mount: mount["Destination"])  # Docker's order varies
    texts = {}
    for file in _read_zookeeper_files(host, container):
        if file.kind == "file" and file.content is not None:
            texts[re.sub(r"^/proc/\d+/root", "", file.path)] = file.content.decode(errors="replace")
    return {"container": fields, "files": texts}


def mounted_settings(host: HostFacts, container: DaemonContainer) -> Iterator[str]:
    """Yield the files of the host that the container mounts one by one, or that its flags name. Raises FactUnknown."""
    if container.details is None:
        return
    mounts, process = container.details.mounts, container.process
    words = [*(process.arguments if process else ()), *container.details.environment.values()]
    paths_in_flags = [path for word in words for path in re.findall(r"(?:^|=)(?:file://)?(/[^\s:,]+)$", word)]
    paths = {*mounts.values(), *filter(None, (mounted_path(mounts, path) for path in paths_in_flags))}
    for file in host.existing(map(PathStatus, sorted(paths))):
        is_program = file.mode & 0o111 or ".so" in file.name or file.name.endswith(".jar")
        if file.kind == "file" and not is_program:
            yield file.path


def _read_zookeeper_files(host: HostFacts, container: DaemonContainer) -> list[HostFile]:
    """Return a ZooKeeper container's zoo.cfg, myid, dynamic configuration, and other files of its conf directory."""
    if container.config_file is None or container.process is None:
        return []
    directory = posixpath.dirname(container.config_file)
    paths = [container.config_file]
    if data_dir := container.read_setting(host, "dataDir"):
        paths.append(container.process.inside(f"{data_dir}/myid"))
    if dynamic := container.read_setting(host, "dynamicConfigFile"):
        paths.append(container.process.inside(dynamic))
    beside = host.value(FileTree(directory)) if re.search("conf[^/]*$|zookeeper$", directory) else None
    return [*host.existing(map(FileText, paths)), *(beside or ())]
