"""Logins that OpenSSH manages: jump hosts, proxies, passphrases, agents, and certificates of users and hosts."""

import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import paramiko
import pytest
import yaml

from runbook._util.concurrency import poll
from runbook.errors import AuthenticationRefused, HostKeyRevoked, HostKeyUnknown, HostUnreachable
from runbook.hosts.ssh.connection import connect
from runbook.hosts.ssh.login import Login
from runbook.hosts.ssh.transport import private_key
from runbook.site import Site
from tests.support.hosts.loopback import Fleet, host_key, running
from tests.support.hosts.ssh_server import CertifiedKey

PASSPHRASE = "correct horse battery"
NETCAT = """
import os, select, socket, sys
open(sys.argv[3], "w").write(str(os.getpid()))
peer = socket.create_connection((sys.argv[1], int(sys.argv[2])))
while True:
    if peer in select.select([0, peer], [], [])[0]:
        sys.stdout.buffer.write(peer.recv(65536)); sys.stdout.flush()
    else:
        peer.sendall(os.read(0, 65536))
"""


@pytest.fixture
def fleet(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Fleet]:
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.delenv("SSH_AUTH_SOCK", raising=False)
    monkeypatch.chdir(tmp_path)
    with running(tmp_path, 3) as hosts:
        yield hosts


@pytest.fixture
def agent(fleet: Fleet, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    with tempfile.TemporaryDirectory() as directory:
        monkeypatch.setenv("SSH_AUTH_SOCK", f"{directory}/agent")
        with subprocess.Popen(["ssh-agent", "-D", "-a", f"{directory}/agent"], stdout=subprocess.PIPE) as process:
            try:
                assert process.stdout is not None
                assert process.stdout.readline()  # printed once it listens
                yield
            finally:
                process.kill()


def keygen(*words: str) -> None:
    subprocess.run(["ssh-keygen", "-q", *words], check=True, capture_output=True)


def new_key(name: str, kind: str = "ed25519") -> paramiko.PKey:
    keygen("-t", kind, "-N", "", "-f", name, *(("-b", "2048") if kind == "rsa" else ()))
    return private_key(Path(name).absolute())


def login(fleet: Fleet, text: str = "", **ssh: Any) -> Login:
    """Return the login of node1, whose advertised address is not the one that SSH uses."""
    blocks = "".join(f"Host {name}\n HostName {s.address}\n Port {s.port}\n" for name, s in fleet.servers.items())
    keys = "" if "IdentityFile" in text else " IdentityFile ~/id\n"
    Path("config").write_text(f"{text}\n{blocks}Host *\n UserKnownHostsFile ~/absent ~/known_hosts\n{keys}")
    host = {"name": "node1", "address": "127.0.0.99", "roles": ["docker"], "ssh": {"alias": "node1"}}
    data = {"name": "s", "ssh": {"config": "config", **ssh}, "hosts": [host]}
    return Login.of(Site.parse(yaml.safe_dump(data), fleet.directory / "site.yml").hosts[0])


def log_in(login: Login) -> None:
    with closing(connect(login, 60)) as connection:
        assert connection.transport.is_authenticated()


def test_a_chain_of_jump_hosts_is_followed_and_closed(fleet: Fleet) -> None:
    log_in(login(fleet, "Host node1\n User one\n ProxyJump three@node3,node2\nHost node2\n User two"))
    assert [server.users for server in fleet.servers.values()] == [["one"], ["two"], ["three"]]
    assert fleet["node3"].forwarded == [("127.0.0.2", fleet["node2"].port)]
    assert fleet["node2"].forwarded == [("127.0.0.1", fleet["node1"].port)]
    assert not poll(fleet["node3"].transports[0].is_active, until=lambda active: not active, seconds=60, interval=0.02)


def test_the_jump_host_that_refuses_is_named(fleet: Fleet) -> None:
    fleet["node3"].faults.refuse_key = True
    with pytest.raises(AuthenticationRefused, match=rf"^gateway x@127.0.0.3:{fleet['node3'].port} refused"):
        log_in(login(fleet, "Host node1\n ProxyJump x@node3,node2"))


def test_a_proxy_command_carries_the_connection_and_ends_with_it(fleet: Fleet) -> None:
    Path("netcat.py").write_text(NETCAT)
    log_in(login(fleet, f"ProxyCommand {sys.executable} -I -S netcat.py %h %p %n.pid"))
    with pytest.raises(ProcessLookupError):
        os.kill(int(Path("node1.pid").read_text()), 0)


def test_a_host_key_that_the_proxy_command_fetches_is_known_at_once(fleet: Fleet) -> None:
    Path("netcat.py").write_text(NETCAT)
    fleet.known_hosts.rename("directory")
    log_in(login(fleet, f"ProxyCommand sh -c 'cp directory known_hosts; exec {sys.executable} netcat.py %h %p pid'"))
    assert fleet["node1"].connections == 1


@pytest.mark.parametrize("line", ["KnownHostsCommand /bin/true %H", "StrictHostKeyChecking no"])
def test_an_unknown_key_names_the_option_by_which_ssh_accepts_it(fleet: Fleet, line: str) -> None:
    with pytest.raises(HostKeyUnknown, match=rf"does not follow {line.split()[0]} \(.*config:1\)") as raised:
        log_in(login(fleet, f"{line}\nUserKnownHostsFile /dev/null"))
    assert "add the key to a file that you name in ssh.known_hosts" in str(raised.value.hint)


def test_a_proxy_command_that_fails_is_quoted(fleet: Fleet) -> None:
    with pytest.raises(HostUnreachable, match=r"ProxyCommand in .*config:1.*printed: token expired"):
        log_in(login(fleet, "ProxyCommand sh -c 'echo token expired >&2'"))


def test_a_host_key_is_looked_up_under_its_alias(fleet: Fleet) -> None:
    with pytest.raises(HostKeyUnknown, match=r"^one presents"):
        log_in(login(fleet, "HostKeyAlias one"))
    fleet.known_hosts.write_text(f"one {host_key().get_name()} {host_key().get_base64()}\n")
    log_in(login(fleet, "HostKeyAlias one"))


@pytest.mark.parametrize(("kind", "form"), [("ed25519", "RFC4716"), ("ecdsa", "RFC4716"), ("rsa", "PEM")])
def test_a_passphrase_opens_a_key(fleet: Fleet, monkeypatch: pytest.MonkeyPatch, kind: str, form: str) -> None:
    fleet["node1"].client = new_key("locked", kind)
    keygen("-p", "-a", "1", "-m", form, "-P", "", "-N", PASSPHRASE, "-f", "locked")
    monkeypatch.setenv("RIGHT", PASSPHRASE)
    monkeypatch.setenv("WRONG", "another passphrase")
    log_in(login(fleet, key="locked", passphrase="env:RIGHT"))
    with pytest.raises(AuthenticationRefused, match=r"ssh\.passphrase does not open the key"):
        log_in(login(fleet, key="locked", passphrase="env:WRONG"))


@pytest.mark.usefixtures("agent")
@pytest.mark.parametrize("named", ["8", "8.pub"])
def test_a_named_key_is_taken_from_the_agent_before_its_others(fleet: Fleet, named: str) -> None:
    *_, fleet["node1"].client = map(new_key, "12345678")
    subprocess.run(["ssh-add", "-q", *"12345678"], check=True)
    keygen("-p", "-a", "1", "-P", "", "-N", PASSPHRASE, "-f", "8")
    log_in(login(fleet, f"IdentityFile ~/{named}"))
    assert len(fleet["node1"].offered) == 1


@pytest.mark.usefixtures("agent")
@pytest.mark.parametrize("option", ["IdentitiesOnly yes", "IdentityAgent none"])
def test_the_other_keys_of_the_agent_can_be_withheld(fleet: Fleet, option: str) -> None:
    fleet["node1"].client = new_key("held")
    subprocess.run(["ssh-add", "-q", "held"], check=True)
    log_in(login(fleet))
    with pytest.raises(AuthenticationRefused):
        log_in(login(fleet, option))


@pytest.mark.usefixtures("agent")
@pytest.mark.parametrize("place", ["beside the key", "CertificateFile", "agent"])
@pytest.mark.parametrize(("kind", "old"), [("ed25519", False), ("rsa", False), ("rsa", True)])
def test_a_user_certificate_is_offered(fleet: Fleet, kind: str, old: bool, place: str) -> None:
    server = fleet["node1"]
    server.client, server.needs_certificate, server.openssh_6_6 = new_key("user", kind), True, old
    new_key("ca")
    keygen("-s", "ca", "-I", "someone", "-n", "deploy", "user.pub")
    text = "IdentityFile ~/user"
    if place == "CertificateFile":
        text += f"\nCertificateFile {Path('user-cert.pub').rename('issued').absolute()}"
    elif place == "agent":
        subprocess.run(["ssh-add", "-q", "user"], check=True)
        text = "IdentityFile none"
    log_in(login(fleet, text))


def certify(fleet: Fleet, *options: str, authority: str = "ca") -> None:
    """Give node1 a certificate, and trust only the authority `ca`."""
    for name in {"host", "ca", authority}:
        new_key(name)
    keygen("-s", authority, "-I", "node1", *options, "host.pub")
    fleet["node1"].certified = CertifiedKey(Path("host"))
    fleet.known_hosts.write_text(f"@cert-authority 127.0.0.* {Path('ca.pub').read_text()}")


def test_a_host_certificate_is_accepted_until_its_authority_is_revoked(fleet: Fleet) -> None:
    certify(fleet, "-h", "-n", "other,127.0.0.1")
    log_in(login(fleet))
    fleet.known_hosts.write_text(f"{fleet.known_hosts.read_text()}@revoked * {Path('ca.pub').read_text()}")
    with pytest.raises(HostKeyRevoked):
        log_in(login(fleet))


@pytest.mark.parametrize(
    ("options", "authority", "defect"),
    [
        (("-h", "-n", "other"), "ca", "is for 'other', not for '127.0.0.1'"),
        (("-h", "-V", "-2d:-1d"), "ca", "expired on"),
        (("-h", "-V", "+1d:+2d"), "ca", "is not valid yet"),
        (("-n", "127.0.0.1"), "ca", "is a user certificate"),
        (("-h",), "stranger", "is signed by an authority that is not listed"),
    ],
)
def test_an_invalid_host_certificate_is_refused(
    fleet: Fleet, options: tuple[str, ...], authority: str, defect: str
) -> None:
    certify(fleet, *options, authority=authority)
    with pytest.raises(HostKeyUnknown, match=f"its certificate {defect}"):
        log_in(login(fleet))
    assert not fleet["node1"].offered


def test_a_host_certificate_that_was_changed_is_refused(fleet: Fleet) -> None:
    certify(fleet, "-h", "-n", "127.0.0.2")
    key = fleet["node1"].certified
    assert key is not None
    key.blob = key.blob.replace(b"127.0.0.2", b"127.0.0.1")
    with pytest.raises(HostKeyUnknown, match="its certificate has a wrong signature"):
        log_in(login(fleet))
