"""Checks of the masters and slaves, evaluated from what the daemons and ZooKeeper report.

- `MasterEnsemble`: whether one master leads and works, whether a master may be stopped, whether a restarted one is
  back, and in which order to restart them.
- `Registrations`: whether the slaves of a site are registered with the leader.

Sources: 'Operational Guide' of Mesos' documentation (how many masters a quorum allows); recordings of Mesos 0.28.0
(tests/payloads); the document's 2.2.6, 2.2.7, 2.3 and 3.2.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

import humanize
import pandas as pd

from runbook.errors import RunbookError, ServiceError
from runbook.findings import Finding, Severity
from runbook.remote.checks import CheckOutcome
from runbook.services.common.addresses import ip_of
from runbook.services.common.zookeeper_session import session
from runbook.services.mesos.client import Masters, MesosMaster, State, master_url
from runbook.services.mesos.election import Election, MasterView, address_of, judge_masters, read_election
from runbook.services.mesos.flags import flag_differences, master_flags
from runbook.services.mesos.tables import slaves_table
from runbook.site import HostParameters, Role, Site
from runbook.views.tables import Table
from runbook.wording import plural


def masters_of(site: Site) -> Masters:
    """Return clients for all masters of a site. Each client has the name of its host."""
    return Masters(MesosMaster(master_url(site, host), name=host.name) for host in site.having("mesos_master"))


def _addresses(site: Site, role: Role, port: int) -> dict[str, str]:
    """Return the `ip:port` that the daemon of each host with `role` announces, by host name."""
    return {host.name: f"{ip_of(host)}:{port}" for host in site.having(role)}


@dataclass(frozen=True)
class MasterEnsemble:
    """All masters of a site at one moment.

    `views`: the report of each master, or the error if it does not answer, by host name. `election`: the znodes of the
    masters. `addresses`: the `ip:port` that each master announces, by host name. `quorum`: the quorum set in the
    parameters.
    """

    views: Mapping[str, MasterView | RunbookError]
    election: Election
    addresses: Mapping[str, str]
    quorum: int

    @classmethod
    def ask(cls, site: Site) -> MasterEnsemble:
        """Ask every master and ZooKeeper. Raises ServiceError if ZooKeeper does not answer."""
        addresses = _addresses(site, "mesos_master", site.mesos.master.port)
        with masters_of(site) as masters, session(site.zookeeper_hosts) as zookeeper:
            return cls(masters.views(), read_election(zookeeper, site.mesos.zk_path), addresses, site.quorum)

    @property
    def answering(self) -> dict[str, MasterView]:
        """The reports of the masters that answer, by host name."""
        return {name: view for name, view in self.views.items() if isinstance(view, MasterView)}

    @property
    def leader(self) -> str | None:
        """The host of the working leader: elected, named by ZooKeeper, and with the registry recovered; or None."""
        record = self.election.leader
        for name, view in self.answering.items():
            if view.elected and view.recovered and record is not None and record.address == self.addresses[name]:
                return name
        return None

    @property
    def replicas(self) -> frozenset[str]:
        """The `ip:port` of each master that announces a log replica."""
        return frozenset(self.election.replicas)

    def findings(self) -> list[Finding]:
        """Return the findings about the masters, problems first."""
        return judge_masters(self.views, self.election, quorum=self.quorum)

    def led(self) -> CheckOutcome:
        """2.3: check that ZooKeeper and all masters that answer name the same leader, and that the leader works."""
        return self._judged([finding for finding in self.findings() if finding.severity is Severity.PROBLEM])

    def complete(self) -> CheckOutcome:
        """2.2.6: check that every master answers and has its log replica online, and that there is no other finding."""
        return self._judged(self.findings())

    def _judged(self, findings: Sequence[Finding]) -> CheckOutcome:
        record, leader, parts = self.election.leader, self.leader, []
        if leader is not None and record is not None:
            naming = sum(view.leader is not None for view in self.answering.values())
            parts.append(
                f"{leader} ({record.address}) leads (znode {record.znode}), named by {naming} of {len(self.views)} "
                f"masters, with {len(self.replicas)} log replicas for a quorum of {self.quorum}"
            )
        parts += [finding.summary for finding in findings]
        hints = "; ".join(dict.fromkeys(finding.hint for finding in findings))
        return self._outcome(not findings, "; ".join(parts), hints or None)

    def can_spare(self, host: str, *, leaderless: bool = False) -> CheckOutcome:
        """Check that the master on `host` may be started or restarted.

        A running master may be restarted if the log replicas of the others form a quorum. A stopped one may be started
        if no more than 2 * quorum - 1 masters then run: more can corrupt the log. `leaderless`: there was no leader
        before the rollout, so a missing leader does not prevent a restart.
        """
        view, address = self.views[host], self.addresses[host]
        if not isinstance(view, MasterView):
            running, most = self.replicas | {address}, 2 * self.quorum - 1
            strangers = sorted(self.replicas - set(self.addresses.values()))
            text = f"{host} does not run; with it, {len(running)} masters would run ({most} at most)"
            hint = "first restart the running masters with the new quorum"
            if strangers:
                hint = f"stop the other masters at {', '.join(strangers)}"
            return self._outcome(len(running) <= most, text, hint)
        if len(self.views) == 1:
            return self._outcome(True, f"{host} is the only master: no master leads while it restarts")
        if self.leader is None:
            if leaderless:
                return self._outcome(True, "no master leads, so there is no quorum to lose")
            outcome = self.led()
            return self._outcome(False, outcome.text or "no master leads", outcome.hint)
        # The leader uses the quorum with which it was started, even if the parameters have changed since.
        needed = self.answering[self.leader].quorum or self.quorum
        remaining = len(self.replicas - {address})
        if self.quorum <= remaining < needed and self.replicas == set(self.addresses.values()):
            # 'Decreasing the quorum size': once the removed masters are gone, the old quorum needs all remaining ones.
            return self._outcome(True, f"the quorum decreases: writes to the registry wait while {host} restarts")
        return self._outcome(
            remaining >= needed,
            f"{remaining} log replicas remain without {host}, quorum needs {needed}",
            "start the masters that do not run, and wait until each announces its replica",
        )

    def is_back(self, host: str) -> CheckOutcome:
        """2.2.6: check that the master just started on `host` answers, names a leader, and has its log replica online.

        The next master may then follow. Whether the leader works is checked before the next restart (`can_spare`) and
        at the end (`led`), because no leader works until a quorum of masters runs.
        """
        view = self.views[host]
        if isinstance(view, RunbookError):
            return self._outcome(False, view.message, view.hint)
        count = f"{len(self.replicas)} of {len(self.views)} log replicas online"
        if self.addresses[host] not in self.replicas:
            hint = "read its log, and check that --ip is an address that the others reach"
            return self._outcome(False, f"{count}, the one on {host} ({self.addresses[host]}) is missing", hint)
        if view.leader is None:
            return self._outcome(False, f"{host} knows no leader", "wait about 10 s; then check ZooKeeper")
        return self._outcome(True, f"{count}, {host} names {view.leader}")

    def order(self, hosts: Sequence[HostParameters]) -> list[HostParameters]:
        """Return the hosts in the order in which to restart their masters: stopped ones, standbys, then the leader.

        If any master runs with a quorum other than that of the parameters, stopped masters come last: an additional
        master must not join before the running ones have the new quorum.
        """
        changing = any(view.quorum not in (None, self.quorum) for view in self.answering.values())

        def rank(host: HostParameters) -> int:
            view = self.views[host.name]
            if isinstance(view, RunbookError):
                return 3 if changing else 0
            return 2 if view.elected else 1

        return sorted(hosts, key=rank)

    def table(self) -> Table:
        """Return the masters as a table."""
        znodes = {record.address: record.znode for record in self.election.masters}
        rows = []
        for name, view in self.views.items():
            address = self.addresses[name]
            row: dict[str, object] = {"host": name, "role": "does not answer", "address": address}
            row |= {"znode": znodes.get(address, ""), "log replica": "yes" if address in self.replicas else "no"}
            if isinstance(view, MasterView):
                role = "elected, has not recovered" if view.elected else "standby"
                row |= {
                    "role": "leader" if name == self.leader else role,
                    "version": view.version,
                    "elected (UTC)": f"{view.elected:%Y-%m-%d %H:%M:%S}" if view.elected else "",
                    "uptime": humanize.naturaldelta(view.uptime) if view.uptime else "",
                    "names": view.leader or "",
                }
            else:
                row["problem"] = view.message
            rows.append(row)
        columns = ["host", "role", "address", "version", "elected (UTC)", "uptime", "znode", "log replica", "names"]
        columns += ["problem"] if len(self.answering) < len(self.views) else []
        frame = pd.DataFrame(rows, columns=columns, dtype=object).fillna("")
        return Table(frame, f"Mesos: {len(frame)} masters", states=("role", "log replica"))

    def _outcome(self, holds: bool, text: str, hint: str | None = None) -> CheckOutcome:
        return CheckOutcome(holds, text, None if holds else self.table().frame, hint)


def masters_complete(site: Site) -> CheckOutcome:
    """Check that every master answers, has its log replica online, and runs with the desired flags."""
    outcome = MasterEnsemble.ask(site).complete()
    if not outcome.holds:
        return outcome
    with masters_of(site) as masters:
        differences = [
            f"{host.name}: {difference}"
            for host, master in zip(site.having("mesos_master"), masters.masters, strict=True)
            for difference in flag_differences(master_flags(site, host), master.flags())
        ]
    if not differences:
        return outcome
    hint = "run section 2.2.6 again, which restarts the master; if it was started by hand, find it with `ps`"
    return CheckOutcome(False, "; ".join(differences), outcome.table, hint)


# slaves


@dataclass(frozen=True)
class Registrations:
    """The slaves of a site at one moment, as the leader lists them.

    `addresses`: the `ip:port` of each slave, by host name. `state`: the state from the leader; None if no leader
    answered, in which case `problem` is the error. `entries`: the entry of each registered slave in that state, by host
    name.
    """

    addresses: Mapping[str, str]
    state: State | None = None
    problem: RunbookError | None = None
    entries: Mapping[str, Mapping[str, Any]] = field(default_factory=dict)

    @classmethod
    def ask(cls, site: Site) -> Registrations:
        """Ask the leader for its state. If no leader answers, set `problem` instead of raising the error."""
        addresses = _addresses(site, "mesos_slave", site.mesos.slave.port)
        with masters_of(site) as masters:
            try:
                return cls.of(addresses, masters.state())
            except ServiceError as error:
                return cls(addresses, problem=error)

    @classmethod
    def of(cls, addresses: Mapping[str, str], state: State) -> Registrations:
        """Find the slave of each host in the state of the leader.

        Slaves are matched by IP address only, so that a slave at another port is found too. If several have the same
        address, the active one is used: a slave that registered again is listed beside its earlier registration.
        """
        by_ip = {
            _ip(address_of(slave["pid"])): slave
            for slave in sorted(state["slaves"], key=lambda slave: bool(slave["active"]))
        }
        entries = {host: by_ip[_ip(address)] for host, address in addresses.items() if _ip(address) in by_ip}
        return cls(addresses, state, entries=entries)

    def registered(self, hosts: Sequence[str]) -> CheckOutcome:
        """Check that the slaves on `hosts` (host names) are registered with the leader and active."""
        if self.state is None:
            assert self.problem is not None
            return CheckOutcome.of_error(self.problem)
        missing = [host for host in hosts if host not in self.entries]
        lost = [host for host in hosts if host in self.entries and not self.entries[host]["active"]]
        problems = [f"{', '.join(missing)}: not registered"] if missing else []
        problems += [f"{', '.join(lost)}: does not answer the leader"] if lost else []
        leader = address_of(self.state["leader"])
        text = "; ".join(problems) or f"{plural(len(hosts), 'slave is', 'slaves are')} registered with {leader}"
        hint = (
            "read the log of the slave (section 3.2); check that it and the leader reach each other's address and port"
        )
        return CheckOutcome(not problems, text, self.table(hosts).frame if problems else None, hint)

    def table(self, hosts: Sequence[str] | None = None) -> Table:
        """Return the slaves on `hosts` (host names; default: all). Amounts are `total / used / free`."""
        names = list(self.addresses if hosts is None else hosts)
        slaves = {} if self.state is None else slaves_table(self.state).set_index("id", drop=False).to_dict("index")
        rows = [_row(name, slaves[self.entries[name]["id"]] if name in self.entries else None) for name in names]
        attributes = ["attributes"] if any(row.get("attributes") for row in rows) else []
        frame = pd.DataFrame(rows, columns=[*SLAVE_COLUMNS, *attributes], dtype=object).fillna("")
        caption = f"Mesos: {len(names)} slaves; amounts are total / used / free, memory and disk in GB"
        return Table(frame, caption, states=("state",))


SLAVE_COLUMNS = [
    *("host", "state", "slave id", "CPUs", "memory", "disk", "ports", "port ranges", "tasks", "registered (UTC)"),
    "version",
]


def _row(host: str, slave: Mapping[Any, Any] | None) -> dict[str, Any]:
    if slave is None:
        return {"host": host, "state": "not registered"}
    since = slave["registered"] if pd.isna(slave["reregistered"]) else slave["reregistered"]
    ports = slave["port_count"], slave["port_count"] - slave["port_count_free"], slave["port_count_free"]
    return {
        "host": host,
        "state": "active" if slave["active"] else "lost",
        "slave id": slave["id"],
        "CPUs": _amounts(slave, "cpus"),
        "memory": _amounts(slave, "mem", 1024),
        "disk": _amounts(slave, "disk", 1024),
        "ports": " / ".join(map(str, ports)),
        "port ranges": slave["ports"],
        "tasks": slave["tasks"],
        "registered (UTC)": "" if pd.isna(since) else f"{since:%Y-%m-%d %H:%M:%S}",
        "attributes": slave["attributes"],
        "version": slave["version"],
    }


def _amounts(slave: Mapping[Any, Any], name: str, divisor: int = 1) -> str:
    return " / ".join(f"{slave[column] / divisor:.4g}" for column in (name, f"{name}_used", f"{name}_free"))


def _ip(address: str) -> str:
    return address.rpartition(":")[0]
