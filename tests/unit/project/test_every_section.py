"""`plan` and `verify` run every section of a chapter, even if no host can be reached."""

import json
import re
from pathlib import Path
from typing import Any

import nbformat
import pytest
import tenacity

from runbook.engine.modes import Mode
from runbook.errors import ChapterFailed
from runbook.run.open_chapter.run import ChapterRun
from tests.support.frames import list_untyped, run_cell

ROOT = Path(__file__).parents[3]
NOTEBOOKS = sorted((ROOT / "notebooks").glob("0[1-7]_*.ipynb"))
"""The chapters that use hosts. Chapter 8 refuses loopback addresses, and chapter 0 has no step that could fail."""


@pytest.fixture
def site_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The document's cluster on loopback addresses without any server."""
    text = (ROOT / "parameters" / "production.yml").read_text().replace("10.142.233.", "127.0.113.")
    for pattern, replacement in (
        (r", registry_web", ""),
        (r"(?m)^  known_hosts:.*", "  known_hosts: known_hosts"),
        (r"(?m)^  key:.*", "  key: null"),
    ):
        text, count = re.subn(pattern, replacement, text)
        assert count, pattern
    (tmp_path / "known_hosts").touch()
    (tmp_path / "outputs").mkdir()
    (tmp_path / "site.yml").write_text(text)
    for name in ("RUNBOOK_MYSQL_PASSWORD", "RUNBOOK_MYSQL_ROOT_PASSWORD"):
        monkeypatch.setenv(name, f"value of {name}")
    monkeypatch.chdir(tmp_path)
    for stop in ("stop_after_delay", "stop_before_delay"):  # of checks, and of connections
        monkeypatch.setattr(tenacity, stop, lambda _: tenacity.stop_after_attempt(1))
    return tmp_path / "site.yml"


@pytest.mark.parametrize("mode", [Mode.PLAN, Mode.VERIFY])
@pytest.mark.parametrize("notebook", NOTEBOOKS, ids=lambda path: path.stem)
@pytest.mark.slow
def test_only_the_last_cell_raises(site_file: Path, notebook: Path, mode: Mode) -> None:
    names: dict[str, Any] = {}
    cells = [cell for cell in nbformat.read(notebook, as_version=4).cells if cell.cell_type == "code"]
    for cell in cells[:-1]:
        if hasattr(result := run_cell(cell.source, names), "frame"):
            assert list_untyped(result.frame) == [], cell.source
        if "parameters" in cell.metadata.get("tags", []):
            names |= {"site_file": str(site_file), "mode": mode.value}
    chapter = ChapterRun.open_chapter
    assert chapter is not None
    with pytest.raises(ChapterFailed) as failed:
        exec(cells[-1].source, names)
    journal = [json.loads(line) for line in (chapter.directory / "journal.jsonl").read_text().splitlines()]
    finished = [event for event in journal if event["event"] == "section_finished"]
    sections = [cell for cell in cells if cell.id not in ("parameters", "open", "query", "finish")]
    assert len(finished) == len(sections)
    for event in finished:
        described = re.search(rf"(?m)^section {re.escape(event['section'])}: (?!drift: )", failed.value.message)
        assert bool(described) == (event["outcome"] == "failed")
