"""Whatever fails on the hosts, a part of a backup is either not whole, or has the same content as without the fault."""

import base64
import gzip
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml

from rehearsal import Lab, Node
from runbook.engine.hosts import Hosts
from runbook.errors import RunbookError
from runbook.operations.backup.data.summary import TreeSummary
from runbook.operations.backup.parts import PARTS
from runbook.operations.backup.selection import BackupSelection
from runbook.operations.backup.software.harvest import Harvest
from runbook.operations.backup.software.parsing import read_header
from runbook.services.marathon.apps.deployments import follow
from runbook.services.marathon.client import Marathon
from runbook.site import Site
from runbook.steps.rpm_header import RpmHeader, Tag
from runbook.store import Backup
from tests.support.lab.asking import Ask
from tests.support.lab.chapters import Operate
from tests.support.running.backup_parts import saved
from tests.support.samples.saved_software import LIBRARY, SAMPLE

PACKAGE, APP, DATA = "runbook-sample", "/swept", "/srv/swept"
WRITTEN = ("/tmp", "/var/tmp")
"""The directories of a host to which a backup writes."""

# A call is a program with its first word, if that is an option or a verb: `base64 -d` is not the `base64` of a fact.
SHIM = r"""#!/bin/dash
name=${0##*/}
case $1 in ('' | *[!A-Za-z-]*) call=$name;; (*) call="$name $1";; esac
echo "$call" >> /opt/sweep/calls
read -r status faulty < /opt/sweep/fault
[ "$call" != "$faulty" ] || exit "$status"
IFS=:
for directory in ${PATH#*/opt/sweep/bin:}; do [ ! -x "$directory/$name" ] || exec "$directory/$name" "$@"; done
exit 127
"""
# bash reads .bashrc before the command that sshd gives it. A shim of `java` would pass for another Java.
INSTALL_SHIMS = f"""
mkdir -p /opt/sweep/bin && cd /opt/sweep && echo > fault && : > calls
echo {base64.b64encode(SHIM.encode()).decode()} | base64 -d > shim && cd bin || exit
{{ ls /usr/bin; ls /usr/sbin; }} | xargs -n 500 sh -c 'tee -- "$@" < ../shim > /dev/null' sh && chmod +x -- * || exit
rm java
sed -i '1i PATH=/opt/sweep/bin:$PATH' /root/.bashrc
"""
REMOVE_SHIMS = r"sed -i '\,^PATH=/opt/sweep/bin:,d' /root/.bashrc; rm -rf /opt/sweep"


@dataclass(frozen=True)
class Subject:
    """A part of a site, and the nodes on which faults are planted."""

    part: str
    site: Site
    nodes: tuple[Node, ...]
    ask: Ask
    store: Path

    def run(self, script: str) -> set[str]:
        """Run a script on each node, and return the lines that they print."""
        return {line for node in self.nodes for line in self.ask(node, script).splitlines()}

    def back_up(self) -> dict[str, object] | None:
        """Return what each entry of a new backup would restore; None if the part is not whole."""
        (kind,) = (kind for kind in PARTS if kind.name == self.part)
        try:
            with Hosts.of(self.site) as hosts:
                backup = saved(kind(hosts, BackupSelection(data=(APP,))), self.store)
        except RunbookError:
            return None
        if not backup.manifest.complete:
            return None
        return {name: read_content(backup, name) for name in backup.names() if name != "software/contents.json"}

    @contextmanager
    def filled(self, directory: str) -> Iterator[None]:
        self.run(f"mount -t tmpfs -o size=4k,mode=1777 tmpfs {directory} && head -c 4096 /dev/zero > {directory}/full")
        try:
            yield
        finally:
            self.run(f"umount -l {directory}")


def describe_files(header: RpmHeader) -> object:
    return header.strings(Tag.BASENAMES), header.strings(Tag.FILEDIGESTS), header.numbers(Tag.FILEFLAGS)


def read_content(backup: Backup, name: str) -> object:
    """Return a value that is equal for an original package and a rebuilt one, and for archives of the same files."""
    if name.endswith(".rpm"):
        return describe_files(read_header(backup.chunks(name)))
    if name.endswith(".tar.gz"):
        return TreeSummary.read([gzip.decompress(backup.read(name))], name)
    if name.startswith(("configuration/", "data/")) and name.endswith(".tar"):
        return TreeSummary.read(backup.chunks(name), name)
    return backup.entry(name).sha256


@contextmanager
def small_software(site: Site, node: Node, ask: Ask, store: Path) -> Iterator[Subject]:
    """Yield a site of one node, with ZooKeeper, a small package that must be rebuilt, and one that has its file."""
    ssh = {"key": str(site.ssh.key), "known_hosts": str(site.ssh.known_hosts)}
    hosts = [{"name": node.name, "address": node.address, "roles": ["docker", "zookeeper"]}]
    sections = {"docker": {"package": PACKAGE}, "zookeeper": {"allow_even": True}}
    parameters = {"name": "alone", "ssh": ssh, "hosts": hosts, **sections}
    try:
        for file in (SAMPLE, LIBRARY):
            ask(node, f"echo {base64.b64encode(file.read_bytes()).decode()} | base64 -d > /root/{file.name}")
        ask(node, f"rpm -i /root/{PACKAGE}*.rpm && rm /root/{SAMPLE.name}")
        yield Subject("software", Site.parse(yaml.safe_dump(parameters), site.file), (node,), ask, store)
    finally:
        ask(node, f"rpm -e {PACKAGE} {PACKAGE}-library; rm -rf /opt/{PACKAGE} /root/{PACKAGE}*.rpm")


@contextmanager
def app_with_data(site: Site, node: Node, ask: Ask) -> Iterator[None]:
    volumes = [{"containerPath": "/data", "hostPath": DATA, "mode": "RW"}]
    container = {"type": "DOCKER", "docker": {"image": site.images["userland"].tag}, "volumes": volumes}
    with Marathon.of(site) as marathon:
        follow(marathon, marathon.put({"id": APP, "cmd": "true", "instances": 0, "container": container}))
        try:
            ask(node, f"mkdir -p {DATA}/pages && echo page | tee {DATA}/index {DATA}/pages/1")
            yield
        finally:
            follow(marathon, marathon.delete(APP))
            ask(node, f"rm -rf {DATA}")


@pytest.fixture
def subject(
    request: pytest.FixtureRequest, operate: Operate, site: Site, lab: Lab, ask: Ask, tmp_path: Path
) -> Iterator[Subject]:
    if request.param == "software":
        with small_software(site, lab.nodes[2], ask, tmp_path) as software:
            yield software
    elif request.param == "data":
        with app_with_data(site, lab.nodes[2], ask):
            yield Subject("data", site, (lab.nodes[2],), ask, tmp_path)
    else:
        yield Subject(request.param, site, tuple(lab.nodes), ask, tmp_path)


@pytest.mark.parametrize("subject", ["software"], indirect=True)
def test_a_full_tmp_gives_no_package_without_its_files(subject: Subject) -> None:
    with subject.filled("/tmp"):
        assert subject.back_up() is None
    contents = subject.back_up()
    assert contents is not None
    assert contents[f"software/packages/{SAMPLE.name}"] == describe_files(read_header(iter([SAMPLE.read_bytes()])))


@pytest.mark.long(part="backups")
@pytest.mark.parametrize("subject", [kind.name for kind in PARTS], indirect=True)
def test_no_fault_changes_a_part_that_is_whole(subject: Subject, monkeypatch: pytest.MonkeyPatch) -> None:
    reuse = Harvest.reuse

    def reuse_only_images(harvest: Harvest, file: str, identity: str, **options: bool) -> object:
        return file.startswith("images/") and reuse(harvest, file, identity, **options)

    monkeypatch.setattr(Harvest, "reuse", reuse_only_images)  # they are large, and are compared with their own digests
    contents = {}
    try:
        subject.run(INSTALL_SHIMS)
        expected = subject.back_up()
        assert expected is not None
        for call in sorted(subject.run("cat /opt/sweep/calls")):
            for status in (1, 0):
                subject.run(f"echo {status} {call} > /opt/sweep/fault")
                contents[f"`{call}` prints nothing, and exits with {status}"] = subject.back_up()
    finally:
        subject.run(REMOVE_SHIMS)
    assert subject.back_up() == expected
    for directory in WRITTEN:
        with subject.filled(directory):
            contents[f"{directory} is full"] = subject.back_up()
    assert {fault: content for fault, content in contents.items() if content not in (None, expected)} == {}
