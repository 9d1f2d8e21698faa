"""`sh` passes each value to a program as one word, and inserts shell text as it is."""

import pickle
import subprocess
from pathlib import Path

import msgspec
import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from runbook import pipeline, quote, sh
from runbook._util.shell_text import Sh
from runbook.hosts.executions.execution import Execution

WORDS = st.text(st.sampled_from("'\"\\$`(){}*?~#;&|<>! \t\n-=aé") | st.characters(codec="utf-8", min_codepoint=1))


def receive(arguments: Sh) -> list[str]:
    """Return the words that a real shell makes of a text."""
    script = sh(t"set -- {arguments}\nfor word; do printf '%s\\0' \"$word\"; done")
    return (
        subprocess.run(["sh"], input=script.encode(), capture_output=True, check=True).stdout.decode().split("\0")[:-1]
    )


@settings(max_examples=50, deadline=None)
@given(word=WORDS, words=st.lists(WORDS, max_size=4))
@example(word="", words=[])
@example(word="$(echo a) `echo b` $HOME", words=["*", "~", "it's", "a\nb", ""])
def test_a_shell_receives_each_value_unchanged(word: str, words: list[str]) -> None:
    assert receive(sh(t"{word} {words} --name={word}/{word}")) == [word, *words, f"--name={word}/{word}"]


@settings(max_examples=25, deadline=None)
@given(word=WORDS)
def test_quoted_shell_text_passes_through_a_second_shell(word: str) -> None:
    inner = sh(t"printf '%s.' {word}")
    assert receive(sh(t'"$(sh -c {quote(inner)})"')) == [f"{word}."]


@pytest.mark.parametrize(
    ("value", "text"),
    [
        ("a", "a"),
        ("a b", "'a b'"),
        ("", "''"),
        (80, "80"),
        (Path("/my files"), "'/my files'"),
        (["a b", 1], "'a b' 1"),
        (("a b", Sh('"$@"')), "'a b' \"$@\""),
        ([], ""),
        (Sh("a | b"), "a | b"),
        (Sh(""), ""),
        (quote("a b"), "'a b'"),
    ],
)
def test_a_slot_is_filled_by_its_type(value: object, text: str) -> None:
    assert sh(t"<{value}>") == f"<{text}>"


def test_a_slot_is_converted_and_formatted_before_it_is_quoted() -> None:
    assert sh(t"{0.50:g} {'a':>2} {'a'!r} {Sh('a b')!s}") == "0.5 ' a' ''\"'\"'a'\"'\"'' 'a b'"


def test_results_nest_without_further_quotes() -> None:
    listing = sh(t"ls {'a b'}")
    assert sh(t"{{ {listing}; }}") == "{ ls 'a b'; }"
    assert sh(t"{pipeline(listing, 'wc -l')}") == pipeline(listing, "wc -l")


def test_join_quotes_all_but_shell_text() -> None:
    joined = Sh("; ").join(part for part in (Sh("a b"), "a b"))
    assert sh(t"{joined}") == "a b; 'a b'"


def test_other_operations_give_a_value_again() -> None:
    assert sh(t"{Sh('a ') + Sh('b')} {' '.join([Sh('a'), Sh('b')])}") == "'a b' 'a b'"


def test_an_ordinary_string_is_refused() -> None:
    with pytest.raises(TypeError, match="takes a template string"):
        sh("ls")  # type: ignore[arg-type]


@pytest.mark.parametrize("value", ["a\0b", ["a\0b"]])
def test_nul_is_refused(value: object) -> None:
    with pytest.raises(ValueError, match="NUL"):
        sh(t"ls {value}")


def test_shell_text_keeps_its_type_in_another_process() -> None:
    assert type(pickle.loads(pickle.dumps(Sh("ls -l")))) is Sh


def test_an_execution_of_shell_text_can_be_stored() -> None:
    assert msgspec.json.encode(Execution("node1", "list", sh(t"ls")).text) == b'"ls"'
