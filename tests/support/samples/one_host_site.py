"""A parameter file with one host."""

from pathlib import Path

from runbook.site import Site

HOSTS = """\
hosts: [{name: node1, address: 127.0.0.1, roles: [zookeeper, mesos_master, mesos_slave, marathon, docker]}]
zookeeper: {allow_even: true}
mesos: {master: {allow_even: true}}
"""


def site_in(directory: Path, more: str = "", name: str = "one") -> Site:
    (directory / f"{name}.yml").write_text(f"name: {name}\n{HOSTS}{more}")
    return Site.load(directory / f"{name}.yml")
