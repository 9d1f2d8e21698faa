"""What both writers need: the names, images and order of the workloads, and which of them can be written."""

from __future__ import annotations

import graphlib
import hashlib
import posixpath
import re
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from runbook.errors import ParameterError, Problem
from runbook.export import literals
from runbook.export.apps import read_app
from runbook.export.decisions import FILE, IMAGE, LONGEST_NAME, AppDecisions, Decisions
from runbook.export.ledger import Cursor, Need
from runbook.export.model import Deployable, Executable, MountedVolume, Sourced
from runbook.export.pods import read_pod
from runbook.export.reading import DefinitionReader
from runbook.export.sources import SourceContent, SourceItem
from runbook.site.app_files import resolved
from runbook.site.errors import did_you_mean

VIP = re.compile(r"(?i:vip)(?:_?[0-9]+)?")
"""The name of a port's label that gives it a virtual address in DC/OS."""

_OF_THE_SYSTEM = re.compile(r"/|/(?:proc|sys|dev|run|var/run|etc/localtime|etc/timezone)(?:/.*)?")


@dataclass(frozen=True)
class DataMove:
    """Data that the operator must copy. `hosts` is empty if the source does not name them."""

    hosts: tuple[str, ...]
    path: str
    destination: str


@dataclass(frozen=True)
class AddressChange:
    """How clients reached an app, and how they reach it after the export. `new` is empty if nothing succeeds `old`."""

    kind: str
    old: str
    new: str


@dataclass(eq=False)
class PlannedApp:
    """A workload with its name in the target. `images` are those of its containers; `after`, its dependencies."""

    item: SourceItem
    workload: Deployable
    name: str
    namespace: str | None
    decided: AppDecisions
    images: list[str]
    after: dict[PlannedApp, Cursor] = field(default_factory=dict)
    moves: list[DataMove] = field(default_factory=list)
    addresses: list[AddressChange] = field(default_factory=list)
    is_written: bool = field(init=False)

    def __post_init__(self) -> None:
        self.is_written = self.item.root.ledger.need < Need.DECISION

    @property
    def file(self) -> str:
        """Its file, relative to the directory of the export."""
        return posixpath.join("apps", self.namespace or "", f"{self.name}.yaml")

    @property
    def data_hosts(self) -> list[str]:
        """The hosts on which its tasks ran, or to which a constraint binds them."""
        rules = [rule for rule in self.workload.constraints if rule.attribute == "hostname" and rule.value]
        return self.workload.hosts or [rule.value for rule in rules if rule.operator in ("CLUSTER", "IS")]

    @property
    def on_host_network(self) -> bool:
        """Whether it gets the network of the host. Notes what becomes of the old network mode."""
        network, decided = self.workload.on_host_network, self.decided.host_network
        may_listen_anywhere = any(one.by_docker and not one.entrypoint for one in self.workload.containers)
        if decided is None and network.value and may_listen_anywhere:
            reason = "the app used the network of its host, and gets its own: only its declared ports are reachable"
            network.at.approximated(reason, "decide `host_network`", Need.REVIEW)
        elif bool(decided) == network.value:
            network.at.mapped("the network of the host" if decided else "a network address for each instance")
        else:
            reason = "the app gets the network of its host" if decided else "the app gets a network address of its own"
            network.at.approximated(reason, "declare every port on which it listens, or decide `host_network`")
        return bool(decided)

    def move(self, mount: MountedVolume, destination: str) -> None:
        """Note that the data of a volume is not moved."""
        hosts, path = tuple(self.data_hosts), mount.source
        if mount.kind == "persistent":
            volume = f"{self.workload.id.value[1:].replace('/', '_')}#{mount.source}#*"
            path = f"volumes/roles/*/{volume} in the work directory of the slave"
        elif mount.kind == "external":
            hosts, path = ("external storage",), f"the volume {mount.source}"
        if (move := DataMove(hosts, path, destination)) not in self.moves:
            self.moves.append(move)
        reason = f"the data is not moved: {path} on {', '.join(hosts) or 'the hosts that ran the app'}"
        mount.at.approximated(reason, f"stop the app, and copy it to {destination}", Need.REVIEW)


@dataclass
class ExportPlan:
    """All workloads, each after its dependencies."""

    apps: list[PlannedApp]
    decisions: Decisions
    content: SourceContent


def plan(content: SourceContent, decisions: Decisions) -> ExportPlan:
    """Read all definitions that are not skipped. Raises ParameterError if two get the same name."""
    secrets = {value for item in content.workloads for value in literals.named_secrets(item.root.ledger.data)}
    apps = []
    for item in content.workloads:
        if (decided := decisions.of(item.id)).skip:
            item.root.ledger.root.whole().refused("left out by decision", "remove `skip` to export it", Need.NOTHING)
            continue
        workload = read_workload(item, decisions, content, secrets)
        images = [_image(container, decided, decisions, content) for container in workload.containers]
        name = decided.name or dns_label(item.id)
        apps.append(PlannedApp(item, workload, name, decisions.namespace_of(item.id), decided, images))
    _refuse_collisions(apps)
    _link(apps, content)
    return ExportPlan(_in_order(apps), decisions, content)


def read_workload(
    item: SourceItem, decisions: Decisions, content: SourceContent, secrets: Collection[str]
) -> Deployable:
    """Read an app or a pod. `secrets`: the secret values of all apps.

    Raises ParameterError if `plain` or `secret` names a field on which it has no effect.
    """
    reader = DefinitionReader(item.root, decisions.of(item.id), secrets, content.old_hosts)
    workload = (read_pod if item.kind == "pod" else read_app)(reader, item.id, item.hosts)
    for name in sorted({*reader.decided.plain, *reader.decided.secret} - reader.examined):
        hint = did_you_mean(name, sorted(reader.examined)) or "name a variable, label, command, argument or URI"
        raise ParameterError([Problem(Path(FILE), 0, f"apps.{item.id}", f"{name} is no text that may be secret", hint)])
    return workload


def dns_label(text: str) -> str:
    """Return a name that Kubernetes and Compose accept for anything. A long one ends with a hash of `text`."""
    name = re.sub(r"[^a-z0-9]+", "-", text.lower()).strip("-")
    name = name if name[:1].isalpha() else f"app-{name}".rstrip("-")
    if len(name) <= LONGEST_NAME:
        return name
    return f"{name[: LONGEST_NAME - 7].rstrip('-')}-{hashlib.sha256(text.encode()).hexdigest()[:6]}"


def unused(name: str, taken: set[str]) -> str:
    """Return `name`, with a number if it is taken, and take it."""
    candidate, number = name, 1
    while candidate in taken:
        number += 1
        candidate = f"{name}-{number}"
    taken.add(candidate)
    return candidate


def has_data(mount: MountedVolume) -> bool:
    """Whether a path on the host may hold data, unlike a socket or a device."""
    return mount.kind == "host" and not _OF_THE_SYSTEM.fullmatch(mount.source)


def user_of(container: Executable) -> str:
    """Return the user that Mesos applied: none inside a container of Docker (`src/docker/docker.cpp` of 0.28)."""
    if container.by_docker and container.user.value:
        reason = "not applied: Mesos 0.28 does not apply it inside a Docker container either"
        container.user.at.approximated(reason, "set the user in the image, or with the Docker parameter `user`")
        return ""
    return container.user.into("the user of the container")


def _image(container: Executable, decided: AppDecisions, decisions: Decisions, content: SourceContent) -> str:
    old, at = container.image.value, container.image.at
    if decided.image:
        at.mapped("replaced by decision")
        return decided.image
    if not old:
        reason = "the app ran directly on a slave, without an image"
        if decisions.base_image:
            at.approximated(f"{reason}; it gets the base image", "check that the image has all that the app calls")
        else:
            at.refused(reason, "decide `base_image`, or the app's `image`", Need.DECISION)
        return decisions.base_image or ""
    if not IMAGE.fullmatch(old):
        at.refused("not a valid reference to an image", "decide the app's `image`", Need.DECISION)
        return ""
    digest = content.digests.get(old)
    moved = max((prefix for prefix in decisions.registries if old.startswith(f"{prefix}/")), key=len, default=None)
    if moved is None and re.split("[:/]", old)[0] in content.old_hosts and "/" in old:
        at.approximated("the image is in the registry of the old cluster", "decide `registries`", Need.REVIEW)
    at.mapped("the image, by its digest" if digest else "the image, as it is named")
    new = old if moved is None else decisions.registries[moved] + old.removeprefix(moved)
    return f"{new}@{digest}" if digest else new


def _refuse_collisions(apps: Iterable[PlannedApp]) -> None:
    problems, first = [], dict[str, PlannedApp]()
    for app in apps:
        if (other := first.setdefault(app.file, app)) is not app:
            message = f"{other.item.id} and {app.item.id} both get the name {app.name}"
            hint = f"write `apps: {{{app.item.id}: {{name: NEW}}}}` into {FILE} in the directory of the export"
            problems.append(Problem(app.item.origin.file, app.item.origin.line, "", message, hint))
    if problems:
        raise ParameterError(problems)


def _link(apps: Sequence[PlannedApp], content: SourceContent) -> None:
    """Resolve the dependencies of apps and groups. One on a group is one on all its apps."""
    below: dict[str, list[PlannedApp]] = {}
    for app in apps:
        parts = app.item.id.split("/")
        for end in range(1, len(parts) + 1):
            below.setdefault("/".join(parts[:end]) or "/", []).append(app)
    declared = [(app.item.id, app.workload.dependencies) for app in apps]
    for item in content.items:
        if item.kind == "group":
            declared.append((item.id, [Sourced(at.text(), at) for at in item.root["dependencies"].each()]))
    for id, dependencies in declared:
        for dependency in dependencies:
            keys = (resolved(dependency.value, base.lstrip("/")) for base in (posixpath.dirname(id), id))
            needed = next((below[f"/{key}"] for key in keys if key and f"/{key}" in below), [])
            if not needed or not all(other.is_written for other in needed):
                dependency.at.refused("an app that it names is not exported", "export that app too, or start it first")
            dependency.at.mapped("the order of the apps")
            for app in below.get(id, ()):
                app.after |= {other: dependency.at for other in needed if other.is_written and other is not app}


def _in_order(apps: Sequence[PlannedApp]) -> list[PlannedApp]:
    while True:
        try:
            return list(graphlib.TopologicalSorter({app: app.after for app in apps}).static_order())
        except graphlib.CycleError as error:
            needed, app, *_ = error.args[1]
            app.after.pop(needed).refused(f"closes a circle with {needed.item.id}", "remove one of the dependencies")
