"""A cluster that was set up by hand is planned, taken over by one command, and verified.

`by_hand.sh` has the document's own commands, with their mistakes. An app runs in Marathon meanwhile.
"""

import base64
import json
import re
import shlex
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from rehearsal import Lab, Node
from rehearsal.archive import Entry, pack
from runbook._util.concurrency import run_concurrently
from runbook.operations.adopt import Access, adopt
from runbook.overview import preflight
from runbook.overview.chapter import Overview
from runbook.services.marathon.client import Marathon
from runbook.services.mysql.steps import data_host, secrets_directory
from runbook.site import Site
from runbook.site.mysql_definition import PASSWORD, ROOT_PASSWORD
from tests.support.lab.asking import Ask, wait_for
from tests.support.lab.chapters import NOTEBOOKS, Journal, Open, changed, run_notebook
from tests.support.paths import CHECKOUT

pytestmark = pytest.mark.long(part="layouts")

RUNBOOK = str(Path(sys.executable).parent / "runbook")
SCRIPT = Path(__file__).with_name("by_hand.sh").read_text()
EXISTING = "test2"
"""The app in the document's pictures of 4.3. No parameter names it."""


@pytest.fixture(scope="module")
def by_hand(lab: Lab, ask: Ask, tmp_path_factory: pytest.TempPathFactory) -> Site:
    """The site of new nodes that were set up like the document's three, with a running app."""
    site = Site.load(changed(lab.site_file, tmp_path_factory.mktemp("site"), name="by-hand"))
    lab.reset(*lab.nodes)
    variables = {f"n{number}": node.address for number, node in enumerate(lab.nodes, start=1)}
    variables |= {name: site.images[image].tag for name, image in IMAGES.items()}

    def run(node: Node, *sections: str) -> None:
        own = {**variables, "me": node.address, "id": str(lab.nodes.index(node) + 1)}
        given = [f"{name}={shlex.quote(value)}" for name, value in own.items()]
        ask(node, "\n".join(["set -e", *given, SCRIPT, *(f"section_{section}" for section in sections)]))

    run_concurrently(lambda node: upload(lab, site, node), lab.nodes)
    run_concurrently(lambda node: run(node, "1"), lab.nodes)
    run_concurrently(lambda node: run(node, "2", "3", "4", "5", "7_2"), lab.nodes)
    run(lab.nodes[0], "7", "8")
    wait_for(lambda: "leader" in ask(lab.nodes[0], f"curl -s -m 5 http://{lab.nodes[0].address}:8080/v2/leader || :"))
    run(lab.nodes[0], "4_3", "5_3")
    wait_for(lambda: len(running(site)) == 4)
    return site


IMAGES = {"userland": "userland", "registry": "registry", "page": "registry_web"}
"""The variables of `by_hand.sh` with tags of images."""


def upload(lab: Lab, site: Site, node: Node) -> None:
    """Copy to a node what the document gets elsewhere, under its names."""
    files = {"marathon.rpm": site.artifacts["marathon"].file, "centos.tar": site.images["userland"].file}
    if node is lab.nodes[0]:
        files |= {"registry.tar": site.images["registry"].file}
        files |= {"hyper_registry_web.tar": site.images["registry_web"].file}
    container = lab.engine.client.containers.get(node.container)
    for name, file in files.items():
        container.put_archive("/root", pack({name: Entry(file.read_bytes(), 0o644)}))
        # /tmp is a mount, into which the engine cannot copy.
        assert lab.exec(node, f"mv /root/{name} /tmp/{name}").status == 0


def running(site: Site) -> set[str]:
    """Return the ids of the running tasks of the existing app."""
    with Marathon.of(site) as marathon:
        return {task["id"] for task in marathon.tasks(EXISTING) if task.get("startedAt")}


def state(ask: Ask, node: Node) -> str:
    """Return what a plan must leave alone: configuration, services, containers."""
    return ask(
        node,
        "find /etc /usr/lib/systemd /var/lib/zookeeper/myid -xdev -type f -printf '%p %s %T@\\n' | sort | sha256sum\n"
        "systemctl show -p MainPID mesos-master mesos-slave marathon docker rsyslog\n"
        "docker ps -a --no-trunc --format '{{.ID}} {{.Names}}' | sort",
    )


@dataclass(frozen=True)
class Takeover:
    """The state and the plan before, and the rollout that followed: its output, its record, and the tasks it ended."""

    hosts: preflight.Preflight
    planned: dict[int, Journal]
    output: str
    record: Path
    ended: set[str]


SAMPLE = """
umask 077; echo {needles} | base64 -d >/run/needles
sleep 86400 >/dev/null 2>&1 & echo $! >/run/control
( while [ -e /run/control ]; do
    cat /proc/[0-9]*/cmdline 2>/dev/null | tr '\\0\\n' ' \\n' | grep -aoF -f /run/needles; sleep 0.2
  done >/run/sampled ) >/dev/null 2>&1 &
"""
"""Looks for passwords in the arguments of all processes, five times a second, and for a control."""


@pytest.fixture(scope="module")
def taken_over(by_hand: Site, lab: Lab, ask: Ask, tmp_path_factory: pytest.TempPathFactory) -> Takeover:
    """The cluster after one rollout by command."""
    directory = tmp_path_factory.mktemp("takeover")
    before = {node.name: state(ask, node) for node in lab.nodes}
    hosts = preflight.run(by_hand)
    planned = {chapter: run_notebook(chapter, directory / str(chapter), by_hand.file, "plan") for chapter in NOTEBOOKS}
    assert {node.name: state(ask, node) for node in lab.nodes} == before
    tasks = running(by_hand)
    needles = base64.b64encode("\n".join([*passwords(by_hand), "sleep 86400"]).encode()).decode()
    for node in lab.nodes:
        ask(node, SAMPLE.format(needles=needles))

    outputs = directory / "outputs"
    command = [RUNBOOK, "rollout", str(by_hand.file), "--mode", "apply", "--yes", "--outputs", str(outputs)]
    result = subprocess.run(
        command, cwd=CHECKOUT, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False
    )
    assert result.returncode == 0, result.stdout
    (record,) = outputs.glob("*/")
    return Takeover(hosts, planned, result.stdout, record, tasks - running(by_hand))


def passwords(site: Site) -> list[str]:
    return [site.mysql.root_password.resolve().reveal(), site.mysql.password.resolve().reveal()]


def test_adopt_names_the_mistakes_of_the_document(by_hand: Site, lab: Lab, ask: Ask, tmp_path: Path) -> None:
    before = {node.name: state(ask, node) for node in lab.nodes}
    access = Access(by_hand.ssh.user, by_hand.ssh.port, by_hand.ssh.key, by_hand.ssh.known_hosts)
    adoption = adopt([lab.nodes[2].address], access, tmp_path / "by-hand.yml")
    assert {node.name: state(ask, node) for node in lab.nodes} == before
    assert [(host.address, host.roles) for host in adoption.site.hosts] == [
        (host.address, host.roles) for host in by_hand.hosts
    ]
    assert EXISTING in adoption.site.apps
    sections = {finding.cause.partition(":")[0] for finding in adoption.findings}
    assert {"2.2.1", "3.2", "3.3", "5", "5.3", "7.2", "7.3", "8.2"} <= sections
    assert adoption.site.as_found.keys() >= {"mesos_slave.work_dir", "mesos_slave.resources"}
    assert adoption.expressed


def test_the_plan_shows_what_is_replaced(by_hand: Site, taken_over: Takeover) -> None:
    web, registry = by_hand.registry_web.container, by_hand.registry.container
    step = taken_over.planned[8].steps()["node1", f"container {web}"]
    name = re.fullmatch(r"replace (\S+), which publishes port 8400", step["summary"])
    assert name is not None
    assert f"-name: {name[1]}\n+name: {web}\n" in step["diff"]
    assert "-env REGISTRY_HOST: (not shown)\n" in step["diff"]
    assert taken_over.hosts.ok
    assert any(name[1] in finding.evidence for finding in taken_over.hosts.checks["ports"])
    step = taken_over.planned[7].steps()["node1", f"container {registry}"]
    assert "+env REGISTRY_STORAGE_DELETE_ENABLED: true\n" in step["diff"]


def test_running_tasks_end_only_if_the_plan_named_them(by_hand: Site, taken_over: Takeover) -> None:
    planned = json.dumps([*taken_over.planned.values()])
    assert [task for task in taken_over.ended if task not in planned] == []
    wait_for(lambda: len(running(by_hand)) == 4)


def test_containers_and_images_of_the_document_stay(by_hand: Site, taken_over: Takeover, lab: Lab, ask: Ask) -> None:
    node = lab.nodes[0]
    containers = ask(node, "docker ps -a --format '{{.Names}}' | grep -v ^mesos- | sort").split()
    assert containers == [by_hand.registry.container, by_hand.registry_web.container]
    tags = json.loads(ask(node, f"curl -s http://{node.address}:8600/v2/ubuntu/tags/list"))["tags"]
    assert tags == ["latest"]


def test_leftovers_of_the_document_are_listed(
    by_hand: Site, taken_over: Takeover, lab: Lab, open_chapter: Open
) -> None:
    frame = open_chapter(Overview, "plan", by_hand.file).show_leftovers().frame
    rows = frame[frame["host"] == "node1"].to_dict("records")
    removable = ("/etc/zookeeper/conf/myid", "/tmp/mesos", "/tmp/centos.tar", "/tmp/registry.tar")
    assert {re.split(r"[ ,]", row["what is left"], maxsplit=1)[0]: row["state"] for row in rows} == {
        **dict.fromkeys((*removable, "/tmp/hyper_registry_web.tar"), "⚠ may be removed"),
        "/usr/lib/systemd/system/docker.service": "○ in use: Docker and its trust in the registry depend on it",
    }


def test_passwords_are_only_in_the_files_of_root(by_hand: Site, taken_over: Takeover, lab: Lab, ask: Ask) -> None:
    secrets = passwords(by_hand)
    directory = secrets_directory(by_hand)
    # Every file of the node, the journal, and what Docker and Mesos keep.
    search = """
    kill $(cat /run/control); rm /run/control
    journalctl -q --no-pager >/run/journal; docker inspect $(docker ps -aq) >/run/inspected
    sed -i '/^sleep/d' /run/needles
    { find / -xdev -type f -size -64M ! -path '/proc/*' ! -path '/sys/*' -print0 | xargs -0 grep -laF -f /run/needles
      grep -rlaF -f /run/needles /run/journal /run/inspected /var/lib/docker/containers; } 2>/dev/null
    rm /run/needles /run/journal /run/inspected
    """
    for node in lab.nodes:
        assert set(ask(node, "cat /run/sampled").splitlines()) == {"sleep 86400"}
        files = [f"{directory}/{PASSWORD}", f"{directory}/{ROOT_PASSWORD}"]
        assert sorted(ask(node, search).split()) == (files if node.name == data_host(by_hand).name else [])
    with Marathon.of(by_hand) as marathon:
        texts: list[Any] = [json.dumps(marathon.app(by_hand.mysql.app)), taken_over.output]
    texts += [path.read_text() for path in taken_over.record.rglob("*") if path.is_file()]
    assert not [secret for secret in secrets for text in texts if secret in text]


def test_nothing_differs_afterwards(by_hand: Site, taken_over: Takeover, tmp_path: Path) -> None:
    for chapter in NOTEBOOKS:
        journal = run_notebook(chapter, tmp_path / str(chapter), by_hand.file, "verify")
        assert journal.statuses.keys() <= {"ok", "skipped"}
        assert [end["outcome"] for end in journal.having("chapter_finished")] == ["ok"]
