"""The part `registry` against real registries with the cache of the official image, on a host on the loopback."""

import base64
import json
import shutil
import socket
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

import pytest
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, utils

from runbook.engine.hosts import Hosts
from runbook.errors import BackupError, EndpointUnreachable, HostDiskFull, StepFailed
from runbook.operations.backup.registry.part import RegistryPart, SavedRegistry
from runbook.operations.backup.selection import BackupSelection
from runbook.operations.move_registry.steps import all_tags, tags_of
from runbook.services.registry.client import Registry
from runbook.services.registry.directory import StorageDirectory
from runbook.services.registry.manifests import SCHEMA1_SIGNED
from runbook.services.registry.names import ImageName
from runbook.services.registry.replacement import READ_ONLY
from runbook.store import Recipients, Store
from tests.support.hosts import loopback as fleet
from tests.support.programs.registry import (
    DOCKER_LIST,
    DOCKER_MANIFEST,
    OCI_INDEX,
    OCI_MANIFEST,
    Pusher,
    digest,
    layer,
    running,
)
from tests.support.running.backup_parts import restored, saved, summaries

SETTINGS = {
    "storage": {"delete": {"enabled": True}, "cache": {"blobdescriptor": "inmemory"}},
    "compatibility": {"schema1": {"enabled": True}},
}
SHARED, OWN = layer("shared", 1 << 20), layer("own")


DOCKER = """\
echo "$*" >> docker.log
case $* in
  ('inspect --type container registry') cat container;;
  ('ps '*) echo 'CONTAINER ID';;
  ('exec 1 head '*) printf '%s\\n' "==> $7 <==" 'storage: {filesystem: {rootdirectory: /images}}';;
esac"""


class Daemon:
    """A registry, and an SSH server as its host. `docker` is a double there, which notes its arguments."""

    def __init__(self, binary: Path, directory: Path, stack: ExitStack) -> None:
        self.binary, self.directory, self.stack = binary, directory, stack
        self.running = stack.enter_context(running(binary, directory, **SETTINGS))
        self.url, self.storage = self.running.url, self.running.storage
        self.fleet = stack.enter_context(fleet.running(directory, 1))
        self.host = self.fleet["node1"]
        self.program("docker", DOCKER)
        self.program("systemctl", "exit 3")

    def program(self, name: str, text: str) -> None:
        path = self.host.home / "bin" / name
        path.parent.mkdir(exist_ok=True)
        path.write_text(f"#!/bin/sh\n{text}\n")
        path.chmod(0o755)

    def stop(self) -> None:
        """Kill the registry, and keep its port from being given to another test."""
        self.running.process.kill()
        self.running.process.wait()
        placeholder = self.stack.enter_context(socket.socket())
        placeholder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        placeholder.bind(("127.0.0.1", int(self.url.rpartition(":")[2])))

    def restart(self) -> None:
        self.stop()
        http = {"addr": self.url.removeprefix("http://")}
        self.running = self.stack.enter_context(running(self.binary, self.directory, http=http, **SETTINGS))

    def file(self, name: str) -> Path:
        return self.storage / f"blobs/sha256/{name[7:9]}/{name[7:]}/data"


@pytest.fixture
def daemon(binary: Path, is_2_3: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Daemon]:
    """A registry with two tags in `a`, and an index of two images without tags in `team/b`."""
    fleet.keep_state_at_home(monkeypatch)
    with ExitStack() as stack:
        registry = Daemon(binary, tmp_path / "registry", stack)
        pusher = Pusher(registry.url)
        pusher.image("a", "1", (SHARED, OWN))
        pusher.image("a", "2", (SHARED,))
        image, index = (DOCKER_MANIFEST, DOCKER_LIST) if is_2_3 else (OCI_MANIFEST, OCI_INDEX)
        images = [pusher.image("team/b", None, (SHARED,), kind=image, architecture=name) for name in "xy"]
        pusher.index("team/b", "all", images, kind=index)
        yield registry


def part(daemon: Daemon, *images: str, data: str = "data", version: str = "2.8") -> RegistryPart:
    host = {"name": "node1", "address": "127.0.0.1", "roles": ["docker", "registry"], "ssh": {"port": daemon.host.port}}
    site = daemon.fleet.site(
        hosts=[host],
        open_ports="1024-65535",
        registry={"port": int(daemon.url.rpartition(":")[2])},
        images={"registry": {"tag": f"registry:{version}", "file": "r.tar", "sha256": "a" * 64}},
    )
    binds = [f"{daemon.directory / data}:/images"]  # not `registry.data_dir`
    container = {
        "Id": "1",
        "Name": "/registry",
        "Config": {},
        "HostConfig": {"Binds": binds},
        "State": {"Running": True},
    }
    (daemon.host.home / "container").write_text(json.dumps([container]))
    hosts = Hosts.of(site)
    return RegistryPart(daemon.stack.enter_context(hosts), BackupSelection(images=images))


def pulled(daemon: Daemon) -> dict[str, bytes]:
    """Download every image in the catalog without the runbook's client, and return the content of each path."""
    contents = {}
    accept = [DOCKER_MANIFEST, DOCKER_LIST, OCI_MANIFEST, OCI_INDEX]

    def get(path: str) -> bytes:
        with closing(HTTPConnection(daemon.url.removeprefix("http://"), timeout=30)) as connection:
            connection.putrequest("GET", f"/v2/{path}")
            for kind in accept:
                connection.putheader("Accept", kind)
            connection.endheaders()
            return connection.getresponse().read()

    def pull(repository: str, reference: str) -> None:
        contents[f"{repository}:{reference}"] = raw = get(f"{repository}/manifests/{reference}")
        manifest = json.loads(raw)
        for member in manifest.get("manifests", ()):
            pull(repository, member["digest"])
        for blob in [manifest["config"], *manifest["layers"]] if "config" in manifest else ():
            contents[f"{repository}:{blob['digest']}"] = get(f"{repository}/blobs/{blob['digest']}")

    for repository in json.loads(get("_catalog"))["repositories"]:
        for tag in json.loads(get(f"{repository}/tags/list"))["tags"]:
            pull(repository, tag)
    return contents


def tags(daemon: Daemon) -> dict[str, str]:
    with Registry(daemon.url) as registry:
        return dict(tags_of(registry))


def push_schema1(pusher: Pusher, repository: str, tag: str) -> None:
    """Push an image as Docker 1.9 did. Source: 'Signed Manifests' in 'Image Manifest V 2, Schema 1'."""

    def encoded(data: bytes) -> str:
        return base64.urlsafe_b64encode(data).decode().rstrip("=")

    content = {
        "schemaVersion": 1,
        "name": repository,
        "tag": tag,
        "architecture": "amd64",
        "fsLayers": [{"blobSum": pusher.blob(repository, OWN)["digest"]}],
        "history": [{"v1Compatibility": json.dumps({"id": "1" * 64})}],
    }
    payload, key = json.dumps(content, indent=3).encode(), ec.generate_private_key(ec.SECP256R1())
    protected = encoded(json.dumps({"formatLength": len(payload) - 2, "formatTail": encoded(payload[-2:])}).encode())
    numbers = utils.decode_dss_signature(
        key.sign(f"{protected}.{encoded(payload)}".encode(), ec.ECDSA(hashes.SHA256()))
    )
    point = key.public_key().public_numbers()
    jwk = {"kty": "EC", "crv": "P-256", "x": encoded(point.x.to_bytes(32)), "y": encoded(point.y.to_bytes(32))}
    signature = encoded(b"".join(number.to_bytes(32) for number in numbers))
    signatures = [{"header": {"jwk": jwk, "alg": "ES256"}, "signature": signature, "protected": protected}]
    raw = payload[:-2] + f',"signatures": {json.dumps(signatures)}'.encode() + payload[-2:]
    url = f"{pusher.url}/v2/{repository}/manifests/{tag}"
    answer = pusher.session.put(url, data=raw, headers={"Content-Type": SCHEMA1_SIGNED}, timeout=30)
    assert answer.status_code == 201, answer.text


@pytest.mark.usefixtures("with_schema_1")
def test_empty_registry_gets_every_digest_back(daemon: Daemon, binary: Path, tmp_path: Path) -> None:
    push_schema1(Pusher(daemon.url), "old", "1")
    backup = saved(part(daemon), tmp_path / "store")
    assert backup.manifest.parts["registry"]["text"] == "4 images in 3 repositories"
    assert SavedRegistry(backup).manifest("old", tags(daemon)["old:1"]).is_schema1
    new = Daemon(binary, tmp_path / "new", daemon.stack)
    with Registry(new.url) as registry:
        assert restored(part(new), backup).requests == ()
        assert tags(new) == tags(daemon)
        with registry.blob("team/b", digest(SHARED)) as pieces:
            assert b"".join(pieces) == SHARED


def test_full_disk_ends_the_restore(daemon: Daemon, binary: Path, tmp_path: Path) -> None:
    backup = saved(part(daemon), tmp_path / "store")
    new = Daemon(binary, tmp_path / "new", daemon.stack)
    for repository in ("a", "team/b"):
        (new.storage / "repositories" / repository).mkdir(parents=True)
        (new.storage / "repositories" / repository / "_uploads").touch()  # so that each upload fails with status 500
    new.program("stat", 'echo "1000 1000000 0 9 9 $4"')
    with pytest.raises(HostDiskFull, match=f"node1: No space left in {new.directory}/data "):
        restored(part(new), backup)


def test_second_backup_transfers_only_new_blobs(
    daemon: Daemon, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    saved(part(daemon), tmp_path / "store")
    Pusher(daemon.url).image("c", "1", (SHARED, layer("new")))
    fetched, blob = [], Registry.blob

    def counted(self: Registry, repository: str, name: str) -> Any:
        fetched.append(name)
        return blob(self, repository, name)

    monkeypatch.setattr(Registry, "blob", counted)
    assert saved(part(daemon), tmp_path / "store").faults() == {}
    assert fetched == [digest(layer("new"))]


def test_only_the_selection_is_replaced_and_can_be_undone(daemon: Daemon, tmp_path: Path) -> None:
    backup, before = saved(part(daemon), tmp_path / "store"), tags(daemon)
    for tag in ("1", "2", "3"):
        Pusher(daemon.url).image("a", tag, (layer("later"),))
    later = tags(daemon)
    with Store.open(tmp_path / "store").writer("real", Recipients()) as writer:
        part(daemon).save_overwritten(writer, part(daemon, "a:1").plan(backup))
        assert SavedRegistry(writer.finish()).images() == {ImageName("a", "1"): later["a:1"]}

    (request,) = restored(part(daemon, "a:1"), backup).requests
    assert request.rows == [{"tag": "a:1", "now": later["a:1"], "afterwards": before["a:1"]}]
    assert tags(daemon) == later | {"a:1": before["a:1"]}
    assert summaries(restored(part(daemon, "a"), backup)) == {"image a:2": "has another image"}
    assert tags(daemon) == later | before
    with pytest.raises(BackupError, match="has no a:3, team"):
        part(daemon, "a:3", "team").needs(backup)


def test_tag_that_is_pushed_after_the_plan_is_kept(daemon: Daemon, tmp_path: Path) -> None:
    backup, pusher = saved(part(daemon), tmp_path / "store"), Pusher(daemon.url)
    pusher.image("a", "1", (layer("approved"),))
    plan = part(daemon).plan(backup)
    pushed = pusher.image("a", "1", (layer("not approved"),))
    assert "a:1 was pushed during the restore" in part(daemon).restore(backup, plan)["image a:1"]
    assert tags(daemon)["a:1"] == pushed["digest"]


def reverse(path: Path) -> None:
    path.write_bytes(path.read_bytes()[::-1])


def edit_manifest(daemon: Daemon) -> None:
    path = daemon.file(tags(daemon)["a:1"])
    path.write_bytes(path.read_bytes().replace(b" ", b"\t", 1))


ONE, BOTH, ALL = {"image a:1"}, {"image a:1", "image a:2"}, {"image a:1", "image a:2", "image team/b:all"}
LAYER_LINK = f"repositories/a/_layers/sha256/{digest(OWN)[7:]}/link"
DAMAGE: dict[str, tuple[Callable[[Daemon], object], set[str]]] = {
    "lost blob": (lambda daemon: shutil.rmtree(daemon.file(digest(OWN)).parent), ONE),
    "damaged blob": (lambda daemon: reverse(daemon.file(digest(OWN))), ONE),
    "cut blob": (lambda daemon: daemon.file(digest(OWN)).write_bytes(OWN[:9]), ONE),
    "lost manifest": (lambda daemon: shutil.rmtree(daemon.file(tags(daemon)["a:1"]).parent), ONE),
    "damaged manifest": (lambda daemon: reverse(daemon.file(tags(daemon)["a:1"])), ONE),
    "edited manifest": (edit_manifest, ONE),
    "empty tag": (
        lambda daemon: (daemon.storage / "repositories/a/_manifests/tags/1/current/link").write_text(""),
        ONE,
    ),
    "empty link": (lambda daemon: (daemon.storage / LAYER_LINK).write_text(""), ONE),
    "lost links": (lambda daemon: shutil.rmtree(daemon.storage / "repositories/a/_layers"), BOTH),
    "lost repository": (lambda daemon: shutil.rmtree(daemon.storage / "repositories/a"), BOTH),
    "lost storage": (lambda daemon: shutil.rmtree(daemon.storage), ALL),
}


@pytest.mark.long(part="servers")
@pytest.mark.parametrize("cached", [True, False], ids=["cached", "restarted"])
@pytest.mark.parametrize("case", DAMAGE)
def test_damage_is_found_and_repaired_past_the_cache(
    daemon: Daemon, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, case: str, cached: bool
) -> None:
    run_docker = StorageDirectory.restart_registry

    def restart(directory: StorageDirectory) -> None:
        run_docker(directory)
        daemon.restart()

    monkeypatch.setattr(StorageDirectory, "restart_registry", restart)
    restoring, (damage, concerned) = part(daemon), DAMAGE[case]
    backup, before = saved(restoring, tmp_path / "store"), pulled(daemon)
    damage(daemon)
    if not cached:
        daemon.restart()
    plan = restored(restoring, backup)
    assert (summaries(plan).keys(), plan.notes) == (concerned, ())
    assert [request.name for request in plan.requests] == (["recreate-container"] if case == "cut blob" else [])
    assert ("restart " in (daemon.host.home / "docker.log").read_text()) == (case == "cut blob")
    assert pulled(daemon) == before
    daemon.restart()
    assert pulled(daemon) == before


@pytest.mark.long(part="servers")
@pytest.mark.parametrize("case", [case for case in DAMAGE if case.endswith(("blob", "manifest", "tag"))])
def test_damaged_image_fails_alone_in_a_backup(daemon: Daemon, tmp_path: Path, case: str) -> None:
    DAMAGE[case][0](daemon)
    health = saved(part(daemon), tmp_path / "store").manifest.health("registry")
    assert (health.lacks.keys(), health.holds) == (ONE, ALL - ONE)


def test_deleted_image_is_no_lack(daemon: Daemon, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    saved(part(daemon), tmp_path / "store")
    with Registry(daemon.url) as registry:
        registry.delete("a", tags(daemon)["a:1"])
    untagged = ImageName("a", Pusher(daemon.url).image("a", None, (OWN,))["digest"])
    monkeypatch.setattr(RegistryPart, "_list_used_images", lambda *_: {ImageName("a", "1"), untagged})
    manifest = saved(part(daemon), tmp_path / "store").manifest
    assert (manifest.health("registry").lacks, manifest.health("registry").holds) == (
        {},
        ALL - ONE | {f"image {untagged}"},
    )
    assert manifest.uncovered == ("image a:1: an app uses it, but the registry lacks it",)


def test_dangling_link_hides_no_repository_from_a_backup_or_a_move(daemon: Daemon, tmp_path: Path) -> None:
    (daemon.storage / "repositories/b").symlink_to("unmounted")
    health = saved(part(daemon), tmp_path / "store").manifest.health("registry")
    assert (health.holds, health.lacks) == (ALL, {"directory repositories": "repositories/b: dangling link"})
    with Registry(daemon.url) as registry, pytest.raises(StepFailed, match="cannot list all its images"):
        all_tags(registry, StorageDirectory(part(daemon).hosts), ())


def test_images_behind_a_dangling_link_are_lacking_and_not_deleted(daemon: Daemon, tmp_path: Path) -> None:
    whole = saved(part(daemon), tmp_path / "store")
    with Registry(daemon.url) as registry:
        registry.delete("a", tags(daemon)["a:1"])
    shutil.rmtree(daemon.storage / "repositories/team")
    (daemon.storage / "repositories/team").symlink_to("unmounted")
    health = saved(part(daemon), tmp_path / "store").manifest.health("registry")
    assert Store.open(tmp_path / "store").find("last", parts=["registry"]).id == whole.id
    assert health.lacks.keys() == {"directory repositories", "image team/b:all"}


def test_directory_with_an_invalid_name_is_no_repository(daemon: Daemon, tmp_path: Path) -> None:
    before = tags(daemon)
    shutil.copytree(daemon.storage / "repositories/a", daemon.storage / "repositories/.snapshot/a")
    health = saved(part(daemon), tmp_path / "store").manifest.health("registry")
    assert (health.holds, health.lacks) == (ALL, {})
    with Registry(daemon.url) as registry:
        assert all_tags(registry, StorageDirectory(part(daemon).hosts), ()) == before


def test_repository_that_the_catalog_omits_is_saved_and_moved(daemon: Daemon, tmp_path: Path, is_3: bool) -> None:
    if is_3:
        pytest.skip("the catalog of registry 3 omits no repository that has manifests")
    before = tags(daemon)
    shutil.rmtree(daemon.storage / "repositories/a/_layers")
    assert tags(daemon).keys() == {"team/b:all"}
    with Registry(daemon.url) as registry:
        assert all_tags(registry, StorageDirectory(part(daemon).hosts), ()) == before
    assert saved(part(daemon), tmp_path / "store").manifest.health("registry").holds == ALL
    by_previous = saved(part(daemon, data="elsewhere"), tmp_path / "store").manifest.health("registry")
    assert (by_previous.holds, list(by_previous.lacks)) == (ALL, ["catalog"])


@pytest.mark.long(part="servers")
def test_pages_of_the_catalog_skip_and_repeat_nothing(daemon: Daemon) -> None:
    names = ["shop/api", "shop/db", "shop-web", "shop.old"]
    for name in names:
        Pusher(daemon.url).image(name, "1", (OWN,))
    with Registry(daemon.url) as registry:
        for size in range(1, 8):
            assert sorted(registry.repositories(size)) == sorted(["a", "team/b", *names])


@pytest.mark.long(part="servers")
def test_a_file_is_hashed_again_only_after_a_change(daemon: Daemon, tmp_path: Path) -> None:
    log = tmp_path / "hashed"
    daemon.program("sha256sum", f'echo $# >> {log}; exec {shutil.which("sha256sum")} "$@"')
    restoring = part(daemon, "a:1")
    backup = saved(restoring, tmp_path / "store")
    assert restoring.compare(backup) == restoring.compare(backup) == ()
    reverse(daemon.file(digest(OWN)))
    assert summaries(restoring.plan(backup)) == {"image a:1": "has a damaged manifest or blob"}
    assert log.read_text().split() == ["4", "1"]


@pytest.mark.long(part="servers")
def test_without_the_files_images_are_linked_and_read_back(daemon: Daemon, tmp_path: Path) -> None:
    restoring = part(daemon, data="elsewhere")
    backup = saved(restoring, tmp_path / "store")
    assert "is not the registry's storage" in backup.manifest.uncovered[0]
    shutil.rmtree(daemon.storage / "repositories/a")
    reverse(daemon.file(digest(OWN)))
    plan = restoring.plan(backup)
    assert plan.notes[0].startswith("not compared: the content and the links")
    assert restoring.restore(backup, plan).keys() == ONE
    daemon.restart()
    assert summaries(part(daemon).plan(backup)).keys() == ONE


@pytest.mark.long(part="servers")
@pytest.mark.usefixtures("with_schema_1")
def test_schema_1_is_repaired_but_is_an_obstacle_on_registry_3(daemon: Daemon, tmp_path: Path) -> None:
    push_schema1(Pusher(daemon.url), "old", "1")
    backup = saved(part(daemon), tmp_path / "store")
    reverse(daemon.file(tags(daemon)["old:1"]))
    shutil.rmtree(daemon.storage / "repositories/a")
    restoring = part(daemon, version="3")
    assert restoring.restore(backup, restoring.plan(backup)) == {}
    (left,) = restoring.compare(backup)
    assert "registry 3 has no schema 1" in left.obstacle
    assert summaries(restored(part(daemon), backup)).keys() == {"image old:1"}


def test_read_only_registry_is_known_before_any_change(daemon: Daemon, tmp_path: Path) -> None:
    restoring = part(daemon)
    backup = saved(restoring, tmp_path / "store")
    file = daemon.host.home / "container"
    (container,) = json.loads(file.read_text())
    file.write_text(json.dumps([container | {"Config": {"Env": [READ_ONLY + '={"enabled":true}']}}]))
    (condition,) = restoring.preconditions(backup, restoring.plan(backup))
    assert not condition.probe().holds


@pytest.mark.long(part="servers")
def test_restart_that_failed_after_the_repair_is_still_planned(daemon: Daemon, tmp_path: Path) -> None:
    backup = saved(part(daemon), tmp_path / "store")
    DAMAGE["cut blob"][0](daemon)
    daemon.restart()
    pulled(daemon)
    daemon.program("docker", f'[ "$1" != restart ] || exit 1\n{DOCKER}')
    with pytest.raises(StepFailed, match="restart the registry"):
        restored(part(daemon), backup)
    assert daemon.file(digest(OWN)).read_bytes() == OWN
    assert [request.name for request in part(daemon).plan(backup).requests] == ["recreate-container"]
    daemon.stop()
    with pytest.raises(EndpointUnreachable, match="chapter 7"):
        part(daemon).plan(backup)
