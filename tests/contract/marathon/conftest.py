"""The Marathon under test: see rehearsal/tests/rehearsal_support/contract_fixtures.py."""

from rehearsal_support.contract_fixtures import contract, marathon, marathons, zookeeper_for_doubles

__all__ = ["contract", "marathon", "marathons", "zookeeper_for_doubles"]
