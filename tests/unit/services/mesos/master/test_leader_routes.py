"""A leader is not restarted while its successor would lack a connection."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from runbook.cluster.cluster import reading_over
from runbook.hosts.facts import Unknown
from runbook.hosts.facts.reaching import ConnectionFault
from runbook.services.marathon import guards as marathon
from runbook.services.marathon.questions import marathon_instances
from runbook.services.mesos.master import guards as masters
from runbook.services.mesos.model import ClusterState
from runbook.services.mesos.questions import leader_state, master_ensemble
from runbook.site import Site
from tests.support.models.host import ModelHost

SITE = Site.parse(
    """
    name: x
    hosts:
      - {name: node1, address: 192.0.2.1, roles: [zookeeper, mesos_master, marathon]}
      - {name: node2, address: 192.0.2.2, roles: [zookeeper, mesos_master, marathon]}
      - {name: node3, address: 192.0.2.3, roles: [zookeeper, mesos_master, marathon]}
      - {name: node4, address: 192.0.2.4, roles: [mesos_slave, docker]}
      - {name: node5, address: 192.0.2.5, roles: [mesos_slave, docker]}
      - {name: node6, address: 192.0.2.6, roles: [mesos_slave, docker]}
    marathon: {libprocess_port: 9090}
    """,
    Path("x.yml"),
)
SLAVES = [
    {"id": f"S{number}", "hostname": f"node{number}", "pid": f"slave(1)@192.0.2.{number}:5055", "active": number != 5}
    for number in (4, 5, 6)
]


@pytest.mark.parametrize(
    ("guard", "restarted", "blocked", "is_allowed"),
    [
        (masters, "node1", ("node2", "node4", 5055), False),
        (masters, "node1", ("node4", "node3", 8150), False),
        (masters, "node1", ("node2", "node3", 9090), False),
        (masters, "node1", ("node2", "node6", 5055), True),  # that host is down
        (masters, "node1", ("node2", "node5", 5055), True),  # that slave is gone already
        (masters, "node2", ("node2", "node4", 5055), True),  # the leader stays
        (marathon, "node1", ("node1", "node2", 9090), False),
        (marathon, "node1", ("node1", "node4", 5055), True),
    ],
)
def test_the_routes_of_a_new_leader_are_tried(monkeypatch, guard, restarted, blocked, is_allowed):
    def read(name):
        def connect(fact):
            return "No route to host" if (name, SITE.names[fact.address], fact.port) == blocked else None

        return ModelHost(name, given={ConnectionFault: Unknown("no login") if name == "node6" else connect}).facts()

    led = SimpleNamespace(answering=dict.fromkeys(("node1", "node2", "node3")), leader="node1")
    for question in (master_ensemble, marathon_instances):
        monkeypatch.setattr(question, "ask", lambda *_, **__: led)
    monkeypatch.setattr(leader_state, "ask", lambda *_: ClusterState.of({"slaves": SLAVES}))
    afresh = reading_over(SimpleNamespace(site=SITE, reading=read))
    assert guard.can_rejoin(SITE, restarted, afresh).holds == is_allowed
