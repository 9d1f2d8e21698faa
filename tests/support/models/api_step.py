"""A service with one value, and the step that sets it."""

from dataclasses import dataclass, field

from runbook.engine.change import Change
from runbook.errors import EndpointUnreachable
from runbook.steps.api import ApiStep


@dataclass
class Service:
    """A service with one value; `drift` replaces it after that many reads, `stuck` ignores changes."""

    value: str = "old"
    reads: int = 0
    drift: dict[int, str] = field(default_factory=dict)
    stuck: bool = False
    silent: bool = False

    def get(self) -> str:
        if self.silent:
            raise EndpointUnreachable("http://127.0.0.1:9: connection refused", "start it")
        self.value = self.drift.get(self.reads, self.value)
        self.reads += 1
        return self.value


@dataclass(frozen=True)
class Value(ApiStep[Service, str]):
    desired: str
    gate: str | None = None

    service = "service"

    @property
    def label(self) -> str:
        return "value"

    def read(self, client: Service) -> str:
        return client.get()

    def plan(self, state: str) -> Change | None:
        if state == self.desired:
            return None
        return Change("replace", f"-{state}\n+{self.desired}\n", gate=self.gate, consequence="others see it")

    def apply(self, client: Service, change: Change) -> None:
        if not client.stuck:
            client.value = self.desired

    def foreseen(self) -> Change | None:
        return Change("create", f"+{self.desired}\n")
