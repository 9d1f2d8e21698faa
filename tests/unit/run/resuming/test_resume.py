"""Rollouts that fail or are killed, and are then resumed by the command."""

import json
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import nbformat
import pytest
from click.testing import CliRunner
from nbformat.v4 import new_code_cell, new_notebook

from rehearsal.waiting import until
from runbook._util.hashing import sha256
from runbook.cli import main
from runbook.engine.modes import Mode
from runbook.records import journal, record
from runbook.records.statement import VERIFICATION, derive
from runbook.records.verification import verify
from runbook.run.locks.lock_files import holder_of
from runbook.run.rollout.request import RolloutRequest
from runbook.site import Site
from tests.support.refusals import THEN
from tests.support.running.notebook_runs import SITE, Rollout, kernel_environment, kernels_of
from tests.support.samples import records as sample_records

PARAMETERS = new_code_cell(
    'site_file = "site.yml"\nmode = "plan"\napprove_all = False', metadata={"tags": ["parameters"]}
)
CELLS = {
    "01_first": ("Ordered", "chapter.change()", "chapter.obey()", "chapter.finish()"),
    "02_second": ("Second", "chapter.nothing_to_do()", "chapter.finish()"),
}


@pytest.fixture(autouse=True)
def kernels(tmp_path: Path) -> Iterator[pytest.MonkeyPatch]:
    """Two chapters; the first one does what the file `order` contains."""
    (tmp_path / "site.yml").write_text(SITE.read_text())
    (tmp_path / "notebooks").mkdir()
    for name, (kind, *calls) in CELLS.items():
        opening = f"import practice\n\nchapter = practice.{kind}.open(site_file, mode, approve_all=approve_all)"
        cells = [PARAMETERS, *map(new_code_cell, [opening, *calls])]
        metadata = {"kernelspec": {"name": "python3", "display_name": "Python 3", "language": "python"}}
        nbformat.write(new_notebook(cells=cells, metadata=metadata), tmp_path / "notebooks" / f"{name}.ipynb")
    with kernel_environment(tmp_path) as patch:
        patch.setenv("PRACTICE_ORDER", str(tmp_path / "order"))
        patch.chdir(tmp_path)
        yield patch


def invoke(*arguments: str) -> Rollout:
    return Rollout(CliRunner().invoke(main, ["rollout", *arguments]))


def events(directory: Path) -> list[tuple[str, str]]:
    """What happened with the sections of the record, in order."""
    entries = journal.read(directory / journal.NAME)
    return [
        (entry["section"], entry["event"].removeprefix("section_")) for entry in entries if "section_" in entry["event"]
    ]


@pytest.mark.slow
@pytest.mark.parametrize(
    "killed",
    [
        "rollout and kernel",
        *(pytest.param(killed, marks=pytest.mark.long(part="variants")) for killed in ("rollout", "kernel")),
    ],
)
def test_killed_rollout_is_resumed(tmp_path: Path, killed: str) -> None:
    Path("order").write_text(killed)
    program = "from runbook.cli import main; main()"
    command = [sys.executable, "-c", program, "rollout", "site.yml", "--mode", "apply"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == (4 if killed == "kernel" else -9), done.stderr
    Path("order").unlink()
    (directory,) = record.all_of(Path("outputs"))

    resumed = invoke("--resume", str(directory))
    assert resumed.result.exit_code == 0, resumed.result.output
    assert resumed.directory == directory
    assert events(directory) == [
        *(("1.2", "started"), ("1.2", "finished"), ("1.10", "started")),
        *(("1.2", "skipped"), ("1.10", "started"), ("1.10", "finished")),
        *(("1.1", "started"), ("1.1", "finished")),
    ]
    assert resumed.endings == [("changed", None), ("ok", None)]
    assert [attempt["number"] for attempt in resumed.content["attempts"]] == [1, 2]
    (output,) = resumed.executed("first").cells[4].outputs
    assert output.text == "1.2 Change: completed in attempt 1, not run again\n"
    assert verify(directory).verdict == "intact"
    assert (directory / "attempts" / "1" / "01_first.ipynb").exists()
    assert until(lambda: kernels_of(tmp_path) == [], seconds=60)
    assert holder_of(Site.load(SITE)) is None


def test_failed_rollout_is_resumed_unless_its_sources_changed() -> None:
    Path("order").write_text("fail")
    failed = invoke("site.yml", "--mode", "apply", "--from", "1.2")
    assert failed.result.exit_code == 1, failed.result.output
    Path("order").unlink()

    with Path("site.yml").open("a") as file:
        file.write("# changed\n")
    refused = invoke("--resume", str(failed.directory))
    assert refused.result.exit_code == 2
    assert f"site.yml: changed since {failed.directory.name} began" in refused.result.stderr
    assert "--accept-changes" in refused.result.stderr
    assert verify(failed.directory).verdict == "intact"

    resumed = invoke("--resume", str(failed.directory), "--accept-changes")
    assert resumed.result.exit_code == 0, resumed.result.output
    assert resumed.content["attempts"][1]["accepted"] == ["site.yml"]
    assert record.history_of(resumed.directory).inputs["options"]["from"] == "1.2"
    assert events(resumed.directory).count(("1.2", "started")) == 2  # it was completed with other parameters
    assert resumed.content["changed"] == 2
    assert "with changes in site.yml" in (resumed.directory / "report.html").read_text()

    again = invoke("--resume", str(failed.directory))
    assert "nothing to resume: its outcome is changed" in again.result.stderr


def test_partial_verification_names_its_scope_and_attests_only_that() -> None:
    done = invoke("site.yml", "--mode", "verify", "--from", "1.10", "--to", "1")
    assert done.result.stdout.splitlines()[:-1] == [
        "not run: section 1.2",
        "scope: chapter 1 from 1.10 to 1, all hosts",
        "ok: 0 changed, 1 ok, 0 failed, 0 would change, 0 skipped, 0 checks",
    ]
    statement = json.loads(derive((done.directory / record.RECORD).read_bytes())[VERIFICATION])["predicate"]
    assert statement["properties"] == ["RUNBOOK_SECTION_1.10"]
    assert (statement["scope"]["whole"], statement["scope"]["unselected"]) == (False, ["2"])


def test_retry_says_what_is_unfinished_and_resume_finishes_it() -> None:
    Path("order").write_text("fail")
    failed = invoke("site.yml", "--mode", "apply")
    failed_again = invoke("--retry-failed", str(failed.directory))
    Path("order").unlink()
    retried = invoke("--retry-failed", str(failed_again.directory))
    assert retried.result.exit_code == 0, retried.result.output
    assert "still unfinished: chapter 2, not started" in retried.result.stdout
    assert f"to finish it, run: runbook apply --resume {failed.directory}" in retried.result.stdout

    resumed = invoke("--resume", str(failed.directory))
    assert resumed.result.exit_code == 0, resumed.result.output
    assert ("1.2", "skipped") not in events(resumed.directory)  # the retry has changed the site
    assert [verify(run.directory).verdict for run in (resumed, retried)] == ["intact"] * 2


def test_operation_is_not_resumed_with_another_previous_file() -> None:
    operations, previous = Path("notebooks/operations"), Path("old/site.yml")
    for directory in (operations, previous.parent):
        directory.mkdir()
    notebook = nbformat.read("notebooks/01_first.ipynb", as_version=4)
    notebook.cells[0].source += '\nprevious = ""'
    notebook.cells[1].source = f"del previous\n{notebook.cells[1].source}"
    nbformat.write(notebook, operations / "move.ipynb")
    previous.write_text("before")
    Path("order").write_text("fail")
    arguments = ["operate", "move", "site.yml", "--mode", "apply", "-p", f"previous={previous}"]
    failed = Rollout(CliRunner().invoke(main, arguments))
    assert failed.content["sources"]["previous/site.yml"] == sha256(b"before")

    previous.write_text("after")
    assert f"{previous}: changed since" in invoke("--resume", str(failed.directory)).result.stderr


# without kernels


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ([], "Missing argument 'SITE'"),
        (["site.yml", "--accept-changes"], "--accept-changes needs --resume"),
        (["--resume", "x", "--mode", "apply", "--hosts", "node1"], "of the record: remove --mode, --hosts"),
        (["site.yml", "--from", "3"], f"no chapter from 3 to the last{THEN}available: 1, 2"),
        (["site.yml", "--to", "1.9"], f"there is no section 1.9{THEN}Chapter 1 runs 1.2, 1.10"),
        (["site.yml", "--from", "1.10", "--to", "1.2"], "1.10 runs after 1.2"),
        (["site.yml", "--chapters", "2", "--to", "1.2"], "no chapter from the first to 1.2"),
        (["site.yml", "--hosts", ""], "'--hosts': a name is empty"),
        (["site.yml", "--chapters", ""], "'--chapters': a name is empty"),
        (["site.yml", "--hosts", "node7"], "the site has no host node7"),
        (["site.yml", "--max-errors", "few"], "--max-errors: expected a number such as 10"),
    ],
)
def test_wrong_usage_is_refused(arguments: list[str], message: str) -> None:
    refused = invoke(*arguments)
    assert refused.result.exit_code == 2
    assert message in refused.result.stderr
    assert not Path("outputs").exists()


def test_directories_that_are_no_rollouts_are_refused(tmp_path: Path) -> None:
    assert "not a record" in invoke("--resume", "notebooks").result.stderr
    by_hand = record.begin(Path("outputs"), Site.load(SITE), Mode.PLAN)
    assert "opened by hand" in invoke("--retry-failed", str(by_hand)).result.stderr
    record.release(by_hand)


@pytest.mark.parametrize(
    ("given", "retried"), [(("", ""), ("2", "2")), (("1.3", "4.1"), ("2", "2")), (("2.1", "2.3"), ("2.1", "2.3"))]
)
def test_failed_hosts_are_retried_within_the_earlier_range(
    monkeypatch: pytest.MonkeyPatch, given: tuple[str, str], retried: tuple[str, str]
) -> None:
    started: list[tuple[object, ...]] = []

    def rollout(request: RolloutRequest) -> None:
        started.append((request.site_file, request.mode, request.scope.options()))
        raise KeyboardInterrupt

    options = {"yes": True, "from": given[0], "to": given[1]}
    inputs = {"site_file": str(Path("site.yml").absolute()), "options": options, "sources": {}}
    site = Site.load("site.yml")
    directory = record.begin(Path("outputs"), site, Mode.APPLY, inputs=inputs)
    common = {"chapter": "2", "title": "Practice", "mode": "apply"}
    step = {"host": "node1", "step": "x", "status": "unreachable"}
    with record.journal_of(directory) as file:
        file.append({"event": "chapter_started", "section": None, **common})
        file.append({"event": "step", "section": "2.1", **common, **step})
    monkeypatch.setattr("runbook.run.rollout.run.run", rollout)
    invoke("--retry-failed", str(directory))
    record.release(directory)
    assert started == [(Path("site.yml").absolute(), "apply", {"from": retried[0], "to": retried[1], "hosts": "node1"})]


def test_operation_is_not_retried_on_its_failed_hosts() -> None:
    inputs = {"site_file": "site.yml", "options": {"operation": "drain_slaves"}, "sources": {}}
    directory = record.begin(Path("outputs"), Site.load(SITE), Mode.APPLY, inputs=inputs)
    failed = sample_records.step("node1", "x", "failed")
    sample_records.write(directory, *sample_records.section("drain_slaves", "Drain", "failed", failed))
    record.release(directory)
    refused = invoke("--retry-failed", str(directory)).result
    assert "--retry-failed does not apply to the operation drain_slaves" in refused.stderr
    assert f"--resume {directory}" in refused.stderr
