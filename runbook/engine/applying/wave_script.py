"""`Wave`: the steps of one host that one SSH execution applies, and the script of that execution.

The script consists of *pieces*, whose outputs come back separately. Each change is followed by a new reading of the
host, which confirms it. For two steps of which only the first has a change, the pieces are:

    the change of step 0, the facts of steps 0 and 1, the probe of step 0, the probe of step 1
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import takewhile

from runbook.engine.applying.fetching import PendingFacts
from runbook.engine.applying.step_run import StepRun
from runbook.engine.change import Change
from runbook.engine.step import FactStep
from runbook.hosts.ssh.relay import Delivery
from runbook.hosts.ssh.shell import Piece
from runbook.hosts.ssh.state_directory import Upload


@dataclass(frozen=True)
class Wave:
    """Consecutive steps of one host that were planned from one reading.

    runs: these steps, with or without a change.
    ahead: the changes of later steps whose gates must be approved before this wave (`FactStep.plan_ahead`).
    """

    runs: list[StepRun] = field(default_factory=list)
    ahead: list[tuple[FactStep, Change]] = field(default_factory=list)

    @property
    def changes(self) -> list[tuple[StepRun, Change]]:
        """The changes that are still to be made, each with its step, in order."""
        return [(run, run.pending) for run in self.runs if run.pending is not None and run.result is None]

    def prepare_pieces(
        self,
        open_runs: Sequence[StepRun],
        scripts: Sequence[str],
        deliveries: Mapping[Upload, Delivery],
        begin_reading: Callable[[Sequence[StepRun]], PendingFacts],
    ) -> list[Piece]:
        """Return the pieces that make the `changes`, and that read the host for all `open_runs`. Nothing is sent.

        Each change is marked as `attempted`, and each step keeps in `fetching` the facts that it waits for.

        open_runs: all steps without a result, also those after this wave.
        scripts: one for each of the `changes`. deliveries: where their uploads are on the host.
        begin_reading: returns the facts to fetch for some steps.
        """
        script_of = {run: script for (run, _), script in zip(self.changes, scripts, strict=True)}
        pieces = []
        for position, run in enumerate(open_runs):
            if run in script_of:
                pieces += run.begin_change(script_of[run], deliveries)
            if position == 0 or run in script_of:  # the steps up to the next change share one reading
                unchanged = takewhile(lambda later: later not in script_of, open_runs[position + 1 :])
                fetching = begin_reading([run, *unchanged])
                pieces += fetching.pieces
            run.fetching = fetching
            pieces.append(run.probe)
        return pieces
