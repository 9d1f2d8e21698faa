"""Read the registration that a slave has stored, and compare new settings with it.

A registered slave starts only if its settings match its registration (`info`). The runbook reads the registered
settings from the first available source:

1. the running slave (`/slave(1)/state`);
2. the log of its last refusal to start, which shows the registered and the new settings;
3. its flag files, if they are older than the registration.

Mesos stores the settings in `slave.info`, a protobuf message that the runbook does not parse. If none of the three
sources is available, the forecast is unknown: the slave is started, and if it refuses, the next run finds the reason in
its log.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.fact import AnyFact
from runbook.hosts.facts.files import FileText, FileTree, LinkStatus, PathStatus, text_of
from runbook.hosts.facts.logs import JournalLines
from runbook.hosts.facts.system import BOOT_ID
from runbook.hosts.facts.units import NO_UNIT, Unit
from runbook.services.common.daemon.flags import Flags
from runbook.services.common.daemon.start_script import UNKNOWN
from runbook.services.common.logs import output_of
from runbook.services.common.versions import version_numbers
from runbook.services.mesos.client import State
from runbook.services.mesos.flags import DEFAULT_WORK_DIR, REGISTERED, SLAVE
from runbook.services.mesos.slave.info import Incompatibility, Machine, SlaveInfo, incompatibilities
from runbook.services.mesos.slave.reset import latest_path, registered_id
from runbook.services.mesos.wrapper import same_value
from runbook.site import Site

ID_SURVIVES_BOOT = (1, 4)
"""The first Mesos version in which a slave keeps its id, and compares its settings, after a reboot of its host."""


@dataclass(frozen=True)
class StoredRegistration:
    """The registration that a slave keeps in its work_dir.

    linked_id: the id to which `meta/slaves/latest` links; empty if there is no link.
    slave_id: the id under which its next start continues; empty if it will register under a new id.
    info: the settings with which it registered; None if they are unknown.
    known_from: where `info` was read from.
    """

    work_dir: str
    linked_id: str
    slave_id: str = ""
    info: SlaveInfo | None = None
    known_from: str = ""

    @staticmethod
    def needed_facts(work_dir: str) -> Sequence[AnyFact]:
        """Return the facts of a work_dir with which `read` begins."""
        return [LinkStatus(latest_path(work_dir)), FileText(_boot_id_path(work_dir))]

    @classmethod
    def read(cls, site: Site, facts: HostFacts, flags: Flags, work_dir: str, state: State | None) -> StoredRegistration:
        """Read the registration on a host. `state`: what the slave reports, if it answers. Raises FactUnknown."""
        linked_id = registered_id(facts, work_dir)
        if _is_lost_by_reboot(site, facts, work_dir) or not linked_id:
            return cls(work_dir, linked_id)
        registration = cls(work_dir, linked_id, slave_id=linked_id)
        if state is not None and state.get("id") == linked_id:
            return replace(registration, info=SlaveInfo.of_state(state), known_from="the slave")
        if info := registration._read_info_from_log(site, facts):
            return replace(registration, info=info, known_from="its refusal to start")
        if info := registration._read_info_from_files(facts, flags):
            return replace(registration, info=info, known_from="its files, older than its registration")
        return registration

    def _read_info_from_log(self, site: Site, facts: HostFacts) -> SlaveInfo | None:
        """Return the registered settings from a stopped slave's last refusal to start; None if there is none."""
        unit = facts.value(Unit(SLAVE)) or NO_UNIT
        if unit.active == "active":
            return None
        log = facts.need(JournalLines(("-n", "2000", *output_of(SLAVE, site.mesos.slave_program)), 2000))
        refusal = SlaveInfo.of_log("\n".join(log.lines))
        if refusal is None:
            return None
        registered, _ = refusal
        return registered if registered.id == self.slave_id else None

    def _read_info_from_files(self, facts: HostFacts, flags: Flags) -> SlaveInfo | None:
        """Return the settings in the flag files if they are older than the registration; otherwise None."""
        changed_at = _find_last_change(facts, flags)
        registered_at = facts.need(LinkStatus(latest_path(self.work_dir))).modified
        values = upcoming_values(flags)
        if changed_at >= registered_at or is_computed(values):
            return None
        return replace(SlaveInfo.desired(values, Machine.read(facts, self.work_dir)), id=self.slave_id)

    @property
    def hostname(self) -> str | None:
        """The name under which the slave registered; None if it is unknown."""
        return self.info.hostname if self.info else None

    def conflicts(self, facts: HostFacts, flags: Flags, desired: Mapping[str, str]) -> tuple[Incompatibility, ...]:
        """Return what keeps the slave from continuing with the `desired` flags. Raises FactUnknown."""
        conflicts = []
        next_work_dir = desired.get("work_dir", DEFAULT_WORK_DIR)
        if not same_value("work_dir", self.work_dir, next_work_dir):
            # In another work_dir a slave finds no registration and registers under a new id: its tasks are lost too.
            conflicts.append(Incompatibility("work_dir", self.work_dir, next_work_dir))
        if self.info is not None:
            conflicts += incompatibilities(self.info, SlaveInfo.desired(desired, Machine.read(facts, self.work_dir)))
        conflicts += _find_flag_conflicts("domain", flags, desired)
        if self.info is None:  # otherwise the role was compared as a part of the resources
            conflicts += _find_flag_conflicts("default_role", flags, desired, default="*")
        return tuple(conflicts)


def _find_flag_conflicts(
    name: str, flags: Flags, desired: Mapping[str, str], default: str = ""
) -> list[Incompatibility]:
    """Compare a flag that `SlaveInfo` lacks with its value in the process, or in the files if none runs."""
    before = flags.running_value(name) if flags.running else upcoming_values(flags).get(name)
    after = desired.get(name, "")
    if same_value(name, before or default, after or default) or UNKNOWN in after:
        return []
    return [Incompatibility(name, before or "", after)]


def _boot_id_path(work_dir: str) -> str:
    return f"{work_dir}/meta/boot_id"


def _is_lost_by_reboot(site: Site, facts: HostFacts, work_dir: str) -> bool:
    """Return whether the host has booted since the slave stored its boot id, and Mesos is older than 1.4."""
    stored_boot_id = text_of(facts, _boot_id_path(work_dir)) or ""
    has_booted = stored_boot_id.strip() != facts.need(BOOT_ID).text.strip()
    return has_booted and version_numbers(site.mesos.version) < ID_SURVIVES_BOOT


def _find_last_change(facts: HostFacts, flags: Flags) -> float:
    """Return when a file that can hold a registered setting was last changed, in seconds since 1970."""
    places = {flag.path for flag in flags.upcoming.values() if flag.name in REGISTERED}
    directory = flags.source.directory
    files = (*facts.existing([PathStatus(directory)]), *(facts.value(FileTree(directory)) or ()))
    times = [file.modified for file in files] + [flags.launch.changed.get(place, 0.0) for place in places]
    return max(times, default=0.0)


def upcoming_values(flags: Flags) -> dict[str, str]:
    """Return the value of each flag at the next start."""
    return {name: setting.value for name, setting in flags.upcoming.items()}


def is_computed(values: Mapping[str, str]) -> bool:
    """Return whether a registered setting has a value that is known only when the start script runs."""
    return any(UNKNOWN in values.get(name, "") for name in REGISTERED)
