"""The operator's own apps, subject `4`: apps that come to share a directory, and versions that never start."""

import pytest

from runbook.services.marathon.apps.shared_data import DataWriters
from runbook.services.marathon.model import MarathonApp

from .model import NEVER_STARTS
from .moves import Edit
from .parameters import Parameters

SITE = Parameters(marathons="1", store="db:/srv/db")
EDITS = [
    *[Edit("release", NEVER_STARTS)] * 3,
    Edit("release", "v2"),
    *(Edit("store", store) for store in ("renamed:/srv/db", "renamed:/srv/db/wal", "copy:/srv/db2", "copy:/srv/db")),
]


def judged_alone(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(DataWriters, "beside", lambda writers, transition: transition)


def any_task_counts(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(MarathonApp, "outdated", [])
