"""Wrong input is refused with a direction that can be followed, and odd text stays harmless."""

import json
from pathlib import Path

import click
import pytest
from click.testing import CliRunner

from runbook.cli import COMMANDS, main
from runbook.errors import ParameterError
from runbook.run.workspace.layout import FILES
from runbook.site import Site, limits

SITE = "name: x\nhosts:\n  - {{name: a, address: {}, roles: [docker]}}\n"
APP = {"id": "a", "cmd": "x", "container": {"type": "DOCKER", "docker": {"image": "a:1"}}}


@pytest.fixture(autouse=True)
def _directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("site.yml").write_text(SITE.format("127.0.0.1"))


def run(line: str, status: int = 2) -> str:
    result = CliRunner().invoke(main, line, catch_exceptions=False, terminal_width=80)
    assert result.exit_code == status, result.output
    return result.output


@pytest.mark.parametrize("address", ["127.0.0.201-203", "127.0.0.2o1", "127.0.0.x", "127.0.1-2.1-9"])
def test_a_mistyped_address_is_no_host_name(address: str) -> None:
    with pytest.raises(ParameterError, match=r"x\.yml:3: hosts\[0\]\.address: .* is neither"):
        Site.parse(SITE.format(address), Path("x.yml"))


@pytest.mark.parametrize("name", ["10-0-0-1", "10.0.0.1.example.org", "1.example", "3com"])
def test_a_host_name_may_begin_with_digits(name: str) -> None:
    assert Site.parse(SITE.format(name), Path("x.yml")).hosts[0].address == name


def test_init_refuses_a_user_that_a_shell_would_run() -> None:
    assert "is not a user name" in run("init new --hosts 127.0.0.1 --ssh-config none --user '$(id)'")


def test_backup_names_what_is_wrong() -> None:
    assert "No such command or parameter file: 'lst'. The commands are make, list" in run("backup lst b")
    assert "command line: --recipient" in run(f"backup site.yml --directory b --notebooks '{FILES}/notebooks'")
    Path("notebooks/operations").mkdir(parents=True)
    assert "runbook init --upgrade" in run("backup site.yml --directory b")


def test_no_summary_of_a_command_is_cut() -> None:
    groups = [name for name in COMMANDS if isinstance(main.get_command(click.Context(main), name), click.Group)]
    for name in groups:
        assert "..." not in run(f"{name} --help", 0).split("Commands:")[1]


def test_hints_name_nothing_that_the_user_may_lack() -> None:
    Path("site.yml").write_text("")
    assert "Write `name` and `hosts`" in run("check site.yml")
    Path("a.json").write_text(json.dumps(APP))
    run("export compose a.json --to new", 3)
    Path("new/decisions.yml").write_text("#" * (limits.LARGEST_FILE + 1))
    assert "app_files" not in run("export compose a.json --to new")


@pytest.mark.parametrize("name", ["apps.json", "apps.yml"])
def test_a_key_with_a_tab_is_named_and_stops_no_export(name: str) -> None:
    Path(name).write_text(json.dumps([{**APP, "labels": {"k\tk": "v"}}, {**APP, "id": "b"}]))
    with pytest.raises(ParameterError, match=r"the key contains a tab .*\n  hint: remove the character"):
        Site.parse(f"{SITE.format('127.0.0.1')}app_files: [{name}]", Path("x.yml"))
    assert "labels" in run(f"export kubernetes {name} --to new --details", 3)
    assert list(Path("new").rglob("b.yaml"))


def test_a_key_that_is_no_text_is_refused() -> None:
    Path("a.json").write_text(json.dumps({**APP, "labels": {"\ud800": "v"}}))
    assert "U+D800" in run("export compose a.json --to new")


def test_a_small_file_with_too_many_values_is_refused() -> None:
    Path("a.json").write_text(f"[{'1,' * limits.MOST_JSON_VALUES}1]")
    assert "more than 2,000,000 values" in run("export compose a.json --to new")


@pytest.mark.parametrize(("start", "value"), [("[", "1,"), ("", "- 1\n"), ("", "-\n"), ("", "a: 1\n")])
def test_a_yaml_file_with_too_many_values_is_refused(start: str, value: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("runbook.site.yaml_parser.MOST_YAML_VALUES", 5_000)
    with pytest.raises(ParameterError, match="more than 5,000 values"):
        Site.parse(start + value * 5_001, Path("x.yml"))


@pytest.mark.parametrize("character", "\x1b\u202e\u2028\u2067")
def test_no_control_character_reaches_the_terminal_or_a_page(character: str) -> None:
    Path("a.json").write_text(json.dumps({**APP, "constraints": [["hostname", "CLUSTER", f"left{character}right"]]}))
    for text in (run("export kubernetes a.json --to new --details", 3), Path("new/report.html").read_text()):
        assert "left" in text
        assert character not in text
