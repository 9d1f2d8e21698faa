"""The shape of a failure."""

from pathlib import Path

import pytest

from runbook.errors import ParameterError, Problem, RunbookError
from runbook.run.open_chapter.advice import NotebookAdvice
from runbook.views.failure import PRINTED, ShownFailure, describe_error, drop_ids
from runbook.views.lines import plain
from runbook.views.next_action import NextAction, as_sentence

COMMAND = "runbook operate app SITE -p app=/ticker -p action=revert --mode apply"
CRASH = ShownFailure(
    "/ticker does not start",
    evidence=[(PRINTED, "FATAL: cannot open <b>/etc/ticker.conf</b>")],
    now=["the app is down, and Marathon keeps trying it"],
    next=[NextAction("return to the previous version", COMMAND)],
    folded=[("Checks", "the new tasks keep running")],
)


def test_a_narrow_terminal_wraps_texts_in_their_column_and_leaves_the_command_whole():
    assert plain(CRASH.on_site("mine.yml").lines(), 48) == [
        "✗ /ticker does not start",
        "  It printed:  FATAL: cannot open",
        "               <b>/etc/ticker.conf</b>",
        "  Now:         The app is down, and Marathon",
        "               keeps trying it.",
        "  Next:        Return to the previous version:",
        f"               {COMMAND.replace('SITE', 'mine.yml')}",
    ]


def test_a_page_keeps_a_program_s_text_as_text_and_folds_the_checks():
    page = CRASH.render(NotebookAdvice(None))
    assert "cannot open &lt;b&gt;/etc" in page
    assert page.index("<details>") < page.index("the new tasks keep running")


@pytest.mark.parametrize(
    ("hint", "sentence", "command"),
    [
        ("run: runbook record list", "Run:", "runbook record list"),
        ("correct this, then run: runbook record sign", "Correct this, then run:", "runbook record sign"),
        ("check the key: runbook check SITE", "Check the key:", "runbook check mine.yml"),
        ("see `runbook status`", "See `runbook status mine.yml`.", ""),
        ("note: runbook plan shows it; then apply", "note: runbook plan shows it; then apply.", ""),
    ],
)
def test_the_last_command_of_a_hint_gets_its_own_line(hint, sentence, command):
    action = NextAction.of_hint(hint).on_site("mine.yml")
    assert (action.sentence, action.command) == (sentence, command)


@pytest.mark.parametrize("text", ["node1 is off.", "sudo refuses.", "Delete /etc/a.conf", "Add --yes", "Is it off?"])
def test_a_sentence_leaves_names_paths_and_options_as_they_can_be_typed(text):
    assert as_sentence(text.removesuffix(".")) == text


def test_only_an_id_in_parentheses_is_dropped():
    task = "ticker.39168578-0c17-11f2-a448-0242c633640d"
    assert drop_ids(f"it ended ({task}); kill {task}") == f"it ended; kill {task}"


def test_several_problems_share_one_state():
    error = ParameterError(Problem(Path("a.yml"), line, "port", "not a number", "correct it") for line in (1, 2))
    failures = describe_error(error, ["unchanged"])
    assert [(item.what, list(item.now)) for item in failures] == [
        ("a.yml:1: port: not a number", []),
        ("a.yml:2: port: not a number", []),
        ("2 problems in the parameters", ["unchanged"]),
    ]


def test_an_error_that_knows_the_state_overrules_its_caller():
    error = RunbookError("the disk is full")
    error.now = "half done"
    assert describe_error(error, ["unchanged"])[0].now == ["half done"]
