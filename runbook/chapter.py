"""A chapter of the runbook on one site: what a notebook opens, and how its sections are recorded.

Each service defines a subclass of `Chapter`; its notebook calls `open()` in its second cell, one method per cell after
that, and `finish()` in the last. The outcome is derived from the steps and checks of the sections, as recorded in the
journal, never from what the program that runs the notebook (such as papermill) reports.
"""

from __future__ import annotations

import inspect
import os
import sys
import threading
import time
import traceback
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from datetime import UTC, datetime
from functools import wraps
from pathlib import Path
from typing import TYPE_CHECKING, Any, ClassVar, Concatenate, ParamSpec, Self, TypeVar, cast

from IPython.core.getipython import get_ipython
from IPython.display import clear_output, display

from runbook import events, outcomes, output
from runbook._released import OpensParameterFile
from runbook._util import exit_handlers
from runbook._util.hashing import sha256
from runbook._util.interactive import is_batch, is_interactive
from runbook._util.names import unknown
from runbook._util.paths import from_notebook, upwards
from runbook._util.stdio import print_note
from runbook._util.wording import chapter_heading
from runbook.errors import (
    RERUN,
    ApplyFailed,
    ChapterFailed,
    CheckFailed,
    DriftFound,
    ParameterError,
    Problem,
    RecordError,
    RunbookError,
)
from runbook.facts.cache import cache
from runbook.live.view import LiveView
from runbook.outcomes import Outcome
from runbook.records import record
from runbook.records.failure_parts import failure_parts
from runbook.records.history import ChapterHistory, SectionHistory, last_runs
from runbook.records.process import ProcessIdentity
from runbook.records.summary import Summary
from runbook.remote import changing
from runbook.remote.checks import CheckOutcome, CheckResult, check
from runbook.remote.engine.choices import Choices
from runbook.remote.first_pass import require_fresh_facts, with_first_pass
from runbook.remote.modes import Mode
from runbook.remote.results import ApplyResult
from runbook.remote.ssh import routes
from runbook.rollout import outline
from runbook.rollout.progress import Channel
from runbook.rollout.recording import Recording
from runbook.rollout.resuming.scope import Scope
from runbook.rollout.shared_facts import SharedFacts
from runbook.rollout.supervision import Supervisor, Terms
from runbook.secrets import redact
from runbook.site import HostParameters, Role, Site
from runbook.site.arguments import NOTEBOOK, OperationArguments, validated
from runbook.site.own import sections_of
from runbook.site.schema import Parameters
from runbook.steps import api
from runbook.workspace import chapters, shipped_sections

if TYPE_CHECKING:
    from runbook.causes import Area
    from runbook.findings import Findings
    from runbook.remote.hosts import Hosts

RENEWAL = 30.0
"""Seconds between two attempts to take the lock in ZooKeeper while the ensemble does not answer."""
REMOVE_DRIFT = "review the differences, then run in mode apply: it removes all but foreign settings"


class ChapterMisused(RuntimeError):
    """The methods of a chapter were called in an order that it does not allow. Ends the chapter in every mode."""

    def _render_traceback_(self) -> list[str]:
        """Return what IPython shows instead of a traceback: running a cell again after the last one is no bug."""
        return [f"{type(self).__name__}: {self}"]


ChapterT = TypeVar("ChapterT", bound="Chapter")
Arguments = ParamSpec("Arguments")
Result = TypeVar("Result")
_Method = Callable[Concatenate[ChapterT, Arguments], Result]


def section(
    number: str | Callable[..., str], title: str
) -> Callable[[_Method[ChapterT, Arguments, Result]], _Method[ChapterT, Arguments, Result]]:
    """Declare a method of a chapter as section `number` of the document.

    `title` may refer to the site and to the method's arguments: "Scale to {instances} instances". `number` may be a
    function that returns it for the method's arguments.

    The section's events are recorded under its number. If steps fail on some hosts in `verify` mode, the section fails,
    but the method returns the results of all hosts. Other failures of steps and checks get the chapter's diagnosis
    (`explain_failure`). In `apply` mode an error is raised; in `plan` and `verify` mode it is shown, and the method
    returns None. It also returns None, without running, if the section is outside the range of the rollout or was
    completed in an earlier attempt.
    """

    def decorate(method: _Method[ChapterT, Arguments, Result]) -> _Method[ChapterT, Arguments, Result]:
        signature = inspect.signature(method)

        @wraps(method)
        def run(chapter: ChapterT, /, *args: Arguments.args, **kwargs: Arguments.kwargs) -> Result:
            bound = signature.bind(chapter, *args, **kwargs)
            bound.apply_defaults()
            _, *names = bound.arguments
            values = {name: bound.arguments[name] for name in names}
            key = number if isinstance(number, str) else number(**values)
            name = title.format(site=chapter.site, **values)

            identity = sha256(redact(f"{method.__name__}{values!r}").encode())[:12]

            def call() -> Result:
                try:
                    return method(chapter, *args, **kwargs)
                except (ApplyFailed, CheckFailed) as error:
                    if chapter.mode is Mode.VERIFY and isinstance(error.result, ApplyResult):
                        return cast(Result, error.result)
                    require_fresh_facts()
                    if not (findings := chapter._diagnose(key, error)):
                        raise
                    display(findings)
                    raise error.explained(findings, RERUN) from error

            if chapter._is_included:
                return call()
            if chapter._skip(key, name, identity):
                return cast(Result, None)
            with chapter.section(key, name, identity) as history, LiveView(chapter.mode) as view:
                chapter._read_ahead()
                if chapter.number.isdecimal():
                    result = chapter._using_kept_facts(call)
                else:
                    result = _with_result(chapter.site, name, call)
                if chapter.mode is Mode.VERIFY and history.worst is Outcome.FAILED:
                    chapter._report_causes()
                return view.returns(result)

        setattr(run, outline.ATTRIBUTE, number)
        return run

    return decorate


def _with_result(site: Site, title: str, call: Callable[[], Result]) -> Result:
    """Run a section of an operation, and record what it returns, or the drift that it finds."""
    from runbook.records import results  # these import pandas and nbformat, which some chapters do without
    from runbook.rollout.masking import register_secrets

    register_secrets(site)
    try:
        result = call()
    except DriftFound as drift:
        results.record(title, drift.result)
        raise
    results.record(title, result)
    return result


class Chapter(metaclass=OpensParameterFile):
    """One chapter on one site, in one mode. Notebooks create it with `open()`.

    Subclasses set `number` and `title` as in the document. `needs` names the roles without which the chapter has
    nothing to do, `parameters` the parameters that its notebook accepts.
    """

    number: ClassVar[str]
    title: ClassVar[str]
    needs: ClassVar[tuple[Role, ...]] = ()
    areas: ClassVar[tuple[Area, ...]] = ()
    """Where the cause may lie if a section fails. The rules of these areas explain the failure."""
    parameters: ClassVar[frozenset[str]] = frozenset({"site_file", "mode", "yes"})
    Arguments: ClassVar[type[Parameters]] = OperationArguments
    """The model of what an operation accepts besides `parameters`. `configure` keeps an instance as `arguments`."""
    arguments: Any
    takes_lock: ClassVar[bool] = True
    """Whether the chapter holds the lock of the cluster, in mode `apply`, for as long as it is open."""
    ends_with_error: ClassVar[bool] = True
    """Whether a section that fails in mode `apply` ends a notebook that runs in batch."""

    current: ClassVar[Chapter | None] = None
    """The open chapter of this process. Opening another one, as rerunning a cell does, closes it."""

    def __init__(self, site: Site, mode: Mode = Mode.PLAN, *, yes: bool = False, active_checks: bool = False) -> None:
        self.site = site
        self.mode = mode
        self.yes = yes
        self.active_checks = active_checks
        self.directory = Path()
        """The directory of the record, once the chapter is open."""
        self.choices = Choices()
        """What a reviewed plan or an earlier attempt has resolved, and this run must not resolve again."""
        self._sections: list[SectionHistory] = []
        self._called: list[str] = []  # the numbers of all calls, also of those that were not run
        self._outside: list[str] = []
        self._running: SectionHistory | None = None
        self._adding = threading.Lock()
        self._hosts: Hosts | None = None
        self._scope = Scope.of_environment()
        self._completed = list(self._scope.completed)  # each entry skips one call
        self._supervisor = Supervisor.of_environment()
        self._terms = Terms()
        self._shared_facts: SharedFacts | None = None
        self._values: dict[str, Any] = {}
        self._is_included = False
        self._has_sought_causes = False
        self._reachable = site  # an operation adds the hosts that leave the site

    @classmethod
    def open(
        cls,
        site_file: str | Path,
        mode: str = Mode.PLAN,
        yes: bool = False,
        active_checks: bool = False,
        **arguments: Any,
    ) -> Self:
        """Open the chapter on the site that a parameter file describes.

        In `notebooks/`, `site_file` may be relative to its parent. `mode` is `plan`, `apply` or `verify`; `yes`
        approves all gates; `active_checks` allows checks in `verify` mode to write something temporary (`may_act`),
        and makes an apply repeat its drills (`repeats_drills`).
        `arguments` are the parameters of an operation, as its class `Arguments` describes them.

        The environment variable RUNBOOK_RECORD names the record to continue. Without it a new record is begun in
        `outputs/`, and its path is printed. In mode `apply` the chapter holds the lock of the cluster until `finish()`,
        unless the rollout that runs the chapter holds it.

        Raises ParameterError for a refused parameter file, a missing role, a secret that cannot be resolved, an invalid
        mode, and, under papermill, a parameter that the notebook does not have; LockHeld and LockUnavailable, before
        a record is begun; RecordError if the journal cannot be written; and what `examine_site` raises.
        """
        if problems := cls._problems(mode, yes, active_checks, arguments):
            raise ParameterError(problems)
        site = Site.load(from_notebook(site_file))
        if missing := site.lacking(cls.number, cls.needs):
            raise ParameterError(missing)
        site.check_secrets({cls.number})
        for declared in sections_of(cls):
            declared.of(site)
        chapter = cls(site, Mode(mode), yes=yes, active_checks=active_checks)
        if chapter._supervisor is not None:
            chapter.choices = chapter._supervisor.choices(cls.number)
        chapter.configure(**arguments)
        chapter._begin()
        return chapter

    def configure(self, *values: Any, **given: Any) -> None:
        """Validate and keep the arguments of an operation, without contacting a host. Raises ParameterError.

        `values` are in the order of the fields of `Arguments`. Extend it for checks that the model cannot make.
        """
        names = list(self.Arguments.model_fields)[: len(values)]
        self.arguments = validated(self.Arguments, dict(**dict(zip(names, values, strict=True)), **given), self.site)

    @classmethod
    def included(cls, hosts: Hosts) -> Self:
        """Return the chapter on these hosts, for use inside a section of another, open chapter.

        Its methods open no sections of their own: their steps and checks belong to the section that calls them.
        """
        chapter = cls(hosts.site, hosts.mode)
        chapter._hosts, chapter._is_included = hosts, True
        chapter._examine()
        return chapter

    def _begin(self) -> None:
        """Take the lock, open the record and its journal, and examine the prerequisites."""
        if Chapter.current is not None:
            Chapter.current._abandon()
        output.keep_all()
        self._opened_at = time.monotonic()
        continued = Path(os.environ[record.VARIABLE]) if record.VARIABLE in os.environ else None
        workspace = chapters(continued) if continued and is_interactive() else None
        self._recording = Recording.open(
            self.site,
            self.mode,
            upwards("outputs"),
            print_note,
            continued=continued,
            takes_lock=self.takes_lock,
            chapter=f"{self.number} {self.title}",
        )
        self.directory = self._recording.directory
        if continued is None:
            print(f"record: {self.directory}")
        self._channel = Channel.of_environment()
        self._unsubscribe = events.subscribe(self._observe)
        Chapter.current, Scope.of_open_chapter = self, self._scope
        exit_handlers.register(self.close)
        more = {"again": True} if workspace and workspace.was_run(self.number) else {}
        process = ProcessIdentity.here().row()
        events.emit(event="chapter_started", title=self.title, mode=self.mode, process=process, **more)
        try:
            if workspace and (note := workspace.missing_before(self.number, self.mode)):
                self._recording.note(note)
            if self._supervisor is not None:
                self._terms = self._supervisor.terms(self.number)
                self._terms.refuse_edits(self.site)
            self._keep_facts()
            self._examine()
        except Exception as error:
            if isinstance(error, RunbookError):
                self._record_end(Outcome.FAILED, reason=str(error))
            self.close()
            raise

    def __repr__(self) -> str:
        effect = {
            Mode.PLAN: "shows every difference and changes nothing",
            Mode.APPLY: "removes the differences",
            Mode.VERIFY: "reports differences as drift and changes nothing",
        }[self.mode]
        name = chapter_heading(self.number, self.title)
        return f"{name} on {self.site.name} ({self.site.file}), mode {self.mode}: {effect}"

    @property
    def may_act(self) -> bool:
        """Whether a check may write something temporary, such as a znode or a log line.

        It may in apply mode, in verify mode only with `active_checks`, and never in a plan. A claim that cannot be
        evaluated otherwise returns `CheckOutcome.not_evaluated`.
        """
        return self.mode is Mode.APPLY or (self.mode is Mode.VERIFY and self.active_checks)

    @property
    def repeats_drills(self) -> bool:
        """Whether drills that have passed are due again: with `active_checks`, and as a part of an operation."""
        is_requested = self.active_checks or self._terms.active_checks or self._is_included
        return is_requested and self.mode is not Mode.VERIFY

    def hosts(self, role: str | None = None) -> Hosts:
        """Return the hosts with a role, or all hosts. Their connections stay open until `finish()`."""
        if self._hosts is None:
            from runbook.remote.engine.guarding import rules_of
            from runbook.remote.engine.undo_log import UndoLog
            from runbook.remote.hosts import Hosts  # a chapter that only uses HTTP need not load the engine

            hosts = Hosts.of(self._reachable, mode=self.mode, yes=self.yes)
            terminal = self._supervisor.ask if self._supervisor and self._terms.terminal else None
            approval = replace(hosts.approval, consent=self._terms.consent, terminal=terminal)
            approval = replace(approval, count_tasks=lambda: rules_of(hosts, "marathon").count_tasks())
            targets = replace(self._scope.targets, read_only=hosts.targets.read_only)
            if self.site.allowed_signers is not None:
                from runbook.records.approvals import SecondApproval

                approval = replace(approval, second=SecondApproval(self.directory, self.site.allowed_signers))
            self._hosts = replace(
                hosts,
                record=self.directory.name,
                approval=approval,
                targets=targets,
                refuses_read_only=not self.number.isdecimal(),  # an operation must not do a part of its work
                choices=self.choices,
                rolls_back=self._terms.rolls_back,
                undo=UndoLog(lambda: record.history_of(self.directory).undo_log),
            )
        return self._hosts.having(role) if role else self._hosts

    @contextmanager
    def section(self, number: str, title: str, call: str = "") -> Iterator[SectionHistory]:
        """Record everything that happens inside under this section of the document.

        An error fails the section. In mode `apply` it is raised. In `plan` and `verify` it is shown and the notebook
        continues, so that one problem does not hide others; `finish()` then raises one error that lists them all. After
        a DriftFound the notebook continues in every mode.

        `call` identifies what the section does. A run replaces an earlier one in the chapter's outcome only if number,
        title and `call` are the same, as when a cell is run again.
        """
        self._refuse_closed()
        if self._running is not None:
            raise ChapterMisused(f"section {number} inside section {self._running.number}: sections do not nest")
        routes.use(self._reachable)
        self._recording.renew_lock(RENEWAL)
        call = call or (f"block {self._called.count(number)}" if is_batch() else "block")  # in batch no cell is rerun
        if any((earlier.number, earlier.call) == (number, call) for earlier in self._sections):
            cache.close()
        cache.used.clear()
        self._called.append(number)
        section = self._running = SectionHistory(number, title, self.mode, call=call)
        self._sections.append(section)
        began = time.monotonic()
        events.emit(event="section_started", title=title, call=call)

        def end(outcome: Outcome | None = None, **more: object) -> None:
            section.seconds = time.monotonic() - began
            section.outcome = outcomes.worst((section.worst, outcome or section.worst))
            omissions = {"omissions": section.omissions} if section.omissions else {}
            events.emit(
                event="section_finished",
                title=title,
                outcome=section.outcome,
                error=section.error,
                drift=section.drift,
                seconds=round(section.seconds, 3),
                **omissions,
                **more,
                **_time_of_readings(),
            )
            self._running = None
            if section.outcome.is_failure and self.mode is not Mode.APPLY:  # an apply has emptied it already
                cache.close()

        try:
            yield section
        except DriftFound as drift:
            section.error = section.drift = drift.message
            if drift.result is not None and not drift.displayed:
                display(drift.result)
            end(Outcome.DRIFT)
        except Exception as error:
            section.error = str(error) or type(error).__name__
            end(Outcome.FAILED, failure=failure_parts(error, self.site, self._sections))
            if self.mode is Mode.APPLY or isinstance(error, RecordError | ChapterMisused):
                if self.ends_with_error and is_batch():  # its kernel has only seconds until it is killed
                    self._abandon()
                raise
            _show(section, error)
        except BaseException:  # interrupted, or sys.exit: the section did not reach its end, so none is recorded
            self._running = None
            raise
        else:
            end()

    def versions(self, host: str, software: Mapping[str, str]) -> None:
        """Record the versions of a host's software: `software` maps names to versions. A later call adds to them."""
        events.emit(event="versions", host=host, versions=dict(software))

    def finish(self) -> Summary:
        """End the chapter: record its outcome, close its connections, and return the summary of its sections.

        Raises ChapterFailed if a section failed, and DriftFound if `verify` found differences, with the summary as
        their `result`.
        """
        self._refuse_closed()
        sections = last_runs(self._sections)
        initial = self._scope.outcome if self.ends_with_error else Outcome.OK  # a page need not run any action
        outcome = outcomes.of_chapter((initial, *(section.outcome for section in sections)))
        not_run = self._not_run()
        history = ChapterHistory(self.number, self.title, self.mode, outcome, sections=sections, not_run=not_run)
        summary = Summary(history, self.directory, self._scope.selection())
        if self._scope.span is None and self.number.isdecimal():  # a rollout names these hosts once, at its end
            summary = replace(summary, read_only=[host.name for host in self.site.hosts if host.read_only])
        more = {"not_run": not_run, "remarks": summary.limits() or None}
        self._record_end(outcome, **{name: value for name, value in more.items() if value is not None})
        self.close()
        hosts = [host.name for host in self.site.hosts]
        differences = history.differences(hosts) if self.mode is Mode.VERIFY else []
        message = "\n".join([f"{self.number} {self.title}: {outcome}", *history.failures(hosts), *differences])
        if outcome.is_failure:
            raise ChapterFailed(message, RERUN, result=summary)
        if outcome is Outcome.DRIFT:
            raise DriftFound(message, REMOVE_DRIFT, result=summary)
        return summary

    # for subclasses

    def examine_site(self) -> None:
        """Validate the chapter's prerequisites before any host is changed; an error fails the chapter."""

    def expected_reads(self, host: HostParameters) -> Iterable[object]:
        """Yield facts and steps that the sections will probably need on a host. No chapter has to.

        Where the chapter keeps its facts, these are fetched in one execution when the first section starts.
        """
        return ()

    def explain_failure(self, section: str, error: ApplyFailed | CheckFailed) -> Findings | None:
        """Return the causes of an error in the given section: by default, what the rules of `areas` find."""
        return self.find_causes() if self.areas else None

    def find_causes(self, *areas: Area) -> Findings:
        """Return the roots of any trouble in these areas, or else in the chapter's, and the risks seen on the way.

        Changes nothing, and raises nothing. After a failure, and to confirm a trouble, it reads the cluster afresh.
        """
        from runbook.causes.diagnosis import confirmed_causes

        return confirmed_causes(self.site, self.hosts(), areas or self.areas).findings(self.title)

    def store(self, name: str, find: Callable[[], Any]) -> None:
        """Store a JSON value for a later section. The value is kept even if the rollout is resumed in between.

        `find` returns the value. A value stored by an earlier attempt of the rollout is not replaced.
        """
        if self.stored(name) is None:
            self._values[name] = find()
            events.emit(event="stored", name=name, value=self._values[name])

    def stored(self, name: str) -> Any:
        """Return a value that `store` stored; None if there is none."""
        if name not in self._values and self._scope.attempt > 1:
            self._values[name] = record.history_of(self.directory).stored.get((self.number, name))
        return self._values.get(name)

    def check(
        self, name: str, probe: Callable[[], CheckOutcome], deadline: float = 60.0, *, required: bool = False
    ) -> CheckResult:
        """Evaluate and record the claim `name`, until `probe` finds that it holds or `deadline` seconds have passed.

        A claim that no apply establishes is `required`: it fails a plan too. Raises CheckFailed in apply mode
        (`runbook.remote.checks.check`).
        """
        return check(name, probe, mode=self.mode, deadline=deadline, required=required)

    def run_step(self, step: api.ApiStep[api.Client, api.State], client: api.Client) -> ApplyResult:
        """Run a step of an API in the mode of the chapter, with its gates. Raises what `steps.api.run` raises."""
        return api.run(step, client, self.mode, self.hosts().approval)

    # The released names. The chapter calls its hooks by them, so that a subclass may override either name.

    _store, _stored, _check = store, stored, check

    def _examine(self) -> None:
        self.examine_site()

    def _diagnose(self, section: str, error: ApplyFailed | CheckFailed) -> Findings | None:
        return self.explain_failure(section, error)

    def _report_causes(self) -> None:
        """Show and record why a verify fails. Its failed checks raise nothing, and one search serves all sections."""
        from runbook.records import results

        if self.areas and not self._has_sought_causes:
            self._has_sought_causes = True
            cache.close()
            if findings := self.find_causes():
                display(findings)
                results.record("Causes", findings)

    @property
    def _expects_reads(self) -> bool:
        return type(self).expected_reads is not Chapter.expected_reads

    def _keep_facts(self) -> None:
        """Open the cache on the rollout's facts; without these, if all sections only read, and run without a pause."""
        is_borrowed = self._scope.span is not None and self._scope.notebook != self.number  # by a user's notebook
        if self._supervisor is not None and self._terms.shares_facts and not is_borrowed:
            self._shared_facts = SharedFacts(self._supervisor)
            cache.open(self._shared_facts, for_apply=self.may_act)
        elif is_batch() and not self.may_act and (self.number.isdecimal() or self._expects_reads):
            cache.open()

    def _using_kept_facts(self, call: Callable[[], Result]) -> Result:
        """Return what `call` returns. An apply that shares facts tries it on those first (`first_pass.py`)."""
        if self._shared_facts is None or not self.may_act:
            return call()
        return with_first_pass(call, self._shared_facts, before_second=clear_output)

    def _read_ahead(self) -> None:
        """In the first section, fetch the `expected_reads` for the cache."""
        has_range = self._scope.first or self._scope.last  # a range needs only some of them
        if len(self._sections) == 1 and cache.is_open and self._expects_reads and not has_range:
            from runbook._released.steps import read_ahead

            read_ahead(self.hosts().selected(), self.expected_reads)

    # closing and recording

    def close(self) -> None:
        """Close connections and journal; a second call does nothing. Without `finish()` the chapter counts as died."""
        if Chapter.current is not self:
            return
        Chapter.current = Scope.of_open_chapter = None
        cache.leave()
        try:
            self._release()
        finally:
            output.report_cut()
            self._unsubscribe()
            self._channel.close()
            self._recording.close(self.number)
            exit_handlers.unregister(self.close)  # last, so that the exit waits for a page that another thread closes

    def _release(self) -> None:
        """Close the connections. The record is closed afterwards, even if this fails."""
        if self._hosts is not None:
            self._hosts.close()

    def _abandon(self) -> None:
        """Close the chapter. If its record cannot be closed, print the error: raising it could hide another error."""
        try:
            self.close()
        except RecordError as error:
            print_note(str(error))

    def _skip(self, number: str, title: str, call: str = "") -> bool:
        """Return whether a section is not run in this rollout; if so, show and record why."""
        outside = self._scope.excludes(number, self._called)
        completed = next((section for section in self._completed if section.is_call(number, title, call)), None)
        if outside:
            reason = "outside --from/--to"
            self._outside.append(number)
        elif completed is not None:
            reason = f"completed in attempt {completed.attempt}, not run again"
            self._completed.remove(completed)
        else:
            return False
        self._refuse_closed()
        self._called.append(number)
        print(f"{number} {title}: {reason}")
        events.emit(event="section_skipped", section=number, title=title, reason=reason, outside=outside)
        return True

    def _not_run(self) -> list[str] | None:
        """Return the sections outside the range, or those whose cells were not run by hand; None if that is unknown."""
        if self._scope.span is not None:  # a rollout runs all cells
            return self._outside
        expected = shipped_sections(type(self).__name__, self.number)
        return [number for number in expected if number not in self._called] + self._outside if expected else None

    def _observe(self, event: events.Event) -> None:
        section = self._running
        event = {
            "event": event["event"],
            "chapter": self.number,
            "section": section.number if section else None,
            **event,
        }
        if event["event"] == "progress":
            self._channel.send(event)
            return
        if event["event"] == changing.EVENT:
            self._recording.check_lock()
        if section is not None:
            with self._adding:  # hosts emit from several threads
                section.add(event)
        self._recording.journal.append(event)
        self._channel.wake()

    def _record_end(self, outcome: Outcome, **more: object) -> None:
        seconds = round(time.monotonic() - self._opened_at, 3)
        events.emit(
            event="chapter_finished", title=self.title, mode=self.mode, outcome=outcome, seconds=seconds, **more
        )

    def _refuse_closed(self) -> None:
        if Chapter.current is not self:
            hint = "rerun the cell that opens it, and in the end its last cell"
            raise ChapterMisused(f"chapter {self.number} is closed: {hint}")

    @classmethod
    def _problems(cls, mode: object, yes: object, active_checks: object, arguments: Iterable[str]) -> list[Problem]:
        """Return a problem for each parameter of the notebook that is unknown or has an invalid value."""
        problems = []
        if mode not in list(Mode):
            problems.append(Problem(NOTEBOOK, 0, "mode", f"{mode!r} is not a mode", f"use one of {', '.join(Mode)}"))
        for name, value in {"yes": yes, "active_checks": active_checks}.items():
            if not isinstance(value, bool):
                problems.append(
                    Problem(NOTEBOOK, 0, name, f"expected true or false, got {value!r}", "use True or False")
                )
        if not is_interactive():
            problems += unknown(injected_names(), cls.parameters.union(arguments), NOTEBOOK)
        return problems


def _time_of_readings() -> dict[str, str]:
    """Return the field `read_at` of a section that used the cache: the time of its oldest fact."""
    if not cache.used:
        return {}
    oldest = datetime.fromtimestamp(min(cache.used), UTC)
    return {"read_at": oldest.isoformat(timespec="milliseconds").replace("+00:00", "Z")}


def _show(section: SectionHistory, error: Exception) -> None:
    """Show the error of a failed section without ending the notebook. An unexpected error gets its traceback."""
    result = getattr(error, "result", None)
    if result is not None and not getattr(error, "displayed", False):
        display(result)
    lines = [str(error)] if isinstance(error, RunbookError) else traceback.format_exception(error)
    print(f"section {section.number} failed: {''.join(lines).rstrip()}", file=sys.stderr, flush=True)


def injected_names() -> list[str]:
    """Return the names of plain values in the namespace of the notebook.

    When a chapter is opened, the cells before it have only bound its parameters and imports. Any other plain value was
    injected by papermill, which only warns about parameters that a notebook does not have.
    """
    shell = get_ipython()
    if shell is None:
        return []
    return [
        name
        for name, value in shell.user_ns.items()
        if isinstance(value, str | int | float | list | dict | tuple | None)
        and name not in shell.user_ns_hidden
        and not name.startswith("_")
    ]
