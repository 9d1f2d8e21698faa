"""Find mistakes that a cluster inherited from the 2016 guide, each with the section that caused it.

`leftovers` finds the mistakes that left files or containers behind; this module finds the rest.
"""

from collections.abc import Iterator

from runbook.engine.hosts import Hosts
from runbook.hosts.facts import Unknown
from runbook.hosts.facts.system import SupportLevel
from runbook.operations.adopt import containers
from runbook.operations.adopt.draft import Draft
from runbook.operations.adopt.survey import DaemonSurvey
from runbook.overview import leftovers
from runbook.services.mesos.flags import DEFAULT_WORK_DIR, runs_docker
from runbook.site import Role, Site
from runbook.views.findings import Finding, Severity


def mistakes(draft: Draft) -> Iterator[Finding]:
    return (Finding(*texts, Severity.WARNING) for texts in _find_mistakes(draft))


def _find_mistakes(draft: Draft) -> Iterator[tuple[str, str, str, str]]:
    """Yield host, cause, evidence and hint of each mistake."""
    for host, slave in _select_changeable_daemons(draft, "mesos_slave").items():
        containerizers = slave.flag("containerizers") or "mesos"
        if not runs_docker(containerizers):
            hint = "set mesos.slave.containerizers: docker,mesos, and run chapter 3"
            yield host, "5: the slave runs no Docker tasks", f"its containerizers are {containerizers}", hint
        if (slave.flag("work_dir") or DEFAULT_WORK_DIR) == DEFAULT_WORK_DIR:
            evidence = f"it uses {DEFAULT_WORK_DIR}, where systemd-tmpfiles removes files while tasks run"
            hint = "remove mesos_slave.work_dir from as_found, and apply; that ends the slave's tasks"
            yield host, "3.2: the slave has no work_dir", evidence, hint
    for host, survey in draft.having("registry").items():
        if not survey.containers.sections.get("registry", {}).get("delete_enabled"):
            evidence = "REGISTRY_STORAGE_DELETE_ENABLED is not true"
            hint = "set registry.delete_enabled: true, and run chapter 7"
            yield host, "7.3: the registry refuses deletions", evidence, hint
    for host, survey in draft.having("registry_web").items():
        name = survey.containers.sections.get("registry_web", {}).get("container", "")
        if containers.is_generated(name):
            hint = "set registry_web.container to another name, and run chapter 8"
            yield host, "8.2: the web UI has a generated name", name, hint


def _select_changeable_daemons(draft: Draft, role: Role) -> dict[str, DaemonSurvey]:
    """Return a role's daemons that the chapters can correct, by host. The 2016 guide sets up no others."""
    hosts = {host.name for host in draft.hosts if host.allows(role, SupportLevel.CHANGE)}
    return {host: daemon for host, daemon in draft.daemons(role).items() if host in hosts}


def left_behind(site: Site, hosts: Hosts) -> Iterator[Finding]:
    """Yield the leftovers of a manual installation (as in the 2016 guide) on each host that answers."""
    for host, items in leftovers.ask(site, hosts).items():
        for item in items:
            if isinstance(item, Unknown):
                hint = "fix this error on the host, then verify chapter 0"
                yield Finding(host, "some leftovers could not be read", str(item), hint, Severity.UNKNOWN)
            else:
                cause = f"{item.section}: left by a manual installation"
                evidence = f"{item.item}{item.use and f' (in use: {item.use})'}"
                yield Finding(host, cause, evidence, item.removal, Severity.WARNING)
