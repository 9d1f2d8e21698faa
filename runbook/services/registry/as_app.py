"""Recognise a registry that runs as a Marathon app. Chapter 7 omits it, and a backup saves its files as `data`.

Source: 'Configuring a registry' of docker/distribution.
"""

from runbook.places.volumes import data_volumes
from runbook.services.marathon.definitions import App
from runbook.services.marathon.normal_form import image_of
from runbook.services.registry.location import STORAGE
from runbook.steps.images import repository


def is_registry(app: App) -> bool:
    """Return whether an app has the image, the variables or the volume of a registry."""
    return (
        repository(image_of(app)).rpartition("/")[2] == "registry"
        or any(name.startswith(("REGISTRY_STORAGE", "REGISTRY_HTTP_ADDR")) for name in app.get("env") or ())
        or any(volume.mounted_at.rstrip("/") == STORAGE for volume in data_volumes(app))
    )
