"""A MySQL server for a trial: a container of the site's image without network, which is removed with its data."""

from __future__ import annotations

import secrets
from collections.abc import Iterator
from contextlib import contextmanager

from runbook.concurrency import poll
from runbook.errors import NotReady, StepFailed
from runbook.remote.changing import begin_change
from runbook.remote.hosts import Hosts
from runbook.remote.shell import quote
from runbook.remote.streams import read_stream, write_stream
from runbook.secrets import Secret, mask
from runbook.services.mysql.client import Account
from runbook.services.mysql.dumps import ContainedServer
from runbook.services.mysql.steps import DATA, data_host
from runbook.site import Site
from runbook.wording import size

NAME = "runbook-scratch-mysql"
START_TIMEOUT = 300.0
"""Seconds in which the image must initialise its data directory and start the server."""
_PORT = 3306
_LABEL = "runbook.scratch=mysql"

REMOVE = f"""\
ids=$(docker ps -aq --filter label={_LABEL}) || exit 1
for id in $ids; do docker rm -fv "$id" >/dev/null || exit 1; done
"""
"""The sh text that removes the container and its volume, also one that an interrupted run has left."""
STATE = f"""\
docker inspect --type container -f '{{{{.State.Running}}}}' {NAME} && docker logs --tail 5 {NAME} 2>&1
"""
FREE = f"docker exec {NAME} df -Pk {DATA} | awk 'END {{ print $4 }}'\n"


def start_script(site: Site) -> str:
    """Return the sh text that starts the container. Its input is the password of root.

    The data is in an anonymous volume. Events stay off: they would change the rows that are compared.
    """
    image = quote(site.image(site.mysql.image).tag)
    return f"""{REMOVE}\
IFS= read -r MYSQL_ROOT_PASSWORD && export MYSQL_ROOT_PASSWORD || exit 1
docker inspect --type image {image} >/dev/null || exit 1
docker run -d --name {NAME} --label {_LABEL} --net none --memory {site.mysql.mem:.0f}m --cpu-shares 128 -v {DATA} \\
  -e MYSQL_ROOT_PASSWORD {image} mysqld --event-scheduler=OFF
"""


@contextmanager
def scratch_server(hosts: Hosts, room: int) -> Iterator[ContainedServer]:
    """Run an empty server on the host of the site's server, which has the image.

    Raises NotReady if it does not start, or if its disk has less than `room` bytes free; StepFailed; HostUnreachable.
    """
    host, password = data_host(hosts.site).name, secrets.token_hex(16)
    session = hosts.session(host)
    server = ContainedServer(session, NAME, _PORT, Account("root", Secret(password)))
    begin_change(host, f"container {NAME}")
    try:
        write_stream(session, start_script(hosts.site), [f"{password}\n".encode()], f"start {NAME}")
        if problem := poll(lambda: _problem(server), until=lambda text: not text, seconds=START_TIMEOUT, interval=1):
            raise NotReady(f"{NAME} does not answer: {problem}", "check the load and the memory of the host")
        free = int(_output(server, FREE) or 0) * 1024
        if free < room:
            message = f"{host}: {NAME} may need {size(room)}, and Docker's disk has {size(free)} free"
            raise NotReady(message, "make room there")
        yield server
    finally:
        write_stream(session, f"cat >/dev/null\n{REMOVE}", [], f"remove {NAME}")


def _problem(server: ContainedServer) -> str:
    """Return why the server does not answer yet; empty if it does. Raises NotReady if its container has ended."""
    try:
        server.rows("SELECT 1;")
    except StepFailed as error:
        running, _, log = _output(server, STATE).partition("\n")
        if running != "true":
            raise NotReady(f"{NAME} has ended:\n{mask(log)}", "check the memory and the disk of the host") from error
        return error.message
    return ""


def _output(server: ContainedServer, script: str) -> str:
    return b"".join(read_stream(server.session, script, f"examine {NAME}")).decode(errors="replace").strip()
