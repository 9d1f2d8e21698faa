"""What only a backup has: rows, a tag, an app with its data, and a setting, of which the parameters say nothing."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from rehearsal import Node
from runbook.operations.move_registry.steps import tags_of
from runbook.services.marathon.apps.deployments import follow
from runbook.services.marathon.client import Marathon
from runbook.services.mysql.checks import Placement
from runbook.services.mysql.client import Account
from runbook.services.registry.client import Registry
from runbook.site import Site
from tests.support.lab.asking import Ask

ROWS = [(1, "plain"), (2, "it's \\ quoted")]
APP, REPOSITORY = "/drill/shop", "drill/shop"
DATA, SETTING = "/srv/shop", "/etc/docker/notes"
DEFINED = ("cmd", "instances", "cpus", "mem", "env", "labels", "container", "constraints", "healthChecks")


def query(site: Site, *statements: tuple[object, ...]) -> list[tuple[Any, ...]]:
    """Run statements with their values in the site's database, and return the rows of the last."""
    with Placement.find(site).server(site).session(Account.root(site), site.mysql.database) as session:
        return [list(session.rows(str(text), *values)) for text, *values in statements][-1]


def fill(site: Site, ask: Ask, node: Node) -> None:
    """Add it all. The app runs on `node`, which has its data and the setting."""
    create = "CREATE OR REPLACE TABLE drill (id INT PRIMARY KEY, text VARCHAR(40)) ENGINE=InnoDB"
    query(site, (create,), *(("INSERT INTO drill VALUES (%s, %s)", *row) for row in ROWS), ("COMMIT",))
    ask(node, f"mkdir -p {DATA}; echo order | tee {SETTING} {DATA}/orders; chown 999:998 {SETTING} {DATA}/orders")
    repository, _, tag = site.images["userland"].tag.partition(":")
    with Registry.of(site) as registry, Marathon.of(site) as marathon:
        registry.retag(repository, tag, "1", to=REPOSITORY)
        volumes = [{"containerPath": "/data", "hostPath": DATA, "mode": "RW"}]
        docker = {"image": f"{site.registry_address}/{REPOSITORY}:1"}
        app = {"id": APP, "cmd": "sleep 86400", "cpus": 0.1, "mem": 32, "env": {"SHOP": "open"}}
        app["container"] = {"type": "DOCKER", "docker": docker, "volumes": volumes}
        follow(marathon, marathon.put(app | {"constraints": [["hostname", "CLUSTER", node.address]]}))


def empty(site: Site, ask: Ask, node: Node) -> None:
    """Remove what is there of it."""
    with Registry.of(site) as registry, Marathon.of(site) as marathon:
        if marathon.find(APP):
            follow(marathon, marathon.delete(APP, force=True))
        if digest := registry.find_digest(REPOSITORY, "1"):
            registry.delete(REPOSITORY, digest)
    query(site, ("DROP TABLE IF EXISTS drill",))
    ask(node, f"rm -rf {SETTING} {DATA}*")


def contents(site: Site, ask: Ask, node: Node) -> dict[str, Any]:
    """Return the rows, the digests of all tags, the definitions of all apps, the files, and the tasks of the app."""
    with Registry.of(site) as registry, Marathon.of(site) as marathon:
        return {
            "rows": query(site, ("SELECT * FROM drill ORDER BY id",)),
            "tags": tags_of(registry),
            "apps": {app["id"]: {name: app.get(name) for name in DEFINED} for app in marathon.apps()},
            "files": ask(node, f"stat -c '%a %u %g' {SETTING} {DATA}/orders && cat {SETTING} {DATA}/orders"),
            "running": marathon.app(APP)["tasksRunning"],
        }


NO_PACKAGES = "mv /etc/yum.repos.d/lab.repo /opt/ && rm -rf /var/cache/dnf /var/lib/runbook/artifacts"
"""Takes from a node its repository and its copies of RPM files."""


@contextmanager
def without_packages(ask: Ask, *nodes: Node) -> Iterator[None]:
    """Let nodes have no RPM file and no repository. They get the repository back afterwards."""
    try:
        for node in nodes:
            ask(node, NO_PACKAGES)
        yield
    finally:
        for node in nodes:
            ask(node, "[ ! -e /opt/lab.repo ] || mv /opt/lab.repo /etc/yum.repos.d/")
