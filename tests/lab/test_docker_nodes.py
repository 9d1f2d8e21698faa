"""Chapter 5 on nodes: images, a gated restart, a container killed for its memory, and the step for containers."""

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from rehearsal import Lab, Node
from rehearsal.archive import Entry, pack
from runbook import events
from runbook.engine.hosts import Hosts
from runbook.engine.modes import Mode, Status
from runbook.errors import ApplyFailed, CheckFailed, GateRefused, ImageUnavailable
from runbook.operations import images
from runbook.secrets import Secret, register
from runbook.services.docker import steps
from runbook.services.docker.chapter import DockerHosts
from runbook.services.docker.daemon import DockerDaemon
from runbook.services.docker.steps import RESTART
from runbook.services.docker.workload import AWAITED
from runbook.site import Site
from runbook.steps.containers import RECREATE, Container
from runbook.steps.images import archived_id
from tests.support.lab.asking import Ask
from tests.support.lab.chapters import Open, Rollouts

pytestmark = pytest.mark.usefixtures("rolled_out")

USERLAND = "lab/userland:1"
PID = "systemctl show -p MainPID --value docker"


def test_each_host_has_the_images_that_it_needs(rolled_out: Rollouts, site: Site, lab: Lab, ask: Ask) -> None:
    loaded = rolled_out["first", 5].steps("changed")
    assert {host for host, step in loaded if step == f"image {USERLAND}"} == {"node1", "node2", "node3"}
    assert {host for host, step in loaded if step == f"image {site.images['registry'].tag}"} == {"node1"}
    expected = archived_id(site.images["userland"].file, USERLAND)
    for node in lab.nodes:
        assert ask(node, f"docker inspect --type image -f '{{{{.Id}}}}' {USERLAND}") == expected
        assert ask(node, "find /var/lib/runbook -name '*.tar*'") == "", "archives are removed after they were loaded"


def test_a_restart_needs_an_approval_and_containers_return(open_chapter: Open, lab: Lab, ask: Ask) -> None:
    node, unit = lab.nodes[1], "/usr/lib/systemd/system/docker.service"
    pids = [ask(node, PID) for node in lab.nodes]
    ask(node, f"docker run -d --name bystander --restart always {USERLAND} sleep 86400")
    ask(node, f"touch -r {unit} /run/then; touch {unit}")
    try:
        with pytest.raises(GateRefused, match=rf"(?s)'{RESTART}'.*bystander"):
            open_chapter(DockerHosts, "apply").start()
        assert [ask(node, PID) for node in lab.nodes] == pids

        chapter = open_chapter(DockerHosts, "apply", yes=True)
        assert [(step.host, step.step) for step in chapter.start().having(Status.CHANGED)] == [
            (node.name, "service docker")
        ]
        assert [ask(node, PID) == pid for node, pid in zip(lab.nodes, pids, strict=True)] == [True, False, True]
        assert ask(node, "docker ps -q --filter name=bystander")
        assert chapter.check_containers().holds
    finally:
        ask(node, f"docker rm -f bystander; touch -r /run/then {unit}")


@pytest.mark.long(part="chapters")
def test_a_rerun_restarts_no_further_docker_while_a_container_is_not_back(
    site: Site, lab: Lab, ask: Ask, monkeypatch: pytest.MonkeyPatch
) -> None:
    (_, damaged, last), unit = lab.nodes[:3], "/usr/lib/systemd/system/docker.service"
    once = "test ! -e /data/broken && exec sleep 86400"
    ask(damaged, f"docker run -d --name bystander --restart always -v {DATA}:/data {USERLAND} sh -c '{once}'")
    ask(damaged, f"docker exec bystander touch /data/broken; touch -r {unit} /run/then; touch {unit}")
    ask(last, f"touch -r {unit} /run/then; touch {unit}")
    pid = ask(last, PID)

    def restart(*, yes: bool) -> None:
        with Hosts.of(site, "docker", Mode.APPLY, yes) as hosts:
            DockerDaemon(hosts).apply([steps.service(site)])

    try:
        with pytest.raises(GateRefused, match=rf"(?s)bystander.*data in .*{DATA}"):
            restart(yes=False)
        with monkeypatch.context() as impatient:
            impatient.setattr(DockerDaemon, "patience", 15.0)
            for _run in range(2):
                with pytest.raises(CheckFailed, match=r"bystander \(\S+\) did not come back"):
                    restart(yes=True)
                assert ask(last, PID) == pid
        ask(damaged, f"rm {DATA}/broken; docker restart bystander")
        restart(yes=True)
        assert ask(last, PID) != pid
        assert [ask(node, f"ls {AWAITED} 2>/dev/null || true") for node in (damaged, last)] == ["", ""]
    finally:
        ask(damaged, f"docker rm -f bystander; rm -rf {DATA}")
        for node in (damaged, last):
            ask(node, f"touch -r /run/then {unit}; rm -f {AWAITED}")


# Containers as steps

PASSWORD = "kept-out-of-sight-7"
DATA = "/opt/docker-test"
CLIENT = "/opt/centos7/bin/docker"
RECORD = f"""
mkdir -p /opt/centos7/aside; mv {CLIENT} /opt/centos7/aside/docker
cat >{CLIENT} <<'END'
#!/bin/sh
printf '%s\\n' "$*" >>/run/docker-arguments
exec /opt/centos7/aside/docker "$@"
END
chmod +x {CLIENT}
"""
"""Records the arguments of Docker's client in SSH sessions, which everyone on the host can read."""


@pytest.fixture
def node(lab: Lab, ask: Ask) -> Iterator[Node]:
    node = lab.nodes[1]
    ask(node, RECORD)
    yield node
    ask(node, f"mv /opt/centos7/aside/docker {CLIENT}")
    ask(node, f"docker rm -fv shop shop.replaced 2>/dev/null; rm -rf {DATA} /run/docker-arguments; true")


@pytest.mark.long(part="chapters")
@pytest.mark.failing_start
def test_a_container_is_created_started_and_replaced(
    site: Site, node: Node, ask: Ask, emitted: list[events.Event]
) -> None:
    register(PASSWORD)
    shop = Container(
        "shop",
        USERLAND,
        ports={8390: 80},
        environment={"GREETING": "hello", "SHOP_PASSWORD": Secret(PASSWORD)},
        volumes={DATA: "/data"},
        command=("sh", "-c", "echo $GREETING >>/data/log; trap 'exit 0' TERM; while :; do sleep 0.2; done"),
        gate=RECREATE,
    )

    def run(step: Container, mode: Mode = Mode.APPLY, *, yes: bool = False) -> tuple[str, str]:
        with Hosts.of(site, mode=mode, yes=yes) as hosts:
            (result,) = hosts.only(node.name).apply([step])
        return result.status.value, result.summary

    container = "docker inspect -f '{{.Id}} {{.State.Running}}' shop"
    assert run(shop, Mode.PLAN) == ("would change", "create and start")
    assert ask(node, "docker ps -aq --filter name=shop") == ""
    assert run(shop) == ("changed", "create and start")
    assert run(shop) == ("ok", "")
    first = ask(node, container)
    ask(node, "docker stop shop")
    assert run(shop) == ("changed", "start")
    assert ask(node, container) == first
    assert run(replace(shop, restart="no")) == ("changed", "set the restart policy")

    # A replacement needs an approval, keeps the data, and is undone if the new container does not stay up.
    other = replace(shop, environment={"GREETING": "good bye", "SHOP_PASSWORD": Secret(PASSWORD)})
    with pytest.raises(GateRefused, match=RECREATE):
        run(other)
    broken = replace(shop, command=("sh", "-c", "echo flag provided but not defined >&2; exit 2"))
    with pytest.raises(ApplyFailed, match=r"(?s)does not stay up.*flag provided but not defined.*rolled back"):
        run(broken, yes=True)
    assert ask(node, container) == first
    assert run(other, yes=True) == ("changed", "replace")
    assert ask(node, container) != first
    greetings = ask(node, f"cat {DATA}/log").splitlines()
    assert (greetings[0], greetings[-1]) == ("hello", "good bye")
    assert ask(node, "docker ps -a --format '{{.Names}}' --filter name=shop") == "shop"

    arguments = ask(node, "cat /run/docker-arguments")
    assert "-e SHOP_PASSWORD" in arguments
    assert PASSWORD not in arguments
    assert PASSWORD not in str(emitted)
    assert PASSWORD in ask(node, "docker inspect -f '{{json .Config.Env}}' shop")


# Archives


@pytest.mark.long(part="chapters")
def test_images_are_saved_from_an_engine(lab: Lab, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Port 9 of the loopback stands for an image registry that cannot be reached."""
    monkeypatch.setenv("DOCKER_HOST", lab.engine.address)
    repository = f"runbook-test-{lab.directory.id}/saved"
    tag, unreachable, zeros = f"{repository}:1", "127.0.0.1:9/none:1", "0" * 64
    content = pack({"hello": Entry(b"there", 0o644)})
    lab.engine.client.api.import_image_from_data(content, repository=repository, tag="1")
    (tmp_path / "site.yml").write_text(
        "name: t\nhosts: [{name: node1, address: 198.51.100.11, roles: [docker]}]\nimages:\n"
        f'  saved: {{tag: "{tag}", file: saved.tar, sha256: "{zeros}"}}\n'
        f'  none: {{tag: "{unreachable}", file: none.tar, sha256: "{zeros}"}}\n'
    )
    site = Site.load(tmp_path / "site.yml")
    try:
        (saved,) = images.save(site, ["saved"], pull=False)
        assert archived_id(tmp_path / "saved.tar", tag) == lab.engine.client.images.get(tag).id
        assert saved.sha256 in images.lines([saved])
        with pytest.raises(ImageUnavailable, match=r"127\.0\.0\.1:9/none:1: .*refused"):
            list(images.save(site, ["none"]))
        assert not (tmp_path / "none.tar").exists()
    finally:
        lab.engine.client.images.remove(tag)
