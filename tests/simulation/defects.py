"""Defects that the product once had or could have, as patches. A search that misses one of them would miss its like."""

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, replace

import pytest

from runbook.engine.applying import waves
from runbook.engine.applying.run import HostRun
from runbook.engine.checks import CheckOutcome
from runbook.engine.gates.limit import HostLimit
from runbook.engine.hosts import Hosts
from runbook.engine.restarting import restarts
from runbook.hosts.presence import Presence
from runbook.operations.backup import mesos, saving
from runbook.operations.backup.undo import Undo
from runbook.operations.drain.plan import DrainPlan
from runbook.operations.drain.surplus import OriginalSizes, Surplus
from runbook.run.resuming.scope import Scope
from runbook.services.common.daemon import writing, znodes
from runbook.services.marathon.apps.deployments import AppStep
from runbook.services.marathon.model import MarathonApp
from runbook.services.mesos.ensemble import MasterEnsemble
from runbook.services.mesos.workload import MesosWorkload
from runbook.services.versions import order
from runbook.services.zookeeper.ensemble import Ensemble

from . import approvers, bad_values, bastion, failing_apps, full_disk, outages, own_apps, search, traps
from .simulation import Patching, simulated


@dataclass(frozen=True)
class Defect:
    """`put_back` patches the product. Scenarios about `subject` can then violate the invariant `violates`.

    `found_by`: the first scenario of seed 1 that does, as `--defects` prints it.
    """

    put_back: Patching
    subject: str
    violates: str
    found_by: int


def _unguarded_deployment(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(AppStep, "guarded", lambda step, change, app, **_: change)
    patch.setattr(AppStep, "preconditions", lambda step, client, change: ())


def _limit_of_the_parameters(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(
        MasterEnsemble,
        "_check_start",
        lambda masters, host: masters._check_master_count(host, masters.quorum, "is stopped"),
    )


def _range_by_numbers(patch: pytest.MonkeyPatch) -> None:
    excludes = Scope.excludes
    patch.setattr(Scope, "excludes", lambda scope, section, after=(): excludes(replace(scope, span=None), section))


def _stale_sizes(patch: pytest.MonkeyPatch) -> None:
    def surplus(sizes: OriginalSizes, app: MarathonApp, tasks_here: int) -> Surplus | None:
        before, now = sizes.sizes[app.id], app.instances
        return Surplus(app.id, before, now) if now > before else None

    requests = DrainPlan.requests
    patch.setattr(OriginalSizes, "surplus", surplus)
    patch.setattr(DrainPlan, "requests", lambda plan: requests(replace(plan, surpluses={})))


def _closed_port(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(MesosWorkload, "empty", lambda workload: CheckOutcome(True, "its port is closed"))


def _approval_by_host(patch: pytest.MonkeyPatch) -> None:
    unapproved = waves.Waves._find_unapproved

    def by_host(self: waves.Waves, run: HostRun) -> Iterator[object]:
        approved = {(item.gate, item.host) for item in self._approved}
        return (item for item in unapproved(self, run) if (item.gate, run.host) not in approved)

    patch.setattr(waves.Waves, "_find_unapproved", by_host)


def _silent_member(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(Ensemble, "presence", lambda members, host: _runs(members[host].runs))


def _silent_master(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(MasterEnsemble, "presence", lambda masters, host: _runs(host in masters.answering))


def _no_earlier_hosts(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(Hosts, "_find_watched_hosts", lambda hosts, steps, deadline: set())


def _no_order(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(order, "_find_hosts_to_upgrade_first", lambda inventory, role, mesos: ())


def _nothing_saved_first(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(Undo, "save", lambda undo, plans, record: False)


def _failure_forgotten(patch: pytest.MonkeyPatch) -> None:
    finish = saving.BackupWriter.finish
    patch.setattr(saving.BackupWriter, "finish", lambda writer, *more: finish(replace(writer, failures={}), *more))


def _any_master_answers(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(mesos, "_require_recovered", lambda leader: None)


def _any_znode(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(znodes, "same_znode", lambda host, url, other: True)


def _only_the_own_process(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(znodes, "_find_first_refusal", lambda site, flags, moves=False: None)


def _no_exclusion(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(writing, "_has_conflicting_flag", lambda desired, flags: False)


def _no_limit(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(HostLimit, "objection", lambda limit, change: "")


def _no_planned_rollback(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(restarts.CallRestarts, "plan_rollbacks", lambda call: [])


def _runs(answers: bool) -> Presence:
    return Presence.PRESENT if answers else Presence.ABSENT


DEFECTS = {
    "only a section guards MySQL's data": Defect(_unguarded_deployment, "6", "data", 2),
    "the limit on masters follows the parameters": Defect(_limit_of_the_parameters, "2", "quorum", 7),
    "--from and --to compare the numbers of sections": Defect(_range_by_numbers, "1", "record", 35),
    "a stale draining.json wins over Marathon": Defect(_stale_sizes, "drain", "tasks", 1),
    "a stopped slave is taken to run no task": Defect(_closed_port, "drain", "record", 8),
    "an approval is kept by gate and host": Defect(_approval_by_host, "3", "tasks", 9),
    "the apply of a plan makes whatever change it finds": Defect(_no_limit, "3", "plan", 14),
    "an app is judged without the others on its directory": Defect(own_apps.judged_alone, "4", "data", 2),
    "tasks of an earlier version count as rolled out": Defect(own_apps.any_task_counts, "4", "record", 13),
    "a worse gate replaces one that needs two persons": Defect(approvers.only_the_worst_gate, "6", "approvers", 2),
    "a silent member counts as stopped": Defect(_silent_member, "1", "quorum", 11),
    "a silent master counts as stopped": Defect(_silent_master, "2", "quorum", 504),
    "another zk_path is written like any setting": Defect(_any_znode, "2", "settings", 1),
    "only a daemon's own process guards its znode": Defect(_only_the_own_process, "123", "settings", 3),
    "--ip is written beside --ip_discovery_command": Defect(_no_exclusion, "2", "settings", 1),
    "a rerun does not look at earlier hosts": Defect(_no_earlier_hosts, "3", "rolling", 135),
    "a slave is upgraded before the masters": Defect(_no_order, "23", "order", 1),
    "a forbidden tunnel is replaced by a direct connection": Defect(bastion.falls_back, "routes", "route", 21),
    "only the first host is locked": Defect(bastion.locks_one_host, "routes", "lock", 1),
    "a value that stops a daemon stays": Defect(bad_values.nothing_is_taken_back, "bad", "rollback", 1),
    "other hosts keep that value": Defect(bad_values.other_hosts_keep_the_value, "bad", "rollback", 2),
    "a kill loses the way back": Defect(bad_values.a_kill_loses_the_way_back, "bad", "rollback", 2),
    "an outage cancels the rollback": Defect(outages.nobody_is_awaited, "outage", "outage", 1),
    "a member is restarted behind closed peer ports": Defect(traps.no_port_is_tried, "ports", "next start", 1),
    "a task is ended although its image is gone": Defect(traps.no_image_is_sought, "image", "next start", 1),
    "a full disk cancels the rollback": Defect(full_disk.no_event_waits, "full", "rollback", 1),
    "changes begin although the disk is full": Defect(full_disk.every_event_waits, "full", "record", 2),
    "a record that cannot be closed is not notified": Defect(full_disk.no_failure_is_sent, "full", "notified", 1),
    "a slave's restart is blamed for every failed task": Defect(failing_apps.blame_every_end, "failing", "blame", 3),
    "Docker is blamed for the tasks of other hosts": Defect(failing_apps.blame_any_host, "failing", "blame", 1),
    "a plan hides the rollback of an earlier run": Defect(_no_planned_rollback, search.HISTORY, "planned", 1),
    "a restore saves nothing first": Defect(_nothing_saved_first, "backup", "restore", 1),
    "a backup with a failed part is called complete": Defect(_failure_forgotten, "backup", "backup", 1),
    "the empty schedule of a restarted master is saved": Defect(_any_master_answers, "backup", "backup", 60),
}


def hunt(defect: Defect, seed: int, limit: int, first: int = 1) -> tuple[int, search.Counterexample | None]:
    """Search the subject of a defect that is put back. Return the number of the last scenario, and what it found.

    A violation counts only if it is of the expected invariant, and if the same scenario passes without the defect.
    """
    for number in range(first, limit + 1):
        with simulated(defect.put_back):
            example = search.scenario(seed, number, Counter(), [defect.subject])
        if example is not None and example.violation.invariant == defect.violates:
            with simulated():
                if search.scenario(seed, number, Counter(), [defect.subject]) is None:
                    return number, example
    return limit, None
