"""The syntax of `notify`, which is checked when a file is loaded, and used when a record closes."""

import re
import shlex

MAILTO = "mailto:"
"""Begins a list of addresses, with commas between them, in place of a command."""
HINT = "write mailto:ADDRESS,ADDRESS, or the absolute path of a program with its arguments, quoted as in a shell"
_ADDRESS = re.compile(r"\w[\w.+='-]*(@\w[\w.-]*)?", re.ASCII)


def split(notify: str) -> list[str]:
    """Return the addresses after `mailto:`, or else the words of a command.

    Raises ValueError. Its message does not quote the text, which may have the token of a webhook.
    """
    if notify.startswith(MAILTO):
        addresses = [address.strip() for address in notify.removeprefix(MAILTO).split(",") if address.strip()]
        if not addresses or not all(map(_ADDRESS.fullmatch, addresses)):
            raise ValueError(f"expected addresses after {MAILTO}, with commas between them")
        return addresses
    try:
        words = shlex.split(notify)
    except ValueError as error:
        raise ValueError(f"the command cannot be split into words: {str(error).lower()}") from None
    if not words:
        raise ValueError("the command is empty")
    return words


def find_fault(notify: str) -> str:
    """Return why a text cannot notify anyone, without quoting it; empty if it can."""
    try:
        split(notify)
    except ValueError as error:
        return str(error)
    return "a mail address without mailto: would be run as a command" if lacks_mailto(notify) else ""


def lacks_mailto(notify: str) -> bool:
    """Return whether a text that would be run as a command consists of mail addresses."""
    words = notify.replace(",", " ").split()
    return bool(words) and "@" in words[0] and all(map(_ADDRESS.fullmatch, words))
