"""The state that a failure shows of its app."""

import pytest

from runbook.services.marathon.apps.failed_app import FailedApp
from runbook.services.marathon.model import MarathonApp

TASK = {"id": "web.1", "state": "TASK_RUNNING", "startedAt": "2027-01-01T00:00:00.000Z", "version": "1"}
APP = MarathonApp.of({"id": "/web", "instances": 1, "tasksRunning": 1, "version": "1", "tasks": [TASK]})


@pytest.mark.parametrize(("end", "start"), [("", "running ("), ("exited", "runs only between two crashes")])
def test_running_app_is_said_to_crash_only_if_a_task_has_failed(end, start):
    ((_, state),) = FailedApp(APP, end=end).parts.state
    assert state.startswith(start)
