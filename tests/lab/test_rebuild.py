"""The drill: lose every host, and get the cluster back from a backup and its bundle, without any network.

The nodes lose their repository and their copies of RPM files before the backup, so Mesos and Docker are rebuilt. The
new nodes have other addresses. The new workstation is a network namespace with one link, to the lab, and an environment
from the wheels of the bundle. Making the bundle needs pip's index and createrepo_c. `pytest -s` shows the minutes.
"""

import ipaddress
import json
import os
import re
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from itertools import pairwise
from pathlib import Path

import pyrage
import pytest
import yaml

from rehearsal import Lab, Node
from rehearsal.network import PREFIX
from runbook.site import Site
from runbook.site.software import Software
from tests.support.lab.asking import Ask
from tests.support.lab.chapters import Operate
from tests.support.lab.filling import APP, NO_PACKAGES, ROWS, contents, fill
from tests.support.paths import CHECKOUT

pytestmark = pytest.mark.long(part="rebuild")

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


def move(ask: Ask, nodes: Sequence[Node]) -> dict[str, str]:
    """Give the nodes other addresses, until they are reset. Return the new address for each old one."""
    new = {node.address: str(ipaddress.ip_address(node.address) + len(nodes)) for node in nodes}
    names = "".join(f"{new[node.address]} {node.name}\n" for node in nodes)
    for node in nodes:
        ask(node, f"ip address flush dev eth0 && ip address add {new[node.address]}/{PREFIX} dev eth0")
        ask(node, f"echo '{names}127.0.0.1 localhost' > /etc/hosts")
    return new


def moved(text: str, new: Mapping[str, str]) -> str:
    """Return a text with the new addresses."""
    return re.sub(r"\d+(\.\d+){3}", lambda address: new.get(address[0], address[0]), text)


def new_parameters(old: Path, new: Mapping[str, str]) -> Path:
    """Write a parameter file beside that of an unpacked bundle, following docs/how-to/own-hosts.md."""
    parameters = yaml.safe_load(moved(old.read_text(), new))
    old.with_name("known_hosts").write_text(moved(Path(parameters["ssh"]["known_hosts"]).read_text(), new))
    parameters["ssh"]["known_hosts"] = "known_hosts"
    for upload in (*parameters["images"].values(), *parameters["artifacts"].values()):
        upload["file"] = "lost with the old workstation"
    (file := old.with_name("rebuilt.yml")).write_text(yaml.safe_dump(parameters | {"software": "../software"}))
    return file


@pytest.mark.timeout(3600)
def test_the_cluster_comes_back_from_one_directory(
    operate: Operate, site: Site, lab: Lab, ask: Ask, tmp_path: Path
) -> None:
    marks = [("", time.monotonic())]
    runbook, home, keeper = Path(sys.executable).with_name("runbook"), site.zookeeper.home, lab.nodes[1]
    backups, key, bundle, closed = (tmp_path / name for name in ("backups", "key", "bundle.tar", "closed"))
    key.write_text(str(identity := pyrage.x25519.Identity.generate()))
    run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", signer := tmp_path / "signer")
    (signers := tmp_path / "signers").write_text(f"operator {signer.with_suffix('.pub').read_text()}")
    try:
        fill(site, ask, keeper)
        before = contents(site, ask, keeper)
        assert (before["rows"], before["running"]) == (ROWS, 1)
        for node in lab.nodes:  # Hadoop's distribution has the jar in this directory; the lab runs Debian's
            ask(node, f"{NO_PACKAGES} && cp -L /usr/share/java/zookeeper.jar {home}/zookeeper-3.8.0.jar")
        marks.append(("fill", time.monotonic()))
        options = "--recipient", identity.to_public(), "--data", APP, "--notebooks", CHECKOUT / "notebooks"
        run(runbook, "backup", site.file, "--directory", backups, *options, cwd=tmp_path)
        marks.append(("backup", time.monotonic()))
        run(runbook, "bundle", "make", backups, "--identity", key, "--to", bundle, "--sign", signer, cwd=tmp_path)
        marks.append(("bundle", time.monotonic()))

        lab.reset(*lab.nodes)
        for node in lab.nodes:
            ask(node, f"{NO_PACKAGES} && rm -r /usr/hdp && ! rpm -q mesos && ! yum -q list available mesos")
        addresses = move(ask, lab.nodes)
        marks.append(("new nodes", time.monotonic()))

        closed.mkdir()
        with closed_workstation(lab, closed) as inside:
            inside("tar", "-xf", bundle)
            inside(sys.executable, "-m", "venv", "venv")
            pip = "env", f"PIP_CONFIG_FILE={os.devnull}", closed / "venv/bin/pip", "--isolated"  # no other wheels
            inside(*pip, "install", "--no-index", "--find-links", "wheels", "runbook")
            inside(*pip, "install", "--no-index", "--find-links", "wheels", "--dry-run", "runbook[fleet,query]")
            installed = closed / "venv/bin/runbook"
            assert "signed by operator" in inside(installed, "bundle", "verify", ".", "--signers", signers)
            packages = Software.read(closed / "software").contents.packages
            assert {saved.name for saved in packages if saved.rebuilt} == {"mesos", "docker-engine"}
            file = new_parameters(closed / "parameters" / site.file.name, addresses)
            marks.append(("installation", time.monotonic()))

            inside(installed, "rollout", file, "--mode", "apply", "--yes")
            marks.append(("rollout", time.monotonic()))
            restore = installed, "restore", file, "--directory", backups, "--identity", key
            inside(*restore)
            inside(installed, "restore", file, "--mode", "apply", "--plan", "last")
            inside(*restore, "--mode", "verify")
            marks.append(("restore", time.monotonic()))
            inside(installed, "rollout", file, "--mode", "apply", "--yes")  # activates the restored settings
            marks.append(("second rollout", time.monotonic()))
            inside(*restore, "--mode", "verify")
            inside(installed, "rollout", file, "--mode", "verify")
            marks.append(("verify", time.monotonic()))
        after = contents(Site.load(file), ask, keeper)
        assert after == before | {"apps": json.loads(moved(json.dumps(before["apps"]), addresses))}
    finally:
        lab.reset(*lab.nodes)  # later tests expect the addresses, the repository, and the lab's own ZooKeeper
        print(*(f"{name}: {(end - start) / 60:.1f} min" for (_, start), (name, end) in pairwise(marks)), sep="\n")
