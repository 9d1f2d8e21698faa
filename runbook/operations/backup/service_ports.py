"""Service ports of a saved app that Marathon has given to another app since the backup.

Marathon 1.1.1 refuses a port mapping with such a port, and silently shares one on the host's network.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from copy import deepcopy

from runbook.services.marathon.apps import App, port_mappings_of


def holders(apps: Iterable[App]) -> dict[int, str]:
    """Return the id of an app that has each service port."""
    return {port: app["id"] for app in apps for port in _ports(app) if port}


def without_taken(saved: App, current: App | None, taken: Mapping[int, str]) -> tuple[App, list[int]]:
    """Return a saved definition without the service ports that others have `taken`, and these ports.

    Marathon chooses their successors. If the app exists, it keeps the ports that it has in their place.
    Ports that the tasks need on their hosts (`requirePorts`) are never replaced.
    """
    own = _ports(current) if current else []
    if saved.get("requirePorts") and not port_mappings_of(saved):
        return saved, []
    successors = {
        port: own[position] if position < len(own) and own[position] not in _ports(saved) else 0
        for position, port in enumerate(_ports(saved))
        if port in taken and port not in own
    }
    app = deepcopy(saved)
    for field, entries in (("servicePort", port_mappings_of(app)), ("port", app.get("portDefinitions"))):
        for entry in entries or ():
            if entry.get(field) in successors:
                entry[field] = successors[entry[field]]
    if app.get("ports"):
        app["ports"] = [successors.get(port, port) for port in app["ports"]]
    return app, sorted(successors)


def _ports(app: App) -> list[int]:
    if mappings := port_mappings_of(app):
        return [mapping.get("servicePort", 0) for mapping in mappings]
    return [definition.get("port", 0) for definition in app.get("portDefinitions") or ()] or app.get("ports") or []
