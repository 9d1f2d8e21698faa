"""Ask the slaves on which ports their tasks listen, and how the images of their containers are set up. Read-only."""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from runbook.export.model import ImageFacts, TaskSockets
from runbook.hosts.facts import FactUnknown, Found, HostFacts, Unknown
from runbook.hosts.facts.containers import ContainerDetails, RunningContainers, running_containers
from runbook.hosts.facts.images import InspectedImage
from runbook.hosts.facts.listeners import ListeningSockets
from runbook.hosts.facts.processes import TASK_ID, Environments, Processes
from runbook.hosts.facts.system import ReaderId
lazy from runbook.engine.hosts import Hosts

_LOOPBACK = re.compile(r"\[?(?:(?:::ffff:)?127\.|::1\]?$)")
_EXECUTORS = ("mesos-executor", "mesos-docker-ex", "mesos-default-e", "mesos-health-ch", "mesos-logrotate")
_FIRST_EPHEMERAL = 32_768


@dataclass
class SlaveSurvey:
    """By the id of a task: its `sockets` on the host's network (address, port, protocol), and its image."""

    sockets: dict[str, set[tuple[str, int, str]]] = field(default_factory=dict)
    images: dict[str, ImageFacts] = field(default_factory=dict)
    failures: list[str] = field(default_factory=list)

    def of_task(self, id: str, assigned: Sequence[int]) -> TaskSockets:
        """Return the ports of a task to which Mesos had `assigned` some. Raises KeyError if it was not found."""
        sockets = self.sockets[id]
        reachable = frozenset((port, protocol) for address, port, protocol in sockets if not _LOOPBACK.match(address))
        local = frozenset(port for _, port, protocol in sockets if (port, protocol) not in reachable)
        return TaskSockets(tuple(assigned), reachable, local)


def survey_of(host: HostFacts) -> SlaveSurvey:
    """Return the sockets and images of the tasks on one slave. Raises FactUnknown rather than return only a part."""
    host.load([ReaderId(), ListeningSockets(), Processes(), Environments(), RunningContainers()])
    if host.value(ReaderId()) != 0:
        raise FactUnknown(ListeningSockets.program, "only root can list the sockets of all tasks")
    table = host.need(Processes())
    environments = host.need(Environments())
    containers = _find_task_containers(host)
    tasks = {pid: task for pid in environments.words if (task := environments.variables(pid).get(TASK_ID))}
    tasks |= {container.pid: task for task, container in containers.items()}

    survey = SlaveSurvey({task: set() for task in tasks.values()}, _inspect_images(host, containers))
    for socket in host.value(ListeningSockets()) or ():
        if socket.protocol == "udp" and socket.port >= _FIRST_EPHEMERAL:
            continue  # probably a client: with UDP its socket looks like a server's
        for pid, program in socket.owners.items():
            # nginx and Redis overwrite their environment, so a process also belongs to the task of its parent.
            lineage = (pid, *(process.parent for process in table.lineage(pid)))
            task = next((tasks[member] for member in lineage if member in tasks), None)
            if task and program not in _EXECUTORS:
                survey.sockets[task].add((socket.address, socket.port, socket.protocol))
    return survey


def _find_task_containers(host: HostFacts) -> dict[str, ContainerDetails]:
    containers = map(host.value, (running_containers(host) or {}).values())
    return {task: details for details in containers if details and (task := details.environment.get(TASK_ID))}


def _inspect_images(host: HostFacts, containers: Mapping[str, ContainerDetails]) -> dict[str, ImageFacts]:
    """Ask the host's Docker for each container's image settings. Return them by task id, omitting failures."""
    images = {task: InspectedImage(container.image_id) for task, container in containers.items()}
    host.load(images.values())
    answers = {task: host[image] for task, image in images.items()}
    return {task: ImageFacts.of(answer.value.config) for task, answer in answers.items() if isinstance(answer, Found)}


def ask(hosts: Hosts) -> SlaveSurvey:
    """Return the sockets and images of the tasks on all `hosts`. A host that fails is listed in `failures`."""
    survey = SlaveSurvey()
    for name, host_survey in hosts.examine(survey_of).items():
        if isinstance(host_survey, Unknown):
            survey.failures.append(f"the ports of the tasks on {name} are unknown: {host_survey.cause}")
        else:
            survey.sockets |= host_survey.sockets
            survey.images |= host_survey.images
    return survey
