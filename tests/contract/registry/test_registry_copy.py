"""Images are copied from the registry under test to an empty one."""

from pathlib import Path

import pytest

from runbook.engine.gates.approval import Approval
from runbook.engine.modes import Mode
from runbook.errors import DigestMismatch
from runbook.operations.move_registry.steps import CopiedTags, tags_of
from runbook.services.registry.client import Registry
from runbook.steps import api
from tests.support.programs.registry import Pusher, digest, layer, running


def test_images_and_indexes_keep_their_digests(
    binary: Path, tmp_path: Path, pusher: Pusher, client: Registry, group: str
) -> None:
    shared = layer("shared", 1 << 20)
    members = [pusher.image(f"{group}/b", None, (shared,), architecture=name) for name in ("amd64", "arm64")]
    tags = {
        f"{group}/a:1": pusher.image(f"{group}/a", "1", (shared, layer("own")))["digest"],
        f"{group}/b:all": pusher.index(f"{group}/b", "all", members)["digest"],
    }
    with running(binary, tmp_path) as daemon, Registry(daemon.url) as target:
        runs = [api.run(CopiedTags(client, tags), target, Mode.APPLY, Approval()) for _ in range(2)]
        assert [run.changed for run in runs] == [True, False]
        assert tags_of(target) == tags
        with target.blob(f"{group}/b", digest(shared)) as pieces:
            assert b"".join(pieces) == shared


def test_damaged_layer_is_not_copied(binary: Path, tmp_path_factory: pytest.TempPathFactory) -> None:
    with (
        running(binary, tmp_path_factory.mktemp("old")) as old,
        running(binary, tmp_path_factory.mktemp("new")) as new,
        Registry(old.url) as source,
        Registry(new.url) as target,
    ):
        content = layer("content")
        Pusher(old.url).image("a", "1", (content,))
        (file,) = old.storage.rglob(f"{digest(content)[7:]}/data")
        file.write_bytes(content[::-1])
        with pytest.raises(DigestMismatch):
            api.run(CopiedTags(source, tags_of(source)), target, Mode.APPLY, Approval())
        assert tags_of(target) == {}
