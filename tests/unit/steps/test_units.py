"""The effective unit of a service compared with the packaged one, and the permissions of a daemon's files."""

from __future__ import annotations

import subprocess
from dataclasses import replace
from pathlib import Path

import pytest
from drift_host import DriftHost, Rooted
from local_host import PRESENT, SHELLS, LocalHost

from runbook.errors import StepFailed
from runbook.hashing import sha256
from runbook.remote.engine.step import Change
from runbook.secrets import MASK, mask_arguments
from runbook.services.docker.steps import DOCUMENTS_COMMAND
from runbook.steps.units import HIDE, PackagedUnit, SafePaths, command_probe, other_command

UNIT = "[Service]\nExecStart=/usr/bin/dockerd -H fd://\n"
PACKAGED = "/usr/lib/systemd/system/docker.service"
DROP_INS = "/etc/systemd/system/docker.service.d"
STEP = PackagedUnit("docker", "docker-engine", own=(f"{DROP_INS}/runbook-registry.conf",), allowed=("proxy.conf",))


@pytest.fixture
def shell() -> str:
    """The oldest shell of this machine. One test runs in each."""
    return PRESENT[-1]


@pytest.fixture
def node(tmp_path: Path, shell: str) -> DriftHost:
    """A host with Docker's packaged unit."""
    node = DriftHost(LocalHost(shell, tmp_path / "state"), tmp_path)
    node.file(PACKAGED, UNIT, owned=True)
    return node


def kept(change: Change | None) -> Change:
    assert change is not None
    assert change.kept
    return change


def test_drop_ins_of_runbook_package_and_parameters_are_accepted(node: DriftHost) -> None:
    node.file(f"{DROP_INS}/runbook-registry.conf", "[Service]\n")
    node.file(f"{DROP_INS}/proxy.conf", "[Service]\n")
    node.file("/usr/lib/systemd/system/docker.service.d/vendor.conf", "[Service]\n", owned=True)
    assert node.plan(STEP) is None


@pytest.mark.parametrize("directory", [DROP_INS, "/run/systemd/system/docker.service.d"])
def test_a_foreign_drop_in_is_named_with_its_text(node: DriftHost, directory: str) -> None:
    node.file(f"{directory}/tcp.conf", "[Service]\nExecStart=\nExecStart=/usr/bin/dockerd -H tcp://0.0.0.0:2375\n")
    change = kept(node.plan(STEP))
    assert f"foreign drop-in {directory}/tcp.conf" in change.summary
    assert "+  ExecStart=/usr/bin/dockerd -H tcp://0.0.0.0:2375\n" in change.diff


def test_a_drop_in_for_all_services_is_named(node: DriftHost) -> None:
    node.properties["DropInPaths"] = str(node.file("/etc/systemd/system/service.d/all.conf", "[Service]\nNice=5\n"))
    assert "foreign drop-in /etc/systemd/system/service.d/all.conf" in kept(node.plan(STEP)).summary


def test_a_disabled_packaged_drop_in_is_named(node: DriftHost) -> None:
    vendor = "/usr/lib/systemd/system/docker.service.d/vendor.conf"
    node.file(vendor, "[Service]\n", owned=True)
    node.properties["DropInPaths"] = ""
    assert f"the packaged drop-in {vendor} is disabled" in kept(node.plan(STEP)).summary


def test_secrets_of_a_drop_in_are_masked(node: DriftHost) -> None:
    text = '[Service]\nEnvironment="HTTP_PROXY=http://me:geheim@proxy:3128" A_PASSWORD=geheim\n'
    node.file(f"{DROP_INS}/login.conf", text)
    change = kept(node.plan(STEP))
    assert "geheim" not in change.diff
    assert MASK in change.diff


@pytest.mark.parametrize("shell", PRESENT)
def test_a_unit_that_shadows_the_packaged_one_is_compared_with_it(node: DriftHost) -> None:
    node.file("/etc/systemd/system/docker.service", UNIT.replace("fd://", "tcp://0.0.0.0:2375"))
    change = kept(node.plan(STEP))
    assert f"/etc/systemd/system/docker.service shadows {PACKAGED}" in change.summary
    assert "-ExecStart=/usr/bin/dockerd -H fd://\n+ExecStart=/usr/bin/dockerd -H tcp://0.0.0.0:2375\n" in change.diff


def test_the_unit_of_another_tool_can_be_allowed(node: DriftHost) -> None:
    node.file("/etc/systemd/system/docker.service", UNIT.replace("fd://", "fd:// --debug"))
    assert node.plan(PackagedUnit("docker", "docker-engine", allowed=("docker.service",))) is None
    assert kept(node.plan(PackagedUnit("docker", "docker-engine", allowed=("docker.socket",))))


def test_a_masked_unit_is_named_with_the_way_back(node: DriftHost) -> None:
    link = node.root / "etc/systemd/system/docker.service"
    link.parent.mkdir(parents=True)
    link.symlink_to("/dev/null")
    change = kept(node.plan(STEP))
    assert "docker is masked (to undo: systemctl unmask docker)" in change.summary
    assert "-> /dev/null" in change.diff


def test_a_linked_unit_is_named_by_its_target(node: DriftHost) -> None:
    other = node.file("/var/units/docker.service", UNIT)
    link = node.root / "etc/systemd/system/docker.service"
    link.parent.mkdir(parents=True)
    link.symlink_to(other)
    assert f"/var/units/docker.service shadows {PACKAGED}" in kept(node.plan(STEP)).summary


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
def test_edited_programs_of_the_package_are_named(node: DriftHost, line: str, summary: str | None) -> None:
    (node.root / "verify").write_text(f"{line}\n")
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
def test_a_unit_edited_as_in_the_document_is_no_drift(node: DriftHost, start: str, accepted: bool) -> None:
    node.file(PACKAGED, UNIT.replace("/usr/bin/dockerd -H fd://", start))
    (node.root / "verify").write_text(f"S.5....T.    {PACKAGED}\n")
    step = replace(STEP, command=DOCUMENTS_COMMAND)
    assert (node.plan(step) is None) is accepted
    assert node.plan(STEP) is not None


def test_a_unit_that_systemd_has_not_read_is_named(node: DriftHost) -> None:
    node.properties["NeedDaemonReload"] = "yes"
    assert "systemctl daemon-reload" in kept(node.plan(STEP)).summary


def test_a_missing_package_is_no_drift_of_its_unit() -> None:
    assert STEP.plan("LoadState=not-found\n") is None


def test_a_kept_change_has_no_script() -> None:
    with pytest.raises(StepFailed, match="the runbook leaves it as is"):
        STEP.script(Change("x", kept=True))


@pytest.mark.parametrize("shell", PRESENT)
@pytest.mark.parametrize(
    "name", ["--http_credentials", "A_PASSWORD", "MYSQL_PWD", "aws-Api-Key", "APIKEY", "x_private_key"]
)
def test_a_secret_is_sent_as_its_hash(shell: str, name: str) -> None:
    text = f"{HIDE}hide a= {name} geheim; hide b= --zk zk://a\n"
    done = subprocess.run(SHELLS[shell], input=text, text=True, capture_output=True, check=True)
    assert done.stdout == f"a=secret:{sha256(b'geheim')}\nb=zk://a\n"
    assert mask_arguments(f"{name}=geheim") == f"{name}={MASK}"


# permissions


@pytest.mark.parametrize("shell", PRESENT)
def test_write_permissions_of_others_are_removed(node: DriftHost) -> None:
    directory, strict = node.root / "etc/mesos-master", node.root / "etc/docker"
    directory.mkdir(parents=True)
    strict.mkdir()
    directory.chmod(0o777)
    strict.chmod(0o700)
    step = SafePaths("x", ("/etc/mesos-master", "/etc/docker", "/etc/absent"), owners=(directory.owner(),))

    change = node.plan(step)

    assert change is not None
    assert change.diff == "-mode of /etc/mesos-master: 777\n+mode of /etc/mesos-master: 755\n"
    assert not change.kept
    assert node.shell.make(Rooted(step, node.root), change).status == 0
    assert node.plan(step) is None
    assert (directory.stat().st_mode & 0o7777, strict.stat().st_mode & 0o7777) == (0o755, 0o700)


def test_another_owner_is_replaced() -> None:
    step = SafePaths("x", ("/etc/docker",))
    change = step.plan("path=755 nobody /etc/docker\n")
    assert change is not None
    assert change.diff == "-owner of /etc/docker: nobody\n+owner of /etc/docker: root\n"
    assert step.script(change) == "set -e\nchown root /etc/docker\n"


# the process


def exec_start(command: str) -> str:
    """Return ExecStart as systemctl of systemd 219 prints it."""
    return f"{{ path=/x ; argv[]={command} ; ignore_errors=no ; start_time=[n/a] ; pid=0 ; code=(null) ; status=0/0 }}"


@pytest.mark.parametrize(
    ("command", "words", "differs"),
    [
        ("/usr/bin/docker daemon -H fd://", ("-H", "fd://"), False),
        ("/usr/bin/docker daemon -H fd:// $OPTIONS", ("-H", "fd://", "--debug", "-g", "/data"), False),
        ("/usr/bin/docker daemon -H fd:// -g ${DATA}", ("-H", "fd://", "-g", "/data"), False),
        ("/usr/bin/docker daemon -H fd:// $QUOTED", ("-H", "fd://", "--label", "a b"), False),
        ("/usr/bin/docker daemon -H fd://", ("-H", "tcp://0.0.0.0:2375"), True),
        ("/usr/bin/docker daemon -H fd:// --debug", ("-H", "fd://"), True),
        ("/bin/sh -c 'exec docker daemon'", ("-H", "fd://"), False),
    ],
)
def test_a_process_with_other_options_than_its_unit_is_found(
    node: DriftHost, command: str, words: tuple[str, ...], differs: bool
) -> None:
    node.properties |= {"ExecStart": exec_start(command), "Environment": "DATA=/data"}
    options = node.file(
        "/etc/sysconfig/docker", "# of the host\nOPTIONS='--debug -g /data'\nQUOTED='--label \"a b\"'\n"
    )
    node.properties["EnvironmentFile"] = f"{options} (ignore_errors=yes)"
    with node.running(*words):
        # The shell that imitates Docker has an option of its own.
        state = node.output(command_probe("docker")).replace("runs=-c\n", "").replace("runs=sleep 120; :\n", "")
    assert (other_command(state) is not None) is differs
