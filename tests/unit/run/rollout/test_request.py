"""The request of a rollout: its defaults, and the options that a record keeps of it."""

from pathlib import Path
from typing import Any

import pytest

from runbook.cli.operate import operate
from runbook.cli.rollout import rollout
from runbook.engine.modes import Mode
from runbook.run.rollout.request import RolloutRequest

SITE = Path("site.yml")
RECORDED: dict[str, Any] = {
    "chapters": "1-4",
    "yes": True,
    "active_checks": True,
    "cell_timeout": 5,
    "approve": ["kill-task"],
    "reason": "ticket 7",
    "sequential": True,
    "operation": "drain_slaves",
    "parameters": {"hosts": "node3"},
    "notebooks": "/srv/notebooks",
    "from": "1.2",
    "to": "4",
    "hosts": "node2,node3",
    "max_errors": "1",
    "max_concurrency": "10%",
}
UNRECORDED = {"mode": "verify", "outputs": Path("/srv/outputs"), "no_input": True, "verbose": True, "no_rollback": True}
OF_THE_COMMAND = {"site", "name", "plan", "resume", "retry_failed", "accept_changes", "sign", "notify", "as_json"}


def test_without_options_a_request_plans_and_approves_nothing() -> None:
    request = RolloutRequest.of_options(SITE, {"notebooks": "/srv/notebooks"})
    assert request.mode is Mode.PLAN
    assert request.recorded() == {
        "chapters": None,
        "yes": False,
        "active_checks": False,
        "cell_timeout": 3600,
        "notebooks": "/srv/notebooks",
    }


def test_recorded_options_are_read_back_key_for_key() -> None:
    recorded = RolloutRequest.of_options(SITE, RECORDED | UNRECORDED).recorded()
    assert list(recorded.items()) == list(RECORDED.items())


@pytest.mark.parametrize("name", sorted({str(item.name) for item in rollout.params + operate.params} - OF_THE_COMMAND))
def test_each_option_of_the_commands_reaches_the_request(name: str) -> None:
    value = (RECORDED | UNRECORDED)[name]
    assert RolloutRequest.of_options(SITE, {name: value}) != RolloutRequest.of_options(SITE, {})
