"""A fleet with a site down: `--skip`, the commands that a stopped run prints, and the output of `check`."""

import json
import re
import shlex
import shutil
from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from runbook.cli import main
from runbook.engine.modes import Mode
from runbook.fleet import FleetRun, cluster, dispatch, health, station
from runbook.fleet.job import SiteAnswer
from runbook.fleet.order import FleetOrder
from runbook.fleet.results import SiteResult
from runbook.fleet.waves import ErrorBudget
from runbook.views.findings import Finding
from tests.support.doubles.scheduler import FAILED, OK, SOFTWARE, Scheduler, worker
from tests.support.samples import records as samples
from tests.support.samples.fleet_sites import working_directory

PAYLOADS = Path(__file__).parents[2] / "payloads/fleet"
SITES = "abcdefghijkl"


class Operator:
    """Runs commands. A site ends well unless `answers` has another answer. The other fields are of the last command."""

    def __init__(self):
        self.answers = {}
        self.scheduler = Scheduler(lambda job: self.answers.get(job.site.name, OK), worker("w"))

    def run(self, words, status):
        self.scheduler.jobs.clear()
        result = CliRunner().invoke(main, ["fleet", *shlex.split(words)], catch_exceptions=False)
        assert result.exit_code == status, result.output
        self.output = result.output
        self.sent = "".join(job.site.name for job, _ in self.scheduler.jobs)
        if self.sent:
            self.record = FleetRun(Path(result.stdout.splitlines()[-1]))
        return self

    def offered(self, purpose):
        """Return the command that was printed for a purpose."""
        (command,) = re.findall(f"^{purpose}, run: runbook fleet (.*)", self.output, re.MULTILINE)
        return command

    @property
    def waves(self):
        return ["".join(state.site.name for state in wave) for wave in self.record.history().waves]

    def read(self, name):
        return (self.record.directory / name).read_text()


@pytest.fixture
def operator(tmp_path, monkeypatch):
    person = Operator()
    monkeypatch.chdir(working_directory(tmp_path / "home", **dict.fromkeys(SITES, "")))
    monkeypatch.setattr(cluster, "connected", lambda *_: nullcontext(person.scheduler))
    monkeypatch.setattr(station, "software", lambda: SOFTWARE)
    monkeypatch.setattr(dispatch, "LOOK", 0.001)
    return person


def test_a_site_that_is_left_out_is_recorded_is_not_well_and_is_caught_up(operator):
    assert operator.run("apply sites --waves 1,4,rest --skip a", 4).sent == SITES[1:]
    assert operator.waves == ["b", "cdef", "ghijkl"]
    summary = json.loads(operator.read("fleet.json"))
    assert (summary["outcome"], summary["counts"]) == ("incomplete", {"left out": 1, "ok": 11})
    for text in (operator.output, operator.read("report.html")):
        assert "a is left out by " in text
        assert "moved b to wave 1, f to wave 2" in text
    assert operator.run(operator.offered("to catch up a"), 0).sent == "a"
    assert operator.record.faults() == []


def test_the_next_site_replaces_a_first_one_that_is_left_out_after_its_error(operator):
    operator.answers = {"a": FAILED, "b": FAILED}
    operator.run("apply sites --waves 1,rest --max-errors 3", 1)
    assert operator.offered("to continue and allow every site to fail").endswith("--max-errors 12")
    assert operator.run(operator.offered("to continue without a"), 1).sent == "b"
    assert "its error (failed) no longer counts for --max-errors" in operator.output
    assert operator.offered("to try b again and then continue").endswith("--skip a")
    assert operator.run(operator.offered("to continue without b"), 1).sent == SITES[2:]
    assert operator.waves == ["c", SITES[3:]]
    operator.answers = {}
    assert operator.run(operator.offered("to catch up a, b"), 0).sent == "ab"


def test_leaving_a_site_out_does_not_hide_that_it_is_unknown(operator):
    operator.answers = {"a": SiteAnswer(begun=True, error="the store is full")}
    assert "this run may have changed a: find the cause" in operator.run("apply sites", 4).output
    assert "although this run may have changed it" in operator.run("apply --resume last --skip a", 4).output
    summary = json.loads(operator.read("fleet.json"))
    assert (summary["outcome"], summary["sites"]["a"]["earlier"]["outcome"]) == ("unknown", "unknown")
    assert operator.record.sites().frame.loc["a", "details"] == "earlier unknown: the store is full"


def test_a_site_that_is_caught_up_does_not_get_ahead_of_an_error(operator):
    operator.answers = {"c": FAILED}
    assert operator.run("apply sites --waves 1 --skip a", 1).sent == "bc"
    assert operator.run("apply --resume last", 1).sent == "c"


@pytest.mark.parametrize(("broken", "rest"), [("c", "ab" + SITES[3:]), ("e", "ab" + SITES[5:]), ("l", "ab")])
def test_sites_that_were_down_do_not_get_a_change_that_fails_elsewhere(operator, broken, rest):
    operator.answers = dict.fromkeys(("a", "b", broken), FAILED)
    operator.run("apply sites --waves 1,rest", 1)
    operator.run("apply --resume last --skip a", 1)
    assert operator.run("apply --resume last --skip a --skip b", 1).sent.endswith(broken)
    operator.answers = {broken: FAILED}
    for _ in range(2):
        assert operator.run("apply --resume last", 1).sent == broken
        assert operator.record.history().stopped
    operator.answers = {}
    assert operator.run("apply --resume last", 0).sent == broken + rest


@pytest.mark.parametrize("is_begun", [True, False])
def test_a_site_whose_first_change_failed_may_have_been_changed(operator, tmp_path, is_begun):
    events = [{"event": "change_started", "host": "node1", "steps": ["restart"]}] if is_begun else []
    section = samples.section("1.1", "Start", "failed", *events, samples.step("node1", "restart", "failed"))
    directory = samples.begin(tmp_path / "records")
    samples.write(directory, *samples.chapter("1", "ZooKeeper", Mode.APPLY, "failed", *section))
    operator.answers = {"a": SiteAnswer(result=SiteResult.of(directory, ""))}
    assert ("this run may have changed a" in operator.run("apply sites", 1).output) is is_begun
    assert ("may have changed it" in operator.run("apply --resume last --skip a", 1).output) is is_begun


def test_an_approval_does_not_cover_a_site_that_moves_into_its_wave(operator):
    operator.answers = {"b": FAILED}
    operator.run("apply sites --waves 1,2,rest --ask-waves", 4)
    assert operator.run(operator.offered("to continue"), 1).sent == "b"
    assert operator.run(operator.offered("to continue without b"), 1).sent == ""
    assert operator.run(operator.offered("to continue"), 1).sent == "cd"


def test_sites_that_are_left_out_add_nothing_to_the_budget():
    def budget(limit):
        return ErrorBudget.of(FleetOrder(command="apply", max_errors=limit), sites=2, left_out=10)

    assert budget("25%").exceeded(1)
    assert budget("2").unhealthy(1, done=1)
    assert not budget("100%").unhealthy(1, done=1)


@pytest.mark.parametrize(
    ("options", "down", "needed"),
    [("--max-errors 2", "c", 3), ("", "c", 3), ("--max-errors 1", "gh", 2), ("--max-errors 25% --skip l", "cd", 5)],
)
def test_a_stopped_run_names_the_lowest_budget_that_goes_on(operator, options, down, needed):
    operator.answers = dict.fromkeys(down, FAILED)
    operator.run(f"apply sites --waves 1,4,rest {options}", 1)
    assert f"; --max-errors {needed} would go on" in operator.output
    command = operator.offered(rf"to continue and allow {needed} of \d+ sites to fail")
    assert command in operator.read("report.html").partition("<table")[0]
    assert "k" not in operator.run(command.replace(f"errors {needed}", f"errors {needed - 1}"), 1).sent
    assert "k" in operator.run(command, 1).sent


def test_a_corrected_file_does_not_keep_the_other_sites_from_resuming(operator):
    operator.answers = {"b": FAILED}
    operator.run("apply sites", 1)
    with Path("sites/b.yml").open("a") as file:
        file.write("ssh: {port: 2222}\n")
    before = operator.read("journal.jsonl")
    assert "add --skip b and start a new run for this site" in operator.run("apply --resume last", 2).output
    assert "a has already ended without an error" in operator.run("apply --resume last --skip a", 2).output
    assert "has no site 'x'" in operator.run("apply --resume last --skip x", 2).output
    assert operator.read("journal.jsonl") == before
    assert operator.run("apply --resume last --skip b", 1).sent == SITES[2:]


@pytest.mark.parametrize(("options", "status"), [("", 1), ("--skip a", 4)])
def test_no_attempt_applies_a_site_that_the_plan_did_not_show(operator, options, status):
    operator.answers = {"a": FAILED}
    plan = operator.run(f"plan sites {options}", status).record.directory
    operator.answers = {"l": FAILED}
    assert "Add --skip a" in operator.run(f"apply --plan {plan}", 2).output
    assert operator.run(f"apply --plan {plan} --skip a", 1).sent == SITES[1:]
    operator.answers = {}
    resume = operator.offered("to continue")
    assert operator.run(resume, 4).sent == "l"
    assert "make and apply a new plan for: sites/a.yml" in operator.output
    assert "nothing to resume" in operator.run(resume, 1).output


@pytest.mark.parametrize(("fixture", "number"), [("format-1-stopped", 1), ("format-2", 2)])
def test_a_stored_run_opens_and_resumes(operator, tmp_path, monkeypatch, fixture, number):
    monkeypatch.chdir(shutil.copytree(PAYLOADS / fixture, tmp_path / "stored"))
    run = FleetRun.find("last", "records")
    assert (run.faults(), run.history().format) == ([], number)
    operator.scheduler.workers["tls://w:1"]["station"] = run.history().states["a"].station
    # The stored notebook has `yes`, which is refused today, and a run cannot resume with a changed one.
    assert "rename `yes` to `approve_all`" in operator.run(f"apply --resume {run.directory} --skip c", 2).output
    monkeypatch.setattr("runbook.run.notebooks.Notebook.prepare", lambda notebook, *_: notebook._load_node())
    assert operator.run(f"apply --resume {run.directory} --skip c", 4).sent == "ab"
    assert operator.run(operator.offered("to catch up c"), 0).sent == "c"
    assert (run.faults(), run.history().format) == ([], 3)


def test_check_prints_one_line_for_a_site_and_the_way_to_all_its_findings(operator, monkeypatch):
    findings = [Finding(host, "a disk is full", "99 %", "free space") for host in ("node1", "node2")]
    report = SimpleNamespace(ok=False, problems=[], unused=[], unevaluated=[], checks={"disks": findings})
    monkeypatch.setattr(health.preflight, "run", lambda site: report)
    operator.answers = {"k": SiteAnswer(result=health.check(None))}
    operator.run("check sites", 1)
    line, failure, _ = re.findall(r".*\bk\b.*", operator.output.replace(str(operator.record.directory), ""))
    assert "disks: node1: a disk is full: 99 % (and 1 more)" in line
    assert failure == "✗ k: disks: node1: a disk is full: 99 %"
    assert operator.offered("to ask these sites again") == "check sites/k.yml"
    command = operator.offered("for all findings of a site")
    for text in (operator.read("report.html"), operator.run(command.replace("SITE", "k"), 0).output):
        assert "node2: a disk is full: 99 %\n  hint: free space" in text
    assert "has no site 'SITE'" in operator.run(command, 2).output
