"""`secretFiles` of an app: what is refused, what Marathon gets, and what happens to the files of a host."""

import json
from pathlib import Path, PurePosixPath
from typing import Any

import pytest

from runbook.engine.hosts import Hosts
from runbook.errors import ParameterError
from runbook.hosts.facts import Unknown
from runbook.operations.backup.configuration import ArchivedFile, _is_secret
from runbook.services.marathon.apps.steps import list_possible_hosts, require_secret_files
from runbook.services.marathon.definitions import app_of, body_of
from runbook.services.mesos.model import ClusterState
from runbook.site import Site
from runbook.site.secret_files import directory_of, list_secret_files
from tests.support.doubles.marathon import parameters

FILES = {"secretFiles": {"KEY": {"secret": "env:SHOP_KEY"}}}
IMAGE = {"container": {"docker": {"image": "shop:1"}}}


def site_with(app: dict[str, Any]) -> Site:
    text = parameters(5).replace(
        "hosts: [", "hosts: [{name: node2, address: 127.0.0.2, roles: [mesos_slave, docker]}, "
    )
    return Site.parse(f"{text}apps: {json.dumps({'shop/web': {'cmd': 'serve', **app}})}", Path("site.yml"))


@pytest.mark.parametrize(("fields", "path"), [(IMAGE, "/run/runbook/KEY"), ({}, "/etc/runbook/app_shop_web/KEY")])
def test_marathon_gets_only_the_path(monkeypatch: pytest.MonkeyPatch, fields: dict[str, Any], path: str) -> None:
    monkeypatch.setenv("SHOP_KEY", "key-of-the-shop")
    body = body_of(app_of(site_with(FILES | fields), "shop/web"))
    assert (body["env"], list_secret_files(body)) == ({"KEY_FILE": path}, ["KEY"])
    assert "key-of-the-shop" not in json.dumps(body)


@pytest.mark.parametrize(
    ("app", "message"),
    [
        ({"secretFiles": {"KEY": "plain-text"}}, "must be a reference"),
        ({"secretFiles": {"KEY": {"secret": "plain-text"}}}, "must be a reference"),
        ({"secretFiles": {"../KEY": {"secret": "env:X"}}}, "not the name of a variable"),
        ({"secretFiles": ["KEY"]}, "expected a mapping"),
        (FILES | {"env": {"KEY_FILE": "/x"}}, "`env` also has KEY_FILE"),
        (FILES | {"user": "shop"}, "only root can read"),
    ],
)
def test_a_wrong_declaration_gets_one_message(app: dict[str, Any], message: str) -> None:
    with pytest.raises(ParameterError, match=message) as raised:
        site_with(app)
    assert len(raised.value.problems) == 1
    assert "plain-text" not in str(raised.value)


def test_only_the_slaves_that_may_run_the_app_get_its_secrets() -> None:
    site = site_with(FILES | {"constraints": [["hostname", "CLUSTER", "127.0.0.2"]]})
    assert list_possible_hosts(site, app_of(site, "shop/web")) == ["node2"]
    assert list_possible_hosts(site, {"id": "/any"}) == ["node2", "node1"]


def test_similar_ids_share_no_directory() -> None:
    assert directory_of("/shop/web") != directory_of("/shop.web")


def test_a_restore_hides_a_file_that_its_container_may_read() -> None:
    assert _is_secret(PurePosixPath(directory_of("/web"), "SEED"), ArchivedFile("file", {"mode": "644"}))


@pytest.mark.parametrize(
    ("answer", "is_active", "holds"),
    [({"KEY": 1.0}, True, True), ({}, True, False), (Unknown("silent"), True, False), (Unknown("silent"), False, True)],
)
def test_a_start_needs_the_files_on_every_slave_that_is_not_down(
    monkeypatch: pytest.MonkeyPatch, answer: object, is_active: bool, holds: bool
) -> None:
    site = site_with(FILES)
    state = ClusterState.of({"slaves": [{"id": "S", "hostname": "127.0.0.2", "active": is_active}], "frameworks": []})
    monkeypatch.setattr(Hosts, "examine", lambda *_: {"node1": {"KEY": 1.0}, "node2": answer})
    monkeypatch.setattr("runbook.services.marathon.apps.steps.leader_state", lambda cluster: state)
    (precondition,) = require_secret_files(site, app_of(site, "shop/web"))
    assert precondition.probe().holds is holds
