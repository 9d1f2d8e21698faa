"""Translate Marathon's upgrade strategy into that of a Deployment. Source: Marathon's `TaskReplaceActor.scala`."""

import math
from pathlib import Path

from runbook.errors import ParameterError
from runbook.export.causes import DETAIL
from runbook.export.data import data_volumes
from runbook.export.decisions import FILE
from runbook.export.kubernetes.placement import holds_port, named_nodes
from runbook.export.ledger import Cause, Harm
from runbook.export.plan import PlannedApp
from runbook.export.yaml_text import Json

TWO_WRITERS = Cause("two-writers", "An update may run two instances on the same data", Harm.DATA_LOSS)
UPDATE = Cause("update", "An update stops an instance before its successor runs", Harm.BEHAVIOUR)
STUCK = Cause("stuck-update", "An update waits forever for a free port", Harm.OUTAGE)


def strategy(app: PlannedApp, pod: Json) -> Json:
    """Return a Deployment's update strategy, and add remarks on its risks to the ledger.

    It has whole numbers, because Kubernetes rounds percentages in the other direction.
    """
    count = app.workload.instances.value or 1
    if app.decided.update:
        unavailable, surge = _apply_update_decision(app, pod, count)
    else:
        unavailable, surge = _translate_upgrade_strategy(app, pod, count)
    if unavailable == count and not surge:
        return {"type": "Recreate"}  # a rolling update would start a pod while the old one still ends
    _report_second_writer(app, pod)
    limits = {"maxUnavailable": unavailable, "maxSurge": surge or int(not unavailable)}
    return {"type": "RollingUpdate", "rollingUpdate": limits}


def report_stateful(app: PlannedApp) -> None:
    """Record a StatefulSet's upgrade strategy, with a remark if it differs. ParameterError if `update` is decided."""
    if app.decided.update:
        message = "has no effect: the app becomes a StatefulSet, which always stops one instance and then starts it"
        raise ParameterError.of(Path(FILE), f"apps.{app.item.id}.update", message, "remove it")
    upgrade = app.workload.upgrade
    if upgrade.into("the old pod ends first") != (0, 0) or app.workload.instances.value > 1:
        upgrade.at.approximated("a StatefulSet replaces one instance at a time", "expect slower upgrades", DETAIL)


def _apply_update_decision(app: PlannedApp, pod: Json, count: int) -> tuple[int, int]:
    """Return maxUnavailable and maxSurge for the decision `update`. Add a remark if the update could hang."""
    at = app.workload.upgrade.at
    at.mapped("replaced by decision")
    if app.decided.update == "recreate":
        return count, 0
    if app.decided.update == "stop-first":
        return 1, 0
    if holds_port(pod) and 0 < len(named_nodes(pod)) <= count:
        reason = "the old pods hold their port on every node on which the app may run, so no new pod can start"
        at.approximated(reason, "decide `update: stop-first`, or add a node to `run_on`", STUCK)
    return 0, 1


def _translate_upgrade_strategy(app: PlannedApp, pod: Json, count: int) -> tuple[int, int]:
    """Return maxUnavailable and maxSurge for Marathon's strategy. If ports require it, stop a pod first and remark."""
    healthy, over = app.workload.upgrade.into("strategy")
    unavailable, surge = count - math.ceil(count * healthy), math.floor(count * over)
    if not unavailable and _may_block_successor(app, pod):
        unavailable = 1
        reason = "an update first stops one instance: its successor may find no other node on which its port is free"
        hint = "decide `update: stop-first`; or `update: start-first` if a node is always spare"
        app.workload.upgrade.at.approximated(reason, hint, UPDATE)
    return unavailable, surge


def _report_second_writer(app: PlannedApp, pod: Json) -> None:
    """Add a remark if the old and the new pod could write to the same directory during an update.

    A directory without data to keep counts only if a fixed port had kept a second task off its slave.
    """
    had_port = any(port.on_host for port in app.workload.ports)
    written = [volume for volume in data_volumes(app) if volume.is_written and (volume.is_needed or had_port)]
    if written and not holds_port(pod):
        reason = "during an update the old and the new pod may write to the same directory of a node, even with UNIQUE"
        app.workload.upgrade.at.approximated(
            reason, "unless the app allows that, decide `update: recreate`", TWO_WRITERS
        )


def _may_block_successor(app: PlannedApp, pod: Json) -> bool:
    """Whether the old pods may hold a port on all nodes that can take a new one. One pod that may move does not."""
    return holds_port(pod) and (app.workload.instances.value > 1 or "nodeAffinity" in (pod["affinity"] or {}))
