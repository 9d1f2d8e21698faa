"""The command on the lab, without `--yes`: a range, a refused gate, and the apply of a reviewed plan."""

from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from rehearsal import Lab
from runbook.cli import main
from runbook.site import Site
from tests.support.lab.asking import Ask
from tests.support.lab.chapters import Journal, Operate
from tests.support.paths import CHECKOUT

pytestmark = pytest.mark.long(part="chapters")

UNIT = "/usr/lib/systemd/system/docker.service"
PID = "systemctl show -p MainPID docker"


def rollout(directory: Path, *options: object) -> tuple[Result, Path]:
    places = ("--notebooks", CHECKOUT / "notebooks", "--outputs", directory / "outputs")
    result = CliRunner().invoke(main, list(map(str, ("rollout", *places, *options))))
    return result, Path(result.stdout.splitlines()[-1])


def test_a_gate_is_passed_by_the_plan_that_showed_it(
    lab: Lab, ask: Ask, operate: Operate, site: Site, site_file: Path, tmp_path: Path
) -> None:
    node, sections = lab.nodes[1], ("--from", "5.2", "--to", "5.2")
    ask(node, f"docker run -d --name own --restart always {site.images['userland'].tag} sleep 9999")  # makes it a gate
    before = ask(node, f"cp -p {UNIT} /run/unit; touch {UNIT}; {PID}")
    try:
        refused, _ = rollout(tmp_path, site_file, "--mode", "apply", *sections)
        assert (refused.exit_code, ask(node, PID)) == (1, before)
        planned, plan = rollout(tmp_path, site_file, "--mode", "plan", *sections)
        assert "Outage in 5.2, needs approval (restart-docker)" in planned.stdout
        applied, directory = rollout(tmp_path, "--mode", "apply", "--plan", plan)
        assert applied.exit_code == 0, applied.output
        assert ask(node, PID) != before
        assert {gate["how"] for gate in Journal.of(directory).having("gate")} == {f"reviewed plan {plan.name}"}
    finally:
        ask(node, f"docker rm -f own; touch -r /run/unit {UNIT}")


def test_a_bound_that_names_a_chapter_includes_all_its_sections(
    operate: Operate, site_file: Path, tmp_path: Path
) -> None:
    result, directory = rollout(tmp_path, site_file, "--mode", "verify", "--from", "1", "--to", "1")
    journal = Journal.of(directory)
    assert (result.exit_code, journal.having("section_skipped")) == (0, []), result.output
    assert {"2.2.1", "2.2.2"} <= {event["section"] for event in journal.having("step")}
