"""The precondition of every restart that can change Marathon's leader: no deployment runs.

Marathon 1.1.1 abdicates when its connection to ZooKeeper drops or the master changes. Its successor can lose count of
a rolling upgrade, which then never ends and keeps the app locked. This module has a request of its own, because the
packages of ZooKeeper and Mesos need it, and Marathon's package builds on that of Mesos.
"""

from collections.abc import Sequence
from dataclasses import replace

from runbook._util.concurrency import run_concurrently
from runbook._util.wording import first
from runbook.engine.change import Change
from runbook.engine.checks import CheckOutcome, Precondition
from runbook.errors import ServiceError
from runbook.hosts.presence import Presence, presence_of
from runbook.hosts.ssh import routes
from runbook.services.common.daemon.protection import Protection
from runbook.services.common.http.client import Timeouts
from runbook.services.common.passwords import rotation_hint
from runbook.site import HostParameters, Site
from runbook.steps.services import interrupts

CLAIM = "no deployment of Marathon runs"
PATIENCE = 120.0
"""Seconds to wait for running deployments."""

_TIMEOUTS = Timeouts(connect=2.0, read=12.0, whole=15.0)
"""A standby waits 10 s for a silent leader."""
_NO_LEADER = CheckOutcome(True, "Marathon has no leader")
_DOWN = CheckOutcome(True, "nothing listens at Marathon's port")


def instance_url(site: Site, host: HostParameters) -> str:
    return f"{'https' if site.marathon.https_port else 'http'}://{host.address}:{site.on(host).marathon.api_port}"


def before_interruption(site: Site, change: Change, former: Site | None = None) -> Sequence[Precondition]:
    """Return the precondition that no deployment runs, if `change` interrupts a daemon of a site with Marathon.

    A rollback does not wait either: its daemon is unwell, which may be the reason why a deployment cannot end.
    `former`: during a rotation, the site with the credentials that the leader may still have.
    """

    def probe() -> CheckOutcome:
        outcome = none_runs(site)
        return none_runs(former) if former and not outcome.evaluated else outcome

    if interrupts(change) and not change.undo.is_rollback and site.having("marathon"):
        return [Precondition(CLAIM, probe, PATIENCE)]
    return []


def none_runs(site: Site) -> CheckOutcome:
    """Check that Marathon lists no deployment, has no leader, or refuses connections. Raises SecretError."""
    routes.use(site)
    outcomes = run_concurrently(lambda host: _check_instance(site, host), site.having("marathon"))
    answered = [outcome for outcome in outcomes if outcome.evaluated and outcome not in (_NO_LEADER, _DOWN)]
    if answered:
        return min(answered, key=lambda outcome: outcome.holds)
    if _NO_LEADER in outcomes:
        return _NO_LEADER
    return next((outcome for outcome in outcomes if not outcome.evaluated), _DOWN)


def _check_instance(site: Site, host: HostParameters) -> CheckOutcome:
    """Check that the Marathon on `host` lists no deployment; not evaluated if it gives no usable answer."""
    url, protection = instance_url(site, host), Protection.of_marathon(site)
    try:
        with protection.endpoint(url, name=f"marathon on {host.name}", timeouts=_TIMEOUTS) as endpoint:
            answer = endpoint.request("GET", "/v2/deployments", expect=range(200, 600))
    except ServiceError as error:
        if presence_of(error) is Presence.ABSENT:
            return _DOWN
        return _build_unknown_outcome(error.message).blaming(host.name)
    if "could not determine the current leader" in answer.text.lower():
        return _NO_LEADER
    if answer.status == 401:
        outcome = _build_unknown_outcome(f"marathon on {host.name} answered 401")
        return replace(outcome, hint=f"check marathon.credentials: {rotation_hint('marathon')}")
    deployments = answer.json_or_none()
    if answer.status != 200 or not isinstance(deployments, list):
        return _build_unknown_outcome(f"marathon on {host.name} answered {answer.status} {answer.excerpt()}")
    if not deployments:
        return CheckOutcome(True, "Marathon lists none")
    running = [f"{', '.join(item.get('affectedApps') or ['no app'])} ({item['id']})" for item in deployments]
    hint = (
        "wait until it ends, because a change of Marathon's leader can leave it stuck. If it cannot end, roll it back "
        "in `runbook board SITE`"
    )
    return CheckOutcome(False, f"Marathon is deploying {first(running, 5)}", hint=hint)


def _build_unknown_outcome(reason: str) -> CheckOutcome:
    hint = "check the network and marathon.credentials; if Marathon hangs, run systemctl stop marathon on its hosts"
    return CheckOutcome(False, f"could not list the deployments: {reason}", hint=hint, evaluated=False)
