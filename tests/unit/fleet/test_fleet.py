"""The parts of a fleet run that need no scheduler: input, waves, its record, the way home of records, and health."""

import io
import json
import shutil
import subprocess
import tarfile
from pathlib import Path

import nbformat
import pytest
from click.testing import CliRunner
from rich.console import Console

from runbook.cli import main
from runbook.engine.modes import Mode
from runbook.errors import ParameterError, RecordError
from runbook.fleet import FleetRun, display, health, tables, transfer, waves
from runbook.fleet import record as fleet_record
from runbook.fleet.order import FleetAccess, FleetOrder, FleetSite
from runbook.fleet.record import FleetRecord
from runbook.fleet.results import SiteResult
from runbook.fleet.reviewed import FleetPlan, concerns_plan
from runbook.fleet.sites import files_in
from runbook.fleet.transfer import RecordStore
from runbook.overview.parts import PartStatus
from runbook.overview.status import ClusterStatus
from runbook.records import closing, files, record, signatures, verification
from runbook.records.statement import PROVENANCE
from runbook.run.workspace import layout
from runbook.site import Site
from runbook.views.findings import Severity
from tests.support.running.fleet_commands import machine, tls_options
from tests.support.samples.fleet_sites import working_directory

ROOT = Path(__file__).parents[3]
RELEASED = ROOT / "tests/payloads/fleet/format-1"
APPLY = FleetOrder(command="apply", options={"mode": "apply"})
VERIFY = FleetOrder(command="verify", options={"mode": "verify"})
OK, DRIFT = SiteResult("ok", 0), SiteResult("drift", 3, causes=("2.2.3 Quorum: quorum",))
FAILED = SiteResult("failed", 1, "<b>it</b> failed")


@pytest.fixture
def top(tmp_path, monkeypatch):
    monkeypatch.chdir(working_directory(tmp_path, a="", b=""))
    return tmp_path


# input


def test_a_directory_has_its_sites_in_any_case_and_no_example(tmp_path: Path) -> None:
    directory = layout.create(tmp_path, "a", ["192.0.2.11"], None, None).parent
    for name in ("b.YML", "c.Yaml", ".hidden.yml"):
        (directory / name).touch()
    assert [path.name for path in files_in([directory])] == ["a.yml", "b.YML", "c.Yaml"]
    (directory / "example.yml").write_text("name: mine\n")
    assert directory / "example.yml" in files_in([directory])


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("apply", "Missing argument 'SITES...'"),
        ("apply sites sites/a.yml", "sites/a.yml:1: name: a is also the name in sites/a.yml"),
        ("apply notebooks", "notebooks: has no file *.yml or *.yaml"),
        ("apply sites --waves rest,1", "--waves: `rest` must come last"),
        ("apply sites --waves 0,rest", "a wave needs at least one site"),
        ("apply sites --waves 1,,2", "expected a number such as 10"),
        ("apply sites --max-errors many", "--max-errors: expected a number"),
        ("apply sites --waves=", "--waves is empty"),
        ("apply sites --chapters 7", "there is no chapter 7"),
        ("apply sites --skip sites/a.yml", "--skip: the run has no site 'sites/a.yml'"),
        ("apply sites --skip=", "--skip: the run has no site ''"),
        ("apply sites --skip a --skip b", "--skip: no site is left"),
        ("show --site a --json", "remove --site"),
        ("apply sites --yes", "No such option"),
        ("apply sites --reason=", "--reason is empty"),
        ("apply sites --approve-wave 2", "--approve-wave needs --resume"),
        ("apply sites --resume last --waves 1", "remove SITES, --waves"),
        ("verify sites --ask-waves", "no effect, because all sites run in one wave"),
        ("verify sites --tls-ca ca.pem", "--scheduler: missing, so the options for TLS have no effect"),
        ("verify sites --worker-timeout 5", "--worker-timeout needs --scheduler"),
        ("verify sites --store s3://key:secret@bucket/runs", "the URL has a login or a query"),
        ("verify sites --store s3://key:secret/more@bucket/runs", "the URL has a login or a query"),
        ("verify sites --store nothing://runs", "Protocol not known"),
        (
            "status sites --scheduler tcp://192.0.2.1:8786",
            "has no TLS, and anyone who can connect to it could run code",
        ),
        ("status sites --scheduler 127.0.0.1:9", "is not the address of a scheduler"),
        ("status sites --scheduler tls://127.0.0.1:9", "--tls-ca: needed for tls://127.0.0.1:9"),
        ("scheduler tcp://127.0.0.1:8786", "has no TLS"),
        ("worker tcp://127.0.0.1:9", "has no TLS"),
        ("backup sites", "Missing option '--directory'"),
        ("operate nothing sites", "there is no operation 'nothing'"),
        (
            f"backup sites --directory b --notebooks {ROOT}/notebooks",
            "sites/b.yml: recipients: a backup contains secrets",
        ),
        (f"apply sites --chapters 0-1 --notebooks {ROOT}/notebooks", "b.yml:2: hosts: no host has the role zookeeper"),
    ],
)
def test_bad_input_is_refused_before_anything_is_written(top, words, message):
    result = CliRunner().invoke(main, ["fleet", *words.split()])
    assert (result.exit_code, message in result.output) == (2, True), result.output
    assert "key:secret" not in result.output
    assert list((top / "outputs").iterdir()) == []


def test_a_scheduler_needs_a_store(top):
    tls = map(str, tls_options(top / "tls"))
    result = CliRunner().invoke(main, ["fleet", "verify", "sites", "--scheduler", "tls://127.0.0.1:9", *tls])
    assert (result.exit_code, "--store: needed with --scheduler" in result.output) == (2, True), result.output


def test_the_problems_of_all_files_are_reported_together(top):
    for name, more in (("a", "quorum: 2\n"), ("b", "worker: north\n")):
        with (top / f"sites/{name}.yml").open("a") as file:
            file.write(more)
    output = CliRunner().invoke(main, ["fleet", "apply", "sites", "missing.yml"]).output
    assert "3 problems" in output
    assert "sites/a.yml:4: quorum" in output
    assert "sites/b.yml:4: worker: this parameter is set, so the site must run on a fleet's worker" in output


def test_a_value_may_name_its_site():
    order = FleetOrder(command="operate", options={"parameters": {"to": "b/{site}", "keys": ["{site}.pub"], "n": 1}})
    assert order.options_of("a")["parameters"] == {"to": "b/a", "keys": ["a.pub"], "n": 1}


# waves


@pytest.mark.parametrize(
    ("order", "text", "sites", "sizes"),
    [
        (APPLY, "", 300, [1, 30, 269]),
        (APPLY, "", 2, [1, 1]),
        (VERIFY, "", 300, [300]),
        (APPLY, "1, 40%", 10, [1, 4, 4, 1]),
        (APPLY, "5,rest", 3, [3]),
    ],
)
def test_sizes_of_waves(order, text, sites, sizes):
    assert waves.sizes(FleetOrder(command=order.command, options=order.options, waves=text), sites) == sizes


@pytest.mark.parametrize("limit", ["5%", "15"])
def test_a_wave_has_only_its_share_of_the_errors(limit):
    budget = waves.ErrorBudget.of(FleetOrder(command="apply", max_errors=limit), 300)
    assert [bool(budget.exceeded(errors)) for errors in (15, 16)] == [False, True]
    assert budget.unhealthy(1, done=1) == (
        f"1 of 1 site with errors, 0 allowed as their share of --max-errors {limit} for 300 sites"
    )
    assert [bool(budget.unhealthy(errors, done=31)) for errors in (1, 2)] == [False, True]


def test_only_a_change_stops_at_its_first_error():
    assert waves.ErrorBudget.of(APPLY, 9).exceeded(1)
    assert not waves.ErrorBudget.of(VERIFY, 9).exceeded(9)
    assert waves.ErrorBudget.of(VERIFY, 9).unhealthy(1, done=3)


# the record


def fleet_run(outputs: Path, order=VERIFY, close=True, **results) -> FleetRun:
    """Write the record of a run. A site with the result `...` was started; one with None was not."""
    sites = [FleetSite(name=name, file=f"sites/{name}.yml") for name in results]
    fleet = FleetRecord.begin(outputs, record.new_name(order.command), order, FleetAccess(), [sites])
    for name, result in results.items():
        if result is not None:
            fleet.add("site_started", site=name, job=1, record="", station="here", worker="here")
        if result not in (None, ...):
            fleet.add("site_finished", site=name, result=result)
    fleet.close() if close else fleet._journal.close()
    fleet.release()
    return FleetRun(fleet.directory)


@pytest.mark.parametrize(
    ("results", "outcome", "status"),
    [
        ([OK, SiteResult("changed", 0)], "changed", 0),
        ([OK, DRIFT], "drift", 3),
        ([FAILED, DRIFT, None], "failed", 1),
        ([FAILED, ...], "unknown", 4),
        ([OK, DRIFT, None], "stopped", 4),
    ],
)
def test_a_run_ends_as_its_worst_site(tmp_path, results, outcome, status):
    history = fleet_run(tmp_path, **{f"s{n}": result for n, result in enumerate(results)}).history()
    assert (history.outcome, history.status) == (outcome, status)


def test_drift_is_grouped_by_cause_in_the_terminal_and_on_the_page(tmp_path):
    run = fleet_run(tmp_path, **{f"s{n}": DRIFT for n in range(31)}, bad=FAILED)
    lines = list(tables.lines(run.history(), run.directory))
    assert lines[0] == "31 sites: 2.2.3 Quorum: quorum (s0, s1, s2, s3 and 27 more)"
    assert lines[-2:] == ["failed: 1 failed, 31 drift", str(run.directory)]
    page = (run.directory / "report.html").read_text()
    assert "<b>31 sites:</b> 2.2.3 Quorum: quorum" in page
    assert "&lt;b&gt;it&lt;/b&gt; failed" in page


def test_the_drift_of_an_operation_is_grouped_by_its_findings(top):
    directory = record.begin(top / "outputs", Site.load(top / "sites/a.yml"), Mode.VERIFY)
    place = {"chapter": "cluster_check", "section": "1", "title": "Findings"}
    rows = [{"subject": host, "cause": "a disk is full"} for host in ("node1", "node2")]
    with record.journal_of(directory) as journal:
        journal.append({"event": "section_started", **place})
        journal.append({"event": "result", **place, "kind": "findings", "rows": rows})
        journal.append({"event": "section_finished", **place, "outcome": "drift", "drift": "2 found", "seconds": 1})
    assert SiteResult.of(directory, "").causes == ("a disk is full",)


def test_the_line_of_a_failed_site_names_its_chapter_and_the_first_cause(top):
    directory = record.begin(top / "outputs", Site.load(top / "sites/a.yml"), Mode.APPLY)
    reason = "converge: 1 of 1 hosts failed\n  node1: connection refused\n  hint: start sshd"
    with record.journal_of(directory) as journal:
        journal.append({"event": "chapter_finished", "chapter": "0", "outcome": "failed", "reason": reason})
    details = fleet_run(top / "outputs", a=SiteResult.of(directory, "")).sites().frame["details"]
    assert details["a"] == "chapter 0 failed: converge: 1 of 1 hosts failed: node1: connection refused"


def test_the_live_table_shows_the_sites_that_run(tmp_path):
    history = fleet_record.read(fleet_run(tmp_path, close=False, a=OK, b=..., c=None).directory)
    history.states["b"].doing = "1 ZooKeeper"
    console = Console(file=io.StringIO(), width=100)
    console.print(display.live_table(history, 24))
    _, running, counts = console.file.getvalue().splitlines()
    assert (running.split()[0], running.split()[-1], counts) == ("b", "ZooKeeper", "1 ok, 1 running, 1 not started")
    assert "worker" not in console.file.getvalue()


@pytest.mark.parametrize(
    ("name", "old", "new"),
    [
        ("journal.jsonl", '"failed"', '"ok"'),
        ("journal.jsonl", '"stopped": ""', '"stopped": "x"'),
        ("fleet.json", '"failed"', '"ok"'),
        ("report.html", "failed", "ok"),
    ],
)
def test_a_modified_record_is_found_and_not_continued(tmp_path, name, old, new):
    run = fleet_run(tmp_path, a=FAILED)
    assert run.faults() == []
    (run.directory / name).write_text((run.directory / name).read_text().replace(old, new))
    assert run.faults()
    assert CliRunner().invoke(main, ["fleet", "show", str(run.directory)]).exit_code == 1
    with pytest.raises(RecordError, match="cannot be continued"):
        FleetRecord.claim(run.directory)


def test_the_verification_of_records_does_not_misjudge_a_fleet_run(tmp_path):
    outputs = shutil.copytree(RELEASED, tmp_path / "outputs")
    for directory, text in (("fleet", "runbook fleet show RUN"), ("", "not verified here"), ("sites/a", "intact")):
        assert text in CliRunner().invoke(main, ["record", "verify", str(outputs / directory)]).output


def test_last_is_the_last_run_that_fits(top, monkeypatch):
    seconds = iter(range(10, 60))
    monkeypatch.setattr(record, "new_name", lambda name: f"20260101T0000{next(seconds)}Z-{name}-0123abcd")

    def add(command: str, **options: str) -> FleetRun:
        return fleet_run(top / "outputs", FleetOrder(command=command, options=options), a=OK)

    def refusal(*words: str) -> str:
        return CliRunner().invoke(main, ["fleet", "apply", *words]).output

    def last_plan() -> FleetRun:
        return FleetRun.find_fitting("last", top / "outputs", lambda other: concerns_plan(APPLY, other))

    add("status")
    assert "is a run of `runbook fleet status`" in refusal("--resume", "last")
    plan = add("plan", mode="plan")
    add("check")
    add("verify", mode="verify")
    add("backup", mode="apply", operation="backup")
    assert last_plan() == plan
    assert f"--plan last is {plan.directory.name}" in refusal("--plan", "last", "no-such-site.yml")

    applied = add("apply", mode="apply")
    add("status")
    assert f"{applied.directory.name} is not a plan" in refusal("--plan", "last")
    assert "nothing to resume" in refusal("--resume", "last")
    add("plan", mode="plan")
    assert add("operate", mode="plan", operation="drain") == last_plan()


def test_one_process_writes_a_run(tmp_path):
    run = fleet_run(tmp_path, close=False, a=...)
    first = FleetRecord.claim(run.directory)
    with pytest.raises(RecordError, match="still running"):
        FleetRecord.claim(run.directory)
    first.release()


@pytest.mark.timeout(900)
@pytest.mark.slow
def test_a_run_that_was_killed_before_it_wrote_its_summary_is_completed(top):
    run = fleet_run(top / "outputs", a=OK)
    assert "nothing to resume" in CliRunner().invoke(main, ["fleet", "verify", "--resume", "last"]).output
    (run.directory / "fleet.json").unlink()
    with machine(top) as home:  # Dask's threads stay out of this process
        home.run("verify", "--resume", "last")
    assert run.faults() == []


def test_a_run_of_format_1_opens_whole(tmp_path):
    outputs = Path(shutil.copytree(RELEASED, tmp_path / "outputs"))
    run = FleetRun.find("last", outputs)
    assert run.faults() == []
    stored = json.loads((run.directory / "fleet.json").read_text())
    assert run.sites().frame["outcome"].to_dict() == {name: site["outcome"] for name, site in stored["sites"].items()}
    changed = next(outputs.glob("sites/a/*/report.html"))
    changed.write_text("other")
    assert run.faults() == [f"{changed}: modified"]


def test_a_run_of_format_3_opens_with_its_costs(tmp_path):
    outputs = Path(shutil.copytree(RELEASED.with_name("format-3"), tmp_path / "outputs"))
    run = FleetRun.find("last", outputs)
    assert (run.faults(), run.history().format) == ([], 3)
    [cost] = run.history().states["a"].result.costs
    assert "kill-task" in cost


def test_the_notebook_shows_a_run_as_data_frames(tmp_path, monkeypatch):
    fleet_run(tmp_path / "outputs", a=OK, b=DRIFT)
    monkeypatch.chdir(tmp_path)
    names = {}
    for cell in nbformat.read(ROOT / "notebooks/fleet.ipynb", as_version=4).cells:
        if cell.cell_type == "code":
            exec(cell.source, names)
    assert names["fleet"].follow().frame["outcome"].to_dict() == {"a": "ok", "b": "drift"}
    assert names["fleet"].causes().frame.to_numpy().tolist() == [["2.2.3 Quorum: quorum", 1, "b"]]


# a reviewed plan


def test_a_plan_approves_only_sites_that_it_showed_as_they_are(tmp_path):
    order = FleetOrder(command="plan", options={"mode": "plan", "chapters": "1"})
    plan = FleetPlan.of(fleet_run(tmp_path, order, a=OK, b=FAILED, c=OK))
    assert plan.order(APPLY).options == {"mode": "apply", "chapters": "1"}
    with pytest.raises(ParameterError, match="--chapters: differs from the plan"):
        plan.order(FleetOrder(command="apply", options={"mode": "apply", "chapters": "1-2"}))
    with pytest.raises(ParameterError, match="is for `runbook fleet apply`"):
        plan.order(FleetOrder(command="operate", options={"mode": "apply", "operation": "drain_slaves"}))
    sites = [FleetSite(name=name, file=name, parameters="edited" * (name == "c")) for name in "abcd"]
    with pytest.raises(ParameterError) as refused:
        plan.approve(sites)
    assert [str(problem.file) for problem in refused.value.problems] == ["b", "c", "d"]
    with pytest.raises(ParameterError, match="is not a plan"):
        FleetPlan.of(fleet_run(tmp_path, a=OK))


# the way home


def closed_record(top: Path, second: int) -> tuple[Path, str]:
    """Write a record of the site `a` on its worker, and return it with its digest."""
    name = f"20260101T00000{second}Z-a-00000{second}"
    directory = record.begin(top / "worker/a", Site.load(top / "sites/a.yml"), Mode.APPLY, name)
    closing.close(directory)
    return directory, files.digest(directory / record.RECORD)


@pytest.fixture(params=["directory", "memory"])
def store(request, top):
    return RecordStore(f"memory://{top.name}" if request.param == "memory" else str(top / "store"))


def test_records_come_home_with_the_chain_between_them(top, store):
    home = top / "home/a"
    for second in range(4):
        directory, digest = closed_record(top, second)
        if second in (1, 3):  # the others were not reported
            store.send(directory.parent)
            store.fetch(home, directory.name, digest)
    assert [place.name[-1] for place in record.all_of(home)] == ["1", "2", "3"]
    assert all(verification.verify(place).ok for place in record.all_of(home))


@pytest.mark.parametrize("fate", ["damaged", "replaced"])
def test_a_bad_earlier_record_stays_away_and_does_not_keep_a_later_one_away(top, fate):
    store, home = RecordStore(str(top / "store")), top / "home/a"
    (first, digest), (middle, _), (last, latest) = (closed_record(top, second) for second in range(3))
    store.send(first.parent)
    store.fetch(home, first.name, digest)
    archive = top / f"store/sites/a/{middle.name}.1.tar"
    archive.write_bytes(archive.read_bytes()[:3000])
    if fate == "replaced":  # by one that is intact in itself
        archive.unlink()
        closing.close(record.begin(top / "other/a", Site.load(top / "sites/a.yml"), Mode.PLAN, middle.name))
        store.send(top / "other/a")
    (problem,) = store.fetch(home, last.name, latest)
    assert ("ReadError" if fate == "damaged" else "another SHA-256 than the worker reported") in problem
    assert [place.name for place in record.all_of(home)] == [first.name, last.name]


def test_a_record_that_was_damaged_at_home_has_not_arrived(top, store):
    directory, digest = closed_record(top, 0)
    store.send(directory.parent)
    store.fetch(top / "home/a", directory.name, digest)
    (top / "home/a" / directory.name / "report.html").unlink()
    with pytest.raises(RecordError, match=r"report\.html: removed"):
        store.fetch(top / "home/a", directory.name, digest)


def test_a_resumed_record_replaces_its_earlier_attempt_and_nothing_else(top, store):
    directory, digest = closed_record(top, 0)
    store.send(directory.parent)
    store.fetch(top / "home/a", directory.name, digest)
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", top / "auditor"], check=True)
    signatures.add(top / "home/a" / directory.name, str(top / "auditor"), print)
    signed = (top / "home/a" / directory.name / PROVENANCE).read_bytes()
    other = Path(shutil.copytree(top / "home", top / "other")) / "a" / directory.name
    for place in (directory, other):
        closing.reopen(place, {"site_file": str(place), "options": {}, "sources": {}})
        closing.close(place)
    digest = files.digest(directory / record.RECORD)
    store.send(directory.parent)
    store.fetch(top / "home/a", directory.name, digest)
    assert len(record.history_of(top / "home/a" / directory.name).attempts) == 2
    assert (top / "home/a/signed-attempts/1" / directory.name / PROVENANCE).read_bytes() == signed
    with pytest.raises(RecordError, match="differs from the worker's record, and was not overwritten"):
        store.fetch(other.parent, directory.name, digest)


def add(name: str, kind: bytes = tarfile.REGTYPE):
    def damage(archive: Path) -> None:
        with tarfile.open(archive, "a") as file:
            member = tarfile.TarInfo(name)
            member.type, member.linkname = kind, "elsewhere"
            file.addfile(member)

    return damage


@pytest.mark.parametrize(
    ("damage", "message"),
    [
        (lambda path: path.write_bytes(path.read_bytes().replace(b'"apply"', b'"other"', 1)), "is modified"),
        (lambda path: path.write_bytes(path.read_bytes()[:3000]), "ReadError"),
        (Path.unlink, "lacks the record"),
        (add("more"), "added after the record was closed"),
        (add("../../outside"), "contains the unexpected file"),
        (add("link", tarfile.SYMTYPE), "contains the unexpected file"),
    ],
)
def test_a_damaged_record_does_not_get_a_place(top, damage, message):
    store, (directory, digest) = RecordStore(str(top / "store")), closed_record(top, 0)
    store.send(directory.parent)
    damage(next((top / "store/sites/a").iterdir()))
    with pytest.raises(RecordError, match=message):
        store.fetch(top / "home/a", directory.name, digest)
    assert list(top.glob("home/a/*")) == []


def test_an_intact_record_with_another_digest_is_refused(top):
    directory, _ = closed_record(top, 0)
    with pytest.raises(RecordError, match="another SHA-256 than the worker reported"):
        transfer.require_intact(directory, "0" * 64)


def test_a_worker_notices_that_it_has_another_store(top, store):
    store.announce("run")
    store.require("run")
    with pytest.raises(RecordError, match="does not see the same store"):
        RecordStore(str(top / "not-mounted")).require("run")


# health


@pytest.mark.parametrize(
    ("before", "after", "may_reduce", "is_worse"),
    [
        ("ok", "warning", False, True),
        ("ok", "warning", True, False),
        ("ok", "unknown", True, True),
        ("warning", "warning", False, False),
        ("warning", "problem", False, True),
        ("problem", "unknown", False, False),
    ],
)
def test_only_what_got_worse_makes_a_site_unhealthy(monkeypatch, before, after, may_reduce, is_worse):
    status = ClusterStatus("a", (PartStatus("slaves", Severity(after), "2 of 3", {}),))
    monkeypatch.setattr(ClusterStatus, "ask", lambda site: status)
    monkeypatch.setattr(health, "SETTLING", 0)
    lines = health.worsened(None, {"slaves": before}, may_reduce=may_reduce)
    assert lines == ("slaves is worse than before: 2 of 3",) * is_worse


def test_a_part_that_was_not_seen_is_worse_only_if_it_fails(monkeypatch):
    parts = [PartStatus("MySQL", Severity.UNKNOWN, "no password", {}, is_seen=False)]
    monkeypatch.setattr(ClusterStatus, "ask", lambda site: ClusterStatus("a", tuple(parts)))
    monkeypatch.setattr(health, "SETTLING", 0)
    before = health.states(None)
    assert not health.worsened(None, before, may_reduce=False)
    parts[0] = PartStatus("MySQL", Severity.PROBLEM, "no task runs", {})
    assert health.worsened(None, before, may_reduce=False) == ("MySQL is worse than before: no task runs",)


def test_a_further_member_that_is_down_makes_a_site_unhealthy(monkeypatch):
    members = {"node1": "active", "node2": "active", "node3": "inactive"}
    status = ClusterStatus("a", (PartStatus("slaves", Severity.WARNING, "", members),))
    monkeypatch.setattr(ClusterStatus, "ask", lambda site: status)
    monkeypatch.setattr(health, "SETTLING", 0)
    before = health.states(None)
    assert not health.worsened(None, before, may_reduce=False)
    members["node2"] = "not registered"
    assert health.worsened(None, before, may_reduce=False)
    assert not health.worsened(None, before, may_reduce=True)
