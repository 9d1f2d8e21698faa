"""Relay a large file from host to host over SSH, so that it leaves this machine once (`ssh.relay`).

Each host that has the file passes it to one that does not, which doubles the copies in each round. For each copy a new
key is added to ~/.ssh/authorized_keys of the sender and removed afterwards. It permits one command, which prints this
file. The receiver accepts only the host keys that `ssh.known_hosts` has for the sender. The operator's key is never
used on a host, and nothing runs with sudo.

Source: sshd(8) of OpenSSH 6.6, 'AUTHORIZED_KEYS FILE FORMAT' (`restrict` needs 7.2); ssh_config(5).
"""

import io
import time
from collections.abc import Sequence
from contextlib import ExitStack, closing
from dataclasses import dataclass, replace

import paramiko

from runbook._util.concurrency import run_concurrently
from runbook._util.shell_text import Sh, sh
from runbook.errors import HostUnreachable, StepFailed
from runbook.events import emit_progress
from runbook.hosts.ssh.heartbeat import BEATING
from runbook.hosts.ssh.known_hosts import known_keys
from runbook.hosts.ssh.login import Login
from runbook.hosts.ssh.session import SshSession
from runbook.hosts.ssh.shell import Piece, heredoc
from runbook.hosts.ssh.state_directory import Upload
from runbook.hosts.ssh.uploads import CACHE, artifact_size, reporting
from runbook.secrets import mask

NOTICE = "hosts may relay the file, with a temporary key in authorized_keys"
"""What a plan adds to the summary of an upload."""

REVOKE_TIMEOUT = 30.0
"""Seconds for the removal of a key, which is also attempted after a copy that failed."""

_COMMENT = "runbook-relay"
_OWN_LINE = f" {_COMMENT}$"
_RESTRICTIONS = "no-port-forwarding,no-agent-forwarding,no-X11-forwarding,no-pty,no-user-rc"

REVOKE = sh(t"""\
keys=$HOME/.ssh/authorized_keys
if grep -qs {_OWN_LINE} "$keys"; then sed -i --follow-symlinks {f"/{_OWN_LINE}/d"} "$keys"; fi
""")
"""The sh text that removes the keys of relays, including those that a killed rollout left."""


@dataclass(frozen=True)
class Delivery:
    """The outcome of a relay for one host.

    path: where the file is on the host, its hash not yet checked (`placing`); None if it must still be uploaded.
    note: what the result of the step adds to its summary.
    """

    path: str | None
    note: str = ""


def relay(
    upload: Upload, sessions: Sequence[SshSession], deadline: float, workers: int | None = None
) -> dict[str, Delivery]:
    """Upload a file to one of the hosts, relay it to the others, and return the outcomes by host name.

    `deadline` is a value of `time.monotonic()`. The time until then is the longest silence of each copy, not a limit on
    their duration. `workers` limits the copies that run at the same time. A host whose copy to another host failed is
    not used as a sender again; hosts left without a sender have no outcome. Raises only RecordError.
    """
    deliveries: dict[str, Delivery] = {}
    patience = deadline - time.monotonic()
    with ExitStack() as stack:
        first, *waiting = (stack.enter_context(closing(session.without_sudo())) for session in sessions)
        try:
            deliveries[first.name] = Delivery(first.upload(upload, deadline, reporting(first.name, upload)))
        except (HostUnreachable, StepFailed) as error:
            return {first.name: Delivery(None, f"not relayed: {error.message}")}
        senders = [first]
        while pairs := list(zip(senders, waiting, strict=False)):
            waiting, senders = waiting[len(pairs) :], []
            copies = run_concurrently(
                lambda pair: _copy_between_hosts(upload, pair[0], pair[1], patience), pairs, workers=workers
            )
            for (sender, receiver), delivery in zip(pairs, copies, strict=True):
                deliveries[receiver.name] = delivery
                if delivery.path is not None:
                    senders += [sender, receiver]
    return deliveries


def granting(upload: Upload, key: paramiko.PKey) -> Sh:
    """Return the sh text that lets the owner of `key` read the uploaded file, and do nothing else."""
    line = f'command="cat {CACHE}/{upload.sha256}",{_RESTRICTIONS} {key.get_name()} {key.get_base64()} {_COMMENT}'
    append = f"$a {line}"
    # sed replaces the file by a rename, so a full disk cannot leave half a line in it.
    return sh(t'sed -i --follow-symlinks {append} "$HOME/.ssh/authorized_keys"\n')


def fetching(
    sha256: str, size: int, sender: Login, host_keys: Sequence[paramiko.PKey], key: paramiko.PKey, seconds: int
) -> Sh:
    """Return the sh text that fetches a file of `size` bytes with `key`, and prints its path.

    The copy is ended after `seconds` in which nothing arrived.
    """
    private = io.StringIO()
    key.write_private_key(private)
    known_hosts = "".join(f"* {host_key.get_name()} {host_key.get_base64()}\n" for host_key in host_keys)
    return sh(t"""\
{BEATING}set -e
umask 077
mkdir -p "$HOME/{CACHE}"; cd "$HOME/{CACHE}"
work=$(mktemp -d relay.XXXXXX)
trap 'rm -rf "$work"' EXIT
trap 'exit 1' HUP INT TERM PIPE
base64 -d > "$work/key" {heredoc(private.getvalue().encode())}
base64 -d > "$work/known_hosts" {heredoc(known_hosts.encode())}
while_growing {seconds} "$work/file" \\
  ssh -T -F /dev/null -i "$work/key" -o IdentitiesOnly=yes -o BatchMode=yes -o LogLevel=ERROR \\
  -o StrictHostKeyChecking=yes -o "UserKnownHostsFile=$work/known_hosts" -o GlobalKnownHostsFile=/dev/null \\
  -o CheckHostIP=no -o ConnectTimeout=10 -o ServerAliveInterval=10 -c aes128-gcm@openssh.com,aes128-ctr,aes256-ctr \\
  -p {sender.port} -l {sender.user} {sender.address} :
size=$(stat -c %s "$work/file")
[ "$size" = {size} ] || {{ echo "received $size bytes, expected {size}" >&2; exit 1; }}
mv -f "$work/file" {sha256}
echo "$PWD/{sha256}"
""")


def _copy_between_hosts(upload: Upload, sender: SshSession, receiver: SshSession, patience: float) -> Delivery:
    """Copy the file from `sender` to `receiver` with a temporary key, revoke that key, and return the outcome."""
    emit_progress(f"fetch {upload.local.name} from {sender.name}", host=receiver.name, total=1)
    key = paramiko.ECDSAKey.generate()
    try:
        source = _find_internal_login(sender, patience)
        known = known_keys(sender.login)
        trusted = [host_key for host_key in known.keys if host_key not in known.revoked]
        if known.signers:
            sender.connect(time.monotonic() + patience)
            trusted.append(sender.host_key)
        fetch = fetching(upload.sha256, artifact_size(upload), source, trusted, key, max(1, int(patience)))
        _run_script(sender, granting(upload, key), patience)
        path, note = _run_script(receiver, fetch, patience), f"relayed by {sender.name}"
    except (HostUnreachable, StepFailed) as error:
        path, note = None, f"not relayed by {sender.name}: {error.message}"
    finally:
        warning = _revoke_key(sender)
    return Delivery(path, note + warning)


def _find_internal_login(sender: SshSession, patience: float) -> Login:
    """Return the login by which other hosts reach the sender. If its address differs, ask it for sshd's port."""
    login = sender.login
    if login.advertised is None:
        return login
    port = _run_script(sender, 'echo "${SSH_CONNECTION##* }"', patience)
    return replace(login, address=login.advertised, port=int(port) if port.isdecimal() else login.port)


def _revoke_key(sender: SshSession) -> str:
    """Remove the key from the sender. Return a warning for the step's summary if that fails, else an empty text."""
    try:
        _run_script(sender, REVOKE, REVOKE_TIMEOUT)
    except (HostUnreachable, StepFailed) as error:
        return f"; remove the key '{_COMMENT}' from ~/.ssh/authorized_keys on {sender.name} ({error.message})"
    return ""


def _run_script(session: SshSession, script: str, patience: float) -> str:
    """Run a script on a host, and return its output. Raises StepFailed with the last line of its errors."""
    piece = Piece("relay", script, subject="relay an upload", awaited="an upload from another host")
    frame = session.execute([piece], time.monotonic() + patience).frames["relay"]
    if frame.status:
        raise StepFailed(mask(frame.err.strip()).rpartition("\n")[2] or f"exit status {frame.status}")
    return frame.out.removesuffix("\n")
