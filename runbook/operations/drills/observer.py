"""Sample the leaders during a drill as clients do: one request per second to ZooKeeper, masters and Marathon."""

import threading
import time
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from runbook._util.concurrency import run_concurrently
from runbook.cluster.daemon import DAEMON_ROLES, daemon_class
from runbook.errors import ServiceError
from runbook.site import HostParameters, Role, Site
from runbook.views.availability import Sample

INTERVAL = 1.0
"""Seconds between two requests to a service. A request that waits for its time-out delays the next one."""
TIMEOUT = 2.0


class Observer:
    """The samples of each role. `hidden`: the roles of each host that clients cannot reach at the moment.

    `aliases` are those of Marathon's `Instances`, from before the fault: resolving a name would delay a sample.
    """

    def __init__(self, site: Site, aliases: Mapping[str, str] | None = None) -> None:
        self.samples: dict[Role, list[Sample]] = {role: [] for role in DAEMON_ROLES if daemon_class(role).elects_leader}
        self.hidden: Mapping[str, tuple[Role, ...]] = {}
        self._site, self._aliases = site, aliases or {}
        self._began = time.monotonic()
        self._ended = threading.Event()

    @property
    def now(self) -> float:
        """The seconds since the observation began."""
        return time.monotonic() - self._began

    @contextmanager
    def running(self) -> Iterator[None]:
        """Take samples for the duration of a `with` block."""
        with ThreadPoolExecutor(len(self.samples), thread_name_prefix="observer") as pool:
            observations = [pool.submit(self._sample_until_ended, role) for role in self.samples]
            try:
                yield
            finally:
                self._ended.set()
        for observation in observations:
            observation.result()

    def leader(self, role: Role) -> str | None:
        """Return the host that answered the last request as the leader of a role, or None."""
        return self.samples[role][-1].leader if self.samples[role] else None

    def _sample_until_ended(self, role: Role) -> None:
        """Ask a role's hosts who leads, every `INTERVAL` seconds until the end, and append each answer to `samples`."""

        def leads(host: HostParameters) -> bool:
            try:
                is_hidden = role in self.hidden.get(host.name, ())
                return not is_hidden and daemon_class(role).answers_as_leader(self._site, host, TIMEOUT, self._aliases)
            except ServiceError:
                return False

        hosts = self._site.having(role)
        while not self._ended.is_set():
            sent = self.now
            leaders = [host.name for host, answer in zip(hosts, run_concurrently(leads, hosts), strict=True) if answer]
            self.samples[role].append(Sample(sent, leaders[0] if leaders else None))
            self._ended.wait(sent + INTERVAL - self.now)
