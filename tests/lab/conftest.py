"""The lab, and a cluster on it, for all tests on nodes.

The lab stays up after the tests, so that the next run finds it (RUNBOOK_LAB_KEEP=0 takes it down). All chapters are
rolled out once. A module that breaks the cluster repairs it, so that modules can be run alone and in any order.
"""

import itertools
import os
from collections.abc import Iterator
from pathlib import Path

import pytest

import rehearsal as labs
from rehearsal import Lab
from runbook.engine.gates.consent import Consent
from runbook.run.chapter import Chapter
from runbook.site import Site
from runbook.steps import services
from tests.support.lab.asking import Ask
from tests.support.lab.chapters import (
    BRIEFLY,
    NOTEBOOKS,
    Journal,
    Open,
    Operate,
    Rollouts,
    as_one_rollout,
    changed,
    is_settled,
    recording,
    reviewed,
    run_notebook,
)

ORDER = (
    *("test_lab", "test_core", "test_resume"),
    *("test_rollout_nodes", "test_bastion", "test_zookeeper_nodes", "test_mesos", "test_marathon", "test_docker_nodes"),
    *("test_mysql", "test_registry", "test_registry_web_nodes", "test_adopt_nodes", "test_drift"),
    *("test_set_a_flag", "test_rollback_nodes", "test_facts_nodes"),
    "test_upgrade",
    *("test_own_apps_nodes", "test_one_app", "test_own_cluster", "test_reviewed_plan", "test_planned_writes"),
    *("test_own_procedure", "test_tutorial", "test_benchmarks_nodes"),
    "test_backup_nodes",
    *("test_backup_parts_nodes", "test_backup_faults_nodes"),
    *("test_restore_into_nodes", "test_binary_log"),
    *("test_damage", "test_troubles", "test_endings", "test_failures"),
    *("test_six_commands", "test_nightly"),
    "test_prometheus",
    "test_off_site",
    "test_export_nodes",
    "test_export_survey_nodes",
    "test_export_move",
    "test_export_behaviour",
    "test_export_reach",
    "test_zookeeper_archive",
    "test_software_nodes",
    *("test_operations", "test_drain", "test_drills", "test_move_registry", "test_members"),
    "test_markers",  # its restarts of Docker make the next daily check report the apps that they end
    "test_fleet_nodes",
    "test_access",
    "test_rotate_secret",
    "test_handover",
    "test_prune_registry",
    "test_patch_hosts",
    *("test_lost_disk", "test_rebuild", "test_layouts", "test_by_hand", "test_notebook_commands"),
)
"""Modules that recreate nodes come before and after those that share the cluster."""

TIMEOUT = 1500
"""Seconds for one test with its fixtures: the first test that needs the cluster waits for four rollouts."""

ROLLOUTS = {"plan": "plan", "first": "apply", "second": "apply", "verify": "verify"}
"""The mode of each rollout."""


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Mark the tests on nodes, and bring them into order. Others stay where they are."""
    config.hook.pytest_deselected(items=[item for item in items if not _fits_its_layout(item)])
    items[:] = filter(_fits_its_layout, items)
    here = Path(__file__).parent
    places = [place for place, item in enumerate(items) if item.path.parent == here]
    ordered = sorted((items[place] for place in places), key=lambda item: ORDER.index(item.path.stem))
    for place, item in zip(places, ordered, strict=True):
        items[place] = item
        item.add_marker(pytest.mark.lab)
        item.add_marker(pytest.mark.timeout(TIMEOUT))


def _fits_its_layout(item: pytest.Item) -> bool:
    marker = item.get_closest_marker("layouts")
    return marker is None or item.callspec.params["inspector"] in marker.args


@pytest.fixture(scope="session")
def lab() -> Iterator[Lab]:
    """A lab of three nodes that answer, with the profile of the document's hosts."""
    os.environ.pop("RUNBOOK_LAB_PROFILE", None)  # tests bring it up again, and expect it unchanged
    with labs.up() as running:
        yield running
    if os.environ.get("RUNBOOK_LAB_KEEP") == "0":
        labs.down()


@pytest.fixture(scope="session")
def ask(lab: Lab) -> Ask:
    """Run a script on a node, without SSH, and return its output. If the script fails, so does the test."""

    def run(node: labs.Node, script: str) -> str:
        output = lab.exec(node, script)
        assert output.status == 0, f"{node.name}: {script}\n{output.stdout}{output.stderr}"
        return output.stdout.strip()

    return run


@pytest.fixture(scope="session")
def site_file(lab: Lab, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The parameters of the shared cluster: those of the lab, a short watch, and the masters' flag of `rolled_out`."""
    allowed = {"master": {"allowed_flags": ["slave_ping_timeout"]}}
    return changed(lab.site_file, tmp_path_factory.mktemp("site"), mesos=allowed, marathon={"watch_seconds": 3})


@pytest.fixture(scope="session")
def site(site_file: Path) -> Site:
    return Site.load(site_file)


# bash reads .bashrc before the command that sshd gives it. So the node itself copies what each shell is sent.
_LISTEN = r"""
mkdir /run/received; cd /root; cp -p .bashrc /run/bashrc
sed -i '1i [ "$BASH_EXECUTION_STRING" != "/bin/sh -s" ] || exec < <(exec tee /run/received/$$ 2>/dev/null)' .bashrc
"""
_STOP_LISTENING = """
cp -p /run/bashrc /root/.bashrc; grep -LZ 'exec timeout' /run/received/* | xargs -0 cat
grep -lZ '"begin change-' /run/received/* | xargs -0 cat; rm -r /run/received
"""


@pytest.fixture(scope="session")
def rolled_out(lab: Lab, ask: Ask, site_file: Path, tmp_path_factory: pytest.TempPathFactory) -> Rollouts:
    """All chapters on new nodes, with all gates approved. Masters give up a silent slave after 15 s, not 75 s."""
    lab.reset(*lab.nodes)
    for node in lab.nodes:
        ask(node, "mkdir /etc/mesos-master; echo 3secs > /etc/mesos-master/slave_ping_timeout; touch /run/before")
    journals: dict[tuple[str, int], Journal] = {}
    changed_by_plan: dict[str, str] = {}

    def by_the_plan(chapter: int) -> Consent:
        steps = [step for number in NOTEBOOKS for step in journals["plan", number].having("step")]
        applied = [event for number in NOTEBOOKS for event in journals.get(("first", number), ())]
        return reviewed(journals["plan", chapter], steps, applied)

    for name, mode in ROLLOUTS.items():
        directory = tmp_path_factory.mktemp(name)
        with as_one_rollout(by_the_plan) if name == "first" else as_one_rollout():
            for chapter in NOTEBOOKS:
                journals[name, chapter] = run_notebook(chapter, directory / str(chapter), site_file, mode)
        if name == "first":
            received = ask(lab.node("node2"), _STOP_LISTENING)
        if mode == "plan":
            places = "/etc /opt /root /usr /var/lib/docker /var/lib/mesos /var/lib/runbook /var/lib/zookeeper"
            find = f"find {places} -xdev -cnewer /run/before 2>/dev/null || true"
            changed_by_plan = {node.name: ask(node, find) for node in lab.nodes}
            ask(lab.node("node2"), _LISTEN)
    return Rollouts(journals, changed_by_plan, received)


@pytest.fixture(autouse=True)
def steady(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """Watch started services only briefly, except in tests of starts that fail. Commands run with the real time."""
    if not request.node.get_closest_marker("failing_start"):
        monkeypatch.setattr(services, "STEADY", BRIEFLY)


@pytest.fixture
def open_chapter(site_file: Path, tmp_path: Path) -> Iterator[Open]:
    """Open chapters, by default on the shared cluster, with their records below `tmp_path`; close them at the end."""
    chapters: list[Chapter] = []

    def open_one(
        kind: type[Chapter], mode: str, site_file: Path = site_file, *, yes: bool = False, **more: bool
    ) -> Chapter:
        chapters.append(kind.open(site_file, mode=mode, approve_all=yes, **more))
        return chapters[-1]

    with recording(tmp_path):
        yield open_one
        for chapter in chapters:
            chapter.close()


@pytest.fixture
def operate(request: pytest.FixtureRequest, site: Site, tmp_path: Path) -> Operate:
    """Run notebooks on the shared cluster. One that an earlier run of the tests left in order is used as it is."""
    if not is_settled(site):
        request.getfixturevalue("rolled_out")
    numbers = itertools.count()

    def run(
        name: str | int, file: Path = site.file, mode: str = "apply", yes: bool = True, **values: object
    ) -> Journal:
        return run_notebook(name, tmp_path / f"{next(numbers)}-{name}", file, mode, yes=yes, **values)

    return run
