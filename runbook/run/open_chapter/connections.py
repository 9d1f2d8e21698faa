"""Build the `Hosts` of a chapter, with the approvals and limits of its run."""

from dataclasses import replace

from runbook import own
from runbook.engine.gates.approval import Approval
from runbook.engine.guarding import daemon_support, scheduler_of
from runbook.engine.hosts import Hosts
from runbook.engine.modes import Mode, Status
from runbook.engine.targets import Targets
from runbook.engine.undo.undo_log import UndoLog
from runbook.hosts.facts import HostFacts, Unknown
from runbook.hosts.facts.contained import contained_processes
from runbook.hosts.facts.daemons import own_processes
from runbook.hosts.facts.system import SupportLevel
from runbook.records import record
from runbook.run.kernels import stopping
from runbook.run.launcher import Launcher
from runbook.run.supervision import Terms
from runbook.secrets import mask
from runbook.site import Site
from runbook.site.roles import CLUSTER_ROLES, ROLES
lazy from runbook.records.approvals import SecondApproval
lazy from runbook.run.chapter import Chapter


def hosts_for(chapter: Chapter, site: Site, targets: Targets, terms: Terms, launcher: Launcher) -> Hosts:
    """Return the hosts of `site` for a chapter's steps. Each is connected when it is first used."""
    hosts = Hosts.of(site, mode=chapter.mode, yes=chapter.yes)
    read_only, incomparable = hosts.targets.read_only, {}
    if read_only and chapter.mode is Mode.VERIFY and not chapter.is_operation:
        incomparable = find_incomparable(hosts)
        read_only = frozenset(incomparable)
    if chapter.mode is Mode.PLAN and launcher.is_rollout and not own.is_shipped(type(chapter)):
        _expect_earlier_chapters(hosts, chapter)
    return replace(
        hosts,
        record=chapter.directory.name,
        approval=_build_approval(chapter, hosts, terms, launcher),
        targets=replace(targets, read_only=read_only, incomparable=incomparable),
        refuses_read_only=chapter.is_operation,  # an operation must not do a part of its work
        choices=chapter.choices,
        rolls_back=terms.rolls_back,
        undo=UndoLog(lambda: record.history_of(chapter.directory).undo_log, announces=True),
        is_stopping=stopping.is_requested,
    )


def _expect_earlier_chapters(hosts: Hosts, chapter: Chapter) -> None:
    """Let the plan of a user's chapter, which runs alone, count on the changes that its rollout has shown so far."""
    for section in record.history_of(chapter.directory).sections:
        for step in section.steps:
            if step.status == Status.WOULD_CHANGE:
                hosts.expect_change(step.host, step.step, step.touches)


def _build_approval(chapter: Chapter, hosts: Hosts, terms: Terms, launcher: Launcher) -> Approval:
    """Return the hosts' `Approval` with this run's consent, terminal, task counter and any second approver."""
    approval = replace(
        hosts.approval,
        consent=replace(terms.consent, reason=terms.consent.reason or chapter.reason),
        has_parameters=launcher.is_batch and not launcher.is_rollout,
        terminal=launcher.find_terminal(terms),
        count_tasks=lambda: scheduler_of(hosts).count_tasks(),
    )
    if chapter.site.allowed_signers is None:
        return approval
    return replace(approval, second=SecondApproval(chapter.directory, chapter.site.allowed_signers))


def find_incomparable(hosts: Hosts) -> dict[str, str]:
    """Read the read-only hosts, and return the reason for each one whose daemons no step can describe."""
    answers = hosts.only(*hosts.targets.read_only).examine(lambda host: _find_obstacle(hosts.site, host))
    reasons = {name: answer.cause if isinstance(answer, Unknown) else answer for name, answer in answers.items()}
    return {name: f"{name} is read-only, and cannot be compared: {mask(why)}" for name, why in reasons.items() if why}


def _find_obstacle(site: Site, host: HostFacts) -> str:
    """Return why a host cannot be compared; empty if it can. Raises FactUnknown."""
    parameters = site.host(host.name)
    support = daemon_support(site, parameters, host)
    if support.level < SupportLevel.CHANGE:
        return support.cause
    for role in filter(CLUSTER_ROLES.__contains__, parameters.roles):
        if not own_processes(host, role) and contained_processes(host, *ROLES[role].process_patterns):
            return f"{ROLES[role].unit} runs in a container"
    return ""
