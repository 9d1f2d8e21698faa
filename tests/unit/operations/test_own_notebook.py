"""A notebook without a class, and reviewed plans that pass between papermill, JupyterLab and the terminal."""

import json
import os

import nbformat
import pytest
from nbformat.v4 import new_code_cell, new_markdown_cell, new_notebook

from runbook.records import record
from runbook.run.approvals.last_plan import applies_of
from tests.support.running.entries import COMMANDS, NOTEBOOK, SITE, shop_in

pytestmark = pytest.mark.slow
long = pytest.mark.long(part="entries")

PARAMETERS = f'# Parameters\nsite_file = "{SITE}"\nmode = "plan"\nplan = ""\napprove = ""\ngreeting = "hello"'
OPENING = """\
from runbook import Command, File, Runbook
from runbook.hosts.ssh import state_directory

state_directory.STATE_DIR = "state"
run = Runbook.open(site_file, mode=mode, plan=plan, approve=approve)"""
STEPS = """\
run.apply(File("{home}/motd", greeting, owner="{uid}", group="{gid}"), hosts="docker")
run.apply([Command("wipe", "test -e wiped", "touch wiped", gate="wipe-cache", consequence="the cache is lost")])"""


@pytest.fixture
def shop(tmp_path):
    with shop_in(tmp_path) as started:
        write_notebook(started)
        yield started


def write_notebook(shop, path=NOTEBOOK, opening=OPENING, steps=STEPS):
    steps = steps.format(home=shop.home, uid=os.getuid(), gid=os.getgid())
    cells = [
        new_markdown_cell("# 20 · Greet the shop\n\nTicket 4711 asks for this."),
        new_code_cell(PARAMETERS, metadata={"tags": ["parameters"]}),
        *map(new_code_cell, (opening, steps, "run.finish()")),
    ]
    kernel = {"name": "python3", "display_name": "Python 3", "language": "python"}
    (shop.directory / path).parent.mkdir(exist_ok=True)
    nbformat.write(new_notebook(cells=cells, metadata={"kernelspec": kernel}), shop.directory / path)
    return [cell.source for cell in cells[1:]]


def run(shop, *words):
    """Run a command. Return its exit status, and its record if it has left one."""
    earlier = set(record.all_of(shop.directory / "outputs"))
    shop.start([str(word) for word in words])
    status = shop.wait_for_end()
    return status, next(iter(set(record.all_of(shop.directory / "outputs")) - earlier), None)


def papermill(shop, mode, path=NOTEBOOK, **parameters):
    options = [word for name, value in parameters.items() for word in ("-p", name, value)]
    return run(shop, "papermill", path, "out.ipynb", "--no-progress-bar", "-p", "mode", mode, *options)


def read_hosts(shop):
    motd = shop.home / "motd"
    return motd.read_text() if motd.exists() else None, (shop.home / "wiped").exists()


def read_outputs(notebook):
    cells = nbformat.read(notebook, as_version=4).cells
    return [output.get("data", {}).get("text/plain", "") for cell in cells for output in cell.get("outputs", ())]


def test_papermill_applies_its_own_plan(shop):
    status, plan = papermill(shop, "plan", greeting="hi")
    shown = read_outputs(shop.directory / "out.ipynb")

    assert (status, read_hosts(shop)) == (0, (None, False)), shop.log.read_text()
    assert [("motd" in text, "wipe" in text) for text in shown[:-1] if text] == [(True, False), (False, True)]
    assert f"mode apply and plan outputs/{plan.name}" in shown[-1]

    status, applied = papermill(shop, "apply", plan=plan, greeting="hi")

    assert (status, read_hosts(shop)) == (0, ("hi", True)), shop.log.read_text()
    history = record.history_of(applied)
    assert [(chapter.number, chapter.title) for chapter in history.chapters] == [("20", "Greet the shop")]
    assert [gate.how for section in history.sections for gate in section.gates] == [f"reviewed plan {plan.name}"]
    assert json.loads((applied / record.RECORD).read_text())["plan"]["record"] == plan.name
    assert "Ticket 4711 asks for this." in (applied / "20_shop.ipynb").read_text()


def test_what_a_notebook_has_added_is_drift_once_it_no_longer_declares_it(shop):
    assert papermill(shop, "apply", approve="wipe-cache")[0] == 0, shop.log.read_text()
    write_notebook(shop, steps="")

    assert run(shop, *COMMANDS["runbook"]("verify"))[0] == 3
    assert "no longer declares it" in shop.log.read_text()
    (shop.home / "motd").unlink()
    assert papermill(shop, "apply")[0] == 0
    (shop.home / "motd").write_text("someone else's")
    assert papermill(shop, "verify")[0] == 0


def test_until_is_checked_although_nothing_changes(shop):
    write_notebook(shop, steps='run.rolling([Command("noop", "true", "true")], until="test -e healthy", patience=0)')

    assert papermill(shop, "apply")[0] == 1
    assert "`test -e healthy` fails" in shop.log.read_text()


def test_the_terminal_applies_a_plan_of_papermill(shop):
    _, plan = papermill(shop, "plan", greeting="hi")

    status, applied = run(shop, "runbook", "apply", "--plan", plan)

    assert (status, read_hosts(shop)) == (0, ("hi", True)), shop.log.read_text()
    assert record.history_of(applied).chapters[0].title == "Greet the shop"


def test_papermill_asks_for_a_change_that_the_plan_of_the_terminal_did_not_show(shop):
    (shop.home / "motd").write_text("hello")
    (shop.home / "motd").chmod(0o644)
    _, plan = run(shop, *COMMANDS["runbook"]("plan"))
    (shop.home / "motd").write_text("edited by hand")

    status, _ = papermill(shop, "apply", plan=plan)

    assert (status, read_hosts(shop)) == (1, ("edited by hand", False))
    assert "unplanned-change" in shop.log.read_text()


@long
def test_papermill_applies_the_last_plan_of_the_terminal_once(shop):
    run(shop, *COMMANDS["runbook"]("plan"))

    assert (papermill(shop, "apply", plan="last")[0], read_hosts(shop)) == (0, ("hello", True)), shop.log.read_text()
    assert papermill(shop, "apply", plan="last") == (1, None)
    assert "was already applied" in shop.log.read_text()


@long
def test_an_operation_without_a_class_has_the_same_plans(shop):
    path = "notebooks/operations/greet.ipynb"
    write_notebook(shop, path)
    _, plan = papermill(shop, "plan", path, greeting="hi")

    status, _ = run(shop, "runbook", "operate", "greet", "--mode", "apply", "--plan", plan)

    assert (status, read_hosts(shop)) == (0, ("hi", True)), shop.log.read_text()


@long
def test_an_apply_shows_the_arguments_that_it_takes_from_its_plan(shop):
    opening = """\
from runbook import Operation, OperationArguments
class Greet(Operation):
    number, title = "greet", "Greet"
    class Arguments(OperationArguments):
        greeting: str
run = Greet.open(site_file, mode=mode, plan=plan, greeting=greeting)"""
    path = "notebooks/operations/greet.ipynb"
    write_notebook(shop, path, opening, steps="")
    _, plan = papermill(shop, "plan", path, greeting="hi")

    assert papermill(shop, "apply", path, plan=plan)[0] == 0, shop.log.read_text()
    assert "from the plan: greeting = 'hi'" in (shop.directory / "out.ipynb").read_text()


@long
def test_only_its_own_notebook_applies_the_plan_of_one_with_any_name(shop):
    path = "2027-01-05 incident.ipynb"
    write_notebook(shop, path)
    _, plan = papermill(shop, "plan", path)

    assert run(shop, "runbook", "apply", "--plan", plan) == (2, None)
    assert papermill(shop, "apply", plan=plan) == (1, None)
    assert read_hosts(shop) == (None, False)
    assert (papermill(shop, "apply", path, plan=plan)[0], read_hosts(shop)) == (0, ("hello", True))


@long
def test_a_person_applies_a_plan_of_the_terminal(shop):
    parameters, *cells = write_notebook(shop)
    _, plan = run(shop, *COMMANDS["runbook"]("plan"))
    shop.start(COMMANDS["open"]("apply"))
    browser = shop.connect_browser()

    edited = f'{parameters}\nsite_file, mode, plan = "{shop.directory / SITE}", "apply", "{plan.name}"'
    browser.run(f'{edited}\ngreeting = "hi"')
    assert "greeting: is 'hi'" in browser.run_and_read(cells[0], "opening")[1]
    assert [browser.run(cell) for cell in (edited, *cells)] == ["ok"] * 4
    assert read_hosts(shop) == ("hello", True)
    assert len(applies_of(plan.name, shop.directory / "outputs")) == 1


@long
@pytest.mark.parametrize("edited", [SITE, NOTEBOOK])
def test_a_plan_is_refused_after_an_edit(shop, edited):
    _, plan = papermill(shop, "plan")
    path = shop.directory / edited
    path.write_text(path.read_text().replace('"mine"', '"ours"').replace("touch", "touch  "))

    assert papermill(shop, "apply", plan=plan) == (1, None)
    assert f"{path.name}: changed since the plan" in shop.log.read_text()


@long
@pytest.mark.parametrize(("planned", "applied"), [({}, {"greeting": "hi"}), ({"greeting": "hi"}, {})])
def test_a_plan_is_refused_for_other_parameters(shop, planned, applied):
    _, plan = papermill(shop, "plan", **planned)

    assert papermill(shop, "apply", plan=plan, **applied) == (1, None)
    assert f"but {plan.name} was made with" in shop.log.read_text()


@long
def test_a_gate_stops_papermill_until_it_is_approved_by_name(shop):
    assert (papermill(shop, "apply")[0], read_hosts(shop)) == (1, ("hello", False))
    assert "-p approve wipe-cache" in shop.log.read_text()
    assert (papermill(shop, "apply", approve="wipe-cache")[0], read_hosts(shop)) == (0, ("hello", True))


@long
def test_a_cell_need_not_pass_on_an_empty_option(shop):
    write_notebook(shop, opening=OPENING.replace(", plan=plan, approve=approve", ""))
    assert papermill(shop, "plan")[0] == 0


@long
def test_yes_reaches_a_notebook_without_approve_all(shop):
    assert (run(shop, *COMMANDS["runbook"]("apply"))[0], read_hosts(shop)) == (1, ("hello", False))
    assert (run(shop, *COMMANDS["runbook"]("apply"), "--yes")[0], read_hosts(shop)) == (0, ("hello", True))


@pytest.mark.parametrize(
    "opening",
    [
        f'# Parameters\nmode = "apply"\n{OPENING}',
        pytest.param(OPENING.replace("mode=mode", 'mode="apply"'), marks=long),
    ],
    ids=["assigned", "passed"],
)
def test_a_cell_cannot_turn_a_plan_into_an_apply(shop, opening):
    write_notebook(shop, opening=opening)

    assert run(shop, *COMMANDS["runbook"]("plan"))[0] != 0
    assert read_hosts(shop) == (None, False)
    assert "the notebook was started with 'plan'" in shop.log.read_text()


@long
@pytest.mark.parametrize(
    ("opening", "parameters", "message"),
    [
        (OPENING, {"greting": "hi"}, "did you mean greeting?"),
        (OPENING, {"approve": "restart-dokcer"}, "approve: there is no gate 'restart-dokcer'"),
        (OPENING, {"approve": "True"}, "expected the names of gates"),
        (OPENING, {"plan": "nothing"}, "no such record"),
        (OPENING.replace(" plan=plan,", ""), {"plan": "last"}, "plan: is set, but the run does not get it"),
        (OPENING.replace("(site_file", f'("{SITE}"'), {"site_file": "other.yml"}, "was started with 'other.yml'"),
    ],
)
def test_bad_parameters_are_refused_before_there_is_a_record(shop, opening, parameters, message):
    write_notebook(shop, opening=opening)

    assert papermill(shop, "apply", **parameters) == (1, None)
    assert message in shop.log.read_text()


@long
def test_a_rerun_of_an_edited_cell_replaces_its_failure(shop):
    parameters, opening, *_ = write_notebook(shop)
    shop.start(COMMANDS["open"]("apply"))
    browser = shop.connect_browser()
    browser.run(f'{parameters}\nsite_file, mode = "{shop.directory / SITE}", "apply"')
    browser.run(opening)

    assert browser.run('run.apply(Command("first", "false", "false"))', "steps") == "error"
    assert browser.run('run.apply(Command("second", "true", "true"))', "steps") == "ok"
    assert browser.run("run.finish()") == "ok"


@long
def test_a_rolling_restart_that_stays_unhealthy_is_rolled_back(shop):
    shop.start_daemon()
    steps = """\
from runbook.steps import CommandService

settings = File("{home}/shop.conf", "bad", owner="{uid}", group="{gid}")
start, stop = (["{home}/shop.sh", word] for word in ("start", "stop"))
daemon = CommandService("shop", start, stop, "{home}/pid", "shopd", (settings.path,), timeout=3)
run.rolling([settings, daemon], until="grep -q good {home}/loaded", patience=2)"""
    write_notebook(shop, steps=steps)

    assert papermill(shop, "apply")[0] == 1
    assert (shop.home / "loaded").read_text() == "good", shop.log.read_text()
    assert shop.daemon() is not None
