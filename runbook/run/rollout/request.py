"""`RolloutRequest`: everything that one run of chapters, or of an operation, is asked to do.

Options arrive as a mapping, from the command line or from the record of an earlier run. `RolloutRequest.of_options`
converts them to typed fields, and `RolloutRequest.recorded` converts them back for the journal.

An *attempt* is the first run of a rollout, or one `--resume` of it. A *gate* is an approval that a disruptive change
needs. A *reviewed plan* is the record of a `plan` that `--plan` names: it approves the gates that it showed.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import KW_ONLY, dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any, Self, TypedDict

from runbook._util.paths import upwards
from runbook.engine.choices import Choices
from runbook.engine.modes import Mode
from runbook.run.approvals.approving import NOTHING, Approving
from runbook.run.resuming.scope import EVERYTHING, Scope

if TYPE_CHECKING:  # some import papermill, which must not delay the start of the fork server
    from rich.console import Console

    from runbook.run.approvals.reviewed_plan import ReviewedPlan
    from runbook.run.kernels.fork_server import ForkServer
    from runbook.run.resuming.attempts import Resumption

CELL_TIMEOUT = 3600
"""Seconds for which a cell may give no sign of life (`Pulse`). Work that reports its progress may take any time."""

Options = Mapping[str, Any]
"""Options by their names on the command line, as click passes them and records store them."""


class Retried(TypedDict):
    """For `--retry-failed`: the `record` that first failed, and the parts of it that the retry leaves `unfinished`."""

    record: str
    unfinished: list[str]


class FleetMark(TypedDict):
    """The fleet `run` and `job` of a site, the name of its `record`, and the states of its services `before` it."""

    run: str
    job: int
    record: str
    before: Mapping[str, str]


@dataclass(frozen=True)
class RolloutRequest:
    """A run of chapters, or of one operation, on the site that `site_file` describes.

    chapters: a list as in `notebooks.choose`. Without it, chapters about a role that no host has are left out.
    operation, parameters: the operation to run instead of chapters, and its parameters.
    scope: the selected sections and hosts.
    active_checks: whether `verify` may run checks that write something temporary, and `apply` repeats its drills.
    yes, approving: approval of all gates in advance, and of some.
    notebooks, outputs: the directories of the notebooks and of the records.
    cell_timeout: the seconds for which a cell may be silent.
    rolls_back: whether a restart that fails is rolled back. No record keeps this, so `--resume` rolls it back later.
    sequential: run one chapter at a time also where several may run side by side.
    resumed, retried, fleet: set for `--resume`, for `--retry-failed`, and for a site of a fleet run.
    earlier_plan: the reviewed plan of the attempt that is resumed. It limits the changes, and approves nothing.
    console: shows the progress; by default standard error.
    verbose: whether the progress includes the sections and checks that found nothing.
    server: forks the kernels, if it can.
    on_record: called when the record exists. If it raises an error, no chapter runs.
    """

    site_file: Path
    _: KW_ONLY
    mode: Mode = Mode.PLAN
    chapters: str | None = None
    operation: str | None = None
    parameters: Mapping[str, Any] = field(default_factory=dict)
    scope: Scope = EVERYTHING
    active_checks: bool = False
    yes: bool = False
    approving: Approving = NOTHING
    notebooks: Path = field(default_factory=lambda: upwards("notebooks"))
    outputs: Path = Path("outputs")
    cell_timeout: int = CELL_TIMEOUT
    sequential: bool = False
    rolls_back: bool = True
    resumed: Resumption | None = None
    earlier_plan: ReviewedPlan | None = None
    retried: Retried | None = None
    fleet: FleetMark | None = None
    console: Console | None = None
    verbose: bool = False
    server: ForkServer | None = None
    on_record: Callable[[], None] | None = None

    @classmethod
    def of_options(cls, site_file: Path, options: Options, resumed: Resumption | None = None) -> Self:
        """Return the request for these options. Those that are missing have the defaults of the command.

        `plan` is a `ReviewedPlan`, whose options are added. The terminal is asked at gates unless `no_input` is set.
        Raises ParameterError for an invalid scope, and for an option that contradicts the plan.
        """
        plan: ReviewedPlan | None = options.get("plan")
        if plan is not None:
            options = plan.options(options, resumed=resumed is not None)
        approving = Approving(
            gates=tuple(options.get("approve", ())),
            plan=plan,
            reason=options.get("reason") or "",
            asked=not options.get("no_input"),
        )
        return cls(
            site_file,
            mode=Mode(options.get("mode", cls.mode)),
            chapters=options.get("chapters"),
            operation=options.get("operation"),
            parameters=options.get("parameters") or {},
            scope=Scope.of_options(options),
            active_checks=options.get("active_checks", cls.active_checks),
            yes=options.get("yes", cls.yes),
            approving=approving,
            notebooks=Path(options.get("notebooks") or upwards("notebooks")),
            outputs=options.get("outputs") or upwards(cls.outputs),
            cell_timeout=options.get("cell_timeout") or cls.cell_timeout,
            sequential=options.get("sequential", cls.sequential),
            rolls_back=not options.get("no_rollback"),
            resumed=resumed,
            retried=options.get("retried"),
            fleet=options.get("fleet"),
            verbose=options.get("verbose", cls.verbose),
            server=options.get("server"),
            on_record=options.get("on_record"),
        )

    def choices(self, chapter: str) -> Choices:
        """Return the values that a chapter must reuse instead of resolving them again, such as the backup `last`.

        `chapter` is its number. The values come from earlier attempts and from the reviewed plan, which takes
        precedence.
        """
        fixed: dict[str, str] = {}
        plan_name = ""
        if self.resumed is not None:
            fixed |= self.resumed.history.choices.get(chapter, {})
            if link := self.resumed.history.inputs["plan"]:
                plan_name = link["record"]
        if (plan := self.approving.plan) is not None:
            fixed |= plan.choices.get(chapter, {})
            plan_name = plan.name
        return Choices(fixed, plan_name)

    def recorded(self) -> dict[str, Any]:
        """Return the options as the journal stores them. `--resume`, `--retry-failed` and `--plan` read them again."""
        options: dict[str, Any] = {
            "chapters": self.chapters,
            "yes": self.yes,
            "active_checks": self.active_checks,
            "cell_timeout": self.cell_timeout,
            **self.approving.options(),
        }
        if self.sequential:
            options["sequential"] = True
        if self.operation is not None:
            options["operation"] = self.operation
        if self.operation is not None or self.parameters:
            options["parameters"] = dict(self.parameters)
        options["notebooks"] = str(self.notebooks.absolute())
        return options | self.scope.options()
