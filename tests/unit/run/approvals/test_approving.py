"""Gates of a rollout: `--approve`, a reviewed plan, and the question on a terminal."""

import json
import os
import pty
import select
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from pathlib import Path

import pytest
from click.testing import CliRunner
from rich.console import Console

from runbook._util.hashing import file_sha256
from runbook.cli import main
from runbook.engine.gates.request import GateAnswer
from runbook.records import journal
from runbook.run.approvals.terminal import Terminal
from tests.support.running.gated_rollouts import Cluster
from tests.support.running.notebook_runs import SITE, Rollout, kernel_environment

CELLS = ('chapter.end("tag-*", "delete-tag")', 'chapter.end("task-*", "kill-task")')


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    cluster = Cluster(tmp_path)
    for name in ("notebooks", "things"):
        (tmp_path / name).mkdir()
    shutil.copy(SITE, cluster.site)
    cluster.write(*CELLS)
    cluster.add("tag-1", "task-1")
    with kernel_environment(tmp_path) as patch:
        patch.setenv("GATED", str(tmp_path / "things"))
        yield cluster


def entries(directory: Path, kind: str) -> list[journal.Entry]:
    return [entry for entry in journal.read(directory / journal.NAME) if entry["event"] == kind]


def answers(directory: Path) -> list[tuple[str, str, str, str]]:
    return [(gate["name"], gate["answer"], gate["how"], gate["reason"]) for gate in entries(directory, "gate")]


def test_approve_covers_the_named_gate_alone(cluster: Cluster) -> None:
    applied = cluster.run("--mode", "apply", "--approve", "delete-tag", "--reason", "ticket 7")
    assert (applied.result.exit_code, cluster.things) == (1, ["task-1"])
    assert answers(applied.directory) == [
        ("delete-tag", "approved", "--approve", "ticket 7"),
        ("kill-task", "refused", "", ""),
    ]
    assert "--approve kill-task" in applied.result.output
    assert [entry["steps"] for entry in entries(applied.directory, "change_started")] == [["tag-*"]]

    cluster.add("tag-2")  # a resumed rollout inherits no approval
    cluster.write(CELLS[0].replace("tag-*", "tag-2"))
    resumed = CliRunner().invoke(main, ["rollout", "--resume", str(applied.directory), "--accept-changes"])
    assert (resumed.exit_code, cluster.things) == (1, ["tag-2", "task-1"])


def test_a_failed_plan_offers_no_apply(cluster: Cluster) -> None:
    cluster.write(*CELLS, "1 / 0")
    plan = cluster.run("--mode", "plan")
    assert (plan.result.exit_code, "--mode apply --plan" in plan.result.stdout) == (4, False)


def test_a_reviewed_plan_approves_exactly_what_it_showed(cluster: Cluster) -> None:
    plan = cluster.run("--mode", "plan")
    assert (
        "Outage in 0.1, needs approval (kill-task)\n  end task-*\n    task-1\n"
        "Change in 0.1, needs approval (delete-tag)\n  end tag-*\n    tag-1\n"
    ) in plan.result.stdout
    cluster.add("task-2")
    refused = cluster.run("--mode", "apply", "--plan", plan.directory)
    assert (refused.result.exit_code, cluster.things) == (1, ["task-1", "task-2"])
    assert "did not show these consequences" in refused.result.output

    (cluster.directory / "things" / "task-2").unlink()
    options = ["--mode", "apply", "--plan", str(plan.directory), "--outputs", str(cluster.directory / "outputs")]
    applied = Rollout(CliRunner().invoke(main, ["rollout", *options]))  # site and notebooks are those of the plan
    assert (applied.result.exit_code, cluster.things) == (0, [])
    assert answers(applied.directory) == [("kill-task", "approved", f"reviewed plan {plan.directory.name}", "")]
    (opened,) = entries(applied.directory, "record_opened")
    assert opened["plan"] == {"record": plan.directory.name, "sha256": file_sha256(plan.directory / "record.json")}

    def refusal(*options: object) -> str:
        records = sorted((cluster.directory / "outputs").iterdir())
        result = cluster.run("--mode", "apply", *options).result
        assert (result.exit_code, sorted((cluster.directory / "outputs").iterdir())) == (2, records)
        return result.output

    assert "not the record of a plan" in refusal("--plan", applied.directory)
    assert "was made without --hosts" in refusal("--plan", plan.directory, "--hosts", "node1")
    cluster.write(*CELLS, number=1)
    assert "01_gated.ipynb: changed since the plan" in refusal("--plan", plan.directory)
    (cluster.directory / "notebooks" / "01_gated.ipynb").unlink()
    cluster.write(CELLS[0])
    cluster.site.write_text(f"{cluster.site.read_text()}# edited\n")
    assert refusal("--plan", plan.directory).count("changed since the plan") == 2
    path = plan.directory / journal.NAME
    path.chmod(0o644)
    path.write_text(path.read_text().replace("task-1", "task-2"))
    assert "modified" in refusal("--plan", plan.directory)


@pytest.mark.slow
def test_the_limit_of_a_plan_binds_its_resumed_apply_and_yields_to_yes(cluster: Cluster) -> None:
    cluster.write('chapter.end("tag-*", None)', 'chapter.end("late-*", None)')
    plan = cluster.run("--mode", "plan")
    cluster.add("late-1")
    refused = cluster.run("--mode", "apply", "--plan", "last")
    resumed = CliRunner().invoke(main, ["rollout", "--resume", str(refused.directory)])
    assert (refused.result.exit_code, resumed.exit_code, cluster.things) == (1, 1, ["late-1", "task-1"])
    assert answers(refused.directory) == [("unplanned-change", "refused", "", "")] * 2

    cluster.run("--mode", "verify")  # as a timer does
    applied = cluster.run("--mode", "apply", "--plan", "last", "--yes")
    assert (applied.content["plan"]["record"], cluster.things) == (plan.directory.name, ["task-1"])
    assert answers(applied.directory) == [("unplanned-change", "approved", "--yes", "")]
    assert "was already applied" in cluster.run("--mode", "apply", "--plan", "last").result.output


def test_a_plan_that_died_approves_nothing(cluster: Cluster) -> None:
    cluster.write(CELLS[0], "import os\n\nos._exit(1)")
    result = cluster.run("--mode", "apply", "--plan", cluster.run("--mode", "plan").directory).result
    assert (result.exit_code, cluster.things) == (2, ["tag-1", "task-1"])
    assert "the plan died" in result.output


def test_accepted_changes_end_the_link_to_the_plan(cluster: Cluster) -> None:
    plan = cluster.run("--mode", "plan")
    cluster.add("task-2")
    applied = cluster.run("--mode", "apply", "--plan", plan.directory)
    assert applied.content["plan"]["record"] == plan.directory.name
    cluster.write(CELLS[1])
    resumed = Rollout(
        CliRunner().invoke(main, ["rollout", "--resume", str(applied.directory), "--accept-changes", "--yes"])
    )
    assert (resumed.result.exit_code, "plan" in resumed.content) == (0, False)


@pytest.mark.parametrize(
    ("options", "message"),
    [
        (["--mode", "apply", "--approve", "restart-dokcer"], "Did you mean restart-docker?"),
        (["--mode", "apply", "--approve", ""], "there is no gate ''"),
        (["--plan", "last"], "--plan needs --mode apply"),
        (["--mode", "apply", "--plan", ""], "--plan is empty"),
        (["--mode", "apply", "--reason", " "], "--reason is empty"),
        (["--mode", "apply", "--plan", "last", "--retry-failed", "last"], "remove --plan"),
    ],
)
def test_options_without_a_meaning_are_refused(tmp_path: Path, options: list[str], message: str) -> None:
    notebooks = Path(__file__).parents[4] / "notebooks"
    places = ["--notebooks", str(notebooks), "--outputs", str(tmp_path), "--chapters", "0"]
    result = CliRunner().invoke(main, ["rollout", str(SITE), *places, *options])
    assert (result.exit_code, list(tmp_path.iterdir())) == (2, [])
    assert message in result.output


def test_a_parameter_file_that_is_edited_during_a_rollout_ends_it(cluster: Cluster) -> None:
    cluster.write("open(site_file, 'a').write('# edited\\n')")
    cluster.write(*CELLS, number=1)
    applied = cluster.run("--mode", "apply", "--yes")
    assert (applied.result.exit_code, cluster.things) == (1, ["tag-1", "task-1"])
    assert "changed while the rollout was running" in applied.result.stdout


@pytest.mark.long(part="variants")
@pytest.mark.slow
def test_the_cell_timeout_limits_silence_not_work(cluster: Cluster) -> None:
    cluster.write("chapter.work(7)", "import time\n\ntime.sleep(600)")
    applied = cluster.run("--mode", "apply", "--cell-timeout", "5")
    assert applied.endings == [("died", "cell timeout: no sign of life for 5 s")]


# on a terminal


class Screen:
    """A pseudo-terminal."""

    def __init__(self) -> None:
        self.outside, self.inside = pty.openpty()
        self.shown = ""

    def read_until(self, text: str) -> str:
        """Return what appears from now until `text`."""
        while text not in self.shown:
            assert select.select([self.outside], [], [], 120)[0], self.shown
            self.shown += os.read(self.outside, 65536).decode(errors="replace")
        before, _, self.shown = self.shown.partition(text)
        return before

    def type(self, text: str) -> None:
        os.write(self.outside, text.encode())


@pytest.fixture
def screen() -> Iterator[Screen]:
    screen = Screen()
    yield screen
    os.close(screen.outside)
    os.close(screen.inside)


@contextmanager
def started(cluster: Cluster, screen: Screen, *options: str) -> Iterator[subprocess.Popen[bytes]]:
    command = [Path(sys.executable).with_name("runbook"), *cluster.arguments("--mode", "apply", *options)]
    with subprocess.Popen(command, stdin=screen.inside, stdout=screen.inside, stderr=screen.inside) as process:
        try:
            yield process
            process.wait(120)
        finally:
            process.kill()


@pytest.mark.slow
def test_a_gate_asks_on_the_terminal_and_again_if_the_consequences_change(cluster: Cluster, screen: Screen) -> None:
    with started(cluster, screen) as process:
        assert "tag-1" in screen.read_until("Type yes or no")
        cluster.add("tag-2")
        screen.type("yes\n")
        assert "tag-2" in screen.read_until("Type yes or no")
        assert cluster.things == ["tag-1", "tag-2", "task-1"]
        screen.type("yes\n")
        assert "task-1" in screen.read_until("Type yes or no")
        screen.type("no\n")
        screen.read_until(str(cluster.directory / "outputs"))
    assert (process.returncode, cluster.things) == (1, ["task-1"])
    (directory,) = (cluster.directory / "outputs").glob("2*")
    assert [answer[1:3] for answer in answers(directory)] == [*[("approved", "terminal")] * 2, ("refused", "terminal")]
    assert json.loads((directory / "record.json").read_text())["outcome"] == "failed"


@pytest.mark.slow
def test_no_input_refuses_on_a_terminal(cluster: Cluster, screen: Screen) -> None:
    with started(cluster, screen, "--no-input") as process:
        assert "Type yes" not in screen.read_until(str(cluster.directory / "outputs"))
    assert (process.returncode, cluster.things) == (1, ["tag-1", "task-1"])


@pytest.mark.slow
def test_a_signal_at_a_gate_closes_the_record(cluster: Cluster, screen: Screen) -> None:
    with started(cluster, screen) as process:
        screen.read_until("Type yes or no")
        process.terminate()
        screen.read_until(str(cluster.directory / "outputs"))
    assert (process.returncode, cluster.things) == (143, ["tag-1", "task-1"])


@pytest.mark.parametrize(
    ("typed", "require_reason", "answer"),
    [
        (["YES\n"], False, GateAnswer(True, "terminal")),
        (["\n"], False, GateAnswer(False, "terminal")),
        (["y\n", "maybe\n", "no\n"], False, GateAnswer(False, "terminal")),
        (["\x04"], False, GateAnswer(False)),
        (["yes\n", " \n", "变更 7\n"], True, GateAnswer(True, "terminal", "变更 7")),
        (["yes\n", "\x04"], True, GateAnswer(False, "terminal")),
    ],
)
def test_answers_on_a_terminal(screen: Screen, typed: list[str], require_reason: bool, answer: GateAnswer) -> None:
    screen.type("yes\n")  # before the question
    screen.read_until("yes")
    lines = iter(typed)

    def type_next() -> None:
        if not select.select([screen.inside], [], [], 0.05)[0]:
            screen.type(next(lines, ""))

    console = Console(record=True, quiet=True)
    terminal = Terminal(console, screen.inside, nullcontext, type_next)
    assert terminal.ask("kill-task", "end \x1b[2Jweb", require_reason) == answer
    assert next(lines, None) is None
    assert "\x1b" not in console.export_text()
