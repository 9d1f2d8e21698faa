"""The gate for data, for any step that ends tasks or containers on a host: a restart of Docker, a reset of a slave.

Such a step lists them in its change. The engine passes each of these changes through `guard_data`.
"""

from collections.abc import Iterator, Mapping, Sequence

from runbook.engine.change import Change
from runbook.engine.gates.tasks import AffectedTask, select_quoted, without_listings
from runbook.errors import RunbookError
from runbook.hosts.facts import FactUnknown, HostFacts
from runbook.hosts.facts.docker import UNIT
from runbook.hosts.facts.units import NO_UNIT, Unit
from runbook.places.containers import survey_running
from runbook.places.place import Place
from runbook.services.marathon.apps.data import MOVE_DATA, AppTransition
from runbook.services.marathon.apps.next_start import fetch_apps
from runbook.services.marathon.apps.task_data import select_lacking
from runbook.services.marathon.model import MarathonApp
from runbook.services.mesos.host_names import host_names
from runbook.site import Site

_UNKNOWN = "it is unknown what data the containers lose"


def guard_data(site: Site, host: HostFacts, change: Change) -> Change:
    """Return `change`, with the gate `move-app-data` if it loses data, or a successor may start without its data."""
    listings = [item for item in select_quoted(change.consequence, change.listings) if not item.is_repeated]
    ended = without_listings(change.consequence, listings)[1]
    losses = set(_describe_losses(site, host, ended)) if ended else set()
    if any(item.is_partial for item in listings) and "mesos_slave" in site.host(host.name).roles:
        losses.add(_UNKNOWN)
    return change.with_gate(MOVE_DATA, "; ".join(sorted(losses))) if losses else change


def _describe_losses(site: Site, host: HostFacts, ended: Sequence[AffectedTask]) -> Iterator[str]:
    """Yield a clause for each app or container whose data is at stake. They name no task, so a plan stays valid."""
    replaced = [task for task in ended if task.is_share and not task.is_container]
    apps = _fetch_successors(site, replaced)
    yield from _describe_moves(site, host.name, replaced, apps)
    try:
        places = survey_running(host, [task.id.partition(" ")[0] for task in ended])
    except FactUnknown:
        if not (host.value(Unit(UNIT)) or NO_UNIT).is_stopped:  # otherwise its containers have ended already
            yield _UNKNOWN
        return
    for place in select_lacking(site, filter(_is_removed, places), apps):
        if place.volume.ends_with_container:
            yield f"the data of {place.owner} in {place.described} is lost"
        else:
            yield f"{place.owner} may start on another host, without {place.described}"


def _fetch_successors(site: Site, tasks: Sequence[AffectedTask]) -> dict[str, MarathonApp]:
    """Return the apps of these tasks by id; none if Marathon does not tell."""
    names = {task.app for task in tasks}
    if not (any(names) and site.having("marathon")):
        return {}
    try:
        return {app.id: app for app in fetch_apps(site, names)}
    except RunbookError:  # no task then counts as tied to its host
        return {}


def _describe_moves(
    site: Site, host: str, tasks: Sequence[AffectedTask], apps: Mapping[str, MarathonApp]
) -> Iterator[str]:
    """Yield a clause for each of these tasks whose data stays on `host`, while its successor need not."""
    names = host_names(site)
    for task in tasks:
        app, data = apps.get(task.app), task.data
        if app is not None:
            ending = [other.id for other in app.tasks if names.get(other.host, host) == host]
            transition = AppTransition.killing(dict(app.raw), *ending)
            data = tuple(str(volume) for volume in app.volumes if not volume.ends_with_container)
            if not transition.may_leave_host:
                continue
        if data:
            yield f"{task.app or 'a task of another framework'} may start on another host, without {', '.join(data)}"


def _is_removed(place: Place) -> bool:
    """Return whether a place's container does not start again: that of a task, or of `docker run --rm`.

    Before Docker 1.13 only the client knows that option. It stays attached, and allows no restart policy.
    """
    if place.task or place.container is None:
        return True
    config, options = (place.container.inspected.get(name) or {} for name in ("Config", "HostConfig"))
    may_have_client = bool(config.get("AttachStdout")) and place.container.restart_policy == "no"
    return bool(options.get("AutoRemove", may_have_client))
