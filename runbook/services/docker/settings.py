"""Read Docker's settings from daemon.json.

The runbook writes `docker.settings` and `insecure-registries` there. Another setting is an administrator's: it is
drift unless `docker.allowed_settings` names it, and never a reason to restart Docker.

Source: dockerd's reference, 'Daemon configuration file'.
"""

import json
import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from fnmatch import fnmatchcase
from typing import Any

from runbook.engine.change import Change
from runbook.engine.diff import before_after
from runbook.hosts.facts import FactUnknown, HostFacts
from runbook.hosts.facts.docker import SETTINGS, UNIT, DockerInfo, daemon_options, docker_daemon
from runbook.hosts.facts.fact import AnyFact
from runbook.hosts.facts.files import FileText, RealPath, text_of
from runbook.hosts.facts.processes import ProcessDetails
from runbook.hosts.facts.units import Unit
from runbook.services.common.daemon.settings import SettingStates
from runbook.services.docker.running import REPORTED, settings_in_use
from runbook.site.declared_rules import why_refused
from runbook.steps.json_file import merge_patch
from runbook.steps.units import ReportOnlyStep

_ACCOUNTED = frozenset({*REPORTED, "graph", "insecure-registries"})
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


def reads_other_file(daemon: ProcessDetails) -> bool:
    """Return whether a process of Docker takes its settings from another file than daemon.json."""
    return "--config-file" in dict(daemon_options(daemon.arguments))


def declarable(content: Mapping[str, Any]) -> dict[str, Any]:
    """Return the settings of a daemon.json that `settings` may have, without the list that chapter 7 maintains."""
    return {
        key: value
        for key, value in content.items()
        if key != "insecure-registries" and value is not None and not why_refused("docker", key, value)
    }


@dataclass(frozen=True)
class DaemonJson:
    """The daemon.json of a host.

    in_use: the settings that the running daemon reports, beside their values after a restart.
    unreported: the names of the other settings in the file. Their values may be secret.
    invalid: why Docker cannot read the file.
    content: all settings of the file, once the `declared` ones are written.
    reported: the values of `docker info`, by label. silence: why the running daemon did not report them.
    """

    in_use: SettingStates = field(default_factory=lambda: SettingStates("docker"))
    unreported: tuple[str, ...] = ()
    invalid: str = ""
    content: dict[str, Any] = field(default_factory=dict, repr=False, compare=False)
    reported: Mapping[str, str] = field(default_factory=dict, repr=False, compare=False)
    silence: str = ""
    declared: Mapping[str, Any] = field(default_factory=dict, repr=False, compare=False)

    @classmethod
    def of(cls, host: HostFacts, declared: Mapping[str, Any] | None = None) -> DaemonJson:
        """Read daemon.json and compare it with `docker info`. Raises FactUnknown, unless only Docker is silent."""
        daemon = docker_daemon(host)
        if daemon and reads_other_file(daemon):
            file = cls()
        else:
            file = cls.of_file(text_of(host, SETTINGS) or "", declared or {})
        if daemon is None:
            return file
        real_root = RealPath(file.root)
        host.load([DockerInfo(), real_root])
        try:
            reported = host.need(DockerInfo()).values
        except FactUnknown as error:
            return replace(file, silence=error.cause)
        if file.invalid or reads_other_file(daemon):
            return replace(file, reported=reported)
        in_use = settings_in_use(file.content, host.need(real_root), daemon.arguments, reported)
        return replace(file, in_use=in_use, reported=reported)

    @classmethod
    def of_file(cls, text: str, declared: Mapping[str, Any]) -> DaemonJson:
        """Read the text of a daemon.json, without comparing it with a daemon."""
        try:
            content = json.loads(text.removeprefix("\ufeff").strip() or "{}")
        except json.JSONDecodeError as error:
            return cls(invalid=f"{SETTINGS} line {error.lineno} is not valid JSON: {error.msg}")
        if not isinstance(content, dict):
            return cls(invalid=f"{SETTINGS} does not contain a JSON object")
        unreported = tuple(sorted(content.keys() - _ACCOUNTED - declared.keys()))
        return cls(unreported=unreported, content=merge_patch(content, declared), declared=declared)

    @property
    def root(self) -> str:
        """The directory of images and containers, unless an option names another."""
        return str(self.content.get("data-root") or self.content.get("graph") or _DEFAULT_ROOT)

    def reports(self, key: str) -> bool:
        """Return whether the value of a key in the file was compared with the value in use."""
        return key in self.content and REPORTED.get("data-root" if key == "graph" else key) in self.reported

    @property
    def waiting(self) -> dict[str, tuple[str, str]]:
        """The value in use and the value after a restart, for each setting in which they differ."""
        return self.in_use.changed_values()

    @property
    def waiting_keys(self) -> tuple[str, ...]:
        """The keys of the file whose values are known not to be in use."""
        return tuple(key for key in self.content if _REPORTED_AS.get(key, key) in self.waiting)

    @property
    def due(self) -> dict[str, tuple[str, str]]:
        """The declared settings that await a restart, each with its value in use and its value afterwards."""
        names = {_REPORTED_AS.get(key, key) for key in self.declared}
        return {name: values for name, values in self.waiting.items() if name in names}

    @property
    def foreign(self) -> dict[str, tuple[str, str]]:
        """The undeclared settings that await a restart, each with its value in use and its value afterwards."""
        return {name: values for name, values in self.waiting.items() if name not in self.due}

    def list_undeclared(self, allowed: Collection[str]) -> list[str]:
        """Return the keys of the file that are neither declared nor match a pattern in `allowed`."""
        others = sorted(self.content.keys() - self.declared.keys() - {"insecure-registries"})
        return [key for key in others if not any(fnmatchcase(key, pattern) for pattern in allowed)]

    def require_answer(self) -> None:
        """Raise FactUnknown if Docker runs but did not report its settings."""
        if self.silence:
            raise FactUnknown(DockerInfo.program, self.silence)

    def __str__(self) -> str:
        return ", ".join(f"{name} {after} (in use: {now})" for name, (now, after) in self.foreign.items())


@dataclass(frozen=True)
class SettingsInUse(ReportOnlyStep):
    """Reports the settings of daemon.json that are undeclared or not in use, and a file that Docker cannot read."""

    declared: Mapping[str, Any] = field(default_factory=dict, repr=False)
    allowed: tuple[str, ...] = ()

    @property
    def label(self) -> str:
        return f"settings of {SETTINGS} in use"

    @property
    def needed_facts(self) -> Sequence[AnyFact]:
        return (Unit(UNIT), FileText(SETTINGS))

    def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        """Return a report if daemon.json is invalid, or has undeclared settings; else None."""
        settings = DaemonJson.of(host, self.declared)
        if settings.invalid:
            return Change(f"{settings.invalid}: correct it, or Docker will not start again", kept=True)
        settings.require_answer()
        if settings.foreign:
            summary = f"the next start of Docker activates {settings}: the runbook leaves it as is"
            return Change(summary, before_after(settings.foreign), kept=True)
        if keys := settings.list_undeclared(self.allowed):
            way = "declare it in docker.settings, accept it in docker.allowed_settings, or remove it"
            return Change(f"not in the parameters: {', '.join(keys)}; the runbook leaves it as is ({way})", kept=True)
        return None
