"""What `Runbook` refuses before it reads a host."""

from __future__ import annotations

import json

import pytest

from runbook import File, Runbook
from runbook.errors import ParameterError

STEP = File("/etc/motd", "hello")


@pytest.fixture
def site_file(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    host = {"name": "node1", "address": "127.0.0.1", "roles": ["docker"], "ssh": {"port": 1}}
    (tmp_path / "mine.yml").write_text(json.dumps({"name": "mine", "hosts": [host]}))
    return tmp_path / "mine.yml"


@pytest.mark.parametrize(
    ("call", "message"),
    [
        (lambda run: run.apply("uptime"), "expected a step, got str"),
        (lambda run: run.apply([STEP, None]), "expected a step, got NoneType"),
        (lambda run: run.apply([File]), "expected a step"),
        (lambda run: run.apply(STEP, hosts="mesos_slaves"), "neither a host nor a role"),
        (lambda run: run.rolling(STEP, until=" "), "expected a command"),
    ],
)
def test_a_bad_call_is_refused(site_file, call, message):
    run = Runbook.open(site_file)
    try:
        with pytest.raises(ParameterError, match=message):
            call(run)
    finally:
        run.close()


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"plan": "last"}, "plan: needs mode apply"),
        ({"mode": "apply", "plan": 4711}, "expected the record of a plan"),
        ({"mode": "apply", "plan": "last"}, "has no plan"),
        ({"approve": True}, "expected the names of gates"),
    ],
)
def test_bad_approvals_leave_no_record(site_file, options, message):
    with pytest.raises(ParameterError, match=message):
        Runbook.open(site_file, **options)

    assert not (site_file.parent / "outputs").exists()
