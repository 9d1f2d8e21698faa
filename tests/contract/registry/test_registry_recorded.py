"""The registry's answers, compared with those of 2.3.0 and 3.0.0 in tests/payloads (see replay.py)."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest
from rehearsal_support.recorded_programs import LATER_REGISTRY, REGISTRY
from rehearsal_support.replay import Replay, replaying

from tests.support.programs.registry import DOCKER_LIST, DOCKER_MANIFEST, OCI_INDEX, Pusher, digest, running

LAYER = b"a layer whose digest does not depend on the version of zlib"
NOWHERE = "sha256:" + "0" * 64
ACCEPT = {"Accept": DOCKER_MANIFEST}


@pytest.fixture(params=[REGISTRY, LATER_REGISTRY], ids=lambda program: program.name)
def replay(request: pytest.FixtureRequest, is_2_3: bool, is_3: bool) -> Iterator[Replay]:
    real = {REGISTRY: is_2_3, LATER_REGISTRY: is_3}
    if any(real.values()) and not real[request.param]:
        pytest.skip("a recorded release is compared only with its own answers")
    with replaying(request.param, real=real[request.param]) as replay:
        yield replay


@pytest.fixture
def filled(binary: Path, tmp_path: Path) -> Iterator[Pusher]:
    """A registry with the same image as `app:1` and `other:1`, and with a list of it as `app:all`."""
    with running(binary, tmp_path, storage={"delete": {"enabled": True}}) as registry:
        pusher = Pusher(registry.url)
        pusher.image("other", "1", (LAYER,))
        pusher.index("app", "all", [pusher.image("app", "1", (LAYER,))])
        yield pusher


def test_reading(replay: Replay, filled: Pusher) -> None:
    for name, method, path, headers in (
        ("base", "GET", "/v2/", {}),
        ("catalog", "GET", "/v2/_catalog", {}),
        ("catalog-page", "GET", "/v2/_catalog?n=1", {}),
        ("tags", "GET", "/v2/app/tags/list", {}),
        ("tags-404", "GET", "/v2/missing/tags/list", {}),
        ("manifest", "GET", "/v2/app/manifests/1", ACCEPT),
        ("manifest-head", "HEAD", "/v2/app/manifests/1", ACCEPT),
        ("manifest-404", "GET", "/v2/app/manifests/2", ACCEPT),
        ("list", "GET", "/v2/app/manifests/all", {"Accept": DOCKER_LIST}),
        ("list-converted", "GET", "/v2/app/manifests/all", ACCEPT),
        ("blob", "GET", f"/v2/app/blobs/{digest(LAYER)}", {}),
        ("blob-404", "GET", f"/v2/app/blobs/{NOWHERE}", {}),
    ):
        replay.send(name, filled.url, method, path, headers=headers, to="registry")


def test_changing(replay: Replay, filled: Pusher) -> None:
    (_, image), *_ = filled.pushed
    manifest = filled.session.get(f"{filled.url}/v2/app/manifests/1", headers=ACCEPT, timeout=30).text
    index = json.dumps({"schemaVersion": 2, "mediaType": OCI_INDEX, "manifests": []})
    for name, method, path, body, headers in (
        ("manifest-put", "PUT", "/v2/app/manifests/2", manifest, {"Content-Type": DOCKER_MANIFEST}),
        ("oci-put", "PUT", "/v2/app/manifests/oci", index, {"Content-Type": OCI_INDEX}),
        ("mount", "POST", f"/v2/new/blobs/uploads/?mount={digest(LAYER)}&from=app", None, {}),
        ("delete", "DELETE", f"/v2/other/manifests/{image}", None, {}),
        ("delete-404", "DELETE", f"/v2/other/manifests/{NOWHERE}", None, {}),
        ("delete-by-tag", "DELETE", "/v2/app/manifests/1", None, {}),
        ("tags-after-delete", "GET", "/v2/other/tags/list", None, {}),
    ):
        replay.send(name, filled.url, method, path, body, headers=headers, to="registry")


def test_deletion_is_disabled(replay: Replay, binary: Path, tmp_path: Path) -> None:
    with running(binary, tmp_path) as registry:
        image = Pusher(registry.url).image("app", "1", (LAYER,))["digest"]
        replay.send("delete-405", registry.url, "DELETE", f"/v2/app/manifests/{image}", headers={}, to="registry")
