"""SELinux labels of the host directories that containers use (document 6.3, 7.3).

The `docker` package of CentOS runs with `--selinux-enabled` (/etc/sysconfig/docker), docker-engine's unit does not.
With this option, and SELinux enforcing, a process in a container can only access files with a container's type. A
directory such as /opt/registry has usr_t: the registry answers with status 500, and mysqld ends.

Sources: docker-run(1) of CentOS 7, 'Volume labels'; docker_selinux(8): svirt_sandbox_file_t, which container-selinux
calls container_file_t from 7.4 on, with the old name as an alias.
"""

from __future__ import annotations

from dataclasses import dataclass

from runbook.remote.diff import ABSENT, Differences
from runbook.remote.engine.step import Change, StateStep
from runbook.remote.probes import HOST_PROCESSES, values
from runbook.remote.ssh.shell import facts, quote

TYPE = "svirt_sandbox_file_t"
"""The SELinux type that every container may write to, whatever its categories."""
TYPES = frozenset({TYPE, "container_file_t"})

_PROBE = """\
p={path}; selinux=no
if command -v getenforce >/dev/null 2>&1 && [ "$(getenforce)" != Disabled ]; then
  if [ -n "$(host_processes '--selinux-enabled(=true)?$')" ] ||
    grep -q '"selinux-enabled"[[:space:]]*:[[:space:]]*true' {settings} 2>/dev/null; then selinux=yes; fi
fi
echo "selinux=$selinux"
[ $selinux = no ] || for f in "$p" "$p"/*; do [ ! -e "$f" ] || echo "label=$(stat -c %C "$f") $f"; done
"""
_SETTINGS = "/etc/docker/daemon.json"


@dataclass(frozen=True)
class ContainerDirectory(StateStep):
    """A host directory, labelled recursively so that SELinux allows containers to write to it.

    `files` are the files in it that other steps write.
    """

    path: str
    files: tuple[str, ...] = ()

    @property
    def label(self) -> str:
        return f"SELinux label of {self.path}"

    @property
    def reads(self) -> frozenset[str]:
        # A file that is written gets the default label of its directory.
        return frozenset({self.path, *self.files})

    def probe(self) -> str:
        return HOST_PROCESSES + _PROBE.format(path=quote(self.path), settings=_SETTINGS)

    def compare(self, state: str, pending: frozenset[str]) -> Differences:
        if facts(state)["selinux"] == "no":
            return {}
        labels = [line.split(" ", 1) for line in values(state, "label")]
        types = {self.path: ABSENT} | {
            path: context.split(":")[2] if ":" in context else context for context, path in labels
        }
        return {path: (kind, kind if kind in TYPES else TYPE) for path, kind in types.items()}

    def summary(self, differences: Differences) -> str:
        return "label it for containers"

    def script(self, change: Change) -> str:
        path = quote(self.path)
        return f"set -e\nmkdir -p {path}\nchcon -R -t {TYPE} {path}\n"
