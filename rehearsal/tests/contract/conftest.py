"""The fixtures of the contract tests."""

from rehearsal_support.contract_fixtures import (
    cluster,
    contract,
    marathon,
    marathons,
    mesos,
    without_mesos,
    workload,
    zookeeper_for_doubles,
)

__all__ = [
    "cluster",
    "contract",
    "marathon",
    "marathons",
    "mesos",
    "without_mesos",
    "workload",
    "zookeeper_for_doubles",
]
