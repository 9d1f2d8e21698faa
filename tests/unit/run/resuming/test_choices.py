"""What a plan resolved reaches the kernels of its apply, and of later attempts."""

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
from click.testing import CliRunner

from runbook.cli import main
from runbook.records import record
from runbook.run.resuming import attempts as resuming
from tests.support.running.gated_rollouts import Cluster
from tests.support.running.notebook_runs import SITE, kernel_environment

CHOOSE = """\
from pathlib import Path
from runbook.engine.choices import record_choice

assert not Path("broken").exists()
with chapter.section("0.1", "Choose"):
    version = chapter.choices.fixed.get("version") or Path("newest").read_text()
    record_choice("version", version)
    assert not Path("failing").exists()
    Path("taken").write_text(version)
"""


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    cluster = Cluster(tmp_path)
    (tmp_path / "notebooks").mkdir()
    shutil.copy(SITE, cluster.site)
    cluster.write(f"import os\nos.chdir({str(tmp_path)!r})", CHOOSE)
    with kernel_environment(tmp_path) as patch:
        patch.setattr(resuming, "_find_rebooted_hosts", lambda site, history: ())
        patch.chdir(tmp_path)
        Path("newest").write_text("1")
        yield cluster


def status(*options: str) -> int:
    return CliRunner().invoke(main, ["rollout", *options, "--outputs", "elsewhere"]).exit_code


def resume(*options: str) -> int:
    """Resume the only apply."""
    records = record.all_of(Path("elsewhere"))
    (applied,) = (path for path in records if record.history_of(path).mode == "apply")
    return CliRunner().invoke(main, ["rollout", "--resume", str(applied), *options]).exit_code


def test_an_apply_that_ended_before_the_choice_is_resumed_with_that_of_its_plan(cluster: Cluster) -> None:
    assert status(str(cluster.site), "--mode", "plan") == 0
    Path("newest").write_text("2")
    Path("taken").rename("broken")
    assert status("--mode", "apply", "--plan", "last") == 4
    Path("broken").unlink()
    assert (resume(), Path("taken").read_text()) == (0, "1")


def test_a_later_attempt_keeps_the_choice_of_the_first_unless_a_new_plan_is_given(cluster: Cluster) -> None:
    Path("failing").touch()
    assert status(str(cluster.site), "--mode", "apply") == 1
    (applied,) = Path("elsewhere").glob("2*")
    Path("newest").write_text("2")
    assert resume() == 1
    assert record.history_of(applied).choices == {"0": {"version": "1"}}
    Path("failing").unlink()
    assert status(str(cluster.site), "--mode", "plan") == 0
    Path("newest").write_text("3")
    plan = record.find("last", Path("elsewhere"))
    assert (resume("--plan", str(plan)), Path("taken").read_text()) == (0, "2")
