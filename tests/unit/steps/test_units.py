"""The effective unit of a service compared with the packaged one, and the permissions of a daemon's files."""

from dataclasses import replace
from pathlib import Path

import pytest

from runbook.engine.change import Change
from runbook.errors import StepFailed
from runbook.hosts.facts.fact import Fetched
from runbook.hosts.facts.files import RealPath
from runbook.hosts.facts.packages import ChangedFiles
from runbook.secrets import MASK, mask_arguments
from runbook.services.docker.steps import DOCUMENTS_COMMAND
from runbook.steps.units import PackagedUnit, SafePaths
from tests.support.hosts.local import LocalHost
from tests.support.models.given_facts import printing
from tests.support.models.host import ModelHost

UNIT = "[Service]\nExecStart=/usr/bin/dockerd -H fd://\n"
PACKAGED = "/usr/lib/systemd/system/docker.service"
DROP_INS = "/etc/systemd/system/docker.service.d"
STEP = PackagedUnit("docker", "docker-engine", own=(f"{DROP_INS}/runbook-registry.conf",), allowed=("proxy.conf",))


class Node(ModelHost):
    """A host whose unit of Docker follows from the files that it gets."""

    def file(self, path: str, text: str, *, owned: bool = False) -> None:
        self.write(path, text)
        if owned:
            self.owners[path] = "docker-engine"
        if path.endswith(".conf"):
            self.shows(drop_ins=(*self.units["docker"].drop_ins, path))
        else:
            self.shows(fragment=path)

    def shows(self, **state: object) -> None:
        self.units["docker"] = replace(self.units["docker"], **state)

    def link(self, path: str, target: str) -> None:
        self.files[path] = replace(self.files[target], path=path, is_link=True)
        self.given[RealPath(path)] = target

    def verifies(self, line: str) -> None:
        """Let `rpm -V` print this line."""
        rpm = printing({ChangedFiles: Fetched(0, f"{line}\nverified 1\n")})
        self.given[ChangedFiles] = rpm.value


@pytest.fixture
def node() -> Node:
    """A host with Docker's packaged unit."""
    node = Node()
    node.install("docker-engine", "1.11.1-1").unit("docker")
    node.file(PACKAGED, UNIT, owned=True)
    return node


def kept(change: Change | None) -> Change:
    assert change is not None
    assert change.kept
    return change


def test_drop_ins_of_runbook_package_and_parameters_are_accepted(node: Node) -> None:
    node.file(f"{DROP_INS}/runbook-registry.conf", "[Service]\n")
    node.file(f"{DROP_INS}/proxy.conf", "[Service]\n")
    node.file("/usr/lib/systemd/system/docker.service.d/vendor.conf", "[Service]\n", owned=True)
    assert node.plan(STEP) is None


@pytest.mark.parametrize("directory", [DROP_INS, "/run/systemd/system/docker.service.d"])
def test_a_foreign_drop_in_is_named_with_its_text(node: Node, directory: str) -> None:
    node.file(f"{directory}/tcp.conf", "[Service]\nExecStart=\nExecStart=/usr/bin/dockerd -H tcp://0.0.0.0:2375\n")
    change = kept(node.plan(STEP))
    assert f"foreign drop-in {directory}/tcp.conf" in change.summary
    assert "+  ExecStart=/usr/bin/dockerd -H tcp://0.0.0.0:2375\n" in change.diff


def test_a_drop_in_for_all_services_is_named(node: Node) -> None:
    node.file("/etc/systemd/system/service.d/all.conf", "[Service]\nNice=5\n")
    assert "foreign drop-in /etc/systemd/system/service.d/all.conf" in kept(node.plan(STEP)).summary


def test_a_disabled_packaged_drop_in_is_named(node: Node) -> None:
    vendor = "/usr/lib/systemd/system/docker.service.d/vendor.conf"
    node.file(vendor, "[Service]\n", owned=True)
    node.shows(drop_ins=())
    assert f"the packaged drop-in {vendor} is disabled" in kept(node.plan(STEP)).summary


def test_secrets_of_a_drop_in_are_masked(node: Node) -> None:
    text = '[Service]\nEnvironment="HTTP_PROXY=http://me:geheim@proxy:3128" A_PASSWORD=geheim\n'
    node.file(f"{DROP_INS}/login.conf", text)
    change = kept(node.plan(STEP))
    assert "geheim" not in change.diff
    assert MASK in change.diff


def test_a_unit_that_shadows_the_packaged_one_is_compared_with_it(node: Node) -> None:
    node.file("/etc/systemd/system/docker.service", UNIT.replace("fd://", "tcp://0.0.0.0:2375"))
    change = kept(node.plan(STEP))
    assert f"/etc/systemd/system/docker.service shadows {PACKAGED}" in change.summary
    assert "-ExecStart=/usr/bin/dockerd -H fd://\n+ExecStart=/usr/bin/dockerd -H tcp://0.0.0.0:2375\n" in change.diff


def test_the_unit_of_another_tool_can_be_allowed(node: Node) -> None:
    node.file("/etc/systemd/system/docker.service", UNIT.replace("fd://", "fd:// --debug"))
    assert node.plan(PackagedUnit("docker", "docker-engine", allowed=("docker.service",))) is None
    assert kept(node.plan(PackagedUnit("docker", "docker-engine", allowed=("docker.socket",))))


def test_a_masked_unit_is_named_with_the_way_back(node: Node) -> None:
    node.shows(load="masked", fragment="/dev/null")
    change = kept(node.plan(STEP))
    assert "docker is masked (to undo: systemctl unmask docker)" in change.summary
    assert "-> /dev/null" in change.diff


def test_a_linked_unit_is_named_by_its_target(node: Node) -> None:
    node.write("/var/units/docker.service", UNIT)
    node.link("/etc/systemd/system/docker.service", "/var/units/docker.service")
    node.shows(fragment="/etc/systemd/system/docker.service")
    assert f"/var/units/docker.service shadows {PACKAGED}" in kept(node.plan(STEP)).summary


def test_a_link_in_the_place_of_a_packaged_drop_in_is_foreign(node: Node) -> None:
    vendor = "/usr/lib/systemd/system/docker.service.d/vendor.conf"
    node.file(vendor, "[Service]\n", owned=True)
    node.write("/var/units/own.conf", "[Service]\nUser=me\n")
    node.link(vendor, "/var/units/own.conf")
    assert "foreign drop-in /var/units/own.conf" in kept(node.plan(STEP)).summary


# as rpm 4.11 prints it (rpm(8), 'Verify options')
@pytest.mark.parametrize(
    ("line", "summary"),
    [
        (f"S.5....T.    {PACKAGED}", f"{PACKAGED} was changed after installation (rpm -V: S.5....T.)"),
        (".M.......    /usr/bin/dockerd", "/usr/bin/dockerd was changed after installation (rpm -V: .M.......)"),
        ("missing     /usr/bin/dockerd", "/usr/bin/dockerd was removed"),
        ("S.5....T.  c /etc/sysconfig/docker", None),
        (".......T.    /usr/bin/docker", None),
        ("missing   d /usr/share/doc/docker/README", None),
        (".M.......    /var/lib/docker", None),
    ],
)
def test_edited_programs_of_the_package_are_named(node: Node, line: str, summary: str | None) -> None:
    node.verifies(line)
    change = node.plan(STEP)
    assert (change is None) if summary is None else (summary in kept(change).summary)


@pytest.mark.parametrize(
    ("start", "accepted"),
    [
        ("/usr/bin/dockerd -H fd:// --insecure-registry 192.0.2.1:8600", True),  # the document's 7.2
        ("/usr/bin/docker daemon -H fd:// --insecure-registry=registry:8600", True),
        ("/usr/bin/dockerd -H fd:// -H tcp://0.0.0.0:2375", False),
        ("/usr/bin/dockerd -H fd:// --insecure-registry 192.0.2.1:8600\nEnvironment=X=1", False),
    ],
)
def test_a_unit_edited_as_in_the_document_is_no_drift(node: Node, start: str, accepted: bool) -> None:
    node.file(PACKAGED, UNIT.replace("/usr/bin/dockerd -H fd://", start))
    node.verifies(f"S.5....T.    {PACKAGED}")
    step = replace(STEP, command=DOCUMENTS_COMMAND)
    assert (node.plan(step) is None) is accepted
    assert node.plan(STEP) is not None


def test_a_unit_that_systemd_has_not_read_is_named(node: Node) -> None:
    node.shows(needs_reload=True)
    assert "systemctl daemon-reload" in kept(node.plan(STEP)).summary


def test_a_missing_package_is_no_drift_of_its_unit() -> None:
    assert ModelHost().plan(STEP) is None


def test_a_kept_change_has_no_script() -> None:
    with pytest.raises(StepFailed, match="only reports drift"):
        STEP.script(Change("x", kept=True))


@pytest.mark.parametrize(
    "name", ["--http_credentials", "A_PASSWORD", "MYSQL_PWD", "aws-Api-Key", "APIKEY", "x_private_key"]
)
def test_the_value_of_a_secret_name_is_masked(name: str) -> None:
    assert mask_arguments(f"{name}=geheim") == f"{name}={MASK}"


# permissions


def test_write_permissions_of_others_are_removed(host: LocalHost, tree: Path) -> None:
    directory, strict = tree / "mesos-master", tree / "docker"
    directory.mkdir()
    strict.mkdir()
    directory.chmod(0o777)
    strict.chmod(0o700)
    step = SafePaths("x", (str(directory), str(strict), str(tree / "absent")), owners=(directory.owner(),))

    change = host.apply(step)

    assert change is not None
    assert change.diff == f"-mode of {directory}: 777\n+mode of {directory}: 755\n"
    assert not change.kept
    assert (directory.stat().st_mode & 0o7777, strict.stat().st_mode & 0o7777) == (0o755, 0o700)


def test_another_owner_is_replaced() -> None:
    step = SafePaths("x", ("/etc/docker",))
    change = ModelHost().mkdir("/etc/docker", owner="nobody").plan(step)
    assert change is not None
    assert change.diff == "-owner of /etc/docker: nobody\n+owner of /etc/docker: root\n"
    assert step.script(change) == "set -e\nchown root /etc/docker\n"
