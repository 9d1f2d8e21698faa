"""Damaged files of a registry are named, with hints that repair them; and where its collector finds its settings."""

import os
import subprocess
from pathlib import Path

import pytest

from runbook._util.hashing import sha256
from runbook.engine.hosts import Output
from runbook.services.registry.garbage import DryRunFailed, Garbage, dry_run_script, read_dry_run
from runbook.services.registry.storage import damaged_files, damaged_script
from runbook.views.findings import Finding
from tests.support.hosts.local import write_program
from tests.support.samples.registry_site import site

HEX = "a" * 64
REVISION = f"repositories/team/app/_manifests/revisions/sha256/{HEX}/link"
TAG = "repositories/team/app/_manifests/tags/1/current/link"
BLOB = f"blobs/sha256/aa/{HEX}/data"

DOCKER = """\
#!/bin/sh
case $* in
  (*.State.Running*) echo true;;
  (inspect*) printf '%s\\n' PATH=/bin $INSPECTED;;
  (*--version) echo registry github.com/distribution/distribution/v3 3.0.0;;
  (*--help) echo --dry-run --delete-untagged >&"${HELP_TO:-1}";;
  (*" $CONFIG") [ -z "$FAILURE" ] || { echo "$FAILURE" >&2; exit 1; }; printf '%s\\n' "$PRINTED"
    [ -z "$PRINTED_FILE" ] || cat "$PRINTED_FILE";;
  (*) echo "configuration error: open $*: no such file or directory" >&2; exit 1;;
esac
"""


@pytest.fixture
def root(tmp_path: Path) -> Path:
    """The storage of an intact registry, which also has the empty blob."""
    root = tmp_path / "docker/registry/v2"
    files = {REVISION: f"sha256:{HEX}", TAG: f"sha256:{HEX}", BLOB: "{}", f"blobs/sha256/e3/{sha256(b'')}/data": ""}
    for name, content in files.items():
        (root / name).parent.mkdir(parents=True)
        (root / name).write_text(content)
    return root


def damaged(data_dir: Path) -> list[Finding]:
    done = subprocess.run(["sh", "-c", damaged_script(str(data_dir))], capture_output=True, text=True, check=True)
    return list(damaged_files("node1", done.stdout))


def dry_run(data_dir: Path, **answers: str) -> Garbage:
    (data_dir / "bin").mkdir()
    (data_dir / "bin/docker").write_text(DOCKER)
    (data_dir / "bin/docker").chmod(0o755)
    write_program(data_dir / "bin", "sleep", "exit 1")  # the watch for progress would hold the output open for a second
    environment = {"PATH": f"{data_dir}/bin:{os.environ['PATH']}", "CONFIG": "/etc/docker/registry/config.yml"}
    script = dry_run_script(site(), True, str(data_dir))
    done = subprocess.run(["sh", "-c", script], capture_output=True, text=True, env=environment | answers)
    return read_dry_run("node1", Output(done.stdout, done.stderr, done.returncode), "registry", True)


@pytest.mark.parametrize(("name", "content"), [(REVISION, b""), (REVISION, b"\0" * 71), (BLOB, b"")])
def test_following_the_hint_repairs_the_storage(tmp_path: Path, root: Path, name: str, content: bytes) -> None:
    assert damaged(tmp_path) == []
    (root / name).write_bytes(content)
    (finding,) = damaged(tmp_path)
    assert finding.evidence == str(root / name)
    subprocess.run(["sh", "-c", finding.command], check=True)
    assert damaged(tmp_path) == []
    assert (root / REVISION).read_text() == f"sha256:{HEX}"


def test_more_unused_blobs_than_fit_into_an_argument_are_listed(tmp_path: Path, root: Path) -> None:
    digests = [HEX, *(sha256(b"%d" % number) for number in range(20_000))]
    lines = [f"0 blobs marked, {len(digests)} blobs and 0 manifests eligible for deletion"]
    lines += [f"blob eligible for deletion: sha256:{digest}" for digest in digests]
    (tmp_path / "printed").write_text("\n".join(lines))
    found = {blob.digest: blob.repositories for blob in dry_run(tmp_path, PRINTED_FILE=f"{tmp_path}/printed").blobs}
    assert len(found) == len(digests)
    assert found[f"sha256:{HEX}"] == ("team/app",)


def test_failed_dry_run_names_the_file(tmp_path: Path, root: Path) -> None:
    (root / TAG).write_text("")
    with pytest.raises(DryRunFailed, match=f"(?s)invalid checksum digest format.*{TAG}.*push this tag again"):
        dry_run(tmp_path, FAILURE="failed to garbage collect: failed to mark: invalid checksum digest format")


def test_missing_path_of_a_repository_is_not_an_empty_registry(tmp_path: Path) -> None:
    with pytest.raises(DryRunFailed, match="Path not found"):
        dry_run(tmp_path, FAILURE="filesystem: Path not found: /docker/registry/v2/repositories/app/_manifests/tags")


@pytest.mark.parametrize(
    ("inspected", "config"),
    [
        ("serve /etc/distribution/config.yml", "/etc/distribution/config.yml"),
        ("REGISTRY_CONFIGURATION_PATH=/own.yaml serve", "/own.yaml"),
        ("REGISTRY_CONFIGURATION_PATH=/own.yaml serve /given.yml", "/given.yml"),
        ("", "/etc/docker/registry/config.yml"),
    ],
)
def test_dry_run_of_registry_3(tmp_path: Path, root: Path, inspected: str, config: str) -> None:
    """The lines are those of `registry/storage/garbagecollect.go` of 3.1.1."""
    other = f"sha256:{'b' * 64}"
    printed = (
        f"team/app\nmanifest eligible for deletion: {{team/app sha256:{HEX} [1 latest]}}\n\n"
        f"3 blobs marked, 2 blobs and 1 manifests eligible for deletion\nblob eligible for deletion: sha256:{HEX}\n"
        f"blob eligible for deletion: {other}\nteam/app: layer link eligible for deletion: {other}"
    )
    garbage = dry_run(tmp_path, INSPECTED=inspected, CONFIG=config, PRINTED=printed)
    assert garbage.manifests == (f"sha256:{HEX}",)
    assert garbage.summary == "2 blobs and 1 manifest without a tag, 2 Bytes and 1 of unknown size"


@pytest.mark.parametrize("stream", ["1", "2"])
def test_the_help_is_read_from_both_streams(tmp_path: Path, stream: str) -> None:
    """2.4.1 and 2.8.3, built from their tags, print it to standard error."""
    garbage = dry_run(tmp_path, HELP_TO=stream, PRINTED=f"blob eligible for deletion: sha256:{HEX}")
    assert (garbage.refused, garbage.digests) == ("", {f"sha256:{HEX}"})
