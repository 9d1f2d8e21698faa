"""Find the single files that a running container mounts, and that the host has replaced with other content.

A mount holds on to its inode. An editor, `sed -i` and the step `File` rename a new file over the old one, which the
container keeps reading.
"""

from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.containers import ContainerDetails
from runbook.hosts.facts.files import FileDigest, PathStatus


def find_replaced_files(
    host: HostFacts, container: ContainerDetails, pending: frozenset[str] = frozenset()
) -> list[str]:
    """Return the host's paths of those files, with the mounted ones among `pending`. Raises FactUnknown."""
    if not container.is_running:
        return []
    host.load(map(PathStatus, container.mounts.values()))
    replaced = []
    for inside, source in container.mounts.items():
        file = host.value(PathStatus(source))
        if file is None or file.kind != "file":
            continue
        if source in pending:
            replaced.append(source)
        elif file.changed > container.started:
            mounted = host.value(PathStatus(f"{container.layer_root}{inside}"))
            if mounted is None or mounted.identity == file.identity:
                continue
            if host.value(FileDigest(mounted.path)) != host.value(FileDigest(source)):
                replaced.append(source)
    return sorted(replaced)


def is_written(host: HostFacts, container: ContainerDetails, source: str) -> bool:
    """Return whether a container's version of a writable file was modified since its start. Raises FactUnknown."""
    paths = (f"{container.layer_root}{inside}" for inside, path in container.mounts.items() if path == source)
    files = host.existing(map(PathStatus, paths)) if source in container.writable_paths else ()
    return any(file.modified > container.started for file in files)
