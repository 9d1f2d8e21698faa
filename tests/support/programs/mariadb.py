"""A real MariaDB on the loopback. conda-forge has no server, so Debian's packages are unpacked into a cache."""

import fcntl
import getpass
import os
import shlex
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.support.programs.mysql import Mysqld

_PACKAGES = ("mariadb-server-core", "mariadb-client-core", "mariadb-client")
_PROGRAMS = {"mysqld": "sbin/mariadbd", "mysql": "bin/mariadb", "mysqldump": "bin/mariadb-dump"}


def installation() -> Path:
    """Return the directory of the programs. Unpack them once, or skip the test."""
    prefix = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "runbook-tests", "mariadb")
    prefix.parent.mkdir(parents=True, exist_ok=True)
    with prefix.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (prefix / "complete").exists():
            shutil.rmtree(prefix, ignore_errors=True)
            try:
                _unpack(prefix)
            except (OSError, subprocess.SubprocessError) as error:
                pytest.skip(f"MariaDB could not be fetched with apt-get: {error}")
            (prefix / "complete").touch()
    return prefix / "bin"


def _unpack(prefix: Path) -> None:
    def run(*command: str) -> str:
        return subprocess.run(command, cwd=prefix, capture_output=True, text=True, check=True, timeout=300).stdout

    (prefix / "lists/partial").mkdir(parents=True)
    apt = ("apt-get", "-o", f"Dir::State::Lists={prefix}/lists", "-o", f"Dir::Cache={prefix}/lists")
    run(*apt, "update")
    planned = run(*apt, "install", "--simulate", "--no-install-recommends", *_PACKAGES).splitlines()
    run(*apt, "download", *{*_PACKAGES, *(line.split()[1] for line in planned if line.startswith("Inst "))})
    for package in prefix.glob("*.deb"):
        run("dpkg-deb", "--extract", package.name, "root")
        package.unlink()
    shutil.rmtree(prefix / "lists")
    libraries = shlex.quote(":".join(map(str, prefix.glob("root/**/lib/*-linux-gnu"))))
    (prefix / "bin").mkdir()
    for name, path in _PROGRAMS.items():
        program = shlex.quote(f"{prefix}/root/usr/{path}")
        (prefix / "bin" / name).write_text(f'#!/bin/sh\nLD_LIBRARY_PATH={libraries} exec {program} "$@"\n')
        (prefix / "bin" / name).chmod(0o755)


class Mariadbd(Mysqld):
    """Like `Mysqld`."""

    def command(self, *options: str) -> list[str]:
        fixed = ("--no-defaults", f"--user={getpass.getuser()}", f"--datadir={self.data}", f"--basedir={self._base}")
        network = ("--bind-address=127.0.0.1", "--socket=", "--skip-name-resolve")
        small = ("--innodb-buffer-pool-size=32M", "--innodb-log-file-size=16M", "--innodb-use-native-aio=0")
        return [str(self.programs / "mysqld"), *fixed, self.tmpdir, *network, *small, *options]

    def initialize(self, statements: str) -> None:
        [tables] = self._base.glob("share/*/m*_system_tables.sql")
        script = f"CREATE DATABASE mysql;\nUSE mysql;\n{tables.read_text()}\nFLUSH PRIVILEGES;\n{statements}"
        self.data.mkdir()
        done = subprocess.run(self.command("--bootstrap"), input=script.encode(), capture_output=True, timeout=240)
        assert done.returncode == 0, done.stderr

    @property
    def _base(self) -> Path:
        return self.programs.parent / "root/usr"
