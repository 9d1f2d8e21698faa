"""An apply sends no write that its plan did not show, by the account of the servers themselves."""

from pathlib import Path

import pytest
from click.testing import CliRunner

from rehearsal import Lab
from runbook.cli import main
from runbook.site import Site
from tests.support.lab.asking import Ask
from tests.support.lab.chapters import Journal, Operate, changed
from tests.support.lab.server_logs import collect_writes
from tests.support.paths import CHECKOUT
from tests.support.planned_writes import Write, is_shown

pytestmark = pytest.mark.long(part="chapters")


def _run(directory: Path, *words: object) -> Path:
    """Run a command that must succeed, and return its record."""
    places = ("--notebooks", CHECKOUT / "notebooks", "--outputs", directory / "outputs")
    result = CliRunner().invoke(main, list(map(str, (*words, *places))))
    print(result.output)
    assert result.exit_code == 0
    return Path(result.stdout.splitlines()[-1])


def _apply_plan(lab: Lab, ask: Ask, file: Path, directory: Path, *options: str) -> list[Write]:
    """Plan and apply, compare both records with the logs of the servers, and return the writes in these."""
    with collect_writes(Site.load(file), lab.nodes, ask) as writes:
        plan = _run(directory, "plan", file, *options)
        applied = _run(directory, "apply", "--plan", plan)
    planned = Journal.of(plan)
    assert sorted({str(write) for write in writes if not is_shown(write, planned)}) == []
    done = Journal.of(applied).having("active_check", state="done")
    assert {test["text"] for test in done} == {test["text"] for test in planned.having("active_check")}
    for test in done:
        if test["service"] not in ("docker", "rsyslog", "task"):  # these go through SSH
            assert any(write.is_declared_by(test) for write in writes), f"no server has logged {test['text']}"
    return writes


def test_a_plan_shows_what_follows_a_restart_of_zookeeper(
    lab: Lab, ask: Ask, operate: Operate, site_file: Path, tmp_path: Path
) -> None:
    file = changed(site_file, tmp_path, zookeeper={"sync_limit": 6})
    try:
        writes = _apply_plan(lab, ask, file, tmp_path)
    finally:
        _run(tmp_path, "apply", site_file, "--chapters", "1", "--yes")
    assert {write.subject for write in writes if write.service == "marathon"} == {"/runbook-canary"}


def test_a_plan_shows_what_the_drills_write(
    lab: Lab, ask: Ask, operate: Operate, site_file: Path, tmp_path: Path
) -> None:
    writes = _apply_plan(lab, ask, site_file, tmp_path, "--active-checks")
    assert {write.service for write in writes} >= {"zookeeper", "mysql", "registry"}


def test_a_plan_shows_the_temporary_apps(lab: Lab, ask: Ask, operate: Operate, site_file: Path, tmp_path: Path) -> None:
    file = changed(site_file, tmp_path, improvements={"drills": False}, apps={"hello": {"instances": 4}})
    writes = _apply_plan(lab, ask, file, tmp_path, "--active-checks", "--chapters", "4,5")
    assert {"/runbook-temporary", "/runbook-temporary-docker"} <= {write.subject for write in writes}
