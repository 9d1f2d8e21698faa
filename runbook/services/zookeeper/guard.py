"""The preconditions of every start, restart and stop of a member."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from runbook.cluster.cluster import Afresh, Cluster
from runbook.engine.change import Change
from runbook.engine.checks import CheckOutcome, Precondition
from runbook.errors import StepFailed
from runbook.services.common.deployments import before_interruption, none_runs
from runbook.services.zookeeper.config import member_differences, myid_path, server_lines, zoo_cfg_path
from runbook.services.zookeeper.data_first import keeps_data
from runbook.services.zookeeper.peers import can_rejoin
from runbook.services.zookeeper.running import (
    RunningMember,
    ensemble_of,
    refuse_partial_list,
    refuse_split,
    running_members,
)
from runbook.site import HostParameters, Site
from runbook.site.as_found import found_on
from runbook.steps.services import interrupts

FILES_FIRST = "first apply section"
"""The beginning of the hint for a member that lacks what an earlier section writes. That needs no diagnosis."""
_IDS = "2.2.1 (Ids of the members)"
_LIST = "2.2.2 (List of members)"


@dataclass(frozen=True)
class MemberGuard:
    """What must hold before a member of `site` is started or stopped. The arguments are those of `steps.service`."""

    site: Site
    afresh: Afresh = Cluster
    former: HostParameters | None = None

    def __call__(self, host: str, change: Change) -> Sequence[Precondition]:
        """Return what must hold before `change` on `host`: no deployment runs, its files fit, and quorum and
        data stay.
        """
        starts = "start" in change.actions
        spared = Precondition(f"the cluster can do without {host}", lambda: self.can_spare(host, starts=starts))
        # The wait for deployments comes first, so that it does not outdate what the others have read.
        no_deployment = [
            replace(claim, probe=self._check_no_deployment) for claim in before_interruption(self.site, change)
        ]
        if change.undo.is_rollback:  # it keeps the id and the members
            return (replace(spared, probe=lambda: self._can_roll_back(host)),)
        if not starts:
            return *no_deployment, spared
        if interrupts(change):
            spared = replace(spared, probe=lambda: self._can_restart(host))
        member = Precondition(f"{host} may run as a member", lambda: self.may_run(host, change.payload.pending))
        return *no_deployment, member, spared

    def _can_roll_back(self, host: str) -> CheckOutcome:
        """Check that the member on `host` may be restarted for a rollback.

        A failed member may hang. Whether it votes does not matter if the others are a quorum without it.
        """
        if ensemble_of(self.site, self._read_running_members()).does_without(host):
            return CheckOutcome(True, f"no other member needs {host} for its quorum")
        return self.can_spare(host, starts=True)

    def _check_no_deployment(self) -> CheckOutcome:
        """Check that Marathon runs no deployment. Pass if that is unknown because no member serves.

        Without a quorum, Marathon may not answer at all. That must not prevent the repair of the ensemble.
        """
        outcome = none_runs(self.site)
        if outcome.evaluated:
            return outcome
        ensemble = ensemble_of(self.site, self._read_running_members())
        if ensemble.leaders or ensemble.followers or ensemble.unknown:
            return outcome
        return CheckOutcome(True, "no member of ZooKeeper serves, so Marathon cannot deploy")

    def may_run(self, host: str, pending: frozenset[str]) -> CheckOutcome:
        """Check that `host` will start with its id and the site's members, and that these cannot split the ensemble.

        `pending` holds the files that are written before the start.
        """
        site = self.site.on(host)
        running = self._read_running_members()
        member = self._members.get(host)
        if member is None:
            return CheckOutcome(False, f"{host} does not have the role zookeeper", final=True)
        if host not in running:
            text = f"{host}: could not read myid and zoo.cfg"
            return CheckOutcome(False, text, hint="check that SSH reaches it").blaming(host)
        state = running[host]
        if state.problem:
            return CheckOutcome(False, f"{host}: {state.problem}", hint="fix this error on the host").blaming(host)
        if len(self._members) == 1 and state.config.values and not state.config.servers and self._ran_alone(member):
            return CheckOutcome(True, "it runs alone, as it was found")
        if missing := self._describe_missing_files(member, state, pending):
            hint = f"{FILES_FIRST} {' and section '.join(missing)}"
            return CheckOutcome(False, "; ".join(missing.values()), hint=hint, final=True)
        try:
            refuse_partial_list(site, running)
            refuse_split(site, running, self.former)
        except StepFailed as error:
            return CheckOutcome(False, error.message, hint=error.hint, final=True)
        return CheckOutcome(True, f"it is server.{member.myid}, and its list cannot split the ensemble")

    def _describe_missing_files(
        self, member: HostParameters, state: RunningMember, pending: frozenset[str]
    ) -> dict[str, str]:
        """Return how myid and zoo.cfg are wrong, by the section that writes each. Files in `pending` count as right."""
        site = self.site.on(member.name)
        missing = {}
        needs_id = len(self._members) > 1 or f"file {myid_path(site)}" not in found_on(site, member.name)
        if needs_id and myid_path(site) not in pending and state.myid != str(member.myid):
            missing[_IDS] = f"{myid_path(site)} is {state.myid or 'missing'}, expected {member.myid}"
        differences = member_differences(
            state.config.servers, server_lines(site), site.zookeeper.client_port, state.config.machine
        )
        if zoo_cfg_path(site) not in pending and differences:
            missing[_LIST] = f"{zoo_cfg_path(site)} differs from the parameters in {', '.join(differences)}"
        return missing

    def _ran_alone(self, member: HostParameters) -> bool:
        return f"zoo.cfg: server.{member.myid}" in found_on(self.site, member.name)

    def can_spare(self, host: str, *, starts: bool = False) -> CheckOutcome:
        """Check that the other members keep their quorum and their data while `host` is stopped or started.

        `starts`: the member will run afterwards, so its vote must not pass over the data of another one.
        """
        ensemble = ensemble_of(self.site, self._read_running_members(), host if starts else "")
        if host not in self._members:
            return ensemble.can_spare_former(host)
        spared = ensemble.can_spare(host)
        if spared.holds and starts and not (kept := keeps_data(ensemble, host)).holds:
            return kept
        return spared

    def _can_restart(self, host: str) -> CheckOutcome:
        """Check `can_spare`, and that the new process will get its connections to the other members."""
        spared = self.can_spare(host, starts=True)
        if spared.holds and not (rejoins := can_rejoin(self.site, host, self.afresh)).holds:
            return rejoins
        return spared

    @property
    def _members(self) -> Mapping[str, HostParameters]:
        return {host.name: host for host in self.site.having("zookeeper")}

    def _read_running_members(self) -> dict[str, RunningMember]:
        with self.afresh(self.site) as cluster:
            running = running_members(self.site, cluster.hosts)
        return {host: member.as_reported(self.site, self._members[host]) for host, member in running.items()}
