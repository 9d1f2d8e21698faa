"""What only looks like a path on this machine is refused, in files, options and arguments of operations."""

import json
from collections.abc import Iterator
from pathlib import Path

import click
import pytest
from click.testing import CliRunner

from runbook import chapters
from runbook.cli import COMMANDS, main
from runbook.cli.path_types import STORE, PathText, PathType
from runbook.errors import ParameterError
from runbook.site import Site
from runbook.site.arguments import validated

RELATIVE = ["s3://shop/nightly", "backup@nas:/srv/backups", "remote:path", "$HOME/backups", "${HOME}/backups"]
OTHERS = [
    *("file:///srv/b", "s3:/shop", "nas:", ":s3:shop", "192.0.2.10:22/b", "[::1]:/b", "env:STORE"),
    *(
        r"C:\b",
        r"\\nas\b",
        "//nas.example/b",
        "/srv/$USER/b",
        "b-$(date +%F)",
        "%APPDATA%/b",
        "%h/b",
        "{{ store }}",
        "~no-one/b",
    ),
]


@pytest.fixture(autouse=True)
def elsewhere(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def site(more: str = "") -> Site:
    return Site.parse(f"name: a\nhosts: [{{name: a, address: 192.0.2.1, roles: [docker]}}]\n{more}", Path("site.yml"))


def store(text: str) -> Path | None:
    return site(f"backups: {{store: {json.dumps(text)}}}").backups.store


@pytest.mark.parametrize("text", RELATIVE + OTHERS)
def test_a_store_must_be_local(text: str) -> None:
    with pytest.raises(ParameterError) as refused:
        store(text)
    assert [(problem.line, problem.field) for problem in refused.value.problems] == [(3, "backups.store")]


def test_the_message_names_the_guide_and_no_password() -> None:
    with pytest.raises(ParameterError, match="nightly-backups") as refused:
        store("sftp://me:hunter22@nas/b")
    assert "hunter22" not in str(refused.value)


@pytest.mark.parametrize(
    "text", ["b", "./a:b", "/srv/a:b", "c$/b", "me@work", "100%", "2026-11-30T14:05", "db:5.7.tar"]
)
def test_unusual_local_names_keep_their_meaning(text: str, tmp_path: Path) -> None:
    assert store(text) == tmp_path / text


@pytest.mark.parametrize("text", RELATIVE)
def test_backups_in_a_misread_directory_can_be_reached(text: str, tmp_path: Path) -> None:
    misread = tmp_path / text
    misread.mkdir(parents=True)
    with pytest.raises(ParameterError) as refused:
        store(text)
    assert str(misread) in refused.value.problems[0].hint
    assert str(misread) in CliRunner().invoke(main, ["backup", "list", text]).stderr
    for reachable in (str(misread), f"./{text}"):
        assert store(reachable) == STORE(reachable) == misread


@pytest.mark.parametrize(
    "line",
    ["ssh: {key: a:b}", "backups: {recipients: [a:b]}", "allowed_signers: a:b", "ssh: {become_password: file:a:b}"],
)
def test_a_file_that_is_read_may_have_any_name_if_it_exists(line: str) -> None:
    with pytest.raises(ParameterError, match="names another machine"):
        site(line)
    Path("a:b").touch()
    site(line)


@pytest.mark.parametrize(
    ("operation", "names"),
    [("backup", "directory recipients"), ("restore", "directory identities save_to signers"), ("export_apps", "to")],
)
def test_arguments_of_operations(operation: str, names: str) -> None:
    with pytest.raises(ParameterError) as refused:
        validated(chapters.operation(operation).Arguments, dict.fromkeys(names.split(), "s3://shop/b"), site())
    assert [problem.field for problem in refused.value.problems if "is a URL" in problem.message] == names.split()


def parameters_of(command: click.Command) -> Iterator[click.Parameter]:
    yield from command.params
    for inner in getattr(command, "commands", {}).values():
        yield from parameters_of(inner)


@pytest.mark.parametrize("name", COMMANDS)
def test_every_option_for_a_path_is_checked(name: str) -> None:
    for parameter in parameters_of(main.get_command(click.Context(main), name)):
        if isinstance(parameter.type, click.Path) or parameter.metavar in ("FILE", "DIR", "DIRECTORY", "URL"):
            assert isinstance(parameter.type, PathType | PathText), parameter.name
            with pytest.raises(click.BadParameter, match="names another machine"):
                parameter.type("nas:/srv")


def test_a_tilde_that_the_shell_left_is_the_home_directory(tmp_path: Path) -> None:
    assert STORE("~/b") == Path.home() / "b"
    (tmp_path / "~" / "b").mkdir(parents=True)
    with pytest.raises(click.BadParameter, match=f"{tmp_path}/~/b"):
        STORE("~/b")
