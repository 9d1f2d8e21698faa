"""parameters/README.md documents every gate that can be approved in advance."""

from __future__ import annotations

import re
from pathlib import Path

from runbook.operations.backup.configuration import RESTORE_CONFIGURATION
from runbook.operations.backup.data import RESTORE_DATA
from runbook.operations.backup.database import RESTORE_DATABASE
from runbook.operations.backup.mesos import RESTORE_MESOS
from runbook.operations.backup.registry import RESTORE_TAGS
from runbook.operations.backup.undo import RESTORE_UNSAVED
from runbook.operations.backup.znodes import RESTORE_ZNODES
from runbook.operations.drain.chapter import DRAIN, INTERRUPT
from runbook.operations.drills.scenario import DRILLS
from runbook.operations.lost import ABANDON
from runbook.operations.members.chapter import MEMBERS
from runbook.operations.move_registry.chapter import MOVE
from runbook.operations.move_registry.steps import OVERWRITE, RETIRE
from runbook.services.common.flags import ACTIVATE, DROP
from runbook.services.docker.steps import RESTART
from runbook.services.marathon.app_data import MOVE_DATA, RESTART_STATEFUL
from runbook.services.marathon.deployments import CHANGE
from runbook.services.marathon.deployments import DELETE as DELETE_APP
from runbook.services.marathon.recovery import KILL
from runbook.services.mesos.reset import RESET
from runbook.services.mesos.steps import QUORUM, ROLES, off
from runbook.services.registry.garbage import COLLECT
from runbook.services.registry.tags import DELETE as DELETE_TAG
from runbook.services.versions.routes import UPGRADE
from runbook.services.zookeeper.marathon import ABDICATE
from runbook.site import GATES
from runbook.steps.containers import RECREATE

README = Path(__file__).parents[3] / "parameters" / "README.md"


def test_every_gate_is_documented() -> None:
    gates = README.read_text(encoding="utf-8").partition("## Gates")[2]
    listed = set(re.findall(r"^\| `([a-z-]+)`", gates, re.MULTILINE))
    assert listed == set(GATES)
    assert listed == {
        *(QUORUM, ACTIVATE, RESET, KILL, CHANGE, DELETE_APP, RESTART, RECREATE, DELETE_TAG, COLLECT),
        *(ABDICATE, DRAIN, INTERRUPT, MEMBERS, MOVE, RETIRE, OVERWRITE, ABANDON, RESTART_STATEFUL, MOVE_DATA),
        *(UPGRADE, DROP),
        *(RESTORE_CONFIGURATION, RESTORE_TAGS, RESTORE_DATABASE, RESTORE_DATA, RESTORE_UNSAVED),
        *(RESTORE_ZNODES, RESTORE_MESOS),
        *(off(program, "")[-1].gate for program in ROLES),
        *(f"drill-{drill}" for drill in DRILLS),
    }
