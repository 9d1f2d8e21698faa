"""The 12 steps for each host in this core: 10 small files, one package, one service."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from paramiko import Channel

from benchmarks.fleet import PACKAGE, SERVICE, Fleet
from runbook.remote import hosts
from runbook.remote.engine.step import Step
from runbook.remote.ssh import session
from runbook.remote.ssh.state_directory import state_path
from runbook.steps import File, Package, Service


def steps_of(fleet: Fleet) -> Callable[[str], list[Step]]:
    """Return the function that makes the steps for the host with a given address."""

    def of(address: str) -> list[Step]:
        return [
            *(
                File(str(target), source.read_bytes(), owner=fleet.user, group=fleet.group)
                for target, source in fleet.files(address).items()
            ),
            Package(PACKAGE),
            Service(SERVICE),
        ]

    return of


def keep_state_in(fleet: Fleet) -> None:
    """Replace /var/lib/runbook in all scripts with a directory per host, since the hosts share one machine."""

    class SessionWithOwnState(session.SshSession):
        def _converse(self, channel: Channel, script: str, *others: Any) -> int:
            directory = str(fleet.root(self.login.address) / "state")
            return super()._converse(channel, script.replace(state_path(), directory), *others)

    hosts.SshSession = SessionWithOwnState  # type: ignore[attr-defined]
