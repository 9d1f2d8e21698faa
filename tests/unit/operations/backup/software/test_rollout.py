"""The parameter `software`: a rollout installs saved files, and asks no repository."""

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from runbook.engine.change import Change
from runbook.engine.hosts import Output
from runbook.engine.step import FactStep
from runbook.errors import ParameterError, StepFailed
from runbook.hosts.executions.execution import MAIN
from runbook.hosts.facts.containers import RunningContainers
from runbook.hosts.facts.packages import ProvidedVersions
from runbook.hosts.facts.system import ProgramPath
from runbook.hosts.facts.yum import Offer, OfferedPackage
from runbook.overview.checks import _check_software
from runbook.overview.host_report import HostReport
from runbook.services.docker import steps as docker
from runbook.services.marathon.instances import steps as marathon
from runbook.services.mesos import steps as mesos
from runbook.services.versions import review
from runbook.services.zookeeper.install import installation
from runbook.site import Site
from runbook.steps import saved
from runbook.steps.yum import install_exactly
from runbook.views.findings import Finding, Severity
from tests.support.hosts.local import LocalHost
from tests.support.models.docker import with_image
from tests.support.models.host import ModelHost
from tests.support.samples.saved_software import DOCKER, MESOS, tar, write_demanding_package, write_software

ROLES = ["zookeeper", "mesos_master", "mesos_slave", "marathon", "docker"]
GONE = {"file": "gone", "sha256": "0" * 64}
RPM = """\
shift 3
for name; do
  version=$(sed -n "s/^$name //p" "$INSTALLED")
  if [ -n "$version" ]; then echo "$name $version 1"; else echo "package $name is not installed"; fi
done
"""
WITH_JAVA = ModelHost().write("/usr/bin/java", "", mode=0o755)
Load = Callable[..., Site]


@pytest.fixture(autouse=True)
def without_daemons(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keep the steps from finding the daemons of this machine, such as those of a lab."""
    monkeypatch.setattr("runbook.steps.installing.unpackaged", lambda host, units: None)


@pytest.fixture
def load(tmp_path: Path) -> Load:
    write_software(tmp_path / "software", "mysql:5.7.13", "shop:latest", "192.0.2.1:8600/pushed:1")

    def loaded(**fields: Any) -> Site:
        hosts = [{"name": f"node{n}", "address": f"192.0.2.{n}", "roles": ROLES} for n in (1, 2, 3)]
        images = {"mysql": {"tag": "mysql:5.7.13", **GONE}}
        data = {"name": "site", "hosts": hosts, "images": images, "software": "software", **fields}
        return Site.parse(json.dumps(data), tmp_path / "site.yml")

    return loaded


@pytest.fixture
def installed(host: LocalHost, program: Callable[[str, str], None], tmp_path: Path) -> Path:
    """The file with a line `NAME VERSION` for each installed package."""
    program("rpm", RPM)
    program("yum", "exit 1")
    host.environment["INSTALLED"] = str(file := tmp_path / "installed")
    file.touch()
    return file


def uploads(change: Change | None) -> list[str]:
    assert change is not None
    return [upload.local.stem for upload in change.payload.uploads]


def mesos_package(site: Site) -> FactStep:
    return mesos.install(site)[-1]


def test_missing_files_come_from_the_software_and_present_ones_stay(load: Load, tmp_path: Path) -> None:
    site = load(artifacts={"marathon": GONE})
    assert site.missing_files() == []
    assert marathon.install(site).file == tmp_path / "software/packages/marathon.rpm"
    assert site.image("mysql").file.parent == tmp_path / "software/images"
    (tmp_path / "gone").touch()
    site = load(artifacts={"marathon": GONE})
    assert marathon.install(site).file == site.image("mysql").file == tmp_path / "gone"


def test_without_the_parameter_nothing_is_added(load: Load) -> None:
    site = load(software=None)
    assert (site.saved_software, site.artifacts, installation(site), saved.java(site)) == (None, {}, (), ())
    assert install_exactly("mesos", site.mesos.version) in mesos_package(site).script(Change("install"))
    assert [step.tag for step in docker.image_steps(site, site.hosts[0])] == ["mysql:5.7.13"]


def test_a_package_comes_with_the_dependencies_that_the_host_lacks(
    load: Load, host: LocalHost, installed: Path
) -> None:
    installed.write_text("apr 9.9-1\n")
    change = host.plan(step := mesos_package(load()))
    assert change is not None
    assert uploads(change) == ["mesos", "subversion"]
    assert (
        step.script(change)
        == f"{MAIN}rpm -Uvh --oldpackage {' '.join(upload.remote for upload in change.payload.uploads)}\n"
    )
    installed.write_text(f"mesos {MESOS}\n")
    assert host.plan(step) is None


def test_docker_without_a_version_is_the_saved_one(load: Load) -> None:
    no_yum = ModelHost(given={RunningContainers: None, OfferedPackage: lambda _: pytest.fail("yum was asked")})
    no_yum.install("docker-engine-selinux", "1.10.0-1")
    change = no_yum.plan(step := docker.install(site := load()))
    assert change is not None
    assert DOCKER in change.summary
    assert uploads(change) == ["docker-engine", "docker-engine-selinux"]
    assert "yum" not in step.script(change)
    assert review.VersionSurvey.read(site, site.hosts[0], no_yum.facts()).newest_docker == Offer(DOCKER)


def test_another_version_than_the_saved_one_is_refused(load: Load, host: LocalHost, installed: Path) -> None:
    site = load(mesos={"version": "0.28.2-1"})
    message = f"has no package mesos 0.28.2-1, only {MESOS}"
    assert [problem.message.endswith(message) for problem in site.missing_files()] == [True]
    with pytest.raises(StepFailed, match=message):
        host.plan(mesos_package(site))


def test_java_is_installed_only_where_there_is_none(load: Load) -> None:
    [step] = saved.java(load())
    assert uploads(ModelHost(given={ProgramPath: None}).plan(step)) == ["openjdk"]
    assert ModelHost(given={ProgramPath: "/usr/bin/java"}).plan(step) is None


def test_an_existing_zookeeper_stays(load: Load, host: LocalHost, tmp_path: Path) -> None:
    (tmp_path / "hdp/bin").mkdir(parents=True)
    (tmp_path / "hdp/bin/zkServer.sh").touch()
    step = installation(load(zookeeper={"home": str(tmp_path / "hdp")}))[-1]
    assert host.plan(step) is None
    assert uploads(WITH_JAVA.plan(step)) == ["zookeeper.tar"]


@pytest.mark.parametrize(
    ("jar", "message"), [("zookeeper.jar", "has no zookeeper-VERSION.jar"), ("zookeeper-3.3.6.jar", "3.3.6")]
)
def test_a_saved_zookeeper_needs_a_supported_version(load: Load, tmp_path: Path, jar: str, message: str) -> None:
    archive = tar({"zookeeper/bin/zkServer.sh": b"", f"zookeeper/{jar}": b""}, "w:gz")
    (tmp_path / "software/zookeeper/zookeeper.tar.gz").write_bytes(archive)
    with pytest.raises(StepFailed, match=message):
        WITH_JAVA.plan(installation(load())[-1])


def test_images_of_undeclared_apps_are_loaded_but_never_replace_one(load: Load) -> None:
    hosts = [
        {"name": f"node{n}", "address": f"192.0.2.{n}", "roles": ROLES + ["registry"] * (n == 1)} for n in (1, 2, 3)
    ]
    site = load(hosts=hosts)
    _, shop = docker.image_steps(site, site.hosts[1])
    assert shop.tag == "shop:latest"
    assert len(uploads(shop.plan_on(with_image("").facts(), frozenset()))) == 1
    assert shop.plan_on(with_image(f"sha256:{'f' * 64}").facts(), frozenset()) is None


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (None, "No such file"),
        ("[", "damaged"),
        ('{"format": 2}', "format 2 is not known"),
        (json.dumps({"zookeeper": {"file": "zookeeper/../../x", "sha256": "0" * 64}}), "damaged"),
    ],
)
def test_an_unusable_list_is_a_problem_of_the_parameter(
    load: Load, tmp_path: Path, content: str | None, message: str
) -> None:
    (listed := tmp_path / "software/contents.json").unlink()
    if content is not None:
        listed.write_text(content)
    with pytest.raises(ParameterError, match=f"software: .*contents.json: {message}"):
        load()


def test_a_missing_dependency_is_found_before_any_host_is_asked(load: Load, tmp_path: Path) -> None:
    (gone := tmp_path / "software/packages/subversion.rpm").unlink()
    assert [problem.message for problem in load().missing_files()] == [f"{gone} is missing"]


def preflight(site: Site, model: ModelHost) -> Finding:
    model.given[ProgramPath] = None
    return _check_software(site, HostReport(site.hosts[0], Output(status=0), model.facts(), {}))


@pytest.mark.parametrize(
    ("provided", "has_subversion", "fits"),
    [
        ("2.1-19", False, True),
        ("0:2.1-19", False, True),
        ("2.1", False, True),
        ("2.1-23", False, False),
        ("1:2.1-19", False, False),
        ("2.1-23", True, True),
    ],
)
def test_another_update_level_is_found_by_check_and_plan(
    load: Load, tmp_path: Path, provided: str, has_subversion: bool, fits: bool
) -> None:
    write_demanding_package(tmp_path / "software")
    site = load()
    model = ModelHost(given={ProvidedVersions("lib"): frozenset({provided})})
    if has_subversion:
        model.install("subversion", provided)
    assert preflight(site, model).severity is (Severity.OK if fits else Severity.PROBLEM)
    if not fits:
        with pytest.raises(StepFailed, match="install subversion from the installation medium"):
            model.plan(mesos_package(site))


def test_what_the_backup_lacks_is_named(load: Load, tmp_path: Path) -> None:
    listed = tmp_path / "software/contents.json"
    contents = json.loads(listed.read_text()) | {"lacks": [["package mesos", "node1: I/O error"]]}
    del contents["packages"][0]
    listed.write_text(json.dumps(contents))
    site = load()
    assert preflight(site, ModelHost()).evidence == "the saved software lacks package mesos (node1: I/O error)"
    [problem] = site.missing_files()
    assert problem.message.endswith("the backup could not save it (node1: I/O error)")
