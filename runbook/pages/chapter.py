"""A chapter that stays open as a page: each action of the user is one of its sections."""

from __future__ import annotations

import os
import threading
from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from typing import Any, Protocol, cast

lazy import ipywidgets

from runbook import events
from runbook.engine.modes import Mode
from runbook.engine.results import ApplyResult, StepResult
from runbook.errors import ChapterFailed, GateRefused, Problem
from runbook.pages.gate import PageApproval
from runbook.pages.session import ActionRun, ActionSession
from runbook.pages.workers import Throttle
from runbook.records.summary import Summary
from runbook.run.chapter import Chapter
from runbook.run.locks.holder import Holder
from runbook.run.locks.lock import SiteLock
from runbook.site import Site
from runbook.site.arguments import NOTEBOOK
from runbook.steps import api


class Page(Protocol):
    """The widgets of a session."""

    widget: ipywidgets.Widget

    def stop(self) -> None:
        """End the threads that read for the page."""


class PageChapter(Chapter, ABC):
    """A session with a page.

    In mode `plan` actions show what they would do. In mode `apply` each action asks for approval at a gate on the page,
    and holds the lock of the cluster while it changes something. Approvals in the parameters are ignored; `open`
    raises ParameterError for `approve_all` and for mode `verify`.

    The session ends with `end()`, with the button on the page, or when the Jupyter kernel is shut down. If the kernel
    is killed, the record stays open, and shows the session and a running action as died.
    """

    is_operation = True
    takes_lock = False  # each action takes it: a session may stay open for days
    is_page = True

    @classmethod
    def _problems(cls, mode: object, yes: bool, active_checks: object, arguments: Iterable[str]) -> list[Problem]:
        """Return the problems of the notebook's parameters. A page also refuses mode `verify` and `approve_all`."""
        problems = super()._problems(mode, yes, active_checks, arguments)
        if mode == Mode.VERIFY:
            problems.append(Problem(NOTEBOOK, 0, "mode", "this page has no verify mode", "use plan or apply"))
        if yes:
            message = "this page asks for approval of every action"
            problems.append(Problem(NOTEBOOK, 0, "approve_all", message, "set it to False"))
        return problems

    def __init__(self, site: Site, mode: Mode = Mode.PLAN, *, yes: bool = False, active_checks: bool = False) -> None:
        super().__init__(site, mode)
        self.session = ActionSession(self._run_action)
        self._page: Page | None = None
        self._show_progress = Throttle(0.3)
        self._ending = threading.RLock()  # the page's button and the kernel's exit end the session in two threads
        self._finish_called = False

    @abstractmethod
    def _client(self, step: api.ApiStep[Any, Any], approval: PageApproval) -> Any:
        """Return the client that a step needs."""

    def _release(self) -> None:
        if self._page is not None:
            self._page.stop()
        super()._release()

    def _run_action(self, run: ActionRun) -> StepResult:
        """Run an action's step in a new section of the record. Return its result, or raise its error in any mode."""
        errors: list[Exception] = []
        with self.section(f"action {run.number}", run.step.label):
            try:
                result = self._run_step(run.step)
            except Exception as error:
                errors.append(error)
                raise
        if errors:  # in mode `plan` the section shows the error without raising it
            raise errors[0]
        return result

    def _run_step(self, step: api.ApiStep[Any, Any]) -> StepResult:
        """Plan or apply a step with approval on the page, and return its result, also after a refusal."""
        rules = replace(self.hosts().approval, approvals=())
        approval = PageApproval(**vars(rules), gate=self.session.gate)
        client = self._client(step, approval)
        try:
            results = api.run(step, client, self.mode, approval, self._hold_site_lock, may_decline=True)
        except GateRefused as refused:
            results = cast(ApplyResult, refused.result)
        return results.results[0]

    @contextmanager
    def _hold_site_lock(self) -> Iterator[None]:
        """Hold the lock of the cluster. Raises LockHeld while a rollout, a chapter or another page holds it."""
        with SiteLock(self.site, Holder.here(self.directory.name)):
            yield

    def end(self) -> Summary | None:
        """End the session, close its record, and return the summary; None if an earlier call failed to close it.

        An open question is refused, and a running action is completed first.
        """
        with self._ending:
            if self._finish_called:
                return self.session.summary
            self.session.close()
            self._finish_called = True
            try:
                summary: object = self.finish()
            except ChapterFailed as failed:
                summary = failed.result
            self.session.summary = summary if isinstance(summary, Summary) else None
            self.session.on_change()
        return self.session.summary

    def close(self) -> None:
        """End the session. Also called when the Jupyter kernel shuts down, or when another chapter is opened in it."""
        with self._ending:
            if self._finish_called:
                super().close()
            else:
                if self.session.busy:  # the page may be gone, and `sys.stderr` of a kernel leads there
                    os.write(2, f"waiting for the end of: {self.session.runs[-1].step.label}\n".encode())
                self.end()

    def _observe(self, event: events.Event) -> None:
        """Pass an event on. Store a step or progress as the session's `progress`, and redraw at most every 0.3 s."""
        super()._observe(event)
        if event["event"] in ("step", "progress"):
            parts = (event.get("host", ""), event["step"], event.get("status", ""))
            self.session.progress = ": ".join(filter(None, parts))
            if self._show_progress():
                self.session.on_change()
