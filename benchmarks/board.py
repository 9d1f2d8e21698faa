"""Time the board on a large cluster: `python -m benchmarks.board [SLAVES] [TASKS]`.

The state of Mesos is that of `mesos_tables`, as JSON, and Marathon has an app for each 20 tasks. Both are answered from
memory, so that neither a network nor a real service adds to the time.

- First paint: from the creation of the page until all tables have their rows.
- Update: from the arrival of a changed state until the tables have their new rows.

Both include decoding and the messages to the browser, but not the browser itself, which gets the visible rows only; the
size of these messages is reported as well. Each time is the median of ROUNDS.
"""

import json
import statistics
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import click

from benchmarks import report
from benchmarks.fleet import BenchmarkError
from benchmarks.mesos_tables import address_of, big_state
from benchmarks.report import Sheet
from runbook._util.concurrency import poll
from runbook.engine.modes import Mode
from runbook.pages.board.connections import Sources
from runbook.pages.board.labels import Labels
from runbook.pages.board.page import BoardPage
from runbook.pages.board.sources import Source
from runbook.pages.board.state import MarathonState, MesosState
from runbook.pages.session import ActionSession
from runbook.services.common.http.client import Answer
from runbook.services.mesos.model import ClusterState, decode_answer
from runbook.site import Site

ROUNDS = 5
PER_APP = 20
"""Number of tasks of each app."""


def site_of(slaves: int) -> Site:
    """Return a site with the hosts of the generated state, `node0`, `node1`, …."""
    hosts = [
        f"- {{name: node{number}, address: {address_of(number)}, roles: [{roles}]}}"
        for number in range(slaves)
        for roles in ["zookeeper, mesos_master, mesos_slave, marathon, docker" if number < 3 else "mesos_slave, docker"]
    ]
    return Site.parse("\n".join(["name: big", "hosts:", *hosts, ""]), Path("big.yml"))


def apps_of(tasks: int) -> list[dict[str, Any]]:
    """Return the apps of Marathon for a number of tasks."""
    counts = {"instances": PER_APP, "tasksRunning": PER_APP, "cpus": 0.1, "mem": 32}
    return [{"id": f"/app-{number}", **counts} for number in range(tasks // PER_APP)]


def connect_to(document: Callable[[], bytes], tasks: int) -> Callable[[Site, Callable[[Source[Any]], None]], Sources]:
    """Return what connects a page to a cluster in memory. `document` returns the current state of Mesos as JSON."""

    def connect(site: Site, changed: Callable[[Source[Any]], None]) -> Sources:
        def mesos(publish: Callable[[Any], None]) -> None:
            publish(MesosState(decode_answer(Answer("http://master/state", 200, {}, document()), ClusterState)))

        def marathon(publish: Callable[[Any], None]) -> None:
            publish(MarathonState((), apps_of(tasks), (), ()))

        return {
            "mesos": Source("mesos", mesos, 3600.0, changed),
            "marathon": Source("marathon", marathon, 3600.0, changed),
        }

    return connect


def open_page(site: Site, document: Callable[[], bytes], tasks: int) -> BoardPage:
    """Return the page of a cluster in memory, without a record."""

    def refuse(run: Any) -> Any:
        raise NotImplementedError

    session, labels = ActionSession(refuse), Labels()
    return BoardPage(
        session, site, Mode.PLAN, Path("record"), session.close, lambda *_: "", labels, connect_to(document, tasks)
    )


def _await(what: str, is_shown: Callable[[], object]) -> None:
    if not poll(is_shown, seconds=60, interval=0.005):
        raise BenchmarkError(f"the board did not show {what} within 60 s")


def measure(site: Site, before: bytes, after: bytes, tasks: int) -> tuple[float, float, int]:
    """Return the seconds of a first paint and of an update, and the size of the visible rows in bytes."""
    document = [before]
    began = time.perf_counter()
    page = open_page(site, lambda: document[0], tasks)
    _await("its rows", lambda: page.tasks.view["total"] == tasks and page.apps.view["total"])
    painted = time.perf_counter() - began
    document[0] = after
    began = time.perf_counter()
    page.refresh()
    _await("the changed state", lambda: "staging" in page.tasks.view["rows"][0][1][4][0])
    updated = time.perf_counter() - began
    size = sum(len(json.dumps(table.view)) for table in (page.tasks, page.slaves, page.apps))
    page.stop()
    page.join(10)
    return painted, updated, size


@click.command()
@click.argument("slaves", type=click.IntRange(min=1), default=1_000)
@click.argument("tasks", type=click.IntRange(min=PER_APP), default=20_000)
@report.SAVE
def main(slaves: int, tasks: int, save: bool) -> None:
    """Measure the first paint and an update of the board."""
    before = big_state(slaves, tasks)
    after = before.replace(b"TASK_RUNNING", b"TASK_STAGING")
    site = site_of(slaves)
    painted, updated, sizes = zip(*(measure(site, before, after, tasks) for _ in range(ROUNDS)), strict=True)
    rows = [
        (name, f"{statistics.median(times):.2f}", f"{min(times):.2f}–{max(times):.2f}")
        for name, times in (("first paint", painted), ("update", updated))
    ]
    title = f"{slaves:,} slaves, {tasks:,} tasks, {len(before) / 1e6:.1f} MB of JSON; {max(sizes) // 1000} kB of rows"
    sheet = Sheet(title, ("", "seconds", "range"), rows)
    report.publish("board", "The board on a large cluster", {}, [sheet], save=save)


if __name__ == "__main__":
    main()
