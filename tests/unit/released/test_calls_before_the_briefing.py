"""The formatters, engine calls and helpers of rules that 0.4.0 had give their former results."""

from __future__ import annotations

import io
from importlib import import_module
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import nbformat
import pytest
from rich.console import Console
from rich.text import Text

from runbook.remote.modes import Mode

pytestmark = pytest.mark.filterwarnings("ignore:.* is deprecated. use:DeprecationWarning")


def module(name: str) -> Any:
    return import_module(f"runbook.{name}")


def test_a_result_and_the_gates_of_a_plan_as_lines(monkeypatch: pytest.MonkeyPatch) -> None:
    lines = module("records.results").lines
    result = {"section": "1", "title": "Disks", "caption": "one", "kind": "table", "columns": ["host"], "more": 2}
    table = list(lines(result=result | {"rows": [{"host": "node1"}]}, width=80))
    assert (table[0], table[-2].strip()) == ("1 Disks: one", "node1")
    finding = {"subject": "node1", "cause": "full", "evidence": "99%", "hint": "clean up"}
    assert "  hint: clean up" in str(list(lines(result | {"kind": "findings", "rows": [finding]}, 80)))

    gate_lines = module("rollout.approvals.reviewed_plan").gate_lines
    assert list(gate_lines(Path("plan"), SimpleNamespace(sections=[]))) == []
    gate = {"name": "restart", "section": "1.2", "outage": True, "question": "why", "table": [{"host": "node1"}]}
    monkeypatch.setattr("runbook._released.output.expected_gates", lambda _: [gate])
    assert list(gate_lines(Path("plan"), Mock()))[1:3] == ["  restart in 1.2, OUTAGE: why", "    node1"]


def test_brief_lines_have_only_problems() -> None:
    progress = module("rollout.progress")
    section = {"event": "section_finished", "section": "1", "title": "Up", "seconds": 1, "error": "it is down"}
    assert progress.brief_line_of(section | {"outcome": "ok"}, Mode.APPLY) is None
    assert "it is down" in progress.brief_line_of(section | {"outcome": "failed"}, Mode.APPLY).plain
    assert "it is down" not in progress.operation_line_of(section | {"outcome": "failed"}, Mode.APPLY).plain


@pytest.mark.parametrize("is_terminal", [False, True])
def test_progress_takes_a_function_for_one_line(tmp_path: Path, is_terminal: bool) -> None:
    journal, console = tmp_path / "journal.jsonl", Console(file=io.StringIO(), force_terminal=is_terminal)
    journal.touch()
    with module("rollout.progress").shown(journal, console, lambda entry: Text(entry["text"] * 2)) as server:
        module("records.journal").Journal(journal).append({"event": "note", "text": "ha"})
        with server.paused():
            assert "haha" in console.file.getvalue()


def test_progress_takes_a_screen(tmp_path: Path) -> None:
    journal, progress = tmp_path / "journal.jsonl", module("rollout.progress")
    journal.touch()
    screen = SimpleNamespace(cleared=Mock(return_value=io.StringIO()))
    for server in (
        progress.ProgressServer(journal, Mock(), None),
        progress.ProgressServer(journal, Mock(), screen=screen),
    ):
        with server, server.paused():
            assert server.address
    screen.cleared.assert_called_once()


def test_a_stopped_notebook_names_its_cell() -> None:
    notebook = nbformat.v4.new_notebook(cells=[nbformat.v4.new_code_cell("run()\nmore()")], metadata={"papermill": {}})
    state = module("rollout.kernels.execution").NotebookState(notebook, progress_bar=False)
    state.notebook_start()
    with pytest.warns(DeprecationWarning, match=r"use stopped\(cell, reason\)"):
        state.stopped(state.nb.cells[0], 0, "interrupted")
    assert state.nb.metadata.papermill["stopped"] == "cell 1 (run()): interrupted"


def test_guards_take_the_output_of_a_probe() -> None:
    guards, step = Mock(), Mock(unguarded_roles=Mock(return_value=()))
    guarded = module("remote.engine.guarding").CallGuards.guarded
    guards.guarded = guarded.__get__(guards)
    assert guards.guarded(Mock(), step, "a") is guards.guarded(Mock(), step, state="b") is step
    assert [call.args[1] for call in step.unguarded_roles.call_args_list] == ["a", "b"]


def test_kept_facts_use_the_given_mapping() -> None:
    cache, facts = module("facts.cache"), module("facts.fact")
    owner, kept, disk = cache.FactCache(), {}, module("facts.disks").Disk("/")
    owner.open()
    reading = cache.KeptFacts(kept=kept, owner=owner)
    reading.keep({disk: facts.Found(1)})
    assert (list(kept), reading.answers([disk]), len(owner.used)) == ([disk], {disk: facts.Found(1)}, 1)
    owner.close()
    assert reading.answers([disk]) == {}


def test_members_of_facts() -> None:
    disk = module("facts.disks").Disk("/srv")
    assert disk.statuses == type(disk).statuses == (0,)
    assert disk.read(SimpleNamespace(out="heading\nxfs 100 60 40 9 8 /srv\n")).available == 40
    rule = module("facts.firewall").FilterRule(("-A", "INPUT", "-s", "192.0.2.1/32", "-j", "DROP"))
    assert (rule.is_about_hosts, rule.cuts_off(["192.0.2.1"]), rule.cuts_off(["192.0.2.2"])) == (True, True, False)
    assert rule.deletion == "iptables -D INPUT -s 192.0.2.1/32 -j DROP"


def test_a_daemon_names_why_it_is_not_started() -> None:
    kind = module("services.common.rules.daemon").DockerDaemon
    daemon = object.__new__(kind)
    vars(daemon)["container"] = SimpleNamespace(name="a", rivals=["b"])
    assert (daemon.why_not_to_start(Mock()), daemon.start_warning) == ("several containers match: a, b", "")
