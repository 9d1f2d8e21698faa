"""A temporary ZooKeeper beside a member, from that member's own Java, classes and limit on the size of znodes.

It is a standalone server that listens on the loopback address of its host, at a random port. No other host can connect
to it, and no daemon is configured for it. This machine reaches it through SSH.
"""

import random
from collections.abc import Iterator
from contextlib import closing, contextmanager
from functools import partial
from itertools import pairwise

from kazoo.exceptions import KazooException
from kazoo.handlers.threading import KazooTimeoutError

from runbook._util.concurrency import poll
from runbook._util.shell_text import Sh, sh
from runbook.engine.hosts import Hosts
from runbook.errors import ServiceError, StepFailed
from runbook.hosts.facts.processes import ProcessDetails
from runbook.hosts.ssh import routes
from runbook.hosts.ssh.full_disks import DOCKER_ROOT, writing_to
from runbook.hosts.ssh.routed_kazoo import KazooClient
from runbook.hosts.ssh.streams import serving
from runbook.services.common.daemon.containers import DaemonContainer, daemon_containers
from runbook.services.common.zookeeper_session import ANSWER_TIMEOUT, LOG, digests_of
from runbook.services.zookeeper import process
from runbook.services.zookeeper.member import HostMember
from runbook.site import HostParameters, Site

PORTS = range(20_000, 30_000)
"""Below the ports that Mesos offers by default, and those that Linux assigns."""
SESSION = 30.0
START = 120.0


def server_script(site: Site, member: ProcessDetails, port: int) -> str:
    """Return the sh text that runs the server until its standard input ends (`streams.serving`)."""
    java = _build_java_command(member.program.removesuffix(" (deleted)"), member)
    # It runs as the member's user, who chose the program and the classes. `exec` keeps the process id, so that the trap
    # ends the server and not only runuser.
    server = sh(rt"""
owner={member.user}
{_build_port_check(port)}
scratch=$(mktemp -d "${{TMPDIR:-/var/tmp}}/runbook-proof.XXXXXX") || exit 1
end() {{ as_user "$owner" sh -c 'kill -9 "$(cat "$1/pid")"' sh "$scratch" 2>/dev/null; wait; rm -rf "$scratch"; }}
trap end EXIT
trap 'exit 1' HUP INT PIPE TERM
printf '%s\n' "dataDir=$scratch" clientPort={port} clientPortAddress=127.0.0.1 tickTime=2000 > "$scratch/scratch.cfg"
chown "$owner" "$scratch"
as_user "$owner" sh -c 'cd "$1" && echo $$ > pid && shift && exec "$@" > output 2>&1' sh "$scratch" \
  {java} -Dzookeeper.admin.enableServer=false -Dzookeeper.forceSync=no \
  org.apache.zookeeper.server.ZooKeeperServerMain scratch.cfg </dev/null >/dev/null 2>&1 &
server=$!
until listens; do
  kill -0 "$server" 2>/dev/null || {{ as_user "$owner" tail -n 5 "$scratch/output" >&2; exit 1; }}
  sleep 0.2
done
echo ready
cat >/dev/null
""")
    return process.functions(site) + server


def container_script(member: DaemonContainer, port: int) -> Sh:
    """Return the sh text that runs the server from a member's image, with its read-only mounts, until stdin ends."""
    assert member.details is not None
    assert member.process is not None
    shared = {
        inner: outer for inner, outer in member.details.mounts.items() if outer not in member.details.writable_paths
    }
    volumes = (f"{outer}:{inner}:ro" for inner, outer in shared.items())
    image, mounts = member.details.image_id, [sh(t"-v {volume}") for volume in volumes]
    settings = f"dataDir=/runbook-proof clientPort={port} clientPortAddress=127.0.0.1 tickTime=2000"
    java = _build_java_command(member.process.arguments[0], member.process)
    # In a container of its own from the member's image: in that of the member it would count against its limit of
    # memory.
    return sh(rt"""
{_build_port_check(port)}
name=runbook-proof-{port}-$$
trap 'docker rm -f -v "$name" >/dev/null 2>&1' EXIT
trap 'exit 1' HUP INT PIPE TERM
docker run -d --name "$name" --net host --user 0 --log-driver json-file -v /runbook-proof -w /runbook-proof {mounts} \
  --entrypoint sh {image} -c 'for line in $1; do echo "$line"; done > scratch.cfg && shift && exec "$@"' sh \
  {settings} \
  {java} -Dzookeeper.admin.enableServer=false -Dzookeeper.forceSync=no \
  org.apache.zookeeper.server.ZooKeeperServerMain scratch.cfg </dev/null >/dev/null || exit 1
until listens; do
  [ "$(docker inspect -f '{{{{.State.Running}}}}' "$name")" = true ] || {{ docker logs --tail 5 "$name" >&2; exit 1; }}
  sleep 0.2
done
echo ready
cat >/dev/null
""")


def _build_port_check(port: int) -> Sh:
    """Return the sh text that defines `listens`, and exits if the port is in use."""
    pattern = f":{port} "
    return sh(t"""\
listens() {{ ss -ltn | grep -q {pattern}; }}
! listens || {{ echo "port {port}, chosen at random, is in use" >&2; exit 1; }}""")


def _build_java_command(program: str, member: ProcessDetails) -> list[str]:
    classes = [value for option, value in pairwise(member.arguments) if option in ("-cp", "-classpath")]
    limits = [word for word in member.arguments if word.startswith("-Djute.maxbuffer=")]
    class_path = classes[-1] if classes else (member.variables or {}).get("CLASSPATH", "")
    return [program, "-cp", class_path, *limits[-1:]]


def _choose_server_script(hosts: Hosts, host: HostParameters, port: int) -> str:
    """Return the script for a scratch server beside the host's member. Raises StepFailed if no member runs there."""
    facts = hosts.reading(host.name)
    if members := HostMember(hosts.site, facts).candidates:
        return server_script(hosts.site.on(host), members[0], port)
    container = daemon_containers(hosts.site, facts, ["zookeeper"]).get("zookeeper")
    if container is None:
        raise StepFailed(f"{host.name}: its member of ZooKeeper does not run", "start it (section 1.2)")
    if container.process is None:
        raise StepFailed(f"{host.name}: {container}", "start it")
    return container_script(container, port)


@contextmanager
def scratch_zookeeper(hosts: Hosts, host: HostParameters) -> Iterator[KazooClient]:
    """Yield a session with an empty server on the host of a member, which is removed afterwards.

    The session has the site's digests. Raises HostUnreachable, StepFailed and ServiceError.
    """
    port, label = random.choice(PORTS), "a scratch ZooKeeper"
    connect = partial(routes.open_on_loopback, host, port)
    session = hosts.session(host.name)
    with (
        serving(session, _choose_server_script(hosts, host, port), label),
        writing_to(session, ["/var/tmp", DOCKER_ROOT]),
    ):
        if not poll(partial(_is_serving, host, port), seconds=START):
            raise StepFailed(
                f"{host.name}: {label} does not serve after {START:g} s",
                "repeat this command when the host has less load",
            )
        identities = {("digest", digest.reveal()) for digest in digests_of(hosts.site)}
        client = KazooClient(
            f"{host.address}:{port}", connect=connect, timeout=SESSION, auth_data=identities, logger=LOG
        )
        try:
            client.start(SESSION)
            if client.get_children("/") != ["zookeeper"]:
                raise StepFailed(
                    f"{host.name}: the server at port {port} is not empty, so it is not the scratch ZooKeeper",
                    "repeat this command, which picks a random port",
                )
            yield client
        except (KazooException, KazooTimeoutError) as error:
            raise ServiceError(f"{host.name}: {label}: {type(error).__name__} {error}".rstrip()) from error
        finally:
            client.stop()
            client.close()


def _is_serving(host: HostParameters, port: int) -> bool:
    """Return whether the server is ready. It listens earlier, and may never answer a session that comes in between.

    Raises the error with which SSH refuses to forward, which kazoo would hide, and StepFailed if the server has exited.
    """
    try:
        connection = routes.open_on_loopback(host, port, SESSION)
    except ConnectionRefusedError as error:
        message = f"{host.name}: a scratch ZooKeeper has exited after its start"
        raise StepFailed(message, "check that the host has free memory, and free space in /var/tmp") from error
    with closing(connection):
        connection.settimeout(ANSWER_TIMEOUT)
        try:
            connection.sendall(b"srvr")
            return connection.recv(1024).startswith(b"Zookeeper version")
        except OSError:
            return False
