"""The example record and the example app can be tried in a fresh checkout, and leave the user's records alone."""

import json
import os
import re
import shutil
from pathlib import Path

import nbformat
import pytest
from click.testing import CliRunner

from docs import example
from docs.example import EXAMPLE, ROOT
from rehearsal.directory import LabDirectory
from runbook import cli
from runbook.engine.modes import Mode
from runbook.records import record
from runbook.records.closing import close_abandoned
from runbook.run.notebooks import notebooks_in
from runbook.site import Site


@pytest.fixture
def copy(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The record in a copy of `outputs/example`, relative to the current directory."""
    shutil.copytree(EXAMPLE, tmp_path / "outputs/example")
    monkeypatch.chdir(tmp_path)
    (directory,) = record.all_of(Path("outputs/example"))
    return directory


def run(*arguments: str | Path, status: int = 0) -> str:
    result = CliRunner().invoke(cli.main, [*map(str, arguments)], catch_exceptions=False)
    assert result.exit_code == status, result.output
    return result.output


def modified_at(directory: Path) -> dict[Path, int]:
    return {path: path.stat().st_mtime_ns for path in (directory, *directory.rglob("*"))}


def test_example_is_a_whole_first_rollout_without_traces_of_a_machine() -> None:
    (directory,) = record.all_of(EXAMPLE)
    assert example.problems(directory) == []
    summary = json.loads((directory / "record.json").read_bytes())
    assert (summary["mode"], summary["outcome"], summary["scope"]["whole"]) == ("apply", "changed", True)
    assert (summary["site"], summary["operator"], summary["previous"]) == ("lab", f"root@{example.MACHINE}", None)
    assert (EXAMPLE / "README.md").read_text(encoding="utf-8") == example.page(directory)


def test_the_pages_of_the_example_link_to_files_that_exist() -> None:
    links = [
        page.parent / link
        for page in EXAMPLE.rglob("*.html")
        for link in re.findall(r'href="([\w./-]+\.html)', page.read_text(encoding="utf-8"))
    ]
    assert links
    assert [link for link in links if not link.exists()] == []


def test_no_cell_that_is_marked_as_reading_made_a_change() -> None:
    """The times of the executed cells are compared with those of the changes and gates in the journal."""
    (directory,) = record.all_of(EXAMPLE)
    entries = map(json.loads, (directory / "journal.jsonl").read_bytes().splitlines())
    times = [entry["time"][:23] for entry in entries if entry["event"] in ("change_started", "gate")]
    marks = []
    for notebook in notebooks_in(directory):
        for cell in nbformat.read(notebook.path, as_version=4).cells:
            if cell.cell_type == "markdown":
                mark = cell.source.split("\n\n")[-1]
                continue
            start, end = cell.metadata.papermill.start_time[:23], cell.metadata.papermill.end_time[:23]
            marks += [mark for time in times if start < time <= end]
    assert len(marks) == len(times) > 50
    assert [mark for mark in marks if "**Changes**" not in mark] == []


def test_example_is_shown_and_verified_without_writing(copy: Path) -> None:
    before = modified_at(Path())
    assert "zoo.cfg" in run("record", "show", copy, "--changed")
    assert run("record", "verify", copy.parent) == f"{copy}: intact, unsigned\n"
    assert modified_at(Path()) == before


def test_example_is_none_of_the_users_records(copy: Path) -> None:
    before = modified_at(copy.parent)
    site = Site.load(ROOT / "parameters/production.yml")
    own = []
    for day in (1, 2):
        own.append(record.begin(Path("outputs"), site, Mode.PLAN, f"2016010{day}T000000Z-mine-000000"))
        record.release(own[-1])
        close_abandoned(own[-1], "a test")
    assert record.find("last", Path("outputs")) == own[-1]
    assert json.loads((own[0] / "record.json").read_bytes())["previous"] is None
    index = Path("outputs/index.html").read_text(encoding="utf-8")
    for text in (index, run("record", "list"), run("record", "verify")):
        assert own[0].name in text
        assert copy.name not in text
    run("record", "prune", "--keep", "0min", "--yes")
    assert not own[0].exists()
    assert modified_at(copy.parent) == before


def test_record_with_a_problem_does_not_replace_the_example(copy: Path) -> None:
    changed = shutil.copytree(copy, Path("new") / copy.name)
    (changed / "note.txt").write_text("/home/ann/runbook " + "x" * example.LARGEST)
    with pytest.raises(SystemExit, match=r"it is modified; it has \d+ bytes.*; note.txt contains /home/ann"):
        example.publish(changed, copy.parent)
    assert example.problems(copy) == []


def test_publishing_replaces_the_former_example(copy: Path) -> None:
    Path("old/20160101T000000Z-lab-000000").mkdir(parents=True)
    example.publish(copy, Path("old"))
    assert sorted(os.listdir("old")) == [copy.name, "README.md", "index.html"]
    assert example.problems(Path("old") / copy.name) == []


def test_working_directory_has_the_paths_of_the_default_lab(tmp_path: Path) -> None:
    lab, site_file, home = LabDirectory(tmp_path / "lab"), tmp_path / "lab.yml", tmp_path / "home"
    text = "name: {0}\nssh: {{key: {1}/id}}\npassword: 'file:{1}/p'\nimage: {{tag: 'lab/a:1', file: {1}/a.tar}}\n"
    site_file.write_text(text.format(lab.site, "lab"))
    example.prepare(home, lab, site_file)
    assert (home / "parameters/lab.yml").read_text() == text.format("lab", "../.lab")
    assert (home / ".lab").readlink() == lab.path


@pytest.mark.parametrize("target", ["kubernetes", "compose"])
def test_example_app_is_exported(tmp_path: Path, target: str) -> None:
    printed = run("export", target, ROOT / "examples/web.json", "--to", tmp_path / "export", status=3)
    assert "needs a decision" in printed
    assert "nginx:1.27" in (tmp_path / "export/apps/web.yaml").read_text(encoding="utf-8")
