"""The lab: what its nodes, packages and images offer the chapters, and how `up` repairs it."""

import hashlib
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import paramiko
import pytest
from click.testing import CliRunner

import rehearsal as labs
from rehearsal import Lab, Node, Output, cli, engine, images, keys, nodes, rpms
from rehearsal.archive import Entry, pack
from rehearsal.directory import LabDirectory
from rehearsal.errors import LabError
from runbook._util.shell_text import quote
from runbook.hosts.ssh.login import Login
from runbook.hosts.ssh.session import SshSession
from runbook.hosts.ssh.shell import Piece
from runbook.site import Site
from tests.support.lab.asking import Ask, wait_for

pytestmark = pytest.mark.lab

ZK = "/usr/hdp/2.4.0.0-169/zookeeper/bin/zkServer.sh"


@pytest.fixture
def directory(lab: Lab) -> LabDirectory:
    return lab.directory


@pytest.fixture(scope="module")
def clean_node(lab: Lab) -> Node:
    """The last node, recreated once. Each test removes what it adds."""
    node = lab.nodes[-1]
    lab.reset(node)
    return node


def containers(lab: Lab) -> dict[str, tuple[str, str]]:
    """Return each node's container, and when it was started."""
    present = {node.name: lab.engine.client.containers.get(node.container) for node in lab.nodes}
    return {name: (str(container.id), container.attrs["State"]["StartedAt"]) for name, container in present.items()}


def connect(node: Node, directory: LabDirectory, user: str = "root") -> paramiko.SSHClient:
    """Connect by SSH, and refuse host keys that are not in known_hosts."""
    client = paramiko.SSHClient()
    client.load_host_keys(str(directory.known_hosts))
    client.set_missing_host_key_policy(paramiko.RejectPolicy())
    client.connect(
        node.address, username=user, key_filename=str(directory.user_key), look_for_keys=False, allow_agent=False
    )
    return client


def run(client: paramiko.SSHClient, command: str, *, stdin: str = "", terminal: bool = False) -> tuple[int, str]:
    """Run a command over SSH. Return its exit status and standard output."""
    to_command, stdout, _ = client.exec_command(command, get_pty=terminal)
    to_command.write(stdin)
    to_command.channel.shutdown_write()
    output = stdout.read().decode().strip()
    return stdout.channel.recv_exit_status(), output


# up


def test_up_changes_nothing_that_is_right(lab: Lab, directory: LabDirectory) -> None:
    before = containers(lab)
    index = directory.packages / "current" / "index.json"
    files = [lab.site_file, directory.user_key, directory.operator_password, index]
    written = [path.stat().st_mtime_ns for path in files]
    stages: list[str] = []
    with labs.up(progress=stages.append) as current:
        assert current.nodes == lab.nodes
        assert containers(current) == before
    assert stages == ["starting the nodes"]
    assert [path.stat().st_mtime_ns for path in files] == written


@pytest.mark.long(part="chapters")
def test_up_restarts_nodes_that_are_stopped_killed_or_silent(
    lab: Lab, ask: Ask, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(nodes, "SILENCE", 1)
    stopped, killed, silent = lab.nodes
    ask(stopped, "echo kept >/root/kept")
    lab.stop(stopped)
    for node in (killed, stopped):
        assert CliRunner().invoke(cli.lab, ["kill", node.name]).output == f"{node.name} is off.\n"
    ask(silent, "systemctl stop ssh.service")
    assert [status.state for status in labs.status(lab)] == ["exited", "exited", "running"]
    with labs.up() as current:
        assert [(status.state, status.ssh) for status in labs.status(current)] == [("running", True)] * 3
    assert ask(stopped, "cat /root/kept; rm /root/kept") == "kept"


@pytest.mark.long(part="chapters")
def test_up_creates_nodes_that_are_missing_or_incomplete(lab: Lab, directory: LabDirectory) -> None:
    missing, incomplete, _ = lab.nodes
    client = lab.engine.client
    client.containers.get(missing.container).remove(force=True, v=True)
    container = client.containers.get(incomplete.container)
    labels, image = {**container.labels, "runbook.lab.shape": "?"}, container.attrs["Config"]["Image"]
    container.remove(force=True, v=True)
    client.containers.create(image, name=incomplete.container, hostname=incomplete.name, labels=labels)
    with labs.up():
        for node in (missing, incomplete):
            with connect(node, directory) as ssh:
                assert run(ssh, "hostname") == (0, node.name)


@pytest.mark.long(part="chapters")
def test_up_repairs_a_killed_engine_while_the_nodes_run(lab: Lab, directory: LabDirectory) -> None:
    if not lab.engine.ours:
        pytest.skip("the engine belongs to this machine")
    before = containers(lab)
    pid = engine.process(directory, "dockerd")
    assert pid is not None
    os.kill(pid, signal.SIGKILL)

    def refuses() -> bool:  # the socket closes after the process has lost its command line
        with socket.socket(socket.AF_UNIX) as connection:
            return connection.connect_ex(str(directory.socket)) != 0

    wait_for(lambda: engine.process(directory, "dockerd") is None and refuses())
    # A killed engine leaves its socket, and pid files whose pids another process may have by now.
    assert directory.socket.exists()
    (directory.runtime / "docker.pid").write_text(str(os.getpid()))
    wait_for(lambda: engine.process(directory, "containerd") is None)
    (directory.runtime / "exec" / "containerd" / "containerd.pid").write_text(str(os.getpid()))
    with labs.up() as current:
        assert containers(current) == before
        assert [status.ssh for status in labs.status(current)] == [True] * 3


def test_an_engine_with_containers_of_others_is_not_removed(
    lab: Lab, directory: LabDirectory, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    if not lab.engine.ours:
        pytest.skip("the engine belongs to this machine")
    before = containers(lab)
    home = LabDirectory(tmp_path / "other")
    for copied in ("packages", "images"):  # else the other lab would build them
        shutil.copytree(directory.path / copied, home.path / copied, symlinks=True)
    with monkeypatch.context() as elsewhere:
        elsewhere.setenv("DOCKER_HOST", lab.engine.address)
        elsewhere.setenv("RUNBOOK_LAB_DIR", str(home.path))
        elsewhere.setenv("RUNBOOK_LAB_SITE", str(tmp_path / "other.yml"))
        with labs.up(1) as other:
            assert not {node.address for node in other.nodes} & {node.address for node in lab.nodes}
            guest = other.nodes[0].container
            repository = f"runbook-lab-{other.directory.id}/userland"
            content = pack({"a": Entry(b"", 0o644)})
            lab.engine.client.api.import_image_from_data(content, repository=repository, tag="1")
        with monkeypatch.context() as here:
            here.delenv("DOCKER_HOST")
            here.setenv("RUNBOOK_LAB_DIR", str(directory.path))
            with pytest.raises(LabError, match=f"others have containers on the lab's engine:.* {guest}"):
                labs.down(everything=True)
        assert labs.down(everything=True) == 1
    assert not (tmp_path / "other.yml").exists()
    assert not home.images.exists()
    assert not lab.engine.client.images.list(repository)
    assert containers(lab) == before


def test_the_parameter_file_describes_the_nodes(lab: Lab) -> None:
    site = Site.load(lab.site_file)
    assert site.name == lab.directory.site
    assert [(host.name, str(host.address)) for host in site.hosts] == [(node.name, node.address) for node in lab.nodes]


# Nodes


def test_nodes_have_booted_without_a_failed_service(lab: Lab, ask: Ask) -> None:
    for node in lab.nodes:
        assert ask(node, "cat /proc/1/comm") == "systemd"
        assert ask(node, "systemctl is-system-running") == "running"
        assert ask(node, "systemctl is-active ssh rsyslog").split() == ["active", "active"]


def test_nodes_are_separate_machines_that_know_each_other(lab: Lab, ask: Ask) -> None:
    assert len({ask(node, "cat /etc/machine-id") for node in lab.nodes}) == 3
    for node in lab.nodes:
        for other in lab.nodes:
            assert ask(node, f"getent hosts {other.name}").split()[0] == other.address
            assert ask(node, f"timeout 5 bash -c 'head -n 1 </dev/tcp/{other.name}/22'").startswith("SSH-")


def test_a_node_has_no_route_out_of_the_lab(lab: Lab, ask: Ask) -> None:
    node = lab.nodes[0]
    assert ask(node, "ip route show default") == ""
    unused = "203.0.113.1"  # an address for documentation (RFC 5737)
    assert lab.exec(node, f"nc -w 5 {unused} 80 </dev/null").status != 0
    assert "Network is unreachable" in lab.exec(node, ["ping", "-c1", "-W1", unused]).stderr


def test_the_system_log_is_where_centos_has_it(lab: Lab, ask: Ask) -> None:
    ask(lab.nodes[0], "logger -t lab-test recorded")
    wait_for(lambda: "lab-test: recorded" in ask(lab.nodes[0], "cat /var/log/messages"))


# SSH and sudo


def test_ssh_refuses_the_host_key_of_another_node(lab: Lab, directory: LabDirectory, tmp_path: Path) -> None:
    first, second, _ = lab.nodes
    swapped = LabDirectory(tmp_path)
    shutil.copytree(directory.keys, swapped.keys)
    keys.write_known_hosts(swapped, {second.name: first.address})
    with connect(first, directory) as ssh:
        assert run(ssh, "id -un") == (0, "root")
    with pytest.raises(paramiko.BadHostKeyException):
        connect(first, swapped)


def test_lab_shell_connects_with_the_keys_of_the_lab(lab: Lab) -> None:
    if shutil.which("ssh") is None:
        pytest.skip("no ssh on this machine")
    shell = [sys.executable, "-c", "from runbook.cli import main; main()", "lab", "shell"]
    result = subprocess.run([*shell, "node2", "hostname"], capture_output=True, text=True, check=False)
    assert (result.returncode, result.stdout) == (0, "node2\n"), result.stderr
    unknown = subprocess.run([*shell, "node9"], capture_output=True, text=True, check=False)
    assert unknown.returncode == 1
    assert "the lab has no node node9" in unknown.stderr


def test_deploy_needs_a_terminal_for_sudo_and_operator_a_password(lab: Lab, directory: LabDirectory) -> None:
    node = lab.nodes[0]
    with connect(node, directory, "deploy") as ssh:
        assert run(ssh, "sudo -n id -u 2>&1") == (1, "sudo: sorry, you must have a tty to run sudo")
        assert run(ssh, "sudo -n id -u", terminal=True) == (0, "0")
    with connect(node, directory, "operator") as ssh:
        assert run(ssh, "sudo -n id -u", terminal=True)[0] == 1
        # sudo discards the input that waits on a terminal, so the password comes through a pipe.
        sudo = "IFS= read -r secret; printf '%s\\n' \"$secret\" | sudo -S -p '' id -u"
        status, output = run(ssh, sudo, stdin=f"{directory.operator_password.read_text()}\n", terminal=True)
        assert (status, output.splitlines()[-1]) == (0, "0")
        assert run(ssh, sudo, stdin="wrong\n", terminal=True)[0] == 1


def test_sshd_behaves_like_openssh_6_6_1(lab: Lab) -> None:
    with socket.create_connection((lab.nodes[0].address, 22)) as connection:
        transport = paramiko.Transport(connection)
        transport.connect()
        assert transport.remote_version == "SSH-2.0-OpenSSH_6.6.1"
        # Before 7.2 (kex.c of V_7_2_P1) sshd did not send RFC 8308's server-sig-algs, which announces rsa-sha2.
        assert transport.server_extensions == {}
        transport.close()


def test_the_runbook_falls_back_to_sha1_for_rsa_keys(
    lab: Lab, ask: Ask, directory: LabDirectory, tmp_path: Path
) -> None:
    """OpenSSH 6.6.1 refuses the signatures with SHA-2 that paramiko sends first."""
    node, key, file = lab.nodes[0], paramiko.RSAKey.generate(2048), tmp_path / "id_rsa"
    key.write_private_key_file(str(file))
    ask(node, f"echo 'ssh-rsa {key.get_base64()} of a test' >>/root/.ssh/authorized_keys")
    client = paramiko.SSHClient()
    client.load_host_keys(str(directory.known_hosts))
    try:
        with client, pytest.raises(paramiko.AuthenticationException):
            client.connect(node.address, username="root", pkey=key, look_for_keys=False, allow_agent=False)
        session = SshSession(node.name, Login(node.address, "root", 22, file, directory.known_hosts))
        try:
            frames = session.execute([Piece("0", "id -u")], time.monotonic() + 20).frames
        finally:
            session.close()
        assert frames["0"].out == "0\n"
    finally:
        ask(node, "sed -i '/of a test$/d' /root/.ssh/authorized_keys")


# The profile


@pytest.mark.parametrize("user", ["root", "deploy"])
def test_ssh_sessions_find_the_programs_of_centos_7(lab: Lab, directory: LabDirectory, user: str) -> None:
    posix = "/bin/sh -c 'echo ${BASH_VERSION:+bash} $POSIXLY_CORRECT; set -o | grep posix'"
    outputs = {
        "stat --version": (0, "stat (GNU coreutils) 8.22"),
        "systemctl show --value -p MainPID ssh 2>&1": (1, "systemctl: unrecognized option '--value'"),
        "sync /etc/hosts 2>&1": (0, "sync: ignoring all arguments"),
        "systemctl is-active ssh none-such": (3, "active\nunknown"),
        posix: (0, "bash y\nposix          \ton"),
    }
    with connect(lab.nodes[0], directory, user) as ssh:
        assert {command: run(ssh, command) for command in outputs} == outputs
        if user == "root":  # others may not read the journal
            assert run(ssh, "journalctl -n 1 -u none-such")[1].startswith("-- Logs begin at ")
        sudo = "sudo -n " if user == "deploy" else ""
        assert run(ssh, f"{sudo}stat --cached=never /", terminal=True)[0] == 1


def test_the_profile_does_not_change_the_node_s_own_services(lab: Lab, ask: Ask) -> None:
    node = lab.nodes[0]
    assert ask(node, "command -v systemctl stat") == "/usr/bin/systemctl\n/usr/bin/stat"
    assert ask(node, "systemctl show --value -p LoadState ssh") == "loaded"
    assert "/opt/centos7" not in ask(node, "systemctl show-environment; tr '\\0' '\\n' </proc/1/environ")


@pytest.mark.long(part="chapters")
def test_up_recreates_nodes_with_another_profile_or_shell(lab: Lab, ask: Ask, tmp_path: Path) -> None:
    shell = tmp_path / "bash"
    shutil.copy("/bin/bash", shell)
    before = containers(lab)
    try:
        with labs.up(1, profile="debian") as other:
            assert [str(status.profile) for status in labs.status(other)] == ["debian"]
            assert ask(other.nodes[0], "readlink /bin/sh; ls /opt/centos7 2>&1 || true").splitlines()[0] == "dash"
            assert not containers(other).items() & before.items()
        with labs.up(1, shell=shell) as other:
            (node,) = other.nodes
            assert [str(status.profile) for status in labs.status(other)] == ["centos7 with bash"]
            other.reset(node)
            digest = hashlib.sha256(shell.read_bytes()).hexdigest()
            assert ask(node, "[ ! -L /bin/sh ] && sha256sum </bin/sh").split()[0] == digest
            given = containers(other)
        with labs.up(1, shell=shell) as other:
            assert containers(other) == given
    finally:
        labs.up().close()
    assert [str(status.profile) for status in labs.status(lab)] == ["centos7"] * 3


# Packages


@pytest.mark.long(part="chapters")
def test_yum_and_rpm_install_upgrade_and_remove_a_service(clean_node: Node, ask: Ask) -> None:
    node = clean_node
    assert "runbook-rehearsal.noarch" in ask(node, "yum list --showduplicates runbook-rehearsal")
    ask(node, "yum install -y runbook-rehearsal-1.0")
    assert ask(node, "rpm -q runbook-rehearsal") == "runbook-rehearsal-1.0-1.noarch"
    ask(node, "service runbook-rehearsal start && systemctl enable runbook-rehearsal")
    assert ask(node, "systemctl is-active runbook-rehearsal") == "active"

    ask(node, "rpm -Uvh /opt/lab-repo/current/runbook-rehearsal-1.1-1.noarch.rpm")
    assert ask(node, "cat /usr/share/runbook-rehearsal/version") == "runbook-rehearsal 1.1"
    assert ask(node, "systemctl is-active runbook-rehearsal") == "active"

    ask(node, "rpm -e runbook-rehearsal")
    assert ask(node, "systemctl is-active runbook-rehearsal || true") == "inactive"
    assert "not installed" in ask(node, "rpm -q runbook-rehearsal || true")


def test_every_user_sees_the_same_packages(lab: Lab, ask: Ask) -> None:
    packages = ask(lab.nodes[0], "rpm -qa")
    assert "node-base-1.0-1.noarch" in packages.split()
    assert ask(lab.nodes[0], "runuser -u deploy -- rpm -qa") == packages


def test_nodes_cannot_write_to_the_repository(lab: Lab) -> None:
    assert "Read-only file system" in lab.exec(lab.nodes[0], "touch /opt/lab-repo/current/x").stderr


@pytest.mark.long(part="chapters")
def test_given_packages_replace_those_of_the_lab(
    lab: Lab, ask: Ask, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("RUNBOOK_LAB_PACKAGES", raising=False)
    node = lab.nodes[0]
    # Its file has the name of one that the lab builds, as that of a real mesos-0.28.0 may have.
    current = lab.directory.packages / "current"
    shutil.copy(current / "runbook-rehearsal-1.0-1.noarch.rpm", tmp_path / "runbook-rehearsal-1.1-1.noarch.rpm")
    # `--refresh`, because yum regards metadata as current for a second (lab.repo).
    versions = "yum -q --refresh list --available --showduplicates runbook-rehearsal | grep -o '1\\.[0-9]-1'"
    with labs.up(packages=tmp_path):
        assert ask(node, versions).split() == ["1.0-1"]
    with labs.up():
        assert ask(node, versions).split() == ["1.0-1", "1.1-1"]


@pytest.mark.long(part="chapters")
def test_a_failed_package_build_reports_the_output_of_rpmbuild(
    lab: Lab, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    recipe = tmp_path / "broken"
    recipe.mkdir()
    spec = (rpms.RECIPES / "runbook-rehearsal" / "runbook-rehearsal-1.0.spec").read_text()
    (recipe / "broken.spec").write_text(spec.replace("%install\n", "%install\necho 'nothing to install' >&2; exit 3\n"))
    shutil.copy(rpms.RECIPES / "runbook-rehearsal" / "runbook-rehearsal.service", recipe)
    monkeypatch.setattr(rpms, "RECIPES", tmp_path)
    with pytest.raises(LabError, match=r"could not build the package broken:[^$]*nothing to install"):
        labs.up()
    assert lab.exec(lab.nodes[0], "yum -q list runbook-rehearsal").status == 0, "the repository in use must stay"


# ZooKeeper, as the document found it


@pytest.mark.long(part="chapters")
def test_zookeeper_is_installed_but_not_configured(clean_node: Node, ask: Ask) -> None:
    assert ask(clean_node, "ls -A /var/lib/zookeeper /usr/hdp/2.4.0.0-169/zookeeper/logs | grep -v ':$'; true") == ""
    assert ask(clean_node, "grep -E '^[^#]' /etc/zookeeper/conf/zoo.cfg").split() == [
        "tickTime=2000",
        "initLimit=10",
        "syncLimit=5",
        "dataDir=/var/lib/zookeeper",
        "clientPort=2181",
    ]
    assert ask(clean_node, "ss -Hltn 'sport = 2181 or sport = 8080'") == ""


@pytest.mark.long(part="chapters")
def test_zkserver_start_trusts_the_pid_file(clean_node: Node, ask: Ask) -> None:
    """As in 3.4.6, `start` exits with 0 although ZooKeeper does not run. Chapter 1.3 diagnoses it."""
    ask(clean_node, "printf 1 >/var/lib/zookeeper/zookeeper_server.pid")
    assert "already running as process 1." in ask(clean_node, f"{ZK} start")
    assert ask(clean_node, "ss -Hltn 'sport = 2181'; rm /var/lib/zookeeper/zookeeper_server.pid") == ""


@pytest.mark.long(part="chapters")
def test_zkserver_starts_queries_and_stops_zookeeper(clean_node: Node, lab: Lab, ask: Ask) -> None:
    node = clean_node
    idle = lab.exec(node, f"{ZK} status")
    assert (idle.status, "Error contacting service. It is probably not running." in idle.stdout) == (1, True)

    assert "STARTED" in ask(node, f"{ZK} start")
    wait_for(lambda: ask(node, "echo ruok | nc -w 2 localhost 2181 || true") == "imok")
    assert ask(node, f"{ZK} status") == "Mode: standalone"
    assert "zk_server_state\tstandalone" in ask(node, "echo mntr | nc -w 2 localhost 2181")
    log = ask(node, "cat /usr/hdp/2.4.0.0-169/zookeeper/logs/zookeeper-root-server-node3.log")
    assert "Server environment:zookeeper.version=3.8" in log
    assert ask(node, "ss -Hltn 'sport = 8080'") == "", "the admin server would take Marathon's port"
    pid = ask(node, "cat /var/lib/zookeeper/zookeeper_server.pid")
    assert f"already running as process {pid}" in ask(node, f"{ZK} start")

    assert "STOPPED" in ask(node, f"{ZK} stop")
    wait_for(lambda: lab.exec(node, f"kill -0 {pid}").status != 0)  # `stop` does not wait for the end
    assert "no zookeeper to stop" in ask(node, f"{ZK} stop")
    ask(node, "rm -r /var/lib/zookeeper/* /usr/hdp/2.4.0.0-169/zookeeper/logs/*")


# Docker and the images


@pytest.fixture(scope="module")
def docker_node(lab: Lab, ask: Ask) -> Iterator[Node]:
    """The second node, with Docker and all images of the lab."""
    node = lab.nodes[1]
    lab.reset(node)
    ask(node, "yum install -y docker-engine && systemctl start docker")
    container = lab.engine.client.containers.get(node.container)
    for image in Site.load(lab.site_file).images.values():
        content = image.file.read_bytes()
        assert hashlib.sha256(content).hexdigest() == image.sha256
        container.put_archive("/root", pack({"image.tar.gz": Entry(content, 0o600)}))
        assert ask(node, "docker load -i /root/image.tar.gz") == f"Loaded image: {image.tag}"
    yield node
    lab.reset(node)


@pytest.fixture
def remove_containers(docker_node: Node, ask: Ask) -> Iterator[None]:
    yield
    ask(docker_node, "docker rm -f -v $(docker ps -aq); rm -rf /opt/*-test")


def fetch(node: Node, port: int, path: str = "/") -> tuple[int, str]:
    """Return the status and body of an HTTP answer, or 0 and nothing if no server answers."""
    try:
        with urllib.request.urlopen(f"http://{node.address}:{port}{path}", timeout=5) as answer:
            return answer.status, answer.read().decode()
    except ConnectionError, urllib.error.URLError:
        return 0, ""


@pytest.mark.long(part="chapters")
def test_the_document_s_netcat_loop_answers_repeatedly(lab: Lab, ask: Ask) -> None:
    node = lab.nodes[0]
    loop = 'while true; do ( echo "HTTP/1.0 200 Ok"; echo; echo "Hello World" ) | nc -l $PORT; done'
    pid = ask(node, f"PORT=8401 setsid sh -c '{loop}' >/dev/null 2>&1 & echo $!")
    try:
        for _ in range(3):
            assert wait_for(lambda: fetch(node, 8401)[1]) == "Hello World\n"
    finally:
        ask(node, f"kill -- -{pid}")


@pytest.mark.long(part="chapters")
def test_docker_is_a_service_and_its_version_readable_for_mesos(docker_node: Node, ask: Ask) -> None:
    for command in ("docker --version", "docker -v", "docker -H unix:///var/run/docker.sock --version"):
        assert re.fullmatch(r"Docker version \d+\.\d+\.\d+, build \w+", ask(docker_node, command))
    assert ask(docker_node, "systemctl show -p MainPID --value docker") == ask(docker_node, "pidof dockerd")
    assert ask(docker_node, "docker info -f '{{.Driver}}' 2>/dev/null") == "overlay2"
    assert ask(docker_node, "findmnt -n -o TARGET -T /var/lib/docker") == "/var/lib/docker", "it must be a volume"


@pytest.mark.long(part="chapters")
@pytest.mark.usefixtures("remove_containers")
def test_a_container_returns_after_a_restart_of_docker(docker_node: Node, ask: Ask) -> None:
    serve = r'while true; do printf "HTTP/1.0 200 OK\r\n\r\nhello\n" | nc -l -p 80 >/dev/null; done'
    ask(
        docker_node,
        f"docker run -d --name web --restart always -m 64m -p 8401:80 lab/userland:1 /bin/sh -c '{serve}'",
    )
    wait_for(lambda: fetch(docker_node, 8401) == (200, "hello\n"))
    assert ask(docker_node, "docker exec web cat /sys/fs/cgroup/memory/memory.limit_in_bytes") == str(64 * 1024**2)
    started = ask(docker_node, "docker inspect -f '{{.State.StartedAt}}' web")
    ask(docker_node, "timeout 30 systemctl restart docker")
    wait_for(lambda: fetch(docker_node, 8401) == (200, "hello\n"))
    assert ask(docker_node, "docker inspect -f '{{.State.StartedAt}}' web") > started


@pytest.mark.long(part="chapters")
@pytest.mark.parametrize("command", ["pull", "-H unix:///var/run/docker.sock pull", "run --rm", "create"])
def test_a_missing_image_of_the_lab_is_not_sought_on_docker_hub(
    docker_node: Node, lab: Lab, ask: Ask, command: str
) -> None:
    output = lab.exec(docker_node, f"docker {command} lab/missing:1")
    assert output.status != 0
    assert re.search("not found|No such image", output.stderr)
    assert "registry-1.docker.io" not in output.stderr + ask(docker_node, "journalctl -u docker")


@pytest.mark.long(part="chapters")
def test_all_images_share_the_layer_of_the_userland(docker_node: Node, ask: Ask) -> None:
    layers = [
        json.loads(ask(docker_node, f"docker inspect -f '{{{{json .RootFS.Layers}}}}' {tag}"))
        for tag in images.TAGS.values()
    ]
    assert {image[0] for image in layers} == set(layers[0])


@pytest.mark.long(part="chapters")
@pytest.mark.usefixtures("remove_containers")
def test_mariadb_reads_the_variables_of_the_mysql_image(docker_node: Node, lab: Lab, ask: Ask) -> None:
    root, user = r"""ro\ot'pw"`x""", "te$t %;"
    settings = {"ROOT_PASSWORD": root, "DATABASE": "Bucket_List", "USER": "test", "PASSWORD": user}
    variables = "".join(f"MYSQL_{name}={value}\n" for name, value in settings.items())
    ask(docker_node, f"umask 077; cat >/root/mysql.env <<'END'\n{variables}END")

    def sql(name: str, password: str, statement: str) -> Output:
        call = f"docker exec -e MYSQL_PWD={quote(password)} db mysql -N -h127.0.0.1 -u{name} -e {quote(statement)}"
        return lab.exec(docker_node, call)

    def start(options: str) -> None:
        ask(docker_node, f"docker run -d --name db -m 1024m -v /opt/db-test:/var/lib/mysql {options} lab/mariadb:10.11")
        wait_for(lambda: sql("test", user, "SELECT 1").status == 0)

    start("--env-file /root/mysql.env")
    visible = ask(docker_node, "docker logs db 2>&1; ps -eo args")
    assert root not in visible
    assert user not in visible
    assert sql("test", user, "SHOW DATABASES").stdout.split() == ["Bucket_List", "information_schema"]
    assert sql("root", root, "CREATE TABLE Bucket_List.wish (text TEXT)").status == 0
    assert sql("test", user, "INSERT INTO Bucket_List.wish VALUES ('sleep')").status == 0
    for wrong in ("", "test"):
        assert "Access denied" in sql("root", wrong, "SELECT 1").stderr
    assert ask(docker_node, "docker exec db ps -o user,args").splitlines()[1].split() == ["mysql", "mysqld"]

    # The variables matter only while the data directory is empty.
    ask(docker_node, "docker stop db && docker rm db")
    start("")
    assert sql("test", user, "SELECT text FROM Bucket_List.wish").stdout.split() == ["sleep"]


@pytest.mark.long(part="chapters")
@pytest.mark.usefixtures("remove_containers")
def test_mariadb_repeats_an_interrupted_setup_and_needs_a_password(docker_node: Node, lab: Lab, ask: Ask) -> None:
    refused = lab.exec(docker_node, "docker run --rm lab/mariadb:10.11")
    assert refused.status == 1
    assert "MYSQL_ROOT_PASSWORD is not set" in refused.stderr

    data = "/opt/half-test"
    ask(docker_node, f"mkdir -p {data}/mysql && touch {data}/.being-set-up {data}/mysql/user.frm")
    variables = "-e MYSQL_ROOT_PASSWORD=secret-7"
    ask(docker_node, f"docker run -d --name half -v {data}:/var/lib/mysql {variables} lab/mariadb:10.11")
    query = "docker exec -e MYSQL_PWD=secret-7 half mysql -h127.0.0.1 -uroot -e 'SELECT 1'"
    wait_for(lambda: lab.exec(docker_node, query).status == 0)
    assert "an earlier setup was interrupted" in ask(docker_node, "docker logs half 2>&1")
    assert lab.exec(docker_node, f"test -e {data}/.being-set-up").status == 1


@pytest.mark.long(part="chapters")
@pytest.mark.usefixtures("remove_containers")
def test_the_registry_and_its_web_ui_work_like_the_originals(docker_node: Node, ask: Ask) -> None:
    ask(
        docker_node,
        "docker run -d --name registry -p 8600:5000 -v /opt/registry-test:/var/lib/registry "
        "-e REGISTRY_STORAGE_DELETE_ENABLED=true lab/registry:2.8.2",
    )
    wait_for(lambda: fetch(docker_node, 8600, "/v2/")[0] == 200)
    ask(docker_node, "docker tag lab/userland:1 127.0.0.1:8600/userland:1 && docker push 127.0.0.1:8600/userland:1")
    assert fetch(docker_node, 8600, "/v2/_catalog")[1] == '{"repositories":["userland"]}\n'
    assert ask(docker_node, "ls /opt/registry-test/docker/registry/v2/repositories") == "userland"

    manifests = "http://127.0.0.1:8600/v2/userland/manifests"
    accept = "Accept: application/vnd.docker.distribution.manifest.v2+json"
    head = ask(docker_node, f"curl -sI -H '{accept}' {manifests}/1 | tr -d '\\r' | tr A-Z a-z")
    digest = re.search(r"^docker-content-digest: (\S+)$", head, re.MULTILINE)
    assert digest
    assert ask(docker_node, f"curl -s -o /dev/null -w '%{{http_code}}' -X DELETE {manifests}/{digest[1]}") == "202"
    collected = ask(docker_node, "docker exec registry registry garbage-collect /etc/docker/registry/config.yml")
    assert "0 blobs marked, 3 blobs and 0 manifests eligible for deletion" in collected

    address = f"-e REGISTRY_HOST={docker_node.address} -e REGISTRY_PORT=8600"
    ask(docker_node, f"docker run -d --name page -p 8400:8080 {address} lab/registry-web:0.1")
    wait_for(lambda: f"{docker_node.address}:8600" in fetch(docker_node, 8400)[1])
