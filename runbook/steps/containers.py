"""Steps for Docker containers (the 2016 guide, 7.3 and 8.2).

They need a Docker client of version 1.11 or later. A container is compared with the desired one field by field, and
recreated only if a field differs that Docker cannot change in place. Volumes are directories of the host, so that the
data survives.

The 2016 guide starts containers without a name (8.2); Docker then chooses a random one. So the step also looks for a
container that publishes the desired port. If that container has the same image, it is renamed and compared like any
other. If anything else holds the port, the step fails, names the holder and changes nothing.

Sources: the Engine API's 'Inspect a container'; `docker update --restart` (1.11).
"""

import re
import shlex
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from fnmatch import fnmatchcase
from typing import Any, ClassVar

from runbook._util.shell_text import Sh, quote, sh
from runbook.engine.change import Change, ChangePayload, ChangeUndo
from runbook.engine.diff import ABSENT, before_after, compare_values
from runbook.engine.restartable import DaemonReading, Restartable
from runbook.engine.staying_up import Life
from runbook.errors import StepFailed
from runbook.hosts.executions.execution import MAIN
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.containers import ContainerDetails, ContainerLog, InspectedContainer
from runbook.hosts.facts.docker import DockerInfo
from runbook.hosts.facts.fact import AnyFact
from runbook.hosts.facts.images import InspectedImage
from runbook.hosts.facts.listeners import Listener
from runbook.places.containers import TASK_PREFIX, survey_containers
from runbook.places.place import Place
from runbook.places.volumes import Storage
from runbook.secrets import Secret, mask, mask_data
from runbook.secrets.logs import list_secrets, mask_log
from runbook.site import Role, Site
from runbook.steps.container_drift import NOT_SHOWN, Pair, unrequested, variables
from runbook.steps.container_host import (
    docker_defaults,
    image_config,
    named_container,
    port_holders,
    published_ports,
    running_details,
    starting_units,
)
from runbook.steps.container_options import can_pass, create_options, mounts
from runbook.steps.container_rollback import return_of
from runbook.steps.daemons import roles_of_containers
from runbook.steps.deaths import list_container_deaths
from runbook.steps.images import NO_DOCKER, once_docker_answers, repository
from runbook.steps.mounted_files import find_replaced_files, is_written
from runbook.steps.services import LOG_LINES, steady

RECREATE = "recreate-container"
"""The gate before a container is stopped and recreated."""

_ANOTHER_SECRET = "(another secret)"

# containers that publish ports


@dataclass(frozen=True)
class Published:
    """A running container and the TCP ports of the host that it publishes."""

    id: str
    name: str
    image: str
    ports: frozenset[int]

    @classmethod
    def of(cls, container: ContainerDetails) -> Published:
        inspected = container.inspected
        return cls(container.id, container.name, inspected["Config"]["Image"], published_ports(inspected))

    def __str__(self) -> str:
        return f"the container {self.name} ({self.image})"

    @property
    def is_task(self) -> bool:
        """Whether the container is a Mesos task."""
        return self.name.startswith(TASK_PREFIX)

    def same_image(self, tag: str, image_id: str = "", own_id: str = "") -> bool:
        """Return whether the container's image is that of `tag`, in any version, or has the id `image_id`.

        `own_id` is the id of the container's image.
        """
        return repository(self.image) == repository(tag) or bool(own_id and own_id == image_id)


def published(host: HostFacts) -> tuple[Published, ...]:
    """Return the running containers of a host; none without Docker. Raises FactUnknown."""
    return tuple(map(Published.of, running_details(host)))


def way_out(holder: Published) -> str:
    """Return the hint for a port conflict with `holder`, a container that runs a different image."""
    if holder.is_task:
        return (
            "remove this port from the range that the slaves offer to tasks (section 3.3), "
            "then restart its app in `runbook board`, which ends its tasks"
        )
    return f"stop it (docker stop {holder.name}), publish it at another port, or choose another port in the parameters"


# the container


@dataclass(frozen=True)
class Container(Restartable):
    """A running container with this image, restart policy and command.

    ports: maps each host port to a TCP port in the container.
    environment: variables. A Secret is compared and set but never shown, and no value appears in a command line.
    volumes: maps each directory or file of the host to its mount point in the container. If a mounted file is replaced,
    so is the container, which would keep reading the former one.
    command: empty means the command of the image.
    gate: the approval required to replace the container. Without one, `recreate-container` is asked if the new
    container would lack data of the present one: in a `VOLUME` of its image, in its own files, or in another mount.

    Everything that `docker inspect` shows is compared, including options that were not requested (see `unrequested`). A
    stopped container is started, and a different restart policy is changed in place. Any other difference replaces the
    container; if the new one does not stay up, its last log lines are shown and the previous one is started again.

    If no container with this name runs but another one with the same image publishes a desired port, that container is
    renamed and compared. If anything else holds the port, StepFailed names the holder. A new container that cannot be
    started is removed.
    """

    name: str
    image: str
    ports: Mapping[int, int] = field(default_factory=dict)
    environment: Mapping[str, str | Secret] = field(default_factory=dict)
    volumes: Mapping[str, str] = field(default_factory=dict)
    restart: str = "always"
    command: tuple[str, ...] = ()
    gate: str | None = None

    SHOWN: ClassVar[frozenset[str]] = frozenset()
    """The names of variables that are not secret: their values are shown if they are set but not requested."""

    def __post_init__(self) -> None:
        if not re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9_.-]+", self.name):
            raise ValueError(f"{self.name!r} is not the name of a container")
        for variable in self.environment:
            if not can_pass(variable):
                raise ValueError(
                    f"{variable!r} cannot be given to a container: the name is invalid, or affects `docker` itself"
                )

    @property
    def touches(self) -> frozenset[str]:
        return frozenset({f"container:{self.name}"})

    @property
    def reads(self) -> frozenset[str]:
        return frozenset({f"image:{self.image}", *self.volumes})

    @property
    def label(self) -> str:
        return f"container {self.name}"

    @property
    def needed_facts(self) -> Sequence[AnyFact]:
        return (DockerInfo(), InspectedContainer(self.name), InspectedImage(self.image))

    def unguarded_roles(self, site: Site, host: HostFacts) -> Sequence[Role]:
        """Return the roles whose daemon runs in a container that has this name, or publishes one of these ports."""

        def is_meant(container: ContainerDetails) -> bool:
            return container.name == self.name or not container.published_ports.keys().isdisjoint(self.ports)

        return roles_of_containers(host, is_meant)

    def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        """Return the change that creates, starts, renames, updates or replaces the container, or None.

        Raises StepFailed if something else holds a port, or a replacement would lose a kept setting.
        """
        diff = _format_creation_diff(self._list_desired_settings({}))
        if later := once_docker_answers("create and start", host, diff):
            return later
        if image := host.value(InspectedImage(self.image)):
            desired = self._list_desired_settings(image.config) | {"image": f"{self.image} {image.id}"}
            when = ""
        else:
            desired = self._list_desired_settings({})
            when = f", once there is an image {self.image}"
        own = self._inspect_named_container(host)
        holder = self._find_port_holder(host)
        inspected = holder or own
        if inspected is None:
            return Change(f"create and start{when}", _format_creation_diff(desired), actions=("create",))

        differences = {}
        takeover_actions: tuple[str, ...] = ()
        where = ""
        if holder is not None:
            differences["name"] = (_get_container_name(holder), self.name)
            # A container of this name that never ran is removed, so that the holder of the port can take the name.
            takeover_actions = ("rename",) if own is None else ("clear", "rename")
            where = f" {_get_container_name(holder)}, which publishes {self._at}"
        differences |= self._compare_settings(inspected, desired, host)
        kept = self._list_kept_settings(inspected, differences, host)
        foreign = {key: differences.pop(key) for key in kept if key in differences}
        details = ContainerDetails(inspected)
        files = find_replaced_files(host, details, pending)
        differences |= {f"file {path}": ("the container's version", "the host's, if that differs") for path in files}
        needs_replacement = bool(differences.keys() - {"restart", "name"})
        if not needs_replacement:
            return self._plan_in_place(inspected, differences, takeover_actions, where) or self._report_kept_settings(
                foreign, host
            )

        consequence = self._describe_replacement(inspected, kept)
        gate = self.gate
        if gate is None and (lacking := self._list_lacking_data(inspected, kept, host)):
            gate = RECREATE
            consequence += f"; it starts without the data in {', '.join(str(place.described) for place in lacking)}"
        if written := [path for path in files if is_written(host, details, path)]:
            gate = gate or RECREATE
            consequence += f"; what it has written to the former {', '.join(written)} is lost"
        if named_container(host, self._set_aside) is not None:
            consequence += f"; {self._set_aside}, which an earlier replacement has left, is removed"
        return Change(
            f"replace{where}{when}",
            before_after(differences),
            actions=(*takeover_actions, "replace"),
            gate=gate,
            consequence=consequence,
            payload=ChangePayload(
                observed=inspected["Id"], shell=self._build_replacement_function(inspected, kept, host)
            ),
            undo=ChangeUndo(keeps_former=True),
        )

    def reviewed(self, change: Change) -> Sequence[str]:
        # Not the diff: a plan cannot know the id and the defaults of an image that is loaded later.
        return [f"{name}: {value}" for name, value in self._list_desired_settings({}).items()]

    def _find_existing_container(self, host: HostFacts) -> Mapping[str, Any] | None:
        """Return the container to compare: the holder of a desired port, or else the one with this name, or None."""
        return self._find_port_holder(host) or self._inspect_named_container(host)

    def _compare_settings(
        self, inspected: Mapping[str, Any], desired: Mapping[str, str], host: HostFacts
    ) -> dict[str, Pair]:
        """Return the current and the desired value of each setting that differs, with secrets masked."""
        differences = compare_values(self._list_current_settings(inspected, desired), desired) | unrequested(
            inspected,
            image_config(host, inspected, self.image),
            environment=frozenset(self.environment),
            shown=self.SHOWN,
            defaults=docker_defaults(host, inspected),
        )
        return {key: (_mask_setting(key, current), wanted) for key, (current, wanted) in differences.items()}

    def _list_kept_settings(
        self, inspected: Mapping[str, Any], differences: Mapping[str, Pair], host: HostFacts
    ) -> list[str]:
        """Return the settings that a replacement must keep: none here. `ServiceContainer` overrides this."""
        return []

    def _report_kept_settings(self, kept: Mapping[str, Pair], host: HostFacts) -> Change | None:
        """Return a report-only change for the `kept` settings: None here. `ServiceContainer` overrides this."""
        return None

    def _build_replacement_function(self, inspected: Mapping[str, Any], kept: Collection[str], host: HostFacts) -> str:
        """Return the sh function `create` for a replacement. Raises StepFailed if it cannot keep a setting."""
        options = self._build_kept_options(inspected, kept)
        inherited = {name: value for name, value in variables(inspected["Config"]).items() if f"env {name}" in kept}
        environment = {name: value for name, value in self.environment.items() if f"env {name}" not in kept}
        environment |= {name: inherited[name] for name in self.environment if name in inherited}
        step = replace(
            self,
            environment=environment,
            restart=_format_restart_policy(inspected["HostConfig"]["RestartPolicy"])
            if "restart" in kept
            else self.restart,
            ports={port: inside for port, inside in self.ports.items() if f"port {port}" not in kept},
            command=tuple(inspected["Config"].get("Cmd") or ()) if "command" in kept else self.command,
        )
        return step._build_create_function(options, inherited)

    def _build_kept_options(self, inspected: Mapping[str, Any], kept: Collection[str]) -> list[str]:
        """Return the options of `docker create` for the kept settings. Raises StepFailed if one has no option."""
        requested = {"restart", *(f"env {name}" for name in self.environment)}
        options = {setting: create_options(inspected, setting) for setting in kept if setting not in requested}
        if lost := [setting for setting, words in options.items() if words is None]:
            raise StepFailed(
                f"{_get_container_name(inspected)} must be recreated, and would lose these settings: {', '.join(lost)}",
                f"recreate it by hand, or discard these settings and all files inside the container: "
                f"docker rm -f {_get_container_name(inspected)}, then repeat this command",
            )
        return [word for words in options.values() for word in words or ()]

    def _plan_in_place(
        self,
        inspected: Mapping[str, Any],
        differences: dict[str, tuple[str, str]],
        takeover_actions: tuple[str, ...],
        where: str,
    ) -> Change | None:
        """Return the change that renames, updates or starts the existing container; None if nothing differs.

        Adds `state` to `differences` if the container does not run.
        """
        actions = [*takeover_actions, *(["update"] if "restart" in differences else [])]
        status = inspected["State"]
        if status.get("Paused") or not status["Running"] or status.get("Restarting"):
            actions.append("unpause" if status.get("Paused") else "start")
            differences["state"] = (status.get("Status") or "not running", "running")
        if not actions:
            return None
        words = {"update": "set the restart policy", "rename": f"take over{where}"}
        summary = ", ".join(words.get(action, action) for action in actions if action != "clear")
        return Change(
            summary, before_after(differences), actions=tuple(actions), payload=ChangePayload(observed=inspected["Id"])
        )

    def _inspect_named_container(self, host: HostFacts) -> Mapping[str, Any] | None:
        container = named_container(host, self.name)
        return container.inspected if container else None

    def _read_image_id(self, host: HostFacts) -> str:
        """Return the id of the desired image; empty if the host does not have it yet."""
        image = host.value(InspectedImage(self.image))
        return image.id if image else ""

    @property
    def _set_aside(self) -> str:
        """The name of the former container during a replacement."""
        return f"{self.name}.replaced"

    @property
    def _at(self) -> str:
        return f"port {', '.join(map(str, self.ports))}"

    def _find_port_holder(self, host: HostFacts) -> Mapping[str, Any] | None:
        """Return the container of the same image that holds a desired port under another name, if there is one.

        Raises StepFailed if anything else holds the port.
        """
        containers, processes = port_holders(host, self.name, self.ports)
        others = [container for container in containers if container.name != self.name]
        if not others:
            _refuse_processes(processes)
            return None
        if len(others) > 1:
            names = ", ".join(other.name for other in others)
            raise StepFailed(
                f"several containers use {self._at}: {names}",
                "stop all but one of them (docker stop NAME), then repeat this command",
            )
        (other,) = others
        holder = Published.of(other)
        if holder.is_task or not holder.same_image(self.image, self._read_image_id(host), other.image_id):
            reason = "a task of Mesos" if holder.is_task else f"which does not run the image {self.image}"
            raise StepFailed(f"{self._at} is held by {holder}, {reason}", way_out(holder))
        own = self._inspect_named_container(host)
        if own is not None and (own["State"].get("Status") != "created" or own["State"].get("Running")):
            raise StepFailed(
                f"{self._at} is in use by {holder}, and the container {self.name} exists as well",
                f"keep one of them: remove {self.name} (docker rm {self.name}) and run again to take over the other, "
                f"or stop the other (docker stop {holder.name})",
            )
        return other.inspected

    def _list_desired_settings(self, image: Mapping[str, Any]) -> dict[str, str]:
        """Return the desired values by name, such as `port 80`; `image` is the `Config` of the image."""
        desired = {"image": self.image, "restart": self.restart}
        desired |= {f"port {host}": f"{inside}/tcp" for host, inside in self.ports.items()}
        desired |= {f"env {key}": _format_variable(value) for key, value in self.environment.items()}
        desired |= {
            f"volume {_normalize_directory(host)}": _normalize_directory(inside)
            for host, inside in self.volumes.items()
        }
        if command := self.command or image.get("Cmd"):
            desired["command"] = shlex.join(command)
        return desired

    def _list_current_settings(self, inspected: Mapping[str, Any], desired: Mapping[str, str]) -> dict[str, str]:
        """Return the current values of a container, with the same names as `_list_desired_settings`."""
        config, host = inspected["Config"], inspected["HostConfig"]
        current = {
            "image": f"{config['Image']} {inspected['Image']}",
            "restart": _format_restart_policy(host["RestartPolicy"]),
        }
        current |= _list_port_settings(host) | _list_volume_settings(host)
        present = variables(config)
        for key, value in self.environment.items():
            if key in present:
                same = present[key] == _reveal_value(value)
                other = _ANOTHER_SECRET if isinstance(value, Secret) else present[key]
                current[f"env {key}"] = _format_variable(value) if same else other
        if "command" in desired or config.get("Cmd"):
            current["command"] = shlex.join(config.get("Cmd") or ())
        return current

    def _list_lacking_data(self, inspected: Mapping[str, Any], kept: Collection[str], host: HostFacts) -> list[Place]:
        """Return the places with data that a replacement does not get. `kept`: the settings that it inherits."""
        mounted = {(_normalize_directory(path), _normalize_directory(inside)) for path, inside in self.volumes.items()}
        mounted |= {
            (mount.name or mount.source, mount.destination) for mount in mounts(inspected) if mount.setting in kept
        }

        def is_lacking(place: Place) -> bool:
            if place.volume.storage is Storage.LAYER:
                return True
            is_mounted = (place.docker_name or place.path, place.volume.mounted_at) in mounted
            return place.volume.is_writable and not is_mounted

        places = survey_containers(host, [ContainerDetails(inspected)])
        return [place for place in places if place.is_data and is_lacking(place)]

    def _describe_replacement(self, inspected: Mapping[str, Any], settings: Collection[str] = ()) -> str:
        """Return the gate's text: what a replacement loses, and which data and `settings` it keeps."""
        desired = {_normalize_directory(host): _normalize_directory(inside) for host, inside in self.volumes.items()}
        kept_mounts = {mount.destination: mount.source for mount in mounts(inspected) if mount.setting in settings}
        sources = {
            inside: source for inside, source in _map_mount_sources(inspected).items() if inside not in kept_mounts
        }
        new_sources = {host: inside for host, inside in desired.items() if sources.get(inside, host) != host}
        loss = "everything else that it wrote is lost"
        if kept := ", ".join(host for host in (*kept_mounts.values(), *desired) if host not in new_sources):
            loss = f"the data in {kept} is kept, {loss}"
        parts = [loss]
        for inside, source in sorted(sources.items()):
            if desired.get(source) != inside:
                parts.append(f"the data in its {inside} stays behind in {source}")
        for host, inside in new_sources.items():
            parts.append(f"its {inside} will hold only what is in {host}: nothing is copied")
        if others := [setting for setting in settings if not setting.startswith("volume ")]:
            parts.append(f"these settings are kept: {', '.join(others)}")
        return f"{_get_container_name(inspected)} is stopped and recreated: {'; '.join(parts)}"

    def list_deaths(self, host: HostFacts) -> Sequence[Life]:
        container = named_container(host, self.name)
        return list_container_deaths(host, container) if container else ()

    def read_daemon(self, host: HostFacts) -> DaemonReading:
        """Return what a rollback needs: the running container's id, name and restart policy, and the volumes."""
        settings = tuple(map(_normalize_directory, self.volumes))
        inspected = self._inspect_named_container(host)
        if not _is_up(inspected):  # one with another name may be taken over
            holders, _ = port_holders(host, self.name, self.ports)
            inspected = next((holder.inspected for holder in holders), None)
        if inspected is None or not _is_up(inspected):
            return DaemonReading("", settings)
        details = {
            "name": _get_container_name(inspected),
            "restart": _format_restart_policy(inspected["HostConfig"].get("RestartPolicy") or {}),
        }
        return DaemonReading(inspected["Id"], settings, details=details)

    def plan_rollback(self, host: HostFacts, former: DaemonReading) -> Change:
        return return_of(former, self.name)

    def has_returned(self, host: HostFacts, former: DaemonReading, failed: str) -> bool:
        """Return whether the `former` container is up again under its former name."""
        container = named_container(host, former.details["name"])
        return container is not None and container.id == former.instance and _is_up(container.inspected)

    def last_log_lines(self, host: HostFacts) -> Sequence[str]:
        log = host.value(ContainerLog(self.name, LOG_LINES))
        container = named_container(host, self.name)
        if log is None or container is None:
            return ()
        return mask_log("\n".join(log.lines), list_secrets(container.environment)).splitlines()

    def discard_script(self, former: DaemonReading) -> str:
        return sh(t"docker rm {former.instance} >/dev/null\n")

    def script(self, change: Change) -> str:
        """Return the sh text that makes the change or its rollback, and fails unless the container stays up."""
        name, actions, observed = self.name, change.actions, change.payload.observed
        if change.undo.is_rollback:
            return sh(t"{steady()}{_define_up(observed)}\n{Sh(change.payload.shell)}{_UP_OR_FAIL}")
        if not actions:
            return NO_DOCKER
        lines = [sh(t"set -e\n{steady()}{_define_up(name)}")]
        if actions == ("create",):
            run = self._build_run_script(change, Sh("exit 1"))
            return Sh("\n").join([*lines, self._build_image_check(), run, _UP_OR_FAIL])
        lines.append(_require_holder(name, observed) if "rename" in actions else _require_unreplaced(name, observed))
        if "clear" in actions:  # it never ran, so it contains nothing
            lines.append(sh(t"docker rm {name} >/dev/null"))
        if actions[-1] == "replace":
            stop = _stop_and_set_aside(self._set_aside)
            run = self._build_run_script(change, Sh("back"))
            end = _UP_OR_FAIL if change.undo.is_revocable else _DONE_OR_BACK
            return Sh("\n").join([*lines, self._build_image_check(), stop, run, end])
        commands = {
            "rename": sh(t'docker rename "$id" {name}'),
            "update": sh(t'docker update --restart {self.restart} "$id"'),
            "start": Sh('docker start "$id"'),
            "unpause": Sh('docker unpause "$id"'),
        }
        lines += [sh(t"{MAIN}{commands[action]} >/dev/null") for action in actions if action != "clear"]
        return Sh("\n").join([*lines, _UP_OR_FAIL])

    def _build_image_check(self) -> Sh:
        """Return the sh text that fails if the image is missing: otherwise `docker create` would try to pull it."""
        return sh(
            t"docker inspect --type image {self.image} >/dev/null 2>&1 || "
            t"{{ echo there is no image {self.image} on this host: load its archive first >&2; exit 1; }}"
        )

    def _build_run_script(self, change: Change, otherwise: Sh) -> Sh:
        """Return the sh text that creates and starts the container, and runs `otherwise` if that fails.

        Creation and start are separate commands, unlike in `docker run -d`, so that a container that cannot be started
        can be removed by its id.
        """
        create = Sh(change.payload.shell) or self._build_create_function((), {})
        return sh(t"""\
{create}
made=$(create) || {otherwise}
docker start "$made" >/dev/null || {{ docker rm -f "$made" >/dev/null; {otherwise}; }}""")

    def _build_create_function(self, options: Collection[str], inherited: Mapping[str, str]) -> Sh:
        """Return the sh function `create`, with further options and the values of the variables that they name.

        Values are taken from the environment of the shell, so that no secret appears in a process list.
        """
        # A value or a word of the command may be shell text, for a shell in the container. Here it is one word.
        values = {**inherited, **self.environment}
        exports = [sh(t"export {key}={quote(_reveal_value(value))}") for key, value in values.items()]
        words = [sh(t"{MAIN}docker create --name {self.name} --restart {self.restart}")]
        words += [sh(t"-p {host}:{inside}") for host, inside in self.ports.items()]
        words += [sh(t"-e {key}") for key in self.environment]
        words += [sh(t"-v {f'{host}:{inside}'}") for host, inside in self.volumes.items()]
        words += map(quote, (*options, self.image, *self.command))
        return Sh("\n").join([Sh("create() {"), *exports, Sh(" ").join(words), Sh("}")])


@dataclass(frozen=True)
class ServiceContainer(Container):
    """The container of one of the cluster's services, which keeps the settings that an administrator gave it.

    Such a setting is reported, but is no reason for a replacement. A new container gets it too. If that is not
    possible, or if a systemd unit starts the container, StepFailed is raised before the container is stopped.

    allowed: the variables and `docker run` options that are not reported; `*` and `?` are wildcards.
    managed: the settings, such as `env NAME`, that are removed unless they are requested.
    implied: the settings that are always kept, and never reported.
    """

    allowed: tuple[str, ...] = field(default=(), kw_only=True)
    managed: frozenset[str] = field(default=frozenset(), kw_only=True, repr=False)
    implied: frozenset[str] = field(default=frozenset(), kw_only=True, repr=False)

    def unguarded_roles(self, site: Site, host: HostFacts) -> Sequence[Role]:
        return ()  # its chapter has the guards

    def foreign(self, inspected: Mapping[str, Any], host: HostFacts) -> list[str]:
        """Return the names that `allowed` must list to accept the container's kept settings. Raises FactUnknown."""
        differences = self._compare_settings(
            inspected, self._list_desired_settings(image_config(host, inspected, self.image) or {}), host
        )
        return sorted(
            {
                _name_setting(key)
                for key in self._list_kept_settings(inspected, differences, host)
                if key not in self.implied
            }
        )

    def _list_kept_settings(
        self, inspected: Mapping[str, Any], differences: Mapping[str, Pair], host: HostFacts
    ) -> list[str]:
        """Return the settings that a replacement must keep: unrequested ones, `implied`, and those kept as found."""
        requested = {"name", "command", *self._list_desired_settings({}), *self.managed}
        kept = {key for key in differences if key not in requested and not key.startswith("port ")}
        image = image_config(host, inspected, self.image)
        if not self.command and image is not None and inspected["Config"].get("Cmd") != image.get("Cmd"):
            kept.add("command")
        if "restart" in differences and starting_units(host, self.name):
            kept.add("restart")
        host_config = inspected["HostConfig"]
        current = _list_port_settings(host_config)
        desired = {f"port {outside}": f"{inside}/tcp" for outside, inside in self.ports.items()}
        is_published = all(current.get(key, "").startswith(inside) for key, inside in desired.items())
        for key in (key for key in differences if key.startswith("port ")):
            is_service_port = key in desired or current[key].startswith(tuple(desired.values()))
            if is_published or not is_service_port or host_config.get("NetworkMode") == "host":
                kept.add(key)
        kept |= self.implied
        others = differences.keys() - kept - {"name"}
        return sorted(kept | {key for key in sorted(others) if self._is_as_found(key, differences[key], host)})

    def _is_as_found(self, setting: str, values: Pair, host: HostFacts) -> bool:
        return host.as_found.accepts_instead(f"container {self.name}: {setting}", *values)

    def _report_kept_settings(self, kept: Mapping[str, Pair], host: HostFacts) -> Change | None:
        """Return a report-only change for the kept settings that nothing accepts; None if there are none."""
        foreign = {
            key: pair
            for key, pair in kept.items()
            if key not in self.implied and not any(fnmatchcase(_name_setting(key), pattern) for pattern in self.allowed)
            if not self._is_as_found(key, pair, host)
        }
        if not foreign:
            return None
        names = ", ".join(dict.fromkeys(map(_name_setting, foreign)))
        summary = f"foreign settings are kept; accept them with allowed_settings: [{names}], or remove the container"
        return Change(summary, before_after(foreign), kept=True)

    def _build_replacement_function(self, inspected: Mapping[str, Any], kept: Collection[str], host: HostFacts) -> str:
        """Return the sh function `create` for a replacement.

        Raises StepFailed if a unit starts the container, its image is gone, or a setting cannot be kept.
        """
        name = _get_container_name(inspected)
        if starters := starting_units(host, self.name):
            raise StepFailed(
                f"{name} must be recreated, but {starters[0]} starts it",
                "make the change in that unit, or disable the unit so that the runbook can recreate the container",
            )
        if image_config(host, inspected, self.image) is None:
            message = f"could not determine the settings of {name}: its image {inspected['Image']} cannot be inspected"
            hint = f"load that image, or discard the settings and all files inside the container: docker rm -f {name}"
            raise StepFailed(message, hint)
        return super()._build_replacement_function(inspected, kept, host)


def _name_setting(setting: str) -> str:
    """Return the name of a setting's variable, or else of its option."""
    return setting.removeprefix("env ").partition(" ")[0]


def _refuse_processes(held: Sequence[Listener]) -> None:
    """Raise StepFailed if processes that belong to no container listen on desired ports."""
    if held:
        holders = "; ".join(f"port {listener.port} is held by {listener}" for listener in held)
        raise StepFailed(
            f"{holders}, which belongs to no running container",
            "stop the process if it is unused, or choose another port in the parameters; for a docker-proxy "
            "without a container, drain the host and restart Docker, which ends its containers",
        )


def _is_up(inspected: Mapping[str, Any] | None) -> bool:
    return inspected is not None and inspected["State"]["Running"] and not inspected["State"].get("Restarting")


def _get_container_name(inspected: Mapping[str, Any]) -> str:
    name: str = inspected["Name"]
    return name.removeprefix("/")


def _map_mount_sources(inspected: Mapping[str, Any]) -> dict[str, str]:
    """Return the volume or the host's directory behind each mount of a container, by its path in the container."""
    sources = {}
    for mount in inspected.get("Mounts") or ():
        if mount.get("Name"):
            sources[mount["Destination"]] = f"volume {mount['Name']}"
        elif mount.get("Source"):
            sources[mount["Destination"]] = _normalize_directory(mount["Source"])
    return sources


START_TRIES = 50
"""Maximum number of times, 0.2 s apart, to check whether a starting container stays up."""
LOOPS = 5
"""Number of restarts by Docker after which a container counts as looping.

Docker pauses longer before each restart (0.1 s, 0.2 s, 0.4 s, …).
"""

_POLICY = "{{with .HostConfig.RestartPolicy}}{{.Name}}{{with .MaximumRetryCount}}:{{.}}{{end}}{{end}}"
_UP_OR_FAIL = Sh("up || { report; exit 1; }\n")
# The engine rolls back only to a container that ran. A stopped one must not be lost either: it has the settings.
_DONE_OR_BACK = Sh('up || { report || :; back; }\ndocker rm "$id" >/dev/null\n')


def _define_up(name: str) -> Sh:
    """Return the sh functions `up`, which fails unless the container stays up, and `report`, which shows its log."""
    return sh(t"""\
state() {{
  docker inspect --type container \\
    -f '{{{{.State.Running}}}} {{{{.State.Restarting}}}} {{{{.State.StartedAt}}}} {{{{.RestartCount}}}}' {name}
}}
runs() {{
  now=$(state) && echo "$now" || return 1
  case $now in ('true false '*) ;; (*) return 1;; esac
}}
up() {{
  tries=0
  until steady runs; do
    case $was in ('false false '*) return 1;; esac
    [ $tries -lt {START_TRIES} ] && [ "${{was##* }}" -lt {LOOPS} ] || return 1
    tries=$((tries+1)); sleep 0.2
  done
}}
report() {{
  echo {name} does not stay up. Its last lines: >&2
  docker logs --tail 20 {name} >&2
}}""")


def _require_holder(name: str, observed: str) -> Sh:
    """Return the sh text that sets `$id` to the container that is taken over, and fails if that is gone."""
    return sh(t"""\
id={observed}
docker inspect --type container "$id" >/dev/null 2>&1 || {{
  echo the container that was to become {name} is gone: run again >&2; exit 1
}}""")


def _require_unreplaced(name: str, observed: str) -> Sh:
    """Return the sh text that sets `$id` to the container `name`, and fails unless that is the observed one."""
    return sh(t"""\
id=$(docker inspect --type container -f '{{{{.Id}}}}' {name})
[ "$id" = {observed} ] || {{ echo {name} was replaced meanwhile: review it, then run again >&2; exit 1; }}""")


def _stop_and_set_aside(old: str) -> Sh:
    """Return the sh text that stops the container `$id`, renames it to `old`, and defines `back`, which undoes that."""
    # If the script is killed during the replacement, the previous container remains: stopped, renamed, and without a
    # restart policy. With `always`, a restart of Docker would start it beside the new one.
    return sh(t"""\
docker rm -f {old} >/dev/null 2>&1 || :
ran=$(docker inspect --type container -f '{{{{.State.Running}}}}' "$id")
policy=$(docker inspect --type container -f {_POLICY} "$id")
called=$(docker inspect --type container -f '{{{{.Name}}}}' "$id")
back() {{
  [ -z "$made" ] || docker rm -f "$made" >/dev/null 2>&1 || :
  docker rename "$id" "${{called#/}}" && {{ [ "$ran" != true ] || docker start "$id" >/dev/null; }} &&
    docker update --restart "${{policy:-no}}" "$id" >/dev/null && echo the earlier container is back >&2
  exit 1
}}
made=''
{MAIN}docker stop "$id" >/dev/null
docker rename "$id" {old}
docker update --restart no "$id" >/dev/null || back""")


def _format_restart_policy(policy: Mapping[str, Any]) -> str:
    """Return a restart policy as `docker run --restart` takes it."""
    name, count = policy.get("Name") or "no", policy.get("MaximumRetryCount") or 0
    return f"{name}:{count}" if name == "on-failure" and count else name


def _list_port_settings(host: Mapping[str, Any]) -> dict[str, str]:
    """Return the published ports of a HostConfig as settings, such as `{"port 8600": "5000/tcp"}`."""
    ports: dict[str, list[str]] = {}
    for inside, bindings in (host.get("PortBindings") or {}).items():
        for binding in bindings or ():
            only = f" on {binding['HostIp']} only" if binding.get("HostIp") not in (None, "", "0.0.0.0") else ""
            ports.setdefault(f"port {binding.get('HostPort') or 'any'}", []).append(f"{inside}{only}")
    return {port: ", ".join(sorted(insides)) for port, insides in ports.items()}


def _list_volume_settings(host: Mapping[str, Any]) -> dict[str, str]:
    """Return the mounts of a HostConfig as settings, such as `{"volume /opt/a": "/data (read-only)"}`."""
    volumes = {}
    for bind in host.get("Binds") or ():
        outside, inside, *options = bind.split(":")
        given = ",".join(options).split(",")
        others = [option for option in given if option not in ("", "rw", "ro", "z", "Z", "rprivate")]
        extra = ["read-only"] * ("ro" in given) + others
        volumes[f"volume {_normalize_directory(outside)}"] = _normalize_directory(inside) + (
            f" ({', '.join(extra)})" if extra else ""
        )
    for mount in host.get("Mounts") or ():
        source = mount.get("Source") or mount.get("Type") or "anonymous"
        read_only = " (read-only)" if mount.get("ReadOnly") else ""
        volumes[f"volume {_normalize_directory(source)}"] = f"{_normalize_directory(mount['Target'])}{read_only}"
    return volumes


def _normalize_directory(path: str) -> str:
    return path.rstrip("/") or "/"


def _reveal_value(value: str | Secret) -> str:
    return value.reveal() if isinstance(value, Secret) else value


def _mask_setting(key: str, current: str) -> str:
    """Return the current value of the setting `key` for a diff, masked if its name or form suggests a secret."""
    if not key.startswith("env ") or current in (ABSENT, NOT_SHOWN, _ANOTHER_SECRET):
        return mask(current)
    masked: str = mask_data({"name": key.removeprefix("env "), "value": current})["value"]
    return masked


def _format_variable(value: str | Secret) -> str:
    return "(secret)" if isinstance(value, Secret) else value


def _format_creation_diff(state: Mapping[str, str]) -> str:
    return before_after({name: (ABSENT, value) for name, value in state.items()})
