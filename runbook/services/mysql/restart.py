"""Why an app from `mysql.definition` must not be started or restarted."""

from collections.abc import Iterator, Mapping
from typing import Any

from runbook.places.volumes import DataVolume, Storage, data_volumes
from runbook.services.marathon.apps.data import AppTransition
from runbook.services.marathon.definitions import App, tied_to
from runbook.services.marathon.normal_form import docker_of, image_of, upgrade_strategy, volumes_of
from runbook.services.versions.table import Refusal, version_of_tag
from runbook.site import Site
from runbook.site.mysql_additions import base
from runbook.site.mysql_definition import DATA, ENTRYPOINT

TIE = "add [hostname, CLUSTER, $mysql.host] to the constraints in mysql.definition"
ONE_AT_A_TIME = "set upgradeStrategy: {minimumHealthCapacity: 0, maximumOverCapacity: 0} in mysql.definition"


def data_volume(app: App) -> DataVolume | None:
    """Return the volume at the data directory that outlives a container, or None."""
    lasting = (volume for volume in data_volumes(app) if volume.storage is not Storage.ANONYMOUS)
    # A persistent volume is in the sandbox, and a second entry mounts it by its relative path.
    sources = [item.get("hostPath") for item in volumes_of(app) if item.get("containerPath", "").rstrip("/") == DATA]
    for volume in lasting:
        if volume.mounted_at.rstrip("/") == DATA or (volume.storage is Storage.PERSISTENT and volume.name in sources):
            return volume
    return None


def overlaps(app: App) -> bool:
    """Return whether an upgrade may start the new server before the old one has ended."""
    return any(upgrade_strategy(app))


def dangers(site: Site, deployed: App | None, desired: App, hostname: str) -> Iterator[Refusal]:
    """Yield a refusal for each way in which deploying `desired` could lose data. `hostname`: the data's slave."""
    volume, tag = data_volume(desired), image_of(desired)
    if deployed and volume is None:
        hint = (
            "make a backup and prove it; then delete the app, set mysql.volume, mount it in mysql.definition, "
            "apply chapter 6, and restore the database"
        )
        yield Refusal(f"the app has no volume at {DATA}, so a new container would start empty", hint)
        return
    if tied_to(desired) != hostname:
        yield Refusal(f"the app is not tied to {hostname}, and would not find its data on another slave", TIE)
    if deployed and volume and not volume.is_per_task and overlaps(desired):
        yield Refusal(f"Marathon would start a second server on {volume} before it ends the first", ONE_AT_A_TIME)
    if docker_of(desired).get("forcePullImage") and not version_of_tag(tag):
        cause = f"the slave would pull {tag}, which may be another version than that of the data"
        yield Refusal(cause, "set forcePullImage: false in mysql.definition")
    if deployed is None or site.mysql.volume or tied_to(desired) != hostname:
        return
    moves = data_volume(deployed) != volume or AppTransition.between(deployed, desired).leaves_data
    if moves or image_of(deployed) != tag:
        cause = f"the runbook cannot read {volume}, so it changes neither the image nor the place of the data"
        yield Refusal(cause, "make a backup, and change the app in Marathon; then correct the parameters")


def unfit_image(site: Site, desired: App, config: Mapping[str, Any]) -> Iterator[Refusal]:
    """Yield a refusal if the runbook's password files or command would not work in an image with this `config`."""
    own, tag = base(site.mysql), image_of(desired)
    has_files = site.improvements.mysql_password_files
    if has_files and (config.get("User") or "root").partition(":")[0] not in ("root", "0"):
        cause = f"{tag} runs as {config['User']}, who cannot read the password files"
        yield Refusal(cause, "set improvements.mysql_password_files: false")
    is_official = config.get("Entrypoint") == [ENTRYPOINT]
    if own.get("args"):
        if has_files and not is_official:
            cause = f"the entrypoint of {tag} is not {ENTRYPOINT}"
            yield Refusal(cause, "set improvements.mysql_password_files: false")
    elif desired.get("cmd") and not own.get("cmd") and not (is_official and config.get("Cmd") == ["mysqld"]):
        hint = "write its Entrypoint and Cmd (docker inspect) as `cmd: exec …` into mysql.definition"
        yield Refusal(f"{tag} does not start with `{ENTRYPOINT} mysqld`", hint)
