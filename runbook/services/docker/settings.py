"""Settings in daemon.json that the running Docker does not use: its next start activates them.

The runbook writes `docker.settings` and `insecure-registries` there. Another setting is an administrator's, and never a
reason to restart Docker.

Sources: dockerd's reference, 'Daemon configuration file'; the output of `docker info` of 1.11 and 20.10.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import PurePosixPath
from typing import Any

from runbook.errors import StepFailed
from runbook.facts import FactUnknown, HostFacts
from runbook.facts.docker import UNIT, DockerInfo, daemon_options, docker_daemon
from runbook.facts.fact import AnyFact
from runbook.facts.files import FileText, RealPath, text_of
from runbook.facts.lines import facts
from runbook.facts.units import Unit
from runbook.remote.diff import before_after
from runbook.remote.engine.change import Change
from runbook.remote.engine.fact_step import FactStep
from runbook.secrets import mask_data
from runbook.services.common.daemon.costs import ACTIVATE, Cost, cost_of, with_costs, with_possible_costs
from runbook.services.common.daemon.loaded_file import loaded_file
from runbook.services.common.daemon.settings import Setting, SettingChange
from runbook.services.docker.client import SETTINGS
from runbook.site.declared_rules import why_refused
from runbook.steps.json_file import merge_patch
from runbook.steps.services import started_at
from runbook.steps.units import ReportOnlyStep

_REPORTED = {
    "log-driver": "Logging Driver",
    "storage-driver": "Storage Driver",
    "data-root": "Docker Root Dir",
    "native.cgroupdriver": "Cgroup Driver",
    "default-runtime": "Default Runtime",
    "live-restore": "Live Restore Enabled",
}
"""The settings that `docker info` reports, with its names for them."""
_ACCOUNTED = frozenset({*_REPORTED, "graph", "insecure-registries"})
_REPORTED_AS = {"graph": "data-root", "exec-opts": "native.cgroupdriver"}
_DEFAULT_ROOT = "/var/lib/docker"
_REPEATED = re.compile(
    r".*-opt|authorization-plugin|default-address-pool|default-ulimit|feature|host|label|node-generic-resource"
    r"|registry-mirror"
)
"""The options that may be repeated, and whose key is their plural."""
_OTHER_KEYS = {"add-runtime": "runtimes", "insecure-registry": "insecure-registries"}


def key_of(option: str) -> str:
    """Return the key of daemon.json for a long option."""
    name = option.removeprefix("--")
    return f"{name}s" if _REPEATED.fullmatch(name) else _OTHER_KEYS.get(name, name)


def declarable(content: Mapping[str, Any]) -> dict[str, Any]:
    """Return the settings of a daemon.json that `settings` may have, without the list that chapter 7 maintains."""
    return {
        key: value
        for key, value in content.items()
        if key != "insecure-registries" and value is not None and not why_refused("docker", key, value)
    }


@dataclass(frozen=True)
class DaemonSettings:
    """daemon.json, compared with the running daemon.

    waiting: the value in use and the value after a restart, for each setting in which they differ.
    unreported: the names of the other settings in the file. Their values may be secret.
    invalid: why Docker cannot read the file.
    content: all settings of the file, once the `declared` ones are written.
    reported: the values of `docker info`, by label. silence: why the running daemon did not report them.
    """

    waiting: dict[str, tuple[str, str]]
    unreported: tuple[str, ...] = ()
    invalid: str = ""
    content: dict[str, Any] = field(default_factory=dict, repr=False, compare=False)
    reported: Mapping[str, str] = field(default_factory=dict, repr=False, compare=False)
    silence: str = ""
    declared: Mapping[str, Any] = field(default_factory=dict, repr=False, compare=False)

    @classmethod
    def of(cls, host: HostFacts, declared: Mapping[str, Any] | None = None) -> DaemonSettings:
        """Read a host. Raises FactUnknown, unless only Docker does not answer."""
        daemon = docker_daemon(host)
        flags = dict(daemon_options(daemon.arguments if daemon else ()))
        settings = cls({}) if "--config-file" in flags else cls.of_file(text_of(host, SETTINGS) or "", declared or {})
        if daemon is None:
            return settings
        content = settings.content
        real_root = RealPath(settings.root)
        host.load([DockerInfo(), real_root])
        try:
            reported = host.need(DockerInfo()).values
        except FactUnknown as error:
            return replace(settings, silence=error.cause)
        if settings.invalid or "--config-file" in flags:
            return replace(settings, reported=reported)
        root = host.need(real_root)
        configured = _configured(content, root)
        if PurePosixPath(daemon.arguments[0]).name.startswith("docker"):  # the flags that a shell passes are unknown
            if "--log-driver" not in flags:
                configured.setdefault("log-driver", "json-file")
            if "--data-root" not in flags:
                configured.setdefault("data-root", root)
        used = {name: reported[_REPORTED[name]] for name in configured if _REPORTED[name] in reported}
        if str(PurePosixPath(used.get("data-root", "")).parent) == root:  # userns-remap adds a directory
            del used["data-root"]
        waiting = {name: (value, configured[name]) for name, value in used.items() if value != configured[name]}
        return replace(settings, waiting=waiting, reported=reported)

    @classmethod
    def of_file(cls, text: str, declared: Mapping[str, Any]) -> DaemonSettings:
        """Read the text of a daemon.json, without comparing it with a daemon."""
        try:
            content = json.loads(text.removeprefix("\ufeff").strip() or "{}")
        except json.JSONDecodeError as error:
            return cls({}, invalid=f"{SETTINGS} line {error.lineno} is not valid JSON: {error.msg}")
        if not isinstance(content, dict):
            return cls({}, invalid=f"{SETTINGS} does not contain a JSON object")
        unreported = tuple(sorted(content.keys() - _ACCOUNTED - declared.keys()))
        return cls({}, unreported, content=merge_patch(content, declared), declared=declared)

    @property
    def root(self) -> str:
        """The directory of images and containers, unless an option names another."""
        return str(self.content.get("data-root") or self.content.get("graph") or _DEFAULT_ROOT)

    def reports(self, key: str) -> bool:
        """Return whether the value of a key in the file was compared with the value in use."""
        return key in self.content and _REPORTED.get("data-root" if key == "graph" else key) in self.reported

    @property
    def waiting_keys(self) -> tuple[str, ...]:
        """The keys of the file whose values are known not to be in use."""
        return tuple(key for key in self.content if _REPORTED_AS.get(key, key) in self.waiting)

    @property
    def due(self) -> dict[str, tuple[str, str]]:
        """The part of `waiting` that the parameters declare."""
        names = {_REPORTED_AS.get(key, key) for key in self.declared}
        return {name: values for name, values in self.waiting.items() if name in names}

    @property
    def foreign(self) -> dict[str, tuple[str, str]]:
        """The rest of `waiting`."""
        return {name: values for name, values in self.waiting.items() if name not in self.due}

    def require_answer(self) -> None:
        """Raise FactUnknown if Docker runs but did not report its settings."""
        if self.silence:
            raise FactUnknown(DockerInfo.program, self.silence)

    def __str__(self) -> str:
        return ", ".join(f"{name} {after} (in use: {now})" for name, (now, after) in self.foreign.items())

    def activated_by(self, change: Change) -> Change:
        """Return a change of Docker's service with the settings that it activates, behind a gate if there are any.

        Raises StepFailed for a restart after which Docker would not start, or not find its images.
        """
        if "restart" not in change.actions:
            return change
        if self.invalid:
            raise StepFailed(f"Docker would not start again: {self.invalid}", "correct the file; Docker still runs")
        if self.content.keys() & {*_REPORTED, "graph", "exec-opts"}:
            self.require_answer()
        if self.unreported:
            note = f" {SETTINGS} also sets {', '.join(self.unreported)}: Docker does not report their current values\n"
            change = replace(change, diff=change.diff + note)
        changes = [
            SettingChange(name, Setting(now, "docker info"), Setting(after, SETTINGS))
            for name, (now, after) in self.waiting.items()
            if name in self.due or cost_of("docker", name) is Cost.IDENTITY
        ]
        change = with_costs(change, "docker", changes)
        if not self.foreign:
            return change
        consequence = f"the restart activates {self} of {SETTINGS}, which the runbook did not write"
        return replace(change, diff=change.diff + before_after(self.foreign)).with_gate(ACTIVATE, consequence)


def setting_of(value: object, origin: str) -> Setting | None:
    """Return a value of daemon.json as masked text."""
    if value is None:
        return None
    return Setting(value if isinstance(value, str) else json.dumps(mask_data(value)), origin)


def with_waiting_keys(restart: Change, host: HostFacts, declared: Mapping[str, Any]) -> Change:
    """Return a restart behind the gates of the unreported keys that others wrote after Docker started.

    `DeclaredDockerSettings` has judged those that the runbook writes. Raises StepFailed as `with_costs` does.
    """
    daemon = docker_daemon(host)
    if daemon is None or "--config-file" in dict(daemon_options(daemon.arguments)):
        return restart
    current = _unreported(text_of(host, SETTINGS) or "")
    loaded = loaded_file(host, SETTINGS, started_at(host, daemon))
    if loaded is None:
        staying = [key for key, value in current.items() if declared.get(key, value) == value]
        return with_possible_costs(restart, "docker", staying, f"{SETTINGS} is newer than the process")
    former = _unreported(loaded.text)
    changes = [
        SettingChange(key, setting_of(former.get(key), SETTINGS), setting_of(current.get(key), SETTINGS))
        for key in sorted((former.keys() | current.keys()) - declared.keys())
        if former.get(key) != current.get(key)
    ]
    return with_costs(restart, "docker", changes)


def _unreported(text: str) -> dict[str, Any]:
    settings = DaemonSettings.of_file(text, {})
    return {key: settings.content[key] for key in settings.unreported}


def _configured(content: dict[str, Any], root: str) -> dict[str, str]:
    """Return the settings of `_REPORTED` that daemon.json has, as `docker info` prints them."""
    options = content.get("exec-opts")
    given = content | facts("\n".join(map(str, options)) if isinstance(options, list) else "")
    texts = {name: str(given[name]).lower() for name in _REPORTED if given.get(name) not in (None, "")}
    return texts | ({"data-root": root} if content.get("data-root") or content.get("graph") else {})


@dataclass(frozen=True)
class SettingsInUse(FactStep, ReportOnlyStep):
    """Reports the settings of daemon.json that the running Docker does not use, and a file that it cannot read."""

    declared: Mapping[str, Any] = field(default_factory=dict, repr=False)

    @property
    def label(self) -> str:
        return f"settings of {SETTINGS} in use"

    @property
    def needed_facts(self) -> Sequence[AnyFact]:
        return (Unit(UNIT), FileText(SETTINGS))

    def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        settings = DaemonSettings.of(host, self.declared)
        if settings.invalid:
            return Change(f"{settings.invalid}: correct it, or Docker will not start again", kept=True)
        settings.require_answer()
        if not settings.foreign:
            return None
        summary = f"the next start of Docker activates {settings}: the runbook leaves it as is"
        return Change(summary, before_after(settings.foreign), kept=True)
