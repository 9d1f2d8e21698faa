"""Each daemon gets a value that passes all checks and stops it, while a client uses the cluster."""

import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from urllib.request import urlopen

import pytest
from kazoo.client import KazooClient
from kazoo.retry import KazooRetry

from rehearsal import Lab
from runbook.engine.hosts import Hosts
from runbook.errors import ApplyFailed
from runbook.site import Site
from runbook.steps import File, Service
from tests.support.lab.asking import Ask, wait_for
from tests.support.lab.chapters import changed, sampled
from tests.support.paths import CHECKOUT

pytestmark = [pytest.mark.failing_start, pytest.mark.usefixtures("operate")]
LONG = pytest.mark.long(part="changes")

RUNBOOK = Path(sys.executable).with_name("runbook")
DOCKER = {"docker": {"settings": {"log-opts": {"max-sise": "10m"}}}}
SLAVE = {"mesos": {"slave": {"flags": {"gc_disk_headroom": 20}}}}
BAD_VALUES = {
    # syncLimit and the cluster's name are written to all hosts before the first restart.
    "ZooKeeper": ("1", "1", {"zookeeper": {"sync_limit": 6, "settings": {"serverCnxnFactory": "no.Such"}}}),
    "master": ("2.2.3", "2.2.6", {"mesos": {"cluster": "other", "master": {"flags": {"logging_level": "warning"}}}}),
    "slave": ("3.2", "3.2", SLAVE),
    "Marathon": ("4.2", "4.2", {"marathon": {"flags": {"default_accepted_resource_roles": "web"}}}),
    "Docker": ("5.2", "5.2", DOCKER),
    "registry": ("7.3", "7.3", {"registry": {"container_port": 5999}}),
}
CAUSES = {
    "ZooKeeper": "ClassNotFoundException",
    "master": "not a valid logging level",
    "slave": "Invalid value",
    "Marathon": "requirement failed",
    "Docker": "unknown log opt",
    "registry": "/v2/",
}


def command(directory: Path, *words: object) -> list[str]:
    places = () if "--resume" in words else ("--outputs", directory / "outputs", "--notebooks", CHECKOUT / "notebooks")
    return [str(word) for word in (RUNBOOK, *words, *places)]


def run(words: list[str]) -> tuple[int, str]:
    ended = subprocess.run(words, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    print(ended.stdout)
    return ended.returncode, " ".join(ended.stdout.split())


def files(lab: Lab, ask: Ask, site: Site) -> dict[str, str]:
    """Return the settings of each node, and its containers other than tasks."""
    script = (
        f"find /etc {site.zookeeper.conf_dir}/ -xdev -type f -printf '%p %m %u\\n' -exec sha256sum {{}} + | sort; "
        "docker ps -a --format '{{.ID}} {{.Names}} {{.State}}' | grep -v mesos- | sort"
    )
    return {node.name: ask(node, script) for node in lab.nodes}


def tasks(site: Site) -> dict[str, str]:
    """Return the address of each task that Marathon lists."""
    with urlopen(f"http://{site.hosts[0].address}:{site.marathon.http_port}/v2/apps?embed=apps.tasks") as answer:
        return {task["id"]: task["host"] for app in json.load(answer)["apps"] for task in app["tasks"]}


@contextmanager
def writing_client(site: Site) -> Iterator[None]:
    """Write to ZooKeeper twice a second. The session must last, and no write may wait for more than 10 s."""
    members = ",".join(f"{host.address}:{site.zookeeper.client_port}" for host in site.having("zookeeper"))
    client = KazooClient(members, command_retry=KazooRetry(max_tries=-1, deadline=10))
    client.start()
    try:
        path = client.create("/client-", ephemeral=True, sequence=True)
        with sampled(lambda: client.retry(client.set, path, b"").version) as versions:
            yield
        assert client.get(path)[1].version >= len(versions) > 1
    finally:
        client.stop()
        client.close()


@pytest.mark.parametrize("daemon", [pytest.param(name, marks=() if name == "master" else LONG) for name in BAD_VALUES])
def test_a_value_that_stops_a_daemon_is_taken_back(daemon: str, lab: Lab, ask: Ask, site: Site, tmp_path: Path) -> None:
    first, last, values = BAD_VALUES[daemon]
    sections = "--from", first, "--to", last
    before, running = files(lab, ask, site), tasks(site)
    with writing_client(site):
        status, output = run(command(tmp_path, "apply", changed(site.file, tmp_path, **values), *sections, "--yes"))
    assert status == 1
    assert "runs again, and is healthy" in output
    assert CAUSES[daemon] in output
    assert files(lab, ask, site) == before
    approved = {site.hosts[0].address} if daemon == "Docker" else set()
    assert {running[task] for task in running.keys() - tasks(site).keys()} <= approved
    assert run([str(RUNBOOK), "status", str(site.file)])[0] == 0
    assert run(command(tmp_path, "verify", site.file, *sections))[0] == 0


@LONG
def test_resume_completes_a_rollback_that_was_killed(lab: Lab, ask: Ask, site: Site, tmp_path: Path) -> None:
    def journal() -> list[str]:
        return [line for path in tmp_path.glob("outputs/*/journal.jsonl") for line in path.read_text().splitlines()]

    first, last, values = BAD_VALUES["ZooKeeper"]
    before, file = files(lab, ask, site), changed(site.file, tmp_path, **values)
    with subprocess.Popen(command(tmp_path, "apply", file, "--from", first, "--to", last, "--yes")) as process:
        wait_for(lambda: any('"rollback"' in line for line in journal()))
        process.kill()
        started = next(json.loads(line) for line in journal() if '"chapter_started"' in line)
        os.kill(started["process"]["pid"], signal.SIGKILL)
    (record,) = (path.parent for path in tmp_path.glob("outputs/*/journal.jsonl"))
    status, output = run(command(tmp_path, "apply", "--resume", record))
    assert status == 1
    assert "runs again, and is healthy" in output
    assert files(lab, ask, site) == before


def test_a_users_service_gets_its_former_unit(lab: Lab, ask: Ask, site: Site) -> None:
    path = "/etc/systemd/system/shop.service"

    def steps(seconds: str) -> list[File | Service]:
        unit = File(path, f"[Service]\nExecStart=/bin/sleep {seconds}\n")
        return [unit, Service("shop", enabled=None, restart_if_newer=(path,))]

    try:
        with Hosts.of(site, mode="apply") as hosts:
            hosts.apply(steps("3600"))
            with pytest.raises(ApplyFailed, match="rolled back: service shop runs again"):
                hosts.apply(steps("an-hour"))
            assert not hosts.apply(steps("3600")).changed
        assert {ask(node, "systemctl is-active shop") for node in lab.nodes} == {"active"}
    finally:
        for node in lab.nodes:
            ask(node, f"systemctl stop shop; rm -f {path}; systemctl daemon-reload")
