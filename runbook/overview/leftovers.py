"""Leftovers from following the 2016 guide by hand, on hosts that the chapters now manage.

They come from sections of the 2016 guide that are wrong or that the chapters implement differently. The runbook does
not use them. Each is listed with its section, its current use, and how to remove it. Nothing is removed.
"""

import re
import shlex
from collections.abc import Iterator
from dataclasses import dataclass
from fnmatch import fnmatchcase
from pathlib import PurePosixPath

import pandas as pd

from runbook._util.wording import plural, size
from runbook.engine.hosts import Hosts
from runbook.hosts.facts import FactUnknown, Found, HostFacts, Unknown
from runbook.hosts.facts.containers import AllContainers
from runbook.hosts.facts.daemons import main_pid
from runbook.hosts.facts.disks import QuickUsage
from runbook.hosts.facts.files import FileText, FileTree, PathStatus, RealPath, text_of
from runbook.hosts.facts.options import parse_flags
from runbook.hosts.facts.packages import ChangedFiles, InstalledPackage
from runbook.hosts.facts.paths import HostFile
from runbook.hosts.facts.processes import Process, WorkingDirectories
from runbook.places.containers import TASK_PREFIX
from runbook.services.mesos.flags import DEFAULT_WORK_DIR, SLAVE
from runbook.services.zookeeper.config import zoo_cfg_path
from runbook.services.zookeeper.member import ConfigFiles, is_directory
from runbook.site import ROLES, HostParameters, Site
from runbook.steps.images import familiar, repository
from runbook.views.tables import Table

ARCHIVES = ("centos", "mysql", "registry", "hyper_registry_web")
"""The archives that the 2016 guide uploads to /tmp (5.3, 6.1, 7.1, 8.1)."""
IMAGES = frozenset({"registry", "hyper/docker-registry-web", "atcol/docker-registry-ui"})
"""The images that the 2016 guide starts manually (7.3, 8.2, 8.3.1)."""
_RSYSLOG, _RSYSLOG_RULES = FileText("/etc/rsyslog.conf"), FileTree("/etc/rsyslog.d")
_STOP = re.compile(r"(?m)^([^#\n]*[ \t])?(stop|~)[ \t\r]*$")  # older versions write `~`


@dataclass(frozen=True)
class ManualLeftover:
    """Something that a manual installation left on a host.

    `section`: the 2016 guide's section that created it. `item`: what it is. `use`: its current use; empty if it may
    be removed. `removal`: how to remove it.
    """

    section: str
    item: str
    use: str
    removal: str

    @property
    def state(self) -> str:
        return f"○ in use: {self.use}" if self.use else "⚠ may be removed"


def table(site: Site, hosts: Hosts) -> Table:
    rows = []
    for name, items in ask(site, hosts).items():
        for item in items:
            if isinstance(item, Unknown):
                rows.append((name, "", "", unknown_state(item), ""))
            else:
                rows.append((name, item.section, item.item, item.state, item.removal))
    frame = pd.DataFrame(rows, columns=["host", "section", "what is left", "state", "how to remove it"])
    heading = "leftovers of a manual installation" if rows else "no leftovers of a manual installation"
    return Table(frame, heading, states=("state",))


def unknown_state(answer: Unknown) -> str:
    """Return the state in a table for what could not be read."""
    return f"unknown: {answer}" if isinstance(answer.error, FactUnknown) else f"unreachable: {answer}"


def ask(site: Site, hosts: Hosts) -> dict[str, list[ManualLeftover | Unknown]]:
    """Return the `leftovers` of each host by its name. Raises nothing."""
    members = {host.name: host for host in hosts}
    answers = hosts.examine(lambda facts: list(leftovers(site, members[facts.name], facts)))
    return {name: [answer] if isinstance(answer, Unknown) else answer for name, answer in answers.items()}


def leftovers(site: Site, host: HostParameters, facts: HostFacts) -> Iterator[ManualLeftover | Unknown]:
    """Yield the leftovers on a host, and `Unknown` for each kind that cannot be read. Raises HostUnreachable."""
    site = site.on(host)
    archives = [PathStatus(f"/tmp/{name}.tar") for name in ARCHIVES]
    definitions = [FileText(f"{home}/mysql.json") for home in (f"/home/{host.ssh.user}", "/root", "/tmp")]
    myid = FileText(f"{site.zookeeper.conf_dir}/myid")
    facts.load([*archives, *definitions, myid, PathStatus(DEFAULT_WORK_DIR), _RSYSLOG, _RSYSLOG_RULES, AllContainers()])
    for search in (
        _find_unused_myid(site, facts, myid.path),
        _find_default_work_dir(site, facts),
        _find_syslog_rules(site, facts),
        _find_edited_units(site, facts),
        _find_manual_containers(site, host, facts),
        _find_archives(facts, archives),
        _find_password_files(facts, definitions),
    ):
        try:
            yield from search
        except FactUnknown as error:
            yield Unknown(error.cause, error)


def _find_archives(facts: HostFacts, archives: list[PathStatus]) -> Iterator[ManualLeftover]:
    """Yield each of the image `archives` that exists as a file, with its size and the command that removes it."""
    for file in facts.existing(archives):
        if file.kind == "file":
            item = f"{file.path}, {size(file.size)}, an imported archive"
            yield ManualLeftover("5.3", item, "", f"rm {shlex.quote(file.path)}")


def _find_password_files(facts: HostFacts, definitions: list[FileText]) -> Iterator[ManualLeftover]:
    """Yield each of the app `definitions` that exists and contains `PASSWORD`."""
    for file in facts.existing(definitions):
        if file.kind == "file" and "PASSWORD" in file.text:
            removal = f"rm {shlex.quote(file.path)}, and change the passwords: they have been readable"
            yield ManualLeftover("6.2", f"{file.path}, with MySQL's passwords in clear text", "", removal)


def _find_unused_myid(site: Site, facts: HostFacts, path: str) -> Iterator[ManualLeftover]:
    """Yield the file `path` if it exists and is not the myid that ZooKeeper reads."""
    text = text_of(facts, path)
    if text is None or not (data_dir := ConfigFiles(facts, zoo_cfg_path(site)).path_of("dataDir")):
        return
    used, other = facts.existing([RealPath(f"{data_dir.rstrip('/')}/myid"), RealPath(path)])
    if used != other:
        number = text.partition("\n")[0]
        item = f"{path} ({number}): ZooKeeper reads the one in {site.zookeeper.data_dir}"
        yield ManualLeftover("2.2.1", item, "", f"rm {shlex.quote(path)}")


def _is_in_default_work_dir(work_dir: str) -> bool:
    return PurePosixPath(work_dir).is_relative_to(DEFAULT_WORK_DIR)


def _find_default_work_dir(site: Site, facts: HostFacts) -> Iterator[ManualLeftover]:
    """Yield the slave's default work_dir if it exists, although the parameters name another."""
    work_dirs = [site.mesos.slave.work_dir, site.mesos.master.work_dir]
    as_found = facts.as_found.entries
    work_dirs += [path or DEFAULT_WORK_DIR for name, path in as_found.items() if name.endswith(".work_dir")]
    is_desired = any(map(_is_in_default_work_dir, work_dirs))
    if is_desired or not is_directory(facts, DEFAULT_WORK_DIR):
        return
    use = ""
    if _is_in_default_work_dir(_read_slave_work_dir(facts)):
        use = "work_dir of the slave until chapter 3 changes it"
    elif processes := sum(map(_is_in_default_work_dir, facts.need(WorkingDirectories()))):
        use = f"{plural(processes, 'process', 'processes')} of earlier tasks"
    usage = facts[QuickUsage(DEFAULT_WORK_DIR)]
    amount = size(usage.value) if isinstance(usage, Found) else "of unknown size"
    removal = f"rm -rf {DEFAULT_WORK_DIR}, once nothing uses it, and no sandbox or persistent volume in it is needed"
    yield ManualLeftover("3", f"{DEFAULT_WORK_DIR}, {amount}, the slave's default work_dir", use, removal)


def _read_slave_work_dir(facts: HostFacts) -> str:
    """Return the work_dir of the running slave; empty if none runs."""
    pid = main_pid(facts, SLAVE)
    slave = facts.value(Process(pid)) if pid else None
    if slave is None:
        return ""
    return parse_flags(slave.arguments).get("work_dir") or slave.environment.get("MESOS_WORK_DIR") or DEFAULT_WORK_DIR


def rsyslog_rules(facts: HostFacts, programs: str) -> list[HostFile]:
    """Return the files of rsyslog with a rule for programs that a regular expression matches. Raises FactUnknown."""
    included = (file for file in facts.value(_RSYSLOG_RULES) or () if file.path == f"{_RSYSLOG_RULES.path}/{file.name}")
    files = [*facts.existing([_RSYSLOG]), *(file for file in included if fnmatchcase(file.name, "[!.]*.conf"))]
    rule = re.compile(rf"(?m)^[^#\n]*programname.*({programs})")
    return [file for file in files if file.kind == "file" and rule.search(file.text)]


def _find_syslog_rules(site: Site, facts: HostFacts) -> Iterator[ManualLeftover]:
    """Yield the files of rsyslog whose rules duplicate those of the runbook, or lack `stop`."""
    for file in rsyslog_rules(facts, "|".join(map(re.escape, site.syslog.programs))):
        path = file.path
        if path != site.syslog.config:
            item = f"{path} has rules for the same programs: their lines are written twice, or not at all"
            removal = f"remove them from {path}, then `systemctl restart rsyslog`; {site.syslog.config} has the rules"
            yield ManualLeftover("2.2.7", item, "", removal)
        elif not _STOP.search(file.text):
            item = f"{path} has rules without `stop`: every line is also written to the system log"
            yield ManualLeftover(
                "2.2.7", item, "until chapter 2 runs", "chapter 2 replaces the file and keeps a backup"
            )


def _find_edited_units(site: Site, facts: HostFacts) -> Iterator[ManualLeftover]:
    """Yield the unit files of the cluster's packages that were edited in place."""
    names = dict.fromkeys(site.value(role.package) for role in ROLES.values() if role.package)
    changes = [ChangedFiles(package.name) for package in facts.existing(map(InstalledPackage, names))]
    facts.load(changes)
    for package in changes:
        for file in facts.value(package) or ():
            if "5" in file.flags and "/systemd/system/" in file.path:
                yield _describe_edited_unit(site, package.name, file.path)


def _describe_edited_unit(site: Site, package: str, path: str) -> ManualLeftover:
    """Return the leftover for the edited unit file `path` of a package, with the way to restore it."""
    item = f"{path} was edited: the next update of {package} reverts that"
    if package != site.docker.package:
        removal = (
            f"move the change to a drop-in (systemctl edit), then `yum reinstall {package}` on one host at a time: "
            "the scripts of a package may restart its daemons"
        )
        return ManualLeftover("2.1", item, f"{package} depends on it", removal)
    removal = (
        f"drain the host, then `yum reinstall {package}`, which restarts Docker and ends its containers; chapter 7 "
        "then configures the registry in /etc/docker/daemon.json (Docker does not start if both files name it)"
    )
    return ManualLeftover("7.2", item, "Docker and its trust in the registry depend on it", removal)


def _find_manual_containers(site: Site, host: HostParameters, facts: HostFacts) -> Iterator[ManualLeftover]:
    """Yield the containers of a registry or its web UI that neither the runbook nor Mesos manages."""
    managed = {getattr(site, role).container: getattr(site, role).port for role in host.roles if ROLES[role].created_in}
    keys = {site.registry.image, site.registry_web.image}
    repositories = IMAGES | {repository(image.tag) for key, image in site.images.items() if key in keys}
    for container in facts.value(AllContainers()) or ():
        name, image, ports, status = container.name, container.image, container.ports, container.status
        replaced = name.removesuffix(".replaced") in managed and name not in managed
        has_known_image = (
            repository(familiar(image)) in repositories or repository(image).rpartition("/")[2] == "registry"
        )
        if name in managed or name.startswith(TASK_PREFIX) or not (has_known_image or replaced):
            continue
        section = "7.3" if repository(image).endswith("registry") else "8.2"
        running = status.startswith(("Up", "Restarting"))
        port = next((port for port in managed.values() if f":{port}->" in ports), None)
        use = f"at port {port}, until section {section} takes it over" if port else "it is running" if running else ""
        stop = f"docker stop {name}; " if running else ""
        removal = f"check that it has no data of its own (docker inspect {name}), then: {stop}docker rm {name}"
        yield ManualLeftover(section, f"the container {name} ({image}; {status})", use, removal)
