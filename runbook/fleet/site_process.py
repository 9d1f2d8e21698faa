"""The process of one site on a worker, and the server that forks it with everything imported.

The process does not depend on its worker: if the worker or the scheduler dies, the site runs to its end and closes its
record, which the next job for the site reports. It is the only process of the fleet that resolves secrets.
"""

import atexit
import os
import pkgutil
import sys
import traceback
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

import msgspec
import nbformat
from filelock import FileLock

from runbook import chapters
from runbook._util.concurrency import poll
from runbook._util.decoding import from_json
from runbook._util.exit_handlers import skip_final_collection
from runbook._util.ownership import give_to_owner, make_private_directory
from runbook._util.paths import upwards
from runbook.errors import RecordError, RunbookError
from runbook.fleet import health, sites
from runbook.fleet.job import SiteAnswer, SiteJob, records_of
from runbook.fleet.job_log import JobLog
from runbook.fleet.order import QUESTIONS
from runbook.fleet.transfer import RecordStore
from runbook.records import closing, files, record, signatures, templates
from runbook.records.history import History
from runbook.run.approvals.reviewed_plan import ReviewedPlan
from runbook.run.kernels import fork_server
from runbook.run.rollout import own_code, start
from runbook.run.rollout.request import FleetMark, RolloutRequest
from runbook.secrets import mask, mask_output, redact_data
from runbook.site import Site

LOG = "last.log"
"""The file beside a site's records with what its last rollout printed."""
PRELOADED = (
    "runbook.run.rollout.run",
    "runbook.run.kernels.execution",
    "runbook.records.report",
    "runbook.records.results",
    "runbook.engine.hosts",
    *(module for module in chapters.MODULES.values() if module not in ("runbook.pages.board", "runbook.pages.console")),
)
"""What rollouts and their kernels import, besides what this module does."""


class JobRefused(RunbookError):
    """A job is outdated, or the files of its worker are not those that the command validated."""


class SiteProcess:
    """Carries out a job. `server` forks the kernels."""

    def __init__(self, job: SiteJob, outputs: Path, server: fork_server.ForkServer) -> None:
        self._job, self._server = job, server
        self._file = Path(job.site.file)
        self._directory = records_of(job.site.name, outputs)
        self._outputs, self._job_log = outputs, JobLog.path(job, outputs)
        self._record = self._directory / job.record
        self._may_be_begun = job.number > 1 or os.path.exists(self._job_log)  # until `_register_job` knows

    def answer(self) -> SiteAnswer:
        """Run what is left of the job, and return its answer. An error is returned in the answer, masked."""
        is_question = self._job.order.command in QUESTIONS
        try:
            return self._run_check_or_status() if is_question else self._run_once()
        except RunbookError as error:
            text = str(error)
        except Exception as error:  # noqa: BLE001 (only masked text may leave this process)
            print(mask_output(traceback.format_exc()), file=sys.stderr)
            text = f"{type(error).__name__}: {error}"
        return SiteAnswer(begun=not is_question and (self._may_be_begun or self._record.exists()), error=mask(text))

    def _run_check_or_status(self) -> SiteAnswer:
        """Run `check` or `status` on the site, and return its result. Neither leaves a record."""
        site = self._load_site()
        if self._job.order.command == "status":
            return SiteAnswer(result=health.status(site))
        own_code.validate_directory(site, upwards("notebooks"))
        return SiteAnswer(result=health.check(site))

    def _run_once(self) -> SiteAnswer:
        """Start or resume the site's rollout under its lock, unless this job is outdated or the rollout is done.

        Then send the closed record to the store, if there is one, and return its name and digest.
        """
        make_private_directory(self._directory, exist_ok=True)
        with FileLock(self._directory / ".lock"):  # an earlier job may still run
            give_to_owner(self._directory / ".lock")
            is_latest = self._register_job()
            store = RecordStore(self._job.store) if self._job.store else None
            if store is not None:
                store.require(self._job.run)
            refusal = ""
            if not self._record.exists():
                if self._may_be_begun:
                    hint = "put this record back there, or check the site with `runbook verify` and start a new run"
                    raise RecordError(f"{self._record}: this record no longer exists on the worker", hint)
                if not is_latest:
                    raise JobRefused(
                        f"job {self._job.number} is outdated: the worker has already received it or a later job"
                    )
                self._start_rollout()
            elif self._close_and_decide_resume() and is_latest:
                try:
                    self._resume_rollout()
                except RunbookError as error:  # the earlier attempt is still to be reported
                    refusal = mask(f"not resumed: {error}")
            if not record.is_closed(self._record):
                raise RecordError(
                    f"{self._record}: this record was not closed",
                    f"on the worker, run: runbook record close {self._record}",
                )
            if store is not None:
                store.send(self._directory)
            digest = files.digest(self._record / record.RECORD)
            return SiteAnswer(
                begun=True, record=self._record.name, sha256=digest, error=refusal, worsened=self._list_worsened_parts()
            )

    def _register_job(self) -> bool:
        """Log this job, set `_record` and `_may_be_begun`, and return whether its number is the highest so far.

        This precedes every refusal: a job that was delayed must not run after "nothing was done" has been reported.
        """
        log = JobLog.read(self._job_log)
        self._record = self._directory / log.record if log.record else self._job.record_in(self._outputs)
        is_begun = bool(log.record) or self._job.begun or self._record.exists()
        is_latest = self._job.number > log.latest
        if is_latest:
            JobLog(latest=self._job.number, record=self._record.name if is_begun else "").write(self._job_log)
        self._may_be_begun = is_begun
        return is_latest

    def _register_record(self) -> None:
        self._may_be_begun = True
        JobLog(latest=self._job.number, record=self._record.name).write(self._job_log)

    def _load_site(self) -> Site:
        """Return the site. Raises JobRefused unless this worker has the files that the command validated."""
        site, expected = Site.load(self._file), self._job.site
        order = self._job.order
        own, shared = sites.digests(site, sites.notebooks_of(order), order.parameters_of(expected.name))
        if (own, shared) != (expected.parameters, expected.notebooks):
            what = f"{self._file} or its apps" if own != expected.parameters else "the notebooks or own/"
            raise JobRefused(
                f"the worker has a different version of {what}", f"on the worker, update the files in {Path.cwd()}"
            )
        return site

    def _start_rollout(self) -> None:
        """Run the site's rollout in a new record. If it may change the cluster, read the cluster's health first."""
        site = self._load_site()
        before = health.states(site) if self._job.order.changes else {}
        options = self._job.order.options_of(self._job.site.name) | self._build_approval_options()
        request = RolloutRequest.of_options(self._file, options)
        self._run_attempt(replace(request, outputs=self._directory, on_record=self._register_record), before)

    def _close_and_decide_resume(self) -> bool:
        """Close the record if its process was killed, and return whether this job continues it."""

        def is_closed() -> bool:
            return record.is_closed(self._record) or self._record in dict(closing.close_dead(self._directory))

        if not poll(is_closed, seconds=closing.KERNELS_END):
            return False
        history = record.history_of(self._record)
        return _get_fleet_mark(history)["job"] < self._job.number and history.outcome in self._job.resumes

    def _resume_rollout(self) -> None:
        """Check that the site's files are unchanged, and run the next attempt in its existing record."""
        self._load_site()
        history = record.history_of(self._record)
        request = start.request_to_resume(self._record, self._file, self._build_approval_options())
        self._run_attempt(request, _get_fleet_mark(history)["before"])

    def _build_approval_options(self) -> dict[str, Any]:
        """Return the options that answer gates. No attempt inherits them, and a worker has no terminal to ask."""
        planned = self._job.site.plan
        options = {"no_input": True, "reason": self._job.order.options.get("reason")}
        if planned is None:
            return options
        plan = ReviewedPlan.of(self._directory / planned.record)
        if plan.link()["sha256"] != planned.sha256:
            raise JobRefused(f"{plan.directory} is not the plan that was reviewed", "make a new plan")
        return {**options, "plan": plan}

    def _run_attempt(self, request: RolloutRequest, before: Mapping[str, str]) -> None:
        """Run one attempt of the rollout, with standard error sent to `LOG` from now on. `before` has the states of the
        services before the first attempt, and is stored in the record.
        """
        mark = FleetMark(run=self._job.run, job=self._job.number, record=self._record.name, before=before)
        self._redirect_stderr_to_log()
        with signatures.signing_with(None):
            # The sites run side by side already, and `--parallel` is to bound the memory.
            start.launch(replace(request, fleet=mark, server=self._server, sequential=True))

    def _list_worsened_parts(self) -> tuple[str, ...]:
        """Return a line for each part of the cluster that stays worse after a successful change. This may wait."""
        if not self._job.order.changes:
            return ()
        history = record.history_of(self._record)
        if history.outcome.is_failure:
            return ()
        site = Site.load(self._file)
        return health.worsened(
            site, _get_fleet_mark(history)["before"], may_reduce=self._job.order.operation is not None
        )

    def _redirect_stderr_to_log(self) -> None:
        with (self._directory / LOG).open("wb") as file:
            give_to_owner(self._directory / LOG)
            os.dup2(file.fileno(), sys.stderr.fileno())


def _get_fleet_mark(history: History) -> FleetMark:
    mark: FleetMark = history.inputs["fleet"]
    return mark


def _warm_up() -> None:
    """Import and compile what each site would, and what depends on nothing but this package."""
    for name in (*fork_server.LIBRARIES, *PRELOADED):
        pkgutil.resolve_name(name)
    environment = templates.environment(templates.HERE)
    for name in environment.list_templates(extensions=["j2"]):
        environment.get_template(name)
    nbformat.validate(nbformat.v4.new_notebook())


def main() -> None:
    """Run the server on the socket whose descriptor is the first argument, and in each forked process its job."""
    with fork_server.prepare() as control:
        _warm_up()
        atexit.register(skip_final_collection)
        request = fork_server.serve(control)
    if request is None:
        return
    with fork_server.CopiedServer(request) as server:  # before this process gets its environment
        job, outputs = request.accept()
        request.ready()
        pipe = os.dup(sys.stdout.fileno())
        os.dup2(sys.stderr.fileno(), sys.stdout.fileno())  # kernels and other programs must not write to the pipe
        answer = SiteProcess(from_json(job, SiteJob), Path(outputs), server).answer()
        with suppress(BrokenPipeError), open(pipe, "wb") as file:  # without its worker, the record is the answer
            file.write(msgspec.json.encode(redact_data(msgspec.to_builtins(answer))))


if __name__ == "__main__":
    main()
