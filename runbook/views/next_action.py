"""What an operator should do after a failure."""

from dataclasses import dataclass


@dataclass(frozen=True)
class NextAction:
    """A sentence that says what to do, and the `command` that does it. That runs on `host`, or on the workstation."""

    text: str = ""
    command: str = ""
    host: str = ""

    def __bool__(self) -> bool:
        return bool(self.text or self.command)
