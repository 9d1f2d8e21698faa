"""`runbook export compare`: what counts as compared, and where the old side is asked."""

import json
from pathlib import Path

import pytest
from click.testing import CliRunner

from runbook.cli import main
from runbook.errors import ParameterError
from runbook.export import compare
from runbook.export.reading import sources
from runbook.site import Site
from tests.support.doubles.http_server import Loopback, answer

COMMAND = {"protocol": "COMMAND", "command": {"value": "true"}}


@pytest.mark.parametrize(
    ("checks", "options", "expected"),
    [([COMMAND], [], 3), ([COMMAND], ["--path", "/"], 0), ([COMMAND, {"protocol": "TCP"}], [], 0), ([], [], 0)],
)
def test_an_open_port_does_not_replace_the_checks_of_an_app(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, checks: list[object], options: list[str], expected: int
) -> None:
    monkeypatch.setattr("runbook.export.compare._HANG_UP", 0.05)
    apps = [{"id": "/web", "cmd": "x", "ports": [0], "healthChecks": checks}, {"id": "/db", "cmd": "x", "ports": [0]}]
    (tmp_path / "apps.json").write_text(json.dumps(apps))
    with Loopback(lambda _: [answer(200, "ok")]) as old, Loopback(lambda _: [answer(200, "ok")]) as new:
        sides = [word for id in ("web", "db") for word in (f"--old={id}={old.address}", f"--new={id}={new.address}")]
        result = CliRunner().invoke(main, ["export", "compare", str(tmp_path / "apps.json"), *sides, *options])
    assert result.exit_code == expected, result.output
    assert ("1 of 2 apps compared" if expected else "2 of 2 apps compared") in result.output
    assert ("/web was not compared" in result.output) == bool(expected)


def test_the_old_side_is_asked_at_the_address_of_its_host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "site.yml").write_text("name: test\nhosts: [{name: node1, address: 127.0.0.1, roles: [docker]}]\n")
    names = {"slave.invalid": "node1"}
    monkeypatch.setattr(compare, "host_names", lambda site: names)
    with Loopback(lambda _: [answer(200, "ok")]) as old, Loopback(lambda _: [answer(200, "ok")]) as new:
        task = {"host": "slave.invalid", "ports": [old.port], "startedAt": "2016-01-01T00:00:00Z"}
        (tmp_path / "web.json").write_text(json.dumps({"id": "/web", "cmd": "x", "ports": [0], "tasks": [task]}))
        content = sources.read([tmp_path / "web.json"])
        content.is_live, content.site = True, Site.load(tmp_path / "site.yml")

        assert [pair.outcome for pair in compare.compare(content, [f"web={new.address}"], [], ["/"])] == ["same"]
        with pytest.raises(ParameterError, match="no app is named"):
            compare.compare(content, [], [], ["/"])
        names.clear()
        with pytest.raises(ParameterError, match=r"slave\.invalid, which matches no host"):
            compare.compare(content, [f"web={new.address}"], [], ["/"])
