"""The app of MySQL and the steps for its host: no password is readable by others, one server per directory."""

import json
import os
import subprocess
from pathlib import Path

import pytest

from runbook.errors import ParameterError, SecretError
from runbook.secrets import redact
from runbook.services.marathon.definitions import differences, field_values
from runbook.services.mysql.steps import (
    DataDirectory,
    RetiredSecrets,
    data_host,
    mysql_app,
    preparation,
    secrets_directory,
)
from runbook.site import Site
from runbook.steps import Directory, File
from runbook.steps.images import Image
from tests.support.hosts.local import ME, MY_GROUP, PRESENT, SHELLS, LocalHost
from tests.support.models.host import ModelHost
from tests.support.samples.marathon_answers import in_11, in_15
from tests.support.samples.mysql_site import PASSWORD, ROOT_PASSWORD, SECRETS, site


@pytest.fixture(autouse=True)
def passwords(monkeypatch: pytest.MonkeyPatch) -> None:
    for name, value in SECRETS.items():
        monkeypatch.setenv(name, value)


@pytest.fixture(params=PRESENT)
def host(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> LocalHost:
    monkeypatch.setattr("runbook.hosts.ssh.state_directory.STATE_DIR", str(tmp_path / "state"))
    return LocalHost(request.param, tmp_path / "state")


# 6.2


def test_app_is_the_documents_with_corrections() -> None:
    app = mysql_app(site())
    docker = app["container"]["docker"]
    assert (app["id"], app["cpus"], app["mem"], app["instances"]) == ("mysql", 0.5, 1024, 1)
    assert docker["image"] == "mysql:5.7.13"
    assert docker["network"] == "BRIDGE"
    assert docker["portMappings"] == [{"containerPort": 3306, "hostPort": 0, "protocol": "tcp"}]
    assert app["env"] == {
        "MYSQL_USER": "test",
        "MYSQL_DATABASE": "BucketList",
        "MYSQL_ROOT_PASSWORD_FILE": "/run/runbook/MYSQL_ROOT_PASSWORD",
        "MYSQL_PASSWORD_FILE": "/run/runbook/MYSQL_PASSWORD",
    }
    assert app["container"]["volumes"] == [
        {"containerPath": "/var/lib/mysql", "hostPath": "/opt/mysql", "mode": "RW"},
        {"containerPath": "/run/runbook", "hostPath": "/etc/runbook/mysql", "mode": "RO"},
    ]
    assert app["constraints"] == [["hostname", "CLUSTER", "198.51.100.12"]]
    assert app["healthChecks"][0]["protocol"] == "TCP"
    assert app["healthChecks"][0]["maxConsecutiveFailures"] == 0  # Marathon never kills it


def test_upgrade_never_runs_two_servers_on_one_directory() -> None:
    assert mysql_app(site())["upgradeStrategy"] == {"minimumHealthCapacity": 0, "maximumOverCapacity": 0}


def test_app_and_its_definition_contain_no_password() -> None:
    app = mysql_app(site())
    for password in (ROOT_PASSWORD, PASSWORD):
        assert password not in json.dumps(app)
        assert password not in str(field_values(app))
    # `docker inspect`, and so Mesos' own records, show the content of an env-file
    assert "parameters" not in app["container"]["docker"]


@pytest.mark.parametrize("shell", PRESENT)
def test_command_passes_the_passwords_to_every_version_of_the_entrypoint(tmp_path: Path, shell: str) -> None:
    """Images before 4dd3313 of docker-library/mysql, such as 5.7.13, ignore `_FILE`."""
    secrets = tmp_path / "secrets"
    secrets.mkdir()
    (secrets / "MYSQL_ROOT_PASSWORD").write_text("heron under $ice'\n")
    entrypoint = tmp_path / "docker-entrypoint.sh"
    entrypoint.write_text(
        '#!/bin/sh\necho "$@|$MYSQL_ROOT_PASSWORD|${MYSQL_PASSWORD-unset}|${MYSQL_ROOT_PASSWORD_FILE-unset}"\n'
    )
    entrypoint.chmod(0o755)
    app = mysql_app(site())
    command = app["cmd"].replace("/run/runbook", str(secrets))
    environment = {**os.environ, "PATH": f"{tmp_path}:{os.environ['PATH']}", **app["env"]}
    done = subprocess.run([*SHELLS[shell], "-c", command], env=environment, capture_output=True, text=True, check=True)
    assert done.stdout == "mysqld|heron under $ice'|unset|unset\n"


def test_deployed_app_has_no_differences() -> None:
    app = mysql_app(site())
    assert differences(app, in_11(app)) == differences(app, in_15(app)) == []


def test_variable_of_the_document_is_a_difference() -> None:
    app = mysql_app(site())
    deployed = in_11({**app, "env": {"MYSQL_DB": "BucketList", **app["env"]}})
    assert [difference.field for difference in differences(app, deployed)] == ["env.MYSQL_DB"]


def test_app_in_a_group_has_its_own_directory() -> None:
    assert secrets_directory(site("app: db/mysql")) == "/etc/runbook/db.mysql"


def test_data_is_on_the_named_host_and_requires_a_slave() -> None:
    assert data_host(site()).name == "node2"
    text = "name: x\nhosts: [{name: a, address: 192.0.2.1, roles: [docker]}]"
    with pytest.raises(ParameterError, match=r"mysql\.host: no host has the role mesos_slave"):
        data_host(Site.parse(text, Path("x.yml")))


def test_undeclared_image_is_refused() -> None:
    undeclared = site().model_copy(update={"images": {}})
    with pytest.raises(ParameterError, match="no mysql is declared under images"):
        mysql_app(undeclared)


# 6.1


def test_host_gets_image_directory_and_files_that_only_root_can_read() -> None:
    image, data, _, _, directory, files, root, user, _ = preparation(site())
    assert isinstance(image, Image)
    assert image.tag == "mysql:5.7.13"
    assert data == DataDirectory("/opt/mysql", mode="0700")
    assert directory == Directory("/etc/runbook", mode="0700")
    assert files == Directory("/etc/runbook/mysql", mode="0700")
    for step, name, password in (
        (root, "MYSQL_ROOT_PASSWORD", ROOT_PASSWORD),
        (user, "MYSQL_PASSWORD", PASSWORD),
    ):
        assert isinstance(step, File)
        assert (step.path, step.mode, step.secret) == (f"/etc/runbook/mysql/{name}", "0600", True)
        assert step.content == f"{password}\n"
        assert redact(repr(step)) == repr(step)


def test_plan_contains_no_password() -> None:
    *_, root, user, _ = preparation(site())
    for step in (root, user):
        for host in (ModelHost(), ModelHost().write(step.path, "old", mode=0o600)):
            change = host.plan(step)
            assert change is not None
            assert change.diff.startswith("(secret content)")
            assert "heron" not in repr(change)
            assert "otter" not in repr(change)


def test_unresolved_password_fails_before_any_step(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("TEST_MYSQL_ROOT")
    with pytest.raises(SecretError, match="env:TEST_MYSQL_ROOT"):
        preparation(site())


def test_secret_file_leaves_no_backup(tmp_path: Path, host: LocalHost) -> None:
    path = tmp_path / "secret"
    for content in (ROOT_PASSWORD, PASSWORD):
        host.apply(File(str(path), content, mode="0600", owner=ME, group=MY_GROUP, secret=True))
    assert [file for file in tmp_path.rglob("*") if file.is_file()] == [path]


def test_retired_file_is_removed_with_its_backups(tmp_path: Path, host: LocalHost) -> None:
    step = RetiredSecrets(str(tmp_path / "mysql.env"))
    backup = tmp_path / "state/backup/record" / step.path.strip("/")
    backup.parent.mkdir(parents=True)
    backup.write_text(ROOT_PASSWORD)
    Path(step.path).write_text(PASSWORD)
    change = host.apply(step)
    assert change is not None
    assert change.diff == f"-{step.path}\n-{backup}\n"
    assert not [path for path in tmp_path.rglob("*") if path.is_file()]


def test_existing_data_directory_keeps_its_mode(tmp_path: Path, host: LocalHost) -> None:
    step = DataDirectory(str(tmp_path / "mysql"), mode="0700", owner=ME, group=MY_GROUP)
    assert host.apply(step) is not None
    assert (tmp_path / "mysql").stat().st_mode & 0o777 == 0o700
    (tmp_path / "mysql").chmod(0o755)  # as the entrypoint of an image might
    assert host.plan(step) is None
