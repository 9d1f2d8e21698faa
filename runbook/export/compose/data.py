"""Add two helper services to an app's Compose file: one fills its volumes, and one checks them before the start."""

from runbook.export.compose.options import escaped
from runbook.export.data import FILL, check_script, data_volumes, note_move
from runbook.export.decisions import Decisions
from runbook.export.plan import PlannedApp, unused
from runbook.export.yaml_text import Json


def prepare(app: PlannedApp, decisions: Decisions, project: Json, names: set[str]) -> None:
    """Add the services that fill and check an app's volumes to `project`, and their names to `names`. Also adjust the
    app's mounts, make its containers wait for the check, and add the data to move to `app.moves`.

    Raises ParameterError for a wrong `may_be_empty`.
    """
    volumes = data_volumes(app)
    if not volumes:
        return
    services = project["services"]
    containers = [service for service in services.values() if "marathon.id" in service.get("labels", ())]
    filler, filled, checked = unused(f"{app.name}-fill", names), [], []
    for volume in volumes:
        target = escaped(volume.path)
        source = next(mount["source"] for mount in containers[volume.container]["volumes"] if mount["target"] == target)
        # Without nocopy, Docker puts the image's files into an empty volume, which then passes the check.
        storage: Json = {"type": "volume", "source": source, "volume": {"nocopy": True}}
        created, destination = storage, f"the volume {source}"
        if volume.is_on_host:
            storage = {"type": "bind", "source": source, "bind": {"create_host_path": volume.may_be_empty}}
            created, destination = {**storage, "bind": {"create_host_path": True}}, "the same path on the new host"
        for mount in (mount for container in containers for mount in container["volumes"]):
            if mount.get("source") == source:
                mount.update(storage)
        if not volume.may_be_empty:
            checked.append({**storage, "target": volume.mounted_at, "read_only": True})
        if not volume.is_of_node:
            filled.append({**created, "target": volume.mounted_at})
            command = f"docker compose run --rm -T {filler} {volume.mounted_at} < {app.name}-{volume.name}.tgz"
            note_move(app, volume, destination, [command])
    if filled:
        services[filler] = {**_build_helper_service(decisions, FILL, filled), "profiles": ["fill"]}
    if checked:
        checker = unused(f"{app.name}-check-data", names)
        script = check_script(volume for volume in volumes if not volume.may_be_empty)
        services[checker] = _build_helper_service(decisions, script, checked)
        for container in containers:
            others = container.get("depends_on") or {}
            container["depends_on"] = {**others, checker: {"condition": "service_completed_successfully"}}


def _build_helper_service(decisions: Decisions, script: str, mounts: list[Json]) -> Json:
    """Return a service that runs a script as root with these mounts, and without a network."""
    return {
        "image": decisions.fetch_image,
        "entrypoint": ["/bin/sh", "-c", escaped(script), "sh"],
        "user": "0",
        "network_mode": "none",
        "volumes": mounts,
    }
