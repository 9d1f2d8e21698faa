"""The checks of preflight: functions that evaluate the report of a host.

A *problem* would make a chapter fail; a *warning* is something that an operator should know. The cause of a finding
must be short, because it is shown in a table cell.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial

from runbook._util.concurrency import run_concurrently
from runbook._util.wording import first
from runbook.engine.guarding import daemon_support, leave_out, needs_systemd, unchangeable
from runbook.engine.probes import ahead
from runbook.errors import (
    AuthenticationRefused,
    BecomeFailed,
    HostKeyChanged,
    HostKeyRevoked,
    HostKeyUnknown,
    LoginShellFailed,
    LoginTimeout,
    RunbookError,
    StepFailed,
)
from runbook.hosts.facts import FactUnknown, Found, Unknown
from runbook.hosts.facts.daemons import own_processes
from runbook.hosts.facts.disks import XfsHasFileTypes
from runbook.hosts.facts.docker import docker_daemon
from runbook.hosts.facts.files import text_of
from runbook.hosts.facts.images import InspectedImage
from runbook.hosts.facts.listeners import listeners
from runbook.hosts.facts.system import Capacity, LoadableModule, ReaderId, SupportLevel, loopback_names, os_release
from runbook.hosts.facts.units import NO_UNIT, FailedUnits, SystemState
from runbook.hosts.ssh.state_directory import state_path
from runbook.overview.host_report import (
    DOCKER_POLICIES,
    DOCKER_ROOT,
    FILE_SYSTEMS,
    FIREWALLD,
    TOOLS,
    HostReport,
    docker_rivals,
    has_loopback_as_found,
    has_zookeeper,
    required_space,
)
from runbook.secrets import mask
from runbook.services.common.machines import is_numeric
from runbook.services.common.precautions import RESTART_DOCKER
from runbook.services.docker.steps import needed_images
from runbook.services.versions.docker_package import installed_docker
from runbook.services.versions.inventory import Inventory
from runbook.services.versions.order import pending
from runbook.services.versions.review import VersionSurvey, review
from runbook.services.versions.routes import Hop
from runbook.services.versions.table import Component
from runbook.services.zookeeper.install import NO_JAVA, is_declared
from runbook.services.zookeeper.member import has_java
from runbook.services.zookeeper.report import moved
from runbook.site import ROLES, HostParameters, Role, Site
from runbook.site.roles import CLUSTER_ROLES
from runbook.steps import saved
from runbook.steps.containers import Published, published, way_out
from runbook.steps.installing import package_manager
from runbook.steps.requirements import require_fit
from runbook.views.findings import Finding, Severity

UNPACKED = 3
"""The estimated size of an unpacked image, as a multiple of the size of its (possibly compressed) archive."""

FULL = 0.1
"""The free GB below which a daemon may fail to write, or to start again."""

_INSTALLERS = frozenset({"yum", "rpm"})

Check = Callable[[Site, HostReport], Finding]


def evaluate(site: Site, reports: Sequence[HostReport], *, verifies: bool = False) -> dict[str, tuple[Finding, ...]]:
    """Return the findings by name of the check: for each check, one finding per host, in the order of `reports`.

    verifies: nothing is going to be changed, so a host that cannot be changed is only not evaluated.
    """
    skews = [report.skew for report in reports if report.output.ok]
    surveys = _read_from_each_host(reports, lambda report: VersionSurvey.read(site, report.host, report.facts))
    hops = pending(Inventory(site, {name: survey.versions for name, survey in surveys.items()}))
    identities = _read_from_each_host(reports, lambda report: report.machine.identity)
    first_host_by_identity = {identities.get(report.host.name): report.host for report in reversed(reports)}
    checks: dict[str, Check] = {
        "clock": lambda site, report: _check_clock(report, skews),
        "system": _check_system,
        "memory": _check_memory,
        "disk": _check_disk,
        "systemd": partial(_check_systemd, verifies=verifies),
        "tools": _check_tools,
        "docker": _check_docker,
        "versions": lambda site, report: _check_versions(site, report, hops),
        "address": lambda site, report: _check_address(report, first_host_by_identity[report.machine.identity]),
        "ports": _check_ports,
        "reach": _check_reach,
    }
    if site.saved_software:
        checks["software"] = _check_software
    results: dict[str, tuple[Finding, ...]] = {}
    read_only = {host.name for host in site.hosts if host.read_only}
    for findings in run_concurrently(partial(_run_checks, site, checks), reports):
        for name, finding in findings.items():
            if finding.severity is Severity.PROBLEM and finding.subject in read_only:  # no chapter fails there
                finding = replace(finding, severity=Severity.WARNING)
            results[name] = (*results.get(name, ()), finding)
    return results


def _read_from_each_host[T](reports: Sequence[HostReport], read: Callable[[HostReport], T]) -> dict[str, T]:
    """Return the result of `read` by host name. Hosts that cannot be read are omitted: their checks show why."""

    def attempt(report: HostReport) -> tuple[str, T] | None:
        try:
            return report.host.name, read(report)
        except RunbookError:
            return None

    return dict(filter(None, run_concurrently(attempt, [report for report in reports if report.output.ok])))


def _run_checks(site: Site, checks: Mapping[str, Check], report: HostReport) -> dict[str, Finding]:
    """Return the finding of each check for one host, by name. After a failed login, the others are unknown."""
    findings = {**_check_login(report), **dict.fromkeys(checks, report.unknown())}
    if not report.output.ok:
        return findings
    for name, check in checks.items():
        try:
            findings[name] = check(site.on(report.host), report)
        except StepFailed as error:
            findings[name] = report.unknown(error)
        except RunbookError as error:  # the connection was lost
            return findings | {"reached": report.problem("no", error.message, error.hint or "")}
    return findings


# login, clock, system

_REFUSALS: Mapping[type, tuple[str, str]] = {
    HostKeyUnknown: ("host key", "not known"),
    HostKeyChanged: ("host key", "changed"),
    HostKeyRevoked: ("host key", "revoked"),
    AuthenticationRefused: ("login", "refused"),
    LoginTimeout: ("login", "no answer"),
    LoginShellFailed: ("login", "no shell"),
    BecomeFailed: ("sudo", "refused"),
}


def _check_login(report: HostReport) -> dict[str, Finding]:
    """Check connection, host key, login and sudo. After the first failure, the remaining results are unknown."""
    ssh = report.host.ssh
    become = "root" if ssh.become == "none" else "sudo"
    good = {"reached": "yes", "host key": "known", "login": ssh.user, "sudo": become}
    failed, finding = _find_failed_stage(report)
    results: dict[str, Finding] = {}
    for stage, summary in good.items():
        if stage == failed:
            results[stage] = finding
        elif failed in results:  # an earlier stage failed
            results[stage] = report.unknown()
        else:
            results[stage] = report.ok(summary)
    return results


def _find_failed_stage(report: HostReport) -> tuple[str, Finding]:
    """Return the stage of the login that failed, and its finding. The stage is empty if none did."""
    if error := report.output.error:
        stage, cause = _REFUSALS.get(type(error), ("reached", "no"))
        return stage, report.problem(cause, error.message, error.hint or "")
    if not report.output.ok:
        evidence = f"the login shell failed: {mask(report.output.stderr.strip())}"
        return "login", report.problem("no shell", evidence, "give the user a POSIX login shell")
    uid = report.facts[ReaderId()]
    if isinstance(uid, Unknown):
        hint = "check that the host has the programs timeout and id"
        return "sudo", report.problem("unknown", f"the host cannot be read: {uid}", hint)
    if isinstance(uid, Found) and uid.value != 0:
        evidence = f"{report.host.ssh.user} is not root, but every chapter needs root"
        return "sudo", report.problem(f"uid {uid.value}", evidence, "set ssh.become: sudo, or log in as root")
    return "", report.unknown()


def _check_clock(report: HostReport, skews: Sequence[float]) -> Finding:
    """Check that the host's clock is within 1 s of this machine's. `skews`: the offsets of all hosts."""
    skew = report.skew
    if abs(skew) < 1:
        return report.ok(f"within {max(0.1, *map(abs, ahead(report.output))):.1f} s")
    cause = f"{abs(skew):.0f} s {'ahead' if skew > 0 else 'behind'}"
    hint = "synchronize the clocks of all hosts and of this machine with chronyd or ntpd"
    if len(skews) > 1 and max(skews) - min(skews) < 1:
        return report.warning(cause, f"all hosts are {cause}: the clock of this machine may be wrong", hint)
    evidence = f"its clock is {cause}, compared with this machine: log lines of several hosts cannot be put in order"
    return (report.problem if abs(skew) > 60 else report.warning)(cause, evidence, hint)


def _check_system(site: Site, report: HostReport) -> Finding:
    """Check the operating system. Warn of one with rpm that is not CentOS or RHEL 7."""
    release = os_release(report.facts)
    name, version = release.get("ID", ""), release.get("VERSION_ID", "")
    system = release.get("PRETTY_NAME", "unknown").removesuffix(" (Core)")
    if name in ("centos", "rhel") and version.split(".")[0] == "7":
        return report.ok(system)
    if package_manager(report.facts) != "rpm":  # the check of the versions refuses an installation
        return report.ok(f"{system}, no installations")
    evidence = f"{system} is not CentOS 7, for which the default packages are built (section 0.3)"
    return report.warning(system, evidence, "use yum repositories and RPM files that are built for this system")


def _check_systemd(site: Site, report: HostReport, verifies: bool = False) -> Finding:
    """Check that systemd manages the host if its roles need that. Warn of firewalld and of failed units."""
    answer = report.facts[SystemState()]
    state = answer.value if isinstance(answer, Found) else ""
    is_up = state in ("running", "starting", "degraded")
    if is_up and (report.facts.value(FIREWALLD) or NO_UNIT).active == "active":
        evidence = "firewalld is active: it must open the ports of the cluster, and a reload can remove Docker's rules"
        hint = (  # Docker 1.11 writes them again when firewalld announces a reload: libnetwork, setup_firewalld.go
            "open each port with firewall-cmd, with and without --permanent. After a reload, run `runbook status`; "
            f"only if it reports Docker's rules as missing, {RESTART_DOCKER}"
        )
        return report.warning("firewalld", evidence, hint)
    if state == "degraded":
        evidence = f"failed units: {', '.join(report.facts.need(FailedUnits()))}"
        return report.warning("degraded", evidence, "see systemctl --failed")
    if is_up:
        return report.ok(state)
    if report.host.read_only:
        return report.ok("not needed: read-only")
    support = daemon_support(site, report.host, report.facts)
    if support.level < SupportLevel.CHANGE:
        evidence = f"{support.cause}: the runbook reads and backs up its daemons, but cannot verify or change them"
        hint = leave_out(report.host.name, support)
        if verifies:
            return Finding(report.host.name, "none", evidence, hint, Severity.UNKNOWN)
        return report.problem("none", unchangeable(support), hint)
    if not needs_systemd(site, report.host):
        return report.ok("not needed")
    reason = str(answer) if isinstance(answer, Unknown) else state or "no systemctl"
    evidence = f"systemd does not manage this host ({reason}), but Mesos, Marathon and Docker need it"
    return report.problem(state or "none", evidence, "use a host that boots with systemd")


# memory, disk, tools


def _runs_its_daemons(report: HostReport) -> bool:
    """Return whether all daemons of the host run. That outweighs an estimate of what an installation needs."""
    roles = report.host.roles
    if not all(own_processes(report.facts, role) for role in roles if role in CLUSTER_ROLES):
        return False
    return "docker" not in roles or bool(docker_daemon(report.facts))


def _check_memory(site: Site, report: HostReport) -> Finding:
    """Check that the host has the memory that its roles need. If all its daemons run, a lack only warns."""
    capacity = report.facts.need(Capacity())
    available = capacity.memory >> 20
    required = sum(ROLES[role].memory for role in report.host.roles)
    summary = f"{available / 1024:.1f} GB, {capacity.processors} CPUs"
    if available >= required:
        return report.ok(summary)
    evidence = f"{available} MB of memory, but its roles need about {required} MB before the first task"
    build_finding = report.warning if _runs_its_daemons(report) else report.problem
    return build_finding(summary, evidence, "add memory, or move roles to other hosts")


def _check_disk(site: Site, report: HostReport) -> Finding:
    """Check the free space of each filesystem. A lack is a problem only if one is full, or far too small for
    a setup.
    """
    required: dict[str, float] = {}
    free: dict[str, float] = {}
    for path, disk in report.disks(site).items():
        required[disk.mount] = required.get(disk.mount, 0) + required_space(site, report.host)[path]
        free[disk.mount] = disk.available / (1 << 30)
    summary = ", ".join(f"{gigabytes:.0f} GB at {mount}" for mount, gigabytes in free.items())
    short = [mount for mount in free if free[mount] < required[mount]]
    if not short:
        return report.ok(summary)
    evidence = "; ".join(f"{free[mount]:.1f} GB free at {mount}, {required[mount]:g} GB required" for mount in short)
    is_too_small = any(free[mount] < required[mount] / 4 for mount in short) and not _runs_its_daemons(report)
    build_finding = report.problem if is_too_small or min(free.values()) < FULL else report.warning
    return build_finding(summary, evidence, "free space, or choose other directories in the parameters")


def _check_tools(site: Site, report: HostReport) -> Finding:
    """Check a host's programs and its ZooKeeper installation, and that no managed daemon runs in a container."""
    if containers := report.containers(site):
        if report.host.read_only:
            return report.ok("in containers")
        evidence = f"{'; '.join(map(str, containers.values()))}: the chapters refuse to manage a daemon in a container"
        return report.problem(
            "in containers",
            evidence,
            "give the host `read_only: true`, or name the chapters of the other daemons with --chapters",
        )
    roles = report.host.roles
    required = dict.fromkeys((*TOOLS, *(tool for role in roles for tool in ROLES[role].tools)))
    missing = [tool for tool in required if not report.has(tool) and tool != "java"]
    if _INSTALLERS.intersection(missing):
        survey = VersionSurvey.read(site, report.host, report.facts)
        if not survey.installs(site, report.host):
            missing = [tool for tool in missing if tool not in _INSTALLERS]
    if missing:
        names = ", ".join(missing)
        return report.problem(f"no {names}", f"missing: {names}", "install the missing programs")
    if "zookeeper" in roles and (finding := _check_zookeeper(site, report)):
        return finding
    if not report.has("ss"):
        evidence = "without ss the owner of a port cannot be determined"
        return report.warning("no ss", evidence, "install iproute (ss)")
    if "java" in required and not report.has("java") and not saved.java(site):
        evidence = "java is not in PATH: ZooKeeper and Marathon need it there, or JAVA_HOME in their settings"
        return report.warning("no java", evidence, "check that both find Java")
    return report.ok("complete")


def _check_zookeeper(site: Site, report: HostReport) -> Finding | None:
    """Check that ZooKeeper is installed, or can be, and writes its files to the directories in the parameters.

    Return None if nothing is wrong.
    """
    conf_dir, is_installed = site.zookeeper.conf_dir, has_zookeeper(site, report.facts)
    if not is_installed and is_declared(site):
        return None if saved.java(site) or has_java(report.facts, conf_dir) else report.problem("no java", *NO_JAVA)
    if not is_installed:
        evidence = f"no bin/zkServer.sh in {site.zookeeper.home}, where Hadoop's distribution installs it (section 1.1)"
        hint = "correct zookeeper.home, or add Apache's archive under `artifacts` as `zookeeper`"
        return report.problem("no zkServer.sh", evidence, hint)
    environment = text_of(report.facts, f"{conf_dir}/zookeeper-env.sh") or ""
    if not (differences := [*moved(site, environment)]):
        return None
    _, evidences, hints = zip(*differences, strict=True)
    if any("ZOOPIDFILE" in evidence for evidence in evidences):
        evidence = f"{'; '.join(evidences)}: section 1.2 would not detect that ZooKeeper has started"
        return report.problem("zookeeper-env.sh", evidence, "; ".join(hints))
    evidence = f"{'; '.join(evidences)}: sections 1.2 and 1.3 would not find its logs"
    return report.warning("zookeeper-env.sh", evidence, "; ".join(hints))


def _check_software(site: Site, report: HostReport) -> Finding:
    """Check that the packages of the parameter `software` fit the host, and name what their backup could not save."""
    software = site.saved_software
    assert software is not None
    if package_manager(report.facts) != "rpm":
        return report.ok("no packages without rpm")
    packages = saved.missing_on(site, report.host, software, report.facts, report.has("java"))
    try:
        require_fit(software, packages, report.facts)
    except FactUnknown:
        raise
    except StepFailed as error:
        return report.problem("another update level", error.message, error.hint or "")
    if lacks := [f"{item} ({reason})" for item, reason in software.contents.lacks]:
        hint = "if the hosts need it, install it yourself or use another backup"
        return report.warning("partial", f"the saved software lacks {first(lacks, 10)}", hint)
    return report.ok(f"{len(packages)} to install")


# versions


def _check_versions(site: Site, report: HostReport, hops: Mapping[Component, Hop]) -> Finding:
    """Return one finding with all problems of a host's versions; without problems, with all warnings."""
    findings = list(review(site, report.host, VersionSurvey.read(site, report.host, report.facts), hops))
    findings = [finding for finding in findings if finding.severity is Severity.PROBLEM] or findings
    if not findings:
        return report.ok("supported")
    texts = zip(*((finding.cause, finding.evidence, finding.hint) for finding in findings), strict=True)
    cause, evidence, hint = ("; ".join(dict.fromkeys(parts)) for parts in texts)
    return Finding(report.host.name, cause, evidence, hint, findings[0].severity)


# Docker


def _check_docker(site: Site, report: HostReport) -> Finding:
    """Check that Docker's package has no conflict, that the images have space, and that overlay is usable."""
    if "docker" not in report.host.roles:
        return report.ok("not needed")
    survey = VersionSurvey.read(site, report.host, report.facts)
    if Component.DOCKER in survey.unpackaged and report.has("docker"):
        installed = ["not from a package"]
    elif package_manager(report.facts) != "rpm":
        installed = [(installed_docker(report.facts, site.docker.package) or ("not installed",))[0]]
    else:
        installed = [package.name for package in report.facts.existing(docker_rivals(site))]
        if conflict := _find_docker_conflict(site.docker.package, site.docker.version, installed, report):
            return conflict
    short = [
        f"{required:.1f} GB required at {mount} for archives and images, {free:.1f} GB free"
        for mount, (required, free) in _measure_image_space(site, report).items()
        if required > free
    ]
    if short:
        return report.problem("no space for images", "; ".join(short), "free space there")
    if reason := _explain_missing_overlay(site, report):
        evidence = f"{reason}: Docker then stores images in loop files, which are slow and fill up unnoticed"
        return report.warning("no overlay", evidence, f"use XFS with ftype=1 or ext4 for {DOCKER_ROOT}")
    packages = [package for package in installed if package not in DOCKER_POLICIES]
    return report.ok(packages[0] if packages else "to be installed")


def _explain_missing_overlay(site: Site, report: HostReport) -> str:
    """Return why Docker cannot use the storage driver overlay; empty if it can."""
    is_loaded = "overlay" in (text_of(report.facts, FILE_SYSTEMS.path) or "").split()
    if not is_loaded and not report.facts.need(LoadableModule("overlay")):
        return "no overlay in the kernel"
    disk = report.disks(site)[DOCKER_ROOT]
    if disk.type == "xfs" and not report.facts.need(XfsHasFileTypes(disk.mount)):
        return f"XFS without ftype at {DOCKER_ROOT}"
    return ""


def _find_docker_conflict(
    package: str, version: str | None, installed: Sequence[str], report: HostReport
) -> Finding | None:
    others = [name for name in installed if name not in DOCKER_POLICIES]
    policies = [name for name in installed if name in DOCKER_POLICIES]
    if package in others:
        return None
    if version and (package, others) == ("docker-ce", ["docker-engine"]):
        return None  # docker-ce.spec obsoletes it, so this is an upgrade; section 5.1 judges that
    if others:
        hint = f"set docker.package to {others[0]}, or remove it first, which ends its containers"
        if policies:
            hint += f"; remove {', '.join(policies)} with it"
        return report.problem(others[0], f"{', '.join(others)} is installed and conflicts with {package}", hint)
    if policies and package == "docker-engine":
        evidence = (
            f"{', '.join(policies)} is installed and conflicts with docker-engine-selinux, which {package} requires"
        )
        hint = f"remove it first: yum remove {' '.join(policies)}; answer no if yum lists other packages too"
        return report.problem(policies[0], evidence, hint)
    if report.has("docker"):
        evidence = f"a docker command is installed that belongs to no package, and {package} may not replace it"
        hint = "drain the host and remove it, which ends its containers"
        return report.problem("not from a package", evidence, hint)
    return None


def _measure_image_space(site: Site, report: HostReport) -> dict[str, tuple[float, float]]:
    """Return the GB required for missing images and the GB that are free, by mount point.

    An image that Docker does not show, perhaps because it is stopped, needs its space.
    """
    images = {InspectedImage(image.tag): image.file for image in needed_images(site, report.host).values()}
    report.facts.load(images)
    archives = [file for image, file in images.items() if not isinstance(report.facts[image], Found)]
    size = sum(archive.stat().st_size for archive in archives if archive.is_file()) / (1 << 30)
    space: dict[str, tuple[float, float]] = {}
    for path, disk in report.disks(site).items():
        required = {state_path(): size, DOCKER_ROOT: size * UNPACKED}.get(path, 0.0)
        space[disk.mount] = space.get(disk.mount, (0.0, 0.0))[0] + required, disk.available / (1 << 30)
    return space


# network


def _check_address(report: HostReport, first_host: HostParameters) -> Finding:
    """Check that the address is on one of the host's interfaces. `first_host`: the first that is the same machine."""
    address, machine = report.host.address, report.machine
    loopback = loopback_names(report.facts, address)
    if mapped := [entry for entry in loopback if entry[0] == address]:
        return _report_loopback_name(report, *mapped[0])
    if machine.interface(address) is None:
        return _report_foreign_address(report)
    if first_host.name != report.host.name and machine.fingerprint:
        evidence = (
            f"{address} and {first_host.address} ({first_host.name}) are one machine: "
            "they report the same host keys, machine id and interfaces"
        )
        return report.problem(f"same as {first_host.name}", evidence, "list the machine once, with the roles of both")
    if loopback and not has_loopback_as_found(report.facts):
        return _report_loopback_name(report, *loopback[-1])
    return report.ok(address)


def _report_foreign_address(report: HostReport) -> Finding:
    """Return the problem of a host whose address is on none of its interfaces, or does not resolve."""
    address, interfaces = report.host.address, ", ".join(report.machine.addresses)
    subject, hint = address, "use an address of the host itself, not of a router"
    if not is_numeric(address):
        resolved = ", ".join(report.machine.resolve(address))
        hint = "use an address of the host itself, or map the name to one on all hosts"
        if not resolved:
            return report.problem("not resolved", f"the host cannot resolve its own address {address}", hint)
        subject = f"the host resolves {address} to {resolved}, which"
    evidence = f"{subject} is on none of its interfaces ({interfaces}), but services must listen there (section 2.2.4)"
    return report.problem(interfaces, evidence, hint)


def _report_loopback_name(report: HostReport, name: str, address: str, line: int) -> Finding:
    """Return the finding for a line in /etc/hosts that maps the host's own name to the loopback."""
    roles, by_name = set(report.host.roles), name == report.host.address
    effects = []
    if roles & {"mesos_master", "mesos_slave", "marathon"}:
        effects.append("libprocess advertises it, so masters cannot reach frameworks that have no LIBPROCESS_IP")
    if by_name and "zookeeper" in roles:
        effects.append("ZooKeeper binds its quorum and election ports to it")
    if by_name and "marathon" in roles:
        effects.append("Marathon sends requests for its own hostname to it")
    effect = "; ".join(effects) or "services bind to it"
    evidence = f"/etc/hosts line {line} maps the host's own name {name} to {address}: {effect}"
    hint = f"remove {name} from that line, and map it to the address at which other hosts reach this one"
    return (report.problem if by_name else report.warning)(f"{name} is {address}", evidence, hint)


def _check_ports(site: Site, report: HostReport) -> Finding:
    """Check that each port is free, or in use by the service to which it belongs."""
    try:
        processes = listeners(report.facts, set(site.listening(report.host).values()))
    except FactUnknown as error:
        return report.warning(
            "unknown", f"the host cannot list the owners of ports: {error.cause}", "install iproute (ss)"
        )
    containers, unknown = _list_port_containers(report)
    free, in_use, takeovers = 0, 0, []
    conflicts: dict[str, str] = {}
    for role, field, port in _list_role_ports(site, report.host):
        if role in report.containers(site):
            in_use += 1
            continue
        name = f"port {port} ({field})"
        owners = [process for process in processes if process.port == port]
        names = ROLES[role].process, *ROLES[role].other_processes
        strangers = [process for process in owners if not any(map(process.is_daemon, names))]
        container = next((container for container in containers if port in container.ports), None)
        for process in strangers:
            conflicts[f"{name} is held by {process}"] = (
                "choose another port in the parameters, or stop the process if unused"
            )
        if strangers:
            continue
        if container is None or not ROLES[role].created_in:
            free, in_use = free + (not owners), in_use + bool(owners)
        elif container.name == getattr(site, role).container:
            in_use += 1
        elif takeover := _describe_takeover(site, role, port, container):
            takeovers.append(takeover)
        else:
            conflicts[f"{name} is held by {container}"] = way_out(container)
    if conflicts:
        hints = dict.fromkeys(conflicts.values())
        return report.problem(f"{len(conflicts)} taken", "; ".join(conflicts), "; ".join(hints))
    if unknown:
        return report.unknown(unknown)
    summary = f"{free} free" + (f", {in_use} in use by their service" if in_use else "")
    if takeovers:
        cause = f"{summary}, {len(takeovers)} to be taken over"
        return report.warning(cause, "; ".join(takeovers), "review the plan of that section first")
    return report.ok(summary)


def _list_port_containers(report: HostReport) -> tuple[Sequence[Published], FactUnknown | None]:
    """Return the containers that may hold the port of a role, or why they are unknown."""
    try:
        if any(ROLES[role].created_in for role in report.host.roles) and docker_daemon(report.facts):
            return published(report.facts), None
    except FactUnknown as error:
        return (), error
    return (), None


def _list_role_ports(site: Site, host: HostParameters) -> Iterator[tuple[Role, str, int]]:
    ports = site.listening(host)
    return ((role, field, ports[field]) for role in host.roles for field in ROLES[role].ports if field in ports)


def _describe_takeover(site: Site, role: Role, port: int, container: Published) -> str | None:
    """Describe how a chapter takes over a container that has a role's port and image but a different name.

    Return None if the container is a Mesos task or has another image.
    """
    parameters = getattr(site, role)
    image = site.images[parameters.image].tag if parameters.image in site.images else parameters.image
    if container.is_task or not container.same_image(image):
        return None
    change = f"renamed to {parameters.container}, and replaced if it differs from {image}"
    return f"{ROLES[role].created_in} takes over {container} at port {port}: {change}"


def _check_reach(site: Site, report: HostReport) -> Finding:
    """Check that the host's ports answer this machine, directly or through SSH. A failure only warns."""
    if (error := report.no_tunnel) is not None:
        return report.warning("no tunnel", error.message, error.hint or "check SSH to this host")
    if not report.reachable:
        return report.ok("no ports")
    closed = ", ".join(str(port) for port, answers in sorted(report.reachable.items()) if not answers)
    if not closed:
        return report.ok(f"{len(report.reachable)} ports" + (" through SSH" if report.tunnelled else ""))
    if report.tunnelled:
        evidence = f"SSH gets no answer from ports {closed}, and some checks of the chapters query them"
        return report.warning(f"not {closed}", evidence, "let the host's firewall accept connections from the cluster")
    evidence = f"this machine gets no answer from ports {closed}, and some checks of the chapters query them"
    return report.warning(f"not {closed}", evidence, "open the firewall for this machine, or work inside the network")
