"""Dependencies outside an app's group, which some releases of Marathon accept only through `/v2/groups`.

These releases refuse `/shop/worker` with the dependency `/mysql` at `/v2/apps`. If such an app exists, they refuse
every update of it there, even of its size. So the runbook never adds such a dependency, and orders the apps itself. An
app that has one keeps it, and is updated through its group.

Source: `validAppDefinition` in AppDefinition.scala, which has the rule in 1.1.0 to 1.1.5 and in 1.3.0 to 1.3.6, and
lacks it in 1.1.6, 1.3.10 and 1.4.0.
"""

import posixpath
from collections.abc import Sequence

from runbook.errors import NotFound
from runbook.services.common.versions import version_numbers
from runbook.services.marathon.definitions import App, as_request
from runbook.services.marathon.normal_form import app_id, dependencies_of

_OLDER_FORMS = {"uris": "fetch", "ports": "portDefinitions"}


def confines_dependencies(version: str) -> bool:
    """Return whether `/v2/apps` of this version refuses dependencies outside an app's group."""
    numbers = version_numbers(version)[:3]
    return numbers < (1, 1, 6) or (1, 2) <= numbers < (1, 3, 10)


def group_of(name: str) -> str:
    """Return the id of the group that contains an app or a group: `/shop` for `/shop/worker`."""
    return posixpath.dirname(app_id(name))


def outside(app: App) -> list[str]:
    """Return the dependencies of an app that are not directly in its group. An app at the top has none."""
    group = group_of(app["id"])
    return [name for name in dependencies_of(app) if group not in ("/", group_of(name))]


def update_of(members: Sequence[App], name: str, update: App) -> App:
    """Return the body of the PUT to a group that replaces the fields `update` of its app `name`.

    The request replaces the group's list of apps, so it repeats all other `members` as Marathon has just listed them.
    Raises NotFound if the app is not among them.
    """
    if all(member["id"] != name for member in members):
        raise NotFound(
            f"{name} is no longer in its group: it was deleted during this update",
            "find out who else changes apps of this Marathon, then repeat this command",
        )
    superseded = {field for forms in _OLDER_FORMS.items() if not update.keys().isdisjoint(forms) for field in forms}

    def updated(app: App) -> App:
        return {field: value for field, value in app.items() if field not in superseded} | update

    return {"apps": [as_request(updated(member) if member["id"] == name else member) for member in members]}
