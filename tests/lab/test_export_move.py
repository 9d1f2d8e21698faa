"""The commands of docs/how-to/export-the-apps.md bring data from the lab to Kubernetes and to Compose."""

import json
import os
import re
import shlex
import uuid
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pymysql
import pytest

from rehearsal import Lab
from rehearsal.waiting import until
from runbook.services.marathon.apps.deployments import follow
from runbook.services.marathon.client import Marathon
from runbook.services.mysql import steps as mysql
from runbook.site import Site
from runbook.site.mysql_definition import DATA
from tests.lab.kubernetes.cluster import Cluster, running_cluster
from tests.support import guide
from tests.support.lab.asking import Ask
from tests.support.lab.chapters import Operate
from tests.support.lab.export_shell import Workstation
from tests.support.programs import conda_forge

pytestmark = pytest.mark.long(part="export")

SECTION = guide.section("export-the-apps", "Move the data")
DECIDE, PREPARE, PACK, FILL, START, COMPOSE = re.findall(r"(?s)```\w+\n(.*?)```", SECTION)
DEFINE_PACK = PACK.partition("\npack 198")[0]

FILES = """
head -c 300000 /dev/urandom > 'a b'; hostname > .hidden; mkdir -m 2750 sub; mkdir -m 1777 ./-empty; echo key > sub/key
ln sub/key hard; ln -s /nowhere/../link soft; chmod 600 sub/key; chown -R 1000:77 sub; chown 999:998 .; chmod 750 .
"""
LISTING = """
find . -name lost+found -o -exec stat -c '%n %u:%g %a %F' {} + | LC_ALL=C sort
md5sum 'a b' .hidden hard; stat -c '%h %Y' hard; readlink soft
"""


@pytest.fixture(scope="module")
def cluster(lab: Lab) -> Iterator[Cluster]:
    with running_cluster(lab) as running:
        yield running


@pytest.fixture
def shell(site: Site, tmp_path: Path) -> Workstation:
    (tmp_path / "export").mkdir()
    (tmp_path / "export/decisions.yml").write_text(f"fetch_image: {site.image('userland').tag}\n")
    options = shlex.join(["-F", "none", "-i", str(site.ssh.key), "-o", f'UserKnownHostsFile="{site.ssh.known_hosts}"'])
    return Workstation(tmp_path, {}, f'ssh() {{ command ssh {options} "$@"; }}\n')


@pytest.fixture
def namespace(cluster: Cluster, shell: Workstation) -> Iterator[None]:
    name = f"move-{uuid.uuid4().hex[:8]}"
    cluster.kubectl("create", "namespace", name)
    cluster.kubectl("config", "set-context", "--current", "--namespace", name)
    shell.environment |= cluster.environment
    yield
    cluster.kubectl("delete", "namespace", name)


@pytest.fixture
def old_volume(lab: Lab, ask: Ask) -> Iterator[str]:
    """A directory with other files on each node. The double of Marathon starts no app with a persistent volume."""
    path = f"/tmp/store#data#{uuid.uuid4()}"
    for node in lab.nodes:
        ask(node, f"set -e; mkdir {path}; cd {path}{FILES}")
    yield path
    for node in lab.nodes:
        ask(node, f"rm -r {path}")


@pytest.fixture
def marathon(operate: Operate, site: Site) -> Iterator[Marathon]:
    """The client. MySQL has the table `moved`; afterwards it runs again, without the table."""
    with Marathon.of(site) as client:
        query(site, old_server(site, client), "CREATE OR REPLACE TABLE moved SELECT seq, UUID() AS t FROM seq_1_to_500")
        yield client
        follow(client, client.scale(site.mysql.app, 1, force=True))
        query(site, old_server(site, client), "DROP TABLE moved")


def old_server(site: Site, marathon: Marathon) -> tuple[str, int]:
    return mysql.data_host(site).address, marathon.tasks(site.mysql.app)[0]["ports"][0]


def query(site: Site, server: tuple[str, int], statement: str) -> tuple[Any, ...]:
    """Return the rows of a statement, as soon as the server accepts connections."""
    login = {"user": site.mysql.user, "password": site.mysql.password.resolve().reveal()}

    def connect() -> pymysql.Connection | None:
        try:
            return pymysql.connect(host=server[0], port=server[1], database=site.mysql.database, **login)
        except pymysql.OperationalError as error:
            print(error)
            return None

    with until(connect, seconds=300, pause=1) as connection, connection.cursor() as cursor:
        cursor.execute(statement)
        return cursor.fetchall()


def store(site: Site, *volumes: dict[str, Any], **fields: Any) -> dict[str, Any]:
    """Return an app with a persistent volume at a path where its image has files."""
    persistent = {"containerPath": "data", "mode": "RW", "persistent": {"size": 10}}
    mounts = [persistent, {"containerPath": "/var", "hostPath": "data", "mode": "RW"}, *volumes]
    docker = {"image": site.image("userland").tag, "network": "BRIDGE"}
    container = {"type": "DOCKER", "docker": docker, "volumes": mounts}
    return {"id": "/store", "cmd": "exec sleep 9999", "cpus": 0.01, "mem": 64, "container": container, **fields}


def await_refusal(cluster: Cluster, app: str, message: str) -> None:
    """Wait until the check has failed with `message`, and assert that the app has not started."""
    pods = "get", "pods", "-l", f"app.kubernetes.io/name={app}", "-o"
    until(lambda: message in cluster.kubectl(*pods, "jsonpath={..initContainerStatuses}"), seconds=300, pause=1)
    assert set(cluster.kubectl(*pods, "jsonpath={..phase}").split()) == {"Pending"}


def test_mysql_has_the_same_rows_on_kubernetes(
    marathon: Marathon, namespace: None, cluster: Cluster, shell: Workstation, site: Site
) -> None:
    old, new = mysql.data_host(site).address, cluster.nodes["worker1"].address

    def as_documented(block: str) -> str:
        return shell.run(block.replace("198.51.100.11", old).replace("parameters/lab.yml", str(site.file)))

    rows = query(site, old_server(site, marathon), "SELECT * FROM moved ORDER BY seq")
    cluster.load_image(site.image(site.mysql.image).file)
    cluster.on_node("worker1", f"rm -rf {site.mysql.volume} {mysql.secrets_directory(site)}")
    as_documented(f"echo '{DECIDE}' >> export/decisions.yml\n{PREPARE.splitlines()[0]}")
    shell.run("kubectl apply -f export/apps/mysql.yaml")  # too early
    await_refusal(cluster, "mysql", f"{DATA} is empty")
    shell.run("kubectl delete --cascade=foreground -f export/apps/mysql.yaml")

    as_documented(PREPARE)
    follow(marathon, marathon.scale(site.mysql.app, 0))
    until(lambda: not marathon.tasks(site.mysql.app), seconds=300, pause=1)
    as_documented(PACK)
    assert FILL.splitlines() == shell.commands("/mysql")
    assert as_documented(FILL).count("is filled") == 2
    as_documented(START)

    reachable = json.dumps({"spec": {"type": "NodePort"}})
    port = cluster.kubectl(
        "patch", "service", "mysql", "--patch", reachable, "-o", "jsonpath={.spec.ports[0].nodePort}"
    )
    assert len(rows) == 500
    assert query(site, (new, int(port)), "SELECT * FROM moved ORDER BY seq") == rows


def test_each_instance_starts_on_its_filled_claim(
    namespace: None, cluster: Cluster, shell: Workstation, old_volume: str, lab: Lab, ask: Ask, site: Site
) -> None:
    shell.export("kubernetes", store(site, instances=3, constraints=[["hostname", "UNIQUE"]]))
    shell.run(PREPARE.partition("\n")[2].replace("mysql", "store"))
    for number, node in enumerate(lab.nodes):
        shell.run(f"{DEFINE_PACK}\npack {node.address} {old_volume} store-{number}-data.tgz")
    commands = shell.commands("/store")
    shell.run(f"head -c 100000 store-0-data.tgz | {commands[0].partition('<')[0]}", fails=True)
    shell.run("kubectl apply -k export")  # too early
    await_refusal(cluster, "store", "has an incomplete copy")
    await_refusal(cluster, "store", "is empty")
    shell.run("kubectl delete --cascade=foreground -k export")

    shell.run("\n".join(commands))
    assert "is not empty; nothing was changed" in shell.run(commands[0].replace("store-0", "store-1"), fails=True)
    shell.run(START.replace("mysql", "store").replace("deployment", "statefulset"))

    for number, node in enumerate(lab.nodes):
        moved = cluster.kubectl("exec", f"store-{number}", "--", "sh", "-ec", f"cd /var{LISTING}")
        assert moved.strip() == ask(node, f"cd {old_volume}{LISTING}")


def test_compose_starts_only_on_filled_volumes(
    shell: Workstation, old_volume: str, lab: Lab, ask: Ask, site: Site, tmp_path: Path
) -> None:
    node = lab.nodes[0]
    lab.engine.client.images.load(site.image("userland").file.read_bytes())
    shell.export("compose", store(site, {"containerPath": "/srv", "hostPath": str(tmp_path / "new"), "mode": "RO"}))
    of_volume, of_path = shell.commands("/store")
    shell.environment |= {"DOCKER_HOST": lab.engine.address, "COMPOSE_PROJECT_NAME": f"move-{os.getpid()}"}
    shell.functions += f'docker() {{ shift; {shlex.quote(str(conda_forge.compose()))} "$@"; }}\ncd export\n'
    for command in (of_volume, of_path):
        shell.run(f"{DEFINE_PACK}\npack {node.address} {old_volume} {command.split()[-1]}")
    try:
        assert "does not exist" in shell.run("docker compose up --detach", fails=True)
        shell.run(of_path)
        shell.run("docker compose up --detach", fails=True)
        assert "is empty" in shell.run("docker compose logs store-check-data")
        assert shell.run("docker compose ps --quiet store") == ""

        assert of_volume in COMPOSE
        shell.run(COMPOSE)

        for path in ("/var", "/srv"):
            script = shlex.quote(f"cd {path}{LISTING}")
            assert shell.run(f"docker compose exec -T store sh -ec {script}") == ask(node, f"cd {old_volume}{LISTING}")
    finally:
        shell.run("docker compose down --volumes --timeout 1")
