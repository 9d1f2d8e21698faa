"""A chapter, as the modules of this package see it."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import AbstractContextManager
from pathlib import Path
from typing import TYPE_CHECKING, ClassVar, Protocol

if TYPE_CHECKING:
    from runbook.cluster.causes import Area
    from runbook.engine.choices import Choices
    from runbook.engine.hosts import Hosts
    from runbook.engine.modes import Mode
    from runbook.errors import ApplyFailed, CheckFailed
    from runbook.records.section_history import SectionHistory
    from runbook.site import HostParameters, Role, Site
    from runbook.site.schema import Parameters
    from runbook.views.findings import Findings


class Runnable(Protocol):
    """The members of `runbook.run.chapter.Chapter` that a run uses. They are documented there."""

    number: ClassVar[str]
    title: ClassVar[str]
    needs: ClassVar[tuple[Role, ...]]
    areas: ClassVar[tuple[Area, ...]]
    parameters: ClassVar[frozenset[str]]
    Arguments: ClassVar[type[Parameters]]
    is_operation: ClassVar[bool]
    takes_lock: ClassVar[bool]
    ends_with_error: ClassVar[bool]

    site: Site
    mode: Mode
    yes: bool
    reason: str
    directory: Path
    choices: Choices

    @property
    def may_act(self) -> bool: ...

    def hosts(self) -> Hosts: ...

    def section(self, number: str, title: str, call: str) -> AbstractContextManager[SectionHistory]: ...

    def examine_site(self) -> None: ...

    def expected_reads(self, host: HostParameters) -> Iterable[object]: ...

    def explain_failure(self, section: str, error: ApplyFailed | CheckFailed) -> Findings | None: ...

    def find_causes(self) -> Findings: ...

    def close(self) -> None: ...
