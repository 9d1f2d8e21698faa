"""Every place gets a fate, and what is saved comes back usable. Hosts of the loopback, with a double of Docker."""

import json
import os
import shutil
import sqlite3
import subprocess
from contextlib import closing, nullcontext
from dataclasses import dataclass, field, replace
from pathlib import Path
from shlex import quote
from types import SimpleNamespace

import pytest

from runbook.errors import CheckFailed
from runbook.hosts.facts import disks
from runbook.hosts.ssh.session import SshSession
from runbook.operations.backup.data.beside import DataBeside
from runbook.operations.backup.data.fate_table import tabulate_fates
from runbook.operations.backup.data.part import DataPart
from runbook.operations.backup.selection import BackupSelection
from runbook.services.marathon.client import Marathon
from runbook.site.schema import DumpParameters
from runbook.store import Recipients, Store
from runbook.store.proofs import list_provable
from tests.support.hosts.ssh_server import SshServer
from tests.support.running.backup_parts import restored, saved

pytestmark = pytest.mark.slow

HOSTS = 2
TAR = shutil.which("tar")
ANONYMOUS = "0f" * 32
_DOCKER = """\
home={home}
case $1 in
(ps) echo 'CONTAINER ID'; if [ "$2" = -a ]; then cat "$home/all"; else cat "$home/running"; fi;;
(info) echo 'Server Version: 1.11.1'; echo "Docker Root Dir: $home";;
(volume) echo 'DRIVER  VOLUME NAME'; for name in $(ls "$home/volumes"); do echo "local  $name"; done;;
(inspect) shift 3; comma=; echo '['; for id; do echo "$comma"; cat "$home/$id.json"; comma=,; done; echo ']';;
(diff) cd "$home/$2" && find . -mindepth 1 -printf 'A /%P\\n';;
(export) exec {tar} -cC "$home/$2" .;;
(exec) shift 3; exec "$@";;
(pause) touch "$home/paused";;
(unpause) mv "$home/paused" "$home/resumed";;
esac"""


@dataclass
class FakeDocker:
    """The containers of a host. A directory stands for the layer of each."""

    server: SshServer
    rows: dict[str, bool] = field(default_factory=dict)

    def __post_init__(self):
        self.home = self.server.home / "docker"
        (self.home / "volumes").mkdir(parents=True)
        self.server.program("docker", _DOCKER.format(home=quote(str(self.home)), tar=TAR))
        self.server.program("sync", "")
        self._write_lists()

    def add(self, name, *mounts, running=True, app="", visible=True):
        """Add or replace a container, and return its layer. `visible`: the host sees that, as with overlay."""
        (layer := self.home / name).mkdir(exist_ok=True)
        inspected = {
            "Id": name,
            "Name": f"/{name}",
            "Config": {"Env": [f"MARATHON_APP_ID={app}"] if app else []},
            "State": {"Running": running, "Pid": 0},
            "GraphDriver": {"Data": {"UpperDir": str(layer)} if visible else None},
            "Mounts": list(mounts),
        }
        (self.home / f"{name}.json").write_text(json.dumps(inspected))
        self.rows[name] = running
        self._write_lists()
        return layer

    def make_volume(self, name, inside="/data"):
        fill(path := self.home / "volumes" / name / "_data")
        return {"Name": name, "Driver": "local", **bind(path, inside)}

    def _write_lists(self):
        (self.home / "all").write_text("".join(f"{name}|{name}|||||\n" for name in self.rows))
        (self.home / "running").write_text("".join(f"{name}|{name}|||||\n" for name in self.rows if self.rows[name]))


def bind(path, inside="/data", *, writable=True):
    return {"Source": str(path), "Destination": inside, "RW": writable}


def fill(directory):
    directory.mkdir(parents=True)
    (directory / "rows").write_text("saved")
    return directory


@pytest.fixture
def dockers(fleet):
    return [FakeDocker(server) for server in fleet.servers.values()]


@pytest.fixture
def docker(dockers):
    return dockers[0]


@pytest.fixture
def part(fleet, dockers, monkeypatch):
    marathon = SimpleNamespace(find={}.get, apps_with_tasks=list, pods=list)
    monkeypatch.setattr(Marathon, "of", lambda site: nullcontext(marathon))
    with fleet.hosts() as hosts:
        yield DataPart(hosts, BackupSelection())


@pytest.fixture
def store(tmp_path):
    return tmp_path / "store"


def with_backups(part, **values):
    site = part.site.model_copy(update={"backups": part.site.backups.model_copy(update=values)})
    return DataPart(replace(part.hosts, site=site), part.selection)


def test_each_place_has_one_fate(part, docker, tree, store):
    website, cache = fill(tree / "www"), fill(tree / "cache")
    docker.add("web", bind(website, writable=False), bind(cache, "/cache"), bind("/proc", "/host"), bind("/tmp", "/t"))
    docker.add("mesos-1", docker.make_volume(ANONYMOUS), running=False, app="/retired")
    docker.make_volume("unused")
    part = with_backups(part, exclude=("container:web:/cache",))
    manifest = saved(part, store).manifest
    frame = tabulate_fates(part.saver.fates, part.saver.usage).frame
    assert [(row.owner, Path(row.path).name, row.fate) for row in frame.itertuples()] == [
        ("container:web", "tmp", "not saved"),
        ("container:web", "www", "saved"),
        ("volume:unused", "_data", "saved"),
        ("container:web", "cache", "excluded"),
        ("/retired", "data)", "disposable"),
        ("/retired", "the container's own files", "disposable"),
        ("container:web", "proc", "disposable"),
        ("container:web", "the container's own files", "disposable"),
    ]
    assert (str(frame["size"].dtype), frame["size"].notna().sum()) == ("Int64", 2)
    assert manifest.health("data").lacks["data node1:/tmp"].endswith("or add container:web:/tmp to backups.exclude")
    assert ANONYMOUS in manifest.uncovered[0]


def test_200_containers_take_as_many_executions_as_2(part, docker, tree, monkeypatch):
    executions, execute = [], SshSession.execute
    monkeypatch.setattr(SshSession, "execute", lambda *given, **more: executions.append(1) or execute(*given, **more))
    counts = []
    for numbers in (range(2), range(2, 200)):
        for number in numbers:
            mounts = bind(fill(tree / str(number))), docker.make_volume(f"{number:064}", "/v")
            fill(docker.add(f"c{number}", *mounts) / "opt")
        executions.clear()
        part.preview()
        counts.append(len(executions))
    assert (len(part.saver.usage), counts[1]) == (600, counts[0])


def test_a_container_gets_its_data_back_once_it_is_stopped(part, docker, tree, store):
    mounts = bind(fill(tree / "db")), docker.make_volume(ANONYMOUS, "/v")
    docker.add("postgres", *mounts)
    backup = saved(part, store)
    files = [Path(mount["Source"], "rows") for mount in mounts]
    for file in files:
        file.write_text("damaged")
    with pytest.raises(CheckFailed, match="docker stop postgres"):
        restored(part, backup)
    docker.add("postgres", *mounts, running=False)
    restored(part, backup)
    assert [file.read_text() for file in files] == ["saved", "saved"]


@pytest.mark.parametrize("visible", [True, False], ids=["overlay", "devicemapper"])
def test_a_layer_is_saved_without_its_logs(part, docker, tree, store, visible):
    layer = docker.add("tracker", running=False, visible=visible)
    fill(layer / "opt/it's one")
    (layer / "opt/server.log").write_text("line")
    backup = saved(part, store)
    assert (backup.manifest.complete, part.compare(backup)) == (True, ())
    (layer / "opt/it's one/rows").write_text("later")
    assert (part.compare(backup), "--data container:tracker --into PATH" in part.plan(backup).notes[0]) == ((), True)
    assert DataPart(part.hosts, BackupSelection(data=("container:tracker",))).compare(backup)[0].obstacle
    restored(DataBeside(part.hosts, BackupSelection(data=("container:tracker",)), str(tree / "copy")), backup)
    assert [path.read_text() for path in (tree / "copy").rglob("*") if path.is_file()] == ["saved"]


def test_a_layer_is_listed_again_for_its_copy(part, docker, store):
    (directory := docker.add("level") / "db").mkdir()
    (directory / "000005.ldb").write_text("rows")
    entry = DumpParameters(command=f"cd {quote(str(directory))}; mv 000005.ldb 000009.ldb", dump="/db", database="/db")
    backup = saved(with_backups(part, before_copy={"container:level": entry}), store)
    assert (backup.manifest.complete, b"000009.ldb" in backup.read(backup.names("data/")[0])) == (True, True)


@pytest.mark.parametrize(("name", "is_loss"), [("sess_1", False), ("app.db", True)])
def test_an_emptied_layer_is_a_loss_only_with_a_database(part, docker, store, name, is_loss):
    (file := docker.add("web") / name).write_text("rows")
    saved(part, store)
    file.unlink()
    assert bool(saved(part, store).manifest.health("data").empty) is is_loss


def test_a_database_with_a_collation_of_its_app_is_named_by_the_proof(part, docker, notes, store):
    (docker.server.home / "bin/tar").unlink()
    with closing(sqlite3.connect(notes.with_name("own"))) as database:
        database.create_collation("own", lambda *_: 0)
        database.executescript("CREATE TABLE t (a COLLATE own PRIMARY KEY); INSERT INTO t VALUES ('a')")
    assert (
        "1 database of SQLite passed the integrity check; only its app can check" in part.prove(saved(part, store)).text
    )


def test_a_silent_docker_sends_last_to_the_earlier_backup(part, docker, tree, store):
    docker.add("postgres", bind(fill(tree / "db")))
    earlier = saved(part, store)
    docker.server.program("docker", "exit 1")
    assert not saved(part, store).manifest.complete
    assert Store.open(store).find("last", parts=["data"]).id == earlier.id


def test_a_removed_container_is_named_and_is_no_lack(part, docker, tree, store):
    docker.add("postgres", bind(fill(tree / "db")))
    saved(part, store)
    (docker.home / "all").write_text("")
    manifest = saved(part, store).manifest
    assert manifest.complete
    assert f"node1:{tree}/db" in manifest.uncovered[0]


def test_what_vanishes_during_the_backup_is_no_lack(part, docker, tree, store):
    docker.add("job", bind(fill(tree / "a"), "/a"), bind(fill(tree / "b"), "/b"))
    docker.server.program("tar", f'rm -rf {quote(str(tree / "b"))}; exec {TAR} "$@"')
    manifest = saved(part, store).manifest
    assert (manifest.complete, manifest.health("data").holds) == (True, {f"data node1:{tree}/a"})
    assert [item.fate for item in part.saver.fates.fates if item.copy] == ["saved", "vanished"]


@pytest.fixture
def notes(docker, tree):
    """A database of SQLite whose name does not tell, which is written just after each copy, unless it is paused."""
    file = fill(tree / "notes") / "notebook"
    with closing(sqlite3.connect(file)) as database:
        database.executescript("CREATE TABLE t (a); CREATE INDEX i ON t (a); INSERT INTO t VALUES (randomblob(9000))")
    docker.add("notes", bind(file.parent))
    write = f"[ -e {quote(str(docker.home))}/paused ] || touch -d '1 hour ago' {quote(str(file))}"
    docker.server.program("tar", f'{TAR} "$@"; {write}')
    return file


def test_a_database_that_changes_makes_the_backup_partial(part, notes, store):
    backup = saved(part, store)
    (reason,) = backup.manifest.health("data").lacks.values()
    assert "notebook changed" in reason
    assert "give container:notes a command that dumps it in backups.before_copy, or a time in backups.pause" in reason
    assert "may be corrupt" in part.plan(backup).notes[0]


def test_a_growing_log_is_named_and_is_no_lack(part, docker, tree, store):
    (log := fill(tree / "web") / "access.log").write_bytes(bytes(1 << 20))
    docker.add("web", bind(log.parent))
    docker.server.program("grow", f"echo line >> {quote(str(log))}")
    docker.server.program("tar", f'exec {TAR} --checkpoint=20 --checkpoint-action=exec=grow "$@"')
    manifest = saved(part, store).manifest
    assert manifest.complete
    assert "access.log: file changed as we read it" in manifest.parts["data"]["text"]


def test_a_pause_gives_a_whole_copy_and_ends(part, docker, notes, store):
    assert saved(with_backups(part, pause={"container:notes": 60}), store).manifest.complete
    assert ((docker.home / "paused").exists(), (docker.home / "resumed").exists()) == (False, True)


def test_a_pause_ends_with_its_time(part, docker, notes, store):
    wait = f"while [ -e {quote(str(docker.home))}/paused ]; do sleep 0.1; done"
    docker.server.program("tar", f"""{TAR} "$@"; {wait}; touch -d '1 hour ago' {quote(str(notes))}""")
    manifest = saved(with_backups(part, pause={"container:notes": 1}), store).manifest
    assert "raise the 1 s of container:notes in backups.pause" in manifest.shortcomings["data"]


@pytest.mark.parametrize(
    ("command", "database", "reason"),
    [
        ("cp notebook dump", "/data/notebook", None),
        ("cp notebook dump", "/data", None),
        ("cp notebook dump", "/data/other", "stands only for /data/other"),
        ("true", "/data/notebook", "has not written /data/dump"),
        ("echo no room >&2; false; cp notebook dump", "/data/notebook", "no room"),
    ],
)
def test_a_command_must_leave_a_dump_of_the_changed_database(part, notes, store, emitted, command, database, reason):
    entry = DumpParameters(command=f"cd {quote(str(notes.parent))}; {command}", dump="/data/dump", database=database)
    part = with_backups(part, before_copy={"container:notes": entry})
    manifest = saved(part, store).manifest
    assert manifest.complete if reason is None else reason in manifest.shortcomings["data"]
    results = [event["status"] for event in emitted if "summary" in event]
    assert results == ["failed" if "false" in command else "changed"]


def test_a_misspelt_owner_is_named(part, notes, store, emitted):
    saved(with_backups(part, pause={"container:notse": 60, "container:notes": 60}), store)
    assert "backups.pause names container:notse, which the cluster does not have" in str(emitted)


@pytest.mark.parametrize("is_intact", [True, False])
def test_the_proof_checks_sqlite(part, docker, notes, store, is_intact):
    (docker.server.home / "bin/tar").unlink()
    if not is_intact:
        with notes.open("r+b") as file:
            os.pwrite(file.fileno(), bytes(4096), 8192)
    backup = saved(part, store)
    outcome = part.prove(backup)
    assert (list_provable(backup.manifest), outcome.holds) == ({"data"}, is_intact)
    assert is_intact or str(notes) in outcome.text


def test_hard_links_come_back(part, docker, tree, store):
    data = fill(tree / "mail")
    (data / "twin").hardlink_to(data / "rows")
    docker.add("mail", bind(data), running=False)
    backup = saved(part, store)
    (data / "twin").unlink()
    shutil.copy2(data / "rows", data / "twin")
    restored(part, backup)
    assert (data / "twin").samefile(data / "rows")


def test_a_link_to_itself_does_not_block_a_mount_point(part, docker, tree, store):
    data = fill(tree / "disk")
    (data / "loop").symlink_to("loop")
    docker.add("db", bind(data), running=False)
    docker.server.program("df", f"echo; echo ext4 9 9 {10**9} 9 9 {quote(str(data))}")
    backup = saved(part, store)
    (data / "rows").write_text("later")
    restored(part, backup)
    assert (data / "rows").read_text() == "saved"


@pytest.mark.parametrize("is_new", [True, False])
def test_a_new_directory_is_labelled_for_containers(part, docker, tree, store, monkeypatch, is_new):
    data = fill(tree / "db")
    docker.add("db", bind(data), running=False)
    backup = saved(part, store)
    shutil.rmtree(data) if is_new else (data / "rows").write_text("later")
    monkeypatch.setattr("runbook.steps.labels.is_switched_on", lambda host, name: True)
    docker.server.program("getenforce", "echo Enforcing")
    docker.server.program("stat", f'[ "$2" != %C ] && exec {shutil.which("stat")} "$@"; echo u:object_r:usr_t:s0')
    docker.server.program("chcon", f'echo "$@" >> {quote(str(docker.home))}/labelled')
    (docker.home / "labelled").touch()
    restored(part, backup)
    assert ("-t svirt_sandbox_file_t" in (docker.home / "labelled").read_text()) is is_new


@pytest.fixture
def shared(dockers, tree, tmp_path, monkeypatch):
    """A directory that both hosts mount from one server, and that a stopped container has on each."""
    data = fill(tree / "export/uploads")
    escaped = str(data.parent).replace(" ", "\\040")
    (tmp_path / "mounts").write_text(f"/dev/vda1 / xfs rw 0 0\nfiler:/export {escaped} nfs4 rw,addr=192.0.2.9 0 0\n")
    monkeypatch.setattr(disks, "MOUNTS", str(tmp_path / "mounts"))
    for docker in dockers:
        docker.add("shop", bind(data), running=False)
    return data


def test_a_shared_directory_is_saved_once_and_its_users_count_on_all_hosts(part, dockers, shared, store):
    backup = saved(part, store)
    assert backup.names("data/") == [f"data/node1{shared}.tar"]
    (shared / "rows").write_text("later")
    dockers[1].add("other", bind(shared))
    with pytest.raises(CheckFailed, match="`docker stop other` on node2"):
        restored(part, backup)


def test_a_shared_directory_of_an_earlier_backup_is_restored_once(part, shared, store):
    with Store.create(store).writer("loopback", Recipients()) as writer:
        for host in ("node1", "node2"):
            (shared / "rows").write_text(host)
            archive = subprocess.check_output(["tar", "-c", "--numeric-owner", "."], cwd=shared)
            writer.add(f"data/{host}{shared}.tar", [archive], host=host, path=str(shared), apps=["/shop"])
        backup = writer.finish()
    assert len(restored(part, backup).differences) == 1
    assert (shared / "rows").read_text() == "node1"
