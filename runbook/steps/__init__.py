"""Kinds of steps, one per module. Each states the desired state of one thing on a host (`runbook.FactStep`).

Begin with `files`, then `services`. `api` is the base of the steps that act over HTTP.

Steps need POSIX sh and coreutils on the host, and the tool that manages the thing (rpm, yum, systemctl, docker).
"""

from runbook.steps.command import Command
from runbook.steps.cron import Cron
from runbook.steps.files import Absent, Directory, EditedFile, File, Lines
from runbook.steps.packages import Package, Rpm
from runbook.steps.services import CommandService, Service
from runbook.steps.sysctl import Sysctl

__all__ = [
    "Absent",
    "Command",
    "CommandService",
    "Cron",
    "Directory",
    "EditedFile",
    "File",
    "Lines",
    "Package",
    "Rpm",
    "Service",
    "Sysctl",
]
