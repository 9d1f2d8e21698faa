"""Sample the leaders during a drill as clients do: one request per second to ZooKeeper, masters and Marathon."""

import threading
import time
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial

from runbook._util.concurrency import run_concurrently
from runbook.errors import ServiceError
from runbook.services.common.http.client import Timeouts
from runbook.services.marathon.client import Marathon
from runbook.services.mesos.client import MesosMaster
from runbook.services.mesos.election import RECOVERED
from runbook.services.zookeeper.client import four_letter_word, parse_srvr
from runbook.site import HostParameters, Role, Site
from runbook.views.availability import Sample

INTERVAL = 1.0
"""Seconds between two requests to a service. A request that waits for its time-out delays the next one."""
TIMEOUTS = Timeouts(connect=2.0, read=2.0, whole=2.0)


def _is_zookeeper_leader(site: Site, host: HostParameters) -> bool:
    answer = four_letter_word(host.address, site.zookeeper.client_port, "srvr", TIMEOUTS.whole)
    return parse_srvr(answer).mode in ("leader", "standalone")


def _is_mesos_leader(site: Site, host: HostParameters) -> bool:
    with MesosMaster.of(site, host, timeouts=TIMEOUTS) as master:
        return RECOVERED in master.metrics()


def _is_marathon_leader(site: Site, host: HostParameters, aliases: Mapping[str, str] | None = None) -> bool:
    with Marathon.of(site, [host], timeouts=TIMEOUTS) as marathon:
        leader = marathon.leader()
        return (aliases or {}).get(leader, leader) == marathon.announced(host.name)


_LEADS: Mapping[Role, Callable[[Site, HostParameters], bool]] = {
    "zookeeper": _is_zookeeper_leader,
    "mesos_master": _is_mesos_leader,
    "marathon": _is_marathon_leader,
}
"""For each role, whether the daemon of a host answers as the leader."""


class Observer:
    """The samples of each role. `hidden`: the roles of each host that clients cannot reach at the moment.

    `aliases` are those of Marathon's `Instances`, from before the fault: resolving a name would delay a sample.
    """

    def __init__(self, site: Site, aliases: Mapping[str, str] | None = None) -> None:
        self.samples: dict[Role, list[Sample]] = {role: [] for role in _LEADS}
        self.hidden: Mapping[str, tuple[Role, ...]] = {}
        self._site = site
        self._leads = dict(_LEADS)
        self._leads["marathon"] = partial(_is_marathon_leader, aliases=aliases)
        self._began = time.monotonic()
        self._ended = threading.Event()

    @property
    def now(self) -> float:
        """The seconds since the observation began."""
        return time.monotonic() - self._began

    @contextmanager
    def running(self) -> Iterator[None]:
        """Take samples for the duration of a `with` block."""
        with ThreadPoolExecutor(len(_LEADS), thread_name_prefix="observer") as pool:
            observations = [pool.submit(self._sample_until_ended, role) for role in _LEADS]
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
                return role not in self.hidden.get(host.name, ()) and self._leads[role](self._site, host)
            except ServiceError:
                return False

        hosts = self._site.having(role)
        while not self._ended.is_set():
            sent = self.now
            leaders = [host.name for host, answer in zip(hosts, run_concurrently(leads, hosts), strict=True) if answer]
            self.samples[role].append(Sample(sent, leaders[0] if leaders else None))
            self._ended.wait(sent + INTERVAL - self.now)
