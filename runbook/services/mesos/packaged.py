"""What the `Daemon` of the masters and that of the slaves have in common: one package, and one kind of flags."""

from abc import abstractmethod
from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from typing import ClassVar

from runbook.cluster.daemon import Daemon
from runbook.cluster.judged_step import JudgedStep
from runbook.engine.restartable import Restartable
from runbook.engine.results import ApplyResult
from runbook.engine.step import FactStep
from runbook.services.common.daemon.reverting import with_reverted_flags
from runbook.services.mesos import configuration
from runbook.services.mesos.flags import flag_source
from runbook.services.mesos.steps import install
from runbook.services.versions.order import UpgradeOrder, review_route, upgrades_daemons
from runbook.services.versions.steps import MesosPackage, keep_setup
from runbook.site import HostParameters, Site
from runbook.steps import Service


class MesosDaemon(Daemon):
    """mesos-master or mesos-slave: that is its `program`."""

    program: ClassVar[str]

    @abstractmethod
    def start(self, upgrade: bool = False) -> ApplyResult:
        """Configure, and start or restart the daemons. With `upgrade`, each host first gets the declared package."""

    def install(self) -> ApplyResult:
        """Install the package. If it replaces another version while daemons run, each host restarts in its turn."""
        if upgrades_daemons(review_route(self.hosts.whole_site(), self.role), self.role):
            return self.start(upgrade=True)
        order = UpgradeOrder(self.site, self.role, self.afresh)
        command = "rpm -Uvh" if self.site.saved_software else "yum install"
        name = f"{command} {self.site.mesos.package}"
        return self.hosts.apply(lambda host: install(self.site.on(host), order), name=name)

    def _compare_package(self) -> ApplyResult:
        return self.hosts.apply(lambda host: install(self.site.on(host)))

    def service(self, host: HostParameters) -> Restartable:
        return configuration.daemon(self.site.on(host), self.program, host)

    def site_with_reverted(self) -> Site:
        allowed = configuration.parameters_of(self.site, self.program).allowed_flags
        return with_reverted_flags(self, partial(flag_source, self.program), allowed)

    def guard_package(self, host: HostParameters, step: FactStep, name: str, version: str | None) -> FactStep:
        """Wrap `step` in the guards of the package of Mesos; it is refused if it differs from the parameters."""
        steps = install(self.site.on(host), UpgradeOrder(self.site, self.role, self.afresh))
        judge = next(replace(other, software=None) for other in steps if isinstance(other, MesosPackage))
        return JudgedStep(step, judge, keep_setup(judge.name), self._refuse_other_package(host, "mesos", name, version))

    def _pick_service(self, steps: Sequence[FactStep]) -> FactStep:
        """Return the service among a chapter's steps, or else the first step, which has the refusal."""
        return next((step for step in steps if isinstance(step, Service) and step.name == self.program), steps[0])


def without_roles(host: HostParameters) -> HostParameters:
    return host.model_copy(update={"roles": ()})
