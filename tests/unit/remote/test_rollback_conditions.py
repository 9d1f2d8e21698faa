"""What a rolling change asks before a rollback, and what it reports afterwards."""

from __future__ import annotations

import pytest

from runbook.errors import ApplyFailed, CheckFailed
from runbook.remote.checks import CheckOutcome
from tests.unit.remote.test_rollback import Shop, shop  # noqa: F401

# ruff: noqa: F811

HOSTS = 2


def spared_only_with_good_settings(shop: Shop):
    """Return a check that fails after the restart of a host, as if a second member had gone down meanwhile."""
    return lambda host: CheckOutcome(shop.running(host) == "good", "a second member is down")


def test_a_daemon_that_runs_is_not_ended_while_the_cluster_needs_it(shop: Shop) -> None:
    before = spared_only_with_good_settings(shop)
    with pytest.raises(CheckFailed, match=r"the rollback failed: .*the cluster can do without node1") as failure:
        shop.hosts.rolling(shop.steps("hangs"), until=shop.works, before=before, patience=0.0)
    assert (shop.running("node1"), shop.path("node1").read_text()) == ("hangs", "good")
    assert "--resume" in failure.value.hint


def test_a_daemon_that_has_exited_is_started_although_the_cluster_can_spare_none(shop: Shop) -> None:
    before = spared_only_with_good_settings(shop)
    with pytest.raises(ApplyFailed, match="runs again, and is well"):
        shop.hosts.rolling(shop.steps("exits"), until=shop.works, before=before, patience=0.0)
    assert shop.running("node1") == "good"
