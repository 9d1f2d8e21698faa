"""Explain the errors of YAML syntax. No message quotes the file: a value that begins with * or ! may be a secret."""

import re
from pathlib import Path

import yaml

from runbook.errors import ParameterError
from runbook.site import characters
from runbook.site.limits import DEEPEST
from runbook.site.source import unreadable

SPECIAL_BEGINNING = (
    "a value begins with * or !, which have a special meaning in YAML",
    "put the value in quotes; define the anchor of an alias above it",
)
ANCHOR_NAME = (
    "a value begins with & or *, and what follows is not the name of an anchor",
    "put the value in quotes; name an anchor with ASCII letters, digits, - and _",
)
PUNCTUATION_IN_BRACKETS = (
    "a value in brackets begins with ? or a colon, or a colon lacks the blank after it",
    "put the value in quotes; write a blank after the colon of a key",
)
_QUOTED_OR_COMMENT = re.compile(r"""  "(?>[^"\\]|\\.)*+" | '[^']*+' | (?:^|\s)\#.*  """, re.VERBOSE)
_TEXT_AFTER_KEY = re.compile(r"(?<=: )[^\[{\u3010\uff3b\uff5b\u201c\u2018].*")


def explain(error: yaml.MarkedYAMLError, text: str, path: Path) -> ParameterError:
    """Return the error for a text that libyaml has refused."""
    mark = error.problem_mark
    line, rest = (mark.line + 1, text[mark.index :]) if mark else (1, "")
    line = min(line, text.count("\n") + 1)  # libyaml ends a last line that has no line end
    if "nesting depth" in (error.problem or ""):  # libyaml reads ahead, and may reach its own limit first
        return too_deep(path, line)
    if error.context_mark and error.context == "while scanning a simple key":  # noticed only at the next key
        line = error.context_mark.line + 1
    return mistyped(text, path, line) or unreadable(path, line, *_reword_problem(error, rest[:1]))


def too_deep(path: Path, line: int) -> ParameterError:
    """Return the error for a document that is nested beyond the limit."""
    message = f"more than {DEEPEST} lists or mappings inside each other"
    return unreadable(path, line, message, "look for brackets that are not closed, or an alias inside its own anchor")


def mistyped(text: str, path: Path, line: int) -> ParameterError | None:
    """Return the error for a look-alike of punctuation that explains a syntax error in `line`; None if there is none.

    YAML takes such a character for text, and fails at the next key.
    """
    lines = [_QUOTED_OR_COMMENT.sub("", words[:1000]) for words in text.split("\n")[:line]]
    suspects = [(number, words) for number, words in enumerate(lines, 1) if words.strip(" \t")][-4:]
    for number, words in suspects:
        syntax = words if number == line or re.search(r"[\[{]", words) else _TEXT_AFTER_KEY.sub("", words)
        if character := characters.lookalike(syntax, of=" :,-#[]{}\"'"):
            message, hint = characters.describe_lookalike(character)
            return unreadable(path, number, f"not valid YAML: the line {message}", hint)
    return None


def _reword_problem(error: yaml.MarkedYAMLError, character: str) -> tuple[str, str]:
    """Return message and hint for an error of libyaml, which has stopped at `character`."""
    problem, context = error.problem or "", error.context or ""
    if character == "\t":
        return "a tab is used for indentation", "indent with blanks, also in empty lines, before comments and after `-`"
    if character == "`":
        hint = "remove the fence, or put the value in quotes"
        return "a value begins with `, or the line is a Markdown code fence", hint
    if "tag" in problem or context.endswith(" tag"):
        return SPECIAL_BEGINNING
    if context.endswith((" anchor", " alias")):
        return ANCHOR_NAME
    if character == ":" and context.endswith((" plain scalar", " flow node")):
        return PUNCTUATION_IN_BRACKETS
    if character and characters.hidden(character, allowed="\r\n"):
        return characters.describe_hidden(character), "remove the character"
    hint = "check this line and the one before it: indentation, a missing `: `, quotes"
    return f"not valid YAML: {problem} {context}".rstrip(), hint
