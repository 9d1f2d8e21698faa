"""The versions that Marathon keeps of an app. It makes one for each change, also for a scaling and a restart."""

import re
from collections.abc import Iterator
from dataclasses import dataclass, replace

from runbook._util.wording import first
from runbook.cluster.cluster import Cluster
from runbook.errors import StepFailed
from runbook.secrets import MASK, Secret, located_references
from runbook.secrets.recognition import may_have_been_secret
from runbook.secrets.words import has_code
from runbook.services.marathon.apps.recovery import GONE
from runbook.services.marathon.definitions import STATE, App, AppDifference, differences, without_fields
from runbook.services.marathon.normal_form import docker_of
from runbook.services.marathon.questions import answering_client, app_if_deployed, app_versions, definition_at
from runbook.site import Site
from runbook.site.mysql_definition import value_at, with_values
from runbook.site.secret_files import FIELD, list_secret_files, without_secret_files
from runbook.site.source import Location

_FREE_TEXT = re.compile(r"(cmd|args|env|labels|fetch|uris|storeUrls)\b|container$|container\.docker($|\.parameters)")
"""The fields into which a declaration can put a secret, and those that contain them. Marathon does not mark it."""


@dataclass(frozen=True)
class AppHistory:
    """An app with its tasks, and its `definitions` by version, newest first. `declared`: its parameters, if any."""

    current: App
    definitions: dict[str, App]
    declared: App

    @classmethod
    def ask(cls, site: Site, name: str) -> AppHistory | None:
        """Return the history of an app; None if Marathon has no such app. Raises ServiceError."""
        with Cluster(site) as cluster:
            if (current := app_if_deployed(cluster, name)) is None:
                return None
            stored = {version: definition_at(cluster, name, version) for version in app_versions(cluster, name)}
        definitions = {version: without_fields(app, STATE) for version, app in stored.items() if app}
        return cls(current, definitions, dict(site.apps.get(name[1:], {})))

    @property
    def _secret_places(self) -> list[Location]:
        """The places at which the parameters put a secret into Marathon's definition."""
        return [place for place, _ in located_references(self.declared) if place[0] != FIELD]

    def hide_secrets(self, difference: AppDifference) -> AppDifference:
        """Return a difference whose new side comes from Marathon too, and so may have a former secret in plain text."""
        field, old, new = difference.field, difference.current, difference.desired
        paths = (re.sub(r"\.(\d+)", r"[\1]", ".".join(map(str, place))) for place in self._secret_places)
        paths = (re.sub(r"^uris(\[\d+\])", r"fetch\1.uri", path) for path in paths)  # as Marathon stores them
        is_secret = any(f"{path}.".startswith((f"{field}.", f"{field}[")) for path in paths)
        if is_secret or (not self.declared and _FREE_TEXT.match(field)):
            return AppDifference(field, old and Secret(str(old)), new and Secret(str(new)))
        if difference.top_field != "env" or not isinstance(new, str):
            return difference
        if isinstance(old, str) and not may_have_been_secret(field.removeprefix("env."), new, old):
            return difference
        return replace(difference, desired=Secret(new))

    def compare(self, old: App, new: App) -> list[AppDifference]:
        """Return what differs between two definitions, masked."""
        return [self.hide_secrets(difference) for difference in differences(new, without_fields(old, STATE))]

    @property
    def failed_version(self) -> str:
        """The version of the last task that has failed, unless with its host. Marathon remembers no earlier failure."""
        failure = self.current.get("lastTaskFailure") or {}
        return "" if failure.get("state") in GONE else failure.get("version", "")

    def describe_marks(self, version: str) -> str:
        """Return whether a version is the current one, and whether a task of it has failed; empty if neither."""
        marks = []
        if version == next(iter(self.definitions)):
            marks.append("current")
        if version == self.failed_version:
            marks.append("a task failed")
        return ", ".join(marks)

    def describe_versions(self) -> Iterator[tuple[str, int, list[str]]]:
        """Yield each version with its instances, and what it has changed, masked."""
        versions = list(self.definitions.items())
        for (version, app), (_, before) in zip(versions, [*versions[1:], ("", None)], strict=False):
            changes = ["the oldest that Marathon has"]
            if before is not None:
                changes = [_describe_change(difference) for difference in self.compare(before, app)] or ["restart"]
            yield version, app["instances"], changes

    def find_restored(self, previous: str) -> str | None:
        """Return the version to which the app has already returned from the version `previous`; None if it has not.

        It has returned if its present definition is the older of the two, and no task has failed since. A second revert
        would then bring back what the first one has removed.
        """
        if self.failed_version > previous:
            return None
        left = self.build_target(previous)
        for version in reversed(self.definitions):
            target = self.build_target(version)
            if not self.compare(left, target):
                return None
            if not self.compare(self.current, target):
                return version
        return None

    def find_previous(self) -> str:
        """Return the newest version with another definition than the present one.

        Raises StepFailed without one, and while a scaling is unfinished: an earlier release would inherit that trouble.
        """
        name, earlier = self.current["id"], list(self.definitions.values())[1:]
        if self.current["deployments"] and earlier and self._has_only_scaled(earlier[0]):
            count = earlier[0]["instances"]
            message = f"the last change of {name} is an unfinished scaling from {count} to {self.current['instances']}"
            hint = (
                f"to undo it, deploy the app with `instances: {count}`; to return to a release, pass -p version=VERSION"
            )
            raise StepFailed(message, hint)
        for version, app in self.definitions.items():
            if self.compare(self.current, without_fields(app, ["instances"])):
                return version
        hint = f"edit the app in the parameters, and deploy it: runbook operate app SITE -p app={name} --mode apply"
        raise StepFailed(f"Marathon has no earlier definition of {name}", hint).with_parts(is_way_on=True)

    def _has_only_scaled(self, former: App) -> bool:
        fields = {item.field for item in self.compare(self.current, former)}
        return fields == {"instances"} and former["instances"] > 0

    def build_target(self, version: str) -> App:
        """Return the definition of a version with the present instances, and the present secrets in `env`.

        The former number may not carry today's load, and a former password may have been revoked. Raises StepFailed.
        """
        if (app := self.definitions.get(version)) is None:
            message = f"Marathon has no version {version} of {self.current['id']}"
            raise StepFailed(message, f"name one that it still has: {first(list(self.definitions), 5)}")
        places = (place for place in self._secret_places if place[0] == "env" and value_at(app, place))
        kept = {place: secret for place in places if (secret := value_at(self.current, place))}
        return with_values(app, {**kept, ("instances",): self.current["instances"]})

    def list_edits(self, site: Site, target: App) -> list[str]:
        """Return the edits, each with its file and line, after which the app's declaration agrees with `target`."""
        (declaration,) = (item for item in site.app_declarations if f"/{item.key}" == target["id"])
        files, declared_files = set(list_secret_files(target)), set(self.declared.get(FIELD, ()))
        if declared_files or not list_secret_files({"id": target["id"], **self.declared}):  # `adopt` writes them out
            target = without_secret_files(target)
        else:
            files = set()
        known = {place: value_at(target, place) or MASK for place in self._secret_places}  # none is resolved
        declared = without_fields({"id": target["id"], **with_values(self.declared, known)}, [FIELD])
        with Cluster(site) as cluster:
            marathon = answering_client(cluster)
            declared, dropped = marathon.sendable(declared, target), marathon.dropped_fields(declared)
        differing = differences(without_fields(declared, dropped), without_fields(target, dropped))
        edits = [self.hide_secrets(_reverse_difference(item, declared, target)) for item in differing]
        edits += [AppDifference(f"{FIELD}.{name}", Secret(name), None) for name in sorted(declared_files - files)]
        edits += [AppDifference(f"{FIELD}.{name}", None, Secret(name)) for name in sorted(files - declared_files)]

        def describe_edit(edit: AppDifference) -> str:
            parts = (int(part) if part.isdecimal() else part for part in re.findall(r"[^.\[\]]+", edit.field))
            place = declaration.file.problem((*declaration.location, *parts), "", "").place
            if edit.desired is None:
                return f"{place}: remove {edit.field}"
            if isinstance(edit.desired, Secret):
                return f"{place}: set {edit.field} as it was in that version; the value may be a secret"
            return f"{place}: set {replace(edit, current=None).diff[1:].rstrip()}"

        return [describe_edit(edit) for edit in edits]


def _describe_change(difference: AppDifference) -> str:
    """Return a difference with its values; only its field if both are hidden."""
    if isinstance(difference.current, Secret) and isinstance(difference.desired, Secret):
        return f"{difference.field} changed"
    if not _FREE_TEXT.match(difference.field):
        return str(difference)
    # A former version may have had a secret in a place that no rule knows.
    return re.sub(r"[A-Za-z0-9]{8,}", lambda word: MASK if has_code(word[0]) else word[0], str(difference))


def _reverse_difference(difference: AppDifference, declared: App, target: App) -> AppDifference:
    """Return the difference from the declaration to `target`, with the field named as the declaration has it."""
    field, value = difference.field, difference.current
    if field == "networks" and "networks" not in target:
        return AppDifference(
            "container.docker.network", docker_of(declared).get("network"), docker_of(target).get("network")
        )
    if field.startswith("container.portMappings") and "portMappings" not in (declared.get("container") or {}):
        field = field.replace("container.", "container.docker.", 1)
    return AppDifference(field, difference.desired, value)
