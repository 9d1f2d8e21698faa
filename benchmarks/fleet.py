"""Simulate many SSH hosts on one machine: a single sshd serves as many loopback addresses as a run needs.

The files, packages and services of each host are kept in a directory named after its address. sshd runs as the user,
with its own keys, configuration and port in a temporary directory, and listens on the loopback device only.
"""

import base64
import getpass
import grp
import json
import os
import shutil
import signal
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import asdict, dataclass, replace
from itertools import dropwhile, islice, takewhile
from pathlib import Path

FAKES = Path(__file__).parent / "fakes"
FILES = 10
PACKAGE = "bench-agent"
VERSION = "1.4.2-1.el7"
SERVICE = "bench-agent"

MAX_HOSTS = 500
"""The limit of the address scheme; sshd's MaxStartups admits that many simultaneous handshakes."""

SSHD = shutil.which("sshd", path=f"{os.defpath}:/usr/sbin:/usr/local/sbin")
PRIVILEGE_SEPARATION = Path("/run/sshd")  # Debian's sshd requires this empty directory when root starts it

# SetEnv applies to every command: the fakes come first in PATH, and HOME is empty, so that the user's shell start-up
# files slow down no tool.
_SSHD_CONFIG = """\
ListenAddress 0.0.0.0:{port} rdomain lo
HostKey {directory}/host_key
PidFile {directory}/sshd.pid
AuthorizedKeysFile {directory}/login_key.pub
AuthenticationMethods publickey
StrictModes no
UsePAM no
UseDNS no
PrintMotd no
PrintLastLog no
LogLevel ERROR
MaxStartups 1000
MaxSessions 100
Subsystem sftp internal-sftp
SetEnv HOME={directory}/home PATH={directory}/bin:/usr/local/bin:/usr/bin:/bin BENCH_HOSTS={directory}/hosts
"""


class BenchmarkError(Exception):
    """A prerequisite is missing, or a tool did not complete the work."""


@dataclass(frozen=True)
class Fleet:
    """The hosts and how to log in to them. Serialised as fleet.json in `directory`, which every tool reads."""

    directory: Path
    count: int
    port: int
    user: str
    group: str
    sshd: int = 0
    """Process id of the sshd that serves the hosts."""

    @classmethod
    def read(cls, directory: str | Path) -> Fleet:
        """Load the fleet that `start` saved in `directory`."""
        data = json.loads((Path(directory) / "fleet.json").read_text())
        return cls(**{**data, "directory": Path(data["directory"])})

    def sized(self, count: int) -> Fleet:
        """Return the first `count` hosts, after saving them to fleet.json, site.yml and known_hosts for the tools."""
        fleet = replace(self, count=count)
        (self.directory / "fleet.json").write_text(json.dumps({**asdict(fleet), "directory": str(self.directory)}))
        fleet.site_file.write_text(fleet._parameters())
        kind, key, _ = (self.directory / "host_key.pub").read_text().split()
        self.known_hosts.write_text("".join(f"[{a}]:{self.port} {kind} {key}\n" for a in fleet.hosts.values()))
        return fleet

    @property
    def hosts(self) -> dict[str, str]:
        """Addresses by name."""
        return {f"host{n:03}": f"127.77.{n // 250}.{n % 250 + 1}" for n in range(self.count)}

    @property
    def key(self) -> Path:
        """Private key for the login."""
        return self.directory / "login_key"

    @property
    def known_hosts(self) -> Path:
        """Public keys of all hosts."""
        return self.directory / "known_hosts"

    @property
    def site_file(self) -> Path:
        """Parameter file for this core."""
        return self.directory / "site.yml"

    def root(self, address: str) -> Path:
        """Directory with the state of a host."""
        return self.directory / "hosts" / address

    def source(self, address: str) -> Path:
        """Local directory with the files to copy to a host."""
        return self.directory / "source" / address

    def files(self, address: str) -> dict[Path, Path]:
        """Map target paths on a host to local source files."""
        etc = self.root(address) / "etc"
        return {etc / path.name: path for path in sorted(self.source(address).iterdir())}

    def reset(self) -> None:
        """Remove all files, packages and services from the hosts."""
        shutil.rmtree(self.directory / "hosts", ignore_errors=True)
        shutil.rmtree(self.directory / "home", ignore_errors=True)
        (self.directory / "home").mkdir()
        for address in self.hosts.values():
            for name in ("etc", "packages", "units"):
                (self.root(address) / name).mkdir(parents=True)

    def fill(self) -> None:
        """Put all hosts into the desired state without a tool."""
        self.reset()
        for address in self.hosts.values():
            root = self.root(address)
            for target, source in self.files(address).items():
                shutil.copyfile(source, target)
                target.chmod(0o644)
            (root / "packages" / PACKAGE).write_text(f"{VERSION}\n")
            (root / "units" / "enabled").touch()
            (root / "units" / "active").write_text("1\n")

    def check(self) -> None:
        """Raise BenchmarkError unless every host is in the desired state."""
        for name, address in self.hosts.items():
            root = self.root(address)
            wrong = [
                str(target)
                for target, source in self.files(address).items()
                if not target.is_file() or target.read_bytes() != source.read_bytes()
            ]
            installed = root / "packages" / PACKAGE
            if not installed.exists() or installed.read_text().strip() != VERSION:
                wrong.append(f"package {PACKAGE}")
            wrong += [f"{SERVICE} {flag}" for flag in ("enabled", "active") if not (root / "units" / flag).exists()]
            if wrong:
                raise BenchmarkError(f"{name} is not in the desired state: {', '.join(wrong)}")

    def snapshot(self) -> dict[str, tuple[int, int]]:
        """Return inode and modification time of every file on the hosts, which show any write."""
        stats = {str(path): path.stat() for path in (self.directory / "hosts").rglob("*")}
        return {path: (stat.st_ino, stat.st_mtime_ns) for path, stat in stats.items()}

    def _parameters(self) -> str:
        lines = [
            "name: bench",
            f"ssh: {{user: {self.user}, port: {self.port}, key: {self.key}, known_hosts: {self.known_hosts}}}",
            "hosts:",
        ]
        lines += [f"  - {{name: {n}, address: {a}, roles: [docker]}}" for n, a in self.hosts.items()]
        return "\n".join(lines) + "\n"

    def prepare(self) -> None:
        """Write the keys, the configuration of sshd, the fakes and the source files."""
        for name in ("host_key", "login_key"):
            _run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "bench", "-f", str(self.directory / name))
        (self.directory / "bin").mkdir()
        for fake in FAKES.iterdir():
            shutil.copy(fake, self.directory / "bin" / fake.name)
        for name, address in self.hosts.items():
            source = self.source(address)
            source.mkdir(parents=True)
            for index in range(FILES):
                (source / f"agent-{index:02}.conf").write_text(_content(name, index))
        (self.directory / "sshd_config").write_text(_SSHD_CONFIG.format(directory=self.directory, port=self.port))


def _content(host: str, index: int) -> str:
    lines = [f"# part {index} of the agent's configuration on {host}", f"node={host}", "tickTime=2000"]
    lines += [f"server.{n}=198.51.100.{n}:2888:3888" for n in range(1, 6)]
    return "\n".join([*lines, f"part={index}"]) + "\n"


def free_port() -> int:
    """Return a TCP port that is not in use on the loopback device."""
    with socket.socket() as free:
        free.bind(("127.0.0.1", 0))
        return free.getsockname()[1]


@contextmanager
def start(count: int) -> Iterator[Fleet]:
    """Run `count` SSH hosts on loopback addresses. Raises BenchmarkError."""
    if SSHD is None:
        raise BenchmarkError("sshd not found: install Debian's openssh-server (the service need not run)")
    if os.geteuid() == 0:
        PRIVILEGE_SEPARATION.mkdir(mode=0o755, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="runbook-bench-", ignore_cleanup_errors=True) as directory:
        fleet = Fleet(Path(directory), count, free_port(), getpass.getuser(), grp.getgrgid(os.getgid()).gr_name)
        fleet.prepare()
        sshd = subprocess.Popen(
            [SSHD, "-D", "-f", f"{directory}/sshd_config", "-E", f"{directory}/sshd.log"], start_new_session=True
        )
        try:
            _await_banner(fleet, sshd)
            yield replace(fleet, sshd=sshd.pid).sized(count)
        finally:
            _stop(sshd)


def _await_banner(fleet: Fleet, sshd: subprocess.Popen[bytes], seconds: float = 10.0) -> None:
    deadline = time.monotonic() + seconds
    address = next(iter(fleet.hosts.values()))
    while sshd.poll() is None and time.monotonic() < deadline:
        try:
            with socket.create_connection((address, fleet.port), timeout=1.0) as connection:
                if connection.recv(4) == b"SSH-":
                    return
        except OSError:
            time.sleep(0.02)  # refused at once: sshd does not listen yet
    log = (fleet.directory / "sshd.log").read_text() if (fleet.directory / "sshd.log").exists() else ""
    raise BenchmarkError(f"sshd did not start: {log.strip()}")


def _stop(sshd: subprocess.Popen[bytes]) -> None:
    """End sshd; the connections' processes end with their clients, which are gone by now."""
    sshd.terminate()
    try:
        sshd.wait(10)
    except subprocess.TimeoutExpired:
        sshd.send_signal(signal.SIGKILL)
        sshd.wait()


def _run(*command: str) -> None:
    done = subprocess.run(command, capture_output=True, text=True)
    if done.returncode:
        raise BenchmarkError(f"{command[0]} failed: {done.stderr.strip()}")


def readable(lines: list[str]) -> str:
    """Return the output of a host's facts, with the files that the first one prints in Base64."""
    following = dropwhile(lambda line: not line.endswith("begin fact-0"), lines)
    encoded = takewhile(lambda line: " " not in line, islice(following, 1, None))
    return "\n".join([*lines, base64.b64decode("".join(encoded)).decode()])
