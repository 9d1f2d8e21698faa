"""Compare the running Docker with daemon.json, as far as `docker info` reports its settings.

Source: the output of `docker info` of 1.11 and 20.10.
"""

from collections.abc import Mapping, Sequence
from pathlib import PurePosixPath
from typing import Any

from runbook.hosts.facts.docker import SETTINGS, daemon_options
from runbook.hosts.facts.lines import facts
from runbook.services.common.daemon.settings import SettingStates, settings_of

REPORTED = {
    "log-driver": "Logging Driver",
    "storage-driver": "Storage Driver",
    "data-root": "Docker Root Dir",
    "native.cgroupdriver": "Cgroup Driver",
    "default-runtime": "Default Runtime",
    "live-restore": "Live Restore Enabled",
}
"""The settings that `docker info` reports, with its names for them."""


def settings_in_use(
    content: Mapping[str, Any], root: str, command: Sequence[str], reported: Mapping[str, str]
) -> SettingStates:
    """Return the settings that Docker has `reported`, beside those that a start would take from daemon.json.

    `content`: that file. `root`: the real path of its directory of images. `command`: that of the process.
    """
    upcoming = _extract_reported_settings(content, root)
    for name, default in _find_known_defaults(command, root).items():
        upcoming.setdefault(name, default)
    running = {name: reported[REPORTED[name]] for name in upcoming if REPORTED[name] in reported}
    if str(PurePosixPath(running.get("data-root", "")).parent) == root:  # userns-remap adds a directory
        del running["data-root"]
    return SettingStates("docker", list(running), settings_of(running, "docker info"), settings_of(upcoming, SETTINGS))


def _extract_reported_settings(content: Mapping[str, Any], root: str) -> dict[str, str]:
    """Return the settings of `REPORTED` that daemon.json has, as `docker info` prints them."""
    given = dict(content)
    if isinstance(content.get("exec-opts"), list):
        given |= facts("\n".join(map(str, content["exec-opts"])))
    texts = {name: str(given[name]).lower() for name in REPORTED if given.get(name) not in (None, "")}
    if content.get("data-root") or content.get("graph"):
        texts["data-root"] = root
    return texts


def _find_known_defaults(command: Sequence[str], root: str) -> dict[str, str]:
    """Return the values that Docker is known to take if daemon.json has none."""
    if not PurePosixPath(command[0]).name.startswith("docker"):
        return {}  # the options that a shell passes are unknown
    options = dict(daemon_options(command))
    defaults = {"log-driver": "json-file", "data-root": root}
    return {name: value for name, value in defaults.items() if f"--{name}" not in options}
