"""A chapter whose changes have gates. Its cluster is the directory GATED: a file is a task that runs."""

import os
import time
from dataclasses import dataclass
from pathlib import Path

import pandas as pd

from runbook import events
from runbook.engine.change import Change
from runbook.run import chapter
from runbook.run.chapter import section
from runbook.steps import api


@dataclass(frozen=True)
class Ended(api.ApiStep[Path, list[str]]):
    """No file matches `pattern`."""

    pattern: str
    gate: str

    service = "cluster"

    @property
    def label(self):
        return self.pattern

    def read(self, client):
        return sorted(path.name for path in client.glob(self.pattern))

    def plan(self, state):
        evidence = pd.DataFrame({"name": state})
        consequence = f"end {self.pattern}"
        return (
            Change("end", actions=tuple(state), gate=self.gate, consequence=consequence, evidence=evidence)
            if state
            else None
        )

    def apply(self, client, change):
        for name in change.actions:
            (client / name).unlink()


class Chapter(chapter.Chapter):
    number, title = "0", "Gated"

    @section("0.1", "End {pattern}")
    def end(self, pattern, gate):
        return api.run(Ended(pattern, gate), Path(os.environ["GATED"]), self.mode, self.hosts().approval)

    @section("0.2", "Work")
    def work(self, seconds):
        ends = time.monotonic() + seconds
        while time.monotonic() < ends:
            events.emit(event="progress", host="", step="working", done=0, total=0)
            time.sleep(0.1)  # the work itself
