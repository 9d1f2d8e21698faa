"""The system that a node imitates over SSH: `centos7`, as on the document's hosts, or plain `debian`.

For `centos7`, the files in profiles/centos7/ are added to the node. They include a shim for each program that behaves
differently on CentOS 7. A shim refuses what the CentOS version does not support, with the same message and exit status,
and prints output in the same format. Shims are in the PATH of SSH sessions only: systemd, Docker and Mesos use the real
programs.

To imitate another difference, add a rule and its source to the program's shim in profiles/centos7/opt/centos7/bin/.
Options of coreutils are in the table ../lib/coreutils.sh.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from rehearsal.archive import Entry, tree
from rehearsal.errors import LabError
from rehearsal.programs import Programs, read_program

PROFILES = Path(__file__).parent / "profiles"
DEFAULT = "centos7"
NAMES = (DEFAULT, "debian")

LABEL = "runbook.lab.profile"
SHELL = "runbook.lab.shell"
PROGRAMS = "runbook.lab.programs"

SHIMS = "opt/centos7/bin"
COREUTILS = "opt/centos7/lib/coreutils.sh"


@dataclass(frozen=True)
class Profile:
    """A profile, and optionally the path of a local bash binary to install as /bin/sh on the nodes.

    `programs`: the user's ZooKeeper, Java, bash and system programs. They are large, so only `all_files` has them.
    """

    name: str = DEFAULT
    shell: Path | None = None
    programs: Programs = field(default_factory=Programs)

    @classmethod
    def of(cls, labels: Mapping[str, str]) -> Profile:
        """Return the profile of a node from the labels of its container."""
        shell, programs = (Path(path) if (path := labels.get(label)) else None for label in (SHELL, PROGRAMS))
        return cls(labels.get(LABEL, "debian"), shell, Programs(programs))

    @property
    def labels(self) -> dict[str, str]:
        return {LABEL: self.name, SHELL: str(self.shell or ""), PROGRAMS: str(self.programs.directory or "")}

    def __str__(self) -> str:
        return f"{self.name} with {self.shell.name}" if self.shell else self.name

    def files(self) -> dict[str, Entry]:
        """Return the files to add to the node image, by path. Raises LabError."""
        if self.name not in NAMES:
            raise LabError(f"there is no profile {self.name}", f"choose one of {', '.join(NAMES)}")
        files: dict[str, Entry] = {}
        if self.name == DEFAULT:
            files = tree(PROFILES / self.name)
            table = files[COREUTILS].data
            assert table is not None
            for names in re.findall(r"^\(([a-z0-9 |]+)\)", table.decode(), re.MULTILINE):
                files |= {f"{SHIMS}/{name}": Entry(None, 0o777, link="coreutils") for name in names.split(" | ")}
            files["usr/bin/sh"] = Entry(None, 0o777, link="bash")
        if self.shell:
            files["usr/bin/sh"] = Entry(read_program(self.shell), 0o755)
        return files

    def all_files(self) -> dict[str, Entry]:
        """Return `files` and the user's programs, by path. Raises LabError.

        The shim of a supplied system program becomes a link to it, so that it also comes before Debian's in the PATH.
        """
        system = self.programs.system_files()
        files = self.programs.files() | self.files() | system
        for path in system:
            directory, _, name = path.rpartition("/")
            if directory in ("usr/bin", "usr/sbin") and f"{SHIMS}/{name}" in files:
                files[f"{SHIMS}/{name}"] = Entry(None, 0o777, link=f"/{path}")
        return files
