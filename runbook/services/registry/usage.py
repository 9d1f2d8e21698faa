"""Which images of the registry the cluster uses. The registry itself lists no image without a tag.

A host keeps an image that it has pulled, so an app that has lost its image fails only on the next host.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping

from runbook._util.wording import first
from runbook.cluster.cluster import Cluster
from runbook.engine.hosts import Hosts
from runbook.errors import ServiceError, StepFailed
from runbook.secrets import mask
from runbook.services.docker.client import daemon_states
from runbook.services.marathon.client import Marathon
from runbook.services.marathon.model import MarathonApp
from runbook.services.marathon.normal_form import image_of
from runbook.services.marathon.questions import defined_apps
from runbook.services.registry.names import ImageName, is_repository, is_tag
from runbook.site import Site

ImageUsers = Mapping[ImageName, tuple[str, ...]]
"""What uses each image, such as `app /shop` or `container cache on node2`."""
_DEFAULT_PORTS = (443, 80)
"""The ports that Docker tries for an address that names none."""


def images_from(site: Site, registry: Site) -> dict[str, str]:
    """Return the image of each app of `site` that is pulled from the registry of `registry`. Raises ServiceError."""
    if not site.having("marathon"):
        return {}
    images = {app["id"]: image_of(app) for app in defined_apps(Cluster(site))}
    return {app: image for app, image in sorted(images.items()) if image.startswith(f"{registry.registry_address}/")}


def image_users(hosts: Hosts) -> ImageUsers:
    """Return the images that the parameters, Marathon and running containers name, and that may be in the registry.

    Raises StepFailed if Marathon or the Docker of a host cannot be asked.
    """
    site = hosts.site
    declared = [(f"apps.{key} of the parameters", image_of(app)) for key, app in site.apps.items()]
    users: dict[ImageName, list[str]] = defaultdict(list)
    for user, image in (*_list_marathon_images(site), *declared, *_list_container_images(hosts.having("docker"))):
        if _may_be_in_registry(image, site.registry.port):
            users[ImageName.parse(image)].append(user)
    return {name: tuple(own) for name, own in users.items()}


def describe_use(name: ImageName, users: ImageUsers) -> str:
    """Return an image with its users, for a message."""
    return f"{name} (used by {first(users[name], 3)})"


def _may_be_in_registry(image: str, port: int) -> bool:
    """Return whether an image name may refer to the registry at `port`.

    Only the port is compared, because a host has many names. A digest counts at any address, such as a proxy's.
    """
    name = ImageName.parse(image)
    if not is_repository(name.repository):
        return False
    host, _, named_port = image.partition("/")[0].partition(":")
    has_port = named_port == str(port)
    if not named_port and "." in host:  # without a dot it is an account of Docker Hub
        has_port = port in _DEFAULT_PORTS
    return name.is_pinned or (is_tag(name.reference) and has_port)


def _list_marathon_images(site: Site) -> Iterator[tuple[str, str]]:
    """Yield (user, image) for each app, task and pod of Marathon. Raises StepFailed if Marathon does not answer."""
    if not site.having("marathon"):
        return
    try:
        with Marathon.of(site) as marathon:
            apps = [marathon.with_task_definitions(app) for app in marathon.apps_with_tasks()]
            pods = marathon.pods()
    except ServiceError as error:
        message = f"could not determine which images the apps use: {mask(error.message)}"
        raise StepFailed(message, "repeat this command when Marathon answers") from error
    for app in map(MarathonApp.of, apps):
        yield f"app {app.id}", app.image
        yield from ((f"task {task.id} of app {app.id}", task.definition.image) for task in app.tasks if task.definition)
    for pod in pods:
        for container in pod.get("containers") or ():
            yield f"pod {pod['id']}", (container.get("image") or {}).get("id", "")


def _list_container_images(hosts: Hosts) -> Iterator[tuple[str, str]]:
    """Yield (user, image) for each running container. Raises StepFailed if a host's Docker does not answer."""
    for host, state in daemon_states(hosts).items():
        if state.problem or (state.pid and not state.version):
            reason = state.problem or "Docker does not answer"
            error = StepFailed(
                f"could not determine which images the containers on {host} use: {reason}",
                "repeat this command when it answers; if the host is lost for good, remove it first (change_members)",
            )
            error.keeps_hint = True
            raise error.blaming(host)
        for container in state.containers:
            yield f"container {container.name} on {host}", container.image
