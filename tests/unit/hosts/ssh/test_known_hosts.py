"""Host keys: known_hosts files are read like OpenSSH reads them, and every other key is refused."""

import subprocess
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import paramiko
import pytest

from runbook.errors import HostKeyChanged, HostKeyRevoked, HostKeyUnknown, HostUnreachable
from runbook.hosts.ssh.known_hosts import HostKeyPolicy, fingerprint, known_keys
from runbook.hosts.ssh.login import Login
from runbook.hosts.ssh.session import SshSession
from tests.support.hosts.loopback import Fleet, ask, host_key, rsa_key, running
from tests.support.hosts.ssh_server import SshServer


def entry(key: paramiko.PKey) -> str:
    return f"{key.get_name()} {key.get_base64()}"


@cache
def another_key() -> paramiko.PKey:
    return paramiko.ECDSAKey.generate()


KNOWN_HOSTS = {
    "a tab between the fields": "{name}\t{key}",
    "blanks before and a comment behind": " \t {name}   {key} root@node1 of 2016\r",
    "a comment in Latin-1": "# f\xfcr alle\n{name} {key} M\xfcller",
    "a commented line": "# {name} {key}",
    "an asterisk": "*.example.com,[127.0.0.*]:* {key}",
    "a question mark": "[127.0.0.?]:{port} {key}",
    "a question mark is one character": "[127.0.?]:{port} {key}",
    "brackets are no pattern": "[[]127.0.0.1]:* {key}",
    "upper case": "NODE1,{name} {key}",
    "a negation": "*,!{name} {key}",
    "a negation in front": "!{name},* {key}",
    "a negation of another": "*,![127.0.0.2]:* {key}",
    "a negation alone": "!elsewhere {key}",
    "two keys of a type, the first": "{name} {key}\n{name} {other}",
    "two keys of a type, the second": "{name} {other}\n{name} {key}",
    "another key of the type": "{name} {other}",
    "revoked": "@revoked {name} {key}",
    "revoked behind": "{name} {key}\n@revoked * {key}",
    "revoked with a tab": "@revoked\t*\t{kind}\t{base64}\n{name} {key}",
    "another one revoked": "@revoked * {other}\n{name} {key}",
    "revoked for another host": "@revoked elsewhere {key}\n{name} {key}",
    "revoked for the bare address": "@revoked 127.0.0.1 {key}\n{name} {key}",
    "revoked for the port": "@revoked {name} {key}\n127.0.0.1 {key}",
    "a certificate authority": "@cert-authority * {key}",
    "a certificate authority and a key": "@cert-authority * {other}\n{name} {key}",
    "an unknown marker": "@trusted {name} {key}",
    "the bare address": "127.0.0.1 {key}",
    "another key for the bare address": "127.0.0.1 {other}",
    "another port": "[127.0.0.1]:9 {key}",
    "a key of SSH 1": "{name} 1024 35 1234567\n{name} {key}",
    "a type that no library has": "{name} ssh-future AAAA\n{name} {key}",
    "a damaged line": "{name} {kind} AAAA\n{name} {key}",
    "a key under the name of another type": "{name} ssh-rsa {base64}",
    "a hashed name of a wrong form": "|1|A {key}\n|2|A|B {key}\n{name} {key}",
}


@pytest.fixture(scope="module")
def sshd(tmp_path_factory: pytest.TempPathFactory) -> Iterator[SshServer]:
    """A host that all cases ask for its key."""
    with running(tmp_path_factory.mktemp("sshd"), 1) as fleet:
        yield fleet["node1"]


def verdict_of_openssh(server: SshServer, known_hosts: Path) -> type[HostUnreachable] | None:
    """Return how the OpenSSH client of this machine judges the server's key; it has no key to log in."""
    fixed = [f"UserKnownHostsFile={known_hosts}", "GlobalKnownHostsFile=/dev/null", "StrictHostKeyChecking=yes"]
    options = [f"-o{option}" for option in (*fixed, "BatchMode=yes", "IdentityAgent=none", "IdentityFile=none")]
    words = ["ssh", "-F", "none", "-p", str(server.port), *options, "root@127.0.0.1", ":"]
    output = subprocess.run(words, capture_output=True, text=True, check=False).stderr
    if "Host key verification failed" not in output:
        assert "Permission denied" in output
        return None
    revoked, changed = "was revoked" in output, "IDENTIFICATION HAS CHANGED" in output
    return HostKeyRevoked if revoked else HostKeyChanged if changed else HostKeyUnknown


@pytest.mark.parametrize("case", KNOWN_HOSTS)
def test_the_verdict_on_a_host_key_is_that_of_openssh(sshd: SshServer, tmp_path: Path, case: str) -> None:
    key, path = host_key(), tmp_path / "known_hosts"
    values = {"port": sshd.port, "kind": key.get_name(), "base64": key.get_base64()}
    names = {"name": f"[127.0.0.1]:{sshd.port}", "key": entry(key), "other": entry(another_key())}
    path.write_text(KNOWN_HOSTS[case].format(**names, **values) + "\n", encoding="latin-1")
    expected = verdict_of_openssh(sshd, path)

    login = Login("127.0.0.1", "root", sshd.port, None, path)
    policy = HostKeyPolicy(login, known_keys(login))
    if expected is None:
        policy.missing_host_key(paramiko.SSHClient(), "", key)
        return
    with pytest.raises(HostUnreachable) as refusal:
        policy.missing_host_key(paramiko.SSHClient(), "", key)
    assert type(refusal.value) is expected
    assert refusal.value.hint


def test_an_unknown_key_is_refused_with_its_fingerprint(fleet: Fleet, session: SshSession, tmp_path: Path) -> None:
    fleet.know([])
    with pytest.raises(HostKeyUnknown) as refusal:
        ask(session, ":")
    (tmp_path / "key.pub").write_text(f"{entry(host_key())}\n")
    listed = subprocess.run(["ssh-keygen", "-lf", tmp_path / "key.pub"], capture_output=True, text=True, check=True)
    assert f"{host_key().get_name()} {listed.stdout.split()[1]}" in refusal.value.message
    assert str(fleet.known_hosts) in refusal.value.message
    assert "ssh-keygen -lf" in str(refusal.value.hint)
    assert fleet["node1"].commands == []


def test_a_changed_key_is_refused_with_both_fingerprints(fleet: Fleet, server: SshServer, session: SshSession) -> None:
    fleet.known_hosts.write_text(server.known_hosts([another_key()]))
    with pytest.raises(HostKeyChanged) as refusal:
        ask(session, ":")
    assert f"{fingerprint(host_key())} instead of {fingerprint(another_key())}" in refusal.value.message
    assert f"ssh-keygen -R [127.0.0.1]:{server.port}" in str(refusal.value.hint)
    assert server.connections == 1  # without another attempt


def test_the_host_is_asked_for_a_key_of_a_known_type(fleet: Fleet, server: SshServer, session: SshSession) -> None:
    server.keys = [host_key(), rsa_key()]
    fleet.known_hosts.write_text(server.known_hosts([rsa_key()]))
    assert ask(session, "echo in").out == "in\n"


def test_a_host_without_a_key_of_a_known_type_is_refused(fleet: Fleet, server: SshServer, session: SshSession) -> None:
    fleet.known_hosts.write_text(server.known_hosts([rsa_key()]))
    with pytest.raises(HostKeyChanged, match="no host key of a type that"):
        ask(session, ":")


def test_a_key_of_another_type_for_the_bare_address_is_no_change(fleet: Fleet, session: SshSession) -> None:
    fleet.known_hosts.write_text(f"127.0.0.1 {entry(rsa_key())}\n")
    with pytest.raises(HostKeyUnknown, match=r"no host key of a type that .* contains \(ssh-rsa\)"):
        ask(session, ":")


def test_a_revocation_with_a_tab_and_a_blank_counts(fleet: Fleet, session: SshSession) -> None:
    """OpenSSH 9.2 ignores such a line (hostfile.c, check_markers); the stricter reading is the safe one."""
    fleet.known_hosts.write_text(f"@revoked\t* {entry(host_key())}\n* {entry(host_key())}\n")
    with pytest.raises(HostKeyRevoked, match=r"marks as @revoked: ecdsa-sha2-nistp256 SHA256:"):
        ask(session, ":")


def test_a_certificate_authority_is_named_if_no_key_is_known(fleet: Fleet, session: SshSession) -> None:
    fleet.known_hosts.write_text(f"@cert-authority * {entry(host_key())}\n")
    with pytest.raises(HostKeyUnknown, match=r"it presents no certificate \(@cert-authority, line 1\)"):
        ask(session, ":")


def test_hashed_names_are_known(fleet: Fleet, session: SshSession) -> None:
    subprocess.run(["ssh-keygen", "-q", "-H", "-f", str(fleet.known_hosts)], check=True, capture_output=True)
    assert "127.0.0.1" not in fleet.known_hosts.read_text()
    assert ask(session, "echo in").out == "in\n"


def test_a_changed_known_hosts_file_is_read_again(fleet: Fleet, session: SshSession) -> None:
    good = fleet.known_hosts.read_text()
    fleet.know([])
    with pytest.raises(HostKeyUnknown):
        ask(session, ":")
    fleet.known_hosts.write_text(good)
    assert ask(session, "echo in").out == "in\n"


@pytest.mark.parametrize(
    "content",
    [
        None,
        b"[127.0.0.1]:PORT ssh-rsa A\n",
        b"[127.0.0.1]:PORT ecdsa-sha2-nistp256 AAAAE2VjZHNhLXNoYTItbmlzdHAyNTYAAAAIbmlzdHAyNTYAAABB\n",  # cut off
        b"[127.0.0.1]:PORT ssh-rsa AAAAB3NzaC1yc2EAAAABgAAAAAGA\n",  # with a negative number
        b"|1|A|B ssh-rsa A\n",
        b"\xff\xfe\x00",
    ],
)
def test_a_missing_or_damaged_known_hosts_file_is_named(
    server: SshServer, fleet: Fleet, session: SshSession, content: bytes | None
) -> None:
    fleet.known_hosts.unlink()
    if content is not None:
        fleet.known_hosts.write_bytes(content.replace(b"PORT", str(server.port).encode()))
    with pytest.raises(HostKeyUnknown, match=str(fleet.known_hosts)) as refusal:
        ask(session, ":")
    assert "ssh-keyscan" in str(refusal.value.hint)
