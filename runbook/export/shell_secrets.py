"""Refer to secrets in the text of a shell, so that their values never become code. Source: POSIX, "Quoting"."""

import posixpath
import re
from collections.abc import Sequence

from runbook._util.shell_text import Sh, sh
from runbook.export.ledger import Cause, Cursor, Harm
from runbook.export.model import Executable, Pieces, SecretKey

AS_CODE = Cause("secret-as-code", "A shell reads the value of a secret as code", Harm.BEHAVIOUR)

_SHELLS = ("sh", "ash", "bash", "dash", "ksh", "zsh")
_SECOND_SHELL = re.compile(rf"\b(?:eval|ssh)\s|\b(?:{'|'.join(_SHELLS)}|su|runuser)\s(?:[^;&|\n]*\s)?-[a-z]*c\s")
_REFERENCE = {"": '"${%s}"', '"': "${%s}", "'": "'\"${%s}\"'"}
_SYNTAX = {"": "'\"\\$`;&|<>() \t\n", '"': '"\\$`', "'": "'"}
_OPEN_VARIABLE = re.compile(r"\$\w*")
_QUOTED_TOKEN = re.compile(r"\\.?|\$\{\w+\}|\$[({]|.", re.DOTALL)
_TOKEN = re.compile(r"\\.?|\$\{\w+\}|\$[({']|\$\w*\Z|<<|(?<![^\s;&|(])#[^\n]*|\bcase\b|.", re.DOTALL)


def command_line(container: Executable) -> tuple[list[Pieces], list[Pieces], list[SecretKey]]:
    """Return the entrypoint, the arguments, and the secret variables of a `sh -c` script. Updates the ledger."""
    words: list[Pieces] = []
    needed: list[SecretKey] = []
    for part in filter(None, (container.entrypoint, container.arguments)):
        for word in part.into("the command line of the container"):
            if _is_next_word_a_script(words):
                needed += secrets_in(word)
                words.append((script(word, part.at),))
            else:
                words.append(word)
    count = len(container.entrypoint.value) if container.entrypoint else 0
    return words[:count], words[count:], needed


def secrets_in(*texts: Pieces) -> list[SecretKey]:
    return [piece for text in texts for piece in text if isinstance(piece, SecretKey)]


def script(text: Pieces, at: Cursor) -> str:
    """Return shell text that takes each secret from its variable. Add a remark if a shell still reads one as code."""
    result, position, quotes = "", 0, [""]
    for piece in text:
        if isinstance(piece, str):
            result += piece
            continue
        quote = _find_open_quote(result, position, quotes)
        if quote is None or set(piece.punctuation) & set(_SYNTAX[quote]):
            _report_secret_as_code(at)
            return _wrap_in_eval(text)
        result += _REFERENCE[quote] % piece.key
        position = len(result)
    if _SECOND_SHELL.search(result, 0, position):
        _report_secret_as_code(at)
    return result


def _is_next_word_a_script(words: Sequence[Pieces]) -> bool:
    texts = [str(word[0]) for word in words]
    has_shell = any(posixpath.basename(text) in _SHELLS for text in texts)
    return has_shell and bool(re.fullmatch("-[a-z]*c[a-z]*", texts[-1]))


def _find_open_quote(text: str, position: int, quotes: list[str]) -> str | None:
    """Return the quote that is open at the end of `text`, or an empty text; None after syntax that is not parsed.

    Reads from `position`, and updates `quotes`: the open quote for each level of parentheses.
    """
    while match := (_QUOTED_TOKEN if quotes[-1] else _TOKEN).match(text, position):
        quote, token = quotes[-1], match[0]
        if quote == "'":
            token = token[0]
        position += len(token)
        if token == quote:
            quotes[-1] = ""
        elif quote == "'":
            continue
        elif token in ("`", "${", "$'", "<<", "\\", "case") or _OPEN_VARIABLE.fullmatch(text, match.start()):
            return None
        elif not quote and token.startswith("#") and position == len(text):
            return None  # a comment may go on after the secret
        elif token == "$(" or (token == "(" and not quote):
            quotes.append("")
        elif token == ")" and not quote and len(quotes) > 1:
            quotes.pop()
        elif token in ("'", '"') and not quote:
            quotes[-1] = token
    return quotes[-1]


def _wrap_in_eval(text: Pieces) -> str:
    """Return a command that joins the original text again, and runs it."""
    words = (sh(t'"${Sh(piece.key)}"') if isinstance(piece, SecretKey) else piece for piece in text if piece)
    return str(sh(t"eval {Sh('').join(words)}"))


def _report_secret_as_code(at: Cursor) -> None:
    reason = "a shell reads the secret as a part of the command; the old value works, but a new one may not"
    at.approximated(reason, "quote each new value for its place, or move the secret to `env`", AS_CODE)
