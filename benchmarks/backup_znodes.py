"""Time the backup of Marathon's znodes against zk-shell: `python -m benchmarks.backup_znodes`.

A real ZooKeeper on the loopback has the znodes of tasks, all below one parent as in Marathon 1.1. Each tool copies them
with their ACLs to a new file. Each copy must have every path with its data and ACL, and no other.
"""

import base64
import json
import os
import shutil
import tempfile
import uuid
from collections import defaultdict
from collections.abc import Mapping, Sequence
from pathlib import Path

import click
import yaml

from benchmarks import backups, measure, report
from benchmarks.backups import Timing
from benchmarks.fleet import BenchmarkError
from runbook.operations.backup.znodes.part import ENTRY
from runbook.operations.backup.znodes.tree import SavedZnode, ZnodeTree, parsed
from runbook.services.common.zookeeper_session import session
from runbook.services.zookeeper.client import four_letter_word
from tests.support.programs import zookeeper as zookeeper_daemon

USUAL = 10_000
ROOT = "/marathon"
DATA = 500
"""The bytes of each task."""
OPEN = ((31, "world", "anyone"),)
ZK_SHELL = "zk-shell"


def fill(port: int, count: int) -> dict[str, SavedZnode]:
    """Create `count` znodes, and return them by path."""
    znodes = [SavedZnode("", b"", OPEN), SavedZnode("/state", b"", OPEN)][:count]
    for number in range(count - len(znodes)):
        znodes.append(SavedZnode(f"/state/task:app{number % 500}.{uuid.uuid4()}", os.urandom(DATA), OPEN))
    with session(f"127.0.0.1:{port}", 40) as zookeeper:
        tree = ZnodeTree(zookeeper, ROOT)
        tree.write(znodes)
        sum(1 for _ in tree.read())  # Java compiles the server's code for reading before the first tool is timed
    return {znode.path: znode for znode in znodes}


def write_site(file: Path, port: int, closed: Sequence[int]) -> None:
    """Write the parameters of a site whose ZooKeeper runs, and whose Marathon is stopped."""
    host = {"name": "a", "address": "127.0.0.1", "roles": ["zookeeper", "mesos_master", "marathon"]}
    services = {
        "ssh": {"port": closed[0]},
        "zookeeper": {"client_port": port, "allow_even": True},
        "mesos": {"master": {"port": closed[1], "allow_even": True}},
        "marathon": {"http_port": closed[2]},
    }
    file.write_text(
        yaml.safe_dump({"name": "znodes-benchmark", "hosts": [host], "open_ports": "1024-65535", **services})
    )


def copy_by_zk_shell(program: Path, port: int, file: Path) -> tuple[Timing, dict[str, SavedZnode]]:
    """Copy the znodes recursively and asynchronously, with which it sends fewer requests."""
    file.unlink(missing_ok=True)
    command = f"cp {ROOT} json://{str(file).replace('/', '!')}{ROOT} true true true"
    timing = Timing.of(ZK_SHELL, [str(program), f"127.0.0.1:{port}", "--run-once", command])
    copied = (
        SavedZnode(
            path.removeprefix(ROOT),
            base64.b64decode(fields["content"]),
            tuple((item["perms"], item["id"]["scheme"], item["id"]["id"]) for item in fields["acls"]),
        )
        for path, fields in json.loads(file.read_text()).items()
    )
    return timing, {znode.path: znode for znode in copied}


def copy_by_runbook(row: str, site_file: Path, store: Path) -> tuple[Timing, dict[str, SavedZnode]]:
    """Save the znodes into an empty store."""
    shutil.rmtree(store, ignore_errors=True)
    timing = Timing.of_part(row, site_file, "znodes", store)
    return timing, {znode.path: znode for znode in parsed(backups.saved(store).chunks(ENTRY))}


def measured(count: int, tools: Sequence[str], zk_shell: Path) -> tuple[Mapping[str, Sequence[Timing]], str]:
    """Return the runs of the tools on a new server, and the version of the server. Raises BenchmarkError."""
    runs: dict[str, list[Timing]] = defaultdict(list)
    with (
        tempfile.TemporaryDirectory() as temporary,
        zookeeper_daemon.running(directory := Path(temporary)) as port,
        backups.closed_ports(3) as closed,
    ):
        znodes = fill(port, count)
        write_site(directory / "site.yml", port, closed)
        for tool in tools:
            if tool == ZK_SHELL:
                timing, copied = copy_by_zk_shell(zk_shell, port, directory / "copy.json")
            else:
                timing, copied = copy_by_runbook(tool, directory / "site.yml", directory / "store")
            if copied != znodes:
                raise BenchmarkError(f"the copy of {tool} differs from the znodes")
            runs[tool].append(timing)
        return runs, four_letter_word("127.0.0.1", port, "srvr", 30).split()[2].partition("-")[0]


@click.command()
@backups.sizes("--znodes", USUAL, "The number of znodes")
@backups.ROUNDS
@click.option("--zk-shell/--no-zk-shell", default=True, help="Compare with zk-shell.")
@report.RIVALS
@report.SAVE
def main(sizes: Sequence[int], rounds: int | None, zk_shell: bool, rivals: Path, save: bool) -> None:
    """Measure the backup of znodes."""
    if not zookeeper_daemon.IS_INSTALLED:
        raise click.ClickException("install libzookeeper-java and default-jre-headless")
    program, versions = rivals / "bin" / ZK_SHELL, {}
    if zk_shell:
        if not program.exists():
            raise click.ClickException(f"zk-shell is not installed in {rivals}: run `make bench`")
        versions[ZK_SHELL] = measure.execute(ZK_SHELL, [str(program), "--version"], {}).output.split()[-1]
    for count in sizes:
        runs, version = measured(count, backups.turns((*backups.ROWS, *versions), rounds, count > USUAL), program)
        backups.publish({"ZooKeeper": version, **versions}, [backups.sheet(f"Znodes: {count:,}", runs)], save=save)


if __name__ == "__main__":
    main()
