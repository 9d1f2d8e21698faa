"""Adapters for `runbook.services.docker` of the first release."""

from __future__ import annotations

import warnings
from collections.abc import Sequence

from runbook.errors import StepFailed
from runbook.facts import Found, Unknown
from runbook.facts.containers import ContainerLog
from runbook.remote.engine.step import Step
from runbook.remote.hosts import Hosts
from runbook.remote.results import ApplyResult
from runbook.services.docker.steps import apply_with_restarts


def logs(hosts: Hosts, host: str, container_id: str, lines: int = 20) -> str:
    """Return the last lines of a container's output. Raises StepFailed, and HostUnreachable."""
    answer = hosts.reading(host)[ContainerLog(container_id, int(lines))]
    if isinstance(answer, Found):
        return "".join(f"{line}\n" for line in answer.value.lines)
    if isinstance(answer, Unknown) and answer.error is not None:
        raise answer.error
    reason = answer.cause if isinstance(answer, Unknown) else f"No such container: {container_id}"
    raise StepFailed(f"{host}: docker logs {container_id[:12]}: {reason}", "list the containers: docker ps -a")


def restart_gently(hosts: Hosts, steps: Sequence[Step] | Step, name: str = "", deadline: float = 0.0) -> ApplyResult:
    """Apply steps that may restart Docker. `deadline` no longer applies: time limits now bound silence, not work."""
    if deadline:
        warnings.warn("the argument deadline of restart_gently has no effect: remove it", UserWarning, stacklevel=2)
    return apply_with_restarts(hosts, (steps,) if isinstance(steps, Step) else tuple(steps), name)
