"""The methods of the notebook `move_registry`."""

from __future__ import annotations

import pandas as pd

from runbook.chapter import section
from runbook.errors import StepFailed
from runbook.operations.arguments import Validation, previous_site, with_former_hosts
from runbook.operations.move_registry.steps import AppImage, CopiedTags, retired_container, tags_of
from runbook.operations.operation import Operation
from runbook.remote.hosts import Hosts
from runbook.remote.modes import Mode, Status
from runbook.remote.results import StepResult
from runbook.remote.step import state_path
from runbook.services.marathon.apps import image_of
from runbook.services.marathon.client import Marathon
from runbook.services.registry import checks, steps
from runbook.services.registry.chapter import RegistryChapter
from runbook.services.registry.client import Registry
from runbook.services.registry.container import inspect
from runbook.services.registry.garbage import require_desired_container
from runbook.services.registry_web.chapter import RegistryWeb
from runbook.steps import Absent, File
from runbook.views.tables import Table
from runbook.wording import plural

MOVE = "move-registry"
"""The gate before the former registry becomes read-only."""
MOVED = state_path("registry-moved-to")
"""The file on the former host that holds the new address once all tags are copied. After that nothing is copied again:
that would undo the pushes and deletions in the new registry."""


class MoveRegistry(Operation):
    """Move the registry from the host in an earlier parameter file to the site's host. To undo it, swap the files.

    The sections return their changes, and raise GateRefused, ApplyFailed, CheckFailed, StepFailed and ServiceError.
    """

    number = "move_registry"
    title = "Move the registry"
    needs = ("registry",)

    def configure(self, previous: object = "", retire: object = False) -> None:
        """Set the earlier parameter file, and whether to stop the former registry. Raises ParameterError."""
        self._previous, self._retire = previous_site(self.site, previous), retire
        self._reachable = with_former_hosts(self.site, self._previous)
        self._prefix = f"{self._previous.registry_address}/"
        old, new = ([host.name for host in site.having("registry")] for site in (self._previous, self.site))
        with Validation() as validation:
            if old in (new, []):
                hint = "in the site's file, give the role registry to the new host"
                validation.refuse("previous", f"{previous} has no registry on another host", hint)
            if not set(new) <= {host.name for host in self._previous.having("docker")}:
                hint = "give it the role docker first, with the operation change_members"
                validation.refuse("previous", f"{new[0]} does not run Docker yet", hint)
            if not isinstance(retire, bool):
                validation.refuse("retire", f"expected true or false, got {retire!r}", "use True or False")
            for name, app in self.site.apps.items():
                if image_of(app).startswith(self._prefix):
                    message = f"apps.{name} still has the image {image_of(app)}, which a rollout would restore"
                    validation.refuse("site_file", message, f"write {self.site.registry_address} as its registry")
        self.site.check_files({"registry", "registry_web"})
        for site in (self.site, self._previous):
            site.check_secrets({RegistryChapter.number})

    @section("1", "Run the new registry")
    def run(self) -> Table:
        """Run the registry on its new host, as chapter 7 does."""
        registry = self._include(RegistryChapter, self.site, self.site.hosts)
        registry.image()
        registry.run()
        registry.answers()
        return self._changes()

    @section("2", "Copy the images")
    def copy(self) -> Table:
        """Make the former registry read-only, copy all its tags, and compare their digests."""
        if self._is_copied():
            return self._changes()
        with Registry.of(self._previous) as source, Registry.of(self.site) as target:
            if not self._is_read_only():
                require_desired_container(self._former)
                question = f"refuse pushes to {source.endpoint.address} from now on, and copy its tags"
                row = {"host": self._former.members[0].name, "content": plural(len(tags_of(source)), "tag")}
                self._ask(MOVE, f"{question} to {target.endpoint.address}", pd.DataFrame([row]))
                self._former.apply([Absent(MOVED)])
            self._former.apply([steps.container(self._previous, read_only=True, gate=None, note="read-only")])
            self._await("the former registry answers", lambda: checks.answers(self._previous, None))
            self._api(CopiedTags(source, tags_of(source)), target)
        self._former.apply([File(MOVED, f"{self.site.registry_address}\n")])
        return self._changes()

    @section("3", "Move the clients")
    def clients(self) -> Table:
        """Configure Docker and the web UI for the new address, and update the image names of the apps."""
        self._require_copy()
        registry = self._include(RegistryChapter, self.site, self.site.hosts)
        registry.trust()
        registry.reached()
        if self.site.having("registry_web"):
            web = self._include(RegistryWeb, self.site, self.site.hosts)
            web.image()
            web.run()
            web.answers()
        for app, image in self._apps().items():
            AppImage(self.site, app, image).run(self.mode, self.hosts().approval)
        return self._changes()

    @section("4", "Retire the former registry")
    def retire(self) -> Table:
        """With `retire`, stop the former registry, and the web UI on hosts that lost that role. The data is kept."""
        if not self._retire:
            summary = "left as it is; to stop it, run this again with retire=true"
            StepResult(self._former.members[0].name, "former registry", Status.SKIPPED, summary).record()
            return self._changes()
        self._require_copy()
        if self.mode is Mode.APPLY and (apps := self._apps()):
            raise StepFailed(f"{', '.join(apps)}: the image is still in the former registry", "run section 3 first")
        self._former.apply([retired_container(self._previous.registry.container)])
        staying = {host.name for host in self.site.having("registry_web")}
        former = self._on(host for host in self._previous.having("registry_web") if host.name not in staying)
        former.apply([retired_container(self._previous.registry_web.container)])
        return self._changes()

    @property
    def _former(self) -> Hosts:
        return self._on(self._previous.having("registry"), self._previous)

    def _is_read_only(self) -> bool:
        (report,) = inspect(self._former, self._previous.registry.container, lines=1)
        if report.problem:
            raise StepFailed(f"{report.host.name}: {report.problem}", report.hint or "check the file `previous`")
        return steps.READ_ONLY in report.environment

    def _is_copied(self) -> bool:
        (address,) = self._former.read(MOVED).values()
        return address.strip() == self.site.registry_address and self._is_read_only()

    def _require_copy(self) -> None:
        if self.mode is Mode.APPLY and not self._is_copied():
            raise StepFailed("the images have not been copied yet", "run section 2 first")

    def _apps(self) -> dict[str, str]:
        """Return the new image name for each app that still uses an image from the former registry."""
        if not self.site.having("marathon"):
            return {}
        with Marathon.of(self.site) as marathon:
            return {
                app["id"]: f"{self.site.registry_address}/{image_of(app).removeprefix(self._prefix)}"
                for app in marathon.apps()
                if image_of(app).startswith(self._prefix)
            }
