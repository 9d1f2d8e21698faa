"""Choose the image and working directory of a container, and add remarks on its WORKDIR, USER and VOLUME.

Mesos' own containerizer starts a task in the image's WORKDIR, or without one in the sandbox, and ignores the image's
USER. Source: Mesos' `src/slave/containerizer/mesos/isolators/docker/runtime.cpp`.
"""

import re
from collections.abc import Collection

from runbook.export import mentions
from runbook.export.causes import DATA, DETAIL, NO_EQUIVALENT, OLD_CLUSTER
from runbook.export.decisions import IMAGE, AppDecisions, Decisions
from runbook.export.ledger import Cause, Harm, Need
from runbook.export.model import SANDBOX, Executable, has_data
from runbook.export.reading.sources import SourceContent

NO_IMAGE = Cause("no-image", "The app has no usable image", Harm.OUTAGE, Need.DECISION)
BASE_IMAGE = Cause("base-image", "The base image may lack programs or files of the slaves", Harm.OUTAGE)
DIRECTORY = Cause("working-directory", "The app may start in another directory, and miss its files", Harm.DATA_LOSS)

_CHANGES_DIRECTORY = re.compile(r"""\s*cd\s+["']?(?:/|\$\{?MESOS_SANDBOX\b)""")
_STORES = {
    *("cassandra", "couchdb", "database", "db", "elasticsearch", "etcd", "influxdb", "jenkins", "kafka", "mariadb"),
    *("minio", "mongo", "mongodb", "mysql", "neo4j", "percona", "postgis", "postgres", "postgresql", "prometheus"),
    *("rabbitmq", "redis", "registry", "solr", "zookeeper"),
}
"""Words in the names of images that usually keep data."""


def apply_settings(container: Executable, decided: AppDecisions) -> None:
    """Set `container.working_directory`, and add remarks on the image. A decided image clears `container.facts`."""
    container.working_directory = _choose_working_directory(container, decided)
    _report_user(container)
    mounted = [f"{mount.path}/" for mount in container.mounts]
    for path in container.facts.volumes if container.facts else ():
        if f"{path.rstrip('/')}/" not in mounted:
            reason = f"the image has the VOLUME {path}, which the app does not mount: its data ends with the task"
            container.image.at.approximated(reason, "copy what you need before you stop the app", DATA)
    _report_image_name(container, decided)
    if decided.image:
        container.facts = None  # they are those of the old image


def _choose_working_directory(container: Executable, decided: AppDecisions) -> str:
    """Return the working directory, or "" for the image's own. Add a remark if it may differ from the old one.

    A decided directory also removes the `workdir` options from the container.
    """
    if decided.working_directory:
        for option in [option for option in container.options if option.value[0] in ("workdir", "w")]:
            option.at.mapped("replaced by decision")
            container.options.remove(option)
        return decided.working_directory
    if not container.image.value:
        return SANDBOX
    if container.by_docker:
        return ""
    if container.facts:
        return "" if container.facts.working_directory else SANDBOX
    uses_sandbox = container.downloads or any(mount.path.startswith(f"{SANDBOX}/") for mount in container.mounts)
    command = str(container.entrypoint.value[-1][0]) if container.entrypoint and container.entrypoint.value else ""
    if not _CHANGES_DIRECTORY.match(command):
        now = "the sandbox" if uses_sandbox else "that WORKDIR, or else in /"
        reason = (
            f"Mesos started it in the image's WORKDIR, which is unknown, or else in the sandbox; it starts in {now}"
        )
        hint = f"decide `working_directory`: the WORKDIR of the image, or {SANDBOX} if it has none"
        container.image.at.approximated(reason, hint, DIRECTORY)
    return SANDBOX if uses_sandbox else ""


def _report_image_name(container: Executable, decided: AppDecisions) -> None:
    """Add a remark if the image's name suggests that it needs Mesos, or that it keeps data without a volume."""
    at = container.image.at
    name = re.split("[:@]", container.image.value.rpartition("/")[2])[0]
    words = set(re.findall("neo4j|[a-z]+", name))
    if words & {"mesos", "marathon", "chronos"} and not decided.image:
        at.approximated(
            "by its name, the image works with Mesos or Marathon", "`skip` it if it needs them", OLD_CLUSTER
        )
    lasting = [mount for mount in container.mounts if mount.kind in ("persistent", "external") or has_data(mount)]
    has_volume = any(not mount.read_only for mount in lasting) or (container.facts and container.facts.volumes)
    if words & _STORES and "exporter" not in words and not has_volume:
        reason = "by its name, the image keeps data, but the app has no lasting volume: its successor starts empty"
        at.approximated(reason, "dump what you need before you stop the app", DATA)


def _report_user(container: Executable) -> None:
    """Add a remark if the image's USER now applies. Mesos' own containerizer ignored it."""
    if container.by_docker or container.user.value or not container.image.value:
        return
    hint = "check that this user may write the app's files, or set `user` in the definition"
    if container.facts is None:
        container.image.at.approximated("if the image has a USER, it now applies; Mesos ignored it", hint, DETAIL)
    elif container.facts.user not in ("", "root", "0"):
        reason = f"the image's USER {container.facts.user} now applies; Mesos ignored it"
        container.image.at.approximated(reason, hint, NO_EQUIVALENT)


def report_registry(container: Executable, image: str, old_hosts: Collection[str]) -> None:
    """Add a remark if `image` is in the old cluster's registry, from which the new hosts cannot pull."""
    registry, slash, _ = image.partition("/")
    host = registry.partition(":")[0].lower()
    if not slash:
        return
    is_unchanged = image.partition("@")[0] == container.image.value.partition("@")[0]
    was_local = is_unchanged and (host in old_hosts or host == "localhost" or host.startswith("127."))
    if was_local or mentions.old_addresses(host, ()):
        reason = "the image is in the registry of the old cluster"
        container.image.at.approximated(reason, "decide `registries`", OLD_CLUSTER)


def reference(container: Executable, decided: AppDecisions, decisions: Decisions, content: SourceContent) -> str:
    """Return the image reference for the target, or "" if the operator must decide it. Record that in the ledger."""
    old, at = container.image.value, container.image.at
    if decided.image:
        at.mapped("replaced by decision")
        return decided.image
    if not old:
        reason = "the app ran directly on a slave, without an image"
        if decisions.base_image:
            at.approximated(f"{reason}; it gets the base image", "try the app's command in that image", BASE_IMAGE)
        else:
            at.refused(reason, "decide `base_image`, or the app's `image`", NO_IMAGE)
        return decisions.base_image or ""
    if not IMAGE.fullmatch(old):
        at.refused("not a valid reference to an image", "decide the app's `image`", NO_IMAGE)
        return ""
    digest = content.digests.get(old)
    moved = max((prefix for prefix in decisions.registries if old.startswith(f"{prefix}/")), key=len, default=None)
    at.mapped("the image, by its digest" if digest else "the image, as it is named")
    new = old if moved is None else decisions.registries[moved] + old.removeprefix(moved)
    return f"{new}@{digest}" if digest else new
