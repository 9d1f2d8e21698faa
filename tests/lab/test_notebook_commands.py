"""The chapters' commands "By hand" set up new nodes, and `verify` accepts the result."""

import json
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from rehearsal import Lab, Node
from runbook.site import Site
from tests.support.lab.asking import wait_for
from tests.support.lab.chapters import NOTEBOOKS, Journal, changed, is_settled
from tests.support.lint.by_hand import Commands, read_commands
from tests.support.paths import CHECKOUT

pytestmark = pytest.mark.long(part="guides")

RUNBOOK = str(Path(sys.executable).parent / "runbook")
MY_APP = {"cmd": "sleep 86400", "cpus": 0.1, "mem": 16, "instances": 1}
LEFT_OUT = "file /etc/logrotate.d/mesos"
"""The text of section 2.2.7 says so."""


def run_on(node: Node, script: str, typed: bytes = b"") -> None:
    """Run a script over SSH, where the node behaves like CentOS 7. `typed` is its standard input."""
    command = [RUNBOOK, "lab", "shell", node.name, f"/bin/sh -euc {shlex.quote(script)}"]
    process = subprocess.run(command, input=typed, capture_output=True, check=False)
    print(f"{node.name}: {script}{process.stdout.decode()}{process.stderr.decode()}")
    assert process.returncode == 0


def copy_files(site: Site, node: Node) -> None:
    """Copy the files that the commands name to root's home directory."""
    rpm = site.artifacts["marathon"].file
    files = {f"{name}.tar.gz": image.file for name, image in site.images.items()} | {rpm.name: rpm}
    for name, file in files.items():
        run_on(node, f"cat > {name}", file.read_bytes())
    run_on(node, "cat > my-app.json", json.dumps(MY_APP).encode())


def is_ready_for(lab: Lab, site: Site, script: str) -> bool:
    """Return whether the services that a script uses or interrupts are up. An operator would wait for that too."""
    if "srvr" in script:
        return all("Zxid" in lab.exec(node, f"echo srvr | nc {node.address} 2181").stdout for node in lab.nodes)
    if any(word in script for word in (":8080/v2/", "kill ", "restart docker", "restart mesos", "docker ps")):
        return is_settled(site)
    return True


def type_commands(lab: Lab, site: Site, commands: Commands) -> None:
    """Run the commands on their hosts, one after another."""
    addresses = {f"NODE{number}": node.address for number, node in enumerate(lab.nodes, start=1)}
    passwords = [(lab.directory.path / name).read_bytes() for name in ("mysql-root.password", "mysql.password")]
    for number, node in enumerate(lab.nodes if commands.on_each_host else lab.nodes[:1], start=1):
        memory = int(site.hosts[number - 1].slave.mem)
        variables = addresses | {"IP": node.address, "ID": number, "MEM": memory}
        assignments = " ".join(f"{name}={value}" for name, value in variables.items())
        wait_for(lambda: is_ready_for(lab, site, commands.script))
        run_on(node, f"{assignments}\n{commands.script}", b"\n".join([*passwords, b""]))


def test_verify_accepts_a_cluster_that_was_set_up_by_hand(lab: Lab, tmp_path: Path) -> None:
    site = Site.load(changed(lab.site_file, tmp_path, apps={"my-app": MY_APP}))
    lab.reset(*lab.nodes)
    for node in lab.nodes:
        copy_files(site, node)
    for notebook in NOTEBOOKS.values():
        for commands in read_commands(notebook):
            type_commands(lab, site, commands)
    wait_for(lambda: is_settled(site))

    verify = [RUNBOOK, "verify", site.file, "--outputs", tmp_path / "outputs"]
    subprocess.run(verify, cwd=CHECKOUT, check=False)

    journal = Journal.newest(tmp_path)
    drift = {event["step"] for event in journal.having("step") if event["status"] not in ("ok", "skipped")}
    assert drift == {LEFT_OUT}  # verify skips the drills
    outcomes = [event["outcome"] for event in journal.having("chapter_finished")]
    assert sorted(outcomes) == ["drift", *["ok"] * (len(NOTEBOOKS) - 1)]
