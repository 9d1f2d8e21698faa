"""Rollouts by the command: outcomes, exit statuses, and what they leave."""

import os
import signal
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import nbformat
import pytest
from click.testing import CliRunner
from nbclient.exceptions import DeadKernelError

from runbook.cli import main
from runbook.errors import LockHeld, RecordError
from runbook.records import files, journal, record
from runbook.records.verification import verify
from runbook.run.kernels import engine
from runbook.run.locks import lock_files
from runbook.run.locks.holder import Holder
from runbook.run.locks.lock import SiteLock
from runbook.run.rollout import run
from runbook.run.rollout.interrupting import CLOSING, Interrupted, stop_on_signals
from runbook.site import Site
from tests.support.refusals import THEN
from tests.support.running.notebook_runs import SITE, Rollout, chapters, kernel_environment, rollout
from tests.support.samples import records
from tests.support.samples.signers import make_key

# Rollouts in kernels, each read by several tests.


@pytest.fixture(scope="module")
def applied(tmp_path_factory: pytest.TempPathFactory) -> Rollout:
    directory = tmp_path_factory.mktemp("applied")
    notify = f"sh -c 'echo $0 $1 >{directory}/sent'"
    options = ("--sign", str(make_key(directory / "id_ed25519")), "--notify", notify)
    with kernel_environment(directory):
        return rollout(directory, "changes", "prints_a_secret", options=options)


def test_command_of_the_operator_gets_directory_and_outcome(applied: Rollout) -> None:
    assert (applied.directory.parents[1] / "sent").read_text() == f"{applied.directory} {applied.content['outcome']}\n"


ENDINGS: dict[str, tuple[str, str | None, dict[str, str]]] = {
    "fails": (
        "failed",
        None,
        {"chapter.fail()": "completed", "chapter.claim()": "completed", "chapter.finish()": "failed"},
    ),
    "kernel_is_killed": (
        "died",
        "kernel killed by signal 9 (SIGKILL)",
        {"chapter.nothing_to_do()": "completed", "os.kill(os.getpid(), 9)": "failed", "chapter.finish()": "not run"},
    ),
    "kernel_ends_after_failure": (
        "died",
        "kernel ended with exit status 7",
        {"chapter.fail()": "completed", "os._exit(7)": "failed"},
    ),
    "leaves_by_sys_exit": (
        "died",
        "section 1.7: sys.exit(0)",
        {"chapter.leave()": "failed", "chapter.change()": "not run", "chapter.finish()": "not run"},
    ),
    "never_finishes": (
        "died",
        "the notebook ended without the cell that finishes the chapter",
        {"chapter.nothing_to_do()": "completed"},
    ),
    "raises_outside_a_section": (
        "died",
        "`1 / 0`: ZeroDivisionError: division by zero",
        {"1 / 0": "failed", "chapter.finish()": "not run"},
    ),
    "differs": ("drift", None, {"chapter.differ()": "completed", "chapter.finish()": "failed"}),
}
"""The outcome and reason of each notebook in mode verify, and the statuses of its cells."""


@pytest.fixture(scope="module")
def verified(tmp_path_factory: pytest.TempPathFactory) -> Rollout:
    directory = tmp_path_factory.mktemp("verified")
    with kernel_environment(directory):
        return rollout(directory, *ENDINGS, mode="verify")


def test_apply_leaves_an_intact_record(applied: Rollout) -> None:
    assert applied.result.exit_code == 0, applied.result.output
    assert applied.endings == [("changed", None), ("ok", None)]
    counts = {"outcome": "changed", "changed": 1, "ok": 1, "failed": 0, "checks": 1}
    assert counts.items() <= applied.content.items()
    files = {"00_changes.ipynb", "01_prints_a_secret.ipynb", "journal.jsonl", "record.json", "record.sha256"}
    assert {path.name for path in applied.directory.iterdir()} == files | {
        "report.html",
        "record.intoto.json",
        "sealed",
    }
    verified = verify(applied.directory)
    assert (verified.verdict, len(verified.signatures)) == ("intact", 1)
    assert applied.content["notes"] == []


def test_command_prints_the_outcome_and_the_directory_last(applied: Rollout) -> None:
    counts = "changed: 1 changed, 1 ok, 0 failed, 0 would change, 0 skipped, 1 checks"
    assert applied.result.stdout.splitlines()[-2:] == [counts, str(applied.directory)]
    assert "1 Practice" in applied.result.stderr  # the progress


def test_executed_notebook_begins_with_its_outcome(applied: Rollout, verified: Rollout) -> None:
    banner = applied.executed("changes").cells[0].source
    assert "alert-success" in banner
    assert "Chapter 1: changed" in banner
    banner = verified.executed("kernel_is_killed").cells[0].source
    assert "alert-danger" in banner
    assert "kernel killed by signal 9 (SIGKILL)" in banner


def test_printed_secrets_are_masked_in_every_file(applied: Rollout) -> None:
    assert "***" in str(applied.executed("prints_a_secret").cells)
    for path in applied.directory.rglob("*.*"):
        assert "a-secret-for-a-cell" not in path.read_text(), path


def test_no_cell_of_a_rollout_is_interactive(applied: Rollout) -> None:
    (output,) = applied.executed("prints_a_secret").cells[-2].outputs
    assert output.data["text/plain"] == "False"


def test_verify_runs_all_chapters_however_they_end(verified: Rollout) -> None:
    assert [outcome for outcome, _ in verified.endings] == [outcome for outcome, _, _ in ENDINGS.values()]
    assert verified.content["outcome"] == "died"
    assert verified.result.exit_code == 4
    assert verify(verified.directory).ok


@pytest.mark.parametrize("name", ENDINGS)
def test_chapter_ends_with_its_true_reason_and_cell_states(verified: Rollout, name: str) -> None:
    _, reason, statuses = ENDINGS[name]
    assert verified.endings[list(ENDINGS).index(name)][1] == reason
    assert statuses.items() <= verified.statuses(name).items()


def test_command_prints_failures_and_drift(verified: Rollout) -> None:
    lines = verified.result.stdout.splitlines()
    assert "✗ node1: /etc/conf: exit status 1 (section 1.5)" in lines
    assert "✗ node1 leads (section 1.4)" in lines
    assert "✗ kernel killed by signal 9 (SIGKILL) (chapter 1 Practice)" in lines
    assert "Practice (1.3): drift on node1" in lines
    assert lines[-2].endswith("checks, 1 not evaluated")


def test_apply_stops_at_the_first_failure(tmp_path: Path) -> None:
    with kernel_environment(tmp_path):
        failed = rollout(tmp_path, "fails", "nothing_to_do")
    assert failed.result.exit_code == 1
    assert failed.endings == [("failed", "node1: conf: exit status 1\n  hint: look at node1")]
    assert not (failed.directory / "01_nothing_to_do.ipynb").exists()
    table, error = failed.executed("fails").cells[-3].outputs
    assert "✗ /etc/conf" in table.data["text/plain"]
    assert "✗ node1: conf: exit status 1 (section 1.5)\n  Next:        Look at node1.\n" in "".join(error.traceback)


def test_drift_has_its_exit_status_and_active_checks_run(tmp_path: Path) -> None:
    with kernel_environment(tmp_path):
        drifted = rollout(tmp_path, "differs", mode="verify", options=("--active-checks",))
    assert drifted.result.exit_code == 3
    assert drifted.endings == [("drift", None)]
    assert drifted.result.stdout.splitlines()[-2].endswith("1 would change, 0 skipped, 1 checks")


# Rollouts without kernels.


@pytest.fixture
def no_kernels(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Let each notebook report a chapter that is ok, without running a cell."""

    def execute(nb: object, name: str, output: str, kernel: Mock, **_: Any) -> None:
        directory = Path(kernel.environment["RUNBOOK_RECORD"])
        with journal.Journal(directory / journal.NAME) as file:
            chapter = {"chapter": Path(output).name[:2], "section": None, "title": "Practice", "mode": "apply"}
            file.append({"event": "chapter_started", **chapter})
            file.append({"event": "chapter_finished", **chapter, "outcome": "ok", "seconds": 0.1})

    monkeypatch.setattr(engine.RunbookEngine, "execute_notebook", execute)
    monkeypatch.setattr("runbook.run.rollout.run.NotebookKernel", lambda name, env, *_: Mock(environment=env))
    monkeypatch.chdir(tmp_path)


def needing(directory: Path, **roles: str) -> Path:
    """A directory of notebooks by name, each about a role."""
    chapters(directory, *roles)
    for path, role in zip(sorted(directory.iterdir()), roles.values(), strict=True):
        notebook = nbformat.read(path, as_version=4)
        notebook.metadata["runbook"] = {"needs": [role]}
        nbformat.write(notebook, path)
    return directory


def invoke(notebooks: Path, *options: str) -> Rollout:
    return Rollout(CliRunner().invoke(main, ["rollout", str(SITE), "--notebooks", str(notebooks), *options]))


@pytest.mark.usefixtures("no_kernels")
@pytest.mark.parametrize(
    ("case", "status", "ending"),
    [
        ("section fails", 1, ("failed", "disk full")),
        ("section is interrupted", 4, ("died", "section 0.1: stopped")),
        ("kernel dies after the failure", 4, ("died", "stopped")),
    ],
)
def test_files_that_are_taken_back_do_not_hide_how_a_chapter_ended(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, case: str, status: int, ending: tuple[str, str]
) -> None:
    def execute(nb: nbformat.NotebookNode, name: str, output: str, kernel: Mock, **_: Any) -> None:
        place = {"chapter": "0", "section": None}
        started, finished = records.section("0.1", "Write", "failed", error="disk full")
        records.write(
            Path(kernel.environment["RUNBOOK_RECORD"]),
            {"event": "chapter_started", **place, "title": "Practice", "mode": "apply"},
            *([started] if case == "section is interrupted" else [started, finished]),
            {**place, **records.step("node1", "rollback of /etc/conf", "changed")},
        )
        nb.metadata.papermill["stopped"] = "stopped"
        if case == "kernel dies after the failure":
            raise DeadKernelError("Kernel died")

    monkeypatch.setattr(engine.RunbookEngine, "execute_notebook", execute)
    done = invoke(needing(tmp_path / "notebooks", changes="zookeeper"), "--mode", "apply")
    assert (done.result.exit_code, done.endings) == (status, [ending])
    assert verify(done.directory).verdict == "intact"


@pytest.mark.usefixtures("no_kernels")
def test_chapters_about_a_missing_role_are_left_out(tmp_path: Path) -> None:
    done = invoke(needing(tmp_path / "notebooks", nothing_to_do="zookeeper", changes="marathon"), "--mode", "apply")
    assert done.result.exit_code == 0, done.result.output
    left_out = "chapter 1 changes is left out: no host has the role marathon, which chapter 1 is about"
    assert done.content["notes"] == [left_out]
    assert left_out in done.result.stdout
    assert len(done.endings) == 1
    assert left_out in (done.directory / "report.html").read_text()


@pytest.mark.usefixtures("no_kernels")
@pytest.mark.parametrize(("options", "role"), [(("--chapters", "0-1"), "zookeeper"), ((), "docker")])
def test_chapters_that_can_only_be_idle_are_refused(tmp_path: Path, options: tuple[str, ...], role: str) -> None:
    done = invoke(needing(tmp_path / "notebooks", nothing_to_do=role, changes="marathon"), *options)
    assert done.result.exit_code == 2
    assert "site.yml:2: hosts: no host has the role marathon, which chapter 1 is about" in done.result.stderr
    assert not Path("outputs").exists()


@pytest.mark.usefixtures("no_kernels")
def test_chosen_chapters_run_and_the_record_goes_to_outputs(tmp_path: Path) -> None:
    notebooks = chapters(tmp_path / "notebooks", "nothing_to_do", "changes", "differs")
    done = invoke(notebooks, "--chapters", "0,2", "--outputs", "elsewhere")
    assert done.directory.parent == Path("elsewhere")
    assert [path.name for path in sorted(done.directory.glob("*.ipynb"))] == [
        "00_nothing_to_do.ipynb",
        "02_differs.ipynb",
    ]


@pytest.mark.parametrize(
    ("options", "message"),
    [
        (["--mode", "aply"], "'aply' is not one of 'plan', 'apply', 'verify'"),
        (["--chapters", "7"], f"chapters: there is no chapter 7{THEN}available: 0"),
        (["--notebooks", "missing"], "name the directory of the notebooks with --notebooks"),
        (["--nothing"], "No such option"),
        (["--cell-timeout", "0"], "0 is not in the range x>=1"),
    ],
)
@pytest.mark.usefixtures("no_kernels")
def test_wrong_usage_is_refused_before_anything_is_done(tmp_path: Path, options: list[str], message: str) -> None:
    done = invoke(chapters(tmp_path / "notebooks", "changes"), *options)
    assert done.result.exit_code == 2
    assert message in done.result.stderr
    assert not Path("outputs").exists()


@pytest.mark.usefixtures("no_kernels")
def test_notebook_without_parameters_is_refused(tmp_path: Path) -> None:
    notebooks = chapters(tmp_path / "notebooks", "nothing_to_do", "changes")
    path = notebooks / "01_changes.ipynb"
    notebook = nbformat.read(path, as_version=4)
    del notebook.cells[1]
    nbformat.write(notebook, path)
    done = invoke(notebooks)
    assert done.result.exit_code == 2
    for name in ("site_file", "mode"):
        assert f"{name}: the notebook has no such parameter" in done.result.stderr
    assert not Path("outputs").exists()


@pytest.mark.usefixtures("no_kernels")
def test_held_lock_is_an_error_without_traceback(tmp_path: Path) -> None:
    with SiteLock(Site.load(SITE), Holder("other@there", "theirs", os.getpid(), journal.utc_now())):
        done = invoke(chapters(tmp_path / "notebooks", "changes"), "--mode", "apply")
    assert done.result.exit_code == 1
    assert "✗ another rollout of site practice is running: other@there" in done.result.stderr
    assert not Path("outputs").exists()


@pytest.mark.usefixtures("no_kernels")
def test_plan_notes_who_is_applying(tmp_path: Path) -> None:
    holder = Holder("other@there", "their-record", 1, journal.utc_now())  # process 1 is always running
    lock_files.lock_files(Site.load(SITE))[0].write_text(holder.data())
    done = invoke(chapters(tmp_path / "notebooks", "changes"))
    assert done.result.exit_code == 0
    assert done.content["notes"] == [f"{holder} is applying: the state shown here may be outdated"]


@pytest.mark.usefixtures("no_kernels")
def test_lock_lost_between_chapters_ends_the_rollout(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def check(_: SiteLock, host: str) -> None:
        if any(tmp_path.glob("outputs/*/00_*")):
            raise LockHeld("another rollout of site practice is running: other@there")

    monkeypatch.setattr(SiteLock, "check", check)
    done = invoke(chapters(tmp_path / "notebooks", "nothing_to_do", "changes"), "--mode", "apply")
    assert done.endings == [("ok", None)]
    assert done.content["stopped"] == "another rollout of site practice is running: other@there"
    assert (done.content["outcome"], done.result.exit_code) == ("died", 4)


def test_kernel_that_does_not_start_is_the_reason(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(run, "KERNEL", "cobol")
    done = rollout(tmp_path, "nothing_to_do")
    assert done.endings == [("died", "No such kernel named cobol")]
    assert set(done.statuses("nothing_to_do").values()) == {"not run"}


def test_notebook_that_cannot_be_written_is_the_reason(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    create = files.create

    def full(path: Path, content: bytes) -> None:
        if path.suffix == ".ipynb":
            raise RecordError(f"{path}: cannot be written: No space left on device")
        create(path, content)

    monkeypatch.setattr(files, "create", full)
    done = rollout(tmp_path, "nothing_to_do", "changes")
    assert done.result.exit_code == 1
    (directory,) = record.all_of(tmp_path / "outputs")
    message = f"{directory}/00_nothing_to_do.ipynb: cannot be written: No space left on device"
    assert f"✗ {message}\n" in done.result.stderr
    assert '"reason": "' + message in (directory / "record.json").read_text()


@pytest.mark.usefixtures("no_kernels")
def test_record_that_cannot_be_closed_is_notified(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(files, "staged", Mock(side_effect=RecordError("No space left on device")))
    notify = f"sh -c 'echo $1 >>{tmp_path}/sent; cp $0/record.json {tmp_path}/summary'"
    done = invoke(chapters(tmp_path / "notebooks", "nothing_to_do"), "--notify", notify)
    assert done.result.exit_code == 1
    assert (tmp_path / "sent").read_text() == "failed\n"
    assert '"stopped": "No space left on device"' in (tmp_path / "summary").read_text()


@pytest.mark.usefixtures("no_kernels")
def test_unexpected_error_is_recorded_and_raised(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def broken(*_: object) -> None:
        raise ZeroDivisionError("a mistake in the rollout")

    monkeypatch.setattr(run, "_insert_banner", broken)
    done = invoke(chapters(tmp_path / "notebooks", "nothing_to_do"))
    assert isinstance(done.result.exception, ZeroDivisionError)
    (directory,) = record.all_of(Path("outputs"))
    assert '"stopped": "ZeroDivisionError: a mistake in the rollout"' in (directory / "record.json").read_text()


@pytest.mark.usefixtures("no_kernels")
def test_interrupt_before_there_is_a_record_has_its_exit_status(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def interrupted(*_: object) -> None:
        raise KeyboardInterrupt

    monkeypatch.setattr(SiteLock, "take", interrupted)
    done = invoke(chapters(tmp_path / "notebooks", "changes"), "--mode", "apply")
    assert (done.result.exit_code, done.result.stderr.splitlines()[0]) == (130, "✗ interrupted")


def test_second_signal_is_answered_and_does_not_interrupt_closing(
    capfd: pytest.CaptureFixture[str], request: pytest.FixtureRequest
) -> None:
    handler = signal.signal(signal.SIGINT, signal.default_int_handler)  # the background jobs of a shell ignore it
    request.addfinalizer(lambda: signal.signal(signal.SIGINT, handler))
    with stop_on_signals():
        with pytest.raises(Interrupted, match="interrupted by SIGINT"):
            os.kill(os.getpid(), signal.SIGINT)
        for number in (signal.SIGINT, signal.SIGTERM):
            os.kill(os.getpid(), number)
    assert capfd.readouterr().err == CLOSING * 2


def test_signals_that_the_parent_ignores_stay_ignored() -> None:
    handler = signal.signal(signal.SIGHUP, signal.SIG_IGN)
    try:
        with stop_on_signals():
            os.kill(os.getpid(), signal.SIGHUP)
            with pytest.raises(Interrupted, match="interrupted by SIGTERM"):
                os.kill(os.getpid(), signal.SIGTERM)
        assert signal.getsignal(signal.SIGTERM) is signal.SIG_DFL
    finally:
        signal.signal(signal.SIGHUP, handler)
