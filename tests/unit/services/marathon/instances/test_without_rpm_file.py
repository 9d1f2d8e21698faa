"""A Marathon that is installed already needs no RPM file under `artifacts`."""

from pathlib import Path

import pytest

from runbook.errors import ParameterError
from runbook.hosts.facts import Unknown
from runbook.hosts.facts.packages import InstalledPackage
from runbook.hosts.facts.system import HostPlatform
from runbook.services.marathon.instances.steps import install, needs_no_file
from runbook.site import Site
from tests.support.models.daemons import install_marathon, start
from tests.support.models.host import ModelHost

TEXT = """
name: test
hosts: [{name: node1, address: 198.51.100.11, roles: [zookeeper, mesos_master, marathon]}]
zookeeper: {allow_even: true}
mesos: {master: {allow_even: true}}
"""
SITE = Site.parse(TEXT, Path("/srv/test.yml"))


def from_source() -> ModelHost:
    host = start(install_marathon(ModelHost(), {"zk": SITE.marathon_zk}), "marathon")
    host.packages.clear()
    return host


@pytest.mark.parametrize(
    ("host", "expected"),
    [
        (install_marathon(ModelHost()), True),
        (install_marathon(ModelHost(platform=HostPlatform("Debian 8", "dpkg")), version="1.1.1-1.debian81"), True),
        (from_source(), True),
        (install_marathon(ModelHost(), version="1.1.0-1"), False),
        (ModelHost(), False),
        (ModelHost(given={InstalledPackage: Unknown("the database is broken")}), False),
    ],
    ids=["rpm", "dpkg", "source", "another version", "new host", "unknown"],
)
def test_the_file_is_needed_only_to_install(host: ModelHost, expected: bool) -> None:
    assert needs_no_file(SITE, host.facts()) is expected


def test_a_declared_file_is_still_checked() -> None:
    site = Site.parse(f"{TEXT}artifacts: {{marathon: {{file: m.rpm, sha256: {'a' * 64}}}}}", Path("/srv/test.yml"))
    assert not needs_no_file(site, install_marathon(ModelHost()).facts())


def test_an_installation_is_refused_without_the_entry() -> None:
    SITE.check_files(["marathon"], skip_unknown=True)
    with pytest.raises(ParameterError, match="no marathon is declared under artifacts"):
        SITE.check_files(["marathon"])


def test_the_step_names_no_file_that_was_never_declared() -> None:
    assert install_marathon(ModelHost()).plan(install(SITE, needs_file=False)) is None
    change = ModelHost().plan(install(SITE, needs_file=False))
    assert (change.summary, change.payload.uploads) == (
        "install marathon 1.1.1-1.0.472.el7, once its RPM file is provided",
        (),
    )
