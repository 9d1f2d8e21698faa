"""Service ports of a saved app that Marathon has given to another app since the backup.

Marathon 1.1.1 refuses a port mapping with such a port, and silently shares one on the host's network.
"""

from collections.abc import Collection, Iterable, Mapping
from copy import deepcopy
from itertools import count

from runbook.services.marathon.definitions import App
from runbook.services.marathon.normal_form import port_mappings_of


def holders(apps: Iterable[App]) -> dict[int, str]:
    return {port: app["id"] for app in apps for port in _list_service_ports(app) if port}


def successors(saved: App, current: App | None, taken: Collection[int], reserved: set[int]) -> dict[int, int]:
    """Return the port that replaces each service port of a saved definition that another app has `taken`.

    If the app exists, it keeps the ports that it has in their place. Otherwise it gets the next one that is not in
    `reserved`, to which it is added: Marathon itself would choose one that a later app of the backup needs.
    Ports that the tasks need on their hosts (`requirePorts`) are never replaced.
    """
    if saved.get("requirePorts") and not port_mappings_of(saved):
        return {}
    own, chosen = _list_service_ports(current) if current else [], {}
    for position, port in enumerate(_list_service_ports(saved)):
        if port not in taken or port in own:
            continue
        if position < len(own) and own[position] not in _list_service_ports(saved):
            chosen[port] = own[position]
        else:
            chosen[port] = next(free for free in count(port) if free not in reserved)
            reserved.add(chosen[port])
    return chosen


def replaced(saved: App, successors: Mapping[int, int]) -> App:
    app = deepcopy(saved)
    for field, entries in (("servicePort", port_mappings_of(app)), ("port", app.get("portDefinitions"))):
        for entry in entries or ():
            if entry.get(field) in successors:
                entry[field] = successors[entry[field]]
    if app.get("ports"):
        app["ports"] = [successors.get(port, port) for port in app["ports"]]
    return app


def _list_service_ports(app: App) -> list[int]:
    """Return an app's service ports, from its port mappings, else `portDefinitions`, else `ports`; 0 is unset."""
    if mappings := port_mappings_of(app):
        return [mapping.get("servicePort", 0) for mapping in mappings]
    return [definition.get("port", 0) for definition in app.get("portDefinitions") or ()] or app.get("ports") or []
