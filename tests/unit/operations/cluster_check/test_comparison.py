"""The daily check compares its findings with the last check's, and with the warnings that the site accepts."""

import re
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from runbook.cluster.causes.diagnosis import Diagnosis
from runbook.errors import BackupError, DriftFound, ParameterError
from runbook.operations.backup import loss_findings
from runbook.operations.cluster_check import chapter, ids
from runbook.operations.cluster_check.backups import findings as find_in_backups
from runbook.site import Site
from runbook.site.digest import digest_in_effect
from runbook.views.findings import Finding, Severity
from tests.support.running.nightly_check import NightlyCheck

SITE = """\
name: test
hosts:
  - {name: node1, address: 127.0.0.1, roles: [docker]}
  - {name: node2, address: 127.0.0.2, roles: [docker]}
"""
LOGS = Finding("node1", "logs grow", "2 GB a day", "rotate them", Severity.WARNING, id="host.logs-grow", measure=2.0)
BOOT = Finding("node1", "rebooted", "up since 04:00", "look", Severity.WARNING, id="host.rebooted")
OPEN = Finding("", "open", "anyone", "close it", Severity.WARNING, id="authentication.zookeeper-open")
ENTRY = "accepted_warnings:\n- {id: host.logs-grow, subject: node1, reason: debugging}\n"


@pytest.fixture
def check(working_directory: Path, monkeypatch: pytest.MonkeyPatch) -> NightlyCheck:
    (working_directory / "site.yml").write_text(SITE)
    monkeypatch.setattr(chapter, "measured", lambda _: {"time": 0, "hosts": {}})
    monkeypatch.setattr(chapter.access, "findings", lambda _: [])
    monkeypatch.setattr(chapter.backups, "findings", lambda *_: [])
    monkeypatch.setattr(chapter.ClusterCheck, "_record_docker_versions", lambda *_: None)
    return NightlyCheck(working_directory / "site.yml", monkeypatch)


@pytest.fixture
def night(check: NightlyCheck, monkeypatch: pytest.MonkeyPatch) -> Callable[..., str]:
    """Return a function that runs a check which finds these risks, and returns its briefing."""

    def run(*risks: Finding, **diagnosis: object) -> str:
        monkeypatch.setattr(chapter, "check_everything", lambda _: Diagnosis(risks=risks, **diagnosis))
        return check.run()

    return run


def test_new_worse_still_there_and_gone(night, check) -> None:
    assert night(LOGS).startswith(
        "⚠ new: node1: logs grow [host.logs-grow]\n  Evidence:    2 GB a day\n  Next:        Rotate them.\n"
    )
    known = night(replace(LOGS, evidence="2500 MB a day", measure=2.5), BOOT)
    assert known.startswith("⚠ new: node1: rebooted")
    assert "⚠ for a day: node1: logs grow [host.logs-grow]\n" in known
    assert check.mail["Subject"] == "runbook: test: drift: new: node1: rebooted: up since 04:00"
    assert "⚠ worse: node1: logs grow" in night(replace(LOGS, measure=3.1))  # slow growth adds up
    assert "✗ worse: node1: logs grow" in night(replace(LOGS, severity=Severity.PROBLEM))
    assert "gone: node1: logs grow" in night()
    assert check.mail is None
    assert "new: node1: logs grow" in night(LOGS)


def test_another_event_or_item_is_new(night) -> None:
    night(BOOT, replace(LOGS, items=("a", "b")))
    text = night(replace(BOOT, evidence="up since 05:00"), replace(LOGS, items=("b",)))
    assert "new: node1: rebooted" in text
    assert "for a day: node1: logs grow" in text
    assert "new: node1: logs grow" in night(replace(LOGS, items=("b", "c")))


@pytest.mark.parametrize("noun", ["backup", "failed task", "day"])
def test_a_count_that_passes_one_is_the_same_item(night, noun) -> None:
    night(replace(OPEN, evidence=f"1 {noun} with this part"))
    assert "for a day: open" in night(replace(OPEN, evidence=f"2 {noun}s with this part"))


def test_what_was_not_seen_is_not_gone(night, check, monkeypatch) -> None:
    night(LOGS)
    assert "gone" not in night(unanswered=frozenset({(LOGS.id, "node1")}))
    down = Finding("node1", "down", "", "", id="host.unreachable")
    assert "gone" not in night(roots={down: ()})
    monkeypatch.setattr(chapter, "check_everything", lambda _: 1 / 0)
    check.run()
    assert "for 4 days: node1: logs grow" in night(LOGS)


def test_an_alarm_is_never_cut_for_what_raises_none(night, check, monkeypatch) -> None:
    monkeypatch.setattr(chapter.access, "findings", lambda _: [OPEN])
    text = night(*(replace(LOGS, cause=f"risk {number}", hint=f"repair {number}") for number in range(20)))
    assert all(f"Next:        Repair {number}.\n" in text for number in range(20))
    assert "⚠ new: open [authentication.zookeeper-open]\n" in text


@pytest.mark.parametrize("before", ["", "accepted_warnings:\n", ENTRY.replace("node1", "other")])
def test_the_printed_entry_accepts_a_warning_until_it_is_worse(night, check, before) -> None:
    check.file.write_text(SITE + before)
    both = [LOGS, replace(LOGS, subject="no")]
    check.paste(night(*both))
    text = night(*both)
    assert "accepted: host.logs-grow (node1, no)" in text
    assert "Cluster test works: 1 accepted warning." in text
    assert check.mail is None
    worse = replace(LOGS, measure=3.0)
    text = night(worse)
    assert "it is worse than when it was accepted" in text
    assert check.mail is not None
    check.paste(text)
    night(worse)
    assert check.mail is None


@pytest.mark.parametrize("mode", ["plan", "apply", "verify"])
def test_a_finding_decides_the_outcome_in_every_mode(check, monkeypatch, mode) -> None:
    monkeypatch.setattr(chapter, "check_everything", lambda _: Diagnosis(risks=(LOGS,)))
    opened = chapter.ClusterCheck.open(check.file, mode=mode)
    opened.findings()
    with pytest.raises(DriftFound, match="logs grow"):
        opened.finish()


def test_a_site_without_backups_alarms_until_that_is_accepted(night, check, monkeypatch) -> None:
    monkeypatch.setattr(chapter.backups, "findings", find_in_backups)
    text = night()
    assert "backup.not-examined" in text
    assert check.mail is not None
    check.paste(text)
    night()
    assert check.mail is None


def test_an_acceptance_has_limits(night, check) -> None:
    check.file.write_text(SITE + ENTRY.replace("}", f", until: {check.day(5)}}}"))
    night(LOGS)
    assert check.mail is None
    assert "⚠ new: node2: logs grow" in night(LOGS, replace(LOGS, subject="node2"))
    assert "a problem cannot be accepted" in night(replace(LOGS, severity=Severity.PROBLEM))
    outage = Finding("/shop", "down", "", "", id="app.incomplete")
    assert "it explains a problem" in night(roots={LOGS: (outage,)})
    night(LOGS)
    assert check.mail is None
    text = night(LOGS)
    assert "⚠ back: node1: logs grow" in text
    assert f"it was accepted until {check.day(5)}" in text


def accept(check: NightlyCheck, finding: Finding) -> None:
    check.file.write_text(
        f"{SITE}accepted_warnings:\n- {{id: {finding.id}, subject: '{finding.subject}', reason: x}}\n"
    )


@pytest.mark.parametrize(
    ("root_id", "problem_id", "subject", "is_accepted"),
    [
        ("host.name-unresolved", "docker.silent", "node1", False),
        ("host.name-unresolved", "slave.missing", "node1", False),
        ("host.name-unresolved", "app.slave-inactive", "/shop", False),
        ("slave.in-maintenance", "mysql.killed", "node1", False),
        ("slave.in-maintenance", "app.incomplete", "/shop", False),
        ("slave.in-maintenance", "app.slave-inactive", "/shop", True),
    ],
)
def test_an_accepted_warning_hides_only_a_planned_problem(
    night, check, root_id: str, problem_id: str, subject: str, is_accepted: bool
) -> None:
    root = replace(LOGS, id=root_id)
    roots = {root: (Finding(subject, "broken", "", "", id=problem_id),)}
    assert (f"{{id: {root_id}" in night(roots=roots)) is is_accepted
    accept(check, root)
    text = night(roots=roots)
    assert (check.mail is None) is is_accepted
    assert ("Cluster test is unhealthy" not in text) is is_accepted


@pytest.mark.parametrize("finding_id", ["zookeeper.data-gone", "zookeeper.no-data-directory", "zookeeper.data-damaged"])
def test_the_lost_data_of_a_serving_member_cannot_be_accepted(night, check, finding_id: str) -> None:
    lost = replace(LOGS, id=finding_id)
    accept(check, lost)
    text = night(roots={lost: ()})
    assert "data cannot be accepted" in text
    assert "Cluster test is degraded" in text
    assert "{id: " not in text
    assert check.mail is not None


def test_unreadable_losses_cannot_be_accepted(night, check, monkeypatch) -> None:
    unreadable = loss_findings.report_unreadable(BackupError("damaged"))
    monkeypatch.setattr(chapter.backups, "findings", lambda *_: [unreadable])
    accept(check, unreadable)
    check.file.write_text(check.file.read_text() + "backups: {store: store}\n")
    assert "{id: " not in night()
    assert check.mail is not None


@pytest.mark.parametrize(
    ("finding_id", "accepted", "later"),
    [
        ("mysql.recovery-left-on", "innodb_force_recovery is 1", "innodb_force_recovery is 3"),
        ("master.replicas-missing", "4 of 5 log replicas online", "3 of 5 log replicas online"),
        ("master.replica-unknown", "127.0.0.8:5050", "127.0.0.8:5050, 127.0.0.9:5050"),
        ("version.docker-differs", "1.11.1 on node1; 1.11.2 on node2", "1.11.1 on node1; 17.03.0 on node2"),
        ("version.masters-differ", "0.28.0 on node1; 0.28.1 on node2", "0.28.0 on node1; 1.0.0 on node2"),
    ],
)
def test_another_level_address_or_version_is_not_accepted(night, check, finding_id, accepted, later) -> None:
    finding = replace(BOOT, id=finding_id, evidence=accepted)
    accept(check, finding)
    night(finding)
    assert check.mail is None
    assert "the accepted warning did not include this item" in night(replace(finding, evidence=later))


def test_new_notes_do_not_crowd_a_known_alarm_out_of_the_record(night, monkeypatch) -> None:
    monkeypatch.setattr("runbook.records.results.ROWS", 3)
    night(LOGS)
    notes = [Finding(f"app{number}", "logged", "", "", Severity.NOTE, id="daemon.new-errors") for number in range(3)]
    assert "for a day: node1: logs grow" in night(LOGS, *notes)


def test_an_unknown_id_is_named_with_its_place(night, check) -> None:
    check.file.write_text(SITE + ENTRY.replace("logs-grow", "log-grow"))
    text = " ".join(night(LOGS).split())
    assert "site.yml:6: accepted_warnings[0].id: no effect" in text
    assert "did you mean host.logs-grow?" in text


@pytest.mark.parametrize(
    ("entry", "message"),
    [("reason: x, until: tomorrow", "'tomorrow' is not a date"), ("reason: ''", "empty"), ("subject: a", "missing")],
)
def test_a_bad_entry_is_refused(entry: str, message: str) -> None:
    with pytest.raises(ParameterError, match=rf"site.yml:5: accepted_warnings.*{message}"):
        Site.parse(f"{SITE}accepted_warnings: [{{id: host.rebooted, {entry}}}]", Path("site.yml"))


def test_every_id_of_the_check_is_known() -> None:
    files = [*Path(ids.__file__).parent.glob("*.py"), Path(loss_findings.__file__)]
    source = "".join(path.read_text() for path in files)
    assert set(re.findall(r'id="([\w.-]+)"', source)) <= set(ids.OWN_IDS)


@pytest.mark.parametrize(
    ("before", "after", "is_same"),
    [
        (SITE, SITE + ENTRY, True),
        (SITE, f"{SITE}\n{ENTRY}# why\n- {{id: a, reason: b}}\n", True),
        (ENTRY + SITE, SITE, True),
        (SITE, f"{SITE}{ENTRY}worker: other\n", False),
        (f"{SITE}worker: *w\n", f"{SITE}accepted_warnings: [&w a]\nworker: *w\n", False),
    ],
)
def test_accepting_does_not_change_the_digest(tmp_path: Path, before: str, after: str, is_same: bool) -> None:
    (tmp_path / "a.yml").write_text(before)
    (tmp_path / "b.yml").write_text(after)
    assert (digest_in_effect(tmp_path / "a.yml") == digest_in_effect(tmp_path / "b.yml")) is is_same
