"""Docker containers as steps (document 7.3, 8.2).

They need a Docker client of version 1.11 or later. A container is compared with the desired one field by field, and
recreated only if a field differs that Docker cannot change in place. Volumes are directories of the host, so that the
data survives.

The document starts containers without a name (8.2); Docker then chooses a random one. So the step also looks for a
container that publishes the desired port. If that container has the same image, it is renamed and compared like any
other. If anything else holds the port, the step fails, names the holder and changes nothing.

Sources: the Engine API's 'Inspect a container'; `docker update --restart` (1.11).
"""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from fnmatch import fnmatchcase
from typing import Any, ClassVar

from runbook.errors import StepFailed
from runbook.remote.diff import ABSENT, before_after, compare_values
from runbook.remote.engine.step import Change, Step
from runbook.remote.probes import DOCKER_INFO, INSPECT_EACH, LISTENERS, listeners, values
from runbook.remote.ssh.shell import decoded, facts, quote
from runbook.secrets import Secret, mask, mask_data
from runbook.steps.container_drift import NOT_SHOWN, DockerDefaults, Pair, unrequested, variables
from runbook.steps.container_options import can_pass, create_options, mounts
from runbook.steps.images import ASK_DOCKER, NO_DOCKER, once_docker_answers, repository
from runbook.steps.services import steady

TASK_PREFIX = "mesos-"
"""The name prefix of the containers in which a slave runs tasks, as the document's `docker ps` shows (5.3)."""

RECREATE = "recreate-container"
"""The gate before a container is stopped and recreated."""

_ANOTHER_SECRET = "(another secret)"

# containers that publish ports

_PUBLISHED = (
    INSPECT_EACH
    + """\
ids=$(timeout 30 docker ps -q --no-trunc 2>/dev/null) || ids=''
template='published={{.Id}} {{.Name}} {{.Config.Image}}{{range $inside, $bound := .HostConfig.PortBindings}}\
{{range $bound}} {{.HostPort}}/{{$inside}}{{end}}{{end}}{{range $inside, $bound := .NetworkSettings.Ports}}\
{{range $bound}} {{.HostPort}}/{{$inside}}{{end}}{{end}} '
published=$(inspect_each "$template" $ids)
"""
)
PUBLISHED = _PUBLISHED + "printf '%s\\n' \"$published\"\n"
"""Prints a line `published=ID /NAME IMAGE PORT/INSIDE…` for each running container; see `Published`."""


@dataclass(frozen=True)
class Published:
    """A running container and the TCP ports of the host that it publishes."""

    id: str
    name: str
    image: str
    ports: frozenset[int]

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


def published(output: str) -> tuple[Published, ...]:
    """Return the containers that PUBLISHED printed."""
    published = []
    for line in values(output, "published"):
        container, name, image, *bound = line.split()
        bindings = (binding.split("/") for binding in bound)
        ports = frozenset(int(port) for port, _, protocol in bindings if port and protocol == "tcp")
        published.append(Published(container, name.removeprefix("/"), image, ports))
    return tuple(published)


def way_out(holder: Published) -> str:
    """Return the hint for a port conflict with `holder`, a container that runs a different image."""
    if holder.is_task:
        return (
            "restart its app in `runbook board`, which ends its tasks, after taking this port out of the port range "
            "that the slaves offer to tasks (section 3.3)"
        )
    return f"stop it (docker stop {holder.name}), publish it at another port, or choose another port in the parameters"


# the container


@dataclass(frozen=True)
class Container(Step):
    """A running container with this image, restart policy and command.

    ports: maps each host port to a TCP port in the container.
    environment: variables. A Secret is compared and set but never shown, and no value appears in a command line.
    volumes: maps each host directory to its mount point in the container.
    command: empty means the command of the image.
    gate: the approval required to replace the container.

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
                raise ValueError(f"{variable!r} cannot be given to a container")

    @property
    def touches(self) -> frozenset[str]:
        return frozenset({f"container:{self.name}"})

    @property
    def reads(self) -> frozenset[str]:
        return frozenset({f"image:{self.image}"})

    @property
    def label(self) -> str:
        return f"container {self.name}"

    def probe(self) -> str:
        return (
            ASK_DOCKER
            + _PUBLISHED
            + _PROBE.format(
                image=quote(self.image),
                name=quote(self.name),
                ports=" ".join(map(str, self.ports)),
                listened="|".join(map(str, self.ports)) or "none",
                listeners=LISTENERS,
                info=DOCKER_INFO,
                more=self._probe_more(),
            )
        )

    def _probe_more(self) -> str:
        """Return the sh text that a subclass adds to the probe. It runs only if Docker answers."""
        return ""

    def plan(self, state: str, pending: frozenset[str] = frozenset()) -> Change | None:
        present = facts(state)
        if later := once_docker_answers("create and start", present, _added(self._desired({}))):
            return later
        image_id, image = _image(present.get("image", ""))
        when = "" if image_id else f", once there is an image {self.image}"
        desired = self._desired(image) | {"image": f"{self.image} {image_id}".rstrip()}
        own = self._inspected(present.get("container", ""))
        holder = self._holder(state, own, image_id)
        inspected = holder or own
        if inspected is None:
            return Change(f"create and start{when}", _added(desired), actions=("create",))
        name = _name(inspected)
        differences = {} if holder is None else {"name": (name, self.name)}
        differences |= self._differences(inspected, desired, state)
        kept = self._kept(inspected, differences, state)
        foreign = {key: differences.pop(key) for key in kept if key in differences}
        # A container of this name that never ran is removed, so that the holder of the port can take the name.
        taking = () if holder is None else ("rename",) if own is None else ("clear", "rename")
        where = "" if holder is None else f" {name}, which publishes {self._at}"
        if differences.keys() - {"restart", "name"}:
            return Change(
                f"replace{where}{when}",
                before_after(differences),
                observed=inspected["Id"],
                actions=(*taking, "replace"),
                gate=self.gate,
                consequence=self._consequence(inspected, kept),
                content=self._successor(inspected, kept, state).encode(),
            )
        return self._changed_in_place(inspected, differences, taking, where) or self._reported(foreign)

    def reviewed(self, change: Change) -> Sequence[str]:
        # Not the diff: a plan cannot know the id and the defaults of an image that is loaded later.
        return [f"{name}: {value}" for name, value in self._desired({}).items()]

    def _existing(self, state: str) -> Mapping[str, Any] | None:
        """Return the container that `plan` compares, if there is one."""
        present = facts(state)
        own = self._inspected(present.get("container", ""))
        return self._holder(state, own, _image(present.get("image", ""))[0]) or own

    def _differences(self, inspected: Mapping[str, Any], desired: Mapping[str, str], state: str) -> dict[str, Pair]:
        """Return the current and the desired value of each setting that differs, with secrets masked."""
        differences = compare_values(self._current(inspected, desired), desired) | unrequested(
            inspected,
            _image_of(inspected, state),
            environment=frozenset(self.environment),
            shown=self.SHOWN,
            defaults=_defaults(state),
        )
        return {key: (_masked(key, current), wanted) for key, (current, wanted) in differences.items()}

    def _kept(self, inspected: Mapping[str, Any], differences: Mapping[str, Pair], state: str) -> list[str]:
        """Return the settings that stay as they are, also in a new container."""
        return []

    def _reported(self, kept: Mapping[str, Pair]) -> Change | None:
        """Return the report on a container that differs only in settings that are kept."""
        return None

    def _successor(self, inspected: Mapping[str, Any], kept: Collection[str], state: str) -> str:
        """Return the sh function `create` for a replacement. Raises StepFailed if it cannot keep a setting."""
        options = {setting: create_options(inspected, setting) for setting in kept}
        if lost := [setting for setting, words in options.items() if words is None]:
            raise StepFailed(
                f"{_name(inspected)} must be recreated, and would lose these settings: {', '.join(lost)}",
                f"recreate it by hand; or, to give them up with all files inside the container: "
                f"docker rm -f {_name(inspected)}, then run this again",
            )
        inherited = {name: value for name, value in variables(inspected["Config"]).items() if f"env {name}" in kept}
        step = replace(
            self,
            ports={host: inside for host, inside in self.ports.items() if f"port {host}" not in kept},
            command=tuple(inspected["Config"].get("Cmd") or ()) if "command" in kept else self.command,
        )
        return step._create([word for words in options.values() for word in words or ()], inherited)

    def _changed_in_place(
        self, inspected: Mapping[str, Any], differences: dict[str, tuple[str, str]], taking: tuple[str, ...], where: str
    ) -> Change | None:
        """Return the change for a container that need not be replaced, or None if nothing differs."""
        actions = [*taking, *(["update"] if "restart" in differences else [])]
        status = inspected["State"]
        if status.get("Paused") or not status["Running"] or status.get("Restarting"):
            actions.append("unpause" if status.get("Paused") else "start")
            differences["state"] = (status.get("Status") or "not running", "running")
        if not actions:
            return None
        words = {"update": "set the restart policy", "rename": f"take over{where}"}
        summary = ", ".join(words.get(action, action) for action in actions if action != "clear")
        return Change(summary, before_after(differences), observed=inspected["Id"], actions=tuple(actions))

    def _inspected(self, text: str) -> Mapping[str, Any] | None:
        """Return the container that the probe printed, or None if it does not have exactly this name.

        `docker inspect` also accepts the beginning of an id as a name.
        """
        inspected: Mapping[str, Any] = json.loads(text) if text else {}
        return inspected if inspected.get("Name") == f"/{self.name}" else None

    @property
    def _at(self) -> str:
        return f"port {', '.join(map(str, self.ports))}"

    def _holder(self, state: str, own: Mapping[str, Any] | None, image_id: str) -> Mapping[str, Any] | None:
        """Return the container of the same image that holds a desired port under another name, if there is one.

        Raises StepFailed if anything else holds the port.
        """
        holders = {inspected["Id"]: inspected for inspected in map(json.loads, values(state, "holder"))}
        others = [inspected for inspected in holders.values() if _name(inspected) != self.name]
        if not others:
            self._refuse_processes(state)
            return None
        if len(others) > 1:
            names = ", ".join(map(_name, others))
            raise StepFailed(f"the containers {names} hold {self._at}", "stop those that are not needed")
        (other,) = others
        holder = Published(other["Id"], _name(other), other["Config"]["Image"], frozenset(self.ports))
        if holder.is_task or not holder.same_image(self.image, image_id, other["Image"]):
            reason = "a task of Mesos" if holder.is_task else f"which does not run the image {self.image}"
            raise StepFailed(f"{self._at} is held by {holder}, {reason}", way_out(holder))
        if own is not None and (own["State"].get("Status") != "created" or own["State"].get("Running")):
            raise StepFailed(
                f"{self._at} is in use by {holder}, and the container {self.name} exists as well",
                f"keep one of them: remove {self.name} (docker rm {self.name}) and run again to take over the other, "
                f"or stop the other (docker stop {holder.name})",
            )
        found_holder: Mapping[str, Any] = other
        return found_holder

    def _refuse_processes(self, state: str) -> None:
        """Raise StepFailed if a process that belongs to no container listens on a desired port."""
        if held := [listener for listener in listeners(state) or () if listener.port in self.ports]:
            holders = "; ".join(f"port {listener.port} is held by {listener}" for listener in held)
            raise StepFailed(
                f"{holders}, which belongs to no running container",
                "stop the process if it is unused, or choose another port in the parameters; for a docker-proxy "
                "without a container, drain the host and restart Docker, which ends its containers",
            )

    def _desired(self, image: Mapping[str, Any]) -> dict[str, str]:
        """Return the desired values by name, such as `port 80`; `image` is the `Config` of the image."""
        desired = {"image": self.image, "restart": self.restart}
        desired |= {f"port {host}": f"{inside}/tcp" for host, inside in self.ports.items()}
        desired |= {f"env {key}": _shown(value) for key, value in self.environment.items()}
        desired |= {f"volume {_directory(host)}": _directory(inside) for host, inside in self.volumes.items()}
        if command := self.command or image.get("Cmd"):
            desired["command"] = shlex.join(command)
        return desired

    def _current(self, inspected: Mapping[str, Any], desired: Mapping[str, str]) -> dict[str, str]:
        """Return the current values of a container, with the same names as `_desired`."""
        config, host = inspected["Config"], inspected["HostConfig"]
        current = {"image": f"{config['Image']} {inspected['Image']}", "restart": _policy(host["RestartPolicy"])}
        current |= _ports(host) | _volumes(host)
        present = variables(config)
        for key, value in self.environment.items():
            if key in present:
                same = present[key] == _reveal(value)
                other = _ANOTHER_SECRET if isinstance(value, Secret) else present[key]
                current[f"env {key}"] = _shown(value) if same else other
        if "command" in desired or config.get("Cmd"):
            current["command"] = shlex.join(config.get("Cmd") or ())
        return current

    def _consequence(self, inspected: Mapping[str, Any], settings: Collection[str] = ()) -> str:
        """Return what is lost if the container is replaced, and which data stays behind in volumes."""
        desired = {_directory(host): _directory(inside) for host, inside in self.volumes.items()}
        staying = {mount.destination: mount.source for mount in mounts(inspected) if mount.setting in settings}
        sources = {
            mount["Destination"]: f"volume {mount['Name']}" if mount.get("Name") else _directory(mount["Source"])
            for mount in inspected.get("Mounts") or ()
            if (mount.get("Name") or mount.get("Source")) and mount["Destination"] not in staying
        }
        exchanged = {host: inside for host, inside in desired.items() if sources.get(inside, host) != host}
        kept = ", ".join(host for host in (*staying.values(), *desired) if host not in exchanged)
        parts = [
            f"{kept and f'the data in {kept} is kept, '}everything else that it wrote is lost",
            *(
                f"the data in its {inside} stays behind in {source}"
                for inside, source in sorted(sources.items())
                if desired.get(source) != inside
            ),
            *(
                f"its {inside} will hold only what is in {host}: nothing is copied"
                for host, inside in exchanged.items()
            ),
        ]
        if others := [setting for setting in settings if not setting.startswith("volume ")]:
            parts.append(f"these settings are kept: {', '.join(others)}")
        return f"{_name(inspected)} is stopped and recreated: {'; '.join(parts)}"

    def script(self, change: Change) -> str:
        if not change.actions:
            return NO_DOCKER
        name, actions = quote(self.name), change.actions
        lines = ["set -e", steady() + _UP.format(name=name, tries=START_TRIES, loops=LOOPS)]
        if actions == ("create",):
            return "\n".join([*lines, self._require_image(), self._run(change), "up || { report; exit 1; }", ""])
        compare = _COMPARE_HOLDER if "rename" in actions else _COMPARE
        lines.append(compare.format(name=name, observed=quote(change.observed)))
        if "clear" in actions:  # it never ran, so it contains nothing
            lines.append(f"docker rm {name} >/dev/null")
        if actions[-1] == "replace":
            stop = _REPLACE.format(name=name, old=quote(f"{self.name}.replaced"), policy=quote(_POLICY))
            run = f"{self._run(change, 'back')}\nup || {{ report || :; back; }}"
            return "\n".join([*lines, self._require_image(), stop, run, _DONE])
        commands = {
            "rename": f'docker rename "$id" {name}',
            "update": f'docker update --restart {quote(self.restart)} "$id"',
            "start": 'docker start "$id"',
            "unpause": 'docker unpause "$id"',
        }
        lines += [f"{commands[action]} >/dev/null" for action in actions if action != "clear"]
        return "\n".join([*lines, "up || { report; exit 1; }", ""])

    def _require_image(self) -> str:
        """Return the sh text that fails if the image is missing: otherwise `docker create` would try to pull it."""
        image = quote(self.image)
        return (
            f"docker inspect --type image {image} >/dev/null 2>&1 || "
            f"{{ echo there is no image {image} on this host: load its archive first >&2; exit 1; }}"
        )

    def _run(self, change: Change, otherwise: str = "exit 1") -> str:
        """Return the sh text that creates and starts the container, and runs `otherwise` if that fails.

        Creation and start are separate commands, unlike in `docker run -d`, so that a container that cannot be started
        can be removed by its id.
        """
        create = change.content.decode() if change.content else self._create((), {})
        return f"{create}\n{_START.format(otherwise=otherwise)}"

    def _create(self, options: Collection[str], inherited: Mapping[str, str]) -> str:
        """Return the sh function `create`, with further options and the values of the variables that they name.

        Values are taken from the environment of the shell, so that no secret appears in a process list.
        """
        exports = [f"export {key}={quote(_reveal(value))}" for key, value in {**inherited, **self.environment}.items()]
        words = ["docker create", f"--name {quote(self.name)}", f"--restart {quote(self.restart)}"]
        words += [f"-p {host}:{inside}" for host, inside in self.ports.items()]
        words += [f"-e {key}" for key in self.environment]
        words += [f"-v {quote(f'{host}:{inside}')}" for host, inside in self.volumes.items()]
        words += map(quote, (*options, self.image, *self.command))
        return "\n".join(["create() {", *exports, " ".join(words), "}"])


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

    def _probe_more(self) -> str:
        starts = f"docker +(start( +-[-a-z]+)* +|(run|create) .*--name[ =]+){self.name}( |;|$)"
        return f"starts={quote(starts)}{_STARTERS}"

    def foreign(self, inspected: Mapping[str, Any], state: str) -> list[str]:
        """Return the names with which `allowed` accepts a container. `state` has its image, as the probe prints it."""
        differences = self._differences(inspected, self._desired(_image_of(inspected, state) or {}), state)
        return sorted({_kind(key) for key in self._kept(inspected, differences, state) if key not in self.implied})

    def _kept(self, inspected: Mapping[str, Any], differences: Mapping[str, Pair], state: str) -> list[str]:
        requested = {"name", "command", *self._desired({}), *self.managed}
        kept = {key for key in differences if key not in requested and not key.startswith("port ")}
        image = _image_of(inspected, state)
        if not self.command and image is not None and inspected["Config"].get("Cmd") != image.get("Cmd"):
            kept.add("command")
        if values(state, "starter"):
            kept.add("restart")
        host = inspected["HostConfig"]
        current, desired = _ports(host), {f"port {outside}": f"{inside}/tcp" for outside, inside in self.ports.items()}
        is_published = all(current.get(key, "").startswith(inside) for key, inside in desired.items())
        for key in (key for key in differences if key.startswith("port ")):
            moves = key in desired or current[key].startswith(tuple(desired.values()))
            if is_published or not moves or host.get("NetworkMode") == "host":
                kept.add(key)
        return sorted(kept | self.implied)

    def _reported(self, kept: Mapping[str, Pair]) -> Change | None:
        foreign = {
            key: pair
            for key, pair in kept.items()
            if key not in self.implied and not any(fnmatchcase(_kind(key), pattern) for pattern in self.allowed)
        }
        if not foreign:
            return None
        names = ", ".join(dict.fromkeys(map(_kind, foreign)))
        summary = f"foreign settings are kept; accept them with allowed_settings: [{names}], or remove the container"
        return Change(summary, before_after(foreign), kept=True)

    def _successor(self, inspected: Mapping[str, Any], kept: Collection[str], state: str) -> str:
        name = _name(inspected)
        if starters := values(state, "starter"):
            raise StepFailed(f"{name} must be recreated, but {starters[0]} starts it", "edit that unit, or disable it")
        if _image_of(inspected, state) is None:
            message = f"could not determine the settings of {name}: its image {inspected['Image']} cannot be inspected"
            hint = f"load that image; or, to give up its settings and all files inside it: docker rm -f {name}"
            raise StepFailed(message, hint)
        return super()._successor(inspected, kept, state)


def _kind(setting: str) -> str:
    """Return the name of a setting's variable, or else of its option."""
    return setting.removeprefix("env ").partition(" ")[0]


# The command may be in the unit or in the script that it runs, on continued lines, and with the unit's name (%n, %p).
_STARTERS = r"""
for unit in $(grep -ls docker /etc/systemd/system/*.wants/*.service); do
  script=$(sed -nE 's,^ExecStart=-?((/usr)?/bin/(ba)?sh +)?(/[^ ]*).*,\4,p' "$unit" | tail -n 1); base=${unit##*/}
  [ -f "$script" ] && [ "$(head -c 2 "$script")" = '#!' ] || script=/dev/null
  sed -e :a -e '/\\$/ { N; s/\\\n/ /; ba; }' -e '/^[[:blank:]]*[#;]/d' -e "s/[\"']//g; s/\t/ /g" \
    -e "s/%n/$base/g; s/%[pN]/${base%.*}/g" "$unit" "$script" | grep -qE "$starts" && echo "starter=$unit"
done 2>/dev/null || :
"""

# The probe looks for other holders of the ports only if the container does not publish all of them. A process in a
# container that shares the host's network is identified by its cgroup.
_PROBE = """\
config() {{ docker inspect --type image -f '{{{{.Id}}}} {{{{json .Config}}}}' "$1" 2>/dev/null; }}
whole() {{
  shown=$(docker inspect --type container -f '{{{{.Image}}}} {{{{json .}}}}' "$2" 2>/dev/null) || return 0
  printf '%s=%s\\n' "$1" "${{shown#* }}"
  case $image in ("${{shown%% *}} "*) ;; (*) printf 'own=%s\\n' "$(config "${{shown%% *}}")";; esac
}}
image=$(config {image}) || image=''
printf 'image=%s\\n' "$image"
{info} | sed -n 's/^ *Logging Driver: /log_driver=/p; s/^ *Default Runtime: /runtime=/p'
pid=$(cat /var/run/docker.pid 2>/dev/null) || pid=none
text=$({{ cat /etc/docker/daemon.json; tr '\\0' ' ' < "/proc/$pid/cmdline"; }} 2>/dev/null | base64 | tr -d '\\n')
printf 'daemon=%s\\n' "$text"
grep -q '"proxies"' "${{DOCKER_CONFIG:-${{HOME:-/root}}/.docker}}/config.json" 2>/dev/null && echo proxies=yes
whole container {name}
{more}
name={name} missing='' known=''
for port in {ports}; do
  printf '%s\\n' "$published" | grep -q "^published=[^ ]* /$name .* $port/[0-9]*/tcp " || missing=yes
done
[ -n "$missing" ] || exit 0
for port in {ports}; do
  for id in $(printf '%s\\n' "$published" | sed -n "s|^published=\\([^ ]*\\) .* $port/[0-9]*/tcp .*|\\1|p"); do
    whole holder "$id"; known="$known $port "
  done
done
{{
{listeners}
}} | grep -E '^listen=({listened}) ' | while read -r line; do
  port=${{line#listen=}}; port=${{port%% *}}
  case $known in (*" $port "*) continue;; esac
  pid=${{line#* }}; pid=${{pid%% *}}
  id=$(sed -n 's|.*docker[-/]\\([0-9a-f]\\{{64\\}}\\).*|\\1|p' "/proc/$pid/cgroup" 2>/dev/null | head -n 1)
  of=$(whole holder "${{id:-none}}")
  printf '%s\\n' "${{of:-$line}}"
done
:
"""


def _name(inspected: Mapping[str, Any]) -> str:
    name: str = inspected["Name"]
    return name.removeprefix("/")


def _image(line: str) -> tuple[str, Mapping[str, Any]]:
    """Return the id and the `Config` of an image from a line that the probe printed."""
    image_id, _, config = line.partition(" ")
    return image_id, (json.loads(config) if config else None) or {}


def _image_of(inspected: Mapping[str, Any], state: str) -> Mapping[str, Any] | None:
    """Return the `Config` of a container's own image, if the probe printed it."""
    return dict(map(_image, (*values(state, "image"), *values(state, "own")))).get(inspected["Image"])


def _defaults(state: str) -> DockerDefaults:
    present = facts(state)
    return DockerDefaults(
        present.get("log_driver", "json-file"),
        present.get("runtime", "runc"),
        decoded(present.get("daemon", "")),
        "proxies" in present,
    )


START_TRIES = 50
"""Maximum number of times, 0.2 s apart, to check whether a starting container stays up."""
LOOPS = 5
"""Number of restarts by Docker after which a container counts as looping.

Docker pauses longer before each restart (0.1 s, 0.2 s, 0.4 s, …).
"""

_UP = """\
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
    [ $tries -lt {tries} ] && [ "${{was##* }}" -lt {loops} ] || return 1
    tries=$((tries+1)); sleep 0.2
  done
}}
report() {{
  echo {name} does not stay up. Its last lines: >&2
  docker logs --tail 20 {name} >&2
}}"""
_START = """\
made=$(create) || {otherwise}
docker start "$made" >/dev/null || {{ docker rm -f "$made" >/dev/null; {otherwise}; }}"""
_COMPARE_HOLDER = """\
id={observed}
docker inspect --type container "$id" >/dev/null 2>&1 || {{
  echo the container that was to become {name} is gone: run again >&2; exit 1
}}"""
_COMPARE = """\
id=$(docker inspect --type container -f '{{{{.Id}}}}' {name})
[ "$id" = {observed} ] || {{ echo {name} was replaced meanwhile: review it, then run again >&2; exit 1; }}"""
_POLICY = "{{with .HostConfig.RestartPolicy}}{{.Name}}{{with .MaximumRetryCount}}:{{.}}{{end}}{{end}}"
# If the script is killed during the replacement, the previous container remains: stopped, renamed, and without a
# restart policy. With `always`, a restart of Docker would start it beside the new one.
_REPLACE = """\
docker rm -f {old} >/dev/null 2>&1 || :
ran=$(docker inspect --type container -f '{{{{.State.Running}}}}' "$id")
policy=$(docker inspect --type container -f {policy} "$id")
called=$(docker inspect --type container -f '{{{{.Name}}}}' "$id")
back() {{
  [ -z "$made" ] || docker rm -f "$made" >/dev/null 2>&1 || :
  docker rename "$id" "${{called#/}}" && {{ [ "$ran" != true ] || docker start "$id" >/dev/null; }} &&
    docker update --restart "${{policy:-no}}" "$id" >/dev/null && echo the earlier container is back >&2
  exit 1
}}
made=''
docker stop "$id" >/dev/null
docker rename "$id" {old}
docker update --restart no "$id" >/dev/null || back"""
_DONE = 'docker rm "$id" >/dev/null\n'


def _policy(policy: Mapping[str, Any]) -> str:
    """Return a restart policy as `docker run --restart` takes it."""
    name, count = policy.get("Name") or "no", policy.get("MaximumRetryCount") or 0
    return f"{name}:{count}" if name == "on-failure" and count else name


def _ports(host: Mapping[str, Any]) -> dict[str, str]:
    """Return the published ports in a HostConfig."""
    ports: dict[str, list[str]] = {}
    for inside, bindings in (host.get("PortBindings") or {}).items():
        for binding in bindings or ():
            only = f" on {binding['HostIp']} only" if binding.get("HostIp") not in (None, "", "0.0.0.0") else ""
            ports.setdefault(f"port {binding.get('HostPort') or 'any'}", []).append(f"{inside}{only}")
    return {port: ", ".join(sorted(insides)) for port, insides in ports.items()}


def _volumes(host: Mapping[str, Any]) -> dict[str, str]:
    """Return the volumes in a HostConfig, with the options that change what the container can do."""
    volumes = {}
    for bind in host.get("Binds") or ():
        outside, inside, *options = bind.split(":")
        given = ",".join(options).split(",")
        others = [option for option in given if option not in ("", "rw", "ro", "z", "Z", "rprivate")]
        extra = ["read-only"] * ("ro" in given) + others
        volumes[f"volume {_directory(outside)}"] = _directory(inside) + (f" ({', '.join(extra)})" if extra else "")
    for mount in host.get("Mounts") or ():
        source = mount.get("Source") or mount.get("Type") or "anonymous"
        read_only = " (read-only)" if mount.get("ReadOnly") else ""
        volumes[f"volume {_directory(source)}"] = f"{_directory(mount['Target'])}{read_only}"
    return volumes


def _directory(path: str) -> str:
    return path.rstrip("/") or "/"


def _reveal(value: str | Secret) -> str:
    return value.reveal() if isinstance(value, Secret) else value


def _masked(key: str, current: str) -> str:
    """Return a current value of a container for a diff. The name of a variable may show that its value is a secret."""
    if not key.startswith("env ") or current in (ABSENT, NOT_SHOWN, _ANOTHER_SECRET):
        return mask(current)
    masked: str = mask_data({"name": key.removeprefix("env "), "value": current})["value"]
    return masked


def _shown(value: str | Secret) -> str:
    return "(secret)" if isinstance(value, Secret) else value


def _added(state: Mapping[str, str]) -> str:
    return before_after({name: (ABSENT, value) for name, value in state.items()})
