"""The writes that the lab's servers have received, from their own logs.

| server | source |
| --- | --- |
| ZooKeeper | its transaction log, without the sessions of the daemons on the nodes |
| Marathon | the versions of apps that it stores in or deletes from ZooKeeper; it logs no requests |
| Mesos | the request log of masters and slaves, without the API of schedulers and executors |
| MySQL | the general log, which ends if the server is killed |
| registry | its access log |
"""

import base64
import gzip
import re
import struct
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from rehearsal import Node
from runbook.services.mysql.checks import Placement
from runbook.services.mysql.client import Account
from runbook.site import Site
from tests.support.lab.asking import Ask
from tests.support.planned_writes import Write

_OPERATIONS = {1: "create", 2: "delete", 5: "setData", 7: "setACL", 14: "multi", 15: "create"}
_GENERAL_LOG = "planned-writes.log"
_READING = re.compile(r"SELECT|SHOW|SET (?!GLOBAL (?!general_log))|COMMIT|ROLLBACK|USE", re.IGNORECASE)


@contextmanager
def collect_writes(site: Site, nodes: Sequence[Node], ask: Ask) -> Iterator[list[Write]]:
    """Yield a list that gets, at the end of the `with` block, the writes that the servers have logged during it."""
    by_name = {node.name: node for node in nodes}
    registry, database = by_name[site.having("registry")[0].name], by_name[Placement.find(site).host]
    general_log = f"{site.mysql.volume}/{_GENERAL_LOG}"

    def read_lines(node: Node, script: str) -> list[str]:
        return ask(node, f"{script}; :").splitlines()

    def read_requests() -> set[tuple[str, str]]:
        mesos = "grep -hE 'HTTP (POST|PUT|DELETE) for' /var/log/mesos/mesos-*.INFO.*"
        pushes = f"docker logs {site.registry.container} 2>&1 | grep -E '] \"(POST|PUT|PATCH|DELETE) /v2/'"
        requests = {("mesos", line) for node in nodes for line in read_lines(node, mesos)}
        return requests | {("registry", line) for line in read_lines(registry, pushes)}

    def read_daemon_sessions() -> set[int]:
        addresses = "|".join(re.escape(node.address) for node in nodes)
        connections = "\n".join(ask(node, "echo cons | nc 127.0.0.1 2181") for node in nodes)
        return {int(session, 16) for session in re.findall(rf"/(?:{addresses}):.*sid=(\w+)", connections)}

    last_zxid = max(zxid for zxid, *_ in _read_transactions(site, nodes[0], ask))
    requests, daemons = read_requests(), read_daemon_sessions()
    writes: list[Write] = []
    _execute(site, f"SET GLOBAL general_log_file = '{_GENERAL_LOG}'", "SET GLOBAL general_log = 1")
    try:
        yield writes
    finally:
        _execute(site, "SET GLOBAL general_log = 0")
        statements = ask(database, f"cat {general_log} && rm {general_log}")
    writes += _parse_statements(statements)
    for service, line in sorted(read_requests() - requests):
        writes += _parse_request(service, line)
    daemons |= read_daemon_sessions()
    for zxid, session, operation, path in _read_transactions(site, nodes[0], ask):
        if zxid <= last_zxid:
            continue
        if app := re.match(r"/marathon/state/app:([^:]+)", path):
            writes.append(Write("marathon", f"/{app[1]}", f"{operation} of a version"))
        if session not in daemons and not path.startswith(_ELECTIONS):
            writes.append(Write("zookeeper", path, operation))


_ELECTIONS = ("/mesos/json.info_", "/mesos/log_replicas/", "/marathon/leader")
"""A daemon may have joined these in a session that has ended since."""


def _execute(site: Site, *statements: str) -> None:
    with Placement.find(site).server(site).session(Account.root(site)) as session:
        for statement in statements:
            session.rows(statement)


def _parse_statements(log: str) -> Iterator[Write]:
    for statement in re.findall(r"\d+ (?:Query|Execute)\t\s*(.*)", log):
        if not _READING.match(statement):
            table = re.search(r"`(\w+)`", statement)
            yield Write("mysql", table[1] if table else statement, statement[:40])


def _parse_request(service: str, line: str) -> Iterator[Write]:
    if service == "registry":
        method, repository = re.search(r'"(\w+) /v2/(.+?)/(?:blobs|manifests)/', line).groups()
        yield Write(service, repository, method)
        return
    method, path = re.search(r"HTTP (\w+) for (\S+)", line).groups()
    if not path.endswith(("/api/v1/scheduler", "/api/v1/executor")):
        yield Write(service, path, method)


def _read_transactions(site: Site, node: Node, ask: Ask) -> Iterator[tuple[int, int, str, str]]:
    """Yield the zxid, session, operation and path of each write in the transaction logs of a member."""
    script = f'for log in {site.zookeeper.data_dir}/version-2/log.*; do gzip < "$log" | base64 -w0; echo; done'
    for line in ask(node, script).split():
        log, position = gzip.decompress(base64.b64decode(line)), 16  # after the header of the file
        while position + 12 <= len(log) and (length := struct.unpack_from(">qi", log, position)[1]):
            record = log[position + 12 : position + 12 + length]
            session, _, zxid, _, kind = struct.unpack_from(">qiqqi", record)
            position += 12 + length + 1
            if kind in _OPERATIONS:
                start = 44 if _OPERATIONS[kind] == "multi" else 32  # of a multi, the path of its first operation
                (size,) = struct.unpack_from(">i", record, start)
                yield zxid, session, _OPERATIONS[kind], record[start + 4 : start + 4 + size].decode()
