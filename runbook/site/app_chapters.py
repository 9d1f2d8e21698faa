"""Decide which chapter rolls out each app. A *demonstration* is an example app of the 2016 guide."""

from collections.abc import Mapping
from typing import Any

from runbook.site.site import Site

HELLO = "hello"
"""The demonstration of chapter 4 (4.3)."""
CLOCK = "centos-marathon"
"""The demonstration of chapter 5 (5.3)."""
GREETING = "Hello World"
"""What `HELLO` answers."""


def is_demonstration(name: str, app: Mapping[str, Any]) -> bool:
    """Return whether an app is one of the 2016 guide's two examples, judged by its id and its command.

    The id alone is not enough. Chapters scale and restart demonstrations, and an operator may have an app `hello`.
    """
    if app.get("dependencies"):
        return False
    name, command = name.strip("/"), str(app.get("cmd") or "")
    if name == HELLO:
        return not _get_docker_image(app) and GREETING in command and "nc -l" in command
    return name == CLOCK and bool(_get_docker_image(app)) and "date -u +%T" in command


def demonstrates(site: Site, name: str) -> bool:
    """Return whether the parameters declare the demonstration `name`, in a form that its chapter can run.

    Without `improvements.drills` it is an own app like any other.
    """
    app = site.declared_apps.get(name)
    if app is None or not site.improvements.drills or site.app_needs(name) or _is_from_registry(site, app):
        return False
    return is_demonstration(name, app)


def own_apps(site: Site) -> dict[str, str]:
    """Return the chapter of each app that is not a demonstration, by key and in the order of the dependencies.

    It is the first chapter after which the app can start: 4 for a command, 5 for a Docker image, 7 for an image in the
    site's registry, and never one before the chapter of a dependency. That of MySQL is 6. No app is given to a chapter
    that the site lacks the hosts for. Without Marathon the result is empty.
    """
    if not site.having("marathon"):
        return {}
    chapters = {site.mysql.app.strip("/"): 6} if site.mysql.image in site.images else {}
    own = {}
    for key in site.app_order():
        app = site.apps[key]
        first = 7 if _is_from_registry(site, app) else 5 if _get_docker_image(app) and site.having("docker") else 4
        chapters[key] = max([first, *(chapters.get(name, 4) for name in site.app_needs(key))])
        if key in site.declared_apps and not demonstrates(site, key):
            own[key] = str(chapters[key])
    return own


def _is_from_registry(site: Site, app: Mapping[str, Any]) -> bool:
    places = (f"{name}:{site.registry.port}/" for host in site.having("registry") for name in (host.address, host.name))
    return _get_docker_image(app).startswith(tuple(places))


def _get_docker_image(app: Mapping[str, Any]) -> str:
    return str(((app.get("container") or {}).get("docker") or {}).get("image") or "")
