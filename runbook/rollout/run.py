"""A rollout: the notebooks of the chapters in order, each in its own kernel.

In mode `apply` the rollout ends at the first chapter that fails, because later chapters depend on it. `plan` and
`verify` run all chapters, several at a time where that is safe (`side_by_side.py`). Outcomes are read from the journal,
which the kernels write. If a kernel could not report the end of its chapter, because it was killed, timed out or
exited, the rollout records the end and the reason.
"""

from __future__ import annotations

import contextlib
import html
import itertools
import os
import signal
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from types import FrameType
from typing import Any

import nbformat
from jupyter_client.kernelspec import NoSuchKernel
from nbclient.exceptions import CellTimeoutError
from nbformat import NotebookNode
from rich.console import Console

from runbook import own, settings
from runbook.errors import LockHeld, LockUnavailable, ParameterError, Problem, RecordError
from runbook.outcomes import EXIT_STATUSES as EXIT_STATUSES
from runbook.outcomes import Outcome
from runbook.paths import upwards
from runbook.records import files, journal, record
from runbook.records.history import ChapterHistory, History
from runbook.records.summary import Summary
from runbook.remote.modes import Mode
from runbook.rollout import anchors, loaded, own_code, progress, signals, terminal
from runbook.rollout.approving import NOTHING, Approving
from runbook.rollout.engine import RunbookEngine
from runbook.rollout.finished import Finished as Finished
from runbook.rollout.fork_server import ForkServer
from runbook.rollout.interval import Span
from runbook.rollout.kernel import NotebookKernel
from runbook.rollout.last_plan import terminal_name
from runbook.rollout.left_out import apps_left_out
from runbook.rollout.masking import register_secrets, serialize
from runbook.rollout.notebooks import (
    KERNEL,
    Notebook,
    choose,
    further_sources,
    hashes,
    needs,
    notebook_of,
    notebooks_in,
    own_directories,
    sources,
)
from runbook.rollout.pulse import Pulse
from runbook.rollout.recording import Recording
from runbook.rollout.resuming import Resumption
from runbook.rollout.scope import EVERYTHING, Scope
from runbook.rollout.side_by_side import Lanes, independent
from runbook.rollout.supervision import Terms, supervising
from runbook.secrets import redact_data
from runbook.site import Site
from runbook.site.app_chapters import own_apps
from runbook.views.terminal import SafeConsole

CELL_TIMEOUT = 3600
"""Seconds for which a cell may give no sign of life (`Pulse`). Work that reports its progress may take any time."""


CLOSING = (
    "ending the chapter and closing the record; wait a moment. If you kill the process (SIGKILL), the next `runbook` "
    "command closes the record.\n"
)


class Interrupted(KeyboardInterrupt):
    """A signal ended the rollout. No `except Exception` catches it."""

    def __init__(self, number: int) -> None:
        self.signal = signal.Signals(number)
        super().__init__(f"interrupted by {self.signal.name}")


def rollout(
    site_file: Path,
    *,
    chapters: str | None = None,
    operation: str | None = None,
    parameters: Mapping[str, Any] | None = None,
    mode: Mode = Mode.PLAN,
    yes: bool = False,
    active_checks: bool = False,
    outputs: Path = Path("outputs"),
    notebooks: Path = Path("notebooks"),
    cell_timeout: int = CELL_TIMEOUT,
    scope: Scope = EVERYTHING,
    resumed: Resumption | None = None,
    server: ForkServer | None = None,
    console: Console | None = None,
    approving: Approving = NOTHING,
    retried: Mapping[str, Any] | None = None,
    verbose: bool = True,
    fleet: Mapping[str, Any] | None = None,
    sequential: bool = False,
    on_record: Callable[[], None] | None = None,
) -> Finished:
    """Run chapters on a site and leave a closed record. Must be called in the main thread.

    `chapters` is a list as in `notebooks.choose`. Without it, chapters about a role that no host has are left out.
    `operation` is the name of an operation to run instead, with its own `parameters`.
    `yes` approves all gates in advance, `approving` some. `active_checks` allows `verify` to run checks that write
    something temporary. `cell_timeout` is the seconds for which a cell may be silent. `scope` limits sections and
    hosts. `resumed` has the earlier attempts if the rollout is being resumed. `server` forks the kernels if it can.
    Progress is shown on `console`, by default on standard error; unless `verbose`, only chapters, changes and
    problems. `retried` names the `record` of `--retry-failed`, and what this rollout leaves `unfinished`.
    `fleet` is recorded for a site of a fleet run, and names the new `record`.
    `on_record` is called when the record exists, before the first chapter. If it raises an error, no chapter runs.
    `sequential` runs one chapter at a time also where several may run side by side (`side_by_side.independent`).

    Raises, before anything is changed, ParameterError (parameter file, chapters, a notebook without a cell for the
    parameters, a secret that cannot be resolved, files that changed since the reviewed plan),
    LockHeld and LockUnavailable. A failed chapter raises nothing: see
    `Finished`. SIGINT, SIGTERM and SIGHUP end the kernel and close the record; the status is then 128 plus the signal's
    number.
    """
    site = Site.load(upwards(site_file))
    scope.validate(site)
    own.use(own.beside(upwards(notebooks)))
    if operation is not None:
        present: Sequence[Notebook] = ()
        in_scope = {notebook_of(upwards(notebooks), operation): Span()}
    else:
        present = notebooks_in(upwards(notebooks))
        among = choose(present, chapters)
        in_scope = scope.spans(present, resumed.notebooks(among) if resumed else among)
    chosen = [notebook for notebook in in_scope if resumed is None or not resumed.is_completed(notebook.number)]
    values = {"site_file": str(site_file), "mode": mode.value, "yes": yes, **(parameters or {})}
    prepared = {notebook: notebook.prepare(values, {"active_checks": active_checks}) for notebook in chosen}
    idle = _idle(site, prepared)
    if idle and resumed is None and (chapters is not None or len(idle) == len(prepared)):
        raise ParameterError(itertools.chain.from_iterable(idle.values()))
    prepared = {notebook: nb for notebook, nb in prepared.items() if notebook not in idle}
    if resumed is None:
        scope.refuse_unconcerned(site, map(needs, prepared.values()))
    approving.validate(prepared.values(), site.own_gates)
    numbers = {notebook.number for notebook in prepared}
    deploys = not numbers.isdisjoint(own_apps(site).values())
    site.check_secrets(numbers | {"4"} if deploys else numbers)  # the secrets of all apps count as those of chapter 4
    own_code.validate(site, prepared, parameters or {})
    register_secrets(site)

    console = console or SafeConsole(stderr=True)

    def show(text: str) -> None:
        console.print(text, markup=False, highlight=False, soft_wrap=True)

    options: dict[str, Any] = {
        "chapters": chapters,
        "yes": yes,
        "active_checks": active_checks,
        "cell_timeout": cell_timeout,
        **approving.options(),
        **({"sequential": True} if sequential else {}),
    }
    if operation is not None:
        options |= {"operation": operation, "parameters": dict(parameters or {})}
    basic = sources(upwards(site_file), list(in_scope), parameters or {}, site.app_paths)
    paths = basic | further_sources(site, list(in_scope))
    digests = hashes(paths)
    inputs: dict[str, Any] = {
        "site_file": str(upwards(site_file).absolute()),
        "options": {**options, "notebooks": str(upwards(notebooks).absolute()), **scope.options()},
        "sources": digests,
        "route_hashes": loaded.route_hashes(site),
        "terminal": terminal_name(),
        "selection": {
            "chapters": [notebook.number for notebook in in_scope if notebook not in idle],
            "unselected": [notebook.number for notebook in present if notebook not in in_scope],
        },
        **({"retried": dict(retried)} if retried else {}),
        **({"fleet": dict(fleet)} if fleet else {}),
    }
    if approving.plan is not None:
        approving.plan.refuse_changes(paths, digests, paths.keys() - basic.keys())
        approving.plan.refuse_other_routes(site)
        inputs["plan"] = approving.plan.link()
    read_again = {paths[name]: digest for name, digest in digests.items() if paths[name].suffix != ".ipynb"}
    terms = Terms.of(site, read_again, own_directories(list(in_scope)))
    notes = anchors.compare(site, outputs)
    if resumed is None:
        notes += [f"{chapter.number} {chapter.name} is left out: {lacks[0].message}" for chapter, lacks in idle.items()]
    else:  # the first attempt noted the chapters that are left out
        inputs |= resumed.entry(site)
        notes += resumed.notes
    scopes = {notebook: replace(scope, span=in_scope[notebook]) for notebook in prepared}
    beside = frozenset() if sequential else independent(site, prepared, mode, active_checks=active_checks)
    with _signals():
        directory, name = resumed.directory if resumed else None, fleet["record"] if fleet else None
        recording = Recording.open(site, mode, outputs, show, resumed=directory, inputs=inputs, name=name)
        running = _Rollout(
            recording, mode, cell_timeout, console, scopes, resumed, server, approving, terms, verbose, beside
        )
        return running.run(prepared, notes, site if operation is None else None, on_record)


@dataclass(frozen=True)
class _Rollout:
    """A running rollout. `terms` are those that all its chapters share.

    `beside` has the notebooks that run in `lanes`. Any other one runs alone, after all that come before it.
    """

    recording: Recording
    mode: Mode
    cell_timeout: int
    console: Console
    scopes: Mapping[Notebook, Scope]
    resumed: Resumption | None
    server: ForkServer | None
    approving: Approving
    terms: Terms
    verbose: bool
    beside: frozenset[Notebook] = frozenset()
    lanes: Lanes = field(default_factory=Lanes)

    @property
    def directory(self) -> Path:
        return self.recording.directory

    def run(
        self,
        prepared: Mapping[Notebook, NotebookNode],
        notes: Sequence[str],
        site: Site | None = None,
        on_record: Callable[[], None] | None = None,
    ) -> Finished:
        """Run the notebooks and close the record, whatever happens. With `site`, name its apps that were left out."""
        try:
            if on_record is not None:
                on_record()
            for note in notes:
                self.recording.note(note)
            numbers = {notebook.number for notebook in self.beside}
            describe = self._describing(is_operation=site is None)
            with (
                progress.shown(self.directory / journal.NAME, self.console, describe, numbers) as listener,
                self._supervising(listener) as variables,
            ):
                self.recording.show = lambda text: None  # the display shows new entries of the journal
                status = self._run_until_stopped(prepared, listener, variables)
            _hold_signals()
            left_out = self._note_apps_left_out(site) if site else []
        finally:
            _hold_signals()  # closing the record must not be interrupted
            self.recording.close()
        history = self.recording.history
        return Finished(self.directory, history, status or EXIT_STATUSES.get(history.outcome, 0), left_out)

    def _describing(self, *, is_operation: bool) -> progress.Describe:
        if self.verbose:
            return progress.line_of
        return partial(progress.operation_line_of if is_operation else progress.brief_line_of, mode=self.mode)

    def _note_apps_left_out(self, site: Site) -> list[str]:
        lines = apps_left_out(site, record.history_of(self.directory)) if own_apps(site) else []
        for line in lines:
            self.recording.note(line)
        return lines

    def _supervising(self, listener: progress.ProgressServer) -> contextlib.AbstractContextManager[dict[str, str]]:
        """Answer the questions of the kernels: for their terms, for the lock, and at gates."""
        person = None
        if self.approving.asked and terminal.is_present():
            person = terminal.Terminal(self.console, sys.stdin.fileno(), listener.paused, listener.pulse.beat)

        def terms(chapter: str) -> Terms:
            self.lanes.opened(chapter)  # a kernel asks right after it has recorded the start of its chapter
            return replace(self.terms, consent=self.approving.consent(chapter), terminal=person is not None)

        return supervising(terms, self.recording.check_lock, person)

    def _run_until_stopped(
        self, prepared: Mapping[Notebook, NotebookNode], listener: progress.ProgressServer, variables: Mapping[str, str]
    ) -> int:
        """Run the notebooks, and record what stops them. Return the exit status for a signal, otherwise 0."""
        try:
            self._run_chapters(prepared, listener, {**variables, progress.VARIABLE: listener.address})
        except Interrupted as interrupted:
            self._record(event="stopped", reason=str(interrupted))
            return 128 + interrupted.signal
        except (LockHeld, LockUnavailable) as error:
            self._record(event="stopped", reason=error.message)
        except Exception as error:  # unexpected: recorded, and shown with its traceback
            self._record(event="stopped", reason=f"{type(error).__name__}: {error}")
            raise
        return 0

    def _run_chapters(
        self, prepared: Mapping[Notebook, NotebookNode], listener: progress.ProgressServer, variables: Mapping[str, str]
    ) -> None:
        with (
            contextlib.closing(progress.Channel(listener.address)) as channel,
            contextlib.ExitStack() as stack,
            self.lanes,
        ):
            kernels = (stack.enter_context(contextlib.closing(self._kernel(item, variables))) for item in prepared)
            following = None
            for position, (notebook, nb) in enumerate(prepared.items()):
                self.lanes.wait(for_all=notebook not in self.beside)
                if position:
                    self.recording.renew_lock()
                channel.send({"event": "progress", "host": notebook.number, "step": f"starting {notebook.name}"})
                kernel = following or next(kernels)
                kernel.wait()
                following = next(kernels, None)  # starts while this chapter runs
                if notebook in self.beside:
                    pulse = listener.pulse_of(notebook.number)
                    self.lanes.start(notebook.number, partial(self._run_chapter, notebook, nb, kernel, pulse))
                elif self._run_chapter(notebook, nb, kernel, listener.pulse).is_failure and self.mode is Mode.APPLY:
                    break
            self.lanes.wait(for_all=True)

    def _kernel(self, notebook: Notebook, variables: Mapping[str, str]) -> NotebookKernel:
        """Start the kernel of a chapter. `variables` are the addresses at which it reaches this process."""
        scope = self.scopes[notebook]
        scope = self.resumed.scope(scope, notebook.number) if self.resumed else scope
        environment = {**settings.environment(), **variables, record.VARIABLE: str(self.directory.absolute())}
        environment[own.VARIABLE] = str(own.beside(notebook.path.parent))
        environment |= replace(scope, notebook=notebook.number).environment()
        if self.recording.lock is not None:
            environment |= self.recording.lock.environment()
        return NotebookKernel(KERNEL, environment, str(self.directory / notebook.path.name), self.server)

    def _run_chapter(self, notebook: Notebook, nb: NotebookNode, kernel: NotebookKernel, pulse: Pulse) -> Outcome:
        output = self.directory / notebook.path.name
        if self.resumed is not None:
            self.resumed.set_aside(output.name)
        entries = journal.Tail(self.directory / journal.NAME)
        entries.read()  # skip the entries before this chapter
        reason = None
        try:
            RunbookEngine.execute_notebook(
                nb,
                KERNEL,
                str(output),
                progress_bar=False,
                execution_timeout=self.cell_timeout,
                kernel=kernel,
                pulse=pulse,
                halted=self.lanes.halted,
            )
        except (CellTimeoutError, RuntimeError, NoSuchKernel) as error:
            reason = str(error)  # the notebook's metadata are more precise if a cell was run
        except (RecordError, Interrupted) as error:
            reason = error.message if isinstance(error, RecordError) else str(error)
            raise
        finally:
            alone = notebook not in self.beside
            history = History.of(entry for entry in entries.read() if alone or entry.get("chapter") == notebook.number)
            chapter = history.chapters[-1] if history.chapters else ChapterHistory(notebook.number, notebook.name)
            if not chapter.finished:
                self._conclude(chapter, nb.metadata.papermill.get("stopped", reason))
            _insert_banner(nb, chapter, self.scopes[notebook].selection())
            files.replace(output, serialize(nb))
        return chapter.outcome

    def _conclude(self, chapter: ChapterHistory, stopped: str | None) -> None:
        """Record the end of a chapter whose kernel did not do so."""
        chapter.conclude()
        if self.mode is not Mode.APPLY:  # a failed section does not end a notebook in these modes
            chapter.outcome = Outcome.DIED
        if chapter.outcome is Outcome.DIED:
            chapter.reason = stopped or "the notebook ended without the cell that finishes the chapter"
        self._record(
            event="chapter_finished",
            chapter=chapter.number,
            section=None,
            title=chapter.title,
            outcome=chapter.outcome,
            reason=chapter.reason,
        )

    def _record(self, **event: Any) -> None:
        self.recording.journal.append(redact_data(event))


def _idle(site: Site, prepared: Mapping[Notebook, NotebookNode]) -> dict[Notebook, list[Problem]]:
    """Return the chapters that need a role that no host has, each with a problem for every missing role."""
    idle = {notebook: site.lacking(notebook.number, needs(nb)) for notebook, nb in prepared.items()}
    return {notebook: problems for notebook, problems in idle.items() if problems}


def _insert_banner(nb: NotebookNode, chapter: ChapterHistory, selection: Mapping[str, str]) -> None:
    """Put the outcome of the chapter and its scope at the top of its executed notebook."""
    kinds = {Outcome.FAILED: "danger", Outcome.DIED: "danger", Outcome.DRIFT: "warning", Outcome.SKIPPED: "info"}
    kind = kinds.get(chapter.outcome, "success")
    lines = filter(None, [chapter.reason, *Summary(chapter, Path(), selection).limits()])
    reason = "".join(f"<br>{html.escape(line)}" for line in lines)
    text = f'<div class="alert alert-{kind}"><b>Chapter {chapter.number}: {chapter.outcome}</b>{reason}</div>'
    nb.cells.insert(0, nbformat.v4.new_markdown_cell(text, metadata={"tags": ["runbook-outcome"]}))


@contextlib.contextmanager
def _signals() -> Iterator[None]:
    """Raise Interrupted for the first signal. Later signals only print that the record is being closed."""

    def interrupt(number: int, frame: FrameType | None) -> None:
        _hold_signals()
        raise Interrupted(number)

    handlers = signals.handle(interrupt)
    try:
        yield
    finally:
        for number, handler in handlers.items():
            signal.signal(number, handler)


def _hold_signals() -> None:
    """Answer signals with a message instead of ending this process."""

    def explain(number: int, frame: FrameType | None) -> None:
        os.write(2, CLOSING.encode())  # print() may fail in a handler: the signal may have interrupted a print()

    signals.handle(explain)
