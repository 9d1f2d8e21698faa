"""The record has the script and the output of each change, and no secret. The hosts are real shells."""

import base64
import binascii
import json
import os
import re
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from unittest.mock import Mock

import pytest
from click.testing import CliRunner

from runbook import Chapter, cli, section
from runbook._util.hashing import sha256
from runbook.engine.change import Change
from runbook.errors import ApplyFailed, ChapterFailed, LockHeld, ParameterError, RecordError, StepFailed
from runbook.hosts.executions.execution import ExecutionStage
from runbook.hosts.ssh.streams import write_stream
from runbook.records import host_history, journal, record
from runbook.records.record import history_of
from runbook.records.verification import verify
from runbook.run.open_chapter.sections import ChapterMisused
from runbook.run.recording import Recording
from runbook.run.resuming.scope import Scope
from runbook.services.common.http.client import Endpoint
from runbook.steps import Command, File, Lines
from runbook.steps.api import ApiStep
from runbook.steps.containers import Container
from tests.support.doubles.http_server import Loopback, answer
from tests.support.hosts.loopback import Fleet, deadline_at

HOSTS = 2
OWNER = {"owner": str(os.getuid()), "group": str(os.getgid())}
DECLARED = "declared-walrus-1"


class Practice(Chapter):
    number, title = "1", "Practice"

    @section("1.1", "Work")
    def work(self, action: Callable[[], object]) -> object:
        return action()

    def steps(self, *steps):
        return self.work(lambda: self.hosts().apply(steps))


@pytest.fixture
def opened(fleet: Fleet, working_directory: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[..., Practice]:
    monkeypatch.setenv("PRACTICE_SECRET", DECLARED)
    site = fleet.site(mysql={"root_password": "env:PRACTICE_SECRET"})
    site.file.write_text(json.dumps(site.source.data))
    return lambda mode="apply": Practice.open(site.file, mode=mode)


def touch(name: str, then: str = "echo made") -> Command:
    return Command(name, f"test -e ~/{name}", f"touch ~/{name}; {then}")


def entries(chapter: Chapter, kind: str) -> list[journal.Entry]:
    return [entry for entry in journal.read(chapter.directory / journal.NAME) if entry["event"] == kind]


def executions(chapter: Chapter):
    return [execution for part in record.history_of(chapter.directory).sections for execution in part.executions.all]


def show(chapter: Chapter, *options: str) -> str:
    result = CliRunner().invoke(cli.main, ["record", "show", str(chapter.directory), *options], catch_exceptions=False)
    return result.stdout


def test_a_change_has_its_script_once_and_the_output_of_each_host(opened) -> None:
    chapter = opened()
    result = chapter.steps(touch("mark", 'echo "<made> in ${HOME##*/}"; echo careful >&2'))
    chapter.finish()

    assert [("text" in entry) for entry in entries(chapter, "sent")] == [True, False]
    outputs = {execution.host: (execution.status, execution.output) for execution in executions(chapter)}
    assert outputs == {host: (0, f"<made> in {host}\ncareful") for host in ("node1", "node2")}
    for page in (result._repr_html_(), (chapter.directory / "report.html").read_text()):
        assert page.count("<mark>touch ~/mark;") == 1
        assert "&lt;made&gt; in node2" in page
    text = show(chapter, "--scripts", "--host", "node2")
    assert "$ touch ~/mark;" in text
    assert "<made> in node2" in text
    assert "node1" not in text
    assert "touch ~/mark" not in show(chapter) + show(chapter, "--verbose") + show(chapter, "--json")
    ((part,),) = (item["sections"] for item in json.loads(show(chapter, "--scripts", "--json"))["chapters"])
    assert sorted((row["host"], row["status"]) for row in part["scripts"]) == [("node1", 0), ("node2", 0)]
    assert sorted((step["host"], step["status"]) for step in part["steps"]) == [
        ("node1", "changed"),
        ("node2", "changed"),
    ]
    assert verify(chapter.directory).ok


def test_a_later_chapter_of_the_record_does_not_store_a_script_again(opened, fleet, monkeypatch) -> None:
    monkeypatch.setenv(record.VARIABLE, str(record.begin(Path("outputs"), fleet.site(), "plan")))
    for _ in range(2):
        chapter = opened("plan")
        chapter.steps(touch("mark"))
        chapter.finish()
    assert [("text" in entry) for entry in entries(chapter, "would_send")] == [True, False, False, False]
    assert all("touch ~/mark" in execution.text for execution in executions(chapter))


def test_a_plan_shows_the_script_that_its_apply_sends_and_an_idle_run_has_none(opened) -> None:
    texts = {}
    for mode in ("plan", "verify", "apply", "idle"):
        chapter = opened(mode.replace("idle", "apply"))
        chapter.steps(touch("mark"))
        texts[mode] = {(execution.text, execution.verdict) for execution in executions(chapter)}
    ((script, verdict),) = texts["plan"]
    assert verdict == "would run"
    assert texts["apply"] == {(script, "exit status 0")}
    assert texts["verify"] == texts["idle"] == set()


def test_a_script_after_a_failed_one_is_not_said_to_have_run(opened, fleet) -> None:
    chapter = opened()
    steps = [File(str(fleet["node1"].home / name), "", **OWNER) for name in ("a", "missing/b", "c")]
    with pytest.raises(ApplyFailed):
        chapter.work(lambda: chapter.hosts().only("node1").apply(steps))
    assert [item.verdict for item in executions(chapter)] == ["exit status 0", "exit status 1", "not run"]


def test_a_script_that_is_cut_off_keeps_its_output_and_has_no_status(opened, fleet) -> None:
    chapter = opened()
    with pytest.raises(ApplyFailed), deadline_at("begin change-0"):
        chapter.work(lambda: chapter.hosts().only("node1").apply([touch("mark", "exec sleep 5")]))
    assert [(item.stage, item.status) for item in executions(chapter)] == [(ExecutionStage.SENT, None)]


def test_a_full_disk_ends_no_change_midway_and_lets_none_begin(opened, fleet, monkeypatch) -> None:
    def full(*_) -> None:
        raise RecordError("the disk is full")

    chapter = opened()
    hosts = chapter.hosts().only("node1")
    with monkeypatch.context() as patch:
        patch.setattr(journal.Journal, "append", full)
        for name in ("deleted", "created"):
            assert hosts.run_recorded("replace", f"touch ~/{name}")["node1"].ok
        for begin in (lambda: hosts.apply([touch("mark")]), lambda: chapter.run_command("touch ~/mark")):
            with pytest.raises(RecordError):
                begin()
    assert not list(fleet.directory.glob("node*/mark"))
    chapter.finish()
    assert [(item.text, item.status) for item in executions(chapter)] == [
        ("touch ~/deleted", 0),
        ("touch ~/created", 0),
    ]


def filling_up() -> Callable[..., journal.Entry]:
    """Return a `Journal.append` that has no room after the announcement of a change."""
    append, is_full = journal.Journal.append, []

    def fill_up(self, event, *more):
        if is_full:
            raise RecordError("the disk is full")
        is_full.extend([True] * (event["event"] == "change_started"))
        return append(self, event, *more)

    return fill_up


def test_a_change_during_which_the_disk_fills_is_completed_and_recorded_later(opened, fleet, monkeypatch) -> None:
    chapter, fill_up = opened(), filling_up()
    with monkeypatch.context() as patch:
        patch.setattr(journal.Journal, "append", fill_up)
        assert chapter.hosts().only("node1").apply([touch("first")]).results[0].status == "changed"
        with pytest.raises(RecordError):
            chapter.hosts().only("node1").apply([touch("second")])
    chapter.finish()
    assert not (fleet["node1"].home / "second").exists()
    assert history_of(chapter.directory).counts["changed"] == 1


def test_results_without_room_are_printed_with_each_cause_of_skipping_once(opened, monkeypatch, capfd) -> None:
    chapter, fill_up = opened(), filling_up()
    monkeypatch.setattr(journal.Journal, "append", fill_up)
    with pytest.raises(ApplyFailed):
        chapter.hosts().only("node1").apply([touch("first", "exit 1"), touch("second"), touch("third")])
    with pytest.raises(RecordError):
        chapter.close()
    lines = capfd.readouterr().err.partition("the record had no room for these results:\n")[2].splitlines()
    assert [line.split()[0] for line in lines] == ["failed:", "skipped:"]


def test_a_script_for_a_host_that_does_not_answer_is_not_said_to_be_sent(opened, fleet) -> None:
    fleet["node2"].stop()
    chapter = opened()
    with pytest.raises(StepFailed, match="node2: command `true`"):
        chapter.run_command("true")
    assert [item.verdict for item in executions(chapter)] == ["exit status 0", "not run"]


@dataclass(frozen=True)
class Posted(ApiStep[Endpoint, None]):
    service, label = "shop", "the order"
    body: object

    def read(self, client):
        client.get("/orders")

    def plan(self, state):
        return Change("create")

    def apply(self, client, change):
        client.request("POST", "/orders", body=self.body, params={"force": "true"})

    def verify(self, client, change, applied):
        client.get("/orders")


def post(chapter: Practice, body: object):
    with Loopback(lambda request: [answer(201)]) as server:
        endpoint = Endpoint(server.url, auth=("me", "login-of-the-api"))
        return chapter.work(lambda: chapter.run_step(Posted(body), endpoint))


def test_a_step_of_an_api_has_its_request_and_status_but_no_reading(opened) -> None:
    chapter = opened()
    result = post(chapter, {"instances": 2})
    (request,) = executions(chapter)
    assert (request.host, request.step, request.verdict) == ("shop", "the order", "HTTP 201")
    assert re.fullmatch(r'POST http://127\S+/orders\?force=true\n\{\n "instances": 2\n\}', request.text)
    assert [execution.text for execution in result.executions] == [request.text]


def _decodings(text: str) -> str:
    """Return a text with what each of its words gives as Base64, at every offset."""
    found = [text]
    for word in re.findall(r"[A-Za-z0-9+/]{8,}", text.replace("\\n", "").replace("\n", "")):
        for start in range(4):
            with suppress(binascii.Error):
                found.append(base64.b64decode(word[start:][: (len(word) - start) // 4 * 4]).decode("latin-1"))
    return "\n".join(found)


def test_no_planted_secret_is_anywhere_in_the_record(opened, fleet) -> None:
    home = fleet["node1"].home
    contents = {
        "secret": "undeclared-in-a-secret-file",
        "declared": f"word {DECLARED}\n",
        "zk_password": "undeclared-in-a-flag\n",
    }
    edited = "\n".join(["unrelated undeclared-in-an-old-line", *"abcdef", ""])
    (home / "edited").write_text(edited)
    container = Container("web", "image", environment={"DB": "undeclared-in-a-variable"})
    steps = [
        *(File(str(home / name), text, "0644", secret=name == "secret", **OWNER) for name, text in contents.items()),
        Lines(str(home / "edited"), [("^port=", "port=1")]),
        touch("flags", f"echo serve --api-token=undeclared-in-an-option {DECLARED} | tee /dev/stderr"),
        touch("hashes", "sha256sum ~/secret; cat ~/secret ~/secret ~/secret | base64"),
        touch(
            "created", f"{container._build_create_function((), {})}\ncat > ~/own <<EOF\nundeclared-in-a-document\nEOF"
        ),
    ]
    shown = []
    for mode in ("plan", "apply"):
        chapter = opened(mode)
        hosts = chapter.hosts().only("node1")
        shown.append(chapter.work(lambda hosts=hosts: hosts.apply(steps)))
        shown.append(post(chapter, {"env": {"DB": "undeclared-in-an-app"}, "args": ["-a", "undeclared-in-args"]}))
        shown.append(chapter.run_command(f"echo {DECLARED}; echo password=undeclared-in-a-command"))
        write_stream(hosts.session("node1"), "cat", [b"undeclared-in-a-row"], "load rows")
        shown.append(chapter.finish())

    assert (home / "own").read_text() == "undeclared-in-a-document\n"
    files = [path.read_text() for path in Path("outputs").rglob("*") if path.is_file()]
    everything = _decodings("\n".join([*files, *(f"{item._repr_html_()}{item!r}" for item in shown)]))
    assert "docker create --name web" in everything
    assert re.findall("undeclared-in[a-z-]*|declared-walrus|login-of-the-api", everything) == []
    hashes = [sha256(text.encode()) for text in (*contents.values(), edited, (home / "edited").read_text())]
    assert [digest for digest in hashes if digest[:12] in everything] == []


# commands of the operator


def test_an_own_command_groups_equal_answers_and_is_named_in_the_summary(opened) -> None:
    chapter = opened()
    assert chapter.run_command("echo same").frame.values.tolist() == [["node1, node2", "0", "same", 0]]
    table = chapter.run_command('echo "${HOME##*/}"; exit 3', ["node2", "docker"], read_only=True)
    assert table.frame.values.tolist() == [["node1", "3", "node1", 3], ["node2", "3", "node2", 3]]
    summary = chapter.finish()

    note = "⚠ a command of the operator may have changed node1, node2: echo same"
    assert note in summary.remarks()
    assert note in show(chapter)
    assert [(item.host, item.status, item.output) for item in executions(chapter)][2:] == [
        ("node1", 3, "node1"),
        ("node2", 3, "node2"),
    ]
    assert "<code>echo same</code>" in (chapter.directory / "report.html").read_text()
    assert verify(chapter.directory).ok


def test_a_changing_command_that_fails_stops_the_run(opened) -> None:
    chapter = opened()
    with pytest.raises(StepFailed, match=r"node1: command `cp missing copy`: .*No such file"):
        chapter.run_command("cp missing copy")
    with pytest.raises(ChapterFailed):
        chapter.finish()


def test_a_failed_command_whose_output_nobody_reads_fails_the_run(opened) -> None:
    chapter = opened()
    chapter.hosts().run("exit 3")
    with pytest.raises(ChapterFailed, match="exit 3"):
        chapter.finish()


@pytest.mark.parametrize("is_probe", [False, True])
def test_code_in_own_changes_no_host_in_a_plan(opened, fleet, is_probe) -> None:
    chapter, module = opened("plan"), {"__name__": "runbook.own.tools"}
    exec("def clean(chapter): return chapter.hosts().run('touch ~/mark')", module)
    clean = partial(module["clean"], chapter)
    with pytest.raises(ChapterMisused, match="read_only=True"):
        chapter.check("it is clean", clean) if is_probe else clean()
    assert not (fleet["node1"].home / "mark").exists()


@pytest.mark.parametrize("mode", ["plan", "verify"])
def test_only_an_apply_runs_an_own_command(opened, fleet, mode) -> None:
    chapter = opened(mode)
    assert list(chapter.run_command("touch ~/mark").frame["status"]) == ["not run"]
    with pytest.raises(ChapterMisused, match="pass read_only=True"):
        chapter.hosts().run("touch ~/mark")
    assert chapter.hosts().run_checked("echo read", read_only=True)["node1"] == "read\n"
    announced = ["the apply runs a command of the operator on node1, node2: touch ~/mark"]
    assert chapter.finish().commands == (announced if mode == "plan" else [])
    assert not list(fleet.directory.glob("node*/mark"))


def test_an_own_command_needs_the_lock(opened, fleet, monkeypatch) -> None:
    chapter = opened()
    monkeypatch.setattr(Recording, "check_lock", Mock(side_effect=LockHeld("another run has the lock")))
    with pytest.raises(LockHeld):
        chapter.run_command("touch ~/mark")
    assert not list(fleet.directory.glob("node*/mark"))


def test_an_own_command_leaves_out_hosts_that_the_run_may_not_change(opened, fleet, monkeypatch) -> None:
    monkeypatch.setattr(Scope, "of_environment", lambda: Scope(hosts=("node1",)))
    table = opened().run_command("touch ~/mark")
    assert table.frame[["hosts", "status"]].values.tolist() == [["node1", "0"], ["node2", "not run"]]
    assert [path.parent.name for path in fleet.directory.glob("node*/mark")] == ["node1"]


@pytest.mark.parametrize("mode", ["plan", "apply", "verify"])
def test_a_reading_command_runs_in_every_mode_and_is_no_change(opened, mode) -> None:
    chapter = opened(mode)
    assert list(chapter.run_command("echo read", read_only=True).frame["output"]) == ["read"]
    assert not chapter.finish().commands
    assert [item.output for item in executions(chapter)] == ["read", "read"]
    assert not host_history.ChangeFilter().runs(history_of(chapter.directory))


def test_an_own_command_is_shown_whole_and_without_its_password(opened) -> None:
    chapter = opened()
    table = chapter.run_command(": mysql -e 'select 1;' -pKq7v; : -e A=b x -y; rm -f ~/credentials ~/old", "node1")
    summary = chapter.finish()
    pages = [(chapter.directory / name).read_text() for name in (journal.NAME, "report.html")]
    for page in (*pages, repr(table), table._repr_html_(), "".join(summary.remarks()), show(chapter, "--scripts")):
        assert "~/old" in page
        assert "Kq7v" not in page


def test_the_table_of_an_own_command_has_both_ends_of_a_long_output(opened) -> None:
    script = 'n=0; while [ "$n" -lt 30000 ]; do n=$((n + 1)); echo "$n"; done'
    (output,) = opened().run_command(script).frame["output"]
    assert re.fullmatch(r"1\n2\n[\d\n]{1,2000}‹[\d,]+ characters left out›[\d\n]{1,2000}\n30000\n?", output)


def test_an_unknown_host_is_refused_before_any_host_is_asked(opened, fleet) -> None:
    with pytest.raises(ParameterError, match="'node9' is neither a host nor a role"):
        opened().run_command("touch ~/mark", ["node1", "node9"])
    assert not list(fleet.directory.glob("node*/mark"))


def test_run_is_recorded_from_a_cell_but_not_from_a_section(opened) -> None:
    chapter = opened()
    hosts = chapter.hosts().only("node1")
    chapter.work(lambda: hosts.run("echo in a section"))
    with ThreadPoolExecutor() as pool:
        chapter.work(lambda: pool.submit(hosts.run, "echo in a thread of a section").result())
    assert hosts.run("echo in a cell")["node1"].stdout == "in a cell\n"
    hosts.run_checked("echo checked")
    with chapter.section("1.2", "By hand"):
        hosts.run("echo in a block")
    assert [item.output for item in executions(chapter)] == ["in a cell", "checked", "in a block"]
    assert len(chapter.finish().commands) == 3
