"""Faults that show only at the next start: closed peer ports (subject `ports`), and a missing image (`image`)."""

from collections.abc import Callable, Sequence
from typing import Any

import pytest

from runbook.engine.checks import CheckOutcome
from runbook.errors import EndpointTimeout
from runbook.services.marathon.apps import next_start
from runbook.services.registry.client import Registry
from runbook.services.zookeeper import guard

from . import network
from .model import address_of
from .moves import Incident, Setup
from .parameters import REGISTRY_PORT, Parameters, nodes
from .seams import World

_IMAGE = f"{address_of('node1')}:{REGISTRY_PORT}/web:1"
PULLED = {"container": {"type": "DOCKER", "docker": {"image": _IMAGE, "forcePullImage": True}}}
"""What makes /web depend on the registry."""


def setup(choose: Callable[[Sequence[Any]], Any], trap: str) -> Setup:
    if trap == "ports":
        return Setup("1", choose([Parameters(), Parameters(zookeepers="12345")]), trap=trap)
    return Setup(choose(["3", "drain"]), Parameters(marathons="1", registry="1"), web=choose([1, 2, 3]), trap=trap)


def incident(choose: Callable[[Sequence[Any]], Any], drawn: Setup) -> Incident:
    """Return the trap of a scenario, or its repair."""
    if choose(range(4)) == 3:
        return Incident("repair")
    if drawn.trap == "ports":
        return Incident("close", choose(nodes(drawn.parameters.zookeepers)), number=choose([3888, 2888]))
    return Incident("untag")


def install(patch: pytest.MonkeyPatch) -> None:
    def find_digest(registry: Registry, repository: str, reference: str) -> str | None:
        cluster = World.process.cluster
        try:
            network.connect(cluster, address_of("node1"), REGISTRY_PORT)
        except TimeoutError as error:
            raise EndpointTimeout("the registry does not answer") from error
        return f"sha256:{'0' * 64}" if cluster.has_image else None

    patch.setattr(Registry, "find_digest", find_digest)


def no_port_is_tried(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(guard, "can_rejoin", lambda site, host, hosts: CheckOutcome(True, "enough members are in sync"))


def no_image_is_sought(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(next_start, "needs_registry", lambda site, app: False)
