"""What the start page of `runbook open` offers."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from runbook.engine.modes import Mode
from runbook.records import index, journal, record
from runbook.run.recording import Recording
from runbook.run.workspace import copies, state
from runbook.run.workspace.start_page import JOBS, StartPage, StatusPanel
from runbook.site import Site
from runbook.views.findings import Severity
from tests.support.running.notebook_runs import SITE

NOTEBOOKS = Path(__file__).parents[4] / "notebooks"
INVESTIGATE = '<a href="operations/investigate.ipynb">Investigate the cause</a>'


def begin(outputs: Path, reason: str = "") -> Recording:
    return Recording.open(Site.load(SITE), Mode.PLAN, outputs, print, takes_lock=False, inputs={"reason": reason})


@pytest.fixture
def directory(tmp_path: Path) -> Iterator[Path]:
    """The working copies of an open record, with every operation."""
    recording = begin(tmp_path)
    directory = recording.directory / state.WORKING_COPIES
    directory.mkdir()
    copies.create(Site.load(SITE), "plan", NOTEBOOKS, directory)
    for path in NOTEBOOKS.glob("operations/*.ipynb"):
        path.copy_into(directory / "operations")
    yield directory
    recording.close()


def render(directory: Path, severity: Severity = Severity.OK, *, is_empty: bool = False) -> str:
    panel = StatusPanel("State", (("apps", severity, "/web <down>"),), "runbook status SITE", is_empty)
    return StartPage(panel, state.chapters(directory))._repr_html_()


def test_every_shipped_operation_has_a_job() -> None:
    names = {name for jobs in JOBS.values() for _, name in jobs}
    assert names == {path.stem for path in NOTEBOOKS.glob("operations/*.ipynb")}


def test_jobs_link_to_the_notebooks_that_exist(directory: Path) -> None:
    (directory / "operations/backup.ipynb").rename(directory / "operations/my copy.ipynb")
    page = render(directory)
    assert '<a href="operations/app.ipynb">Deploy an app</a>' in page
    assert '<a href="operations/restore.ipynb">Restore a table</a>' in page
    assert '<b>Your own</b><br><a href="operations/my%20copy.ipynb">Back up</a>' in page
    assert "Make a backup" not in page


@pytest.mark.parametrize("severity", [Severity.OK, Severity.WARNING, Severity.PROBLEM, Severity.UNKNOWN])
def test_a_trouble_leads_to_investigate_and_not_to_a_rollout(directory: Path, severity: Severity) -> None:
    page = render(directory, severity)
    unfolded = page.partition("</details>")[2]
    assert (INVESTIGATE in unfolded) == ("/web &lt;down&gt;" in unfolded) == (severity is not Severity.OK)
    assert "first rollout" not in page


def test_without_that_notebook_a_trouble_leads_to_the_command(directory: Path) -> None:
    (directory / "operations/investigate.ipynb").unlink()
    assert "<code>runbook status SITE</code>" in render(directory, Severity.PROBLEM)


def test_an_empty_cluster_gets_a_first_rollout(directory: Path) -> None:
    page = render(directory, Severity.PROBLEM, is_empty=True)
    assert 'first rollout, run the chapters in order, beginning with <a href="00_overview.ipynb">' in page
    assert INVESTIGATE not in page


def test_last_runs_are_those_of_this_record_and_then_the_others(directory: Path, tmp_path: Path) -> None:
    assert "no runs yet" in render(directory)
    begin(tmp_path, "TICKET-7").close()
    with record.journal_of(directory.parent) as entries:
        entries.append({"event": "chapter_started", "chapter": "app", "title": "One app", "mode": "apply"})
    page = render(directory)
    assert page.index("One app (apply)") < page.index("not finished") < page.index("TICKET-7")


def test_a_damaged_record_is_not_taken_for_absent(directory: Path, tmp_path: Path) -> None:
    other = begin(tmp_path)
    other.close()
    (tmp_path / index.INDEX).unlink()  # it has the former row
    for name in (record.RECORD, journal.NAME):
        (other.directory / name).unlink()
        (other.directory / name).write_text("{")
    assert "cannot be read" in render(directory)
