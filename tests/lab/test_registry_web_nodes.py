"""Chapter 8 on a node: each fault of 8.3.2 is found, and a web UI of the wrong registry is replaced."""

import urllib.request

import pytest

from rehearsal import Lab, Node
from runbook.errors import GateRefused
from runbook.services.registry_web.chapter import RegistryWeb
from runbook.site import Site
from tests.support.lab.asking import Ask, wait_for
from tests.support.lab.chapters import Open

pytestmark = pytest.mark.usefixtures("rolled_out")

WEB, REGISTRY = "registry-web", "registry"


@pytest.fixture
def node(lab: Lab) -> Node:
    """The node with the registry and its web UI."""
    return lab.nodes[0]


def causes(open_chapter: Open) -> list[str]:
    return [finding.cause for finding in open_chapter(RegistryWeb, "verify").show_diagnosis()]


def run_by_hand(ask: Ask, node: Node, options: str) -> None:
    """Replace the web UI by one with other options, and wait until it answers."""
    ask(node, f"docker rm -f {WEB}; docker run -d --restart always -p 8400:8080 {options} lab/registry-web:0.1")
    status = "curl -s -o /dev/null -w '%{http_code}' http://127.0.0.1:8400/ || :"
    wait_for(lambda: ask(node, status) in ("200", "500"))


def test_the_web_ui_lists_the_registry(node: Node) -> None:
    with urllib.request.urlopen(f"http://{node.address}:8400/", timeout=60) as answer:
        assert ">lab/userland</a>" in answer.read().decode()


@pytest.mark.long(part="chapters")
@pytest.mark.parametrize(
    ("fault", "repair", "cause"),
    [
        (f"docker stop -t 1 {WEB}", f"docker start {WEB}", "web UI: container not running"),
        (f"docker stop -t 1 {REGISTRY}", f"docker start {REGISTRY}", "registry: container not running"),
        (
            "iptables -I INPUT -i docker0 -p tcp --dport 8600 -j REJECT",
            "iptables -D INPUT -i docker0 -p tcp --dport 8600 -j REJECT",
            "a firewall rule blocks connections to a daemon",
        ),
        (
            "iptables -I DOCKER-USER ! -i docker0 -p tcp --dport 8080 -j REJECT",
            "iptables -D DOCKER-USER ! -i docker0 -p tcp --dport 8080 -j REJECT",
            "a firewall rule blocks connections to a daemon",
        ),
    ],
    ids=["web UI", "registry", "network to the registry", "network to this machine"],
)
def test_the_cause_of_a_fault_is_found(
    open_chapter: Open, ask: Ask, node: Node, fault: str, repair: str, cause: str
) -> None:
    ask(node, fault)
    try:
        assert causes(open_chapter) == [cause]
    finally:
        ask(node, repair)
    wait_for(lambda: causes(open_chapter) == [])


@pytest.mark.long(part="chapters")
def test_a_web_ui_of_another_registry_is_replaced_after_an_approval(open_chapter: Open, ask: Ask, node: Node) -> None:
    run_by_hand(ask, node, f"--name {WEB} -e REGISTRY_URL=http://{node.address}:8312/v2")
    container = f"docker ps -q --filter name={WEB}"
    wrong = ask(node, container)
    chapter = open_chapter(RegistryWeb, "verify")
    assert [finding.cause for finding in chapter.show_diagnosis()] == ["web UI: its variables name another registry"]
    assert "it queries port 8312, the registry is" in chapter.check_registry_address().outcome.text
    with pytest.raises(GateRefused, match="recreate-container"):
        open_chapter(RegistryWeb, "apply").run_container()
    assert ask(node, container) == wrong
    chapter = open_chapter(RegistryWeb, "apply", yes=True)
    assert chapter.run_container().changed
    assert chapter.check_repositories().holds


@pytest.mark.long(part="chapters")
def test_a_web_ui_without_a_name_is_taken_over(open_chapter: Open, ask: Ask, node: Node, site: Site) -> None:
    registry = site.registry_address
    variables = f"-e REGISTRY_URL=http://{registry}/v2 -e REGISTRY_NAME={registry} -e REGISTRY_READONLY=true"
    run_by_hand(ask, node, variables)
    container = "docker ps --filter publish=8400 --format '{{.ID}} {{.Names}}'"
    identifier, name = ask(node, container).split()
    (planned,) = open_chapter(RegistryWeb, "plan").run_container()
    assert planned.summary.startswith(f"take over {name}, which publishes port 8400")
    assert open_chapter(RegistryWeb, "apply").run_container().changed
    assert ask(node, container).split() == [identifier, WEB]
