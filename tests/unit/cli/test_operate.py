"""`runbook operate` as a user meets it: the list, the help, results, JSON and completion."""

import json
import os
import re
import shlex
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import nbformat
import pandas as pd
import pytest
from click.shell_completion import ShellComplete
from click.testing import CliRunner, Result

from runbook import chapters, events, own
from runbook.cli import main
from runbook.cli.common import NOTEBOOK_OPTIONS
from runbook.errors import ParameterError
from runbook.records import results
from runbook.records.briefing import operations
from runbook.records.briefing.shown import ShownRecord
from runbook.records.history import History
from runbook.run.notebooks import Notebook, operations_in
from runbook.site.arguments import OperationArguments, validated
from runbook.views.findings import Finding, Findings
from runbook.views.headroom import Gauge, Headroom
from runbook.views.lines import plain
from runbook.views.tables import Table
from tests.support.running.notebook_runs import SITE, kernel_environment

NOTEBOOKS = Path(__file__).parents[3] / "notebooks"
SURVEY = '''
import os
from typing import Literal

import pandas as pd

from runbook import Finding, Findings, Operation, OperationArguments, Table, section
from runbook.errors import DriftFound
from runbook.engine.modes import Status
from runbook.engine.results import StepResult


class Survey(Operation):
    """Count the shelves."""

    number, title = "survey", "Survey"

    class Arguments(OperationArguments):
        hosts: str = ""
        note: Literal["hello", "bye"] = "hello"
        """The greeting."""

    @section("1", "Shelves")
    def write(self):
        label = f"\\x1b[2J{os.environ['PRACTICE_SECRET']} --password=hunter22"
        return Table(pd.DataFrame({"shelf": ["top"], "books": [12], "label": [label]}), self.arguments.note)

    @section("2", "Dust")
    def dust(self):
        StepResult("node1", "duster", Status.WOULD_CHANGE, "is missing").record()
        findings = Findings("library", (Finding("node1", "dusty shelf", "3 mm", "wipe it"),))
        raise DriftFound(findings.items[0].summary, "wipe it", result=findings)
'''


@pytest.fixture(autouse=True)
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.chdir(tmp_path)
    Path("notebooks").mkdir()
    Path("outputs").mkdir()
    with kernel_environment(tmp_path):
        yield
    own.use(tmp_path / "none")


@pytest.fixture
def survey() -> None:
    run("new operation survey")
    Path("own/survey.py").write_text(SURVEY)
    notebook = nbformat.read("notebooks/operations/survey.ipynb", as_version=4)
    notebook.cells.insert(-1, nbformat.v4.new_code_cell("operation.dust()"))
    nbformat.write(notebook, "notebooks/operations/survey.ipynb")


def run(command: str, status: int = 0) -> Result:
    result = CliRunner().invoke(main, shlex.split(command), catch_exceptions=False)
    assert result.exit_code == status, result.output
    return result


def words(result: Result) -> str:
    return " ".join(result.output.split())


# the list and the help


@pytest.mark.parametrize("notebook", operations_in(NOTEBOOKS), ids=lambda notebook: notebook.number)
def test_notebook_has_the_fields_of_the_model_and_their_defaults(notebook: Notebook) -> None:
    kind = chapters.operation(notebook.number)
    assert kind is not None
    fields = kind.Arguments.model_fields
    common = {*NOTEBOOK_OPTIONS, "reason"}
    defaults = {name: value or None for name, value in notebook.defaults.items() if name not in common}
    assert defaults == {name: None if field.is_required() else field.default or None for name, field in fields.items()}
    assert [name for name, field in fields.items() if not field.description] == []


def test_help_has_types_descriptions_and_defaults() -> None:
    shown = words(run(f"operate drain_slaves --help --notebooks {NOTEBOOKS}"))
    assert "-p hosts=SLAVES The slaves to drain, in this order. [required]" in shown
    assert "-p minutes=NUMBER How long each deployment may take. [default: 5]" in shown
    assert "--sign KEY" in words(run("operate --help"))
    assert "there is no operation 'drain'" in run(f"operate drain --help --notebooks {NOTEBOOKS}", 2).output


def test_list_has_no_pages() -> None:
    shown = words(run(f"operate --notebooks {NOTEBOOKS}"))
    assert "drain_slaves Drain slaves" in shown
    assert "cluster_board" not in shown


@pytest.mark.usefixtures("survey")
def test_own_operation_is_described_and_listed_even_if_it_is_broken() -> None:
    shown = words(run("operate survey -h"))
    assert "Count the shelves." in shown
    assert "-p note=hello|bye The greeting. [default: hello]" in shown
    Path("own/survey.py").write_text("def")
    own.use()  # forget the imported module, as a new process does
    assert "survey Survey" in words(run("operate"))
    assert "survey.py:1: cannot be imported" in run("operate survey -h", 2).output


@pytest.mark.parametrize(
    ("command", "message"),
    [
        ("operate", "no operations here"),
        ("operate --mode apply", "Missing argument 'NAME'"),
        ("operate collect", "Missing argument 'SITE'"),
        ("operate collect --resume last -p hours=1", "remove -p"),
        ("operate collect --resume last --mode apply", "remove --mode"),
    ],
)
def test_wrong_usage(command: str, message: str) -> None:
    assert message in run(command, 2).stderr


@pytest.mark.usefixtures("survey")
@pytest.mark.parametrize("text", ["{\n<<<<<<< HEAD\n", "", "[]"])
def test_a_damaged_notebook_is_named_and_hinders_no_other_operation(text: str) -> None:
    for name in ("operations/damaged.ipynb", "20_damaged.ipynb"):
        Path("notebooks", name).write_text(text)
    for command in (f"operate damaged {SITE}", "operate", f"plan {SITE} --chapters 20"):
        assert re.search(r"damaged\.ipynb:\d: not a notebook", run(command, 2).stderr)
    assert "-p note" in run("operate survey --help").stdout


def test_required_text_is_not_given_by_the_empty_default_of_a_notebook() -> None:
    class Arguments(OperationArguments):
        archive: str

    with pytest.raises(ParameterError, match="archive: required parameter missing\n  hint: set it with -p archive="):
        validated(Arguments, {"archive": ""})


# results


@pytest.mark.usefixtures("survey")
def test_operation_prints_each_result_once_and_harmless() -> None:
    result = run(f"operate survey {SITE} --mode verify -p note=bye", 3)
    lines = [" ".join(line.split()) for line in result.stdout.splitlines()]
    assert lines[:-1] == [
        "1 Shelves: bye",
        "shelf books label",
        "top 12 ␛[2J*** --password=***",
        "",
        "✗ node1: dusty shelf",
        "Evidence: 3 mm",
        "Next: Wipe it.",
        "",
        "Survey (2): drift on node1",
        "≠ duster: is missing",
        "drift: 0 changed, 0 ok, 0 failed, 1 would change, 0 skipped, 0 checks",
    ]
    results = "\n".join(line for line in result.output.splitlines() if not line.endswith(" ..."))  # no slow section
    assert [results.count(text) for text in ("dusty shelf", "duster", "Shelves")] == [1, 1, 1]
    assert "hunter22" not in Path(lines[-1], "journal.jsonl").read_text()
    assert "is a record of `runbook operate survey`" in run("operate collect --resume last", 2).stderr


@pytest.mark.usefixtures("survey")
def test_json_is_all_of_standard_output() -> None:
    result = run(f"operate survey {SITE} --mode verify --json -v --notify 'touch notified'", 3)
    data = json.loads(result.stdout)
    assert (data["outcome"], data["status"], data["counts"]["would_change"]) == ("drift", 3, 1)
    assert data["results"][0]["rows"] == [{"shelf": "top", "books": 12, "label": "\x1b[2J*** --password=***"}]
    assert data["results"][1]["rows"][0]["severity"] == "problem"
    assert "1 Shelves: ok" in result.stderr
    assert Path("notified").exists()
    documented = (NOTEBOOKS.parent / "docs/how-to/scripting.md").read_text()
    assert [key for key in data if f"`{key}`" not in documented] == []


@pytest.mark.usefixtures("survey")
def test_resumed_operation_prints_the_results_of_its_last_attempt() -> None:
    ending = "def dust(self):\n        return open(os.environ['RUNBOOK_LOCKS'] + '/broom.txt').close() or 'swept'\n"
    Path("own/survey.py").write_text(SURVEY.replace("def dust(self):\n", ending))
    failed = run(f"operate survey {SITE} --mode apply", 1).stdout.splitlines()
    Path("broom.txt").touch()
    resumed = run("operate survey --resume last").stdout.splitlines()
    assert (failed[0], resumed[0], resumed[-1]) == ("1 Shelves: hello", "2 Dust: swept", failed[-1])


@pytest.mark.usefixtures("survey")
def test_resumed_attempt_records_the_parameters_masked() -> None:
    Path("own/survey.py").write_text(SURVEY.replace("def dust(self):\n", "def dust(self):\n        raise OSError\n"))
    Path("own/other.py").write_text('# OwnSection("survey", Login)')
    text = f"{Path(SITE).read_text()}own: {{survey: {{password: kingfisher}}}}\n"
    Path("site.yml").write_text(text)
    run("operate survey site.yml --mode apply", 1)
    Path("site.yml").write_text(f"{text}require_reason: true\n")
    directory = run("operate survey --resume last --accept-changes", 1).stdout.splitlines()[-1]
    attempt = next(line for line in Path(directory, "journal.jsonl").read_text().splitlines() if "attempt_st" in line)
    assert json.loads(attempt)["parameters"]["own"] == {"survey": {"password": "***"}}


@pytest.mark.usefixtures("survey")
def test_masked_argument_is_not_resumed() -> None:
    failing = SURVEY.replace("def dust(self):\n", "def dust(self):\n        raise OSError\n")
    Path("own/survey.py").write_text(re.sub("note: .*", 'note: str = "hello"', failing, count=1))
    run(f"operate survey {SITE} --mode apply -p note={shlex.quote(os.environ['PRACTICE_SECRET'])}", 1)
    assert "a value of -p contained a secret" in run("operate survey --resume last", 1).stderr


def recorded(value: object) -> list[dict[str, Any]]:
    emitted: list[dict[str, Any]] = []
    unsubscribe = events.subscribe(emitted.append)
    try:
        results.record("title", value)
    finally:
        unsubscribe()
    return emitted


def shown(event: dict[str, Any]) -> list[str]:
    history = History({"parameters": {"hosts": []}}, results=[{"section": "1", **event}])
    return plain(operations.lines(ShownRecord(Path(), history)), 80)


def test_environment_in_a_result_is_masked() -> None:
    app = {"id": "/shop", "env": {"DB": "kingfisher"}}
    shown = json.dumps([recorded(app), recorded(pd.DataFrame({"app": [app]}))])
    assert (shown.count("/shop"), shown.count("kingfisher")) == (2, 0)


def test_any_table_becomes_json_of_a_limited_size() -> None:
    cells = [float("nan"), float("inf"), pd.NaT, ["a"], 0.5, *range(results.ROWS)]
    (event,) = recorded(Table(pd.DataFrame({"cell": cells})))
    assert [row["cell"] for row in event["rows"][:6]] == [None, "inf", None, "['a']", 0.5, 0]
    assert "  and 5 more: see the report of the record" in shown(event)


def test_measurements_are_counted_by_kind() -> None:
    (event,) = recorded(Headroom([Gauge("node1", "clock", "0.1 s", 0.1), Gauge("node2", "clock", "0.5 s", 0.5)]))
    assert event["rows"] == [{"what": "clock", "measured": 2, "nearest": "node2", "value": "0.5 s", "% of limit": 50}]


def test_findings_share_their_hint_which_stays_readable() -> None:
    hint = "start it with --http_credentials and restart"
    (event,) = recorded(Findings("site", tuple(Finding(host, "open", "password=abcdef", hint) for host in "ab")))
    assert shown(event) == ["✗ a, b: open", "  Evidence:    password=***", f"  Next:        S{hint[1:]}."]


@pytest.mark.usefixtures("survey")
def test_plan_shows_the_rows_of_each_gate() -> None:
    gates = """
        self.ask("same", "empty one shelf", pd.DataFrame({"shelf": ["top"], "books": [12]}))
        self.ask("more", "empty two shelves", pd.DataFrame({"shelf": ["top", "low"], "books": [12, 3]}))
"""
    Path("own/survey.py").write_text(SURVEY.replace("def dust(self):\n", f"def dust(self):{gates}"))
    assert (
        "Outage in 2, needs approval (same)\n  empty one shelf\n    shelf top; books 12\n"
        "Outage in 2, needs approval (more)\n  empty two shelves\n    shelf top; books 12\n    shelf low; books 3\n"
    ) in run(f"operate survey {SITE}", 3).stdout


def test_table_of_steps_is_no_result() -> None:
    assert recorded(results.StepTable(pd.DataFrame({"step": ["a"]}))) == []


# progress

# completion


@pytest.mark.parametrize(
    ("typed", "offered"),
    [
        ("op", ["open", "operate"]),
        (f"operate --notebooks {NOTEBOOKS} cluster", ["cluster_check"]),
        ("rollout site.yml --approve drain-", ["drain-slave"]),
        ("rollout --resume 2", ["2026-mine"]),
        ("operate collect --plan outputs/2", ["outputs/2026-mine"]),
        ("record show l", ["last"]),
    ],
)
def test_completion(typed: str, offered: list[str]) -> None:
    Path("outputs/2026-mine").mkdir()
    Path("outputs/2026-mine/journal.jsonl").touch()
    *before, begun = typed.split()
    items = ShellComplete(main, {}, "runbook", "_RUNBOOK_COMPLETE").get_completions(before, begun)
    assert [item.value for item in items] == offered


def test_completion_of_commands_imports_no_large_library() -> None:
    program = "import sys, atexit; atexit.register(lambda: print(*sys.modules)); from runbook.cli import main; "
    typed = {"_RUNBOOK_COMPLETE": "bash_complete", "COMP_WORDS": "runbook ro", "COMP_CWORD": "1"}
    command = [sys.executable, "-c", f"{program}main(prog_name='runbook')"]
    printed = subprocess.run(command, env=os.environ | typed, capture_output=True, text=True, check=True).stdout.split()
    assert printed[0] == "plain,rollout"
    assert {"pandas", "papermill", "paramiko", "IPython"}.isdisjoint(printed)


@pytest.mark.parametrize("mode", ["apply", "verify"])
@pytest.mark.parametrize("error", ["a shelf broke", "node1: the handle is missing"])
def test_each_error_of_an_operation_is_printed_once(survey: None, mode: str, error: str) -> None:
    text = SURVEY.replace('Status.WOULD_CHANGE, "is missing"', 'Status.FAILED, "the handle is missing"')
    text = text.replace(
        'DriftFound(findings.items[0].summary, "wipe it", result=findings)', f'DriftFound("{error}", "mend it")'
    )
    Path("own/survey.py").write_text(text.replace("DriftFound", "StepFailed"))
    output = run(f"operate survey {SITE} --mode {mode}", 1).output
    messages = "the handle is missing", error.removeprefix("node1: "), "Mend it"
    assert [output.count(message) for message in messages] == [1, 1, 1], output


def test_json_has_the_errors_that_the_progress_leaves_out(survey: None) -> None:
    text = SURVEY.replace('Status.WOULD_CHANGE, "is missing"', 'Status.FAILED, "the handle is missing"')
    Path("own/survey.py").write_text(text.replace(", result=findings", "").replace("DriftFound", "StepFailed"))
    failures = json.loads(run(f"operate survey {SITE} --mode apply --json", 1).stdout)["failures"]
    assert any("the handle is missing" in failure["reason"] for failure in failures), failures
