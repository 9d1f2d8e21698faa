"""The cluster behind a bastion: only port 22 of the first node is open to this machine."""

import shlex
import socket
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, chdir, contextmanager
from pathlib import Path

import pytest
from click.testing import CliRunner

from rehearsal import Lab, Node
from runbook._util.concurrency import poll
from runbook.cli import main
from runbook.cluster.cluster import Cluster
from runbook.errors import ForwardingForbidden
from runbook.hosts.presence import Presence, listening
from runbook.hosts.ssh import routes
from runbook.hosts.ssh.port_forward import forward_command
from runbook.pages.board.connections import sources_of
from runbook.services.zookeeper.client import four_letter_word
from runbook.services.zookeeper.questions import zookeeper_ensemble
from runbook.site import Site
from tests.support.lab.asking import Ask
from tests.support.lab.bastion import firewalled
from tests.support.lab.chapters import NOTEBOOKS, Journal, Operate, changed
from tests.support.paths import CHECKOUT

PATIENCE = 120.0


@pytest.fixture
def behind(lab: Lab, site_file: Path, tmp_path: Path) -> Path:
    """The parameters of the shared cluster with the first node as the gateway."""
    gateway = {"address": lab.nodes[0].address, "user": "deploy", "key": str(lab.directory.user_key)}
    return changed(site_file, tmp_path, ssh={"gateway": gateway})


def rollout(site_file: Path, *options: str) -> Journal:
    """Run the command, with a kernel for each chapter, and require that all nine succeed."""
    places = ("--notebooks", str(CHECKOUT / "notebooks"), "--outputs", str(site_file.parent / "outputs"))
    result = CliRunner().invoke(main, ["rollout", str(site_file), *places, *options])
    assert result.exit_code == 0, result.output
    journal = Journal.of(Path(result.stdout.splitlines()[-1]))
    assert len(journal.having("chapter_finished")) == len(NOTEBOOKS)
    return journal


@pytest.mark.long(part="readings")
def test_nine_chapters_are_verified(lab: Lab, ask: Ask, operate: Operate, behind: Path) -> None:
    with firewalled(lab, ask):
        journal = rollout(behind, "--mode", "verify")
    assert "(through SSH)" in str(journal.check("the web UI answers"))


@pytest.mark.long(part="readings")
def test_nine_chapters_are_rolled_out_on_new_nodes(lab: Lab, ask: Ask, behind: Path) -> None:
    lab.reset(*lab.nodes)
    for node in lab.nodes:  # as in the fixture `rolled_out`, for the modules that share the cluster afterwards
        ask(node, "mkdir /etc/mesos-master; echo 3secs > /etc/mesos-master/slave_ping_timeout")
    with firewalled(lab, ask):
        assert rollout(behind, "--mode", "apply", "--yes").steps("changed")
        assert not rollout(behind, "--mode", "apply", "--yes").steps("changed")


@pytest.mark.long(part="readings")
def test_board_reads_all_its_sources(lab: Lab, ask: Ask, operate: Operate, behind: Path) -> None:
    with firewalled(lab, ask), ExitStack() as running:
        sources = sources_of(Site.load(behind), lambda source: None).values()
        for source in sources:
            source.start()
            running.callback(source.join, PATIENCE)
            running.callback(source.close)
        poll(lambda: all(source.reading.current is not None for source in sources), seconds=PATIENCE)
        assert [(source.name, source.reading.error) for source in sources if source.reading.current is None] == []


@pytest.mark.long(part="readings")
def test_forward_command_leads_to_the_service(
    lab: Lab, ask: Ask, operate: Operate, behind: Path, tmp_path: Path
) -> None:
    site = Site.load(behind)
    command = shlex.split(forward_command(site.hosts[1], site.zookeeper.client_port))
    command[3] = command[3].replace(f"localhost:{site.zookeeper.client_port}", "./socket")  # no fixed port in a test
    with firewalled(lab, ask), subprocess.Popen(command, cwd=tmp_path, stdin=subprocess.DEVNULL) as ssh:
        try:
            with socket.socket(socket.AF_UNIX) as client, chdir(tmp_path):
                client.settimeout(PATIENCE)
                assert poll(lambda: client.connect_ex("socket") == 0, seconds=PATIENCE)
                client.sendall(b"srvr")
                assert client.recv(9) == b"Zookeeper"
        finally:
            ssh.kill()


@contextmanager
def no_forwarding(ask: Ask, node: Node) -> Iterator[None]:
    """Forbid forwarding for the keys of root. sshd reads them at each login, so it need not restart."""
    keys = "/root/.ssh/authorized_keys"
    ask(node, f"sed -i 's/^/no-port-forwarding /' {keys}")
    try:
        yield
    finally:
        ask(node, f"sed -i 's/^no-port-forwarding //' {keys}")


def test_refusals_of_the_real_sshd_are_told_apart(
    lab: Lab, ask: Ask, operate: Operate, site_file: Path, tmp_path: Path
) -> None:
    site = Site.load(changed(site_file, tmp_path, ssh={"tunnel": "always"}))
    address, port = site.hosts[1].address, site.zookeeper.client_port
    routes.use(site)
    assert (listening(address, port, PATIENCE), listening(address, 1, PATIENCE)) == (Presence.PRESENT, Presence.ABSENT)
    routes.forget()
    routes.use(site)
    with ExitStack() as forbidden:
        for node in lab.nodes:
            forbidden.enter_context(no_forwarding(ask, node))
        with pytest.raises(ForwardingForbidden, match="node2 forbids forwarding"):
            four_letter_word(address, port, "srvr")
        assert len(zookeeper_ensemble(Cluster(site)).unknown) == len(lab.nodes)
