"""What the export writes for moving data, and its scripts under the tools of GNU and of BusyBox."""

import json
import os
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import yaml
from click.testing import CliRunner, Result

from runbook.cli import main
from runbook.export.data import FILL, check_script
from tests.support.needs import needs_program
from tests.support.samples.export import docker

Shell = Callable[..., subprocess.CompletedProcess[bytes]]

CHECK = check_script([]) + 'check "$1" "$1"'
VOLUMES = [
    {"containerPath": "data", "mode": "RW", "persistent": {"size": 10}},
    {"containerPath": "/db", "hostPath": "data", "mode": "RW"},
    {"containerPath": "/log", "hostPath": "/var/log/db", "mode": "RW"},
    {"containerPath": "/etc/localtime", "hostPath": "/etc/localtime", "mode": "RO"},
]


@pytest.fixture(autouse=True)
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


@pytest.fixture(params=["sh", pytest.param("busybox sh", marks=needs_program("busybox").marks)])
def shell(request: pytest.FixtureRequest) -> Shell:
    """Run a script for the volume `new`, which is like a new disk."""
    program = request.param.split()
    Path("new/lost+found").mkdir(parents=True)

    def run(script: str, archive: bytes = b"") -> subprocess.CompletedProcess[bytes]:
        return subprocess.run([*program, "-c", script, "sh", "new"], input=archive, capture_output=True)

    return run


@pytest.fixture
def archive() -> bytes:
    Path("old/lost+found").mkdir(parents=True)
    Path("old/.key").touch(0o600)
    Path("old/files").write_bytes(os.urandom(100_000))
    Path("old").chmod(0o710)
    return subprocess.check_output(["tar", "-czf", "-", "-C", "old", "."])


def export(target: str, decisions: str, **fields: Any) -> Result:
    app = docker("/db", **fields)
    app["container"]["volumes"] = VOLUMES
    Path("app.json").write_text(json.dumps(app))
    Path("out").mkdir()
    Path("out/decisions.yml").write_text(decisions)
    return CliRunner().invoke(main, ["export", target, "app.json", "--to", "out"], catch_exceptions=False)


def objects(file: str) -> list[Any]:
    return list(yaml.safe_load_all(Path("out", file).read_text()))


@pytest.mark.parametrize("length", [0, 1, 10, 50_000, -4])
def test_a_copy_that_broke_off_is_refused_until_it_is_repeated(shell: Shell, archive: bytes, length: int) -> None:
    assert b"is empty" in shell(CHECK).stderr
    assert shell(FILL, archive[:length]).returncode != 0
    assert b"incomplete copy" in shell(CHECK).stderr

    assert shell(FILL, archive).stdout == b"new is filled: 2 files\n"

    assert shell(CHECK).returncode == 0
    assert sorted(os.listdir("new")) == sorted(os.listdir("old"))
    assert [Path(name).stat().st_mode & 0o7777 for name in ("new", "new/.key")] == [0o710, 0o600]
    assert Path("new/files").read_bytes() == Path("old/files").read_bytes()


def test_existing_data_is_not_overwritten(shell: Shell, archive: bytes) -> None:
    Path("new/.key").write_text("newer")
    assert shell(FILL, archive).returncode == 1
    assert (sorted(os.listdir("new")), Path("new/.key").read_text()) == ([".key", "lost+found"], "newer")


def test_a_refused_copy_is_read_to_its_end(shell: Shell, archive: bytes) -> None:
    Path("new/.key").write_text("newer")
    left = shell(f"({FILL}); wc -c", archive)
    assert b"is not empty" in left.stderr
    assert int(left.stdout) == 0


def test_a_single_file_passes_the_check(shell: Shell) -> None:
    shutil.rmtree("new")
    Path("new").touch()
    assert shell(CHECK).returncode == 0


def test_claims_and_pods_are_written_apart_from_the_app() -> None:
    decisions = "namespace: shop\nnodes: {a: worker1}\napps: {/db: {may_be_empty: [/log]}}"
    export("kubernetes", decisions, instances=2, constraints=[["hostname", "CLUSTER", "a"]])

    claims, fillers = objects("data/shop/db/claims.yaml"), objects("data/shop/db/fill.yaml")[1:]
    assert [claim["metadata"]["name"] for claim in claims] == ["data-db-0", "data-db-1"]
    assert [pod["metadata"]["name"] for pod in fillers] == ["db--fill-worker1", "db--fill-0", "db--fill-1"]
    assert {item["metadata"]["namespace"] for item in claims + fillers} == {"shop"}
    assert objects("kustomization.yaml")[0]["resources"] == ["apps/shop/db.yaml"]
    pod = objects("apps/shop/db.yaml")[0]["spec"]["template"]["spec"]
    assert fillers[1]["spec"]["affinity"] == pod["affinity"]
    assert [mount["name"] for mount in pod["initContainers"][0]["volumeMounts"]] == ["data"]


def test_compose_checks_no_volume_that_may_be_empty() -> None:
    export("compose", "apps: {/db: {may_be_empty: [/log, /db]}}")

    services = objects("apps/db.yaml")[0]["services"]
    assert "db-check-data" not in services
    binds = {mount["target"]: mount["bind"] for mount in services["db"]["volumes"] if mount["type"] == "bind"}
    assert binds == {"/log": {"create_host_path": True}, "/etc/localtime": {"create_host_path": False}}


@pytest.mark.parametrize("target", ["kubernetes", "compose"])
def test_may_be_empty_must_name_a_volume(target: str) -> None:
    result = export(target, "apps: {/db: {may_be_empty: [/var/log/db]}}")

    assert (result.exit_code, os.listdir("out")) == (2, ["decisions.yml"])
    assert "no volume with data at /var/log/db" in result.output
