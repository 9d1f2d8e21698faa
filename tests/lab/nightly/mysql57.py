"""The real MySQL 5.7 from conda-forge as a further app of the lab, and clients that write to it."""

import gzip
import io
import json
import re
import subprocess
import tarfile
import threading
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pymysql

from rehearsal import Lab
from runbook._util.hashing import file_sha256, sha256
from runbook.services.marathon.apps.deployments import follow
from runbook.services.marathon.client import Marathon
from runbook.services.mysql import steps
from runbook.services.mysql.chapter import MySql
from runbook.site import Site
from tests.support.lab.asking import wait_for
from tests.support.lab.chapters import changed, recording
from tests.support.programs import conda_forge

APP, HOST, VOLUME, TAG = "mysql57", "node2", "/opt/mysql57", "lab/mysql:5.7.20"
SHOP = (
    "CREATE DATABASE shop",
    "CREATE TABLE shop.customers (id INT PRIMARY KEY AUTO_INCREMENT, name VARCHAR(40))",
    "CREATE TABLE shop.orders (id INT PRIMARY KEY AUTO_INCREMENT, customer INT NOT NULL, item VARCHAR(40),"
    " FOREIGN KEY (customer) REFERENCES shop.customers (id))",
    "INSERT INTO shop.customers VALUES (1, 'Ada'), (2, 'Bob')",
    "INSERT INTO shop.orders VALUES " + ", ".join(f"({key}, {key % 2 + 1}, 'old {key}')" for key in range(1, 1001)),
)
_PROGRAMS = ("mysqld", "mysql", "mysqldump", "mysqlbinlog")
_SETTINGS = """\
[client]
socket = /var/run/mysqld/mysqld.sock

[mysqld]
user = mysql
basedir = /usr
lc-messages-dir = /usr/share/mysql
datadir = /var/lib/mysql
socket = /var/run/mysqld/mysqld.sock
secure-file-priv = NULL
skip-name-resolve
performance-schema = OFF
innodb-buffer-pool-size = 32M
innodb-log-file-size = 8M

!includedir /etc/mysql/conf.d/
"""


def programs() -> Path:
    """Return the directory with `mysql`, `mysqlbinlog` and the others on this machine."""
    return conda_forge.programs("mysql-5.7", "mysql=5.7.20")


@dataclass(frozen=True)
class Server:
    """The app. `site_file`: the lab's parameters, with this server as their `mysql`."""

    site_file: Path

    @property
    def site(self) -> Site:
        return Site.load(self.site_file)

    @property
    def password(self) -> str:
        return self.site.mysql.root_password.resolve().reveal()

    def address(self) -> tuple[str, int]:
        with Marathon.of(self.site) as marathon:
            (task,) = wait_for(lambda: marathon.app(f"/{APP}")["tasks"])
        return task["host"], task["ports"][0]

    def connect(self) -> pymysql.Connection:
        host, port = self.address()
        return pymysql.connect(host=host, port=port, user="root", password=self.password, autocommit=True)

    def sql(self, *statements: str) -> list[tuple[Any, ...]]:
        """Run statements as root, and return the rows of the last one."""
        with self.connect() as connection, connection.cursor() as cursor:
            for statement in statements:
                cursor.execute(statement)
            return list(cursor.fetchall())


@contextmanager
def running(lab: Lab, directory: Path) -> Iterator[Server]:
    """Deploy an empty server with chapter 6 on a lab that is rolled out, and remove it with its data afterwards.

    The lab's own MariaDB keeps running.
    """
    archive = directory / "mysql-5.7.tar.gz"
    _write_image(Site.load(lab.site_file).image("userland").file, archive)
    image = {"tag": TAG, "file": str(archive), "sha256": file_sha256(archive)}
    mysql = {"app": APP, "host": HOST, "volume": VOLUME, "cpus": 0.2, "mem": 512}
    server = Server(changed(lab.site_file, directory, mysql=mysql, images={"mysql": image}))
    _remove(lab, server.site)  # what a killed test has left
    try:
        with recording(directory):
            chapter = MySql.open(server.site_file, mode="apply", approve_all=True)
            try:
                chapter.prepare_host()
                chapter.deploy_app()
            finally:
                chapter.close()
        yield server
    finally:
        _remove(lab, server.site)


def _remove(lab: Lab, site: Site) -> None:
    with Marathon.of(site) as marathon:
        if marathon.find(f"/{APP}"):
            follow(marathon, marathon.delete(f"/{APP}", force=True))
    script = f"""
        for id in $(docker ps -aq --filter ancestor={TAG}); do docker rm -fv "$id"; done
        docker rmi {TAG}
        rm -rf {VOLUME} {steps.secrets_directory(site)}
    """
    assert lab.exec(lab.node(HOST), script).status == 0


@dataclass
class Writers:
    """`committed`: each row that the server has confirmed to a client, as `shop.orders` must have it."""

    committed: list[tuple[int, int, str]] = field(default_factory=list)

    def wait_for_more(self, count: int = 20) -> None:
        wanted = len(self.committed) + count
        wait_for(lambda: len(self.committed) >= wanted)


@contextmanager
def writing(server: Server, clients: int = 2) -> Iterator[Writers]:
    """Let clients add about ten orders a second each to the tables of `SHOP`. An error of one fails the test."""
    writers, ended = Writers(), threading.Event()

    def write(client: int) -> None:
        with server.connect() as connection, connection.cursor() as cursor:
            while not ended.wait(0.1):
                item = f"new {client}/{len(writers.committed)}"
                cursor.execute("INSERT INTO shop.orders (customer, item) VALUES (1, %s)", (item,))
                writers.committed.append((cursor.lastrowid, 1, item))

    with ThreadPoolExecutor(clients) as pool:
        futures = [pool.submit(write, client) for client in range(clients)]
        try:
            writers.wait_for_more()
            yield writers
        finally:
            ended.set()
            for future in futures:
                future.result()


def _write_image(userland: Path, target: Path) -> None:
    """Write an archive for `docker load`: the lab's image `userland` with one more layer."""
    with tarfile.open(userland) as archive:
        files = {item.name: archive.extractfile(item).read() for item in archive if item.isreg()}
    (manifest,) = json.loads(files["manifest.json"])
    config, layer = json.loads(files[manifest["Config"]]), _layer()
    config["rootfs"]["diff_ids"].append(f"sha256:{sha256(layer)}")
    config["history"].append({"created": config["created"], "created_by": "MySQL 5.7.20 from conda-forge"})
    config["config"] |= {"Entrypoint": ["docker-entrypoint.sh"], "Cmd": ["mysqld"], "StopSignal": "SIGTERM"}
    config["config"] |= {"Volumes": {"/var/lib/mysql": {}}, "ExposedPorts": {"3306/tcp": {}}}
    text = json.dumps(config).encode()
    layers = {name: files[name] for name in manifest["Layers"]} | {f"{sha256(layer)}/layer.tar": layer}
    listed = [{"Config": f"{sha256(text)}.json", "RepoTags": [TAG], "Layers": list(layers)}]
    contents = {"manifest.json": json.dumps(listed).encode(), listed[0]["Config"]: text, **layers}
    target.write_bytes(gzip.compress(_tar(contents), compresslevel=1, mtime=0))


def _layer() -> bytes:
    """Return the programs, with this machine's libraries, at the paths of the official image."""
    directory = programs()
    files = {f"usr/bin/{name}": (directory / name).read_bytes() for name in _PROGRAMS}
    needed = subprocess.check_output(["ldd", *(directory / name for name in _PROGRAMS)], text=True)
    for library in map(Path, sorted(set(re.findall(r"(/\S+) \(0x", needed)))):
        place = "usr/lib" if library.is_relative_to(directory) else f"usr{str(library.parent).removeprefix('/usr')}"
        files[f"{place}/{library.name}"] = library.read_bytes()
    files["usr/share/mysql/english/errmsg.sys"] = (directory.parent / "share/mysql/english/errmsg.sys").read_bytes()
    files["usr/bin/docker-entrypoint.sh"] = Path(__file__).with_name("entrypoint.sh").read_bytes()
    files["etc/mysql/my.cnf"] = _SETTINGS.encode()
    files["etc/passwd"] = b"root:x:0:0:root:/root:/bin/sh\nmysql:x:999:999::/var/lib/mysql:/bin/false\n"
    files["etc/group"] = b"root:x:0:\nmysql:x:999:\n"
    return _tar(files, ("etc/mysql/conf.d", "var/lib/mysql", "var/run/mysqld"))


def _tar(files: Mapping[str, bytes], directories_of_mysql: tuple[str, ...] = ()) -> bytes:
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for name, content in files.items():
            item = tarfile.TarInfo(name)
            item.size, item.mode = len(content), 0o755
            archive.addfile(item, io.BytesIO(content))
        for name in directories_of_mysql:
            item = tarfile.TarInfo(name)
            item.type, item.mode, item.uid, item.gid = tarfile.DIRTYPE, 0o755, 999, 999
            archive.addfile(item)
    return buffer.getvalue()
