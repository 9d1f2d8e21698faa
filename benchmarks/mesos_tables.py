"""Time the conversion of a Mesos state to tables: `python -m benchmarks.mesos_tables [SLAVES] [TASKS]`.

The state of a big cluster is made by multiplying the slave and the Docker task of a recorded one
(tests/payloads/mesos-0.28.0/one-node). The tables are compared with `json.loads` of the same bytes, and with
`pandas.json_normalize` of the slaves and the tasks. Each time is the best of five, since other load on the machine can
only add to it.
"""

import gc
import json
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import click
import msgspec
import pandas as pd

from benchmarks import report
from benchmarks.report import Sheet
from runbook.services.common.http.client import Answer
from runbook.services.mesos.model import ClusterState, decode_answer
from runbook.services.mesos.tables import frameworks_table, resources_table, slaves_table

RECORDED = Path(__file__).parent.parent / "tests" / "payloads" / "mesos-0.28.0" / "one-node" / "master_state.json"
ROUNDS = 5


def address_of(slave: int) -> str:
    return f"10.0.{slave // 250}.{slave % 250 + 1}"


def big_state(slaves: int, tasks: int) -> bytes:
    """Return the state, as JSON from the master, of a cluster with `tasks` spread evenly over `slaves`."""
    state: dict[str, Any] = json.loads(RECORDED.read_bytes())
    slave, framework = state["slaves"][0], state["frameworks"][0]
    task = framework["tasks"][0]
    per_slave = -(-tasks // slaves)
    used = {"cpus": 0.1 * per_slave, "mem": 32.0 * per_slave, "disk": 0.0, "ports": f"[8601-{8600 + per_slave}]"}
    state["slaves"] = [
        slave
        | {
            "id": f"big-S{number}",
            "hostname": f"node{number}",
            "pid": f"slave(1)@{address_of(number)}:5051",
            "used_resources": used,
        }
        for number in range(slaves)
    ]
    framework["tasks"] = [
        task
        | {
            "id": f"{task['id']}-{number}",
            "slave_id": f"big-S{number % slaves}",
            "resources": task["resources"] | {"ports": f"[{8601 + number // slaves}-{8601 + number // slaves}]"},
        }
        for number in range(tasks)
    ]
    return json.dumps(state).encode()


def best(action: Callable[[], object]) -> float:
    """Return the shortest time of ROUNDS runs, in seconds."""
    seconds = []
    for _ in range(ROUNDS):
        gc.collect()
        started = time.perf_counter()
        action()
        seconds.append(time.perf_counter() - started)
    return min(seconds)


@click.command()
@click.argument("slaves", type=click.IntRange(min=1), default=1_000)
@click.argument("tasks", type=click.IntRange(min=1), default=20_000)
@report.SAVE
def main(slaves: int, tasks: int, save: bool) -> None:
    """Measure how long it takes to turn the state of a Mesos master into tables."""
    document = big_state(slaves, tasks)
    answer = Answer("/master/state", 200, {}, document)
    parsed, state = answer.json(), decode_answer(answer, ClusterState)
    framework_tasks = parsed["frameworks"][0]["tasks"]

    def all_tables(state: ClusterState) -> None:
        for table in (slaves_table, frameworks_table, resources_table):
            table(state)

    def normalized() -> None:
        pd.json_normalize(parsed["slaves"])
        pd.json_normalize(framework_tasks)

    measured = {
        "json.loads of the same bytes": best(lambda: json.loads(document)),
        "pandas.json_normalize, slaves and tasks, untyped": best(normalized),
        "slaves_table": best(lambda: slaves_table(state)),
        "frameworks_table": best(lambda: frameworks_table(state)),
        "resources_table": best(lambda: resources_table(state)),
        "all three tables": best(lambda: all_tables(state)),
        "decoding by the client": best(lambda: decode_answer(answer, ClusterState)),
        "from bytes to all tables": best(lambda: all_tables(decode_answer(answer, ClusterState))),
    }
    reference = measured["pandas.json_normalize, slaves and tasks, untyped"]
    title = f"{slaves} slaves, {tasks} tasks, {len(document) / 1e6:.1f} MB of JSON"
    rows = [(action, f"{seconds:.3f}", f"{seconds / reference:.2f}") for action, seconds in measured.items()]
    sheet = Sheet(title, ("action", "seconds", "÷ json_normalize"), rows)
    versions = {"pandas": pd.__version__, "msgspec": msgspec.__version__}
    report.publish("mesos-tables", "The state of Mesos as tables", versions, [sheet], save=save)


if __name__ == "__main__":
    main()
