"""`Launcher`: who has started a chapter, and all that follows from that. It is decided once, when the chapter opens.

| started by | who runs the cells | terms and lock | after an error |
| --- | --- | --- | --- |
| a rollout | nbclient, in *batch* | from the `supervisor` | the chapter closes |
| papermill | nbclient, in batch | its own, `standalone` | the chapter closes |
| a person in JupyterLab | that person, *by hand* | its own | it stays open, and a cell can run again |
| a program | there are no cells | its own | it stays open |

Any of them may open a *page*, which has actions in place of cells, and stays open after an error.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Self

from runbook._util.interactive import is_interactive, is_kernel
from runbook.engine.choices import Choices
from runbook.engine.gates.request import GateAnswer, GateRequest
from runbook.run.supervision import Supervisor, Terms
from runbook.site import Site

if TYPE_CHECKING:
    from runbook.run.standalone import Standalone


@dataclass(frozen=True)
class Launcher:
    """The defaults are those of a program. `supervisor` is the rollout that has started this process."""

    supervisor: Supervisor | None = None
    is_kernel: bool = False
    is_by_hand: bool = False
    is_page: bool = False
    standalone: Standalone | None = None

    @classmethod
    def detect(cls, *, is_page: bool) -> Self:
        """Return the launcher of this process. Call it in the cell that opens the chapter."""
        return cls(Supervisor.of_environment(), is_kernel(), is_interactive(), is_page)

    def asked(self, number: str, options: Mapping[str, Any], arguments: Mapping[str, Any]) -> Self:
        """Return it with the parameters that the chapter `number` is opened with. Raises what `Standalone.of` does.

        A rollout has approvals of its own, and a page asks for every action.
        """
        if self.is_rollout or self.is_page:
            return self
        from runbook.run.standalone import Standalone

        plan = str(options.get("plan", "")).strip()
        return replace(self, standalone=Standalone.of(number, plan, options.get("approve"), arguments))

    @property
    def inherited(self) -> Mapping[str, Any]:
        """The values that a reviewed plan has for the parameters that were not given."""
        return self.standalone.inherited if self.standalone else {}

    @property
    def is_rollout(self) -> bool:
        """Whether a rollout keeps the notebook, has fixed the input, and may run further chapters."""
        return self.supervisor is not None

    @property
    def is_batch(self) -> bool:
        """Whether the cells run once, one right after the other. A person may repair a host between two cells."""
        return self.is_kernel and not self.is_by_hand

    @property
    def has_cells(self) -> bool:
        """Whether cells call the sections, so that a stop of the kernel must wait for a safe point."""
        return self.is_kernel and not self.is_page

    @property
    def watches_inputs(self) -> bool:
        """Whether a cell must refuse a file or parameter that has changed since the chapter was opened."""
        return self.has_cells and not self.is_rollout

    @property
    def closes_after_error(self) -> bool:
        """Whether an error ends the notebook. Its kernel then has only seconds left."""
        return self.is_batch and not self.is_page

    @property
    def may_be_left(self) -> bool:
        """Whether a person can end the chapter between two cells, by opening it again or by ending the kernel."""
        return self.is_by_hand and not self.is_page

    def fetch_choices(self, chapter: str) -> Choices:
        """Return the values that a reviewed plan or an earlier attempt has resolved for a chapter."""
        if self.supervisor is not None:
            return self.supervisor.choices(chapter)
        plan = self.standalone and self.standalone.approving.plan
        return Choices(plan.choices.get(chapter, {}), plan.name) if plan else Choices()

    def fetch_terms(self, chapter: str, site: Site, directory: Path) -> Terms:
        """Return the approvals and options of a chapter whose record is in `directory`.

        Raises RecordError if the input of its rollout was edited.
        """
        if self.standalone is not None:
            return Terms(self.standalone.build_consent(directory))
        if self.supervisor is None:
            return Terms()
        terms = self.supervisor.terms(chapter)
        terms.refuse_edits(site)
        return terms

    def find_terminal(self, terms: Terms) -> Callable[[GateRequest, bool], GateAnswer] | None:
        """Return the function that asks the person at the rollout's terminal, if there is one."""
        return self.supervisor.ask if self.supervisor and terms.terminal else None

    def is_stopping(self) -> bool:
        """Return whether a signal has asked the rollout to begin nothing more."""
        return self.supervisor is not None and self.supervisor.is_stopping()
