"""Chapter 6 without hosts: what it requires when it opens."""

from collections.abc import Callable
from pathlib import Path

import pytest

from runbook.engine.hosts import UPLOAD_DEADLINE, Hosts
from runbook.engine.results import ApplyResult
from runbook.errors import ParameterError
from runbook.services.mysql.chapter import MySql
from tests.support.running.opening import opener

Open = Callable[..., MySql]

IMAGE = f'images: {{mysql: {{tag: "mysql:5.7.13", file: mysql.tar, sha256: "{"0" * 64}"}}}}\n'
MEMBER = ("zookeeper", "mesos_master", "docker")


def text(*roles: str) -> str:
    """One host with these roles, at whose ports nothing listens."""
    return (
        "name: test\nzookeeper: {allow_even: true, client_port: 1}\nmesos: {master: {allow_even: true}}\n"
        f"hosts: [{{name: node1, address: 127.0.0.1, roles: [{', '.join(roles)}]}}]\n"
    )


@pytest.fixture
def open_chapter(working_directory: Path, monkeypatch: pytest.MonkeyPatch) -> Open:
    """Opens the chapter on the text of a parameter file."""
    monkeypatch.setenv("RUNBOOK_MYSQL_PASSWORD", "otter-over-sand")
    monkeypatch.setenv("RUNBOOK_MYSQL_ROOT_PASSWORD", "heron-under-ice")
    return opener(MySql, working_directory)


@pytest.mark.parametrize(
    ("content", "messages"),
    [
        (
            text("docker") + IMAGE,
            [f"no host has the role {role}, which chapter 6 is about" for role in ("marathon", "mesos_slave")],
        ),
        (text(*MEMBER, "mesos_slave") + IMAGE, ["no host has the role marathon, which chapter 6 is about"]),
        (text(*MEMBER, "mesos_slave", "marathon"), ["no mysql is declared under images"]),
    ],
)
def test_missing_role_or_image_refuses_the_chapter(open_chapter: Open, content: str, messages: list[str]) -> None:
    with pytest.raises(ParameterError) as refused:
        open_chapter(content, "apply")
    assert [problem.message for problem in refused.value.problems] == messages


def test_chapter_opens_with_its_roles_and_an_image(open_chapter: Open) -> None:
    assert len(open_chapter(text(*MEMBER, "mesos_slave", "marathon") + IMAGE).show_definition().frame) > 5


def test_upload_has_the_deadline_of_chapter_5(open_chapter: Open, monkeypatch: pytest.MonkeyPatch) -> None:
    deadlines = []

    def apply(self: Hosts, steps: object, name: str = "", deadline: float = 0.0) -> ApplyResult:
        deadlines.append(deadline)
        return ApplyResult(name, self.mode, ())

    monkeypatch.setattr(Hosts, "apply", apply)
    open_chapter(text(*MEMBER, "mesos_slave", "marathon") + IMAGE, "apply").prepare_host()
    assert deadlines == [UPLOAD_DEADLINE]
