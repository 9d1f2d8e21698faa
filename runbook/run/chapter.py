"""A chapter of the runbook on one site: what a notebook calls, and what an author overrides.

Each service defines a subclass of `Chapter`, with a method for each `@section`. Its notebook calls one per cell:

    chapter = ZooKeeper.open("parameters/lab.yml", mode="plan")
    chapter.start()
    chapter.finish()

A *section* is a numbered part of the chapter. It runs *steps*, which bring a host to a desired state, and *checks*,
which test a claim about the cluster. The *mode* decides what a step does with a difference: `plan` shows it, `apply`
removes it, and `verify` reports it as drift. A disruptive change first needs approval at a *gate*. All of this is
written to the journal in the run's *record*, a directory below `outputs/`.

`ChapterRun` in `runbook.run.open_chapter` manages the record, the lock, resuming and the diagnosis of a failure.
"""

from __future__ import annotations

import inspect
from annotationlib import Format
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any, ClassVar, Concatenate, Self, cast

from runbook import events
from runbook.engine import own_commands
from runbook.engine.checks import CheckOutcome, CheckResult, check
from runbook.engine.choices import Choices
from runbook.engine.modes import Mode
from runbook.errors import RENEW, ApplyFailed, CheckFailed, ParameterError, Problem, StepFailed
from runbook.hosts.executions.execution import OWN_READING
from runbook.run.launcher import Launcher
from runbook.run.open_chapter import failures, opening
from runbook.run.open_chapter.calls import SectionMethod, describe_unknown_cell
from runbook.run.open_chapter.inputs import refuse_ended_run
from runbook.run.open_chapter.run import ChapterRun
from runbook.site.arguments import NOTEBOOK, OperationArguments, validated
from runbook.steps import api

if TYPE_CHECKING:
    from runbook.cluster.causes import Area
    from runbook.engine.hosts import Hosts
    from runbook.engine.results import ApplyResult
    from runbook.records.section_history import SectionHistory
    from runbook.records.summary import Summary
    from runbook.run.live.panels import PanelName
    from runbook.site import HostParameters, Role, Site
    from runbook.site.schema import Parameters
    from runbook.views.findings import Findings
    from runbook.views.tables import Table

type _Method[ChapterT, **Arguments, Result] = Callable[Concatenate[ChapterT, Arguments], Result]


def section[ChapterT: Chapter, **Arguments, Result](
    number: str | Callable[..., str], title: str
) -> Callable[[_Method[ChapterT, Arguments, Result]], _Method[ChapterT, Arguments, Result]]:
    """Declare a method of a chapter as section `number` of the 2016 guide.

    `title` may refer to the site and to the method's arguments: "Scale to {instances} instances". `number` may be a
    function that returns it for the method's arguments.

    The section's events are recorded under its number. If steps fail on some hosts in `verify` mode, the section fails,
    but the method returns the results of all hosts. Other failures of steps and checks get the chapter's diagnosis
    (`explain_failure`). In `apply` mode an error is raised; in `plan` and `verify` mode it is shown, and the method
    returns None. It also returns None, without running, if the section is outside the range of the rollout or was
    completed in an earlier attempt.
    """

    def decorate(method: _Method[ChapterT, Arguments, Result]) -> _Method[ChapterT, Arguments, Result]:
        """Return a wrapper that runs `method` as a section of its chapter."""
        declared = SectionMethod(method, number, title)

        def call(chapter: ChapterT, /, *args: Arguments.args, **kwargs: Arguments.kwargs) -> Result:
            return cast(Result, declared.call(chapter._chapter_run, args, kwargs))

        declared.mark(call)
        return call

    return decorate


class Chapter:
    """One chapter on one site, in one mode. Notebooks create it with `open()`.

    Subclasses set `number` and `title` as in the 2016 guide. `needs` names the roles without which the chapter has
    nothing to do, `parameters` the parameters that its notebook accepts.
    """

    number: ClassVar[str]
    title: ClassVar[str]
    needs: ClassVar[tuple[Role, ...]] = ()
    areas: ClassVar[tuple[Area, ...]] = ()
    """Where the cause may lie if a section fails. The rules of these areas explain the failure."""
    parameters: ClassVar[frozenset[str]] = frozenset({"site_file", "mode"})
    Arguments: ClassVar[type[Parameters]] = OperationArguments
    """The model of what an operation accepts besides `parameters`. `configure` keeps an instance as `arguments`."""
    arguments: Any
    takes_lock: ClassVar[bool] = True
    """Whether the chapter holds the lock of the cluster, in mode `apply`, for as long as it is open."""
    is_page: ClassVar[bool] = False
    """Whether it has actions in place of cells. It then shows the error of one, and accepts the next."""
    is_operation: ClassVar[bool] = False
    """True for an `Operation` and a page: they record what their sections return, and skip no read-only host."""

    def __init__(self, site: Site, mode: Mode = Mode.PLAN, *, yes: bool = False, active_checks: bool = False) -> None:
        self.site = site
        self.mode = mode
        self.yes = yes
        self.active_checks = active_checks
        self.reason = ""
        """Why the operator runs the chapter. It approves nothing."""
        self.directory = Path()
        """The directory of the record, once the chapter is open."""
        self.choices = Choices()
        """What a reviewed plan or an earlier attempt has resolved, and this run must not resolve again."""
        expects_reads = type(self).expected_reads is not Chapter.expected_reads
        self._chapter_run = ChapterRun(self, expects_reads=expects_reads)

    # what a notebook calls

    @classmethod
    def open(
        cls,
        site_file: str | Path,
        mode: str = Mode.PLAN,
        *,
        active_checks: bool = False,
        plan: str | Path | None = None,
        approve: str | Sequence[str] | None = None,
        approve_all: bool | None = None,
        reason: str | float | None = None,
        **arguments: Any,
    ) -> Self:
        """Open the chapter on the site that a parameter file describes.

        In `notebooks/`, `site_file` may be relative to its parent. `mode` is `plan`, `apply` or `verify`.
        `plan` names the record of a reviewed plan, and `approve` some gates, as `--plan` and `--approve` do; in a
        rollout, those options count instead. `approve_all` approves all gates. `reason` is recorded, and approves
        nothing. `active_checks` allows checks in `verify` mode to write something temporary (`may_act`), and makes an
        apply repeat its drills (`repeats_drills`).
        `arguments` are the parameters of an operation, as its class `Arguments` describes them.

        In a rollout, the chapter continues the rollout's record. Otherwise a new record is begun in `outputs/`, and its
        path is printed. In mode `apply` the chapter holds the lock of the cluster until `finish()`,
        unless the rollout that runs the chapter holds it.

        Raises ParameterError for a refused parameter file, a missing role, a secret that cannot be resolved, an invalid
        mode, a plan that does not fit, and, under papermill, a parameter that the notebook does not have; LockHeld and
        LockUnavailable, before a record is begun; RecordError if the journal cannot be written; and what
        `examine_site` raises.
        """
        failures.install()
        optional = {"plan": plan, "approve": approve, "approve_all": approve_all, "reason": reason}
        given = {name: value for name, value in optional.items() if value is not None}
        arguments |= {name: value for name, value in given.items() if cls._has_argument(name)}
        options = {name: value for name, value in given.items() if name not in arguments}
        problems = opening.option_problems(options, mode)
        if "yes" in arguments:
            problems.append(Problem(NOTEBOOK, 0, "yes", "no such argument", f"pass approve_all, or {RENEW}"))
        yes = options.get("approve_all") is True
        problems += cls._problems(mode, yes, active_checks, [*arguments, *given])
        if problems:
            raise ParameterError(problems)
        refuse_ended_run()
        launcher = Launcher.detect(is_page=cls.is_page).asked(cls.number, options, arguments)
        inherited = launcher.inherited
        site = opening.load_site(cls, inherited.get("site_file", site_file))
        chapter = cls(site, Mode(mode), yes=yes, active_checks=inherited.get("active_checks", active_checks))
        chapter.reason = opening.reason_text(reason)
        chapter._chapter_run.launch(launcher)
        chapter.configure(**{name: inherited.get(name, value) for name, value in arguments.items()})
        chapter._chapter_run.begin(chapter._observe)
        return chapter

    @classmethod
    def read(cls, site_file: str | Path) -> Self:
        """Return the chapter for reading only: its `show_` sections work, as they do after `finish()`.

            ZooKeeper.read("parameters/lab.yml").show_state().frame

        Each call reads the hosts afresh, and closes its connections. It takes no lock, and records nothing. Other
        sections raise ChapterMisused. Raises ParameterError like `open`.
        """
        refuse_ended_run()
        return cls(opening.load_site(cls, site_file), Mode.VERIFY)

    def finish(self) -> Summary:
        """End the chapter: record its outcome, close its connections, and return the summary of its sections.

        The steps, checks and gates of each cell outside the sections count as one more section.
        Raises ChapterFailed if a section failed, and DriftFound if `verify` found differences, with the summary as
        their `result`.
        """
        return self._chapter_run.finish()

    def run_command(
        self, script: str, hosts: str | Iterable[str] = (), deadline: float = 60.0, *, read_only: bool = False
    ) -> Table:
        """Run a command of your own as root, and return a table in which equal answers share a row.

            chapter.run_command("df -h /var", "mesos_slave", read_only=True)

        `script` is sh text. `hosts` names hosts or roles; the default is all hosts. `deadline` is in seconds.
        With `read_only`, the command runs in every mode. Otherwise it counts as a change: it runs only in `apply`, and
        only on hosts that the run may change. No gate or guard applies, so prefer a step, such as `Command`.

        The record gets the command with each host's status and output. Of a long output, the table has both ends;
        `hosts().run(script, read_only=True)` returns all of it.

        Raises StepFailed if a command that counts as a change fails on a host, or gets no answer. With `read_only`,
        such a host is only a row. Raises ParameterError for an unknown name, before any host is asked, and RecordError.
        """
        self._chapter_run.refuse_closed()
        named = self.hosts().only(*own_commands.hosts_named(self.site, hosts))
        if read_only:
            outputs = named.run_recorded(OWN_READING, script, deadline)
        elif self.mode is Mode.APPLY:
            outputs = named.selected().run_own(script, deadline)
            if failures := {host: output.failure() for host, output in outputs.items() if not output.ok}:
                results = own_commands.list_failures(script, failures)
                message = "\n".join(f"{result.host}: {result.step}: {result.summary}" for result in results)
                hint = "correct the command; if it may fail, let it end with `; true`"
                raise StepFailed(message, hint).with_parts(message)
        else:
            outputs = {}
            if self.mode is Mode.PLAN:
                own_commands.foresee(script, [host.name for host in named.selected()])
        answers = {host: (output.status, output.printed) for host, output in outputs.items()}
        return own_commands.tabulate(script, answers, [host.name for host in named if host.name not in outputs])

    def close(self) -> None:
        """Close connections and journal; a second call does nothing. Without `finish()` the chapter has no outcome."""
        self._chapter_run.close(self._release)

    def __repr__(self) -> str:
        """Return the chapter and its site, and what its mode does or that the chapter is not open."""
        effect = {
            Mode.PLAN: "shows every difference and changes nothing",
            Mode.APPLY: "removes the differences",
            Mode.VERIFY: "reports differences as drift and changes nothing",
        }[self.mode]
        name = self.title if self.is_operation else f"{self.number} {self.title}"
        if not self._chapter_run.is_open and not self._chapter_run.is_included:
            return f"{name} on {self.site.name} ({self.site.file}), not open: only its show_ cells work"
        return f"{name} on {self.site.name} ({self.site.file}), mode {self.mode}: {effect}"

    # what a section calls

    def hosts(self, role: str | None = None) -> Hosts:
        """Return the hosts with a role, or all hosts. Their connections stay open until `finish()`."""
        hosts = self._chapter_run.hosts()
        return hosts.having(role) if role else hosts

    def check(
        self, name: str, probe: Callable[[], CheckOutcome], deadline: float = 60.0, *, required: bool = False
    ) -> CheckResult:
        """Call `probe` until the claim `name` holds or `deadline` seconds have passed. Record and return the result.

        Set `required` for a claim that no apply can make true: it then fails a plan too. Raises CheckFailed in apply
        mode (`runbook.engine.checks.check`).
        """
        return check(name, probe, mode=self.mode, deadline=deadline, required=required)

    def run_step[Client, State](self, step: api.ApiStep[Client, State], client: Client) -> ApplyResult:
        """Run a step that works through an API `client`, such as Marathon's, instead of SSH. Return its result.

        The step runs in the chapter's mode, and asks at its gates. Raises what `steps.api.run` raises.
        """
        if self.mode is Mode.APPLY:
            self._chapter_run.admit_steps()
        return api.run(step, client, self.mode, self.hosts().approval)

    @property
    def may_act(self) -> bool:
        """Whether a check may write something temporary, such as a znode or a log line.

        It may in apply mode, in verify mode only with `active_checks`, and never in a plan. A claim that cannot be
        evaluated otherwise returns `CheckOutcome.not_evaluated`.
        """
        return self.mode is Mode.APPLY or (self.mode is Mode.VERIFY and self.active_checks)

    @property
    def repeats_drills(self) -> bool:
        """Whether to repeat drills, such as killing a task, that have passed before.

        True with `active_checks`, and for a chapter that runs inside an operation, but never in verify mode.
        """
        is_requested = self.active_checks or self._chapter_run.terms.active_checks or self._chapter_run.is_included
        return is_requested and self.mode is not Mode.VERIFY

    def store(self, name: str, find: Callable[[], Any]) -> None:
        """Store a JSON value for a later section. The value is kept even if the rollout is resumed in between.

        `find` returns the value. A value stored by an earlier attempt of the rollout is not replaced.
        """
        if self.stored(name) is None:
            self._chapter_run.values.put(name, find())

    def stored(self, name: str) -> Any:
        """Return a value that `store` stored; None if there is none."""
        return self._chapter_run.values.get(name)

    def versions(self, host: str, software: Mapping[str, str]) -> None:
        """Record the versions of a host's software: `software` maps names to versions. A later call adds to them."""
        events.emit(event="versions", host=host, versions=dict(software))

    def find_causes(self, *areas: Area) -> Findings:
        """Diagnose the cluster in these areas, or else in the chapter's. Return the root causes and the risks found.

        Changes nothing, and raises nothing. After a failure, and to confirm a cause, it reads the cluster afresh.
        """
        from runbook.cluster.causes.diagnosis import confirmed_causes

        return confirmed_causes(self.site, self.hosts(), areas or self.areas).findings(self.title)

    @contextmanager
    def section(self, number: str, title: str, call: str = "") -> Iterator[SectionHistory]:
        """Record everything that happens inside under this section of the 2016 guide.

        An error fails the section. In mode `apply` it is raised. In `plan` and `verify` it is shown and the notebook
        continues, so that one problem does not hide others; `finish()` then raises one error that lists them all. After
        a DriftFound the notebook continues in every mode.

        `call` identifies what the section does. A run replaces an earlier one in the chapter's outcome only if number,
        title and `call` are the same, as when a cell is run again.
        """
        with self._chapter_run.section(number, title, call) as history:
            yield history

    @classmethod
    def included(cls, hosts: Hosts) -> Self:
        """Return the chapter on these hosts, for use inside a section of another, open chapter.

        Its methods open no sections of their own: their steps and checks belong to the section that calls them.
        """
        chapter = cls(hosts.site, hosts.mode)
        chapter._chapter_run.begin_included(hosts)
        return chapter

    # what a subclass may override

    def configure(self, *values: Any, **given: Any) -> None:
        """Validate and keep the arguments of an operation, without contacting a host. Raises ParameterError.

        `values` are in the order of the fields of `Arguments`. Extend it for checks that the model cannot make.
        """
        names = list(self.Arguments.model_fields)[: len(values)]
        positional = dict(zip(names, values, strict=True))
        self.arguments = validated(self.Arguments, dict(**positional, **given), self.site)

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

    # what pages and shipped chapters extend

    @classmethod
    def _problems(cls, mode: object, yes: bool, active_checks: object, arguments: Iterable[str]) -> list[Problem]:
        """Return a problem for each parameter of the notebook that is unknown or has an invalid value."""
        return opening.notebook_problems(mode, active_checks, cls.parameters.union(arguments))

    @classmethod
    def _has_argument(cls, name: str) -> bool:
        """Return whether an operation declares an argument, in `Arguments` or in its own `configure`."""
        configure = inspect.signature(cls.configure, annotation_format=Format.FORWARDREF)
        return name in cls.Arguments.model_fields or name in configure.parameters

    def _live(self, panel: PanelName, table: Table) -> Table:
        """Return `table`, linked to a live `panel` that JupyterLab shows in its place until the chapter ends.

        A chapter that runs inside another one (`included`), or only reads, returns the table as it is.
        """
        if self._chapter_run.is_included or self._chapter_run.is_reading:
            return table
        return self._chapter_run.panels.attach(self.site, panel, table)

    def _observe(self, event: events.Event) -> None:
        """Record an event. It may come from any thread."""
        self._chapter_run.observe(event)

    def _release(self) -> None:
        """Close the connections. The record is closed afterwards, even if this fails."""
        self._chapter_run.disconnect()

    if not TYPE_CHECKING:  # a type checker would accept any attribute

        def __getattr__(self, name: str) -> Any:
            """Raise an AttributeError that tells the user of a notebook what to do about an unknown cell."""
            if name.startswith("_") or hasattr(type(self), name):  # a property has failed, and its error is the cause
                return object.__getattribute__(self, name)
            raise AttributeError(describe_unknown_cell(type(self), name))
