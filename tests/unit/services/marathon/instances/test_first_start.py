"""When Marathon is known to have never run."""

from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace

import pytest

from runbook.engine.hosts import Hosts
from runbook.services.marathon.instances import steps
from runbook.site import Site
from tests.support.models.daemons import install_marathon, start
from tests.support.models.host import ModelHost

ROLES = "[zookeeper, mesos_master, mesos_slave, docker, marathon]"
HOSTS = ", ".join(f"{{name: node{n}, address: 198.51.100.1{n}, roles: {ROLES}}}" for n in (1, 2, 3))
SITE = Site.parse(f"name: test\nhosts: [{HOSTS}]\n", Path("test.yml"))


@pytest.mark.parametrize("trace", ["", "znode", "process", "earlier start"])
def test_any_trace_of_an_instance_rules_out_a_first_start(monkeypatch: pytest.MonkeyPatch, trace: str) -> None:
    hosts = Hosts.of(SITE)
    models = {host.name: ModelHost(host.name) for host in hosts}
    for model in models.values():
        install_marathon(model)
    last = models[hosts.members[-1].name]
    if trace == "process":
        start(last, "marathon")
    if trace == "earlier start":
        last.unit("marathon", properties={"ExecMainStartTimestampMonotonic": "5000000"})
    zookeeper = SimpleNamespace(exists=lambda path: trace == "znode")
    monkeypatch.setattr(steps, "session_of", lambda site: nullcontext(zookeeper))
    monkeypatch.setattr(Hosts, "reading", lambda self, name: models[name].facts())
    assert steps.no_instance_ran(hosts.only("node1")) is (not trace)
