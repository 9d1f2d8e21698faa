"""Write workloads as Kubernetes objects: one file for each, and a kustomization.

Source: kubernetes/api (`apps/v1`, `core/v1`).
"""

import re
from typing import Any

from runbook.export import differences
from runbook.export.causes import DETAIL, NO_EQUIVALENT
from runbook.export.kubernetes import data as kubernetes_data
from runbook.export.kubernetes import entrance, kustomization, old_names, update
from runbook.export.kubernetes import network as kubernetes_network
from runbook.export.kubernetes.network import LABEL, metadata, selector
from runbook.export.kubernetes.placement import placement, report_too_few_nodes
from runbook.export.kubernetes.pod import PodBuilder
from runbook.export.ledger import Cause, Harm
from runbook.export.plan import ExportPlan, PlannedApp, unused
from runbook.export.yaml_text import Json, documents

_GATEWAY_FILE = "apps/_gateway.yaml"  # no app has such a name
_NOT_KUSTOMIZED = Cause("kustomize", "`kubectl apply -k` leaves the app out", Harm.OUTAGE)

# Seen with kubectl 1.34: Kustomize alters these texts, or fails for all apps; `apply -f` keeps them.
_BREAKS_KUSTOMIZE = re.compile(r"[\x7f-\x9f\ufffe\uffff]|\A\n*\t.*\n")
_READ_AS_NO_TEXT = re.compile(r"[0-9][0-9a-fox_.-]*|true|false|null", re.IGNORECASE)
_PREFIX = re.compile(r"(?=.{1,253}\Z)[a-z0-9]+(?:(?:\.|-+)[a-z0-9]+)*")
_RESERVED = (".kubernetes.io", ".k8s.io")  # config.kubernetes.io/local-config would drop the object


def write(plan: ExportPlan) -> dict[str, str]:
    """Return the text of each Kubernetes file by its name, and record the conversion of each field in the ledgers."""
    services: dict[str | None, set[str]] = {}
    for app in plan.apps:
        services.setdefault(app.namespace, set()).add(app.name)
    files: dict[str, str] = {}
    resources = []
    for app in plan.apps:
        differences.report_restart(app.workload, keeps_container=False)
        taken = services[app.namespace] if app.is_written or app.stays else set()
        controller = _build_controller(app, plan, taken)
        network = kubernetes_network.objects(app, plan.decisions, taken)
        network += entrance.objects(app, plan.decisions, taken)
        objects = [*controller, *network]
        data = kubernetes_data.prepare(app, plan.decisions, objects[0])
        if app.stays and network:
            files[app.file] = documents(*network, comment=f"{app.item.id} stays on Marathon; its names lead there.")
            resources.append(app.file)
        if not app.is_written:
            continue
        files[app.file] = documents(*objects, comment=f"Exported from Marathon's {app.item.kind} {app.item.id}.")
        files |= data
        if _breaks_kustomize(objects):
            _report_not_kustomized(app)
        else:
            resources.append(app.file)
    if gateway := entrance.gateway(plan):
        files[_GATEWAY_FILE] = documents(gateway, comment="The entrance for the virtual hosts of all apps.")
        resources.append(_GATEWAY_FILE)
    files |= old_names.write(plan)
    return files | kustomization.base(resources)


def secret_name(app: PlannedApp, key: str) -> str:
    """Return where the operator must put a secret."""
    return f"key {key} of the Secret {f'{app.namespace}/' if app.namespace else ''}{app.name}"


def _build_controller(app: PlannedApp, plan: ExportPlan, services: set[str]) -> list[Json]:
    """Return a Deployment, or a StatefulSet with its headless Service if the app has volume claims.

    The conversion is recorded in the ledger, and the Service's name is added to `services`.
    """
    workload, pod = app.workload, PodBuilder(app, plan.decisions)
    for at in app.after.values():
        reason = "Kubernetes does not wait for dependencies; it restarts an app that exits"
        at.approximated(reason, "make the app retry until its dependencies answer", DETAIL)
    replicas, own = workload.instances.into("replicas"), metadata(app)
    spec: Json = {"replicas": replicas, "selector": {"matchLabels": selector(app)}}
    pod_spec = pod.spec()
    pod_spec |= placement(app, plan, is_stateful=bool(pod.claims))
    report_too_few_nodes(app, pod_spec)
    template = {"metadata": {"labels": own["labels"]}, "spec": pod_spec}
    head = {**own, "annotations": _build_annotations(app)}
    if not pod.claims:
        spec |= {"strategy": update.strategy(app, pod_spec), "template": template}
        return [{"apiVersion": "apps/v1", "kind": "Deployment", "metadata": head, "spec": spec}]
    update.report_stateful(app)
    name = unused(f"{app.name}-instances", services)
    spec |= {"serviceName": name, "podManagementPolicy": "Parallel", "template": template}
    headless = {"clusterIP": "None", "selector": selector(app)}
    spec["volumeClaimTemplates"] = pod.claims
    return [
        {"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": head, "spec": spec},
        {"apiVersion": "v1", "kind": "Service", "metadata": {**own, "name": name}, "spec": headless},
    ]


def _build_annotations(app: PlannedApp) -> dict[str, str]:
    """Return the app's id and labels as annotations, and record each in the ledger. Refuse those that do not fit."""
    annotations = {"marathon.mesosphere.io/id": app.workload.id.into("the name, and an annotation")}
    room = 128 * 1024  # half of the limit: `kubectl apply` stores a copy
    for name, label in app.workload.labels.items():
        key = _convert_to_annotation_name(name)
        if not key or key in annotations or (size := len(key) + len(label.value.encode())) > room:
            label.at.refused(
                "too large for an annotation, or without a usable name", "keep it elsewhere", NO_EQUIVALENT
            )
            continue
        annotations[key], room = label.into("an annotation"), room - size
        if key != name:
            label.at.approximated(f"the annotation is named {key}", "adapt the programs that read it", DETAIL)
    return annotations


def _convert_to_annotation_name(label: str) -> str:
    """Return a label's name if it is a valid prefixed annotation; else a sanitized one, which may be empty."""
    prefix, _, name = label.partition("/")
    if _PREFIX.fullmatch(prefix) and name and LABEL.fullmatch(name) and not f".{prefix}".endswith(_RESERVED):
        return label
    key = re.sub(r"[^A-Za-z0-9_.-]+", "_", label)[:63].strip("_.-")
    return f"label_{key}"[:63].rstrip("_.-") if _READ_AS_NO_TEXT.fullmatch(key) else key


def _breaks_kustomize(value: Any) -> bool:
    """Return whether any string inside `value` has a character that Kustomize alters or rejects."""
    if isinstance(value, dict):
        return any(map(_breaks_kustomize, value.values()))
    if isinstance(value, list):
        return any(map(_breaks_kustomize, value))
    return isinstance(value, str) and bool(_BREAKS_KUSTOMIZE.search(value))


def _report_not_kustomized(app: PlannedApp) -> None:
    """Add a remark that kustomization.yaml leaves the app out, because of a control character."""
    at = next((text.at for text in app.workload.texts if _breaks_kustomize(text.value)), app.workload.id.at)
    reason = "Kustomize cannot read a control character in a value, so kustomization.yaml does not list the app"
    at.approximated(reason, f"remove the character, or run `kubectl apply -f {app.file}`", _NOT_KUSTOMIZED)
