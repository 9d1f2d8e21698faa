"""SELinux labels of the host directories that containers use (the 2016 guide, 6.3 and 7.3).

The `docker` package of CentOS runs with `--selinux-enabled` (/etc/sysconfig/docker), docker-engine's unit does not.
With this option, and SELinux enforcing, a process in a container can only access files with a container's type. A
directory such as /opt/registry has usr_t: the registry answers with status 500, and mysqld ends.

Sources: docker-run(1) of CentOS 7, 'Volume labels'; docker_selinux(8): svirt_sandbox_file_t, which container-selinux
calls container_file_t from 7.4 on, with the old name as an alias.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from runbook._util.shell_text import sh
from runbook.engine.change import Change
from runbook.engine.diff import ABSENT, Differences
from runbook.engine.step import FactStateStep
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.docker import is_switched_on
from runbook.hosts.facts.fact import AnyFact
from runbook.hosts.facts.files import DirectoryLabels

TYPE = "svirt_sandbox_file_t"
"""The SELinux type that every container may write to, whatever its categories."""
TYPES = frozenset({TYPE, "container_file_t"})


@dataclass(frozen=True)
class ContainerDirectory(FactStateStep):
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

    @property
    def needed_facts(self) -> Sequence[AnyFact]:
        return (DirectoryLabels(self.path),)

    def compare_on(self, host: HostFacts, pending: frozenset[str]) -> Differences:
        """Return each path's current and desired SELinux type; none if Docker ignores SELinux, or kept as found."""
        labels = host.value(DirectoryLabels(self.path))
        if labels is None or not is_switched_on(host, "selinux-enabled"):
            return {}
        types = {self.path: ABSENT}
        types |= {path: label.split(":")[2] if ":" in label else label for path, label in labels.items()}
        others = ", ".join(sorted(set(types.values()) - TYPES))
        if others and self.path in labels and host.as_found.accepts(self.label, others):
            return {}  # its container works, as it does while SELinux is permissive
        return {path: (kind, kind if kind in TYPES else TYPE) for path, kind in types.items()}

    def summary(self, differences: Differences) -> str:
        return "label it for containers"

    def script(self, change: Change) -> str:
        return sh(t"set -e\nmkdir -p {self.path}\nchcon -R -t {TYPE} {self.path}\n")
