"""The lock of a cluster on its hosts, which excludes runs from other machines and needs no service.

A run locks every host that it reaches, and gives up if another run holds any. It needs no majority, because two dead
hosts of three must not block their repair. So two machines that can lock no common host can both run. Before each
change of a host, its lock is confirmed or tried again.
"""

import re
import threading
from collections.abc import Iterable

from runbook._util.concurrency import run_concurrently
from runbook.engine.hosts import Hosts
from runbook.errors import LockHeld, LockUnavailable, RunbookError
from runbook.hosts.ssh.connection import OPENING
from runbook.hosts.ssh.login import Login
from runbook.run.locks import host_lock
from runbook.run.locks.holder import Holder, lock_held
from runbook.run.locks.host_lock import HostHeld, HostLock
from runbook.site import HostParameters, Site

BEATS = 6
"""The number of beats within `host_lock.SILENCE`."""


class ClusterLock:
    """The locks on the hosts of a site. If `take` fails, `release` unlocks those that were already locked."""

    def __init__(self, site: Site, holder: Holder) -> None:
        self._site, self._holder = site, holder
        self._hosts = Hosts.of(site)
        self._locks = {host.name: HostLock(self._hosts.session(host.name), holder) for host in site.hosts}
        self._held: set[str] = set()  # as of the last attempt
        self._predecessors: dict[str, Holder | None] = {}  # the last holder of each host when it was first locked
        self._overtaken: LockHeld | None = None
        self._locking = threading.Lock()
        self._released = threading.Event()

    def take(self, *, takes_over: bool = False) -> None:
        """Lock the hosts that answer. A read-only one is locked only before a change, or if no other answers.

        `takes_over`: a process that has ended held the lock for the same record, and no other may have held it since.
        Raises LockHeld, and LockUnavailable if no host can be locked.
        """
        threading.Thread(target=self._keep_beating, name="lock", daemon=True).start()  # many logins can take minutes
        self._lock_hosts(host.name for host in self._site.hosts if not host.read_only)
        if not self._held:
            self._lock_any_host()
        known = {name: last for name, last in self._predecessors.items() if last is not None}
        if takes_over and known and all(last.record != self._holder.record for last in known.values()):
            raise self._build_overtaken_error(*next(iter(known.items())))
        run_concurrently(HostLock.confirm, self._locks.values(), workers=OPENING, name="lock")  # as the last holder

    def check(self, host: str = "") -> None:
        """Before a change of a host or a service, confirm the lock, and lock again where it was lost. Thread-safe.

        A host that cannot be locked does not count: a change for it, such as that of a dead slave's maintenance, goes
        to a service. Raises LockHeld if another run holds a host or has held it meanwhile, and LockUnavailable.
        """
        own = self._locks.get(host)
        is_confirmed = self._confirm_any([own] if own else self._locks.values())
        with self._locking:
            if self._overtaken is not None:
                raise self._overtaken
            self._lock_hosts(name for name in self._held if name != host and not self._locks[name].is_open)
            if own is not None and not own.is_open:
                self._lock_hosts([host], is_patient=True)
                is_confirmed = own.confirm()
            if not (is_confirmed or self._confirm_any(self._locks.values())):
                self._lock_any_host()

    def release(self) -> None:
        """Release all hosts. A second call does nothing."""
        self._released.set()
        run_concurrently(HostLock.release, self._locks.values(), name="lock")
        self._hosts.close()

    @staticmethod
    def _confirm_any(locks: Iterable[HostLock]) -> bool:
        return any(lock.confirm() for lock in locks)

    def _lock_any_host(self) -> None:
        """Try all hosts, and wait for the silent ones. Raises LockHeld, and LockUnavailable if none is locked."""
        errors = self._lock_hosts(self._locks, is_patient=True)
        if self._held or all(map(_is_on_this_machine, self._site.hosts)):  # for those, the lock files suffice
            return
        message = f"site {self._site.name} cannot be locked on any of its hosts: {errors[0].message}"
        raise LockUnavailable(message, errors[0].hint)

    def _lock_hosts(self, names: Iterable[str], *, is_patient: bool = False) -> list[RunbookError]:
        """Lock these hosts at once, update `_held`, and return the errors of those that failed. Raises LockHeld."""

        def lock(name: str) -> RunbookError | None:
            try:
                self._lock_host(name, is_patient)
            except RunbookError as error:
                return error
            return None

        errors = [error for error in run_concurrently(lock, sorted(names), workers=OPENING, name="lock") if error]
        for error in errors:
            if isinstance(error, LockHeld):
                raise error
        return errors

    def _lock_host(self, name: str, is_patient: bool) -> None:
        """Lock one host. Raises LockHeld if another run has it, or has had it since this one did."""
        try:
            last = self._locks[name].take(is_patient=is_patient)
        except HostHeld as held:  # it stays in `_held`, so that each later change is refused too
            raise lock_held(self._site.name, held.holder, f"on {name}") from None
        except RunbookError:
            self._held.discard(name)
            raise
        if last is not None and last not in (self._holder, self._predecessors.setdefault(name, last)):
            self._locks[name].release()
            self._overtaken = self._build_overtaken_error(name, last)
            raise self._overtaken
        self._predecessors.setdefault(name, None)
        self._held.add(name)

    def _keep_beating(self) -> None:
        while not self._released.wait(host_lock.SILENCE / BEATS):
            for lock in self._locks.values():
                lock.beat()

    def _build_overtaken_error(self, name: str, other: Holder) -> LockHeld:
        return LockHeld(
            f"this run lost the lock of site {self._site.name}, and another has run meanwhile: {other} (on {name})",
            "find out what that run has changed, then plan again",
        )


def _is_on_this_machine(host: HostParameters) -> bool:
    """Return whether a host is reached at a loopback address, which no other machine can use."""
    login = Login.of(host)
    return login.is_direct and bool(re.fullmatch(r"127\.[\d.]+|::1|localhost", login.address))
