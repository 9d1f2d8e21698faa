"""What `verify` would report for a site: the steps of chapters 1 to 5, and of 6 to 8 as far as they need no secrets.

The steps are planned in mode `verify`, which changes nothing.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cache, partial

from runbook.errors import RunbookError
from runbook.findings import Finding
from runbook.remote.engine.step import Step
from runbook.remote.hosts import Hosts, Steps
from runbook.remote.modes import DIFFERING, Mode, Status
from runbook.remote.results import ApplyResult
from runbook.services.common.daemon.addresses import CONNECTION_ROLES, connection_file
from runbook.services.common.daemon.flags import Flags
from runbook.services.common.daemon.writing import steps_by_host
from runbook.services.docker import steps as docker
from runbook.services.marathon import steps as marathon
from runbook.services.mesos import slaves
from runbook.services.mesos import steps as mesos
from runbook.services.mesos.flags import MASTER, flag_source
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

_BAD = (*DIFFERING, Status.FAILED)


def differences(site: Site, hosts: Hosts, skipped: Mapping[Role, Collection[str]]) -> Iterator[Finding]:
    """Yield each difference between the hosts and the parameters, with the section of the document.

    `skipped`: by role, the hosts on which it is not compared.
    """
    for section, call in _calls(site, hosts, skipped):
        try:
            result: object = call()
        except RunbookError as error:
            result = getattr(error, "result", None)
            if not isinstance(result, ApplyResult):
                yield Finding("", f"{section}: could not be compared", error.message, error.hint or "run `verify`")
        if isinstance(result, ApplyResult):
            yield from findings_of(section, result)


def findings_of(section: str, result: ApplyResult) -> Iterator[Finding]:
    """Yield each difference and each failed step once, with the hosts that share it."""
    hosts: dict[tuple[str, str, str, Status], list[str]] = {}
    for item in result.having(*_BAD):
        hosts.setdefault((item.step, item.summary, item.diff.rstrip(), item.status), []).append(item.host)
    for (step, summary, diff, status), names in hosts.items():
        message, _, hint = summary.partition("\n  hint: ")  # the text of an error has its own hint
        evidence = "\n".join(filter(None, [message, diff]))
        if status is Status.KEPT:
            hint = hint or "no rollout changes this; `verify` reports it until it is removed or allowed"
        hint = hint or "let a rollout make this change, or correct the parameters"
        yield Finding(", ".join(names), f"{section}: {step}", evidence, hint)


def _calls(
    site: Site, hosts: Hosts, skipped: Mapping[Role, Collection[str]]
) -> Iterator[tuple[str, Callable[[], ApplyResult]]]:
    """Yield the sections whose steps are compared, each with the call that compares them."""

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

    def members() -> ApplyResult:
        ensemble = having("zookeeper")
        running = running_members(site, ensemble)

        def steps(host: HostParameters) -> Sequence[Step]:
            settings = running[host.name].settings(site, host) if host.name in running else None
            return zookeeper.with_unit(site.on(host), zookeeper.service(site.on(host), settings, hosts=ensemble))

        return ensemble.apply(steps)

    def trusted(host: HostParameters) -> Sequence[Step]:
        current = trusts()[host.name]
        is_set_up = trust.judge(site, current)[0] if is_insecure else bool(current.ca)
        is_missing = current.pid is not None and not current.problem and not is_set_up
        if is_missing and hosts.reading(host.name).as_found.accepts(TRUST, trust.absence(site)):
            return ()
        return registry.trust_steps(site.on(host), current, Mode.VERIFY) if is_insecure else ()  # TLS needs the CA

    def log_files() -> ApplyResult:
        logging = hosts.only(*compared(*syslog.ROLES))
        if site.improvements.log_rotation:
            return logging.apply(syslog.steps(site))
        # Only for `as_found`: the directory keeps its mode and owner when the rotation is switched on.
        return replace(logging.apply([Directory(site.syslog.log_dir)]), results=())

    is_insecure = site.registry.security == "insecure"
    trusts = cache(lambda: trust.of(having("docker"), site.registry_address or ""))
    yield "1.1", lambda: hosts.only(*compared(*CONNECTION_ROLES)).apply(connection_file(site))
    yield "2.2.1", on("zookeeper", lambda host: zookeeper.identity(site, host))
    yield "2.2.2", on("zookeeper", lambda host: zookeeper.settings(site, host))
    if compared("zookeeper"):
        yield "1.2", members
    yield "2.1", on("mesos_master", lambda host: mesos.install(site.on(host)))
    for section, names in mesos.SECTIONS.items():
        yield section, daemons("mesos_master", partial(mesos.master_settings, site, names=names))
    yield "2.2.6", daemons("mesos_master", partial(mesos.master_start, site))
    yield "2.2.7", log_files
    yield "3.1", on("mesos_slave", lambda host: mesos.install(site.on(host)))
    if compared("mesos_slave"):
        yield "3.2", lambda: slaves.roll_out(site, having("mesos_slave"))
    if compared("marathon"):
        yield "4.1", on("marathon", lambda host: [marathon.install(site.on(host), needs_file=False)])
        yield "4.2", daemons("marathon", partial(marathon.start_steps, site))
    yield "5.1", on("docker", lambda host: [docker.install(site, host), *docker.configured_service(site, host)])
    if site.mysql.image in site.images and compared("mesos_slave"):
        yield "6.1", lambda: having("mesos_slave").only(mysql.data_host(site).name).apply(mysql.data_steps(site))
    if not site.registry_address:
        return
    yield "7.2", on("docker", trusted)
    if site.registry.image in site.images:
        yield "7.3", on("registry", registry.container_steps(site, None))
    if site.registry.user is None and site.registry_web.image in site.images:
        yield "8.2", on("registry_web", [registry_web.container(site)])
