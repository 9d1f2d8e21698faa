"""The tools to compare, and the command line of each."""

import json
import subprocess
import sys
from abc import ABC, abstractmethod
from dataclasses import dataclass
from pathlib import Path

from benchmarks import scripts
from benchmarks.fleet import FILES, PACKAGE, SERVICE, BenchmarkError, Fleet

HERE = Path(__file__).parent
FORKS = 50


@dataclass(frozen=True)
class Tool(ABC):
    """A tool that brings a fleet to the desired state. `python` is the interpreter of its environment."""

    title: str
    python: Path

    @abstractmethod
    def command(self, fleet: Fleet) -> list[str]:
        """Return the command to time."""

    def environment(self, fleet: Fleet) -> dict[str, str]:
        """Return additional environment variables. HOME is empty, so that no personal settings apply."""
        return {
            "BENCH_FLEET": str(fleet.directory),
            "PYTHONPATH": str(HERE.parent),
            "PYTHONDONTWRITEBYTECODE": "",
            "HOME": str(fleet.directory / "home"),
            "LC_ALL": "C.UTF-8",
        }

    def prepare(self, fleet: Fleet) -> None:
        """Write the input files of the tool (not timed)."""
        return

    def finish(self, fleet: Fleet) -> None:
        """Close connections that the tool keeps open (not timed)."""
        return

    @property
    def distributions(self) -> tuple[str, ...]:
        """The distributions whose versions are reported."""
        return ()

    def versions(self) -> dict[str, str]:
        """Return the versions of `distributions`. Raises BenchmarkError if one is not installed."""
        code = "import importlib.metadata as m, sys; print(*map(m.version, sys.argv[1:]))"
        command = [str(self.python), "-c", code, *self.distributions]
        done = subprocess.run(command, capture_output=True, text=True)
        if done.returncode:
            raise BenchmarkError(f"{self.title} is not installed in {self.python.parent.parent}: run `make bench`")
        return dict(zip(self.distributions, done.stdout.split(), strict=True))


class Core(Tool):
    """The SSH core of this project."""

    def command(self, fleet: Fleet) -> list[str]:
        return [str(self.python), "-m", "benchmarks.run_core", str(fleet.directory)]

    @property
    def distributions(self) -> tuple[str, ...]:
        return ("paramiko", "fabric", "cryptography")


class LibSsh2(Tool):
    """A C client that sends the scripts of the core."""

    def command(self, fleet: Fleet) -> list[str]:
        return [str(self.python), "-m", "benchmarks.run_libssh2", str(fleet.directory)]

    def prepare(self, fleet: Fleet) -> None:
        scripts.write(fleet)

    @property
    def distributions(self) -> tuple[str, ...]:
        return ("ssh2-python",)


class Floor(LibSsh2):
    """The C client with an empty script: the cost of logging in and starting a shell."""

    def prepare(self, fleet: Fleet) -> None:
        empty = {address: {"probe": ":\n", "desired": []} for address in fleet.hosts.values()}
        (fleet.directory / "scripts.json").write_text(json.dumps(empty))


class Pyinfra(Tool):
    """The command line of pyinfra."""

    def command(self, fleet: Fleet) -> list[str]:
        files = (str(HERE / "pyinfra_inventory.py"), str(HERE / "pyinfra_deploy.py"))
        return [str(self.python.with_name("pyinfra")), "--yes", *files]

    @property
    def distributions(self) -> tuple[str, ...]:
        return ("pyinfra",)


def ansible_settings(directory: Path, known_hosts: Path, hosts: int) -> dict[str, str]:
    """Return the variables that tune Ansible for this number of hosts, and keep its files in `directory`."""
    (directory / "ansible.cfg").touch()  # empty, so that no personal configuration applies
    return {
        "ANSIBLE_CONFIG": str(directory / "ansible.cfg"),
        "ANSIBLE_HOME": str(directory / "ansible"),
        "ANSIBLE_FORKS": str(min(hosts, FORKS)),
        "ANSIBLE_PIPELINING": "1",
        "ANSIBLE_TIMEOUT": "60",  # seconds to connect: the default of 10 can be too short for 50 forks on few cores
        "ANSIBLE_HOST_KEY_CHECKING": "1",
        "ANSIBLE_SSH_ARGS": f"-F none -o ControlMaster=auto -o ControlPersist=60s -o UserKnownHostsFile={known_hosts}",
        "ANSIBLE_SSH_CONTROL_PATH_DIR": str(directory / "cp"),
    }


def close_ansible_connections(directory: Path) -> None:
    """Close the persistent connections of a run with `ansible_settings`."""
    for socket in (directory / "cp").glob("*"):
        subprocess.run(["ssh", "-F", "none", "-O", "exit", "-S", str(socket), "host"], capture_output=True)


class Ansible(Tool):
    """ansible-playbook with pipelining, persistent connections and one fork per host, up to FORKS."""

    def command(self, fleet: Fleet) -> list[str]:
        playbook = str(HERE / "ansible_playbook.yml")
        return [str(self.python.with_name("ansible-playbook")), "-i", str(self._inventory(fleet)), playbook]

    def environment(self, fleet: Fleet) -> dict[str, str]:
        return super().environment(fleet) | ansible_settings(fleet.directory, fleet.known_hosts, fleet.count)

    def prepare(self, fleet: Fleet) -> None:
        hosts = {
            name: {
                "ansible_host": address,
                "root": str(fleet.root(address)),
                "source": str(fleet.source(address)),
            }
            for name, address in fleet.hosts.items()
        }
        variables = {
            "ansible_port": fleet.port,
            "ansible_user": fleet.user,
            "ansible_ssh_private_key_file": str(fleet.key),
            "ansible_python_interpreter": str(Path("/usr/bin/python3").resolve()),
            "owner": fleet.user,
            "group": fleet.group,
            "files": [f"agent-{index:02}.conf" for index in range(FILES)],
            "package": PACKAGE,
            "service": SERVICE,
        }
        self._inventory(fleet).write_text(json.dumps({"all": {"hosts": hosts, "vars": variables}}))

    def finish(self, fleet: Fleet) -> None:
        close_ansible_connections(fleet.directory)

    @property
    def distributions(self) -> tuple[str, ...]:
        return ("ansible-core",)

    @staticmethod
    def _inventory(fleet: Fleet) -> Path:
        return fleet.directory / "ansible.json"


class Mitogen(Ansible):
    """The same playbook with the strategy plugin of Mitogen."""

    def environment(self, fleet: Fleet) -> dict[str, str]:
        code = "import ansible_mitogen as m, os; print(os.path.dirname(m.__file__))"
        package = subprocess.check_output([str(self.python), "-c", code], text=True).strip()
        return super().environment(fleet) | {
            "ANSIBLE_STRATEGY_PLUGINS": f"{package}/plugins/strategy",
            "ANSIBLE_STRATEGY": "mitogen_linear",
        }

    @property
    def distributions(self) -> tuple[str, ...]:
        return ("ansible-core", "mitogen")


def all_tools(rivals: Path) -> dict[str, Tool]:
    """Return the tools by their command line name; `rivals` is the environment of the other tools."""
    python = rivals / "bin" / "python"
    return {
        "core": Core("runbook", Path(sys.executable)),
        "libssh2": LibSsh2("libssh2 (C client)", python),
        "floor": Floor("floor (C client, empty script)", python),
        "pyinfra": Pyinfra("pyinfra", python),
        "mitogen": Mitogen("Ansible with Mitogen", python),
        "ansible": Ansible("Ansible with pipelining", python),
    }
