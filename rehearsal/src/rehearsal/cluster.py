"""Start, stop and inspect a lab.

`up` is idempotent: it creates, starts or recreates only the nodes that need it, so it also completes an interrupted
run.
"""

import contextlib
import os
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from types import TracebackType

from docker.errors import DockerException, NotFound
from docker.models.containers import Container
from filelock import FileLock, Timeout

from rehearsal import engine as engines
from rehearsal import image, images, keys, network, nodes, parameters, rpms, stack
from rehearsal import profile as profiles
from rehearsal.directory import LIMIT, LabDirectory, site_file
from rehearsal.engine import Engine, Output, Progress
from rehearsal.errors import LabError
from rehearsal.nodes import LABEL, Blueprint, Node
from rehearsal.profile import Profile
from rehearsal.programs import Programs
from rehearsal.waiting import concurrently, in_background


@dataclass(frozen=True)
class NodeStatus:
    """The state of a node.

    `state` is Docker's state of the container, such as `running`. `ssh` is true if the SSH server answers. `started` is
    an ISO 8601 time, or empty if the node is not running. `current` is true if `image` is the one that `up` would use.
    """

    node: Node
    state: str
    ssh: bool
    started: str
    image: str
    current: bool
    profile: Profile


class Lab:
    """A running lab. As a context manager, it closes the connection to the engine and leaves the nodes running.

    `nodes` are in the order of their numbers. `site_file` is the parameter file that describes the lab.
    """

    def __init__(self, engine: Engine, directory: LabDirectory, nodes: tuple[Node, ...], site: Path) -> None:
        self.engine = engine
        self.directory = directory
        self.nodes = nodes
        self.site_file = site

    def __enter__(self) -> Lab:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def close(self) -> None:
        """Close the connection to the engine."""
        self.engine.client.close()

    def node(self, name: str) -> Node:
        """Return the node with this name. Raises LabError if there is none."""
        for node in self.nodes:
            if node.name == name:
                return node
        raise LabError(f"the lab has no node {name}", f"its nodes: {', '.join(node.name for node in self.nodes)}")

    def exec(self, node: Node, command: Sequence[str] | str) -> Output:
        """Run a command on a node as root, without SSH. `command` is a list of arguments, or a script for /bin/sh."""
        argv = ["/bin/sh", "-c", command] if isinstance(command, str) else list(command)
        execute = engines.enter if self.engine.ours else engines.execute
        return execute(self._container(node), argv)

    def stop(self, node: Node) -> None:
        """Shut a node down, like `poweroff`."""
        self._container(node).stop(timeout=30)

    def kill(self, node: Node) -> None:
        """End a node immediately, like a power failure. A node that is off stays so."""
        container = self._container(node)
        if container.attrs["State"]["Running"]:
            container.kill()

    def start(self, node: Node) -> None:
        """Start a node if it is not running, and wait until it has booted."""
        with _locked(self.directory):
            nodes.start(self._container(node), node, self.directory)

    def reset(self, *members: Node) -> None:
        """Recreate nodes without anything that was installed or configured on them. Their SSH keys stay the same."""

        def recreate(node: Node) -> None:
            old = self._container(node)
            image, profile = old.attrs["Config"]["Image"], Profile.of(old.labels)
            old.remove(force=True, v=True)
            blueprint = Blueprint(self.engine, self.directory, subnetwork, image, profile)
            nodes.start(blueprint.create(node), node, self.directory)

        with _locked(self.directory):
            subnetwork, _ = network.ensure(self.engine, self.directory)
            concurrently(recreate, members)

    def _container(self, node: Node) -> Container:
        try:
            return self.engine.client.containers.get(node.container)
        except NotFound:
            raise LabError(f"{node.name} does not exist any more", "run `runbook lab up`") from None


def up(
    count: int = 3,
    packages: Path | None = None,
    progress: Progress = lambda stage: None,
    profile: str | None = None,
    shell: Path | None = None,
    releases: str | None = None,
) -> Lab:
    """Start a lab with `count` nodes and write its parameter file. Nodes beyond `count` are removed.

    `packages`: a directory of programs that replace the lab's own, see `rehearsal.programs` [RUNBOOK_LAB_PACKAGES]
    `progress`: called with a description of each stage when it begins
    `profile`: the system that nodes imitate over SSH, `centos7` or `debian` [RUNBOOK_LAB_PROFILE, else centos7]
    `shell`: a bash binary to install as /bin/sh on the nodes [RUNBOOK_LAB_SHELL]
    `releases`: those of Mesos and Marathon in the repository, `document` or `later` [RUNBOOK_LAB_RELEASES]

    An argument that is not given is read from the environment variable in brackets. Existing nodes with another
    profile, shell, ZooKeeper, Java or system program are recreated. Raises LabError.
    """
    if not 1 <= count <= LIMIT:
        raise LabError(f"a lab has 1 to {LIMIT} nodes, not {count}")
    directory, target = LabDirectory.default(), site_file()
    packages = packages or _path_in("RUNBOOK_LAB_PACKAGES")
    shell = shell or _path_in("RUNBOOK_LAB_SHELL")
    releases = releases or os.environ.get("RUNBOOK_LAB_RELEASES") or rpms.RELEASES[0]
    given = Programs(packages.absolute() if packages else None)
    profile = profile or os.environ.get("RUNBOOK_LAB_PROFILE") or profiles.DEFAULT
    chosen = Profile(profile, shell.absolute() if shell else None, given)
    chosen.files()  # these two fail before anything is started
    given.check()
    with _locked(directory), contextlib.ExitStack() as on_error:
        engine = engines.ensure(directory, progress)
        on_error.callback(engine.client.close)
        image.prepare(engine, directory, progress)  # first, because all builds start from the same base
        with in_background(partial(images.ensure, engine, directory), progress) as archives:
            tag = image.ensure(engine, directory, progress)
            repository = rpms.ensure(engine, tag, directory, packages, progress, releases)
        if network.is_taken(engine, directory):
            _remove_nodes(engine, directory)
        subnetwork, subnet = network.ensure(engine, directory)
        members = nodes.members(directory, subnet, count)
        addresses = {node.name: node.address for node in members}
        keys.private_key(directory.user_key)
        for path in (directory.operator_password, directory.mysql_password, directory.mysql_root_password):
            keys.password(path)  # created here, because the nodes are created concurrently
        keys.write_known_hosts(directory, addresses)
        progress("starting the nodes")
        _ensure_nodes(Blueprint(engine, directory, subnetwork, tag, chosen), members)
        image.prune(engine, directory)
        loadable = images.with_given(archives.result(), given)
        programs = stack.describe(given, repository, loadable, shell)
        real_mesos = any(program.system == "Mesos" and program.kind == stack.REAL for program in programs)
        parameters.save(parameters.document(addresses, repository, loadable, directory, target, real_mesos), target)
        stack.save(directory, programs)
        on_error.pop_all()
    return Lab(engine, directory, members, target)


def _path_in(variable: str) -> Path | None:
    value = os.environ.get(variable)
    return Path(value) if value else None


def attach() -> Lab | None:
    """Return the existing lab without changing it, or None if no engine answers or the lab has no nodes."""
    directory = LabDirectory.default()
    engine = engines.find(directory)
    if engine is None:
        return None
    members = tuple(map(Node.of, nodes.containers(engine, directory)))
    if not members:
        engine.client.close()
        return None
    return Lab(engine, directory, members, site_file())


def status(lab: Lab) -> tuple[NodeStatus, ...]:
    """Return the state of each node."""
    current = image.current_tag()
    states = []
    for container in nodes.containers(lab.engine, lab.directory):
        node = Node.of(container)
        tag = container.attrs["Config"]["Image"]
        running = container.status == "running"
        started = container.attrs["State"]["StartedAt"] if running else ""
        ssh, profile = running and nodes.answers(node), Profile.of(container.labels)
        states.append(NodeStatus(node, container.status, ssh, started, tag, tag == current, profile))
    return tuple(states)


def down(*, everything: bool = False, progress: Progress = lambda stage: None) -> int:
    """Remove the nodes with their data and network. Return the number of removed nodes.

    With `everything`, also remove the images, archives, packages, keys, the parameter file, and the lab's own engine.
    An engine that the lab did not start keeps running, with everything that does not belong to the lab. Raises
    LabError.
    """
    directory = LabDirectory.default()
    if not directory.path.exists():
        return 0
    with _locked(directory):
        engine = engines.find(directory)
        if engine is None and directory.engine_config.exists():
            engine = engines.ensure(directory, progress)  # containers can only be removed by their engine
        count = 0
        if engine is not None:
            with contextlib.closing(engine.client):
                if everything:
                    _refuse_foreign_containers(engine, directory)
                progress("removing the nodes")
                count = _remove_nodes(engine, directory)
                if everything:
                    images.remove(engine, directory)
                    image.remove(engine, directory)
        if everything:
            progress("removing the engine and its data")
            engines.remove(directory)
            keys.remove(directory)
            rpms.remove(directory)
            directory.stack.unlink(missing_ok=True)
            site_file().unlink(missing_ok=True)
    return count


def _refuse_foreign_containers(engine: Engine, directory: LabDirectory) -> None:
    """Raise LabError if the lab's own engine must not be removed.

    That is the case if DOCKER_HOST names another engine, or if the lab's engine has containers that are not the lab's.
    """
    if not engine.ours and directory.engine_config.exists():
        raise LabError("DOCKER_HOST names another engine than the lab's own", "unset it and repeat the command")
    present = engine.client.containers.list(all=True, ignore_removed=True) if engine.ours else []
    foreign = [str(container.name) for container in present if container.labels.get(LABEL) != directory.id]
    if foreign:
        raise LabError(f"others have containers on the lab's engine: {', '.join(foreign)}", "remove those first")


@contextlib.contextmanager
def _locked(directory: LabDirectory) -> Iterator[None]:
    """Keep other commands from changing this lab. Errors of the Docker engine are raised as LabError."""
    try:
        directory.path.mkdir(parents=True, exist_ok=True)
        with FileLock(directory.lock, timeout=engines.REQUEST_TIMEOUT):
            yield
    except PermissionError as error:
        raise LabError(
            f"the lab belongs to another user: {error.filename} is not accessible",
            "run the command as that user, or set RUNBOOK_LAB_DIR and RUNBOOK_LAB_SITE to paths of your own",
        ) from error
    except DockerException as error:
        hint = f"read {directory.engine_log}" if directory.engine_log.exists() else "read the engine's log"
        raise LabError(f"the Docker engine of the lab reported an error: {error}", hint) from error
    except Timeout as error:
        raise LabError(
            f"another command has locked {directory.lock} for {engines.REQUEST_TIMEOUT} s",
            "wait for it, or end its process",
        ) from error


def _ensure_nodes(blueprint: Blueprint, members: Sequence[Node]) -> None:
    """Create, start or recreate the members as needed, and remove all other nodes."""
    present = {str(container.name): container for container in nodes.containers(blueprint.engine, blueprint.directory)}
    stopped = [n for n in members if n.container not in present or present[n.container].status != "running"]
    nodes.require_memory(len(stopped), Path("/proc/meminfo").read_text())
    for name in present.keys() - {node.container for node in members}:
        present[name].remove(force=True, v=True)

    def ensure(node: Node) -> None:
        container = present.get(node.container)
        if container is not None:
            outdated = container.labels.get(nodes.FINGERPRINT) != blueprint.fingerprint(node)
            if outdated or container.status in ("dead", "removing"):
                container.remove(force=True, v=True)
                container = None
        nodes.start(container or blueprint.create(node), node, blueprint.directory)

    concurrently(ensure, members)


def _remove_nodes(engine: Engine, directory: LabDirectory) -> int:
    present = nodes.containers(engine, directory)
    concurrently(lambda container: container.remove(force=True, v=True), present)
    network.remove(engine, directory)
    return len(present)
