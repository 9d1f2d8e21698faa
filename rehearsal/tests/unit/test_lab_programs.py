"""The programs that a user supplies for a lab, and their rows in `lab status`."""

import gzip
import json
from pathlib import Path

import pytest

from rehearsal import images, stack
from rehearsal.archive import Entry, pack
from rehearsal.directory import LabDirectory
from rehearsal.errors import LabError
from rehearsal.profile import SHIMS, Profile
from rehearsal.programs import ZOOKEEPER_HOME, Programs
from rehearsal.rpms import Package


def archive(path: Path, files: dict[str, bytes]) -> None:
    path.write_bytes(gzip.compress(pack({name: Entry(data, 0o755) for name, data in files.items()})))


@pytest.fixture
def given(tmp_path: Path) -> Programs:
    zookeeper = {"z/bin/zkServer.sh": b"start", "z/conf/log4j.properties": b"log", "z/conf/zoo_sample.cfg": b""}
    archive(tmp_path / "zookeeper-3.4.6.tar.gz", zookeeper)
    archive(tmp_path / "java.tar.gz", {"./jre/bin/java": b"java"})
    archive(tmp_path / "mysql.tar.gz", {"manifest.json": json.dumps([{"RepoTags": ["mysql:5.7.20"]}]).encode()})
    (tmp_path / "bash").write_bytes(b"\x7fELF 4.2")
    (tmp_path / "mesos-0.28.0.rpm").touch()
    return Programs(tmp_path)


def test_zookeeper_java_and_bash_replace_those_of_the_node(given: Programs) -> None:
    given.check()
    files = given.files()
    assert files[f"{ZOOKEEPER_HOME}/bin/zkServer.sh"].data == b"start"
    assert files[f"{ZOOKEEPER_HOME}/conf"].link == "/etc/zookeeper/conf"
    assert files["etc/zookeeper/conf/log4j.properties"].data == b"log"
    assert files[files["usr/bin/java"].link.lstrip("/")].data == b"java"
    assert (files["usr/bin/bash"].data, files["usr/bin/sh"].link) == (b"\x7fELF 4.2", "bash")


def test_a_system_program_replaces_the_shim_of_its_name(tmp_path: Path) -> None:
    archive(tmp_path / "system-a.tar.gz", {"./usr/bin/stat": b"old", "usr/sbin/ss": b"ss", "etc/tar": b""})
    archive(tmp_path / "system-b.tar.gz", {"usr/bin/stat": b"stat", "etc/sudoers.d/centos7": b"mine"})
    given = Programs(tmp_path)
    given.check()

    files = Profile(programs=given).all_files()

    assert (files["usr/bin/stat"].data, files["etc/sudoers.d/centos7"].data) == (b"stat", b"mine")
    assert (files[f"{SHIMS}/stat"].link, files[f"{SHIMS}/ss"].link) == ("/usr/bin/stat", "/usr/sbin/ss")
    assert files[f"{SHIMS}/tar"] == Profile().files()[f"{SHIMS}/tar"]
    assert Profile("debian", programs=given).all_files() == given.system_files()
    assert Profile().all_files() == Profile().files()


def test_a_system_archive_keeps_modes_and_spares_the_links_of_the_root(tmp_path: Path) -> None:
    sudo, init = Entry(b"sudo", 0o4755, owner=1000), Entry(None, 0o777, link="../lib/systemd/systemd")
    entries = {".": Entry(None, 0o700), "./bin": Entry(None, 0o755), "./bin/sudo": sudo, "/sbin/init": init}
    (tmp_path / "system-base.tar.gz").write_bytes(pack(entries))

    assert Programs(tmp_path).system_files() == {"usr/bin/sudo": Entry(b"sudo", 0o4755), "usr/sbin/init": init}


def test_a_system_archive_is_in_the_status_and_in_the_fingerprint(given: Programs, tmp_path: Path) -> None:
    before = given.fingerprint()
    archive(tmp_path / "system-systemd-219.tar.gz", {"usr/bin/systemctl": b""})

    assert given.fingerprint() != before
    assert stack.describe(given, (), (), None)[-1] == stack.Program(
        "systemd-219", "real", "system-systemd-219.tar.gz, supplied"
    )


def test_a_node_remembers_its_programs_and_notices_a_change(given: Programs, tmp_path: Path) -> None:
    before = given.fingerprint()
    assert Profile.of(Profile(programs=given).labels).programs == given
    (tmp_path / "bash").write_bytes(b"\x7fELF 4.3")
    assert given.fingerprint() != before
    assert Programs().fingerprint() == ""


def test_the_status_tells_real_programs_from_doubles(given: Programs, tmp_path: Path) -> None:
    packages = [
        Package(name, "1", "x86_64", tmp_path / "set" / file, "")
        for name, file in (("mesos", "mesos-0.28.0.rpm"), ("marathon", "marathon-1.1.1.rpm"))
    ]
    archives = images.with_given((images.Archive("mariadb", "lab/mariadb:10.11", Path("own"), ""),), given)
    directory = LabDirectory(tmp_path / "lab")
    stack.save(directory, stack.describe(given, packages, archives, None))
    programs = {program.system: (program.kind, program.origin) for program in stack.load(directory)}
    assert programs["Mesos"] == ("real", "mesos-0.28.0.rpm, supplied")
    assert programs["MySQL"] == ("real", "mysql:5.7.20, supplied")
    assert [system for system, (kind, _) in programs.items() if kind == "double"] == ["Marathon", "registry web UI"]


@pytest.mark.parametrize(
    ("name", "content", "message"),
    [
        ("notes.txt", b"", "contains no RPM and no other program"),
        ("zookeper-3.4.6.tgz", b"", "has no use for zookeper"),
        ("bash", b"#!/bin/sh", "is not a Linux program"),
        ("java.tar.gz", b"text", "cannot be read as an archive"),
        ("java.tar.gz", pack({"jre/README": Entry(b"", 0o644)}), "has no bin/java"),
        ("registry.tar.gz", pack({"manifest.json": Entry(b"[{}]", 0o644)}), "is not the archive of one tagged image"),
        ("system-ss.tar.gz", pack({"root/usr/bin/ss": Entry(b"", 0o755)}), "replaces no program"),
        ("system-ss.tar.gz", pack({"usr/../../ss": Entry(b"", 0o755)}), "outside the root"),
    ],
    ids=["empty", "misnamed", "script", "no archive", "no java", "no tag", "top directory", "outside"],
)
def test_what_the_lab_cannot_use_is_refused(tmp_path: Path, name: str, content: bytes, message: str) -> None:
    (tmp_path / name).write_bytes(content)
    with pytest.raises(LabError, match=message):
        Programs(tmp_path).check()


def test_an_archive_with_another_name_is_not_ignored(given: Programs, tmp_path: Path) -> None:
    (tmp_path / "mysql.tar.gz").rename(tmp_path / "mysql-5.7.tar.gz")
    with pytest.raises(LabError, match=r"no use for mysql-5\.7\.tar\.gz"):
        given.check()
