"""The files of a lab: keys, packages, images, and the data of its own Docker engine, if it has one."""

import hashlib
import os
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path


def _find_checkout() -> Path:
    """Return the checkout that contains this file, or the current directory if the package is installed elsewhere."""
    root = Path(__file__).resolve().parents[3]
    return root if (root / "rehearsal" / "pyproject.toml").is_file() else Path.cwd()


CHECKOUT = _find_checkout()
LIMIT = 20
"""The maximum number of nodes. They use addresses 11 to 30 of the lab's subnet, which has 32."""


def site_file() -> Path:
    """Return the parameter file that `up` writes: RUNBOOK_LAB_SITE, or parameters/lab.yml in the checkout."""
    return Path(os.environ.get("RUNBOOK_LAB_SITE", CHECKOUT / "parameters" / "lab.yml")).absolute()


@dataclass(frozen=True)
class LabDirectory:
    """The state directory of a lab. Each directory belongs to a separate lab, even on the same Docker engine."""

    path: Path

    @classmethod
    def default(cls) -> LabDirectory:
        """Return the directory RUNBOOK_LAB_DIR, or `.lab` in the checkout."""
        return cls(Path(os.environ.get("RUNBOOK_LAB_DIR", CHECKOUT / ".lab")).resolve())

    @cached_property
    def id(self) -> str:
        """Eight hex digits in the names and labels of the lab's containers, network and images."""
        return hashlib.sha256(os.fsencode(self.path)).hexdigest()[:8]

    @property
    def site(self) -> str:
        """The site name of the lab: `lab` for the default directory, else a unique name.

        Unique names let rollouts on several labs run at the same time.
        """
        return "lab" if self.path == CHECKOUT / ".lab" else f"lab-{self.id}"

    @property
    def lock(self) -> Path:
        return self.path / "lock"

    @property
    def keys(self) -> Path:
        return self.path / "keys"

    @property
    def user_key(self) -> Path:
        return self.keys / "id_ed25519"

    @property
    def known_hosts(self) -> Path:
        return self.path / "known_hosts"

    @property
    def operator_password(self) -> Path:
        """The file with the sudo password of the nodes' user `operator`."""
        return self.path / "operator.password"

    @property
    def mysql_password(self) -> Path:
        return self.path / "mysql.password"

    @property
    def mysql_root_password(self) -> Path:
        return self.path / "mysql-root.password"

    @property
    def packages(self) -> Path:
        """The RPM repositories, mounted on the nodes as /opt/lab-repo."""
        return self.path / "packages"

    @property
    def images(self) -> Path:
        """The image archives."""
        return self.path / "images"

    @property
    def stack(self) -> Path:
        """The file that lists the program of each system."""
        return self.path / "stack.json"

    @property
    def engine_config(self) -> Path:
        """The configuration of the lab's own engine. It exists only if the lab has one."""
        return self.path / "engine.json"

    @property
    def engine_data(self) -> Path:
        return self.path / "engine"

    @property
    def engine_log(self) -> Path:
        return self.path / "engine.log"

    @property
    def runtime(self) -> Path:
        """The directory of the engine's sockets.

        It is not below `path`, because a socket path is limited to 108 bytes.
        """
        return Path("/run") / f"runbook-lab-{self.id}"

    @property
    def socket(self) -> Path:
        return self.runtime / "docker.sock"
