"""A chapter for notebooks of tests. It emits the events of steps and checks without any host."""

import os
import signal
import sys
import time
from pathlib import Path

from runbook import events
from runbook._util.interactive import is_interactive
from runbook.engine.checks import CheckOutcome, CheckResult
from runbook.errors import ApplyFailed
from runbook.run import chapter
from runbook.run.chapter import section

DIFF = "--- /etc/conf\n+++ /etc/conf\n@@ -3,3 +3,3 @@\n a\n-b\n+c\n d\n"


class Chapter(chapter.Chapter):
    number, title = "1", "Practice"

    @section("1.1", "Nothing to do")
    def nothing_to_do(self) -> None:
        emit_step("ok")
        emit_check(True)

    @section("1.2", "Change")
    def change(self) -> None:
        emit_step("changed", "conf", DIFF)

    @section("1.3", "Differ")
    def differ(self) -> None:
        emit_step("would change", "conf", DIFF)

    @section("1.4", "A claim that does not hold")
    def claim(self) -> None:
        emit_check(False)

    @section("1.5", "Fail")
    def fail(self) -> None:
        emit_step("failed", "exit status 1")
        raise ApplyFailed("node1: conf: exit status 1", "look at node1")

    @section("1.6", "Wait")
    def wait(self, seconds: float) -> None:
        events.emit(event="progress", host="node1", step="waiting", done=1, total=2)
        time.sleep(seconds)

    @section("1.7", "Leave")
    def leave(self) -> None:
        sys.exit(0)

    @section("1.8", "Print")
    def print(self, text: str) -> None:
        print(text)

    def is_interactive(self) -> bool:
        return is_interactive()


class Active(Chapter):
    parameters = Chapter.parameters | {"active_checks"}

    @section("1.9", "An active check")
    def act(self) -> CheckResult:
        outcome = CheckOutcome(True, "read") if self.may_act else CheckOutcome.not_evaluated("nothing was written")
        return self.check("what is written is read", lambda: outcome)


def emit_step(status: str, summary: str = "", diff: str = "") -> None:
    step = {"host": "node1", "step": "/etc/conf", "status": status, "summary": summary, "diff": diff}
    events.emit(event="step", seconds=0.01, **step)


def emit_check(holds: bool) -> None:
    events.emit(event="check", name="one leader", holds=holds, evidence="node1 leads", seconds=0.01)


class Ordered(Chapter):
    """A chapter that does what the file PRACTICE_ORDER contains, until the file is removed."""

    @section("1.10", "Obey")
    def obey(self) -> None:
        order = Path(os.environ["PRACTICE_ORDER"])
        command = order.read_text() if order.exists() else ""
        if command == "fail":
            emit_step("failed", "exit status 1")
            raise ApplyFailed("node1: conf: exit status 1")
        if "rollout" in command:
            os.kill(int(os.environ["JPY_PARENT_PID"]), signal.SIGKILL)
        if "kernel" in command:
            os.kill(os.getpid(), signal.SIGKILL)
        if command:
            time.sleep(600)  # until the kernel notices that its rollout ended
        emit_step("ok")


class Second(Chapter):
    number, title = "2", "More practice"
