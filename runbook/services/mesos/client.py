"""Clients for a master and a slave, from Mesos 0.28 to 1.11.

The clients hide these differences between the versions:

- Paths with `.json` were removed in 1.0. The clients use paths that all versions have: `/master/state`,
  `/slave(1)/state`, …
- `/master/state` of a standby: 0.28 answers with status 200 and empty lists. From 1.0 on, the answer is a redirect
  (307) to the leader; 1.11 answers 503 if there is no leader. `MesosMaster.cluster` therefore returns the state of
  the leader or raises `NoLeader`, and `MesosMaster.view` returns what the master itself reports, in every version.
- `/master/redirect` answers 307 with the address of the leader, `//host:port`. Up to 1.10, a master that knows no
  leader redirects to itself.

Source: recorded from Mesos 0.28.0; 'HTTP Endpoints' of Mesos' documentation; `src/master/http.cpp`.
"""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Any
from urllib.parse import urljoin, urlsplit

from runbook import events
from runbook._util.concurrency import run_concurrently
from runbook.errors import NoLeader, NotReady, RunbookError, ServiceError, TunnelFailed, UnexpectedAnswer
from runbook.hosts.ssh import routes
from runbook.services.common.daemon.protection import OPEN, Protection
from runbook.services.common.http.client import Answer, HttpClient, Timeouts, join_failures
from runbook.services.mesos.election import MasterView, address_of, uptime_of
from runbook.services.mesos.model import (
    AllTasks,
    ClusterState,
    EndedTasks,
    ExecutorUse,
    SlaveState,
    TaskRecord,
    decode_answer,
)
from runbook.site import HostParameters, Site

State = Mapping[str, Any]
"""The JSON object that `/state` returns, as described in the documentation of Mesos."""


def master_url(site: Site, host: HostParameters) -> str:
    return f"{_choose_scheme(site)}://{host.address}:{site.on(host).mesos.master.port}"


def slave_url(site: Site, host: HostParameters) -> str:
    return f"{_choose_scheme(site)}://{host.address}:{site.on(host).mesos.slave.port}"


def _choose_scheme(site: Site) -> str:
    return "https" if site.mesos.https else "http"


class _Daemon(HttpClient):
    """The base class of the clients for a master and a slave.

    `url`: `http://host:port`. `name`: the name of the host in messages (default: `host:port`).
    """

    KIND = "mesos"

    def __init__(
        self, url: str, *, name: str | None = None, timeouts: Timeouts | None = None, protection: Protection = OPEN
    ) -> None:
        self.protection = protection
        self.name = name or urlsplit(url).netloc.rpartition("@")[2]
        service = f"{self.KIND} on {name}" if name else self.KIND
        self.endpoint = protection.endpoint(url, name=service, timeouts=timeouts)

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self.endpoint.url!r})"

    def close(self) -> None:
        self.endpoint.close()

    @property
    def address(self) -> str:
        """`host:port`."""
        return self.endpoint.address


class MesosMaster(_Daemon):
    """A client for one master: the leader or a standby."""

    KIND = "mesos-master"

    @classmethod
    def of(cls, site: Site, host: HostParameters, *, timeouts: Timeouts | None = None) -> MesosMaster:
        """Return the client for the master on a host, and activate the site's HTTP routes. Raises SecretError."""
        routes.use(site)
        return cls(master_url(site, host), name=host.name, timeouts=timeouts, protection=Protection.of_mesos(site))

    def peer(self, address: str) -> MesosMaster:
        """Return a client for another master at `host:port`. It gets the credentials only if it is one of the site."""
        known = address in self.protection.peers
        protection = self.protection if known else replace(self.protection, credentials=None)
        return MesosMaster(protection.url(address), timeouts=self.endpoint.timeouts, protection=protection)

    def metrics(self) -> dict[str, float]:
        """Return the metrics by name, from `/metrics/snapshot`.

        Metrics without a value are missing, such as the registrar timings of a standby.
        """
        return _parse_object(self.endpoint.get("/metrics/snapshot"))

    def flags(self) -> dict[str, str]:
        """Return the flags that the master runs with, by name."""
        flags: dict[str, str] = _parse_object(self.endpoint.get("/master/flags"), "flags")["flags"]
        return flags

    def weights(self) -> dict[str, float]:
        """Return the weights in use, by role (Mesos 1.0 or later). Any other role has the weight 1."""
        return {entry["role"]: entry["weight"] for entry in self.endpoint.get("/weights").json()}

    def cluster(self) -> ClusterState:
        """Return the state of the cluster from the leader, to which a standby of Mesos 1.0 or later redirects.

        Raises `NoLeader` if the answer is not from a leader: a standby of 0.28 reports an empty cluster.
        """
        return self._ask_leader()[1]

    def state(self) -> State:
        """Return the same as `cluster`, as JSON with all fields."""
        return _parse_object(self._ask_leader()[0])

    def _ask_leader(self) -> tuple[Answer, ClusterState]:
        """Return the answer to `/master/state` and its decoded state. Raises NoLeader unless a leader gave it."""
        try:
            answer = self.endpoint.get("/master/state", elsewhere=True)
        except NotReady as error:
            if _means_no_leader(error):
                raise NoLeader(error.message, _WAIT_FOR_LEADER, answer=error.answer) from error
            raise
        cluster = decode_answer(answer, ClusterState)
        if not cluster.leader:
            raise NoLeader(f"{self.name} knows no leader", _WAIT_FOR_LEADER, answer=answer)
        if cluster.leader != cluster.pid or not cluster.elected_time:
            message = f"{self.name} does not lead, it names {address_of(cluster.leader)} as the leader"
            raise NoLeader(message, "ask the leader", answer=answer)
        return answer, cluster

    def last_statuses(self) -> dict[str, State]:
        """Return each task's last status by its id, with the `reason` and `message` that `/state` omits (from 1.1)."""
        with events.muted():  # the record would show this POST as a write
            answer = self.endpoint.request(
                "POST", "/api/v1", body={"type": "GET_TASKS"}, headers={"Accept": "application/json"}
            )
        lists = _parse_object(answer, "get_tasks")["get_tasks"].values()
        return {
            task["task_id"]["value"]: task["statuses"][-1] for tasks in lists for task in tasks if task.get("statuses")
        }

    def draining(self) -> frozenset[str]:
        """Return the hostnames and IP addresses of the machines that are being drained for maintenance.

        The result is empty for a master without maintenance (before 0.25).
        """
        answer = self.endpoint.get("/master/maintenance/status", expect={200, 404})
        machines = _parse_object(answer).get("draining_machines", ()) if answer.status == 200 else ()
        return frozenset(value for machine in machines for value in machine["id"].values())

    def down(self) -> frozenset[str]:
        """Return the hostnames and IP addresses of the machines that are down for maintenance."""
        answer = self.endpoint.get("/master/maintenance/status", expect={200, 404})
        machines = _parse_object(answer).get("down_machines", ()) if answer.status == 200 else ()
        return frozenset(value for machine in machines for value in machine.values())

    def view(self) -> MasterView:
        """Return what this master reports about itself and the leader. Raises `ServiceError` if it does not answer."""
        metrics = self.metrics()
        try:
            answer = self.endpoint.get("/master/state", expect={200, 307})
        except NotReady as error:
            if _means_no_leader(error):
                return self._fetch_standby_view(metrics, leader=None)
            raise
        if answer.status == 307:
            return self._fetch_standby_view(metrics, leader=_parse_redirect(answer))
        return MasterView.of(_parse_object(answer, "pid", "version"), metrics)

    def _fetch_standby_view(self, metrics: Mapping[str, float], leader: str | None) -> MasterView:
        """Return the view of a standby that does not report its state (1.0 and later)."""
        quorum = self.flags().get("quorum")
        return MasterView(
            address=self.address,
            version=str(_parse_object(self.endpoint.get("/version"), "version")["version"]),
            leader=leader,
            elected=None,
            quorum=None if quorum is None else int(quorum),
            recovered=False,
            uptime=uptime_of(metrics),
        )

    def leads(self) -> bool:
        """Return whether the master claims leadership."""
        return self.metrics().get("master/elected") == 1

    def leader_address(self) -> str:
        """Return the `host:port` of the leader that this master names.

        Up to Mesos 1.10, a master that knows no leader names itself.
        """
        return _parse_redirect(self.endpoint.get("/master/redirect", expect={307}))


class Masters(HttpClient):
    """Clients for all masters of a site."""

    def __init__(self, masters: Iterable[MesosMaster]) -> None:
        self.masters = tuple(masters)

    def close(self) -> None:
        for master in self.masters:
            master.close()

    def views(self) -> dict[str, MasterView | RunbookError]:
        """Return the report of each master, or the error if it does not answer, by name. Queries run concurrently."""

        def view(master: MesosMaster) -> MasterView | RunbookError:
            try:
                return master.view()
            except ServiceError as error:
                return error

        views = run_concurrently(view, self.masters)
        return dict(zip((master.name for master in self.masters), views, strict=True))

    def leader(self) -> MesosMaster:
        """Return a client for the leading master, which may be outside `masters` if a redirect points there.

        If no master leads, raises `NoLeader` with the answer of each master; `TunnelFailed` if one had no route.
        """
        answers = []
        unrouted: TunnelFailed | None = None
        for master in self.masters:
            try:
                if master.leads():
                    return master
                address = master.leader_address()
                named = next((other for other in self.masters if other.address == address), None)
                if named is None:
                    named = master.peer(address)
                if named.leads():
                    return named
                answers.append(f"{master.name} names {address}, which does not lead")
            except ServiceError as error:
                answers.append(f"{master.name}: {error.message}")
                unrouted = error if isinstance(error, TunnelFailed) else unrouted
        if unrouted:
            raise type(unrouted)(f"the leading master is unknown: {'; '.join(answers)}", unrouted.hint)
        raise NoLeader(f"no master leads: {join_failures(answers) or 'the site has none'}", _WAIT_FOR_LEADER)

    def cluster(self) -> ClusterState:
        """Return the state of the cluster from its leader. Raises `NoLeader` if there is none."""
        return self.leader().cluster()


class MesosSlave(_Daemon):
    """A client for one slave."""

    KIND = "mesos-slave"

    @classmethod
    def of(cls, site: Site, host: HostParameters, *, timeouts: Timeouts | None = None) -> MesosSlave:
        """Return the client for the slave on a host, and activate the site's HTTP routes. Raises SecretError."""
        routes.use(site)
        return cls(slave_url(site, host), name=host.name, timeouts=timeouts, protection=Protection.of_mesos(site))

    def state(self) -> State:
        """Return `/slave(1)/state`. Raises `NotReady` while the slave recovers (503)."""
        return _parse_object(self.endpoint.get("/slave(1)/state"), "pid", "flags", "resources")

    def tasks(self, *, live: bool) -> list[TaskRecord]:
        """Return the ended tasks in `state`, and with `live` the others too."""
        answer = self.endpoint.get("/slave(1)/state")
        if live:
            return list(decode_answer(answer, SlaveState[AllTasks]).tasks)
        return list(decode_answer(answer, SlaveState[EndedTasks]).tasks)

    def statistics(self) -> list[ExecutorUse]:
        """Return what each running executor uses. A slave answers two such requests per second."""
        return decode_answer(self.endpoint.get("/monitor/statistics"), list[ExecutorUse])


_WAIT_FOR_LEADER = "wait about 10 s for an election; then check that ZooKeeper and a quorum of the masters run"


def _means_no_leader(error: NotReady) -> bool:
    return isinstance(error.answer, Answer) and "leader" in error.answer.text.lower()


def _parse_redirect(answer: Answer) -> str:
    """Return the `host:port` to which an answer redirects."""
    parts = urlsplit(urljoin(answer.url, answer.headers.get("location", "")))
    return f"{parts.hostname}:{parts.port or 80}"


def _parse_object(answer: Answer, *keys: str) -> dict[str, Any]:
    """Return the JSON object of an answer; raise `UnexpectedAnswer` if it lacks one of the keys."""
    content = answer.json()
    if not isinstance(content, dict) or not content.keys() >= set(keys):
        raise UnexpectedAnswer(
            f"{answer.url} does not answer as Mesos does: {answer.excerpt()}",
            "check that the address and port belong to Mesos",
            answer=answer,
        )
    return content


def masters_of(site: Site) -> Masters:
    """Return clients for all masters of a site. Each client has the name of its host."""
    return Masters(MesosMaster.of(site, host) for host in site.having("mesos_master"))
