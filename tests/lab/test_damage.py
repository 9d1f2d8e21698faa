"""The table of damage: restores onto targets that are absent, outdated, corrupt, half restored, or on a dead host.

Each case runs the real command on an encrypted backup. It ends with the data back, as the readers in `damage/` see it,
or the command refuses before any change and prints what to do.
"""

import shutil
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from rehearsal import Lab
from runbook.site import Site
from tests.lab.damage import images
from tests.lab.damage.database import Database
from tests.lab.damage.files import Data, Settings
from tests.lab.damage.images import Images
from tests.lab.damage.scene import Scene
from tests.lab.damage.scheduling import BACK, FILES, FRONT, Apps, Schedule, Znodes
from tests.lab.damage.target import HOME
from tests.soak.cluster import Cluster
from tests.soak.schedule import HOSTS
from tests.support.lab.asking import wait_for
from tests.support.lab.backup_commands import Ended, Operator
from tests.support.lab.chapters import is_settled, run_notebook
from tests.support.paths import CHECKOUT

pytestmark = pytest.mark.long(part="backups")

Action = Callable[[Any], object]

# fmt: off
COLUMNS =            ("absent",                  "outdated",                     "corrupt")
DAMAGE: dict[str, tuple[Action | None, ...]] = {
    "configuration": (Settings.remove,           Settings.edit_files,            Settings.fill_with_garbage),
    "mesos":         (Schedule.remove,           Schedule.move_the_window,       None),
    "registry":      (Images.delete_directories, Images.push_other_images,       Images.overwrite_and_cut_blobs),
    "database":      (Database.remove,           Database.change_rows_and_views, Database.overwrite_table_files),
    "data":          (Data.remove,               Data.edit_and_add_files,        Data.flip_bytes_and_replace_directory),
    "apps":          (Apps.remove,               Apps.deploy_another_release,    Apps.add_a_field_and_jam_a_deployment),
    "znodes":        (Znodes.remove,             Znodes.change_and_add_znodes,   Znodes.fill_with_garbage),
}
"""Corrupt has no meaning for `mesos`: a master accepts no invalid schedule, and does not start on a corrupt log."""

HALF_RESTORED = [
    # part            the damage                      the restore is killed when the target
    ("configuration", Settings.edit_files,            Settings.has_a_file_back),
    ("mesos",         Schedule.move_the_window,       Schedule.has_the_window_back),  # one request: it has no half
    ("registry",      Images.overwrite_and_cut_blobs, Images.is_repairing),
    ("registry",      Images.push_other_images,       Images.has_some_tags),
    ("database",      Database.change_rows_and_views, Database.is_loading),
    ("database",      Database.change_rows_and_views, Database.has_switched_a_table),
    ("database",      Database.change_rows_and_views, Database.has_some_views),
    ("data",          Data.edit_and_add_files,        Data.is_unpacking),
    ("data",          Data.edit_and_add_files,        Data.has_switched_one_directory),
    ("apps",          Apps.deploy_another_release,    Apps.has_one_app_back),
    ("apps",          Apps.add_a_field,               Apps.has_deleted_the_app),
]
HALF_RESTORED_ZNODES = [Znodes.is_blocked, Znodes.is_deleting, Znodes.is_writing]

DEAD_HOST = {
    # part           the refusal prints; None: it is restored on the hosts that are left
    "configuration": None,
    "mesos":         None,
    "registry":      "Next: .*chapter 7",
    "database":      "Next: .*chapter 6",
    "data":          f"Next: .*[Bb]ring {HOME} back",
    "apps":          None,
    "znodes":        "Next: .*[Bb]ring the host back",
}
# fmt: on

KINDS = {"configuration": Settings, "mesos": Schedule, "registry": Images, "database": Database, "data": Data}
KINDS |= {"apps": Apps}
"""The parts of a whole restore. The znodes need a Marathon that is stopped."""


def damage(scene: Scene, column: str, *parts: str) -> None:
    """Do the damage of a column to these parts, or to all."""
    for part in parts or scene.saved:
        if action := DAMAGE[part][COLUMNS.index(column)]:
            action(scene[part])
            # Reading the registry would empty the cache that hides its damage.
            assert part == "registry" or scene[part].read() != scene.saved[part]


def check_rerun(killed: Ended, rerun: Ended) -> None:
    assert rerun.status == 0
    assert len(killed.made) == 1
    assert [step["backup"] for step in rerun.undo if step["backup"] not in rerun.made] == killed.made


@pytest.fixture(scope="module")
def cluster(request: pytest.FixtureRequest, lab: Lab, site: Site) -> Iterator[Cluster]:
    if not is_settled(site):
        request.getfixturevalue("rolled_out")
    yield Cluster(lab)
    wait_for(lambda: is_settled(site))


@pytest.fixture(scope="module")
def filled(cluster: Cluster) -> Iterator[Scene]:
    targets = {part: kind(cluster) for part, kind in KINDS.items()}
    try:
        yield Scene(targets)
    finally:
        for target in reversed(targets.values()):
            target.remove()


@pytest.fixture(scope="module")
def backed_up(filled: Scene, site: Site, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A directory with a backup of the filled cluster, and its key."""
    operator = Operator.with_new_key(site.file, tmp_path_factory.mktemp("backed-up"))
    assert operator.back_up("--without", "software", "--data", FILES, "--lock-tables").status == 0
    return operator.directory


@pytest.fixture
def scene(filled: Scene) -> Scene:
    filled.repair()
    return filled


@pytest.fixture
def operator(backed_up: Path, site: Site, tmp_path: Path) -> Iterator[Operator]:
    """An operator with a copy of that directory, in which no other case has left backups or an unfinished restore."""
    directory = shutil.copytree(backed_up, tmp_path / "operator")
    yield Operator(site.file, directory)
    shutil.rmtree(directory / "store/files")


# absent, outdated, corrupt


@pytest.mark.parametrize("column", COLUMNS)
def test_all_parts_come_back(scene: Scene, operator: Operator, column: str) -> None:
    damage(scene, column)
    if column == "corrupt":
        assert operator.restore("--yes").refused(f"locks {BACK}.*cancel it in Marathon")
        scene["apps"].cancel_deployments()
    assert operator.restore("--yes").status == 0
    assert scene.read() == scene.saved


def test_a_table_that_cannot_be_saved_needs_its_own_approval(scene: Scene, operator: Operator) -> None:
    damage(scene, "corrupt", "database")
    before = scene["database"].read()
    ended = operator.restore("--only", "database", "--approve", "restore-database")
    assert ended.refused("--approve restore-unsaved")
    assert ended.prints("damage.visits")
    assert scene["database"].read() == before


def test_a_stale_trigger_costs_no_table(scene: Scene, operator: Operator) -> None:
    database = scene["database"]
    database.sql("ALTER TABLE damage.orders CHANGE text renamed TEXT")
    checksums = database.sql(question := "CHECKSUM TABLE damage.orders, damage.places, damage.visits")
    assert operator.back_up("--only", "database", "--lock-tables").status == 0
    damage(scene, "outdated", "database")
    ended = operator.restore("--only", "database", "--yes")
    assert database.sql(question) == checksums
    assert len(database.sql("SELECT saved FROM damage.view_0")) == 2
    assert ended.status == 1
    assert ended.prints("trigger damage.ordered: .*cannot be restored")


def test_a_running_app_stops_the_restore_before_the_database(scene: Scene, operator: Operator) -> None:
    scene["apps"].put(FILES, instances=1)
    damage(scene, "outdated", "database", "data")
    before = scene.read()
    assert operator.restore(mode="plan").prints("scale it to 0")
    assert operator.restore("--yes").refused(f"{FILES} has a task.*scale it to 0")
    assert scene.read() == before


# half restored


@pytest.mark.parametrize(("part", "harm", "stage"), HALF_RESTORED)
def test_a_killed_restore_is_finished(scene: Scene, operator: Operator, part: str, harm: Action, stage: Action) -> None:
    harm(scene[part])
    # Data and blobs need no copy for undoing. With these two, each run makes one, and goes on after `mesos`.
    scene["mesos"].move_the_window()
    options = "--only", ",".join(sorted({part, "mesos", "data"} if part == "mesos" else {part, "mesos"})), "--yes"
    killed = operator.killed_restore(*options, part=part, when=lambda: stage(scene[part]))
    if stage in (Database.has_switched_a_table, Data.has_switched_one_directory):
        scene["apps"].delete(FRONT)
        assert operator.restore("--apps", FRONT, "--yes").refused(f"[Ff]inish its restore first: --only {part}")
        options = *options, "--apps", FRONT
    check_rerun(killed, operator.restore(*options))
    assert scene.read() == scene.saved
    if part == "data":
        assert scene["data"].moved_aside() == ["later", "later"]


def test_a_whole_restore_is_killed_twice_finished_and_undone(scene: Scene, operator: Operator) -> None:
    damage(scene, "outdated")
    before, database = scene.read(), scene["database"]

    stored = set(operator.directory.glob(files := "store/files/*/*"))
    saving = operator.killed_restore("--yes", part="", when=lambda: set(operator.directory.glob(files)) - stored)
    assert not saving.made
    assert scene.read() == before

    with database.in_use():
        assert operator.restore("--yes").refused("damage.places could not be locked")
    assert scene.read() == before

    killed = operator.killed_restore("--yes", part="database", when=database.has_switched_a_table)
    rerun = operator.restore("--yes")
    check_rerun(killed, rerun)
    assert scene.read() == scene.saved

    for step in rerun.undo:
        assert operator.restore(*(f"--{option}={value}" for option, value in step.items()), "--yes").status == 0
    assert scene.read() == before | {"data": scene.saved["data"]}
    assert scene["data"].moved_aside() == ["later", "later"]


class TestZnodes:
    """Marathon is stopped once for all cases. Afterwards it must start on the restored state, and keep all tasks."""

    @pytest.fixture(scope="class")
    @staticmethod
    def filled(cluster: Cluster, site: Site) -> Iterator[Scene]:
        def tasks() -> set[str]:
            wait_for(lambda: is_settled(site))
            return {task["id"] for task in wait_for(lambda: cluster.marathon("/v2/tasks"))["tasks"]}

        before = tasks()
        with Znodes.of_stopped_marathon(cluster) as znodes:
            yield (scene := Scene({"znodes": znodes}))
            scene.repair()
            znodes.remove_further_znodes()
        assert tasks() == before

    @pytest.fixture(scope="class")
    @staticmethod
    def backed_up(filled: Scene, site: Site, tmp_path_factory: pytest.TempPathFactory) -> Path:
        operator = Operator.with_new_key(site.file, tmp_path_factory.mktemp("znodes"))
        assert operator.back_up("--only", "znodes").status == 0
        return operator.directory

    @pytest.mark.parametrize("column", COLUMNS)
    def test_they_come_back(self, scene: Scene, operator: Operator, column: str) -> None:
        damage(scene, column)
        assert operator.restore("--only", "znodes", "--yes").status == 0
        assert scene.read() == scene.saved
        assert not scene["znodes"].is_blocked()

    @pytest.mark.parametrize("stage", HALF_RESTORED_ZNODES)
    def test_a_killed_restore_is_finished(self, scene: Scene, operator: Operator, lab: Lab, stage: Action) -> None:
        damage(scene, "outdated")
        options = "--only", "znodes", "--yes"
        killed = operator.killed_restore(*options, part="znodes", when=lambda: stage(scene["znodes"]))
        if stage is not Znodes.is_blocked:
            assert all(lab.exec(node, "systemctl start marathon").status != 0 for node in lab.nodes)
        check_rerun(killed, operator.restore(*options))
        assert scene.read() == scene.saved
        assert not scene["znodes"].is_blocked()


# format 1


def test_a_backup_of_format_1_comes_back(cluster: Cluster, site: Site, tmp_path: Path) -> None:
    """The README beside the backup lists its content. Its znodes belong to another cluster."""
    operator = Operator(site.file, shutil.copytree(CHECKOUT / "tests/payloads/backups/c3f020c", tmp_path / "old"))
    database, apps, registry = Database(cluster), Apps(cluster), Images(cluster)
    try:
        selection = "--only", "mesos,registry,database,data", "--apps", "/fixture", "--hosts", "node2"
        selection += "--of-site", "lab"  # a second lab has another name
        assert operator.restore(*selection, "--yes").status == 0
        rows = database.sql("SELECT id, name, weight + 0e0, raw FROM fixture.orders ORDER BY id")
        assert rows == [(1, "plain", 1.5, b"\0\xff"), (2, "订单", 1234570, None)]  # format 1 has rounded 1234567
        assert database.sql("SELECT fixture.twice(id) FROM fixture.heavy") == [(4,)]
        assert "GRANT SELECT ON `fixture`.*" in str(database.sql("SHOW GRANTS FOR fixture"))
        files = "cd /srv/fixture; stat -c '%a %u %g' orders; cat link sub/订单 /etc/docker/fixture"
        assert cluster.run("node2", files).splitlines() == ["640 999 998", "order", "nested", "setting"]
        app = apps.all()["/fixture"]
        assert (app["env"], app["tasksRunning"]) == ({"SHOP": "open"}, 1)
        registry.restart()
        manifest = min(operator.directory.glob("store/backups/*/manifest.json")).read_text()
        assert [digest.replace(":", "/") in manifest for digest in registry.pull("fixture/tiny", "1")] == [True] * 3
        assert operator.restore(*selection, mode="verify").status == 0
        audited = database.sql("INSERT INTO fixture.orders (id) VALUES (3)", "SELECT id FROM fixture.audit ORDER BY id")
        assert audited == [(1,), (2,), (3,)]
    finally:
        apps.delete("/fixture")
        database.sql("DROP DATABASE IF EXISTS fixture", "DROP USER IF EXISTS fixture")
        cluster.run("node2", "rm -rf /srv/fixture* /etc/docker/fixture")
        cluster.run(HOME, f"rm -rf {images.FILES}/repositories/fixture")
        registry.restart()


# on a dead host


def test_dumps_count_while_another_host_is_unreachable(scene: Scene, operator: Operator, cluster: Cluster) -> None:
    database = scene["database"]
    cluster.run("node3", f"iptables -w -I {(rule := 'INPUT -p tcp --dport 22 -j REJECT')}")
    try:
        damage(scene, "outdated", "database")
        newer = database.read()
        partial = operator.back_up("--only", "configuration,database", "--lock-tables")
        assert (partial.status, len(partial.made)) == (1, 1)
        assert operator.prune("--keep", "0d", "--yes", "--last-copies").status == 0
        assert len(operator.backups()) == 2
        database.remove()
        assert operator.restore("--only", "database", "--yes").status == 0
        assert database.read() == newer
    finally:
        cluster.run("node3", f"iptables -w -D {rule}")


def test_a_dead_host(
    scene: Scene, operator: Operator, cluster: Cluster, lab: Lab, site: Site, subtests: pytest.Subtests, tmp_path: Path
) -> None:
    """The host of MySQL, the registry and the data loses its power. When it is back, one restore does the rest."""
    left = tuple(host for host in HOSTS if host != HOME)
    settings = Settings(cluster)
    settings.hosts = left
    damage(scene, "outdated", *(part for part in KINDS if part != "apps"))
    damage(scene, "absent", "apps")
    lab.kill(lab.node(HOME))
    try:
        before = settings.read(), scene["mesos"].read(), scene["apps"].read()  # waits for new leaders
        with subtests.test("all parts"):
            assert operator.restore("--yes").refused("restore the rest: --without")
            assert (settings.read(), scene["mesos"].read(), scene["apps"].read()) == before
        for part in filter(DEAD_HOST.get, KINDS):
            with subtests.test(part):
                assert operator.restore("--only", part, "--yes").refused(DEAD_HOST[part])
        with subtests.test("the rest"):
            rest = ",".join(part for part, refusal in DEAD_HOST.items() if refusal is None)
            ended = operator.restore("--only", rest, "--apps", f"{BACK},{FRONT},{FILES}", "--yes")
            assert ended.status == 1
            assert ended.prints(f"then restore with --hosts {HOME}")
            assert settings.read() == {host: scene.saved["configuration"][host] for host in left}
            assert (scene["mesos"].read(), scene["apps"].read()) == (scene.saved["mesos"], scene.saved["apps"])
        with subtests.test("znodes"), Znodes.of_stopped_marathon(cluster, left) as znodes:
            state = znodes.read()
            assert operator.restore("--only", "znodes", "--yes").refused(DEAD_HOST["znodes"])
            assert znodes.read() == state
    finally:
        lab.start(lab.node(HOME))
        run_notebook(1, tmp_path / "zookeeper", site.file, "apply")  # the only service that does not start by itself
        wait_for(lambda: is_settled(site))
        scene["database"].connect().close()
    assert operator.restore("--yes").status == 0
    assert scene.read() == scene.saved
