"""What a garbage collection and a deletion must keep, with the collector of a real registry on a loopback host."""

import json
import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, nullcontext
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest
import requests

from runbook.engine.checks import CheckOutcome, check
from runbook.engine.hosts import Hosts
from runbook.engine.modes import Mode, Status
from runbook.errors import CheckFailed, EndpointUnreachable, StepFailed
from runbook.services.marathon.client import Marathon
from runbook.services.registry import garbage
from runbook.services.registry.client import Registry
from runbook.services.registry.garbage import CollectGarbage, dry_run
from runbook.services.registry.needed import NeededContent
from runbook.services.registry.tags import DeleteImage
from runbook.steps import api
from tests.support.hosts import loopback as fleet
from tests.support.programs.registry import DOCKER_LIST, DOCKER_MANIFEST, Pusher, Running, digest, layer, running

REPOSITORIES = ("a", "m", "team/x", "z")
ORPHAN = layer("orphan")

DOCKER = """\
case $* in
  (*' -f '*.State.Running*) echo true;;
  (*' -f '*) ;;
  ('inspect --type container '*) shift 3; separator=[
    for id; do printf %s "$separator"; cat "container-$id"; separator=,; done; echo ];;
  ('exec 1 head '*) printf '%s\\n' "==> $7 <==" 'storage: {filesystem: {rootdirectory: /images}}';;
  ('exec registry registry '*)
    shift 3
    for word; do shift; case $word in (*.yml) word=CONFIG;; esac; set -- "$@" "$word"; done
    exec BINARY "$@";;
  (info) [ -e hangs ] || echo 'Server Version: 1.11.1';;
  ('ps '*) echo 'CONTAINER ID'; [ ! -e running ] || cat running;;
esac"""
SYSTEMCTL = "printf '%s\\n' LoadState=loaded ActiveState=active MainPID={pid}"


class FakeMarathon(Marathon):
    """Lists the apps `listed`, whose tasks have the definition `earlier`. Does not answer if `listed` is None."""

    def __init__(self) -> None:
        super().__init__({"node1": "http://127.0.0.1:9"})
        self.listed: list[dict[str, Any]] | None = []
        self.earlier: dict[str, Any] = {}
        self.listed_pods: list[dict[str, Any]] = []

    def apps_with_tasks(self) -> list[dict[str, Any]]:
        if self.listed is None:
            raise EndpointUnreachable("no instance of Marathon answers")
        return self.listed

    def with_task_definitions(self, app: dict[str, Any]) -> dict[str, Any]:
        return {**app, "tasks": [{**task, "definition": self.earlier} for task in app["tasks"]]}

    def pods(self) -> list[dict[str, Any]]:
        return self.listed_pods


def app(image: str, *tasks: str) -> dict[str, Any]:
    return {"id": "/shop", "container": {"docker": {"image": image}}, "tasks": [{"id": task} for task in tasks]}


@dataclass
class Cluster:
    """A registry with one tag in each of `REPOSITORIES` and a blob that nothing needs, its host, and Marathon."""

    registry: Running
    hosts: Hosts
    home: Path
    marathon: FakeMarathon
    pusher: Pusher
    manifests: dict[str, str] = field(default_factory=dict)

    @property
    def address(self) -> str:
        return self.registry.url.removeprefix("http://")

    @property
    def repositories(self) -> Path:
        return self.registry.storage / "repositories"

    def blobs(self) -> set[str]:
        return {f"sha256:{path.parent.name}" for path in self.registry.storage.glob("blobs/sha256/*/*/data")}

    def has(self, repository: str, reference: str) -> bool:
        url = f"{self.registry.url}/v2/{repository}/manifests/{reference}"
        return requests.get(url, headers={"Accept": DOCKER_MANIFEST}, timeout=30).ok

    def collect(self, untagged: bool = False) -> Status:
        (result,) = api.run(CollectGarbage(untagged), self.hosts, Mode.APPLY, self.hosts.approval)
        return result.status

    def delete(self, repository: str, reference: str) -> Status:
        with Registry.of(self.hosts.site) as registry:
            (result,) = api.run(DeleteImage(repository, reference), registry, Mode.APPLY, self.hosts.approval)
        return result.status

    def move_tag(self) -> str:
        """Give a:1 another image, and return the full name of the former one, by its digest."""
        self.pusher.image("a", "1", (layer("later"),))
        return f"{self.address}/a@{self.manifests['a']}"

    def require_refused(self, message: str, untagged: bool = False) -> None:
        before = self.blobs()
        with pytest.raises(StepFailed, match=message):
            self.collect(untagged)
        assert self.blobs() == before


@pytest.fixture
def cluster(binary: Path, is_2_3: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Cluster]:
    if is_2_3:
        pytest.skip("registry 2.3 has no garbage collection")
    fleet.keep_state_at_home(monkeypatch)
    marathon = FakeMarathon()
    monkeypatch.setattr(Marathon, "of", lambda site: marathon)
    # There is no container to recreate, and no Docker to pull with: tests/lab/test_registry.py has both.
    monkeypatch.setattr(garbage, "read_only", lambda hosts: nullcontext())
    monkeypatch.setattr(garbage, "require_desired_container", lambda hosts: [])
    monkeypatch.setattr(garbage.checks, "pullable", lambda hosts: CheckOutcome(True, "pulled"))
    with ExitStack() as stack:
        registry = stack.enter_context(running(binary, tmp_path, storage={"delete": {"enabled": True}}))
        servers = stack.enter_context(fleet.running(tmp_path, 1))
        host = servers["node1"]
        host.program("docker", DOCKER.replace("BINARY", str(binary)).replace("CONFIG", str(tmp_path / "config.yml")))
        host.program("systemctl", SYSTEMCTL.format(pid=os.getpid()))
        container = {
            "Id": "1",
            "Name": "/registry",
            "Config": {},
            "State": {"Running": True},
            "HostConfig": {"Binds": [f"{tmp_path}/data:/images"]},
        }
        (host.home / "container-registry").write_text(json.dumps(container))
        roles = ["zookeeper", "mesos_master", "marathon", "docker", "registry"]
        site = servers.site(
            hosts=[{"name": "node1", "address": "127.0.0.1", "roles": roles, "ssh": {"port": host.port}}],
            zookeeper={"allow_even": True},
            mesos={"master": {"allow_even": True}},
            open_ports="1024-65535",
            registry={"port": int(registry.url.rpartition(":")[2])},
            images={"registry": {"tag": "registry:2.8", "file": "r.tar", "sha256": "a" * 64}},
        )
        hosts = stack.enter_context(Hosts.of(site, mode=Mode.APPLY, yes=True))
        cluster = Cluster(registry, hosts, host.home, marathon, Pusher(registry.url))
        for name in REPOSITORIES:
            cluster.manifests[name] = cluster.pusher.image(name, "1", (layer(name),))["digest"]
        cluster.pusher.blob("a", ORPHAN)
        yield cluster


@pytest.fixture
def with_untagged(binary: Path) -> None:
    shown = subprocess.run([binary, "garbage-collect", "--help"], capture_output=True, text=True, check=False)
    if "--delete-untagged" not in shown.stdout + shown.stderr:
        pytest.skip("this registry cannot remove manifests without a tag")


# tags


def test_only_garbage_is_removed_and_marathon_is_not_needed(cluster: Cluster) -> None:
    cluster.move_tag()
    cluster.marathon.listed = None
    before = cluster.blobs()
    assert cluster.collect() is Status.CHANGED
    assert before - cluster.blobs() == {digest(ORPHAN)}
    assert cluster.collect() is Status.OK


def test_a_dangling_link_refuses(cluster: Cluster) -> None:
    """It ends the walk of 2.4.1 without an error, so that all later repositories are garbage."""
    (cluster.repositories / "b").symlink_to("nowhere")
    cluster.require_refused(r"repositories/b: dangling link|the dry run failed")


@pytest.mark.parametrize("reference", ["tag", "list", "digest"])
def test_a_repository_that_the_collector_misses_refuses(cluster: Cluster, is_3: bool, reference: str) -> None:
    if is_3:
        pytest.skip("registry 3 finds a repository by its manifests")
    image = cluster.pusher.image("hidden", "1" if reference == "tag" else None, (layer("hidden"),))
    if reference == "list":
        cluster.pusher.index("hidden", "1", [image], kind=DOCKER_LIST)
    shutil.rmtree(cluster.repositories / "hidden/_layers")
    cluster.require_refused(f"would remove hidden@{image['digest']}" if reference == "digest" else "parts of hidden:1")


@pytest.mark.parametrize("listed", [False, True])
def test_a_manifest_that_has_lost_its_link_refuses(cluster: Cluster, listed: bool) -> None:
    """Its file and its layers are intact, so writing the link again would repair the image."""
    image = cluster.pusher.image("m", None if listed else "2", (layer("unlinked"),))
    if listed:
        cluster.pusher.index("m", "2", [image], kind=DOCKER_LIST)
    shutil.rmtree(cluster.repositories / "m/_manifests/revisions" / image["digest"].replace(":", "/"))
    cluster.require_refused("(parts|content) of m:2")


def test_a_tag_without_its_link_refuses(cluster: Cluster) -> None:
    (cluster.repositories / "m/_manifests/tags/1/current/link").unlink()
    cluster.require_refused("could not determine the content of m:1")


def test_files_that_cannot_be_listed_refuse(cluster: Cluster) -> None:
    container = cluster.home / "container-registry"
    container.write_text(container.read_text().replace("/data:", "/other:"))
    cluster.require_refused("could not list the tags in the registry's files")


def test_a_loss_outside_the_catalog_is_reported(cluster: Cluster, is_3: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    if is_3:
        pytest.skip("registry 3 finds a repository by its manifests")
    monkeypatch.setattr(NeededContent, "require_kept", lambda self, digests: None)
    monkeypatch.setattr(garbage, "check", lambda name, probe, mode, deadline: check(name, probe, deadline=0.0))
    shutil.rmtree(cluster.repositories / "m/_layers")
    with pytest.raises(CheckFailed, match=f"are lost: .*{cluster.manifests['m']}.*no image has lost a file"):
        cluster.collect()


# images in use


@pytest.mark.usefixtures("with_untagged")
def test_an_image_without_tag_or_user_is_removed(cluster: Cluster) -> None:
    cluster.move_tag()
    cluster.marathon.listed = [app(f"{cluster.address}/a:1")]
    assert cluster.collect(untagged=True) is Status.CHANGED
    assert cluster.manifests["a"] not in cluster.blobs()
    assert all(cluster.has(name, "1") for name in REPOSITORIES)


@pytest.mark.usefixtures("with_untagged")
@pytest.mark.parametrize("user", ["app /shop", "task shop.1 of app /shop", "pod /pod", "container cache on node1"])
def test_an_image_that_is_named_by_digest_refuses(cluster: Cluster, user: str) -> None:
    image = cluster.move_tag()
    match user.split()[0]:
        case "app":
            cluster.marathon.listed = [app(image.replace(cluster.address, "proxy.example"))]
        case "task":
            cluster.marathon.listed, cluster.marathon.earlier = [app(f"{cluster.address}/m:1", "shop.1")], app(image)
        case "pod":
            cluster.marathon.listed_pods = [{"id": "/pod", "containers": [{"image": {"id": image}}, {}]}]
        case _:
            state = {"Running": True, "Restarting": False, "StartedAt": "2016-06-03T09:12:50Z"}
            cache = {"Id": "2", "Name": "/cache", "Config": {"Image": image}, "State": state}
            cache["HostConfig"] = {"RestartPolicy": {"Name": "always"}}
            (cluster.home / "container-2").write_text(json.dumps(cache))
            (cluster.home / "running").write_text(f"2|cache|{image}||||\n")
    named = rf"a@{cluster.manifests['a']} \(used by {user}\)"
    cluster.require_refused(named, untagged=True)
    with pytest.raises(StepFailed, match=named):
        cluster.delete("a", cluster.manifests["a"])
    assert cluster.has("a", cluster.manifests["a"])


@pytest.mark.usefixtures("with_untagged")
def test_an_app_that_gets_the_digest_after_the_approval_refuses(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    image = cluster.move_tag()
    assert not dry_run(cluster.hosts, untagged=True).refused

    def deploy(hosts: Hosts) -> nullcontext[None]:
        cluster.marathon.listed = [app(image)]
        return nullcontext()

    monkeypatch.setattr(garbage, "read_only", deploy)
    cluster.require_refused("used by app /shop", untagged=True)


@pytest.mark.usefixtures("with_untagged")
@pytest.mark.parametrize("silent", ["the apps", "the containers on node1"])
def test_unknown_users_refuse(cluster: Cluster, silent: str) -> None:
    if silent == "the apps":
        cluster.marathon.listed = None
    else:
        (cluster.home / "hangs").touch()
    cluster.require_refused(f"could not determine which images {silent} use", untagged=True)
    with pytest.raises(StepFailed, match=f"could not determine which images {silent} use"):
        cluster.delete("a", "1")
    assert cluster.has("a", "1")


@pytest.mark.parametrize("name", ["m:1", "m:same", "m", "m:list", "m@LIST"])
def test_an_image_in_use_is_not_deleted(cluster: Cluster, name: str) -> None:
    for tag in ("same", "latest"):
        image = cluster.pusher.image("m", tag, (layer("m"),))
    index = cluster.pusher.index("m", "list", [image], kind=DOCKER_LIST)
    address = cluster.address.replace("127.0.0.1", "node1")
    cluster.marathon.listed = [app(f"{address}/{name.replace('LIST', index['digest'])}")]
    with pytest.raises(StepFailed, match=r"used by app /shop\); nothing was deleted"):
        cluster.delete("m", "1")
    assert cluster.has("m", "1")


@pytest.mark.parametrize("image", ["ADDRESS/a:1", "ADDRESS/m:2", "ADDRESS/m:", "library/m:1", "m:1", ""])
def test_other_images_do_not_prevent_a_deletion(cluster: Cluster, image: str) -> None:
    cluster.marathon.listed = [app(image.replace("ADDRESS", cluster.address))]
    assert cluster.delete("m", "1") is Status.CHANGED
    assert not cluster.has("m", "1")


def test_a_collection_removes_only_emptied_repositories_from_the_catalog(cluster: Cluster) -> None:
    cluster.pusher.image("m/inner", "1", (layer("inner"),))
    assert cluster.delete("m", "1") is Status.CHANGED
    assert cluster.collect() is Status.CHANGED
    with Registry.of(cluster.hosts.site) as registry:
        assert sorted(registry.repositories()) == ["a", "m/inner", "team/x", "z"]
    assert cluster.has("m/inner", "1")
