"""Chapters in tests on nodes: their notebooks, their journals, and parameters that differ from the lab's."""

import json
import os
import threading
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, nullcontext, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Self
from unittest import mock

import nbformat
import pytest
import yaml

from runbook._util.concurrency import poll
from runbook.cluster.cluster import Cluster
from runbook.engine.gates.consent import Consent
from runbook.engine.typed_events import StepEvent
from runbook.errors import ChapterFailed, DriftFound, ServiceError
from runbook.run.approvals.plan_limit import limit_of
from runbook.run.chapter import Chapter
from runbook.run.supervision import Supervisor, Terms, supervising
from runbook.services.marathon.client import Marathon
from runbook.services.marathon.questions import marathon_framework, marathon_instances
from runbook.services.mesos.questions import master_ensemble, slave_registrations
from runbook.site import GATES, Site
from runbook.steps import services
from tests.support.paths import CHECKOUT

NOTEBOOKS = {int(path.name[:2]): path for path in sorted((CHECKOUT / "notebooks").glob("[0-9]*.ipynb"))}
"""The notebook of each chapter, by its number."""
SLOWER = 5
"""How many times slower than an idle one a machine may be: checks of notebooks have so many times their deadline."""
BRIEFLY = 0.2
"""Seconds for which a started service is watched (`services.STEADY`) in tests that expect it to run."""

Event = dict[str, Any]
Open = Callable[..., Any]
"""Opens a chapter: `open_chapter(kind, mode, site_file=…, yes=False)`. See the fixture `open_chapter`."""
Operate = Callable[..., "Journal"]
"""Runs a notebook: `operate(name, site_file=…, mode="apply", yes=True, **parameters)`. See the fixture `operate`."""


class Journal(tuple[Event, ...]):
    """The events of a record."""

    @classmethod
    def of(cls, record: Path) -> Self:
        """Read the journal of a record."""
        return cls(map(json.loads, (record / "journal.jsonl").read_text().splitlines()))

    @classmethod
    def newest(cls, directory: Path) -> Self:
        """Read the journal of the newest record in `directory`/outputs."""
        return cls.of(max((directory / "outputs").glob("*/"), key=lambda record: record.stat().st_mtime_ns))

    def having(self, kind: str, **values: object) -> list[Event]:
        """Return the events of a kind that have these values."""
        return [event for event in self if event["event"] == kind and values.items() <= event.items()]

    def steps(self, *statuses: str) -> dict[tuple[str, str], Event]:
        """Return the results of steps with these statuses, or of all, by host and step."""
        results = [event for event in self.having("step") if not statuses or event["status"] in statuses]
        return {(event["host"], event["step"]): event for event in results}

    @property
    def statuses(self) -> Counter[str]:
        """The number of steps with each status."""
        return Counter(event["status"] for event in self.having("step"))

    @property
    def outcome(self) -> str:
        """The outcome of the chapter."""
        (end,) = self.having("chapter_finished")
        return str(end["outcome"])

    def check(self, name: str) -> Event:
        """Return the check whose name contains `name`."""
        (check,) = (event for event in self.having("check") if name in event["name"])
        return check


@dataclass(frozen=True)
class Rollouts:
    """All chapters on new nodes, four times: `plan`, `first` and `second` apply, and `verify`."""

    journals: Mapping[tuple[str, int], Journal]
    """By rollout and number of the chapter."""
    changed_by_plan: Mapping[str, str]
    """Files that the plan changed on each node, one per line."""
    received: str
    """The scripts that node2 was sent in the first apply, by its own account, except those that only read facts."""

    def __getitem__(self, key: tuple[str, int]) -> Journal:
        return self.journals[key]


def run_notebook(
    chapter: int | str, directory: Path, /, site_file: Path, mode: str, *, yes: bool = False, **parameters: object
) -> Journal:
    """Run a notebook in this process, which is faster than in a kernel. Return the journal of its record.

    `chapter` is its number, or the name of an operation.
    In verify mode, failed checks and drift are only in the journal.
    """

    def poll_longer(ask: Callable[[], Any], *, seconds: float, **options: Any) -> Any:
        return poll(ask, seconds=SLOWER * seconds, **options)

    directory.mkdir(exist_ok=True)
    path = NOTEBOOKS[chapter] if isinstance(chapter, int) else CHECKOUT / f"notebooks/operations/{chapter}.ipynb"
    variables: dict[str, Any] = {}
    tolerated = (ChapterFailed, DriftFound) if mode == "verify" else ()
    is_alone = isinstance(chapter, int) and Supervisor.of_environment() is None and not parameters.get("active_checks")
    with (
        as_one_rollout() if is_alone else nullcontext(),
        recording(directory),
        pytest.MonkeyPatch.context() as patch,
        suppress(*tolerated),
        _closing(variables),
    ):
        patch.setattr("runbook.engine.checks.poll", poll_longer)
        patch.setattr(services, "STEADY", BRIEFLY)
        if isinstance(chapter, int) and mode != "apply":
            patch.setattr("runbook.run.launcher.Launcher.is_batch", True)
        for cell in nbformat.read(path, as_version=4).cells:
            if cell.cell_type == "code":
                exec(cell.source, variables)
            if "parameters" in cell.metadata.get("tags", []):
                variables |= {"site_file": site_file, "mode": mode, "approve_all": yes, **parameters}
    return Journal.newest(directory)


@contextmanager
def as_one_rollout(consent: Callable[[int], Consent] = lambda chapter: Consent()) -> Iterator[None]:
    """Let the chapters that run inside share their facts. `consent` returns what is approved in a chapter."""

    def terms(chapter: str) -> Terms:
        return Terms(consent(int(chapter)), shares_facts=True)

    with supervising(terms, lambda host: None, None) as variables, mock.patch.dict(os.environ, variables):
        yield


def reviewed(plan: Journal, steps: Iterable[Event], applied: Iterable[Event]) -> Consent:
    """Approve the gates of a chapter by its `plan`, as `--plan` does, and all others as `--approve` does.

    `steps` are those of the whole plan, `applied` the events of the earlier chapters of its apply.
    """
    gates = plan.having("gate_expected")
    return Consent(
        gates=frozenset(GATES),
        plan="of the test",
        limit=limit_of("of the test", map(StepEvent.of, steps), applied),
        consequences=frozenset(part for gate in gates for part in gate["consequences"]),
        diffs=frozenset((step, text) for gate in gates for step, text in gate.get("diffs", ())),
    )


@contextmanager
def _closing(variables: Mapping[str, object]) -> Iterator[None]:
    """Close the chapter of a notebook even if a cell raises, as the end of its kernel would."""
    try:
        yield
    finally:
        for value in variables.values():
            if isinstance(value, Chapter):
                value.close()


@contextmanager
def at_once() -> Iterator[None]:
    """Evaluate checks only once. A check that a test expects to fail would otherwise wait for its deadline."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("runbook.engine.checks.poll", lambda ask, **options: ask())
        yield


@contextmanager
def sampled(measure: Callable[[], Any]) -> Iterator[list[Any]]:
    """Yield a list to which the result of `measure` is added twice a second during the `with` block."""
    samples, ended = [measure()], threading.Event()

    def sample() -> None:
        while not ended.wait(0.5):
            samples.append(measure())

    with ThreadPoolExecutor(1) as pool:
        sampling = pool.submit(sample)
        try:
            yield samples
        finally:
            ended.set()
    sampling.result()


@contextmanager
def recording(directory: Path) -> Iterator[None]:
    """Let chapters that are opened inside write their records below `directory`."""
    (directory / "outputs").mkdir(exist_ok=True)
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(directory)
        patch.delenv("RUNBOOK_RECORD", raising=False)
        yield


def changed(site_file: Path, directory: Path, *, hosts: Mapping[str, object] | None = None, **sections: object) -> Path:
    """Write a copy of a parameter file to `directory`, with other values of sections, and of hosts by their names."""
    home = site_file.parent
    parameters = yaml.safe_load(site_file.read_text())
    for name in ("key", "known_hosts"):
        parameters["ssh"][name] = str((home / parameters["ssh"][name]).resolve())
    for section in ("artifacts", "images"):
        for upload in parameters.get(section, {}).values():
            upload["file"] = str((home / upload["file"]).resolve())
    for name in ("password", "root_password"):
        parameters["mysql"][name] = f"file:{(home / parameters['mysql'][name].removeprefix('file:')).resolve()}"
    parameters["hosts"] = [_merged(host, (hosts or {}).get(host["name"], {})) for host in parameters["hosts"]]
    file = directory / "changed.yml"
    file.write_text(yaml.safe_dump(_merged(parameters, sections)))
    return file


def _merged(values: Any, others: Any) -> Any:
    if not isinstance(values, dict) or not isinstance(others, dict):
        return others
    return values | {name: _merged(values.get(name), value) for name, value in others.items()}


def is_settled(site: Site) -> bool:
    """Return whether all masters, slaves and instances of Marathon work, and all apps have their instances."""
    try:
        with Marathon.of(site) as marathon:
            deployed = not marathon.deployments() and all(
                app["tasksRunning"] == app["instances"] for app in marathon.apps()
            )
        return (
            deployed
            and master_ensemble(Cluster(site)).complete().holds
            and slave_registrations(Cluster(site)).registered([host.name for host in site.hosts]).holds
            and marathon_instances(Cluster(site)).complete().holds
            and marathon_framework(Cluster(site)).registered().holds
        )
    except ServiceError:
        return False
