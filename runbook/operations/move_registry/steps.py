"""Copy the images of one registry to another, redirect the apps that use them, and stop the former containers."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from runbook.events import emit
from runbook.remote.shell import quote
from runbook.remote.step import Change, Step
from runbook.services.marathon.apps import App, image_of
from runbook.services.marathon.client import AppChange, Marathon
from runbook.services.marathon.deployments import CHANGE, NamedAppStep
from runbook.services.registry.client import Registry
from runbook.steps import Command
from runbook.steps.api import ApiStep
from runbook.wording import plural

RETIRE = "retire-registry"
"""The gate before the containers of the former registry and its web UI are stopped."""

Tags = Mapping[str, str]
"""The digest of each tag, by `repository:tag`."""


def tags_of(registry: Registry) -> Tags:
    """Return all tags of a registry. Raises ServiceError, also for a tag whose manifest is lost."""

    def of_repository(name: str) -> Tags:
        return {f"{name}:{tag}": registry.digest(name, tag) for tag in registry.tags(name, missing_ok=True)}

    repositories = registry.map(of_repository, registry.repositories())
    return {tag: digest for tags in repositories for tag, digest in tags.items()}


@dataclass(frozen=True)
class CopiedTags(ApiStep[Registry, Tags]):
    """A registry in which each of `tags` has the digest that it has in `source`. Other tags are kept."""

    service = "registry"

    source: Registry
    tags: Tags

    @property
    def label(self) -> str:
        return f"tags of {self.source.endpoint.address}"

    def read(self, client: Registry) -> Tags:
        return tags_of(client)

    def plan(self, state: Tags) -> Change | None:
        missing = tuple(tag for tag, digest in self.tags.items() if state.get(tag) != digest)
        diff = "".join(
            (f"-{tag} {state[tag]}\n" if tag in state else "") + f"+{tag} {self.tags[tag]}\n" for tag in missing
        )
        return Change(f"copy {plural(len(missing), 'tag')}", diff, actions=missing) if missing else None

    def foreseen(self) -> Change:
        return self.plan({}) or Change("copy no tag")

    def apply(self, client: Registry, change: Change) -> None:
        copied: dict[str, str] = {}
        for done, name in enumerate(change.actions):
            emit(event="progress", host=self.service, step=f"copy {name}", done=done, total=len(change.actions))
            repository, _, tag = name.rpartition(":")
            client.copy(self.source, self.source.manifest(repository, self.tags[name]), tag, copied)


@dataclass(frozen=True)
class AppImage(NamedAppStep[App]):
    """An existing app with this image. Marathon replaces its tasks, behind the gate `change-app`."""

    image: str

    def read(self, client: Marathon) -> App:
        return client.app(self.app)

    def plan(self, state: App) -> Change | None:
        if image_of(state) == self.image:
            return None
        consequence = f"replace the tasks of {self.app} with tasks of {self.image}"
        return Change("change image", f"-{image_of(state)}\n+{self.image}\n", gate=CHANGE, consequence=consequence)

    def request(self, client: Marathon) -> AppChange:
        return client.set_image(self.app, self.image)


def retired_container(name: str) -> Step:
    """Return the step that stops a container for good. The container and its directories are kept."""
    state = "docker inspect --type container -f '{{.State.Running}} {{.HostConfig.RestartPolicy.Name}}'"
    return Command(
        f"stop container {name}",
        f"docker version >/dev/null && ! {state} {quote(name)} 2>/dev/null | grep -vx 'false no'",
        f"docker update --restart=no {quote(name)} && docker stop {quote(name)}",
        gate=RETIRE,
        consequence="clients that still use its address fail; its data is kept",
    )
