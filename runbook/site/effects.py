"""Parameters that a file sets, but that have no effect with its other values.

These are warnings and not refusals, because files of earlier releases may contain them.
"""

from collections.abc import Iterable, Iterator, Mapping

from runbook._util import notify_syntax
from runbook._util.wording import first
from runbook.errors import Problem
from runbook.site.app_fields import unknown_fields
from runbook.site.app_files import Declaration
from runbook.site.as_found import displaced, kept_flags, with_other_ports
from runbook.site.overrides import OVERRIDABLE, OverridableSite, uses
from runbook.site.retired import list_retired
from runbook.site.roles import Role
from runbook.site.schema import SiteParameters
from runbook.site.source import Location, ParameterFile
from runbook.site.values import is_public_key
lazy from runbook._util import public_keys  # loads pyrage

_SECTIONS: Mapping[str, Role] = {
    "zookeeper": "zookeeper",
    "mesos": "mesos_master",
    "mesos.slave": "mesos_slave",
    "marathon": "marathon",
    "mysql": "marathon",
    "docker": "docker",
    "registry": "registry",
    "registry_web": "registry_web",
}
"""The role without which a section has no effect."""


def without_effect(site: OverridableSite, file: ParameterFile) -> Iterator[Problem]:
    """Yield a problem for each parameter of the file that has no effect, or makes alarms or backups fail."""
    for field, cause, remedy in _find_unused_fields(site):
        if file.gives(field):
            yield file.problem(field, f"no effect, because {cause}", f"{remedy}, or remove it")
    yield from list_retired(file)
    for place, entry in displaced(site):
        if place in file.lines:
            yield file.problem(place, f"no effect, because as_found has {entry}", "edit or remove that entry")
    yield from _find_displaced_ports(site, file)
    yield from _find_unusable_recipients(site, file)
    if site.notify and (fault := notify_syntax.find_fault(site.notify)):
        yield file.problem("notify", f"{fault}, so no alarm is sent", notify_syntax.HINT)
    yield from unknown_in_apps([Declaration("", site.mysql.definition or {}, file, ("mysql", "definition"), False)])
    for name in site.artifacts.keys() - {site.marathon.artifact, site.zookeeper.artifact}:
        hint = "name it in marathon.artifact or zookeeper.artifact, or remove it"
        yield file.problem(("artifacts", name), "no effect, because no chapter installs it", hint)
    for position, host in enumerate(site.hosts):
        location = ("hosts", position, "ssh", "become_password")
        if host.ssh.become_password and host.ssh.become != "sudo" and location in file.lines:
            yield file.problem(location, "no effect, because it does not use sudo", "set become: sudo, or remove it")


def _find_displaced_ports(site: OverridableSite, file: ParameterFile) -> Iterator[Problem]:
    """Yield a problem for each `mesos.slave.ports` in the file that `as_found` replaces with other ports.

    Unlike the other parameters of the flag, the ports stay in an adopted file: rules and checks read them.
    """
    slaves: dict[Location, list[str]] = {}
    for place, host in with_other_ports(site):
        slaves.setdefault(place, []).append(host)
    for place, names in slaves.items():
        if place in file.lines:
            message = f"no effect on {first(names, 5)}, because mesos_slave.resources of as_found gives other ports"
            yield file.problem(place, message, "write the same ports in both places")


def _find_unusable_recipients(site: SiteParameters, file: ParameterFile) -> Iterator[Problem]:
    """Yield a problem for each public key in `backups.recipients` that cannot be parsed.

    It is not refused, because that would also stop the commands that encrypt nothing.
    """
    if not site.backups.recipients:
        return
    for position, recipient in enumerate(site.backups.recipients):
        try:
            if is_public_key(recipient):
                public_keys.parse(public_keys.without_comment(recipient))
        except ValueError as error:
            yield file.problem(("backups", "recipients", position), f"{error}, so backups fail", public_keys.HINT)


def partly_without_effect(site: SiteParameters, file: ParameterFile) -> Iterator[str]:
    """Yield a sentence on each parameter of the file that some hosts use, while `as_found` replaces it on others.

    That is normal for an adopted cluster, and so no problem.
    """
    unused = {".".join(map(str, place)) for place, _ in displaced(site)}
    for entry, fields, hosts in kept_flags(site):
        if given := [field for field in fields if file.gives(field) and field not in unused]:
            yield f"as_found keeps {entry} on {first(hosts, 5)}, in place of {' and '.join(given)}"


def unknown_in_apps(apps: Iterable[Declaration]) -> Iterator[Problem]:
    """Yield a problem for each field of an app that no release of Marathon has."""
    for app in apps:
        for place, hint in unknown_fields(app.definition, app.location):
            yield app.file.problem(place, "no effect, because Marathon has no such field here", hint or "remove it")


def _find_unused_fields(site: SiteParameters) -> Iterator[tuple[str, str, str]]:
    """Yield each field that nothing reads, with the cause and what would give it an effect."""
    for section, role in _SECTIONS.items():
        if not site.having(role):
            yield section, f"no host has the role {role}", f"give a host the role {role}"
    for name in OVERRIDABLE:
        users = [host for host in site.hosts if uses(host, name)]
        if users and all(name in host.overrides for host in users):
            yield name, "every host that uses it overrides it", "remove the override of a host"
    if site.ssh.become_password and all(host.ssh.become != "sudo" for host in site.hosts):
        yield "ssh.become_password", "no host uses sudo", "set ssh.become: sudo"
    if site.registry.tls and site.registry.security != "tls":
        yield "registry.tls", "the registry speaks plain HTTP", "set registry.security: tls"
    if site.allowed_signers and max(site.approvers.values(), default=1) == 1:
        yield "allowed_signers", "no gate needs a second approver", "set approvers: 2"
