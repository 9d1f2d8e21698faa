"""Settings in daemon.json that the running Docker does not use: its next start activates them.

The runbook writes only `insecure-registries` there. Another setting is an administrator's, and never a reason to
restart Docker: with another storage driver or root directory, Docker no longer finds its images and containers.

Sources: dockerd's reference, 'Daemon configuration file'; the output of `docker info` of 1.11 and 20.10.
"""

from __future__ import annotations

import json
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
from runbook.remote.engine.step import Change, host_of
from runbook.services.common.daemon.flags import ACTIVATE
from runbook.services.docker.client import SETTINGS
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
_DEFAULT_ROOT = "/var/lib/docker"


@dataclass(frozen=True)
class DaemonSettings:
    """daemon.json, compared with the running daemon.

    waiting: the value in use and the value after a restart, for each setting in which they differ.
    unreported: the names of the other settings in the file. Their values may be secret.
    invalid: why Docker cannot read the file.
    content: all settings of the file.
    reported: the values of `docker info`, by label. silence: why the running daemon did not report them.
    """

    waiting: dict[str, tuple[str, str]]
    unreported: tuple[str, ...] = ()
    invalid: str = ""
    content: dict[str, Any] = field(default_factory=dict, repr=False, compare=False)
    reported: Mapping[str, str] = field(default_factory=dict, repr=False, compare=False)
    silence: str = ""

    @classmethod
    def of(cls, host: HostFacts) -> DaemonSettings:
        """Read a host. Raises FactUnknown, unless only Docker does not answer."""
        daemon = docker_daemon(host)
        flags = dict(daemon_options(daemon.arguments if daemon else ()))
        settings = cls({}) if "--config-file" in flags else cls._of_file(text_of(host, SETTINGS) or "")
        if daemon is None:
            return settings
        content = settings.content
        real_root = RealPath(str(content.get("data-root") or content.get("graph") or _DEFAULT_ROOT))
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
    def _of_file(cls, text: str) -> DaemonSettings:
        try:
            content = json.loads(text.removeprefix("\ufeff").strip() or "{}")
        except json.JSONDecodeError as error:
            return cls({}, invalid=f"{SETTINGS} line {error.lineno} is not valid JSON: {error.msg}")
        if not isinstance(content, dict):
            return cls({}, invalid=f"{SETTINGS} does not contain a JSON object")
        return cls({}, tuple(sorted(content.keys() - _ACCOUNTED)), content=content)

    def require_answer(self) -> None:
        """Raise FactUnknown if Docker runs but did not report its settings."""
        if self.silence:
            raise FactUnknown(DockerInfo.program, self.silence)

    def __str__(self) -> str:
        return ", ".join(f"{name} {after} (in use: {now})" for name, (now, after) in self.waiting.items())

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
        if not self.waiting:
            return change
        consequence = f"the restart activates {self} of {SETTINGS}, which the runbook did not write"
        if self.waiting.keys() & {"storage-driver", "data-root"}:
            raise StepFailed(
                f"{consequence}; Docker then no longer finds its images and containers",
                "undo that setting; or drain the host, and restart Docker by hand",
            )
        return replace(change, diff=change.diff + before_after(self.waiting)).with_gate(ACTIVATE, consequence)


def _configured(content: dict[str, Any], root: str) -> dict[str, str]:
    """Return the settings of `_REPORTED` that daemon.json has, as `docker info` prints them."""
    options = content.get("exec-opts")
    given = content | facts("\n".join(map(str, options)) if isinstance(options, list) else "")
    texts = {name: str(given[name]).lower() for name in _REPORTED if given.get(name) not in (None, "")}
    return texts | ({"data-root": root} if content.get("data-root") or content.get("graph") else {})


@dataclass(frozen=True)
class SettingsInUse(ReportOnlyStep):
    """Reports the settings of daemon.json that the running Docker does not use, and a file that it cannot read."""

    @property
    def label(self) -> str:
        return f"settings of {SETTINGS} in use"

    @property
    def needed_facts(self) -> Sequence[AnyFact]:
        return (Unit(UNIT), FileText(SETTINGS))

    def plan(self, state: str, pending: frozenset[str] = frozenset()) -> Change | None:
        settings = DaemonSettings.of(host_of(state))
        if settings.invalid:
            return Change(f"{settings.invalid}: correct it, or Docker will not start again", kept=True)
        settings.require_answer()
        if not settings.waiting:
            return None
        summary = f"the next start of Docker activates {settings}: the runbook leaves it as is"
        return Change(summary, before_after(settings.waiting), kept=True)
