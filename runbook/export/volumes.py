"""Apply the decisions `volumes` and `secret_files`, for storage that has only logs or certificates."""

import posixpath
import re
from dataclasses import replace
from pathlib import Path

from runbook.errors import ParameterError
from runbook.export.causes import DATA, DETAIL
from runbook.export.decisions import FILE, AppDecisions
from runbook.export.model import Deployable, MountedVolume, SecretKey, has_data

_LASTING = ("host", "persistent", "external")
_DATA_SETTING = re.compile(
    r"""(?:log[._-]?dirs|data(?:[._-]?(?:log)?[._-]?(?:dirs?|directory|path))?|dbpath|(?:wal|journal)[._-]?dir|log[_-]bin)"""
    r"""[ =:]["']?(/[^\s"']*)""",
    re.IGNORECASE,
)
_DATA_PATH = re.compile(r"/(?:kafka-logs|datalog|binlogs?|commitlog|translog|pg_xlog|pg_wal)(?:/|$)")
"""The logs of Kafka, ZooKeeper, MySQL, Cassandra, Elasticsearch and PostgreSQL that are their data."""
_NOTES = {
    "scratch": "an empty directory replaces the volume; its files end with the instance",
    "image": "the volume is left out: the app sees the files of its image",
    "node": "the files are not moved: the app uses those of whichever node it runs on",
}


def apply(workload: Deployable, decided: AppDecisions) -> None:
    """Change the mounts of a workload as decided. Raises ParameterError for a decision that fits no volume.

    A decision holds for all mounts of the volume that its path names.
    """
    choices = _resolve_volume_decisions(workload, decided)
    files = _add_secret_files(workload, decided, choices)
    for container in workload.containers:
        mounts = []
        for mount in container.mounts:
            secrets = files.get(id(mount), [])
            if choice := choices.get((mount.kind, mount.source)):
                mount.at.approximated(_NOTES[choice], "check that the app needs none of the old files", DETAIL)
            if choice in ("scratch", "image") or mount.path in decided.may_be_empty:
                _report_data(workload, mount)
            if choice == "scratch":
                mounts.append(replace(mount, kind="disposable"))
            elif choice != "image" and not any(secret.path == mount.path for secret in secrets):
                mounts.append(mount)
            mounts += secrets
        container.mounts = mounts


def _report_data(workload: Deployable, mount: MountedVolume) -> None:
    """Add a remark if a volume may start empty, although its path or a setting of the app suggests that it has data."""
    settings = [f"{text.at.location[-1]}={text.value}" for text in workload.texts]
    paths = [path for setting in settings for value in _DATA_SETTING.findall(setting) for path in value.split(",")]
    is_named = any(f"{path}/".startswith(f"{mount.path}/") for path in paths)
    if not mount.read_only and (is_named or _DATA_PATH.search(mount.path) or _DATA_PATH.search(mount.source)):
        reason = f"by its path or a setting of the app, {mount.path} holds data, but the app may start without it"
        mount.at.approximated(reason, "remove the decision, and move the data", DATA)


def _resolve_volume_decisions(workload: Deployable, decided: AppDecisions) -> dict[tuple[str, str], str]:
    """Return the decision for each volume by its kind and source. Raises ParameterError if one fits no volume."""
    lasting = [mount for container in workload.containers for mount in container.mounts if mount.kind in _LASTING]
    choices: dict[tuple[str, str], str] = {}
    for path, choice in decided.volumes.items():
        mounts_at_path = [mount for mount in lasting if mount.path == path]
        if not mounts_at_path:
            raise _build_decision_error(
                workload,
                "volumes",
                f"the app has no host, persistent or external volume at {path}",
                _format_path_hint(lasting),
            )
        for mount in mounts_at_path:
            if choice == "node" and not has_data(mount):
                raise _build_decision_error(
                    workload,
                    "volumes",
                    f"{path} is not a host path with data, so `node` does not apply",
                    "remove this entry from `volumes`",
                )
            if choices.setdefault((mount.kind, mount.source), choice) != choice:
                message = f"{path} is a volume that has a different decision under another path"
                raise _build_decision_error(
                    workload, "volumes", message, "keep only one of the volume's paths under `volumes`"
                )
    return choices


def _add_secret_files(
    workload: Deployable, decided: AppDecisions, choices: dict[tuple[str, str], str]
) -> dict[int, list[MountedVolume]]:
    """Add a secret to the workload for each of `secret_files`. Return their mounts, by the `id` of the old mount."""
    files: dict[int, list[MountedVolume]] = {}
    for path in dict.fromkeys(map(posixpath.normpath, decided.secret_files)):
        holders = _find_mounts_with_file(workload, path)
        for mount in holders:
            choice = choices.get((mount.kind, mount.source))
            if mount.path == path and choice:
                raise _build_decision_error(
                    workload,
                    "secret_files",
                    f"{path} is also listed under `volumes`",
                    "keep the path in only one of `volumes` and `secret_files`",
                )
            if mount.path != path and (choice not in ("image", "scratch") or (choice == "scratch" and mount.read_only)):
                message = f"{path} is in the volume {mount.path}, which may have other files"
                hint = f"list all files that the app needs from it, and decide `volumes: {{{mount.path}: image}}`"
                raise _build_decision_error(workload, "secret_files", message, hint)
            content = f"the file {mount.source}{path.removeprefix(mount.path)} of the slave"
            secret = SecretKey(_choose_secret_key(workload, path), content, content, is_long=True)
            workload.secrets.append(secret)
            mount.at.approximated("a secret replaces a file of the host", "create the secret from that file", DETAIL)
            files.setdefault(id(mount), []).append(MountedVolume("secret", secret.key, path, True, mount.at))
    return files


def _find_mounts_with_file(workload: Deployable, path: str) -> list[MountedVolume]:
    """Return each container's innermost host mount that contains `path`. Raises ParameterError if there is none."""
    holders = []
    for container in workload.containers:
        around = [mount for mount in container.mounts if f"{path}/".startswith(f"{mount.path}/")]
        innermost = max(around, key=lambda mount: len(mount.path), default=None)
        if innermost and innermost.kind == "host":
            holders.append(innermost)
    if not holders:
        hint = "write the path of the file in the container"
        raise _build_decision_error(workload, "secret_files", f"{path} is not inside a host volume", hint)
    return holders


def _choose_secret_key(workload: Deployable, path: str) -> str:
    """Return a secret's key for a file's path that the workload does not use yet."""
    name = "FILE_" + re.sub(r"[^A-Z0-9]+", "_", path.upper()).strip("_")[-200:]
    taken = {secret.key.upper() for secret in workload.secrets}
    key, number = name, 1
    while key in taken:
        number += 1
        key = f"{name}_{number}"
    return key


def _format_path_hint(mounts: list[MountedVolume]) -> str:
    """Return the hint for a decision on an unknown path: the paths of these mounts, or else to remove it."""
    if not mounts:
        return "remove it"
    return f"name one of {', '.join(sorted({mount.path for mount in mounts}))}"


def _build_decision_error(workload: Deployable, key: str, message: str, hint: str) -> ParameterError:
    return ParameterError.of(Path(FILE), f"apps.{workload.id.value}.{key}", message, hint)
