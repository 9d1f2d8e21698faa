"""Run a rollout: execute the notebooks of the chapters in order, each in its own Jupyter kernel.

`run` prepares the request, opens the *record* (the directory with the journal and the executed notebooks), runs the
chapters, and closes the record. This process supervises; the kernels do the work on the hosts and write the journal.

In mode `apply` the rollout ends at the first chapter that fails, because later chapters depend on it. `plan` and
`verify` run all chapters, several at a time where that is safe (`side_by_side.py`). Outcomes are read from the journal.
If a kernel could not report the end of its chapter, because it was killed, timed out or exited, the rollout records the
end and the reason.
"""

import contextlib
import sys
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property, partial
from pathlib import Path
from typing import Any

import nbformat
from jupyter_client.kernelspec import NoSuchKernel
from nbclient.exceptions import CellTimeoutError
from nbformat import NotebookNode
from rich.console import Console

from runbook import own
from runbook._util.paths import from_notebook
from runbook.engine.modes import Mode
from runbook.engine.outcomes import EXIT_STATUSES, Outcome
from runbook.errors import LockHeld, LockUnavailable, RecordError, RunbookError
from runbook.events import mask_event
from runbook.hosts.facts.cache import FactStore
from runbook.hosts.ssh import passwords, silence
from runbook.records import banner, files, journal, record
from runbook.records.briefing import changes, failures
from runbook.records.briefing.shown import ShownRecord
from runbook.records.history import ChapterHistory, History
from runbook.run import progress
from runbook.run.approvals import terminal
from runbook.run.approvals.plan_limit import current_limit
from runbook.run.cells import parameter_cells
from runbook.run.cells.masking import serialize
from runbook.run.kernels.engine import RunbookEngine, parameters_of
from runbook.run.kernels.kernel import NotebookKernel
from runbook.run.kernels.pulse import Pulse
from runbook.run.notebooks import KERNEL, Notebook
from runbook.run.progress.finished import Finished
from runbook.run.recording import Recording
from runbook.run.resuming.left_out import note_left_out
from runbook.run.rollout import interrupting
from runbook.run.rollout.interrupting import Interrupted
from runbook.run.rollout.preparation import Preparation, prepare
from runbook.run.rollout.request import RolloutRequest
from runbook.run.rollout.side_by_side import Lanes, independent, is_shipped
from runbook.run.supervision import Terms, supervising
from runbook.site import settings
from runbook.views.lines import fitted
from runbook.views.terminal import SafeConsole


def run(request: RolloutRequest) -> Finished:
    """Prepare a request, run its notebooks, and leave a closed record. Must be called in the main thread.

    Raises, before anything is changed, the errors of `prepare`, LockHeld and LockUnavailable. A failed chapter raises
    nothing: see `Finished`. SIGINT, SIGTERM and SIGHUP end the run (`interrupting.py`) and close the record; the status
    is then 128 plus the signal's number.
    """
    prepared = prepare(request)
    console = request.console or SafeConsole(stderr=True)
    beside: frozenset[Notebook] = frozenset()
    if not request.sequential:
        beside = independent(prepared.site, prepared.notebooks, request.mode, active_checks=request.active_checks)
    with interrupting.stop_on_signals() as stop, passwords.one_command(), silence.remembering():
        recording = Recording.open(
            prepared.site,
            request.mode,
            request.outputs,
            partial(console.print, markup=False, highlight=False, soft_wrap=True),
            resumed=request.resumed.directory if request.resumed else None,
            inputs=prepared.inputs,
            name=request.fleet["record"] if request.fleet else None,
            is_briefed=True,
        )
        try:
            return _Rollout(request, prepared, recording, console, beside, stop).run()
        except RunbookError as error:
            if request.mode is Mode.APPLY:
                error.now = f"the run has stopped, and may have made changes. Its record is {recording.directory}"
            raise


def rollout(
    site_file: Path, *, parameters: Mapping[str, Any] | None = None, verbose: bool = True, **fields: Any
) -> Finished:
    """Run a rollout from Python: build a `RolloutRequest` from the arguments, and `run` it.

    In the directory `notebooks/`, `site_file` and `notebooks` may be relative to its parent.
    """
    if "notebooks" in fields:
        fields["notebooks"] = from_notebook(fields["notebooks"])
    site_file = from_notebook(site_file)
    return run(RolloutRequest(site_file, parameters=parameters or {}, verbose=verbose, **fields))


@dataclass(frozen=True)
class _Rollout:
    """A running rollout: it starts the kernels, answers their questions, and closes the record.

    recording: the open record and, in an apply, the lock of the cluster.
    beside: the notebooks that run concurrently, in the threads of `lanes`. Any other runs alone, after all before it.
    stop: the signals that have arrived, such as Ctrl-C.
    facts: what chapters have read from the hosts, cached for the other chapters (`shared_facts.py`).
    """

    request: RolloutRequest
    prepared: Preparation
    recording: Recording
    console: Console
    beside: frozenset[Notebook]
    stop: interrupting.Stop
    lanes: Lanes = field(default_factory=Lanes)
    facts: FactStore[str, str] = field(default_factory=FactStore)

    @property
    def directory(self) -> Path:
        return self.recording.directory

    @cached_property
    def _chapters_sharing_facts(self) -> set[str]:
        """The numbers of the chapters that may use the cache `facts`: those that cannot change a host unnoticed.

        In an apply, these are the chapters whose code is as shipped with this package.
        """
        if self.request.operation or self.request.active_checks:
            return set()
        only_reads = self.request.mode is not Mode.APPLY
        notebooks = self.prepared.notebooks.items()
        return {notebook.number for notebook, nb in notebooks if only_reads or is_shipped(notebook, nb)}

    def run(self) -> Finished:
        """Run the notebooks, and return the result. The record is closed whatever happens."""
        try:
            if self.request.on_record is not None:
                self.request.on_record()
            for note in self.prepared.notes:
                self.recording.note(note)
            with self._show_progress() as listener, self._serve_kernels(listener) as variables:
                self.recording.show = lambda text: None  # the display shows new entries of the journal
                status = self._run_until_stopped(listener, variables)
            self.stop.hold()
            left_out = [] if self.request.operation else note_left_out(self.prepared.site, self.recording)
        finally:
            self.stop.hold()  # closing the record must not be interrupted
            self._close_record()
        history = self.recording.history
        return Finished(self.directory, history, status or EXIT_STATUSES.get(history.outcome, 0), left_out)

    def _close_record(self) -> None:
        """Close the record. Raises RecordError if that fails, as on a full disk.

        The usual final report is then not printed, so this first prints the changes and failures from the journal.
        """
        try:
            self.recording.close()
        except RecordError:
            with contextlib.suppress(RecordError):  # the first error is the one to report
                shown = ShownRecord(self.directory, record.history_of(self.directory))
                for text in fitted([*changes.lines(shown), *failures.lines(shown)], self.console.width):
                    self.console.print(text, soft_wrap=True)
            raise

    def _show_progress(self) -> contextlib.AbstractContextManager[progress.ProgressServer]:
        """Return a context manager that shows the progress of the run on the console, and yields its server."""
        return progress.shown(
            self.directory / journal.NAME,
            self.console,
            hosts=[host.name for host in self.prepared.site.hosts],
            beside={notebook.number for notebook in self.beside},
            verbose=self.request.verbose,
        )

    def _serve_kernels(self, listener: progress.ProgressServer) -> contextlib.AbstractContextManager[dict[str, str]]:
        """Return a context manager that answers the kernels' requests, and yields the variables by which they connect.

        A kernel asks for its `Terms` (approvals and options), for a check of the lock, for cached facts, and for the
        operator's answer at a gate.
        """
        person = None
        if self.request.approving.asked and terminal.is_present():
            person = terminal.Terminal(self.console, sys.stdin.fileno(), listener.paused, listener.pulse.beat)

        notebooks = self.prepared.notebooks.items()
        without_switch = {notebook.number for notebook, nb in notebooks if "approve_all" not in parameters_of(nb)}

        def hand_out_terms(chapter: str) -> Terms:
            """Mark a chapter as started in `lanes`, and return the approvals and options that apply to it."""
            self.lanes.opened(chapter)  # a kernel asks right after it has recorded the start of its chapter
            consent = self.request.approving.consent(chapter)
            if plan := self.request.approving.plan or self.request.earlier_plan:
                consent = replace(consent, limit=current_limit(plan, self.recording.directory))
            return replace(
                self.prepared.terms,
                consent=consent,
                terminal=person is not None,
                active_checks=self.request.active_checks,
                shares_facts=chapter in self._chapters_sharing_facts,
                rolls_back=self.request.rolls_back,
                approves_all=self.request.yes and chapter in without_switch,
            )

        def is_stopping() -> bool:
            return self.stop.reason() is not None

        check_lock = self.recording.check_lock
        return supervising(hand_out_terms, check_lock, person, self.request.choices, self.facts, is_stopping)

    def _run_until_stopped(self, listener: progress.ProgressServer, variables: Mapping[str, str]) -> int:
        """Run the chapters. If a signal, a lost lock or an unexpected error stops them, write that to the journal.

        Returns 128 plus the number of the signal, otherwise 0. Only an unexpected error is raised again.
        """
        try:
            self._run_chapters(listener, {**variables, progress.VARIABLE: listener.address})
            self.stop.raise_if_requested()
        except Interrupted as interrupted:
            self._record_event(event="stopped", reason=str(interrupted), interrupted=True)
            return 128 + interrupted.signal
        except (LockHeld, LockUnavailable) as error:
            self._record_event(event="stopped", reason=error.message)
        except Exception as error:  # unexpected: recorded, and shown with its traceback
            self._record_event(event="stopped", reason=f"{type(error).__name__}: {error}")
            raise
        return 0

    def _run_chapters(self, listener: progress.ProgressServer, variables: Mapping[str, str]) -> None:
        """Run each notebook in its own kernel, in order; those in `beside` concurrently. An apply ends at a failure.

        The lock is renewed between chapters. Raises Interrupted after a signal, LockHeld and LockUnavailable.
        """
        notebooks = self.prepared.notebooks
        with (
            contextlib.closing(progress.Channel(listener.address)) as channel,
            contextlib.ExitStack() as stack,
            self.lanes,
        ):
            kernels = (
                stack.enter_context(contextlib.closing(self._start_kernel(item, variables))) for item in notebooks
            )
            next_kernel = None
            for position, (notebook, nb) in enumerate(notebooks.items()):
                self.lanes.wait(for_all=notebook not in self.beside)
                self.stop.raise_if_requested()
                if position:
                    self.recording.check_lock()
                channel.send({"event": "progress", "host": notebook.number, "step": f"starting {notebook.name}"})
                kernel = next_kernel or next(kernels)
                kernel.wait()
                next_kernel = next(kernels, None)  # starts while this chapter runs
                if notebook in self.beside:
                    pulse = listener.pulse_of(notebook.number)
                    self.lanes.start(notebook.number, partial(self._run_chapter, notebook, nb, kernel, pulse))
                    continue
                is_apply = self.request.mode is Mode.APPLY
                with self.stop.passed_to(kernel if is_apply else None):  # that kernel then stops at a safe point
                    outcome = self._run_chapter(notebook, nb, kernel, listener.pulse)
                if notebook.number not in self._chapters_sharing_facts:
                    self.facts.empty()
                if outcome.is_failure and is_apply:
                    break
            self.lanes.wait(for_all=True)

    def _start_kernel(self, notebook: Notebook, variables: Mapping[str, str]) -> NotebookKernel:
        """Start the kernel of a chapter. `variables` are the addresses at which it reaches this process."""
        environment = {**settings.environment(), **variables, record.VARIABLE: str(self.directory.absolute())}
        environment[own.VARIABLE] = str(own.beside(notebook.path.parent))
        environment |= self.prepared.scopes[notebook].environment()
        if self.recording.lock is not None:
            environment |= self.recording.lock.environment()
        return NotebookKernel(KERNEL, environment, str(self.directory / notebook.path.name), self.request.server)

    def _run_chapter(self, notebook: Notebook, nb: NotebookNode, kernel: NotebookKernel, pulse: Pulse) -> Outcome:
        """Execute the notebook `nb` in `kernel`, save it in the record with a banner, and return the chapter's outcome.

        If the kernel did not record the end of the chapter, this does. `pulse` has the signs of life that restart the
        timeout of a cell. Raises RecordError and Interrupted.
        """
        output = self.directory / notebook.path.name
        if self.request.resumed is not None:
            self.request.resumed.set_aside(output.name)
        entries = journal.Tail(self.directory / journal.NAME)
        starts = [entry for entry in entries.read() if entry["event"] in ("record_opened", "attempt_started")]
        parameter_cells.bind_to_record(nb, record.name_of(self.directory))
        reason = None
        has_timed_out = False
        try:
            RunbookEngine.execute_notebook(
                nb,
                KERNEL,
                str(output),
                progress_bar=False,
                execution_timeout=self.request.cell_timeout,
                kernel=kernel,
                pulse=pulse,
                halted=lambda: self.lanes.halted() or self.stop.reason_to_abort(),
                stopping=self.stop.reason,
            )
        except (CellTimeoutError, RuntimeError, NoSuchKernel) as error:
            reason = str(error)  # the notebook's metadata are more precise if a cell was run
            has_timed_out = isinstance(error, CellTimeoutError)
        except (RecordError, Interrupted) as error:
            reason = error.message if isinstance(error, RecordError) else str(error)
            raise
        finally:
            chapter = self._read_chapter_history(notebook, entries)
            if not chapter.finished:
                interruption = None if has_timed_out else self._find_interruption(chapter)
                chapter.set_interruption(interruption)
                stopped = nb.metadata.papermill.get("stopped", reason)
                self._record_chapter_end(chapter, stopped, is_cut=reason is not None)
            selection = self.prepared.scopes[notebook].selection()
            _insert_banner(nb, self.directory, History.of(starts), chapter, selection)
            files.replace(output, serialize(nb))
        return chapter.outcome

    def _read_chapter_history(self, notebook: Notebook, entries: journal.Tail) -> ChapterHistory:
        """Consume the new `entries` of the journal, and return the chapter's history; an empty one if it wrote none."""
        ran_alone = notebook not in self.beside
        history = History(format=record.FORMAT)  # the entry that names the format lies before this chapter
        history.extend(entry for entry in entries.read() if ran_alone or entry.get("chapter") == notebook.number)
        if history.chapters:
            return history.chapters[-1]
        return ChapterHistory(notebook.number, notebook.name)

    def _find_interruption(self, chapter: ChapterHistory) -> str | None:
        """Return why an unfinished chapter stopped cleanly, such as "interrupted by SIGINT"; None if it did not."""
        may_have_changes = self.request.mode is Mode.APPLY and bool(chapter.sections)
        if may_have_changes and not chapter.interruption:  # only its kernel knows whether it reached a safe point
            return None
        return self.stop.reason() or chapter.interruption

    def _record_chapter_end(self, chapter: ChapterHistory, stopped: str | None, *, is_cut: bool) -> None:
        """Set the outcome and reason of a `chapter` whose kernel did not report its end, and write them to the journal.

        The outcome is `failed` if the error of its last section ended the notebook, otherwise `died`.
        stopped: why the execution of the notebook stopped, if that is known.
        is_cut: whether its last cell did not end, so that the files of a failed section may not have been rolled back.
        """
        chapter.conclude()
        last = chapter.last_section
        # In `plan` and `verify` a failed section does not end its notebook, but the error of an own cell does.
        was_only_shown = self.request.mode is not Mode.APPLY and last is not None and bool(last.number)
        if is_cut or was_only_shown:
            chapter.outcome = Outcome.DIED
        if chapter.outcome is Outcome.DIED:
            unfinished = "the notebook ended without the cell that finishes the chapter"
            chapter.reason = chapter.interruption or stopped or unfinished
            if last is not None and last.number and last.outcome is Outcome.DIED:
                chapter.reason = f"section {last.number}: {chapter.reason}"
        interruption = {"interruption": chapter.interruption} if chapter.interruption else {}
        self._record_event(
            event="chapter_finished",
            chapter=chapter.number,
            section=None,
            title=chapter.title,
            outcome=chapter.outcome,
            reason=chapter.reason,
            **interruption,
        )

    def _record_event(self, **event: Any) -> None:
        """Append an event to the journal, with secrets masked."""
        self.recording.journal.append(mask_event(event))


def _insert_banner(
    nb: NotebookNode, directory: Path, history: History, chapter: ChapterHistory, selection: Mapping[str, str]
) -> None:
    """Put the banner of a chapter at the top of its executed notebook. `history` need not have any chapter."""
    nb.cells.insert(0, nbformat.from_dict(banner.build_cell(directory, history, chapter, selection)))
