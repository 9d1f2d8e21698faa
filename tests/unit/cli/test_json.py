"""With `--json`, standard output is one JSON value, and the exit status is the same as without it."""

import gzip
import json
import shutil
import socket
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner

from runbook.cli import main

PAYLOADS = Path(__file__).parents[2] / "payloads"


@pytest.fixture(autouse=True)
def _directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def printed(line: str, status: int = 0) -> Any:
    result = CliRunner().invoke(main, f"{line} --json", catch_exceptions=False)
    assert result.exit_code == CliRunner().invoke(main, line).exit_code == status, result.output
    assert result.stdout.replace("\n", "").isprintable()
    return json.loads(result.stdout)


def test_check() -> None:
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        ssh = {"port": closed.getsockname()[1], "known_hosts": "known_hosts"}
        hosts = [{"name": "a", "address": "127.0.0.1", "roles": ["docker"]}]
        Path("site.yml").write_text(json.dumps({"name": "x", "ssh": ssh, "hosts": hosts, "registry": {"port": 8600}}))
        data = printed("check site.yml", 1)
    assert (data["ok"], data["site"], data["unused"][0]["field"]) == (False, "x", "registry")
    assert ("a", "problem") in {(finding["subject"], finding["severity"]) for [finding] in data["checks"].values()}


def test_records() -> None:
    shutil.copytree(PAYLOADS / "records", "records")
    *_, first, second = sorted(Path("records").glob("2*"))
    assert printed(f"record diff {first} {first}") == {}
    assert printed(f"record diff {first} {second}") != {}
    assert printed(f"record verify {first}")["ok"]
    (first / "journal.jsonl").write_text("{}\n")
    data = printed(f"record verify {first}", 1)
    [record] = data["records"]
    assert (data["ok"], record["record"], record["intact"], record["signed"]) == (False, str(first), False, False)
    assert "journal.jsonl" in record["faults"][0]


def test_backups() -> None:
    shutil.copytree(PAYLOADS / "backups/format-1", "store")
    [backup] = printed("backup list store")["backups"]
    assert (sorted(backup["whole_parts"]), backup["encrypted"]) == (["apps", "mesos", "znodes"], False)
    verified = {**backup, "signature": "not signed"}
    assert printed("backup verify store") == {"ok": True, "backups": [verified], "errors": {}}
    next(path for path in Path("store").rglob("*") if len(path.name) >= 62).unlink()
    data = printed("backup verify store", 1)
    assert (data["ok"], data["backups"], list(data["errors"])) == (False, [], [backup["backup"]])


def test_bundles() -> None:
    Path("bundle.tar").write_bytes(gzip.decompress((PAYLOADS / "bundles/format-1.tar.gz").read_bytes()))
    assert printed("bundle verify bundle.tar")["ok"]
    software = Path(printed("bundle unpack bundle.tar --to here")["software"])
    next(software.rglob("*.rpm")).unlink()
    data = printed("bundle verify here", 1)
    assert (data["ok"], len(data["faults"])) == (False, 1)


def test_export() -> None:
    app = {"id": "a", "cmd": "x", "ports": [80], "constraints": [["hostname", "CLUSTER", "a\u202eb"]]}
    Path("app.json").write_text(json.dumps(app))
    assert printed("export kubernetes app.json --to new --strict", 3) == json.loads(
        Path("new/report.json").read_bytes()
    )
    data = printed("export compare app.json --old a=127.0.0.1:1 --new a=127.0.0.1:2", 3)
    assert (data["ok"], [probe["outcome"] for probe in data["probes"]]) == (False, ["both fail"])
