"""Whether the successor of a task gets its image, for all code that ends a task which Marathon should replace.

Mesos pulls an image if the app has `forcePullImage`, or if the host lacks it (`Docker::pull` in src/docker/docker.cpp).
So an app whose image has left the registry works until a task ends. Only the site's own registry is asked.
"""

from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass

from runbook._util.wording import first
from runbook.engine.change import Change
from runbook.engine.checks import NOT_ANSWERING, CheckOutcome, Precondition
from runbook.engine.gates.tasks import without_listings
from runbook.engine.hosts import Hosts
from runbook.errors import RunbookError, ServiceError, StepFailed
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.images import InspectedImage
from runbook.services.common.http.client import Timeouts
from runbook.services.marathon.apps.capacity import Shortage
from runbook.services.marathon.apps.fit import slaves_of
from runbook.services.marathon.client import Marathon
from runbook.services.marathon.model import MarathonApp
from runbook.services.marathon.normal_form import docker_of
from runbook.services.mesos.host_names import host_names
from runbook.services.registry.client import Registry
from runbook.services.registry.names import ImageName, is_digest, is_repository, is_tag
from runbook.site import Site
from runbook.site.values import with_tag

_TIMEOUTS = Timeouts(connect=3.0, read=10.0, whole=15.0)
_REGISTRY_FIRST = (
    "repair the registry first: see `runbook status SITE`. If it is stopped, or you have changed its parameters, "
    "apply them first with --from 7.3 --to 7.3"
)


@dataclass(frozen=True)
class MissingImage:
    """An app whose next task may not get its image.

    `is_certain`: the registry has answered that it lacks it. `is_silent`: it gave no answer at all.
    """

    app: str
    text: str
    hint: str
    is_certain: bool
    is_silent: bool


def needs_registry(site: Site, app: MarathonApp) -> bool:
    """Return whether an app has an image of the site's registry, unless chapter 5 provides it from an archive."""
    names = [name for host in site.having("registry") for name in (host.address, host.name)]
    if not app.image.startswith(tuple(f"{name}:{site.registry.port}/" for name in names)):
        return False
    return _is_always_pulled(app) or all(with_tag(image.tag) != with_tag(app.image) for image in site.images.values())


def find_unserved(site: Site, images: Iterable[str]) -> set[str]:
    """Ask the site's registry, and return the images that it lacks. Raises ServiceError and SecretError."""

    def is_served(image: str) -> bool:
        name = ImageName.parse(image)
        is_valid = is_repository(name.repository) and (is_tag(name.reference) or is_digest(name.reference))
        return is_valid and registry.find_digest(*name) is not None

    asked = sorted(set(images))
    with Registry.of(site, timeouts=_TIMEOUTS) as registry:
        return {image for image, served in zip(asked, registry.map(is_served, asked), strict=True) if not served}


def find_missing_images(site: Site, apps: Iterable[MarathonApp], without: Collection[str] = ()) -> list[MissingImage]:
    """Return those of `apps` whose next task may not get its image. `without`: the hosts that get no task.

    Hosts are read only for an image that the registry does not serve.
    """
    pulling = [app for app in apps if needs_registry(site, app)]
    if not pulling:
        return []
    silence = None
    try:
        unserved = find_unserved(site, (app.image for app in pulling))
    except RunbookError as error:
        unserved, silence = {app.image for app in pulling}, error
    missing = []
    for app in (app for app in pulling if app.image in unserved):
        if _is_always_pulled(app):
            need = "it has forcePullImage"
        elif lacking := _list_hosts_without_image(site, app, without):
            need = f"it may start on {first(lacking, 3)}, where that image was not found"
        else:
            continue
        if silence is None:
            text = f"the registry lacks {app.image}, the image of {app.id}, and {need}"
            hint = f"run `docker push {app.image}` on a host that has it; or give {app.id} another image, or suspend it"
        else:
            text = f"the registry could not be asked for {app.image}, the image of {app.id} ({silence.message})"
            hint = _REGISTRY_FIRST if isinstance(silence, ServiceError) else silence.hint or ""
        missing.append(MissingImage(app.id, text, hint, silence is None, isinstance(silence, NOT_ANSWERING)))
    return missing


def require_images(site: Site, apps: Iterable[MarathonApp], without: Collection[str] = ()) -> None:
    """Raise StepFailed unless the next tasks of these apps get their images. See `find_missing_images`."""
    _refuse(find_missing_images(site, apps, without))


def require_image_at_start(site: Site, app: MarathonApp) -> Iterator[Precondition]:
    """Yield the precondition of `require_images`, for an image that may be pushed between a plan and its apply."""

    def check() -> CheckOutcome:
        if missing := find_missing_images(site, [app]):
            return CheckOutcome(False, missing[0].text, hint=missing[0].hint, final=missing[0].is_certain)
        return CheckOutcome(True, f"its hosts get {app.image}")

    if needs_registry(site, app):
        yield Precondition(f"the new tasks of {app.id} get their image", check, 10.0)


def require_successors(site: Site, host: str, change: Change) -> None:
    """Raise StepFailed if a change on `host` ends a task whose successor may not get its image.

    A silent Marathon replaces no task, whatever its image. Neither that nor a silent registry on `host` itself stops
    the change, which may be their repair.
    """
    names = {task.app for task in without_listings(change.consequence, change.listings)[1] if task.is_share}
    if not any(names) or not site.having("registry") or not site.having("marathon"):
        return
    try:
        apps = fetch_apps(site, names)
    except NOT_ANSWERING:
        return
    without = [host] if "stop" in change.actions else []
    missing = find_missing_images(site, (app for app in apps if app.instances), without)
    has_registry = "registry" in site.host(host).roles
    _refuse([item for item in missing if not (item.is_silent and has_registry)])


def fetch_apps(site: Site, names: Collection[str]) -> list[MarathonApp]:
    """Return the apps with these ids, with their tasks. It does not wait long. Raises ServiceError."""
    with Marathon.of(site, timeouts=_TIMEOUTS) as marathon:
        return [MarathonApp.of(app) for app in marathon.apps_with_tasks() if app["id"] in names]


def _refuse(missing: list[MissingImage]) -> None:
    if missing:
        texts, hints = (item.text for item in missing), dict.fromkeys(item.hint for item in missing)
        raise StepFailed(f"no task is ended, because it may not start again: {'; '.join(texts)}", "; ".join(hints))


def _is_always_pulled(app: MarathonApp) -> bool:
    return bool(docker_of(app.raw).get("forcePullImage"))


def list_allowed_hosts(site: Site, app: MarathonApp) -> set[str]:
    """Return the hosts with Docker that an app's constraints and volumes allow."""
    excluding = {Shortage.CONSTRAINT, Shortage.MISREAD, Shortage.INACTIVE}
    try:
        fits = slaves_of(site).place(app, ()).slaves
        allowed = {fit.slave.hostname for fit in fits if excluding.isdisjoint(lack.kind for lack in fit.lacks)}
    except ServiceError:  # without a leader, no slave is ruled out
        allowed = {host.address for host in site.having("mesos_slave")}
    if app.is_resident and app.hosts:
        allowed &= set(app.hosts)
    names = host_names(site)
    without_docker = {host.name for host in site.hosts if "docker" not in host.roles}
    return {names.get(hostname, hostname) for hostname in allowed} - without_docker


def _list_hosts_without_image(site: Site, app: MarathonApp, without: Collection[str]) -> list[str]:
    """Return the hosts that may run an app, and that are not known to have its image."""
    candidates = list_allowed_hosts(site, app).difference(without)

    def has_image(host: HostFacts) -> bool:
        return host.value(InspectedImage(with_tag(app.image))) is not None

    with Hosts.of(site) as hosts:
        answers = hosts.only(*candidates).examine(has_image)
    return sorted(candidates - {name for name, answer in answers.items() if answer is True})
