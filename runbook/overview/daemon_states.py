"""The state of each daemon, from its own report or from the error of asking it. For `status` and the board."""

from runbook.errors import NotReady, RunbookError
from runbook.services.marathon.client import InstanceView, may_serve
from runbook.services.mesos.election import MasterView
from runbook.services.mesos.model import SlaveRecord

UNKNOWN = "unknown"
"""The daemon could not be asked, and may serve others: a time-out, no route, a certificate, wrong credentials."""
SILENT = "no answer"
"""The daemon does not serve: its port refuses connections, or it reports a failure."""


def failure_state(error: RunbookError) -> str:
    """Return the state of a daemon whose request ended with `error`: `unknown`, `not serving` or `no answer`."""
    if isinstance(error, NotReady):
        return "not serving"
    return UNKNOWN if may_serve(error) else SILENT


def master_state(view: MasterView | RunbookError) -> str:
    """Return the state of a Mesos master. Only `leader` and `standby` are healthy."""
    if not isinstance(view, MasterView):
        return failure_state(view)
    if view.elected:
        return "leader" if view.recovered else "recovering"
    return "standby" if view.leader else "knows no leader"


def instance_state(view: InstanceView) -> str:
    """Return the state of an instance of Marathon. Only `leader` and `standby` are healthy."""
    if view.problem:
        return UNKNOWN if view.silent else SILENT
    if not view.leader or (view.leader == view.address and view.elected is False):
        return "knows no leader"
    return "leader" if view.leader == view.address else "standby"


def slave_state(slave: SlaveRecord) -> str:
    if slave.deactivated:
        return "deactivated"
    return "active" if slave.active else "inactive"
