"""ZooKeeper as a `Daemon`: start and restart the members one at a time, and check each before the next one."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cached_property, partial

from runbook._util.wording import plural
from runbook.cluster.cluster import Cluster
from runbook.cluster.daemon import Comparison, Daemon
from runbook.cluster.judged_step import JudgedStep
from runbook.engine.checks import CheckOutcome
from runbook.engine.hosts import Hosts
from runbook.engine.modes import Mode
from runbook.engine.restartable import Restartable
from runbook.engine.results import ApplyResult
from runbook.engine.step import FactStep
from runbook.errors import NoLeader
from runbook.hosts.facts import HostFacts
from runbook.services.common.daemon.first_start import holds_on_all
from runbook.services.common.daemon.launch import LaunchQuery
from runbook.services.common.daemon.refusals import RefusedSettings
from runbook.services.common.daemon.reverting import with_reverted
from runbook.services.zookeeper import peers
from runbook.services.zookeeper.client import four_letter_word, parse_srvr
from runbook.services.zookeeper.foreign import RevertibleZooCfg
from runbook.services.zookeeper.member import HostMember, entries, newest_log
from runbook.services.zookeeper.questions import zookeeper_ensemble
from runbook.services.zookeeper.restart import QUERY
from runbook.services.zookeeper.running import RunningMember, ensemble_of, running_members
from runbook.services.zookeeper.steps import identity, service, settings, with_unit
from runbook.services.zookeeper.writing import DeclaredKeys
from runbook.site import HostParameters, Site
from runbook.steps import CommandService, Service


class ZooKeeperDaemon(Daemon):
    """The members of the ensemble."""

    role = "zookeeper"
    elects_leader = True

    def __init__(self, hosts: Hosts) -> None:
        super().__init__(hosts)
        self._planned: set[str] = set()

    @cached_property
    def before(self) -> Mapping[str, RunningMember]:
        """The processes and files of the members that answer, as they were at the first use."""
        return running_members(self.site, self.hosts)

    def service(self, host: HostParameters) -> Restartable:
        return service(self.site.on(host))

    def start(self) -> ApplyResult:
        return self.roll_out(self._list_start_steps, "zkServer.sh")

    def site_with_reverted(self) -> Site:
        members, parameters = self.hosts.selected(), self.site.zookeeper
        allowed = parameters.allowed_settings if "allowed_settings" in parameters.model_fields_set else ()
        files = [
            RevertibleZooCfg(self.site, host, left_to_others=allowed, daemon=self.service(host)) for host in members
        ]
        return with_reverted(self.site, members, self.role, files)

    def list_comparisons(self) -> Iterator[Comparison]:
        yield "2.2.1", partial(self.hosts.apply, partial(identity, self.site))
        yield "2.2.2", partial(self.hosts.apply, partial(settings, self.site))
        yield "1.2", self.start

    @classmethod
    def is_controlled(cls, site: Site, host: HostFacts) -> bool:
        return HostMember(site, host).process is not None

    @classmethod
    def build_signal(cls) -> tuple[str, str]:
        """A member may have no unit. `pid_of` is among the `functions` of its service."""
        return "$(pid_of)", 'kill -s "$1" "$(pid_of)"'

    def guard_service(self, host: HostParameters, step: Service | CommandService) -> FactStep:
        return JudgedStep(step, replace(service(self.site.on(host), afresh=self.afresh), running=step.running))

    def guard_package(self, host: HostParameters, step: FactStep, name: str, version: str | None) -> FactStep:
        return JudgedStep(step, service(self.site.on(host), afresh=self.afresh), refusal=self._refuse_pattern(name))

    def can_spare(self, host: HostParameters) -> CheckOutcome:
        return zookeeper_ensemble(Cluster(self.site)).can_spare(host.name)

    def can_rejoin(self, host: HostParameters) -> CheckOutcome:
        return peers.can_rejoin(self.site, host.name, self.afresh)

    def is_complete(self) -> CheckOutcome:
        return zookeeper_ensemble(Cluster(self.site)).complete()

    def never_ran(self) -> bool:
        return holds_on_all(self.hosts, self.role, self._is_unused)

    def _is_unused(self, host: HostFacts) -> bool:
        """Return whether the host has no ZooKeeper process, no data and no log. Raises FactUnknown."""
        site = self.site.on(host.name)
        member = HostMember(site, host)
        if member.process or member.candidates or newest_log(host, site.zookeeper.log_dir):
            return False
        directories = filter(None, (site.zookeeper.data_dir, member.files.path_of("dataLogDir")))
        return not any(entries(host, f"{directory}/version-2") for directory in directories)

    def order(self, hosts: Sequence[HostParameters]) -> Sequence[HostParameters]:
        """Return stopped members first, then followers, then the leader, so that there is only one election."""
        return ensemble_of(self.site, self.before).order(hosts)

    def _list_start_steps(self, host: HostParameters) -> list[FactStep]:
        """Return the steps that write the settings of a member, and start or restart it if it needs that."""
        member = self._read_member(host)
        if member is not None and member.problem:  # its process could not be compared with its files
            return [
                RefusedSettings("zookeeper", member.problem, "fix this error on the host, then repeat this command")
            ]
        site = self.site.on(host)
        files = self._list_file_steps(host, member)
        differences = member.settings(self.site, host) if member else None
        return [*files, *with_unit(site, service(site, differences, afresh=self.afresh))]

    def _read_member(self, host: HostParameters) -> RunningMember | None:
        """Return a member's state: from `before` on the first call (adds it to `_planned`), later from its host."""
        if host.name in self._planned and host.name in self.before:
            return running_members(self.site, self.hosts.only(host.name)).get(host.name)
        self._planned.add(host.name)
        return self.before.get(host.name)

    def _list_file_steps(self, host: HostParameters, member: RunningMember | None) -> Sequence[FactStep]:
        """Return the steps for myid and zoo.cfg in a plan; in an apply, zoo.cfg's only if declared settings differ."""
        if self.hosts.mode is Mode.PLAN:  # it also shows the restarts that its changes to myid and zoo.cfg will need
            return *identity(self.site, host), *settings(self.site, host)
        if self.hosts.mode is Mode.VERIFY or member is None:
            return ()
        declared = DeclaredKeys(self.site.on(host), self.site.declared(host, "zookeeper"))
        if declared.changed(member.config):  # section 2.2.2 has deferred them
            return settings(self.site, host)
        return ()

    def works(self, host: HostParameters) -> CheckOutcome:
        """Check that a member serves, with its old or its new settings."""
        return ensemble_of(self.site, running_members(self.site, self.hosts)).is_back(host.name)

    def is_back_as_declared(self, host: HostParameters) -> CheckOutcome:
        """Check that a member serves again, and reports the declared settings."""
        running = running_members(self.site, self.hosts)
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

    @staticmethod
    def build_launch_query(site: Site) -> LaunchQuery:
        return QUERY

    @classmethod
    def answers_as_leader(cls, site: Site, host: HostParameters, seconds: float, aliases: Mapping[str, str]) -> bool:
        answer = four_letter_word(host.address, site.zookeeper.client_port, "srvr", seconds)
        return parse_srvr(answer).mode in ("leader", "standalone")

    @classmethod
    def find_signs_of_life(cls, survivors: Site, lost: Mapping[str, HostParameters]) -> Iterator[str]:
        """Yield a message if ZooKeeper's leader has more followers than answer this machine. Raises NoLeader.

        Observers are counted only if one is lost, because an ensemble may have some that the parameters do not name.
        `zk_followers` includes them, and `zk_synced_followers` does not (source: ZooKeeper's `Leader.java`).
        """
        observers = any(host.observer for host in lost.values())
        ensemble = zookeeper_ensemble(Cluster(survivors))
        counts = [leader.followers if observers else leader.synced for leader in ensemble.leaders]
        if len(counts) != 1 or (followers := counts[0]) is None:
            if any(leader.refuses_mntr for leader in ensemble.leaders):
                hint = (
                    "set 4lw.commands.whitelist=srvr,ruok,mntr,conf in zoo.cfg, and restart the members (section 1.2)"
                )
                raise NoLeader("ZooKeeper cannot confirm that the host is lost: its leader does not allow `mntr`", hint)
            outcome = ensemble.led()
            raise NoLeader(f"ZooKeeper cannot confirm that the host is lost: {outcome.text}", outcome.hint)
        known = len(ensemble.followers) + sum(observers and member.mode == "observer" for member in ensemble.members)
        if followers > known:
            names = " or ".join(host.name for host in lost.values())
            seen = f"{plural(followers, 'follower')}, of which {known} answer"
            yield f"ZooKeeper's leader has {seen}: {names} may be another"
