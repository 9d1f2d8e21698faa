"""The drill: lose every host, and get the cluster back from a backup and its bundle, without any network.

The nodes lose their repository and their copies of RPM files before the backup, so Mesos and Docker are rebuilt. The
new workstation is a network namespace with one link, to the lab, and an environment from the wheels of the bundle.
Making the bundle needs pip's index and createrepo_c. `pytest -s` shows the minutes.
"""

from __future__ import annotations

import ipaddress
import json
import os
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from itertools import pairwise
from pathlib import Path
from typing import Any

import pyrage
import pytest
import yaml
from asking import Ask
from chapters import Operate

from rehearsal import Lab
from rehearsal.network import PREFIX
from runbook.operations.move_registry.steps import tags_of
from runbook.services.marathon.client import Marathon
from runbook.services.marathon.deployments import follow
from runbook.services.mysql.checks import Placement
from runbook.services.mysql.client import Account, MySqlServer
from runbook.services.registry import Registry
from runbook.site import Site
from runbook.site.software import Software

pytestmark = pytest.mark.operations

ROWS = [(1, "plain"), (2, "it's \\ quoted")]
APP = "/drill/shop"
DEFINED = ("cmd", "instances", "cpus", "mem", "env", "labels", "container", "constraints", "healthChecks")

NO_PACKAGES = "rm -rf /etc/yum.repos.d/lab.repo /var/cache/dnf /var/lib/runbook/artifacts"

Run = Callable[..., str]


def run(*command: object, cwd: Path | None = None) -> str:
    """Run a command, and return its output. If it fails, so does the test."""
    environment = {name: value for name, value in os.environ.items() if not name.startswith("PYTHON")}
    words = [str(word) for word in command]
    done = subprocess.run(words, cwd=cwd, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True)
    assert done.returncode == 0, f"{' '.join(words)}\n{done.stdout[-6000:]}{done.stderr[-6000:]}"
    return done.stdout


@contextmanager
def closed_workstation(lab: Lab, directory: Path) -> Iterator[Run]:
    """Yield a function that runs commands in `directory`, in a network namespace that reaches only the lab."""
    name, node = f"drill{os.getpid()}", lab.nodes[0].address
    subnet = ipaddress.ip_network(f"{node}/{PREFIX}", strict=False)
    [route] = json.loads(run("ip", "-json", "route", "get", node))
    with ExitStack() as stack:
        run("ip", "netns", "add", name)
        stack.callback(run, "ip", "netns", "delete", name)  # which removes both ends of the link
        run("ip", "link", "add", name, "type", "veth", "peer", "name", "eth0", "netns", name)
        run("ip", "link", "set", name, "master", route["dev"], "up")
        run("ip", "-n", name, "address", "add", f"{subnet[-2]}/{PREFIX}", "dev", "eth0")
        for device in ("lo", "eth0"):
            run("ip", "-n", name, "link", "set", device, "up")
        assert [route["dst"] for route in json.loads(run("ip", "-json", "-n", name, "route"))] == [str(subnet)]
        yield lambda *command: run("nsenter", f"--net=/run/netns/{name}", *command, cwd=directory)


def query(site: Site, *statements: tuple[object, ...]) -> list[tuple[Any, ...]]:
    """Run statements with their values in the site's database, and return the rows of the last."""
    place = Placement.find(site)
    with MySqlServer(place.address, place.port).session(Account.root(site), site.mysql.database) as session:
        return [list(session.rows(str(text), *values)) for text, *values in statements][-1]


def fill(site: Site) -> None:
    """Add rows, a tag and an app, of which the parameters have nothing."""
    create = "CREATE OR REPLACE TABLE drill (id INT PRIMARY KEY, text VARCHAR(40)) ENGINE=InnoDB"
    query(site, (create,), *(("INSERT INTO drill VALUES (%s, %s)", *row) for row in ROWS), ("COMMIT",))
    repository, _, tag = site.images["userland"].tag.partition(":")
    with Registry.of(site) as registry, Marathon.of(site) as marathon:
        registry.copy(registry, registry.manifest(repository, tag), "drill", {})
        container = {"type": "DOCKER", "docker": {"image": f"{site.registry_address}/{repository}:drill"}}
        app = {"id": APP, "cmd": "sleep 86400", "cpus": 0.1, "mem": 32, "env": {"SHOP": "open"}, "container": container}
        follow(marathon, marathon.put(app))


def contents(site: Site) -> dict[str, object]:
    """Return the rows, the digests of the tags, and the definitions of the apps."""
    with Registry.of(site) as registry, Marathon.of(site) as marathon:
        apps = {app["id"]: {name: app.get(name) for name in DEFINED} for app in marathon.apps()}
        return {"rows": query(site, ("SELECT * FROM drill ORDER BY id",)), "tags": tags_of(registry), "apps": apps}


@pytest.mark.timeout(3600)
def test_the_cluster_comes_back_from_one_directory(
    operate: Operate, site: Site, lab: Lab, ask: Ask, tmp_path: Path
) -> None:
    marks = [("", time.monotonic())]
    runbook, home = Path(sys.executable).with_name("runbook"), site.zookeeper.home
    backups, key, bundle, closed = (tmp_path / name for name in ("backups", "key", "bundle.tar", "closed"))
    key.write_text(str(identity := pyrage.x25519.Identity.generate()))
    run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", signer := tmp_path / "signer")
    (signers := tmp_path / "signers").write_text(f"operator {signer.with_suffix('.pub').read_text()}")
    fill(site)
    before = contents(site)
    assert before["rows"] == ROWS
    try:
        for node in lab.nodes:  # Hadoop's distribution has the jar in this directory; the lab runs Debian's
            ask(node, f"{NO_PACKAGES}; cp -L /usr/share/java/zookeeper.jar {home}/zookeeper-3.8.0.jar")
        run(runbook, "backup", site.file, "--to", backups, "--recipient", identity.to_public(), cwd=tmp_path)
        marks.append(("backup", time.monotonic()))
        run(runbook, "bundle", "make", backups, "--identity", key, "--to", bundle, "--sign", signer, cwd=tmp_path)
        marks.append(("bundle", time.monotonic()))

        lab.reset(*lab.nodes)
        for node in lab.nodes:
            ask(node, f"{NO_PACKAGES}; rm -r /usr/hdp; ! rpm -q mesos && ! yum -q list available mesos")
        marks.append(("new nodes", time.monotonic()))

        closed.mkdir()
        with closed_workstation(lab, closed) as inside:
            inside("tar", "-xf", bundle)
            inside(sys.executable, "-m", "venv", "venv")
            inside(closed / "venv/bin/pip", "install", "--no-index", "--find-links", "wheels", "runbook")
            installed, file = closed / "venv/bin/runbook", closed / "parameters/rebuilt.yml"
            assert "signed by operator" in inside(installed, "bundle", "verify", ".", "--signers", signers)
            packages = Software.read(closed / "software").contents.packages
            assert {saved.name for saved in packages if saved.rebuilt} == {"mesos", "docker-engine"}
            parameters = yaml.safe_load((closed / "parameters" / site.file.name).read_text())
            for upload in (*parameters["images"].values(), *parameters["artifacts"].values()):
                upload["file"] = "lost with the old workstation"
            file.write_text(yaml.safe_dump(parameters | {"software": "../software"}))
            marks.append(("installation", time.monotonic()))

            inside(installed, "rollout", file, "--mode", "apply", "--yes")
            marks.append(("rollout", time.monotonic()))
            restore = installed, "restore", file, "--from", backups, "--identity", key
            inside(*restore, "--mode", "apply", "--yes")
            inside(installed, "rollout", file, "--mode", "apply", "--yes")  # activates the restored settings
            marks.append(("restore", time.monotonic()))
            inside(*restore, "--mode", "verify")
            inside(installed, "rollout", file, "--mode", "verify")
            marks.append(("verify", time.monotonic()))
        assert contents(site) == before
        with Marathon.of(site) as marathon:
            assert marathon.app(APP)["tasksRunning"] == 1
    finally:
        lab.reset(*lab.nodes)  # later tests expect the repository, and the lab's own ZooKeeper
        print(*(f"{name}: {(end - start) / 60:.1f} min" for (_, start), (name, end) in pairwise(marks)), sep="\n")
