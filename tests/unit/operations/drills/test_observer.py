"""The observer of a drill finds Marathon's leader, however that announces itself."""

from pathlib import Path

import pytest

from runbook._util.concurrency import poll
from runbook.operations.drills import observer
from runbook.services.marathon.client import Marathon
from runbook.site import Site

PARAMETERS = """\
name: test
zookeeper: {allow_even: true}
mesos: {master: {allow_even: true}}
hosts:
  - {name: node1, address: 198.51.100.1, roles: [zookeeper, mesos_master, mesos_slave, marathon, docker]}
  - {name: node2, address: 198.51.100.2, roles: [marathon]}
"""
ALIASES = {"two.test:8080": "198.51.100.2:8080"}


@pytest.mark.parametrize(
    ("announced", "host"), [("198.51.100.2", "node2"), ("two.test", "node2"), ("unknown.test", None)]
)
def test_the_leader_is_found_by_its_machine(monkeypatch, announced, host):
    monkeypatch.setattr(observer, "DAEMON_ROLES", ("marathon",))
    monkeypatch.setattr(Marathon, "leader", lambda _: f"{announced}:8080")
    watching = observer.Observer(Site.parse(PARAMETERS, Path("site.yml")), ALIASES)
    with watching.running():
        assert poll(lambda: watching.samples["marathon"], seconds=10, interval=0.01)
    assert watching.leader("marathon") == host
