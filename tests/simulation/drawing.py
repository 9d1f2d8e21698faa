"""Draw the moves of a scenario. The first alternative of each choice is the simplest, to which Hypothesis shrinks."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from typing import Any

from . import bad_values, failing_apps, full_disk, outages, own_apps, traps
from .model import MASTER, SLAVE, ZOOKEEPER
from .moves import Command, Edit, Incident, Move, Setup
from .parameters import Parameters, nodes
from .simulation import Simulation

Choose = Callable[[Sequence[Any]], Any]
"""Returns one of the alternatives: `random.Random.choice`, or a draw of Hypothesis."""

_THEMES = ("drain", "drain", "members", "backup", "backup", "routes", "bad", "bad", "outage", "full", "failing")
_TRAPS = ("ports", "image")
SUBJECTS = (*"11111122222233466", "123", "23", *_THEMES, *_TRAPS)
"""What scenarios are about. The cheap ones are drawn more often."""

_WITH_APPS = Parameters(marathons="1", mysql="1")
_SITES = {
    "4": [own_apps.SITE],
    "1": [Parameters(), Parameters(), Parameters(zookeepers="12345")],
    "2": [Parameters(), Parameters(), Parameters(masters="12345")],
    "3": [Parameters(marathons="1"), _WITH_APPS],
    "6": [replace(_WITH_APPS, two_persons=gate) for gate in ("", "change-app", "restart-stateful-app")],
    "123": [Parameters()],
    "23": [Parameters(), Parameters(slaves="345")],
    "drain": [Parameters(marathons="1"), _WITH_APPS],
    "members": [Parameters(), Parameters(zookeepers="12345", masters="12345")],
    "backup": [Parameters(marathons="1")] * 3 + [_WITH_APPS],
}
_EDITS = {
    "4": own_apps.EDITS,
    "1": [Edit("sync_limit", 6), Edit("sync_limit", 6), Edit("sync_limit", 7), Edit("zookeepers", "12345")],
    "2": [Edit("cluster", "b"), Edit("cluster", "c"), *[Edit("masters", "12345")] * 2, Edit("masters", "123")],
    "3": [Edit("timeout", "6mins"), Edit("cpus", 3)],
    "23": [Edit("mesos", "1.0.4-2.0.1")],
    "6": [Edit("mem", 2048), Edit("mysql", "2"), Edit("mysql", "1"), Edit("volume", "/srv/other")],
    "123": [Edit("sync_limit", 6), Edit("cluster", "b"), Edit("timeout", "6mins"), Edit("cpus", 3)],
}
_DAEMONS = {"1": [ZOOKEEPER], "2": [MASTER] * 5 + [ZOOKEEPER], "3": [SLAVE] * 5 + [MASTER], "6": [SLAVE, MASTER]}
_TUNABLE = {"2": [MASTER], "3": [SLAVE], "23": [MASTER, SLAVE], "123": [ZOOKEEPER, MASTER, SLAVE]}
_BOUNDS = {
    "1": ["1", "1", "2.2.1", "2.2.2", "1.2"],
    "2": ["2", "2.2.3", "2.2.5", "2.2.6"],
    "3": ["3", "3.2"],
    "4": ["4"],
    "6": ["6", "6.1", "6.2", "6.3"],
    "23": ["2", "3", "2.1", "2.2.6", "3.1", "3.2"],
    "123": ["1", "2", "3", "1.2", "2.2.6"],
}
_GATES = {
    "2": ["change-quorum"],
    "23": ["upgrade"],
    "3": ["reset-slave-metadata"],
    "4": ["change-app", "move-app-data"],
    "6": ["restart-stateful-app", "move-app-data"],
    "drain": ["drain-slave", "drain-slave interrupt-tasks"],
    "members": ["change-members", "change-members change-quorum"],
    "backup": ["change-app", "restore-mesos restore-configuration", "restore-znodes"],
}
_PARTS = ["apps", "mesos", "configuration", "znodes"]


def _rarely(choose: Choose, one_in: int) -> bool:
    return choose(range(one_in)) == one_in - 1


def setup(choose: Choose, subjects: Sequence[str] = SUBJECTS) -> Setup:
    subject = choose(subjects)
    if subject in _TRAPS:
        return traps.setup(choose, subject)
    if subject == "bad":
        return replace(setup(choose, "123"), bare=False, bad_values=True)
    if subject == "outage":
        return replace(setup(choose, ["bad"]), outages=True)
    if subject == "full":
        return replace(setup(choose, ["bad"]), full_disk=True)
    if subject == "failing":
        return failing_apps.setup(choose)
    if subject == "routes":
        direct = setup(choose, "11236")
        return replace(direct, parameters=replace(direct.parameters, bastion=True))
    drawn = Setup(subject, choose(_SITES[subject]), bare=subject in ("1", "123") and _rarely(choose, 6))
    if subject in ("3", "drain"):
        return replace(drawn, web=choose([1, 2, 3, 4]), files=_rarely(choose, 4), packs=_rarely(choose, 4))
    if subject == "backup":
        return replace(drawn, web=choose([1, 2, 3]), files=_rarely(choose, 3))
    return drawn


def turn(choose: Choose, simulation: Simulation) -> Iterator[Move]:
    """Yield the moves around one apply. Each must be played before the next is drawn."""
    subject = simulation.setup.subject
    if subject == "backup":
        yield from _backup_and_restore(choose, simulation)
        return
    if simulation.setup.outages:
        yield from outages.turn(choose, simulation)
        return
    if simulation.setup.full_disk:
        yield from full_disk.turn(choose, simulation)
        return
    if simulation.setup.life:
        yield from failing_apps.turn(choose, simulation)
        return
    if simulation.setup.bad_values and subject in bad_values.VOTING and _rarely(choose, 4):
        yield from bad_values.turn_with_a_second_fault(choose, simulation)
        return
    if simulation.setup.bad_values:
        yield from bad_values.turn(choose, simulation, lambda: incident(choose, simulation))
        return
    if subject in ("2", "3", "123") and _rarely(choose, 12):
        yield Edit("zk_path", "/other" if simulation.parameters.zk_path == "/mesos" else "/mesos")
    if subject == "members" and not simulation.moves:
        yield from _transition(choose, simulation.parameters)
    elif subject in _EDITS and (not simulation.moves or _rarely(choose, 3)):
        yield choose([edit for edit in _EDITS[subject] if edit.name != "zookeepers" or not simulation.setup.bare])
    for _ in range(choose([0, 1, 1, 2])):
        yield incident(choose, simulation)
    apply = command(choose, simulation)
    if simulation.setup.trap:  # no guard can see a trap that is set between its check and the change
        apply = replace(apply, meanwhile=None, when=1)
    if apply.approval == "--plan" or (not apply.again and _rarely(choose, 10)):
        mode = "plan" if apply.approval == "--plan" else choose(["verify", "plan"])
        yield replace(apply, mode=mode, approval="", crash=0, crash_after=0, meanwhile=None, when=1)
        if _rarely(choose, 2):
            yield incident(choose, simulation)
        elif apply.approval == "--plan" and subject in _TUNABLE and _rarely(choose, 2):
            yield Incident("tune", choose(simulation.parameters.hosts), choose(_TUNABLE[subject]))
    yield apply
    if subject == "drain" and simulation.record is not None and _rarely(choose, 2):  # the app's owner does not wait
        yield Incident("scale", number=choose([6, 1]))


def _backup_and_restore(choose: Choose, simulation: Simulation) -> Iterator[Move]:
    """Yield a backup, changes to one or two parts of the cluster, and a restore that is mostly about them."""
    parts = sorted({choose(_PARTS), choose(_PARTS)})
    if not simulation.moves or _rarely(choose, 2):
        yield from (_drift(choose, part) for part in parts if part == "mesos" or _rarely(choose, 3))
        if is_faulty := _rarely(choose, 5):
            yield incident(choose, simulation)
        backup = Command("backup", parts=",".join(parts) if _rarely(choose, 2) else "")
        if _rarely(choose, 8):
            yield replace(backup, mode=choose(["plan", "verify"]))
        yield _troubled(choose, simulation, backup, parts, range(1, choose([10, 10, 70])))
        if simulation.record is not None and not _rarely(choose, 4):
            yield from [Incident("repair")] * is_faulty
            yield backup
    yield from (_drift(choose, part) for part in parts for _ in range(choose([1, 1, 2])))
    if "configuration" in parts and simulation.parameters.masters == "123" and _rarely(choose, 6):
        yield from (Edit("masters", "12345"), Command())
    for _ in range(choose([0, 0, 0, 1, 1, 2])):
        yield incident(choose, simulation)
    if "znodes" in parts and _rarely(choose, 4):  # the new leader does not list the tasks of that slave
        yield from (Incident("kill", choose(nodes("123")), SLAVE), Incident("failover"))
    if "znodes" in parts and not _rarely(choose, 5):
        yield Incident(choose(["stop", "stop", "wipe"]))
    approvals = ["--yes", "--yes", "--yes", "y", "y", "n", "yn", "", "--plan", f"--approve {choose(_GATES['backup'])}"]
    restore = Command("restore", approval=choose(approvals), backup=choose(["", "", "", "1", "newest"]))
    if "znodes" in parts:
        restore = replace(restore, parts=",".join(part for part in parts if part != "apps"))
    else:
        within = [{"app": choose(["/web", "/files"])}, {"configured": choose("123")}]
        restore = replace(restore, **choose([{"parts": ",".join(parts)}] * 3 + [{}] * 2 + within))
    if restore.approval == "--plan" or _rarely(choose, 8):
        yield replace(restore, mode="plan" if restore.approval == "--plan" else choose(["verify", "plan"]), approval="")
        if _rarely(choose, 2):
            yield _drift(choose, choose(parts))
    yield _troubled(choose, simulation, restore, parts, [1, 1, 2] if restore.asks else range(1, 16))
    if simulation.record is not None and _rarely(choose, 2):
        yield choose([replace(restore, approval="--yes"), Command(again="resume")])
    if simulation.cluster.stored is not None and simulation.record is None:
        yield Incident("start")


def _drift(choose: Choose, part: str) -> Incident:
    """Return a change that another client makes to a part."""
    if part == "mesos":
        return choose(
            [Incident("schedule", "node1", number=choose([1, 2, 3, 0])), Incident("quota", number=choose([1, 2, 3, 0]))]
        )
    if part == "configuration":
        return Incident(choose(["edit", "edit", "erase"]), choose(nodes("123")))
    kind = choose(["scale", "scale", "redefine", "delete", "replace"])
    if kind == "replace":
        return Incident(kind, choose(nodes("123")))
    return Incident(kind, number=choose([1, 2, 4, 6] if kind == "scale" else [0, 0, 1]))


def _troubled(
    choose: Choose, simulation: Simulation, drawn: Command, parts: list[str], moments: Sequence[int]
) -> Command:
    """Return a backup or restore that may be killed, meet a full or decayed disk, or see the cluster change."""
    if _rarely(choose, 3):
        trouble = choose(["crash_on_disk", "crash_on_disk", "crash", "crash_after", "full", "decay"])
        drawn = replace(drawn, **{trouble: choose(range(1, 8 if trouble == "crash_after" else 22))})
    if _rarely(choose, 2):
        meanwhile = choose([_drift(choose, choose(parts)), incident(choose, simulation), Incident("failover")])
        drawn = replace(drawn, meanwhile=meanwhile, when=choose(moments))
    return drawn


def _transition(choose: Choose, parameters: Parameters) -> Iterator[Move]:
    role = choose(["masters", "zookeepers", "slaves"])
    current = getattr(parameters, role)
    if role == "slaves":
        yield Incident("batch", "node3")
        yield Edit(role, choose(["12", "124"]))
    elif _rarely(choose, 2):
        yield Edit(role, "12345" if current == "123" else choose(["123", "345"]))
    elif _rarely(choose, 3):  # the last host is replaced in all its roles, and is lost or said to be
        yield Incident(choose(["lose", "lose", "firewall"]), f"node{current[-1]}")
        for name in ("masters", "zookeepers", "slaves"):
            yield Edit(name, getattr(parameters, name).replace(current[-1], "6"))
    else:
        yield Edit(role, "".join(sorted(current.replace(choose(current), "6"))))


def incident(choose: Choose, simulation: Simulation) -> Incident:
    subject, parameters = simulation.setup.subject, simulation.parameters
    if simulation.setup.trap:
        return traps.incident(choose, simulation.setup)
    if simulation.setup.life:
        return failing_apps.incident(choose, simulation)
    if parameters.bastion and _rarely(choose, 2):
        return Incident(choose(["forbid", "sever"]), choose(["", choose(parameters.hosts)]))
    kinds = ["kill", "kill", "timeout", "cut", "spoil", "slow", "firewall", "repair"]
    kinds += ["spoil"] * 2 if subject == "3" else []
    kinds += [] if subject == "1" else ["failover"]
    kinds += ["scale", "scale", "scale", "batch", "replace"] if simulation.setup.web else []
    kinds += ["cancel"] * 12 if subject == "4" else []
    kinds += ["discover"] if subject == "2" else []
    kinds += ["copy"] * 6 if subject == "6" else []
    kind, daemon = choose(kinds), choose(_DAEMONS.get(subject, [SLAVE, MASTER, ZOOKEEPER]))
    if kind in ("repair", "failover", "scale", "cancel"):
        return Incident(kind, number=choose([1, 2, 4, 6]) if kind == "scale" else 0)
    holders = {ZOOKEEPER: parameters.zookeepers, MASTER: parameters.masters, SLAVE: parameters.slaves}
    host = choose(nodes(holders[daemon]))
    if kind in ("slow", "firewall", "batch", "replace", "copy", "discover"):
        return Incident(kind, host, number=choose([25, 100]) if kind == "slow" else 0)
    return Incident(kind, host, daemon)


def command(choose: Choose, simulation: Simulation) -> Command:
    subject = simulation.setup.subject
    approvals = ["--yes"]
    if subject in _GATES:
        approvals += ["y", "y", "n", "yn", "", "--plan", f"--approve {choose(_GATES[subject])}"]
    elif subject == "123":
        approvals += ["--plan"]
    drawn = Command(approval=choose(approvals))
    if simulation.record is not None and drawn.approval != "--plan" and _rarely(choose, 2):
        drawn = replace(drawn, again=choose(["resume", "resume", "retry"]) if subject.isdecimal() else "resume")
    else:
        drawn = replace(drawn, **_options(choose, simulation))
    if _rarely(choose, 3 if subject == "drain" else 4):
        crash = {"crash_after": choose(range(1, 10))} if _rarely(choose, 2) else {"crash": choose(range(1, 60))}
        drawn = replace(drawn, **crash)
    if _rarely(choose, 2 if drawn.asks else 5):
        when = choose([1, 1, 2] if drawn.asks else range(1, 8))
        drawn = replace(drawn, meanwhile=incident(choose, simulation), when=when)
    return drawn


def _options(choose: Choose, simulation: Simulation) -> dict[str, Any]:
    subject = simulation.setup.subject
    if subject == "drain":
        operation = "return_slaves" if simulation.runs and _rarely(choose, 5) else "drain_slaves"
        reboots = operation == "drain_slaves" and _rarely(choose, 4)
        return {"operation": operation, "slaves": choose(["1", "1", "1", "2", "12"]), "reboots": reboots}
    if subject == "members":
        gone = set(simulation.setup.parameters.hosts) - set(simulation.parameters.hosts)
        hosts = (simulation.cluster.hosts[name] for name in sorted(gone))
        lost = "".join(host.name[-1] for host in hosts if host.lost or host.firewalled)
        return {"operation": "change_members", "lost": lost}
    options = {}
    if _rarely(choose, 3):
        digits = "".join(name[-1] for name in simulation.parameters.hosts)
        options["hosts"] = choose([digits[0], digits[-2:], digits[:2], digits[1], digits[-1]])
    for bound in ("first", "last"):
        if _rarely(choose, 5):
            options[bound] = choose(_BOUNDS[subject])
    if _rarely(choose, 6):
        options["max_errors"] = choose(["0", "1", "50%"])
    return options
