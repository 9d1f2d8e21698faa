"""`approve_all`, its former name `yes`, `reason` and papermill's paths reach the chapter through each entry."""

import json
from pathlib import Path

import nbformat
import papermill
import pytest
import yaml
from click.testing import CliRunner
from nbformat.v4 import new_code_cell, new_notebook

from runbook.cli import main
from runbook.errors import ParameterError
from runbook.run.notebooks import Notebook
from tests.support.running.entries import COMMANDS, NOTEBOOK, SITE, shop_in

SHIPPED = sorted((Path(__file__).parents[3] / "notebooks").glob("**/*.ipynb"))
BEFORE_0_8 = ("yes = False", "yes=yes")
NO_REASON = ("approve_all = False", "approve_all=approve_all")
CURRENT = ('approve_all = False\nreason = ""', "approve_all=approve_all, reason=reason")


@pytest.fixture
def shop(tmp_path):
    with shop_in(tmp_path) as started:
        yield started


def run(shop, style, entry, *options):
    """Run a notebook with parameters in this style. Return its chapter's `yes` and `reason`; None if it is refused."""
    parameters, passed = style
    seen = shop.directory / "seen.json"
    cells = [
        new_code_cell(f'site_file = "{SITE}"\nmode = "plan"\n{parameters}', metadata={"tags": ["parameters"]}),
        new_code_cell(f"from runbook.own.shop import Shop\n\nchapter = Shop.open(site_file, mode=mode, {passed})"),
        new_code_cell(f"import json\n\nprint(json.dumps([chapter.yes, chapter.reason]), file=open('{seen}', 'w', 1))"),
        new_code_cell("chapter.nothing()\nchapter.finish()"),
    ]
    kernel = {"name": "python3", "display_name": "Python 3", "language": "python"}
    nbformat.write(new_notebook(cells=cells, metadata={"kernelspec": kernel}), shop.directory / NOTEBOOK)
    shop.start([*COMMANDS[entry]("apply"), *options])
    if shop.wait_for_end() != 0:
        return None
    return json.loads(seen.read_text())


def long(*values):
    return pytest.param(*values, marks=pytest.mark.long(part="entries"))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("style", "entry", "options", "seen"),
    [
        (CURRENT, "papermill", ["-y", "approve_all: true", "-p", "reason", "4711", "--inject-paths"], [True, "4711"]),
        (CURRENT, "engine", ["-p", "approve_all", "True", "--inject-paths"], [True, ""]),
        (CURRENT, "runbook", ["--reason", 'a "b"\\\n{c}'], [False, 'a "b"\\\n{c}']),
        long(CURRENT, "runbook", ["--yes"], [True, ""]),
        long(CURRENT, "fleet", ["--reason", "why"], [False, "why"]),
        long(CURRENT, "engine", ["-y", "{approve_all: yes, reason: }"], [True, ""]),
        long(NO_REASON, "runbook", ["--yes", "--reason", "why"], [True, ""]),
    ],
)
def test_parameters_reach_the_chapter(shop, style, entry, options, seen):
    assert run(shop, style, entry, *options) == seen, shop.log.read_text()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("style", "options", "message"),
    [
        (CURRENT, ["-p", "yes", "True"], "yes: the notebook has no such parameter"),
        (BEFORE_0_8, [], "runbook init --upgrade"),
        long(CURRENT, ["-p", "approve_all", "no"], "approve_all: expected true or false"),
        long(NO_REASON, ["-p", "reason", "why"], "reason: the notebook has no such parameter"),
    ],
)
def test_a_parameter_without_effect_is_refused(shop, style, options, message):
    assert run(shop, style, "papermill", *options) is None
    assert message in shop.log.read_text()


@pytest.mark.parametrize("path", SHIPPED, ids=lambda path: f"{path.parent.name}/{path.stem}")
def test_listed_parameters_need_no_quotes_in_yaml(path):
    defaults = Notebook(path).defaults
    assert list(papermill.inspect_notebook(str(path))) == list(defaults)
    assert yaml.safe_load("".join(f"{name}: {value}\n" for name, value in defaults.items() if value != "")) == {
        name: value for name, value in defaults.items() if value != ""
    }
    assert [yaml.safe_load(name) for name in defaults] == list(defaults)
    if "site_file" in defaults:
        assert "approve_all=approve_all" in Notebook(path).code
        assert "reason=reason" in Notebook(path).code


@pytest.mark.parametrize(
    "command",
    [
        *("plan", "apply", "verify", "rollout", "operate", "restore", "open", "board", "console"),
        *("backup make", "backup verify"),
        *(f"fleet {name}" for name in ("check", "status", "plan", "verify", "apply", "operate", "backup")),
    ],
)
def test_each_command_that_leaves_a_record_takes_a_reason(command):
    result = CliRunner().invoke(main, [*command.split(), "--reason", " "])
    assert "--reason is empty" in result.output


def test_a_command_refuses_a_notebook_with_yes_and_names_the_upgrade(tmp_path):
    cell = new_code_cell(BEFORE_0_8[0], metadata={"tags": ["parameters"]})
    nbformat.write(new_notebook(cells=[cell]), tmp_path / "01_old.ipynb")
    with pytest.raises(ParameterError, match="runbook init --upgrade"):
        Notebook(tmp_path / "01_old.ipynb").prepare({"approve_all": False}, {})
