"""The steps by which `adopt` and `status` compare hosts with their parameters, without a notebook.

They are those of chapters 1 to 5, and of 6 to 8 as far as they need no secrets.
"""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cache

from runbook.cluster.causes import Area
from runbook.cluster.causes.areas import AREA
from runbook.cluster.daemon import DAEMON_ROLES, daemon_of
from runbook.engine.hosts import Hosts, Steps
from runbook.engine.modes import Mode
from runbook.engine.results import ApplyResult
from runbook.engine.step import FactStep
from runbook.errors import RunbookError
from runbook.services.common.daemon.addresses import CONNECTION_ROLES, connection_file
from runbook.services.mysql import steps as mysql
from runbook.services.registry import steps as registry
from runbook.services.registry import trust
from runbook.services.registry_web import steps as registry_web
from runbook.services.syslog import steps as syslog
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

    def build_trust_steps(host: HostParameters) -> Sequence[FactStep]:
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
    for role in filter(compared, DAEMON_ROLES):
        for number, call in daemon_of(role, having(role)).list_comparisons():
            yield ComparedSection(number, (AREA[role],), call)
    yield ComparedSection("2.2.7", (), compare_log_files)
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
