"""The 12 steps for each host in this core: 10 small files, one package, one service."""

from collections.abc import Callable
from typing import Any

from benchmarks.fleet import PACKAGE, SERVICE, Fleet
from runbook._util.shell_text import quote
from runbook.engine import hosts
from runbook.engine.step import FactStep
from runbook.hosts.ssh import session, state_directory
from runbook.hosts.ssh.heartbeat import Watchdog
from runbook.steps import File, Package, Service


def steps_of(fleet: Fleet) -> Callable[[str], list[FactStep]]:
    """Return the function that makes the steps for the host with a given address."""

    def of(address: str) -> list[FactStep]:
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
    """Give each host a directory of its own in place of /var/lib/runbook, since the hosts share one machine.

    The path is relative. It cannot be replaced in the scripts, because a fact expects its own path in the answer.
    """

    class SessionWithOwnState(session.SshSession):
        def _run_on_channel(self, watchdog: Watchdog, script: str, *others: Any) -> int:
            directory = quote(fleet.root(self.login.address))
            return super()._run_on_channel(watchdog, f"cd {directory} || exit\n{script}", *others)

    state_directory.STATE_DIR = "state"
    hosts.SshSession = SessionWithOwnState  # type: ignore[attr-defined]
