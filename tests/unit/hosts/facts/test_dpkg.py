"""Packages on a host with dpkg: the parsers on recorded answers, and the scripts on the real program.

Run this file as root to record the answers again. It changes only a temporary directory.
"""

import json
import os
import shutil
import subprocess
import tempfile
from dataclasses import asdict
from pathlib import Path

import pytest

from runbook.errors import StepFailed
from runbook.hosts.facts import FactUnknown, Found, HostFacts, Missing, Unknown
from runbook.hosts.facts.fact import AnyFact, Fetched
from runbook.hosts.facts.packages import (
    ChangedFile,
    ChangedFiles,
    InstalledPackage,
    OwningPackage,
    PackageFiles,
    PackageVersion,
)
from runbook.hosts.facts.system import HostPlatform, Platform, SupportLevel, support_for
from tests.support.needs import Need, needs_program, needs_root

RECORDING = Path(__file__).parents[3] / "payloads" / "dpkg-1.21" / "answers.json"
UNIT = "/lib/systemd/system/mesos-master.service"
MANUAL = "/usr/share/man/wrapper.1"
INSTALLED_AT = 1462000000
EXPECTED = {
    InstalledPackage("mesos"): Found(PackageVersion("mesos", "0.28.0-2.0.16.debian81", INSTALLED_AT)),
    InstalledPackage("docker-ce"): Found(PackageVersion("docker-ce", "20.10.7~3-0~ubuntu", INSTALLED_AT)),
    InstalledPackage("half-configured"): Found(PackageVersion("half-configured", "1.1.1-1", INSTALLED_AT)),
    InstalledPackage("removed"): Missing(),
    InstalledPackage("never-seen"): Missing(),
    InstalledPackage("half-installed"): Unknown(
        "half-installed is half-installed: its installation or removal was interrupted"
    ),
    OwningPackage(UNIT): Found("mesos"),
    OwningPackage(f"/usr{UNIT}"): Found("mesos"),
    OwningPackage("/usr/bin/diverted"): Found("wrapper"),
    OwningPackage("/usr/bin/local"): Missing(),
    OwningPackage("/etc/nothing"): Missing(),
    PackageFiles("docker-ce"): Found(("/usr", "/usr/bin", "/usr/bin/diverted.real", "/usr/bin/local.distrib")),
    PackageFiles("removed"): Missing(),
    PackageFiles("never-seen"): Missing(),
    ChangedFiles("mesos"): Found((ChangedFile("missing", "c", "/etc/mesos.conf"), ChangedFile("??5??????", "", UNIT))),
    ChangedFiles("wrapper"): Found((ChangedFile("missing", "d", MANUAL),)),
    ChangedFiles("dpkg"): Found(()),
    ChangedFiles("removed"): Missing(),
}
OF_MESOS = (InstalledPackage("mesos"), OwningPackage(UNIT), PackageFiles("mesos"), ChangedFiles("mesos"))


def install(root: Path, name: str, version: str, *files: str, postinst: str = "") -> None:
    tree = root.with_name(name)
    control = f"Package: {name}\nVersion: {version}\nArchitecture: all\nMaintainer: nobody\nDescription: none\n"
    texts = {"/DEBIAN/control": control, **dict.fromkeys(files, name)}
    texts["/DEBIAN/conffiles"] = "".join(f"{file}\n" for file in files if file.startswith("/etc/"))
    if postinst:
        texts["/DEBIAN/postinst"] = f"#!/bin/sh\n{postinst}\n"
    for path, text in texts.items():
        file = tree / path[1:]
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
        file.chmod(0o755)
    subprocess.run(["dpkg-deb", "-b", tree, f"{tree}.deb"], check=True)
    status = subprocess.run([*dpkg_in(root), "-i", f"{tree}.deb"], check=False).returncode
    assert bool(status) == bool(postinst)


def dpkg_in(root: Path) -> list[str]:
    return ["dpkg", f"--root={root}", f"--log={root}/log", "--force-script-chrootless"]


def record(directory: Path) -> dict[str, dict[str, object]]:
    """Install packages below a directory, and return the output of the facts' scripts, also with a broken database."""
    root, programs = directory / "root", directory / "bin"
    database = root / "var/lib/dpkg"
    database.mkdir(parents=True)
    install(root, "dpkg", "1.21")
    install(root, "mesos", "0.28.0-2.0.16.debian81", UNIT, "/etc/mesos.conf")
    divert = ["dpkg-divert", f"--root={root}", "--no-rename"]
    subprocess.run([*divert, "--package=wrapper", "--divert=/usr/bin/diverted.real", "/usr/bin/diverted"], check=True)
    subprocess.run([*divert, "--local", "/usr/bin/local"], check=True)
    install(root, "docker-ce", "5:20.10.7~3-0~ubuntu", "/usr/bin/diverted", "/usr/bin/local")
    install(root, "wrapper", "1", "/usr/bin/diverted", MANUAL)
    (root / MANUAL[1:]).unlink()
    install(root, "half-configured", "1.1.1-1", "/usr/bin/half", postinst="exit 1")
    install(root, "removed", "1.11.1-0~trusty", "/etc/removed.conf", "/usr/bin/removed")
    subprocess.run([*dpkg_in(root), "-r", "removed"], check=True)
    (root / UNIT[1:]).write_text("edited")
    (root / "etc/mesos.conf").unlink()
    for file in database.glob("info/*.list"):
        os.utime(file, (INSTALLED_AT, INSTALLED_AT))
    status = database / "status"
    interrupted = "Package: half-installed\nStatus: install reinstreq half-installed\nArchitecture: all\nVersion: 1\n"
    status.write_text(f"{status.read_text()}{interrupted}\n")
    (database / "info/half-installed.list").touch()

    programs.mkdir()
    for program in ("dpkg", "dpkg-query", "stat", "readlink"):
        (programs / program).symlink_to(shutil.which(program))
    environment = {"PATH": str(programs), "DPKG_ROOT": str(root), "DPKG_ADMINDIR": str(database)}

    def run(fact: AnyFact) -> dict[str, object]:
        command = ["/bin/sh", "-c", fact.script, "sh", *fact.arguments]
        result = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
        return asdict(Fetched(result.returncode, result.stdout, result.stderr.replace(str(root), "")))

    answers = {f"sound: {fact}": run(fact) for fact in EXPECTED}
    status.write_text(status.read_text().replace("Status: install", "Status install", 1))
    answers |= {f"corrupt: {fact}": run(fact) for fact in OF_MESOS}
    status.unlink()
    answers |= {f"lost: {fact}": run(fact) for fact in OF_MESOS}
    (programs / "dpkg-query").unlink()
    return answers | {f"without dpkg: {fact}": run(fact) for fact in OF_MESOS}


def host_with(answers: dict[str, dict[str, object]], database: str) -> HostFacts:
    return HostFacts(lambda batches: {batch: Fetched(**answers[f"{database}: {batch.facts[0]}"]) for batch in batches})


@pytest.mark.parametrize("fact", EXPECTED, ids=repr)
def test_the_recorded_answers(fact: AnyFact) -> None:
    assert host_with(json.loads(RECORDING.read_text()), "sound")[fact] == EXPECTED[fact]


@pytest.mark.parametrize("fact", OF_MESOS, ids=repr)
@pytest.mark.parametrize(
    ("database", "cause"),
    [
        ("corrupt", "could not ask dpkg: .*must be followed by colon"),
        ("lost", "could not ask dpkg: its database does not list dpkg itself"),
        ("without dpkg", "the host has neither rpm nor dpkg"),
    ],
)
def test_without_a_database_no_package_is_missing(fact: AnyFact, database: str, cause: str) -> None:
    with pytest.raises(FactUnknown, match=cause):
        host_with(json.loads(RECORDING.read_text()), database).value(fact)


@needs_root
@needs_program("dpkg")
@Need("a merged /usr", Path("/lib").is_symlink())
def test_the_scripts_get_these_answers_from_the_real_dpkg(tmp_path: Path) -> None:
    host = host_with(record(tmp_path), "sound")
    assert {fact: host[fact] for fact in EXPECTED} == EXPECTED


@pytest.mark.parametrize(
    ("programs", "manager"),
    [
        ({}, ""),
        ({"rpm": 0}, "rpm"),
        ({"dpkg-query": 0}, "dpkg"),
        ({"dpkg-query": 0, "rpm": 0}, "dpkg"),  # rpm is one of dpkg's packages
        ({"dpkg-query": 1, "rpm": 0}, "rpm"),
        ({"dpkg-query": 0, "rpm": 0, "yum": 0}, "rpm"),
    ],
)
def test_the_package_manager_of_a_host(tmp_path: Path, programs: dict[str, int], manager: str) -> None:
    for program, status in {**programs, "cat": 0}.items():
        (tmp_path / program).write_text(f"#!/bin/sh\nexit {status}\n")
        (tmp_path / program).chmod(0o755)
    output = subprocess.check_output(["/bin/sh", "-c", Platform.script], env={"PATH": str(tmp_path)}, text=True)
    assert Platform().read(Fetched(0, output)) == HostPlatform("an unnamed Linux", manager, has_systemd=False)


@pytest.mark.parametrize(
    ("platform", "daemon", "level", "cause"),
    [
        (HostPlatform(), {"is_packaged": False}, SupportLevel.CHANGE, "not from that package"),
        (HostPlatform(), {"has_unit": False}, SupportLevel.READ, "no unit"),
        (HostPlatform(), {"container": "zk"}, SupportLevel.READ, "in the container zk"),
        (HostPlatform("Debian 8", "dpkg"), {}, SupportLevel.CHANGE, "only with RPM, and Debian 8 has dpkg"),
        (HostPlatform("Ubuntu 14.04", "dpkg", has_systemd=False), {}, SupportLevel.READ, "does not run systemd"),
    ],
)
def test_what_cannot_be_installed_names_the_cause(
    platform: HostPlatform, daemon: dict, level: SupportLevel, cause: str
) -> None:
    support = support_for(platform, **daemon)
    assert support.level is level
    support.require(level, "do that")
    with pytest.raises(StepFailed, match=f"cannot install mesos: .*{cause}"):
        support.require(SupportLevel.INSTALL, "install mesos")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        RECORDING.write_text(json.dumps(record(Path(temporary)), indent=1) + "\n")
