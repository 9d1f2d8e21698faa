"""How a trouble is declared. Plants, conditions and choices reach the lab without the runbook."""

from collections.abc import Callable
from dataclasses import dataclass

from tests.soak.cluster import Cluster, NodeError

Action = Callable[[Cluster], object]
Condition = Callable[[Cluster], object]

HOST = "node3"
"""Where most troubles are planted."""
ADDRESS = "$(hostname -I | cut -d' ' -f1)"
"""In a script: the address of the node."""


@dataclass(frozen=True)
class Choice:
    """What a hint leaves to a person, and how the test does it in their place."""

    what: str
    make: Action


@dataclass(frozen=True, kw_only=True)
class Trouble:
    """One row of the table.

    is_there: holds once the plant has had its effect, and no longer when the hint has been followed.
    undo: runs in any case, so it must also work after a part of the plant, and after the repair.
    cause, subject: the id and the subject of the finding that must come first.
    also_on: further hosts with the same cause, whose hints are followed too.
    mentions: what the finding must contain to be about this object.
    daily: `status` sees nothing wrong, so the daily check must name it.
    before, after: a choice that is made before or after the printed command.
    """

    name: str
    source: str
    plant: Action
    is_there: Condition
    undo: Action
    cause: str
    mentions: str
    subject: str = HOST
    also_on: tuple[str, ...] = ()
    daily: bool = False
    before: Choice | None = None
    after: Choice | None = None


def on(host: str, *lines: str) -> Action:
    """Run lines of sh on a node, up to the first that fails."""
    return lambda cluster: cluster.run(host, "\n".join(["set -e", *lines]))


def in_turn(*actions: Action) -> Action:
    return lambda cluster: [action(cluster) for action in actions]


def succeeds(host: str, script: str) -> Condition:
    def holds(cluster: Cluster) -> bool:
        try:
            cluster.run(host, script)
        except NodeError:
            return False
        return True

    return holds


def fails(host: str, script: str) -> Condition:
    return succeeds(host, f"! {{ {script}; }}")


def keeps_ending(unit: str) -> Condition:
    return succeeds(HOST, f"systemctl show -p SubState {unit} | grep -E '=(auto-restart|failed)'")


def keep(file: str) -> str:
    """Return a line that keeps a copy of a file for `put_back`."""
    return f"cp -p {file} {_copy(file)}"


def put_back(file: str, then: str = ":") -> str:
    """Return a line that gives a file its kept contents, and runs `then` if they were different."""
    copy = _copy(file)
    return f"if [ -e {copy} ]; then cmp -s {copy} {file} || {{ cat {copy} >{file}; {then}; }}; rm {copy}; fi"


def _copy(file: str) -> str:
    return f"/run/trouble{file.replace('/', '-')}"
