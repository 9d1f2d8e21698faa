"""Members with data start before empty ones, which could form a quorum that has lost all znodes.

An election prefers the latest epoch, and then the latest transaction, but only among the members that take part in it
(FastLeaderElection.totalOrderPredicate).
"""

from collections.abc import Collection

from runbook.engine.checks import CheckOutcome
from runbook.services.zookeeper.config import VotingRule
from runbook.services.zookeeper.ensemble import Ensemble, EnsembleMember, MemberData

CLAIM = "members with data start first"

_LOSS = "empty members can form a quorum that has lost all znodes"


def keeps_data(ensemble: Ensemble, host: str) -> CheckOutcome:
    """Check that the start of the member on `host` cannot lead to a quorum without the data of another one."""
    outcome = waits_for_none(ensemble, host)
    others = _list_members_with_more_data(ensemble, host)
    if not outcome.holds or not others:
        return outcome
    empty = [voter for voter in ensemble.voters if voter not in others and (voter.host == host or _may_vote(voter))]
    if not _is_quorum(ensemble, empty):
        return outcome
    names = ", ".join(other.host for other in others)
    text = f"{', '.join(member.host for member in empty)} could elect a leader without {names}, which may have data"
    hint = (
        f"repair {names} first (section 1.3): {_LOSS}. If no data is left there, start the member on {host} by hand "
        "(zkServer.sh start)"
    )
    return CheckOutcome(False, text, hint=hint, final=True)


def waits_for_none(ensemble: Ensemble, host: str, starting: Collection[str] = ()) -> CheckOutcome:
    """Check that no stopped voter has data that `host` lacks, except those that a plan is `starting` earlier."""
    stopped = [
        other.host
        for other in _list_members_with_more_data(ensemble, host)
        if other.data is not None and other.votes and not other.runs and other.host not in starting
    ]
    if not stopped:
        return CheckOutcome(True, f"no member must start before {host}")
    names = ", ".join(stopped)
    text = f"{host} lacks the data of {names}, where ZooKeeper does not run: {_LOSS}"
    hint = f"start {names} first: apply chapter 1 there too. To discard that data, move its version-2 aside"
    return CheckOutcome(False, text, hint=hint, final=True)


def _list_members_with_more_data(ensemble: Ensemble, host: str) -> list[EnsembleMember]:
    """Return the members with more or unknown data; none if a quorum serves, or `host` observes or has served."""
    member = ensemble[host]
    own = member.data or MemberData.NONE
    if ensemble.leaders or ensemble.followers or not member.votes or own is MemberData.IN_USE:
        return []
    return [other for other in ensemble.members if other is not member and (other.data is None or other.data > own)]


def _may_vote(member: EnsembleMember) -> bool:
    return member.mode != "standalone" and (member.runs or bool(member.has_process))


def _is_quorum(ensemble: Ensemble, members: Collection[EnsembleMember]) -> bool:
    """Return whether `members` are a majority of the voters, or a quorum of the groups if zoo.cfg has any."""
    if ensemble.config is None:
        return len(members) >= ensemble.majority
    rule = VotingRule.of((voter.myid for voter in ensemble.voters), ensemble.config)
    return rule.is_quorum([member.myid for member in members])
