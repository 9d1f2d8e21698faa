"""The state of the data's host. The probe runs in shells of this machine, with a `docker` that prints known answers."""

from __future__ import annotations

from pathlib import Path

import pytest
from docker_payloads import answer
from local_host import PRESENT
from mysql_site import site

from runbook.errors import HostUnreachable, NotFound
from runbook.remote.hosts import Output
from runbook.services.mysql.host import DataHost, MySqlContainer, probe

RUNNING = """\
container=771b0ba79c3d0000 true 0 false 2016-08-03T07:32:16.123456789Z 0001-01-01T00:00:00Z mysql:5.7.13 /mesos-S4.fd
port=3306/tcp 8290
volume=/opt/mysql
volume=/var/lib/mesos/slaves/S4
volume=
env=MESOS_TASK_ID=mysql.1
env=MARATHON_APP_ID=/mysql
"""
ENDED = """\
container=3fcc29f529280000 false 137 true 2016-08-03T07:30:00.5Z 2016-08-03T07:31:00.5Z mysql:5.7.13 /mesos-S4.fc
port=3306/tcp 8291
volume=/opt/mysql
env=MESOS_TASK_ID=mysql.0
env=MARATHON_APP_ID=/mysql
"""
BY_HAND = """\
container=aaaa29f529280000 true 0 false 2016-08-03T07:30:00.5Z 0001-01-01T00:00:00Z mysql:5.7.13 /by-hand
volume=/opt
"""
HEAD = "docker=yes\nimage=sha256:1\ndirectory=initialised\ndatabase=yes\n"


def read(text: str) -> DataHost:
    return DataHost.read(Output(text, "", 0))


def test_containers_are_read_with_their_tasks() -> None:
    host = read(HEAD + ENDED + RUNNING + BY_HAND)
    assert (host.docker, host.image, host.directory, host.database) == (True, True, "initialised", True)
    newest, oldest = host.of_app(site())
    assert newest == MySqlContainer(
        id="771b0ba79c3d0000",
        name="mesos-S4.fd",
        image="mysql:5.7.13",
        running=True,
        exit_code=0,
        out_of_memory=False,
        started="2016-08-03T07:32:16.123456789Z",
        finished="0001-01-01T00:00:00Z",
        ports=(8290,),
        volumes=("/opt/mysql", "/var/lib/mesos/slaves/S4"),
        task="mysql.1",
        app="/mysql",
    )
    assert newest.status == "running since 2016-08-03 07:32:16"
    assert oldest.status == "ended with 137, out of memory at 2016-08-03 07:31:00"
    assert host.of_task("mysql.1") is newest
    with pytest.raises(NotFound, match=r"no container of the task mysql\.9"):
        host.of_task("mysql.9")


def test_running_containers_on_a_directory_are_found() -> None:
    host = read(HEAD + RUNNING + ENDED + BY_HAND)
    assert [container.name for container in host.on_directory("/opt/mysql")] == ["mesos-S4.fd", "by-hand"]
    assert [container.name for container in host.on_directory("/opt/my")] == ["by-hand"]


def test_read_only_and_temporary_volumes_do_not_count() -> None:
    """Docker 20.10.24, of `-v /:/rootfs:ro -v /a:/d:rw,z --mount type=bind,source=/b,target=/m --mount
    type=bind,source=/c,target=/r,readonly --mount type=tmpfs,target=/t`, prints /a, /b and an empty directory."""
    assert "{{range .Mounts}}{{if .RW}}volume={{.Source}}\n{{end}}{{end}}" in probe(site())
    host = read(HEAD + BY_HAND.replace("volume=/opt\n", "volume=/a\nvolume=/b\nvolume=\n"))
    assert [container.volumes for container in host.containers] == [("/a", "/b")]
    assert host.on_directory("/opt/mysql") == ()


def test_missing_answers_are_a_problem() -> None:
    assert str(DataHost.read(Output(error=HostUnreachable("no route to node2"))).problem) == "no route to node2"
    assert read("docker=yes\n").problem is not None
    assert read(HEAD + "container=only three words\n").problem is not None


DOCKER = """\
case "$1 $2" in
  ("version ") exit 0;;
  ("inspect --type") case $3 in
    (image) echo sha256:1;;
    (container) shift 5; for id; do case $id in (771b*) printf '%s' "$RUNNING";; (*) exit 1;; esac; done;;
  esac;;
  ("ps -aq") printf '%s\\n' $IDS;;
esac"""


@pytest.mark.parametrize("ids", ["771b0ba79c3d0000", "771b0ba79c3d0000 removed-meanwhile"])
@pytest.mark.parametrize("shell", PRESENT)
def test_no_password_leaves_the_host(tmp_path: Path, shell: str, ids: str) -> None:
    (tmp_path / "data" / "mysql").mkdir(parents=True)
    passwords = "env=MYSQL_ROOT_PASSWORD=heron-under-ice\nenv=MYSQL_PASSWORD=otter-over-sand\n"
    script = probe(site()).replace("/opt/mysql", f"{tmp_path}/data")
    output = answer(tmp_path, shell, script, {"IDS": ids, "RUNNING": RUNNING + passwords}, docker=DOCKER)
    assert output.ok
    assert "heron" not in output.stdout
    assert "otter" not in output.stdout
    host = DataHost.read(output)
    assert (host.docker, host.image, host.directory, host.database) == (True, True, "initialised", False)
    assert [container.task for container in host.containers] == ["mysql.1"]


@pytest.mark.parametrize("shell", PRESENT)
def test_directory_is_read_on_a_host_without_docker(tmp_path: Path, shell: str) -> None:
    script = probe(site()).replace("/opt/mysql", f"{tmp_path}/data")

    def directory() -> DataHost:
        return DataHost.read(answer(tmp_path, shell, script, docker="exit 127"))

    assert directory() == DataHost(directory="absent")
    (tmp_path / "data").mkdir()
    assert directory().directory == "empty"
    (tmp_path / "data" / "x").touch()
    assert directory().directory == "foreign"
