"""What a rollout prints at its end."""

from __future__ import annotations

from pathlib import Path

from sample_records import begin, chapter, section, step, write

from runbook.records import closing
from runbook.remote.engine.prediction import unknown_until
from runbook.remote.modes import Mode
from runbook.rollout.finished import Finished


def test_steps_that_only_await_an_earlier_one_share_a_line(tmp_path: Path) -> None:
    idle, missing = unknown_until("package", ""), unknown_until("package", "create")
    summaries = {"package": "replace", "file a": idle, "file b": missing, "file c": idle}
    steps = [step(host, name, "would change", text) for host in ("node1", "node2") for name, text in summaries.items()]
    steps.append(step("node3", "file a", "would change", idle))
    install = section("2.1", "Install", "would change", *steps)
    directory = begin(tmp_path, Mode.PLAN)
    write(directory, *chapter("2", "Masters", Mode.PLAN, "would change", *install))
    finished = Finished(directory, closing.close(directory), 0)

    lines = finished.lines()
    assert [line.removeprefix("section 2.1: would change: ") for line in lines if line.startswith("section")] == [
        "node1, node2: package: replace",
        f"node1, node2: file b: {missing}",
        f"node1, node2: 2 further steps: {idle}",
        f"node3: file a: {idle}",
    ]
    assert "9 would change" in lines[-2]
    assert f"section 2.1: would change: node1, node2: file c: {idle}" in finished.data()["differences"]
