"""Chapter 6 on nodes: data that outlive their container, and what a server and its image report if they fail."""

from pathlib import Path
from typing import Any

import pytest

from rehearsal import Lab
from runbook.engine.hosts import Hosts
from runbook.engine.modes import Mode, Status
from runbook.errors import (
    ApplyFailed,
    CheckFailed,
    EndpointUnreachable,
    GateRefused,
    LoginRefused,
    NotFound,
    RunbookError,
    StatementRefused,
)
from runbook.secrets import Secret
from runbook.services.marathon.apps.deployments import AbsentApp
from runbook.services.mysql.chapter import MySql
from runbook.services.mysql.checks import Placement
from runbook.services.mysql.client import Account, MySqlServer
from runbook.services.mysql.steps import DataDirectory, data_host, secrets_directory
from runbook.site import Site
from runbook.site.mysql_definition import PASSWORD
from tests.support.lab.asking import Ask, wait_for
from tests.support.lab.chapters import Open, Rollouts, changed, is_settled

pytestmark = pytest.mark.usefixtures("rolled_out")


def test_clients_here_and_in_the_container_see_the_database(rolled_out: Rollouts, site: Site) -> None:
    rows = rolled_out["first", 6].check("clients here and in the container")["table"]
    assert [row["user"] for row in rows] == ["root", site.mysql.user, "root"]
    assert all(site.mysql.database in row["databases"] for row in rows)
    assert rows[0]["databases"] == rows[2]["databases"]


def test_a_row_outlives_its_container_which_is_killed_only_once(rolled_out: Rollouts, site: Site) -> None:
    first, second = (rolled_out[rollout, 6] for rollout in ("first", "second"))
    assert first.having("gate", name="kill-task", answer="approved")
    before, after = first.check("a row outlives")["table"]
    written = "row of this rollout, written (UTC)"
    assert before["container"] != after["container"]
    assert before[written] == after[written]
    assert "passed" in second.check("a row outlives")["evidence"]
    assert second.having("gate") == []
    with Placement.find(site).server(site).session(Account.root(site)) as session:
        assert "runbook_drill" not in session.catalog().databases


def test_only_root_reads_the_passwords_and_the_server_owns_its_data(site: Site, lab: Lab, ask: Ask) -> None:
    node, directory = lab.node(data_host(site).name), secrets_directory(site)
    assert ask(node, f"stat -c '%a %U' {directory} {directory}/*").splitlines() == ["700 root", "600 root", "600 root"]
    assert ask(node, f"stat -c %U {site.mysql.volume}") != "root"


@pytest.mark.long(part="chapters")
def test_a_wrong_password_is_named(open_chapter: Open, site_file: Path, tmp_path: Path) -> None:
    wrong = tmp_path / "wrong"
    wrong.write_text("heron-under-ice\n")
    wrong.chmod(0o600)
    file = changed(site_file, tmp_path, mysql={"root_password": f"file:{wrong}"})
    chapter = open_chapter(MySql, "verify", file)
    check = chapter.check_clients()
    assert not check.holds
    assert "root, from here: " in check.outcome.text
    assert "root, in the container: " in check.outcome.text
    assert "Access denied for user 'root'" in check.outcome.text
    assert [finding.cause for finding in chapter.show_diagnosis()] == [
        "the server refuses the passwords of the parameters"
    ]


@pytest.mark.long(part="chapters")
def test_a_container_that_ends_at_once_is_explained_by_its_log(
    open_chapter: Open, lab: Lab, site_file: Path, tmp_path: Path, ask: Ask
) -> None:
    """Another app, without the file that has root's password."""
    file = changed(site_file, tmp_path, mysql={"app": "mysql-broken", "volume": "/opt/mysql-broken", "mem": 256})
    site = Site.load(file)
    node, directory = lab.node(data_host(site).name), secrets_directory(site)
    ask(node, f"umask 077; mkdir {directory}; echo heron-under-ice >{directory}/{PASSWORD}")
    cause = "no root password reached the image"
    try:
        with Hosts.of(site, mode=Mode.APPLY) as hosts:
            hosts.only(node.name).apply([DataDirectory(site.mysql.volume, mode="0700")])
        with pytest.raises(ApplyFailed):
            open_chapter(MySql, "apply", file).deploy_app(deadline=1)
        chapter = open_chapter(MySql, "verify", file)
        wait_for(lambda: cause in [finding.cause for finding in chapter.show_diagnosis()])
        with pytest.raises(ApplyFailed, match=rf"(?s)tasks fail.*{cause}.*MYSQL_ROOT_PASSWORD is not set"):
            open_chapter(MySql, "apply", file).deploy_app(deadline=1)
    finally:
        with Hosts.of(site, yes=True) as hosts:
            AbsentApp(site, site.mysql.app, force=True).run(Mode.APPLY, hosts.approval)
        ask(node, f"rm -rf {site.mysql.volume} {directory}")
    wait_for(lambda: is_settled(site))


def test_the_deployment_alone_moves_the_server_neither_without_its_data_nor_unasked(
    open_chapter: Open, lab: Lab, site: Site, site_file: Path, tmp_path: Path, ask: Ask
) -> None:
    """As with `--from 6 --to 6.2`, section 6.3 does not run."""
    task = Placement.find(site).task
    other = next(host.name for host in site.having("mesos_slave") if host != data_host(site))
    file = changed(site_file, tmp_path, mysql={"host": other, "mem": 256})  # the other slaves are smaller
    try:
        chapter = open_chapter(MySql, "apply", file, yes=True)
        chapter.prepare_host()
        with pytest.raises(CheckFailed, match="would start empty"):
            chapter.deploy_app()
        older_data = "mkdir mysql; echo 10.11.0-MariaDB > mysql_upgrade_info"
        ask(lab.node(other), f"cd {site.mysql.volume}; {older_data}")
        with pytest.raises(GateRefused, match=rf"(?s)move-app-data.*on {data_host(site).name}.*on {other}"):
            open_chapter(MySql, "apply", file).deploy_app()
    finally:
        ask(lab.node(other), f"rm -rf {site.mysql.volume} {secrets_directory(site)}")
    assert [result.status for result in open_chapter(MySql, "apply").deploy_app()] == [Status.OK]
    assert Placement.find(site).task == task


def test_refusals_of_a_server_are_named(site: Site) -> None:
    place, password = Placement.find(site), site.mysql.root_password.resolve()
    server, closed = MySqlServer(place.address, place.port), MySqlServer(place.address, 1)

    def query(server: MySqlServer, user: str, database: str | None, statement: str) -> list[tuple[Any, ...]]:
        with server.session(Account(user, Secret(password.reveal())), database) as session:
            return session.rows(statement)

    assert query(server, "root", None, "SELECT 1") == [(1,)]
    for error, refusing, user, database, statement in (
        (NotFound, server, "root", "Nowhere", "SELECT 1"),
        (NotFound, server, "root", "mysql", "SELECT * FROM nowhere"),
        (StatementRefused, server, "root", None, "SELEKT 1"),
        (LoginRefused, server, "nobody", None, "SELECT 1"),
        (EndpointUnreachable, closed, "root", None, "SELECT 1"),
    ):
        with pytest.raises(RunbookError) as refused:
            query(refusing, user, database, statement)
        assert type(refused.value) is error
        assert password.reveal() not in str(refused.value)
