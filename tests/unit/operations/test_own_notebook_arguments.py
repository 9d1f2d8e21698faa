"""What `Runbook` and the parameter `plan` refuse before a host is read."""

import json

import pytest

from runbook import File, Operation, Runbook, section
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


class Tidy(Operation):
    number, title, takes_lock = "tidy", "Tidy", False

    def configure(self, **given):
        self.arguments = given

    @section("1", "Ask")
    def ask_first(self):
        self.ask("tidy", "files are lost")


def make_plan(site_file, **arguments):
    operation = Tidy.open(site_file, **arguments)
    operation.ask_first()
    return operation.finish().directory


def test_a_program_applies_its_plan(site_file):
    arguments = {"paths": (site_file, "b")}
    operation = Tidy.open(site_file, "apply", plan=make_plan(site_file, **arguments), **arguments)
    operation.ask_first()
    assert not operation.finish().outcome.is_failure


@pytest.mark.parametrize(
    ("planned", "applied"), [({"only": "a"}, {}), ({}, {"command": "reboot"}), ({"only": "a"}, {"only": "b"})]
)
def test_a_program_cannot_apply_a_plan_with_other_arguments(site_file, planned, applied):
    plan = make_plan(site_file, **planned)
    with pytest.raises(ParameterError, match="was made with"):
        Tidy.open(site_file, "apply", plan=plan, **applied)


def test_the_record_has_no_password_of_a_program(site_file):
    assert "Zq8vLkp3" not in (make_plan(site_file, password="Zq8vLkp3") / "journal.jsonl").read_text()
