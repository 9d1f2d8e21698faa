"""The part `registry` against real registries."""

from __future__ import annotations

import base64
import json
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from backup_parts import restored, saved, summaries
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, utils
from registry_daemon import (
    DOCKER_LIST,
    DOCKER_MANIFEST,
    OCI_INDEX,
    OCI_MANIFEST,
    Pusher,
    Running,
    digest,
    layer,
    running,
)

from runbook.errors import BackupError, DigestMismatch, StepFailed
from runbook.operations.backup.registry import RegistryPart, SavedRegistry
from runbook.operations.backup.selection import BackupSelection
from runbook.operations.move_registry.steps import ImageName, tags_of
from runbook.remote.hosts import Hosts
from runbook.services.registry import Registry
from runbook.services.registry.manifests import SCHEMA1_SIGNED
from runbook.site import Site
from runbook.store import Recipients, Store

SETTINGS = {"storage": {"delete": {"enabled": True}}, "compatibility": {"schema1": {"enabled": True}}}
SHARED, OWN = layer("shared", 1 << 20), layer("own")


@pytest.fixture
def daemon(binary: Path, is_2_3: bool, tmp_path: Path) -> Iterator[Running]:
    """A registry with two tags in `a`, and an index of two images without tags in `team/b`."""
    with running(binary, tmp_path / "registry", **SETTINGS) as registry:
        pusher = Pusher(registry.url)
        pusher.image("a", "1", (SHARED, OWN))
        pusher.image("a", "2", (SHARED,))
        image, index = (DOCKER_MANIFEST, DOCKER_LIST) if is_2_3 else (OCI_MANIFEST, OCI_INDEX)
        images = [pusher.image("team/b", None, (SHARED,), kind=image, architecture=name) for name in "xy"]
        pusher.index("team/b", "all", images, kind=index)
        yield registry


def part(daemon: Running, *images: str) -> RegistryPart:
    hosts = "hosts: [{name: a, address: 127.0.0.1, roles: [docker, registry]}]"
    text = f"name: real\n{hosts}\nopen_ports: 1024-65535\nregistry: {{port: {daemon.url.rpartition(':')[2]}}}"
    return RegistryPart(Hosts.of(Site.parse(text, Path("real.yml"))), BackupSelection(images=images))


def tags(daemon: Running) -> dict[str, str]:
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


def test_empty_registry_gets_every_digest_back(daemon: Running, binary: Path, tmp_path: Path) -> None:
    push_schema1(Pusher(daemon.url), "old", "1")
    backup = saved(part(daemon), tmp_path / "store")
    assert backup.manifest.parts["registry"]["text"] == "4 images in 3 repositories"
    assert SavedRegistry(backup).manifest("old", tags(daemon)["old:1"]).is_schema1
    with running(binary, tmp_path / "new", **SETTINGS) as new, Registry(new.url) as registry:
        assert restored(part(new), backup).requests == ()
        assert tags(new) == tags(daemon)
        with registry.blob("team/b", digest(SHARED)) as pieces:
            assert b"".join(pieces) == SHARED


def test_second_backup_transfers_only_new_blobs(
    daemon: Running, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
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


def test_only_the_selection_is_replaced_and_can_be_undone(daemon: Running, tmp_path: Path) -> None:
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


def test_tag_that_is_pushed_after_the_plan_is_kept(daemon: Running, tmp_path: Path) -> None:
    backup, pusher = saved(part(daemon), tmp_path / "store"), Pusher(daemon.url)
    pusher.image("a", "1", (layer("approved"),))
    plan = part(daemon).plan(backup)
    pushed = pusher.image("a", "1", (layer("not approved"),))
    with pytest.raises(StepFailed, match="a:1 was pushed during the restore"):
        part(daemon).restore(backup, plan)
    assert tags(daemon)["a:1"] == pushed["digest"]


def test_lost_blob_is_named_and_restored(daemon: Running, tmp_path: Path) -> None:
    backup = saved(part(daemon), tmp_path / "store")
    shutil.rmtree(next(daemon.storage.glob(f"blobs/sha256/*/{digest(OWN)[7:]}")))
    without = saved(part(daemon), tmp_path / "other")
    assert without.manifest.uncovered == ("image a:1: the registry lacks a blob of it",)
    assert set(map(str, SavedRegistry(without).images())) == {"a:2", "team/b:all"}
    assert summaries(restored(part(daemon), backup)) == {"image a:1": "lacks a manifest or blob"}


def test_damaged_blob_fails_the_backup(daemon: Running, tmp_path: Path) -> None:
    next(daemon.storage.glob(f"blobs/sha256/*/{digest(OWN)[7:]}/data")).write_bytes(OWN[::-1])
    with pytest.raises(DigestMismatch):
        saved(part(daemon), tmp_path / "store")
