"""Predict how a package upgrade changes Docker's unit, and refuse one after which Docker would not start.

Sources: dockerd's reference; Docker's docs/deprecated.md; docker-engine.spec of 1.11.1 and 1.12.6, whose unit is not a
configuration file; moby/moby#22847 ('no sockets found').
"""

import re
from dataclasses import dataclass

from runbook.errors import StepFailed
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.docker import SETTINGS
from runbook.hosts.facts.files import PathStatus
from runbook.hosts.facts.packages import ChangedFiles
from runbook.services.common.daemon.launch import NextStart
from runbook.services.docker.restart import VARIABLES, DockerRestart, describe_options, is_packaged
from runbook.services.versions.routes import Hop
from runbook.services.versions.table import VersionRange

_OWN_SOCKET = "/etc/systemd/system/docker.socket"
_WITHOUT_SOCKET = VersionRange((1, 12), (18, 9, 0))
_REMOVED = (("daemon", (17, 6), "dockerd"), ("-g", (23,), "--data-root"), ("--graph", (23,), "--data-root"))
"""A word of the command, the first version that refuses it, and its successor."""


def upgrade_notes(docker: DockerRestart, hop: Hop, package: str, renamed: bool) -> list[str]:
    """Return notes for the gate on how an upgrade changes the unit of `package`. `renamed`: it gets another name.

    Raises StepFailed if Docker would lose options, or would not start.
    """
    docker.launch.require_known()
    if docker.launch.next_start is None:
        return []
    unit = _UpgradedUnit(docker, docker.launch.next_start, hop)
    unit.refuse_missing_socket()
    unit.refuse_hosts_set_twice()
    unit.refuse_removed_words()
    if not unit.is_replaced:
        return []
    is_edited = _has_edited_unit(docker.host, package)
    if renamed or is_edited:
        unit.refuse_lost_settings()
    if is_edited:
        return [f"the package replaces {unit.path}, which was edited"]
    return []


def _has_edited_unit(host: HostFacts, package: str) -> bool:
    changed = host.value(ChangedFiles(package)) or ()
    return any("5" in file.flags and file.path.endswith("/docker.service") for file in changed)  # 5: another digest


@dataclass(frozen=True, repr=False)
class _UpgradedUnit:
    """Docker's unit after the upgrade `hop`. `start`: the command and variables of the unit before the upgrade."""

    docker: DockerRestart
    start: NextStart
    hop: Hop

    @property
    def path(self) -> str:
        return next((path for path in self.docker.launch.unit_files if path.endswith(".service")), "")

    @property
    def is_replaced(self) -> bool:
        return self.path.startswith(("/usr/lib/", "/lib/"))

    @property
    def staying(self) -> str:
        """The text of the unit and its drop-ins that the new package leaves alone."""
        launch = self.docker.launch
        texts = {path: launch.files.get(path, "") for path in (self.path, *launch.unit_files)}
        if self.is_replaced:
            del texts[self.path]
        return "\n".join(texts.values())

    @property
    def keeps_command(self) -> bool:
        return re.search(r"(?m)^\s*ExecStart\s*=", self.staying) is not None

    def refuse_missing_socket(self) -> None:
        """Raise StepFailed if the unit still needs docker.socket, which the new package lacks."""
        loses_socket = self.hop.desired in _WITHOUT_SOCKET and self.hop.current not in _WITHOUT_SOCKET
        if not loses_socket or self.docker.host.value(PathStatus(_OWN_SOCKET)) is not None:
            return
        if self.keeps_command and ("--host", "fd://") in self.docker.next_options:
            raise StepFailed(
                f"{self.hop}: {self.start.place} has -H fd://, but the new package has no docker.socket",
                f"move the options to {SETTINGS} and remove {self.start.place}; or remove only its -H fd://",
            )
        if re.search(r"(?m)^\s*Requires\s*=.*docker\.socket", self.staying):
            message = f"{self.hop}: the unit requires docker.socket, which the new package lacks"
            raise StepFailed(message, "remove that line: `systemctl cat docker` shows its file")

    def refuse_hosts_set_twice(self) -> None:
        """Raise StepFailed if the new package's command has -H while daemon.json sets `hosts`."""
        gets_host_option = self.hop.desired not in _WITHOUT_SOCKET and not self.keeps_command
        if gets_host_option and self.docker.settings.content.get("hosts"):
            message = f"{self.hop}: the new unit has -H, and Docker does not start if {SETTINGS} also sets hosts"
            raise StepFailed(
                message, "set ExecStart without -H in a drop-in of docker.service, then repeat this command"
            )

    def refuse_removed_words(self) -> None:
        """Raise StepFailed if the command or daemon.json has a word that the new version rejects (`_REMOVED`)."""
        words = {f"--{key}" for key in self.docker.settings.content}
        if self.keeps_command:
            words |= {word.partition("=")[0] for word in self.start.arguments}
        for word, since, successor in _REMOVED:
            if word in words and self.hop.desired in VersionRange(since):
                places = f"{self.start.place} or {SETTINGS}"
                hint = f"use {successor} in {places}; if Docker lacks it, upgrade to a version in between first"
                raise StepFailed(f"{self.hop}: the new version no longer supports `{word}`, and would not start", hint)

    def refuse_lost_settings(self) -> None:
        """Raise StepFailed if replacing the unit file would lose options or variables that Docker needs."""
        lost = []
        options = [option for option in self.docker.next_options if not is_packaged(option)]
        if options and not self.keeps_command:
            lost.append(describe_options(options))
        lost += [f"the variable {name}" for name in self.start.places if self._loses_variable(name)]
        if lost:
            raise StepFailed(
                f"{self.hop}: the package replaces {self.path}, and Docker would lose {', '.join(lost)}",
                f"move the options from there to {SETTINGS}, and the variables to a drop-in; then repeat this command",
            )

    def _loses_variable(self, name: str) -> bool:
        """Return whether a variable is needed, and comes from the unit or from a file that only the unit names."""
        is_used = re.fullmatch(VARIABLES, name) or re.search(rf"\$\{{?{name}\b", self.staying)
        if not is_used:
            return False
        place = self.start.places[name]
        if place == self.path:
            return True
        return place in self.docker.launch.files.get(self.path, "") and place not in self.staying
