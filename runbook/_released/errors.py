"""The error of `runbook.lab`. It can be imported without the lab's package."""

from runbook.errors import RunbookError


class LabError(RunbookError):
    """The lab cannot be started or used."""
