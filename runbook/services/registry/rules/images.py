"""Running apps whose image has left the registry."""

from collections.abc import Iterator

from runbook.cluster.causes import Area, ExaminedCluster, Kind, KnownCause, cluster_rule
from runbook.cluster.causes.rule import CannotTell
from runbook.cluster.cluster import question
from runbook.services.marathon.apps.next_start import find_unserved, needs_registry
from runbook.services.marathon.model import MarathonApp
from runbook.services.marathon.questions import listed_apps
from runbook.services.registry.rules.server import failure
from runbook.views.findings import Finding, Severity

GONE = KnownCause(
    "app.image-gone",
    "the image of a running app is not in the registry",
    hint="its next task fails wherever it has to pull: run `docker push {image}` on a host that has the image, or "
    "give the app another one",
    source="Mesos 0.28.0, Docker::pull in src/docker/docker.cpp",
    kind=Kind.RISK,
    severity=Severity.WARNING,
)


@cluster_rule(Area.APPS, "images in the registry", GONE, foresees=True)
def images(cluster: ExaminedCluster) -> Iterator[Finding]:
    """Find the apps with a running task whose image the site's registry lacks."""
    site = cluster.site
    apps = [app for app in map(MarathonApp.of, listed_apps(cluster)) if app.running and needs_registry(site, app)]
    if not apps:
        return
    if failure(cluster):  # that has its own finding
        raise CannotTell
    lacking = unserved(cluster, frozenset(app.image for app in apps))
    for app in apps:
        if app.image in lacking:
            yield GONE.finding(app.id, f"the registry lacks {app.image}", image=app.image)


@question
def unserved(cluster: ExaminedCluster, asked: frozenset[str]) -> set[str]:
    """Return the images that the registry lacks. Raises ServiceError."""
    return find_unserved(cluster.site, asked)
