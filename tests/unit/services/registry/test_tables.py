"""The content of a registry as tables: their types, shared and lost content, and indexes."""

import json
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta

import pandas as pd
import pytest

from runbook.errors import AccessDenied, EndpointUnreachable
from runbook.services.common.typed_table import Schema
from runbook.services.registry.client import Registry
from runbook.services.registry.manifests import (
    DOCKER_LIST,
    DOCKER_MANIFEST,
    OCI_INDEX,
    OCI_MANIFEST,
    SCHEMA1,
    Descriptor,
    ImageConfig,
    Manifest,
)
from runbook.services.registry.names import digest_of
from runbook.services.registry.tables import (
    LAYERS,
    REPOSITORIES,
    TAGS,
    Survey,
    TaggedImage,
    for_people,
    layers_table,
    repositories_table,
    survey,
    tags_table,
)
from tests.support.doubles.http_server import Loopback, Piece, Request, answer

NOW = datetime(2016, 6, 3, tzinfo=UTC)


def blob(number: int, size: int | None) -> Descriptor:
    return Descriptor("", f"sha256:{number:064x}", size)


def image(number: int, *layers: Descriptor, kind: str = DOCKER_MANIFEST) -> Manifest:
    config = blob(1000 + number, 100) if kind == DOCKER_MANIFEST else None
    return Manifest("a", kind, f"sha256:{number:064x}", b"{}", config, layers)


def tagged(tag: str, *manifests: Manifest, days: float | None = 1, repository: str = "a") -> TaggedImage:
    created = None if days is None else NOW - timedelta(days=days)
    configs = tuple(ImageConfig(created, "amd64", "linux") for _ in manifests)
    return TaggedImage(repository, tag, manifests[0].digest, manifests, configs)


def surveyed(*images: TaggedImage, repositories: tuple[str, ...] = ("a",)) -> Survey:
    return Survey(repositories, images, NOW.timestamp())


@pytest.mark.parametrize(
    ("create", "schema"), [(repositories_table, REPOSITORIES), (tags_table, TAGS), (layers_table, LAYERS)]
)
def test_empty_and_full_tables_have_the_same_types(create: Callable[[Survey], pd.DataFrame], schema: Schema) -> None:
    empty = create(surveyed(repositories=()))
    full = create(surveyed(tagged("1", image(1, blob(1, 7)))))
    assert (len(empty), len(full)) == (0, 1)
    for table in (empty, full):
        assert {name: str(kind) for name, kind in table.dtypes.items()} == dict(schema)


def test_shared_content_is_counted_once() -> None:
    base, one, two = blob(1, 1000), blob(2, 10), blob(3, 20)
    content = surveyed(
        tagged("1", image(1, base, one)), tagged("1.0", image(1, base, one)), tagged("2", image(2, base, two), days=3)
    )
    repositories = repositories_table(content).iloc[0]
    assert repositories["size"] == 1000 + 10 + 20 + 2 * 100
    assert repositories["newest"] == pd.Timestamp(NOW) - pd.Timedelta(days=1)
    tags = tags_table(content)
    assert tags["size"].tolist() == [1110, 1110, 1120]
    assert tags["shared_with"].fillna("-").tolist() == ["1.0", "1", "-"]
    assert tags["age"].tolist() == [pd.Timedelta(days=1)] * 2 + [pd.Timedelta(days=3)]
    layers = layers_table(content)
    assert layers["size"].tolist() == [1000, 20, 10]
    assert layers["images"].tolist() == [2, 1, 1]
    assert layers["tags"].tolist() == [3, 1, 2]


def test_tags_are_deleted_together_only_within_a_repository() -> None:
    content = surveyed(
        tagged("1", image(1, blob(1, 5))), tagged("2", image(1, blob(1, 5)), repository="b"), repositories=("a", "b")
    )
    assert tags_table(content)["shared_with"].isna().all()
    layers = layers_table(content).iloc[0]
    assert (layers["images"], layers["repositories"], layers["used_by"]) == (1, 2, "a:1, b:2")


def test_unknown_values_stay_unknown() -> None:
    old = tagged("old", image(1, blob(1, None), kind=SCHEMA1), days=None)
    content = surveyed(old, TaggedImage("a", "lost", problem="MANIFEST_UNKNOWN"))
    tags = tags_table(content).set_index("tag")
    assert tags.loc["old", "layers"] == 1
    assert tags["size"].isna().all()
    assert tags["created"].isna().all()
    assert tags["age"].isna().all()
    assert tags.loc["lost"].drop(["repository", "problem"]).isna().all()
    assert tags.loc["lost", "problem"] == "MANIFEST_UNKNOWN"
    repositories = repositories_table(content).iloc[0]
    assert repositories["tags"] == 2
    assert pd.isna(repositories["size"])
    assert pd.isna(layers_table(content).iloc[0]["size"])


def test_a_slow_clock_causes_no_negative_age() -> None:
    assert tags_table(surveyed(tagged("1", image(1), days=-1)))["age"].tolist() == [pd.Timedelta(0)]


def test_an_index_has_the_size_of_all_its_images() -> None:
    listed = (Descriptor(DOCKER_MANIFEST, f"sha256:{1:064x}", 2, "linux/arm/v7"),)
    index = Manifest("a", DOCKER_LIST, f"sha256:{9:064x}", b"{}", manifests=listed)
    row = tags_table(surveyed(tagged("all", index, image(1, blob(1, 10)), image(2, blob(1, 10), blob(2, 5))))).iloc[0]
    assert (row["size"], row["layers"], row["platforms"]) == (10 + 5 + 200, 2, "linux/arm/v7")


def test_people_see_suitable_units() -> None:
    frame = pd.DataFrame(
        {
            "size": pd.array([1_500_000, None], dtype="Int64"),
            "age": pd.to_timedelta([3 * 86400, None], unit="s"),
            "created": pd.to_datetime(["2026-11-25T01:02:03Z", None]),
        }
    )
    shown = for_people(frame)
    assert list(shown["size"]) == ["1.5 MB", ""]
    assert list(shown["age"]) == ["3 days", ""]
    assert list(shown["created"]) == ["2026-11-25 01:02", ""]


# reading a registry

Stored = tuple[str, bytes, str]
"""The digest, content and media type of a manifest."""
OCI_LAYER = "application/vnd.oci.image.layer.v1.tar+gzip"
OCI_CONFIG = "application/vnd.oci.image.config.v1+json"
LAYER, CONFIG = f"sha256:{'a' * 64}", f"sha256:{'b' * 64}"


def manifest(kind: str, **content: object) -> Stored:
    raw = json.dumps({"schemaVersion": 2, "mediaType": kind, **content}).encode()
    return digest_of(raw), raw, kind


@contextmanager
def serving(manifests: Mapping[str, Stored | bytes]) -> Iterator[tuple[Registry, list[str]]]:
    """A registry with the repository `app`, and the requests that it got.

    It has these manifests by tag or digest; bytes are a whole answer. It has no blobs.
    """
    requests: list[str] = []

    def reply(request: Request) -> Piece:
        path = request.target.partition("?")[0]
        name = path.rpartition("/")[2]
        requests.append(f"{request.method} {path}")
        if name == "list":
            return answer(200, {"name": "app", "tags": [tag for tag in manifests if ":" not in tag]})
        if request.method == "POST":
            return answer(201)
        stored = manifests.get(name)
        if isinstance(stored, bytes):
            return stored
        if stored is None or "/blobs/" in path:
            return answer(404, {"errors": [{"code": "BLOB_UNKNOWN", "message": "blob unknown to registry"}]})
        digest, raw, kind = stored
        return answer(201 if request.method == "PUT" else 200, raw, kind=kind, Docker_Content_Digest=digest)

    with Loopback(lambda request: [reply(request)]) as server, Registry(server.url) as client:
        yield client, requests


def test_lost_and_damaged_images_are_reported_by_tag() -> None:
    config = {"digest": f"sha256:{'0' * 64}", "size": 7}
    without_config = manifest(DOCKER_MANIFEST, config=config, layers=[])
    broken = answer(500, {"errors": [{"code": "UNKNOWN", "message": "unknown error"}]})
    invalid = answer(200, "{}", kind=DOCKER_MANIFEST)
    tags = {
        "broken": (LAYER, b"", DOCKER_MANIFEST),
        "gone": answer(404),
        "invalid": (CONFIG, b"", DOCKER_MANIFEST),
        "unconfigured": without_config,
    }
    with serving({**tags, LAYER: broken, CONFIG: invalid, without_config[0]: without_config}) as (client, _):
        problems = tags_table(survey(client, ["app"])).set_index("tag")["problem"]
    assert "unknown error" in problems["broken"]
    assert "does not exist" in problems["gone"]
    assert "is not a valid manifest" in problems["invalid"]
    assert "BLOB_UNKNOWN" in problems["unconfigured"]


def test_an_unreachable_registry_is_an_error() -> None:
    with Loopback(lambda _: []) as gone:
        pass
    with Registry(gone.url) as client, pytest.raises(EndpointUnreachable):
        survey(client, ["a"])
    denied = answer(403, {"errors": [{"code": "DENIED", "message": "no"}]})
    with Loopback(lambda _: [denied]) as server, Registry(server.url) as client, pytest.raises(AccessDenied):
        survey(client, ["a"])


def test_the_cache_of_buildkit_is_an_index_of_blobs() -> None:
    """Its entries are layers and a configuration (docker/buildx#173).

    Source: buildkit, cache/remotecache/export.go, which writes it unless `image-manifest=true` is given.
    """
    entries = [
        {"mediaType": OCI_LAYER, "digest": LAYER, "size": 700},
        {"mediaType": "application/vnd.buildkit.cacheconfig.v0", "digest": CONFIG, "size": 30},
    ]
    cache = manifest(OCI_INDEX, manifests=entries)
    with serving({"cache": cache, cache[0]: cache, "kept": cache}) as (client, requests):
        content = survey(client, ["app"])
        row = tags_table(content).set_index("tag").loc["cache"]
        assert (row["size"], row["layers"]) == (730, 2)
        assert pd.isna(row["problem"])
        assert set(layers_table(content)["digest"]) == {LAYER, CONFIG}
        assert set(content.images[0].required) == {cache[0], LAYER, CONFIG}
        assert client.retag("app", "cache", "kept", to="team/app") == cache[0]
    assert not [request for request in requests if request.endswith((f"manifests/{LAYER}", f"manifests/{CONFIG}"))]
    assert requests.count("POST /v2/team/app/blobs/uploads/") == 2


@pytest.mark.parametrize(
    ("inner_reply", "unreadable"),
    [(None, False), ((404, "MANIFEST_UNKNOWN"), False), ((200, "no JSON"), True)],
    ids=["complete", "lost", "damaged"],
)
def test_a_tag_requires_what_nested_indexes_list(inner_reply: tuple[int, str] | None, unreadable: bool) -> None:
    """An index may list indexes (OCI image specification, image-index.md)."""
    layers = [{"mediaType": OCI_LAYER, "digest": LAYER, "size": 700}]
    leaf = manifest(OCI_MANIFEST, config={"mediaType": OCI_CONFIG, "digest": CONFIG, "size": 2}, layers=layers)
    inner = manifest(OCI_INDEX, manifests=[{"mediaType": OCI_MANIFEST, "digest": leaf[0], "size": 1}])
    middle = manifest(OCI_INDEX, manifests=[{"mediaType": OCI_INDEX, "digest": inner[0], "size": 1}])
    outer = manifest(OCI_INDEX, manifests=[{"mediaType": OCI_INDEX, "digest": middle[0], "size": 1}])
    stored: dict[str, Stored | bytes] = {own[0]: own for own in (leaf, inner, middle, outer)} | {"1": outer}
    if inner_reply is not None:
        stored[inner[0]] = answer(*inner_reply, kind=OCI_INDEX, Docker_Content_Digest=inner[0])
    with serving(stored) as (client, _):
        (tag,) = survey(client, ["app"]).images
    assert set(tag.required) == {outer[0], middle[0], inner[0]} | (set() if inner_reply else {leaf[0], LAYER, CONFIG})
    assert tag.unreadable is unreadable
    assert tag.problem  # the configuration is lost, or the index that leads to it
