"""Translate Marathon's constraints, and the location of an app's data, into the affinities of a pod.

Sources: Marathon's `Constraints.scala` and `ResourceMatcher.scala`.
"""

import re

from runbook.export.causes import DATA, DETAIL, NO_EQUIVALENT
from runbook.export.data import data_volumes
from runbook.export.decisions import Decisions
from runbook.export.kubernetes.network import LABEL, selector
from runbook.export.ledger import Cause, Harm
from runbook.export.model import PlacementRule
from runbook.export.plan import ExportPlan, PlannedApp
from runbook.export.yaml_text import Json

NODES = Cause("nodes", "Pods stay pending unless the nodes match their constraints", Harm.OUTAGE)
UNBOUND = Cause("unbound-data", "A pod may start on a node that lacks its data", Harm.DATA_LOSS)

_HOSTNAME = "kubernetes.io/hostname"
_NODE_LABELS = {
    "hostname": _HOSTNAME,
    "@zone": "topology.kubernetes.io/zone",
    "@region": "topology.kubernetes.io/region",
}
_DECIDE_NODES = "decide their `nodes`, or the app's `run_on`"
_REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"


def holds_port(pod: Json) -> bool:
    """Whether a pod takes a port of its node, so that no second one can run there."""
    ports = [port for container in pod["containers"] for port in container["ports"] or ()]
    return any(pod.get("hostNetwork") or port["hostPort"] for port in ports)


def named_nodes(pod: Json) -> set[str]:
    """Return the node names to which a pod's affinity restricts it; an empty set if there is no such restriction."""
    affinity = (pod["affinity"] or {}).get("nodeAffinity")
    terms = affinity[_REQUIRED]["nodeSelectorTerms"][0]["matchExpressions"] if affinity else []
    lists = [set(term["values"]) for term in terms if (term["key"], term["operator"]) == (_HOSTNAME, "In")]
    return set.intersection(*lists) if lists else set()


def data_nodes(app: PlannedApp, decisions: Decisions) -> list[str]:
    """Return the nodes that receive the app's host data: those of `run_on`, or the successors of its slaves."""
    if app.decided.run_on is not None:
        return sorted(set(app.decided.run_on))
    return sorted({decisions.nodes.get(host, host) for host in app.data_hosts})


def report_too_few_nodes(app: PlannedApp, pod: Json) -> None:
    """Add a remark if each pod needs its own node, and `run_on` names fewer nodes than instances."""
    nodes, instances = set(app.decided.run_on or ()), app.workload.instances
    apart = (pod["affinity"] or {}).get("podAntiAffinity", {}).get(_REQUIRED, ())
    is_alone = holds_port(pod) or any(term["topologyKey"] == _HOSTNAME for term in apart)
    if is_alone and 0 < len(nodes) < instances.value:
        reason = f"each of the {instances.value} pods needs a node of its own, but `run_on` names {len(nodes)}"
        instances.at.approximated(reason, "add nodes to `run_on`", NODES)


def placement(app: PlannedApp, plan: ExportPlan, *, is_stateful: bool) -> Json:
    """Return the affinities and spread constraints of a pod, and record each constraint's conversion in the ledger."""
    # Marathon counts only tasks of the current version. A StatefulSet ends the old pod first, and has no such label.
    same_version_keys = None if is_stateful else ["pod-template-hash"]
    node_terms: list[Json] = []
    pod_terms: dict[str, list[Json]] = {}
    spread: dict[str, Json] = {}
    for rule in app.workload.constraints:
        if app.decided.run_on is not None and _chooses_nodes(rule):
            rule.at.mapped("replaced by decision")
            continue
        if not (key := _choose_node_label(rule, plan.decisions)):
            continue
        term = {
            "labelSelector": {"matchLabels": selector(app)},
            "matchLabelKeys": same_version_keys,
            "topologyKey": key,
        }
        if rule.attribute != "hostname" and rule.operator in ("UNIQUE", "GROUP_BY", "MAX_PER"):
            # A node without the label would take any number of pods.
            node_terms.append({"key": key, "operator": "Exists"})
        if rule.operator == "UNIQUE" or (rule.operator, rule.value) == ("MAX_PER", "1"):
            pod_terms.setdefault("podAntiAffinity", []).append(term)
            rule.at.mapped("podAntiAffinity")
        elif rule.operator == "CLUSTER" and not rule.value:
            pod_terms.setdefault("podAffinity", []).append(term)
            rule.at.mapped("podAffinity")
        elif rule.operator == "GROUP_BY":
            spread[key] = {**_translate_group_by(rule, is_stateful), **term}
        elif rule.operator == "MAX_PER":
            rule.at.refused(
                "Kubernetes has no upper limit for each node or zone", "spread the pods with GROUP_BY", NO_EQUIVALENT
            )
        elif values := _translate_constraint_values(rule, plan):
            node_terms.append(
                {"key": key, "operator": "NotIn" if rule.operator == "UNLIKE" else "In", "values": values}
            )
    if app.decided.run_on is None:
        bound = _pin_to_data_nodes(app, plan.decisions)
    else:
        bound = _pin_to_decided_nodes(app, plan.decisions)
    pinned = {"key": _HOSTNAME, "operator": "In", "values": bound}
    if bound and pinned not in node_terms:
        node_terms.append(pinned)
    affinity: Json = (
        {"nodeAffinity": {_REQUIRED: {"nodeSelectorTerms": [{"matchExpressions": node_terms}]}}} if node_terms else {}
    )
    affinity |= {kind: {_REQUIRED: terms} for kind, terms in pod_terms.items()}
    return {"affinity": affinity or None, "topologySpreadConstraints": list(spread.values()) or None}


def _chooses_nodes(rule: PlacementRule) -> bool:
    """Whether a rule selects slaves, unlike one that keeps the instances together or apart."""
    return rule.operator in ("LIKE", "UNLIKE", "IS") or (rule.operator == "CLUSTER" and bool(rule.value))


def _choose_node_label(rule: PlacementRule, decisions: Decisions) -> str:
    """Return the node label for a constraint's attribute, or "" if it has none. Add a remark unless it is decided."""
    if rule.attribute == "hostname":
        return _HOSTNAME
    if rule.attribute in decisions.node_labels:
        return decisions.node_labels[rule.attribute]
    key, hint = _NODE_LABELS.get(rule.attribute, rule.attribute), "name the label of the nodes in `node_labels`"
    if rule.attribute not in _NODE_LABELS and not LABEL.fullmatch(key):
        rule.at.refused("the attribute cannot name a label of a node", hint, NO_EQUIVALENT)
        return ""
    rule.at.approximated(f"nodes need the label {key}", f"label them as the slaves were, and {hint}", NODES)
    return key


def _translate_group_by(rule: PlacementRule, is_stateful: bool) -> Json:
    """Return the spread constraint's limits for GROUP_BY, and record the conversion in the ledger.

    Marathon waits for a group without tasks only to reach the given number.
    """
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


def _translate_constraint_values(rule: PlacementRule, plan: ExportPlan) -> list[str]:
    """Return the node label values that match a constraint, or [] if none are valid. Record that in the ledger."""
    values = rule.listed
    if not values:
        known = {slave[rule.attribute] for slave in plan.content.slaves if rule.attribute in slave}
        try:
            values = sorted(value for value in known if re.fullmatch(rule.value, value))
        except re.error:
            values = []
        if values:
            rule.at.approximated("the values that match today replace the pattern", "add those of new nodes", DETAIL)
    if rule.attribute == "hostname":
        if undecided := [value for value in values if value not in plan.decisions.nodes]:
            rule.at.approximated(f"names slaves: {', '.join(undecided)}", _DECIDE_NODES, NODES)
        values = sorted({plan.decisions.nodes.get(value, value) for value in values})
    if not values or not all(map(LABEL.fullmatch, values)):
        reason = "Kubernetes needs a list of valid label values, and no known slave gives one"
        rule.at.refused(reason, "export from the running site, or decide the app's `run_on`", NO_EQUIVALENT)
        return []
    rule.at.mapped("nodeAffinity")
    return values


def _pin_to_data_nodes(app: PlannedApp, decisions: Decisions) -> list[str]:
    """Return the nodes with the host data that a pod needs ([] if unknown), and add a remark; [] if it needs none."""
    needed = [volume for volume in data_volumes(app) if volume.is_on_host and volume.is_needed]
    if not needed:
        return []
    at, nodes = needed[0].mounts[0].at, data_nodes(app, decisions)
    if not nodes or not all(map(LABEL.fullmatch, nodes)):
        reason = "the pod is not bound to the node with its data: the source does not name the host"
        at.approximated(reason, "export from the running site, or decide the app's `run_on`", DATA)
        return []
    if undecided := [host for host in app.data_hosts if host not in decisions.nodes]:
        at.approximated(f"bound to slaves: {', '.join(undecided)}", _DECIDE_NODES, NODES)
    else:
        reason = f"the pod runs only on the nodes with its data: {', '.join(nodes)}"
        at.approximated(reason, "for logs or certificates, decide `volumes`", DETAIL)
    return nodes


def _pin_to_decided_nodes(app: PlannedApp, decisions: Decisions) -> list[str]:
    """Return the nodes of `run_on`. Add a remark on each volume that a pod could leave behind on another node."""
    nodes = data_nodes(app, decisions)
    has_spare = len(nodes) > max(1, app.workload.instances.value)
    for volume in data_volumes(app):
        if volume.is_on_host and volume.is_needed and (not nodes or (has_spare and volume.is_written)):
            reason = f"`run_on` lets a pod change its node, but each node has its own {volume.mounts[0].source}"
            hint = "name one node for each instance; if all nodes share the directory, decide `node` in `volumes`"
            volume.mounts[0].at.approximated(reason, hint, UNBOUND)
    return nodes
