"""Find the ports on which a program really listens.

On the network of its host, or with a containerPort of 0, Marathon only offers a program a port in $PORT0, $PORT1, ….
The program may ignore it. Source: Marathon's `TaskBuilder.scala` and `docs/docs/ports.md`.
"""

import itertools
import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field, replace

from runbook.export.ledger import Cause, Cursor, Harm
from runbook.export.model import AppPort, ImageFacts, Sourced, TaskSockets

UNKNOWN_PORT = Cause("port", "The program may listen on a port that is not exported", Harm.OUTAGE)

FIRST_PORT = 8080
"""Ports that Mesos chose at random get fixed numbers from this one on."""

_FIRST_ON_HOST = 20_000  # above the service ports of Marathon, below the node ports of Kubernetes
_FIRST_UNPRIVILEGED = 1024
_HINT = "decide the app's `ports` ([] if it listens on none), or export from the site while the app runs"


def variables_in(*places: Cursor) -> set[str]:
    """Return the names of the variables to which the texts at and below some places refer."""
    return set(re.findall(r"\$\{?(\w+)", str([at.value for at in places])))


@dataclass
class PortFinder:
    """Finds the numbers of the ports of one app.

    `decided`: the decision `ports`. `tasks`: what the site showed. `host_network`: that decision. `taken`: the numbers
    in use, which all apps that get the network of their host share.
    """

    decided: Sequence[int] | None = None
    tasks: Sequence[TaskSockets] = ()
    host_network: bool | None = None
    taken: set[int] = field(default_factory=set)

    def settle(
        self,
        ports: list[AppPort],
        followed: Collection[int],
        checked: Collection[int],
        network: Sourced[bool],
        facts: ImageFacts | None,
    ) -> list[AppPort]:
        """Return the declared `ports` with their numbers, followed by undeclared ones. Add all numbers to `taken`.

        `followed`: the indexes of the ports whose variable the program evidently reads. `checked`: the numbers that
        health checks name. A number that is only a guess gets a remark.
        """
        exposed = facts.ports if facts else ()
        if exposed and not any(task.reachable for task in self.tasks):
            self.tasks = ()  # the program may still be starting
        if self.decided is not None:
            return self._assign_port_numbers(_apply_decided_numbers(ports, self.decided, network))
        if self.tasks and network.value:
            return self._assign_port_numbers(self._correct_by_running_tasks(ports, followed, network.at))
        guessed = [index for index, port in enumerate(ports) if port.is_assigned and index not in followed]
        ports = self._assign_port_numbers(
            [_fix_port_number(port, port.service) if i in guessed else port for i, port in enumerate(ports)]
        )
        for index in guessed:
            port = ports[index]
            if port.is_assigned or port.number not in checked:
                reason = f"port {port.number} is a guess: no command passes its variable to the program"
                if exposed:
                    reason += f"; the image exposes {', '.join(str(number) for number, _ in exposed)}"
                port.at.approximated(reason, _HINT, UNKNOWN_PORT)
        return ports

    def report_undeclared(self, at: Cursor) -> None:
        """Add a remark that a program on the host's network may have more ports, unless that is decided or known."""
        if self.decided is not None or self.tasks or self.host_network is not None:
            return
        if all(remark.cause != UNKNOWN_PORT for remarks in at.ledger.remarks.values() for remark in remarks):
            reason = "the app used the network of its host, and gets its own: only its declared ports are reachable"
            at.approximated(reason, f"{_HINT}; or decide `host_network`", UNKNOWN_PORT)

    def _correct_by_running_tasks(self, ports: list[AppPort], followed: Collection[int], at: Cursor) -> list[AppPort]:
        """Return the ports as the running tasks use them, with undeclared ones. Add a remark on loopback ports."""
        unassigned_listeners: dict[int, set[str]] = {}
        for task in self.tasks:
            for number, protocol in task.reachable:
                if number not in task.assigned:
                    unassigned_listeners.setdefault(number, set()).add(protocol)
        has_further, result = bool(unassigned_listeners), []
        for index, port in enumerate(ports):
            if not port.is_assigned or index in followed or any(task.listens_on(index) for task in self.tasks):
                result.append(port)
            elif port.service in unassigned_listeners:
                protocols = tuple(sorted(unassigned_listeners.pop(port.service)))
                result.append(replace(_fix_port_number(port, port.service), protocols=protocols))
            else:
                result.append(replace(port, is_idle=has_further))
        local = sorted({number for task in self.tasks for number in task.on_loopback})
        if local and self.host_network is None:
            reason = f"other programs on its slave could reach it at localhost:{', '.join(map(str, local))}"
            at.approximated(reason, "decide `host_network`", UNKNOWN_PORT)
        return [
            *result,
            *(
                _build_undeclared_port(number, sorted(unassigned_listeners[number]), at)
                for number in sorted(unassigned_listeners)
            ),
        ]

    def _assign_port_numbers(self, ports: list[AppPort]) -> list[AppPort]:
        """Return the ports, each with a number, and add all numbers to `taken`.

        A host port without one gets its service port if that is free and unprivileged. Others get the next free number.
        """
        self.taken.update(port.number for port in ports)
        declared = {port.service for port in ports}
        numbers = itertools.count(_FIRST_ON_HOST if self.host_network else FIRST_PORT)
        free = (number for number in numbers if number not in self.taken and number not in declared)
        result = []
        for port in ports:
            is_usable = port.of_host and port.service >= _FIRST_UNPRIVILEGED and port.service not in self.taken
            number = port.number or (port.service if is_usable else next(free))
            self.taken.add(number)
            result.append(replace(port, number=number))
        return result


def _fix_port_number(port: AppPort, number: int) -> AppPort:
    """Return a copy of a host network port with this fixed number. Return any other port unchanged."""
    return replace(port, number=number, is_assigned=False) if number and port.of_host else port


def _build_undeclared_port(number: int, protocols: Sequence[str], at: Cursor, *, of_host: bool = True) -> AppPort:
    return AppPort(number, tuple(protocols), "", 0, 0, (), at, of_host=of_host, is_published=of_host, is_declared=False)


def _apply_decided_numbers(ports: list[AppPort], numbers: Sequence[int], network: Sourced[bool]) -> list[AppPort]:
    """Return the ports with the decided numbers in order. Surplus ports are idle; surplus numbers become ports."""
    return [
        *(replace(port, number=number, is_assigned=False) for port, number in zip(ports, numbers, strict=False)),
        *(replace(port, is_idle=True) for port in ports[len(numbers) :]),
        *(
            _build_undeclared_port(number, ["tcp"], network.at, of_host=network.value)
            for number in numbers[len(ports) :]
        ),
    ]
