"""Recognise a registry that runs as a Marathon app. Chapter 7 and the backup part `registry` omit such an app.

Source: 'Configuring a registry' of docker/distribution.
"""

from __future__ import annotations

from pathlib import PurePosixPath

from runbook.services.common.host_data import Storage, data_volumes
from runbook.services.marathon.definitions import App, image_of
from runbook.services.registry.location import STORAGE
from runbook.steps.images import repository


def is_registry(app: App) -> bool:
    """Return whether an app has the image, the variables or the volume of a registry."""
    return (
        repository(image_of(app)).rpartition("/")[2] == "registry"
        or any(name.startswith(("REGISTRY_STORAGE", "REGISTRY_HTTP_ADDR")) for name in app.get("env") or ())
        or any(volume.mounted_at.rstrip("/") == STORAGE for volume in data_volumes(app))
    )


def has_directory(app: App) -> bool:
    """Return whether the images are in a directory of the host, as far as the definition shows."""
    environment = app.get("env") or {}
    if environment.get("REGISTRY_STORAGE", "filesystem") != "filesystem":
        return False
    root = PurePosixPath(str(environment.get("REGISTRY_STORAGE_FILESYSTEM_ROOTDIRECTORY", STORAGE)))
    return any(item.storage is Storage.PATH and root.is_relative_to(item.mounted_at) for item in data_volumes(app))


def how_to_save(app: App) -> str:
    """Return a hint on how to back up the images of a registry app that no backup covers."""
    if has_directory(app):
        return f"add {app['id']} to backups.data, or back up with --data {app['id']}"
    return f"save its storage by other means; or mount a host's directory at {STORAGE}, and add the app to backups.data"
