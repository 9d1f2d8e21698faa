"""SELinux labels of directories for containers, with doubles of the tools of an SELinux host."""

from pathlib import Path

import pytest

from runbook.hosts.facts.as_found import AsFound, FirstReading
from runbook.hosts.facts.docker import SETTINGS
from runbook.hosts.facts.files import DirectoryLabels
from runbook.steps.labels import ContainerDirectory
from tests.support.hosts.local import PRESENT, LocalHost
from tests.support.models.docker import running_docker
from tests.support.models.host import ModelHost

# They keep the label of each file in a file of its own.
STAT = """\
#!/bin/sh
[ "$2" = %C ] || exec /usr/bin/stat "$@"
cat "$LABELS/$(basename "$3")" 2>/dev/null || echo system_u:object_r:usr_t:s0
"""
CHCON = """\
#!/bin/sh
[ "$1 $2" = "-R -t" ] || exit 1
for f in "$4" "$4"/*; do [ ! -e "$f" ] || echo "system_u:object_r:$3:s0" > "$LABELS/$(basename "$f")"; done
"""


@pytest.fixture(params=PRESENT)
def host(request: pytest.FixtureRequest, tmp_path: Path) -> LocalHost:
    programs = tmp_path / "bin"
    for directory in (programs, tmp_path / "labels"):
        directory.mkdir()
    for name, text in {"getenforce": "#!/bin/sh\necho $MODE\n", "stat": STAT, "chcon": CHCON}.items():
        (programs / name).write_text(text)
        (programs / name).chmod(0o755)
    environment = {"PATH": f"{programs}:/usr/bin:/bin", "LABELS": str(tmp_path / "labels"), "MODE": "Enforcing"}
    return LocalHost(request.param, tmp_path / "state", environment=environment)


@pytest.fixture
def selinux_docker(monkeypatch: pytest.MonkeyPatch) -> None:
    """A process with the command line of CentOS' docker."""
    daemon = ModelHost().run(7, "docker", "daemon", "--selinux-enabled").processes[7]
    monkeypatch.setattr("runbook.hosts.facts.docker.docker_daemon", lambda host: daemon)


def test_nothing_is_labelled_if_docker_does_not_use_selinux() -> None:
    host = running_docker()
    host.given[DirectoryLabels] = {}
    assert host.plan(ContainerDirectory("/data")) is None
    assert host.write(SETTINGS, '{"selinux-enabled": true}').plan(ContainerDirectory("/data")) is not None


@pytest.mark.usefixtures("selinux_docker")
def test_nothing_is_labelled_if_selinux_is_disabled(host: LocalHost, tmp_path: Path) -> None:
    host.environment["MODE"] = "Disabled"
    assert host.plan(ContainerDirectory(str(tmp_path / "data"))) is None


@pytest.mark.usefixtures("selinux_docker")
def test_a_directory_is_created_and_labelled_with_its_content(host: LocalHost, tmp_path: Path) -> None:
    data = tmp_path / "data"
    step = ContainerDirectory(str(data))
    made = host.apply(step)
    assert made is not None
    assert made.diff == f"+{data}: svirt_sandbox_file_t\n"
    (data / "key.pem").touch()  # written later, with the default label of its directory
    again = host.apply(step)
    assert again is not None
    assert again.diff == f"-{data}/key.pem: usr_t\n+{data}/key.pem: svirt_sandbox_file_t\n"


@pytest.mark.usefixtures("selinux_docker")
def test_the_later_name_of_the_type_is_accepted(host: LocalHost, tmp_path: Path) -> None:
    (tmp_path / "data").mkdir()
    (tmp_path / "labels" / "data").write_text("system_u:object_r:container_file_t:s0:c1,c2\n")
    assert host.plan(ContainerDirectory(str(tmp_path / "data"))) is None


@pytest.mark.usefixtures("selinux_docker")
def test_an_adopted_directory_keeps_its_labels_until_they_change() -> None:
    def differs(as_found: AsFound, **kinds: str) -> bool:
        labels = {f"/{name}": f"system_u:object_r:{kind}:s0" for name, kind in kinds.items()}
        facts = ModelHost(given={DirectoryLabels: labels}).facts()
        facts.as_found = as_found
        return bool(ContainerDirectory("/data").compare_on(facts, frozenset()))

    adoption = FirstReading()
    assert differs(adoption), "a missing directory is created"
    assert not differs(adoption, data="usr_t")
    assert adoption.entries == {"SELinux label of /data": "usr_t"}
    assert not differs(AsFound(adoption.entries), data="usr_t")
    assert differs(AsFound(adoption.entries), data="var_t")
