"""What happens on the lab while each page is followed. The scenes run in this order, on one cluster."""

import re
import shlex
import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import yaml

import rehearsal
from docs.example import ROOT
from docs.transcripts.reader import Reader
from rehearsal.waiting import next_second
from runbook.cluster.cluster import Cluster
from runbook.records import record
from runbook.services.mesos.questions import master_ensemble
from runbook.services.mysql.checks import Placement
from runbook.services.mysql.client import Account
from runbook.site import Site

Scene = Callable[[Reader], None]
SCENES: dict[str, Scene] = {}
"""By the name of the function, which is that of its page, unless `PART_OF` has it."""
PART_OF = {
    "papermill": "jupyterlab",
    "closed-network": "own-hosts",
    "add-a-chapter": "add-a-step",
    "run-zookeeper": "own-hosts",
    "collect-diagnostics": "check-a-cluster",
    "rehearse-a-failure": "check-a-cluster",
    "set-a-flag": "change-a-cluster",
    "resume-a-rollout": "change-a-cluster",
    "sign-and-verify-records": "approve-changes",
    "tls-registry": "manage-the-registry",
    "drain-a-slave": "change-the-hosts",
    "replace-a-host": "change-the-hosts",
    "back-up": "nightly-backups",
}
"""The page of each scene that follows only some of its sections."""
MAKE_ROLLOUT = {"make rollout": "runbook apply parameters/lab.yml --yes"}
"""What the target runs once the lab is up."""
TYPED = {
    "read -rs RUNBOOK_MYSQL_PASSWORD": "RUNBOOK_MYSQL_PASSWORD=$(<.lab/mysql.password)",
    "read -rs RUNBOOK_MYSQL_ROOT_PASSWORD": "RUNBOOK_MYSQL_ROOT_PASSWORD=$(<.lab/mysql-root.password)",
}


def scene(function: Scene) -> Scene:
    SCENES[function.__name__.replace("_", "-")] = function
    return function


@contextmanager
def only_for_now(reader: Reader) -> Iterator[None]:
    """Put `mine.yml` back afterwards."""
    before = reader.site_file.read_bytes()
    try:
        yield
    finally:
        reader.site_file.write_bytes(before)


def sql(reader: Reader, *statements: str) -> None:
    site = Site.load(reader.lab.site_file)
    with Placement.find(site).server(site).session(Account.root(site), site.mysql.database) as session:
        for statement in (*statements, "COMMIT"):
            list(session.rows(statement))


@scene
def tutorial(reader: Reader) -> None:
    reader.lab.reset(*reader.lab.nodes)
    reader.follow("make rollout", instead=MAKE_ROLLOUT)
    reader.follow("runbook status")
    reader.on("node2", "echo 1 > /etc/mesos-master/quorum")
    reader.follow("runbook verify", status=3, instead={"runbook lab shell": ":"})
    reader.follow("runbook plan")
    reader.follow("--plan last")
    reader.on("node1", "rm -f /var/lib/runbook/loaded/docker")
    reader.on("node1", "touch /usr/lib/systemd/system/docker.service; systemctl daemon-reload")
    reader.follow("--from 5.2", instead={"runbook lab shell": ":"}, answer="yes")
    reader.wait_for_status()


@scene
def install(reader: Reader) -> None:
    reader.follow("runbook init ~/cluster")
    shutil.rmtree(reader.home / "cluster")


@scene
def adopt_a_cluster(reader: Reader) -> None:
    with only_for_now(reader):
        reader.site_file.unlink()
        reader.follow("runbook adopt", instead={"198.51.100.11": reader.lab.nodes[0].address})
        reader.follow("runbook verify", instead=TYPED)


@scene
def check_a_cluster(reader: Reader) -> None:
    reader.on("node2", "cd /etc/mesos-slave && cp work_dir work_dir.bak && systemctl restart mesos-slave")
    try:
        reader.wait_for_status(3)
        reader.follow("runbook status", status=3)
    finally:
        reader.on("node2", "rm /etc/mesos-slave/work_dir.bak && systemctl restart mesos-slave")
    reader.wait_for_status()
    reader.follow("cluster_check", status=3)


@scene
def back_up(reader: Reader) -> None:
    orders = "INSERT INTO shop.orders SELECT seq, CONCAT('item ', seq) FROM seq_1_to_2000"
    table = "CREATE TABLE shop.orders (id INT PRIMARY KEY, item VARCHAR(40))"
    sql(reader, "CREATE OR REPLACE DATABASE shop", table, orders)
    reader.run("rm -rf parameters/mine.secrets backups")
    reader.follow("age-keygen")
    reader.declare("backups:")
    reader.follow("runbook backup parameters")
    reader.follow("runbook backup verify")
    reader.declare({"notify": "/bin/true"})
    reader.follow("--install\n", instead={" --install": ""})
    reader.run("runbook backup parameters/mine.yml")
    reader.follow("prune")


@scene
def restore(reader: Reader) -> None:
    accident = {"today 14:05": f"{next_second():%Y-%m-%d %H:%M:%S} UTC"}
    sql(reader, "DELETE FROM shop.orders WHERE id BETWEEN 101 AND 200")
    sql(reader, "INSERT INTO shop.orders SELECT seq, 'new' FROM seq_2001_to_2300")
    reader.run("runbook backup parameters/mine.yml --only database")
    reader.follow("runbook backup list")
    reader.follow("--into shop_before", instead=accident)
    sql(reader, *reader.page.code("SET SESSION").split(";")[:-1])
    reader.follow("--plan last", instead=accident)


@scene
def closed_network(reader: Reader) -> None:
    reader.run("rm -f site.tar")
    same_key = {
        "~/.ssh/id_ed25519.pub": "~/backup.pub",
        "--identity ~/.ssh/id_ed25519": "--identity parameters/mine.secrets/backup.key",
    }
    reader.follow("bundle make", instead=same_key | {"--to site.tar": "--to site.tar --no-wheels"})


@scene
def export_the_apps(reader: Reader) -> None:
    reader.run("rm -rf export")
    (reader.home / "web.json").write_text(reader.page.code('"id": "/web"'), encoding="utf-8")
    reader.follow("# or: compose", status=3)
    (reader.home / "export/decisions.yml").write_text(reader.page.code("run_on: any"), encoding="utf-8")
    reader.follow("# again")


@scene
def set_a_flag(reader: Reader) -> None:
    with only_for_now(reader):
        reader.declare("maxClientCnxns")
        reader.follow("--chapters 1")


@scene
def run_zookeeper(reader: Reader) -> None:
    with only_for_now(reader):
        reader.declare({"zookeeper": {"start_at_boot": True}})
        reader.follow("runbook plan")


@scene
def own_apps(reader: Reader) -> None:
    first, second = reader.lab.nodes[:2]
    addresses = {"192.0.2.11": first.address, "192.0.2.12": second.address}
    secret = "export SHOP_DB_PASSWORD=of-the-shop\n"
    serve = "test -s $DB_PASSWORD_FILE && date >>/data/index.html && exec httpd -f -p 8000 -h /data"

    def adapt(containing: str, tag: int) -> str:
        code = reader.page.code(containing).replace("shop:1", f"shop:{tag}")
        return re.sub(r"192\.0\.2\.1[12]", lambda match: addresses[match[0]], code)

    def apply_plan() -> None:
        plan = record.all_of(reader.home / "outputs")[-1].relative_to(reader.home)
        reader.run(secret + reader.page.code("--plan RECORD").replace("RECORD", str(plan)))

    with only_for_now(reader):
        for tag in (1, 2):
            dockerfile = shlex.quote(f"FROM lab/userland:1\nENV RELEASE={tag}\nCMD {serve}")
            build = f"cd $(mktemp -d); mkdir shop; echo {dockerfile} >shop/Dockerfile\n{adapt('docker build', tag)}"
            reader.on(first.name, f"set -e; {build}")
            reader.declare(yaml.safe_load(adapt("secretFiles", tag)))
            if tag == 1:
                reader.follow("read -rs", instead={"read -rs SHOP_DB_PASSWORD; ": secret})
            else:
                reader.run(reader.page.code("read -rs").replace("read -rs SHOP_DB_PASSWORD; ", secret))
            apply_plan()
        reader.follow("action=revert")
        apply_plan()
    reader.follow("action=retire")
    apply_plan()
    reader.on(second.name, "rm -r /srv/shop")


@scene
def tls_registry(reader: Reader) -> None:
    with only_for_now(reader):
        certificates = reader.page.code("openssl").replace("192.0.2.11", reader.lab.nodes[0].address)
        reader.run(f"mkdir -p tls; cd tls\n{certificates}")
        reader.declare("security: tls")
        reader.follow("runbook plan", instead={"read -rs RUNBOOK_REGISTRY": "RUNBOOK_REGISTRY=of-the-lab"})


@scene
def add_a_chapter(reader: Reader) -> None:
    reader.follow("runbook new chapter")
    reader.run("rm -r own notebooks/20_tuning.ipynb")


@scene
def sign_and_verify_records(reader: Reader) -> None:
    reader.run('echo "alice@example.org $(<.ssh/id_ed25519.pub)" >allowed_signers')
    record = reader.run("runbook verify parameters/mine.yml --chapters 1 --sign .ssh/id_ed25519").split()[-1]
    reader.follow("runbook record verify", instead={"outputs/RECORD": record})


@scene
def run_a_fleet(reader: Reader) -> None:
    reader.run("mkdir -p sites; cp parameters/mine.yml sites")
    reader.follow("fleet status")


@scene
def collect_diagnostics(reader: Reader) -> None:
    reader.follow("operate collect")


@scene
def rehearse_a_failure(reader: Reader) -> None:
    reader.follow("drill=master-leader", instead={"--yes": "--approve drill-master-leader"})
    reader.wait_for_status()


@scene
def drain_a_slave(reader: Reader) -> None:
    reader.follow("drain_slaves")


@scene
def papermill(reader: Reader) -> None:
    reader.follow("--help-notebook")
    reader.run("rm -f out.ipynb")
    reader.follow("--engine runbook")
    reader.follow("runbook verify")


@scene
def jupyterlab(reader: Reader) -> None:
    reader.follow("runbook board", instead={"runbook board": "timeout --preserve-status 30 runbook board"})


@scene
def manage_the_registry(reader: Reader) -> None:
    reader.follow("runbook console", instead={"runbook console": "timeout --preserve-status 30 runbook console"})


@scene
def resume_a_rollout(reader: Reader) -> None:
    reader.on("node1", "rm -f /var/lib/runbook/loaded/docker")
    reader.on("node1", "touch /usr/lib/systemd/system/docker.service; systemctl daemon-reload")
    record = reader.run("runbook apply parameters/mine.yml --from 5.1 --to 5.2", status=1).split()[-1]
    reader.follow("--resume", instead={"outputs/RECORD": record})
    reader.wait_for_status()


@scene
def approve_changes(reader: Reader) -> None:
    with only_for_now(reader):
        reader.declare({"docker": {"settings": {"labels": ["site=north"]}}})
        reader.follow("--no-input", status=1)


@scene
def change_the_hosts(reader: Reader) -> None:
    with only_for_now(reader):
        shutil.copy(reader.site_file, reader.site_file.with_name("before.yml"))
        hosts = yaml.safe_load(reader.site_file.read_text(encoding="utf-8"))["hosts"]
        hosts[-1]["roles"].remove("marathon")
        reader.declare({"hosts": hosts})
        reader.follow("operate change_members")


@scene
def replace_a_host(reader: Reader) -> None:
    """Leaves a cluster that the lab's own parameters do not describe, so it comes last."""
    while master_ensemble(Cluster(Site.load(reader.site_file))).leader == "node3":  # its loss would cost ten minutes
        reader.on("node3", "systemctl restart mesos-master")
        reader.wait_for_status()
    with rehearsal.up(4) as larger:
        larger.reset(larger.node("node4"))
        larger.kill(larger.node("node3"))
    reader.wait_for_status(3, without=("hosts",))
    reader.follow("runbook status", status=1)  # a host could not be read
    reader.run("cp parameters/mine.yml parameters/before.yml")
    hosts = yaml.safe_load(reader.site_file.read_text(encoding="utf-8"))["hosts"]
    reader.declare({"hosts": [*hosts[:2], *yaml.safe_load(reader.page.code("name: node4"))["hosts"]]})
    reader.follow("-p lost=node3")
    reader.follow("--plan last")
    reader.follow("# afterwards")


def page_of(name: str) -> Path:
    """Return the page of a scene."""
    if name == "tutorial":
        return ROOT / "docs" / "tutorial.md"
    return ROOT / "docs" / "how-to" / f"{PART_OF.get(name, name)}.md"
