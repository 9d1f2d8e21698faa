"""The state of Mesos as the board of 0.3.0 decoded it: ports were text."""

from __future__ import annotations

from typing import Any

import msgspec

from runbook.services.common.http.client import Answer
from runbook.services.mesos import model
from runbook.site.ports import PortRanges


class PortsText(str):
    """Ports as Mesos writes them, `[8401-8599, 8601-9100]`. Today's model can still add and subtract them."""

    @classmethod
    def of(cls, ports: PortRanges) -> PortsText:
        return cls(str(ports).replace(",", ", ") if ports else "")

    @property
    def spans(self) -> tuple[tuple[int, int], ...]:
        return PortRanges.of_mesos(self).spans

    def __or__(self, other: PortRanges) -> PortRanges:
        return PortRanges.of_mesos(self) | other

    def __sub__(self, other: PortRanges) -> PortRanges:
        return PortRanges.of_mesos(self) - other


def decode_state(answer: Answer) -> model.ClusterState:
    state: model.ClusterState = _with_text(model.decode_state(answer))
    return state


def _with_text(value: Any) -> Any:
    """Return a copy of a part of the state, in which all ports are text."""
    match value:
        case PortRanges():
            return PortsText.of(value)
        case list():
            return [_with_text(item) for item in value]
        case dict():
            return {key: _with_text(item) for key, item in value.items()}
        case msgspec.Struct():
            return type(value)(**_with_text(msgspec.structs.asdict(value)))
    return value
