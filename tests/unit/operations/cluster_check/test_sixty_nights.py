"""Sixty ordinary nights leave the daily check quiet, and each of ten troubles heads its mail.

The cluster is the recording of real Mesos 0.28.0 and Marathon 1.1.1, with the changes of each night laid over it. The
store is real, but its backups hold only summaries. Rules, comparison, record, briefing and mail are the product's.
"""

import gzip
import json
import socket
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import msgspec
import pytest
from kazoo.security import OPEN_ACL_UNSAFE

from runbook.cluster.causes import diagnosis, examined_cluster
from runbook.cluster.causes.roots import PlacedFinding
from runbook.cluster.causes.rule import Rule
from runbook.engine.hosts import Hosts
from runbook.hosts.facts import HostFacts, Unknown
from runbook.hosts.facts.containers import ContainerMatches
from runbook.hosts.facts.disks import QuickUsage
from runbook.hosts.facts.fact import Fetched
from runbook.hosts.facts.host import FactBatch
from runbook.hosts.facts.logs import JournalMatches, LogMatches
from runbook.hosts.facts.system import BOOT_ID
from runbook.hosts.ssh import routes
from runbook.operations.cluster_check import backups
from runbook.run.progress import channel
from runbook.services.common import zookeeper_session
from runbook.services.platform.rules import disks
from runbook.store import Store, proofs
from runbook.store.proofs import ProofResult
from tests.support.models.given_facts import files_shown
from tests.support.paths import PAYLOADS
from tests.support.recorded.cluster import replay
from tests.support.recorded.cluster.recording import ClusterRecording, load_all
from tests.support.running.nightly_check import NightlyCheck
from tests.support.samples.backups import made

DAY = 86400
STATE, DEPLOYMENTS = "GET /master/state HTTP/1.1", "GET /v2/deployments HTTP/1.1"
CHANGING_RULES = ("new_errors", "clocks", "disks")
"""The modules with rules that compare with the last check. Others are judged once for each state of the cluster."""


def read_log(name: str, start: str) -> list[str]:
    return [line for line in (PAYLOADS / name).read_text().splitlines() if start in line]


ENDED_TASK = read_log("mesos-0.28.0/operations/slave-cleans-up-after-docker-restart.log", "Failed to update resources")
CORRUPTION = read_log("mysql-8.4.2/corrupt.log", "[ERROR]")
NEXT_ENDPOINT = (
    'time="2027-01-04T10:00:00.000000001+08:00" level=error msg="Attempting next endpoint for {} after error: '
    'Get https://198.51.100.43:8600/v2/: tls: oversized record received with length 20527"'
)
"""Not recorded: it follows the formats in distribution/pull.go and push.go of Docker 1.11.1."""


@dataclass
class Night:
    """A recording, and what differs from it. `logs` are by program, and `rows` by table."""

    scene: str = "healthy"
    logs: dict[str, list[str]] = field(default_factory=dict)
    rows: dict[str, int] = field(default_factory=dict)
    is_backed_up: bool = True


def plan_ordinary_night(number: int) -> Night:
    night = Night()
    if number % 4 == 0:
        night.scene = "deploying"
        night.logs = {"docker": [NEXT_ENDPOINT.format("push"), NEXT_ENDPOINT.format("pull")], "mesos-slave": ENDED_TASK}
    if number % 15 == 2:
        night.scene = "volume-relaunched"  # it has one more app
    if number == 41:
        night.scene = "drained"
    return night


def count_rows(number: int) -> dict[str, int]:
    is_weekend = number % 7 in (5, 6)
    return {
        "customers": 4000 + 7 * number,
        "orders": 20_000 + 400 * number,
        "sessions": 600 if is_weekend else 3000 + number,
        "jobs": 500 * (number % 3),
    }


TROUBLES = [
    (Night(rows={"customers": 1000}), "table shop.customers"),
    (Night("slave-stopped"), "node3: the daemon is stopped"),
    (Night(logs={"mysql": CORRUPTION}), "MySQL has logged new errors"),
    (Night("unit-not-enabled"), "node3: a reboot would leave the daemon down"),  # accepted, but for ZooKeeper
    (Night("command-fails"), "/troubled"),
    (Night(rows={"orders": 0}), "table shop.orders"),
    (Night("quorum-is-wrong"), "quorum"),
    (Night("orphaned-container"), "an orphaned container"),
    (Night(is_backed_up=False), "the last backup is too old"),
    (Night("registry-not-trusted"), "registry"),
]


def edit_answers(recording: ClusterRecording, request: str, edit: Callable[[Any], Any]) -> ClusterRecording:
    """Return a recording in which each answer to an HTTP request has the edited JSON."""
    ports = dict(recording.ports)
    for address, port in recording.ports.items():
        head, _, body = port.answers.get(request, "").partition("\r\n\r\n")
        if head.startswith("HTTP/1.1 200"):
            content = body.encode("latin-1")
            if "chunked" in head:
                content = content.split(b"\r\n", 1)[1].rsplit(b"\r\n0\r\n", 1)[0]
            if "gzip" in head:
                content = gzip.decompress(content)
            text = json.dumps(edit(json.loads(content)))
            answer = f"HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: {len(text)}\r\n\r\n{text}"
            ports[address] = msgspec.structs.replace(port, answers={**port.answers, request: answer})
    return msgspec.structs.replace(recording, ports=ports)


def deactivate_a_slave(state: dict[str, Any]) -> dict[str, Any]:
    for slave in state["slaves"][-1:]:
        slave.update(active=False, deactivated=True)
    return state


class SimulatedSite:
    """A cluster and its store, with the backup and the check of each night."""

    def __init__(self, directory: Path, patch: pytest.MonkeyPatch) -> None:
        self._scenes = load_all(PAYLOADS / "troubles/recordings.tar.xz")
        healthy = self._scenes["healthy"]
        self._scenes["drained"] = edit_answers(healthy, STATE, deactivate_a_slave)
        self._scenes["deploying"] = edit_answers(healthy, DEPLOYMENTS, self._add_deployment)
        self._parsed: dict[tuple[str, str], HostFacts] = {}
        self._computed: dict[tuple[object, ...], object] = {}
        self._night = Night()
        self._time = healthy.time
        self._lost: dict[str, int] = {}
        self._store = Store.create(directory / "store")
        self.boot = "3b48d7ac"

        open_socket = socket.socket
        site = replay.replay(healthy, patch, directory)
        # The replay allows no socket, but a chapter reports its progress through a local one.
        patch.setattr(channel, "socket", SimpleNamespace(**{**vars(socket), "socket": open_socket}))
        self._name = site.name
        site.file.write_text(site.file.read_text() + "backups: {store: store, volatile: [shop.jobs]}\n")
        self.check = NightlyCheck(site.file, patch)

        patch.setattr(examined_cluster, "time", SimpleNamespace(time=lambda: self._time))
        patch.setattr(Hosts, "reading", lambda _, name: self._read_host(name))
        patch.setattr(routes, "_connect_directly", lambda *where: replay._connect(self._scene, *where))
        patch.setattr(zookeeper_session, "KazooClient", lambda *_, **__: replay._ReplayedKazoo(self._scene.znodes))
        patch.setattr(replay._ReplayedKazoo, "get_acls", lambda *_: (OPEN_ACL_UNSAFE, None), raising=False)
        patch.setattr(backups, "rebuildable", lambda *_: {"node1": ["ZooKeeper's jar"]})  # rpm was not recorded
        patch.setattr(proofs, "datetime", SimpleNamespace(now=lambda _: self.check.now))
        self._list_gaps = diagnosis._Run._report_failed_rules
        patch.setattr(diagnosis._Run, "_report_failed_rules", lambda *arguments: self._list_real_gaps(*arguments))
        self._judge, self._find_directories = diagnosis._Run._run_rule, disks.written_directories
        patch.setattr(diagnosis._Run, "_run_rule", lambda *arguments: self._judge_once(*arguments))
        patch.setattr(disks, "written_directories", self._find_directories_once)

    @property
    def _scene(self) -> ClusterRecording:
        return self._scenes[self._night.scene]

    def back_up(self, number: int) -> None:
        """Make the backup of a night, three hours before its check. Every seventh is proved."""
        counts = {f"shop.{table}": count for table, count in (count_rows(number) | self._lost).items()}
        database = {"holds": sorted(f"table {name}" for name in counts), "rows": counts}
        registry = {"holds": [f"image shop:{push}" for push in range(2 + number // 4)]}
        others = {part: {} for part in ("parameters", "software", "configuration", "mesos", "znodes", "apps", "data")}
        started = self.check.now + timedelta(days=number - self.check.night, hours=-3)
        days = (datetime.now(UTC) - started) / timedelta(days=1)
        backup = made(self._store, days, site=self._name, database=database, registry=registry, **others)
        if number % 7 == 0:
            proofs.keep_proofs(backup, "proof", dict.fromkeys(backup.manifest.parts, ProofResult.EQUAL))

    def play(self, night: Night) -> str:
        """Back up and check, and return the briefing."""
        self._night = night
        self._lost |= night.rows
        number = self.check.night + 1
        # Marathon's failures count only while they are recent, so a recording is read at its own time.
        self._time = self._scene.time
        if night.scene == "healthy":
            self._time -= (100 - number) * DAY
        if night.is_backed_up:
            self.back_up(number)
        return self.check.run()

    def _add_deployment(self, _: object) -> list[dict[str, object]]:
        started = datetime.fromtimestamp(self._scenes["healthy"].time - 60, UTC)
        version = f"{started:%Y-%m-%dT%H:%M:%S}.000Z"
        return [{"id": "97c136bf", "version": version, "affectedApps": ["/hello"], "steps": [], "currentActions": []}]

    def _list_real_gaps(self, *arguments: object) -> list[PlacedFinding]:
        return [gap for gap in self._list_gaps(*arguments) if replay.NOT_RECORDED not in gap.finding.evidence]

    def _judge_once(self, run: object, rule: Rule, place: str | None) -> object:
        if rule.function.__module__.endswith(CHANGING_RULES) and rule.foresees:
            return self._judge(run, rule, place)
        return self._compute_once((rule, place), lambda: self._judge(run, rule, place))

    def _find_directories_once(self, cluster: object, host: HostFacts) -> object:
        return self._compute_once(host.name, lambda: self._find_directories(cluster, host))

    def _compute_once(self, question: object, compute: Callable[[], object]) -> object:
        """Save time with what depends only on the recording."""
        key = self._night.scene, question
        if key not in self._computed:
            self._computed[key] = compute()
        return self._computed[key]

    def _read_host(self, name: str) -> HostFacts:
        key = self._night.scene, name
        if key not in self._parsed:
            self._parsed[key] = replay._facts(self._scene, name)
        host = HostFacts(partial(self._run_scripts, name), name)
        recorded = self._parsed[key]._answers.items()
        host._answers = {fact: answer for fact, answer in recorded if not isinstance(fact, QuickUsage)}
        if name == "node2":
            host._answers |= FactBatch((BOOT_ID,)).answers(files_shown({BOOT_ID.path: self.boot}))
        return host

    def _run_scripts(self, name: str, batches: Sequence[FactBatch]) -> dict[FactBatch, Fetched | Unknown]:
        return {batch: self._answer(name, batch.facts[0]) for batch in batches}

    def _answer(self, name: str, fact: object) -> Fetched | Unknown:
        logs = self._night.logs
        if isinstance(fact, QuickUsage):  # logs grow by 300 MB a day, and are rotated weekly
            return Fetched(0, f"{300_000 * (1 + self.check.night % 7)}\t{fact.path}\n")
        if isinstance(fact, JournalMatches) and fact.format == "short-monotonic":
            programs = [program for program in logs if any(program in word for word in fact.selection)]
            lines = [f"[9999999.0] {name} {program}[7]: {line}" for program in programs for line in logs[program]]
        elif isinstance(fact, ContainerMatches):
            lines = [f"2030-01-01T00:00:00.000000Z {line}" for line in logs.get("mysql", ())]
        elif isinstance(fact, LogMatches):
            lines = []
        else:
            return Unknown(replay.NOT_RECORDED)
        return Fetched(0, "\n".join([*lines, "status 0\n"]))


@pytest.mark.slow
def test_sixty_ordinary_nights_and_ten_troubles(working_directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    site = SimulatedSite(working_directory, monkeypatch)
    check = site.check
    for number in range(-6, 1):  # a week of backups has shown the store a weekend
        site.back_up(number)
    first = site.play(plan_ordinary_night(1))
    assert check.mail is not None
    check.paste(first)

    alarms, briefings = {}, []
    for number in range(2, 61):
        if number == 23:
            site.boot = "7c1e02b5"
        briefings.append(site.play(plan_ordinary_night(number)))
        if check.mail:
            alarms[number] = check.mail["Subject"]
    assert list(alarms) == [23, 41], alarms
    assert "new: node2: the host was rebooted" in alarms[23]
    assert "the slave was drained" in alarms[41]
    assert not any("mesos-slave has logged new errors" in text for text in briefings)

    for night, words in TROUBLES:
        text = site.play(night)
        assert check.mail is not None, text
        head = check.mail.get_content().splitlines()[:5]
        assert any(line.startswith("new: ") and words in line for line in head), head
        assert words in check.mail["Subject"]
