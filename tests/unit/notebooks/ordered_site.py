"""A chapter that does on each site what the file `SITE.order` beside its parameter file contains."""

import math
import os

import gated
import practice

from runbook import events
from runbook._util.concurrency import poll
from runbook.engine.modes import Mode
from runbook.errors import ApplyFailed
from runbook.run.chapter import section
from runbook.steps import api


class Chapter(practice.Chapter):
    number, title = "0", "Ordered"

    def _file(self, suffix):
        return self.site.file.with_suffix(suffix)

    def _order(self):
        return self._file(".order").read_text() if self._file(".order").exists() else ""

    @section("0.1", "Count")
    def count(self):
        """Add a line to `SITE.applied` in mode apply: a step that must not run twice."""
        events.emit(event="versions", host="node1", versions={"mesos": "0.28.0"})
        if self.mode is Mode.APPLY:
            with self._file(".applied").open("a") as file:
                file.write("applied\n")
        practice.emit_step("changed" if self.mode is Mode.APPLY else "ok")

    @section("0.2", "Obey")
    def obey(self):
        if self._order() == "wait":
            self._file(".waiting").write_text(os.environ["JPY_PARENT_PID"] + "\n")
            poll(self._order, until=lambda order: order != "wait", seconds=math.inf, interval=0.1)
        if self._order() == "fail":
            practice.emit_step("failed", "exit status 1")
            raise ApplyFailed("node1: conf: exit status 1")
        practice.emit_step("would change" if self._order() == "differ" else "ok")

    @section("0.3", "End tasks")
    def end(self):
        """Remove the files `SITE.task*` behind a gate."""
        step = gated.Ended(f"{self.site.name}.task*", "kill-task")
        return api.run(step, self.site.file.parent, self.mode, self.hosts().approval)
