"""What an operator should do after a failure. Hints are written for a terminal; a notebook translates them."""

import re
from dataclasses import dataclass, replace
from typing import Self

_LAST_COMMAND = re.compile(r"(?s)(.*?): (runbook [^`;\n]+)")
_WITHOUT_SITE = re.compile(r"`(runbook (?:status|board|console|check|plan|verify|apply|operate \w+))`")
_SITE = re.compile(r"(?<= )SITE\b")


@dataclass(frozen=True)
class NextAction:
    """A sentence that says what to do, and the `command` that does it. That runs on `host`, or on the workstation."""

    text: str = ""
    command: str = ""
    host: str = ""

    def __bool__(self) -> bool:
        return bool(self.text or self.command)

    @classmethod
    def of_hint(cls, hint: str | None) -> Self:
        """Return the action of a hint. A command of the runbook after its last colon becomes the `command`."""
        if match := _LAST_COMMAND.fullmatch(hint or ""):
            return cls(match[1], match[2])
        return cls(hint or "")

    def on_site(self, site: str) -> Self:
        """Return it with complete commands. `site` is the parameter file as a word of the shell."""
        return replace(self, text=fill_in_site(self.text, site), command=fill_in_site(self.command, site))

    @property
    def sentence(self) -> str:
        """The text as it stands above the command."""
        if self.host:
            return " ".join(filter(None, [as_sentence(self.text), f"Run as root on {self.host}:"]))
        if self.command:
            return as_sentence(self.text.removesuffix(":").removesuffix("."), end=":") or "Run:"
        return as_sentence(self.text)


def fill_in_site(text: str, site: str) -> str:
    """Return a text whose commands have `site` in place of `SITE`, and where they lack a parameter file."""
    return _SITE.sub(lambda _: site, _WITHOUT_SITE.sub(r"`\1 SITE`", text))


def as_sentence(text: str, end: str = ".") -> str:
    """Return a clause with a capital and an `end`. A leading name stays, and a last path gets no full stop."""
    if re.match(r"(?!(?:runbook|sudo|sshd?|systemctl|yum|docker|dmesg|rclone) )[a-z]+(?:[ ,]|$)", text):
        text = text[0].upper() + text[1:]
    is_open = end != "." or re.search(r"(?:^| )(?:[\w']+|.*[`)])$", text)
    return text + end if text and is_open else text
