"""Data directories and configuration files, judged by find and md5sum."""

from typing import Any

from tests.soak.schedule import HOSTS

from .target import HOME, Target

DATA, SETTINGS = "/srv/damage", "/etc/docker/damage"
DIRECTORIES = (f"{DATA}/pages", f"{DATA}/uploads")

_DATA = f"""
set -e; mkdir -p {" ".join(DIRECTORIES)}; cd {DATA}
echo saved | tee pages/index pages/订单 > uploads/index
chown 999:998 pages/index; chmod 640 pages/index; ln -s index pages/link; mkfifo pages/queue
seq 500000 > pages/large; truncate -s 20M uploads/sparse
find . -exec touch -h -d @1500000000 {{}} +
"""
_LIST = """
cd {directory} 2>/dev/null || exit 0
find . -mindepth 1 -name '*.before-restore-*' -prune -o -printf '%p %y %m %U:%G %l\\n' \\
  -type f -exec md5sum {{}} + {more} | sort
"""


class Data(Target):
    """Two directories of one app."""

    def fill(self) -> None:
        self.cluster.run(HOME, _DATA)

    def remove(self) -> None:
        self.cluster.run(HOME, f"rm -rf {DATA}")

    def read(self) -> dict[str, Any]:
        script = _LIST.format(directory=DATA, more=r"-printf '%p at %T@\n' -name sparse -printf '%p takes %k\n'")
        return {HOME: self.cluster.run(HOME, script).splitlines()}

    def moved_aside(self) -> list[str]:
        """Return the first word of the index of each directory that a restore has moved aside."""
        return self.cluster.run(HOME, f"cat {DATA}/*.before-restore-*/index").split()

    def edit_and_add_files(self) -> None:
        self.cluster.run(
            HOME, f"cd {DATA} && rm -rf *.before-* && echo later | tee pages/index pages/new uploads/index"
        )

    def flip_bytes_and_replace_directory(self) -> None:
        """The file keeps its size and its time. The other directory becomes a file."""
        flip = "printf oops | dd of=pages/large conv=notrunc && touch -d @1500000000 pages/large"
        self.cluster.run(HOME, f"cd {DATA} && {flip} && rm -r uploads && echo oops > uploads")

    def is_unpacking(self) -> bool:
        return self.exists(f"{DATA}/*.runbook-restoring")

    def has_switched_one_directory(self) -> bool:
        return self.cluster.run(HOME, f"cd {DATA}; cat pages/index uploads/index; true").split() == ["saved", "later"]


class Settings(Target):
    """Files on each host. No daemon reads them, so that their damage cannot outlast a test."""

    hosts: tuple[str, ...] = HOSTS

    def fill(self) -> None:
        self._on_all(f"mkdir {SETTINGS}; cd {SETTINGS}; hostname | tee a b c d e f; chown 999:998 a; chmod 600 b")

    def remove(self) -> None:
        self._on_all(f"rm -rf {SETTINGS}")

    def read(self) -> dict[str, Any]:
        return self._on_all(_LIST.format(directory=SETTINGS, more=""))

    def edit_files(self) -> None:
        self._on_all(f"cd {SETTINGS}; echo later | tee a b c d e f; chown 0:0 a")

    def fill_with_garbage(self) -> None:
        self._on_all(rf"cd {SETTINGS}; printf '\377\000\376' > a; : > b; chmod 0 c")

    def has_a_file_back(self) -> bool:
        return self.cluster.run(HOME, f"cat {SETTINGS}/a").strip() != "later"

    def _on_all(self, script: str) -> dict[str, list[str]]:
        return {host: self.cluster.run(host, f"set -e; {script}").splitlines() for host in self.hosts}
