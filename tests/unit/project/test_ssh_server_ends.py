"""The tests' SSH server ends what its commands have left, and no other process of this machine."""

import subprocess

import psutil
import pytest

from rehearsal.waiting import until
from runbook.hosts.ssh.session import SshSession
from tests.support.hosts.loopback import ask
from tests.support.hosts.ssh_server import SshServer


def leave_a_process(server: SshServer, session: SshSession) -> psutil.Process:
    left = psutil.Process(int(ask(session, "sleep 600 </dev/null >/dev/null 2>&1 & echo $!").out))
    server.children[-1].wait(60)
    return left


def has_ended(process: psutil.Process) -> bool:
    try:
        return process.status() == psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return True


def test_a_process_in_the_background_is_ended(server: SshServer, session: SshSession) -> None:
    left = leave_a_process(server, session)
    server.stop()
    assert until(lambda: has_ended(left), seconds=60)


def test_a_process_that_got_the_pid_of_an_earlier_command_is_spared(server: SshServer, session: SshSession) -> None:
    leave_a_process(server, session).kill()
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE, start_new_session=True) as stranger:
        server.children[-1].pid = stranger.pid
        server.stop()
        with pytest.raises(subprocess.TimeoutExpired):
            stranger.wait(0.2)
