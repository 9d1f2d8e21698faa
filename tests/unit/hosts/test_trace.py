"""The trace has a line for each execution and request, and nothing that was read."""

import logging
import re

import pytest
from click.testing import CliRunner

from runbook import cli
from runbook.errors import EndpointUnreachable
from runbook.hosts import trace
from runbook.hosts.facts.files import FileText
from runbook.hosts.ssh.streams import read_stream
from runbook.run.supervision import Supervisor, Terms, supervising
from runbook.services.common.http.client import Endpoint
from runbook.steps import Command
from tests.support.doubles.http_server import Loopback, answer
from tests.support.hosts.loopback import Fleet


@pytest.fixture(autouse=True)
def off(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setenv(trace.VARIABLE, "0")
    monkeypatch.setattr(trace._printer, "forward", None)
    yield
    monkeypatch.undo()
    trace.is_on()


def without_times(text: str) -> list[str]:
    return re.findall(r"(?m)^(?:[\d:]+\.\d+ )?(.*), \d+\.\d{3} s$", text)


def test_each_execution_has_its_host_subject_and_status(fleet: Fleet, monkeypatch, capsys) -> None:
    (fleet["node1"].home / "file").write_text("what was read")
    with fleet.hosts() as hosts:
        hosts.run(":")
        assert capsys.readouterr().err == ""
        monkeypatch.setenv(trace.VARIABLE, "1")
        hosts.ask(FileText(str(fleet["node1"].home / "file")))
        hosts.run("cat ~/file; exit 3")
        list(read_stream(hosts.session("node1"), "cat ~/file", "save the file"))
        hosts.apply([Command("mark", "test -e ~/mark", "touch ~/mark")])
    printed = capsys.readouterr().err
    lines = without_times(printed)
    assert lines[:3] == [
        f"node1: read FileText {fleet['node1'].home}/file: exit status 0",
        "node1: run a script: exit status 3",
        "node1: save the file: exit status 0",
    ]
    assert any("change mark" in line for line in lines[3:])
    assert "what was read" not in printed


def test_a_request_is_logged_without_its_login_query_and_answer(caplog) -> None:
    caplog.set_level(logging.DEBUG, "runbook.trace")
    with Loopback(lambda request: [answer(200, "what was read")]) as server:
        endpoint = Endpoint(server.url, auth=("me", "the-login"))
        endpoint.get("/v2/apps", params={"name": "private"})
        endpoint.close()
    with pytest.raises(EndpointUnreachable):
        endpoint.get("/ping")
    assert without_times("\n".join(caplog.messages)) == [
        f"{endpoint.address}: GET /v2/apps: HTTP 200",
        f"{endpoint.address}: GET /ping: NewConnectionError",
    ]


@pytest.mark.parametrize("words", [["--trace", "record", "list"], ["record", "list", "--trace"]])
def test_the_option_stands_before_or_after_a_command(words: list[str], tmp_path) -> None:
    assert not trace.is_on()
    assert CliRunner().invoke(cli.main, [*words, str(tmp_path)]).exit_code == 0
    assert trace.is_on()


def test_a_rollout_prints_the_lines_of_its_kernels(monkeypatch, capsys) -> None:
    monkeypatch.setenv(trace.VARIABLE, "1")
    with supervising(lambda chapter: Terms(), lambda host: None, None) as variables:
        (supervisor,) = map(Supervisor, variables.values())
        supervisor.trace("node1: read Unit: exit status 0, 0.100 s")
    supervisor.trace("the rollout has ended")
    assert without_times(capsys.readouterr().err) == ["node1: read Unit: exit status 0"]
