"""The part `data` and the scratch server of the part `database`, on a host of the loopback with doubles of Docker."""

import errno
import io
import json
import os
import re
import shutil
import struct
import subprocess
import tempfile
import uuid
from collections.abc import Iterator
from contextlib import nullcontext
from dataclasses import dataclass, replace
from datetime import timedelta
from pathlib import Path
from shlex import quote
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

import pytest

from runbook.errors import BackupError, CheckFailed, HostUnreachable, NotReady, StepFailed
from runbook.hosts.facts import disks
from runbook.operations.backup.arguments import build_item_filters
from runbook.operations.backup.data import part as data_part
from runbook.operations.backup.data.beside import DataBeside
from runbook.operations.backup.data.part import DataPart
from runbook.operations.backup.selection import BackupSelection
from runbook.services.marathon.client import Marathon
from runbook.services.mysql import scratch
from runbook.store import Backup, Recipients, Store, blobs
from runbook.store.ledger import LossLedger
from runbook.store.losses import losses
from tests.support.hosts.loopback import Fleet
from tests.support.hosts.ssh_server import SshServer
from tests.support.running.backup_parts import restored, saved, summaries

pytestmark = pytest.mark.slow

HOSTS = 2
TAR = shutil.which("tar")
MV = shutil.which("mv")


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
def apps(monkeypatch: pytest.MonkeyPatch) -> dict[str, Any]:
    """The apps of Marathon, by id."""
    apps: dict[str, Any] = {}
    marathon = SimpleNamespace(find=apps.get, apps_with_tasks=apps.values, pods=list)
    monkeypatch.setattr(Marathon, "of", lambda site: nullcontext(marathon))
    return apps


@pytest.fixture
def app(directory: Path, apps: dict[str, Any]) -> dict[str, Any]:
    """An app that is tied to the first host, and stopped."""
    volumes = [{"containerPath": "/data", "hostPath": str(directory), "mode": "RW"}]
    app = {"id": "/wiki", "instances": 0, "tasks": [], "container": {"volumes": volumes}}
    app["constraints"] = [["hostname", "CLUSTER", "127.0.0.1"]]
    apps["/wiki"] = app
    return app


@pytest.fixture
def part(fleet: Fleet, server: SshServer, app: dict[str, Any]) -> Iterator[DataPart]:
    for name, text in {"docker": "echo 'CONTAINER ID'", "sync": ""}.items():
        server.program(name, text)
        fleet["node2"].program(name, text)
    with fleet.hosts() as hosts:
        yield DataPart(hosts, BackupSelection())


@pytest.fixture
def backup(part: DataPart, directory: Path, tmp_path: Path) -> Backup:
    """A backup, after which a file was added."""
    made = saved(part, tmp_path / "store")
    assert part.compare(made) == ()
    (directory / "later").write_text("later")
    return made


def find_losses(part: DataPart, earlier: Backup) -> list[str]:
    """Back up again, and describe what has shrunk."""
    later = saved(part, earlier.blobs.root).manifest
    return [text for loss in losses([earlier.manifest], later, "data") for text in loss.shrunk.values()]


def test_a_disk_that_is_not_mounted_is_a_loss(part: DataPart, backup: Backup, directory: Path, tmp_path: Path) -> None:
    directory.rename(tmp_path / "unmounted")
    directory.mkdir()
    (directory / "app.pid").write_text("42\n")
    assert find_losses(part, backup) == ["from 1.3 MB to 3 Bytes"]


@pytest.mark.parametrize("name", ["00000003.log", "journal.log"])
def test_data_that_is_named_like_a_log_is_missed_too(
    part: DataPart, directory: Path, tmp_path: Path, name: str
) -> None:
    (directory / name).write_bytes(os.urandom(8 << 20))
    earlier = saved(part, tmp_path / "store")
    (directory / name).unlink()
    assert len(find_losses(part, earlier)) == 1


def test_rotated_logs_are_no_loss(part: DataPart, directory: Path, tmp_path: Path) -> None:
    (directory / "access.log").write_bytes(os.urandom(4 << 20))
    old = [directory / f"access.log.{day}.gz" for day in range(30)]
    for path in old:
        path.touch()
    earlier = saved(part, tmp_path / "store")
    for path in old:
        path.unlink()
    (directory / "access.log").write_text("")
    (directory / "access.log.1.gz").write_text("small")
    assert find_losses(part, earlier) == []


def run_container(server: SshServer, app: dict[str, Any], *mounts: dict[str, Any], owner: str = "/wiki") -> None:
    """Give the app a task, and its host a container of `owner` with the declared mount, a sandbox, and `mounts`."""
    app["tasks"] = [{"id": "wiki.1", "host": "127.0.0.1"}]
    usual = [
        {"Source": app["container"]["volumes"][0]["hostPath"], "Destination": "/data", "RW": True},
        {"Source": "/tmp/mesos/slaves/s/frameworks/f/executors/e/runs/r", "Destination": "/mnt/mesos/sandbox"},
        {"Source": "/etc/localtime", "Destination": "/etc/localtime", "RW": False},
        {"Type": "tmpfs", "Destination": "/data/tmp", "RW": True},
    ]
    container = {"Id": "1", "Config": {"Env": [f"MARATHON_APP_ID={owner}"]}, "Mounts": [*usual, *mounts]}
    container["State"] = {"Running": True, "Pid": 1}
    inspected = quote(json.dumps([container]))
    fake_docker(server, "1||||||\\n", inspected)


def fake_docker(server: SshServer, containers: str = "", inspected: str = "") -> Path:
    """Give the host a Docker with these rows of `ps`, and return the directory of its volumes."""
    root = server.home / "docker"
    server.program(
        "docker",
        f"""case $1 in
        (ps) printf 'CONTAINER ID\\n{containers}';;
        (info) echo 'Server Version: 1.11.1'; echo 'Docker Root Dir: {root}';;
        (volume) if [ "$2" = ls ]; then echo 'DRIVER  VOLUME NAME'; else mkdir -p "{root}/volumes/$4/_data"; fi;;
        (diff) ;;
        (*) echo {inspected};;
        esac""",
    )
    return root / "volumes"


def with_parameters(part: DataPart, **sections: object) -> DataPart:
    site = part.site.model_copy(update=sections)
    return DataPart(replace(part.hosts, site=site), part.selection)


def make_volume(source: Path, inside: str, files: int) -> dict[str, Any]:
    """Create an anonymous volume, and return its mount."""
    source.mkdir(parents=True)
    for number in range(files):
        (source / str(number)).touch()
    return {"Name": "0f" * 32, "Driver": "local", "Source": str(source), "Destination": inside, "RW": True}


@pytest.mark.parametrize("inside", ["/database", "/data/db"])
def test_the_volume_of_an_image_returns_as_a_named_volume(
    part: DataPart, app: dict[str, Any], server: SshServer, tmp_path: Path, inside: str
) -> None:
    app["container"]["docker"] = {"image": "redis"}
    run_container(server, app, make_volume(tmp_path / "volume/_data", inside, 2))
    backup = saved(part, tmp_path / "store")
    assert backup.manifest.complete
    assert f"data node1:/@wiki{inside}" in backup.manifest.health("data").holds
    app["instances"] = 1
    assert part.compare(backup) == ()
    volumes, app["instances"], app["tasks"] = fake_docker(server), 0, []
    with patch.object(data_part, "DeployedApp") as deployed:
        part.restore(backup, part.plan(backup))
    (_, definition), name = deployed.call_args.args, f"runbook_wiki__{inside[1:].replace('/', '_')}"
    assert definition["container"]["docker"]["parameters"] == [{"key": "volume", "value": f"{name}:{inside}"}]
    assert sorted(path.name for path in (volumes / name / "_data").iterdir()) == ["0", "1"]
    app.update(definition)
    assert part.compare(backup) == ()


def test_an_anonymous_volume_counts_once_it_has_had_files(
    part: DataPart, app: dict[str, Any], server: SshServer, tmp_path: Path
) -> None:
    run_container(server, app, make_volume(tmp_path / "volume", "/cache", 0))
    assert len(saved(part, tmp_path / "store").names("data/")) == 1
    (tmp_path / "volume/dump.rdb").touch()
    saved(part, tmp_path / "store")
    run_container(server, app, make_volume(tmp_path / "successor", "/cache", 0))
    assert saved(part, tmp_path / "store").manifest.health("data").empty == {"data node1:/@wiki/cache"}


def test_the_named_volume_of_a_suspended_app_returns(
    part: DataPart, app: dict[str, Any], server: SshServer, tmp_path: Path
) -> None:
    app["container"] = {"docker": {"parameters": [{"key": "volume", "value": "pages:/pages"}]}}
    volume = fake_docker(server) / "pages"
    make_volume(volume / "_data", "/pages", 1)
    backup = saved(part, tmp_path / "store")
    shutil.rmtree(volume)
    restored(part, backup)
    assert (volume / "_data/0").exists()


def test_a_single_file_returns(part: DataPart, app: dict[str, Any], directory: Path, tmp_path: Path) -> None:
    file = directory.with_name("wiki.db")
    file.write_text("saved")
    app["container"]["volumes"] = [{"hostPath": str(file)}]
    backup = saved(part, tmp_path / "store")
    file.write_text("later")
    restored(beside(part, file.with_name("copy")), backup)
    restored(part, backup)
    files = sorted(path for path in file.parent.iterdir() if path != directory)
    assert [(path.name[:14], path.read_text()) for path in files] == [
        ("copy", "saved"),
        ("wiki.db", "saved"),
        ("wiki.db.before", "later"),
    ]


def test_files_that_an_app_only_reads_are_saved(
    part: DataPart, app: dict[str, Any], directory: Path, tmp_path: Path
) -> None:
    (fetched := directory.with_name("docker.tar.gz")).write_text("login")
    app["container"]["volumes"][0]["mode"] = "RO"
    app["uris"] = [f"file://{fetched}", "http://example.org/app.jar"]
    assert saved(part, tmp_path / "store").manifest.health("data").holds == {
        f"data node1:{path}" for path in (directory, fetched)
    }


def test_sockets_devices_and_the_directories_of_the_host_are_no_data(
    part: DataPart, app: dict[str, Any], tmp_path: Path
) -> None:
    os.mkfifo(tmp_path / "pipe")
    paths = ["/", "/proc", "/var/run/docker.sock", "/dev/fuse", "/etc", "/usr/bin/docker", str(tmp_path / "pipe")]
    app["container"]["volumes"] = [{"hostPath": path} for path in paths]
    backup = saved(part, tmp_path / "store")
    assert (backup.manifest.complete, backup.manifest.uncovered, backup.names("data/")) == (True, (), [])


@pytest.mark.parametrize("name", ["/wiki", "/w*", "/wiki:/pages", "/wiki:pages"])
def test_what_cannot_be_saved_is_lacking_until_it_is_excluded(
    part: DataPart, app: dict[str, Any], tmp_path: Path, name: str
) -> None:
    app["container"]["volumes"].append({"containerPath": "/pages", "external": {"name": "pages"}})
    (reason,) = saved(part, tmp_path / "store").manifest.health("data").lacks.values()
    assert reason.endswith("add /wiki:pages to backups.exclude")
    part = with_parameters(part, backups=part.site.backups.model_copy(update={"exclude": (name,)}))
    backup = saved(part, tmp_path / "store")
    assert (backup.manifest.complete, len(backup.names("data/"))) == (True, int(":" in name))
    assert "excluded: /wiki" in backup.manifest.parts["data"]["text"]


def test_a_retired_app_breaks_nothing(part: DataPart, backup: Backup, apps: dict[str, Any], tmp_path: Path) -> None:
    apps.clear()
    assert saved(part, tmp_path / "store").manifest.complete
    store = Store.open(tmp_path / "store")
    assert LossLedger.read(store, part.site.name, store.backups()[0]).losses == []


def test_data_that_vanishes_under_its_app_is_a_loss(
    part: DataPart, app: dict[str, Any], server: SshServer, directory: Path, tmp_path: Path
) -> None:
    run_container(server, app, make_volume(tmp_path / "volume", "/db", 1))
    saved(part, tmp_path / "store")
    shutil.rmtree(directory)
    app["tasks"] = []
    fake_docker(server)
    saved(part, tmp_path / "store")
    store = Store.open(tmp_path / "store")
    lost = {loss.item for loss in LossLedger.read(store, part.site.name, store.backups()[0]).losses}
    assert lost == {f"data node1:{directory}", "data *:/@wiki/db"}


def test_only_growth_needs_room_in_the_store(
    part: DataPart, directory: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    store = Store.create(tmp_path / "store")
    assert re.match(r"1\.\d MB in node1:.*; needs about 1\.\d MB in the store", part.preview_for(store))
    saved(part, store.root)
    monkeypatch.setattr(shutil, "disk_usage", lambda path: SimpleNamespace(free=100_000))
    assert saved(part, store.root).manifest.complete
    (directory / "film").write_bytes(os.urandom(1 << 20))
    with pytest.raises(BackupError, match=r"has 100\.0 kB free"):
        part.preview_for(store)
    assert "has 100.0 kB free" in saved(part, store.root).manifest.shortcomings["data"]


def test_usual_mounts_and_those_of_other_apps_are_not_named(
    part: DataPart, app: dict[str, Any], server: SshServer, tmp_path: Path
) -> None:
    for owner, mounts in (("/wiki", []), ("/other", [make_volume(tmp_path / "volume", "/data/db", 1)])):
        run_container(server, app, *mounts, owner=owner)
        manifest = saved(part, tmp_path / "store").manifest
        assert (manifest.complete, manifest.uncovered) == (True, ())


def test_unknown_mounts_make_the_backup_partial(
    part: DataPart, app: dict[str, Any], server: SshServer, tmp_path: Path
) -> None:
    run_container(server, app)
    server.program("docker", "echo 'devmapper: no device' >&2; exit 1")
    lacks = saved(part, tmp_path / "store").manifest.health("data").lacks
    assert list(lacks) == ["data node1:containers", "data node1:mounts of /wiki"]


def test_a_task_on_an_unknown_slave_makes_the_backup_partial(
    part: DataPart, app: dict[str, Any], server: SshServer, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("runbook.operations.backup.data.owners.host_names", lambda site: site.names)
    run_container(server, app)
    app["tasks"].append({"id": "wiki.2", "host": "stranger"})
    manifest = saved(part, tmp_path / "store").manifest
    assert list(manifest.health("data").lacks) == ["data stranger:mounts of /wiki"]
    assert (manifest.complete, manifest.parts["data"]["apps"]) == (False, [])


def test_a_mount_within_a_directory_is_named_when_it_is_saved(
    part: DataPart, directory: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    mounts = tmp_path / "mounts"
    monkeypatch.setattr(disks, "MOUNTS", str(mounts))
    escaped = str(directory).replace(" ", "\\040")
    mounts.write_text(f"/dev/b {escaped} xfs rw 0 0\n/dev/c {escaped}2 xfs rw 0 0\n")
    assert "mount" not in part.preview().replace(str(directory), "")
    mounts.write_text(f"/dev/b {escaped}/a\\040b xfs rw 0 0\n")
    backup = saved(part, tmp_path / "store")
    assert f"a mount within a data directory (node1:{directory}/a b)" in backup.manifest.parts["data"]["text"]
    (directory / "twin").unlink()
    with pytest.raises(CheckFailed, match="a b is mounted within it"):
        restored(part, backup)
    restored(beside(part, directory.with_name("copy")), backup)
    assert directory.with_name("copy").joinpath("twin").exists()


def describe_tree(top: Path) -> dict[str, object]:
    """Return the mode and content of everything in a directory, except for what a restore keeps there."""
    paths = {str(path.relative_to(top)): path for path in (top, *top.rglob("*"))}
    return {
        name: (path.lstat().st_mode, path.is_file() and hash(path.read_bytes()))
        for name, path in paths.items()
        if not name.startswith((".runbook-restore", "lost+found"))
    }


def set_free_space(server: SshServer, mount: Path, free: int) -> None:
    server.program("df", f"echo; echo ext4 9 9 {free} 9 9 {quote(str(mount))}")


@dataclass
class MountPoint:
    """A mount point that was changed after its backup, with the results of `describe_tree` before and after."""

    path: Path
    backup: Backup
    saved: dict[str, object]
    changed: dict[str, object]

    def list_former(self) -> list[dict[str, object]]:
        """Unpack and describe the former contents. The work directory must be gone: MariaDB takes it for a database."""
        assert not (self.path / ".runbook-restore").exists()
        return [describe_tree(path) for path in self.unpack_former()]

    def unpack_former(self) -> list[Path]:
        places = []
        for archive in sorted(self.path.glob(".runbook-restore.*.tar"), key=lambda path: path.stem):
            places.append(Path(tempfile.mkdtemp(dir=self.backup.blobs.root.parent)))
            subprocess.run(["tar", "-xpf", archive, "-C", places[-1]], check=True)
        return places


@pytest.fixture
def mounted(part: DataPart, server: SshServer, directory: Path, tmp_path: Path) -> MountPoint:
    set_free_space(server, directory, 10**9)
    for name in (".hidden", "-n"):
        (directory / name).write_text("saved")
    directory.chmod(0o2750)
    backup, before = saved(part, tmp_path / "store"), describe_tree(directory)
    for name in (".hidden", "..later"):
        (directory / name).write_text("later")
    (directory / "lost+found").mkdir()
    directory.chmod(0o755)
    return MountPoint(directory, backup, before, describe_tree(directory))


def interrupt_move(part: DataPart, server: SshServer, backup: Backup, number: int, tmp_path: Path) -> None:
    """Restore with an `mv` that moves one entry at a time, and fails from the rename with this number on."""
    server.program(
        "mv",
        f"""count() {{ echo >> {tmp_path}/moves; [ "$(wc -l < {tmp_path}/moves)" -lt {number} ] || exit 1; }}
        [ "$2" = -t ] || {{ count; exec {MV} "$@"; }}
        target=$3; shift 4
        for entry; do count; {MV} -n -t "$target" -- "$entry"; done""",
    )
    with pytest.raises(StepFailed):
        restored(part, backup)
    (server.home / "bin/mv").unlink()


def test_the_entries_of_a_mount_point_are_exchanged(part: DataPart, mounted: MountPoint, tmp_path: Path) -> None:
    staying = (mounted.path, mounted.path / "lost+found")
    inodes = [path.stat().st_ino for path in staying]
    assert ".runbook-restore.before-restore-TIME.tar" in restored(part, mounted.backup).notes[-1]
    assert (describe_tree(mounted.path), mounted.list_former()) == (mounted.saved, [mounted.changed])
    assert [path.stat().st_ino for path in staying] == inodes
    assert list(mounted.path.parent.iterdir()) == [mounted.path]
    later = saved(part, tmp_path / "store")
    assert later.manifest.complete
    assert later.manifest.parts["data"]["sizes"] == mounted.backup.manifest.parts["data"]["sizes"]


@pytest.mark.parametrize(
    "number", [n if n in (4, 11) else pytest.param(n, marks=pytest.mark.long(part="variants")) for n in range(2, 14)]
)
def test_rerun_continues_in_a_mount_point_without_further_space(
    part: DataPart, mounted: MountPoint, server: SshServer, tmp_path: Path, number: int
) -> None:
    """The renames: 1 begins the switch, 2 to 7 move aside, 8 names the former content, and 9 to 13 move in."""
    interrupt_move(part, server, mounted.backup, number, tmp_path)
    mounted.path.with_name("data.runbook-switching").unlink()  # as if the disk were in a new host
    assert part.half_restored(mounted.backup)
    set_free_space(server, mounted.path, 0)
    assert list(summaries(restored(part, mounted.backup)).values()) == ["finish the interrupted restore"]
    assert (describe_tree(mounted.path), mounted.list_former()) == (mounted.saved, [mounted.changed])
    assert not part.half_restored(mounted.backup)


@pytest.mark.long(part="variants")
@pytest.mark.parametrize("number", [8, 9])
def test_what_is_written_to_a_half_restored_mount_point_is_kept(
    part: DataPart, mounted: MountPoint, server: SshServer, tmp_path: Path, number: int
) -> None:
    interrupt_move(part, server, mounted.backup, number, tmp_path)
    (mounted.path / ".hidden").write_text("meanwhile")
    if number == 9:
        with pytest.raises(StepFailed, match="was changed after a restore was interrupted"):
            restored(part, mounted.backup)
        assert part.half_restored(mounted.backup)
    restored(part, mounted.backup)
    assert (describe_tree(mounted.path), mounted.list_former()[0]) == (mounted.saved, mounted.changed)
    assert sorted(
        path.read_text() for top in (mounted.path, *mounted.unpack_former()) for path in top.glob(".hidden")
    ) == ["later", "meanwhile", "saved"]


@pytest.mark.long(part="variants")
@pytest.mark.parametrize("number", [4, 11])
def test_another_backup_replaces_a_half_restored_mount_point(
    part: DataPart, mounted: MountPoint, server: SshServer, tmp_path: Path, number: int
) -> None:
    other = saved(part, tmp_path / "store")
    interrupt_move(part, server, mounted.backup, number, tmp_path)
    assert saved(part, tmp_path / "store").manifest.parts["data"]["unfinished"]
    assert list(summaries(restored(part, other)).values()) == ["move aside and restore"]
    assert describe_tree(mounted.path) == mounted.list_former()[0] == mounted.changed


@pytest.mark.long(part="variants")
def test_a_continued_restore_reports_attributes_that_are_lost(
    part: DataPart, mounted: MountPoint, server: SshServer, tmp_path: Path
) -> None:
    os.setxattr(mounted.path / "-n", "user.note", b"saved")
    backup = saved(part, tmp_path / "store")
    (mounted.path / "-n").write_text("later")
    interrupt_move(part, server, backup, 4, tmp_path)
    os.removexattr(mounted.path / ".runbook-restore/restoring/-n", "user.note")  # as on a disk without attributes
    assert list(part.restore(backup, part.plan(backup)).values()) == [data_part.ATTRIBUTES_DIFFER]


@pytest.mark.long(part="variants")
def test_recovered_files_are_data(part: DataPart, mounted: MountPoint, tmp_path: Path) -> None:
    recovered = mounted.path / "lost+found/#12"
    recovered.write_text("recovered")
    backup = saved(part, tmp_path / "store")
    recovered.unlink()
    restored(part, backup)
    assert recovered.read_text() == "recovered"
    restored(part, mounted.backup)
    assert sum((path / "lost+found/#12").exists() for path in mounted.unpack_former()) == 1


@pytest.mark.long(part="variants")
def test_a_mount_point_needs_room_and_no_link_is_followed_there(
    part: DataPart, mounted: MountPoint, server: SshServer, tmp_path: Path
) -> None:
    (tmp_path / "other/restoring").mkdir(parents=True)
    (mounted.path / ".runbook-restore").symlink_to(tmp_path / "other")
    with pytest.raises(StepFailed, match="is a symbolic link"):
        restored(part, mounted.backup)
    assert list((tmp_path / "other").rglob("*")) == [tmp_path / "other/restoring"]
    set_free_space(server, mounted.path, 10**6)
    with pytest.raises(CheckFailed, match="MB needed"):
        restored(part, mounted.backup)
    assert describe_tree(mounted.path) == mounted.changed


def test_directory_is_moved_aside_and_restored(part: DataPart, backup: Backup, directory: Path) -> None:
    assert summaries(restored(part, backup)) == {f"data node1:{directory}": "move aside and restore"}
    (aside,) = set(directory.parent.iterdir()) - {directory}
    assert aside.name.startswith("data.before-restore-")
    assert (aside / "later").read_text() == "later"
    assert sorted(path.name for path in directory.iterdir()) == ["link", "sub", "twin"]
    assert (directory / "link/file\nname").read_bytes() == bytes(range(256)) * 5000
    assert (directory / "twin").stat().st_mode & 0o777 == 0o640


def beside(part: DataPart, path: Path) -> DataBeside:
    return DataBeside(part.hosts, BackupSelection(data=("/wiki",)), str(path))


@pytest.mark.long(part="variants")
def test_into_unpacks_beside_a_running_app(
    part: DataPart, backup: Backup, directory: Path, app: dict[str, Any]
) -> None:
    app["instances"] = 1
    copy = directory.with_name("before")
    assert [item.summary for item in beside(part, copy).compare(backup)] == ["missing"]
    restored(beside(part, copy), backup)
    assert set(directory.parent.iterdir()) == {directory, copy}
    assert (directory / "later").exists()
    assert sorted(path.name for path in copy.iterdir()) == ["link", "sub", "twin"]
    (copy / "twin").write_text("edited")
    assert [item.summary for item in beside(part, copy).compare(backup)] == ["differs from the backup"]


@pytest.mark.long(part="variants")
def test_into_keeps_several_directories_apart(
    part: DataPart, directory: Path, app: dict[str, Any], tmp_path: Path
) -> None:
    other, copy = directory.with_name("other"), directory.with_name("before")
    other.mkdir()
    (other / "page").write_text("text")
    app["container"]["volumes"].append({"containerPath": "/other", "hostPath": str(other), "mode": "RW"})
    restored(beside(part, copy), saved(part, tmp_path / "store"))
    assert Path(f"{copy}{other}/page").read_text() == "text"
    assert Path(f"{copy}{directory}/twin").exists()


@pytest.mark.parametrize(
    ("name", "message"),
    [
        ("data", "exists"),
        ("empty", "exists"),
        ("dangling", "exists"),
        ("data/new", "to which an app or a container writes"),
        ("alias/new", "to which an app or a container writes"),
    ],
)
def test_into_refuses_a_path_in_use(part: DataPart, backup: Backup, directory: Path, name: str, message: str) -> None:
    directory.with_name("empty").mkdir()
    directory.with_name("dangling").symlink_to("nowhere")
    directory.with_name("alias").symlink_to("data")
    with pytest.raises(BackupError, match=message):
        beside(part, directory.parent / name).plan(backup)


def test_into_leaves_a_path_that_appears_after_the_plan(part: DataPart, backup: Backup, directory: Path) -> None:
    copy = directory.with_name("before")
    plan = beside(part, copy).plan(backup)
    copy.mkdir()
    with pytest.raises(StepFailed, match="was created meanwhile"):
        beside(part, copy).restore(backup, plan)
    assert set(directory.parent.iterdir()) == {directory, copy}
    assert not list(copy.iterdir())


@pytest.mark.long(part="variants")
def test_missing_directory_is_created(part: DataPart, backup: Backup, directory: Path, tmp_path: Path) -> None:
    directory.parent.rename(tmp_path / "gone")
    assert summaries(restored(part, backup)) == {f"data node1:{directory}": "create"}


@pytest.mark.parametrize(
    "active", [{"instances": 1}, {"tasks": [{"id": "wiki.1"}]}, {"tasks": [{"state": "TASK_LOST"}]}]
)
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
    inspected = json.dumps(
        [{"Id": "1", "Config": {}, "Mounts": [{"Source": f"{directory}/{mount}", "Destination": "/d", "RW": True}]}]
    )
    server.program(
        "docker", f"if [ $1 = ps ]; then printf 'CONTAINER ID\\n1||||||\\n'; else echo {quote(inspected)}; fi"
    )
    with pytest.raises(CheckFailed, match="a running container mounts"):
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
    assert summaries(restored(part, backup)) == {
        f"data node1:{directory}": "finish the interrupted restore",
        f"data node1:{outside}/inner": "move aside and restore",
    }


@pytest.fixture
def second(part: DataPart, apps: dict[str, Any], tree: Path) -> Path:
    """The directory of another app, on the second host."""
    path = tree / "shop"
    path.mkdir()
    (path / "orders").write_text("saved")
    place = {"container": {"volumes": [{"hostPath": str(path)}]}, "constraints": [["hostname", "CLUSTER", "127.0.0.2"]]}
    apps["/shop"] = apps["/wiki"] | {"id": "/shop"} | place
    return path


def set_attribute(path: Path, name: str, value: bytes) -> None:
    try:
        os.setxattr(path, name, value)
    except OSError as error:
        pytest.skip(f"this file system has no {name}: {error}")


def acl_for(uid: int) -> bytes:
    """Return an ACL that lets a further user read, in the form of Linux's posix_acl_xattr.h."""
    entries = [(0x01, 7, -1), (0x02, 4, uid), (0x04, 5, -1), (0x10, 5, -1), (0x20, 0, -1)]
    return struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in entries)


@pytest.mark.long(part="variants")
def test_sparse_file_stays_sparse_and_is_stored_once(part: DataPart, directory: Path, tmp_path: Path) -> None:
    """Hashing the holes of this terabyte would outlast the limit of a test."""
    image = directory / ("磁盘" * 30)
    with image.open("wb") as file:
        file.seek(2**39 - 3)
        file.write(b"middle")
        file.truncate(2**40)
    backup = saved(part, tmp_path / "store")
    (entry,) = backup.names("data/")
    assert backup.entry(entry).size < 8 << 20
    os.utime(image, ns=(1, image.stat().st_mtime_ns))
    assert saved(part, tmp_path / "store").entry(entry).sha256 == backup.entry(entry).sha256
    with image.open("r+b") as file:
        file.write(bytes(100_000))
    assert part.compare(backup) == ()
    with image.open("r+b") as file:
        file.write(b"x")
    assert restored(part, backup).differences
    assert image.stat().st_size == 2**40
    assert image.stat().st_blocks * 512 < 8 << 20
    with image.open("rb") as file:
        assert os.pread(file.fileno(), 8, 2**39 - 4) == b"\0middle\0"


@pytest.mark.long(part="variants")
def test_attributes_acls_times_and_odd_names_come_back(part: DataPart, directory: Path, tmp_path: Path) -> None:
    def state() -> dict[Path, object]:
        paths = [directory, *directory.rglob("*")]
        names = {path: set(os.listxattr(path)) - {"security.selinux"} for path in paths}
        return {path: (path.stat().st_mtime_ns, {key: os.getxattr(path, key) for key in names[path]}) for path in paths}

    odd = directory / os.fsdecode("订单".encode("gbk"))
    odd.touch()
    set_attribute(odd, "user.origin", b"\xff\0\n=")
    set_attribute(odd, "system.posix_acl_access", acl_for(54321))
    set_attribute(directory / "sub", "system.posix_acl_default", acl_for(1))
    set_attribute(directory, "system.posix_acl_default", acl_for(2))
    if shutil.which("setfacl"):
        set_attribute(directory.parent, "system.posix_acl_default", acl_for(3))
    backup, before = saved(part, tmp_path / "store"), state()
    os.removexattr(odd, "user.origin")
    restored(part, backup)
    assert state() == before


@pytest.mark.long(part="variants")
def test_attributes_that_a_disk_drops_are_named(
    part: DataPart, directory: Path, server: SshServer, tmp_path: Path
) -> None:
    set_attribute(directory / "twin", "user.origin", b"x")
    backup = saved(part, tmp_path / "store")
    shutil.rmtree(directory)
    server.program("tar", f'exec {TAR} --xattrs-exclude=user.origin "$@"')
    assert "not all ACLs" in part.restore(backup, part.plan(backup))[f"data node1:{directory}"]
    assert (directory / "twin").exists()


def test_archive_of_format_1_is_restored(part: DataPart, directory: Path, tmp_path: Path) -> None:
    set_attribute(directory / "twin", "user.origin", b"x")
    os.truncate(directory / "twin", 3_000_001)
    archive = subprocess.check_output(["tar", "-cf", "-", "--hard-dereference", "--numeric-owner", "."], cwd=directory)
    with Store.create(tmp_path / "store").writer("loopback", Recipients()) as writer:
        writer.add(f"data/node1{directory}.tar", [archive], host="node1", path=str(directory), apps=["/wiki"])
        backup = writer.finish()
    assert part.compare(backup) == ()
    os.truncate(directory / "twin", 3_000_002)
    assert restored(part, backup).differences


@pytest.mark.parametrize(
    ("program", "text", "reason"),
    [
        ("tar", f'exec {TAR} --exclude=twin "$@"', "the copy lacks 1 file of the host: twin"),
        ("find", f'[ "$1" = . ] || exec {shutil.which("find")} "$@"', "`find` did not list its files"),
    ],
    ids=["tar", "find"],
)
def test_directory_that_does_not_arrive_whole_is_lacking(
    part: DataPart, directory: Path, server: SshServer, tmp_path: Path, program: str, text: str, reason: str
) -> None:
    server.program(program, text)
    backup = saved(part, tmp_path / "store")
    assert reason in backup.manifest.health("data").lacks[f"data node1:{directory}"]
    assert backup.names("data/") == []


def test_files_that_come_and_go_are_no_lack(part: DataPart, directory: Path, server: SshServer, tmp_path: Path) -> None:
    """After the list is made, a file is deleted, and a log is rotated; the new log appears only after tar has ended."""
    for name in ("log", "session", "caf\udce9", "café"):
        (directory / name).write_text("text")
    rotating = f'cd "{directory}"; rm session; mv log log.1; {TAR} "$@"; echo new > log'
    server.program("tar", f'[ -e "{directory}/session" ] || exec {TAR} "$@"; {rotating}')
    manifest = saved(part, tmp_path / "store").manifest
    assert (manifest.complete, manifest.uncovered) == (True, ())


@pytest.mark.long(part="variants")
def test_files_that_tar_padded_or_lost_are_named(
    part: DataPart, directory: Path, server: SshServer, tmp_path: Path
) -> None:
    """While tar is within the first of two large files, both are emptied and removed."""
    server.program("rotate", f'[ "$TAR_CHECKPOINT" = 20 ] || exit 0; cd "{directory}" && : > twin && rm twin sub/file*')
    server.program("tar", f'exec {TAR} --checkpoint=20 --checkpoint-action=exec=rotate --sort=name "$@"')
    backup = saved(part, tmp_path / "store")
    (text,) = backup.manifest.parts["data"]["warnings"].values()
    assert r"./sub/file\nname: File shrank" in text
    assert "./twin: File removed" in text
    assert "File shrank" in part.plan(backup).notes[0]


@pytest.mark.long(part="variants")
@pytest.mark.parametrize("tar", [None, "exit 2", f'{TAR} "$@" | head -c 1536'], ids=["dead", "error", "cut"])
def test_host_directory_and_app_fail_alone(
    part: DataPart, directory: Path, second: Path, fleet: Fleet, tmp_path: Path, tar: str | None
) -> None:
    if tar:
        fleet["node2"].program("tar", tar)
    else:
        fleet["node2"].stop()
    part.selection = BackupSelection(data=("/gone", "/shop", "/wiki"))
    backup = saved(part, tmp_path / "store")
    summary = backup.manifest.parts["data"]
    assert (summary["holds"], summary["apps"]) == ([f"data node1:{directory}"], ["/wiki"])
    assert sorted(summary["lacks"]) == ["app /gone", f"data node2:{second}", *["data node2:containers"] * (not tar)]
    assert [backup.entry(name).facts["apps"] for name in backup.names("data/")] == [["/wiki"]]


@pytest.mark.long(part="variants")
def test_app_that_lacks_one_directory_is_not_whole(
    part: DataPart, app: dict[str, Any], tree: Path, server: SshServer, tmp_path: Path
) -> None:
    (tree / "void").mkdir()
    app["container"]["volumes"].append({"hostPath": f"{tree}/void"})
    server.program("tar", f'case "$*" in (*/void*) exec {TAR} "$@";; esac; exit 2')
    backup = saved(part, tmp_path / "store")
    summary = backup.manifest.parts["data"]
    assert (summary["apps"], summary["empty"]) == ([], [f"data node1:{tree}/void"])
    assert part.plan(backup).notes == ("the backup has only some of the directories of /wiki",)


@pytest.mark.long(part="variants")
def test_target_that_cannot_be_read_is_moved_aside(
    part: DataPart, backup: Backup, directory: Path, server: SshServer
) -> None:
    server.program("tar", f'case "$*" in (*"/data .") [ ! -e "{directory}/later" ] || exit 2;; esac; exec {TAR} "$@"')
    assert list(summaries(restored(part, backup)).values()) == ["cannot be read: move aside and restore"]


@pytest.mark.long(part="variants")
def test_dead_host_is_refused_by_the_plan(
    part: DataPart, second: Path, backup: Backup, fleet: Fleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("runbook.hosts.ssh.session.SHORTEST_RETRY", 3600)  # a lost host is not awaited
    fleet["node2"].stop()
    with pytest.raises(HostUnreachable, match="restore the rest: --data /wiki, then --without data"):
        part.plan(backup)
    part.selection = BackupSelection(data=("/wiki",))
    restored(part, backup)


def test_nothing_is_switched_until_all_is_unpacked_and_checked(
    part: DataPart, directory: Path, second: Path, backup: Backup, fleet: Fleet
) -> None:
    (second / "orders").write_text("later")
    fleet["node2"].program("tar", f'{TAR} "$@"; [ "$1" = -cf ] || printf wrong > "{second}.runbook-restoring/orders"')
    with pytest.raises(StepFailed, match="differs from the backup after unpacking"):
        restored(part, backup)
    assert (directory / "later").exists()
    assert not part.half_restored(backup)


@pytest.mark.long(part="variants")
@pytest.mark.parametrize("scripts", range(1, 8))
def test_rerun_continues_after_each_script(
    part: DataPart, directory: Path, second: Path, backup: Backup, monkeypatch: pytest.MonkeyPatch, scripts: int
) -> None:
    """Both directories are unpacked, marked, switched, and unmarked."""
    (second / "orders").write_text("later")
    write, labels = data_part.write_stream, []

    def killed(*arguments: Any, **options: Any) -> None:
        write(*arguments, **options)
        labels.append(arguments[3])
        if len(labels) == scripts:
            raise InterruptedError

    monkeypatch.setattr(data_part, "write_stream", killed)
    with pytest.raises(InterruptedError):
        part.restore(backup, part.plan(backup))
    assert bool(part.half_restored(backup)) is (scripts > 2)
    restored(part, backup)
    assert ((second / "orders").read_text(), (directory / "later").exists()) == ("saved", False)
    assert sorted(path.name[:11] for path in second.parent.iterdir()) == ["data", "data.before", "shop", "shop.before"]


@pytest.mark.long(part="variants")
def test_the_plan_says_how_data_is_undone(part: DataPart, backup: Backup) -> None:
    assert "move DIRECTORY.before-restore-TIME back" in part.plan(backup).notes[-1]


@pytest.mark.long(part="variants")
def test_half_a_switch_is_no_backup(part: DataPart, second: Path, backup: Backup, fleet: Fleet, tmp_path: Path) -> None:
    (second / "orders").write_text("later")
    fleet["node2"].program("mv", f'[ "$1" = -nT ] && exec {shutil.which("mv")} "$@"')
    with pytest.raises(StepFailed):
        restored(part, backup)
    half = saved(part, tmp_path / "store")
    summary = half.manifest.parts["data"]
    assert (summary["unfinished"], summary["apps"], list(summary["lacks"])) == (True, [], [f"data node2:{second}"])
    with pytest.raises(BackupError, match="while it was half restored"):
        DataPart(part.hosts, BackupSelection()).plan(half)
    (fleet["node2"].home / "bin/mv").unlink()
    assert list(summaries(restored(part, backup)).values()) == ["finish the interrupted restore", "create"]


@pytest.mark.long(part="variants")
def test_directory_within_another_returns_with_it(
    part: DataPart, app: dict[str, Any], directory: Path, tmp_path: Path
) -> None:
    app["container"]["volumes"].append({"hostPath": f"{directory}/sub"})
    backup = saved(part, tmp_path / "store")
    (directory / "sub/later").touch()
    assert list(summaries(restored(part, backup))) == [f"data node1:{directory}"]
    assert not (directory / "sub/later").exists()


@pytest.mark.long(part="variants")
def test_directories_of_one_disk_need_room_together(
    part: DataPart, app: dict[str, Any], directory: Path, server: SshServer, tmp_path: Path
) -> None:
    app["container"]["volumes"].append({"hostPath": str(shutil.copytree(directory, f"{directory}2", symlinks=True))})
    backup = saved(part, tmp_path / "store")
    shutil.rmtree(directory.parent)
    server.program("df", "echo; echo xfs 9 9 3000000 9 9 /")
    with pytest.raises(CheckFailed, match=r"3\.\d MB needed"):
        restored(part, backup)


@pytest.mark.long(part="variants")
def test_a_persistent_volume_is_found_in_the_work_directory(
    part: DataPart, app: dict[str, Any], tmp_path: Path
) -> None:
    app["tasks"] = [{"id": "wiki.1"}]
    app["container"]["volumes"] = [{"containerPath": "x", "persistent": {}}]
    mesos = part.site.mesos
    mesos = mesos.model_copy(update={"slave": mesos.slave.model_copy(update={"work_dir": str(tmp_path)})})
    part = with_parameters(part, mesos=mesos)
    assert "in no slave's work directory" in saved(part, tmp_path / "store").manifest.shortcomings["data"]
    volume = tmp_path / f"volumes/roles/web/wiki#x#{uuid.UUID(int=1)}"
    make_volume(volume, "x", 1)
    backup = saved(part, tmp_path / "store")
    assert backup.manifest.parts["data"]["text"].endswith("copied while in use by /wiki")
    app["tasks"] = []
    (volume / "0").unlink()
    restored(part, backup)
    shutil.rmtree(volume)
    assert "a new one has another path" in part.plan(backup).differences[0].obstacle


@pytest.mark.long(part="variants")
@pytest.mark.parametrize(
    ("answer", "error"),
    [("exit 1", "has exited"), ("echo 'disk 9 8 1'", r"may need 1\.0 MB, and Docker's disk has 1\.0 kB free")],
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
        (inspect) echo '[{{"Id": "id", "State": {{"Running": false}}}}]';;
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


@pytest.mark.long(part="variants")
def test_an_ended_task_that_is_still_listed_does_not_write(
    part: DataPart, app: dict[str, Any], directory: Path, tmp_path: Path
) -> None:
    app["tasks"] = [{"id": "wiki.1", "state": "TASK_KILLED"}]
    made = saved(part, tmp_path / "store")
    assert "in use" not in made.manifest.parts["data"]["text"]
    (directory / "later").write_text("later")
    restored(part, made)
    assert not (directory / "later").exists()


def mount(app: dict[str, Any], *paths: Path) -> None:
    """Create these directories with a file each, and make them the app's only mounts."""
    for path in paths:
        path.mkdir(parents=True, exist_ok=True)
        (path / "page").write_text("saved")
    app["container"]["volumes"] = [{"containerPath": f"/{path.name}", "hostPath": str(path)} for path in paths]


def test_data_in_the_directories_of_docker_and_mesos_returns(
    part: DataPart, app: dict[str, Any], server: SshServer, tmp_path: Path
) -> None:
    docker, work, mesos = fake_docker(server).parent, tmp_path / "mesos", part.site.mesos
    slave = mesos.slave.model_copy(update={"work_dir": str(work)})
    slaves = [host.model_copy(update={"roles": (*host.roles, "mesos_slave")}) for host in part.site.hosts]
    part = with_parameters(part, mesos=mesos.model_copy(update={"slave": slave}), hosts=tuple(slaves))
    data = [docker / "volumes/pg/_data", docker / "appdata", work / "wiki"]
    mount(app, *data, docker, docker / "containers", work, work / "meta")
    backup = saved(part, tmp_path / "store")
    assert backup.manifest.shortcomings == {}
    assert backup.manifest.health("data").holds == {f"data node1:{path}" for path in data}
    for path in data:
        shutil.rmtree(path)
    restored(part, backup)
    assert [(path / "page").read_text() for path in data] == ["saved"] * 3


def test_the_home_of_the_ssh_user_is_neither_saved_nor_replaced(
    part: DataPart, app: dict[str, Any], server: SshServer, tmp_path: Path
) -> None:
    home = tmp_path / "homes/operator"
    mount(app, home, home / "wiki")
    earlier = saved(part, tmp_path / "store")
    server.program("getent", f"echo 'operator:x:1000:1000::{home}:/bin/sh'")
    assert saved(part, tmp_path / "store").manifest.health("data").holds == {f"data node1:{home}/wiki"}
    (home / "wiki/page").write_text("later")
    plan = part.plan(earlier)
    assert [item.subject for item in plan.feasible] == [f"data node1:{home}/wiki"]
    assert "belongs to the host" in plan.differences[0].obstacle


@pytest.mark.parametrize(("files", "is_lost"), [(1, True), (20, False)])
def test_an_anonymous_volume_is_measured_across_hosts(
    part: DataPart, app: dict[str, Any], fleet: Fleet, tmp_path: Path, files: int, is_lost: bool
) -> None:
    run_container(fleet["node1"], app, make_volume(tmp_path / "volume", "/db", 20))
    earlier = saved(part, tmp_path / "store")
    fake_docker(fleet["node1"])
    run_container(fleet["node2"], app, make_volume(tmp_path / "successor", "/db", files))
    app["tasks"] = [{"id": "wiki.2", "host": "127.0.0.2"}]
    assert "data node2:/@wiki/db" in saved(part, tmp_path / "store").manifest.health("data").holds
    store = Store.open(tmp_path / "store")
    backups = store.backups()[0]
    selects = build_item_filters(store, part.site.name, BackupSelection(data=("/wiki",)))["data"]
    lost = [loss for loss in LossLedger.read(store, part.site.name, backups).losses if loss.concerns(selects)]
    assert [(loss.text, loss.find_copies(backups)) for loss in lost] == [("from 20 files to 1", [earlier])] * is_lost


def test_a_host_that_cannot_be_examined_is_no_loss_of_anonymous_volumes(
    part: DataPart, app: dict[str, Any], fleet: Fleet, tmp_path: Path
) -> None:
    run_container(fleet["node1"], app, make_volume(tmp_path / "small", "/db", 1))
    run_container(fleet["node2"], app, make_volume(tmp_path / "large", "/db", 20))
    app["tasks"].append({"id": "wiki.2", "host": "127.0.0.2"})
    saved(part, tmp_path / "store")
    fleet["node2"].program("docker", "exit 1")
    assert not saved(part, tmp_path / "store").manifest.complete
    store = Store.open(tmp_path / "store")
    assert LossLedger.read(store, part.site.name, store.backups()[0]).losses == []


@pytest.mark.parametrize("is_quota", [False, True])
def test_data_that_fills_the_store_fails_alone_and_leaves_no_piece(
    part: DataPart, directory: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_quota: bool
) -> None:
    """The file is rewritten, so the directory has not grown."""
    monkeypatch.setattr("runbook.store.pieces.PIECE", 1 << 20)
    (directory / "film").write_bytes(os.urandom(4 << 20))
    earlier = saved(part, tmp_path / "store")
    (directory / "film").write_bytes(os.urandom(4 << 20))
    before, write = set(earlier.blobs.root.glob("files/*/*")), blobs.sync_file

    def is_full() -> bool:
        return len(set(earlier.blobs.root.glob("files/*/*")) - before) >= 2

    def write_within_quota(file: io.BufferedWriter) -> None:
        if is_full():
            raise OSError(errno.EDQUOT, os.strerror(errno.EDQUOT))
        write(file)

    if is_quota:
        monkeypatch.setattr(blobs, "sync_file", write_within_quota)
    else:
        monkeypatch.setattr(shutil, "disk_usage", lambda path: SimpleNamespace(free=10**7 if is_full() else 10**10))
    backup = saved(part, tmp_path / "store")
    assert backup.manifest.health("data").lacks[f"data node1:{directory}"].endswith("add /wiki to backups.exclude")
    assert (set(earlier.blobs.root.glob("files/*/*")), earlier.faults()) == (before, {})


def test_a_mount_point_needs_room_to_pack_its_former_files(
    part: DataPart, mounted: MountPoint, server: SshServer
) -> None:
    (mounted.path / "film").write_bytes(os.urandom(4 << 20))
    (mounted.path / ".runbook-restore.before-restore-20260101T000000Z.tar").write_bytes(os.urandom(4 << 20))
    set_free_space(server, mounted.path, 5 * 10**6)
    with pytest.raises(CheckFailed, match=r"6\.\d MB needed"):
        restored(part, mounted.backup)


def test_a_directory_of_mysql_is_listed_and_restored_only_by_name(
    part: DataPart, app: dict[str, Any], apps: dict[str, Any], directory: Path, tmp_path: Path
) -> None:
    images = {part.site.mysql.image: SimpleNamespace(tag="mysql:5.7")}
    part = with_parameters(part, images=images)
    apps["/mysql"] = app | {"id": "/mysql"}
    backup = saved(part, tmp_path / "store")
    assert part.compare(backup) == ()
    (directory / "later").touch()
    plan = part.plan(backup)
    assert (plan.feasible, plan.requests) == ([], ())
    assert [item.obstacle.rpartition("with ")[2] for item in plan.differences] == ["--data /mysql"]
    part.selection = BackupSelection(data=("/mysql",))
    restored(part, backup)
    assert not (directory / "later").exists()


def test_into_unpacks_an_anonymous_volume_that_is_mounted_in_another(
    part: DataPart, app: dict[str, Any], server: SshServer, tree: Path, tmp_path: Path
) -> None:
    volumes = make_volume(tmp_path / "outer", "/db", 1), make_volume(tmp_path / "inner", "/db/log", 2)
    (tmp_path / "outer/log").mkdir()
    run_container(server, app, *volumes)
    restored(beside(part, tree / "copy"), saved(part, tmp_path / "store"))
    assert (tree / "copy/@wiki/db/0").exists()
    assert Path(f"{tree}/copy{tmp_path}/inner/1").exists()


@pytest.mark.parametrize(
    ("change", "expires"),
    [("deleted", True), ("/wiki", True), ("/wiki:/data", True), ("unmounted", False), ("not selected", False)],
)
def test_the_data_of_a_retired_app_expires(
    part: DataPart, app: dict[str, Any], apps: dict[str, Any], second: Path, tmp_path: Path, change: str, expires: bool
) -> None:
    store = Store.create(tmp_path / "store")

    def back_up(days: int) -> bool:
        """Return whether the first backup has a last copy afterwards."""
        with store.writer(part.site.name, Recipients()) as writer:
            writer.started -= timedelta(days=days)
            writer.parts["data"] = part.save(writer)
            writer.finish()
        return store.ids()[0] in store.retention(store.backups()[0]).last_copies

    back_up(40)
    if change == "deleted":
        del apps["/wiki"]
    elif change == "unmounted":
        app["container"] = {}
    elif change == "not selected":
        part.selection = BackupSelection(("data",), data=("/shop",))
    else:
        part = with_parameters(part, backups=part.site.backups.model_copy(update={"exclude": (change,)}))
    assert back_up(10)
    assert back_up(0) != expires
