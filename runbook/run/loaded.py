"""Find and hash the inputs of a run that `notebooks.sources` omits: `own/`, certificates, software, SSH routes."""

import json
import os
from collections.abc import Iterator, Sequence
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any

from runbook._util.hashing import sha256
from runbook.records.history import History
from runbook.secrets import mask_message
from runbook.site import Site
from runbook.site.software import CONTENTS
from runbook.site.ssh_route import Route

_LEFTOVERS = ("__pycache__", ".ipynb_checkpoints", ".git", ".*_cache", ".venv", ".DS_Store", ".*.sw?", "*~", ".#*")
"""The names of what Python, Jupyter and editors leave in `own/`."""


def own_files(directory: Path) -> Iterator[Path]:
    """Yield all files of the user below `own/`, also those behind links."""
    for parent, directories, files in os.walk(directory, followlinks=True):
        directories[:] = _without_leftovers(directories)
        yield from (Path(parent, name) for name in _without_leftovers(files))


def _without_leftovers(names: Sequence[str]) -> list[str]:
    return sorted(name for name in names if not any(fnmatchcase(name, pattern) for pattern in _LEFTOVERS))


def site_files(site: Site) -> dict[str, Path]:
    """Return the files whose content reaches hosts, and whose hashes the parameters lack, by their names in a record.

    The list of `software` has the hash of each of its files, which every upload verifies.
    """
    paths = {f"software/{CONTENTS}": site.software / CONTENTS} if site.software else {}
    if (tls := site.registry.tls) is not None:
        paths |= {"registry.tls/certificate": tls.certificate, "registry.tls/ca": tls.ca}
    return paths


def route_hashes(site: Site) -> dict[str, str]:
    """Return hashes of what `ssh.config` and its includes resolve to, for all hosts.

    `destinations` covers where the connections lead, `logins` also users and keys, which differ between operators.
    """
    routes = {host.name: list(_list_hops(host.route)) for host in site.hosts if host.route}
    return {
        kind: sha256(json.dumps({name: list(map(part, hops)) for name, hops in routes.items()}, default=str).encode())
        for kind, part in (("destinations", _list_destination_fields), ("logins", _list_login_fields))
    }


def routes_changed(site: Site, history: History, *, logins: bool = False) -> bool:
    """Return whether connections may reach other machines than those of a record. `logins` adds users and keys.

    The result is False for the record of a release that did not hash the routes.
    """
    recorded = history.inputs.get("route_hashes")
    kind = "logins" if logins else "destinations"
    return recorded is not None and recorded[kind] != route_hashes(site)[kind]


def _list_hops(route: Route | None) -> Iterator[Route]:
    while route is not None:
        yield route
        route = route.jump


def _list_destination_fields(route: Route) -> list[Any]:
    return [route.hostname, route.port, route.host_key_alias, route.proxy is not None]


def _list_login_fields(route: Route) -> list[Any]:
    """Return the fields of a route that decide where it leads and how it logs in, with its proxy command masked."""
    command = route.proxy and mask_message(route.proxy.command)
    return [
        *_list_destination_fields(route),
        route.user,
        route.identity_files,
        route.certificate_files,
        route.known_hosts,
        command,
    ]
