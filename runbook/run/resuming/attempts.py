"""Continue the record of a rollout that failed or died, or roll out again to the hosts that failed there."""

import shlex
import time
from collections.abc import Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from pathlib import Path
from typing import Any, Self

from runbook._util.wording import first
from runbook.engine.modes import Mode
from runbook.engine.outcomes import Outcome, of_event
from runbook.engine.typed_events import ResultEvent
from runbook.errors import ParameterError, Problem, RecordError
from runbook.hosts.facts import HostFacts, Unknown
from runbook.hosts.facts.processes import Process
from runbook.hosts.facts.system import Clock
from runbook.records import attempts, closing, record
from runbook.records.difference import with_defaults
from runbook.records.history import ChapterHistory, History
from runbook.records.section_history import SectionHistory
from runbook.run.loaded import routes_changed
from runbook.run.notebooks import (
    APP_FILE,
    Notebook,
    further_sources,
    hash_code,
    hashes_in_effect,
    notebooks_in,
    operations_in,
    sources,
)
from runbook.run.resuming.scope import Completed, Scope
from runbook.site import Site
lazy from runbook.engine.hosts import Hosts

_ROUTES = "ssh.config"


@dataclass(frozen=True)
class Resumption:
    """The earlier attempts of a rollout that is being resumed.

    `accepted` names the changed files that the operator accepted with `--accept-changes`. `rebooted` names the
    ZooKeeper hosts that were rebooted since the rollout began: ZooKeeper does not start at boot. `overtaken` names the
    other records that changed the site since the last attempt. If there is any of these, all sections run again.
    """

    directory: Path
    history: History
    accepted: tuple[str, ...] = ()
    rebooted: tuple[str, ...] = ()
    overtaken: tuple[str, ...] = ()

    @classmethod
    def of(cls, directory: Path, site_file: Path, notebooks: Path, *, accept_changes: bool = False) -> Self:
        """Return the earlier attempts of the record in `directory`. Asks the ZooKeeper hosts for their boot times.

        Raises ParameterError if a parameter file, a notebook or the route to a host changed since, unless
        `accept_changes` is set, and RecordError if the record cannot be continued (`closing.resumable`).
        """
        history = closing.resumable(directory)
        recorded = history.sources_in_effect
        site = Site.load(site_file) if site_file.is_file() else None  # otherwise it is reported as a missing source
        known = (*notebooks_in(notebooks), *operations_in(notebooks))
        paths = sources(site_file, known, history.arguments, site.app_paths if site else ())
        further_paths = {}
        if site and history.inputs.get("route_hashes"):
            further_paths = further_sources(site, [notebook for notebook in known if notebook.path.name in recorded])
        paths |= further_paths
        present = hashes_in_effect(paths)
        if history.traits.hashes_notebook_code:
            present |= hash_code({name: path for name, path in paths.items() if name in recorded})
        # A glob or a directory may have more files now.
        compared = {name: None for name in present if name.startswith(APP_FILE) or name in further_paths} | recorded
        changed = tuple(name for name, digest in compared.items() if present.get(name) != digest)
        resume = history.build_resume_command(shlex.quote(str(directory)))
        accepting = f"all sections then run again: {resume} --accept-changes"
        if changed and not accept_changes:
            hint = f"restore the file, or continue with it; {accepting}"
            message = f"changed since {record.name_of(directory)} began"
            raise ParameterError(
                Problem(paths.get(name, notebooks / name), 0, "", message if name in present else "missing", hint)
                for name in changed
            )
        if site and not changed and routes_changed(site, history):
            if not accept_changes:
                message = f"the routes to the hosts changed since {record.name_of(directory)} began"
                hint = f"restore them, or continue with them; {accepting}"
                raise ParameterError.of(site_file, _ROUTES, message, hint)
            changed = (_ROUTES,)
        return cls(
            directory,
            history,
            changed,
            _find_rebooted_hosts(Site.load(site_file), history),
            closing.overtaken(directory, history),
        )

    @property
    def attempt(self) -> int:
        """The number of the new attempt."""
        return len(self.history.attempts) + 1

    def entry(self, site: Site) -> dict[str, Any]:
        """Return the journal fields that describe the new attempt."""
        parameters = site.masked()
        changed = with_defaults(parameters) != with_defaults(self.history.opened["parameters"])
        entry = {"attempt": self.attempt, "accepted": list(self.accepted), "afresh": bool(self.notes)}
        entry["overtaken"] = list(self.overtaken)
        return {**entry, **site.recorded_routes(), **({"parameters": parameters} if changed else {})}

    @property
    def notes(self) -> list[str]:
        """The reasons why all sections must run again; empty if completed ones still count."""
        reasons = [f"{host} was rebooted, which stops ZooKeeper" for host in self.rebooted]
        reasons += [f"{name} changed" for name in self.accepted]
        reasons += [f"{name} has changed the site since the last attempt" for name in self.overtaken]
        # An unfinished rollback comes first: the earlier sections would only write the files again.
        if self.history.rolled_back_in >= self.history.valid_from and not self.history.awaits_rollback:
            reasons.append("a rollback has taken changes back")
        return [f"{reason}: all sections run again" for reason in reasons]

    def notebooks(self, selected: Sequence[Notebook]) -> Sequence[Notebook]:
        """Return those of the notebooks that the rollout began with: resuming never widens it."""
        return [notebook for notebook in selected if notebook.path.name in self.history.inputs["sources"]]

    def is_completed(self, number: str) -> bool:
        """Return whether the chapter with this number ended without a failure, and has no section to run again."""
        chapter = self._find_chapter(number)
        if chapter is None or not chapter.finished or chapter.outcome.is_failure or chapter.attempt < self._valid_from:
            return False
        return all(self._is_kept(section) for section in chapter.counted if section.number)

    def scope(self, scope: Scope, number: str) -> Scope:
        """Return `scope` for one chapter, without the sections that were completed."""
        chapter = self._find_chapter(number) or ChapterHistory(number, "")
        kept = [section for section in chapter.sections if self._is_kept(section)]
        completed = tuple(Completed(part.number, part.title, part.attempt, part.call) for part in kept)
        return replace(scope, attempt=self.attempt, completed=completed, outcome=chapter.achieved_by(kept))

    @property
    def _valid_from(self) -> int:
        """The first attempt whose results still count."""
        return self.attempt if self.notes else self.history.valid_from

    def _is_kept(self, section: SectionHistory) -> bool:
        """Return whether a section need not run again: it passed in a valid attempt, omitting no selected work."""
        if section.attempt < self._valid_from or not section.ended_well:
            return False
        hosts = scope_of(self.history).hosts
        steps = (step for step in section.steps if not hosts or step.host in hosts)
        is_skipped = section.worst is Outcome.SKIPPED
        results: list[ResultEvent] = [*steps, *section.checks]
        is_whole = not section.refusals and not any(event.is_omitted for event in results)
        return is_whole and not is_skipped

    def set_aside(self, notebook: str) -> None:
        """Move a chapter's executed notebook to the previous attempt's directory, before the chapter runs again."""
        if (self.directory / notebook).exists():
            attempts.move(self.directory, notebook, self.attempt - 1)

    def _find_chapter(self, number: str) -> ChapterHistory | None:
        return next((chapter for chapter in self.history.chapters if chapter.number == number), None)


def scope_of(history: History) -> Scope:
    """Return the scope with which a rollout was started."""
    return Scope.of_options({name: value for name, value in history.options.items() if value})


def _find_rebooted_hosts(site: Site, history: History) -> tuple[str, ...]:
    """Return the reachable ZooKeeper hosts that were booted after the rollout began."""
    began = datetime.fromisoformat(history.started).timestamp()
    with Hosts.of(site, "zookeeper") as hosts:
        boots = hosts.examine(_read_boot_time)
    return tuple(host for host, booted in boots.items() if not isinstance(booted, Unknown) and booted > began)


def _read_boot_time(host: HostFacts) -> float:
    """Return when process 1 started, by this machine's clock. In a container, the uptime is that of the machine."""
    host.load([Clock(), Process(1)])
    clock = host.need(Clock())
    return time.time() - (clock.now - clock.time_of(host.need(Process(1)).started))


def failed_part(directory: Path, history: History) -> Scope:
    """Return the scope of a retry: the failed hosts, and the chapters from the first failed one to the last one run.

    Raises RecordError if no host failed, or if the record is that of an operation.
    """
    command = f"operate {history.operation}" if history.operation else "apply"
    hint = f"run: runbook {command} --resume {directory}"
    if history.operation:
        raise RecordError(f"{directory}: --retry-failed does not apply to the operation {history.operation}", hint)
    failed = [chapter for chapter in history.chapters if chapter.outcome.is_failure]
    steps = (step for chapter in failed for section in chapter.counted for step in section.steps)
    names = {step.host for step in steps if of_event(step, history.mode) is Outcome.FAILED}
    hosts = tuple(name for name in history.hosts if name in names)
    if not hosts:
        raise RecordError(f"{directory}: no host failed in this rollout", hint)
    options = scope_of(history)
    start = _narrow_bound(failed[0].number, options.first, history, 0)
    return replace(
        options, first=start, last=_narrow_bound(history.chapters[-1].number, options.last, history, -1), hosts=hosts
    )


def unfinished(history: History, retry: Scope) -> list[str]:
    """Return a line for each part of a failed rollout that a retry with this scope leaves undone."""
    earlier = scope_of(history)
    others = [name for name in earlier.hosts or history.hosts if name not in retry.hosts]
    lines = []
    for chapter in (chapter for chapter in history.chapters if chapter.outcome.is_failure):
        if history.mode is Mode.APPLY or chapter.outcome is Outcome.DIED:  # it did not reach its later sections
            sections = [section.number for section in chapter.counted if section.number]
            rest = f"chapter {chapter.number}" + (f" from section {sections[-1]} on" if sections else "")
            if others:
                lines.append(f"{rest}, on {first(others, 12)}")
            if not earlier.hosts:
                lines.append(f"{rest}, for any steps that concern the whole cluster")
        else:
            steps = ((section, step) for section in chapter.counted for step in section.steps)
            lines += [
                f"section {section.number}: {step.host}: {step.step}"
                for section, step in steps
                if step.host not in retry.hosts and of_event(step, history.mode) is Outcome.FAILED
            ]
    if later := _list_selected_chapters(history)[len(history.chapters) :]:
        noun = "chapters" if len(later) > 1 else "chapter"
        lines.append(f"{noun} {', '.join(later)}, not started")
    return lines


def _list_selected_chapters(history: History) -> list[str]:
    """Return the numbers of the chapters that a rollout was to run. Before format 4, only its sources name them."""
    if selection := history.inputs.get("selection"):
        return list(selection["chapters"])
    return [Notebook(Path(name)).number for name in history.inputs["sources"] or () if name.endswith(".ipynb")]


def _narrow_bound(chapter: str, bound: str, history: History, end: int) -> str:
    """Return `bound` (`--from` or `--to`) if it lies in the chapter with this number, otherwise the number.

    The bound lies in the selected chapter at index `end`; before format 4, in the chapter of its first number.
    """
    bound_chapter = (
        _list_selected_chapters(history)[end] if history.inputs.get("selection") else bound.partition(".")[0]
    )
    return bound if bound and bound_chapter.lstrip("0") == chapter.lstrip("0") else chapter
