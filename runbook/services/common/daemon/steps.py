"""Packaged daemons: started only once configured, and restarted if their process does not match the configuration."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

from runbook.facts import HostFacts
from runbook.facts.fact import AnyFact
from runbook.facts.files import HostFile, PathStatus
from runbook.facts.packages import InstalledPackage, OwningPackage
from runbook.facts.system import Clock
from runbook.remote.diff import Differences, unified_diff
from runbook.remote.engine.change import Change
from runbook.remote.engine.fact_step import FactStep
from runbook.remote.engine.restartable import DaemonReading
from runbook.remote.engine.step import ANYTHING
from runbook.remote.ssh.shell import MAIN, heredoc, quote
from runbook.services.common.daemon.costs import (
    Cost,
    activating,
    cost_of,
    costed,
    listing_foreign,
)
from runbook.services.common.daemon.flag_source import Edit
from runbook.services.common.daemon.flags import ZK_FILE, Flags, FlagSource
from runbook.services.common.daemon.foreign import foreign_flags
from runbook.services.common.daemon.restart import guarded, settings_to_activate
from runbook.services.common.daemon.running import running_differences, unloaded_from, waiting_flags
from runbook.services.common.daemon.settings import DesiredSettings
from runbook.steps import Service
from runbook.steps.installing import MESOS, from_packages, installed_as, package_manager, unpackaged
from runbook.steps.services import starts


@dataclass(frozen=True)
class _StartBlock(FactStep):
    """A systemd drop-in that keeps a unit from starting for as long as the drop-in exists (ConditionPathExists)."""

    unit: str

    @property
    def path(self) -> str:
        """The path of the drop-in. (Masking the unit instead would make the package's `systemctl enable` fail.)"""
        return f"/etc/systemd/system/{self.unit}.service.d/unconfigured.conf"

    @property
    def touches(self) -> frozenset[str]:
        return frozenset({self.path})

    @property
    def needed_facts(self) -> Sequence[AnyFact]:
        return (PathStatus(self.path),)

    def rewrites(self, change: Change) -> Sequence[str]:
        return ()  # a rollback must not block the start again

    def exists_on(self, host: HostFacts) -> bool:
        """Return whether the host has the drop-in. Raises FactUnknown."""
        return host.value(PathStatus(self.path)) is not None


@dataclass(frozen=True)
class BlockUnitStart(_StartBlock):
    """Keep a unit from starting when its package is installed, until the unit is configured."""

    package: str

    @property
    def label(self) -> str:
        return f"block start of {self.unit}"

    @property
    def _content(self) -> bytes:
        return (
            f"# {self.unit} is installed and not configured yet. The runbook removes this file before it starts it;\n"
            "# to do without the runbook, configure it, remove this file and run `systemctl daemon-reload`.\n"
            f"[Unit]\nConditionPathExists=!{self.path}\n"
        ).encode()

    @property
    def needed_facts(self) -> Sequence[AnyFact]:
        return (*super().needed_facts, InstalledPackage(self.package))

    def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        if self.exists_on(host) or installed_as(host, self.package, None):
            return None
        if package_manager(host) != "rpm" or unpackaged(host, MESOS if self.unit in MESOS else ()):
            return None  # the package will not be installed
        return Change("until it is configured", unified_diff(self.path, None, self._content))

    def script(self, change: Change) -> str:
        directory = quote(self.path.rpartition("/")[0])
        return (
            f"set -e\nmkdir -p {directory}\ncd {directory}\n"
            f"base64 -d > .new {heredoc(self._content)}\n{MAIN}mv -f .new {quote(self.path)}\n"
            "systemctl daemon-reload\n"
        )


@dataclass(frozen=True)
class AllowUnitStart(_StartBlock):
    """Let a configured unit start: remove the drop-in of `BlockUnitStart`."""

    @property
    def label(self) -> str:
        return f"allow start of {self.unit}"

    def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        if not self.exists_on(host):
            return None
        return Change("remove the drop-in", f"-{self.path}\n")

    def script(self, change: Change) -> str:
        path = quote(self.path)
        directory = quote(self.path.rpartition("/")[0])
        return f"set -e\nrm -f {path}\nrmdir --ignore-fail-on-non-empty {directory}\nsystemctl daemon-reload\n"


def package_mark(name: str) -> str:
    """Return what the step of a package `touches`, so that the daemons of that package foresee their restart."""
    return f"package {name}"


@dataclass(frozen=True)
class PackagedDaemon(Service):
    """A service that a package installs. It is also restarted if the package was installed after the service started.

    A restart that would activate a foreign drop-in of the unit needs the gate `activate-foreign-flags`. A drop-in is
    foreign unless a package installed it, its path is in `own_drop_ins`, or its file name is in `allowed_drop_ins`.
    """

    package: str = field(kw_only=True)
    own_drop_ins: tuple[str, ...] = field(default=(), kw_only=True)
    allowed_drop_ins: tuple[str, ...] = field(default=(), kw_only=True)

    @property
    def needed_facts(self) -> Sequence[AnyFact]:
        return (*super().needed_facts, InstalledPackage(self.package), Clock())

    def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        change = super().plan_on(host, pending)
        if change is None or "restart" not in change.actions:
            return change
        if package_mark(self.package) in PackagedDaemon._stale(self, host, pending):
            change = replace(change, irreversible=f"the package {self.package} is replaced")
        waiting = [file.path for file in self.waiting_drop_ins(host)]
        consequence = f"the restart activates {', '.join(waiting)}, which the runbook did not write"
        return activating(change, [f"drop-in: {path}" for path in waiting], consequence)

    def waiting_drop_ins(self, host: HostFacts) -> list[HostFile]:
        """Return the foreign drop-ins that changed after the service started. Raises FactUnknown."""
        started = self.started_on(host)
        return [file for file in self.foreign_drop_ins(host) if started is not None and file.changed > started]

    def foreign_drop_ins(self, host: HostFacts) -> list[HostFile]:
        """Return the foreign drop-ins on a host. Raises FactUnknown."""
        paths = [path for path in self.unit_on(host).drop_ins if path not in self.own_drop_ins]
        files = [file for file in host.existing(map(PathStatus, paths)) if file.name not in self.allowed_drop_ins]
        return [file for file in files if from_packages(host, OwningPackage(file.path)) is None]

    def _stale(self, host: HostFacts, pending: frozenset[str]) -> list[str]:
        reasons = super()._stale(host, pending)
        package, started = from_packages(host, InstalledPackage(self.package)), self.started_on(host)
        is_newer = package is not None and started is not None and package.installed > started
        if is_newer or package_mark(self.package) in pending:
            reasons.append(package_mark(self.package))
        return reasons


@dataclass(frozen=True)
class ConfiguredDaemon(PackagedDaemon):
    """A packaged daemon whose process runs with the flags and variables in its files.

    The daemon is restarted if process and files differ, or if a file changed after the start. It is not restarted just
    to activate foreign flags. If a restart is needed anyway and would activate foreign flags, it needs the gate
    `activate-foreign-flags`. One that loses a setting of the process needs `drop-settings`. Each changed setting
    has the gates of its cost (costs.py), whoever wrote it; a change of the daemon's identity is refused.
    A daemon that runs under another unit is reported, and any change of it is refused.
    `allowed`: names of flags and variables that the parameters accept. `edits`: what earlier steps may write.
    `watched`: the files of flags that steps of an own chapter write. A plan does not know their content.
    """

    flags: FlagSource = field(kw_only=True)
    allowed: frozenset[str] = field(default=frozenset(), kw_only=True)
    declared: DesiredSettings = field(default_factory=dict, kw_only=True, compare=False)
    edits: tuple[Edit, ...] = field(default=(), kw_only=True)
    watched: tuple[str, ...] = field(default=(), kw_only=True)

    @property
    def needed_facts(self) -> Sequence[AnyFact]:
        return (*super().needed_facts, *self.flags.needed_facts)

    @property
    def withholds(self) -> frozenset[str]:
        # The gates of these settings are those of this step. Without it, a crash would activate them unasked.
        return frozenset(
            edit.path
            for edit in self.edits
            if edit.name in self.declared or cost_of(self.flags.role, edit.name) is Cost.TASKS
        )

    @property
    def _named(self) -> frozenset[str]:
        return self.allowed.union(self.declared)

    def _read(self, host: HostFacts, pending: frozenset[str] = frozenset()) -> Flags:
        return replace(Flags.read(self.flags, host, pending), declared=self.declared)

    def _made(self, pending: frozenset[str]) -> list[Edit]:
        """Return the edits that will be made before this step."""
        return [edit for edit in self.edits if edit.path in pending]

    def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        current = self._read(host, pending)
        current.launch.require_known()
        edits = self._made(pending)
        written = current.after(edits)
        if written.elsewhere:
            return self._leave_elsewhere(written, pending)

        change = super().plan_on(host, pending)
        if change is None:
            return None
        written.require_known()
        if not starts(change):
            return change

        if written.launch.process is None:
            change = listing_foreign(change, foreign_flags(written, self._named))
        elif "restart" in change.actions:
            change = guarded(change, self.name, written, self._named)
        return costed(change, settings_to_activate(current, edits, self._named, self.watched, pending))

    def _leave_elsewhere(self, flags: Flags, pending: frozenset[str]) -> Change:
        """Report a daemon that another unit runs. Raises StepFailed if it needs a change, or no unit runs it."""
        assert flags.launch.process is not None
        gets_new_files = ANYTHING in pending or not pending.isdisjoint(self.restart_if_newer)
        needs_change = gets_new_files or not self.running or running_differences(flags, self._named)
        if needs_change or not flags.launch.process.unit:
            flags.require_own_unit()
        return Change(f"{flags.elsewhere}; the runbook leaves it as is", kept=True)

    def read_daemon(self, host: HostFacts) -> DaemonReading:
        daemon = super().read_daemon(host)
        flags = self._read(host)
        settings = {*daemon.settings, *self.flags.defaults, *flags.launch.files}
        costly = {ZK_FILE, *(flag.path for flag in flags.assigned if self._is_costly(flag.name))}
        return replace(daemon, settings=tuple(sorted(settings)), costly=tuple(sorted(costly)), shared=(ZK_FILE,))

    def drift_in(self, host: HostFacts, path: str) -> Mapping[str, bool]:
        unloaded = unloaded_from(self._read(host), path)
        if unloaded is None:
            return dict.fromkeys(super().drift_in(host, path), path in self.read_daemon(host).costly)
        return {text: path == ZK_FILE or self._is_costly(name) for name, text in unloaded.items()}

    def _is_costly(self, name: str) -> bool:
        return name in self.flags.registered or cost_of(self.flags.role, name) in (Cost.TASKS, Cost.IDENTITY)

    def compare_on(self, host: HostFacts, pending: frozenset[str]) -> Differences:
        differences = super().compare_on(host, pending)
        if "state" in differences or not self.running:
            return differences
        written = self._read(host).after(self._made(pending))
        return {**differences, **running_differences(written, self._named)}

    def _stale(self, host: HostFacts, pending: frozenset[str]) -> list[str]:
        reasons = super()._stale(host, pending)
        if not reasons:
            return reasons
        flags = self._read(host)
        reasons = [reason for reason in reasons if not _is_unread(reason, flags)]
        if pending.intersection(reasons):
            return reasons  # this run changes a file or the package
        if not all(map(self.flags.reads, reasons)):
            return reasons  # more than flags has changed, such as the unit
        if self._only_foreign_flags_wait(flags):
            return []
        return reasons

    def _only_foreign_flags_wait(self, flags: Flags) -> bool:
        if not flags.is_parsed:
            return False
        return bool(waiting_flags(flags, self._named)) and not running_differences(flags, self._named)


def _is_unread(path: str, flags: Flags) -> bool:
    """Return whether a path is one of the package's that the start of this daemon does not read."""
    is_optional = path == ZK_FILE or (flags.source.reads(path) and not flags.uses_script)
    return is_optional and not flags.names(path)
