"""Preflight: the checks, on models of hosts."""

import io
import json
from pathlib import Path

import pytest
from click.testing import CliRunner
from rich.console import Console

from runbook.cli import main
from runbook.engine.hosts import Output
from runbook.errors import (
    AuthenticationRefused,
    BecomeFailed,
    HostKeyChanged,
    HostKeyRevoked,
    HostKeyUnknown,
    HostUnreachable,
    LoginShellFailed,
)
from runbook.fleet import health
from runbook.hosts.facts import Unknown
from runbook.hosts.facts.disks import Disk, XfsHasFileTypes
from runbook.hosts.facts.images import ImageDetails, InspectedImage
from runbook.hosts.facts.listeners import ListeningSockets
from runbook.hosts.facts.packages import InstalledPackage
from runbook.hosts.facts.processes import Processes, ProcessTable
from runbook.hosts.facts.system import Capacity, HostCapacity, LoadableModule, ProgramPath, ReaderId
from runbook.hosts.facts.units import FailedUnits, SystemState
from runbook.hosts.facts.yum import Offer, OfferedPackage
from runbook.overview import preflight
from runbook.overview.checks import evaluate
from runbook.overview.host_report import HostReport
from runbook.overview.preflight import Preflight
from runbook.site import ROLES as FACTS
from runbook.site import Site
from runbook.views.findings import Finding, Severity
from tests.support.hosts.loopback import Fleet
from tests.support.models.containers import with_containers
from tests.support.models.docker import HUNG, running_docker, silenced
from tests.support.models.host import ModelHost
from tests.support.models.system import GB, disk, networked, with_system
from tests.support.needs import needs_program

OK, WARNING, PROBLEM, UNKNOWN = Severity.OK, Severity.WARNING, Severity.PROBLEM, Severity.UNKNOWN
NOW = 1_800_000_000.0
JAVA = "java -cp zookeeper.jar org.apache.zookeeper.server.quorum.QuorumPeerMain zoo.cfg"

ROLES = f"[{', '.join(FACTS)}]"


def site(roles: str = ROLES, more: str = "", zookeeper: str = "") -> Site:
    """Return a site of one host with these roles."""
    return Site.parse(
        f"name: test\nhosts:\n  - {{name: node1, address: 198.51.100.11, roles: {roles}}}\n"
        f"zookeeper: {{allow_even: true{zookeeper}}}\nmesos: {{master: {{allow_even: true}}}}\n{more}",
        Path("test.yml"),
    )


SITE = site()


def ready(*packages: str, without: str = "", given: dict[object, object] | None = None) -> ModelHost:
    """Return a host that is ready. `packages`: those of Docker, if not the usual one. `without`: a missing program."""
    host = with_system(running_docker(), "198.51.100.11").write(
        f"{SITE.zookeeper.home}/bin/zkServer.sh", "", mode=0o755
    )
    for package in filter(None, packages or ["docker-engine"]):
        host.install(package, "1.11.1-1.el7.centos")
    host.given[ProgramPath(without)] = None
    host.given |= {OfferedPackage: Offer("1.11.1-1.el7.centos"), **(given or {})}
    return host


def clock(ahead: float = 0.0) -> Output:
    return Output(f"first={NOW + 0.1 + ahead}\nlast={NOW + 0.2 + ahead}\n", "", 0, sent=NOW, received=NOW + 0.3)


def report(
    described: Site = SITE,
    model: ModelHost | None = None,
    output: Output | None = None,
    reachable: dict[int, bool] | None = None,
) -> HostReport:
    (host,) = described.hosts
    ports = dict.fromkeys(described.listening(host).values(), True) if reachable is None else reachable
    return HostReport(host, output or clock(), (model or ready()).facts(), ports)


def finding(check: str, model: ModelHost | None = None, described: Site = SITE, **changes: object) -> Finding:
    """Return the result of one check for a `report` with these arguments."""
    (result,) = evaluate(described, [report(described, model, **changes)])[check]  # type: ignore[arg-type]
    return result


def test_a_ready_host_has_no_findings() -> None:
    checks = evaluate(SITE, [report()])
    assert {result.severity for results in checks.values() for result in results} == {OK}, checks
    result = Preflight("test", (), checks)
    assert result.ok
    assert len(result.tables) == 1


def test_a_check_without_its_tool_is_unknown() -> None:
    host = ready(without="getconf", given={Capacity: Unknown("getconf: not found")})
    assert finding("memory", host).severity is UNKNOWN
    assert finding("tools", host).severity is PROBLEM


def test_a_host_on_which_no_fact_can_be_read_is_not_ready() -> None:
    result = finding("sudo", ready(given={ReaderId: Unknown("timeout: not found")}))
    assert (result.severity, result.evidence) == (PROBLEM, "the host cannot be read: timeout: not found")


def test_a_broken_rpm_database_is_no_docker_without_a_package() -> None:
    host = ready(given={InstalledPackage: Unknown("error: cannot open Packages database")})
    result = Preflight("test", (), evaluate(SITE, [report(SITE, host)]))
    assert result.checks["docker"][0].severity is UNKNOWN
    assert not result.fit
    assert "could not ask rpm: error: cannot open Packages database" in repr(result)
    assert "no package" not in repr(result)
    assert "remove it" not in repr(result)


def test_a_hung_docker_leaves_only_the_ports_unknown() -> None:
    checks = evaluate(SITE, [report(SITE, silenced(ready()))])
    assert [name for name, (result,) in checks.items() if result.severity is not OK] == ["ports"]
    assert HUNG.cause in checks["ports"][0].evidence


def test_a_check_that_was_not_evaluated_is_counted(monkeypatch: pytest.MonkeyPatch) -> None:
    result = Preflight("test", (), evaluate(SITE, [report(SITE, silenced(ready()))]))
    assert result.heading.endswith("0 warnings, 1 check not evaluated")
    monkeypatch.setattr(preflight, "run", lambda site: result)
    assert health.check(SITE).causes == ("ports: unknown",)


@pytest.mark.parametrize(("is_hung", "status"), [(False, 0), (True, 1)])
def test_the_command_fails_if_a_check_was_not_evaluated(
    is_hung: bool, status: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    result = Preflight("test", (), evaluate(SITE, [report(SITE, silenced(ready()) if is_hung else ready())]))
    monkeypatch.setattr(preflight, "run", lambda site: result)
    monkeypatch.setattr(Site, "load", lambda path: SITE)
    (tmp_path / "site.yml").touch()
    done = CliRunner().invoke(main, ["check", str(tmp_path / "site.yml"), "--json"])
    assert (done.exit_code, json.loads(done.stdout)["ok"]) == (status, not is_hung)
    assert health.check(SITE).status == status


@pytest.mark.parametrize(
    ("error", "check"),
    [
        (HostUnreachable("node1 cannot be reached", "check the network"), "reached"),
        (HostKeyUnknown("node1 shows an unknown key", "compare"), "host key"),
        (HostKeyChanged("node1 shows another key", "compare"), "host key"),
        (AuthenticationRefused("node1 refused the login", "check ssh.key"), "login"),
        (HostKeyRevoked("node1 shows a revoked key", "make a new one"), "host key"),
        (LoginShellFailed("node1 started no shell", "see getent passwd"), "login"),
        (BecomeFailed("node1: sudo refused", "check sudoers"), "sudo"),
    ],
)
def test_checks_after_a_failed_login_stage_are_unknown(error: HostUnreachable, check: str) -> None:
    checks = evaluate(SITE, [report(output=Output(error=error))])
    (failed,) = checks[check]
    assert (failed.severity, failed.evidence, failed.hint) == (PROBLEM, error.message, error.hint)
    names = list(checks)
    position = names.index(check)
    assert {checks[name][0].severity for name in names[:position]} <= {OK}
    assert {checks[name][0].severity for name in names[position + 1 :]} == {UNKNOWN}
    assert not Preflight("test", (), checks).ok


def test_a_login_without_root_is_a_problem() -> None:
    result = finding("sudo", ready(given={ReaderId: 1000}))
    assert (result.severity, result.cause) == (PROBLEM, "uid 1000")
    assert "ssh.become: sudo" in result.hint


@pytest.mark.parametrize(
    ("ahead", "severity", "cause"),
    [
        (0.0, OK, "within"),
        (1.0, OK, "within"),  # may be the time that the question took
        (4.0, WARNING, "4 s ahead"),
        (-4.0, WARNING, "4 s behind"),
        (7200.0, PROBLEM, "7200 s ahead"),
    ],
)
def test_only_certain_clock_skew_is_reported(ahead: float, severity: Severity, cause: str) -> None:
    result = finding("clock", output=clock(ahead))
    assert result.severity is severity
    assert result.cause.startswith(cause)


def test_the_own_clock_is_suspected_if_all_hosts_agree() -> None:
    late = report(output=clock(7200))
    results = evaluate(SITE, [late, late, late])["clock"]
    assert {result.severity for result in results} == {WARNING}
    assert ": the clock of this machine may be wrong" in results[0].evidence


def test_a_system_other_than_centos_7_is_a_warning() -> None:
    result = finding(
        "system", ready().write("/etc/os-release", 'PRETTY_NAME="Debian GNU/Linux 12"\nID=debian\nVERSION_ID="12"')
    )
    assert result.severity is WARNING
    assert "CentOS 7" in result.evidence


def test_estimates_only_warn_where_all_daemons_run() -> None:
    small = ready(given={Capacity: HostCapacity(1, GB // 8), Disk: disk(GB)})
    assert [finding(check, small, site("[docker]")).severity for check in ("memory", "disk")] == [WARNING, WARNING]


def test_a_read_only_host_has_only_warnings() -> None:
    assert finding("tools", ready(without="flock"), site(f"{ROLES}, read_only: true")).severity is WARNING


def test_memory_must_suffice_for_the_roles() -> None:
    small = ready(given={Capacity: HostCapacity(8, 2 * GB)})
    result = finding("memory", small)
    assert result.severity is PROBLEM
    assert "2048 MB" in result.evidence
    assert finding("memory", small, site("[zookeeper]")).severity is OK


@pytest.mark.parametrize(
    ("kilobytes", "mount", "severity"),
    [(1800000, "/", WARNING), (1800000, "/var", OK), (100, "/", PROBLEM)],  # 1.7 GB free, 2 GB required
)
def test_directories_share_the_space_of_their_filesystem(kilobytes: int, mount: str, severity: Severity) -> None:
    disks = {Disk: disk(kilobytes * 1024), Disk("/var/lib/zookeeper"): disk(kilobytes * 1024, mount)}
    disks[Disk(SITE.zookeeper.log_dir)] = disk(GB, "/logs")
    result = finding("disk", ready(given=disks), site("[zookeeper]"))
    assert result.severity is severity
    assert ("1.7 GB free at /, 2 GB required" in result.evidence) == (severity is WARNING)


@pytest.mark.parametrize(
    ("state", "roles", "severity", "text"),
    [
        ("degraded", ROLES, WARNING, "kdump.service"),
        (None, ROLES, PROBLEM, "systemd does not manage"),
        (Unknown("Failed to get D-Bus connection"), ROLES, PROBLEM, "D-Bus"),
        (None, "[zookeeper]", OK, ""),
        ("running", ROLES, WARNING, "firewalld"),
    ],
)
def test_systemd(state: object, roles: str, severity: Severity, text: str) -> None:
    host = ready(given={SystemState: state, FailedUnits: ("kdump.service",)})
    if text == "firewalld":
        host.unit("firewalld", 3)
    result = finding("systemd", host, site(roles))
    assert result.severity is severity
    assert text in result.evidence


@pytest.mark.parametrize(
    ("missing", "roles", "severity", "cause"),
    [
        ("base64", "[zookeeper]", PROBLEM, "no base64"),
        ("yum", ROLES, PROBLEM, "no yum"),
        ("yum", "[zookeeper]", OK, "complete"),
        ("java", ROLES, WARNING, "no java"),
        ("ss", ROLES, WARNING, "no ss"),
        ("zkServer.sh", ROLES, PROBLEM, "no zkServer.sh"),
    ],
)
def test_tools(missing: str, roles: str, severity: Severity, cause: str) -> None:
    host = ready(without=missing)
    host.files.pop(f"{SITE.zookeeper.home}/bin/{missing}", None)
    result = finding("tools", host, site(roles))
    assert (result.severity, result.cause) == (severity, cause)


# as in Ambari's template zookeeper-env
ENVIRONMENT = f"{SITE.zookeeper.conf_dir}/zookeeper-env.sh"
AMBARI_PID = "export ZOOPIDFILE=/var/run/zookeeper/zookeeper_server.pid"
AMBARI_LOG = "export ZOO_LOG_DIR=/var/log/zookeeper"


@pytest.mark.parametrize(
    ("lines", "parameters", "severity", "hint"),
    [
        ([AMBARI_PID], "", PROBLEM, "set zookeeper.pid_dir to /var/run/zookeeper"),
        ([AMBARI_LOG], "", WARNING, "set zookeeper.log_dir to /var/log/zookeeper"),
        (
            [AMBARI_LOG, AMBARI_PID],
            "",
            PROBLEM,
            "set zookeeper.pid_dir to /var/run/zookeeper; set zookeeper.log_dir to /var/log/zookeeper",
        ),
        ([AMBARI_LOG, AMBARI_PID], ", pid_dir: /run/zookeeper, log_dir: /var/log/zookeeper", OK, ""),
        (["export ZOOPIDFILE=/run/zk.pid"], ", pid_dir: /run", PROBLEM, "ZOOPIDFILE"),
        (["export ZOOPIDFILE=$X/zk.pid", "ZOO_LOG_DIR="], "", OK, ""),
        ([AMBARI_PID, "export ZOOPIDFILE='/var/lib/zookeeper/zookeeper_server.pid' # ours"], "", OK, ""),
    ],
)
def test_directories_in_zookeeper_env_must_match_the_parameters(
    lines: list[str], parameters: str, severity: Severity, hint: str
) -> None:
    result = finding("tools", ready().write(ENVIRONMENT, "\n".join(lines)), site("[zookeeper]", zookeeper=parameters))
    assert result.severity is severity
    assert hint in result.hint


@pytest.mark.parametrize(
    ("host", "roles", "severity", "text"),
    [
        (ready(), ROLES, OK, ""),
        (ready("", without="docker", given={LoadableModule: False}), "[zookeeper]", OK, ""),
        (ready("", without="docker"), ROLES, OK, ""),
        (ready("docker-ce"), ROLES, PROBLEM, "docker-ce is installed"),
        (ready(""), ROLES, OK, ""),  # it runs, so nothing is installed
        (ready("", given={Processes: ProcessTable({})}), ROLES, PROBLEM, "belongs to no package"),
        (ready("container-selinux", without="docker"), ROLES, PROBLEM, "conflicts"),
        (ready("docker-selinux", "docker", without="docker"), ROLES, PROBLEM, "docker is installed"),
        (ready("docker-engine", "container-selinux"), ROLES, OK, ""),  # installed in spite of it
        (ready(given={LoadableModule: False}), ROLES, WARNING, "no overlay in the kernel"),
        (ready(given={LoadableModule: False}).write("/proc/filesystems", "nodev\toverlay\n"), ROLES, OK, ""),
        (ready(given={XfsHasFileTypes: False}), ROLES, WARNING, "XFS without ftype"),
    ],
)
def test_docker_must_be_installable_and_support_overlay(
    host: ModelHost, roles: str, severity: Severity, text: str
) -> None:
    result = finding("docker", host, site(roles))
    assert result.severity is severity
    assert text in result.evidence


@pytest.mark.parametrize(
    ("installed", "version", "severity"),
    [("docker-engine", "17.03.2-1", OK), ("docker-engine", "null", PROBLEM), ("docker", "17.03.2-1", PROBLEM)],
)
def test_docker_ce_may_replace_docker_engine(installed: str, version: str, severity: Severity) -> None:
    described = site(more=f"docker: {{package: docker-ce, version: {version}}}\n")
    result = finding("docker", ready(installed), described)
    assert result.severity is severity
    assert installed in result.cause


def test_missing_images_need_disk_space(tmp_path: Path) -> None:
    with (tmp_path / "big.tar").open("wb") as file:
        file.truncate(2 << 30)
    described = site(more=f'images: {{big: {{tag: "big:1", file: {tmp_path}/big.tar, sha256: "{"0" * 64}"}}}}\n')
    host = ready(given={Disk: disk(7 * GB)})  # 8 GB are required
    result = finding("docker", host, described)
    assert (result.severity, result.cause) == (PROBLEM, "no space for images")
    assert "8.0 GB required at / for archives and images, 7.0 GB free" in result.evidence
    host.given[InspectedImage("big:1")] = ImageDetails({"Id": "1"})
    result = finding("docker", host, described)
    assert (result.severity, result.cause) == (OK, "docker-engine")


def test_the_address_must_be_one_of_the_host() -> None:
    result = finding("address", networked(ready(), "10.0.0.7"))
    assert result.severity is PROBLEM
    assert "198.51.100.11 is on none of its interfaces (10.0.0.7)" in result.evidence


def test_a_host_name_that_maps_to_the_loopback_is_reported() -> None:
    result = finding("address", ready().write("/etc/hosts", "198.51.100.11 node1.example\n127.0.0.1 node1\n"))
    assert (result.severity, result.cause) == (WARNING, "node1 is 127.0.0.1")
    assert "/etc/hosts line 2 maps the host's own name node1 to 127.0.0.1: libprocess" in result.evidence
    named = Site.parse(
        "name: x\nhosts: [{name: n, address: node1, roles: [zookeeper, mesos_master, marathon]}]\n"
        "zookeeper: {allow_even: true}\nmesos: {master: {allow_even: true}}\n",
        Path("x.yml"),
    )
    result = finding("address", ready().write("/etc/hosts", "\n127.0.1.1 node1\n"), named)
    assert result.severity is PROBLEM
    assert "ZooKeeper binds its quorum and election ports to it" in result.evidence
    assert "Marathon sends requests for its own hostname to it" in result.evidence


def test_a_warning_hides_no_problem() -> None:
    tools = finding("tools", ready(without="flock").write(ENVIRONMENT, AMBARI_LOG), site("[zookeeper]"))
    assert (tools.severity, tools.cause) == (PROBLEM, "no flock")
    address = finding("address", networked(ready(), "10.0.0.7").write("/etc/hosts", "127.0.1.1 node1\n"))
    assert (address.severity, address.cause) == (PROBLEM, "10.0.0.7")


def test_a_port_may_only_be_held_by_its_own_service() -> None:
    host = ready().run(8, *JAVA.split()).listen(2181, 8).listen(3888, 8)
    result = finding("ports", host.run(9, "/usr/sbin/mesos-master", "--port=8150").listen(8150, 9))
    assert (result.severity, result.cause) == (OK, "5 free, 3 in use by their service")
    result = finding("ports", host.run(5, "java", "-jar", "tomcat.jar").listen(8080, 5).run(1, "sshd").listen(22, 1))
    assert (result.severity, result.cause) == (PROBLEM, "1 taken")
    assert result.evidence == "port 8080 (marathon.http_port) is held by pid 5 (java)"


def test_ports_without_known_owners_are_a_warning() -> None:
    assert finding("ports", ready(given={ListeningSockets: Unknown("ss: not found")})).severity is WARNING


IMAGES = "".join(
    f"  {name}: {{tag: '{tag}', file: x.tar, sha256: '{0:064}'}}\n"
    for name, tag in {"registry": "registry:2.3.0", "registry_web": "hyper/docker-registry-web:v0.0.4"}.items()
)


def publishing(name: str, image: str, port: int) -> dict[str, object]:
    settings = {"Config": {"Image": image}, "HostConfig": {"PortBindings": {"80/tcp": [{"HostPort": str(port)}]}}}
    return {"Id": name, "Name": f"/{name}", "Image": image, "State": {"Running": True}, **settings}


@pytest.mark.parametrize(
    ("image", "name", "severity", "text"),
    [
        ("hyper/docker-registry-web", "registry-web", OK, "2 in use by their service"),
        ("hyper/docker-registry-web", "lonely_bohr", WARNING, "8.2 takes over the container lonely_bohr"),
        ("nginx:1.9", "lonely_bohr", PROBLEM, "(registry_web.port) is held by the container lonely_bohr"),
        ("hyper/docker-registry-web", "mesos-4c-S1.f", PROBLEM, "is held by the container mesos-4c-S1.f"),
    ],
)
def test_a_container_that_holds_a_port_is_named(image: str, name: str, severity: Severity, text: str) -> None:
    given = with_containers(publishing(name, image, 8400), publishing("registry", "registry:2.3.0", 8600)).given
    del given[ListeningSockets]
    host = ready(given=given).run(5, "/usr/bin/docker-proxy").listen(8600, 5).run(6, "docker-proxy").listen(8400, 6)
    result = finding("ports", host, site(more=f"images:\n{IMAGES}"))
    assert result.severity is severity
    assert text in result.cause + result.evidence
    if severity is PROBLEM:
        assert ("docker stop" in result.hint) == (name == "lonely_bohr")


def test_ports_that_do_not_answer_are_a_warning() -> None:
    result = finding("reach", reachable={2181: False, 8150: True})
    assert (result.severity, result.cause) == (WARNING, "not 2181")


def test_a_missing_file_is_a_problem_of_this_machine() -> None:
    missing = tuple(SITE.missing_files())
    assert missing
    result = Preflight("test", missing, evaluate(SITE, [report()]))
    assert result.fit
    assert not result.ok
    assert "this machine" in result._repr_html_()


@pytest.mark.parametrize("count", [3, 12])
def test_the_same_finding_of_several_hosts_is_one_row(count: int) -> None:
    hosts = "\n".join(
        f"  - {{name: node{n}, address: 198.51.100.{n}, roles: [zookeeper]}}" for n in range(1, count + 1)
    )
    many = Site.parse(f"name: test\nhosts:\n{hosts}\nzookeeper: {{allow_even: true}}\n", Path("test.yml"))
    degraded = [networked(ready(given={SystemState: "degraded"}), host.address) for host in many.hosts]
    reports = [HostReport(host, clock(), model.facts(), {}) for host, model in zip(many.hosts, degraded, strict=True)]
    result = Preflight("test", (), evaluate(many, reports))
    assert result.ok
    assert list(result.frame.index) == [host.name for host in many.hosts]
    (findings,) = result.tables[1:]
    assert findings.frame["where"].tolist() == [", ".join(host.name for host in many.hosts)]
    out = io.StringIO()
    Console(file=out, width=240).print(result)
    assert f"test: {count} hosts, 0 problems, {count} warnings" in out.getvalue()


@pytest.mark.parametrize("content", [None, "ID='centos"])
def test_a_missing_or_malformed_os_release_is_an_unknown_system(content: str | None) -> None:
    host = ready().write("/etc/os-release", content or "")
    if content is None:
        del host.files["/etc/os-release"]
    checks = evaluate(SITE, [report(SITE, host)])
    assert {name: result.cause for name, (result,) in checks.items() if result.severity is not OK} == {
        "system": "unknown"
    }


@needs_program("ip")
def test_a_real_host_is_read(fleet: Fleet) -> None:
    checks = preflight.run(fleet.site()).checks
    assert all(checks[name][0].severity is not UNKNOWN for name in ("clock", "system", "memory", "disk", "address"))
