"""`ChapterRun`: the life cycle of one chapter inside its process, which is usually a Jupyter kernel.

The order is `begin`, any number of `section`s, `finish`, `close`. Every step, check and gate from `begin` to `finish`
counts for the chapter's outcome. In mode `apply` the kernel ends only after the chapter has closed
(`run/kernels/stopping.py`).

- The `Launcher` tells who has started the chapter.
- *Own cells* are the cells of the notebook outside any section.
- A run is *left* if a person opens a chapter again, or ends the kernel, between two cells.
- An *untried file* is a configuration file that was written, but whose daemon has not been restarted with it yet.
"""

from __future__ import annotations

import sys
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from typing import TYPE_CHECKING, ClassVar

from IPython.display import display

from runbook import events, own
from runbook._util import exit_handlers
from runbook._util.stdio import print_note
from runbook.engine import changing
from runbook.engine.applying.safe_point import Aborted
from runbook.engine.modes import Mode
from runbook.engine.outcomes import Outcome
from runbook.engine.own_commands import NOT_RUN
from runbook.engine.targets import NamedHosts
from runbook.engine.typed_events import (
    StepEvent,
    decode,
)
from runbook.errors import OutdatedInput, RecordError, RunbookError
from runbook.hosts import trace
from runbook.hosts.ssh import routes, silence
from runbook.records.machines import Machines
from runbook.records.section_history import SectionHistory, last_runs
from runbook.records.summary import Summary
from runbook.run.kernels import stopping
from runbook.run.launcher import Launcher
from runbook.run.live.panels import LivePanels
from runbook.run.open_chapter import ending, rolling_back
from runbook.run.open_chapter.diagnosis import SectionDiagnosis
from runbook.run.open_chapter.failures import FailureDisplay
from runbook.run.open_chapter.inputs import Inputs
from runbook.run.open_chapter.kept_facts import FactKeeping
from runbook.run.open_chapter.own_cells import OwnCells
from runbook.run.open_chapter.record import ChapterRecord
from runbook.run.open_chapter.resuming import Itinerary, StoredValues
from runbook.run.open_chapter.sections import ChapterMisused, SectionLog
from runbook.run.resuming.scope import Scope
from runbook.run.supervision import Terms

if TYPE_CHECKING:
    from runbook.engine.hosts import Hosts
    from runbook.run.chapter import Chapter
    from runbook.site import Site


class ChapterRun:
    """The state of one chapter, and the order in which its parts begin and end.

    scope: the sections and hosts to run. terms: the approvals and options. Without a rollout, both are the defaults.
    itinerary: which sections are due, and which were called.
    reachable: the site whose hosts can be connected. An operation adds those that leave the site.
    is_included: whether the chapter runs inside a section of another one, and so is never opened itself.
    declared_site: the site of the parameters, which `use_site` does not replace.
    is_reading: whether the chapter exists only for one call of a `show_` section (`reading.py`).
    running_method: the name and the function of the `@section` method in progress.
    """

    open_chapter: ClassVar[Chapter | None] = None
    """A process has at most one open chapter. Opening another one, as rerunning a cell does, closes it."""

    _record: ChapterRecord  # set by `begin`

    def __init__(self, chapter: Chapter, *, expects_reads: bool) -> None:
        self.chapter = chapter
        self.scope = Scope.of_environment()
        self.terms = Terms()
        self.reachable = chapter.site
        self.declared_site = chapter.site
        self.is_included = False
        self.is_reading = False
        self.running_method: tuple[str, object] | None = None
        self.sections = SectionLog(chapter)
        self.own_cells = OwnCells(chapter, self.sections)
        self.itinerary = Itinerary(self.scope)
        self.values = StoredValues(chapter, self.scope)
        self.facts = FactKeeping(chapter, self.scope, expects_reads=expects_reads)
        self.diagnosis = SectionDiagnosis(chapter, self.sections)
        self.failures = FailureDisplay(chapter, self.sections, self.own_cells)
        self.panels = LivePanels()
        self.launcher = Launcher.detect(is_page=chapter.is_page)
        if self.launcher.supervisor is not None:
            trace.forward_to(self.launcher.supervisor.trace)
        self._hosts: Hosts | None = None
        self._guard: stopping.StopGuard | None = None
        self._is_finished = False
        self._has_closed = False
        self._inputs: Inputs | None = None
        self._ending: Summary | RunbookError | None = None  # what the last cell shows
        self._may_leave_files = False
        self._rolled_back: Sequence[StepEvent] = ()
        self._own_commands: list[str] = []
        self._conclusion: Sequence[str] = ()
        self._standing: Sequence[str] = ()
        self._remembering = ExitStack()
        self._machines = Machines({host.name: host.roles for host in chapter.site.hosts}, chapter.site.mysql.host)

    def launch(self, launcher: Launcher) -> None:
        """Take the scope and the choices that the launcher has fixed, and let cells refuse outdated input.

        Call it as soon as the site is loaded.
        """
        self.launcher = launcher
        self.chapter.choices = launcher.fetch_choices(self.chapter.number)
        if launcher.standalone is not None and launcher.standalone.approving.plan is not None:
            self.scope = launcher.standalone.find_scope()
            self.itinerary = Itinerary(self.scope)
        if launcher.watches_inputs:
            self._inputs = Inputs(self.chapter, is_by_hand=launcher.is_by_hand)
            self.own_cells.on_cell = self._inputs.begin_cell

    def begin(self, observe: Callable[[events.Event], None]) -> None:
        """Open the chapter: take the lock, record its start, and validate its prerequisites.

        A chapter that is still open in this process is closed first. `observe` gets each event from now on. If the
        preparation fails, the chapter is closed, and the error is raised.
        """
        chapter, inputs = self.chapter, {}
        if standalone := self.launcher.standalone:
            inputs = standalone.describe(chapter.site, yes=chapter.yes, active_checks=chapter.active_checks)
        if ChapterRun.open_chapter is not None:
            _close_without_raising(ChapterRun.open_chapter)
        self._record = ChapterRecord(self.chapter, self.launcher, observe, inputs)
        self.chapter.directory = self._record.directory
        ChapterRun.open_chapter = self.chapter
        FailureDisplay.last, self.failures.is_open = self.failures, True
        NamedHosts.of_open_chapter = self.scope.hosts
        exit_handlers.register(self.chapter.close)
        self._record.write_start()
        if self.launcher.is_batch:
            self._remembering.enter_context(silence.remembering())
        try:
            self.own_cells.start_counting()
            self._install_stop_guard()
            self._prepare_chapter()
        except Exception as error:
            self._close_as_failed(error)
            raise

    def _install_stop_guard(self) -> None:
        """In the kernel of an apply, install signal handlers that let it end only at a safe point.

        Records a warning if that cannot be ensured. Raises KeyboardInterrupt if the rollout is stopping already. A page
        needs no guard: it completes its action by itself.
        """
        if self.chapter.mode is not Mode.APPLY or not self.launcher.has_cells:
            return
        if threading.current_thread() is threading.main_thread():  # only it can handle signals
            self._guard = stopping.StopGuard(lambda: _close_without_raising(self.chapter))
        if self._guard is None or not stopping.has_waiting_launcher():
            self._record.warn_of_launcher()
        if self.launcher.is_stopping():  # its signal came before the guard
            raise KeyboardInterrupt

    def _prepare_chapter(self) -> None:
        """Record warnings about the site, fetch `terms`, start the fact cache, and validate the prerequisites.

        Raises an error if an input file was edited since the rollout began, or a prerequisite is not met.
        """
        self._record.note_parameter_warnings()
        self.terms = self.launcher.fetch_terms(self.chapter.number, self.chapter.site, self.chapter.directory)
        self.chapter.yes |= self.terms.approves_all
        self.facts.begin(self.launcher, self.terms)
        self.examine()

    def begin_included(self, hosts: Hosts) -> None:
        """Begin inside another, open chapter: use its `hosts`, lock and record, and validate the prerequisites."""
        self._hosts = hosts
        self.is_included = True
        self.examine()

    def examine(self) -> None:
        """Call the chapter's `examine_site`, which raises an error if a prerequisite is not met."""
        self.chapter.examine_site()

    def hosts(self) -> Hosts:
        """Return all hosts. The first call creates the object, and later calls share it and its connections."""
        if self._hosts is None:
            from runbook.run.open_chapter.connections import hosts_for  # it loads the engine

            hosts = hosts_for(self.chapter, self.reachable, self.scope.targets, self.terms, self.launcher)
            self._hosts = replace(hosts, admit_steps=self.admit_steps, looks_back=self._runs_own_code)
        return self._hosts

    def _runs_own_code(self) -> bool:
        """Return False inside a shipped section, which repeats the earlier steps on which its plan depends."""
        return self.running_method is None or not own.is_shipped(self.running_method[1])

    def use_site(self, derive: Callable[[], Site]) -> None:
        """Replace the site of the chapter and of its hosts by `derive()`. Do nothing in an included chapter.

        This is for a site that can be determined only by reading the hosts.
        """
        if not self.is_included:
            self.chapter.site = site = derive()
            self._hosts = replace(self.hosts(), site=site)

    @property
    def is_open(self) -> bool:
        """Whether the chapter has begun, and is not closed yet."""
        return ChapterRun.open_chapter is self.chapter

    def refuse_closed(self) -> None:
        """Raise ChapterMisused unless the chapter is open."""
        if self.is_open:
            return
        number = self.chapter.number
        if not hasattr(self, "_record"):
            opening = f"{type(self.chapter).__name__}.open(site_file, mode)"
            raise ChapterMisused(f"chapter {number} is not open, so only its show_ cells work: open it with {opening}")
        hint = "rerun the notebook from the cell that opens the chapter"
        raise ChapterMisused(f"only the show_ cells still work, because chapter {number} is closed: {hint}")

    def admit_steps(self) -> None:
        """Raise ChapterMisused if the chapter has closed. Before an own cell's first change, `refuse_outdated`."""
        if self._has_closed:
            self.refuse_closed()
        is_own_cell = self.own_cells.is_counting and self.sections.running is None
        if is_own_cell and self._inputs is not None and not self._inputs.has_begun:
            self.refuse_outdated()

    def refuse_outdated(self) -> None:
        """Raise OutdatedInput if a file or a parameter has changed since the chapter was opened.

        In batch, where nobody can open it again, the chapter fails and is closed.
        """
        if self._inputs is None:
            return
        try:
            self._inputs.refuse_outdated()
        except OutdatedInput as error:
            if self.launcher.closes_after_error:
                self._close_as_failed(error)
            raise

    def _close_as_failed(self, error: Exception) -> None:
        """End the chapter for an error outside its sections: record why it has failed, and close it."""
        self.own_cells.end_section(error)
        if isinstance(error, RunbookError):
            self._record.write_end(Outcome.FAILED, reason=str(error))
        self._is_finished = True
        self.chapter.close()

    @contextmanager
    def section(self, number: str, title: str, call: str) -> Iterator[SectionHistory]:
        """Record the `with` block as a section, and yield its history (see `Chapter.section`).

        Raises ChapterMisused if the chapter is closed or a section is running, OutdatedInput, and KeyboardInterrupt if
        a stop was requested.
        """
        self.refuse_closed()
        self.sections.refuse_nesting(number)
        if stopping.is_requested():
            raise KeyboardInterrupt
        self.refuse_outdated()
        self.own_cells.end_section()
        routes.use(self.reachable)
        section = SectionHistory(number, title, self.chapter.mode, call=call or self._name_block(number))
        self.itinerary.called.append(number)
        recording = self.sections.recording(section, self._close_if_batch, self.failures.show_section)
        with silence.remembering(), recording, trace.reporting_waits(), self._noting_standing():
            yield section

    @contextmanager
    def _noting_standing(self) -> Iterator[None]:
        """Add the chapter's account of the state to an error as notes: a program sees nothing but the error."""
        try:
            yield
        except RunbookError as error:
            for text in self._standing:
                error.add_note(text)
            raise

    def _name_block(self, number: str) -> str:
        """Return the `call` for a section that has none. A later run with the same `call` replaces the earlier one."""
        if self.launcher.is_batch or self.launcher.is_page:  # no cell is rerun, so each block counts
            return f"block {self.itinerary.called.count(number)}"
        return "block"

    def _close_if_batch(self) -> None:
        """Close the chapter if an error is about to end its notebook: the kernel then has only seconds left."""
        if self.launcher.closes_after_error:
            _close_without_raising(self.chapter)

    def observe(self, event: events.Event) -> None:
        """Add an event to the running section, or else to the own cells, and append it to the journal.

        The event gets the numbers of the chapter and the section. A `progress` event is only shown. If the event
        announces a change, the lock is checked first: raises LockHeld if another process has it, and OutdatedInput.
        """
        kind = event["event"]
        section = self.sections.running
        section_number = section.number if section else None
        event = {"event": kind, "chapter": self.chapter.number, "section": section_number, **event}
        if kind == "progress":
            self._record.show_progress(event)
            return
        if kind == changing.EVENT:
            self._check_lock(event["host"])
            if self._inputs is not None:
                self._inputs.begin_change()
        if event.get("own_command"):
            self._admit_command(event.get("runs_on", ()))
        typed = decode(event)
        if isinstance(typed, StepEvent) and typed.host not in self._machines.roles:
            typed.machines = self._machines.of_step(typed)
            if typed.machines:
                event["machines"] = typed.machines
        if section is not None:
            self.sections.add(section, typed)
        else:
            self.own_cells.add(typed)
        if kind == "rollback":
            self.sections.note_rollback()
            if self._inputs is not None:
                self._inputs.begin_rollback()
        if event.get("own_command"):
            self._own_commands.append(event["text"])
        if kind == "standing":
            self._standing = [*event["lines"], *(event[name] for name in ("hint", "command") if name in event)]
        if kind == "conclusion":
            self._conclusion = [event["verdict"], *event["commands"]]
        self._record.append(event)

    def _check_lock(self, host: str) -> None:
        """Raise LockHeld or LockUnavailable unless a host or a service may be changed now."""
        if stopping.is_orphaned():  # the supervisor, which held the lock, is gone
            self._record.take_over_lock()
        self._record.check_lock(host)

    def _admit_command(self, hosts: Sequence[str]) -> None:
        """Raise an error unless a command of the operator may change these hosts now."""
        self.refuse_outdated()
        if hosts and self.chapter.mode is not Mode.APPLY:
            raise ChapterMisused(NOT_RUN)
        for host in hosts:
            self._check_lock(host)

    def finish(self) -> Summary:
        """Record the outcome, close the chapter, and return its summary.

        After a failure, untried files are rolled back first. Raises ChapterFailed and DriftFound (`Chapter.finish`).
        """
        self.refuse_closed()
        has_refused = self._inputs is not None and self._inputs.has_refused
        summary = self._record_outcome(is_abandoned=has_refused)
        summary = replace(summary, is_reviewable=self.launcher.standalone is not None and self._record.is_own)
        error = ending.find_error(self.chapter, summary)
        self._ending = error or summary
        self.sections.last_error = error
        if error is not None and self.launcher.is_by_hand:  # a traceback could show the table only as text
            display(summary)
            error.displayed = True
        self.chapter.close()
        if error is not None:
            raise error
        return summary

    def _record_outcome(self, *, is_abandoned: bool) -> Summary:
        """Derive and record the chapter's outcome, and return its summary. After a failure, roll back untried files.

        `is_abandoned`: the remaining cells cannot run any more, so untried files are rolled back in any case.
        """
        self.own_cells.end_section()
        self.own_cells.stop_counting()
        if is_abandoned:
            self._roll_back_untried_files()
        not_run = self.itinerary.not_run(self.chapter)
        summary = ending.summarize(self.chapter, self.scope, self.sections.started, not_run, self.sections.undone())
        summary = replace(summary, commands=self._own_commands, conclusion=self._conclusion)
        history = summary.chapter
        if history.outcome.is_failure:
            self._roll_back_untried_files()
        self._may_leave_files = True
        summary = replace(summary, steps=[*summary.steps, *self._rolled_back], warnings=self._note_owed_restarts())
        self._record.write_end(
            history.outcome, reason=history.reason, not_run=not_run, remarks=summary.limits() or None
        )
        self._is_finished = True
        return summary

    def _note_owed_restarts(self) -> list[str]:
        """Record and return a warning for each daemon whose untried files stay. In a rollout, a restart may follow."""
        if self._hosts is None or self.launcher.is_rollout or self.chapter.is_operation:
            return []
        warnings = rolling_back.list_owed_restarts(self._hosts)
        for text in warnings:
            events.emit_note(events.Note.warning(text))
        return warnings

    def _roll_back_untried_files(self) -> None:
        """Restore the former content of untried files, and show that in the running cell. Only the first call does.

        An operation keeps its files, because a later run continues from the stage that it has reached.
        """
        is_due = not self._may_leave_files and not self.chapter.is_operation
        self._may_leave_files = True
        if is_due and self._hosts is not None:
            title = f"files of chapter {self.chapter.number} whose restart did not follow"
            is_shown = self.launcher.is_kernel and self.own_cells.is_in_cell
            result = rolling_back.roll_back(self._hosts.take_back, title, is_shown=is_shown)
            self._rolled_back = list(map(StepEvent.of, result.rows()))

    def disconnect(self) -> None:
        """Close the connections to the hosts."""
        if self._hosts is not None:
            self._hosts.close()

    def close(self, release: Callable[[], None]) -> None:
        """Close the chapter, unless it is closed already.

        Unless it has finished, this rolls back untried files. It then records the outcome of a run that was left, or an
        interruption if there was one. In the end it calls `release`, which closes the connections, and closes the
        record, even if an earlier part fails.
        """
        if not self.is_open:
            return
        if self._guard is not None:
            self._guard.is_closing = True
        ChapterRun.open_chapter, self.failures.is_open = None, False
        NamedHosts.of_open_chapter = None
        is_left = self._is_left()
        error = sys.exception()
        with ExitStack() as cleanup:  # in reverse order
            if self._guard is not None:
                cleanup.callback(self._guard.release)
            # After the record, so that the exit waits for a page that another thread closes.
            cleanup.callback(exit_handlers.unregister, self.chapter.close)
            cleanup.callback(setattr, self, "_has_closed", True)
            cleanup.callback(self._remembering.close)
            cleanup.callback(self._record.close)
            cleanup.callback(lambda: self._record.keep_notebook(self._ending or error, is_left=is_left))
            cleanup.callback(release)
            cleanup.callback(self.facts.end)
            cleanup.callback(self.panels.close)
            if is_left:
                self._ending = self._record_outcome(is_abandoned=True)
            self.own_cells.stop_counting()
            self._roll_back_untried_files()
            if reason := self._find_interruption():
                self._record.write_interruption(reason)

    def _is_left(self) -> bool:
        """Return whether a person ends the unfinished chapter between two cells, with no section cut short."""
        if self._is_finished or not self.launcher.may_be_left:
            return False
        if self.own_cells.was_aborted or (self._guard is not None and self._guard.has_cut_cell):
            return False
        return all(section.outcome is not Outcome.DIED for section in last_runs(self.sections.started))

    def _find_interruption(self) -> str | None:
        """Return why the chapter was stopped cleanly before `finish`, such as "interrupted by SIGINT".

        Returns None if it finished, failed, was aborted, or reached the end of its notebook.
        """
        if self._is_finished or self.own_cells.was_aborted or isinstance(sys.exception(), Aborted):
            return None
        guard = self._guard
        if guard is not None and guard.has_cut_cell:
            return guard.reason
        if self.own_cells.was_interrupted or isinstance(sys.exception(), KeyboardInterrupt):
            if guard is not None and guard.reason:
                return guard.reason
            return "interrupted by SIGINT"
        has_failed = bool(self.sections.started) and self.sections.started[-1].outcome is Outcome.FAILED
        if guard is None or has_failed:
            return None
        is_end_of_notebook = guard.is_shutdown and self.launcher.is_batch
        return None if is_end_of_notebook else guard.reason


def _close_without_raising(chapter: Chapter) -> None:
    """Close a chapter. Print a RecordError instead of raising it, because it could hide another error."""
    try:
        chapter.close()
    except RecordError as error:
        print_note(str(error))
