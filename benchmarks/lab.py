"""What the benchmarks on the lab share: its site, and Ansible on its nodes."""

import json
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import yaml

from benchmarks import measure
from benchmarks.fleet import BenchmarkError
from benchmarks.tools import ansible_settings, close_ansible_connections
from rehearsal import Lab, attach
from rehearsal.directory import site_file
from runbook.site import Site

Task = dict[str, Any]


def site() -> Site:
    """Return the site of the lab. Raises BenchmarkError if there is none."""
    if not site_file().exists():
        raise BenchmarkError("there is no lab: run `make rollout`")
    return Site.load(site_file())


def running() -> Lab:
    """Return the lab. Raises BenchmarkError if it does not run."""
    if (cluster := attach()) is None:
        raise BenchmarkError("the lab does not run: run `make rollout`")
    return cluster


def play(
    rivals: Path,
    site: Site,
    tasks: Sequence[Task],
    variables: Mapping[str, Mapping[str, Any]],
    *options: str,
    status: int = 0,
) -> measure.Process:
    """Run `tasks` on all hosts with the ansible-playbook of the environment `rivals`, without open connections.

    `variables` are those of each host, by its name. Raises BenchmarkError unless it ends with `status`.
    """
    hosts = {
        host.name: {
            "ansible_host": host.address,
            "ansible_user": host.ssh.user,
            "ansible_ssh_private_key_file": str(host.ssh.key),
            "ansible_python_interpreter": "/usr/bin/python3",
            **variables.get(host.name, {}),
        }
        for host in site.hosts
    }
    with tempfile.TemporaryDirectory() as temporary:
        directory = Path(temporary)
        inventory, playbook = directory / "inventory.json", directory / "playbook.yml"
        inventory.write_text(json.dumps({"all": {"hosts": hosts}}))
        playbook.write_text(yaml.safe_dump([{"hosts": "all", "gather_facts": False, "tasks": list(tasks)}]))
        command = [str(rivals / "bin" / "ansible-playbook"), "-i", str(inventory), *options, str(playbook)]
        environment = ansible_settings(directory, site.ssh.known_hosts, len(hosts)) | {"LC_ALL": "C.UTF-8"}
        try:
            return measure.execute("Ansible", command, environment, status)
        finally:
            close_ansible_connections(directory)
