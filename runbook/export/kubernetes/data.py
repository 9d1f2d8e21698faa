"""Build the objects that bring data to Kubernetes: claims, pods that fill volumes, and a check before each start.

A StatefulSet uses an existing claim with the name TEMPLATE-SET-ORDINAL (source: `stateful_set_utils.go` of Kubernetes).
"""

import posixpath
from dataclasses import dataclass
from typing import Any

from runbook.export.data import FILL, MovedVolume, check_script, data_volumes, note_move
from runbook.export.decisions import Decisions
from runbook.export.kubernetes.network import LABEL
from runbook.export.kubernetes.placement import data_nodes
from runbook.export.kubernetes.pod import escaped
from runbook.export.plan import PlannedApp, dns_label, unused
from runbook.export.yaml_text import Json, documents

_HOSTNAME = "kubernetes.io/hostname"
_SCRIPT = "fill--script"  # no name of an app or a volume has two hyphens in a row
_MOST_INSTANCES = 1000


def prepare(app: PlannedApp, decisions: Decisions, controller: Json) -> dict[str, str]:
    """Add the volume check to `controller`, record the app's data moves, and return the text of its files in data/.

    Claims have a file of their own, so that `kubectl delete -f` of the pods deletes no data.
    Raises ParameterError for a wrong `may_be_empty`.
    """
    volumes, objects = data_volumes(app), _DataObjects(app, decisions, controller)
    objects.add_check([volume for volume in volumes if not volume.may_be_empty])
    claimed = [volume for volume in volumes if not volume.is_on_host]
    pods = objects.pods_on_nodes([volume for volume in volumes if volume.is_on_host and not volume.is_of_node])
    directory, files = posixpath.join("data", app.namespace or "", app.name), {}
    if claimed:
        pods += objects.pods_with_claims(claimed)
        comment = f"The claims of {app.item.id}. Deleting them deletes its data."
        files[f"{directory}/claims.yaml"] = documents(*objects.claims(), comment=comment)
    if pods:
        comment = f"Pods that fill the volumes of {app.item.id}. Delete them before it starts."
        files[f"{directory}/fill.yaml"] = documents(objects.script(), *pods, comment=comment)
    return files


@dataclass
class _DataObjects:
    """Builds the data objects of one app. `controller` is its Deployment or StatefulSet."""

    app: PlannedApp
    decisions: Decisions
    controller: Json

    def __post_init__(self) -> None:
        """Derive the app's pod spec, the fill pods' name and labels, and the numbers of the instances."""
        self.pod: Json = self.controller["spec"]["template"]["spec"]
        self.name = f"{self.app.name}--fill"
        self.labels = {"app.kubernetes.io/name": self.name}  # the app's Services must not select these pods
        self.ordinals = range(min(self.app.workload.instances.value or 1, _MOST_INSTANCES))

    def add_check(self, volumes: list[MovedVolume]) -> None:
        """Add an init container to the app's pod that fails if one of these volumes is empty or partly copied."""
        if not volumes:
            return
        others = self.pod.get("initContainers") or []
        check = {
            "name": unused("check-data", {container["name"] for container in (*others, *self.pod["containers"])}),
            "image": self.decisions.fetch_image,
            "command": ["/bin/sh", "-c", escaped(check_script(volumes))],
            "terminationMessagePolicy": "FallbackToLogsOnError",
            "securityContext": {"runAsUser": 0},
            "volumeMounts": [{**self._build_volume_mount(volume), "readOnly": True} for volume in volumes],
        }
        self.pod["initContainers"] = [check, *others]

    def claims(self) -> list[Json]:
        """Return the claims that the StatefulSet would create."""
        claims = []
        labels = self.controller["spec"]["selector"]["matchLabels"]
        for ordinal in self.ordinals:
            for template in self.controller["spec"]["volumeClaimTemplates"]:
                name = f"{template['metadata']['name']}-{self.app.name}-{ordinal}"
                claims.append({**self._build_header("PersistentVolumeClaim", name, labels), "spec": template["spec"]})
        return claims

    def script(self) -> Json:
        """Return the ConfigMap with the script that fills a volume."""
        return {**self._build_header("ConfigMap", self.name, self.labels), "data": {"fill": FILL}}

    def pods_on_nodes(self, volumes: list[MovedVolume]) -> list[Json]:
        """Return a fill pod for each node that gets host data, and add the moves to `app.moves`."""
        if not volumes:
            return []
        successors = data_nodes(self.app, self.decisions)
        taken: set[str] = set()
        nodes = {unused(dns_label(node), taken): node for node in successors if LABEL.fullmatch(node)}
        for volume in volumes:
            commands = [self._format_fill_command(suffix, volume) for suffix in nodes]
            note_move(self.app, volume, "the same path on the node", commands)
        names = {self._find_volume_name(volume) for volume in volumes}
        sources = [source for source in self.pod["volumes"] if source["name"] in names]
        return [
            self._build_fill_pod(suffix, volumes, sources, {"nodeSelector": {_HOSTNAME: node}}, {})
            for suffix, node in nodes.items()
        ]

    def pods_with_claims(self, volumes: list[MovedVolume]) -> list[Json]:
        """Return a fill pod for the claims of each instance, and add the moves to `app.moves`."""
        for volume in volumes:
            destination = f"the claims {self._find_volume_name(volume)}-{self.app.name}-N, one for each instance"
            note_move(
                self.app,
                volume,
                destination,
                [self._format_fill_command(str(ordinal), volume) for ordinal in self.ordinals],
            )
        labels = {**self.labels, "app.kubernetes.io/component": "claims"}
        pods = []
        for ordinal in self.ordinals:
            sources = [
                {"name": name, "persistentVolumeClaim": {"claimName": f"{name}-{self.app.name}-{ordinal}"}}
                for name in dict.fromkeys(map(self._find_volume_name, volumes))
            ]
            pods.append(self._build_fill_pod(str(ordinal), volumes, sources, self._build_placement(labels), labels))
        return pods

    def _build_placement(self, labels: Json) -> Json:
        """Return the app's affinity and spread for fill pods with `labels`: a claim may stay on its first node."""
        selector = {"matchLabels": labels}
        affinity = _with_selector(self.pod.get("affinity") or {}, selector)
        ports = [port for container in self.pod["containers"] for port in container.get("ports") or ()]
        if any(port.get("hostPort") or self.pod.get("hostNetwork") for port in ports):
            apart = affinity.setdefault("podAntiAffinity", {})
            terms = apart.setdefault("requiredDuringSchedulingIgnoredDuringExecution", [])
            terms.append({"labelSelector": selector, "topologyKey": _HOSTNAME})
        spread = _with_selector(self.pod.get("topologySpreadConstraints"), selector)
        return {"affinity": affinity or None, "topologySpreadConstraints": spread}

    def _build_fill_pod(
        self, suffix: str, volumes: list[MovedVolume], sources: list[Json], place: Json, labels: Json
    ) -> Json:
        """Return a pod that mounts these volumes and sleeps, so that the operator can run the fill script in it."""
        container = {
            "name": "fill",
            "image": self.decisions.fetch_image,
            "command": ["sleep", "2147483647"],
            "securityContext": {"runAsUser": 0},
            "volumeMounts": [{"name": _SCRIPT, "mountPath": "/script"}, *map(self._build_volume_mount, volumes)],
        }
        spec = {
            "automountServiceAccountToken": False,
            "terminationGracePeriodSeconds": 1,
            "imagePullSecrets": self.pod.get("imagePullSecrets"),
            **place,
            "containers": [container],
            "volumes": [{"name": _SCRIPT, "configMap": {"name": self.name}}, *sources],
        }
        return {**self._build_header("Pod", f"{self.name}-{suffix}", self.labels | labels), "spec": spec}

    def _format_fill_command(self, suffix: str, volume: MovedVolume) -> str:
        kubectl = f"kubectl -n {self.app.namespace}" if self.app.namespace else "kubectl"
        archive = f"{self.app.name}-{suffix}-{volume.name}.tgz"
        return f"{kubectl} exec -i {self.name}-{suffix} -- sh /script/fill {volume.mounted_at} < {archive}"

    def _build_header(self, kind: str, name: str, labels: Json) -> Json:
        metadata = {"name": name, "namespace": self.app.namespace, "labels": labels}
        return {"apiVersion": "v1", "kind": kind, "metadata": metadata}

    def _build_volume_mount(self, volume: MovedVolume) -> Json:
        return {"name": self._find_volume_name(volume), "mountPath": volume.mounted_at}

    def _find_volume_name(self, volume: MovedVolume) -> str:
        """Return the name of a volume in the app's pod."""
        mounts = self.pod["containers"][volume.container]["volumeMounts"]
        return next(str(mount["name"]) for mount in mounts if mount["mountPath"] == volume.path)


def _with_selector(value: Any, selector: Json) -> Any:
    if isinstance(value, list):
        return [_with_selector(item, selector) for item in value]
    if isinstance(value, dict):
        return {key: selector if key == "labelSelector" else _with_selector(value[key], selector) for key in value}
    return value
