"""The step for the registry's container. It refuses a replacement that would lose images or settings.

Sources: those of `runbook.services.registry.location`; `registry/storage/paths.go` of distribution.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any

from runbook._util.pipes import pipeline
from runbook._util.shell_text import Sh, quote, sh
from runbook.engine.change import Change
from runbook.errors import StepFailed
from runbook.hosts.facts import Found, HostFacts
from runbook.hosts.facts.container_files import EditedPaths, RegistryFiles
from runbook.hosts.facts.containers import InspectedContainer, RunningContainers
from runbook.hosts.facts.docker import DockerInfo
from runbook.hosts.facts.files import PathStatus, RealPath
from runbook.places.containers import TASK_PREFIX
from runbook.services.registry.location import LAYOUT, ROOT_VARIABLE, STORAGE, RegistrySettings
from runbook.services.versions.routes import registry_notes
from runbook.steps.container_drift import variables
from runbook.steps.containers import Container, ServiceContainer

FILES = "/etc/registry"
"""The directory of certificate, key and htpasswd, on the host and in the container."""
CERTIFICATE_FILE = f"{FILES}/certificate.pem"
DELETE_ENABLED = "REGISTRY_STORAGE_DELETE_ENABLED"
READ_ONLY = "REGISTRY_STORAGE_MAINTENANCE_READONLY"
"""The variable for read-only mode. Its value is JSON: with ..._READONLY_ENABLED=true the registry does not start."""
TLS = {
    "REGISTRY_HTTP_TLS_CERTIFICATE": CERTIFICATE_FILE,
    "REGISTRY_HTTP_TLS_KEY": f"{FILES}/key.pem",
}
USERS = {
    "REGISTRY_AUTH": "htpasswd",
    "REGISTRY_AUTH_HTPASSWD_REALM": "registry",
    "REGISTRY_AUTH_HTPASSWD_PATH": f"{FILES}/htpasswd",
}

_LOCAL_DRIVERS = ("filesystem", "inmemory")
_OFFICIAL = {"storage": {"cache", "delete", "filesystem", "maintenance", "tag"}, "http": {"addr", "debug", "headers"}}
"""What the config.yml of an official image may have, besides `version`, `log` and `health`."""
_FILE_SETTINGS = (("auth", "htpasswd", "path"), ("auth", "token", "rootcertbundle"))
"""The settings whose files decide who may log in."""

_COUNT_UNCOPIED = """awk '$0 == "original" { compare = 1; next } !compare { copy[$0]; next }
  !($0 in copy) { n++ } END { print n + 0 }'"""
# A copy has every blob in its size, and every link with its content.
_UNCOPIED = sh(rt"""
stored() {{
  [ -e "$1/{LAYOUT}" ] || return 0
  (cd "$1/{LAYOUT}" && find -L . -name _uploads -prune -o -type f -name data -printf '%p %s\n' &&
    {{ grep -Ra --include=link '' . || [ $? = 1 ]; }})
}}
uncopied() {{
  {Sh(pipeline('stored "$2"; echo original; stored "$1"', _COUNT_UNCOPIED))} 2>/dev/null
}}
""")


def _is_copied(host: HostFacts, directory: str, copy: str) -> bool:
    """Return whether `copy` has all images of a registry's root directory. Raises FactUnknown."""
    original, copied = f"{directory}/{LAYOUT}", f"{copy}/{LAYOUT}"
    host.load(map(PathStatus, (directory, original, copied)))
    if host.value(PathStatus(original)) is None:  # nothing was ever pushed
        return host.value(PathStatus(directory)) is not None
    files = host.need(RegistryFiles(original))
    if host.value(PathStatus(copied)) is None:
        return not files
    return files <= host.need(RegistryFiles(copied))


def compare_script(directory: str, copy: str) -> Sh:
    """Return the sh text that undoes a replacement if images were pushed between its plan and the stop."""
    return sh(t"""\
{_UNCOPIED}_lacking=$(uncopied {directory} {copy}) && [ "$_lacking" = 0 ] ||
  {{ echo images were pushed since the copy: copy them again >&2; back; }}
""")


@dataclass(frozen=True)
class RegistryContainer(ServiceContainer):
    """The registry's container. `note` is added to the label, to distinguish several steps for the container.

    The volume for /var/lib/registry names the directory of the images. A container that keeps them there matches,
    wherever it mounts that directory. One that keeps them elsewhere is replaced only if the directory has a complete
    copy. A storage driver such as s3 is kept.

    The runbook's variables for TLS, users and read-only mode are removed if they should not be set. Users that an
    administrator configured in another way are kept.
    """

    note: str = ""

    SHOWN = frozenset({*TLS, *USERS, READ_ONLY, ROOT_VARIABLE})

    @property
    def label(self) -> str:
        return f"{super().label}{self.note and f' ({self.note})'}"

    @property
    def _data_dir(self) -> str:
        return next((host for host, inside in self.volumes.items() if inside == STORAGE), "")

    def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        """Plan the container. Raises StepFailed if images or settings would be lost, or the image is unsupported."""
        inspected = None
        if isinstance(host[DockerInfo()], Found):
            self._refuse_second_registry(host)
            inspected = self._find_existing_container(host)
        notes = registry_notes(inspected["Config"]["Image"] if inspected else "", self.image)
        if inspected is None:
            change = super().plan_on(host, pending)
        else:
            settings = RegistrySettings.of(host, inspected)
            step = self.fitted(inspected, settings, host)
            change = Container.plan_on(step, host, pending)
            if change is not None and "replace" in change.actions:
                self._require_settings(inspected, settings, host)
                change = self._require_same_images(change, settings, host)
        if change is None or change.kept:
            return change
        return replace(change, consequence="; ".join([change.consequence, *notes]))

    def _refuse_second_registry(self, host: HostFacts) -> None:
        """Raise StepFailed if a task of Mesos uses the directory of the images as its registry's storage."""
        if (own := self._inspect_named_container(host)) and own["State"]["Running"]:
            return
        tasks = [row for row in host.value(RunningContainers()) or () if row.name.startswith(TASK_PREFIX)]
        for task in host.existing(InspectedContainer(row.id) for row in tasks):
            root = task.environment.get(ROOT_VARIABLE, STORAGE)
            if task.mounts.get(root) == self._data_dir:
                name = task.environment.get("MARATHON_APP_ID", task.name)
                raise StepFailed(
                    f"the app {name} runs a registry on {self._data_dir}, and {self.name} would be a second one",
                    "remove the roles registry and registry_web from the parameters, or delete that app first",
                )

    def fitted(self, inspected: Mapping[str, Any], settings: RegistrySettings, host: HostFacts) -> RegistryContainer:
        """Return a copy of this step that accepts the existing container's equivalent mounts and variables."""
        current, step = variables(inspected["Config"]), self._with_access_settings(inspected, settings)
        if settings.unknown:
            return step
        environment, volumes, managed = dict(step.environment), dict(step.volumes), set(step.managed)
        loses_config = self._loses_config_file(inspected, settings, host)
        has_effect = environment.get(DELETE_ENABLED) == str(settings.deletes).lower()
        if has_effect and not loses_config and DELETE_ENABLED not in current:
            del environment[DELETE_ENABLED]
        if ROOT_VARIABLE in current or (loses_config and settings.root != STORAGE):
            environment[ROOT_VARIABLE] = current.get(ROOT_VARIABLE, settings.root)
        implied = {"command"} if settings.mount_of(settings.file) else set()  # another image may read another file
        mount = settings.mount_of(settings.root)
        volumes.pop(self._data_dir, None)
        if mount is not None and self._uses_data_dir(settings, host):
            implied.add(mount.setting)
        elif self._data_dir and settings.kind("storage") in _LOCAL_DRIVERS:
            volumes[self._data_dir] = settings.root
            if mount is not None and mount.destination == settings.root:
                managed.add(mount.setting)
        return replace(
            step, environment=environment, volumes=volumes, managed=frozenset(managed), implied=frozenset(implied)
        )

    def _with_access_settings(self, inspected: Mapping[str, Any], settings: RegistrySettings) -> RegistryContainer:
        """Return a copy that may remove only the runbook's own TLS and login settings, and keeps other logins."""
        current, environment, removable = variables(inspected["Config"]), self.environment, {READ_ONLY}
        users = {name: value for name, value in current.items() if name.startswith("REGISTRY_AUTH")}
        if users.items() <= USERS.items() and not settings.configured.get("auth"):
            removable |= USERS.keys()
        else:
            environment = {name: value for name, value in environment.items() if name not in USERS}
        if all(current.get(name, path) == path for name, path in TLS.items()):
            removable |= TLS.keys()
        managed = {f"env {name}" for name in removable}
        if TLS.items() <= current.items() and USERS.keys() <= removable:
            managed.add(f"volume {FILES}")
        return replace(self, environment=environment, managed=frozenset(managed))

    def _uses_data_dir(self, settings: RegistrySettings, host: HostFacts) -> bool:
        """Return whether the container keeps its images in `registry.data_dir`, perhaps through a link."""
        if settings.directory is None or not self._data_dir:
            return False
        if settings.directory == self._data_dir:
            return True
        current, desired = host.existing(map(RealPath, (settings.directory, self._data_dir)))
        return current == desired

    def _loses_config_file(self, inspected: Mapping[str, Any], settings: RegistrySettings, host: HostFacts) -> bool:
        """Return whether the configuration file belongs to an image that is replaced."""
        return self._gets_another_image(inspected, host) and settings.mount_of(settings.file) is None

    def _gets_another_image(self, inspected: Mapping[str, Any], host: HostFacts) -> bool:
        current: str = inspected["Image"]
        return self._read_image_id(host) != current

    def _require_settings(self, inspected: Mapping[str, Any], settings: RegistrySettings, host: HostFacts) -> None:
        """Raise StepFailed unless the new container will have the configuration and the users of the current one."""
        if settings.unknown:
            hint = f"repair that file; or, if {self._data_dir} has the images, remove the container with `docker rm -f`"
            raise StepFailed(settings.problem, hint)
        hint = f"copy it to the host (docker cp {settings.container}:{settings.file} .), and mount it in the container"
        self._refuse_lost_files(inspected, settings, host, hint)
        unofficial = _list_unofficial_settings(settings)
        if unofficial and self._loses_config_file(inspected, settings, host):
            message = f"{settings.file} of the current image sets {', '.join(unofficial)}, which {self.image} may lack"
            raise StepFailed(message, hint)

    def _refuse_lost_files(
        self, inspected: Mapping[str, Any], settings: RegistrySettings, host: HostFacts, hint: str
    ) -> None:
        """Raise StepFailed if the configuration, or a file that it names, exists only in the current container."""
        paths = {keys: str(settings.value(*keys) or "") for keys in _FILE_SETTINGS}
        inside = tuple(path for path in (settings.file, *paths.values()) if path and settings.mount_of(path) is None)
        edited = host.need(EditedPaths(inspected["Id"], inside)) if inside else frozenset()
        if settings.file in edited:
            raise StepFailed(
                f"{settings.file} was edited inside {settings.container}: a new container would lose it", hint
            )
        for keys, path in paths.items():
            is_inside = path.startswith("/") and path in inside
            is_supplied = path.startswith(f"{FILES}/") and FILES in self.volumes
            is_lost = path in edited or self._gets_another_image(inspected, host)
            if is_inside and is_lost and not is_supplied:
                message = (
                    f"{path} ({'.'.join(keys)}) exists only inside {settings.container}: a new container would lose it"
                )
                raise StepFailed(message, hint.replace(settings.file, path))

    def _require_same_images(self, change: Change, settings: RegistrySettings, host: HostFacts) -> Change:
        """Return `change`, with a check of the copy if the images move. Raises StepFailed if images would be lost."""
        if self._uses_data_dir(settings, host) or settings.kind("storage") not in _LOCAL_DRIVERS:
            return change
        name, target = settings.container, self._data_dir
        if (directory := settings.directory) is None:
            raise StepFailed(
                f"{settings.problem}: a new container would not have the registry's images",
                "save the images with `runbook backup`, and go on only if it is complete: it will be the only copy. "
                "Then remove the container, repeat this command, and restore the images",
            )
        if not _is_copied(host, directory, target):
            raise StepFailed(
                f"{name} keeps its images in {directory}, and registry.data_dir {target} has no complete copy of them",
                f"set registry.data_dir to {directory}. Or copy the images with `cp -a {quote(directory)}/. "
                f"{quote(target)}`. Or, to serve none of these images any more: docker rm -f {name}",
            )
        return replace(
            change,
            consequence=f"{change.consequence}; {target} already has all images of {directory}",
            payload=replace(change.payload, shell=compare_script(directory, target) + change.payload.shell),
        )


def _list_unofficial_settings(settings: RegistrySettings) -> list[str]:
    """Return the names of the settings that the configuration of the official image does not have."""
    names = sorted(settings.configured.keys() - {"version", "log", "health", *_OFFICIAL})
    for section, usual in _OFFICIAL.items():
        content = settings.configured.get(section)
        if isinstance(content, dict):
            names += [f"{section}.{key}" for key in sorted(content.keys() - usual)]
    return names
