"""The part `software` on SSH servers of the loopback. tests/lab/test_software_nodes.py has the real rpm and yum."""

import gzip
import hashlib
import io
import random
import shutil
import tarfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pyrage
import pytest
from click.testing import CliRunner, Result

from runbook.cli import main
from runbook.engine.hosts import Hosts
from runbook.errors import BackupError, HostUnreachable, RunbookError
from runbook.hosts.facts import Unknown
from runbook.hosts.facts.packages import PackageBuild, Providers
from runbook.hosts.facts.system import ProgramPath
from runbook.operations.backup.selection import BackupSelection
from runbook.operations.backup.software import inventory
from runbook.operations.backup.software.archives import save_installed, save_zookeeper, zookeeper_file
from runbook.operations.backup.software.coverage import rebuildable
from runbook.operations.backup.software.harvest import COUNT, Harvest, entry_name
from runbook.operations.backup.software.installed import InstalledFiles
from runbook.operations.backup.software.inventory import HostSoftware, UsedImage
from runbook.operations.backup.software.part import ClusterSoftware, SoftwarePart
from runbook.operations.backup.software.rebuilding import REBUILT, Rebuild, build_of
from runbook.site import HostParameters, zookeeper_archive
from runbook.site.software import Software
from runbook.steps.rpm_header import MAGIC, RpmHeader, Tag, header_in
from runbook.store import Backup, Recipients, Store
from tests.support.hosts.loopback import Fleet
from tests.support.models.host import ModelHost
from tests.support.samples.saved_software import LIBRARY, SAMPLE, image

HOSTS = 2
TOP = "/opt/runbook-sample"
INSTALLED = {"program": b"program\n", "hardlink": b"program\n", "empty": b"", "settings": b"original\n"}
HEADER = header_in(io.BytesIO(SAMPLE.read_bytes()))
GHOST = 1 << 6


# rebuilding


def rebuilt(files: dict[str, bytes]) -> tuple[Rebuild, RpmHeader, bytes]:
    """Return the rebuild of the sample from these files, its header and its payload."""
    rebuild = Rebuild(HEADER)
    contents = [(f"{TOP}/{name}", len(content), io.BytesIO(content)) for name, content in files.items()]
    file = io.BytesIO(b"".join(rebuild.package("sample", contents, io.BytesIO(), [f"{TOP}/zk"])))
    return rebuild, RpmHeader.parse(header_in(file)), gzip.decompress(file.read())


def by_name(header: RpmHeader, values: list[Any]) -> dict[str, Any]:
    return dict(zip((name.decode() for name in header.strings(Tag.BASENAMES)), values, strict=True))


@pytest.mark.parametrize("package", [SAMPLE, LIBRARY], ids=lambda path: path.name)
def test_a_header_is_written_as_rpmbuild_wrote_it(package: Path) -> None:
    header = header_in(io.BytesIO(package.read_bytes()))
    assert RpmHeader.parse(header).serialize() == MAGIC + header
    assert build_of(MAGIC + header).encode() in package.read_bytes(), "its signature has this digest"


def test_a_rebuilt_package_differs_only_in_its_payload_and_its_mark() -> None:
    rebuild, header, _ = rebuilt(INSTALLED | {"zk": b"original\n", "it's a manual": b"manual\n"})
    original = RpmHeader.parse(HEADER)
    different = {tag for tag, value in header.values.items() if original.values[tag] != value}
    assert different == {Tag.BUILDHOST, Tag.FILEINODES, Tag.PAYLOADCOMPRESSOR, Tag.PAYLOADFLAGS}
    assert header.strings(Tag.BUILDHOST) == [REBUILT.encode()]
    assert rebuild.changed_settings == []


def test_changed_files_get_new_digests_and_missing_ones_become_ghosts() -> None:
    rebuild, header, payload = rebuilt(INSTALLED | {"settings": b"changed since\n", "zk": b"zk://user:password@a/b"})
    digests, flags = by_name(header, header.strings(Tag.FILEDIGESTS)), by_name(header, header.numbers(Tag.FILEFLAGS))
    assert digests["settings"].decode() == hashlib.sha256(b"changed since\n").hexdigest()
    assert by_name(header, header.numbers(Tag.FILESIZES))["settings"] == 14
    assert {name for name, flag in flags.items() if flag & GHOST} == {"log", "zk", "it's a manual"}
    assert b"changed since" in payload
    assert b"password" not in payload
    assert rebuild.changed_settings == [f"{TOP}/settings"]


@pytest.mark.parametrize(
    ("name", "tag"),
    [
        ("centos", "centos:latest"),
        ("docker.io/library/mysql:5.7", "mysql:5.7"),
        ("10.0.0.1:8600/shop", "10.0.0.1:8600/shop:latest"),
        (f"shop@sha256:{'b' * 64}", ""),
        ("aaaaaaaaaaaa", ""),
        ("", ""),
    ],
)
def test_the_tag_of_an_image_is_the_name_that_it_was_started_by(name: str, tag: str) -> None:
    assert UsedImage.of(f"sha256:{'a' * 64}", name).tag == tag


# the part

# The sample is installed, and its library counts as part of a minimal host. No original file can be found.
RPM = r"""
case "$*" in
  (*HEADERIMMUTABLE*) cat ~/header;;
  (-V*) cat ~/verify;;
  (*verified*) echo verified 0;;
  (*--whatprovides*) shift 4
    for name; do
      if [ "$name" != docker-engine ]; then printf 'bash\t4.2-1\tx86_64\t0\texample\n'
      elif [ -e ~/lost ]; then echo "no package provides $name"
      else printf 'docker-engine\t1.0-1\tnoarch\t%s\texample\t/bin/sh\n' "$(cat ~/build)"; fi
    done;;
  (*) exit 1;;
esac
"""
DOCKER = r"""
case "$*" in
  (ps*) printf 'CONTAINER ID\nc1|shop|shop||||\n';;
  (*'--type container'*) printf '[{"Id": "c1", "Image": "%s", "Config": {"Image": "shop"}}]' "$(cat ~/id)";;
  (*'--type image -f'*) cat ~/id;;
  (*'--type image'*) printf '[{"Id": "%s"}]' "$(cat ~/id)";;
  (save*) echo "$2" >> ~/saved; cat ~/archive; [ ! -e ~/broken ];;
esac
"""


@pytest.fixture
def hosts(fleet: Fleet, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Hosts]:
    """Two Docker hosts with the same package and image. They do not show the daemons of this machine."""
    monkeypatch.setattr("runbook.steps.installing.daemon_processes", lambda *_: [])
    top = tmp_path / "installed"
    top.mkdir()
    for name, content in INSTALLED.items():
        (top / name).write_bytes(content)
    header = RpmHeader.parse(HEADER)
    header.set_strings(Tag.DIRNAMES, [f"{tmp_path}/".encode(), f"{top}/".encode()])
    for server in fleet.servers.values():
        for name, text in {"rpm": RPM, "docker": DOCKER, "yum": "exit 1", "systemctl": "echo none"}.items():
            server.program(name, text)
        (server.home / "header").write_text(header.serialize().removeprefix(MAGIC).hex())
        (server.home / "build").write_text(build_of(header.serialize()))
        (server.home / "verify").write_text(f"missing   c {top}/zk\n")
        (server.home / "archive").write_bytes(image("shop:latest"))
        (server.home / "id").write_text(f"sha256:{'a' * 64}\n")
    with fleet.hosts() as opened:
        yield opened


def back_up(hosts: Hosts, directory: Path) -> tuple[Backup, int]:
    with Store.create(directory / "backups").writer("site", Recipients()) as writer:
        writer.parts["software"] = SoftwarePart(hosts, BackupSelection()).save(writer)
        return writer.finish(), writer.new_bytes


def test_each_thing_is_saved_once_and_again_only_when_it_changes(hosts: Hosts, fleet: Fleet, tmp_path: Path) -> None:
    first, _ = back_up(hosts, tmp_path)
    package, archive = "software/packages/docker-engine-1.0-1.noarch.rpm", f"software/images/shop_latest-{'a' * 12}.tar"
    assert first.names() == ["software/contents.json", archive, package]
    assert first.entry(package).facts["verify"] == [f"missing   c {tmp_path}/installed/zk"]
    assert first.manifest.parts["software"]["text"].endswith("rebuilt from installed files: docker-engine-1.0-1")
    assert rebuildable(first, hosts) == {"node1": [], "node2": []}

    assert back_up(hosts, tmp_path)[1] == 0
    assert (fleet["node1"].home / "saved").read_text() == "shop:latest\n"
    assert not (fleet["node2"].home / "saved").exists()

    (fleet["node2"].home / "id").write_text(f"sha256:{'b' * 64}\n")
    assert rebuildable(first, hosts) == {"node1": [], "node2": [f"image shop:latest ({'b' * 12})"]}
    assert rebuildable(back_up(hosts, tmp_path)[0], hosts) == {"node1": [], "node2": []}


def test_a_package_is_rebuilt_from_the_host_with_the_fewest_changes(hosts: Hosts, fleet: Fleet, tmp_path: Path) -> None:
    (fleet["node2"].home / "verify").write_text("")
    backup, _ = back_up(hosts, tmp_path)
    assert backup.entry(backup.names("software/packages/")[0]).facts["source"] == "node2"


PACKAGE = "software/packages/docker-engine-1.0-1.noarch.rpm"


@pytest.mark.parametrize(
    ("program", "text", "reason"),
    [
        ("base64", f'[ "$1" != -d ] || exit 3; exec {shutil.which("base64")} "$@"', "exit status 3"),
        ("base64", f'[ "$1" != -d ] || exit 0; exec {shutil.which("base64")} "$@"', "the copy lacks 4 files"),
        ("tar", f'exec {shutil.which("tar")} --exclude=settings "$@"', "the copy lacks 1 file"),
    ],
    ids=["fails", "silent", "omits"],
)
def test_a_package_whose_files_do_not_arrive_is_lacking(
    program: str, text: str, reason: str, hosts: Hosts, fleet: Fleet, tmp_path: Path
) -> None:
    for server in fleet.servers.values():
        server.program(program, text)
    backup, _ = back_up(hosts, tmp_path)
    assert reason in backup.manifest.health("software").lacks["package docker-engine"]
    assert PACKAGE not in backup.names()


def save_uncounted(whole: Backup, store: Path, recipients: Recipients, *, hollow: bool) -> Backup:
    """Save the package of a backup as 0.6.0 did. It is `hollow` if /tmp was full."""
    facts = {name: value for name, value in whole.entry(PACKAGE).facts.items() if name != COUNT}
    content = whole.read(PACKAGE)
    if hollow:
        content = b"".join(Rebuild(header_in(io.BytesIO(content))).package("sample", [], io.BytesIO()))
    with Store.create(store).writer("site", recipients) as writer:
        writer.add(PACKAGE, [content], **facts)
        writer.parts["software"] = whole.manifest.parts["software"]
        return writer.finish()


def verify(*arguments: object) -> Result:
    return CliRunner().invoke(main, ["backup", "verify", *map(str, arguments)], catch_exceptions=False)


@pytest.mark.parametrize("hollow", [False, True])
def test_an_uncounted_package_is_judged_and_not_reused(hollow: bool, hosts: Hosts, tmp_path: Path) -> None:
    whole, _ = back_up(hosts, tmp_path / "other")
    old = save_uncounted(whole, tmp_path / "backups", Recipients(), hollow=hollow)
    result = verify(tmp_path / "backups")
    is_named = f"backup {old.id} has packages without their files: {PACKAGE}" in result.output
    assert (result.exit_code, is_named) == (int(hollow), hollow)
    assert back_up(hosts, tmp_path)[0].entry(PACKAGE) == whole.entry(PACKAGE)


@pytest.mark.parametrize("hollow", [False, True])
def test_an_encrypted_package_is_judged_with_a_key_or_by_the_next_backup(
    hollow: bool, hosts: Hosts, tmp_path: Path
) -> None:
    (tmp_path / "installed/program").write_bytes(random.Random(0).randbytes(10_000))
    key = pyrage.x25519.Identity.generate()
    (tmp_path / "key").write_text(str(key))
    whole, _ = back_up(hosts, tmp_path / "other")
    save_uncounted(whole, tmp_path / "backups", Recipients.of([str(key.to_public())]), hollow=hollow)
    assert "could not determine whether these packages have their files" in verify(tmp_path / "backups").output
    assert verify(tmp_path / "backups", "--identity", tmp_path / "key").exit_code == int(hollow)
    back_up(hosts, tmp_path)
    result = verify(tmp_path / "backups")
    assert (result.exit_code, "could not determine" in result.output) == (int(hollow), False)


ITEMS = {"host node1", "host node2", "image shop:latest", "package docker-engine"}
FAULTS = {
    "status": ("broken", b"", "image shop:latest", "exit status 1"),
    "cut": ("archive", image("shop:latest")[:1024] + b'{"error":"no space"}', "image shop:latest", "breaks off"),
    "header": ("header", HEADER.hex().encode(), "package docker-engine", "not match the digest"),
}


@pytest.mark.parametrize("fault", FAULTS)
def test_a_bad_item_comes_from_another_host_or_fails_alone(
    fault: str, hosts: Hosts, fleet: Fleet, tmp_path: Path
) -> None:
    file, content, item, reason = FAULTS[fault]
    (fleet["node1"].home / file).write_bytes(content)
    health = back_up(hosts, tmp_path / "one")[0].manifest.health("software")
    assert (health.holds, health.lacks) == (ITEMS, {})

    (fleet["node2"].home / file).write_bytes(content)
    backup, _ = back_up(hosts, tmp_path)
    health = backup.manifest.health("software")
    assert health.holds == ITEMS - {item}
    assert reason in health.lacks[item]
    assert len(list(tmp_path.glob("backups/files/*/*"))) == len(backup.names()) == 2

    bundle = f"{tmp_path}/b.tar"
    for arguments in (
        ["make", f"{tmp_path}/backups", "--to", bundle, "--no-wheels", "--no-repository"],
        ["verify", bundle],
        ["unpack", bundle, "--to", f"{tmp_path}/out"],
    ):
        result = CliRunner().invoke(main, ["bundle", *arguments], catch_exceptions=False)
        assert (result.exit_code, result.output.count(f"the bundle lacks {item}: node1")) == (0, 1)
    contents = Software.read(tmp_path / "out/software").contents
    assert len(contents.packages) + len(contents.images) == 1
    assert dict(contents.lacks) == health.lacks


def test_a_host_that_cannot_be_examined_fails_alone(hosts: Hosts, fleet: Fleet, tmp_path: Path) -> None:
    complete, _ = back_up(hosts, tmp_path)
    fleet["node1"].program("rpm", "exit 1")
    assert rebuildable(complete, hosts) == {"node1": [Unknown("rpm lists no package")], "node2": []}
    assert SoftwarePart(hosts, BackupSelection()).preview() == "1 package, 1 image; cannot examine host node1"
    partial, _ = back_up(hosts, tmp_path / "other")
    assert partial.names() == complete.names()
    assert partial.manifest.health("software").lacks == {"host node1": "rpm lists no package"}
    fleet["node2"].program("rpm", "exit 1")
    with pytest.raises(BackupError, match="could not determine the software of host node1"):
        back_up(hosts, tmp_path)


def test_a_host_that_dies_is_asked_once(tmp_path: Path) -> None:
    asked = []

    def save(host: str) -> None:
        asked.append(host)
        if host == "node1":
            raise HostUnreachable("node1: connection lost")

    with Store.create(tmp_path / "backups").writer("site", Recipients()) as writer:
        harvest = Harvest(writer)
        harvest.take("image a:1", ["node1", "node2"], save)
        harvest.take("image b:1", ["node1"], save)
    assert (asked, harvest.lacks) == (["node1", "node2"], {"image b:1": "node1: connection lost"})


def test_a_package_that_all_hosts_have_lost_is_lacking(hosts: Hosts, fleet: Fleet, tmp_path: Path) -> None:
    complete, _ = back_up(hosts, tmp_path)
    for server in fleet.servers.values():
        (server.home / "lost").touch()
    assert list(back_up(hosts, tmp_path)[0].manifest.health("software").lacks) == ["package docker-engine"]
    assert Store.open(tmp_path / "backups").find(parts=["software"]).id == complete.id


def providers(requires: dict[str, tuple[str, ...]], provided: dict[str, str]) -> Callable[[Providers], frozenset]:
    """Answer as a host with the packages in `requires`. `provided`: the package of each other capability."""

    def answer(fact: Providers) -> frozenset[PackageBuild]:
        names = {provided.get(name, name) for name in fact.capabilities} & requires.keys()
        return frozenset(PackageBuild(name, "1-1", "noarch", name, "example", requires[name]) for name in names)

    return answer


def with_roles(hosts: Hosts, *roles: str) -> HostParameters:
    return hosts.site.hosts[0].model_copy(update={"roles": roles})


def test_dependencies_are_followed_up_to_those_of_a_minimal_host(hosts: Hosts) -> None:
    requires = {"bash": ("glibc",), "glibc": (), "mesos": ("svn", "/bin/sh"), "svn": ("libapr", "mesos")}
    requires |= {"apr": ("glibc",), "openjdk": ("tzdata-java",), "tzdata-java": ()}
    answer = providers(requires, {"/bin/sh": "bash", "libapr": "apr", "/jvm/java": "openjdk"})
    model = ModelHost(given={ProgramPath: "/jvm/java", Providers: answer})
    software = HostSoftware.read(hosts.site, with_roles(hosts, "mesos_master", "marathon"), model.facts())
    needs = {key: [package.name for package in packages] for key, packages in software.needs.items()}
    assert needs == {"mesos": ["mesos", "svn", "apr"], "java": ["openjdk", "tzdata-java"]}
    assert software.lacks == ("package marathon, which is not installed",)


def test_a_docker_that_fails_does_not_hide_the_packages(hosts: Hosts, fleet: Fleet) -> None:
    fleet["node1"].program("docker", "echo Cannot connect >&2; exit 1")
    software = inventory.ask(hosts)["node1"]
    assert (list(software.needs), software.failure) == (["docker-engine"], "Docker does not answer: Cannot connect")


def test_an_original_comes_from_a_file_repository_and_yum_leaves_nothing(
    hosts: Hosts, fleet: Fleet, tmp_path: Path
) -> None:
    (tmp_path / "repository/Packages").mkdir(parents=True)
    (tmp_path / "repository/Packages/docker-engine-1.0-1.noarch.rpm").write_bytes(SAMPLE.read_bytes())
    # As yum 3.4.3, it downloads nothing from there, and saves its transaction.
    yum = f"""case "$*" in
      (*repolist) echo 'Repo-baseurl : file://{tmp_path}/repository/';;
      (*--downloadonly*) mktemp -t yum_save_tx.XXXXXX > ~/transaction;;
    esac"""
    fleet["node1"].program("yum", yum)
    fleet["node1"].program("rpm", f"case $1 in (-qp) exec cat ~/build;; (-K) exit;; esac{RPM}")
    backup, _ = back_up(hosts, tmp_path)
    assert backup.read(backup.names("software/packages/")[0]) == SAMPLE.read_bytes()
    transaction = Path((fleet["node1"].home / "transaction").read_text().strip())
    assert (transaction.name.startswith("yum_save_tx"), transaction.exists()) == (True, False)


def read_unpackaged(hosts: Hosts, role: str, java: str | None, *daemon: str) -> ClusterSoftware:
    """Read a host with RPM that has `java` in PATH, and runs the command `daemon`."""
    model = ModelHost(given={ProgramPath: java, Providers: providers({"bash": ()}, {"/bin/sh": "bash"})})
    if daemon:
        model.run(7, *daemon)
    return ClusterSoftware({"node1": HostSoftware.read(hosts.site, with_roles(hosts, role), model.facts())})


def test_a_java_without_a_package_is_not_lost(hosts: Hosts) -> None:
    assert read_unpackaged(hosts, "marathon", "/opt/jdk/bin/java").absent({"Java"}) == set()


def test_java_and_zookeeper_that_are_not_found_are_lacking(hosts: Hosts) -> None:
    assert sorted(read_unpackaged(hosts, "zookeeper", None).unsavable) == ["Java", "ZooKeeper"]


@pytest.mark.parametrize("in_path", [None, "/opt/other/bin/java"])
def test_java_and_zookeeper_are_found_by_their_process(hosts: Hosts, in_path: str | None) -> None:
    cluster = read_unpackaged(hosts, "zookeeper", in_path, "/opt/jdk/jre/bin/java", "quorum.QuorumPeerMain")
    assert (set(cluster.installed), cluster.unsavable) == (
        {InstalledFiles.of_java("/opt/jdk"), InstalledFiles.of_zookeeper()},
        {},
    )


def test_a_node_of_the_lab_lacks_nothing(hosts: Hosts) -> None:
    """Its Java is Debian's, for which a package of the minimal system stands. Its ZooKeeper has only zkServer.sh."""
    java = "/usr/lib/jvm/java-17-openjdk-amd64/bin/java"
    answer = providers({"node-base": ()}, {"/bin/sh": "node-base", "java-headless": "node-base"})
    model = ModelHost(given={ProgramPath: java, Providers: answer}).run(7, java, "quorum.QuorumPeerMain")
    model.write(f"{hosts.site.zookeeper.home}/bin/zkServer.sh", "")
    software = HostSoftware.read(hosts.site, with_roles(hosts, "zookeeper"), model.facts())
    assert (software.unsavable, software.lacks, software.installed) == ({}, (), {InstalledFiles.of_zookeeper()})


def test_the_installed_files_of_a_debian_package_and_of_java_are_saved(fleet: Fleet, tmp_path: Path) -> None:
    home = tmp_path / "it's jdk"
    (home / "bin").mkdir(parents=True)
    (home / "bin/java").write_text("program")
    (home / "settings").symlink_to(home / "bin/java")
    (home / "src.zip").symlink_to("gone")
    fleet["node1"].program("dpkg-query", f'printf "%s\\n" /. "{home}" "{home}/bin/java" /gone "diverted by x to: /y"')
    expected = {
        InstalledFiles.of_package("mesos", "1:0.28"): ["java"],
        InstalledFiles.of_java(str(home)): ["java", "settings"],
    }
    with fleet.hosts() as hosts, Store.create(tmp_path / "backups").writer("site", Recipients()) as writer:
        for files in expected:
            save_installed(Harvest(writer), hosts, "node1", files)
        with pytest.raises(RunbookError, match="No such file"):
            save_installed(Harvest(writer), hosts, "node1", InstalledFiles.of_java(f"{home}/gone"))
        fleet["node1"].program("find", f'echo "{home}/bin/java"; echo Input/output error >&2; exit 1')
        with pytest.raises(RunbookError, match="Input/output error"):
            save_installed(Harvest(writer), hosts, "node1", InstalledFiles.of_java(f"{home}/bin"))
        fleet["node1"].program("dpkg-query", "echo /gone")
        with pytest.raises(RunbookError, match="none of its files"):
            save_installed(Harvest(writer), hosts, "node1", InstalledFiles.of_package("marathon", "1.1"))
        backup = writer.finish()
    for files, names in expected.items():
        with tarfile.open(fileobj=io.BytesIO(backup.read(entry_name(files.file)))) as tar:
            assert [(Path(member.name).name, member.size) for member in tar] == [(name, 7) for name in names]


@pytest.mark.parametrize("status", [0, 1])
@pytest.mark.parametrize(
    ("silent", "error"), [("grep", "grep could not search"), ("find", "find listed no jar of the running ZooKeeper")]
)
def test_a_silent_program_does_not_pass_for_a_zookeeper_without_open_jars(
    fleet: Fleet, tmp_path: Path, silent: str, status: int, error: str
) -> None:
    fleet["node1"].program("grep", "echo /proc/1/cmdline:0; echo /proc/7/cmdline:1")
    fleet["node1"].program(silent, f"exit {status}")
    with (
        fleet.hosts() as hosts,
        Store.create(tmp_path / "backups").writer("site", Recipients()) as writer,
        pytest.raises(RunbookError, match=error),
    ):
        save_installed(Harvest(writer), hosts, "node1", InstalledFiles.of_zookeeper())


def test_a_stopped_zookeeper_does_not_pass_for_one_with_few_jars(fleet: Fleet, tmp_path: Path) -> None:
    fleet["node1"].program("grep", "echo /proc/1/cmdline:0")
    with (
        fleet.hosts() as hosts,
        Store.create(tmp_path / "backups").writer("site", Recipients()) as writer,
        pytest.raises(RunbookError, match="ZooKeeper does not run here"),
    ):
        save_installed(Harvest(writer), hosts, "node1", InstalledFiles.of_zookeeper())


def test_software_whose_files_are_unknown_is_lacking_until_it_is_excluded(hosts: Hosts) -> None:
    model = ModelHost(given={ProgramPath: "/usr/bin/java", Providers: providers({"bash": ()}, {"/bin/sh": "bash"})})
    software = HostSoftware.read(hosts.site, with_roles(hosts, "marathon"), model.facts())
    assert ClusterSoftware({"node1": software}).unsavable["Java"].endswith("add software:Java to backups.exclude")
    backups = hosts.site.backups.model_copy(update={"exclude": ("software:Java",)})
    site = hosts.site.model_copy(update={"backups": backups})
    assert HostSoftware.read(site, with_roles(hosts, "marathon"), model.facts()).unsavable == {}


def test_zookeepers_directory_is_saved_as_a_release_without_data_and_settings(fleet: Fleet, tmp_path: Path) -> None:
    home = tmp_path / "it's hdp"
    kept = ["bin/zkServer.sh", "lib/log4j.jar", "zookeeper-3.4.6.2.4.0.0-169.jar"]
    outside = ["../etc/zoo.cfg", "../etc/log4j.properties", "../share/netty.jar"]
    outside += ["conf.bak/jaas.conf", "zookeeper.keytab"]
    for name in (*kept, *outside, "logs/zookeeper.log", "data/version-2/log.1", "data/acceptedEpoch", "zookeeper.out"):
        (home / name).parent.mkdir(parents=True, exist_ok=True)
        (home / name).write_text(name)
    (home / "conf").symlink_to(tmp_path / "etc")
    (home / "lib/netty.jar").symlink_to(tmp_path / "share/netty.jar")
    (home / "man").symlink_to(tmp_path / "gone")
    with fleet.hosts() as opened, Store.create(tmp_path / "backups").writer("site", Recipients()) as writer:
        zookeeper = opened.site.zookeeper.model_copy(update={"home": str(home), "data_dir": f"{home}/data"})
        site = opened.site.model_copy(update={"zookeeper": zookeeper})
        with Hosts.of(site) as hosts:
            save_zookeeper(Harvest(writer), hosts, "node1", "3.4.6")
        (archive := tmp_path / "saved.tar.gz").write_bytes(writer.finish().read(entry_name(zookeeper_file("3.4.6"))))
    with tarfile.open(archive) as tar:
        assert {member.name for member in tar if member.isreg()} == {
            f"zookeeper/{name}" for name in (*kept, "lib/netty.jar", "conf/log4j.properties")
        }
    assert zookeeper_archive.defect(archive) is None
