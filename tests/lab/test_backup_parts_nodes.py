"""Rows, a tag, a setting and an app's data are saved, damaged and restored on the running cluster."""

from pathlib import Path

from rehearsal import Lab
from runbook.operations.move_registry.steps import tags_of
from runbook.services.marathon.apps.deployments import follow
from runbook.services.marathon.client import Marathon
from runbook.services.mysql.checks import Placement
from runbook.services.mysql.client import Account
from runbook.services.registry.client import Registry
from runbook.site import Site
from tests.support.lab.asking import Ask
from tests.support.lab.chapters import Operate

SHOP = (
    "CREATE DATABASE shop",
    "CREATE TABLE shop.item (id INT PRIMARY KEY, name TEXT, picture BLOB)",
    r"INSERT INTO shop.item VALUES (1, 'a),\n(b', x'00ff27'), (2, '冰🦆', NULL)",
    "CREATE VIEW shop.names AS SELECT name FROM shop.item",
    "CREATE PROCEDURE shop.nothing() BEGIN\n-- a comment\nSELECT 1;\nEND",
)
PARTS = "configuration,registry,database,data"
SETTING, DATA = "/etc/docker/notes", "/srv/wiki"


def test_damage_is_undone(operate: Operate, site: Site, lab: Lab, ask: Ask, tmp_path: Path) -> None:
    node, store = lab.nodes[1], {"directory": str(tmp_path / "backups")}
    repository, _, tag = site.images["userland"].tag.partition(":")
    volumes = [{"containerPath": "/data", "hostPath": DATA, "mode": "RW"}]
    container = {"type": "DOCKER", "docker": {"image": site.images["userland"].tag}, "volumes": volumes}
    with (
        Registry.of(site) as registry,
        Marathon.of(site) as marathon,
        Placement.find(site).server(site).session(Account.root(site)) as session,
    ):
        for statement in SHOP:
            session.rows(statement)
        digest = registry.retag(repository, tag, "1", to="saved/image")
        follow(marathon, marathon.put({"id": "wiki", "cmd": "true", "instances": 0, "container": container}))
        ask(node, f"mkdir {DATA}; echo page | tee {SETTING} {DATA}/page; chown 999:998 {SETTING} {DATA}/page")
        files = f"stat -c '%a %u %g' {SETTING} {DATA}/page; cat {SETTING} {DATA}/page"
        before = session.rows("SELECT * FROM shop.item"), tags_of(registry), ask(node, files)
        try:
            operate("backup", unencrypted=True, only=PARTS, data="wiki", **store)
            (proof,) = operate("prove_backup", **store).having("check")
            assert proof["holds"]
            assert ask(lab.nodes[0], "docker ps -aq --filter name=runbook-scratch") == ""

            session.rows("DROP TABLE shop.item")
            registry.delete("saved/image", digest)
            ask(node, f"echo damaged | tee {SETTING} {DATA}/page; chown 0:0 {SETTING}")
            gates = operate("restore", only=PARTS, **store).having("gate")
            assert [gate["name"] for gate in gates] == ["restore-configuration", "restore-database", "restore-data"]
            assert (session.rows("SELECT * FROM shop.item"), tags_of(registry), ask(node, files)) == before
            assert operate("restore", mode="verify", only=PARTS, **store).outcome == "ok"
        finally:
            session.rows("DROP DATABASE IF EXISTS shop")
            follow(marathon, marathon.delete("wiki"))
            ask(node, f"rm -r {SETTING} {DATA}*")
            if registry.find_digest("saved/image", digest):
                registry.delete("saved/image", digest)
