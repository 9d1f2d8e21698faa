"""No step starts an app while a restore has left MySQL or the app's files half restored."""

from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from unittest.mock import MagicMock

import pytest

from runbook.engine.gates.approval import Approval
from runbook.engine.modes import Mode
from runbook.errors import CheckFailed, EndpointTimeout, LoginRefused
from runbook.pages.board.actions import Scale
from runbook.services.marathon.apps.deployments import DeployedApp, ScaledApp
from runbook.services.marathon.client import Marathon
from runbook.services.mysql.client import MySqlCatalog, MySqlServer
from runbook.services.mysql.steps import mysql_app
from runbook.site import Site
from runbook.steps import api
from runbook.store import Store
from runbook.store.attempts import RestoreAttempt
from tests.support.doubles.marathon import FakeMarathon, marathon_site, parameters

IMAGE = f'images: {{mysql: {{tag: "mysql:5.7.13", file: mysql.tar, sha256: "{"0" * 64}"}}}}\n'
WEB = {"id": "/web", "cmd": "sleep 9", "instances": 1}
VOLUME = {"containerPath": "/data", "hostPath": "/srv/web", "mode": "RW"}


@dataclass
class Cluster:
    site: Site
    marathon: FakeMarathon
    store: Store
    session: MagicMock = field(default_factory=MagicMock)

    def has_databases(self, *names: str) -> None:
        self.session.return_value.__enter__.return_value.catalog.return_value = MySqlCatalog("5.7.13", names)

    def interrupt(self, part: str, *names: str) -> None:
        RestoreAttempt("test", "a-backup", datetime.now(UTC), {part: names}).keep(self.store)

    def run(self, step: api.ApiStep) -> None:
        with Marathon.of(self.site) as client:
            api.run(step, client, Mode.APPLY, Approval(True))


@pytest.fixture
def cluster(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Cluster]:
    monkeypatch.setenv("RUNBOOK_MYSQL_PASSWORD", "otter-over-sand")
    monkeypatch.setenv("RUNBOOK_MYSQL_ROOT_PASSWORD", "heron-under-ice")
    with marathon_site() as (site, marathon):
        store = Store.create(tmp_path / "store")
        text = f"{parameters(site.marathon.http_port)}{IMAGE}backups: {{store: {store.root}}}\n"
        cluster = Cluster(Site.parse(text, Path("test.yml")), marathon, store)
        marathon.put(mysql_app(cluster.site) | {"healthChecks": []})
        marathon.apps["/mysql"]["tasks"][0]["ports"] = [3]
        monkeypatch.setattr(MySqlServer, "session", cluster.session)
        cluster.has_databases("shop")
        yield cluster


def test_apps_only_stop_while_mysql_is_half_restored(cluster: Cluster) -> None:
    site = cluster.site
    cluster.run(DeployedApp(site, WEB))
    cluster.has_databases("shop", "runbook_restore_unfinished")
    cluster.run(ScaledApp(site, "web", 0))
    new = DeployedApp(site, WEB | {"id": "/new"})
    for step in (DeployedApp(site, WEB), ScaledApp(site, "web", 1), Scale(site, "web", 1), new):
        with pytest.raises(CheckFailed, match="MySQL is not half restored"):
            cluster.run(step)
    assert (cluster.marathon.apps["/web"]["instances"], "/new" in cluster.marathon.apps) == (0, False)


@pytest.mark.parametrize("error", [EndpointTimeout("no answer"), LoginRefused("denied")], ids=str)
def test_the_store_decides_if_mysql_cannot_be_asked(cluster: Cluster, error: Exception) -> None:
    cluster.session.configure_mock(side_effect=error)
    cluster.run(DeployedApp(cluster.site, WEB))
    cluster.interrupt("database")
    with pytest.raises(CheckFailed, match="the restore of database from a-backup has not finished") as refusal:
        cluster.run(ScaledApp(cluster.site, "web", 2))
    assert "`runbook restore SITE --backup a-backup --only database --mode verify`" in str(refusal.value)


def test_half_restored_files_stop_only_their_app(cluster: Cluster) -> None:
    app = WEB | {"container": {"type": "DOCKER", "docker": {"image": "web"}, "volumes": [VOLUME]}}
    cluster.interrupt("data", "/wiki")
    cluster.run(DeployedApp(cluster.site, app))
    cluster.run(ScaledApp(cluster.site, "web", 0))
    cluster.interrupt("data", "/web")
    with pytest.raises(CheckFailed, match="the data of /web is not half restored"):
        cluster.run(ScaledApp(cluster.site, "web", 1))
