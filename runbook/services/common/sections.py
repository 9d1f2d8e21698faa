"""Sections that cannot do their work: a service is silent, a host is left out, or it does not run systemd."""

from collections.abc import Callable
from functools import partial

import pandas as pd

from runbook._util.wording import first
from runbook.engine.checks import CheckOutcome, CheckResult, check
from runbook.engine.guarding import daemon_support
from runbook.engine.hosts import Hosts
from runbook.engine.modes import NOT_SELECTED, Mode, Status
from runbook.engine.results import ApplyResult, StepResult
from runbook.errors import RunbookError, StepFailed
from runbook.hosts.facts.system import DaemonSupport, SupportLevel
from runbook.views.tables import Table


def record_unavailable(mode: Mode, error: RunbookError) -> str:
    """Record that a section could not read its service, and return `unknown: REASON`. In apply mode, raise `error`."""
    if mode is Mode.APPLY:
        raise error
    check("the service answers", lambda: CheckOutcome.not_evaluated(error.message), mode=mode)
    return f"unknown: {error.message}"


def unavailable(mode: Mode, error: RunbookError) -> Table:
    """Return a table that shows `error`: before the first rollout no service answers. In apply mode, raise it.

    The section counts as not evaluated.
    """
    record_unavailable(mode, error)
    return Table(pd.DataFrame({"not available": [error.message]}))


def if_available(mode: Mode, make: Callable[[], Table]) -> Table:
    """Return the table that `make` creates. Errors are handled by `unavailable`."""
    try:
        return make()
    except RunbookError as error:
        return unavailable(mode, error)


def selected_for(claim: str, hosts: Hosts) -> Hosts:
    """Return the hosts that this run may change, and record `claim` as not evaluated for the others.

    This is for claims about settings, which the other hosts cannot have yet. The scope of the record names the
    read-only hosts, so they get no entry here.
    """
    selected = hosts.selected()
    if others := [host.name for host in hosts.managed() if host not in selected.members]:
        check(f"{claim} on {first(others, 20)}", lambda: CheckOutcome.not_evaluated(NOT_SELECTED), mode=hosts.mode)
    return selected


def check_selected(
    role: str, claim: str, hosts: Hosts, probe: Callable[[Hosts], CheckOutcome], deadline: float
) -> CheckResult:
    """Check a claim such as `offers its resources` for every `role`, such as `slave`, within `selected_for`."""
    selected, name = selected_for(f"the {role} {claim}", hosts), f"every {role} {claim}"
    if not selected:
        return check(name, lambda: CheckOutcome.not_evaluated(f"no {role} is selected", routine=True), mode=hosts.mode)
    if len(selected) < len(hosts):
        name = f"the {role} {claim} on {first([host.name for host in selected], 20)}"
    return check(name, lambda: probe(selected), mode=hosts.mode, deadline=deadline)


def skipped(mode: Mode, host: str, step: str, reason: str, *, routine: bool = False) -> ApplyResult:
    """Record that a step was skipped, and return that as the result of a section."""
    return ApplyResult(step, mode, (StepResult(host, step, Status.SKIPPED, reason, routine=routine).record(),))


def _find_unsupported_hosts(hosts: Hosts) -> dict[str, DaemonSupport]:
    """Return the support level of each host whose daemons cannot be changed. Silent hosts are left out."""
    members = {host.name: host for host in hosts}
    answers = hosts.examine(lambda host: daemon_support(hosts.site, members[host.name], host))
    supports = {name: answer for name, answer in answers.items() if isinstance(answer, DaemonSupport)}
    return {name: support for name, support in supports.items() if support.level < SupportLevel.CHANGE}


def require_systemd(hosts: Hosts, action: str) -> None:
    """Raise StepFailed if one of these hosts is read-only or does not run systemd. `action`: such as `drain`."""
    hosts.require_managed(action)
    for name, support in _find_unsupported_hosts(hosts).items():
        raise StepFailed(f"cannot {action} {name}: {support.cause}", support.hint)


def with_systemd(claim: str, hosts: Hosts) -> Hosts:
    """Return `hosts` without the selected ones that lack systemd, and record `claim` as not evaluated for these."""
    unsupported = _find_unsupported_hosts(hosts.selected())
    for name, support in unsupported.items():
        check(f"{claim} on {name}", partial(CheckOutcome.not_evaluated, support.cause), mode=hosts.mode)
    return hosts.only(*(host.name for host in hosts if host.name not in unsupported))
