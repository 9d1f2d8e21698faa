"""YAML has the meaning of version 1.2. What libyaml would read differently is refused, with its line and cause."""

from pathlib import Path
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from ruamel.yaml import YAML

from runbook.errors import ParameterError
from runbook.operations.adopt import writing
from runbook.site import yaml_parser, yaml_source
from runbook.site.limits import DEEPEST

FILE = Path("site.yml")


def load(text: str) -> Any:
    file, data = yaml_source.parse_apps(text, FILE)
    assert file.problems == []
    return data


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("[no, on, 1:30, 2026-01-02, =, _1, '1', !!str 1]", ["no", "on", "1:30", "2026-01-02", "=", "_1", "1", "1"]),
        ("[010, 1e3, .5, TRUE, ~, Null]", [10, 1000.0, 0.5, True, None, None]),
        ("%YAML 1.1\n---\n[yes, 010]\n...\n", ["yes", 10]),
        ("[http://a/?b=c, env:NAME, a?]", ["http://a/?b=c", "env:NAME", "a?"]),
        ("a:\tb\t# c\nd: {\n\te: f}", {"a": "b", "d": {"e": "f"}}),
        ("é: &x 1\nb: &x 2\nc: [*x]", {"é": 1, "b": 2, "c": [2]}),
        ("# only a comment", None),
        ("{a: [?b], ?c: :d, 'e':f, g: 'h, :i'}", {"a": ["?b"], "?c": ":d", "e": "f", "g": "h, :i"}),
        ("a:\n\t\n  b: 1\n  \t\n\t# note\nc: 2\n\t", {"a": {"b": 1}, "c": 2}),
        ("a: |\n  b\n  \t\n  \t# c\n", {"a": "b\n\t\n\t# c\n"}),
    ],
)
def test_values_have_the_meaning_of_yaml_1_2(text: str, expected: Any) -> None:
    assert repr(load(text)) == repr(expected)


@settings(max_examples=300, derandomize=True, deadline=None)
@given(st.text("0189abefoxE_.+-", min_size=1, max_size=5).filter(lambda word: word != "-"))
def test_what_looks_like_a_number_has_the_type_that_another_parser_gives_it(word: str) -> None:
    text = f"- {word}\n"
    root = yaml_parser.compose(text, FILE)
    assert root is not None
    assert str(YAML(typ="safe", pure=True).compose(text).value[0].tag).endswith(f":{root.value[0].kind}")


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("\tb: c", "a tab is used for indentation"),
        ("\t# note\nb: |\n  c", "a tab is used for indentation"),
        ("b: [--listen, : hunter2]", "begins with ? or a colon"),
        ("b: c\ufdd0", "U+FDD0"),
        ("b: {c:, d: e}", "a colon lacks the blank"),
        ("b: &x:hunter2 c", "not the name of an anchor"),
        ("b: &x.hunter2 c", "not the name of an anchor"),
        ("b: *hunter2", "begins with * or !"),
        ("b: !x!hunter2", "begins with * or !"),
        ("b: c\x85d: e", "U+0085"),
        ("b: c # \u2028d: e", "U+2028"),
        ("b: c # \x85  d: e", "U+0085"),
        ("b: c\u2028  \nd: 'e'", "U+2028"),
        ("b: \x00", "U+0000"),
        ("b: \ud800", "U+D800"),
        ("b\nc: d", "could not find expected ':'"),
        ("---\nb: c", "several YAML documents"),
        pytest.param("b: " + "[" * 100_000, f"more than {DEEPEST} lists", id="deep"),
    ],
    ids=ascii,
)
def test_a_refusal_names_line_and_cause_but_no_value(text: str, cause: str) -> None:
    with pytest.raises(ParameterError) as caught:
        load(f"é: 张三\n{text}\n")
    (problem,) = caught.value.problems
    assert problem.line == 2
    assert cause in problem.message
    assert "hunter2" not in str(caught.value)


@pytest.mark.parametrize(
    ("written", "expected"),
    [
        ("[-listen, :8080]", ["-listen", ":8080"]),
        ("[::1, :?, a:?b, a::? b]", ["::1", ":?", "a:?b", "a::? b"]),
        ("{a:?: b:?c}", {"a:?": "b:?c"}),
        ("['a\x85          b', '\x85          ']", ["a b", " "]),
        ("'a\x85\x85        b'", "a\nb"),
        ("['a\u2028          b', '\x85\u2029\x85          ']", ["a\u2028b", "\u2029\n"]),
        ("caf\ufffd", "caf\ufffd"),
    ],
    ids=ascii,
)
def test_what_adopt_of_0_8_0_wrote_keeps_its_value_and_the_lines_below(written: str, expected: Any) -> None:
    file, data = yaml_source.parse_apps(f"a: {written}\nb: c\n", FILE)
    assert (file.problems, data["a"], file.lines["b",]) == ([], expected, 2)


def test_the_values_of_lists_and_mappings_are_counted(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(yaml_parser, "MOST_YAML_VALUES", 4)
    assert load("a: [1, 2]\nb: 'c, d, e'") == {"a": [1, 2], "b": "c, d, e"}
    with pytest.raises(ParameterError, match="more than 4 values"):
        load("a: [1, 2, 3]\nb: c")


@settings(max_examples=200, derandomize=True, deadline=None)
@given(st.text("a1:?,[]{}&*!#-= \t\x85\u2028\ufffd", min_size=1, max_size=4))
def test_a_text_that_adopt_writes_is_read_back(word: str) -> None:
    app = {"args": ["run", word], "env": {"A": word}}
    assert load(writing.text({"name": "s", "apps": {"web": app}}, {}))["apps"] == {"web": app}
