"""The part `data` and the scratch server of the part `database`, on a host of the loopback with doubles of Docker."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from backup_parts import restored, saved, summaries
from fleet import Fleet
from sshserver import SshServer

from runbook.errors import BackupError, CheckFailed, NotReady
from runbook.operations.backup.data import DataPart
from runbook.operations.backup.selection import BackupSelection
from runbook.services.marathon.client import Marathon
from runbook.services.mysql import scratch
from runbook.store import Backup


@pytest.fixture
def directory(tree: Path) -> Path:
    data = tree / "data"
    (data / "sub").mkdir(parents=True)
    (data / "sub/file\nname").write_bytes(bytes(range(256)) * 5000)
    (data / "sub/file\nname").chmod(0o640)
    (data / "twin").hardlink_to(data / "sub/file\nname")
    (data / "link").symlink_to("sub")
    return data


@pytest.fixture
def app(directory: Path, monkeypatch: pytest.MonkeyPatch) -> dict[str, Any]:
    """The only app of Marathon. It is tied to the host, and stopped."""
    volumes = [{"containerPath": "/data", "hostPath": str(directory), "mode": "RW"}]
    app = {"id": "/wiki", "instances": 0, "tasks": [], "container": {"volumes": volumes}}
    app["constraints"] = [["hostname", "CLUSTER", "127.0.0.1"]]
    marathon = SimpleNamespace(app=lambda name: app, find=lambda name: app)
    monkeypatch.setattr(Marathon, "of", lambda site: nullcontext(marathon))
    return app


@pytest.fixture
def part(fleet: Fleet, server: SshServer, app: dict[str, Any]) -> Iterator[DataPart]:
    for name in ("docker", "sync"):
        server.program(name, "")
    with fleet.hosts() as hosts:
        yield DataPart(hosts, BackupSelection(data=("/wiki",)))


@pytest.fixture
def backup(part: DataPart, directory: Path, tmp_path: Path) -> Backup:
    """A backup, after which a file was added."""
    made = saved(part, tmp_path / "store")
    assert part.compare(made) == ()
    (directory / "later").write_text("later")
    return made


def test_directory_is_moved_aside_and_restored(part: DataPart, backup: Backup, directory: Path) -> None:
    assert summaries(restored(part, backup)) == {f"data {directory}": "move aside and restore"}
    (aside,) = set(directory.parent.iterdir()) - {directory}
    assert aside.name.startswith("data.before-restore-")
    assert (aside / "later").read_text() == "later"
    assert sorted(path.name for path in directory.iterdir()) == ["link", "sub", "twin"]
    assert (directory / "link/file\nname").read_bytes() == bytes(range(256)) * 5000
    assert (directory / "twin").stat().st_mode & 0o777 == 0o640


def test_missing_directory_is_created(part: DataPart, backup: Backup, directory: Path, tmp_path: Path) -> None:
    directory.parent.rename(tmp_path / "gone")
    assert summaries(restored(part, backup)) == {f"data {directory}": "create"}


@pytest.mark.parametrize("active", [{"instances": 1}, {"tasks": [{"id": "wiki.1"}]}])
def test_restore_is_refused_while_the_app_runs(
    part: DataPart, backup: Backup, directory: Path, app: dict[str, Any], active: dict[str, Any]
) -> None:
    """Also if it was started after the preconditions held."""
    plan = part.plan(backup)
    app.update(active)
    for attempt in (lambda: restored(part, backup), lambda: part.restore(backup, plan)):
        with pytest.raises(CheckFailed, match="/wiki has a task"):
            attempt()
    assert (directory / "later").exists()


@pytest.mark.parametrize("mount", ["sub", ".", ".."])
def test_restore_is_refused_while_a_container_has_the_directory(
    part: DataPart, backup: Backup, directory: Path, server: SshServer, mount: str
) -> None:
    server.program("docker", f'if [ "$1" = ps ]; then echo 1; else echo "{directory}/{mount}"; fi')
    with pytest.raises(CheckFailed, match="a running container has"):
        restored(part, backup)


def test_interrupted_restore_leaves_the_directory(
    part: DataPart, backup: Backup, directory: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    plan, chunks = part.plan(backup), Backup.chunks

    def cut(self: Backup, name: str) -> Iterator[bytes]:
        yield next(chunks(self, name))
        raise BackupError("cut")

    with monkeypatch.context() as patch, pytest.raises(BackupError, match="cut"):  # noqa: PT012
        patch.setattr(Backup, "chunks", cut)
        part.restore(backup, plan)
    assert (directory / "later").exists()
    restored(part, backup)


def test_link_to_a_directory_of_the_cluster_is_refused(
    part: DataPart, backup: Backup, directory: Path, tmp_path: Path
) -> None:
    directory.rename(tmp_path / "mysql")
    directory.symlink_to(tmp_path / "mysql")
    mysql = part.site.mysql.model_copy(update={"volume": str(tmp_path / "mysql")})
    part.site = part.site.model_copy(update={"mysql": mysql})
    with pytest.raises(BackupError, match="belongs to the host or the cluster"):
        part.plan(backup)


def test_link_that_a_restored_directory_brings_is_not_followed(
    part: DataPart, app: dict[str, Any], directory: Path, tmp_path: Path
) -> None:
    outside = directory.parent / "outside"
    (outside / "inner").mkdir(parents=True)
    (directory / "way").symlink_to(outside)
    app["container"]["volumes"].append({"containerPath": "/in", "hostPath": f"{directory}/way/inner", "mode": "RW"})
    backup = saved(part, tmp_path / "store")
    (directory / "way").unlink()
    (outside / "inner/later").touch()
    with pytest.raises(BackupError, match="a link now leads from there"):
        restored(part, backup)
    assert sorted(path.name for path in outside.rglob("*")) == ["inner", "later"]
    assert summaries(restored(part, backup)) == {f"data {outside}/inner": "move aside and restore"}


def test_backup_states_its_limits(part: DataPart, app: dict[str, Any], tmp_path: Path) -> None:
    app["tasks"] = [{"id": "wiki.1"}]
    app["container"]["volumes"] += [{"hostPath": "/var/run/docker.sock"}, {"containerPath": "x", "persistent": {}}]
    manifest = saved(part, tmp_path / "store").manifest
    assert manifest.parts["data"]["text"].endswith("the copy may be inconsistent, because /wiki runs")
    assert [text.split(": ")[1] for text in manifest.uncovered] == ["persistent volume x", "/var/run/docker.sock"]
    del app["container"]["volumes"][0]
    with pytest.raises(BackupError, match="/wiki has no data directory"):
        part.preview()


@pytest.mark.parametrize(
    ("answer", "error"),
    [("exit 1", "has ended"), ("echo 'disk 9 8 1'", r"may need 1\.0 MB, and Docker's disk has 1\.0 kB free")],
)
def test_scratch_server_is_removed_after_a_failure(
    fleet: Fleet, server: SshServer, monkeypatch: pytest.MonkeyPatch, answer: str, error: str
) -> None:
    server.program(
        "docker",
        f"""case $1 in
        (run) echo "$*" > ~/container; echo id;;
        (ps) [ ! -e ~/container ] || echo id;;
        (rm) mv ~/container ~/removed;;
        (inspect) echo false;;
        (exec) {answer};;
        esac""",
    )
    monkeypatch.setattr(scratch, "data_host", lambda site: site.hosts[0])
    images = {"mysql": {"tag": "mysql:5.7.13", "file": "id", "sha256": "0" * 64}}
    with (
        fleet.hosts(images=images) as hosts,
        pytest.raises(NotReady, match=error),
        scratch.scratch_server(hosts, 10**6),
    ):
        pytest.fail("it must not be used")
    options = (server.home / "removed").read_text()
    assert "--net none" in options
    assert "-e MYSQL_ROOT_PASSWORD mysql:5.7.13" in options
