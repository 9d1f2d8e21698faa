"""The failures in a briefing: one entry for each cause, and nothing lost but logs."""

from pathlib import Path

import pytest

from runbook.engine import checks
from runbook.engine.checks import CheckOutcome
from runbook.engine.modes import Mode
from runbook.engine.typed_events import decode
from runbook.errors import RERUN, ApplyFailed, DeploymentFailed, GateRefused, ParameterError, Problem, StepFailed
from runbook.events import subscribe
from runbook.records.briefing import failures
from runbook.records.briefing.shown import ShownRecord
from runbook.records.failure_parts import failure_parts
from runbook.records.history import OPENED, History
from runbook.records.record import FORMAT, all_of, history_of
from runbook.records.section_history import SectionHistory
from runbook.site import Site
from runbook.views.excerpts import evidence
from runbook.views.findings import ApplyCommand, Finding, Findings
from runbook.views.lines import plain

SITE = Site.parse(
    """\
name: mine
hosts:
- name: node1
  address: 192.0.2.1
  roles: [zookeeper, mesos_master, mesos_slave, marathon, docker, registry]
  slave: {flags: {gc_disk_headroom: 20}}
docker:
  settings:
    log-level: warn
    log-driver: jsonn
    labels: [north]
zookeeper: {sync_limit: 6, allow_even: true}
registry: {port: 8301}
apps:
  web: {cmd: sleep 9, cpus: 99}
mesos: {master: {allow_even: true}}
""",
    Path("mine.yml"),
)
HOSTS = [{"name": f"node{n}", "address": f"n{n}.example"} for n in range(1, 301)]
LOG = "starting\nreading\n12:00:01 error: no log driver named 'jsonn'\nlevel=warning failed to load a plugin"


def step(host, summary, status="failed", **more):
    return {"event": "step", "host": host, "step": "service", "status": status, "summary": summary, "diff": "", **more}


def of_steps(hint=RERUN, **parts):
    return ApplyFailed("hosts failed", hint).with_parts("hosts failed", **parts)


def parts_of(error, events):
    history = SectionHistory("5.1", "Docker", Mode.APPLY)
    for event in events:
        history.add(decode(event))
    return failure_parts(error, SITE, [history])


def section(error, *events, number="5.1"):
    entries = [{"event": "section_started", "title": "Docker"}, *events]
    if error is not None:
        end = {"event": "section_finished", "outcome": "failed", "seconds": 1}
        entries.append({**end, "error": str(error), "failure": parts_of(error, events)})
    return [{**entry, "section": number} for entry in entries]


def briefed(entries, verbose=False, format=5, **options):
    opening = {**dict.fromkeys(OPENED), "mode": "apply", "format": format, "parameters": {"hosts": HOSTS}}
    entries = [
        {"event": "record_opened", **opening, "site_file": "mine.yml", "options": {"chapters": "5", **options}},
        {"event": "chapter_started", "title": "Docker", "mode": "apply"},
        *entries,
    ]
    history = History.of({"time": "2027-01-01T00:00:00Z", "chapter": "5", **entry} for entry in entries)
    return plain(failures.lines(ShownRecord(Path("outputs/r"), history, verbose=verbose)), 1000)


def test_one_cause_on_300_hosts_in_18_sections_is_one_entry():
    steps = [step(host["name"], f"root@{host['address']}:22 refused\n  hint: start sshd") for host in HOSTS]
    assert briefed([entry for n in range(18) for entry in section(of_steps(), *steps, number=f"5.{n}")]) == [
        "✗ all 300 hosts: service: root@n1.example:22 refused (sections 5.0, 5.1, 5.2 and 15 more)",
        "  (shown for node1; likewise for the others)",
        "  Now:         This run has changed nothing.",
        "  Next:        Start sshd.",
        "               Then continue the run:",
        "               runbook apply --resume outputs/r",
        "Whole log: runbook record show outputs/r --failed",
    ]


def test_logs_with_another_error_are_another_cause():
    logs = {"node1": LOG, "node2": LOG.replace(":01", ":07"), "node3": LOG.replace("jsonn", "other")}
    entries = section(of_steps(), *(step(host, f"restart: {log}", output=log) for host, log in logs.items()))
    assert briefed(entries)[:3] == [
        "✗ node1, node2: service: restart failed (section 5.1)",
        "  It printed:  12:00:01 error: no log driver named 'jsonn'",
        "✗ node3: service: restart failed (section 5.1)",
    ]
    assert "               reading" in briefed(entries, verbose=True)


def test_what_follows_from_a_dead_host_is_one_entry_and_other_failures_stay():
    def check(name, evidence):
        return {"event": "check", "name": name, "holds": False, "evidence": evidence, "hint": "wait for the election"}

    dead = Finding("node3", "the host does not answer over SSH", "no TCP connection", "look", id="host.unreachable")
    entries = section(
        of_steps().explained(Findings("Docker", (dead,)), RERUN),
        step("node3", "root@n3.example:22 did not answer", "unreachable"),
        check("every log shows the election", "the log of node3 names no leader"),
        check("the app answers", "n3.example:80 is silent"),
        check("every member serves", "node30: stopped; node3: no answer"),
    )
    lines = briefed(entries)
    assert [line for line in lines if line.startswith("✗")] == [
        "✗ node30: stopped (section 5.1)",
        "✗ node3: the host does not answer over SSH (section 5.1)",
        "✗ The run has failed for these 2 reasons",
    ]
    assert "  Also failed: every log shows the election, the app answers, every member serves" in lines
    assert sum(line.startswith("✗") for line in briefed(entries, verbose=True)) == 7


def test_a_dead_host_hides_neither_a_change_that_was_cut_off_nor_the_trouble_of_another_host():
    def check(name, evidence):
        return {"event": "check", "name": name, "holds": False, "evidence": evidence}

    dead = Finding("node3", "the host does not answer over SSH", "no TCP connection", "look", id="host.unreachable")
    entries = section(
        of_steps().explained(Findings("Docker", (dead,)), RERUN),
        step("node3", "connection lost; the change may have been made", "unreachable"),
        check("every slave is registered", "node2, node3: not registered"),
        check("every member serves", "node1 is standalone; node3: no answer"),
        check("MySQL can start on node3", "slave: it is not active"),
        check("MySQL can move from node3 to node2", "the disk is full"),
    )
    lines = briefed(entries)
    assert "  Also failed: every member serves, MySQL can start on node3" in lines
    assert "✗ the disk is full (section 5.1)" in lines
    assert "✗ node2, node3: not registered (section 5.1)" in lines
    assert "  node1 is standalone; node3: no answer" in lines
    assert "  Now:         node3: service: the change may have been made." in lines


def test_a_dead_host_does_not_hide_a_problem_that_names_no_host():
    dead = Finding("node3", "the host does not answer over SSH", "no TCP connection", "look", id="host.unreachable")
    both = "node3: does not answer; an instance that does not belong to this site: 203.0.113.9:8080"
    entries = section(
        of_steps().explained(Findings("Marathon", (dead,)), RERUN),
        {"event": "check", "name": "every instance takes part", "holds": False, "evidence": both},
        {"event": "check", "name": "every instance answers", "holds": False, "evidence": "node3: timed out"},
    )
    lines = briefed(entries)
    assert f"  {both}" in lines
    assert "  node3: timed out" not in lines


def test_a_dead_host_does_not_explain_why_none_of_several_hosts_answers():
    dead = Finding("node3", "the host does not answer over SSH", "no TCP connection", "look", id="host.unreachable")
    evidence = "ZooKeeper at n1.example:2181,n2.example:2181,n3.example:2181 opened no session"
    entries = section(
        of_steps().explained(Findings("Masters", (dead,)), RERUN),
        {"event": "check", "name": "one master leads", "holds": False, "evidence": evidence},
    )
    assert f"✗ {evidence} (section 5.1)" in briefed(entries)


def test_only_a_hint_for_a_dead_host_stays_beside_its_finding():
    def check(name, hint):
        return {"event": "check", "name": name, "holds": False, "evidence": "node3: no answer", "hint": hint}

    dead = Finding("node3", "the host does not answer over SSH", "no TCP connection", "look", id="host.unreachable")
    way_on = "bring the host back; if it is lost for good, remove its role marathon in the parameters"
    entries = section(
        of_steps().explained(Findings("Restore", (dead,)), RERUN),
        check("Marathon is stopped", way_on),
        check("a master leads", "wait for the election") | {"evidence": "the log of node3 names no leader"},
    )
    lines = briefed(entries)
    assert f"               B{way_on[1:]}." in lines
    assert "for the election" not in "".join(lines)


def briefed_beside_dead_host(*outcomes):
    """Return the briefing of a record of today's format, in which node3 is dead and checks have these outcomes."""
    recorded = []
    unsubscribe = subscribe(recorded.append)
    try:
        for number, outcome in enumerate(outcomes):
            checks.check(f"claim {number}", lambda outcome=outcome: outcome, mode=Mode.VERIFY, deadline=0)
    finally:
        unsubscribe()
    dead = Finding("node3", "the host does not answer over SSH", "no TCP connection", "look", id="host.unreachable")
    return briefed(section(of_steps().explained(Findings("Docker", (dead,)), RERUN), *recorded), format=FORMAT)


@pytest.mark.parametrize(
    ("text", "blamed", "is_explained"),
    [
        ("node1 leads, 2 of 3 replicas are online", ["node3"], True),
        ("node3: no answer", [], False),
        ("no quorum without node3 (n3.example)", [], False),
        ("node3 and another host do not answer", ["node2", "node3"], False),
    ],
)
def test_a_dead_host_explains_only_what_blames_it_alone(text, blamed, is_explained):
    lines = briefed_beside_dead_host(CheckOutcome(False, text).blaming(*blamed))
    assert ("  Also failed: claim 0" in lines) == is_explained
    assert (f"✗ {text} (section 5.1)" in lines) != is_explained


def test_the_same_text_without_blame_is_not_hidden_by_one_with_it():
    outcome = CheckOutcome(False, "no answer")
    assert "✗ no answer (section 5.1)" in briefed_beside_dead_host(outcome.blaming("node3"), outcome)


def test_an_error_passes_its_blame_and_its_hint_for_a_dead_host_on():
    error = StepFailed("no answer", "remove its role").blaming("node3")
    error.keeps_hint = True
    other = CheckOutcome(False, "no leader", hint="wait; if it is lost for good, too").blaming("node3")
    lines = briefed_beside_dead_host(CheckOutcome.of_error(error), other)
    assert [line[15:] for line in lines[2:-3]] == [
        "claim 0, claim 1",
        "This run has changed nothing.",
        "Look.",
        "Remove its role.",
    ]


def test_a_step_of_a_service_is_explained_by_the_host_that_it_blames():
    dead = Finding("node3", "the host does not answer over SSH", "no TCP connection", "look", id="host.unreachable")
    entries = section(
        of_steps().explained(Findings("Docker", (dead,)), RERUN),
        step("registry", "timed out", "unreachable", blamed=["node3"]),
        step("marathon", "n3.example and the others are silent", "unreachable"),
    )
    assert [line for line in briefed(entries, format=FORMAT) if line.startswith("✗")] == [
        "✗ marathon: service: n3.example and the others are silent (section 5.1)",
        "✗ node3: the host does not answer over SSH (section 5.1)",
        "✗ The run has failed for these 2 reasons",
    ]


def refused_gate(item, plan="p"):
    gate = {"event": "gate", "name": "drop", "answer": "refused", "plan": plan, "table": [{"item": item}]}
    error = GateRefused("not approved").with_parts("not approved", gate="drop")
    return section(error, gate, step("node1", "", "skipped"))


def test_a_gate_that_is_refused_again_is_one_entry():
    assert briefed(refused_gate("orders") * 2) == briefed(refused_gate("orders"))


@pytest.mark.parametrize(("item", "plan"), [("customers", "p"), ("orders", "q")])
def test_a_gate_with_another_cost_or_plan_is_another_entry(item, plan):
    lines = briefed(refused_gate("orders") + refused_gate(item, plan))
    assert lines.count("✗ gate 'drop' was not approved (section 5.1)") == 2
    assert f"  {item}" in lines


def test_distinct_problems_are_all_kept():
    error = ParameterError(Problem(SITE.file, line, "x", "wrong", f"use {line}") for line in range(1, 9))
    text = "\n".join(briefed(section(error, step("node1", "another cause"))))
    assert all(line in text for line in [*str(error).splitlines(), "another cause"])


def test_host_on_which_a_change_began_is_not_called_unchanged():
    began = {"event": "change_started", "host": "node1", "steps": ["service", "file"]}
    skipped = [step(host["name"], "", "skipped") for host in HOSTS]
    lines = briefed(section(StepFailed("lost"), began, *skipped))
    assert lines[1:3] == [
        "  Now:         node2, node3, node4 and 296 more: not changed by this section.",
        " " * 15 + "These changes were sent without an answer, so they may be in effect or under way: file (node1).",
    ]


def test_interruption_is_stated_once_with_its_section():
    assert briefed([*section(None), {"event": "stopped", "reason": "interrupted by SIGINT"}])[:-1] == [
        "✗ interrupted by SIGINT (section 5.1)",
        "  Now:         This run has changed nothing.",
        "  Next:        Continue the run:",
        "               runbook apply --resume outputs/r",
    ]


def test_hint_has_the_command_for_this_record():
    entries = section(StepFailed("lost", "run `runbook apply --resume RECORD`"))
    assert briefed(entries, operation="drain")[2] == "  Next:        Run `runbook operate drain --resume outputs/r`."


def test_parameter_replaces_the_advice_to_edit_the_host():
    findings = Finding("node1", "bad driver", "seen", "edit daemon.json"), Finding("node2", "disk full", "", "clean")
    error = of_steps().explained(Findings("Docker", findings))
    written = step("node1", "edit", "changed", diff='+"log-driver": "jsonn"')
    entries = section(error, written, step("node1", f"restart: {LOG}", output=LOG))
    assert briefed(entries)[2:-1] == [
        "  Also found:  node1: bad driver",
        "  Evidence:    seen",
        "  Parameter:   docker.settings.log-driver in mine.yml:10",
        "  Now:         These changes of this run stay in effect: service (node1).",
        "  Next:        Correct the parameter, then plan again:",
        "               runbook plan mine.yml --chapters 5",
    ]
    assert "✗ node2: disk full" in briefed(entries, verbose=True)


@pytest.mark.parametrize(("chapter", "is_offered"), [("5", False), ("1", True)])
@pytest.mark.parametrize("format", [5, FORMAT])
def test_a_failed_apply_is_not_offered_as_the_next_command(chapter, is_offered, format):
    command = f"runbook apply mine.yml --chapters {chapter} --hosts node1"
    if format == FORMAT:
        command = ApplyCommand(chapter, "node1", "mine.yml")
    findings = Findings("x", (Finding("node1", "a cause", "seen", "repair it", command=command),))
    error = DeploymentFailed("refused", "decide first", result=findings)
    assert (
        f"               {command}" in briefed(section(error, step("node1", "refused")), format=format)
    ) == is_offered


def test_failed_deployment_has_its_findings_once():
    findings = Findings("/web", (Finding("/web", "no slave has room", "it needs 99 cpus", "ask for less"),))
    error = DeploymentFailed(f"not ended\n{findings}", "roll it back", result=findings)
    assert briefed(section(error, step("marathon", f"create: {error}", step="app /web", diff="+cpus: 99")))[:-3] == [
        "✗ app /web: create: not ended (section 5.1)",
        "  Cause:       /web: no slave has room",
        "  Evidence:    it needs 99 cpus",
        "  Parameter:   apps.web.cpus in mine.yml:15",
        "  Now:         This run has changed nothing.",
        "  Next:        Ask for less.",
        "               Roll it back.",
    ]


@pytest.mark.parametrize(
    ("diff", "log", "expected"),
    [
        ("-syncLimit=5\n+syncLimit=6", "error", {"zookeeper.sync_limit": False}),
        ("+syncLimit=60", "error in syncLimit", {}),
        ("+++ /etc/gc_disk_headroom\n+20", "bad --gc_disk_headroom", {"hosts[0].slave.flags.gc_disk_headroom": True}),
        ("-ports: 8600:5000\n+ports: 8301:5000", "0.0.0.0:8301: in use", {"registry.port": True}),
        ("-ports: 8600:5000\n+ports: 8301:5000", "", {"registry.port": False}),
        ('-"log-level": "warn"\n+"log-level": "warn",', "error: log-level", {}),
        ('+"labels": [\n+  "north"\n+]', "bad attribute format: north", {"docker.settings.labels[0]": True}),
        ("", "zookeeper.sync_limit: too low", {"zookeeper.sync_limit": True}),
    ],
)
def test_suspected_parameters(diff, log, expected):
    parts = parts_of(of_steps(logs=(("node1", log),)), [step("node1", "edit", "changed", diff=diff)])
    assert {item["field"]: item["mentioned"] for item in parts.get("parameters", ())} == expected


def test_no_parameter_is_suspected_of_an_unrelated_failure():
    steps = [step("node1", "edit", "changed", diff="+syncLimit=6"), step("node1", "No space left on device")]
    assert "parameters" not in parts_of(of_steps(), steps)


def test_evidence_is_of_systemd_only_if_the_program_is_silent():
    status = (
        "Job for a.service failed.\n* a.service - A\n   Main PID: 7 (code=exited, status=203/EXEC)\n"
        "Jan 01 17:44:19 node1 systemd[1]: Failed to start A."
    )
    assert evidence(status) == "Main PID: 7 (code=exited, status=203/EXEC)"
    assert evidence("Jan 01 17:44:18 node1 a[7]: bad level", status) == "bad level"


@pytest.mark.parametrize(
    ("at_stop", "at_start"),
    [
        ('level=error msg="cannot unmount"', "Unable to parse logging level: loud"),
        # As recorded from Docker 1.11.1, at each stop with containers.
        ('level=error msg="containerd: deleting container" error="wait: no child processes"', "bad level"),
    ],
)
def test_evidence_is_of_the_failed_start_and_not_of_the_stop_before(at_stop, at_start):
    assert evidence(f"Jan 04 22:26:54 node1 docker[18341]: {at_start}", f"{at_stop}\n{at_start}") == at_start


@pytest.mark.parametrize("directory", all_of(Path(__file__).parents[4] / "payloads" / "records"), ids=lambda d: d.name)
def test_records_of_earlier_formats(directory):
    history = history_of(directory)
    text = "\n".join(plain(failures.lines(ShownRecord(directory, history)), 1000))
    assert ("✗" in text) == history.outcome.is_failure
    assert "✗ cell" not in text.replace("cell timeout", "")


def test_evidence_is_neither_a_warning_nor_the_report_of_the_exit():
    assert evidence("sh: warning: cannot change locale\nit ended at once") == "it ended at once"
    assert (
        evidence("Caused by: no.Such\nERROR [main:ServiceUtils@42] - Exiting JVM with code 1") == "Caused by: no.Such"
    )


def test_hint_of_the_error_does_not_displace_that_of_a_step():
    steps = [step(host, "lost\n  hint: start sshd") for host in ("node1", "node2")]
    assert briefed(section(of_steps("restore the rest"), *steps))[2:4] == [
        "  Next:        Start sshd.",
        "               Restore the rest.",
    ]


@pytest.mark.parametrize(("subject", "entries"), [("node2", 1), ("node3", 3)])
def test_a_verify_names_under_one_cause_what_failed_in_later_chapters_that_have_no_other(subject, entries):
    def chapter(number, claim, killed):
        row = {"subject": killed, "cause": "it was killed", "evidence": killed, "hint": "", "severity": "problem"}
        events = [
            {"event": "chapter_started", "title": number, "mode": "verify"},
            {"event": "section_started", "title": number},
            {"event": "check", "name": claim, "holds": False, "evidence": f"not so: {claim}"},
            {"event": "result", "title": "Causes", "kind": "findings", "rows": [{**row, "id": "daemon.killed"}]},
            {"event": "section_finished", "outcome": "failed", "seconds": 1},
        ]
        return [{**event, "chapter": number, "section": f"{number}.1"} for event in events]

    opening = {**dict.fromkeys(OPENED), "mode": "verify", "format": FORMAT, "parameters": {"hosts": HOSTS}}
    events = [{"event": "record_opened", **opening}]
    events += [*chapter("1", "a member leads", "node2"), *chapter("2", "a master leads", subject)]
    history = History.of({"time": "2027-01-01T00:00:00Z", **event} for event in events)
    lines = plain(failures.lines(ShownRecord(Path("outputs/r"), history)), 1000)
    assert sum(line.startswith("✗") for line in lines) == entries
    assert ("  Also failed: a master leads" in lines) is (subject == "node2")
