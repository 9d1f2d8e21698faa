"""The rules about hosts, on models."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID
from paramiko.ssh_exception import NoValidConnectionsError

from runbook.cluster.causes import Kind
from runbook.cluster.causes.baseline import DAY, Baseline
from runbook.cluster.causes.rule import CannotTell, Rule
from runbook.cluster.causes.thresholds import Thresholds
from runbook.errors import AuthenticationRefused, HostUnreachable
from runbook.hosts.facts import FactUnknown, Unknown
from runbook.hosts.facts.containers import ContainerDetails, InspectedContainer
from runbook.hosts.facts.disks import DeletedFiles, Disk, DiskSpace, HeldFile, LargeFiles, QuickUsage
from runbook.hosts.facts.logs import JournalLines, JournalMatches, LogEnd, LogLines
from runbook.hosts.facts.names import NameAddresses
from runbook.hosts.facts.system import BOOT_ID, ClockReading, HostPlatform
from runbook.operations.cluster_check.measured import measured
from runbook.services.platform.rules import access, certificates, clocks, disks, kernel, network
from runbook.site import Site
from runbook.views.findings import Finding, Severity
from tests.support.hosts.local import LocalHost
from tests.support.models.cluster import ModelCluster
from tests.support.models.docker import running_docker, silenced
from tests.support.models.host import ModelHost
from tests.support.models.system import with_system

NOW = 1_796_070_400.0
SITE = Site.parse(
    "name: x\nzookeeper: {allow_even: true}\n"
    "registry: {security: tls, tls: {certificate: c.pem, key: k.pem, ca: ca.pem}}\nhosts:\n"
    "- {name: node1, address: 192.0.2.1, roles: [docker, zookeeper]}\n"
    "- {name: node2, address: 192.0.2.2, roles: [docker]}\n"
    "- {name: store, address: store.example.org, roles: [docker, registry]}\n",
    Path("x.yml"),
)
CA = f"/etc/docker/certs.d/{SITE.registry_address}/ca.crt"
NAMES = {"node1": "192.0.2.1", "store.example.org": "192.0.2.3"}


def space(used: int, free: int, mount: str = "/", free_inodes: int = 9000) -> DiskSpace:
    """Return a file system with 10,000 inodes. Sizes are in kB."""
    return DiskSpace(mount, "xfs", (used + free) * 1024, used * 1024, free * 1024, 10_000, free_inodes)


def machine(used: int = 40_000_000, logs: int | None = 500_000, boot: str = "b1", uptime: float = 5 * DAY) -> ModelHost:
    """Return a host with a disk of 100,000,000 kB."""
    host = with_system(running_docker(), names=NAMES)
    host = replace(host, clock=ClockReading(NOW, uptime)).write(BOOT_ID.path, f"{boot}\n")
    host.given |= {Disk: space(used, 100_000_000 - used), QuickUsage("/var/log"): logs and logs * 1024}
    host.given |= {JournalLines: LogLines(()), JournalMatches: LogLines(())}
    return host.write("/proc/meminfo", "MemTotal: 1000 kB\nMemFree: 1 kB\nMemAvailable: 500 kB\nCached: 1 kB\n")


def cluster(host: ModelHost | Unknown, time: float = NOW, ahead: float = 0.0, **options: Any) -> ModelCluster:
    hosts = {
        "node1": host,
        "node2": Unknown("", HostUnreachable("down")),
        "store": Unknown("", HostUnreachable("down")),
    }
    reading = ModelCluster(SITE, hosts, {clocks.clock_offset: ahead}, **options)
    reading.time = time
    return reading


def found(rule: Rule, host: ModelHost | Unknown, **options: Any) -> dict[str, Finding]:
    return {finding.id: finding for finding in cluster(host, **options).found(rule, "node1")}


def yesterday(host: ModelHost) -> Baseline:
    numbers = measured(cluster(host, NOW - DAY))
    assert list(numbers["hosts"]) == ["node1"]
    return Baseline(numbers["time"], numbers["hosts"])


@pytest.mark.parametrize(
    "rule",
    [
        pytest.param(value, id=value.title)
        for module in (access, certificates, clocks, disks, kernel, network)
        for value in vars(module).values()
        if isinstance(value, Rule)
    ],
)
def test_a_healthy_host_gives_no_finding(rule: Rule) -> None:
    assert found(rule, machine()) == {}
    assert found(rule, machine(), baseline=yesterday(machine())) == {}


def test_only_silence_makes_a_host_unreachable() -> None:
    (finding,) = found(access.answers, Unknown("", HostUnreachable("no TCP connection"))).values()
    assert (finding.evidence, finding.command) == ("no TCP connection", "ping -c 3 192.0.2.1")
    refused = HostUnreachable("refused")
    refused.__cause__ = NoValidConnectionsError({("192.0.2.1", 22): ConnectionRefusedError()})
    for error in (refused, AuthenticationRefused("wrong key")):
        with pytest.raises(HostUnreachable):
            found(access.answers, Unknown("", error))


def test_a_hung_docker_hides_no_disk() -> None:
    assert list(found(disks.room, silenced(machine(used=99_000_000)))) == ["host.disk-filling"]


def test_a_disk_that_does_not_answer_is_not_ruled_out_and_hides_no_other() -> None:
    host = machine(used=99_000_000)
    host.given[Disk("/var/lib/docker")] = Unknown("df did not answer within 30 s")
    assert found(disks.room, host)["host.disk-filling"].severity is Severity.PROBLEM
    with pytest.raises(FactUnknown, match="df did not answer"):
        found(disks.known_disks, host)


def test_the_hint_is_about_what_the_full_disk_holds_by_the_daemons_own_settings() -> None:
    host = machine().write(f"{SITE.zookeeper.conf_dir}/zoo.cfg", "dataDir=/srv/zk\ndataLogDir=/srv/txn logs\n")
    host.given[Disk("/srv/txn logs")] = space(97_000, 3_000, "/srv/txn logs")
    (finding,) = found(disks.room, host).values()
    assert finding.id == "host.disk-full"
    assert finding.evidence.startswith("/srv/txn logs: 97% used")
    assert finding.evidence.endswith("it holds ZooKeeper's data")
    assert "zkCleanup.sh" in finding.hint
    assert "sandbox" not in finding.hint
    assert finding.next_step == "next (on node1): du -axk '/srv/txn logs' | sort -n | tail -n 20"


def test_the_log_of_a_container_is_named_and_emptied_if_it_fills_the_disk() -> None:
    name = "a" * 64
    log = f"/var/lib/docker/containers/{name}/{name}-json.log"
    host = machine(used=99_999_000)
    host.given[LargeFiles] = {log: 40 * 10**9, "/sandbox/stdout": 41 * 10**9}
    host.given[InspectedContainer(name)] = ContainerDetails({"Config": {"Env": ["MARATHON_APP_ID=/chatty"]}})
    finding = found(disks.room, host)["host.disk-full"]
    assert "the log of a container of /chatty takes" in finding.evidence
    assert finding.command == f"truncate -c -s 0 {log}"


def test_any_other_large_file_is_only_named() -> None:
    host = machine(used=99_999_000)
    host.given[LargeFiles] = {"/opt/mysql/ibdata1": 90 * 10**9, "/var/log/lastlog": 4096}
    finding = found(disks.room, host)["host.disk-full"]
    assert finding.evidence.endswith(" in /opt/mysql/ibdata1")
    assert finding.command.startswith("du ")


def test_large_files_are_read_from_a_real_directory(tmp_path: Path) -> None:
    disk = tmp_path / "disk"
    disk.mkdir()
    for name, length in {"a b": 50_000, "c": 50_000, "small": 10, "two\nlines": 50_000}.items():
        (disk / name).write_bytes(b"x" * length)
    files = LocalHost("dash", tmp_path / "state").facts().need(LargeFiles(20, (f"{disk}/missing", str(disk))))
    assert set(files) == {f"{disk}/a b", f"{disk}/c"}


def test_a_deleted_file_that_fills_the_disk_is_named_with_its_process() -> None:
    host = machine(used=99_999_000).run(40, "/usr/sbin/rsyslogd")
    host.given[LargeFiles] = {"/opt/mysql/ibdata1": 20 * 10**9}
    host.given[DeletedFiles] = (HeldFile("/var/log/messages", 70 * 10**9, 40, "/proc/40/fd/7"),)
    finding = found(disks.room, host)["host.disk-full"]
    assert finding.evidence.endswith("in the deleted /var/log/messages, which process 40 (rsyslogd) keeps open")
    assert finding.command.startswith("ls ")


def test_deleted_files_are_read_from_real_processes(tmp_path: Path) -> None:
    path = tmp_path / "a log"
    path.write_bytes(b"x" * 50_000)
    host = LocalHost("dash", tmp_path / "state").facts()
    with path.open(), path.open():
        path.unlink()
        (file,) = (file for file in host.need(DeletedFiles(str(tmp_path))) if file.path == str(path))
        assert Path(file.link).stat().st_size == 50_000 <= file.size
        assert host.need(DeletedFiles("/proc")) == ()


def test_only_a_full_disk_is_searched() -> None:
    host = machine(used=99_000_000)
    host.given[LargeFiles] = lambda _: pytest.fail("searched")
    assert list(found(disks.room, host)) == ["host.disk-filling"]


@pytest.mark.parametrize(("free", "cause"), [(900, "host.inodes-filling"), (0, "host.inodes-full")])
def test_inodes_run_out(free: int, cause: str) -> None:
    host = machine()
    host.given[Disk("/")] = space(1, 99_000_000, free_inodes=free)
    assert {name: finding.severity for name, finding in found(disks.room, host).items()} == {cause: Severity.PROBLEM}


def test_the_last_mount_at_a_place_decides_whether_it_is_read_only() -> None:
    mounts = "rootfs / rootfs rw 0 0\n/dev/sda1 / xfs {},relatime 0 0\n/dev/sr0 /media iso9660 ro 0 0\n"
    assert found(disks.writable, machine().write("/proc/mounts", mounts.format("rw"))) == {}
    (finding,) = found(disks.writable, machine().write("/proc/mounts", mounts.format("ro"))).values()
    assert (finding.command, "`mount -o remount,rw /`" in finding.hint) == ("dmesg | tail -n 50", True)


@pytest.mark.parametrize(
    ("line", "lies_on", "is_missing"),
    [
        ("/dev/sdb1 /var/lib xfs defaults,nofail 0 0", "/", True),
        ("/dev/sdb1 /var/lib/ xfs defaults", "/var", True),
        ("/dev/sdb1 /var/lib xfs defaults 0 0", "/var/lib", False),
        ("/dev/sdb1 /var/lib xfs defaults 0 0", "/mnt/target-of-a-link", False),
        ("/dev/sdb1 /var/lib xfs noauto 0 0", "/", False),
        ("#/dev/sdb1 /var/lib xfs defaults 0 0", "/", False),
        ("/dev/sdb1 /var/li xfs defaults 0 0", "/", False),
        ("/dev/sda1 / xfs defaults 0 0", "/", False),
        ("/dev/sda2 swap swap defaults 0 0", "/", False),
    ],
)
def test_a_file_system_for_data_that_is_not_mounted_is_found(line: str, lies_on: str, is_missing: bool) -> None:
    host = machine().write("/etc/fstab", f"\n{line}\n")
    host.given[Disk("/var/lib")] = space(1, 99_000_000, lies_on)
    assert list(found(disks.mounted, host)) == ["host.not-mounted"] * is_missing


def test_data_in_memory_are_a_risk_but_temporary_files_are_not() -> None:
    host, directory = machine(), SITE.zookeeper.data_dir
    host.given[Disk("/tmp")] = replace(space(1, 8000, "/tmp"), type="tmpfs")
    assert found(disks.durable, host) == {}
    host.given[Disk(directory)] = replace(space(1, 8000, directory), type="tmpfs")
    (finding,) = found(disks.durable, host).values()
    assert finding.evidence == f"{directory} holds ZooKeeper's data, and {directory} is a tmpfs"


def test_a_filling_disk_gets_worse_as_its_days_run_out() -> None:
    (slow,) = found(disks.room, machine(), baseline=yesterday(machine(used=35_000_000))).values()
    (fast,) = found(disks.room, machine(), baseline=yesterday(machine(used=10_000_000))).values()
    assert "full in 12 days" in slow.evidence
    assert fast.measure == pytest.approx(6 * slow.measure)
    assert fast.items == slow.items == ("disk /",)


def test_growth_since_the_last_check_leads_to_forecasts() -> None:
    earlier = yesterday(machine(used=30_000_000))
    (filling,) = found(disks.room, machine(), baseline=earlier).values()
    assert "full in 6 days" in filling.evidence
    assert filling.severity is Severity.WARNING
    assert found(disks.room, machine(), baseline=earlier, limits=Thresholds(disk_days=5)) == {}
    assert (
        "2.6 GB a day" in found(disks.log_growth, machine(logs=3_000_000), baseline=earlier)["host.logs-grow"].evidence
    )
    assert found(disks.log_growth, machine(logs=None), baseline=earlier) == {}


def test_reboots_and_clocks_are_reported() -> None:
    rebooted = found(clocks.reboot, machine(boot="b2", uptime=3600), baseline=yesterday(machine()))
    assert "up since" in rebooted["host.rebooted"].evidence
    assert found(clocks.clock, machine(), ahead=-6.9)["host.clock-wrong"].evidence == "6.9 s behind this machine"


@pytest.mark.parametrize(
    ("days", "expected"),
    [(-1, {"certificate.expired": Severity.PROBLEM}), (20, {"certificate.expires": Severity.WARNING}), (90, {})],
)
def test_certificates_are_reported_before_they_expire(days: int, expected: dict[str, Severity]) -> None:
    key, name = ec.generate_private_key(ec.SECP256R1()), x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "x")])
    expires = datetime.fromtimestamp(NOW, UTC) + timedelta(days=days)
    certificate = (
        x509.CertificateBuilder(name, name, key.public_key(), 1, expires - timedelta(days=365), expires)
        .sign(key, hashes.SHA256())
        .public_bytes(serialization.Encoding.PEM)
    )
    host = machine().write(CA, certificate)
    assert list(found(certificates.of_docker, host)) == (["certificate.expired"] if days < 0 else [])
    findings = found(certificates.of_docker, host) | found(certificates.expiry, host)
    assert {name: finding.severity for name, finding in findings.items()} == expected
    assert list(found(certificates.of_docker, machine().write(CA, "x"))) == ["certificate.unreadable"]


ROUTES = (
    "Iface\tDestination\tGateway\tFlags\tRefCnt\tUse\tMetric\tMask\tMTU\tWindow\tIRTT\n"
    "eth0\t000200C0\t00000000\t0001\t0\t0\t0\t00FFFFFF\t0\t0\t0\n"
    "*\t{}\t00000000\t0205\t0\t0\t0\t{}\t0\t0\t0\n"
)
CONNTRACK = "/proc/sys/net/netfilter/nf_conntrack_"


@pytest.mark.parametrize(
    ("rule", "files", "command"),
    [
        (
            kernel.memory,
            {"/proc/meminfo": "MemTotal: 1000 kB\nMemFree: 9 kB\nCached: 9 kB\n"},
            kernel.NO_MEMORY.on_host,
        ),
        (
            kernel.limits,
            {f"{CONNTRACK}count": "65500\n", f"{CONNTRACK}max": "65536\n"},
            "sysctl -w net.netfilter.nf_conntrack_max=131072",
        ),
        (kernel.limits, {f"{CONNTRACK}count": "0\n", f"{CONNTRACK}max": "0\n"}, None),
        (
            kernel.limits,
            {"/proc/loadavg": "0.1 0.2 0.3 2/32700 99\n", "/proc/sys/kernel/pid_max": "32768\n"},
            "sysctl -w kernel.pid_max=65536",
        ),
        (kernel.limits, {"/proc/sys/net/ipv4/ip_local_port_range": "40000\t40010\n"}, kernel.FEW_PORTS.on_host),
        (kernel.forwarding, {"/proc/sys/net/ipv4/ip_forward": "0\n"}, None),
        (
            kernel.forwarding,
            {"/proc/sys/net/ipv4/ip_forward": "0\n", "/proc/net/dev": "docker0: 0 0\n"},
            "sysctl -w net.ipv4.ip_forward=1",
        ),
        (network.routes, {"/proc/net/route": ROUTES.format("020200C0", "FFFFFFFF")}, "ip route show 192.0.2.2/32"),
        (network.routes, {"/proc/net/route": ROUTES.format("000000C0", "000000FF")}, None),
        (network.routes, {"/sys/class/net/lo/flags": "0x8\n"}, "ip link set lo up"),
        (network.names, {"/etc/hosts": "127.0.1.1 node1\n"}, "grep -n -F node1 /etc/hosts"),
    ],
)
def test_a_setting_of_the_host_leads_to_its_command(rule: Rule, files: dict[str, str], command: str | None) -> None:
    host = machine()
    for path, text in files.items():
        host.write(path, text)
    assert [finding.command for finding in found(rule, host).values()] == ([command] if command else [])


def test_names_that_do_not_resolve() -> None:
    host = machine()
    host.given[NameAddresses] = None
    findings = found(network.names, host)
    assert list(findings) == ["host.name-unresolved", "host.peer-unresolved"]
    assert findings["host.name-unresolved"].command == "echo 192.0.2.1 node1 >> /etc/hosts"
    host.given[NameAddresses] = Unknown("getent did not answer within 5 s", has_hung=True)
    assert list(found(network.names, host)) == ["host.resolver-hangs"]


def test_only_recent_messages_of_the_kernel_about_the_whole_host_count() -> None:
    host = machine()
    host.given[JournalLines] = LogLines(("Memory cgroup out of memory: Kill process 7 (java)",))
    assert found(kernel.log, host) == {}
    host = replace(machine(uptime=5000), platform=HostPlatform(has_systemd=False))
    lines = ("x kernel: [   12.000] EXT4-fs error (device sda1)", "x kernel: [ 4900.1] Out of memory: Kill process 7")
    host.given[LogEnd] = LogLines(lines)
    assert list(found(kernel.log, host)) == ["host.oom-killer"]


def test_what_a_working_host_often_has_explains_no_trouble() -> None:
    host = machine().write("/etc/docker/certs.d/old:5000/ca.crt", "x")
    assert found(certificates.of_docker, host) == {}
    assert list(found(certificates.expiry, host)) == [certificates.FOREIGN.id]
    assert certificates.FOREIGN.kind is network.NAME_IS_LOOPBACK.kind is Kind.RISK  # Debian maps the name to 127.0.1.1


@pytest.mark.parametrize(("device", "causes"), [("fd0", []), ("sr0", []), ("sda", ["host.disk-errors"])])
def test_an_empty_drive_is_no_failing_disk(device: str, causes: list[str]) -> None:
    host = machine()
    host.given[JournalLines] = LogLines((f"blk_update_request: I/O error, dev {device}, sector 0",))
    assert list(found(kernel.log, host)) == causes


def test_a_kernel_without_a_log_rules_nothing_out() -> None:
    host = replace(machine(), platform=HostPlatform(has_systemd=False))
    host.given[LogEnd] = None
    with pytest.raises(CannotTell):
        found(kernel.log, host)
