"""What MySQL needs to start (2016 guide, 6.3), checked by the step that deploys it.

The 2016 guide warns of too little memory and a fixed port. Other causes leave a deployment waiting without a message:
no slave has enough resources, a port is outside the slaves' ranges, or the slave runs no Docker tasks. Two servers on
one data directory destroy the data. Problems that are visible in the parameter file alone are refused when the file is
loaded; they are listed here as well.

Sources: the 2016 guide's 6.3; offers and flags of Mesos 0.28.0; MySQL's documentation, 'How MySQL Uses Memory'.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

import pandas as pd

from runbook.cluster.cluster import Cluster
from runbook.engine.checks import CheckOutcome
from runbook.engine.hosts import Hosts
from runbook.errors import RunbookError, ServiceError
from runbook.places.volumes import host_data
from runbook.services.marathon.apps.capacity import ClusterCapacity
from runbook.services.marathon.apps.fit import slaves_of
from runbook.services.marathon.definitions import App, hosts_of, tied_to
from runbook.services.marathon.model import MarathonApp
from runbook.services.marathon.normal_form import app_id, image_of
from runbook.services.marathon.questions import app_if_deployed, defined_apps
from runbook.services.mesos.flags import runs_docker
from runbook.services.mesos.host_names import host_names
from runbook.services.mesos.slave.forecast import slave_states
from runbook.services.mysql import data_version, restart
from runbook.services.mysql.host import DataHost, MySqlContainer, shares
from runbook.services.mysql.places import DataPlace, DataPlaces, directories_of
from runbook.services.mysql.steps import data_host, mysql_app, slave_hostname
from runbook.site import MYSQL_DOES_NOT_START, Site
from runbook.views.findings import Finding, Severity

COMFORTABLE = 512
"""Memory in MB that the server's defaults need: a buffer pool of 128 MB, the performance schema, its threads."""

PATIENCE = 20.0
"""Seconds to wait for prerequisites that are temporary or unknown."""

_PORT, _SLAVE, _CONTAINERIZER = "port on the host", "slave", "runs Docker tasks"
TEMPORARY = frozenset({_PORT, _SLAVE, _CONTAINERIZER})
"""Prerequisites that may be met after waiting: a restarted slave registers again, and tasks end."""
_OF_THE_DATA = frozenset({"one server per directory", "data directory", "the data stays", "definition"})
"""Prerequisites that no section establishes, so that a plan fails without them."""

_Result = tuple[Severity, str, str]
"""A severity, the state of the prerequisite, and a hint."""


def _met(text: str) -> _Result:
    return Severity.OK, text, ""


class _Unanswered(Exception):
    """A prerequisite cannot be checked because a service does not answer."""


def _require_answer[T](value: T | None, service: str) -> T:
    if value is None:
        raise _Unanswered(service)
    return value


@dataclass(frozen=True)
class Prerequisites:
    """The state of the cluster before a deployment of MySQL.

    `host`: the host with the data; `slaves`: those of Mesos; `flags`: flags of the slave on that host;
    `apps`: Marathon's apps (MySQL's includes its tasks). `slaves`, `flags` and `apps` are None if they could not be
    determined; `errors` explains why. `places`: the initialised directories on all hosts. `hostname`: the name to
    which the app will be tied; by default, the host's address.
    """

    site: Site
    host: DataHost
    slaves: ClusterCapacity | None = None
    flags: Mapping[str, str] | None = None
    apps: Sequence[App] | None = None
    errors: tuple[RunbookError, ...] = ()
    places: DataPlaces = field(default_factory=DataPlaces)
    hostname: str = ""

    @classmethod
    def ask(cls, hosts: Hosts, hostname: str = "") -> Prerequisites:
        """Query the hosts, Mesos and Marathon. Raises nothing: errors are kept in `errors`.

        Without `hostname`, the slave's own is used.
        """
        site, host = hosts.site, DataHost.ask(hosts)
        errors: list[RunbookError] = [host.problem] if host.problem else []
        slaves = apps = None
        try:
            slaves = slaves_of(site)
        except ServiceError as error:
            errors.append(error)
        try:
            with Cluster(site) as cluster:
                deployed = app_if_deployed(cluster, site.mysql.app)
                apps = [app for app in defined_apps(cluster) if app["id"] != app_id(site.mysql.app)]
                apps += [deployed] if deployed else []
        except ServiceError as error:
            errors.append(error)
        state = slave_states(site, [data_host(site)]).get(data_host(site).name)
        places = DataPlaces() if apps is None else DataPlaces.ask(hosts, host, apps)
        return cls(
            site, host, slaves, state and state["flags"], apps, tuple(errors), places, hostname or slave_hostname(site)
        )

    def findings(self) -> tuple[Finding, ...]:
        """Return a finding for each prerequisite, with its name as the subject; severity `ok` if it is met."""
        rules = {
            "memory": self._check_memory,
            _PORT: self._check_port,
            "one server per directory": self._check_single_server,
            "data directory": self._check_directory,
            "the data stays": self._check_data_stays,
            "version": self._check_version,
            "database": self._check_database,
            "image": self._check_image,
            _SLAVE: self._check_slave,
            _CONTAINERIZER: self._check_containerizer,
            "how tasks are stopped": self._check_stop_timeout,
        }
        if self.site.mysql.definition:
            rules = {"definition": self._check_definition, **rules}
        if self.site.mysql.volume is None:
            for name in ("one server per directory", "data directory", "the data stays", "version"):
                del rules[name]
        if None in (self.site.mysql.volume, self.site.mysql.database):
            del rules["database"]
        findings = []
        for name, rule in rules.items():
            try:
                severity, text, hint = rule()
            except _Unanswered as service:
                severity, text, hint = Severity.UNKNOWN, f"unknown: {service} does not answer", ""
            findings.append(Finding(name, text, "", hint, severity))
        return tuple(findings)

    def outcome(self) -> CheckOutcome:
        """Return whether MySQL can start, with all prerequisites as the table."""
        findings = self.findings()
        rows = [(finding.subject, f"{finding.severity.symbol} {finding.cause}", finding.hint) for finding in findings]
        table = pd.DataFrame(rows, columns=["prerequisite", "state", "hint"])
        problems, unknown, warnings = (
            [finding for finding in findings if finding.severity is severity]
            for severity in (Severity.PROBLEM, Severity.UNKNOWN, Severity.WARNING)
        )
        if problems:
            return self._report_unmet(problems, table)
        if unknown:
            return self._report_unknown(unknown, table)
        text = f"nothing keeps it from starting on {self._host_name}"
        if names := ", ".join(finding.subject for finding in warnings):
            text += f"; warnings: {names}"
        return CheckOutcome(True, text, table)

    def _report_unmet(self, problems: Sequence[Finding], table: pd.DataFrame) -> CheckOutcome:
        """Return the failed outcome for `problems`. It is final unless all of them are `TEMPORARY`."""
        text = "; ".join(f"{finding.subject}: {finding.cause}" for finding in problems)
        hint = "; ".join(dict.fromkeys(finding.hint for finding in problems))
        final = any(finding.subject not in TEMPORARY for finding in problems)
        lasting = set(_OF_THE_DATA)
        if self.host.image:  # the version of an image is known only once 6.1 has loaded it
            lasting.add("version")
        blocks = any(finding.subject in lasting for finding in problems)
        outcome = CheckOutcome(False, text, table, hint, final=final, blocks=blocks)
        if all(finding.subject == _SLAVE for finding in problems) and self.host.problem:
            return outcome.blaming(self._host_name)
        return outcome

    def _report_unknown(self, unknown: Sequence[Finding], table: pd.DataFrame) -> CheckOutcome:
        """Return the outcome `not evaluated` for the `unknown` prerequisites, with the reasons and the silent hosts."""
        # An error that covers several instances is long: keep only its beginning, which names the service.
        why = [error.message if len(error.message) < 100 else error.message.partition(": ")[0] for error in self.errors]
        if not why:
            why = [finding.cause.removeprefix("unknown: ") for finding in unknown]
        text = f"unknown: {', '.join(finding.subject for finding in unknown)} ({'; '.join(why)})"
        hints = [error.hint for error in self.errors] + [finding.hint for finding in unknown]
        hint = next(filter(None, hints), "run the chapters before this one")
        outcome = CheckOutcome(False, text, table, hint, evaluated=False)
        if self.slaves is None or self.apps is None:
            return outcome
        if self.host.problem:
            return outcome.blaming(self._host_name)
        if [finding.subject for finding in unknown] == ["the data stays"]:
            return replace(outcome, keeps_hint=True).blaming(*self._list_silent_data_hosts())
        return outcome

    # one method per prerequisite

    def _check_definition(self) -> _Result:
        """Check that `mysql.definition` endangers no data, and works with its image."""
        _require_answer(self.apps, "Marathon")
        refusals = list(restart.dangers(self.site, self._deployed, self._desired, self._hostname))
        if self._data_host.image:
            refusals += restart.unfit_image(self.site, self._desired, self.host.image_config)
        if not refusals:
            return _met(f"it starts one server, on {self._host_name}")
        causes, hints = [item.cause for item in refusals], [item.hint for item in refusals]
        return Severity.PROBLEM, "; ".join(causes), "; ".join(hints)

    def _check_memory(self) -> _Result:
        """Check that `mysql.mem` lets the server start, and warn below `COMFORTABLE`."""
        mem = f"{self.site.mysql.mem:g} MB"
        is_inherited = self.site.mysql.definition and (self._deployed or {}).get("mem") == self.site.mysql.mem
        if self.site.mysql.mem <= MYSQL_DOES_NOT_START and not is_inherited:
            return Severity.PROBLEM, f"{mem}: too little for MySQL to start", "set mysql.mem: 1024"
        if self.site.mysql.mem < COMFORTABLE:
            text = f"{mem}: the server's defaults may need more, and then the kernel kills it (137)"
            return Severity.WARNING, text, "set mysql.mem: 1024"
        return _met(mem)

    def _check_port(self) -> _Result:
        """Check that the slave offers a fixed `mysql.host_port`, and that it is free. A fixed port gets a warning."""
        port = self.site.mysql.host_port
        if not port:
            return _met("any of the slave's ports")
        hint = "set mysql.host_port: 0"
        if self.site.mysql.instances > 1:
            return Severity.PROBLEM, f"{port} for {self.site.mysql.instances} instances on one host", hint
        slave = next((slave for slave in self._capacity.slaves if slave.active), None)
        if slave is None:
            return self._report_missing_slave()
        offered = slave.resources.ports
        if port not in offered:
            return Severity.PROBLEM, f"{port} is not among the ports that the slave offers: {offered}", hint
        if port not in slave.free.ports:
            return Severity.PROBLEM, f"{port} is in use by another task", hint
        return Severity.WARNING, f"{port} is fixed: one instance per host, and Mesos may give it to another task", hint

    def _check_single_server(self) -> _Result:
        """Check that no second instance, other app or unknown container uses the data directory."""
        mysql, own = self.site.mysql, app_id(self.site.mysql.app)
        if mysql.instances > 1:
            return Severity.PROBLEM, f"{mysql.instances} instances on {mysql.volume}", "set mysql.instances: 1"
        address = data_host(self.site).address
        host_of = host_names(self.site)
        others = [
            app["id"]
            for app in self.apps or ()
            if app["id"] != own
            and any(shares(path, self._volume) for path in directories_of(app))
            and (not tied_to(app) or host_of.get(tied_to(app)) in (None, self._host_name))  # unknown is not elsewhere
        ]
        if others:
            return (
                Severity.PROBLEM,
                f"{', '.join(others)} also has {mysql.volume}: on {address}, both would write to one directory",
                "give one of them a directory of its own",
            )
        if unknown := self._find_unknown_containers():
            names = ", ".join(f"{container.short} ({container.name})" for container in unknown)
            return (
                Severity.PROBLEM,
                f"container {names} uses {mysql.volume}, but Marathon does not list it",
                "find out what it is and which clients it serves, then end it with docker stop -t 300",
            )
        _require_answer(self.apps, "Marathon")
        if agents := [item.app or item.name for item in self.host.containers if item.running and "/" in item.volumes]:
            return Severity.WARNING, f"{', '.join(agents)} can write to all of the host", "mount / read-only"
        return _met(f"nothing else uses {mysql.volume}")

    def _find_unknown_containers(self) -> list[MySqlContainer]:
        """Return the containers on the data directory that Marathon did not start, or whose task it no longer lists."""
        own, known = app_id(self.site.mysql.app), {task.id for task in MarathonApp.of(self._deployed or {}).tasks}
        strangers = [container for container in self._data_host.on_directory(self._volume) if container.app != own]
        if self._deployed is None:
            return strangers
        lost = [c for c in self.host.of_app(self.site) if c.running and c.task not in known]
        return strangers + lost

    def _check_directory(self) -> _Result:
        """Check that the data directory is absent, is empty, or contains the data of a server."""
        volume = self.site.mysql.volume
        match self._data_host.directory:
            case "absent":
                return _met(f"6.1 creates {volume}")
            case "empty":
                return _met(f"{volume} is empty: the first start writes the parameters' passwords and names to it")
            case "initialised":
                return _met(f"{volume} contains the data of a server: its passwords and names stay as they are")
            case _:
                return (
                    Severity.PROBLEM,
                    f"{volume} contains files that are not MySQL data, and the image refuses it",
                    "move the files away and keep them, since they may be damaged data; or set mysql.volume to a path "
                    f"other than {volume}",
                )

    def _check_data_stays(self) -> _Result:
        """Check that the server finds its current data, also if its app is suspended, has no task, or was deleted."""
        _require_answer(self.apps, "Marathon")
        deployed, desired = self._deployed, self._desired
        after = self._desired_place
        before = _format_data_place(deployed) if deployed else after
        has_data = self._data_host.directory == "initialised"
        others = ", ".join(map(str, self.places.other_than(DataPlace(self._host_name, self._volume))))
        if not has_data and not before:
            return (
                Severity.PROBLEM,
                f"the data is lost with the running container, and the server would start empty at {after}",
                "stop the apps that write, dump it (mysqldump --all-databases), and check the dump: it will be the "
                "only copy. Then delete the app, deploy it again, and load the dump",
            )
        if not has_data and (before != after or others):
            return (
                Severity.PROBLEM,
                f"the data is at {before if before != after else others}, but the server would start empty at {after}",
                "revert mysql.host and mysql.volume; or suspend the app and copy the directory first; to start empty, "
                "delete the app and rename the old directory",
            )
        stays_on_its_data = deployed is not None and before == after and has_data
        if not stays_on_its_data and (silent := ", ".join(self._list_silent_data_hosts())):
            hint = f"start {silent}; if it is lost for good, remove it from the parameters (change_members)"
            return Severity.UNKNOWN, f"unknown: {silent} does not answer, and may have the data", hint
        if before != after:
            text = f"the server moves from {before or 'the data inside its container'} to the data at {after}"
            return Severity.WARNING, text, "compare the data in both places first"
        if deployed is None and others:
            return Severity.WARNING, f"the server starts at {after}, but {others} has data too", "compare them first"
        if deployed is None:
            return _met("nothing is deployed yet")
        old, new = image_of(deployed), image_of(desired)
        if old != new:
            text = f"{new} takes over the data of {old}, and {old} may not be able to read it afterwards"
            return Severity.WARNING, text, "make a backup first (mysqldump --all-databases)"
        return _met(f"the app stays at {before}")

    def _check_version(self) -> _Result:
        """Check that the image may start on the data: no downgrade, and no conversion that cannot be undone."""
        _require_answer(self.apps, "Marathon")
        deployed, desired, host = self._deployed, self._desired, self._data_host
        tag, has_data = image_of(desired), host.directory == "initialised"
        keeps_image_and_data = (
            deployed and image_of(deployed) == tag and _format_data_place(deployed) == self._desired_place
        )
        if keeps_image_and_data and not data_version.are_apart(host.image_release, host.written_by):  # a tag can move
            return _met(f"the app keeps {tag}")
        if refused := data_version.refusal(tag, host.image_release, host.written_by, has_data=has_data):
            return Severity.PROBLEM, refused.cause, refused.hint
        return _met(f"{tag} may start on the data of {' '.join(host.written_by)}" if host.written_by else tag)

    def _list_silent_data_hosts(self) -> list[str]:
        """Return the hosts that gave no answer and may have data: the slaves, and those on which the app last ran."""
        former = set(map(host_names(self.site).get, hosts_of(self._deployed) if self._deployed else []))
        return [
            host.name
            for host in self.site.hosts
            if host.name in self.places.silent and ("mesos_slave" in host.roles or host.name in former)
        ]

    def _check_database(self) -> _Result:
        """Warn if existing data lacks `mysql.database`, which the image then does not create."""
        name = self.site.mysql.database
        if self._data_host.directory == "initialised" and not self.host.database:
            hint = f"after the start: CREATE DATABASE {name}"
            if user := self.site.mysql.user:
                hint += f", and GRANT ALL ON {name}.* TO '{user}'@'%'"
            text = f"the data does not contain {name}, and the image creates it only in an empty directory"
            return Severity.WARNING, text, hint
        return _met(f"{name} exists" if self.host.database else f"MYSQL_DATABASE={name} creates it")

    def _check_image(self) -> _Result:
        """Check that Docker on the host with the data has MySQL's image."""
        tag = self.site.image(self.site.mysql.image).tag
        if not self._data_host.docker:
            return Severity.UNKNOWN, "unknown: Docker does not answer", "install it with chapter 5"
        if not self.host.image:
            return Severity.PROBLEM, f"{tag} is missing: the slave would try to pull it", "load it with 6.1"
        return _met(tag)

    def _check_slave(self) -> _Result:
        """Check that the slave with the data is registered, and has enough free resources for the app."""
        placement = self._capacity.place(self._desired)
        if not placement.slaves:
            return self._report_missing_slave()
        if not placement.best or placement.best.doubts:
            hint = f"lower mysql.cpus or mysql.mem, or end other tasks on {self._host_name}, which has MySQL's data"
            return Severity.PROBLEM, "; ".join(fit.reason for fit in placement.slaves), hint
        free = placement.best.slave.free
        resources = f"{free.cpus:g} CPUs, {free.mem:g} MB and {len(free.ports)} ports free"
        return _met(f"{self._host_name} has {resources}")

    def _check_containerizer(self) -> _Result:
        """Check that the slave with the data runs with the containerizer `docker`."""
        containerizers = self._flags.get("containerizers", "mesos")
        if not runs_docker(containerizers):
            return Severity.PROBLEM, f"containerizers={containerizers}", "set it to docker,mesos with chapter 5"
        return _met(f"containerizers={containerizers}")

    def _check_stop_timeout(self) -> _Result:
        """Warn if the slave's `docker_stop_timeout` is zero, so that stopping a task kills the server."""
        timeout = self._flags.get("docker_stop_timeout", "0ns")
        if timeout.startswith("0"):
            return (
                Severity.WARNING,
                f"docker_stop_timeout={timeout}: an upgrade kills the server, and InnoDB recovers at its next start",
                "add `docker_stop_timeout: 30secs` to mesos.slave.flags, then plan and apply chapter 3",
            )
        return _met(f"docker_stop_timeout={timeout}")

    # the parts

    @property
    def _host_name(self) -> str:
        return data_host(self.site).name

    @property
    def _hostname(self) -> str:
        return self.hostname or data_host(self.site).address

    @property
    def _volume(self) -> str:
        assert self.site.mysql.volume is not None, "`findings` omits the prerequisites of the directory"
        return self.site.mysql.volume

    @property
    def _desired(self) -> App:
        return mysql_app(self.site, self.hostname)

    @property
    def _desired_place(self) -> str:
        """The place of the data on `mysql.host`. An app that is not tied to it is refused by `_check_definition`."""
        return _format_data_place({**self._desired, "constraints": [["hostname", "CLUSTER", self._hostname]]})

    @property
    def _deployed(self) -> App | None:
        return next((app for app in self.apps or () if app["id"] == app_id(self.site.mysql.app)), None)

    # these raise _Unanswered if the service did not answer

    @property
    def _data_host(self) -> DataHost:
        return _require_answer(None if self.host.problem else self.host, self._host_name)

    @property
    def _flags(self) -> Mapping[str, str]:
        return _require_answer(self.flags, f"the slave on {self._host_name}")

    @property
    def _capacity(self) -> ClusterCapacity:
        """The slave with the data. Resources of the app's own tasks count as free: an upgrade releases them."""
        capacity = _require_answer(self.slaves, "Mesos' leader").of_host(self._hostname)
        if self._deployed:
            capacity.release(MarathonApp.of(self._deployed))
        return capacity

    def _report_missing_slave(self) -> _Result:
        hint = "start the slave with chapter 3, then repeat this command"
        return Severity.PROBLEM, f"the slave of {self._host_name} is not registered as {self._hostname}", hint


def _format_data_place(app: App) -> str:
    """Return the place of an app's data as `SLAVE:VOLUMES`; empty if all data is in its container."""
    data = ":".join(host_data(app))
    return data and f"{','.join(hosts_of(app)) or 'any slave'}:{data}"
