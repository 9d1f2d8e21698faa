"""The diagnostic bundle: sources with time-outs and limits, masked secrets, known failures as a timeline."""

import base64
import json
import os
import tarfile
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest

from runbook import secrets
from runbook._util.hashing import file_sha256
from runbook.engine.hosts import Hosts, Output
from runbook.errors import ChapterFailed, HostUnreachable, ParameterError
from runbook.hosts.ssh.shell import Piece
from runbook.operations.collect import CollectDiagnostics, gathering, znodes
from runbook.operations.collect.gathering import SourceOutput
from runbook.operations.collect.masking import mask_sources, masked
from runbook.operations.collect.sources import ALWAYS, HostSource, sources, variables
from runbook.operations.collect.timeline import HostClock, incidents
from runbook.views.findings import Severity
from tests.support.hosts.local import LocalHost
from tests.support.needs import needs_program
from tests.support.samples.mesos_site import site as mesos_site

PAYLOADS = Path(__file__).parents[3] / "payloads"
UNTIL = datetime(2026, 12, 1, tzinfo=UTC).timestamp()


# gathering


def run(host: LocalHost, *collected: HostSource, seconds: int = 20, most: int = 1000, **settings: object) -> Any:
    """Run sources on this machine. Return their outputs by name, and what the script printed besides."""
    settings = {"since": 0, "until": int(UTC_NOW), **settings}
    frame = host.run(Piece("0", gathering.script(collected, settings, seconds, most)))["0"]
    assert frame.status == 0, frame
    return {output.name: output for output in gathering.outputs(frame.out)}


UTC_NOW = datetime.now(UTC).timestamp()


def test_sources_run_at_once_and_are_limited(host: LocalHost) -> None:
    outputs = run(
        host,
        HostSource("short.txt", 'echo "it\'s $word"; echo error >&2; exit 3'),
        HostSource("long.txt", "awk 'BEGIN { for (n = 1; n <= 1000; n++) print \"line\", n }'"),
        HostSource("empty.txt", ":"),
        word="a  word",
    )
    assert outputs["short.txt"] == SourceOutput("short.txt", "it's a  word\nerror\n", 0, 3)
    long = outputs["long.txt"]
    assert (long.text[:5], long.text[-10:]) == ("line ", "line 1000\n")
    assert long.cut + len(long.text) == sum(len(f"line {number}\n") for number in range(1, 1001))
    assert "empty.txt" not in outputs


def test_source_with_one_overlong_line_is_reported_as_cut(host: LocalHost) -> None:
    outputs = run(host, HostSource("state.json", "printf '%02000d' 0"))
    assert outputs["state.json"] == SourceOutput("state.json", "", 2000, 0)


def test_hanging_source_does_not_stop_the_others(host: LocalHost) -> None:
    outputs = run(
        host,
        HostSource("hangs.txt", "echo begun; printf 'password: sec'; sleep 600"),
        HostSource("other.txt", "echo done"),
        seconds=1,
    )
    assert outputs["other.txt"].text == "done\n"
    assert (outputs["hangs.txt"].text, outputs["hangs.txt"].timed_out) == ("begun\n", True)


def test_hanging_command_does_not_stop_the_rest_of_its_source(host: LocalHost) -> None:
    output = run(host, HostSource("hangs.txt", "limited sleep 600; limited echo later"), seconds=4)["hangs.txt"]
    assert (output.text, output.timed_out) == ("ended by its time limit: sleep 600\nlater\n", True)


def test_logs_are_limited_to_the_period(host: LocalHost, tmp_path: Path) -> None:
    lines = {
        "zookeeper.log": "2026-11-30 10:00:00,1 a\n2026-11-30 11:00:00,1 b\n\tat frame\n2026-11-30 13:00:00,1 c\n",
        "mesos.log": "I1130 10:59:00.1 1 a\nW1130 11:30:00.1 1 b\nI1201 11:30:00.1 1 c\n",
        "syslog.log": "Nov  3 11:30:00 h a\nNov 30 11:30:00 h b\nDec  1 11:30:00 h c\n",
    }
    for name, text in lines.items():
        (tmp_path / name).write_text(text)
    logs = next(source for source in ALWAYS if source.name == "programs.txt")
    begin = datetime(2026, 11, 30, 11).timestamp()  # the host's time zone is that of this machine
    settings = variables(mesos_site(), mesos_site().hosts[0], int(begin), int(begin + 3600))
    for path in tmp_path.iterdir():
        os.utime(path, (begin + 7200, begin + 7200))
    text = run(host, logs, **{**settings, "program_logs": tmp_path})["programs.txt"].text
    kept = [line for line in text.splitlines() if not line.startswith("==> ")]
    assert kept == [
        "W1130 11:30:00.1 1 b",
        "Nov 30 11:30:00 h b",
        "2026-11-30 11:00:00,1 b",
        "\tat frame",
    ]


@needs_program("curl")
def test_everything_is_collected_although_no_service_runs(host: LocalHost) -> None:
    site = mesos_site()
    member = site.hosts[0].model_copy(update={"address": "127.0.113.9"})
    outputs = run(host, *sources(site, member), most=10_000, **variables(site, member, int(UTC_NOW) - 60, int(UTC_NOW)))
    assert {"processes.txt", "disk.txt", "memory.txt", "system.txt"} <= outputs.keys()
    assert "curl: (7)" in outputs["mesos-master-state.json"].text


def test_sources_follow_the_roles() -> None:
    site = mesos_site(masters=3, slaves=4)
    master, *_, slave = ({source.name for source in sources(site, host)} for host in site.hosts)
    assert {"mesos-master-state.json", "mesos-slave-state.json"} <= master
    assert "mesos-master-state.json" not in slave


# masking


def test_secrets_are_masked(monkeypatch: pytest.MonkeyPatch) -> None:
    redactor = secrets.Redactor()
    redactor.register("hunter2 secret")
    monkeypatch.setattr("runbook.secrets.masking.redact_cut", redactor.redact_cut)
    text = "a hunter2 secret b\nExecStart=/x --password \\\n  12345 \nplain\nzk://me:pw1@host/x\n"
    text += "-----BEGIN RSA PRIVATE KEY-----\nabc\n-----END RSA PRIVATE KEY-----\nend\n"
    result = masked("configuration.txt", text)
    assert [word for word in ("hunter2", "12345", "pw1", "abc") if word in result] == []
    assert "\nplain\n" in result
    assert result.endswith("end\n")


def test_environments_keep_only_their_names() -> None:
    app = {"id": "/x", "cpus": 0.1, "env": {"URL": "http://a", "name": 5}, "cmd": "run --token abc1 now", "uris": []}
    task = {"command": {"environment": {"variables": [{"name": "KEY", "value": "v1"}]}}, "ssl_password": "v2"}
    result = json.loads(masked("marathon-apps.json", json.dumps({"apps": [app], "tasks": [task]})))
    assert result["apps"][0] == app | {"env": {"URL": "***", "name": "***"}, "cmd": "run --token *** now"}
    assert result["tasks"][0]["command"]["environment"]["variables"] == [{"name": "KEY", "value": "***"}]
    assert result["tasks"][0]["ssl_password"] == "***"


def test_the_process_list_keeps_only_the_names_of_variables() -> None:
    text = "1 0 root docker run -e ENCRYPTION_KEY=a b -e PORT=1 -v /a:/b image\n"
    assert masked("processes.txt", text) == "1 0 root docker run -e ENCRYPTION_KEY=*** -e PORT=*** -v /a:/b image\n"


def test_the_logins_of_zookeeper_are_not_shown(host: LocalHost, tmp_path: Path) -> None:
    (tmp_path / "conf").mkdir()
    (tmp_path / "conf/jaas.conf").write_text("Server { anything heron; };")
    (tmp_path / "conf/zoo.cfg").write_text("tickTime=2000")
    site = mesos_site()
    (source,) = (source for source in sources(site, site.hosts[0]) if source.name == "configuration.txt")
    text = run(host, source, most=100_000, zookeeper_conf=tmp_path / "conf", zookeeper_data=tmp_path)[source.name].text
    assert ("heron" in text, "jaas.conf <==\n***" in text, "tickTime=2000" in text) == (False, True, True)


def test_a_container_log_is_masked_with_its_own_environment() -> None:
    environment = base64.b64encode(b'["API_KEY=q8Zr3LmXw7", "DB_PASSWORD=tiger", "MODE=live"]').decode()
    text = f"rest of heron\n==> web <==\n{environment}\nlive with q8Zr3LmXw7 and tiger\n==> gone <==\n\nwith otter\n"
    journal = SourceOutput("journal.txt", "docker: q8Zr3LmXw7 on host tiger\n", 0, 0)
    assert [source.text for source in mask_sources([SourceOutput("containers.txt", text, 9, 0), journal])] == [
        "==> web <==\nlive with *** and ***\n"
        "==> gone <==\nleft out: its environment is unknown, so its secrets cannot be masked\n",
        "docker: *** on host tiger\n",
    ]


def test_incomplete_json_is_left_out() -> None:
    assert "abc" not in masked("marathon-apps.json", '{"apps": [{"env": {"X": "abc"')
    assert masked("marathon-apps.json", "curl: (7) refused\n") == "curl: (7) refused\n"


# the timeline


def clock(zone: str = "+0000", ahead: float = 0.0) -> HostClock:
    return HostClock.of(zone, ahead, UNTIL)


@pytest.mark.parametrize(
    "line",
    [
        "2026-11-30T12:00:00+0200 node1 x: y",
        "2026-11-30T10:00:00.123456789Z y",
        "2026-11-30T10:00:00.123456+00:00 node1 x: y",
        "2026-11-30 12:00:00,123 [myid:1] - WARN",
        "W1130 12:00:00.123456  1 x.cpp:1] y",
        "Nov 30 12:00:00 node1 x: y",
        "[Mon Nov 30 12:00:00 2026] y",
    ],
)
def test_times_of_all_logs_are_read(line: str) -> None:
    moment = clock("+0200").read(line)
    assert moment is not None
    assert moment.replace(microsecond=0) == datetime(2026, 11, 30, 10, tzinfo=UTC)


@pytest.mark.parametrize("line", ["0000-00-00 00:00:00 x", "Mon 30 12:00:00 x"])
def test_invalid_time_counts_as_none(line: str) -> None:
    assert clock().read(line) is None


def test_clocks_are_corrected_and_years_are_found() -> None:
    assert clock(ahead=60).read("W1130 12:01:00.1 1 x") == datetime(2026, 11, 30, 12, tzinfo=UTC)
    assert clock().read("Dec 24 12:00:00 node1 x: y") == datetime(2025, 12, 24, 12, tzinfo=UTC)
    assert clock().read("\tat org.apache") is None


def test_recorded_failures_are_found_once() -> None:
    recorded = (PAYLOADS / "mesos-0.28.0" / "three-masters" / "slave-incompatible-resources.log").read_text()
    glog = SourceOutput("mesos-logs.txt", f"==> /var/log/mesos/mesos-slave.a.log.INFO.1 <==\n{recorded}", 0, 0)
    journal = SourceOutput(
        "journal.txt",
        "2026-11-30T10:00:00+0000 node1 mesos-slave[1]: Incompatible slave info detected.\n"
        "2026-11-30T10:00:01+0000 node1 kernel: Killed process 12 (java) total-vm:1kB\n"
        "2026-11-30T10:00:02+0000 node1 sshd[1]: Killed process 12 (java)\n"
        "2026-11-30T10:00:03+0000 node1 kernel: Killed process 13 (java) total-vm:1kB\n",
        0,
        0,
    )
    found = {item.failure.id: item for item in incidents(mesos_site(), "node1", [glog, journal], clock())}
    assert any("Incompatible slave info" in item.line for item in found.values())
    killed = found["event.process-killed"]
    assert (killed.program, len(killed.times), killed.file) == ("kernel", 2, "journal.txt")
    assert killed.finding.evidence.startswith("2 lines from 2026-11-30 10:00:01 UTC to 10:00:03: ")


def test_failures_of_zookeeper_have_complete_hints() -> None:
    text = "2026-11-30 10:00:00,1 [myid:] - ERROR [main] - x\njava.io.IOException: No space left on device\n"
    source = SourceOutput("zookeeper-logs.txt", f"==> /x/zookeeper.log <==\n{text}", 0, 0)
    (incident,) = incidents(mesos_site(), "node1", [source], clock())
    assert incident.first == datetime(2026, 11, 30, 10, 0, 0, 100000, tzinfo=UTC)
    assert "{" not in incident.hint


def test_sources_that_timed_out_are_reported() -> None:
    sources = [SourceOutput("disk.txt", "", 0, 0), SourceOutput("docker.txt", "", 0, 124)]
    (finding,) = gathering.report_late("node1", sources)
    assert (finding.evidence, finding.severity) == ("docker.txt", Severity.WARNING)


# the chapter


@pytest.fixture
def site_file(working_directory: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setattr(znodes, "listing", lambda site: "ZooKeeper: no member listens\n")
    hosts = "".join(f"  - {{name: node{n}, address: 198.51.100.{n}, roles: [mesos_slave, docker]}}\n" for n in (1, 2))
    masters = "  - {name: node3, address: 198.51.100.3, roles: [zookeeper, mesos_master]}\n"
    more = "zookeeper: {allow_even: true}\nmesos: {master: {allow_even: true}}\n"
    (working_directory / "site.yml").write_text(f"name: test\nhosts:\n{hosts}{masters}{more}")
    return working_directory / "site.yml"


@pytest.fixture
def opened(site_file: Path) -> Iterator[CollectDiagnostics]:
    chapter = CollectDiagnostics.open(site_file)
    yield chapter
    chapter.close()


def test_bundle_contains_every_host_that_answers(
    opened: CollectDiagnostics, monkeypatch: pytest.MonkeyPatch, host: LocalHost
) -> None:
    def answer(hosts: Hosts, script: str, deadline: float) -> dict[str, Output]:
        (name,) = (member.name for member in hosts)
        if name == "node2":
            return {name: Output(error=HostUnreachable("node2: no route to host", "check its network"))}
        text = "journal: password=12345\n<script>"
        small = gathering.script(
            [HostSource("journal.txt", f"printf '%s\\n' '{text}'")], {"since": 0, "until": 1}, 9, 99
        )
        return {name: Output(host.run(Piece("0", small))["0"].out, status=0)}

    monkeypatch.setattr(Hosts, "run", answer)
    opened.configure(hosts="node1, node2", hours=1)
    table = opened.collect()
    assert list(table.frame["state"]) == ["✓", "✗ node2: no route to host"]
    directory = opened.directory / "collect"
    manifest = json.loads((directory / "manifest.json").read_text())
    assert manifest["unreachable"] == {"node2": "node2: no route to host"}
    names = {"index.html", "node1/journal.txt", "cluster/parameters.json", "cluster/znodes.txt"}
    assert manifest["files"].keys() == names
    assert all(entry["sha256"] == file_sha256(directory / name) for name, entry in manifest["files"].items())
    assert (directory / "node1" / "journal.txt").read_text() == "journal: password=***\n<script>\n"
    page = (directory / "index.html").read_text()
    assert "no route to host" in page
    assert "<script" not in page
    with tarfile.open(opened.directory / "collect.tar.gz") as archive:
        packed = {member.name.partition("/")[2] for member in archive if member.isfile()}
    assert packed == {*names, "manifest.json"}
    assert [finding.subject for finding in opened.findings() if not finding.id] == ["node2"]
    assert "node2" not in [finding.subject for finding in opened.findings() if finding.id]
    opened.collect()
    assert (opened.directory / "collect-2.tar.gz").exists()
    opened.finish()


def test_section_fails_only_if_no_host_answers(opened: CollectDiagnostics, monkeypatch: pytest.MonkeyPatch) -> None:
    error = Output(error=HostUnreachable("no route", "check"))
    monkeypatch.setattr(Hosts, "run", lambda hosts, script, deadline: {member.name: error for member in hosts})
    opened.collect()
    assert (opened.directory / "collect" / "index.html").exists()
    with pytest.raises(ChapterFailed, match="no host answered"):
        opened.finish()


@pytest.mark.parametrize(
    ("values", "message"),
    [
        ({"hosts": "node9"}, "the site has no host node9"),
        ({"around": "yesterday"}, "'yesterday' is not a time"),
        ({"hours": 0}, "0 is not a number above 0"),
    ],
)
def test_wrong_parameters_are_refused(site_file: Path, values: dict[str, Any], message: str) -> None:
    with pytest.raises(ParameterError, match=message):
        CollectDiagnostics.open(site_file, **values)
    assert not list(site_file.parent.glob("outputs/*"))
