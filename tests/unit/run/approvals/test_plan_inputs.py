"""What a reviewed plan is bound to, and which plan `--plan last` accepts."""

from collections.abc import Iterator
from contextlib import nullcontext
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest
from click.testing import CliRunner

from runbook.cli import main
from runbook.engine.modes import Mode
from runbook.errors import ParameterError, RecordError
from runbook.fleet.order import FleetAccess, FleetOrder, FleetSite
from runbook.fleet.record import FleetRecord
from runbook.fleet.reviewed import as_rollout
from runbook.records import closing, record
from runbook.records.history import History
from runbook.run import loaded
from runbook.run.approvals import last_plan
from runbook.run.approvals.reviewed_plan import ReviewedPlan
from runbook.run.notebooks import Notebook, further_sources
from runbook.run.resuming import attempts as resuming
from runbook.run.supervision import Terms
from runbook.site import Site
from tests.support.running.gated_rollouts import Cluster
from tests.support.running.notebook_runs import SITE, kernel_environment
from tests.support.samples import records as samples
from tests.support.samples.one_host_site import HOSTS, site_in


def write(path: Path, text: str = "") -> None:
    path.parent.mkdir(exist_ok=True, parents=True)
    path.write_text(text)
    path.chmod(0o600)


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    cluster = Cluster(tmp_path)
    (tmp_path / "notebooks").mkdir()
    write(tmp_path / "things" / "task-1")
    write(cluster.site, SITE.read_text())
    cluster.write("import runbook.own", 'chapter.end("task-*", "kill-task")')
    with kernel_environment(tmp_path) as patch:
        patch.setenv("GATED", str(tmp_path / "things"))
        patch.chdir(tmp_path)
        yield cluster


def test_the_last_plan_is_applied_unless_a_template_changed(cluster: Cluster) -> None:
    template = cluster.directory / "own" / "templates" / "a.j2"
    write(template, "reviewed")
    plan = cluster.run("--mode", "plan")
    command = ["rollout", "--mode", "apply", "--plan", "last"]
    write(template, "edited")
    refused = CliRunner().invoke(main, command)
    assert (refused.exit_code, cluster.things) == (2, ["task-1"])
    assert "a.j2: changed since the plan" in refused.output
    write(template, "reviewed")
    applied = CliRunner().invoke(main, command)
    assert (applied.exit_code, cluster.things) == (0, [])
    assert f"--plan last is {plan.directory.name}" in applied.stderr


def test_a_resumed_rollout_is_bound_to_the_routes(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(resuming, "_find_rebooted_hosts", lambda site, history: ())
    write(cluster.directory / "config")
    write(cluster.site, f"name: one\n{HOSTS}ssh: {{config: config}}\n")
    cluster.write("raise RuntimeError")
    failed = cluster.run("--mode", "plan")
    resumption = partial(resuming.Resumption.of, failed.directory, cluster.site, cluster.directory / "notebooks")
    write(cluster.directory / "config", "User someone-else")
    assert resumption().notes == []
    write(cluster.directory / "config", "Port 2222")
    with pytest.raises(ParameterError, match="routes to the hosts changed"):
        resumption()
    assert resumption(accept_changes=True).notes == ["ssh.config changed: all sections run again"]


def test_further_sources_have_software_and_own_files_but_no_secret(tmp_path: Path) -> None:
    for name in ("a.txt", ".hidden", "password", "__pycache__/a.pyc", ".a.txt.swp"):
        write(tmp_path / "own" / name)
    write(tmp_path / "software" / "contents.json", "{}")
    write(notebook := tmp_path / "notebooks" / "10_a.ipynb", "runbook.own")
    site = site_in(tmp_path, "software: software\nown: {kafka: {password: 'file:own/password'}}\n")
    assert further_sources(site, [Notebook(notebook)]).keys() == {"own/a.txt", "own/.hidden", "software/contents.json"}


def test_a_plan_of_an_older_release_is_compared_by_the_files_that_it_lists(tmp_path: Path) -> None:
    old = ReviewedPlan(tmp_path, History(inputs={"sources": {"site.yml": "1"}}), ())
    present = {"site.yml": "1", "own/template": "2"}
    old.refuse_changes({}, present, {"own/template"})
    new = replace(old, history=History(inputs=old.history.inputs | {"route_hashes": {"logins": ""}}))
    with pytest.raises(ParameterError, match="own/template"):
        new.refuse_changes({}, present, {"own/template"})


@pytest.mark.parametrize("added", ["apps/b.json", "own/b.json"])
def test_a_kernel_refuses_a_file_that_was_added_during_the_rollout(tmp_path: Path, added: str) -> None:
    write(tmp_path / "apps" / "a.json", '{"id": "a", "cmd": "true"}')
    site = site_in(tmp_path, "app_files: [apps]\n")
    terms = Terms.of(site, {}, [tmp_path / "own"])
    terms.refuse_edits(Site.load(site.file))
    write(tmp_path / added, '{"id": "b", "cmd": "true"}')
    with pytest.raises(RecordError, match=f"{added}: added while"):
        terms.refuse_edits(Site.load(site.file))


@pytest.mark.parametrize(
    ("line", "same_operator", "refused"),
    [
        ("Port 2222", False, True),
        ("Host 127.0.0.1\nProxyJump 127.0.0.2", False, True),
        ("User someone-else", True, True),
        ("User someone-else", False, False),
        ("Host unrelated\nPort 2222", True, False),
    ],
)
def test_a_plan_is_bound_to_the_routes(tmp_path: Path, line: str, same_operator: bool, refused: bool) -> None:
    write(tmp_path / "config", f'Include "{tmp_path}/included*"\n')
    site = site_in(tmp_path, "ssh: {config: config}\n")
    opened = {"operator": last_plan.operator() if same_operator else "ann@elsewhere"}
    plan = ReviewedPlan(tmp_path, History(opened, inputs={"route_hashes": loaded.route_hashes(site)}), ())
    write(tmp_path / "included-later", line)
    with pytest.raises(ParameterError, match="routes to the hosts") if refused else nullcontext():
        plan.refuse_other_routes(Site.load(site.file))


@pytest.mark.parametrize(
    ("records", "site_named", "refusal"),
    [
        (["one plan here", "one plan here"], False, ""),
        (["one plan other"], False, ""),
        (["one plan here", "one plan here ann@elsewhere"], True, "made by ann@elsewhere"),
        (["one plan here", "two plan here"], False, "is for two, but your plan for one"),
        (["one plan here", "two plan here"], True, ""),
        (["one plan here", "one apply here", "two plan here"], False, ""),
        (["one plan here ann@elsewhere", "two plan here"], False, ""),
        (["one plan here", "one plan other"], True, "was made elsewhere"),
        (["one empty here", "two plan other"], False, "was made elsewhere"),
        (["one empty here", "two plan here"], False, ""),
        (["one plan -"], True, "without a terminal"),
        (["one plan here", "one backup -", "two plan here"], False, "is for two, but your plan for one"),
    ],
)
def test_last_is_refused_if_another_plan_may_be_meant(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, records: list[str], site_named: bool, refusal: str
) -> None:
    monkeypatch.setattr(last_plan, "terminal_name", lambda: "here")
    for second, (site, mode, terminal, *author) in enumerate(map(str.split, records)):
        monkeypatch.setattr(record.journal, "utc_now", lambda now=f"2026-01-01T00:00:0{second}.000Z": now)
        inputs = {"site_file": "", "options": {}, "terminal": terminal.strip("-")}
        inputs |= {"operator": author[0]} if author else {}
        inputs |= {"options": {"operation": mode}} if mode == "backup" else {}
        name = f"20260101T00000{second}Z-{site}-000000"
        last = record.begin(
            tmp_path / "outputs",
            site_in(tmp_path, name=site),
            Mode.PLAN if mode in ("plan", "empty") else Mode.APPLY,
            name,
            inputs,
        )
        if mode == "empty":
            samples.write(last, *samples.chapter("1", "ZooKeeper", Mode.PLAN, "ok"))
            closing.close(last)
        record.release(last)
    with pytest.raises(ParameterError, match=refusal) if refusal else nullcontext():
        assert last.name in last_plan.require_plain(last, site_named=site_named)


@pytest.mark.parametrize(
    ("sites", "terminal", "refusal"),
    [
        ("ba", "here", ""),
        ("abc", "here", "is for a, b, c, but your plan for a, b was"),
        ("ab", "", "was made elsewhere"),
    ],
)
def test_the_last_plan_of_a_fleet_has_the_same_rules(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, sites: str, terminal: str, refusal: str
) -> None:
    monkeypatch.setattr(last_plan, "terminal_name", iter(["here", terminal, "here"]).__next__)
    order = FleetOrder(command="plan", options={"mode": "plan"})
    for names in ("ab", sites):
        wave = [FleetSite(name=name, file=name) for name in names]
        last = FleetRecord.begin(tmp_path, record.new_name("plan"), order, FleetAccess(), [wave])
        last.close()
        last.release()
    with pytest.raises(ParameterError, match=refusal) if refusal else nullcontext():
        assert ": a, b, planned at" in last_plan.require_plain(last.directory, site_named=False, as_rollout=as_rollout)
