"""A host with `read_only` gets no steps, and changes that need it are refused."""

import json
from dataclasses import replace
from pathlib import Path

import pytest

from runbook.cluster.causes.diagnosis import for_site
from runbook.engine.checks import CheckOutcome
from runbook.engine.hosts import Hosts
from runbook.engine.modes import Mode
from runbook.errors import ChapterFailed, DriftFound, ParameterError, StepFailed
from runbook.hosts.facts import Unknown
from runbook.hosts.facts.system import Platform
from runbook.records.summary import Summary
from runbook.run.chapter import Chapter
from runbook.run.resuming.scope import Scope
from runbook.services.common.rules.daemon import ROLLOUT
from runbook.services.common.sections import require_systemd
from runbook.services.mesos.client import MesosMaster
from runbook.services.mesos.master.guards import require_quorum_of_read_only
from runbook.services.zookeeper.config import ZooCfg, server_lines
from runbook.services.zookeeper.running import RunningMember, refuse_partial_list
from runbook.site import Site
from runbook.steps import Absent
from runbook.views.findings import Finding
from tests.support.models.host import ModelHost, on_models

SITE = Site.parse(
    """
name: test
hosts:
  - {name: a, address: 192.0.2.1, roles: [zookeeper, mesos_master]}
  - {name: b, address: 192.0.2.2, roles: [zookeeper, mesos_master]}
  - {name: c, address: 192.0.2.3, roles: [zookeeper, mesos_master], read_only: true}
""",
    Path("test.yml"),
)


@pytest.fixture(autouse=True)
def models(monkeypatch: pytest.MonkeyPatch) -> None:
    on_models(monkeypatch, lambda name: ModelHost().mkdir("/etc"))
    monkeypatch.setattr("runbook.hosts.ssh.session.SshSession.execute", lambda *_, **__: pytest.fail("a script ran"))


@pytest.mark.parametrize("mode", Mode)
def test_it_gets_no_step(mode: Mode) -> None:
    hosts, steps = Hosts.of(SITE, mode=mode), [Absent("/etc/a")]
    for results in (hosts.apply(steps), hosts.rolling(steps, until=lambda _: CheckOutcome(True, ""))):
        assert [result.host for result in results] == ["a", "b"]
    assert [result.host for result in hosts.despite_read_only().apply(steps)] == ["a", "b", "c"]


def test_operations_and_selections_that_include_it_are_refused() -> None:
    with pytest.raises(StepFailed, match="cannot change c: `read_only`"):
        replace(Hosts.of(SITE), refuses_read_only=True).apply([Absent("/etc/a")])
    with pytest.raises(StepFailed, match="cannot drain c: `read_only`"):
        require_systemd(Hosts.of(SITE), "drain")
    with pytest.raises(ParameterError, match="`read_only` is set for c"):
        Scope(hosts=("a", "c")).validate(SITE, Mode.APPLY)


class Practice(Chapter):
    number, title = "1", "Practice"


def verify_with(host: ModelHost, monkeypatch: pytest.MonkeyPatch) -> Summary:
    on_models(monkeypatch, lambda name: host if name == "c" else ModelHost().mkdir("/etc"))
    Path("test.yml").write_text(json.dumps(SITE.source.data))
    chapter = Practice.open("test.yml", mode="verify")
    with chapter.section("1.1", "File"):
        chapter.hosts().apply([Absent("/etc/a")])
    return chapter.finish()


@pytest.mark.usefixtures("working_directory")
def test_verify_compares_it(monkeypatch: pytest.MonkeyPatch) -> None:
    assert verify_with(ModelHost().mkdir("/etc"), monkeypatch).outcome == "ok"
    with pytest.raises(DriftFound, match=r"c: .*/etc/a"):
        verify_with(ModelHost().mkdir("/etc").write("/etc/a", ""), monkeypatch)


@pytest.mark.usefixtures("working_directory")
def test_verify_is_incomplete_unless_a_host_that_it_cannot_compare_is_left_out(monkeypatch: pytest.MonkeyPatch) -> None:
    silent = ModelHost(given={Platform: Unknown("no answer")})
    with pytest.raises(ChapterFailed, match=r"incomplete\nc: .*cannot be compared: no answer"):
        verify_with(silent, monkeypatch)
    monkeypatch.setattr(Scope, "of_environment", lambda: Scope(hosts=("a", "b")))
    assert verify_with(silent, monkeypatch).outcome == "ok"


@pytest.mark.parametrize("host", ["a", "c"])
def test_status_offers_no_rollout_there(host: str) -> None:
    finding = Finding(host, "it is down", "", "start it", command=ROLLOUT.format(chapter=1, host=host))
    assert bool(for_site(finding, SITE).command) == (host == "a")


def test_the_list_of_members_changes_only_after_its_own() -> None:
    lines = "".join(f"{key}={value}\n" for key, value in server_lines(SITE).items())
    new, old = (RunningMember("1", "", ZooCfg(text)) for text in (lines, lines.replace("3888", "3999")))
    for members in ((old, old, new), (new, new, old), (new, old)):
        refuse_partial_list(SITE, dict(zip("abc", members, strict=False)))
    for members in ((old, old, old), (old, old)):
        with pytest.raises(StepFailed, match="`read_only` is set for c"):
            refuse_partial_list(SITE, dict(zip("abc", members, strict=False)))


def test_the_quorum_changes_only_after_its_own(monkeypatch: pytest.MonkeyPatch) -> None:
    flags = {"quorum": "2"}
    monkeypatch.setattr(MesosMaster, "flags", lambda _: flags)
    require_quorum_of_read_only(SITE)
    flags["quorum"] = "3"
    with pytest.raises(StepFailed, match="that of the read-only c is 3"):
        require_quorum_of_read_only(SITE)
