"""No task is ended while its successor would not get its image."""

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from runbook.engine.change import Change
from runbook.engine.gates.tasks import AffectedTask, TaskListing
from runbook.engine.modes import Mode
from runbook.errors import EndpointUnreachable, SecretError, ServiceError, StepFailed
from runbook.hosts.facts import Unknown
from runbook.pages.board.actions import KillTask, Restart, Scale
from runbook.services.docker import checks
from runbook.services.docker.client import DaemonState
from runbook.services.marathon.apps import next_start
from runbook.services.marathon.apps.deployments import DeployedApp
from runbook.services.marathon.client import Marathon
from runbook.services.marathon.model import MarathonApp
from runbook.services.marathon.questions import listed_apps
from runbook.services.registry.client import Registry
from runbook.services.registry.rules import images
from runbook.services.registry.rules.server import is_read_only
from runbook.site import Site
from tests.support.doubles.marathon import marathon_site, parameters
from tests.support.models.cluster import ModelCluster

IMAGE = "127.0.0.1:5/shop:7"
ENDS_SHOP = Change("restart", consequence="ends shop.0").listing(
    TaskListing("shop.0", (AffectedTask("shop.0", "/shop"),))
)


def shop(image: str = IMAGE, is_pulled: bool = True) -> dict:
    docker = {"image": image, "forcePullImage": is_pulled}
    return {"id": "/shop", "instances": 1, "container": {"type": "DOCKER", "docker": docker}}


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> Iterator[SimpleNamespace]:
    """A site whose registry has no image, unless `tags` names it, and whose Marathon runs /shop."""
    with marathon_site() as (plain, fake):
        text = parameters(plain.marathon.http_port).replace("marathon]", "marathon, registry]")
        text += (
            f"registry: {{port: 5}}\nimages: {{registry: {{tag: 'registry:2', file: r.tar, sha256: '{'0' * 64}'}}}}\n"
        )
        world = SimpleNamespace(site=Site.parse(text, Path("test.yml")), fake=fake, tags=set(), error=None)

        def find_digest(registry: Registry, repository: str, tag: str) -> str | None:
            if world.error:
                raise world.error
            return "sha256:0" if tag in world.tags else None

        monkeypatch.setattr(Registry, "find_digest", find_digest)
        fake.put(shop())
        with Marathon.of(world.site) as world.client:
            yield world


def test_a_restart_a_kill_and_a_deployment_are_refused(cluster) -> None:
    site, client = cluster.site, cluster.client
    (task,) = client.app("/shop")["tasks"]
    for step in (Restart(site, "/shop"), KillTask(site, "/shop", task["id"]), DeployedApp(site, shop() | {"mem": 64})):
        cluster.tags = {"7"}
        assert step.plan(step.read(client))
        cluster.tags = set()
        with pytest.raises(StepFailed, match=f"the registry lacks {IMAGE}"):
            step.plan(step.read(client))


def test_the_app_can_be_suspended(cluster) -> None:
    for step in (Scale(cluster.site, "/shop", 0), DeployedApp(cluster.site, shop() | {"instances": 0})):
        assert step.plan(step.read(cluster.client))


@pytest.mark.parametrize("is_pushed", [True, False])
def test_another_image_is_needed_only_in_the_apply(cluster, is_pushed: bool) -> None:
    step = DeployedApp(cluster.site, shop("127.0.0.1:5/shop:8"))
    change = step.plan(step.read(cluster.client))
    cluster.tags = {"8"} if is_pushed else set()
    assert [claim.probe().holds for claim in step.preconditions(cluster.client, change)] == [is_pushed]


def test_a_change_of_a_host_is_refused_for_the_tasks_that_it_names(cluster) -> None:
    with pytest.raises(StepFailed, match="/shop"):
        next_start.require_successors(cluster.site, "node1", ENDS_SHOP)
    next_start.require_successors(cluster.site, "node1", replace(ENDS_SHOP, consequence="ends nothing"))


def test_only_a_silent_marathon_excuses_the_check(cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(client: Marathon) -> None:
        raise cluster.error

    monkeypatch.setattr(Marathon, "apps_with_tasks", fail)
    cluster.error = EndpointUnreachable("no connection")
    next_start.require_successors(cluster.site, "node1", ENDS_SHOP)
    cluster.error = ServiceError("the login was refused")
    with pytest.raises(ServiceError, match="login was refused"):
        next_start.require_successors(cluster.site, "node1", ENDS_SHOP)


def test_a_missing_password_is_no_silence_of_the_registry(cluster) -> None:
    cluster.error = SecretError("registry.password is not set", "set it")
    with pytest.raises(StepFailed, match="password is not set"):
        next_start.require_successors(cluster.site, cluster.site.hosts[0].name, ENDS_SHOP)


def test_a_silent_registry_refuses_all_but_a_change_of_its_own_host(cluster) -> None:
    cluster.error = EndpointUnreachable("no connection")
    with pytest.raises(StepFailed, match="could not be asked"):
        next_start.require_images(cluster.site, [MarathonApp.of(shop())])
    next_start.require_successors(cluster.site, "node1", ENDS_SHOP)


@pytest.mark.parametrize(
    ("has_image", "without", "is_missing"),
    [(True, [], False), (False, [], True), (Unknown("no answer"), [], True), (False, ["node1"], False)],
)
def test_an_image_that_is_not_pulled_must_be_on_the_hosts(cluster, monkeypatch, has_image, without, is_missing) -> None:
    monkeypatch.setattr(next_start.Hosts, "examine", lambda hosts, read: {host.name: has_image for host in hosts})
    app = MarathonApp.of(shop(is_pulled=False))
    assert bool(next_start.find_missing_images(cluster.site, [app], without)) is is_missing


@pytest.mark.parametrize("image", ["shop:7", "127.0.0.2:5/shop:7", "127.0.0.1:55/shop:7"])
def test_an_image_of_another_registry_is_not_judged(cluster, image: str) -> None:
    assert next_start.find_missing_images(cluster.site, [MarathonApp.of(shop(image))]) == []


@pytest.mark.parametrize(("tags", "ids"), [({"7"}, []), (set(), ["app.image-gone"])])
def test_the_daily_check_names_the_image(cluster, tags: set[str], ids: list[str]) -> None:
    cluster.tags = tags
    answers = {listed_apps: cluster.client.apps_with_tasks(), is_read_only: False}
    reading = ModelCluster(cluster.site, answers=answers, derived=(images.unserved,))
    assert [finding.id for finding in reading.found(images.images)] == ids


@pytest.mark.parametrize("is_gone", [True, False])
def test_docker_is_not_blamed_for_a_missing_image(cluster, monkeypatch, is_gone: bool) -> None:
    cluster.tags = set() if is_gone else {"7"}
    before = DaemonState(installed=True, pid=10, version="1.11.1")
    monkeypatch.setattr(checks, "daemon_states", lambda hosts: {"node1": replace(before, pid=20)})
    snapshot = checks.DockerSnapshot.take(cluster.site, {"node1": before})
    monkeypatch.setattr(checks.MarathonTasks, "ask", lambda site: checks.MarathonTasks.read([shop()], []))
    hosts = SimpleNamespace(site=cluster.site, mode=Mode.APPLY, only=lambda name: None)
    outcome = snapshot.recovered(hosts, cluster.site.hosts[0])
    assert (outcome.holds, outcome.final, IMAGE in outcome.text) == (False, is_gone, is_gone)
    assert snapshot.works(hosts, cluster.site.hosts[0]).holds is is_gone
