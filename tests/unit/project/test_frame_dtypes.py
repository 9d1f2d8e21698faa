"""The frames that the chapters return for a recorded cluster have dtypes, and missing values instead of ""."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest.mock import MagicMock

import nbformat
import pytest
import tenacity

from runbook.chapters import ZooKeeper
from runbook.run.open_chapter.run import ChapterRun
from runbook.run.progress.channel import Channel
from tests.support.frames import list_untyped, run_cell
from tests.support.recorded.cluster.recording import ClusterRecording, load_all
from tests.support.recorded.cluster.replay import replay

ROOT = Path(__file__).parents[3]
NOTEBOOKS = sorted((ROOT / "notebooks").glob("0*.ipynb"))


@pytest.fixture(scope="module")
def recording() -> ClusterRecording:
    return load_all(ROOT / "tests/payloads/troubles/recordings.tar.xz")["healthy"]


def run_cells(notebook: Path, site_file: Path) -> Iterator[tuple[str, Any]]:
    """Yield the source and the value of each cell in mode plan, except the last, which judges the chapter."""
    names: dict[str, Any] = {}
    cells = [cell for cell in nbformat.read(notebook, as_version=4).cells if cell.cell_type == "code"]
    for cell in cells[:-1]:
        yield cell.source, run_cell(cell.source, names)
        if "parameters" in cell.metadata.get("tags", []):
            names |= {"site_file": str(site_file), "mode": "plan"}


@pytest.mark.parametrize("notebook", NOTEBOOKS, ids=lambda path: path.stem)
@pytest.mark.slow
def test_every_frame_is_typed(
    notebook: Path, recording: ClusterRecording, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    (tmp_path / "outputs").mkdir()
    monkeypatch.chdir(tmp_path)
    for stop in ("stop_after_delay", "stop_before_delay"):
        monkeypatch.setattr(tenacity, stop, lambda _: tenacity.stop_after_attempt(1))
    monkeypatch.setattr(Channel, "of_environment", MagicMock())  # the replay permits no socket
    monkeypatch.setattr(ZooKeeper, "examine_site", lambda _: None)  # it reads files that are not recorded
    site = replay(recording, monkeypatch, tmp_path)
    frames = {source: value.frame for source, value in run_cells(notebook, site.file) if hasattr(value, "frame")}
    assert ChapterRun.open_chapter is not None
    ChapterRun.open_chapter.close()
    assert any(len(frame) for frame in frames.values())
    assert [f"{source}: {fault}" for source, frame in frames.items() for fault in list_untyped(frame)] == []
