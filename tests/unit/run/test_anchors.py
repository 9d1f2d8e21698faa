"""Anchors: what is kept in ZooKeeper and in system logs, and which differences are reported."""

import shutil
import subprocess
from dataclasses import dataclass, field
from pathlib import Path
from types import SimpleNamespace

import pytest
from kazoo.exceptions import BadVersionError, ConnectionLoss, NodeExistsError, NoNodeError

from runbook.engine.modes import Mode
from runbook.records import closing, record
from runbook.run import anchors
from runbook.run.recording import Recording
from runbook.site import Site
from tests.support.samples.records import SITE, small

PATH = "/runbook/records/practice"


@dataclass
class Answer:
    """The result of an asynchronous call of kazoo."""

    value: object = None
    error: type[Exception] | None = None

    def get(self, timeout: float) -> object:
        if self.error is not None:
            raise self.error
        return self.value


@dataclass
class Ensemble:
    """A client whose znodes are in memory. The next `conflicts` writes meet one by another client."""

    nodes: dict[str, tuple[bytes, int]] = field(default_factory=dict)
    conflicts: int = 0
    lost: bool = False
    default_acl: tuple[str, ...] = ("that of the lock",)

    def start(self, timeout: float) -> None:
        if self.lost:
            raise ConnectionLoss

    def stop(self) -> None: ...

    close = stop

    def get_async(self, path: str) -> Answer:
        if path not in self.nodes:
            return Answer(error=NoNodeError)
        data, version = self.nodes[path]
        return Answer((data, SimpleNamespace(version=version)))

    def create_async(self, path: str, data: bytes, acl: tuple[str, ...], makepath: bool) -> Answer:
        assert (acl, makepath) == (self.default_acl, True)
        if path in self.nodes:
            return Answer(error=NodeExistsError)
        self.nodes[path] = data, 0
        return Answer()

    def set_async(self, path: str, data: bytes, version: int) -> Answer:
        if self.conflicts:
            self.conflicts -= 1
            return Answer(error=BadVersionError)
        self.nodes[path] = data, version + 1
        return Answer()


@pytest.fixture
def ensemble(monkeypatch: pytest.MonkeyPatch) -> Ensemble:
    made = Ensemble()
    monkeypatch.setattr(anchors, "connection_errors", lambda *_: {"dead:2181": OSError(), "alive:2181": None})
    monkeypatch.setattr(anchors, "KazooClient", lambda members, first: {"alive:2181": made}[first[0]])
    return made


@pytest.fixture
def site(tmp_path: Path) -> Site:
    return Site.parse(SITE, tmp_path / "site.yml")


def closed(outputs: Path, name: str | None = None) -> Path:
    directory = small(outputs, name=name)
    closing.close(directory)
    return directory


def publish(site: Site, directory: Path, notes: list[str]) -> None:
    anchors.publish(site, directory, record.history_of(directory), notes.append)


def test_modified_and_removed_records_differ_from_their_anchors(
    tmp_path: Path, site: Site, ensemble: Ensemble, monkeypatch: pytest.MonkeyPatch
) -> None:
    outputs, notes, logged = tmp_path / "outputs", list[str](), list[str]()

    def log(site: Site, names: list[str], anchor: anchors.Anchor) -> dict[str, str]:
        logged.extend(f"{name} {anchor.record}" for name in names)
        return {"node1": "no route"}

    monkeypatch.setattr(anchors, "log", log)
    oldest, first, newest = (closed(outputs, f"{year}0101T000000Z-practice-000000") for year in (2000, 2001, 2002))
    for directory in (oldest, first, newest):
        ensemble.conflicts = 1
        publish(site, directory, notes)
    assert logged == [f"node1 {directory.name}" for directory in (oldest, first, newest)]
    assert notes[0] == f"{oldest.name}: could not write its hash to the system log of node1: no route"
    assert anchors.compare(site, outputs) == []

    shutil.rmtree(newest)
    assert anchors.compare(site, outputs) == [f"{newest}: removed: it has an anchor in ZooKeeper"]
    closed(outputs, newest.name)  # a forgery with correct hashes
    message = "modified or replaced: it differs from its anchor in ZooKeeper"
    assert anchors.compare(site, outputs) == [f"{newest}: {message}"]
    publish(site, newest, notes)  # as when a rollout was resumed
    shutil.rmtree(oldest)  # as pruned
    assert anchors.compare(site, outputs) == []
    elsewhere = tmp_path / "elsewhere"
    closed(elsewhere, "19990101T000000Z-practice-000000")
    assert anchors.compare(site, elsewhere) == []


def test_audit_counts_what_it_compared(
    tmp_path: Path, site: Site, ensemble: Ensemble, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(anchors, "log", lambda *_: {})
    monkeypatch.setattr(anchors, "logged", lambda _: {"node1": []})

    def audit() -> tuple[bool, list[str]]:
        result = anchors.AnchorAudit.of(site, tmp_path)
        return result.ok, result.lines()

    assert audit() == (False, ["not evaluated: no record here has an anchor"])
    older, newer = (closed(tmp_path, f"{year}0101T000000Z-practice-000000") for year in (2000, 2001))
    publish(site, newer, [])
    assert audit() == (False, [f"{older}: not compared: it has no anchor", "1 record compared with anchors"])
    with monkeypatch.context() as patch:
        patch.setattr(anchors, "KEPT", 1)
        assert audit()[0]
        assert audit()[1][0].startswith("1 record not compared: ZooKeeper keeps")
    publish(site, older, [])
    assert audit() == (True, ["2 records compared with anchors: all records match their anchors"])


def test_znode_keeps_the_newest_anchors(ensemble: Ensemble) -> None:
    for number in range(anchors.KEPT + 5):
        anchors._add_anchor(ensemble, PATH, anchors.Anchor(f"r{number}", "0" * 64))
    kept, _ = anchors._read_anchors(ensemble, PATH)
    assert (len(kept), kept[0].record, kept[-1].record) == (anchors.KEPT, "r5", f"r{anchors.KEPT + 4}")


@pytest.mark.parametrize("data", [b"something else", b"{}", b'[{"record": "r", "sha256": "0", "later": 1}]'])
def test_unreadable_anchors_are_reported_and_kept(
    tmp_path: Path, site: Site, ensemble: Ensemble, monkeypatch: pytest.MonkeyPatch, data: bytes
) -> None:
    monkeypatch.setattr(anchors, "log", lambda *_: {})
    ensemble.nodes[PATH] = data, 1
    notes: list[str] = []
    publish(site, closed(tmp_path), notes)
    assert ensemble.nodes[PATH] == (data, 1)
    assert [f"{PATH} cannot be read" in line for line in (*notes, *anchors.compare(site, tmp_path))] == [True, True]


def test_missing_ensemble_is_a_note(tmp_path: Path, site: Site, ensemble: Ensemble) -> None:
    notes: list[str] = []
    ensemble.lost = True
    directory = closed(tmp_path / "outputs")
    publish(site, directory, notes)
    assert notes == [f"{directory.name}: could not write its hash to ZooKeeper: ConnectionLoss"]
    assert anchors.compare(site, directory.parent) == ["anchors in ZooKeeper were not compared: ConnectionLoss"]


@pytest.mark.parametrize("mode", ["plan", "verify", "apply"])
def test_only_apply_writes_anchors(tmp_path: Path, mode: str, ensemble: Ensemble) -> None:
    text = SITE.replace("allow_even: true", "allow_even: true, client_port: 9").replace("198.51.100.11", "127.0.0.1")
    site = Site.parse(text, tmp_path / "site.yml")
    notes: list[str] = []
    Recording.open(site, Mode(mode), tmp_path / "outputs", notes.append, takes_lock=False).close()
    assert list(ensemble.nodes) == ([PATH] if mode == "apply" else [])


def test_system_log_is_written_and_read(tmp_path: Path) -> None:
    anchor = anchors.Anchor("20261221T000000Z-lab-000000", "a" * 64)
    for name, text in {
        "logger": f'[ "$1 $2" = "-t runbook" ] && printf "%s\\n" "$3" >>{tmp_path}/log',
        "journalctl": f"cat {tmp_path}/log",
    }.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{text}\n")
        (tmp_path / name).chmod(0o700)
    script = f"PATH={tmp_path}:$PATH\n{anchors.log_script(anchor)}\n{anchors.LOGGED}"
    done = subprocess.run(["sh", "-c", script], capture_output=True, text=True, check=True)
    assert anchors.anchors_in(done.stdout) == [anchor]
