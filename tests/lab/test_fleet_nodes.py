"""A fleet of two labs. Each has a worker in a network namespace that alone reaches it.

The command and the scheduler are in a third namespace, with links to the workers only. The second lab is started here,
unless RUNBOOK_OTHER_LAB_DIR and RUNBOOK_OTHER_LAB_SITE name one.
"""

import ipaddress
import json
import os
import shutil
import signal
import subprocess
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

import pytest

import rehearsal as labs
from rehearsal.network import PREFIX
from rehearsal.waiting import until
from runbook.fleet import FleetRun
from runbook.records import journal, record
from tests.support.lab.chapters import changed
from tests.support.paths import CHECKOUT
from tests.support.running.fleet_commands import PATIENCE, Command, machine, tls_options

pytestmark = pytest.mark.long(part="guides")

CONTROL = "203.0.113"
"""The network between the scheduler and the workers, from a range for documentation (RFC 5737)."""


@pytest.fixture
def other_lab(lab, tmp_path):
    given = os.environ.get("RUNBOOK_OTHER_LAB_DIR")
    if not given:
        for built in ("packages", "images"):  # else the other lab would build them again
            shutil.copytree(lab.directory.path / built, tmp_path / "lab" / built, symlinks=True)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("RUNBOOK_LAB_DIR", given or str(tmp_path / "lab"))
        patch.setenv("RUNBOOK_LAB_SITE", os.environ.get("RUNBOOK_OTHER_LAB_SITE") or str(tmp_path / "lab.yml"))
        with labs.up() as running:
            yield running
        if not given:
            labs.down(everything=True)


def ip(*words: object) -> str:
    return subprocess.run(["ip", *map(str, words)], check=True, capture_output=True, text=True).stdout


def namespace(stack: ExitStack, name: str) -> str:
    name = f"{name}{os.getpid()}"
    ip("netns", "add", name)
    stack.callback(ip, "netns", "delete", name)  # which removes its links
    ip("-n", name, "link", "set", "lo", "up")
    return name


def link(inside: str, device: str, address: str, bridge: str, outside: str | None = None) -> None:
    """Give a namespace a device with an address, on a bridge of the namespace `outside` or of this machine."""
    there = ("-n", outside) if outside else ()
    ip(*there, "link", "add", inside, "type", "veth", "peer", "name", device, "netns", inside)
    ip(*there, "link", "set", inside, "master", bridge, "up")
    ip("-n", inside, "address", "add", address, "dev", device)
    ip("-n", inside, "link", "set", device, "up")


def entered(name: str) -> list[str]:
    return ["nsenter", f"--net=/run/netns/{name}"]


def running(command: Command, outputs: Path, site: str, chapter: str) -> int:
    """Wait until the next apply of a site on its worker begins a chapter, and return the id of its process."""

    def process():
        assert command.process.poll() is None, command.stderr
        for directory in record.all_of(outputs / "sites" / site)[-1:]:
            entries = journal.Tail(directory / journal.NAME).read()
            if entries and entries[0]["mode"] == "apply" and any(entry.get("chapter") == chapter for entry in entries):
                return entries[0]["process"]["pid"]
        return None

    return until(process, seconds=1500)


@pytest.mark.timeout(3600)
def test_two_closed_networks(operate, site, lab, other_lab, ask, tmp_path, monkeypatch):
    monkeypatch.setattr("tests.support.running.fleet_commands.PATIENCE", 1500)
    sites = {"north": (lab, site.file), "south": (other_lab, other_lab.site_file)}
    for name in ("home", *sites):
        (tmp_path / name / "outputs").mkdir(parents=True)
        (tmp_path / name / "notebooks").symlink_to(CHECKOUT / "notebooks")
    files = []
    for name, (_, file) in sites.items():
        files.append(changed(file, tmp_path / name, name=name, worker=name, approvals=["restart-docker"]))
    tls = tls_options(tmp_path / "tls")
    with ExitStack() as stack, machine(tmp_path / "home") as home:
        control = namespace(stack, "fc")
        ip("-n", control, "link", "add", "workers", "type", "bridge")
        ip("-n", control, "address", "add", f"{CONTROL}.1/24", "dev", "workers")
        ip("-n", control, "link", "set", "workers", "up")
        home.prefix = entered(control)
        scheduler, address = home.scheduler(f"tls://{CONTROL}.1:8786", *tls)
        near, workers = {}, {}
        for number, (name, (its_lab, _)) in enumerate(sites.items(), 2):
            inside, node = namespace(stack, f"f{name[0]}"), its_lab.nodes[0].address
            subnet = ipaddress.ip_network(f"{node}/{PREFIX}", strict=False)
            link(inside, "site", f"{subnet[-3]}/{PREFIX}", json.loads(ip("-json", "route", "get", node))[0]["dev"])
            link(inside, "control", f"{CONTROL}.{number}/24", "workers", control)
            assert {route["dst"] for route in json.loads(ip("-json", "-n", inside, "route"))} == {
                str(subnet),
                f"{CONTROL}.0/24",
            }
            near[name] = replace(home, directory=tmp_path / name, prefix=entered(inside))
            workers[name] = near[name].worker(address, "--reaches", name, *tls)
        assert [route["dst"] for route in json.loads(ip("-json", "-n", control, "route"))] == [f"{CONTROL}.0/24"]
        remote = ["--scheduler", address, *tls]
        stored = [*remote, "--store", tmp_path / "store"]

        ask(lab.nodes[2], "rm /etc/mesos/zk")
        command = home.start("apply", *files, *stored, "--worker-timeout", PATIENCE)
        process = running(command, tmp_path / "north/outputs", "north", "1")
        workers["north"].kill()
        os.kill(process, signal.SIGKILL)
        command.printed("north: unknown")
        near["north"].worker(address, "--reaches", "north", *tls)
        running(command, tmp_path / "south/outputs", "south", "1")
        scheduler.kill()
        assert home.outcomes(command.ended(4)) == {"north": "changed", "south": "unknown"}

        home.scheduler(address, *tls)
        resumed = home.run("apply", "--resume", command.directory)
        assert home.outcomes(resumed)["south"] in ("changed", "ok")
        records = [record.all_of(tmp_path / "home/outputs/sites" / name) for name in sites]
        assert [[len(record.history_of(path).attempts) for path in paths] for paths in records] == [[2], [1]]
        assert FleetRun(home.directory / resumed.directory).faults() == []

        verified = home.run("verify", *files, *stored)
        assert home.outcomes(verified) == {"north": "ok", "south": "ok"}
        assert {
            row["count"] for _, row in FleetRun(home.directory / verified.directory).versions().frame.iterrows()
        } == {2}
        assert home.outcomes(home.run("status", *files, *remote)) == {"north": "ok", "south": "ok"}
        assert set(home.outcomes(home.run("check", *files, *remote)).values()) <= {"ok", "warning"}
        home.run("backup", *files, "--directory", "backups", "--unencrypted", "--only", "apps,znodes", *stored)
        assert [path.relative_to(tmp_path).parts for path in sorted(tmp_path.glob("*/backups/*"))] == [
            (name, "backups", name) for name in sites
        ]
        planned = home.run("operate", "drain_slaves", *files, "-p", "hosts=node3", *stored)
        assert "drain-slave" in planned.stdout
