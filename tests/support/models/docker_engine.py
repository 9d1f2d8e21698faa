"""A host with Docker's package and service, and the steps for them."""

from typing import Any

from runbook.engine.change import Change
from runbook.engine.checks import CheckOutcome
from runbook.engine.modes import Mode
from runbook.engine.step import FactStep
from runbook.services.docker.steps import DockerPackage, DockerService
from tests.support.models.docker import add_container, running_docker, stopped_docker
from tests.support.models.host import STARTED, ModelHost
from tests.support.samples.registry_site import site as registry_site

PACKAGE = DockerPackage("docker-engine", "1.11.2-1.el7.centos")
SERVICE = DockerService(package="docker-engine")
DAEMON = "/usr/bin/docker daemon -H fd://"


def engine(version: str = "1.11.1-1.el7.centos", *, outdated: bool = False, options: str = "") -> ModelHost:
    """A running Docker. `outdated`: the package was installed after it started. `options`: only its unit has them."""
    host = running_docker(DAEMON, next_command=f"{DAEMON} {options}", reports={"Storage Driver": "devicemapper"})
    return host.install("docker-engine", version, int(STARTED + 50) if outdated else 1)


def busy(host: ModelHost) -> ModelHost:
    return add_container(add_container(host, "mysql", "mysql:5.7.13"), "registry", "registry:2.3.0")


def planned(step: FactStep, host: ModelHost) -> Change:
    change = host.plan(step)
    assert change is not None
    return change


class FakeHosts:
    """Hosts of which node1 runs no container. `rolling` checks one host after the other until one has not recovered."""

    mode = Mode.APPLY
    site = registry_site()

    def __init__(self, *names: str) -> None:
        self.names = names
        self.checked: list[tuple[str, bool]] = []

    def __iter__(self) -> Any:
        return iter([host for host in self.site.hosts if host.name in self.names])

    def __len__(self) -> int:
        return len(self.names)

    def only(self, *names: str) -> FakeHosts:
        chosen = type(self)(*names)
        chosen.checked = self.checked
        return chosen

    def model(self, name: str) -> ModelHost:
        return stopped_docker() if name == "node1" else busy(engine())

    def examine(self, read: Any) -> dict[str, Any]:
        return {name: read(self.model(name).facts()) for name in self.names}

    def apply(self, *_: Any) -> list[Any]:
        assert self.names == ("node1",)
        return []

    @property
    def members(self) -> list[Any]:
        return list(self)

    def take_turns(self, steps: Any, turns: Any, *_: Any) -> list[Any]:
        for host in self:
            outcome: CheckOutcome = turns.until[0](host)
            self.checked.append((host.name, outcome.holds))
            if not outcome.holds:
                break
        return []
