"""Move the registry to another host: the sections of the notebook `move_registry`."""

from collections.abc import Iterator, Mapping

import pandas as pd

from runbook._util.wording import plural
from runbook.engine.checks import NOT_ANSWERING, CheckOutcome, Precondition
from runbook.engine.gates.request import GateRequest
from runbook.engine.hosts import Hosts
from runbook.engine.modes import Mode, Status
from runbook.engine.results import StepResult
from runbook.engine.targets import READ_ONLY_HINT
from runbook.errors import StepFailed
from runbook.hosts.ssh.state_directory import state_path
from runbook.operations.arguments import PreviousFile, Validation, previous_site, with_former_hosts
from runbook.operations.lost import CLAIM, PATIENCE, LostHosts
from runbook.operations.move_registry.steps import (
    AppImage,
    Conflicts,
    CopiedImage,
    CopiedTags,
    RetiredContainer,
    Tags,
    all_tags,
    conflicts,
    has_image,
    overwriting,
    tags_of,
)
from runbook.operations.operation import Operation
from runbook.run.chapter import section
from runbook.services.marathon.normal_form import image_of
from runbook.services.registry import checks, steps
from runbook.services.registry.chapter import RegistryChapter
from runbook.services.registry.client import Registry
from runbook.services.registry.container import inspect
from runbook.services.registry.directory import StorageDirectory
from runbook.services.registry.garbage import require_desired_container
from runbook.services.registry.names import ImageName
from runbook.services.registry.replacement import READ_ONLY
from runbook.services.registry.usage import images_from
from runbook.services.registry_web.chapter import RegistryWeb
from runbook.site.arguments import Names, OperationArguments
from runbook.site.values import Switch
from runbook.steps import Absent, File
from runbook.views.tables import Table

MOVE = "move-registry"
"""The gate before the former registry becomes read-only."""
MOVED = state_path("registry-moved-to")
"""The file on the former host that holds the new address once all tags are copied. After that nothing is copied again:
that would undo the pushes and deletions in the new registry."""
ABANDONED = state_path("registry-abandoned")
"""The file on the new host that holds the address of a lost registry, once the loss of its images is approved."""


class MoveRegistry(Operation):
    """Move the registry from the host in an earlier parameter file to the site's host. To undo it, swap the files.

    The sections return their changes, and raise GateRefused, ApplyFailed, CheckFailed, StepFailed and ServiceError.
    """

    number = "move_registry"
    title = "Move the registry"
    needs = ("registry",)

    class Arguments(OperationArguments):
        previous: PreviousFile
        """The parameter file from before the change; SITE is the one after it."""
        retire: Switch = False
        """Also stop the former registry. Otherwise it keeps serving pulls."""
        lost: Names = ()
        """Hosts of the previous file that do not answer, and will never run again with their disks."""

    arguments: Arguments

    def configure(self, *values: object, **given: object) -> None:
        """Set the arguments, and load the previous site. Raises ParameterError unless the files describe a move."""
        super().configure(*values, **given)
        previous = self.arguments.previous
        self._previous = previous_site(self.site, previous)
        self._chapter_run.reachable = with_former_hosts(self.site, self._previous)
        self._prefix = f"{self._previous.registry_address}/"
        old, new = ([host.name for host in site.having("registry")] for site in (self._previous, self.site))
        with Validation() as validation:
            self._lost = LostHosts.named(validation, self._previous, self.site, self.arguments.lost)
            if old in (new, []):
                hint = "in the site's file, give the role registry to the new host"
                validation.refuse("previous", f"{previous} has no registry on another host", hint)
            # After a loss, change_members has run with the same two files.
            if not (self._lost.names or set(new) <= {host.name for host in self._previous.having("docker")}):
                hint = "give it the role docker first, with the operation change_members"
                validation.refuse("previous", f"{new[0]} does not run Docker yet", hint)
            for host in self._chapter_run.reachable.hosts:
                if (
                    host.read_only
                    and host.name not in self._lost.names
                    and ("docker" in host.roles or host.name in old)
                ):
                    message = f"the move changes Docker or the registry on {host.name}, which has `read_only`"
                    validation.refuse("site_file", message, READ_ONLY_HINT)
            for name, app in self.site.apps.items():
                if image_of(app).startswith(self._prefix):
                    message = f"apps.{name} still has the image {image_of(app)}, which a rollout would restore"
                    validation.refuse("site_file", message, f"write {self.site.registry_address} as its registry")
        self.site.check_files({"registry", "registry_web"})
        for site in (self.site, self._previous):
            site.check_secrets({RegistryChapter.number})

    @section("1", "Run the new registry")
    def run(self) -> Table:
        """Make Docker trust the new address, and run the registry on its new host, as chapter 7 does.

        Docker restarts before any container of the move exists, so that its gate lists what a plan has listed.

        If the former host is lost, first ask for approval to go on without its images. Docker then restarts only in
        section 3, once they are pushed again.
        """
        if self._lost.had_registry and not self._is_copied():
            self._abandon_images()
        registry = self.include(RegistryChapter, self.site, self.site.hosts)
        registry.load_image()
        if not self._lost.had_registry:
            registry.configure_trust()
        registry.run_container()
        registry.check_api()
        return self.changes()

    @section("2", "Copy the images")
    def copy(self) -> Table:
        """Make the former registry read-only, copy all its tags, and compare their digests.

        If its host is lost, there is nothing to copy.
        """
        if not (self._lost.had_registry or self._is_copied()):
            self._copy_tags()
        return self.changes()

    @section("3", "Move the clients")
    def clients(self) -> Table:
        """Check that Docker reaches the new address, and give it to the web UI and to the apps.

        If the former host is lost, first require the images of all apps, and make Docker trust the new address.
        """
        self._require_copy()
        registry = self.include(RegistryChapter, self.site, self.site.hosts)
        if self._lost.had_registry:  # a restart of Docker ends tasks, whose replacements may need their image
            self._refuse_missing(
                {app: image for app, _, image in self._list_app_images() if not self._ensure_image(image)}
            )
            registry.configure_trust()
        registry.check_docker_access()
        if self.site.having("registry_web"):
            web = self.include(RegistryWeb, self.site, self.site.hosts)
            web.load_image()
            web.run_container()
            web.check_page()
        self._move_apps()
        return self.changes()

    @section("4", "Retire the former registry")
    def retire(self) -> Table:
        """With `retire`, stop the former registry, and the web UI on hosts that lost that role. The data is kept."""
        if not self.arguments.retire:
            summary = "left as it is; to stop it, run this again with retire=true"
            summary = "its host is lost" if self._lost.had_registry else summary
            StepResult(self._former.members[0].name, "former registry", Status.SKIPPED, summary, routine=True).record()
            return self.changes()
        self._require_copy()
        if not self._lost.had_registry:
            unused = Precondition("the former registry is no longer needed", self._check_former_unused, patience=0.0)
            self.wait_until(unused.claim, unused.probe, unused.patience)  # also before the gate, to spare the question
            self._former.apply([RetiredContainer(self._previous.registry.container, (unused,))])
        spared = {host.name for host in self.site.having("registry_web")} | self._lost.names
        former = self.on(host for host in self._previous.having("registry_web") if host.name not in spared)
        former.apply([RetiredContainer(self._previous.registry_web.container)])
        return self.changes()

    def _copy_tags(self) -> None:
        """Ask for approval, make the former registry read-only, copy its tags, and write `MOVED` on its host."""
        with Registry.of(self._previous) as source, Registry.of(self.site) as target:

            def plan() -> tuple[bool, list[str], Conflicts]:
                writable = not self._is_read_only()
                foreign = require_desired_container(self._former) if writable else []
                return writable, foreign, conflicts(self._list_former_tags(source), self._list_new_tags(target))

            def requests(planned: tuple[bool, list[str], Conflicts]) -> Iterator[GateRequest]:
                writable, foreign, overwritten = planned
                if writable:
                    yield self._build_move_request(foreign)
                if overwritten:
                    yield overwriting(overwritten, source)

            writable, _, overwritten = self.agree(plan, requests)
            if writable:
                self._former.apply([Absent(MOVED), Absent(ABANDONED)])
            self._former.apply([steps.container(self._previous, read_only=True, gate=None, note="read-only")])
            self.wait_until("the former registry answers", lambda: checks.answers(self._previous, None))
            self.run_step(CopiedTags(source, self._list_former_tags(source), overwritten), target)
        self._former.apply([File(MOVED, f"{self.site.registry_address}\n", mode="0644")])

    def _build_move_request(self, foreign: list[str]) -> GateRequest:
        """Return the gate request for making the former registry read-only. `foreign`: settings that are not copied."""
        old, new = self._previous.registry_address, self.site.registry_address
        row = {"host": self._former.members[0].name, "consequence": "the registry restarts, and stays read-only"}
        question = f"refuse pushes to {old} from now on, and copy its tags to {new}"
        if foreign:
            question += f"; these settings are not copied: {', '.join(foreign)}"
        return GateRequest(MOVE, question, pd.DataFrame([row]))

    def _list_former_tags(self, source: Registry) -> Tags:
        used = [ImageName.parse(image) for image in images_from(self.site, self._previous).values()]
        return all_tags(source, StorageDirectory(self._former), used)

    def _list_new_tags(self, target: Registry) -> Tags:
        """Return the tags of the new registry; none if it does not run yet, as in a plan."""
        try:
            return tags_of(target)
        except NOT_ANSWERING:
            if self.mode is Mode.APPLY:
                raise
            return {}

    def _abandon_images(self) -> None:
        """Check that the lost hosts are down, ask to give up the images, and write `ABANDONED` on the new host."""

        def plan() -> GateRequest:
            self.check(CLAIM, self._lost.do_not_run, PATIENCE, required=True)
            return self._lost.abandonment()

        self.agree(plan, lambda request: [request])
        self._new.apply([File(ABANDONED, f"{self._previous.registry_address}\n", mode="0644")])

    def _move_apps(self) -> None:
        """Give the new address to each app whose image the new registry has. Raises StepFailed for the others."""
        missing = {}
        for app, former, image in self._list_app_images():
            if self._ensure_image(image):
                AppImage(self.site, app, image, former).run(self.mode, self.hosts().approval)
            else:
                missing[app] = image
        self._refuse_missing(missing)

    def _list_app_images(self) -> Iterator[tuple[str, str, str]]:
        """Yield each app that uses the former registry, with its image there and in the new one."""
        for app, former in images_from(self.site, self._previous).items():
            yield app, former, f"{self.site.registry_address}/{former.removeprefix(self._prefix)}"

    def _refuse_missing(self, missing: Mapping[str, str]) -> None:
        """Raise StepFailed if there are `missing` images, by app, which the new registry lacks."""
        if missing:
            raise StepFailed(
                f"{self.site.registry_address} lacks the image of {plural(len(missing), 'app')}, left unchanged: "
                + ", ".join(f"{app} ({ImageName.parse(image)})" for app, image in missing.items()),
                "push these images there, or give the apps other images; then repeat this command",
            )

    def _ensure_image(self, image: str) -> bool:
        """Return whether the new registry has an image, or in a plan will. Copy it there if it is named by digest."""
        try:
            if has_image(self.site, image).holds:
                return True
        except NOT_ANSWERING:
            if self.mode is Mode.APPLY:
                raise
        if self._lost.had_registry:
            return False
        name = ImageName.parse(image)
        with Registry.of(self._previous) as source, Registry.of(self.site) as target:
            if source.find_digest(*name) is None:
                return False
            if name.is_pinned:
                self.run_step(CopiedImage(source, name), target)
        return name.is_pinned or (self.mode is not Mode.APPLY and not self._is_copied())

    def _check_former_unused(self) -> CheckOutcome:
        """Check that the former registry is copied and still read-only, and that no app uses its address."""
        if not self._is_copied():
            return CheckOutcome(False, "it accepts pushes again", hint="run section 2 first")
        if apps := images_from(self.site, self._previous):
            text = f"{', '.join(apps)}: the image is still in the former registry"
            return CheckOutcome(False, text, hint="run section 3 first")
        return CheckOutcome(True, "its tags are copied, and no app uses its address")

    @property
    def _new(self) -> Hosts:
        return self.on(self.site.having("registry"))

    @property
    def _former(self) -> Hosts:
        return self.on(self._previous.having("registry"), self._previous)

    def _is_read_only(self) -> bool:
        """Return whether the former registry's container has the read-only variable. Raises StepFailed if unknown."""
        (report,) = inspect(self._former, self._previous.registry.container, lines=1)
        if report.problem:
            raise StepFailed(
                f"{report.host.name}: {report.problem}",
                report.hint or "check the registry's host and registry.container in the file `previous`",
            )
        return READ_ONLY in report.environment

    def _is_copied(self) -> bool:
        """Return whether the copy of the tags has finished or, for a lost registry, their loss was approved."""
        if self._lost.had_registry:
            (address,) = self._new.read(ABANDONED).values()
            return address.strip() == self._previous.registry_address
        (address,) = self._former.read(MOVED).values()
        return address.strip() == self.site.registry_address and self._is_read_only()

    def _require_copy(self) -> None:
        if self.mode is Mode.APPLY and not self._is_copied():
            first = 1 if self._lost.had_registry else 2
            raise StepFailed("the images have not been copied yet", f"run section {first} first")
