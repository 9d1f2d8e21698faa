"""A restart of Docker keeps what the process has, or is refused before the stop."""

from copy import deepcopy
from pathlib import Path

import pytest

from runbook.engine.change import Change
from runbook.errors import StepFailed
from runbook.hosts.facts import Unknown
from runbook.hosts.facts.docker import SETTINGS, DockerInfo
from runbook.hosts.facts.fact import Fetched
from runbook.hosts.facts.packages import ChangedFile, ChangedFiles, InstalledPackage
from runbook.hosts.facts.processes import Process
from runbook.hosts.facts.yum import Offer, OfferedPackage
from runbook.services.docker.restart import DockerRestart
from runbook.services.docker.settings import DaemonJson
from runbook.services.docker.steps import REGISTRY_DROP_IN, DockerPackage, DockerService
from runbook.services.registry.steps import docker_service
from runbook.services.registry.trust import Trust
from runbook.services.versions.docker_package import installed_docker, storage_driver
from tests.support.models.docker import add_container, running_docker
from tests.support.models.given_facts import printing
from tests.support.models.host import STARTED, ModelHost
from tests.support.recorded.zookeeper import site

PACKAGED = "/usr/lib/systemd/system/docker.service"
RESTART = Change("restart", actions=("restart",))


HOSTS = '{"hosts": ["unix:///run/docker.sock"]}'


def docker(running: str, options: str, **environment: str) -> ModelHost:
    host = running_docker(
        f"/usr/bin/docker daemon {running}", environment=environment, reports={"Storage Driver": "devicemapper"}
    )
    host.write(PACKAGED, "[Service]\nEnvironmentFile=/etc/sysconfig/docker\nExecStart=/usr/bin/docker daemon $OPTIONS")
    return host.write("/etc/sysconfig/docker", f"OPTIONS='{options}'")


def wrapped() -> ModelHost:
    return docker("", "").run(7, "/bin/sh", "-c", "start")


def unknown(fact: type) -> ModelHost:
    host = docker("", "")
    host.given[fact] = Unknown("no answer")
    return host


def with_drop_in(host: ModelHost, options: str = "-H fd://") -> ModelHost:
    return host.write(REGISTRY_DROP_IN, f"[Service]\nExecStart=\nExecStart=/usr/bin/docker daemon {options}")


@pytest.mark.parametrize(
    ("state", "message"),
    [
        (docker("-g /srv", ""), "lose --data-root=/srv"),
        (docker("--bip=10.1.0.1/24", "--bip 10.2.0.1/24"), "lose --bip=10.1.0.1/24"),
        (docker("", "-s overlay"), "switch to --storage-driver=overlay"),
        (docker("", "", HTTP_PROXY="http://proxy"), "lose HTTP_PROXY"),
        (docker("", "").unit("docker", fragment=PACKAGED), "docker.service did not start"),
        (wrapped(), "could not read the command line"),
        (unknown(Process), "could not determine"),
        (
            docker("-H fd://", "-H fd://").write(SETTINGS, HOSTS),
            "both its command and /etc/docker/daemon.json set --host",
        ),
    ],
    ids=["graph", "bridge", "storage", "proxy", "by hand", "wrapper", "unknown", "set twice"],
)
def test_docker_that_would_lose_a_setting_is_not_restarted(state: ModelHost, message: str) -> None:
    with pytest.raises(StepFailed, match=message):
        DockerRestart.of(state.facts()).guarded(RESTART)


def test_an_option_may_change_its_spelling_or_move_to_daemon_json() -> None:
    moved = '{"insecure-registries": ["a:1"]}'
    state = docker("-g /srv --insecure-registry a:1", "--graph=/srv").write(SETTINGS, moved)
    assert DockerRestart.of(state.facts()).guarded(RESTART) == RESTART


def test_a_rewritten_drop_in_is_judged_by_the_command_that_it_will_repeat() -> None:
    def rewritten(option: str) -> Change:
        state = with_drop_in(docker(option, ""), option)
        return DockerRestart.of(state.facts()).rewriting(REGISTRY_DROP_IN, RESTART, lambda entry: False)

    assert rewritten("--debug").gates == ("drop-settings",)
    with pytest.raises(StepFailed, match="differ in --data-root=/srv"):
        rewritten("-g /srv")


def engine(host: ModelHost, *, edited: bool = False) -> ModelHost:
    host.given[OfferedPackage] = Offer("24.0.9-1")
    if edited:
        host.given[ChangedFiles] = (ChangedFile("S.5....T.", "", PACKAGED),)
    return add_container(host.install("docker-engine", "1.11.1-1"), "web", "nginx:1")


def plain(*, edited: bool = False) -> ModelHost:
    return engine(docker("-H fd://", "-H fd://"), edited=edited)


@pytest.mark.parametrize("host", [unknown(Process), wrapped()], ids=["silent", "wrapper"])
def test_an_upgrade_of_an_unread_docker_is_planned_but_not_applied(host: ModelHost) -> None:
    step = DockerPackage("docker-ce", "17.03.2-1")
    change = engine(host).plan(step)
    assert change is not None
    assert change.gates == ("upgrade", "restart-docker")
    assert "an apply refuses" in change.summary
    assert [claim.probe().holds for claim in step.preconditions("node1", change)] == [False]
    assert "yum" not in step.script(change)


@pytest.mark.parametrize(
    "state",
    [docker("--log-opt splunk-token=hush-8231", ""), docker("", "", HTTP_PROXY="http://ann:hush-8231@proxy")],
    ids=["option", "proxy"],
)
def test_a_refusal_shows_no_secret(state: ModelHost) -> None:
    (obstacle,) = DockerRestart.of(state.facts()).obstacles()
    assert "hush-8231" not in obstacle


def dockerd(options: str = "", settings: str = "{}", live: str = "true", **reports: str) -> ModelHost:
    """A Docker whose process and unit have these options, and whose package is newer than the process."""
    reports = {name.replace("_", " ", 1): value for name, value in reports.items()}
    if live:
        reports["Live Restore Enabled"] = live
    host = running_docker(f"/usr/bin/dockerd {options}", reports=reports)
    for package in ("docker-ce", "docker-engine"):
        host.install(package, "20.10.24-3", int(STARTED + 50))
    return host.write(SETTINGS, settings)


LIVE = '{"live-restore": true}'
DATABASE, TASK = "db (mysql:5.7)", "mesos-S0.1 (mysql:5.7)"


@pytest.mark.parametrize(
    "step",
    [DockerService(package="docker-ce"), docker_service(site(), "a:1", Trust(True, 7, "1.13.1", live_restore=True))],
    ids=["chapter 5", "chapter 7"],
)
@pytest.mark.parametrize(
    ("state", "containers", "ended"),
    [
        (dockerd(settings=LIVE), [DATABASE], []),
        (dockerd("--live-restore"), [DATABASE], []),
        (dockerd(settings=LIVE), [DATABASE, TASK], [TASK]),
        (dockerd(), [DATABASE], [DATABASE]),
        (dockerd(settings='{"live-restore": false}'), [DATABASE], [DATABASE]),
        (dockerd("--live-restore=false"), [DATABASE], [DATABASE]),
        (dockerd("--config-file /etc/other.json", LIVE), [DATABASE], [DATABASE]),
        (dockerd(settings=LIVE, live="false"), [DATABASE], [DATABASE]),
        (dockerd(settings=LIVE, live=""), [DATABASE], [DATABASE]),
    ],
    ids=["file", "option", "task", "removed", "off", "option off", "other file", "not yet", "not reported"],
)
def test_live_restore_spares_only_containers_that_both_daemons_keep(
    step: DockerService, state: ModelHost, containers: list[str], ended: list[str]
) -> None:
    host = deepcopy(state)
    for container in containers:
        add_container(host, container.split()[0], "mysql:5.7")
    change = host.plan(step)
    assert change is not None
    gates = ("restart-docker",) if ended else ()
    if "live-restore" in DaemonJson.of(host.facts()).waiting:
        gates += ("activate-foreign-flags",)
    assert (change.actions, change.gates) == (("restart",), gates)
    assert [container for container in containers if container in change.consequence] == ended


def test_live_restore_is_not_counted_on_if_the_settings_are_rewritten() -> None:
    state = add_container(dockerd(settings=LIVE), "db")
    change = state.plan(DockerService(package="docker-ce"), SETTINGS)
    assert change is not None
    assert change.gates == ("restart-docker",)


def test_the_package_of_docker_23_needs_overlay_in_the_next_start() -> None:
    def upgrade(options: str = "", settings: str = "{}") -> Change | None:
        return dockerd(options, settings, Storage_Driver="overlay").plan(DockerPackage("docker-ce", "23.0.6-1"))

    with pytest.raises(StepFailed, match="overlay unless that is configured"):
        upgrade()
    assert upgrade("-s overlay").gates == ("upgrade",)
    assert upgrade(settings='{"storage-driver": "overlay"}').gates == ("upgrade",)


@pytest.mark.parametrize(
    ("current", "desired", "d_type", "is_refused"),
    [
        ("20.10.24-3", "23.0.6-1", "false", True),
        ("20.10.24-3", "25.0.5-1", "false", True),
        ("1.12.6-1", "25.0.5-1", "", True),
        ("20.10.24-3", "25.0.5-1", "true", False),
        ("19.03.15-3", "20.10.24-3", "false", False),
    ],
)
def test_docker_23_and_later_need_d_type(current: str, desired: str, d_type: str, is_refused: bool) -> None:
    state = dockerd(Storage_Driver="overlay2", Supports_d_type=d_type).install("docker-ce", current).facts()
    step = DockerPackage("docker-ce", desired)
    if is_refused:
        with pytest.raises(StepFailed, match="without d_type"):
            step.plan_on(state, frozenset())
    else:
        assert step.plan_on(state, frozenset()).gates == ("upgrade",)


def test_the_storage_is_read_from_the_recorded_docker_info() -> None:
    info = Path(__file__).parents[3] / "payloads/docker-20.10.24/info.txt"
    assert storage_driver(printing({DockerInfo: Fetched(0, info.read_text())})) == ("overlay2", "true")


def test_an_upgrade_by_rename_has_both_gates_and_names_the_hop() -> None:
    change = DockerPackage("docker-ce", "17.03.2-1").plan_on(plain(edited=True).facts(), frozenset())
    assert change is not None
    assert change.gates == ("upgrade", "restart-docker")
    assert change.summary == "replace docker-engine 1.11.1-1 by docker-ce 17.03.2-1"
    assert all(text in change.consequence for text in ("1.11.1-1 -> 17.03.2-1", "web (nginx:1)", "which was edited"))


@pytest.mark.parametrize(
    ("package", "state", "message"),
    [
        (DockerPackage("docker-ce", "24.0.9-1"), plain(), "drops the storage driver devicemapper"),
        (DockerPackage("docker-ce"), plain(), "set docker.package to docker-engine"),
        (DockerPackage("docker-engine", "1.12.6-1"), with_drop_in(plain()), "has -H fd://"),
        (DockerPackage("docker-ce", "19.03.9-1"), with_drop_in(plain()), "no longer supports `daemon`"),
        (DockerPackage("docker-engine", "1.12.6-1"), engine(docker("-g /a", "-g /a"), edited=True), "lose --data-root"),
        (DockerPackage("docker-ce", "19.03.9-1"), unknown(InstalledPackage), "could not ask rpm"),
        (DockerPackage("docker-ce", "19.03.9-1"), engine(docker("", "")).write(SETTINGS, HOSTS), "also sets hosts"),
    ],
    ids=["storage", "no version", "socket", "command", "edited unit", "broken rpm", "hosts"],
)
def test_an_upgrade_is_judged_before_its_gate(package: DockerPackage, state: ModelHost, message: str) -> None:
    with pytest.raises(StepFailed, match=message):
        state.plan(package)


def test_docker_is_found_under_another_name() -> None:
    host = ModelHost().install("moby-engine", "20.10.1-1")
    assert installed_docker(host.facts(), "docker-ce") == ("moby-engine", "20.10.1-1")
