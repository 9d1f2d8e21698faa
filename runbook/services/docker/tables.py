"""Tables about Docker hosts: the unit, the engine, images and containers (2016 guide, 5.2 and 5.3).

Source: formatter.go of Docker 1.11 (the lines of `docker images`).
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from datetime import timedelta

import pandas as pd

from runbook._util.wording import plural
from runbook.engine.hosts import Hosts
from runbook.errors import StepFailed
from runbook.hosts.facts import FactAnswer, Found, HostFacts, Unknown
from runbook.hosts.facts.docker import UNIT
from runbook.hosts.facts.images import ListedImage, ListedImages
from runbook.hosts.facts.packages import PackageFiles
from runbook.hosts.facts.units import NO_UNIT, Unit
from runbook.places.containers import TASK_PREFIX
from runbook.services.docker.client import (
    NOT_INSTALLED,
    EngineInfo,
    container_records,
    containers_frame,
    containers_on,
    problem_of,
    problems,
)
from runbook.services.docker.steps import needed_images, packaged_unit
from runbook.services.marathon.model import MarathonTask
from runbook.site import HostParameters, ImageParameters, Site
from runbook.site.values import with_tag
from runbook.steps.images import archived_id, by_tag_only, familiar
from runbook.steps.units import PackagedUnit, UnitFile
from runbook.views.cells import NO_COUNT, NO_SPAN, SPAN, Cell, to_cells
from runbook.views.tables import Table, blank_missing

_SECONDS = {"second": 1, "minute": 60, "hour": 3600, "day": 86400, "week": 604800, "month": 2592000, "year": 31536000}
"""The units of `HumanDuration` in docker/go-units."""


def _format_problem(reason: str) -> str:
    """Return the table cell for a host that did not answer."""
    return reason if reason == NOT_INSTALLED else f"✗ {reason}"


# 5.2


def units_table(site: Site, hosts: Hosts) -> Table:
    """Show the unit that runs Docker on each host, with its drop-ins and its differences from the packaged one.

    Hosts with the same unit share a row.
    """
    hosts_of: dict[tuple[str, str], list[str]] = {}
    for host, answer in hosts.examine(lambda host: read_unit(packaged_unit(site.on(host.name)), host)).items():
        cells = (_format_problem(str(answer)), "") if isinstance(answer, Unknown) else answer
        hosts_of.setdefault(cells, []).append(host)
    rows = [(", ".join(names), state, text) for (state, text), names in hosts_of.items()]
    frame = pd.DataFrame(rows, columns=["host", "state", "unit"])
    return Table(frame, f"{UNIT}.service, with its drop-ins", states=("state",), literal=("unit",))


def read_unit(step: PackagedUnit, host: HostFacts) -> tuple[str, str]:
    """Return how a host's unit differs from the packaged one, and its text. Raises FactUnknown."""
    host.load(step.needed_facts)
    packaged = host.value(PackageFiles(step.package))
    if packaged is None:
        return NOT_INSTALLED, ""
    differences = "; ".join(step.differences(host))
    unit = host.value(Unit(step.unit)) or NO_UNIT
    drop_ins = UnitFile.all_of(host, unit.drop_ins, packaged)
    files = [*UnitFile.all_of(host, filter(None, [unit.fragment]), packaged), *drop_ins]
    text = "\n\n".join(f"# {file.path}\n{file.text.rstrip()}" for file in files)
    count = f", with {plural(len(drop_ins), 'drop-in')}" if drop_ins else ""
    return f"⚠ {differences}" if differences else f"✓ as shipped{count}", text


def engines_table(engines: Mapping[str, EngineInfo]) -> Table:
    """Show version, storage and limits of each engine, and its own warnings."""
    rows = [
        {
            "host": host,
            "docker": _format_problem(engine.problem) if engine.problem else f"✓ {engine.version}",
            "storage": engine.storage,
            "cgroups": engine.cgroups,
            "data in": engine.root,
            "running containers": _count_running(engine.containers),
            "images": _parse_count(engine.images),
            "all containers": _parse_count(engine.containers.rpartition(" ")[2]),
            "warnings": "\n".join(f"⚠ {warning}" for warning in engine.warnings),
        }
        for host, engine in engines.items()
    ]
    frame = pd.DataFrame(rows, dtype=object)
    return Table(frame, "Docker engines", states=("docker", "warnings"), hidden=("all containers",) if rows else ())


def _parse_count(text: str) -> Cell:
    return Cell(text, int(text) if text.isdecimal() else None, "Int64")


def _count_running(containers: str) -> Cell:
    """Return the cell for a text like `4 of 7`. An old Docker reports only the number of all containers."""
    running = containers.rpartition(" of ")[0]
    return Cell(containers, _parse_count(running).value, "Int64")


def _parse_size(text: str) -> Cell:
    """Return the cell for a size like `197MB`, in bytes."""
    if match := re.fullmatch(r"(\d+(?:\.\d+)?(?:e\+\d+)?) ?([kMGT]?)B", text):
        return Cell(text, round(float(match[1]) * 1000 ** " kMGT".index(match[2] or " ")), "Int64")
    return Cell(text, None, "Int64")


def _parse_age(text: str) -> Cell:
    """Return the cell for an age like `2 weeks ago` or `About an hour`, which is only as exact as that text."""
    if match := re.fullmatch(rf"(?:(\d+)|About an?|Less than a) ({'|'.join(_SECONDS)})s?(?: ago)?", text):
        return Cell(text, timedelta(seconds=int(match[1] or 1) * _SECONDS[match[2]]), SPAN)
    return Cell(text, None, SPAN)


# 5.3


def images_table(site: Site, hosts: Hosts) -> Table:
    """Show the images of each host, compared with the parameters and with the archives on this machine."""
    answers = hosts.ask(ListedImages())
    rows = [row for host in hosts for row in image_rows(site, host, answers[host.name])]
    frame = pd.DataFrame(rows, columns=["host", "image", "state", "id", "size", "made"], dtype=object)
    return Table(frame, "images", states=("state",), headings={"made": "created"})


def image_rows(
    site: Site, host: HostParameters, answer: FactAnswer[tuple[ListedImage, ...]]
) -> Iterator[tuple[str, ...]]:
    """Return the rows of one host: the images that are present, then the required ones that are missing."""
    if not isinstance(answer, Found):
        yield host.name, "", _format_problem(problem_of(answer)), "", NO_COUNT, NO_SPAN
        return
    needed = {familiar(with_tag(image.tag)): image for image in needed_images(site, host).values()}
    for row in _deduplicate_images(answer.value):
        state = _compare_with_archive(needed.get(familiar(row.tag)), row.tag, row.id, row.digest)
        yield (
            host.name,
            row.tag,
            state,
            row.id.removeprefix("sha256:")[:12],
            _parse_size(row.size),
            _parse_age(row.created),
        )
    present = {familiar(row.tag) for row in answer.value}
    present |= {name for name in needed for row in answer.value if name.endswith(f"@{row.digest}")}
    for name, image in needed.items():
        if name not in present:
            yield host.name, image.tag, "✗ missing", "", NO_COUNT, NO_SPAN


def _deduplicate_images(images: tuple[ListedImage, ...]) -> list[ListedImage]:
    # Docker before 1.13 prints a second line, without the tag, for an image with a digest.
    tagged = {row.id for row in images if not row.tag.endswith(":<none>")}
    rows: dict[tuple[str, str], ListedImage] = {}
    for row in images:
        of_digest = row.tag.endswith(":<none>") and row.tag != "<none>:<none>" and row.id in tagged
        if not of_digest:
            rows.setdefault((row.tag, row.id), row)
    return [rows[key] for key in sorted(rows)]


def _compare_with_archive(needed: ImageParameters | None, tag: str, image_id: str, digest: str) -> str:
    """Return the `state` cell of an image on a host: whether it is declared, and matches its archive."""
    if needed is None:
        return "– without a tag" if tag.endswith(":<none>") else "– not in the parameters"
    try:
        expected = archived_id(needed.file, tag)
    except StepFailed:
        return "⚠ not compared: its archive is not on this machine"
    if image_id == expected:
        return "✓ as in its archive"
    if by_tag_only(image_id, f"@{digest}"):
        return "✓ by its tag (ids in containerd's store differ from those in the archive)"
    return "✗ differs from its archive"


def containers_table(hosts: Hosts, tasks: Sequence[MarathonTask] | None) -> Table:
    """Show `docker ps` of each host, compared with Marathon's `tasks` (None if Marathon does not answer).

    Tasks without a container and hosts that do not answer have rows of their own.
    """
    answers = hosts.examine(containers_on)
    containers = container_records(answers)
    states = None if tasks is None else {task.id: task.state for task in tasks}
    frame = containers_frame([container._replace(id=container.id[:12]) for container in containers])
    frame.insert(
        1, "state", [_describe_container_state(container.name, container.task, states) for container in containers]
    )
    rows, task_ids = frame.to_dict("records"), {container.task for container in containers}
    for task in tasks or ():
        if task.id not in task_ids:
            state = f"✗ no container of this task ({task.state})"
            rows.append({"host": task.host, "state": state, "task": task.id})
    rows += [{"host": host, "state": _format_problem(reason)} for host, reason in problems(answers).items()]
    shown = blank_missing(pd.DataFrame(rows, columns=frame.columns))
    shown["created"] = to_cells(shown["created"], _parse_age)
    return Table(shown, "docker ps", states=("state",), literal=("command",))


def _describe_container_state(name: str, task: str | None, states: Mapping[str, str] | None) -> str:
    """Return a container's `state` cell. `states`: those of the app's tasks by id; None if Marathon is silent."""
    if task is None:
        return "⚠ named by Mesos, but without a task" if name.startswith(TASK_PREFIX) else "– not started by Mesos"
    if states is None:
        return "– started by Mesos; Marathon does not answer"
    return f"✓ {states[task]}" if task in states else "– of another app, or of a task that has ended"
