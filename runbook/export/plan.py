"""Prepare what both writers need: the names, images and order of the workloads, and which can be written."""

import functools
import graphlib
import hashlib
import posixpath
import re
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from runbook.errors import ParameterError, Problem
from runbook.export import images, mentions, reach, staying, volumes
from runbook.export.causes import (
    BALANCER,
    DETAIL,
    EXPOSURE,
    NEW_ADDRESS,
    OLD_CLUSTER,
)
from runbook.export.decisions import FILE, LONGEST_NAME, AppDecisions, CommonDecisions, Decisions
from runbook.export.ledger import Cause, Cursor, Harm, Ledger, Need
from runbook.export.model import (
    Deployable,
    Sourced,
    has_data,
)
from runbook.export.reach import AddressChange, Reach
from runbook.export.reading import balancers, known_secrets
from runbook.export.reading.apps import read_app
from runbook.export.reading.common import DefinitionReader
from runbook.export.reading.listening import PortFinder
from runbook.export.reading.pods import read_pod
from runbook.export.reading.sources import SourceContent, SourceItem
from runbook.site.app_files import resolved
from runbook.site.errors import did_you_mean

DEPENDENCY = Cause("dependency", "A dependency is not exported", Harm.OUTAGE)


@dataclass(frozen=True)
class DataMove:
    """Data that the operator must copy. `hosts` is empty if the source does not name them."""

    hosts: tuple[str, ...]
    path: str
    destination: str
    commands: tuple[str, ...] = ()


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
    dependencies: dict[PlannedApp, Cursor] = field(default_factory=dict)
    """Like `after`, with those that are not written, and with circles."""
    all_names: Collection[str] = ()
    """The names of all apps of the export."""
    has_service_names: bool = True
    """Whether it is on the network in which the names of services resolve."""
    is_written: bool = field(init=False)
    balancing: balancers.Balancing = field(init=False)
    reach: Reach = field(init=False)

    def __post_init__(self) -> None:
        """Read the app's load balancer labels and old addresses, and decide whether it is written."""
        self.balancing = balancers.read(self.workload)
        self.is_written = self.item.root.ledger.need < Need.DECISION and not self.stays
        self.reach = reach.of(self.item.id, self.workload, self.balancing)

    @property
    def stays(self) -> bool:
        """Whether it still runs on Marathon. It is not written, but its names lead there."""
        return bool(self.decided.stays)

    @property
    def addresses(self) -> list[AddressChange]:
        """Its rows in the table of addresses."""
        return self.reach.rows(self.workload.ports) if self.is_written or self.stays else []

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
        """Whether the app gets the host's network. Reading this records the conversion in the ledger."""
        network, decided = self.workload.on_host_network, self.decided.host_network
        if decided and not network.value:
            reason = "the app gets the network of its host: every port on which it listens is open there"
            network.at.approximated(reason, "check the firewall of the host", EXPOSURE)
        network.at.mapped("the network of the host" if decided else "a network address for each instance")
        return bool(decided)


@dataclass
class ExportPlan:
    """All workloads, each after its dependencies."""

    apps: list[PlannedApp]
    decisions: Decisions
    content: SourceContent
    skipped: list[Deployable] = field(default_factory=list)

    @property
    def namespaces(self) -> list[str]:
        apps = [app for app in self.apps if app.is_written or app.stays]
        names = {app.namespace for app in apps}
        if self.decisions.gateway_class:
            names.add(self.decisions.namespace)
        return sorted(name for name in names if name)

    @functools.cached_property
    def old_hosts(self) -> set[str]:
        """The hosts and virtual addresses of the old cluster, and the virtual hosts of only skipped apps.

        They are in lower case.
        """
        workloads = [*(app.workload for app in self.apps), *self.skipped]
        hosts = {address.host for workload in workloads for port in workload.ports for address in port.virtual}
        hosts |= {host for workload in workloads for host in workload.slaves}
        fronts = [front for workload in self.skipped for front in balancers.read(workload).frontends]
        served = {site.host for app in self.apps for site in app.reach.virtual_hosts}
        hosts |= {host for front in fronts for host, _ in front.routes} - served
        return {host.lower() for host in (*hosts, *self.content.old_hosts, *self.decisions.balancers.values())}


def plan(content: SourceContent, decisions: Decisions) -> ExportPlan:
    """Read all definitions that are not skipped, apply the decisions, and return the plan. This fills the ledgers.

    Raises ParameterError if two get the same name, or if a decision has no effect.
    """
    secrets: dict[str, str] = {}
    for item in content.workloads:
        secrets |= known_secrets.shared(item.id, item.root.ledger.data, decisions.of(item.id))
    apps, skipped, host_ports = [], [], set[int]()
    for item in content.workloads:
        if (decided := decisions.of(item.id)).skip:
            item.root.ledger.root.whole().refused("left out by decision", "remove `skip` to export it", DETAIL)
            unrecorded = replace(item, root=Ledger(item.root.ledger.data).root)
            skipped.append(read_workload(unrecorded, Decisions(), content, secrets))
            continue
        workload = read_workload(item, decisions, content, secrets, host_ports)
        volumes.apply(workload, decided)
        for container in workload.containers:
            images.apply_settings(container, decided)
        references = [images.reference(container, decided, decisions, content) for container in workload.containers]
        name = decided.name or dns_label(item.id)
        apps.append(PlannedApp(item, workload, name, decisions.namespace_of(item.id), decided, references))
    _refuse_collisions(apps)
    _resolve_dependencies(apps, content)
    _refuse_ineffective_decisions(apps, decisions)
    result = ExportPlan(_sort_by_dependencies(apps), decisions, content, skipped)
    names = {app.name for app in apps}
    slave_addresses = {host.name: host.address for host in (content.site.hosts if content.site else ())}
    for app in apps:
        app.all_names = names
        mentions.report_old_cluster(app.workload)
        for container, image in zip(app.workload.containers, app.images, strict=True):
            images.report_registry(container, image, result.old_hosts)
        _report_renumbered_ports(app)
        if app.stays:
            app.reach.stable = staying.stable_address(
                app.workload, app.reach, app.balancing, decisions.balancers, slave_addresses
            )
        _report_shared_files(app.workload)
        mentions.provide_node_address(app.workload)
        if not app.decided.host_network:
            mentions.report_node_services(app.workload)
    _report_networks(apps)
    _report_shared_routes(apps)
    return result


def read_workload(
    item: SourceItem,
    decisions: Decisions,
    content: SourceContent,
    secrets: Mapping[str, str],
    host_ports: set[int] | None = None,
) -> Deployable:
    """Read an app or a pod into the model, and fill its ledger.

    `secrets`: the secret values of all apps. `host_ports`: the taken ports; an app on the host's network adds its own.
    """
    decided = decisions.of(item.id)
    taken = host_ports if decided.host_network and host_ports is not None else set()
    finder = PortFinder(decided.ports, content.sockets.get(item.id, ()), decided.host_network, taken)
    reader = DefinitionReader(item.root, decided, secrets, finder, content.images, bool(decisions.pull_secret))
    workload = (read_pod if item.kind == "pod" else read_app)(reader, item.id, item.hosts)
    workload.texts = reader.rewriter.texts
    workload.replaced = reader.rewriter.used
    workload.examined = reader.examined
    workload.networks = reader.networks
    for port in workload.ports:
        if port.is_declared:
            port.at.mapped("only its variables: nothing listens on it" if port.is_idle else "a port")
    return workload


def dns_label(text: str) -> str:
    """Return a name that Kubernetes and Compose accept for anything. A long one ends with a hash of `text`."""
    name = re.sub(r"[^a-z0-9]+", "-", text.lower()).strip("-")
    name = name if name[:1].isalpha() else f"app-{name}".rstrip("-")
    if len(name) <= LONGEST_NAME:
        return name
    return f"{name[: LONGEST_NAME - 7].rstrip('-')}-{hashlib.sha256(text.encode()).hexdigest()[:6]}"


def unused(name: str, taken: set[str]) -> str:
    """Return `name`, with a number appended if it is in `taken`. Add the result to `taken`."""
    candidate, number = name, 1
    while candidate in taken:
        number += 1
        candidate = f"{name}-{number}"
    taken.add(candidate)
    return candidate


def _refuse_collisions(apps: Iterable[PlannedApp]) -> None:
    """Raise ParameterError if two apps get the same name in one namespace."""
    problems, first = [], dict[str, PlannedApp]()
    for app in apps:
        if (other := first.setdefault(app.file, app)) is not app:
            message = f"{other.item.id} and {app.item.id} both get the name {app.name}"
            hint = f"write `apps: {{{app.item.id}: {{name: NEW}}}}` into {FILE} in the directory of the export"
            problems.append(Problem(app.item.origin.file, app.item.origin.line, "", message, hint))
    if problems:
        raise ParameterError(problems)


def _refuse_ineffective_decisions(apps: Sequence[PlannedApp], decisions: Decisions) -> None:
    """Raise ParameterError if a decision changes nothing in the apps to which it applies."""
    problems = list(_find_unmatched_text_decisions("all_apps", decisions.all_apps, [app.workload for app in apps]))
    attributes = {rule.attribute for app in apps for rule in app.workload.constraints} - {"hostname"}
    for name in sorted(decisions.node_labels.keys() - attributes):
        hint = did_you_mean(name, sorted(attributes)) or "remove it; map host names under `nodes`"
        problems.append(
            Problem(Path(FILE), 0, "node_labels", f"no constraint of an app uses the attribute {name}", hint)
        )
    for app in apps:
        place, ingress = f"apps.{app.item.id}", app.decided.ingress
        problems += _find_unmatched_text_decisions(place, decisions.own(app.item.id), [app.workload])
        has_routes = any(front.routes for front in app.balancing.frontends)
        closes_remark = ingress is False and app.balancing.unusable
        if ingress is not None and not has_routes and not closes_remark:
            message = "no label names a virtual host for an enabled port"
            problems.append(Problem(Path(FILE), 0, f"{place}.ingress", message, "remove it"))
    if problems:
        raise ParameterError(problems)


def _find_unmatched_text_decisions(
    place: str, decided: CommonDecisions, workloads: Sequence[Deployable]
) -> Iterator[Problem]:
    """Yield a problem for each entry of `plain`, `secret` and `replace` that matches nothing in these workloads."""
    examined = {name for workload in workloads for name in workload.examined}
    for name in sorted({*decided.plain, *decided.secret} - examined):
        hint = did_you_mean(name, sorted(examined)) or "name a variable, label, command, argument or URI"
        yield Problem(Path(FILE), 0, place, f"{name} is not a field that can contain a secret", hint)
    for old in sorted(decided.replace.keys() - {old for workload in workloads for old in workload.replaced}):
        message = f"{old} occurs in no command, argument, variable, label or URI"
        hint = "write the whole name, or remove it; nothing is replaced inside a secret"
        yield Problem(Path(FILE), 0, f"{place}.replace", message, hint)


def _report_renumbered_ports(app: PlannedApp) -> None:
    """Add each host port whose number changes to the app's table of addresses, with a remark if the export chose it."""
    for port in app.workload.offered_ports:
        if port.of_host and port.service not in (0, port.number):
            change = f"declared as {port.service}", f"the program listens on {port.number}"
            app.reach.further.append(AddressChange("renumbered port", *change))
            if port.is_assigned:
                reason = f"port {port.service} becomes {port.number} for the program"
                port.at.approximated(reason, "decide `ports` for another number", NEW_ADDRESS)


def _report_shared_files(workload: Deployable) -> None:
    """Add a remark on each mounted socket or file that a program on the slave provided. These are not moved."""
    for mount in (mount for container in workload.containers for mount in container.mounts):
        is_shared = mount.kind == "host" and mount.source.startswith(("/run/", "/var/run/", "/dev/shm/"))
        if is_shared and not has_data(mount) and not mount.source.endswith("docker.sock"):
            reason = f"the app shared {mount.source} with other programs on its slave"
            mount.at.approximated(reason, "run these programs on the same new host", OLD_CLUSTER)


def _report_networks(apps: Sequence[PlannedApp]) -> None:
    """Add a remark on each named network but `dcos`, which was open to all tasks: all apps now share one."""
    members = Counter(name for app in apps for name in app.workload.networks)
    for app in apps:
        for name, at in app.workload.networks.items():
            if name != "dcos":
                cause = EXPOSURE if members[name] < len(apps) else DETAIL
                at.approximated("all apps share one network", "restrict the traffic if this network did", cause)


def _report_shared_routes(apps: Sequence[PlannedApp]) -> None:
    """Add a remark to apps with the same virtual host and path, such as the two of a blue-green deployment."""
    first: dict[tuple[str, str], tuple[PlannedApp, Cursor]] = {}
    for app in apps:
        for front in app.balancing.frontends if app.decided.ingress is not False else ():
            for route in front.routes:
                other, at = first.setdefault(route, (app, front.at))
                if other is not app:
                    reason = "{} has the same virtual host and path; only one app gets the requests"
                    front.at.approximated(reason.format(other.item.id), "`skip` one of them", BALANCER)
                    at.approximated(reason.format(app.item.id), "`skip` one of them", BALANCER)


def _resolve_dependencies(apps: Sequence[PlannedApp], content: SourceContent) -> None:
    """Fill each app's `dependencies` and `after`, and record them in the ledger. A group stands for all its apps."""
    apps_by_id_or_group: dict[str, list[PlannedApp]] = {}
    for app in apps:
        parts = app.item.id.split("/")
        for end in range(1, len(parts) + 1):
            apps_by_id_or_group.setdefault("/".join(parts[:end]) or "/", []).append(app)
    declared = [(app.item.id, app.workload.dependencies) for app in apps]
    for item in content.items:
        if item.kind == "group":
            declared.append((item.id, [Sourced(at.text(), at) for at in item.root["dependencies"].each()]))
    for id, dependencies in declared:
        for dependency in dependencies:
            keys = (resolved(dependency.value, base.lstrip("/")) for base in (posixpath.dirname(id), id))
            needed = next(
                (apps_by_id_or_group[f"/{key}"] for key in keys if key and f"/{key}" in apps_by_id_or_group), []
            )
            if not needed or not all(other.is_written or other.stays for other in needed):
                dependency.at.refused(
                    "an app that it names is not exported", "export that app too, or start it first", DEPENDENCY
                )
            dependency.at.mapped("the order of the apps")
            for app in apps_by_id_or_group.get(id, ()):
                app.dependencies |= {other: dependency.at for other in needed if other is not app}
                app.after |= {other: dependency.at for other in needed if other.is_written and other is not app}


def _sort_by_dependencies(apps: Sequence[PlannedApp]) -> list[PlannedApp]:
    """Return the apps, each after its dependencies. Break a cycle by removing an entry of `after`, with a remark."""
    while True:
        try:
            return list(graphlib.TopologicalSorter({app: app.after for app in apps}).static_order())
        except graphlib.CycleError as error:
            needed, app, *_ = error.args[1]
            app.after.pop(needed).refused(
                f"forms a dependency cycle with {needed.item.id}", "remove one of the dependencies", DEPENDENCY
            )
