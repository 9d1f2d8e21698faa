"""A bundle is not encrypted, so `runbook bundle make` refuses what may contain a secret."""

import io
from pathlib import Path

import pytest

from runbook.errors import BackupError
from runbook.hosts.facts.packages import ChangedFile
from runbook.operations.backup.software.packages import OMITTED, PackageState
from runbook.operations.backup.software.rebuilding import Rebuild
from runbook.operations.bundle.making import make
from runbook.steps.rpm_header import RpmHeader, Tag, header_in
from tests.support.samples.saved_software import SAMPLE, back_up, tar

PACKAGE, ZOOKEEPER = "software/packages/rebuilt.rpm", "software/zookeeper/other.tar.gz"
PRODUCTION = Path(__file__).parents[4] / "parameters" / "production.yml"


def rebuilt(path: str, content: bytes, instead_of: bytes = b"settings", package: bytes | None = None) -> bytes:
    """Return the sample, rebuilt on a host where one of its files has this path and content."""
    header = RpmHeader.parse(header_in(io.BytesIO(package or SAMPLE.read_bytes())))
    directory, _, name = path.encode().rpartition(b"/")
    header.set_strings(Tag.DIRNAMES, [b"/opt/", directory + b"/"])
    header.set_strings(Tag.BASENAMES, [name if old == instead_of else old for old in header.strings(Tag.BASENAMES)])
    files = [(path, len(content), io.BytesIO(content))]
    return b"".join(Rebuild(header.serialize()[8:]).package("sample", files, io.BytesIO(), OMITTED))


EDITED = rebuilt("/etc/sample/settings", b"hunter22")
REFUSED = {
    "settings": (PACKAGE, EDITED, "/etc/sample/settings"),
    "rebuilt twice": (PACKAGE, rebuilt("/etc/sample/settings", b"hunter22", package=EDITED), "/etc/sample/settings"),
    "unit": (PACKAGE, rebuilt("/usr/lib/docker.service", b"hunter22", b"program"), "/usr/lib/docker.service"),
    "no package": (PACKAGE, b"hunter22", "cannot be searched"),
    "script": (ZOOKEEPER, tar({"z/bin/zkEnv.sh": b'F="-Dz.superDigest=super:hunter22"'}, "w:gz"), "z/bin/zkEnv.sh"),
    "command": ("parameters/a.yml", b"apps: {a: {cmd: run --password=hunter22}}", "apps.a.cmd"),
    "address": ("parameters/a.json", b'{"uris": ["https://me:hunter22@example.org/a"]}', "uris[0]"),
    "argument": ("parameters/a.json", b'{"args": ["--password", "hunter22"]}', "args[1]"),
    "label": ("parameters/a.json", '{"labels": {"API_TOKEN": "hunter22"}}'.encode("utf-16"), "labels.API_TOKEN"),
}
ACCEPTED = {
    "omitted": (PACKAGE, rebuilt("/etc/default/mesos-master", b"hunter22")),
    "quorum": (PACKAGE, rebuilt("/etc/mesos-master/quorum", b"2")),
    "references": ("parameters/production.yml", PRODUCTION.read_bytes()),
    "variable": (ZOOKEEPER, tar({"z/bin/zkEnv.sh": b'F="-Dz.password=$PASSWORD"'}, "w:gz")),
}


@pytest.mark.parametrize("case", REFUSED)
def test_a_secret_is_refused_by_its_place(case: str, tmp_path: Path) -> None:
    name, content, place = REFUSED[case]
    with pytest.raises(BackupError) as refusal:
        make(back_up(tmp_path / "backups", more={name: content}), tmp_path / "b.tar", wheels=False, repository=False)
    assert place in refusal.value.message
    assert "hunter22" not in refusal.value.message
    assert not (tmp_path / "b.tar").exists()


@pytest.mark.parametrize("case", ACCEPTED)
def test_what_has_no_secret_is_accepted(case: str, tmp_path: Path) -> None:
    name, content = ACCEPTED[case]
    backup = back_up(tmp_path / "backups", more={name: content})
    assert name in make(backup, tmp_path / "b.tar", wheels=False, repository=False)[0].files


@pytest.mark.parametrize(("path", "count"), [("/etc/mesos/zk", 1), ("/etc/sample/settings", 2)])
def test_the_manifest_has_no_digest_of_an_omitted_file(path: str, count: int) -> None:
    states = [PackageState(b"0", {ChangedFile("S.5....T.", "c", path): digest}) for digest in "ab"]
    assert len({state.identity for state in states}) == count


@pytest.mark.parametrize("path", ["/etc/mesos-master/quorum", "/etc/mesos-slave/work_dir", "/etc/marathon/conf/zk"])
def test_an_edited_setting_keeps_the_vendors_digest_so_that_an_upgrade_leaves_it(path: str) -> None:
    headers = [RpmHeader.parse(header_in(io.BytesIO(file))) for file in (SAMPLE.read_bytes(), rebuilt(path, b"2"))]
    assert headers[0].strings(Tag.FILEDIGESTS) == headers[1].strings(Tag.FILEDIGESTS)
