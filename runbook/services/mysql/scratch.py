"""A MySQL server for a trial: a container of the site's image without network, which is removed with its data."""

import secrets
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

from runbook._util.concurrency import poll
from runbook._util.shell_text import Sh, sh
from runbook._util.wording import size
from runbook.engine.hosts import Hosts
from runbook.errors import HostDiskFull, NotReady, StepFailed
from runbook.hosts.facts import Found
from runbook.hosts.facts.containers import ContainerLog, InspectedContainer
from runbook.hosts.ssh.full_disks import NO_SPACE, find_full_disk, require_room
from runbook.hosts.ssh.streams import serving
from runbook.secrets import Secret, mask
from runbook.services.mysql.client import Account
from runbook.services.mysql.dumps import ContainedServer, find_data_directory
from runbook.services.mysql.steps import data_host
from runbook.site import Site
from runbook.site.mysql_definition import DATA

NAME = "runbook-scratch-mysql"
START_TIMEOUT = 300.0
"""Seconds in which the image must initialise its data directory and start the server."""
_PORT = 3306
_LABEL = "runbook.scratch=mysql"


def serve_script(site: Site, password: Secret) -> Sh:
    """Return the sh text that runs the container, with its data in an anonymous volume."""
    image, memory = site.image(site.mysql.image).tag, site.mysql.mem
    # The container ends with the script's input, so also when the connection is cut. An earlier one may have outlived a
    # crash of the host. Events stay off: they would change the rows that are compared.
    return sh(t"""\
remove() {{
  for id in $(docker ps -aq --filter label={_LABEL}); do docker rm -fv "$id" >/dev/null || exit 1; done
}}
remove
trap remove EXIT
trap 'exit 1' HUP INT TERM
docker inspect --type image {image} >/dev/null || exit 1
MYSQL_ROOT_PASSWORD={password.reveal()}; export MYSQL_ROOT_PASSWORD
docker run -d --name {NAME} --label {_LABEL} --net none --memory {memory:.0f}m --cpu-shares 128 -v {DATA} \\
  -e MYSQL_ROOT_PASSWORD {image} mysqld --event-scheduler=OFF || exit 1
cat >/dev/null
""")


@contextmanager
def scratch_server(hosts: Hosts, room: int) -> Iterator[ContainedServer]:
    """Start an empty server in a container on MySQL's host, yield it, and remove it with its data afterwards.

    Raises NotReady if it does not start, or if its disk has less than `room` bytes free; StepFailed; HostUnreachable.
    """
    host, password = data_host(hosts.site).name, Secret(secrets.token_hex(16))
    session = hosts.session(host)
    with serving(session, serve_script(hosts.site, password), f"run {NAME}"):
        directory = find_data_directory(hosts.reading(host).value(InspectedContainer(NAME)))
        server = ContainedServer(session, NAME, _PORT, Account("root", password), is_scratch=True, directory=directory)
        probe = partial(_probe_server, server, hosts, host)
        if problem := poll(probe, until=lambda text: not text, seconds=START_TIMEOUT, interval=1):
            raise NotReady(f"{NAME} does not answer: {problem}", "check the load and the memory of the host")
        free = server.free_bytes(DATA)
        if free < room:
            message = f"{host}: {NAME} may need {size(room)}, and Docker's disk has {size(free)} free"
            raise NotReady(message, f"free space on the disk that holds {directory} on {host}")
        yield server


def _probe_server(server: ContainedServer, hosts: Hosts, name: str) -> str:
    """Return why the server does not answer yet; empty if it does. Raises NotReady and HostDiskFull."""
    try:
        server.ping()
    except HostDiskFull:
        raise
    except StepFailed as error:
        host = hosts.reading(name)
        container = host.value(InspectedContainer(NAME))
        if container is None or not container.is_running:
            last = host[ContainerLog(NAME, 100)]
            lines = last.value.lines if isinstance(last, Found) else ()
            log = "\n".join([line for line in lines if NO_SPACE.search(line)][:1] or lines[-5:])
            exited = NotReady(f"{NAME} has exited:\n{mask(log)}", "check the memory and the disk of the host")
            raise find_full_disk(server.session, exited.message, [server.directory]) or exited from error
        require_room(server.session, [server.directory], f"{NAME} does not start")
        return error.message
    return ""
