"""What chapters 4 to 7 have in common: each ends with the operator's apps that can start after it."""

from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import ClassVar

from runbook.engine.active_checks import ActiveCheck
from runbook.engine.checks import CheckOutcome, CheckResult
from runbook.engine.first_pass import FreshFactsNeeded
from runbook.engine.modes import NOT_SELECTED, Mode
from runbook.engine.results import ApplyResult, StepResult
from runbook.errors import DeploymentFailed, ServiceError
from runbook.events import Note, emit_note
from runbook.records.summary import Summary
from runbook.run.chapter import Chapter
from runbook.services.common.drills import RememberedDrill, why_off
from runbook.services.marathon.apps.listing import AppListing
from runbook.services.marathon.apps.own_apps import AppRollout
from runbook.services.marathon.apps.temporary import NoLeftover, TemporaryApp, declare_app, is_temporary
from runbook.services.marathon.client import Marathon
from runbook.services.marathon.definitions import App
from runbook.site.app_chapters import own_apps
from runbook.steps.api import SILENT

TITLE = "Own apps"


class ChapterWithApps(Chapter):
    """A chapter that rolls out its share of the site's apps (`runbook.site.app_chapters`).

    A subclass declares `deploy_own_apps` as a section.
    """

    TEMPORARY: ClassVar[str | None] = None
    """The id of the chapter's temporary app, if it has one."""

    _temporary: TemporaryApp | None = None

    def deploy_own_apps(self) -> ApplyResult:
        """Plan, apply or verify the apps of this chapter, in the order of their dependencies.

        A change that ends tasks needs the gate `change-app`, or that of the app's data. An app that fails stops those
        that depend on it. Raises ApplyFailed and GateRefused after all other apps, and SecretError before any.
        """
        self._remove_temporary()
        name = f"own apps of chapter {self.number}"
        if not self.site.having("marathon"):
            return ApplyResult(name, self.mode, ())
        with AppListing.of(self.site) as listing:
            rollout = AppRollout(self.hosts(), self._own_keys, listing)
            removed = self._remove_leftover(listing)
            result = rollout.execute(name)
        return replace(result, results=(*removed, *result))

    def finish(self) -> Summary:
        """Remove the temporary app, and end the chapter like `Chapter.finish`."""
        self._chapter_run.refuse_closed()
        self._remove_temporary()
        return super().finish()

    @property
    def _own_keys(self) -> list[str]:
        return [key for key, chapter in own_apps(self.site).items() if chapter == self.number]

    def _unless_left_out(self, outcome: CheckOutcome, app: Callable[[], App]) -> CheckOutcome:
        """Return `outcome`; a failure under `--hosts` becomes `not evaluated` if Marathon's app is missing or
        differs.
        """
        if outcome.holds or not self._chapter_run.scope.hosts or self.mode is Mode.VERIFY:
            return outcome
        with Marathon.of(self.site) as marathon:
            current, differences = marathon.compare(app())
        if current is not None and not differences:
            return outcome
        return CheckOutcome.not_evaluated(f"{NOT_SELECTED}: the deployment of the app; {outcome.text}")

    # drills, and the temporary app

    def _drilled_parameters(self) -> object:
        """Return the parameters whose change makes the drills of this chapter due."""
        return None

    def _remembered(self, claim: str, app: object = None, again: bool = False) -> RememberedDrill:
        """Return the drill of a claim, whose last pass the hosts store. It is due again if `app` or
        parameters change.
        """
        configuration = [self._drilled_parameters(), app]
        return RememberedDrill(self.hosts("marathon"), claim, configuration, again or self.repeats_drills)

    def _prove(
        self,
        claim: str,
        probe: Callable[[], CheckOutcome],
        deadline: float = 60.0,
        again: bool = False,
        *,
        also: Sequence[ActiveCheck] = (),
    ) -> CheckResult:
        """Run a drill with the temporary app if it is due, and record its check. Only an apply runs it.

        `probe` starts that app, and `also` is what else it writes. If the claim does not hold, the app is removed
        before CheckFailed is raised.
        """
        drill = self._remembered(claim, again=again)
        if why_disabled := why_off(self.site, drill.again):
            return self.check(claim, lambda: CheckOutcome.not_applicable(why_disabled))
        is_verify = self.mode is Mode.VERIFY
        if not is_verify and (why_not_due := drill.why_not_due()):
            return self.check(claim, lambda: CheckOutcome.not_evaluated(why_not_due, routine=drill.has_passed))
        if self.mode is not Mode.APPLY:
            for test in (declare_app(str(self.TEMPORARY)), *also):
                test.foresee(self.mode)
            reason = f"only `apply` proves this, with the temporary app {self.TEMPORARY}, which it removes afterwards"
            return self.check(claim, lambda: CheckOutcome.not_evaluated(reason, routine=is_verify or drill.has_passed))
        try:
            return drill.conduct(lambda: self.check(claim, probe, deadline))
        except FreshFactsNeeded:  # the section begins again, and needs the app
            raise
        except BaseException:
            self._remove_temporary()
            raise

    def _remove_temporary(self) -> None:
        """Delete the temporary app from Marathon. A failure only warns, so that it hides no earlier error."""
        temporary, self._temporary = self._temporary, None
        if temporary is not None:
            try:
                temporary.remove()
            except (ServiceError, DeploymentFailed) as error:
                text = f"the temporary app {temporary.name} may still exist; the next apply removes it: {error.message}"
                emit_note(Note.warning(text))

    def _remove_leftover(self, listing: AppListing) -> tuple[StepResult, ...]:
        """Plan or apply the deletion of a temporary app that an earlier run left. Return the step's results."""
        if self.TEMPORARY is None or self._chapter_run.scope.hosts:
            return ()
        try:
            app = listing.find(self.TEMPORARY)
        except SILENT as error:
            unknown = CheckOutcome.not_evaluated(error.message)
            self.check("no temporary app is left behind", lambda: unknown)
            return ()
        if app is None or not is_temporary(app):
            return ()
        step = NoLeftover(self.site, self.TEMPORARY)
        return step.run(self.mode).results

    def _release(self) -> None:
        """Delete the temporary app from Marathon, if there is one, then release the chapter as the base class does."""
        try:
            self._remove_temporary()
        finally:
            super()._release()
