"""Which other apps and pods can write to the data of an app whose tasks are about to start.

Two definitions share data if they have overlapping writable volumes, and their constraints do not keep them on
different slaves. Where their tasks run at the moment proves nothing: Marathon may place the next one elsewhere.

Sources: Marathon's documentation, 'Constraints' and 'Pods'.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property

from runbook.errors import ServiceError, StepFailed
from runbook.places.volumes import DataVolume, Storage, data_volumes
from runbook.services.marathon.apps.data import AppTransition, SharedVolume
from runbook.services.marathon.apps.fit import registered_hostname
from runbook.services.marathon.apps.listing import AppListing
from runbook.services.marathon.constraints import Constraint
from runbook.services.marathon.definitions import App, app_of
from runbook.services.marathon.model import MarathonApp
from runbook.services.marathon.normal_form import app_id
from runbook.services.mesos.host_names import host_names
from runbook.site import Site


@dataclass(frozen=True)
class _Writer:
    """An app or pod with one of its volumes, or None for unknown ones.

    `runs`: it is not suspended or only planned.
    `is_slave_named`: its constraints have the name under which its slave is registered, so patterns can be matched.
    """

    name: str
    volume: DataVolume | None
    constraints: Sequence[Constraint]
    runs: bool = False
    is_slave_named: bool = True


class DataWriters:
    """Everything that can write to volumes in a site: the apps and pods of Marathon, MySQL, and the `planned` apps.

    Marathon is asked once, when the first app with data starts; through `listing`, if that is given.
    """

    def __init__(self, site: Site, planned: Iterable[App] = (), listing: AppListing | None = None) -> None:
        self._site, self._planned, self._listing = site, planned, listing
        self._mysql = app_id(site.mysql.app)
        self._mysql_volume = DataVolume(Storage.PATH, site.mysql.volume) if site.mysql.volume else None

    @classmethod
    def of_rollout(cls, site: Site, listing: AppListing | None = None) -> DataWriters:
        """Return the writers with all apps of the parameters as planned ones."""
        return cls(site, (app_of(site, key) for key in site.apps), listing)

    def beside(self, transition: AppTransition) -> AppTransition:
        """Return a copy of `transition` whose `shared` lists other writers of its volumes, and that has `found`.

        Marathon may be asked, and hosts read. Raises StepFailed if the transition adds a second writer to MySQL's
        directory, or if Marathon does not list the others.
        """
        transition = transition.surveyed(self._site)
        if transition.desired is None or not transition.starts:
            return transition
        name, desired = transition.current["id"], MarathonApp.of(transition.desired)
        volumes = [volume for volume in desired.volumes if not volume.is_per_task]
        shared = set()
        for volume in volumes:
            for other in [*self._writers, *self._find_declared_mysql(volume)]:
                if other.name != name and self._may_share_data(volume, desired.constraints, other):
                    if transition.adds_writer(volume):
                        self._refuse_mysql(name, volume, other)
                    shared.add(SharedVolume(other.name, str(other.volume or "unknown volumes"), volume))
        return replace(transition, shared=tuple(sorted(shared)))

    def _may_share_data(self, volume: DataVolume, constraints: Sequence[Constraint], other: _Writer) -> bool:
        """Return whether `other` may write to the same data as an app with this volume and these constraints."""
        if other.volume and not _do_volumes_overlap(volume, other.volume):
            return False
        if not volume.is_per_host or volume.driver:  # it may be the same data on every host
            return True
        if not other.is_slave_named:
            constraints = [rule for rule in constraints if rule.listed_values]
        return _can_all_hold([*constraints, *other.constraints], self._names)

    def _refuse_mysql(self, name: str, volume: DataVolume, other: _Writer) -> None:
        """Raise StepFailed if `name` writes to MySQL's databases, or is MySQL while a running `other` writes
        to them.
        """
        if other.volume is None:
            return
        if other.name == self._mysql and self._has_databases(other.volume):
            raise StepFailed(
                f"{name} would write to {volume}, where MySQL ({other.name}) has its data in {other.volume}",
                "give the app another directory, mount it read-only, "
                "or constrain the app to another host listed in `hosts`",
            )
        if name == self._mysql and other.runs and self._has_databases(volume):
            raise StepFailed(
                f"{other.name} writes to {other.volume}, where MySQL ({name}) has its data",
                f"suspend {other.name}, or give it another directory",
            )

    def _has_databases(self, volume: DataVolume) -> bool:
        """Return whether a volume of MySQL is its data directory. Others, such as one for dumps, may be shared."""
        if self._mysql_volume and _do_volumes_overlap(volume, self._mysql_volume):
            return True
        return volume.mounted_at.rstrip("/") == "/var/lib/mysql"

    @cached_property
    def _names(self) -> Mapping[str, str]:
        return host_names(self._site)

    @cached_property
    def _writers(self) -> list[_Writer]:
        """The writers that Marathon lists, and the planned ones. Raises StepFailed if Marathon does not answer."""
        try:
            with AppListing.of(self._site) as fresh:
                writers = list(_list_writers(self._listing or fresh))
        except ServiceError as error:
            raise StepFailed(
                f"could not list the other apps that may use this app's data: {error.message}",
                error.hint or "repeat this command",
            ) from error
        for app in map(MarathonApp.of, self._planned):
            writers += [_Writer(app.id, volume, app.constraints) for volume in app.volumes]
        return writers

    def _find_declared_mysql(self, volume: DataVolume) -> Iterator[_Writer]:
        """Yield MySQL as the parameters have it, if it overlaps `volume`: its data stays while its app is deleted."""
        mysql, slaves = self._site.mysql, self._site.having("mesos_slave")
        is_declared = mysql.image in self._site.images and slaves
        if is_declared and self._mysql_volume and _do_volumes_overlap(volume, self._mysql_volume):
            host = next((host for host in slaves if host.name == mysql.host), slaves[0])
            hostname = registered_hostname(self._site, host.name)
            pinned = _pin_to_host(hostname or host.address)
            yield _Writer(self._mysql, self._mysql_volume, pinned, is_slave_named=bool(hostname))


def _list_writers(listing: AppListing) -> Iterator[_Writer]:
    """Yield a writer for each volume of Marathon's apps, of their tasks that may still run, and of its pods."""
    for listed in listing.apps():
        app = MarathonApp.of(listing.with_task_definitions(listed))
        yield from (_Writer(app.id, volume, app.constraints, runs=bool(app.instances)) for volume in app.volumes)
        for task in (task for task in app.tasks if task.may_run):
            if task.is_unknown:
                yield _Writer(app.id, None, _pin_to_host(task.host), runs=True)
                continue
            definition = task.definition or app
            rules = _pin_to_host(task.host) + [rule for rule in definition.constraints if rule.attribute != "hostname"]
            yield from (_Writer(app.id, volume, rules, runs=True) for volume in definition.volumes)
    for pod in listing.pods():
        runs = bool((pod.get("scaling") or {}).get("instances", 1))
        yield from (
            _Writer(f"pod {pod['id']}", volume, _read_pod_constraints(pod), runs) for volume in data_volumes(pod)
        )


def _do_volumes_overlap(volume: DataVolume, other: DataVolume) -> bool:
    return _contains_volume(volume, other) or _contains_volume(other, volume)


def _contains_volume(outer: DataVolume, inner: DataVolume) -> bool:
    """Return whether `inner` is the host path `outer` or lies below it, or both are the same named volume."""
    if outer.storage is Storage.PATH and inner.storage is Storage.PATH:
        return f"{inner.name}/".startswith(f"{outer.name.rstrip('/')}/")
    kinds = {outer.storage, inner.storage}  # an external volume is a volume of Docker with a driver
    return outer.name == inner.name and (len(kinds) == 1 or kinds == {Storage.NAMED, Storage.EXTERNAL})


# constraints


def _pin_to_host(host: str) -> list[Constraint]:
    return [Constraint("hostname", "CLUSTER", host)]


def _read_pod_constraints(pod: App) -> list[Constraint]:
    rules = ((pod.get("scheduling") or {}).get("placement") or {}).get("constraints") or ()
    return [Constraint(rule["fieldName"], rule["operator"], str(rule.get("value") or "")) for rule in rules]


def _can_all_hold(constraints: Sequence[Constraint], names: Mapping[str, str]) -> bool:
    """Return whether one slave may meet all constraints: False only if the others exclude each value that one lists."""
    for constraint in constraints:
        rules = [rule for rule in constraints if rule.attribute == constraint.attribute and rule.value]
        values = constraint.listed_values
        if values and not any(all(_may_allow(rule, value, names) for rule in rules) for value in values):
            return False
    return True


def _may_allow(constraint: Constraint, candidate: str, names: Mapping[str, str]) -> bool:
    """Return False only if the constraint surely excludes the value `candidate`."""
    if values := constraint.listed_values:
        if candidate in values or constraint.attribute != "hostname":
            return candidate in values
        host, allowed = names.get(candidate), {names.get(value) for value in values}
        return host is None or None in allowed or host in allowed  # a name that nothing explains may mean any host
    attributes = {constraint.attribute: candidate}
    return bool(constraint.doubt(attributes)) or not constraint.violation(attributes)
