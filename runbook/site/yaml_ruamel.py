"""Parse any YAML 1.2 with ruamel.yaml, and explain errors of syntax."""

from __future__ import annotations

import re
from pathlib import Path

from ruamel.yaml import YAML, nodes
from ruamel.yaml.composer import MaxDepthExceededError
from ruamel.yaml.error import MarkedYAMLError
from ruamel.yaml.reader import ReaderError
from ruamel.yaml.scanner import Scanner

from runbook.errors import ParameterError
from runbook.site import characters
from runbook.site.limits import DEEPEST
from runbook.site.source import unreadable
from runbook.site.yaml_nodes import MappingNode, ScalarNode, SequenceNode, YamlNode, too_deep


class _Scanner(Scanner):
    """Skips tabs between tokens. YAML forbids them only as indentation (6.1, 6.2); ruamel.yaml refuses all."""

    _REST_IS_EMPTY = re.compile(r"[ \t]*(?:#|\r?\n|\0)")

    def scan_to_next_token(self) -> None:
        """Advance the reader to the next token, also past tabs that are not indentation."""
        reader = self.reader
        super().scan_to_next_token()
        while reader.peek() == "\t":
            indents = not reader.buffer[reader.pointer - reader.column : reader.pointer].strip()
            if indents and not self.flow_level and not self._REST_IS_EMPTY.match(reader.buffer, reader.pointer):
                return
            while reader.peek() in " \t":
                reader.forward()
            super().scan_to_next_token()


def compose(text: str, path: Path) -> YamlNode | None:
    """Return the tree of a document; None if the text has none. Raises ParameterError for invalid YAML."""
    yaml = YAML(typ="safe", pure=True)
    yaml.Scanner = _Scanner
    yaml.max_depth = DEEPEST
    yaml.composer.warn_double_anchors = False  # an alias means the latest anchor of its name (YAML 1.2, 3.2.2.2)
    try:
        root = yaml.compose(text)
    except ReaderError as error:
        line = text.count("\n", 0, error.position) + 1
        raise unreadable(path, line, characters.describe_hidden(chr(error.character)), "remove the character") from None
    except MaxDepthExceededError as error:
        raise too_deep(path, _get_error_line(error)) from None
    except MarkedYAMLError as error:
        line = _get_error_line(error)
        raise mistyped(text, path, line) or unreadable(
            path, line, *_explain_syntax_error(error.problem or "")
        ) from None
    except (AssertionError, OverflowError, ValueError):  # ruamel.yaml does not check these before it uses them
        message = "not valid YAML: invalid \\U escape, or unknown version in %YAML"
        raise unreadable(path, 0, message, "correct the escape, or remove the directive") from None
    return None if root is None else _convert_node(root, {})


def _convert_node(node: nodes.Node, done: dict[int, YamlNode]) -> YamlNode:
    """Return a node of ruamel.yaml as a `YamlNode`, and store it in `done` by its id, for aliases to share."""
    if id(node) in done:
        return done[id(node)]
    kind, line = str(node.tag).removeprefix("tag:yaml.org,2002:"), node.start_mark.line + 1
    if isinstance(node, nodes.ScalarNode):
        done[id(node)] = ScalarNode(kind, node.value, line, node.anchor, node.style or "", node.end_mark.index)
    elif isinstance(node, nodes.SequenceNode):
        done[id(node)] = sequence = SequenceNode(kind, [], line, node.anchor, bool(node.flow_style))
        sequence.value += (_convert_node(item, done) for item in node.value)
    else:
        done[id(node)] = mapping = MappingNode(kind, [], line, node.anchor)
        mapping.value += ((_convert_node(key, done), _convert_node(value, done)) for key, value in node.value)
    return done[id(node)]


def _get_error_line(error: MarkedYAMLError) -> int:
    mark = error.problem_mark or error.context_mark
    return mark.line + 1 if mark else 1


_QUOTED_OR_COMMENT = re.compile(r"""  "(?>[^"\\]|\\.)*+" | '[^']*+' | (?:^|\s)\#.*  """, re.VERBOSE)
_TEXT_AFTER_KEY = re.compile(r"(?<=: )[^\[{\u3010\uff3b\uff5b\u201c\u2018].*")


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


def _explain_syntax_error(problem: str) -> tuple[str, str]:
    """Return message and hint for a syntax error that ruamel.yaml reports.

    Frequent errors are reworded. Undefined aliases and tags are not quoted: they may be secrets that begin with * or !.
    """
    if r"'\t'" in problem:
        return "a tab is used for indentation", "indent with blanks"
    if "'`'" in problem:
        return (
            "a value begins with `, or the line is a Markdown code fence",
            "remove the fence, or put the value in quotes",
        )
    if "undefined alias" in problem or "undefined tag handle" in problem:
        hint = "put the value in quotes; define the anchor of an alias above it"
        return "a value begins with * or !, which have a special meaning in YAML", hint
    if "found another document" in problem:
        return "the file has several YAML documents", "keep one document; `---` may only appear at its beginning"
    return (
        f"not valid YAML: {problem}",
        "check this line and the one before it: indentation, a missing `: `, quotes",
    )
