"""The steps by which `adopt` and `status` compare hosts with their parameters, without a notebook.

They are those of chapters 1 to 5, and of 6 to 8 as far as they need no secrets.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cache, partial

from runbook.causes import Area
from runbook.errors import RunbookError
from runbook.remote.engine.step import Step
from runbook.remote.hosts import Hosts, Steps
from runbook.remote.modes import Mode
from runbook.remote.results import ApplyResult
from runbook.services.common.daemon.addresses import CONNECTION_ROLES, connection_file
from runbook.services.common.daemon.flags import Flags
from runbook.services.common.daemon.refusals import steps_by_host
from runbook.services.docker import steps as docker
from runbook.services.marathon.daemon import steps as marathon
from runbook.services.mesos import steps as mesos
from runbook.services.mesos.flags import MASTER, flag_source
from runbook.services.mesos.master import steps as master_steps
from runbook.services.mesos.slave import rolling
from runbook.services.mysql import steps as mysql
from runbook.services.registry import steps as registry
from runbook.services.registry import trust
from runbook.services.registry_web import steps as registry_web
from runbook.services.syslog import steps as syslog
from runbook.services.zookeeper import steps as zookeeper
from runbook.services.zookeeper.running import running_members
from runbook.site import HostParameters, Role, Site
from runbook.site.as_found import TRUST
from runbook.steps import Directory

_FIND_A_LEADER = (Area.MASTERS, Area.SLAVES, Area.MARATHON)


@dataclass(frozen=True)
class ComparedSection:
    """A section of the 2016 guide, the `areas` that depend on its steps, and the `call` that plans them."""

    number: str
    areas: tuple[Area, ...]
    call: Callable[[], ApplyResult]

    def compare(self) -> ApplyResult:
        """Return the results of the steps, also if some have failed. Raises RunbookError if there are none."""
        try:
            return self.call()
        except RunbookError as error:
            result = getattr(error, "result", None)
            if isinstance(result, ApplyResult):
                return result
            raise


def compared_sections(site: Site, hosts: Hosts, skipped: Mapping[Role, Collection[str]]) -> Iterator[ComparedSection]:
    """Yield the sections whose steps are compared. `hosts` must be in mode `verify`.

    `skipped`: by role, the hosts on which it is not compared.
    """

    def compared(*roles: str) -> list[str]:
        daemons = ((host.name, role) for host in site.hosts for role in host.roles if role in roles)
        return [name for name, role in daemons if name not in skipped.get(role, ())]

    def having(role: Role) -> Hosts:
        return hosts.having(role).only(*compared(role)) if skipped.get(role) else hosts.having(role)

    def on(role: Role, steps: Steps) -> Callable[[], ApplyResult]:
        return lambda: having(role).apply(steps)

    def daemons(role: Role, steps: Callable[[HostParameters, Flags], Sequence[Step]]) -> Callable[[], ApplyResult]:
        source = marathon.flag_source(site) if role == "marathon" else flag_source(MASTER, site)
        return lambda: on(role, steps_by_host(source, having(role), steps))()

    def compare_zookeeper_service() -> ApplyResult:
        """Verify ZooKeeper's unit and service on each member, and return the results."""
        ensemble = having("zookeeper")
        running = running_members(site, ensemble)

        def steps(host: HostParameters) -> Sequence[Step]:
            settings = running[host.name].settings(site, host) if host.name in running else None
            return zookeeper.with_unit(site.on(host), zookeeper.service(site.on(host), settings, hosts=ensemble))

        return ensemble.apply(steps)

    def build_trust_steps(host: HostParameters) -> Sequence[Step]:
        """Return the steps that make Docker trust an insecure registry; none for TLS, or if adopted without trust."""
        current = trusts()[host.name]
        is_set_up = trust.judge(site, current)[0] if is_insecure else bool(current.ca)
        is_missing = current.pid is not None and not current.problem and not is_set_up
        if is_missing and hosts.reading(host.name).as_found.accepts(TRUST, trust.absence(site)):
            return ()
        return registry.trust_steps(site.on(host), current, Mode.VERIFY) if is_insecure else ()  # TLS needs the CA

    def compare_log_files() -> ApplyResult:
        """Verify the syslog steps, and return their results; none without `improvements.log_rotation`."""
        logging_hosts = hosts.only(*compared(*syslog.ROLES))
        if site.improvements.log_rotation:
            return logging_hosts.apply(syslog.steps(site))
        # Only for `as_found`: the directory keeps its mode and owner when the rotation is switched on.
        return replace(logging_hosts.apply([Directory(site.syslog.log_dir)]), results=())

    is_insecure = site.registry.security == "insecure"
    trusts = cache(lambda: trust.of(having("docker"), site.registry_address or ""))
    yield ComparedSection(
        "1.1", _FIND_A_LEADER, lambda: hosts.only(*compared(*CONNECTION_ROLES)).apply(connection_file(site))
    )
    yield ComparedSection("2.2.1", (Area.ZOOKEEPER,), on("zookeeper", lambda host: zookeeper.identity(site, host)))
    yield ComparedSection("2.2.2", (Area.ZOOKEEPER,), on("zookeeper", lambda host: zookeeper.settings(site, host)))
    if compared("zookeeper"):
        yield ComparedSection("1.2", (Area.ZOOKEEPER,), compare_zookeeper_service)
    yield ComparedSection("2.1", (Area.MASTERS,), on("mesos_master", lambda host: mesos.install(site.on(host))))
    for section, names in master_steps.SECTIONS.items():
        yield ComparedSection(
            section, (Area.MASTERS,), daemons("mesos_master", partial(master_steps.master_settings, site, names=names))
        )
    yield ComparedSection("2.2.6", (Area.MASTERS,), daemons("mesos_master", partial(master_steps.master_start, site)))
    yield ComparedSection("2.2.7", (), compare_log_files)
    yield ComparedSection("3.1", (Area.SLAVES,), on("mesos_slave", lambda host: mesos.install(site.on(host))))
    if compared("mesos_slave"):
        yield ComparedSection("3.2", (Area.SLAVES,), lambda: rolling.roll_out(site, having("mesos_slave")))
    if compared("marathon"):
        yield ComparedSection(
            "4.1", (Area.MARATHON,), on("marathon", lambda host: [marathon.install(site.on(host), needs_file=False)])
        )
        yield ComparedSection("4.2", (Area.MARATHON,), daemons("marathon", partial(marathon.start_steps, site)))
    yield ComparedSection(
        "5.1",
        (Area.DOCKER,),
        on("docker", lambda host: [docker.install(site, host), *docker.configured_service(site, host)]),
    )
    if site.mysql.image in site.images and compared("mesos_slave"):
        yield ComparedSection(
            "6.1",
            (Area.MYSQL,),
            lambda: having("mesos_slave").only(mysql.data_host(site).name).apply(mysql.data_steps(site)),
        )
    if not site.registry_address:
        return
    yield ComparedSection("7.2", (Area.DOCKER,), on("docker", build_trust_steps))
    if site.registry.image in site.images:
        yield ComparedSection("7.3", (Area.REGISTRY,), on("registry", registry.container_steps(site, None)))
    if site.registry.user is None and site.registry_web.image in site.images:
        yield ComparedSection("8.2", (Area.WEB_UI,), on("registry_web", [registry_web.container(site)]))
