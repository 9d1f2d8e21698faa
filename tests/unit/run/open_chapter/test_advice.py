"""The next action in a notebook: a link and settings in place of a command."""

import pytest

from runbook.run.open_chapter.advice import NotebookAdvice
from runbook.views.next_action import NextAction
from tests.support.paths import CHECKOUT

APP = CHECKOUT / "notebooks" / "operations" / "app.ipynb"
REVERT = "runbook operate app mine.yml -p app=/web -p action=revert --mode apply"
SETTINGS = 'set app = "/web", action = "revert", mode = "apply"'


def advise(text="", command="", running=APP, holds_lock=False):
    return NotebookAdvice(running, holds_lock).render_actions([NextAction(text, command)])


@pytest.mark.parametrize(
    ("command", "words", "link"),
    [
        (REVERT, f"{SETTINGS} in the first cell, and run all cells.", ""),
        ("runbook status mine.yml", "open the notebook investigate, and run all cells.", "investigate.ipynb"),
        ("runbook apply mine.yml --chapters 7", 'set mode = "apply"', "../07_registry.ipynb"),
        ("runbook apply mine.yml --chapters 7 --hosts node1", 'set mode = "plan"', "../07_registry.ipynb"),
        ("runbook restore a.yml --backup b --save-to '/a b'", 'backup = "b", save_to = "/a b"', "restore.ipynb"),
        ("runbook apply --resume outputs/r", "run all cells again.", ""),
    ],
)
def test_a_command_becomes_its_notebook(command, words, link):
    page = advise("go on", command)
    assert words in page.striptags()
    assert (f'href="{link}"' in page) is bool(link)


@pytest.mark.parametrize(
    "command",
    [
        "runbook record list",
        "runbook backup list /srv/backups",
        "runbook apply mine.yml --chapters 2-4",
        "runbook restore mine.yml --tables shop.orders --unknown-option 1",
        "runbook operate absent mine.yml",
    ],
)
def test_a_command_that_no_notebook_equals_becomes_a_cell(command):
    text = advise("go on", command).striptags()
    assert "in a new cell:!" in text
    assert text.endswith(command)


def test_another_notebook_can_apply_only_after_this_one_has_ended():
    chapter = CHECKOUT / "notebooks" / "04_marathon.ipynb"
    page = advise("go back", REVERT, chapter, holds_lock=True)
    assert page.striptags().startswith(
        "Go back: run the last cell of this notebook, which releases the lock. Then open"
    )
    assert 'href="operations/app.ipynb"' in page


def test_an_option_becomes_the_notebook_s_variable_if_it_has_one():
    advice = NotebookAdvice(APP, values={"save_to": ""})
    assert (
        advice.render_text("name it with --save-to, or use --json").striptags() == "name it with save_to, or use --json"
    )


def test_a_sentence_names_notebooks_and_settings():
    page = advise("look in `runbook board mine.yml`, or pass -p version=<V>; then repeat this command")
    assert page.striptags() == (
        'Look in the notebook cluster_board, or pass version = "<V>"; then run all cells again.'
    )
    assert "&lt;V&gt;" in page


def test_a_command_that_plans_drops_the_mode_the_selection_and_the_approvals_of_the_failed_run():
    values = {"site_file": "mine.yml", "mode": "apply", "tables": "shop.orders", "approve_all": True, "only": ""}
    advice = NotebookAdvice(APP.with_name("restore.ipynb"), values=values)
    page = advice.render_actions([NextAction("plan the rest", "runbook restore mine.yml --only data")])
    assert 'set only = "data", mode = "plan", approve_all = False, tables = "" in the first cell' in page.striptags()
