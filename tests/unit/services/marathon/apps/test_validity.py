"""The rules of `validity`, held to what the real Marathon 1.1.1 answered to each definition."""

import json
from pathlib import Path
from typing import Any

import pytest

from runbook.services.marathon.apps.validity import refusals
from runbook.services.marathon.definitions import differences

Json = dict[str, Any]
RECORDED = Path(__file__).parents[4] / "payloads" / "marathon-1.1.1" / "verdicts.jsonl"
VERDICTS = {verdict["name"]: verdict for verdict in map(json.loads, RECORDED.read_text().splitlines())}
INFO = {"version": "1.1.1", "marathon_config": {"features": [], "mesos_role": None}}


@pytest.mark.parametrize("verdict", VERDICTS.values(), ids=VERDICTS)
def test_we_refuse_what_marathon_refused_and_nothing_else(verdict: Json) -> None:
    reasons = list(refusals(verdict["app"], verdict.get("current"), INFO, list))
    assert bool(reasons) is (verdict["status"] >= 400), (reasons, verdict.get("answer"))
    if "stored" in verdict:
        assert differences(verdict["app"], verdict["stored"]) == []


def test_tasks_with_a_persistent_volume_need_a_role() -> None:
    app = {**VERDICTS["persistent volume"]["app"], "instances": 1}
    (reason,) = refusals(app, None, INFO, list)
    assert "mesos_role" in reason
    assert not list(refusals(app, None, {**INFO, "marathon_config": {"mesos_role": "marathon"}}, list))


def test_a_service_port_belongs_to_one_app() -> None:
    docker = {"image": "web", "network": "BRIDGE", "portMappings": [{"containerPort": 80, "servicePort": 10001}]}
    old, new = ({"id": name, "container": {"docker": docker}} for name in ("/old", "/new"))
    assert not list(refusals(old, None, INFO, lambda: [old]))
    assert list(refusals(new, None, INFO, lambda: [old])) == [
        "container.docker.portMappings: /old has the service port 10001"
    ]


def test_later_versions_judge_for_themselves() -> None:
    assert not list(refusals(VERDICTS["health check MESOS_HTTP"]["app"], None, {"version": "1.4.13"}, list))
