"""A site like the document's with an image of MySQL, and the container of its server, for the tests of chapter 6."""

from pathlib import Path

from runbook.services.mysql.host import MySqlContainer
from runbook.site import Site

ROOT_PASSWORD, PASSWORD = "heron-under-ice", "otter-over-sand"
SECRETS = {"TEST_MYSQL_ROOT": ROOT_PASSWORD, "TEST_MYSQL": PASSWORD}
"""The variables that the site's secrets refer to."""

_TEXT = """\
name: test
hosts:
  - {name: node1, address: 198.51.100.11, roles: [zookeeper, mesos_master, mesos_slave, marathon, docker]}
  - {name: node2, address: 198.51.100.12, roles: [zookeeper, mesos_master, mesos_slave, marathon, docker]}
  - {name: node3, address: 198.51.100.13, roles: [zookeeper, mesos_master, mesos_slave, marathon, docker]}
images:
  mysql: {tag: "mysql:5.7.13", file: mysql.tar, sha256: "%s"}
mysql: {host: node2, root_password: "env:TEST_MYSQL_ROOT", password: "env:TEST_MYSQL"%s}
"""

CONTAINER = MySqlContainer(
    id="771b0ba79c3d0000",
    name="mesos-S4.fd",
    image="mysql:5.7.13",
    running=True,
    exit_code=0,
    out_of_memory=False,
    started="2016-08-03T07:32:16Z",
    finished="",
    ports=(8500,),
    volumes=("/opt/mysql",),
    task="mysql.1",
    app="/mysql",
)


def site(mysql: str = "") -> Site:
    """Three hosts with all roles, the data on node2. `mysql` is added to that section."""
    return Site.parse(_TEXT % ("0" * 64, mysql and f", {mysql}"), Path("/somewhere/test.yml"))
