"""Logins: keys of every type with old and new servers, gateways, and a named error for each refusal."""

import base64
import socket
import struct
import subprocess
import tempfile
import threading
import time
from collections.abc import Iterator
from pathlib import Path

import fabric
import paramiko
import pytest
from cryptography.hazmat.primitives.asymmetric import ec

from runbook._util.concurrency import run_concurrently
from runbook.errors import AuthenticationRefused, HostKeyUnknown, HostUnreachable, LoginShellFailed
from runbook.hosts.ssh import session as session_module
from runbook.hosts.ssh.connection import Gateway, connect
from runbook.hosts.ssh.login import Login
from runbook.hosts.ssh.session import SshSession
from tests.support.hosts.loopback import Fleet, ask, keep_state_at_home, rsa_key, running, within
from tests.support.hosts.ssh_server import Faults, SshServer

OLD = ["old", "new"]
"""An sshd of OpenSSH 6.6.1, and one that announces the algorithms that it supports."""


# connections


def test_a_connection_that_was_closed_is_opened_again(server: SshServer, session: SshSession) -> None:
    ask(session, ":")
    server.drop()
    assert ask(session, "echo back").out == "back\n"
    assert server.connections == 2


def test_a_connection_that_died_unnoticed_is_opened_again(server: SshServer, session: SshSession) -> None:
    ask(session, ":")
    server.faults = Faults(refuse_channels=True, times=1)
    assert ask(session, "echo back").out == "back\n"
    assert server.connections == 2


def test_a_refused_channel_leaves_the_others_working(server: SshServer, session: SshSession) -> None:
    """sshd refuses a channel beyond MaxSessions."""
    held = []
    for _ in range(2):
        held.append(session.start("{ echo ready; read line; echo $line; }\n", time.monotonic() + 30))
        assert held[-1].makefile().readline() == "ready\n"
        server.faults = Faults(refuse_channels=True, times=1)
        assert ask(session, "echo beside").out == "beside\n"
    assert server.connections == 3
    first, second = (channel.get_transport() for channel in held)

    held[0].close()
    server.faults = Faults(refuse_channels=True, times=1)
    ask(session, ":")
    assert not first.is_active()
    held[1].sendall(b"alive\n")
    assert held[1].makefile().readline() == "alive\n"
    session.close()
    assert not second.is_active()


def test_a_failed_connection_is_retried(server: SshServer, session: SshSession) -> None:
    server.faults.silent = True
    threading.Timer(0.2, lambda: (setattr(server.faults, "silent", False), server.drop())).start()
    assert ask(session, "echo at last").out == "at last\n"


def test_a_refused_connection_is_named(server: SshServer, session: SshSession) -> None:
    server.stop()
    with within(10), pytest.raises(HostUnreachable, match="cannot be reached: Connection refused"):
        ask(session, ":")


def test_a_server_that_sends_malformed_packets_is_named(server: SshServer, session: SshSession) -> None:
    """A list of names (RFC 4253, 7.1) that is not UTF-8 ends paramiko's reader with a UnicodeDecodeError."""
    payload = bytes([20]) + bytes(16) + struct.pack(">I", 1) + b"\xff"
    padding = 8 + -(5 + len(payload) + 8) % 8
    packet = struct.pack(">IB", 1 + len(payload) + padding, padding) + payload + bytes(padding)
    server.faults = Faults(silent=True, greeting=b"SSH-2.0-nonsense\r\n" + packet)
    with pytest.raises(HostUnreachable, match="cannot be reached: the host sent malformed data"):
        ask(session, ":", 1)
    assert server.connections == 1, "a second attempt would have too little time to find the cause"


def test_a_connection_with_altered_packets_is_not_used_again(server: SshServer, session: SshSession) -> None:
    assert ask(session, "echo in").out == "in\n"
    altered = struct.pack(">I", 32) + bytes(32 + 16)  # a packet of AES-GCM with the right length and the wrong key
    server.transports[0].sock.sendall(altered)
    assert ask(session, "echo in again").out == "in again\n"
    assert server.connections == 2


def test_a_server_that_speaks_no_ssh_is_named(server: SshServer, session: SshSession) -> None:
    server.faults.silent = True
    threading.Timer(0.1, server.drop).start()
    with pytest.raises(HostUnreachable, match="cannot be reached"):
        ask(session, ":", 0.5)


def test_the_operators_ssh_configuration_is_ignored(
    fleet: Fleet, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / ".ssh").mkdir()
    (tmp_path / ".ssh" / "config").write_text("Host *\n  HostName 192.0.2.1\n  User other\n  ProxyJump nowhere\n")
    monkeypatch.setenv("HOME", str(tmp_path))
    with fleet.session() as session:
        assert ask(session, "echo in").out == "in\n"


def test_connecting_does_not_change_the_shared_configuration(
    session: SshSession, monkeypatch: pytest.MonkeyPatch
) -> None:
    def merge(config: fabric.Config) -> None:
        pytest.fail("while one thread merges the configuration, it is empty for the others")

    monkeypatch.setattr(fabric.Config, "merge", merge)
    assert ask(session, "echo in").out == "in\n"


# keys


@pytest.fixture(scope="module")
def keys(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A directory of private keys of every type, and RSA and ECDSA in the old and the new format.

    The new format pads a key to a multiple of 8 bytes; that of `unpadded` needs no padding.
    """
    directory = tmp_path_factory.mktemp("keys")
    ecdsa = {
        name: ec.derive_private_key(1 << bit, ec.SECP256R1()) for name, bit in {"ecdsa": 255, "unpadded": 254}.items()
    }
    elliptic = {name: paramiko.ECDSAKey(vals=(key, key.public_key())) for name, key in ecdsa.items()}
    for name, key in {"rsa": rsa_key(), **elliptic}.items():
        for form in ("PEM", "RFC4716"):
            path = str(directory / f"{name}-{form}")
            key.write_private_key_file(path)
            subprocess.run(
                ["ssh-keygen", "-q", "-p", "-m", form, "-N", "", "-f", path], check=True, capture_output=True
            )
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(directory / "ed25519")], check=True)
    return directory


@pytest.mark.parametrize("age", OLD)
@pytest.mark.parametrize(
    "name", ["rsa-PEM", "rsa-RFC4716", "ecdsa-PEM", "ecdsa-RFC4716", "unpadded-RFC4716", "ed25519"]
)
def test_keys_of_every_type_log_in_to_every_sshd(
    fleet: Fleet, server: SshServer, keys: Path, name: str, age: str
) -> None:
    public = subprocess.run(["ssh-keygen", "-y", "-f", keys / name], check=True, capture_output=True, text=True).stdout
    algorithm, encoded, *_ = public.split()
    server.client = paramiko.PKey.from_type_string(algorithm, base64.b64decode(encoded))
    server.openssh_6_6 = age == "old"
    with fleet.session(key=str(keys / name)) as session:
        assert ask(session, "echo in").out == "in\n"
    assert server.connections == 1


@pytest.mark.parametrize("age", OLD)
def test_an_rsa_host_key_is_verified(fleet: Fleet, server: SshServer, session: SshSession, age: str) -> None:
    server.keys, server.openssh_6_6 = [rsa_key()], age == "old"
    fleet.know()
    assert ask(session, "echo in").out == "in\n"
    assert server.transports[0].host_key_type == ("ssh-rsa" if age == "old" else "rsa-sha2-512")


@pytest.fixture
def agent(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """ssh-agent, and a home without keys."""
    monkeypatch.setenv("HOME", str(tmp_path))
    with tempfile.TemporaryDirectory() as directory:
        monkeypatch.setenv("SSH_AUTH_SOCK", f"{directory}/agent")
        with subprocess.Popen(["ssh-agent", "-D", "-a", f"{directory}/agent"], stdout=subprocess.DEVNULL) as running:
            while not Path(directory, "agent").exists():
                assert running.poll() is None
                time.sleep(0.01)
            yield tmp_path
            running.terminate()


@pytest.mark.parametrize("age", OLD)
def test_an_rsa_key_of_an_agent_logs_in(fleet: Fleet, server: SshServer, keys: Path, agent: Path, age: str) -> None:
    subprocess.run(["ssh-add", "-q", str(keys / "rsa-PEM")], check=True)
    server.client, server.openssh_6_6 = rsa_key(), age == "old"
    with fleet.session(key=None) as session:
        assert ask(session, "echo in").out == "in\n"


def test_a_login_without_any_key_is_named(fleet: Fleet, agent: Path) -> None:
    with fleet.session(key=None) as session, pytest.raises(AuthenticationRefused, match="no key to offer") as refused:
        ask(session, ":")
    assert "ssh-add" in str(refused.value.hint)


def test_a_default_rsa_key_logs_in_to_an_old_sshd(fleet: Fleet, server: SshServer, keys: Path, agent: Path) -> None:
    (agent / ".ssh").mkdir()
    (agent / ".ssh" / "id_rsa").write_bytes((keys / "rsa-PEM").read_bytes())
    server.client, server.openssh_6_6 = rsa_key(), True
    with fleet.session(key=None) as session:
        assert ask(session, "echo in").out == "in\n"


def test_keys_that_cannot_be_used_are_named(fleet: Fleet, keys: Path, tmp_path: Path) -> None:
    def refusal(name: str) -> str:
        with fleet.session(key=name) as session, pytest.raises(AuthenticationRefused) as refused:
            ask(session, ":")
        assert refused.value.hint
        return refused.value.message

    assert "cannot be read: No such file" in refusal("absent")
    (tmp_path / "garbage").write_text("garbage")
    assert "is not a usable private key" in refusal("garbage")
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "secret", "-f", str(tmp_path / "locked")], check=True)
    assert "is protected by a passphrase" in refusal("locked")
    head, *lines, tail = (keys / "ed25519").read_text().split("\n", 6)
    content = bytearray(base64.b64decode("".join(lines)))
    seed = content.rindex(b"ssh-ed25519") + 11 + 4 + 32 + 4  # behind the public half, which is then that of another key
    content[seed] ^= 1
    (tmp_path / "own").write_text(f"{head}\n{base64.b64encode(content).decode()}\n{tail}")
    assert "is not a usable private key" in refusal("own")


# refusals


def test_a_refused_key_is_offered_once(server: SshServer, session: SshSession) -> None:
    server.faults.refuse_key = True
    with pytest.raises(AuthenticationRefused, match=rf"root@127.0.0.1:{server.port} refused the login"):
        ask(session, ":")
    assert server.connections == 1  # fail2ban counts


def test_an_sshd_that_supports_no_key_of_this_type_is_named(fleet: Fleet, server: SshServer, keys: Path) -> None:
    """A FIPS policy, or PubkeyAcceptedAlgorithms, excludes types."""
    server.disabled = {"pubkeys": ["ssh-rsa", "rsa-sha2-256", "rsa-sha2-512"]}
    message = r"its sshd supports no ssh-rsa key \(it supports ssh-ed25519"
    with fleet.session(key=str(keys / "rsa-PEM")) as session, pytest.raises(AuthenticationRefused, match=message):
        ask(session, ":")


def test_what_an_sshd_announces_is_no_cause_for_a_key_that_is_not_of_rsa(
    server: SshServer, session: SshSession, monkeypatch: pytest.MonkeyPatch
) -> None:
    """CentOS 7's OpenSSH 7.4 announces these two signatures, and accepts other keys too."""
    monkeypatch.setattr("runbook.hosts.ssh.transport.Transport.signatures", ["rsa-sha2-256", "rsa-sha2-512"])
    server.faults.refuse_key = True
    with pytest.raises(AuthenticationRefused, match="authorized_keys") as refused:
        ask(session, ":")
    assert "supports no" not in refused.value.message


def test_an_sshd_that_allows_only_passwords_is_named(server: SshServer, session: SshSession) -> None:
    server.faults.allowed_logins, server.faults.refuse_key = "password", True
    with pytest.raises(AuthenticationRefused, match="its sshd allows password and no public key"):
        ask(session, ":")


def test_the_banner_of_a_refusal_is_shown(server: SshServer, session: SshSession) -> None:
    """OpenSSH sends PAM's message about an account (auth-pam.c, sshpam_get_account) as a banner."""
    server.faults.banner, server.faults.refuse_key = "Your account has expired; please contact your admin\n", True
    with pytest.raises(AuthenticationRefused, match="it printed: Your account has expired") as refused:
        ask(session, ":")
    assert "chage -l" in str(refused.value.hint)


def test_an_sshd_that_ends_the_connection_during_the_login_is_named(server: SshServer, session: SshSession) -> None:
    """OpenSSH does so if PAM denies an expired account ('Access denied by PAM account configuration')."""
    server.faults.end_logins, server.faults.banner = True, "Your account has expired\n"
    with pytest.raises(AuthenticationRefused, match="its sshd ended the connection during the auth") as refused:
        ask(session, ":")
    assert "it printed: Your account has expired" in refused.value.message
    assert "chage -l root" in str(refused.value.hint)
    assert server.connections == 1


NO_SHELL = {
    # util-linux, login-utils/nologin.c
    "nologin": ("echo 'This account is currently not available.'; exit 1", "currently not available", "usermod -s"),
    "false": ("exit 1", "exit status 1; its output: none", "usermod -s"),
    # OpenSSH, session.c (do_child), auth-pam.c
    "expired": (
        "echo 'WARNING: Your password has expired.' >&2; echo 'Password change required but no TTY available.' >&2; "
        "exit 1",
        "your password has expired",
        "`passwd root`",
    ),
    "ForceCommand": ("echo up 3 days", "exit status 0; its output: up", "ForceCommand"),
    "a menu": ("echo Welcome; echo '1) status'; exit 0", "Welcome", "ForceCommand"),
    "the status of a refused sudo": ("echo no; exit 97", "exit status 97; its output: no", "ForceCommand"),
}


@pytest.mark.parametrize("case", NO_SHELL)
def test_a_login_without_a_shell_is_named(server: SshServer, session: SshSession, case: str) -> None:
    server.faults.login_shell, cause, hint = NO_SHELL[case]
    message = rf"(?i)node1: root@127.0.0.1:{server.port} accepted the login but started no shell: [^\0]*{cause}"
    with pytest.raises(LoginShellFailed, match=message) as refused:
        ask(session, "touch made")
    assert hint in str(refused.value.hint)
    assert not (server.home / "made").exists()


@pytest.mark.parametrize(
    ("faults", "message"),
    [(Faults(refuse_commands=True), "refused to run a command"), (Faults(refuse_sessions=True), "opened no session")],
)
def test_an_sshd_that_runs_nothing_is_named(
    server: SshServer, session: SshSession, faults: Faults, message: str
) -> None:
    server.faults = faults
    with pytest.raises(LoginShellFailed, match=f"sshd {message}"):
        ask(session, ":")


def test_at_most_64_connections_are_set_up_at_once(session: SshSession, monkeypatch: pytest.MonkeyPatch) -> None:
    together = threading.Barrier(65, timeout=0.5)
    monkeypatch.setattr("fabric.Connection.open", lambda _: together.wait())
    with pytest.raises(threading.BrokenBarrierError):
        run_concurrently(lambda _: connect(session.login, 5), range(65), workers=65)


# gateways


@pytest.fixture
def behind(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Fleet]:
    """Hosts of which node1 is the gateway to the others."""
    keep_state_at_home(monkeypatch)
    with running(tmp_path, 3) as fleet:
        yield fleet


def sessions_behind(fleet: Fleet) -> list[SshSession]:
    gateway = {"address": fleet["node1"].address, "port": fleet["node1"].port, "user": "jump", "key": "id"}
    site = fleet.site(ssh={"gateway": gateway})
    logins = {host.name: Login.of(host) for host in site.hosts}
    shared = Gateway(logins["node2"].gateway)  # type: ignore[arg-type]
    return [SshSession(name, login, shared) for name, login in logins.items() if name != "node1"]


def test_hosts_behind_a_gateway_share_its_connection(behind: Fleet) -> None:
    sessions = sessions_behind(behind)
    for session in sessions:
        assert ask(session, "pwd").out == f"{behind[session.name].home}\n"
        session.close()
    assert (behind["node1"].connections, behind["node1"].commands) == (1, [])


def test_an_old_gateway_and_an_old_host_are_reached(behind: Fleet) -> None:
    for server in behind.servers.values():
        server.openssh_6_6 = True
        server.keys = [rsa_key()]
    behind.know()
    assert ask(sessions_behind(behind)[0], "echo in").out == "in\n"


def test_a_host_that_the_gateway_cannot_reach_is_named(behind: Fleet) -> None:
    first, second = sessions_behind(behind)
    behind["node1"].refused_destinations.add((behind["node2"].address, behind["node2"].port))
    with pytest.raises(HostUnreachable, match=r"by way of jump@127\.0\.0\.1.*Administratively prohibited"):
        ask(first, ":", 0.5)
    assert ask(second, "echo in").out == "in\n"


def test_the_host_keys_of_gateway_and_host_are_checked(behind: Fleet) -> None:
    behind.know([behind["node1"]])
    with pytest.raises(HostKeyUnknown, match=rf"\[127.0.0.2\]:{behind['node2'].port} presents"):
        ask(sessions_behind(behind)[0], ":")
    behind.know([behind["node2"]])
    with pytest.raises(HostKeyUnknown, match=r"gateway .*127\.0\.0\.1"):
        ask(sessions_behind(behind)[0], ":")


def test_a_silent_gateway_is_awaited_once(behind: Fleet, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(session_module, "CONNECT_TIMEOUT", 0.5)
    behind["node1"].faults.silent = True
    with within(5):
        for session in sessions_behind(behind):
            with pytest.raises(HostUnreachable, match=r"gateway jump@127\.0\.0\.1"):
                ask(session, ":")
    assert behind["node1"].connections == 1


def test_a_host_is_reached_again_after_its_gateway_dropped_it(behind: Fleet) -> None:
    session = sessions_behind(behind)[0]
    assert ask(session, "echo in").out == "in\n"
    behind["node1"].drop()
    assert ask(session, "echo in again").out == "in again\n"


def test_a_host_is_reached_again_after_its_gateway_died_unnoticed(behind: Fleet) -> None:
    """The thread of a dead connection notices it after a moment; until then everything sent through it fails."""
    login = sessions_behind(behind)[0].login
    assert login.gateway is not None
    gateway = Gateway(login.gateway)
    session = SshSession("node2", login, gateway)
    assert ask(session, "echo in").out == "in\n"
    gateway.connection(5).transport.sock.shutdown(socket.SHUT_WR)
    assert ask(session, "echo in again").out == "in again\n"
