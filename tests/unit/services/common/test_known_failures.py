"""Known failures: selected by key, and shown without secrets."""

from __future__ import annotations

import re

import pytest

from runbook.services.common.known_failures import FailureKey, KnownFailure, find_failures, select

TAKEN = KnownFailure("any words", re.compile("in use"), "cause", "hint", "source", key=FailureKey.PORT_TAKEN)
OTHER = KnownFailure("port_taken", re.compile("other"), "cause", "hint", "source")


def test_the_key_selects_and_not_the_name() -> None:
    assert select((OTHER, TAKEN), FailureKey.PORT_TAKEN) == (TAKEN,)


def test_a_key_that_selects_nothing_is_an_error() -> None:
    with pytest.raises(KeyError, match="disk_nearly_full"):
        select((TAKEN,), FailureKey.PORT_TAKEN, FailureKey.DISK_NEARLY_FULL)


def test_the_evidence_is_masked() -> None:
    (logged,) = find_failures(["docker run -e KEY=heron -p 80:80: in use"], [TAKEN])
    assert logged.finding("node1").evidence == "docker run -e KEY=*** -p 80:80: in use"
