"""Preflight: reports of hosts are evaluated without hosts; the question runs in the shells of this machine."""

from __future__ import annotations

import io
import subprocess
from pathlib import Path

import pytest
from local_host import PRESENT, SHELLS
from rich.console import Console

from runbook.errors import (
    AuthenticationRefused,
    BecomeFailed,
    HostKeyChanged,
    HostKeyRevoked,
    HostKeyUnknown,
    HostUnreachable,
    LoginShellFailed,
)
from runbook.findings import Finding, Severity
from runbook.remote.hosts import Output
from runbook.services.overview.checks import evaluate
from runbook.services.overview.host_report import TOOLS, HostReport, question
from runbook.services.overview.preflight import Preflight
from runbook.site import ROLES as FACTS
from runbook.site import Site

OK, WARNING, PROBLEM, UNKNOWN = Severity.OK, Severity.WARNING, Severity.PROBLEM, Severity.UNKNOWN
NOW = 1_800_000_000.0
JAVA = "java -cp zookeeper.jar org.apache.zookeeper.server.quorum.QuorumPeerMain zoo.cfg"

READY = {
    "first": str(NOW + 0.10),
    "uid": "0",
    "os": "CentOS Linux 7 (Core)",
    "os_id": "centos",
    "os_version": "7",
    "kernel": "3.10.0",
    "cpus": "8",
    "memory": str(32 * 1024 * 1024),
    "systemd": "running",
    "firewalld": "inactive",
    "zookeeper": "yes",
    "overlay": "yes",
    "docker_package": "docker-engine",
    "last": str(NOW + 0.20),
}
LISTS = [
    *(f"disk=99999999 / {path}" for path in ("/var/lib/runbook", "/var/lib/zookeeper")),
    *("address=127.0.0.1", "address=198.51.100.11"),
    *(f"tool={tool}" for tool in (*TOOLS, "rpm", "yum", "ss", "java", "docker")),
]
ROLES = f"[{', '.join(FACTS)}]"


def site(roles: str = ROLES, more: str = "", zookeeper: str = "") -> Site:
    """Return a site of one host with these roles."""
    return Site.parse(
        f"name: test\nhosts:\n  - {{name: node1, address: 198.51.100.11, roles: {roles}}}\n"
        f"zookeeper: {{allow_even: true{zookeeper}}}\nmesos: {{master: {{allow_even: true}}}}\n{more}",
        Path("test.yml"),
    )


SITE = site()


def report(
    described: Site = SITE,
    *lines: str,
    without: tuple[str, ...] = (),
    output: Output | None = None,
    reachable: dict[int, bool] | None = None,
    **facts: str,
) -> HostReport:
    """Return the report of a host that is ready, except for other `facts`, additional `lines`, and lines that are
    missing because they begin with one of `without`."""
    standard = [*(f"{key}={value}" for key, value in {**READY, **facts}.items()), *LISTS]
    text = "\n".join([*(line for line in standard if not (without and line.startswith(without))), *lines])
    (host,) = described.hosts
    ports = dict.fromkeys(described.listening(host).values(), True) if reachable is None else reachable
    return HostReport(host, output or Output(text, "", 0, sent=NOW, received=NOW + 0.3), ports)


def finding(check: str, described: Site = SITE, *lines: str, **changes: object) -> Finding:
    """Return the result of one check for a `report` with these arguments."""
    (result,) = evaluate(described, [report(described, *lines, **changes)])[check]  # type: ignore[arg-type]
    return result


def test_a_ready_host_has_no_findings() -> None:
    checks = evaluate(SITE, [report()])
    assert {result.severity for results in checks.values() for result in results} == {OK}, checks
    result = Preflight("test", (), checks)
    assert result.ok
    assert len(result.tables) == 1


def test_a_check_without_its_tool_is_unknown() -> None:
    without = ("tool=awk", "memory=")
    assert finding("memory", without=without).severity is UNKNOWN
    assert finding("tools", without=without).severity is PROBLEM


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
    result = finding("sudo", uid="1000")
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
    result = finding("clock", first=str(NOW + 0.1 + ahead), last=str(NOW + 0.2 + ahead))
    assert result.severity is severity
    assert result.cause.startswith(cause)


def test_the_own_clock_is_suspected_if_all_hosts_agree() -> None:
    late = report(first=str(NOW + 7200), last=str(NOW + 7200.1))
    results = evaluate(SITE, [late, late, late])["clock"]
    assert {result.severity for result in results} == {WARNING}
    assert ": the clock of this machine may be wrong" in results[0].evidence


def test_a_system_other_than_centos_7_is_a_warning() -> None:
    result = finding("system", os="Debian GNU/Linux 12 (bookworm)", os_id="debian", os_version="12")
    assert result.severity is WARNING
    assert "CentOS 7" in result.evidence


def test_memory_must_suffice_for_the_roles() -> None:
    result = finding("memory", memory=str(2 * 1024 * 1024))
    assert result.severity is PROBLEM
    assert "2048 MB" in result.evidence
    assert finding("memory", site("[zookeeper]"), memory=str(2 * 1024 * 1024)).severity is OK


@pytest.mark.parametrize(
    ("disks", "severity"),
    [
        (["1800000 / /var/lib/runbook", "1800000 / /var/lib/zookeeper"], WARNING),  # 1.7 GB free, 2 GB required
        (["1800000 / /var/lib/runbook", "1800000 /var /var/lib/zookeeper"], OK),
        (["100 / /var/lib/zookeeper"], PROBLEM),
    ],
)
def test_directories_share_the_space_of_their_filesystem(disks: list[str], severity: Severity) -> None:
    result = finding("disk", site("[zookeeper]"), *(f"disk={disk}" for disk in disks), without=("disk=",))
    assert result.severity is severity
    assert ("1.7 GB free at /, 2 GB required" in result.evidence) == (severity is WARNING)


@pytest.mark.parametrize(
    ("facts", "roles", "severity", "text"),
    [
        ({"systemd": "degraded"}, ROLES, WARNING, "kdump.service"),
        ({"systemd": ""}, ROLES, PROBLEM, "systemd does not manage"),
        ({"systemd": ""}, "[zookeeper]", OK, ""),
        ({"firewalld": "active"}, ROLES, WARNING, "firewalld"),
    ],
)
def test_systemd(facts: dict[str, str], roles: str, severity: Severity, text: str) -> None:
    result = finding("systemd", site(roles), "failed=kdump.service", **facts)
    assert result.severity is severity
    assert text in result.evidence


@pytest.mark.parametrize(
    ("missing", "roles", "severity", "cause"),
    [
        ("tool=base64", "[zookeeper]", PROBLEM, "no base64"),
        ("tool=yum", ROLES, PROBLEM, "no yum"),
        ("tool=yum", "[zookeeper]", OK, "complete"),
        ("tool=java", ROLES, WARNING, "no java"),
        ("tool=ss", ROLES, WARNING, "no ss"),
        ("zookeeper=", ROLES, PROBLEM, "no zkServer.sh"),
    ],
)
def test_tools(missing: str, roles: str, severity: Severity, cause: str) -> None:
    result = finding("tools", site(roles), without=(missing,))
    assert (result.severity, result.cause) == (severity, cause)


# as in Ambari's template zookeeper-env
AMBARI_PID = "zookeeper_env=ZOOPIDFILE /var/run/zookeeper/zookeeper_server.pid"
AMBARI_LOG = "zookeeper_env=ZOO_LOG_DIR /var/log/zookeeper"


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
        (["zookeeper_env=ZOOPIDFILE /run/zk.pid"], ", pid_dir: /run", PROBLEM, "ZOOPIDFILE"),
        (["zookeeper_env=ZOOPIDFILE $X/zk.pid", "zookeeper_env=ZOO_LOG_DIR"], "", OK, ""),
        ([AMBARI_PID, "zookeeper_env=ZOOPIDFILE '/var/lib/zookeeper/zookeeper_server.pid' # ours"], "", OK, ""),
    ],
)
def test_directories_in_zookeeper_env_must_match_the_parameters(
    lines: list[str], parameters: str, severity: Severity, hint: str
) -> None:
    result = finding("tools", site("[zookeeper]", zookeeper=parameters), *lines)
    assert result.severity is severity
    assert hint in result.hint


@pytest.mark.parametrize(
    ("without", "lines", "roles", "severity", "text"),
    [
        ((), ["ftype=1"], ROLES, OK, ""),
        (("overlay=", "docker_package=", "tool=docker"), [], "[zookeeper]", OK, ""),
        (("docker_package=", "tool=docker"), [], ROLES, OK, ""),
        (("docker_package=",), ["docker_package=docker-ce"], ROLES, PROBLEM, "docker-ce is installed"),
        (("docker_package=",), [], ROLES, PROBLEM, "belongs to no package"),
        (("docker_package=", "tool=docker"), ["docker_package=container-selinux"], ROLES, PROBLEM, "conflicts"),
        (
            ("docker_package=", "tool=docker"),
            ["docker_package=docker-selinux", "docker_package=docker"],
            ROLES,
            PROBLEM,
            "docker is installed",
        ),
        ((), ["docker_package=container-selinux"], ROLES, OK, ""),  # docker-engine is installed in spite of it
        (("overlay=",), [], ROLES, WARNING, "no overlay in the kernel"),
        ((), ["ftype=0"], ROLES, WARNING, "XFS without ftype"),
    ],
)
def test_docker_must_be_installable_and_support_overlay(
    without: tuple[str, ...], lines: list[str], roles: str, severity: Severity, text: str
) -> None:
    result = finding("docker", site(roles), *lines, without=without)
    assert result.severity is severity
    assert text in result.evidence


@pytest.mark.parametrize(
    ("installed", "version", "severity"),
    [("docker-engine", "17.03.2-1", OK), ("docker-engine", "null", PROBLEM), ("docker", "17.03.2-1", PROBLEM)],
)
def test_docker_ce_may_replace_docker_engine(installed: str, version: str, severity: Severity) -> None:
    described = site(more=f"docker: {{package: docker-ce, version: {version}}}\n")
    result = finding("docker", described, f"docker_package={installed}", without=("docker_package=",))
    assert result.severity is severity
    assert " docker-engine " in question(described, described.hosts[0])


def test_missing_images_need_disk_space(tmp_path: Path) -> None:
    with (tmp_path / "big.tar").open("wb") as file:
        file.truncate(2 << 30)
    described = site(more=f'images: {{big: {{tag: "big:1", file: {tmp_path}/big.tar, sha256: "{"0" * 64}"}}}}\n')
    disks = [f"disk={7 << 20} / {path}" for path in ("/var/lib/runbook", "/var/lib/docker")]  # 7 GB free, 8 required
    result = finding("docker", described, *disks, without=("disk=",))
    assert (result.severity, result.cause) == (PROBLEM, "no space for images")
    assert "8.0 GB required at / for archives and images, 7.0 GB free" in result.evidence
    result = finding("docker", described, *disks, "image=big:1", without=("disk=",))
    assert (result.severity, result.cause) == (OK, "docker-engine")


def test_the_address_must_be_one_of_the_host() -> None:
    result = finding("address", SITE, "address=10.0.0.7", without=("address=198",))
    assert result.severity is PROBLEM
    assert "198.51.100.11 is on none of its interfaces (10.0.0.7)" in result.evidence


def test_a_host_name_that_maps_to_the_loopback_is_reported() -> None:
    result = finding("address", SITE, "maps=node1.example 198.51.100.11 1", "maps=node1 127.0.0.1 2")
    assert (result.severity, result.cause) == (WARNING, "node1 is 127.0.0.1")
    assert "/etc/hosts line 2 maps the host's own name node1 to 127.0.0.1: libprocess" in result.evidence
    named = Site.parse(
        "name: x\nhosts: [{name: n, address: node1, roles: [zookeeper, mesos_master, marathon]}]\n"
        "zookeeper: {allow_even: true}\nmesos: {master: {allow_even: true}}\n",
        Path("x.yml"),
    )
    result = finding("address", named, "maps=node1 127.0.1.1 2")
    assert result.severity is PROBLEM
    assert "ZooKeeper binds its quorum and election ports to it" in result.evidence
    assert "Marathon sends requests for its own hostname to it" in result.evidence


def test_a_warning_hides_no_problem() -> None:
    tools = finding("tools", site("[zookeeper]"), AMBARI_LOG, without=("tool=flock",))
    assert (tools.severity, tools.cause) == (PROBLEM, "no flock")
    address = finding("address", SITE, "maps=node1 127.0.1.1 2", "address=10.0.0.7", without=("address=198",))
    assert (address.severity, address.cause) == (PROBLEM, "10.0.0.7")


def test_a_port_may_only_be_held_by_its_own_service() -> None:
    own = [f"listen=2181 7 {JAVA}", f"listen=3888 7 {JAVA}", "listen=8150 9 /usr/sbin/mesos-master --port=8150"]
    result = finding("ports", SITE, *own)
    assert (result.severity, result.cause) == (OK, "5 free, 3 in use by their service")
    result = finding("ports", SITE, *own, "listen=8080 5 java -jar tomcat.jar", "listen=22 1 sshd")
    assert (result.severity, result.cause) == (PROBLEM, "1 taken")
    assert result.evidence == "port 8080 (marathon.http_port) is held by pid 5 (java)"


def test_ports_without_known_owners_are_a_warning() -> None:
    assert finding("ports", SITE, "listen=unknown ? ").severity is WARNING


IMAGES = "".join(
    f"  {name}: {{tag: '{tag}', file: x.tar, sha256: '{0:064}'}}\n"
    for name, tag in {"registry": "registry:2.3.0", "registry_web": "hyper/docker-registry-web:v0.0.4"}.items()
)
PROXIES = ("listen=8600 5 /usr/bin/docker-proxy -host-port 8600", "listen=8400 6 docker-proxy -host-port 8400")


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
    containers = (f"published=1 /{name} {image} 8400/8080/tcp ", "published=2 /registry registry:2.3.0 8600/5000/tcp ")
    result = finding("ports", site(more=f"images:\n{IMAGES}"), *PROXIES, *containers)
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
    reports = [
        HostReport(host, report(SITE, f"address={host.address}", systemd="degraded").output, {}) for host in many.hosts
    ]
    result = Preflight("test", (), evaluate(many, reports))
    assert result.ok
    assert list(result.frame.index) == [host.name for host in many.hosts]
    (findings,) = result.tables[1:]
    assert findings.frame["where"].tolist() == [", ".join(host.name for host in many.hosts)]
    out = io.StringIO()
    Console(file=out, width=240).print(result)
    assert f"test: {count} hosts, 0 problems, {count} warnings" in out.getvalue()


# the question


@pytest.mark.parametrize("shell", PRESENT)
@pytest.mark.parametrize("content", [None, "ID='centos"])
def test_a_missing_or_malformed_os_release_does_not_end_the_question(
    tmp_path: Path, shell: str, content: str | None
) -> None:
    """CentOS 6 has none; and errors of `.`, a special built-in utility, end a POSIX shell (POSIX, 2.8.1)."""
    if content is not None:
        (tmp_path / "os-release").write_text(content)
    described = site(ROLES, "registry: {data_dir: /opt/a~registry@+}\n")
    text = question(described, described.hosts[0]).replace("/etc/os-release", str(tmp_path / "os-release"))
    done = subprocess.run([*SHELLS[shell], "-s"], input=text, text=True, capture_output=True, check=False)
    assert done.returncode == 0
    answer = HostReport(described.hosts[0], Output(done.stdout, done.stderr, 0), {})
    assert "os_id" not in answer.facts
    assert {"first", "uid", "kernel", "cpus", "memory", "systemd", "firewalld", "last"} <= answer.facts.keys()
    assert float(answer.facts["first"]) <= float(answer.facts["last"])
    assert any(disk.endswith(" /opt/a~registry@+") for disk in answer.values("disk"))
    assert {"clock", "disk", "ports"} <= evaluate(described, [answer]).keys()
