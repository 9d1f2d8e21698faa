"""Write workloads as Kubernetes objects: one file for each, and a kustomization.

Sources: kubernetes/api (`apps/v1`, `core/v1`), and Marathon's `TaskReplaceActor.scala` and `Constraints.scala`.
"""

from __future__ import annotations

import math
import re
from typing import Any

from runbook.export import kubernetes_network
from runbook.export.kubernetes_network import LABEL, metadata, selector
from runbook.export.kubernetes_pod import PodBuilder
from runbook.export.ledger import Need
from runbook.export.model import PlacementRule
from runbook.export.plan import ExportPlan, PlannedApp, has_data, unused
from runbook.export.yaml_text import documents

Json = dict[str, Any]

_NODE_LABELS = {
    "hostname": "kubernetes.io/hostname",
    "@zone": "topology.kubernetes.io/zone",
    "@region": "topology.kubernetes.io/region",
}
_REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
_ALTERNATIVES = re.compile(r"\(?(?:[\w-]|\\?\.(?![*+?]))+(?:\|(?:[\w-]|\\?\.(?![*+?]))+)*\)?")


def write(plan: ExportPlan) -> dict[str, str]:
    """Return the text of each file, and note in the ledgers what became of each part."""
    services: dict[str | None, set[str]] = {}
    for app in plan.apps:
        services.setdefault(app.namespace, set()).add(app.name)
    files = {}
    for app in plan.apps:
        taken = services[app.namespace] if app.is_written else set()
        objects = [*_controller(app, plan, taken), *kubernetes_network.objects(app, plan.decisions, taken)]
        if app.is_written:
            files[app.file] = documents(*objects, comment=f"Exported from Marathon's {app.item.kind} {app.item.id}.")
    kustomization = {
        "apiVersion": "kustomize.config.k8s.io/v1beta1",
        "kind": "Kustomization",
        "sortOptions": {"order": "fifo"},
        "resources": list(files),
    }
    return {**files, "kustomization.yaml": documents(kustomization, comment="Each app follows its dependencies.")}


def secret_name(app: PlannedApp, key: str) -> str:
    """Return where the operator must put a secret."""
    return f"key {key} of the Secret {f'{app.namespace}/' if app.namespace else ''}{app.name}"


def _controller(app: PlannedApp, plan: ExportPlan, services: set[str]) -> list[Json]:
    """Return a Deployment; for an app with volumes of its own, a StatefulSet and the Service that it requires."""
    workload, pod = app.workload, PodBuilder(app, plan.decisions)
    for at in app.after.values():
        reason = "the apps are applied in order, but none waits for another"
        at.approximated(reason, "make the app retry until its dependencies answer")
    replicas, own = workload.instances.into("replicas"), metadata(app)
    spec: Json = {"replicas": replicas, "selector": {"matchLabels": selector(app)}}
    template = {"metadata": {"labels": own["labels"]}, "spec": {**pod.spec(), **_placement(app, plan)}}
    head = {**own, "annotations": _annotations(app)}
    if not pod.claims:
        spec |= {"strategy": _strategy(app), "template": template}
        return [{"apiVersion": "apps/v1", "kind": "Deployment", "metadata": head, "spec": spec}]
    if workload.upgrade.into("the old pod ends first") != (0, 0) or replicas > 1:
        workload.upgrade.at.approximated("a StatefulSet replaces one instance at a time", "expect slower upgrades")
    name = unused(f"{app.name}-instances", services)
    spec |= {"serviceName": name, "podManagementPolicy": "Parallel", "template": template}
    headless = {"clusterIP": "None", "selector": selector(app)}
    spec["volumeClaimTemplates"] = pod.claims
    return [
        {"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": head, "spec": spec},
        {"apiVersion": "v1", "kind": "Service", "metadata": {**own, "name": name}, "spec": headless},
    ]


def _annotations(app: PlannedApp) -> dict[str, str]:
    annotations = {"marathon.mesosphere.io/id": app.workload.id.into("the name, and an annotation")}
    room = 128 * 1024  # half of the limit: `kubectl apply` stores a copy
    for name, label in app.workload.labels.items():
        key = re.sub(r"[^A-Za-z0-9_.-]+", "_", name)[:63].strip("_.-")
        if not key or key in annotations or (size := len(key) + len(label.value.encode())) > room:
            label.at.refused("too large for an annotation, or without a usable name", "keep it elsewhere")
            continue
        annotations[key], room = label.into("an annotation"), room - size
        if key != name:
            label.at.approximated(f"the annotation is named {key}", "adapt the programs that read it")
    return annotations


def _strategy(app: PlannedApp) -> Json:
    """Use whole numbers: Kubernetes rounds percentages in the other direction."""
    count = app.workload.instances.value or 1
    healthy, over = app.workload.upgrade.into("strategy")
    unavailable, surge = count - math.ceil(count * healthy), math.floor(count * over)
    if unavailable == count and not surge:
        return {"type": "Recreate"}  # a rolling update would start a pod while the old one still ends
    limits = {"maxUnavailable": unavailable, "maxSurge": surge or int(not unavailable)}
    return {"type": "RollingUpdate", "rollingUpdate": limits}


def _placement(app: PlannedApp, plan: ExportPlan) -> Json:
    """Return the affinities and spread constraints of a pod."""
    nodes: list[Json] = []
    pods: dict[str, list[Json]] = {}
    spread: dict[str, Json] = {}
    for rule in app.workload.constraints:
        key = _NODE_LABELS.get(rule.attribute, rule.attribute)
        term = {"labelSelector": {"matchLabels": selector(app)}, "topologyKey": key}
        if rule.attribute not in _NODE_LABELS:
            if not LABEL.fullmatch(key):
                rule.at.refused("the attribute cannot name a label of a node", "write the rule by hand")
                continue
            rule.at.approximated(f"nodes need the label {key}", "label them as the slaves were", Need.REVIEW)
        if rule.operator == "UNIQUE" or (rule.operator, rule.value) == ("MAX_PER", "1"):
            pods.setdefault("podAntiAffinity", []).append(term)
            rule.at.mapped("podAntiAffinity")
        elif rule.operator == "CLUSTER" and not rule.value:
            pods.setdefault("podAffinity", []).append(term)
            rule.at.mapped("podAffinity")
        elif rule.operator == "GROUP_BY":
            domains = int(rule.value) or None if re.fullmatch("[0-9]{1,6}", rule.value) else None
            spread[key] = {"maxSkew": 1, "minDomains": domains, "whenUnsatisfiable": "DoNotSchedule", **term}
            rule.at.mapped("topologySpreadConstraints")
        elif rule.operator == "MAX_PER":
            rule.at.refused("Kubernetes has no upper limit for each node or zone", "spread the pods with GROUP_BY")
        elif values := _node_values(rule, plan):
            nodes.append({"key": key, "operator": "NotIn" if rule.operator == "UNLIKE" else "In", "values": values})
    if pinned := _data_nodes(app, plan, [term for term in nodes if term["key"] == _NODE_LABELS["hostname"]]):
        nodes.append(pinned)
    affinity: Json = (
        {"nodeAffinity": {_REQUIRED: {"nodeSelectorTerms": [{"matchExpressions": nodes}]}}} if nodes else {}
    )
    affinity |= {kind: {_REQUIRED: terms} for kind, terms in pods.items()}
    return {"affinity": affinity or None, "topologySpreadConstraints": list(spread.values()) or None}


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
            rule.at.approximated("the values that match today replace the pattern", "add those of new nodes")
    if rule.attribute == "hostname":
        if undecided := [value for value in values if value not in plan.decisions.nodes]:
            rule.at.approximated(f"names slaves: {', '.join(undecided)}", "decide their `nodes`", Need.REVIEW)
        values = sorted({plan.decisions.nodes.get(value, value) for value in values})
    if not values or not all(map(LABEL.fullmatch, values)):
        reason = "Kubernetes needs a list of valid label values, and no known slave gives one"
        rule.at.refused(reason, "export from the running site, or write a nodeAffinity")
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
        mounts[0].at.approximated(reason, "export from the running site, or add a nodeAffinity", Need.REVIEW)
        return None
    if undecided := [host for host in app.data_hosts if host not in plan.decisions.nodes]:
        mounts[0].at.approximated(f"bound to slaves: {', '.join(undecided)}", "decide their `nodes`", Need.REVIEW)
    return {"key": _NODE_LABELS["hostname"], "operator": "In", "values": nodes}
