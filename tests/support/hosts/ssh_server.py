"""SSH servers on loopback addresses that run commands with the real /bin/sh, and have the faults that a test sets.

Each server is one host with its own address, host keys and home directory, in which commands run and SFTP writes. The
directory `bin/` in it comes first in PATH, for doubles of programs. When a connection ends, the pipes of its commands
are closed, but the commands keep running, as with OpenSSH's sshd.
"""

import os
import re
import signal
import socket
import subprocess
import threading
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from pathlib import Path
from types import MappingProxyType, TracebackType
from typing import IO, Any, ClassVar, Self

import paramiko
import psutil
from cryptography.hazmat.primitives import hashes
from paramiko.auth_handler import AuthHandler
from paramiko.pkey import PublicBlob

_MARK = re.compile(rb"^runbook-[0-9a-f]+ (?:begin|end) ", re.MULTILINE)
_RSA_CERTIFICATE = "ssh-rsa-cert-v01@openssh.com"
_DOCKER = '[ "$1" = ps ] && echo CONTAINER ID || { echo "Cannot connect to the Docker daemon." >&2; exit 1; }'
"""A Docker without containers. Those of this machine, such as the lab's nodes, do not belong to these hosts."""
_CHOWN = 'case $1 in (0:0 | root:root) ;; (*) command -p chown "$@";; esac'
"""Without root, the user of the tests stands for the root of these hosts, and keeps the files that are given to it."""


@dataclass
class Faults:
    """The faults of a server, which apply from now on, or the next `times` times."""

    refuse_key: bool = False
    silent: bool = False  # accepts connections, but sends nothing except `greeting`
    greeting: bytes = b""
    frozen: bool = False  # answers no request for a command, like a suspended host
    refuse_channels: bool = False  # like a connection that only one side still considers open
    noise: bytes = b""  # printed before every command on both outputs, like by a login profile
    delay: float = 0.0  # seconds before every command
    hang_after_marks: int | None = None  # the output stops after that many begin and end lines
    drop_after_marks: int | None = None  # the connection is closed
    drop_after_bytes: int | None = None
    drop_at: bytes | None = None  # when the output contains this
    drop_after_exit: bool = False  # after the exit status, but before the output: sshd sends them in any order
    drop_upload_after: int | None = None  # bytes written with SFTP
    refuse_upload: bool = False  # like a full disk
    no_sftp: bool = False
    login_shell: str | None = None  # sh text that replaces every command, like nologin or ForceCommand
    refuse_commands: bool = False
    refuse_sessions: bool = False
    allowed_logins: str = "publickey"
    login_delay: float = 0.0  # seconds before the first answer to a login, like sshd's UseDNS with a dead name server
    questions: tuple[str, ...] = ("Password: ",)  # of keyboard-interactive, one after another
    end_logins: bool = False  # closes the connection at the login, like PAM for a refused account
    banner: str = ""  # sent before the result of the login
    times: int = 1_000_000

    def strike(self) -> bool:
        """Count an occasion; return whether the fault occurs."""
        self.times -= 1
        return self.times >= 0


@dataclass
class Load:
    """The current and the highest number of commands that run concurrently on all servers that share this counter."""

    now: int = 0
    peak: int = 0
    _lock: threading.Lock = field(default_factory=threading.Lock)

    def change(self, by: int) -> None:
        with self._lock:
            self.now += by
            self.peak = max(self.peak, self.now)


@dataclass
class _Progress:
    """The number of begin and end lines that were read from the standard output of a command."""

    marks: int = 0


class _Sha1RsaKey(paramiko.RSAKey):
    """An RSA key with SHA-1 signatures, which paramiko 5 has dropped."""

    HASHES = {**paramiko.RSAKey.HASHES, "ssh-rsa": hashes.SHA1}  # noqa: RUF012 (declared so by paramiko)


class CertifiedKey(paramiko.Ed25519Key):
    """A host key that is presented as the certificate beside its file. paramiko's server has no host certificates."""

    def __init__(self, path: Path) -> None:
        super().__init__(filename=str(path))
        self.blob = PublicBlob.from_file(f"{path}-cert.pub").key_blob

    def asbytes(self) -> bytes:
        return self.blob

    def offer(self, transport: Any) -> None:
        transport.server_key_dict["ssh-ed25519-cert-v01@openssh.com"] = self


class _Transport66(paramiko.Transport):
    """sshd of OpenSSH 6.6.1, the version in CentOS 7.0 to 7.3.

    It supports no rsa-sha2 signatures, neither for host keys nor for logins (V_6_6_P1 myproposal.h; auth2-pubkey.c:
    'unsupported public key algorithm', an ordinary failure), and sends no server-sig-algs (kex.c; added in V_7_4_P1).
    """

    _tables: Any = paramiko.Transport
    _key_info: ClassVar = {**_tables._key_info, "ssh-rsa": _Sha1RsaKey, _RSA_CERTIFICATE: _Sha1RsaKey}
    _preferred_keys = ("ecdsa-sha2-nistp256", "ssh-ed25519", "ssh-rsa")
    _preferred_pubkeys = ("ssh-rsa", "rsa-sha2-512", "rsa-sha2-256", "ecdsa-sha2-nistp256", "ssh-ed25519")
    _preferred_kex = (
        "curve25519-sha256@libssh.org",
        "ecdh-sha2-nistp256",
        "ecdh-sha2-nistp384",
        "ecdh-sha2-nistp521",
        "diffie-hellman-group-exchange-sha256",
    )
    _remote_ext_info = property(lambda self: None, lambda self, value: None)

    def _parse_newkeys(self, message: paramiko.Message) -> None:
        if self.auth_handler is None:
            self.auth_handler = _Auth66(self)
        super()._parse_newkeys(message)  # type: ignore[misc]


class _Auth66(AuthHandler):
    def _generate_key_from_request(self, algorithm: str, blob: bytes) -> paramiko.PKey:
        if algorithm.startswith("rsa-sha2"):
            return paramiko.ECDSAKey.generate()  # matches no key
        key: paramiko.PKey = super()._generate_key_from_request(algorithm, blob)  # type: ignore[misc]
        return key


class SshServer:
    """One SSH host. `client` is the key that may log in, `keys` are the host keys.

    `openssh_6_6` selects the sshd of CentOS 7.0 to 7.3; `disabled` is passed to paramiko as `disabled_algorithms`.
    With `needs_certificate`, the client's key must come with a certificate, whose content is not checked.
    """

    openssh_6_6 = False
    needs_certificate = False
    disabled: Mapping[str, Sequence[str]] = MappingProxyType({})

    def __init__(
        self,
        home: Path,
        client: paramiko.PKey,
        keys: Sequence[paramiko.PKey],
        address: str = "127.0.0.1",
        load: Load | None = None,
    ) -> None:
        self.home = home
        self.client = client
        self.keys = keys
        self.address = address
        self.load = load or Load()
        self.faults = Faults()
        self.certified: CertifiedKey | None = None
        self.connections = 0
        self.commands: list[str] = []
        self.scripts = 0  # a kept shell is one command, and runs many
        self.offered: list[paramiko.PKey] = []
        self.users: list[str] = []
        self.password: str | None = None
        self.passwords: list[str] = []  # all that were received
        self.refused_destinations: set[tuple[str, int]] = set()
        self.forwarded: list[tuple[str, int]] = []
        self.uploaded = 0
        self.ended = threading.Event()
        self.children: list[subprocess.Popen[bytes]] = []
        self._ended_wholly: set[subprocess.Popen[bytes]] = set()
        self.transports: list[paramiko.Transport] = []
        self._sockets: list[socket.socket] = []
        self._threads: list[threading.Thread] = []
        self._socket = socket.create_server((address, 0), backlog=64)
        self.port: int = self._socket.getsockname()[1]
        home.mkdir(parents=True, exist_ok=True)
        (home / "bin").mkdir(exist_ok=True)
        if not (home / "bin" / "docker").exists():
            self.program("docker", _DOCKER)
        if os.getuid() != 0:
            self.program("chown", _CHOWN)
        self.start(self._accept)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, tb: TracebackType | None) -> None:
        self.stop()

    def start(self, action: Callable[..., None], *arguments: object) -> None:
        """Run a function in a thread, which `stop` joins."""
        thread = threading.Thread(target=action, args=arguments, daemon=True)
        self._threads.append(thread)
        thread.start()

    def stop(self) -> None:
        """Close all connections, and kill the commands that still run."""
        if self.ended.is_set():
            return
        self.ended.set()
        self._socket.shutdown(socket.SHUT_RDWR)
        self._socket.close()
        self.drop()
        for child in self.children:
            if child not in self._ended_wholly:
                _signal_group(child, signal.SIGKILL)
            child.wait()
        for thread in self._threads:
            thread.join(10)
            assert not thread.is_alive()

    def drop(self) -> None:
        """Close all connections abruptly."""
        for transport in self.transports:
            transport.close()
        for sock in self._sockets:
            sock.close()

    def known_hosts(self, keys: Iterable[paramiko.PKey] | None = None) -> str:
        """Return the lines for this host in a known_hosts file."""
        return "".join(
            f"[{self.address}]:{self.port} {key.get_name()} {key.get_base64()}\n" for key in keys or self.keys
        )

    def program(self, name: str, text: str) -> None:
        """Install a double of a program, which comes first in PATH."""
        path = self.home / "bin" / name
        path.write_text(f"#!/bin/sh\n{text}\n")
        path.chmod(0o755)

    def _accept(self) -> None:
        while True:
            try:
                sock, _ = self._socket.accept()
            except OSError:
                return
            self.connections += 1
            self._sockets.append(sock)
            if self.faults.silent:
                sock.sendall(self.faults.greeting)
                continue
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            options: Any = {"disabled_algorithms": dict(self.disabled)}
            transport = _Transport66(sock, **options) if self.openssh_6_6 else paramiko.Transport(sock, **options)
            if self.openssh_6_6:
                transport.local_version = "SSH-2.0-OpenSSH_6.6.1"
            for key in self.keys:
                transport.add_server_key(_Sha1RsaKey(key=key.key) if isinstance(key, paramiko.RSAKey) else key)
            if self.certified is not None:
                self.certified.offer(transport)
            transport.set_subsystem_handler("sftp", _SftpServer, _Sftp)
            self.transports.append(transport)
            self.start(self._serve, transport)

    def _serve(self, transport: paramiko.Transport) -> None:
        interface = _Interface(self, transport)
        try:
            transport.start_server(server=interface)
        except EOFError, paramiko.SSHException, OSError:
            return
        accepted = []  # paramiko closes a channel that nothing refers to, even before its request arrives
        while transport.is_active():
            channel = transport.accept(0.05)
            if channel is None:
                continue
            accepted.append(channel)
            if destination := interface.destinations.pop(channel.get_id(), None):
                self.start(_forward, channel, destination)
        for destination in interface.destinations.values():
            destination.close()

    def run(self, channel: paramiko.Channel, command: str) -> None:
        """Run the command of an exec request."""
        self.commands.append(command)
        if self.ended.wait(self.faults.delay):
            return
        self.load.change(+1)
        with ExitStack() as running:
            running.callback(self.load.change, -1)
            self._run(channel, command, running.close)

    def _run(self, channel: paramiko.Channel, command: str, ended: Callable[[], None]) -> None:
        """Run the command. `ended` is called when it has ended or lost its client, before the client is notified."""
        try:
            peer = channel.getpeername()
        except OSError:
            return  # the connection ended before the command began
        environment = {
            "HOME": str(self.home),
            "PATH": f"{self.home}/bin:{os.environ['PATH']}",
            "RUNBOOK_HOST_ROOT": f"{self.home}.root",
            "SSH_CONNECTION": f"{peer[0]} {peer[1]} {self.address} {self.port}",
        }
        if self.faults.noise:
            channel.sendall(self.faults.noise)
            channel.sendall_stderr(self.faults.noise)
        with subprocess.Popen(
            ["/bin/sh", "-c", command if self.faults.login_shell is None else self.faults.login_shell],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            cwd=self.home,
            env=environment,
            start_new_session=True,
            bufsize=0,
        ) as child:
            self.children.append(child)
            assert child.stdin is not None
            assert child.stdout is not None
            assert child.stderr is not None
            progress = _Progress()
            relays = [
                threading.Thread(target=self._feed, args=(channel, child.stdin), daemon=True),
                threading.Thread(target=self._relay, args=(child.stdout, channel, ended, progress), daemon=True),
                threading.Thread(target=_copy, args=(child.stderr, channel.sendall_stderr, progress), daemon=True),
            ]
            for relay in relays:
                relay.start()
            status = child.wait()
            if not _signal_group(child, 0):
                self._ended_wholly.add(child)
            if self.faults.hang_after_marks is not None:
                relays[1].join()
            ended()
            with suppress(EOFError, OSError):  # the client has disconnected
                if status >= 0:
                    channel.send_exit_status(status)
                if self.faults.drop_after_exit and self.faults.strike():
                    self.drop()
                relays[1].join()
                relays[2].join()
                channel.close()
            for relay in relays:
                relay.join()

    def _feed(self, channel: paramiko.Channel, target: IO[bytes]) -> None:
        with target:
            while data := channel.recv(1 << 16):
                self.scripts += data.count(b"\n_main() {\n")
                try:
                    target.write(data)
                except BrokenPipeError:
                    return

    def _relay(
        self, source: IO[bytes], channel: paramiko.Channel, ended: Callable[[], None], progress: _Progress
    ) -> None:
        """Forward the standard output until a fault occurs."""
        faults = self.faults
        send = channel.sendall
        marks = sent = 0
        hangs = faults.hang_after_marks is not None and faults.strike()
        breaks = (faults.drop_after_marks, faults.drop_after_bytes) != (None, None)
        drops = not hangs and breaks and faults.strike()
        with source:
            while not faults.drop_after_exit and (data := source.read(1 << 16)):
                ends = [mark.end() for mark in _MARK.finditer(data)]
                marks += len(ends)
                progress.marks = marks
                sent += len(data)
                try:
                    if hangs and marks >= (faults.hang_after_marks or 0):
                        while not self.ended.wait(0.05) and not channel.closed:
                            pass
                        return
                    if drops and faults.drop_after_bytes is not None and sent > faults.drop_after_bytes:
                        send(data[: len(data) - (sent - faults.drop_after_bytes)])
                        ended()
                        self.drop()
                        return
                    if drops and faults.drop_after_marks is not None and marks >= faults.drop_after_marks:
                        send(_up_to_line(data, ends[faults.drop_after_marks - marks - 1]))
                        ended()
                        self.drop()
                        return
                    if faults.drop_at is not None and faults.drop_at in data and faults.strike():
                        send(_up_to_line(data, data.index(faults.drop_at)))
                        ended()
                        self.drop()
                        return
                    send(data)
                except EOFError, OSError:
                    return  # the client has disconnected: the command gets SIGPIPE


def _up_to_line(data: bytes, position: int) -> bytes:
    """Return `data` up to the end of the line at `position`."""
    end = data.find(b"\n", position)
    return data if end < 0 else data[: end + 1]


def _copy(source: IO[bytes], send: Callable[[bytes], None], progress: _Progress) -> None:
    """Forward the standard error. Without a client, close it once it has caught up with the standard output.

    A script writes each mark to both. A close between the two writes would end it before the piece that a test
    expects to have begun.
    """
    marks = 0
    with source:
        while data := source.read(1 << 16):
            marks += len(_MARK.findall(data))
            try:
                send(data)
            except EOFError, OSError:
                if marks >= progress.marks:
                    return


def _forward(channel: paramiko.Channel, sock: socket.socket) -> None:
    with suppress(EOFError, OSError), channel, sock:
        back = threading.Thread(target=_pump, args=(sock.recv, channel.sendall, channel.close), daemon=True)
        back.start()
        _pump(channel.recv, sock.sendall, lambda: sock.shutdown(socket.SHUT_RDWR))
        back.join()


def _pump(receive: Callable[[int], bytes], send: Callable[[bytes], object], end: Callable[[], object]) -> None:
    try:
        while data := receive(1 << 16):
            send(data)
        end()
    except EOFError, OSError:
        return


class _Interface(paramiko.ServerInterface):
    """The permissions of one connection."""

    def __init__(self, server: SshServer, transport: paramiko.Transport) -> None:
        self.server = server
        self.transport = transport
        self.destinations: dict[int, socket.socket] = {}
        self.delay = server.faults.login_delay
        self.questions: list[str] = []

    def _wait_for_dns(self) -> None:
        delay, self.delay = self.delay, 0.0
        self.server.ended.wait(delay)

    def check_auth_none(self, username: str) -> int:
        self._wait_for_dns()
        return paramiko.AUTH_FAILED

    def check_auth_password(self, username: str, password: str) -> int:
        self.server.passwords.append(password)
        if self.server.faults.end_logins:
            self.transport.sock.close()
        return paramiko.AUTH_SUCCESSFUL if password == self.server.password else paramiko.AUTH_FAILED

    def check_auth_interactive(self, username: str, _submethods: str) -> paramiko.InteractiveQuery:
        self.questions = list(self.server.faults.questions)
        return paramiko.InteractiveQuery("", "", (self.questions.pop(0), False))

    def check_auth_interactive_response(self, responses: list[str]) -> int | paramiko.InteractiveQuery:
        result = self.check_auth_password("", responses[0])
        if self.questions:
            return paramiko.InteractiveQuery("", "", (self.questions.pop(0), False))
        return result

    def get_allowed_auths(self, username: str) -> str:
        return self.server.faults.allowed_logins

    def get_banner(self) -> tuple[str, str]:
        return self.server.faults.banner, "en"

    def check_auth_publickey(self, username: str, key: paramiko.PKey) -> int:
        self._wait_for_dns()
        if self.server.faults.end_logins:
            self.transport.sock.close()
        self.server.offered.append(key)
        self.server.users.append(username)
        certified = key.public_blob is not None or not self.server.needs_certificate
        known = key == self.server.client and certified and not self.server.faults.refuse_key
        return paramiko.AUTH_SUCCESSFUL if known else paramiko.AUTH_FAILED

    def check_channel_request(self, kind: str, chanid: int) -> int:
        if self.server.faults.refuse_sessions:
            return paramiko.OPEN_FAILED_ADMINISTRATIVELY_PROHIBITED
        refused = self.server.faults.refuse_channels and self.server.faults.strike()
        return paramiko.OPEN_FAILED_CONNECT_FAILED if refused else paramiko.OPEN_SUCCEEDED

    def check_channel_direct_tcpip_request(
        self, chanid: int, origin: tuple[str, int], destination: tuple[str, int]
    ) -> int:
        if destination in self.server.refused_destinations:
            return paramiko.OPEN_FAILED_ADMINISTRATIVELY_PROHIBITED
        try:
            self.destinations[chanid] = socket.create_connection(destination)
        except OSError as error:
            self._explain(error.strerror or "")
            return paramiko.OPEN_FAILED_CONNECT_FAILED
        self.server.forwarded.append(destination)
        return paramiko.OPEN_SUCCEEDED

    def _explain(self, text: str) -> None:
        """Give the next refusal of a channel a text, as OpenSSH does (channels.c). paramiko's has none."""
        transport: Any = self.transport
        send = transport._send_message

        def explained(message: paramiko.Message) -> None:
            if message.asbytes()[0] == paramiko.common.MSG_CHANNEL_OPEN_FAILURE:
                del transport._send_message
                head, message = message.asbytes()[:9], paramiko.Message()
                message.add_bytes(head).add_string(text).add_string("")
            send(message)

        transport._send_message = explained

    def check_channel_subsystem_request(self, channel: paramiko.Channel, name: str) -> bool:
        return not self.server.faults.no_sftp and super().check_channel_subsystem_request(channel, name)

    def check_channel_exec_request(self, channel: paramiko.Channel, command: bytes) -> bool:
        if self.server.faults.frozen:
            self.server.ended.wait()
            return False
        if self.server.faults.refuse_commands:
            return False
        self.server.start(self.server.run, channel, command.decode())
        return True


class _SftpServer(paramiko.SFTPServer):
    """SFTP, started by the login shell, which may print something first."""

    def start_subsystem(self, name: str, transport: paramiko.Transport, channel: paramiko.Channel) -> None:
        channel.sendall(self.server.server.faults.noise)
        super().start_subsystem(name, transport, channel)


class _Sftp(paramiko.SFTPServerInterface):
    """SFTP access to the home directory of the server."""

    def __init__(self, interface: _Interface, *arguments: object, **options: object) -> None:
        super().__init__(interface)
        self.server = interface.server

    def canonicalize(self, path: str) -> str:
        return os.path.normpath(self.server.home / path)

    def stat(self, path: str) -> paramiko.SFTPAttributes | int:
        try:
            return paramiko.SFTPAttributes.from_stat(os.stat(path))
        except OSError as error:
            return paramiko.SFTPServer.convert_errno(error.errno or 0)

    def mkdir(self, path: str, attr: paramiko.SFTPAttributes) -> int:
        os.mkdir(path, attr.st_mode or 0o777)
        return paramiko.SFTP_OK

    def remove(self, path: str) -> int:
        os.remove(path)
        return paramiko.SFTP_OK

    def open(self, path: str, flags: int, attr: paramiko.SFTPAttributes) -> _File | int:
        try:
            opened = open(os.open(path, flags, 0o600), "ab", buffering=0)  # noqa: SIM115 (the handle closes it)
        except OSError as error:
            return paramiko.SFTPServer.convert_errno(error.errno or 0)
        return _File(self.server, opened, flags)


class _File(paramiko.SFTPHandle):
    def __init__(self, server: SshServer, file: IO[bytes], flags: int) -> None:
        super().__init__(flags)
        self.server = server
        self.writefile = file
        self.broken = False

    def stat(self) -> paramiko.SFTPAttributes:
        return paramiko.SFTPAttributes.from_stat(os.fstat(self.writefile.fileno()))

    def write(self, offset: int, data: bytes) -> int:
        faults = self.server.faults
        if faults.refuse_upload:
            return paramiko.SFTP_FAILURE
        limit = faults.drop_upload_after
        if limit is not None and self.server.uploaded + len(data) > limit and not self.broken and faults.strike():
            self.broken = True
            self.server.drop()
        if self.broken:
            return paramiko.SFTP_FAILURE
        self.server.uploaded += len(data)
        return super().write(offset, data)


def _signal_group(child: subprocess.Popen[bytes], number: int) -> bool:
    """Send a signal to a command and to what it left in the background. Return whether any of them exists.

    The pid of a command that has ended is given out again once its group is empty, on a busy machine within minutes.
    """
    if child.returncode is not None and psutil.pid_exists(child.pid):
        return False
    try:
        os.killpg(child.pid, number)
    except ProcessLookupError:
        return False
    return True
