"""Why the next task of an app waits: for the rules, a failed deployment and the board."""

from collections import Counter
from collections.abc import Iterator

from runbook._util.wording import first, plural
from runbook.cluster.causes import Kind, KnownCause
from runbook.services.marathon.apps.capacity import AppPlacement, Shortage, SlaveFit
from runbook.services.marathon.task_failures import BOARD
from runbook.views.findings import Finding

_MATCHER = "Marathon, ResourceMatcher.scala"


def _define_cause(name: str, cause: str, hint: str, source: str = _MATCHER, kind: Kind = Kind.EFFECT) -> KnownCause:
    return KnownCause(f"app.{name}", cause, hint=hint, source=source, command=BOARD, kind=kind)


NO_SLAVE = _define_cause(
    "no-slave",
    "no slave is registered",
    "start the slaves (chapter 3)",
    source="the slaves in the state of the leading master",
)
NO_OFFER = _define_cause(
    "no-offer",
    "Marathon waits for an offer",
    "wait: Mesos may offer it to another framework first, and Marathon declines offers for 2 min at a time",
    kind=Kind.SYMPTOM,
    source="Marathon 1.1.1, --decline_offer_duration",
)
UNDECIDED = _define_cause(
    "fit-unknown",
    "unknown whether an instance fits",
    "compare {app} with the slave's GPUs, fault domain and reservations, and read Marathon's log",
    kind=Kind.SYMPTOM,
)
_BY_SHORTAGE = {
    Shortage.INACTIVE: _define_cause(
        "slave-inactive",
        "the slave that it needs is not active",
        "start the slave, or find out why it is disconnected from the master",
        source="the slaves in the state of the leading master",
    ),
    Shortage.FOREIGN_PORT: _define_cause(
        "port-not-offered",
        "its fixed port is not offered",
        "set hostPort of {app} to 0, which assigns an offered port, or add the port to mesos.slave.ports",
        "d2iq-archive/marathon#3272",
    ),
    Shortage.USED_PORT: _define_cause(
        "port-in-use",
        "another task has its fixed port",
        "set hostPort of {app} to 0: a fixed port allows one instance per host",
        source="Marathon 1.1.1, PortsMatcher.scala",
    ),
    Shortage.ROLES: _define_cause(
        "role-not-offered",
        "no resources are offered for its roles",
        "add a slave for the roles of {app}, or change its acceptedResourceRoles or Marathon's mesos_role",
        "d2iq-archive/marathon#3290",
    ),
    Shortage.MISREAD: _define_cause(
        "attribute-misread",
        "Marathon misreads the attribute of a constraint",
        "give the attribute a non-numeric value, such as r1 (this resets the slave), or upgrade Marathon",
        "Marathon 1.1.1, Constraints.scala",
    ),
    Shortage.CONSTRAINT: _define_cause(
        "constraint-unmet",
        "a constraint allows no further instance",
        "relax the constraint of {app} (first copy or restore any data that the app keeps on a host), or reduce the "
        "number of its instances; if the tasks that a deployment is to replace are in the way, lower its "
        "upgradeStrategy.minimumHealthCapacity",
        "d2iq-archive/marathon#1425",
    ),
    Shortage.AMOUNT: _define_cause(
        "too-big",
        "an instance does not fit",
        "reduce cpus, mem or disk of {app}, end other tasks, or add a slave",
        "d2iq-archive/marathon#1969",
    ),
}
REASONS = (NO_SLAVE, NO_OFFER, UNDECIDED, *_BY_SHORTAGE.values())


def summary(placement: AppPlacement) -> str:
    """Return which slaves have room, or what most of them lack, in a few words."""
    if not placement.slaves:
        return NO_SLAVE.cause
    if fitting := placement.hosts(True):
        return f"waits for an offer: room on {first(fitting, 3)}"
    if undecided := placement.hosts(None):
        return f"unknown whether there is room on {first(undecided, 3)}"
    lacks = Counter(lack.subject for fit in placement.slaves for lack in fit.lacks)
    parts = (f"{reason} on {count}" for reason, count in lacks.most_common(3))
    return f"none of {plural(len(placement.slaves), 'slave')} has room: {', '.join(parts)}"


def explain_waiting(app: str, placement: AppPlacement, count: int) -> Iterator[Finding]:
    """Yield why tasks wait although their launch delay is over: one finding, or one per slave if none has room."""
    waiting = f"{plural(count, 'task')} to be launched"
    if not placement.slaves:
        yield NO_SLAVE.finding("", waiting)
    elif fitting := placement.hosts(True):
        yield NO_OFFER.finding("", f"{waiting}; there is room on {', '.join(fitting)}")
    else:
        yield from (explain_slave(app, fit) for fit in placement.slaves)


def explain_slave(app: str, fit: SlaveFit) -> Finding:
    """Return the finding for the first kind of `Shortage` that a slave has; `UNDECIDED` if it lacks nothing known."""
    cause = _BY_SHORTAGE[min(lack.kind for lack in fit.lacks)] if fit.lacks else UNDECIDED
    return cause.finding(fit.slave.hostname, fit.reason, app=app)


def nearest(placement: AppPlacement) -> SlaveFit:
    """Return the slave that is the nearest to taking the task: one that the constraints allow, and that lacks least."""

    def distance(fit: SlaveFit) -> tuple[bool, int, float]:
        is_excluded = any(lack.kind is Shortage.CONSTRAINT for lack in fit.lacks)
        return is_excluded, len(fit.lacks), -fit.slave.free.mem

    return min(placement.slaves, key=distance)
