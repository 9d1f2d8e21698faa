"""The apps behind the addresses of MySQL's clients. The tasks have the fields of Marathon 1.1.1's `/v2/tasks`."""

from pathlib import Path
from typing import Any

import pytest

from runbook.errors import EndpointUnreachable
from runbook.services.marathon.client import Marathon
from runbook.services.mysql.connections import ClientNames, SqlConnection
from runbook.site import Site

SITE = """\
name: test
ssh: {user: root}
hosts:
  - {name: node1, address: 127.0.0.1, roles: [zookeeper, mesos_master, marathon, mesos_slave, docker]}
  - {name: node2, address: 127.0.0.2, roles: [mesos_slave, docker]}
mysql: {host: node1}
zookeeper: {allow_even: true}
mesos: {master: {allow_even: true}}
"""


def task(app: str, host: str, address: str) -> dict[str, Any]:
    return {"appId": app, "host": host, "ipAddresses": [{"ipAddress": address, "protocol": "IPv4"}]}


TASKS = [
    task("/mysql", "127.0.0.1", "172.17.0.2"),
    task("/shop", "127.0.0.1", "172.17.0.3"),
    task("/wiki", "127.0.0.2", "172.17.0.3"),
    task("/cron", "127.0.0.2", "127.0.0.2"),
]


@pytest.fixture
def names(tmp_path: Path) -> ClientNames:
    return ClientNames(Site.parse(SITE, tmp_path / "site.yml"))


@pytest.mark.parametrize(
    ("address", "origin"),
    [
        ("172.17.0.3", " (app /shop)"),
        ("172.17.0.1", " (node1, which runs /shop)"),
        ("127.0.0.2", " (node2, which runs /cron, /wiki)"),
        ("172.17.0.9", ""),
    ],
)
def test_clients_are_named_with_their_apps(names, monkeypatch, address: str, origin: str) -> None:
    monkeypatch.setattr(Marathon, "tasks", lambda self: TASKS)
    clients = [SqlConnection(number, "app", address) for number in (7, 9)]
    assert names.of(clients) == f"connections 7, 9 of app from {address}{origin}"


def test_clients_are_named_without_marathon(names, monkeypatch) -> None:
    def fail(self: Marathon) -> None:
        raise EndpointUnreachable("down")

    monkeypatch.setattr(Marathon, "tasks", fail)
    assert names.of([SqlConnection(7, "app", "127.0.0.2")]) == "connection 7 of app from 127.0.0.2 (node2)"
