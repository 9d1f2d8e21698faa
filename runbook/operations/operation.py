"""The base class of operations on a running cluster."""

from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import replace

import pandas as pd

from runbook._util.wording import plural
from runbook.engine.checks import CheckOutcome, Precondition, require
from runbook.engine.gates.request import GateRequest
from runbook.engine.hosts import Hosts
from runbook.engine.modes import Mode, Status
from runbook.records.results import StepTable
from runbook.run.chapter import Chapter
from runbook.site import HostParameters, Site
from runbook.views.tables import Table


class Operation(Chapter):
    """A procedure on a running cluster, whose steps and checks may depend on their order. Its `number` is its name."""

    is_operation = True

    def on(self, hosts: Iterable[HostParameters], site: Site | None = None) -> Hosts:
        """Return the connections to these hosts. `site`: the parameters that apply, if not those of the operation."""
        return replace(self.hosts(), site=site or self.site, members=tuple(hosts))

    def include[ChapterT: Chapter](self, kind: type[ChapterT], site: Site, hosts: Iterable[HostParameters]) -> ChapterT:
        """Return a chapter on some hosts of `site`, whose sections run as parts of this operation's sections."""
        return kind.included(self.on(site.hosts, site).only(*(host.name for host in hosts)))

    def ask(self, gate: str, question: str, evidence: pd.DataFrame | None = None) -> None:
        """In apply mode, ask for approval; in a plan, record the gate. Raises GateRefused.

        Use `agree` if the question or the evidence depends on the state of the cluster.
        """
        self.agree(lambda: GateRequest(gate, question, evidence), lambda request: [request])

    def agree[Plan](self, plan: Callable[[], Plan], requests: Callable[[Plan], Iterable[GateRequest]]) -> Plan:
        """Call `plan`, and return its result. In apply mode, get approval for its `requests` (`Approval.agree`)."""
        return self.hosts().approval.agree(self.mode, plan, requests)

    def wait_until(self, claim: str, probe: Callable[[], CheckOutcome], deadline: float = 120.0) -> None:
        """In apply mode, wait up to `deadline` seconds for what the next step depends on. Raises CheckFailed."""
        if self.mode is Mode.APPLY:
            require([Precondition(claim, probe, deadline)])

    def changes(self) -> Table:
        """Return the running section's steps that are not `ok`, in order."""
        section = self._chapter_run.sections.running
        assert section is not None
        steps = section.steps
        rows = [(step.host, step.step, step.status.value, step.summary) for step in steps if step.status != Status.OK]
        counts = ", ".join(f"{count} {status}" for status, count in Counter(step.status for step in steps).items())
        caption = f"{plural(len(steps), 'step')}: {counts}" if steps else "nothing to do"
        frame = pd.DataFrame(rows, columns=["host", "step", "status", "summary"])
        return StepTable(frame, caption, states=("status",), headings={"host": "where"})
