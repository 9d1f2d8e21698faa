"""The code that is mutated, and the tests that may catch its mutants.

An entry is a module below `runbook/`. Names after it select its classes and functions; a leading `-` leaves one out.
"""

ARITHMETIC = (
    "services/zookeeper/ensemble.py majority can_spare can_spare_former does_without _count_quorum_without",
    "services/zookeeper/ensemble.py _check_group_quorum_without",
    "services/zookeeper/config.py is_quorum",
    "services/zookeeper/data_first.py _is_quorum",
    "services/zookeeper/running.py refuse_split _refuse_unread",
    "services/mesos/ensemble.py is_one_step _check_restart _check_remaining_quorum can_stop _count_other_voters "
    "_check_start _check_master_count can_spare_silent",
    "operations/drain/quorums.py can_do_without",
    "operations/members/transition.py _find_unsafe_ensemble_changes _find_unsafe_master_changes",
    "site/schema.py quorum",
)
"""The functions that count voters, or compare such a count with a quorum."""

AREAS = {
    "quorums": (
        *ARITHMETIC,
        "services/zookeeper/ensemble.py Ensemble presence -table -_build_outcome",
        "services/zookeeper/guard.py",
        "services/zookeeper/data_first.py",
        "services/mesos/ensemble.py MasterEnsemble -table -_tabulate_masters",
        "services/mesos/master/checks.py catching_up find_voting _read_logged_vote _may_be_copying",
        "services/mesos/master/guards.py",
        "services/marathon/instances/checks.py can_spare is_back order",
        "services/marathon/guards.py can_spare",
        "operations/members/masters.py",
        "operations/members/transition.py stages check_id _find_unsafe_changes _find_unsafe_ids",
        "engine/restarting/rolling.py",
    ),
    "rollback": (
        "engine/restarting/rollback.py",
        "engine/restarting/restarts.py",
        "engine/undo/restart_verdict.py",
        "engine/undo/life_cycle.py",
        "engine/undo/reconciling.py",
        "engine/undo/undo_log.py",
        "engine/restarting/untried.py",
        "engine/undo/former_files.py",
    ),
    "limit": ("engine/gates/limit.py", "engine/applying/limited.py", "run/approvals/plan_limit.py"),
    "gates": (
        "engine/gates/approval.py",
        "engine/gates/consent.py",
        "engine/gates/rounds.py",
        "engine/applying/waves.py",
    ),
    "journal": ("records/journal.py", "records/verification.py"),
}

TESTS = (
    "tests/simulation/test_data_first.py",
    "tests/simulation/test_first_rollout.py",
    "tests/simulation/test_histories.py",
    "tests/simulation/test_rollback_*.py",
    "tests/unit/operations/drain/test_command.py",
    "tests/unit/operations/members/test_*.py",
    "tests/unit/operations/test_lost.py",
    "tests/unit/operations/test_parameters.py",
    "tests/unit/records/test_attempts.py",
    "tests/unit/records/test_evidence.py",
    "tests/unit/records/test_journal.py",
    "tests/unit/records/test_upgrade.py",
    "tests/unit/records/test_record.py",
    "tests/unit/records/test_verification*.py",
    "tests/unit/engine/gates/test_*.py",
    "tests/unit/engine/test_hosts.py",
    "tests/unit/engine/undo/test_*.py",
    "tests/unit/engine/restarting/test_restarts.py",
    "tests/unit/engine/restarting/test_rollback*.py",
    "tests/unit/engine/restarting/test_untried.py",
    "tests/unit/engine/applying/test_waves*.py",
    "tests/unit/services/**/test_quorum.py",
    "tests/unit/services/common/daemon/test_containers.py",
    "tests/unit/services/common/rules/test_rules.py",
    "tests/unit/services/marathon/instances/test_checks.py",
    "tests/unit/services/mesos/test_chapter.py",
    "tests/unit/services/mesos/test_checks.py",
    "tests/unit/services/mesos/test_guards.py",
    "tests/unit/services/docker/test_restart.py",
    "tests/unit/services/common/test_deployments.py",
    "tests/unit/services/zookeeper/test_zookeeper.py",
    "tests/unit/services/zookeeper/test_config.py",
    "tests/unit/services/zookeeper/test_guard.py",
    "tests/unit/services/zookeeper/rules/test_load.py",
    "tests/unit/steps/test_api.py",
)
"""Patterns of files. Only those of their tests run that `make test` runs."""
