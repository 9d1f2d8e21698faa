"""Find the definitions in files, in a backup, or in the running Marathon of a site.

The clients are imported only for the source that needs them: an export from files loads none.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Literal

from runbook.errors import COMMAND_LINE, ParameterError, Problem, RunbookError
from runbook.export.directory import LIST
from runbook.export.ledger import INVALID, Cursor, Ledger, dotted
from runbook.export.model import ImageFacts, TaskSockets
from runbook.export.reading import survey
from runbook.export.reading.unmatched import state, without_equivalent
from runbook.site import Site, app_fields, json_source, yaml_source
from runbook.site.app_files import is_pod_definition, paths_of, resolved
from runbook.site.limits import LARGEST_JSON_FILE
from runbook.site.source import Location, ParameterFile, read_text
from runbook.site.values import APP_ID_HINT, is_app_id
lazy from runbook.cluster.cluster import Cluster
lazy from runbook.engine.hosts import Hosts
lazy from runbook.services.marathon.questions import defined_apps, defined_pods, group_dependencies, listed_tasks
lazy from runbook.services.mesos.questions import leader_state
lazy from runbook.services.registry.client import Registry
lazy from runbook.store import Identities, Store

_MEMBERS = ("apps", "groups", "pods")
_BACKUP_ENTRY = "apps/apps.json"
_EXAMPLE = "name a parameter file, a directory of backups, or JSON files with apps, groups or pods"


@dataclass
class SourceItem:
    """An app, a pod or a group, with its ledger; `unusable` if it has no valid id. `root` is its definition."""

    kind: Literal["app", "pod", "group", "unusable"]
    id: str
    origin: Problem
    root: Cursor
    hosts: list[str] = field(default_factory=list)


@dataclass
class SourceContent:
    """All that a source has.

    `slaves`: the attributes of each slave, with `hostname`; none if the source does not have them. `digests`: those
    of images, by reference. `notes`: what could not be read.
    """

    items: list[SourceItem] = field(default_factory=list)
    old_hosts: set[str] = field(default_factory=set)
    slaves: list[dict[str, str]] = field(default_factory=list)
    digests: dict[str, str] = field(default_factory=dict)
    notes: list[str] = field(default_factory=list)
    is_live: bool = False
    images: dict[str, ImageFacts] = field(default_factory=dict)
    """What the site shows of images, by reference."""
    sockets: dict[str, list[TaskSockets]] = field(default_factory=dict)
    """The ports of the running tasks, by the id of their app."""
    site: Site | None = None

    @property
    def workloads(self) -> list[SourceItem]:
        """The apps and pods, by id."""
        return sorted((item for item in self.items if item.kind in ("app", "pod")), key=lambda item: item.id)

    def add(self, data: Any, file: ParameterFile, place: Location = (), group: str | None = None) -> None:
        """Add to `items` all in `data`: an app, a pod, a group, a list of them, or an answer of Marathon."""
        if isinstance(data, list):
            for position, item in enumerate(data):
                self.add(item, file, (*place, position), group)
        elif not place and isinstance(data, dict) and data.keys() in ({"app"}, {"apps"}):
            for key, value in data.items():
                self.add(value or [], file, (key,))
        elif isinstance(data, dict) and _is_group(data, place):
            self._add_group(data, file, place, group)
        else:
            self._add_workload(data, file, place, group)

    def _add_group(self, data: dict[str, Any], file: ParameterFile, place: Location, group: str | None) -> None:
        """Add a group to `items`, followed by its apps, pods and subgroups. One without a valid id is `unusable`."""
        root = Ledger({key: value for key, value in data.items() if key not in _MEMBERS}).root
        id = _read_absolute_id(root, group, is_group=True)
        self.items.append(SourceItem("group" if id else "unusable", id or "", file.problem(place, "", ""), root))
        if id is None:
            return
        root["id"].mapped("a part of the names of its apps")
        state(root, "version", "versionInfo")
        without_equivalent(root["enforceRole"], "the target has no roles", "use a namespace with a quota", False)
        for key in _MEMBERS:
            if data.get(key):
                self.add(data[key], file, (*place, key), id)

    def _add_workload(self, data: Any, file: ParameterFile, place: Location, group: str | None) -> None:
        """Add an app or a pod to `items`, and its tasks' hosts to `old_hosts`. One without a valid id is `unusable`."""
        if isinstance(data, dict) and not is_pod_definition(data):
            data = app_fields.converted(data, file, place)
        root, origin = Ledger(data).root, file.problem(place, "", "")
        if not isinstance(data, dict) or "id" not in data:
            root.whole().refused("no app, pod or group: it has no id", "leave it out", INVALID)
            self.items.append(SourceItem("unusable", "", origin, root))
            return
        if isinstance(data.get("spec"), dict):  # the status of a pod
            state(root, *(key for key in data if key != "spec"))
            root = root["spec"]
        is_pod = "containers" in root.value or place[-2:-1] == ("pods",)
        id = _read_absolute_id(root, group)
        tasks = data.get("instances" if is_pod else "tasks")
        hosts = _list_task_hosts(tasks if isinstance(tasks, list) else ())
        self.items.append(SourceItem(("pod" if is_pod else "app") if id else "unusable", id or "", origin, root, hosts))
        self.old_hosts.update(hosts)


def _is_group(data: dict[str, Any], place: Location) -> bool:
    return place[-2:-1] == ("groups",) or not data.keys().isdisjoint(_MEMBERS)


def _list_task_hosts(tasks: Iterable[Any]) -> list[str]:
    names = (task.get("host") or task.get("agentHostname") for task in tasks if isinstance(task, dict))
    return sorted({name for name in names if isinstance(name, str) and name.isprintable()})


def _read_absolute_id(root: Cursor, group: str | None, *, is_group: bool = False) -> str | None:
    """Return the absolute id. If it is invalid, refuse the whole definition in its ledger, and return None."""
    name = root["id"].text("/" if is_group and group is None else "")
    key = resolved(name, (group or "").lstrip("/"))
    if "${" in name or "{{" in name:
        reason, hint = "the id has a placeholder of a template", "fill in the template, and export the result"
    elif key is None or not name or not (is_app_id(key) or (is_group and not key)):
        reason, hint = "not a valid id", APP_ID_HINT
    else:
        return f"/{key}"
    root.whole().refused(reason, hint, INVALID)
    return None


def read(paths: Sequence[Path], *, identities: Sequence[Path] = (), without: Path | None = None) -> SourceContent:
    """Return the content of a parameter file's Marathon, of a backup or directory of backups, or of files with apps.

    `identities`: private keys for an encrypted backup. `without`: an earlier export, whose files are skipped. Raises
    ParameterError if a file is invalid, an id occurs twice or there is no app; BackupError; and
    ServiceError if Marathon does not answer.
    """
    first = paths[0]
    is_backup = any((directory / "store.json").is_file() for directory in (first, first.absolute().parent.parent))
    if is_backup and first.is_dir() and len(paths) == 1:
        return checked(_read_backup(first, identities), first)
    if identities:
        raise ParameterError.of(COMMAND_LINE, "--identity", "applies only to backups", "remove --identity")
    if len(paths) == 1 and _is_site(first):
        return of_site(Site.load(first))
    return checked(_read_files(paths, without), first)


def _is_site(path: Path) -> bool:
    """Return whether a path is a parameter file: a YAML file with a top-level key `hosts`. Reads the file."""
    if path.suffix.lower() not in (".yml", ".yaml") or not path.is_file():
        return False
    return re.search(r"""(?m)^(?:\{.*)?["']?hosts["']?\s*:""", read_text(path)) is not None


def checked(content: SourceContent, source: Path) -> SourceContent:
    """Return `content`. Raises ParameterError if an id occurs twice, or if it has no app."""
    problems, first = [], dict[str, SourceItem]()
    for item in content.workloads:
        if (other := first.setdefault(item.id, item)) is not item:
            message = f"{item.id} is also defined in {other.origin.place}"
            problems.append(
                Problem(
                    item.origin.file,
                    item.origin.line,
                    "",
                    message,
                    "remove one of the two definitions, or leave its file out",
                )
            )
    if not first:
        problems.append(Problem(source, 0, "", "the source has no app and no pod that can be read", _EXAMPLE))
        problems += [
            Problem(item.origin.file, item.origin.line, dotted(remark.location), remark.reason, remark.hint)
            for item in content.items
            for remark in item.root.ledger.remarks.get(item.root.location, ())
        ]
    if problems:
        raise ParameterError(problems)
    return content


def _read_files(paths: Sequence[Path], without: Path | None) -> SourceContent:
    """Return the definitions in files and directories, except those of the export `without`. Raises ParameterError."""
    content, given = SourceContent(), ParameterFile(COMMAND_LINE)
    problems: list[Problem] = []
    for path in paths:
        if not paths_of([path.absolute()], ParameterFile(COMMAND_LINE)):
            problems.append(Problem(path, 0, "", "no such file, or a directory without JSON or YAML files", _EXAMPLE))
    for found in paths_of([path.absolute() for path in paths], given):
        if without and found.resolve().is_relative_to(without.resolve()) and (without / LIST).exists():
            continue
        path = found.relative_to(Path.cwd()) if found.is_relative_to(Path.cwd()) else found
        try:
            if path.suffix.lower() in (".yml", ".yaml"):
                file, data = yaml_source.parse_apps(read_text(path), path, any_key=True)
            else:
                file, data = json_source.parse_apps(
                    read_text(path, LARGEST_JSON_FILE, errors="strict"), path, any_key=True
                )
        except ParameterError as error:
            problems += error.problems
        else:
            problems += file.problems
            content.add(data, file)
    if problems or given.problems:
        raise ParameterError(problems or given.problems)
    return content


def _read_backup(path: Path, identities: Sequence[Path]) -> SourceContent:
    """Return the apps of a backup, or of the last one in a store. Notes name the pods, which a backup lacks."""
    is_store = (path / "store.json").is_file()
    store = Store.open(path if is_store else path.absolute().parent.parent, Identities.of(identities))
    backup = store.find("last", parts=["apps"]) if is_store else store.backup(path.absolute().name)
    saved, content = backup.json(_BACKUP_ENTRY), SourceContent()
    apps = saved["apps"]
    definitions, hosts = [app["definition"] for app in apps.values()], {id: apps[id]["hosts"] for id in apps}
    _add_cluster(content, Path(backup.id), definitions, saved["groups"], hosts)
    for name, host in backup.json("hosts.json").items() if "hosts.json" in backup.manifest.entries else ():
        content.old_hosts.update(filter(None, (name, host["address"], host.get("ip"))))
    pods = (text for text in backup.manifest.uncovered if text.startswith("the pod "))
    content.notes += [f"not in the backup: {pod}" for pod in pods]
    if is_store:
        content.notes += store.passed_over(backup, ["apps"])
    return content


def of_site(site: Site) -> SourceContent:
    """Return a site's apps from Marathon, with details from its masters, slaves (SSH) and registry. Changes nothing.

    Details that cannot be read become `notes`. Raises ParameterError and ServiceError.
    """
    if not site.having("marathon"):
        raise ParameterError.of(site.file, "hosts", "no host has the role marathon", _EXAMPLE)
    site.missing_secrets()  # resolves all secrets, so that they are recognised in the definitions
    content = SourceContent(is_live=True, site=site)
    with Cluster(site) as cluster:
        apps, pods = defined_apps(cluster), defined_pods(cluster)
        groups, tasks = group_dependencies(cluster), listed_tasks(cluster)
    of_app: dict[str, list[Any]] = {}
    for task in tasks:
        of_app.setdefault(task["appId"], []).append(task)
    definitions = [*({**app, "tasks": of_app.get(app["id"], [])} for app in apps), *pods]
    _add_cluster(content, Path(site.name), definitions, groups, {})
    content.old_hosts.update(name for host in site.hosts for name in (host.name, host.address))
    checked(content, site.file)
    questions = {
        "the attributes of the slaves": _add_slave_attributes,
        "the ports of the tasks": _add_task_sockets,
        "the digests of images": _add_image_digests,
        "the settings of images": _add_image_settings,
    }
    for subject, ask in questions.items():
        try:
            ask(site, content)
        except RunbookError as error:
            content.notes.append(f"{subject} are unknown: {error.message}")
    return content


def _add_cluster(
    content: SourceContent, name: Path, apps: list[Any], groups: Mapping[str, Any], hosts: Mapping[str, list[str]]
) -> None:
    """Add a cluster's apps and groups to `content`, with the hosts on which their tasks ran."""
    file = ParameterFile(name)
    content.add(apps, file)
    content.add([{"id": id, "dependencies": list(groups[id])} for id in sorted(groups)], file, ("groups",))
    for item in content.items:
        item.hosts = item.hosts or sorted(set(hosts.get(item.id, ())))
        content.old_hosts.update(item.hosts)


def _add_slave_attributes(site: Site, content: SourceContent) -> None:
    slaves = leader_state(Cluster(site)).slaves
    content.slaves.extend({**slave.attribute_texts, "hostname": slave.hostname} for slave in slaves)


def _add_image_digests(site: Site, content: SourceContent) -> None:
    """Ask the site's registry for the digests of the apps' images; add each to `content`, or a note if missing."""
    prefix = f"{site.registry_address}/"
    images = sorted({image for item in content.workloads for image in _list_images(item.root.value)})
    if own := [image for image in images if image.startswith(prefix) and "@" not in image]:
        with Registry.of(site) as registry:

            def digest(image: str) -> str | None:
                repository, _, tag = image.removeprefix(prefix).partition(":")
                return registry.find_digest(repository, tag or "latest")

            for image, found in zip(own, registry.map(digest, own), strict=True):
                if found:
                    content.digests[image] = found
                else:
                    content.notes.append(f"the registry does not have {image}")


def _add_image_settings(site: Site, content: SourceContent) -> None:
    """Add WORKDIR, USER, EXPOSE and VOLUME from the site's registry to `content.images`, replacing the slaves'."""
    prefix = f"{site.registry_address}/"
    images = {
        image for item in content.workloads for image in _list_images(item.root.value) if image.startswith(prefix)
    }
    digests = {image: image.partition("@")[2] for image in images if "@" in image} | content.digests
    if not digests:
        return
    with Registry.of(site) as registry:

        def add_settings(image: str) -> str:
            """Add one image's settings to `content`. Return "", or a note if they cannot be read."""
            repository = re.split("[:@]", image.removeprefix(prefix))[0]
            try:
                config = registry.image_config(repository, registry.cached_manifest(repository, digests[image]))
            except RunbookError as error:
                return f"the settings of {image} are unknown: {error.message}"
            content.images[image] = ImageFacts.of(config.settings)
            return ""

        content.notes += filter(None, registry.map(add_settings, sorted(digests)))


def _add_task_sockets(site: Site, content: SourceContent) -> None:
    """Add the listening ports and the image settings of the running tasks, read over SSH, to `content`."""
    running = [(item, task) for item in content.workloads for task in _select_current_tasks(item.root.value)]
    if not running:
        return
    with Hosts.of(site, "mesos_slave") as hosts:
        result = survey.ask(hosts)
    content.notes += result.failures
    for item, task in running:
        if task["id"] in result.sockets:
            content.sockets.setdefault(item.id, []).append(result.of_task(task["id"], task.get("ports") or ()))
        if task["id"] in result.images:
            content.images |= dict.fromkeys(_list_images(item.root.value), result.images[task["id"]])


def _select_current_tasks(app: dict[str, Any]) -> list[dict[str, Any]]:
    """Return the started tasks that run this definition, and not an earlier one."""
    changed = (app.get("versionInfo") or {}).get("lastConfigChangeAt", "")
    started = [task for task in app.get("tasks", ()) if task.get("id") and task.get("startedAt")]
    return [task for task in started if task.get("version", "") >= changed]


def _list_images(definition: dict[str, Any]) -> list[str]:
    docker = (definition.get("container") or {}).get("docker") or {}
    of_pod = [(container.get("image") or {}).get("id") for container in definition.get("containers", ())]
    return [image for image in (docker.get("image"), *of_pod) if image]
