"""An executable runbook for clusters of ZooKeeper, Mesos, Marathon, Docker and a private registry.

    from runbook import File, Hosts, Mode, Site

    with Hosts.of(Site.load("parameters/lab.yml"), mode=Mode.PLAN) as hosts:
        for result in hosts.apply([File("/etc/motd", "hello\\n")]):
            print(result.host, result.summary)

To read the code, begin with the path of one apply in docs/architecture.md.

The names here are the interface for steps, chapters and operations of your own (docs/how-to/add-a-step.md). Each is
imported when it is first used: `import runbook` loads nothing else, and affects no other package.
"""

import sys
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from runbook._util.pipes import pipeline as pipeline
    from runbook._util.shell_text import quote as quote
    from runbook._util.shell_text import sh as sh
    from runbook.engine.change import Change as Change
    from runbook.engine.changing import begin_change as begin_change
    from runbook.engine.checks import CheckOutcome as CheckOutcome
    from runbook.engine.checks import CheckResult as CheckResult
    from runbook.engine.checks import Precondition as Precondition
    from runbook.engine.diff import Differences as Differences
    from runbook.engine.gates.request import GateRequest as GateRequest
    from runbook.engine.hosts import Hosts as Hosts
    from runbook.engine.modes import Mode as Mode
    from runbook.engine.results import ApplyResult as ApplyResult
    from runbook.engine.step import FactStateStep as FactStateStep
    from runbook.engine.step import FactStep as FactStep
    from runbook.errors import RunbookError as RunbookError
    from runbook.errors import StepFailed as StepFailed
    from runbook.events import Note as Note
    from runbook.events import emit_note as emit_note
    from runbook.hosts.facts.containers import InspectedContainer as InspectedContainer
    from runbook.hosts.facts.disks import Disk as Disk
    from runbook.hosts.facts.fact import Fetched as Fetched
    from runbook.hosts.facts.fact import Found as Found
    from runbook.hosts.facts.fact import Missing as Missing
    from runbook.hosts.facts.fact import Probe as Probe
    from runbook.hosts.facts.fact import SingleFact as SingleFact
    from runbook.hosts.facts.fact import Unknown as Unknown
    from runbook.hosts.facts.files import DirectoryEntries as DirectoryEntries
    from runbook.hosts.facts.files import FileText as FileText
    from runbook.hosts.facts.files import PathStatus as PathStatus
    from runbook.hosts.facts.host import HostFacts as HostFacts
    from runbook.hosts.facts.lines import facts as facts
    from runbook.hosts.facts.listeners import ListeningSockets as ListeningSockets
    from runbook.hosts.facts.packages import InstalledPackage as InstalledPackage
    from runbook.hosts.facts.units import Unit as Unit
    from runbook.operations.arguments import Validation as Validation
    from runbook.operations.operation import Operation as Operation
    from runbook.operations.own_notebook import Runbook as Runbook
    from runbook.records.conclusion import Conclusion as Conclusion
    from runbook.run.chapter import Chapter as Chapter
    from runbook.run.chapter import section as section
    from runbook.secrets import SecretReference as SecretReference
    from runbook.site import Site as Site
    from runbook.site.arguments import HostNames as HostNames
    from runbook.site.arguments import OperationArguments as OperationArguments
    from runbook.site.own import OwnSection as OwnSection
    from runbook.site.schema import Parameters as Parameters
    from runbook.steps import Absent as Absent
    from runbook.steps import Command as Command
    from runbook.steps import Cron as Cron
    from runbook.steps import Directory as Directory
    from runbook.steps import File as File
    from runbook.steps import Lines as Lines
    from runbook.steps import Package as Package
    from runbook.steps import Service as Service
    from runbook.steps import Sysctl as Sysctl
    from runbook.steps.api import ApiStep as ApiStep
    from runbook.steps.containers import Container as Container
    from runbook.views.findings import Finding as Finding
    from runbook.views.findings import Findings as Findings
    from runbook.views.tables import Table as Table

__version__ = "0.10.0.dev0"

if sys.platform == "win32":  # every command would end with a traceback, for lack of fcntl or pwd
    sys.exit("runbook does not run on Windows: install it on Linux, for instance in WSL 2")

_PUBLIC = {
    "run.chapter": ("Chapter", "section"),
    "errors": ("RunbookError", "StepFailed"),
    "events": ("Note", "emit_note"),
    "hosts.facts.containers": ("InspectedContainer",),
    "hosts.facts.disks": ("Disk",),
    "hosts.facts.fact": ("Fetched", "Found", "Missing", "Probe", "SingleFact", "Unknown"),
    "hosts.facts.files": ("DirectoryEntries", "FileText", "PathStatus"),
    "hosts.facts.host": ("HostFacts",),
    "hosts.facts.listeners": ("ListeningSockets",),
    "hosts.facts.packages": ("InstalledPackage",),
    "hosts.facts.units": ("Unit",),
    "views.findings": ("Finding", "Findings"),
    "operations.arguments": ("Validation",),
    "operations.operation": ("Operation",),
    "operations.own_notebook": ("Runbook",),
    "records.conclusion": ("Conclusion",),
    "engine.changing": ("begin_change",),
    "engine.checks": ("CheckOutcome", "CheckResult", "Precondition"),
    "engine.diff": ("Differences",),
    "engine.gates.request": ("GateRequest",),
    "engine.hosts": ("Hosts",),
    "engine.modes": ("Mode",),
    "engine.results": ("ApplyResult",),
    "hosts.facts.lines": ("facts",),
    "_util.shell_text": ("quote", "sh"),
    "_util.pipes": ("pipeline",),
    "engine.change": ("Change",),
    "engine.step": ("FactStateStep", "FactStep"),
    "secrets": ("SecretReference",),
    "site": ("Site",),
    "site.arguments": ("HostNames", "OperationArguments"),
    "site.own": ("OwnSection",),
    "site.schema": ("Parameters",),
    "steps": ("Absent", "Command", "Cron", "Directory", "File", "Lines", "Package", "Service", "Sysctl"),
    "steps.api": ("ApiStep",),
    "steps.containers": ("Container",),
    "views.tables": ("Table",),
}
_MODULES = {name: f"{__name__}.{module}" for module, names in _PUBLIC.items() for name in names}

__all__ = sorted(_MODULES)


def __getattr__(name: str) -> object:
    """Import and return a public name."""
    if name in ("Step", "StateStep"):  # `from runbook import` would drop the message of an AttributeError
        raise ImportError(
            f"`{name}` is gone: subclass `Fact{name}`, and list a `Probe` in `needed_facts` (see CHANGELOG.md)"
        )
    if name not in _MODULES:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    from runbook._util.garbage import import_public

    return getattr(import_public(_MODULES[name]), name)


def __dir__() -> list[str]:
    return sorted({*globals(), *_MODULES})
