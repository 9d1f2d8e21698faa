"""Start and restart the members one at a time, and check each before the next one follows (section 1.2)."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial

from runbook.facts import HostFacts
from runbook.remote.checks import CheckOutcome
from runbook.remote.engine.step import Step
from runbook.remote.hosts import Hosts
from runbook.remote.modes import Mode
from runbook.remote.results import ApplyResult
from runbook.services.common.daemon.first_start import holds_on_all
from runbook.services.common.daemon.refusals import RefusedSettings
from runbook.services.zookeeper.member import HostMember, entries, newest_log
from runbook.services.zookeeper.running import RunningMember, ensemble_of, running_members
from runbook.services.zookeeper.steps import identity, service, settings, with_unit
from runbook.services.zookeeper.writing import DeclaredKeys
from runbook.site import HostParameters, Site


@dataclass(repr=False)
class EnsembleStart:
    """One rolling start of the `members`. `before`: their processes and files when it began."""

    site: Site
    mode: Mode
    members: Hosts
    before: Mapping[str, RunningMember]
    _planned: set[str] = field(default_factory=set, init=False)

    def roll_out(self) -> ApplyResult:
        """Start or restart the members that need it, one at a time, the leader last. Raises like `Hosts.rolling`."""
        return self.members.rolling(
            self.steps,
            order=self.leader_last,
            until=self.is_back,
            works=self.works,
            name="zkServer.sh",
            never_ran=partial(holds_on_all, self.members, "zookeeper", self._is_unused),
        )

    def _is_unused(self, host: HostFacts) -> bool:
        """Return whether the host has no ZooKeeper process, no data and no log. Raises FactUnknown."""
        site = self.site.on(host.name)
        member = HostMember(site, host)
        if member.process or member.candidates or newest_log(host, site.zookeeper.log_dir):
            return False
        directories = filter(None, (site.zookeeper.data_dir, member.files.path_of("dataLogDir")))
        return not any(entries(host, f"{directory}/version-2") for directory in directories)

    def leader_last(self, hosts: Sequence[HostParameters]) -> Sequence[HostParameters]:
        """Return stopped members first, then followers, then the leader, so that there is only one election."""
        return ensemble_of(self.site, self.before).order(hosts)

    def steps(self, host: HostParameters) -> list[Step]:
        """Return the steps that write the settings of a member, and start or restart it if it needs that."""
        member = self._read_member(host)
        if member is not None and member.problem:  # its process could not be compared with its files
            return [
                RefusedSettings("zookeeper", member.problem, "fix this error on the host, then repeat this command")
            ]
        site = self.site.on(host)
        files = self._list_file_steps(host, member)
        differences = member.settings(self.site, host) if member else None
        return [*files, *with_unit(site, service(site, differences, hosts=self.members))]

    def _read_member(self, host: HostParameters) -> RunningMember | None:
        """Return a member's state: from `before` on the first call (adds it to `_planned`), then read anew."""
        if host.name in self._planned and host.name in self.before:
            return running_members(self.site, self.members.only(host.name)).get(host.name)
        self._planned.add(host.name)
        return self.before.get(host.name)

    def _list_file_steps(self, host: HostParameters, member: RunningMember | None) -> Sequence[Step]:
        """Return the steps for myid and zoo.cfg in a plan; in an apply, zoo.cfg's only if declared settings differ."""
        if self.mode is Mode.PLAN:  # it also shows the restarts that its changes to myid and zoo.cfg will need
            return *identity(self.site, host), *settings(self.site, host)
        if self.mode is Mode.VERIFY or member is None:
            return ()
        declared = DeclaredKeys(self.site.on(host), self.site.declared(host, "zookeeper"))
        if declared.changed(member.config):  # section 2.2.2 has deferred them
            return settings(self.site, host)
        return ()

    def works(self, host: HostParameters) -> CheckOutcome:
        """Check that a member serves, with its old or its new settings."""
        return ensemble_of(self.site, running_members(self.site, self.members)).is_back(host.name)

    def is_back(self, host: HostParameters) -> CheckOutcome:
        """Check that a member serves again, and reports the declared settings."""
        running = running_members(self.site, self.members)
        ensemble = ensemble_of(self.site, running)
        if ensemble[host.name].has_process is False and not ensemble[host.name].runs:
            text = f"ZooKeeper on {host.name} exited after it was started"
            return CheckOutcome(False, text, hint="run the diagnosis (section 1.3)", final=True)
        serves = ensemble.is_back(host.name)
        ignored = self._describe_ignored_settings(host, running.get(host.name))
        if serves.holds and ignored:
            text = f"ZooKeeper on {host.name} reports {ignored[0]}"
            return CheckOutcome(False, text, hint="correct the value in `settings`", final=True)
        return serves

    def _describe_ignored_settings(self, host: HostParameters, member: RunningMember | None) -> list[str]:
        """Ask the member for `conf`, and return a text for each declared setting that it reports with another value."""
        declared = self.site.declared(host, "zookeeper")
        if not declared or member is None:
            return []
        reported = member.settings(self.site, host)
        if reported is None:
            return []
        differences = reported.differences.items()
        return [f"{key}={value}, expected {desired}" for key, (value, desired) in differences if key in declared]
