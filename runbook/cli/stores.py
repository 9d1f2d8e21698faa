"""The argument `DIR|SITE` of the commands that need only the directory of the backups."""

import os
from collections.abc import Sequence
from pathlib import Path

import click

from runbook.cli.path_types import STORE_OR_SITE
from runbook.errors import BackupError, ParameterError
lazy from runbook.site import Site
lazy from runbook.store import Backup, Identities, Store
lazy from runbook.store.layout import BACKUP_NAME


def _resolve_store(ctx: click.Context, _: click.Parameter, path: Path | None) -> Path | None:
    """Return a directory as it is.

    For a parameter file, return its `backups.store`, and set `named_site`. Raises ParameterError.
    """
    if path is None or ctx.resilient_parsing or os.path.isdir(path):
        return path
    if not os.path.isfile(path) and path.suffix not in (".yml", ".yaml"):
        return path
    site = ctx.meta[__name__] = Site.load(path)
    if site.backups.store is None:
        hint = "set backups.store, or give the command the directory instead of the parameter file"
        raise ParameterError([site.problem("backups.store", "the directory of the backups is not named", hint)])
    return site.backups.store


store_argument = click.argument("directory", metavar="DIR|SITE", type=STORE_OR_SITE, callback=_resolve_store)
optional_store_argument = click.argument(
    "directory", metavar="[DIR|SITE]", type=STORE_OR_SITE, callback=_resolve_store, required=False
)


def named_site() -> Site | None:
    """Return the site that the running command was given in place of a directory."""
    site: Site | None = click.get_current_context().meta.get(__name__)
    return site


def open_store(directory: Path, identities: Sequence[Path] = ()) -> Store:
    """Return a store with these keys, by default with that of the `named_site`, if it is here. Raises BackupError."""
    site = named_site()
    if not identities and site and site.backups.identity and os.path.exists(site.backups.identity):
        identities = [site.backups.identity]
    return Store.open(directory, Identities.of(identities))


def backups_in(store: Store) -> tuple[list[Backup], dict[str, BackupError]]:
    """Return a store's readable backups, and the error of each other one by name; with a `named_site`, only its own."""
    readable, damaged = store.backups()
    site = named_site()
    if site is None:
        return readable, damaged
    own = [name for name in damaged if (match := BACKUP_NAME.fullmatch(name)) and match["site"] == site.name]
    return [item for item in readable if item.manifest.site == site.name], {name: damaged[name] for name in own}


def site_name() -> str | None:
    site = named_site()
    return site.name if site else None
