"""The error of the lab."""

import click


class LabError(click.ClickException):
    """The lab cannot be started or used. `hint` is what to do about it."""

    def __init__(self, message: str, hint: str = "") -> None:
        super().__init__(message)
        self.hint = hint

    def __str__(self) -> str:
        return f"{self.message}\n  hint: {self.hint}" if self.hint else self.message

    def format_message(self) -> str:
        """Return what the command line prints after `Error:`."""
        return str(self)
