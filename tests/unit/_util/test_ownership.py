"""What a command leaves on this machine is for the owner of its directory, or for a group that shares it."""

import os
import stat
from pathlib import Path

from runbook._util.ownership import give_to_owner
from runbook.export import directory as export
from runbook.records import closing
from tests.support.needs import needs_root
from tests.support.samples.records import small

OTHER = 4711


def leave_files(outputs: Path) -> list[Path]:
    """Write a closed record, its index and an export into a directory, and return all that is new."""
    closing.close(small(outputs))
    export.write(outputs / "export", "compose", ["/shop"], {"compose.yaml": "a", "apps/shop.yaml": "b"}, {})
    return list(outputs.rglob("*"))


def test_records_and_exports_are_private_in_a_public_directory(tmp_path: Path) -> None:
    tmp_path.chmod(0o755)
    left = leave_files(tmp_path)
    assert tmp_path / "index.html" in left
    assert [path for path in left if path.stat().st_mode & 0o077] == []


def test_a_setgid_directory_shares_them_with_its_group_alone(tmp_path: Path) -> None:
    tmp_path.chmod(0o2775)
    modes = {(path.is_dir(), stat.S_IMODE(path.stat().st_mode)) for path in leave_files(tmp_path)}
    assert modes == {(True, 0o2770), (False, 0o660)}


@needs_root
def test_root_leaves_everything_to_the_owner_of_the_directory(tmp_path: Path) -> None:
    os.chown(tmp_path, OTHER, OTHER)
    killed = small(tmp_path / "outputs")
    assert {path.stat().st_uid for path in (killed.parent, killed, *killed.iterdir())} == {OTHER}
    (killed / "notes.txt").write_text("of a cell")
    closing.close(killed)
    assert {path.stat().st_uid for path in leave_files(tmp_path / "outputs")} == {OTHER}


@needs_root
def test_links_give_nothing_else_away(tmp_path: Path) -> None:
    record, foreign = tmp_path / "outputs" / "record", tmp_path / "foreign"
    record.mkdir(parents=True)
    foreign.mkdir()
    (foreign / "key").touch()
    os.chown(record.parent, OTHER, OTHER)
    (record / "soft").symlink_to(foreign)
    (record / "hard").hardlink_to(foreign / "key")
    give_to_owner(record)
    assert [path.stat().st_uid for path in (record, foreign, foreign / "key")] == [OTHER, 0, 0]
