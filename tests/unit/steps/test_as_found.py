"""Steps on an adopted host: what they leave alone, and that a later change keeps it."""

from __future__ import annotations

from dataclasses import replace

import pytest

from runbook.errors import StepFailed
from runbook.facts.as_found import AsFound, FirstReading
from runbook.facts.files import LinkStatus
from runbook.remote.engine.change import Change
from runbook.remote.engine.step import Step
from runbook.services.common.daemon.protection import url_file
from runbook.steps import File, Service
from runbook.steps.containers import ServiceContainer
from runbook.steps.units import SafePaths
from tests.support.models.containers import with_containers
from tests.support.models.host import ModelHost


def plan(host: ModelHost, step: Step, as_found: AsFound, *pending: str) -> Change | None:
    state = host.state()
    state.host.as_found = as_found
    return step.plan(state, frozenset(pending))


def adopted(host: ModelHost, step: Step) -> AsFound:
    reading = FirstReading()
    plan(host, step, reading)
    as_found = AsFound(reading.entries)
    assert as_found.entries
    assert plan(host, step, as_found) is None
    return as_found


def test_new_content_keeps_mode_and_owner() -> None:
    host, new = ModelHost().write("/etc/a", "1", mode=0o640, owner="mesos"), File("/etc/a", "2")
    script = new.script(plan(host, new, adopted(host, File("/etc/a", "1"))))
    assert 'chown mesos:root "$t"\nchmod 0640 "$t"' in script


def test_a_private_path_that_was_opened_is_closed_again() -> None:
    host, step = ModelHost().mkdir("/etc/a", 0o750), SafePaths("a", ("/etc/a",))
    as_found = adopted(host, step)
    assert step.script(plan(host.mkdir("/etc/a", 0o755), step, as_found)) == "set -e\nchmod 00750 /etc/a\n"


def test_a_link_stays_but_is_never_written_through() -> None:
    host = ModelHost().write("/etc/a", "1", is_link=True, target="/srv/a")
    host.given[LinkStatus] = host.files["/etc/a"]
    as_found = adopted(host, File("/etc/a", "1"))
    with pytest.raises(StepFailed, match="symbolic link"):
        plan(host, File("/etc/a", "2"), as_found)


def test_a_restart_does_not_enable_a_unit() -> None:
    host = ModelHost().unit("a", 5, enablement="disabled").run(5, "a")
    step = Service("a", restart_if_newer=("/etc/a",))
    assert plan(host, step, adopted(host, step), "/etc/a").actions == ("restart",)


def test_another_url_stays_until_the_members_change() -> None:
    host = ModelHost().write("/etc/zk", "zk://user:violet-crane@zk1:2181/mesos")
    old, new = (url_file("/etc/zk", f"zk://user:violet-crane@{ip}:2181/mesos", "", as_found=True) for ip in "ab")
    as_found = adopted(host, old)
    assert "violet-crane" not in str(as_found)
    assert plan(host, new, as_found).summary == "edit"


def test_a_new_container_keeps_its_policy_and_variables() -> None:
    inspected = {
        "Id": "c1",
        "Name": "/web",
        "Image": "sha256:1",
        "State": {"Running": True},
        "Config": {"Image": "web:1", "Env": ["HOST=hub", "LEVEL=1"]},
        "HostConfig": {"RestartPolicy": {"Name": "unless-stopped"}},
    }
    host = with_containers(inspected, images={"sha256:1": {}}, tagged="sha256:1")
    step = ServiceContainer("web", "web:1", environment={"HOST": "198.51.100.11", "READONLY": "true", "LEVEL": "1"})
    change = plan(host, replace(step, environment={**step.environment, "LEVEL": "2"}), adopted(host, step))
    assert change.diff == "-env LEVEL: 1\n+env LEVEL: 2\n"
    assert change.content.decode().splitlines()[1:-1] == [
        "export HOST=hub",
        "export LEVEL=2",
        "docker create --name web --restart unless-stopped -e LEVEL -e HOST web:1",
    ]
