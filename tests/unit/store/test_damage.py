"""A run that notices a damaged file lets later runs name every backup that needs it."""

import os

import pyrage
import pytest

from runbook.store import Recipients, Store
from runbook.store.damage import StoreDamage

RECIPIENTS = Recipients.of([str(pyrage.x25519.Identity.generate().to_public())])


@pytest.fixture
def store(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    return Store.create(tmp_path / "store")


def back_up(store, content, *, in_pieces):
    with store.writer("test", RECIPIENTS) as writer:
        if in_pieces:
            writer.add_archive("data/a.tar", [content], store.newest_entries("test", "data/").get("data/a.tar"))
        else:
            writer.add("apps/apps.json", [content])
        return writer.finish()


@pytest.mark.parametrize("in_pieces", [True, False])
@pytest.mark.parametrize("damage", [os.unlink, lambda path: path.write_text("rot")], ids=["lost", "changed"])
def test_the_next_backup_marks_the_file_until_it_is_repaired(store, in_pieces, damage):
    content = os.urandom(300_000)
    earlier = [back_up(store, content, in_pieces=in_pieces).id for _ in range(2)]
    file = max(store.root.glob("files/*/*"), key=lambda path: path.stat().st_size)
    intact = file.read_bytes()
    damage(file)
    assert StoreDamage.find(store, "test") is None
    back_up(store, content, in_pieces=in_pieces)
    assert sorted(StoreDamage.find(store, "test").backups) == sorted(earlier)
    file.write_bytes(intact)
    assert StoreDamage.find(store, "test") is None
