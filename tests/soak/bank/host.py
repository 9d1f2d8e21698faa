"""A host on the loopback: the tests' SSH server, a double of `docker`, and behind it a real database server.

The scripts of the product run on this machine. Each has a mount namespace with a /var/lib of its own.
"""

import json
import random
import secrets
import shlex
import socket
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import paramiko
import pymysql
import yaml

from tests.support.hosts.ssh_server import SshServer
from tests.support.programs import mariadb as real_mariadb
from tests.support.programs import mysql as real_mysql

SERVERS = ("5.7", "mariadb")
PASSWORD = "RUNBOOK_MYSQL_ROOT_PASSWORD"
"""The variable from which the product reads the password."""

_FAST = ("--innodb-flush-log-at-trx-commit=2", "--innodb-flush-method=nosync", "--skip-innodb-doublewrite")
_SHELL = """exec unshare --map-root-user --mount sh -c 'mount --bind "$HOME/state" /var/lib && exec /bin/sh -s'"""
_DOCKER = """\
case $* in
  (version) ;;
  (ps*--format*) printf 'CONTAINER ID\\nbank|bank|mysql||||\\n' ;;
  (ps*) echo bank ;;
  ('inspect --type image'*) echo "Error: No such image: mysql" >&2; exit 1 ;;
  ('inspect --type container bank') echo {inspected} ;;
  ('inspect --type container -f'*)
    echo 'container=bank true 0 false 2016-06-01T00:00:00Z 0001-01-01T00:00:00Z mysql /bank'
    echo env=MARATHON_APP_ID=/mysql ;;
  (exec*) shift 3; PATH={programs}:$PATH exec {python} -IS {latency} "$@" ;;
  (*) echo "the double of docker does not know: $*" >&2; exit 1 ;;
esac"""
"""One container and no image. `version`, `ps -q` and `inspect -f` are asked by the old commit of `--defects`."""
_CONTAINER = {
    "Id": "bank",
    "Name": "/bank",
    "Config": {"Image": "mysql", "Env": ["MARATHON_APP_ID=/mysql"]},
    "HostConfig": {},
    "State": {
        "Running": True,
        "ExitCode": 0,
        "OOMKilled": False,
        "StartedAt": "2016-06-01T00:00:00Z",
        "FinishedAt": "0001-01-01T00:00:00Z",
    },
}


@dataclass(frozen=True)
class Host:
    """`site`: its parameter file. `password`: that of root, and of the user `clerk`."""

    server: str
    site: Path
    port: int
    password: str
    ssh: SshServer

    def connect(self, user: str = "root", database: str | None = None) -> Any:
        """Return a connection of PyMySQL, with autocommit."""
        login = {"user": user, "password": self.password, "database": database}
        return pymysql.connect(host="127.0.0.1", port=self.port, autocommit=True, ssl_disabled=True, **login)

    def is_idle(self) -> bool:
        """Return whether no script of the product runs: one that has begun outlives a killed command."""
        return all(child.poll() is not None for child in self.ssh.children)


@contextmanager
def running(server: str) -> Iterator[Host]:
    """Start one of `SERVERS` in a temporary directory. Raises pytest's Skipped if it cannot be installed."""
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="bank-")))
        if server == "mariadb":
            mysqld = real_mariadb.Mariadbd(real_mariadb.installation(), directory / "data")
        else:
            mysqld = real_mysql.Mysqld(real_mysql.installation(server), directory / "data")
        password = secrets.token_hex(12)
        mysqld.initialize(
            f"CREATE USER root IDENTIFIED BY '{password}';\nGRANT ALL ON *.* TO root WITH GRANT OPTION;\n"
            f"CREATE USER clerk IDENTIFIED BY '{password}';\nGRANT ALL ON bank.* TO clerk;\n"
        )
        stack.callback(mysqld.kill)
        mysqld.start(*_FAST)

        key = paramiko.ECDSAKey.generate()
        key.write_private_key_file(str(directory / "id"))
        # The lock of a cluster goes by its addresses, so each bank has another one.
        address = f"127.55.{random.randrange(256)}.{random.randrange(1, 255)}"
        ssh = stack.enter_context(SshServer(directory / "home", key, [paramiko.ECDSAKey.generate()], address))
        (directory / "known_hosts").write_text(ssh.known_hosts())
        (ssh.home / "state").mkdir()
        ssh.faults.login_shell = _SHELL
        words = {
            "inspected": json.dumps([_CONTAINER]),
            "programs": mysqld.programs,
            "python": sys.executable,
            "latency": Path(__file__).with_name("latency.py"),
        }
        ssh.program("docker", _DOCKER.format_map({name: shlex.quote(str(word)) for name, word in words.items()}))

        def closed_port() -> int:
            """Return a port that refuses connections, and that no other program can take."""
            reserved = stack.enter_context(socket.socket())
            reserved.bind((address, 0))
            return int(reserved.getsockname()[1])

        roles = ["zookeeper", "mesos_master", "mesos_slave", "docker"]
        parameters = {
            "name": "bank",
            "open_ports": ["1024-65535"],
            "ssh": {"user": "root", "key": "id", "known_hosts": "known_hosts"},
            "hosts": [{"name": "node1", "address": address, "roles": roles, "ssh": {"port": ssh.port}}],
            "zookeeper": {"allow_even": True, "lock_path": None, "client_port": closed_port()},
            "mesos": {"master": {"allow_even": True, "port": closed_port()}, "slave": {"port": closed_port()}},
            "marathon": {"http_port": closed_port()},
            "images": {"mysql": {"tag": "mysql:5.7.20", "file": "mysql.tar", "sha256": "0" * 64}},
            "mysql": {"container_port": mysqld.port, "volume": "/opt/bank"},
        }
        (directory / "site.yml").write_text(yaml.safe_dump(parameters))
        yield Host(server, directory / "site.yml", mysqld.port, password, ssh)
