"""The steps that return an app to an earlier version, and that retire it."""

from collections.abc import Collection, Iterator
from dataclasses import dataclass, field, replace
from datetime import datetime

from runbook._util.wording import first
from runbook.cluster.cluster import Cluster
from runbook.engine.change import Change
from runbook.errors import AppInvalid, RunbookError, StepFailed
from runbook.operations.app.versions import AppHistory
from runbook.services.marathon.apps.data import AppTransition
from runbook.services.marathon.apps.deployments import AbsentApp
from runbook.services.marathon.apps.fit import slaves_of
from runbook.services.marathon.apps.next_start import needs_registry, require_images
from runbook.services.marathon.apps.own_apps import NAMED, OwnApp
from runbook.services.marathon.apps.steps import require_secret_files
from runbook.services.marathon.client import AppChange, Marathon
from runbook.services.marathon.definitions import TASKS, App, AppDifference, update_of
from runbook.services.marathon.model import MarathonApp
from runbook.services.marathon.normal_form import dependencies_of, image_of
from runbook.services.mesos.host_names import host_names
from runbook.services.registry.as_app import is_registry
from runbook.services.registry.names import ImageName
from runbook.services.registry.questions import image_build_time
from runbook.site import Site

State = tuple[App | None, list[AppDifference]]


@dataclass(frozen=True)
class RevertedApp(OwnApp):
    """An existing app with the definition `app`, which `history` has built from `version`.

    If that is the stored version unchanged, Marathon itself restores it, as for a rollback on the board. Otherwise it
    is an update, which cannot remove every field. `remark`: what the gate must add about the image.
    """

    version: str
    history: AppHistory = field(compare=False, repr=False)
    remark: str = ""
    alone: bool = field(default=True, kw_only=True)

    @property
    def dependencies(self) -> list[str]:
        return dependencies_of(self.app)

    @property
    def _is_stored(self) -> bool:
        return self.app == self.history.definitions[self.version]

    def read(self, client: Marathon) -> State:
        """Return the app and its masked differences. Raises StepFailed if it was deleted."""
        current, differences = super().read(client)
        if current is None:
            raise StepFailed(f"{self.name} was deleted meanwhile", "deploy it from the parameters")
        return current, [self.history.hide_secrets(difference) for difference in differences]

    def transition(self, current: App) -> AppTransition:
        return AppTransition.restoring(current, self.app)

    def plan(self, state: State) -> Change | None:
        change = super().plan(state)
        if change is None:
            return None
        purpose = "; ".join(filter(None, [f"return to the version {self.version}", self.remark]))
        consequence = f"{purpose}; {change.consequence}" if change.gate else ""
        return replace(change, summary=f"{purpose}; {change.summary}", consequence=consequence)

    def validate(self, state: State) -> None:
        """Raise StepFailed if a dependency does not run. `require_accepted` has examined the differences."""
        super().validate((state[0], []))

    def require_accepted(self, client: Marathon, state: State) -> None:
        """Raise StepFailed if the version's slave, image or secret file is gone, or if no update restores it."""
        super().require_accepted(client, state)
        app = MarathonApp.of(self.app)
        if app.tied_to and all(slave.hostname != app.tied_to for slave in slaves_of(self.site).slaves):
            message = f"the version {self.version} ties {self.name} to {app.tied_to}, which is not a registered slave"
            raise StepFailed(message, "edit the app in the parameters instead, and deploy it")
        if app.instances:
            require_images(self.site, [app])
            for precondition in require_secret_files(self.site, self.app):
                if not (outcome := precondition.probe()).holds:
                    raise StepFailed(f"the version {self.version} cannot start: {outcome.text}", outcome.hint)
        try:
            if not self._is_stored:
                update_of(self.app, state[1])
        except AppInvalid as error:
            count = self.history.definitions[self.version]["instances"]
            hint = f"first give the app that version's instances ({count}) and secrets; it is then restored whole"
            raise StepFailed(error.message, hint) from None

    def request(self, client: Marathon) -> AppChange:
        current, differences = client.compare(self.app)
        if current is None or not self._is_stored or all(item.field == TASKS for item in differences):
            return super().request(client)
        self._end_unserving(client, current)
        return client.return_to(self.name, self.version, force=self._may_force(client))


def describe_moved_tag(site: Site, definition: App, version: str) -> str:
    """Return a remark if the site's registry has a newer image under the tag of a version.

    Marathon stores no digest, so only the time of the build shows that.
    """
    app = MarathonApp.of(definition)
    if not needs_registry(site, app):
        return ""
    try:
        built = image_build_time(Cluster(site), *ImageName.parse(app.image))
    except RunbookError:  # `require_images` decides whether the tasks can start without the registry
        return ""
    if built is None or built <= datetime.fromisoformat(version):
        return ""
    return f"the tag {app.image} has moved since: a host that pulls it gets an image built on {built:%Y-%m-%d %H:%M %Z}"


@dataclass(frozen=True)
class RetiredApp(AbsentApp):
    """An app that must not exist, and that no other app needs. Its own unfinished deployment is cancelled."""

    force: bool = field(default=True, kw_only=True)

    def read(self, client: Marathon) -> App | None:
        """Return the app, or None. Raises StepFailed if others need it."""
        if (app := super().read(client)) is None:
            return None
        if users := sorted(set(self._find_users(client, app))):
            hint = "first retire those, or change and deploy them"
            raise StepFailed(f"{self.name} is not retired, because it is needed by {first(users, NAMED)}", hint)
        self.require_own_deployments(client, app)
        return app

    def _find_users(self, client: Marathon, app: App) -> Iterator[str]:
        """Yield the apps and groups that depend on the app, and, if it is a registry, the apps with its images."""
        others = [other for other in client.apps() if other["id"] != self.name]
        needs = {other["id"]: dependencies_of(other) for other in others} | client.group_dependencies()
        declared = [(f"/{key}", self.site.undeclared_dependencies(key)) for key in self.site.apps]
        for user, names in [*needs.items(), *declared]:  # Marathon 1.1 does not get those across groups
            if any(_is_last_member(self.name, name, [other["id"] for other in others]) for name in names):
                yield user
        if is_registry(app):
            names_of_hosts = host_names(self.site)
            own = {names_of_hosts.get(host, host) for host in MarathonApp.of(app).hosts}
            for other in others:
                host, colon, _ = image_of(other).rpartition("/")[0].partition(":")
                if colon and names_of_hosts.get(host, host) in own:
                    yield other["id"]

    def plan(self, state: App | None) -> Change | None:
        change = super().plan(state)
        if change is None or state is None:
            return None
        return replace(change, consequence=". ".join([change.consequence, *describe_data_left(self.site, state)]))


def _is_last_member(name: str, dependency: str, others: Collection[str]) -> bool:
    """Return whether a dependency is the app `name`, or a group in which none of the `others` would remain."""
    is_group = name.startswith(f"{dependency}/") and not any(other.startswith(f"{dependency}/") for other in others)
    return name == dependency or is_group


def describe_data_left(site: Site, definition: App) -> list[str]:
    """Return a sentence for each volume of an app: what its deletion does to the data."""
    app, names = MarathonApp.of(definition), host_names(site)
    hosts = ", ".join(names.get(host, host) for host in app.hosts)
    if not app.tied_to:
        hosts = " and ".join(filter(None, [hosts, "any slave that has run the app"]))
    sentences = []
    for volume in app.volumes:
        if volume.is_per_task:
            sentences.append(f"The {volume} is lost with the app")
        else:
            place = f" on {hosts}" if volume.is_per_host else ""
            sentences.append(f"The data in {volume} stays{place}, but later backups omit it unless another app has it")
    return sentences
