"""A container keeps the inode of a file that it mounts."""

import pytest

from runbook.hosts.facts.containers import InspectedContainer
from runbook.steps.mounted_files import find_replaced_files, is_written
from tests.support.models.docker import run_in_container
from tests.support.models.host import ModelHost

CONF = "/srv/web/web.conf"


@pytest.mark.parametrize(
    ("inode", "pending", "replaced"), [(7, (), []), (8, (), [CONF]), (7, (CONF,), [CONF]), (7, ("/srv/web",), [])]
)
def test_only_a_file_with_another_inode_is_replaced(inode, pending, replaced):
    host = run_in_container(ModelHost(), "web", 40, "httpd", mounts={"/etc/web.conf": CONF, "/www": "/srv/web"})
    host.write("/proc/40/root/etc/web.conf", "a", identity=(1, 7))
    host.mkdir("/srv/web").write(CONF, "b", identity=(1, inode), changed=2e9)
    container = host.given[InspectedContainer("id-web")]
    assert find_replaced_files(host.facts(), container, frozenset(pending)) == replaced


@pytest.mark.parametrize(("modified", "written"), [(-1.0, False), (2e9, True)])
def test_a_write_to_the_former_file_is_noticed(modified, written):
    host = run_in_container(ModelHost(), "web", 40, "httpd", mounts={"/etc/web.conf": CONF})
    host.write("/proc/40/root/etc/web.conf", "a", modified=modified)
    assert is_written(host.facts(), host.given[InspectedContainer("id-web")], CONF) == written
