"""Write `docker.settings` to daemon.json.

Sources: dockerd's reference, 'Daemon configuration file'; its `--help` of 20.10.
"""

import json
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from runbook._util.shell_text import sh
from runbook.engine.change import Change
from runbook.engine.step import ANYTHING
from runbook.errors import StepFailed
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.docker import SETTINGS, DaemonHelp
from runbook.hosts.facts.fact import AnyFact
from runbook.hosts.facts.files import DirectoryEntries
from runbook.hosts.ssh.state_directory import state_path
from runbook.services.common.daemon.costs import add_cost_gates
from runbook.services.common.daemon.settings import SettingStates, settings_of
from runbook.services.docker.restart import QUERY, DockerRestart
from runbook.services.docker.settings import DaemonJson, key_of
from runbook.site.declared_rules import refused_pairs
from runbook.site.errors import did_you_mean
from runbook.steps.json_file import JsonMembers

WRITTEN = state_path("docker-settings")
"""A file with the time at which declared settings were last written. An older Docker has not read them.

The time of daemon.json does not show that: chapter 7 edits it without a restart.
"""

SHARED_LIST = "insecure-registries"
"""The list to which chapter 7 adds the site's registry."""
_WITHOUT_OPTION = frozenset({"features", "builder", "proxies"})
_WITHOUT_KEY = frozenset({"help", "version", "validate", "config-file"})


@dataclass(frozen=True)
class DeclaredDockerSettings(JsonMembers):
    """The `declared` keys of daemon.json. The file is written only if the restart that follows would be allowed."""

    declared: Mapping[str, Any] = field(default_factory=dict, kw_only=True, repr=False)

    @classmethod
    def of(cls, declared: Mapping[str, Any]) -> DeclaredDockerSettings:
        """Return the step. A key `insecure-registries ENTRY` comes from a revert, and removes that entry."""
        members = {key: value for key, value in declared.items() if key.partition(" ")[0] != SHARED_LIST}
        included = {key: value for key, value in declared.items() if key == SHARED_LIST}
        reverted = [key.partition(" ")[2] for key in declared if key.startswith(f"{SHARED_LIST} ")]
        return cls(SETTINGS, members, included, {SHARED_LIST: reverted} if reverted else {}, declared=declared)

    @property
    def touches(self) -> frozenset[str]:
        return frozenset({SETTINGS, WRITTEN})

    @property
    def needed_facts(self) -> Sequence[AnyFact]:
        return (*super().needed_facts, *QUERY.needed_facts)

    def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        """Plan the edit of daemon.json, with the gates of the restart that will follow; None if nothing differs.

        Raises StepFailed for a key that Docker lacks or that conflicts, or if that restart would be refused. The edit
        is irreversible if Docker has never run with the values that it replaces.
        """
        edit = super().plan_on(host, pending)
        if edit is None or edit.payload.content is None or ANYTHING in pending:  # only an installed Docker is judged
            return edit
        current = DaemonJson.of(host)
        desired = json.loads(edit.payload.content)
        changed = [key for key in self.declared if current.content.get(key) != desired.get(key)]
        written = [key for key in changed if key in desired]

        _require_keys(host, written)
        docker = DockerRestart.of(host, self.declared)
        docker.require_file_decides(written)
        _refuse_conflicts(docker, desired, changed)
        if docker.launch.process is not None:
            docker.require_allowed()
        elif not host.value(DirectoryEntries(current.root)):  # it has never run
            return edit

        # The restart judges the reported keys by their value in use.
        unreported = [key for key in changed if not docker.settings.reports(key)]
        if untried := DaemonJson.of(host, dict.fromkeys(changed)).due:
            reason = f"Docker has never run with the former {', '.join(untried)} of {SETTINGS}"
            edit = edit.as_irreversible(reason).keeping_copies()
        return add_cost_gates(edit, settings_to_write(current, desired, unreported))

    def script(self, change: Change) -> str:
        if change.payload.content is None:
            return super().script(change)
        return sh(t"mkdir -p {state_path()} && touch {WRITTEN} || exit 1\n") + super().script(change)


def settings_to_write(file: DaemonJson, content: Mapping[str, Any], keys: Sequence[str]) -> SettingStates:
    """Return the states of `keys`, each with its value in the current `file` and in the new `content`."""
    written = settings_of(content, "settings")
    desired = {key: written.get(key) for key in keys}
    return SettingStates("docker", keys, upcoming=settings_of(file.content, SETTINGS), desired=desired)


def _refuse_conflicts(docker: DockerRestart, content: dict[str, Any], changed: Sequence[str]) -> None:
    """Raise StepFailed if Docker does not start with a changed key beside another of its settings."""
    options = {key: value for key in ("bip", "bridge") if (value := docker.next_value(f"--{key}"))}
    for pair in refused_pairs("docker", options | content):
        if not set(pair).isdisjoint(changed):
            message = f"Docker would have both {' and '.join(pair)}, and does not start with these values"
            raise StepFailed(
                message, "remove one of them; to delete a key from daemon.json, set it to null in `settings`"
            )


def _require_keys(host: HostFacts, keys: Sequence[str]) -> None:
    """Raise StepFailed for a key without an option in the `--help` of the installed Docker. It may refuse others."""
    text = host.value(DaemonHelp())
    if text is None:
        raise StepFailed("Docker is not installed, so its settings cannot be checked", "apply section 5.1 first")
    known = {key_of(option) for option in re.findall(r"(?m)^ {1,8}(?:-\w, )?(--[\w-]+)", text)} - _WITHOUT_KEY
    known |= _WITHOUT_OPTION
    for key in keys:
        if key not in known:
            hint = did_you_mean(key, sorted(known)) or "remove the key from the `settings` of docker in the parameters"
            raise StepFailed(f"the installed Docker has no setting {key}, and would not start with it", hint)
