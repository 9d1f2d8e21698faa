"""The masters of Mesos, each with its quorum or its error."""

from collections.abc import Sequence
from datetime import UTC, datetime

from runbook.errors import EndpointTimeout, EndpointUnreachable, RunbookError
from runbook.services.mesos.election import Election, MasterRecord, MasterView
from runbook.services.mesos.ensemble import MasterEnsemble


def failure(kind: type[RunbookError], cause: OSError) -> RunbookError:
    error = kind(str(cause))
    error.__cause__ = cause
    return error


REFUSED = failure(EndpointUnreachable, ConnectionRefusedError("refused"))
SILENT = failure(EndpointTimeout, TimeoutError("timed out"))


def address(number: int) -> str:
    return f"10.0.0.{number}:5050"


def masters(*states: int | RunbookError, quorum: int = 2, replicas: Sequence[int] | None = None) -> MasterEnsemble:
    """node1, node2, …, each with the quorum with which it runs or with its error. The first replica is elected."""
    if replicas is None:
        replicas = [number for number, state in enumerate(states, start=1) if isinstance(state, int)]
    views: dict[str, MasterView | RunbookError] = {}
    for number, state in enumerate(states, start=1):
        if isinstance(state, int):
            elected = datetime.now(UTC) if number == replicas[0] else None
            view = MasterView(address(number), "0.28.0", address(replicas[0]), elected, state, bool(elected), None)
        views[f"node{number}"] = view if isinstance(state, int) else state
    records = tuple(
        MasterRecord(position, address(number), address(number)) for position, number in enumerate(replicas)
    )
    addresses = {name: address(number) for number, name in enumerate(views, start=1)}
    return MasterEnsemble(views, Election(records, tuple(map(address, replicas))), addresses, quorum)
