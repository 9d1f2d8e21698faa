"""Steps for a site's images, with a gate before the image of an app with data is replaced.

A deployed app names a tag. If another image gets that tag, the app's next task runs it on the data, without a
deployment that could be refused.
"""

from collections.abc import Collection
from dataclasses import replace
from functools import partial

from runbook.cluster.cluster import Cluster
from runbook.engine.change import Change
from runbook.errors import ServiceError, StepFailed
from runbook.places.volumes import host_data
from runbook.services.marathon.apps.data import RESTART_STATEFUL
from runbook.services.marathon.definitions import App
from runbook.services.marathon.normal_form import image_of
from runbook.services.marathon.questions import defined_apps, defined_pods
from runbook.services.versions.table import version_of_tag
from runbook.site import Site
from runbook.site.values import with_tag
from runbook.steps.images import Image, familiar


def image_step(site: Site, key: str) -> Image:
    """Return the step for the declared image `key`. Raises ParameterError if there is none.

    Replacing the image of an app with data needs the gate `restart-stateful-app`. For MySQL it is refused under a tag
    such as `mysql:8`, which may move to another minor version.
    """
    step = replace(Image.of(site.image(key)), guard=partial(guard_replacement, site))
    if key != site.mysql.image or version_of_tag(step.tag):
        return step
    harm = "at its next restart, MySQL would open its data with the new image, which may have another version"
    return replace(step, irreplaceable=harm)


def guard_replacement(site: Site, change: Change, tags: Collection[str]) -> Change:
    """Ask Marathon, and return `change`, which moves `tags` to other images, gated if apps with data may run them.

    Raises StepFailed if MySQL's tag is among them, and does not name its version.
    """
    mysql = image_step(site, site.mysql.image) if site.mysql.image in site.images else None
    if mysql and mysql.irreplaceable and familiar(with_tag(mysql.tag)) in tags:
        hint = "save MySQL's image in an archive of its own, under a tag that begins with its version"
        raise StepFailed(
            f"the archive also replaces the image {mysql.tag}: at its next restart, MySQL would open its data with the "
            "new image, which may be another version of MySQL",
            hint,
        )
    if not site.having("marathon"):
        return change
    replacement = f"another image gets the tag {', '.join(sorted(tags))}"
    try:
        with Cluster(site) as cluster:
            definitions = [*defined_apps(cluster), *defined_pods(cluster)]
    except ServiceError:
        return change.with_gate(
            RESTART_STATEFUL, f"{replacement}; Marathon could not list the apps with data that run it"
        )
    users = [app for app in definitions if host_data(app) and not _list_image_tags(app).isdisjoint(tags)]
    if not users:
        return change
    effects = sorted(f"the next task of {app['id']} runs it on {', '.join(host_data(app))}" for app in users)
    return change.with_gate(RESTART_STATEFUL, "; ".join([replacement, *effects]))


def _list_image_tags(definition: App) -> set[str]:
    of_pod = [(container.get("image") or {}).get("id", "") for container in definition.get("containers") or ()]
    names = map(familiar, [image_of(definition), *of_pod])
    return set(map(with_tag, names))
