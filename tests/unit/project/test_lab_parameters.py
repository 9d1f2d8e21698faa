"""The lab fits the product: its parameter file is a valid site, its doubles accept the product's flags."""

from dataclasses import replace
from pathlib import Path

import pytest
from click.testing import CliRunner

from rehearsal import images, keys, parameters
from rehearsal.directory import CHECKOUT, LabDirectory
from rehearsal.doubles.marathon.flags import SWITCHES, VALUES
from rehearsal.images import Archive
from rehearsal.rpms import Package
from runbook.cli import main
from runbook.services.marathon.instances.steps import flag_source
from runbook.site import Site


@pytest.fixture
def directory(tmp_path: Path) -> LabDirectory:
    return LabDirectory(tmp_path / ".lab")


def addresses(count: int) -> dict[str, str]:
    return {f"node{number}": f"198.51.100.{10 + number}" for number in range(1, count + 1)}


def load(
    directory: LabDirectory,
    count: int = 3,
    packages: tuple[Package, ...] = (),
    archives: tuple[Archive, ...] = (),
    target: Path | None = None,
) -> Site:
    """Write the parameter file of a lab, and load it as a site."""
    target = target or directory.path.parent / "parameters" / "lab.yml"
    parameters.save(parameters.document(addresses(count), packages, archives, directory, target), target)
    return Site.load(target)


def package(directory: LabDirectory, name: str, version: str) -> Package:
    file = directory.packages / "current" / f"{name}-{version}.x86_64.rpm"
    keys.write(file, name.encode())
    return Package(name, version, "x86_64", file, "ab" * 32)


def test_runbook_has_the_commands_of_the_lab() -> None:
    result = CliRunner().invoke(main, ["lab", "--help"])

    assert result.exit_code == 0
    assert {"up", "down", "status", "shell"} <= {*result.output.split()}


def test_the_product_knows_every_flag_of_the_marathon_double(directory: LabDirectory) -> None:
    programs = {"help", "version"}  # flags that only print something
    packaging = flag_source(load(directory, 3))
    flags = packaging.options | replace(packaging, version=(1, 4, 13)).options
    assert (VALUES.keys() | SWITCHES) - programs - flags == set()


@pytest.mark.parametrize("count", [1, 2, 3, 4, 20])
def test_the_file_of_a_lab_of_any_size_is_valid(directory: LabDirectory, count: int) -> None:
    site = load(directory, count)

    assert {host.name: str(host.address) for host in site.hosts} == addresses(count)
    assert len(site.having("zookeeper")) == len(site.having("mesos_master")) == min(count, 3)
    assert len(site.having("mesos_slave")) == len(site.having("docker")) == count
    assert [host.name for host in site.having("registry")] == ["node1"]
    assert site.having("registry_web") == site.having("registry")


def test_three_nodes_have_the_roles_of_the_document_s_hosts() -> None:
    production = Site.load(Path(__file__).parents[3] / "parameters" / "production.yml")

    assert [set(parameters.roles(position)) for position in (1, 2, 3)] == [set(host.roles) for host in production.hosts]


def test_paths_are_relative_to_the_file(directory: LabDirectory, tmp_path: Path) -> None:
    for target in (tmp_path / "parameters" / "lab.yml", tmp_path / "elsewhere" / "deep" / "lab.yml"):
        ssh = load(directory, target=target).hosts[0].ssh

        assert ssh.key is not None
        assert ssh.key.resolve() == directory.user_key
        assert ssh.known_hosts.resolve() == directory.known_hosts
        assert str(tmp_path) not in target.read_text(encoding="utf-8")


def test_only_the_lab_in_the_checkout_is_called_lab(directory: LabDirectory) -> None:
    assert (CHECKOUT / "parameters" / "production.yml").is_file()
    assert LabDirectory(CHECKOUT / ".lab").site == "lab"
    assert load(directory).name == directory.site != "lab"


def test_versions_and_artifacts_are_those_of_the_repository(directory: LabDirectory) -> None:
    packages = (
        package(directory, "mesos", "0.28.0-2.0.16.centos701406"),
        package(directory, "marathon", "1.1.1-1.0.472.el7"),
        package(directory, "docker-engine", "1.11.1-1"),
        package(directory, "runbook-rehearsal", "1.1-1"),
    )
    site = load(directory, 2, packages)

    assert (site.mesos.version, site.marathon.version) == ("0.28.0-2.0.16.centos701406", "1.1.1-1.0.472.el7")
    assert site.docker.version == "1.11.1-1"
    assert site.mesos.master.allow_even
    artifact = site.artifacts["marathon"]
    assert artifact.file.resolve() == packages[1].file
    assert artifact.sha256 == "ab" * 32


def test_sections_refer_to_the_images_of_the_lab(directory: LabDirectory) -> None:
    archives = tuple(
        Archive(name, tag, directory.images / f"{name}-0.tar.gz", "cd" * 32) for name, tag in images.TAGS.items()
    )
    for archive in archives:
        keys.write(archive.file, archive.name.encode())
    site = load(directory, archives=archives)

    assert list(site.images) == ["userland", "mysql", "registry", "registry_web"]
    for field in (site.mysql.image, site.registry.image, site.registry_web.image):
        assert site.image(field).file.is_file()
    assert site.image(site.mysql.image).tag == "lab/mariadb:10.11"
    assert site.registry_web.variables == "url", "the variables of registry-web 0.1"
    assert site.apps["centos-marathon"]["container"] == {"type": "DOCKER", "docker": {"image": "lab/userland:1"}}


def test_passwords_are_references_to_files(directory: LabDirectory) -> None:
    password, root = keys.password(directory.mysql_password), keys.password(directory.mysql_root_password)
    target = directory.path.parent / "lab.yml"
    site = load(directory, target=target)

    assert site.mysql.password.resolve().reveal() == password
    assert site.mysql.root_password.resolve().reveal() == root
    assert password != root
    assert not {password, root} & set(target.read_text(encoding="utf-8").split())


def test_each_slave_has_room_for_all_apps(directory: LabDirectory) -> None:
    site = load(directory)
    apps = [(4, site.apps["hello"]), (3, site.apps["centos-marathon"])]
    mem, cpus = (sum(count * app[resource] for count, app in apps) for resource in ("mem", "cpus"))

    first, *others = site.having("mesos_slave")

    assert mem + site.mysql.mem <= first.slave.mem
    assert cpus + site.mysql.cpus <= first.slave.cpus
    for other in others:
        assert mem <= other.slave.mem


def test_an_unchanged_file_is_not_written_again(directory: LabDirectory, tmp_path: Path) -> None:
    target = tmp_path / "lab.yml"
    load(directory, target=target)
    before = target.stat()
    load(directory, target=target)

    assert (target.stat().st_ino, target.stat().st_mtime_ns) == (before.st_ino, before.st_mtime_ns)
