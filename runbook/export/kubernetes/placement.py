"""Where pods run, and how a Deployment replaces them.

Sources: Marathon's `Constraints.scala`, `ResourceMatcher.scala` and `TaskReplaceActor.scala`.
"""

from __future__ import annotations

import math
import re
from typing import Any

from runbook.export.causes import DATA, DETAIL, NO_EQUIVALENT
from runbook.export.kubernetes.network import LABEL, selector
from runbook.export.ledger import Cause, Harm
from runbook.export.model import PlacementRule, has_data
from runbook.export.plan import ExportPlan, PlannedApp

Json = dict[str, Any]

NODES = Cause("nodes", "Pods stay pending unless the nodes match their constraints", Harm.OUTAGE)
TWO_WRITERS = Cause("two-writers", "An update may run two instances on the same data", Harm.DATA_LOSS)
UPDATE = Cause("update", "An update stops an instance before its successor runs", Harm.BEHAVIOUR)

_NODE_LABELS = {
    "hostname": "kubernetes.io/hostname",
    "@zone": "topology.kubernetes.io/zone",
    "@region": "topology.kubernetes.io/region",
}
_REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
_ALTERNATIVES = re.compile(r"\(?(?:[\w-]|\\?\.(?![*+?]))+(?:\|(?:[\w-]|\\?\.(?![*+?]))+)*\)?")


def strategy(app: PlannedApp, pod: Json) -> Json:
    """Return the strategy of a Deployment, in whole numbers: Kubernetes rounds percentages in the other direction."""
    count = app.workload.instances.value or 1
    healthy, over = app.workload.upgrade.into("strategy")
    unavailable, surge = count - math.ceil(count * healthy), math.floor(count * over)
    if not unavailable and _may_block_successor(app, pod):
        unavailable = 1
        reason = "an update first stops one instance: its successor may find no other node on which its port is free"
        hint = "if a node is always spare, set maxUnavailable to 0 and maxSurge to 1"
        app.workload.upgrade.at.approximated(reason, hint, UPDATE)
    if unavailable == count and not surge:
        return {"type": "Recreate"}  # a rolling update would start a pod while the old one still ends
    _report_second_writer(app, pod)
    limits = {"maxUnavailable": unavailable, "maxSurge": surge or int(not unavailable)}
    return {"type": "RollingUpdate", "rollingUpdate": limits}


def _report_second_writer(app: PlannedApp, pod: Json) -> None:
    mounts = [mount for container in app.workload.containers for mount in container.mounts]
    if any(has_data(mount) and not mount.read_only for mount in mounts) and not _holds_port(pod):
        reason = "during an update the old and the new pod may write to the same directory of a node, even with UNIQUE"
        hint = "unless the app allows that, set minimumHealthCapacity and maximumOverCapacity to 0"
        app.workload.upgrade.at.approximated(reason, hint, TWO_WRITERS)


def _holds_port(pod: Json) -> bool:
    ports = [port for container in pod["containers"] for port in container["ports"] or ()]
    return any(pod.get("hostNetwork") or port["hostPort"] for port in ports)


def _may_block_successor(app: PlannedApp, pod: Json) -> bool:
    """Whether the old pods may hold a port on all nodes that can take a new one. One pod that may move does not."""
    return _holds_port(pod) and (app.workload.instances.value > 1 or "nodeAffinity" in (pod["affinity"] or {}))


def placement(app: PlannedApp, plan: ExportPlan, *, is_stateful: bool) -> Json:
    """Return the affinities and spread constraints of a pod."""
    # Marathon counts only tasks of the current version. A StatefulSet ends the old pod first, and has no such label.
    version = None if is_stateful else ["pod-template-hash"]
    nodes: list[Json] = []
    pods: dict[str, list[Json]] = {}
    spread: dict[str, Json] = {}
    for rule in app.workload.constraints:
        key = _NODE_LABELS.get(rule.attribute, rule.attribute)
        term = {"labelSelector": {"matchLabels": selector(app)}, "matchLabelKeys": version, "topologyKey": key}
        if rule.attribute != "hostname":
            if not LABEL.fullmatch(key):
                rule.at.refused("the attribute cannot name a label of a node", "write the rule by hand", NO_EQUIVALENT)
                continue
            rule.at.approximated(f"nodes need the label {key}", "label them as the slaves were", NODES)
        if rule.attribute != "hostname" and rule.operator in ("UNIQUE", "GROUP_BY", "MAX_PER"):
            nodes.append({"key": key, "operator": "Exists"})  # a node without the label would take any number of pods
        if rule.operator == "UNIQUE" or (rule.operator, rule.value) == ("MAX_PER", "1"):
            pods.setdefault("podAntiAffinity", []).append(term)
            rule.at.mapped("podAntiAffinity")
        elif rule.operator == "CLUSTER" and not rule.value:
            pods.setdefault("podAffinity", []).append(term)
            rule.at.mapped("podAffinity")
        elif rule.operator == "GROUP_BY":
            spread[key] = {**_spread(rule, is_stateful), **term}
        elif rule.operator == "MAX_PER":
            rule.at.refused(
                "Kubernetes has no upper limit for each node or zone", "spread the pods with GROUP_BY", NO_EQUIVALENT
            )
        elif values := _node_values(rule, plan):
            nodes.append({"key": key, "operator": "NotIn" if rule.operator == "UNLIKE" else "In", "values": values})
    if pinned := _data_nodes(app, plan, [term for term in nodes if term["key"] == _NODE_LABELS["hostname"]]):
        nodes.append(pinned)
    affinity: Json = (
        {"nodeAffinity": {_REQUIRED: {"nodeSelectorTerms": [{"matchExpressions": nodes}]}}} if nodes else {}
    )
    affinity |= {kind: {_REQUIRED: terms} for kind, terms in pods.items()}
    return {"affinity": affinity or None, "topologySpreadConstraints": list(spread.values()) or None}


def _spread(rule: PlacementRule, is_stateful: bool) -> Json:
    """Return the limits for GROUP_BY. Marathon waits for a group without tasks only to reach the given number."""
    domains = int(rule.value) if re.fullmatch("[0-9]{1,6}", rule.value) else 0
    is_strict = domains > 1 or is_stateful  # a pod with a local volume never moves again
    rule.at.mapped("topologySpreadConstraints")
    if is_strict:
        reason = "pods wait while any node or group of nodes has no room for its share; Marathon skipped an unused one"
        rule.at.approximated(reason, "keep room in each, or set whenUnsatisfiable to ScheduleAnyway", NODES)
    return {
        "maxSkew": 1,
        "minDomains": domains if domains > 1 else None,
        "whenUnsatisfiable": "DoNotSchedule" if is_strict else "ScheduleAnyway",
        "nodeTaintsPolicy": "Honor",
    }


def _node_values(rule: PlacementRule, plan: ExportPlan) -> list[str]:
    """Return the values of the label that a rule names; none if it is refused."""
    values = [rule.value]
    if rule.operator in ("LIKE", "UNLIKE") and _ALTERNATIVES.fullmatch(rule.value):
        values = rule.value.strip("()").replace("\\", "").split("|")
    elif rule.operator in ("LIKE", "UNLIKE"):
        known = {slave[rule.attribute] for slave in plan.content.slaves if rule.attribute in slave}
        try:
            values = sorted(value for value in known if re.fullmatch(rule.value, value))
        except re.error:
            values = []
        if values:
            rule.at.approximated("the values that match today replace the pattern", "add those of new nodes", DETAIL)
    if rule.attribute == "hostname":
        if undecided := [value for value in values if value not in plan.decisions.nodes]:
            rule.at.approximated(f"names slaves: {', '.join(undecided)}", "decide their `nodes`", NODES)
        values = sorted({plan.decisions.nodes.get(value, value) for value in values})
    if not values or not all(map(LABEL.fullmatch, values)):
        reason = "Kubernetes needs a list of valid label values, and no known slave gives one"
        rule.at.refused(reason, "export from the running site, or write a nodeAffinity", NO_EQUIVALENT)
        return []
    rule.at.mapped("nodeAffinity")
    return values


def _data_nodes(app: PlannedApp, plan: ExportPlan, rules: list[Json]) -> Json | None:
    """Return the term that keeps a pod with its data on the host, unless one of the `rules` for host names does."""
    mounts = [mount for container in app.workload.containers for mount in container.mounts if has_data(mount)]
    nodes = sorted({plan.decisions.nodes.get(host, host) for host in app.data_hosts})
    if not mounts or any(rule["operator"] == "In" and rule["values"] == nodes for rule in rules):
        return None
    if not nodes or not all(map(LABEL.fullmatch, nodes)):
        reason = "the pod is not bound to the node with its data: the source does not name the host"
        mounts[0].at.approximated(reason, "export from the running site, or add a nodeAffinity", DATA)
        return None
    if undecided := [host for host in app.data_hosts if host not in plan.decisions.nodes]:
        mounts[0].at.approximated(f"bound to slaves: {', '.join(undecided)}", "decide their `nodes`", NODES)
    return {"key": _NODE_LABELS["hostname"], "operator": "In", "values": nodes}
