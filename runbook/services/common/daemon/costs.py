"""The table of what changing each setting costs, and the functions that add the matching gates to a restart.

A *gate* is an approval that the operator must give before a change is made. Begin with `add_cost_gates`.

| cost of a setting | a restart that changes it |
| --- | --- |
| `RESTART` | needs no gate |
| `LEADER`, or not listed | needs the gate `change-setting` |
| `TASKS` | needs the gate `interrupt-tasks` |
| `IDENTITY` | is refused |

The cost applies to every setting that a restart activates, whoever wrote it. A setting is listed as `RESTART` only if
no value with which the daemon runs ends a task, leaves state behind, or stops a leader from working. The table does not
predict whether a daemon starts.

Sources: Mesos' `src/{master,slave,logging}/flags.cpp`, docs/configuration/ and docs/agent-recovery.md (0.28 to 1.11);
Marathon's `--help` of 1.1.1, its `*Conf.scala` and docs/command-line-flags.md; ZooKeeper's `QuorumPeerConfig` and
Administrator's Guide (3.4 to 3.8); dockerd's reference.
"""

import re
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, replace
from enum import Enum
from fnmatch import fnmatchcase

from runbook.engine.change import Change
from runbook.errors import StepFailed
from runbook.services.common.daemon.settings import SECONDS, SettingChange, SettingStates
from runbook.site.declared import DaemonRole
from runbook.site.declared_rules import SETTING_RULES

UNLISTED = "change-setting"
"""The gate before a restart that changes a setting which is not in the table, or acts only in a leader."""

INTERRUPT = "interrupt-tasks"
"""The gate before a change that ends running tasks."""

ACTIVATE = "activate-foreign-flags"
"""The gate before a start or restart that activates a flag or drop-in which no parameter names."""

DROP = "drop-settings"
"""The gate before a restart after which a daemon lacks a setting that its process has."""


class Cost(Enum):
    """What the change of a setting costs."""

    RESTART = "a restart"
    LEADER = "a risk for the leader"
    TASKS = "running tasks"
    IDENTITY = "the daemon's identity or state"


@dataclass(frozen=True)
class CostRow:
    """Settings whose change has the same cost.

    `names`: separated by blanks; `*` matches any text. `effect`: what happens. `hint`: the way out of a refusal.
    `unless`: whether a change from one value to another costs only the restart.
    """

    cost: Cost
    names: str
    effect: str = ""
    hint: str = ""
    unless: Callable[[str, str], bool] | None = None


def _keeps_all_items(before: str, after: str) -> bool:
    """Return whether the comma-separated list `after` has every item of `before`."""
    return set(before.split(",")) <= set(after.split(","))


def _is_no_shorter(before: str, after: str) -> bool:
    """Return whether the duration `after` is at least as long as `before`; False if either cannot be parsed."""
    old, new = _parse_seconds(before), _parse_seconds(after)
    return old is not None and new is not None and old <= new


def _parse_seconds(duration: str) -> float | None:
    """Return a duration such as `5mins` in seconds; None if it is malformed.

    A number without a unit is in milliseconds, as in Marathon and ZooKeeper.
    """
    amount = re.fullmatch(rf"(\d+(?:\.\d+)?)({'|'.join(SECONDS)})?", duration)
    if amount is None:
        return None
    return float(amount[1]) * SECONDS[amount[2] or "ms"]


_IN_LEADER = "it acts only in a leader, so a wrong value shows only after all standbys have it"
_MESOS_LOGGING = CostRow(Cost.RESTART, "log_dir logging_level logbufsecs quiet external_log_file GLOG_*")

_ZOOKEEPER = (
    CostRow(Cost.RESTART, "tickTime initLimit syncLimit cnxTimeout tcpKeepAlive minSessionTimeout"),
    CostRow(
        Cost.LEADER,
        "maxSessionTimeout",
        "with a shorter time, which is in milliseconds, the leaders of Mesos and Marathon can lose their sessions",
        unless=_is_no_shorter,
    ),
    CostRow(Cost.RESTART, "clientPort maxClientCnxns clientPortListenBacklog globalOutstandingLimit"),
    CostRow(Cost.RESTART, "snapCount preAllocSize autopurge.purgeInterval autopurge.snapRetainCount"),
    CostRow(Cost.RESTART, "4lw.commands.whitelist admin.enableServer fsync.warningthresholdms"),
    CostRow(Cost.LEADER, "leaderServes leader.*", _IN_LEADER),
    CostRow(
        Cost.IDENTITY,
        "dataDir dataLogDir",
        "the member would start without its snapshots or its latest transactions",
        "keep the current value; or stop this member, move version-2 and edit zoo.cfg by hand, and start it again",
    ),
    CostRow(
        Cost.IDENTITY,
        "server.* group.* weight.* peerType dynamicConfigFile electionAlg",
        "the members would disagree about who votes, and how",
        "keep the current value; `runbook operate change_members` adds and removes members",
    ),
)

_MASTER = (
    _MESOS_LOGGING,
    CostRow(Cost.RESTART, "ip hostname port cluster webui_dir zk_session_timeout"),
    CostRow(Cost.RESTART, "max_completed_frameworks max_completed_tasks_per_framework"),
    CostRow(Cost.RESTART, "max_unreachable_tasks_per_framework publish_per_framework_metrics"),
    CostRow(
        Cost.LEADER,
        "registry_fetch_timeout registry_store_timeout slave_removal_rate_limit allocation_interval offer_timeout "
        "framework_sorter user_sorter role_sorter",
        _IN_LEADER,
    ),
    CostRow(Cost.LEADER, "weights", "it acts only in a leader; from Mesos 1.0 on, weights in the registry override it"),
    CostRow(
        Cost.TASKS,
        "authenticate authenticate_frameworks authenticate_slaves authenticators credentials acls roles",
        "a slave or framework that the masters no longer admit loses its tasks",
    ),
    CostRow(
        Cost.IDENTITY,
        "work_dir registry registry_strict",
        "the master would start without the registry of the slaves, or reject those that are not in it",
        "keep the current value; mesos.master.work_dir moves a replica with its content",
    ),
    CostRow(
        Cost.IDENTITY,
        "quorum",
        "masters with different quorums can corrupt the replicated log",
        "keep the current value; `runbook operate change_members` adds and removes masters",
    ),
    CostRow(
        Cost.IDENTITY,
        "zk master_contender master_detector",
        "the master would take part in another election",
        "keep the current value; `runbook operate change_members` changes the members of ZooKeeper",
    ),
)

_SLAVE = (
    _MESOS_LOGGING,
    CostRow(Cost.RESTART, "executor_shutdown_grace_period docker_stop_timeout"),
    CostRow(Cost.RESTART, "gc_delay gc_disk_headroom disk_watch_interval container_disk_watch_interval"),
    CostRow(Cost.RESTART, "docker_remove_delay fetcher_cache_size fetcher_stall_timeout hadoop_home frameworks_home"),
    CostRow(Cost.RESTART, "registration_backoff_factor authentication_backoff_factor zk_session_timeout"),
    CostRow(Cost.RESTART, "max_completed_executors_per_framework oversubscribed_resources_interval"),
    CostRow(
        Cost.TASKS,
        "containerizers",
        "the slave does not recover the tasks of a containerizer that it no longer has",
        unless=_keeps_all_items,
    ),
    CostRow(
        Cost.TASKS,
        "executor_registration_timeout",
        "with a shorter time, the slave ends tasks that are still starting",
        unless=_is_no_shorter,
    ),
    CostRow(
        Cost.TASKS,
        "isolation launcher runtime_dir cgroups_root cgroups_hierarchy systemd_enable_support "
        "image_providers image_provisioner_backend docker_socket docker_mesos_image",
        "the slave may not recover the containers that it started with the old value",
    ),
    CostRow(Cost.TASKS, "recover", "with `cleanup` the slave ends all its executors, and exits"),
    CostRow(
        Cost.TASKS,
        "ip advertise_ip advertise_port ip_discovery_command credential authenticatee",
        "a slave that its executors or the masters no longer recognise loses its tasks",
    ),
    CostRow(
        Cost.IDENTITY,
        "resources attributes hostname port default_role domain",
        "the slave does not start if this differs from its registration",
        "keep the current value; the parameters of mesos.slave change resources and attributes with a new registration",
    ),
    CostRow(
        Cost.IDENTITY,
        "work_dir",
        "the slave would leave its id, its tasks and its persistent volumes behind",
        "keep the current value; or drain the slave, and set mesos.slave.work_dir",
    ),
    CostRow(
        Cost.IDENTITY,
        "master master_detector",
        "the slave would register with other masters",
        "keep the current value; `runbook operate change_members` changes the members of ZooKeeper",
    ),
)

_MARATHON = (
    CostRow(Cost.RESTART, "hostname http_port LIBPROCESS_IP LIBPROCESS_PORT webui_url mesos_leader_ui_url"),
    CostRow(Cost.RESTART, "logging_level tracing metrics metrics_* reporter_graphite reporter_datadog"),
    CostRow(Cost.RESTART, "event_subscriber http_endpoints event_stream_max_outstanding_messages"),
    CostRow(Cost.RESTART, "http_event_callback_slow_consumer_timeout http_max_concurrent_requests http_compression"),
    CostRow(Cost.RESTART, "http_realm leader_proxy_connection_timeout leader_proxy_read_timeout"),
    CostRow(Cost.RESTART, "zk_session_timeout"),
    CostRow(
        Cost.LEADER,
        "launch_tokens launch_token_refresh_interval max_tasks_per_offer max_instances_per_offer "
        "decline_offer_duration offer_matching_timeout min_revive_offers_interval revive_offers_repetitions "
        "reconciliation_initial_delay reconciliation_interval scale_apps_initial_delay scale_apps_interval zk_timeout",
        _IN_LEADER,
    ),
    CostRow(
        Cost.TASKS,
        "task_launch_timeout task_launch_confirm_timeout",
        "with a shorter time, which is in milliseconds, Marathon kills tasks that are still starting",
        unless=_is_no_shorter,
    ),
    CostRow(
        Cost.TASKS,
        "failover_timeout",
        "Mesos ends all tasks of Marathon once it has had no leader for this many seconds",
    ),
    CostRow(
        Cost.IDENTITY,
        "framework_name mesos_role checkpoint mesos_authentication_principal",
        "Marathon is registered with the old value, to which its tasks, reservations and DNS names belong",
        "keep the current value; another one needs a second Marathon with a znode of its own, to which the apps move",
    ),
    CostRow(
        Cost.IDENTITY,
        "zk master internal_store_backend",
        "Marathon would start without its apps, or with other masters",
        "keep the current value; `runbook operate change_members` changes the members of ZooKeeper",
    ),
    CostRow(
        Cost.IDENTITY,
        "ha leader_election_backend",
        "instances that share no election all act as the leader",
        "keep the current value; or stop all instances, and change it by hand",
    ),
)

_DOCKER = (
    CostRow(Cost.RESTART, "debug log-level raw-logs labels log-opts shutdown-timeout metrics-addr"),
    CostRow(Cost.RESTART, "insecure-registries registry-mirrors max-concurrent-downloads max-concurrent-uploads"),
    CostRow(Cost.RESTART, "max-download-attempts"),
    CostRow(Cost.TASKS, "bridge bip fixed-cidr", "containers lose their addresses, also with live-restore"),
    CostRow(
        Cost.IDENTITY,
        "data-root graph storage-driver storage-opts userns-remap config-file",
        "Docker then no longer finds its images and containers",
        "undo that setting; or drain the host, and restart Docker by hand",
    ),
)

COSTS: Mapping[DaemonRole, tuple[CostRow, ...]] = {
    "zookeeper": _ZOOKEEPER,
    "mesos_master": _MASTER,
    "mesos_slave": _SLAVE,
    "marathon": _MARATHON,
    "docker": _DOCKER,
}

_DEFAULTS: Mapping[DaemonRole, Mapping[str, str]] = {
    "zookeeper": {"maxSessionTimeout": "40000"},  # 20 ticks of the usual length
    "mesos_master": {
        "registry": "replicated_log",
        "registry_strict": "false",
        "authenticate": "false",
        "authenticate_frameworks": "false",
        "authenticate_slaves": "false",
        "authenticators": "crammd5",
    },
    "mesos_slave": {
        "containerizers": "mesos",
        "executor_registration_timeout": "1mins",
        "isolation": "posix/cpu,posix/mem",
        "recover": "reconnect",
        "default_role": "*",
        "cgroups_root": "mesos",
        "cgroups_hierarchy": "/sys/fs/cgroup",
        "docker_socket": "/var/run/docker.sock",
        "systemd_enable_support": "true",
    },
    "marathon": {
        "framework_name": "marathon",
        "failover_timeout": "604800",
        "task_launch_timeout": "300000",
        "task_launch_confirm_timeout": "300000",
        "checkpoint": "true",
        "ha": "true",
    },
}
"""Defaults of costly settings. To write one out, or to leave it out, costs only the restart."""


def row_of(role: DaemonRole, name: str) -> CostRow | None:
    """Return the row of a setting; None if the table does not have it."""
    listed = SETTING_RULES[role].normalize(name)
    for row in COSTS[role]:
        if any(fnmatchcase(listed, pattern) for pattern in row.names.split()):
            return row
    return None


def cost_of(role: DaemonRole, name: str) -> Cost | None:
    """Return the cost of changing a setting; None if the table does not have it."""
    row = row_of(role, name)
    return row.cost if row else None


def add_cost_gates(change: Change, settings: SettingStates) -> Change:
    """Return a copy of `change`, a write or a start, with the gate that each changed setting requires.

    Raises StepFailed for `Cost.IDENTITY`. A setting that only may change (`settings.uncertain`) gets a gate instead:
    nothing is refused on suspicion. The caller leaves out a setting only if another guard judges it, such as that of
    the masters' quorum.
    """
    change = with_costs(change, settings.role, settings.changes())
    for name, reason in sorted(settings.uncertain.items()):
        change = _add_row_gate(change, row_of(settings.role, name), f"{name} may change, because {reason}")
    return change


def refuse_identity_changes(settings: SettingStates) -> None:
    """Raise StepFailed if a change would cost the daemon its identity or state."""
    for change in settings.changes():
        _refuse_identity_change(settings.role, change)


def with_costs(restart: Change, role: DaemonRole, changes: Iterable[SettingChange]) -> Change:
    """Return a copy of `restart` with the gate that each of `changes` requires. Raises StepFailed for `IDENTITY`."""
    for change in changes:
        _refuse_identity_change(role, change)
        row = row_of(role, change.name)
        if not _is_harmless(role, row, change):
            restart = _add_row_gate(restart, row, str(change))
    return restart


def _refuse_identity_change(role: DaemonRole, change: SettingChange) -> None:
    """Raise StepFailed if the setting has `Cost.IDENTITY`, unless both values are its default or `unless` holds."""
    row = row_of(role, change.name)
    if row and row.cost is Cost.IDENTITY and not _is_harmless(role, row, change):
        origin = f" ({change.after.origin})" if change.after else ""
        raise StepFailed(f"{change}{origin} is refused: {row.effect}", row.hint)


def _add_row_gate(restart: Change, row: CostRow | None, change: str) -> Change:
    """Return `restart` with the gate for the cost in `row`, if it needs one. A row of None is an unlisted setting.

    `change` describes the changed setting, for the text of the gate.
    """
    if row is None:
        return restart.with_gate(UNLISTED, f"{change}: the runbook does not know what this change costs")
    if row.cost is Cost.RESTART:
        return restart
    gate = INTERRUPT if row.cost is Cost.TASKS else UNLISTED
    return restart.with_gate(gate, f"{change}: {row.effect}")


def _is_harmless(role: DaemonRole, row: CostRow | None, change: SettingChange) -> bool:
    """Return whether a change costs only the restart: both sides are the default, or the row's `unless` exempts it.

    A side that is not set has the default value. If no default is known, the change is not harmless.
    """
    default = _DEFAULTS.get(role, {}).get(SETTING_RULES[role].normalize(change.name))
    before = change.before.value if change.before else default
    after = change.after.value if change.after else default
    if before is None or after is None:
        return False
    if before == after == default:
        return True
    return row is not None and row.unless is not None and row.unless(before, after)


def add_foreign_gate(change: Change, foreign: Iterable[object], consequence: str) -> Change:
    """Return a copy of `change` that lists the `foreign` settings in its diff, and needs `activate-foreign-flags`.

    Foreign settings are those that no parameter names. Without any, `change` is returned as it is.
    """
    lines = "".join(f"+foreign {setting}\n" for setting in foreign)
    if not lines:
        return change
    return replace(change, diff=change.diff + lines).with_gate(ACTIVATE, consequence)


def add_start_gates(
    start: Change, role: DaemonRole, file: str, undeclared: Collection[str], allowed: Collection[str]
) -> Change:
    """Return the `start` of a stopped daemon with the gates of a restart that changes the `undeclared` keys of `file`.

    No process shows which of them the daemon has run with, so each counts as new. One that matches a pattern in
    `allowed` counts only if it can cost tasks or the daemon's state.
    """
    foreign = [name for name in sorted(undeclared) if not any(fnmatchcase(name, pattern) for pattern in allowed)]
    vital = [name for name in undeclared if cost_of(role, name) in (Cost.TASKS, Cost.IDENTITY)]
    uncertain = dict.fromkeys([*foreign, *vital], "no process shows its former value")
    consequence = f"the start may activate {', '.join(foreign)} of {file}, which the parameters neither set nor allow"
    return add_foreign_gate(add_cost_gates(start, SettingStates(role, uncertain=uncertain)), foreign, consequence)
