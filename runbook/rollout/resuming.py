"""Continue the record of a rollout that failed or died, or roll out again to the hosts that failed there."""

from __future__ import annotations

from dataclasses import dataclass, replace
from datetime import datetime
from pathlib import Path
from typing import Any, Self

from runbook.errors import ParameterError, Problem, RecordError
from runbook.outcomes import Outcome, of_event
from runbook.records import attempts, closing, record
from runbook.records.history import ChapterHistory, History
from runbook.rollout.notebooks import hashes, notebooks_in, operations_in, sources
from runbook.rollout.scope import Completed, Scope
from runbook.secrets import redact_data
from runbook.site import Site

UPTIME = "echo $(( $(cut -d . -f 1 /proc/uptime) - $(cut -d ' ' -f 22 /proc/1/stat) / $(getconf CLK_TCK) ))"
"""Prints the seconds since process 1 started. In a container, /proc/uptime alone gives the uptime of the machine."""


@dataclass(frozen=True)
class Resumption:
    """The earlier attempts of a rollout that is being resumed.

    `accepted` names the changed files that the operator accepted with `--accept-changes`. `rebooted` names the
    ZooKeeper hosts that were rebooted since the rollout began. If there are any, all sections run again, because
    ZooKeeper does not start at boot.
    """

    directory: Path
    history: History
    accepted: tuple[str, ...] = ()
    rebooted: tuple[str, ...] = ()

    @classmethod
    def of(cls, directory: Path, site_file: Path, notebooks: Path, *, accept_changes: bool = False) -> Self:
        """Return the earlier attempts of the record in `directory`.

        Raises ParameterError if a parameter file or a notebook changed since, unless `accept_changes` is set, and
        RecordError if the record cannot be continued (`closing.resumable`).
        """
        history = closing.resumable(directory)
        recorded = history.inputs["sources"]
        parameters = history.inputs["options"].get("parameters", {})
        paths = sources(site_file, (*notebooks_in(notebooks), *operations_in(notebooks)), parameters)
        present = hashes(paths)
        changed = tuple(name for name, digest in recorded.items() if present.get(name) != digest)
        if changed and not accept_changes:
            hint = "restore the file, or add --accept-changes to continue with it; completed sections are not run again"
            message = f"changed since {record.name_of(directory)} began"
            raise ParameterError(
                Problem(paths.get(name, notebooks / name), 0, "", message if name in present else "missing", hint)
                for name in changed
            )
        return cls(directory, history, changed, _rebooted(Site.load(site_file), history))

    @property
    def attempt(self) -> int:
        """The number of the new attempt."""
        return len(self.history.attempts) + 1

    def entry(self, site: Site) -> dict[str, Any]:
        """Return the journal fields that describe the new attempt."""
        parameters = redact_data(site.model_dump(mode="json"))
        changed = parameters != self.history.opened["parameters"]
        return {"accepted": list(self.accepted), **({"parameters": parameters} if changed else {})}

    def is_completed(self, number: str) -> bool:
        """Return whether the chapter with this number ended without a failure."""
        chapter = self._chapter(number)
        return chapter is not None and not self.rebooted and chapter.finished and not chapter.outcome.is_failure

    def scope(self, scope: Scope, number: str) -> Scope:
        """Return `scope` for one chapter, without the sections that were completed."""
        chapter = self._chapter(number)
        sections = chapter.sections if chapter and not self.rebooted else []
        completed = tuple(Completed(part.number, part.title, part.attempt) for part in sections if part.completed)
        outcome = chapter.achieved if chapter else Outcome.OK
        return replace(scope, attempt=self.attempt, completed=completed, outcome=outcome)

    def set_aside(self, notebook: str) -> None:
        """Move a chapter's executed notebook to the previous attempt's directory, before the chapter runs again."""
        if (self.directory / notebook).exists():
            attempts.move(self.directory, notebook, self.attempt - 1)

    def _chapter(self, number: str) -> ChapterHistory | None:
        return next((chapter for chapter in self.history.chapters if chapter.number == number), None)


def _rebooted(site: Site, history: History) -> tuple[str, ...]:
    """Return the reachable ZooKeeper hosts that were booted after the rollout began."""
    from runbook.remote.hosts import Hosts  # a first attempt need not load SSH in this process

    began = datetime.fromisoformat(history.started).timestamp()
    with Hosts.of(site, "zookeeper") as hosts:
        outputs = hosts.run(UPTIME, deadline=10.0)
    return tuple(host for host, output in outputs.items() if output.ok and output.sent - int(output.stdout) > began)


def failed_part(directory: Path, history: History) -> Scope:
    """Return the scope of a retry: the failed hosts, and the chapters from the first failed one to the last one run.

    Raises RecordError if no host failed, or if the record is that of an operation.
    """
    hint = f"run: runbook rollout --resume {directory}"
    if operation := history.inputs["options"].get("operation"):
        raise RecordError(f"{directory}: --retry-failed does not apply to the operation {operation}", hint)
    failed = [chapter for chapter in history.chapters if chapter.outcome.is_failure]
    steps = (step for chapter in failed for section in chapter.counted for step in section.steps)
    names = {step["host"] for step in steps if of_event(step, history.mode) is Outcome.FAILED}
    hosts = tuple(name for name in history.hosts if name in names)
    if not hosts:
        raise RecordError(f"{directory}: no host failed in this rollout", hint)
    options = Scope.of_options(history.inputs["options"])
    first, last = _narrowed(failed[0].number, options.first), _narrowed(history.chapters[-1].number, options.last)
    return replace(options, first=first, last=last, hosts=hosts)


def _narrowed(chapter: str, bound: str) -> str:
    """Return `bound` (`--from` or `--to`) if it lies in the chapter with this number, otherwise the number."""
    return bound if bound and int(bound.partition(".")[0]) == int(chapter) else chapter
