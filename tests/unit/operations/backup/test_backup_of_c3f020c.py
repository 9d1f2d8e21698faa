"""What commit c3f020c wrote keeps working. tests/payloads/backups/c3f020c/README.md describes it."""

import gzip
import json
import shutil
from pathlib import Path

import pytest
from click.testing import CliRunner

from runbook._util.hashing import file_sha256
from runbook.cli import main
from runbook.operations.backup.software.harvest import Harvest
from runbook.operations.backup.software.parsing import parse_package, parsed
from runbook.site import zookeeper_archive
from runbook.site.software import Software
from runbook.steps import Package
from runbook.steps.images import archived_id
from runbook.store import Recipients, Store
from tests.support.doubles.marathon import parameters
from tests.support.models.host import ModelHost

FIXTURE = Path(__file__).parents[3] / "payloads" / "backups" / "c3f020c"
NAME = "20261227T083525Z"  # `last` would pass over it on a machine whose clock is before this date
KEY = "--identity identity.txt"
SAMPLES = {
    "parameters": ("lab.yml", b"name: lab"),
    "software": ("contents.json", b"runbook-sample"),
    "configuration": ("node2.tar", b"etc/docker/fixture"),
    "mesos": ("settings.json", b"quotas"),
    "registry": ("images.json", b"fixture/tiny:1"),
    "database": ("dump.sql", b"(1,'plain',1.5,0x00FF)"),
    "data": ("node2/srv/fixture.tar", b"nested\n"),
    "znodes": ("znodes.jsonl", b"fixture"),
    "apps": ("apps.json", b'"/fixture"'),
}


@pytest.fixture(autouse=True)
def copy(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(shutil.copytree(FIXTURE, tmp_path / "fixture"))
    Path("old.tar").write_bytes(gzip.decompress(Path("bundle.tar.gz").read_bytes()))


def runbook(arguments: str) -> str:
    result = CliRunner().invoke(main, arguments.split(), catch_exceptions=False)
    assert result.exit_code == 0, result.output
    return result.output


def test_all_nine_parts_are_whole() -> None:
    manifest = Store.open(Path("store")).find(NAME).manifest
    assert (manifest.format, len(manifest.recipients)) == (1, 1)
    assert {part for part in manifest.parts if manifest.health(part).is_whole} == SAMPLES.keys()


@pytest.mark.parametrize("key", ["", KEY])
def test_it_is_intact(key: str) -> None:
    assert "intact" in runbook(f"backup verify store --backup {NAME} {key}")


@pytest.mark.parametrize("part", SAMPLES)
def test_each_part_is_extracted(part: str) -> None:
    runbook(f"backup extract store --backup {NAME} {KEY} --only {part} --to out")
    file, content = SAMPLES[part]
    assert content in Path("out", file).read_bytes()


@pytest.mark.parametrize("source", [f"store --backup {NAME} {KEY}", "old.tar", "new.tar"])
def test_its_software_is_usable(source: str) -> None:
    runbook(f"bundle make store --backup {NAME} {KEY} --to new.tar --no-wheels --no-repository")
    assert "warning" not in runbook(f"bundle unpack {source} --to out")
    software = Software.read(Path("out/software"))
    change = ModelHost().plan(Package("runbook-sample", "1.0-1", software=software))
    assert change is not None
    assert len(change.payload.uploads) == 2
    for upload in change.payload.uploads:
        assert file_sha256(upload.local) == upload.sha256
        assert list(parsed([upload.local.read_bytes()], parse_package, "fixture"))
    [image] = software.contents.images
    assert archived_id(software.path(image), "fixture/tiny:1") == image.id
    assert software.contents.zookeeper
    assert zookeeper_archive.defect(software.path(software.contents.zookeeper)) is None


def test_a_new_bundle_builds_on_its_bundle() -> None:
    runbook(f"bundle make store --backup {NAME} {KEY} --to new.tar --no-wheels --no-repository --since old.tar")
    assert "intact" in runbook("bundle verify new.tar --with old.tar")


def test_only_the_archive_that_rpm_checked_is_reused() -> None:
    store = Store.open(Path("store"))
    backup = store.find(NAME)
    with store.writer("lab", Recipients.of(backup.manifest.recipients)) as writer:
        harvest = Harvest(writer)
        for name in backup.names("software/"):
            harvest.reuse(name.removeprefix("software/"), backup.entry(name).facts.get("identity", ""))
        assert list(writer.entries) == ["software/packages/runbook-sample-library-1.0-1.noarch.rpm"]


def test_a_missing_key_is_named_by_its_option() -> None:
    Path("site.yml").write_text(parameters(5))
    words = ["restore", "site.yml", "--directory", "store", "--backup", NAME, "--of-site", "lab"]
    result = CliRunner().invoke(main, [*words, "--notebooks", str(Path(__file__).parents[4] / "notebooks")])
    assert (result.exit_code, "command line: --identity: " in result.output) == (2, True), result.output


def test_a_new_bundle_is_described_as_json() -> None:
    line = f"bundle make store --backup {NAME} {KEY} --to new.tar --no-wheels --no-repository --json"
    data = json.loads(CliRunner().invoke(main, line).stdout)
    assert (data["parts"], data["lacks"]) == ({"new.tar": Path("new.tar").stat().st_size}, {})
