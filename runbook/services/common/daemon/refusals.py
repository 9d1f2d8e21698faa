"""Refuse the settings of a master, a slave or Marathon before any host of its role is changed."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from difflib import get_close_matches

from runbook.engine.change import Change
from runbook.engine.hosts import Hosts
from runbook.engine.step import FactStep
from runbook.errors import StepFailed
from runbook.hosts.facts import HostFacts, Unknown
from runbook.services.common.daemon.costs import refuse_identity_changes
from runbook.services.common.daemon.desired import seen_from
from runbook.services.common.daemon.flag_source import Edit, FlagSource, is_variable
from runbook.services.common.daemon.flags import Flags
from runbook.services.common.daemon.settings import Setting
from runbook.services.common.daemon.writing import (
    edits_for,
    settings_to_write,
)
from runbook.services.common.daemon.znodes import refusal_of_cluster
from runbook.site import HostParameters, Role
from runbook.site.roles import ROLES
from runbook.steps.units import ReportOnlyStep


@dataclass(frozen=True)
class RefusedSettings(ReportOnlyStep):
    """Settings that are unknown, or cannot be put in force. The step fails, so that those after it are skipped."""

    unit: str
    message: str
    hint: str

    @classmethod
    def because(cls, unit: str, error: StepFailed) -> RefusedSettings:
        return cls(unit, error.message, error.hint or "")

    @property
    def label(self) -> str:
        return f"settings of {self.unit}"

    def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        raise StepFailed(self.message, self.hint)


def steps_by_host(
    source: FlagSource,
    hosts: Hosts,
    steps: Callable[[HostParameters, Flags], Sequence[FactStep]],
    others: Mapping[Role, FlagSource] | None = None,
) -> Callable[[HostParameters], Sequence[FactStep]]:
    """Read a daemon on all `hosts` once. Return a function that gives a host's `steps`, or its refusal.

    `others`: the daemons of other roles that share a znode with it.
    """
    read = Flags.ask(source, hosts)
    refused = refusals(hosts, read, others or {})

    def of_host(host: HostParameters) -> Sequence[FactStep]:
        flags = seen_from(hosts.site, host, read[host.name])
        return unless_refused(flags, lambda: steps(host, flags), refused.get(host.name))

    return of_host


def unless_refused(
    flags: Flags, steps: Callable[[], Sequence[FactStep]], refusal: StepFailed | None = None
) -> tuple[FactStep, ...]:
    """Return `steps`; or only `RefusedSettings` if the daemon is unknown, there is a `refusal`, or they raise one."""
    try:
        flags.require_known()
        if refusal:
            raise refusal
        return tuple(steps())
    except StepFailed as error:
        return (RefusedSettings.because(flags.source.unit, error),)


def refusals(hosts: Hosts, daemons: Mapping[str, Flags], others: Mapping[Role, FlagSource]) -> dict[str, StepFailed]:
    """Return why daemons must not be changed, by host name. This may query the hosts and ZooKeeper.

    A declared flag that one host refuses stops all hosts; a move to another znode stops those whose daemon is down.
    """
    read = [host for host in hosts.selected() if host.name in daemons and not daemons[host.name].launch.problem]
    seen = {host.name: seen_from(hosts.site, host, daemons[host.name]) for host in read}
    if declaring := [name for name, flags in seen.items() if flags.declared]:
        answers = hosts.only(*declaring).examine(lambda facts: _find_declared_refusal(facts, seen))
        for name, answer in answers.items():
            error = StepFailed(str(answer), "check that it answers over SSH") if isinstance(answer, Unknown) else answer
            if error is not None:
                return dict.fromkeys(daemons, StepFailed(f"{error.message} (found on {name})", error.hint))
    znode_refusal = refusal_of_cluster(hosts, daemons, others)
    return {name: znode_refusal for name, flags in daemons.items() if znode_refusal and flags.launch.process is None}


def _find_declared_refusal(host: HostFacts, daemons: Mapping[str, Flags]) -> StepFailed | None:
    """Return the error if the declared settings cannot be put in force on a host."""
    flags = daemons[host.name]
    try:
        new = _select_new_flags(flags)
        is_switch = flags.source.switches(host, flags.launch) if new else {}
        if is_switch is not None:
            _require_accepted(new, is_switch, flags, host)
        edits = edits_for(flags.declared, flags)
        if not flags.running and ROLES[flags.source.role].has_leader:  # then they share one state
            _require_identity_of_others(edits, flags, daemons)
        if is_switch is None and flags.launch.process:
            message = f"could not ask {flags.source.unit} for its flags: it is not on the PATH"
            return StepFailed(message, "add a link to its program in /usr/sbin")
    except StepFailed as error:
        return error
    return None


def _select_new_flags(flags: Flags) -> dict[str, Setting]:
    """Return the declared flags, without variables and removals, whose value the process does not have yet."""
    return {
        name: setting
        for name, setting in flags.declared.items()
        if setting and not is_variable(name) and flags.running_value(name) != setting.value
    }


def _require_accepted(new: Mapping[str, Setting], known: Mapping[str, bool], flags: Flags, host: HostFacts) -> None:
    """Raise StepFailed unless the installed program has each flag, and can load its value."""
    source = flags.source
    for name, setting in new.items():
        _require_flag(name, setting, known, source.unit)
        if known[name]:  # a switch has no value
            continue
        if cause := source.objection(host, flags.launch, name, setting.value):
            raise StepFailed(
                f"{setting.origin}: {source.unit} would not start: {cause}", "correct that value in the parameters"
            )


def _require_identity_of_others(edits: Sequence[Edit], flags: Flags, daemons: Mapping[str, Flags]) -> None:
    """Raise StepFailed if `edits` give a new or stopped daemon another identity flag than the running ones have.

    It joins their election, and shares their state.
    """
    names = {edit.name for edit in edits if flags.source.holds_state(edit.name)}
    for other in daemons.values():
        if other.running:
            refuse_identity_changes(settings_to_write(other, edits, names))


def _require_flag(name: str, setting: Setting, known: Mapping[str, bool], unit: str) -> None:
    """Raise StepFailed if `known` lacks the flag, or if the value does not fit its being a switch or not."""
    if name not in known:
        hint = "remove it; declare a flag of a later version after the upgrade"
        if similar := get_close_matches(name, known, 1, cutoff=0.85):  # a less similar flag means something else
            hint = f"did you mean {similar[0]}? Otherwise {hint}"
        raise StepFailed(f"{setting.origin}: the installed {unit} has no flag --{name}, and would not start", hint)
    if known[name] != (setting.value in ("true", "false")):
        kind, hint = ("a switch", "write true or false") if known[name] else ("not a switch", "give it a value")
        raise StepFailed(f"{setting.origin}: --{name} of {unit} is {kind}", hint)
