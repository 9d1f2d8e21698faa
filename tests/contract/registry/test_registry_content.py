"""A real registry: its content as the client reads it, and changes by the client."""

import hashlib
from dataclasses import replace
from datetime import UTC, datetime

import pytest
import requests

from runbook.errors import BlobUnknown, ManifestUnknown, MountRefused, RepositoryUnknown
from runbook.services.registry.client import Registry
from runbook.services.registry.manifests import SCHEMA1_SIGNED, ImageConfig, Manifest, manifest_digest
from runbook.services.registry.tables import layers_table, repositories_table, survey, tags_table
from tests.support.programs.registry import (
    DOCKER_LIST,
    DOCKER_MANIFEST,
    OCI_INDEX,
    OCI_MANIFEST,
    Json,
    Pusher,
    digest,
    layer,
)

BASE, ONE, TWO = layer("base", 4000), layer("one"), layer("two")


def oci(pusher: Pusher, repository: str, *layers: bytes) -> Json:
    """An OCI image and an index of it, tagged `image` and `index`. Skips the test if the registry is too old."""
    try:
        image = pusher.image(repository, "image", layers, kind=OCI_MANIFEST)
    except AssertionError as refused:
        if "MANIFEST_INVALID" not in str(refused):
            raise
        pytest.skip("the registry under test does not accept OCI images")
    return pusher.index(repository, "index", [image], kind=OCI_INDEX)


def test_the_registry_supports_api_2(client: Registry) -> None:
    client.ping()


def test_a_docker_image_is_read_with_its_configuration(client: Registry, pusher: Pusher, group: str) -> None:
    name = f"{group}/app"
    pushed = pusher.image(name, "1.0", (BASE, ONE))
    manifest = client.manifest(name, "1.0")
    assert (manifest.media_type, manifest.digest) == (DOCKER_MANIFEST, pushed["digest"])
    assert (digest(manifest.raw), len(manifest.raw)) == (manifest.digest, pushed["size"])
    assert [layer.digest for layer in manifest.layers] == [digest(BASE), digest(ONE)]
    assert manifest.config is not None
    assert manifest.total == (manifest.config.size or 0) + len(BASE) + len(ONE)
    assert client.digest(name, "1.0") == client.digest(name, manifest.digest) == manifest.digest
    assert client.manifest(name, manifest.digest) == manifest

    config = client.image_config(name, manifest)
    assert config.created == datetime(2016, 6, 3, 9, 12, 50, 123456, tzinfo=UTC)
    assert (config.os, config.architecture) == ("linux", "amd64")
    assert config.commands == ("ADD file:0 in /", "ADD file:1 in /")


def test_a_manifest_list_is_not_converted(client: Registry, pusher: Pusher, group: str) -> None:
    """A client that accepts only version 2 gets the manifest for linux/amd64, which has another digest."""
    name = f"{group}/app"
    members = [pusher.image(name, None, (BASE, ONE)), pusher.image(name, None, (BASE, TWO), architecture="arm64")]
    pushed = pusher.index(name, "all", members)
    url = f"{pusher.url}/v2/{name}/manifests/all"
    other = pusher.session.get(url, headers={"Accept": DOCKER_MANIFEST}, timeout=10)
    assert digest(other.content) == members[0]["digest"]

    index = client.manifest(name, "all")
    assert (index.media_type, index.digest) == (DOCKER_LIST, pushed["digest"])
    assert client.digest(name, "all") == pushed["digest"]
    assert [listed.platform for listed in index.manifests] == ["linux/amd64", "linux/arm64"]
    assert [listed.digest for listed in index.manifests] == [member["digest"] for member in members]
    assert client.image_config(name, index).architecture == "amd64"
    assert client.indexes_of(name, members[1]["digest"]) == ["all"]
    assert client.indexes_of(name, pushed["digest"]) == []


def test_oci_images_and_indexes_are_read(client: Registry, pusher: Pusher, group: str) -> None:
    name = f"{group}/oci"
    pushed = oci(pusher, name, BASE)
    image, index = client.manifest(name, "image"), client.manifest(name, "index")
    assert (image.media_type, index.media_type) == (OCI_MANIFEST, OCI_INDEX)
    assert (index.digest, index.manifests[0].digest) == (pushed["digest"], image.digest)
    assert client.digest(name, "index") == pushed["digest"]


@pytest.mark.usefixtures("with_schema_1")
def test_an_image_converted_to_schema_1_has_the_digest_of_its_content(pusher: Pusher, group: str) -> None:
    """Docker before 1.10 gets it. Its digest is that of the signed content, without the signatures.

    2.3.0 announces the digest of the stored manifest instead.
    """
    name = f"{group}/app"
    stored = pusher.image(name, "1.0", (BASE, ONE))
    answer = pusher.session.get(f"{pusher.url}/v2/{name}/manifests/1.0", timeout=10)
    if answer.status_code == 404:
        pytest.skip("the registry under test does not convert to schema 1")
    assert answer.headers["Content-Type"] == SCHEMA1_SIGNED
    computed = manifest_digest(answer.content, SCHEMA1_SIGNED)
    assert computed != digest(answer.content)
    assert answer.headers["Docker-Content-Digest"] in (computed, stored["digest"])
    manifest = Manifest.parse(name, answer.content, SCHEMA1_SIGNED, computed)
    assert [layer.digest for layer in manifest.layers][:2] == [digest(BASE), digest(ONE)]
    assert manifest.total is None
    config = ImageConfig.of_schema1(manifest)
    assert (config.created, config.architecture) == (datetime(2016, 6, 3, 9, 12, 50, 123456, tzinfo=UTC), "amd64")
    assert len(config.commands) == len(manifest.layers)


def test_the_catalog_is_read_in_pages_of_any_size(client: Registry, pusher: Pusher, group: str) -> None:
    names = [f"{group}/{letter}" for letter in "abcde"]
    for name in names:
        pusher.image(name, "1", (BASE,))
    for size in (1, 2, 5, 1000):
        found = [name for page in client.catalog(size) for name in page]
        assert [name for name in found if name.startswith(f"{group}/")] == names
    assert next(client.catalog(2, after=f"{group}/a")) == names[1:3]


def test_tags_of_the_same_digest_are_found(client: Registry, pusher: Pusher, group: str) -> None:
    name = f"{group}/app"
    for tag in ("1.0", "1.0.0", "latest"):
        pusher.image(name, tag, (BASE, ONE))
    pusher.image(name, "2.0", (BASE, TWO))
    assert client.tags(name) == ["1.0", "1.0.0", "2.0", "latest"]
    assert client.tags_of(name, client.digest(name, "1.0")) == ["1.0", "1.0.0", "latest"]


def test_missing_content_raises_named_errors(client: Registry, pusher: Pusher, group: str) -> None:
    name, nowhere = f"{group}/app", "sha256:" + "0" * 64
    pusher.image(name, "1.0", (BASE,))
    with pytest.raises(RepositoryUnknown, match="NAME_UNKNOWN"):
        client.tags(f"{group}/missing")
    with pytest.raises(ManifestUnknown, match="MANIFEST_UNKNOWN"):
        client.manifest(name, "2.0")
    for request in (client.digest, client.delete):
        with pytest.raises(ManifestUnknown):
            request(name, nowhere)
    with pytest.raises(BlobUnknown, match="BLOB_UNKNOWN"), client.blob(name, nowhere):
        pass


def test_a_large_blob_is_read_in_pieces(client: Registry, pusher: Pusher, group: str) -> None:
    content = hashlib.sha256(b"incompressible").digest() * 100_000
    name = f"{group}/app"
    pusher.blob(name, content)
    with client.blob(name, digest(content)) as pieces:
        read = list(pieces)
    assert len(read) > 1
    assert b"".join(read) == content


def test_a_deletion_removes_all_tags_of_the_digest(client: Registry, pusher: Pusher, group: str) -> None:
    name = f"{group}/app"
    pusher.image(name, "1.0", (BASE, ONE))
    pusher.image(name, "latest", (BASE, ONE))
    client.delete(name, client.digest(name, "1.0"))
    assert client.tags(name) == []
    assert name in client.repositories()
    answer: Json = pusher.session.get(f"{pusher.url}/v2/{name}/tags/list", timeout=10).json()
    assert answer["tags"] in (None, [])  # a list from registry 3 on
    with pytest.raises(ManifestUnknown):
        client.digest(name, "latest")


def test_an_image_without_a_tag_is_deleted_by_digest(client: Registry, pusher: Pusher, group: str) -> None:
    """The registry reports a repository that never had a tag as unknown."""
    name = f"{group}/by-digest"
    pushed = pusher.image(name, None, (BASE, ONE))["digest"]
    with pytest.raises(RepositoryUnknown):
        client.tags(name)
    assert client.tags_of(name, pushed) == client.indexes_of(name, pushed) == []
    client.delete(name, pushed)
    with pytest.raises(ManifestUnknown):
        client.digest(name, pushed)


def test_a_deleted_image_is_missing_in_its_index(client: Registry, pusher: Pusher, group: str) -> None:
    name = f"{group}/app"
    members = [pusher.image(name, None, (ONE,)), pusher.image(name, None, (TWO,), architecture="arm64")]
    pusher.index(name, "all", members)
    assert tags_table(survey(client, [name]))["problem"].isna().all()
    pusher.session.delete(f"{pusher.url}/v2/{name}/manifests/{members[1]['digest']}", timeout=10)  # by another client
    row = tags_table(survey(client, [name])).iloc[0]
    assert row["tag"] == "all"
    assert members[1]["digest"] in row["problem"]
    assert "does not exist" in row["problem"]
    assert row["platforms"] == "linux/amd64, linux/arm64"


def test_a_tag_is_moved_without_a_new_digest(client: Registry, pusher: Pusher, group: str) -> None:
    name = f"{group}/app"
    old, new = pusher.image(name, "1.0", (BASE, ONE)), pusher.image(name, "2.0", (BASE, TWO))
    assert client.retag(name, "1.0", "stable") == old["digest"]
    assert client.retag(name, new["digest"], "stable") == new["digest"]
    assert client.tags_of(name, new["digest"]) == ["2.0", "stable"]


def test_an_index_is_promoted_with_all_its_images(client: Registry, pusher: Pusher, group: str) -> None:
    name, target = f"{group}/test/app", f"{group}/production/app"
    members = [pusher.image(name, None, (BASE, ONE)), pusher.image(name, None, (BASE, TWO), architecture="arm64")]
    pushed = pusher.index(name, "all", members)
    assert client.retag(name, "all", "1.0", to=target) == pushed["digest"]
    pusher.pushed += [(target, manifest["digest"]) for manifest in (*members, pushed)]
    promoted = client.manifest(target, "1.0")
    assert promoted.raw == client.manifest(name, "all").raw
    for listed in promoted.manifests:
        for blob in client.manifest(target, listed.digest).blobs:
            with client.blob(target, blob.digest) as pieces:
                assert sum(map(len, pieces)) == blob.size


def test_a_refused_mount_leaves_no_upload(
    client: Registry, pusher: Pusher, group: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The source of the mount does not have the blobs, as if they had been deleted meanwhile."""
    name, target = f"{group}/app", f"{group}/other"
    pusher.image(name, "1.0", (ONE,))
    lacking = replace(client.manifest(name, "1.0"), repository=f"{group}/missing")
    monkeypatch.setattr(client, "manifest", lambda repository, reference: lacking)
    sent: list[tuple[str, str]] = []
    request = client.endpoint.request

    def recording(method: str, path: str, **content: object) -> object:
        sent.append((method, path.partition("?")[0]))
        return request(method, path, **content)  # type: ignore[arg-type]

    monkeypatch.setattr(client.endpoint, "request", recording)
    with pytest.raises(MountRefused, match="asks for an upload of sha256:"):
        client.retag(name, "1.0", "1.0", to=target)
    started, ended = sent
    assert started == ("POST", f"/v2/{target}/blobs/uploads/")
    assert ended[0] == "DELETE"
    assert requests.get(f"{pusher.url}{ended[1]}", timeout=10).status_code == 404
    with pytest.raises(RepositoryUnknown):
        client.tags(target)


def test_tables_show_what_repositories_share(client: Registry, pusher: Pusher, group: str) -> None:
    app, other, emptied = (f"{group}/{name}" for name in ("app", "other", "zzz"))
    pusher.image(app, "1.0", (BASE, ONE), created="2016-01-01T00:00:00Z")
    pusher.image(app, "1.0.0", (BASE, ONE), created="2016-01-01T00:00:00Z")
    pusher.image(app, "2.0", (BASE, TWO), created="2016-02-01T00:00:00Z")
    pusher.image(other, "1.0", (BASE,), created="2016-03-01T00:00:00Z")
    gone = pusher.image(emptied, "1.0", (TWO,))
    client.delete(emptied, gone["digest"])

    content = survey(client, [app, other, emptied, f"{group}/missing"])
    repositories = repositories_table(content).set_index("repository")
    assert repositories["tags"].to_dict() == {app: 3, other: 1, emptied: 0, f"{group}/missing": 0}
    configs = {tag: client.manifest(app, tag).config for tag in ("1.0", "2.0")}
    stored = sum(config.size or 0 for config in configs.values() if config) + sum(map(len, (BASE, ONE, TWO)))
    assert repositories.loc[app, "size"] == stored
    assert repositories["newest"].dt.strftime("%Y-%m-%d").tolist()[:2] == ["2016-02-01", "2016-03-01"]

    tags = tags_table(content).set_index(["repository", "tag"])
    assert tags.loc[(app, "1.0"), "shared_with"] == "1.0.0"
    assert tags["shared_with"].isna().tolist() == [False, False, True, True]
    assert tags["layers"].tolist() == [2, 2, 2, 1]
    assert tags["problem"].isna().all()

    layers = layers_table(content).set_index("digest")
    shared = layers.loc[digest(BASE)]
    assert (shared["size"], shared["images"], shared["tags"], shared["repositories"]) == (len(BASE), 3, 4, 2)
    assert layers.loc[digest(ONE), "used_by"] == f"{app}:1.0, {app}:1.0.0"
    assert layers.index[0] == digest(BASE)  # the largest


def test_a_second_survey_requests_no_manifest_again(
    client: Registry, pusher: Pusher, group: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    app, other = f"{group}/app", f"{group}/other"
    pushed = pusher.image(app, "1.0", (BASE, ONE))
    pusher.index(app, "all", [pushed])
    pusher.image(other, "1.0", (BASE, ONE))
    sent: list[str] = []
    request, download = client.endpoint.request, client.endpoint.download

    def recording(method: str, path: str, **content: object) -> object:
        sent.append(f"{method} {path.rpartition('/')[0].rpartition('/')[2]}")
        return request(method, path, **content)  # type: ignore[arg-type]

    def recording_download(path: str, **content: object) -> object:
        sent.append("GET blobs")
        return download(path, **content)  # type: ignore[arg-type]

    monkeypatch.setattr(client.endpoint, "request", recording)
    monkeypatch.setattr(client.endpoint, "download", recording_download)
    first = survey(client, [app, other])
    assert (sent.count("GET manifests"), sent.count("GET blobs"), sent.count("HEAD manifests")) == (2, 1, 4)
    sent.clear()
    again = survey(client, [app, other])
    assert sorted(set(sent)) == ["GET tags", "HEAD manifests"]
    assert again.images == first.images
