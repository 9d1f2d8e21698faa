"""The generated parts of the documentation are complete, and in step with the code."""

import subprocess
import sys
from pathlib import Path

import click

from docs import reference

DOCS = Path(__file__).parents[3] / "docs"


def test_every_parameter_is_described() -> None:
    """The description is the comment on the field in runbook/site/schema.py."""
    sections = list(reference.parameters())
    assert {"", "ssh.gateway", "hosts[]", "mesos.slave", "images.NAME"} <= {path for path, _, _ in sections}
    assert [f"{path}.{row.name}" for path, _, rows in sections for row in rows if not row.description] == []


def test_parameters_have_defaults_and_sections_of_the_document() -> None:
    rows = {f"{path}.{row.name}": row for path, _, rows in reference.parameters() for row in rows}
    assert rows["mesos.master.port"] == reference.Parameter(
        "port", "port", "`8150`", "2.2.5", "for slaves, frameworks and the web UI; one of the open ports"
    )
    assert (rows["hosts[].roles"].default, rows["ssh.known_hosts"].default) == ("*required*", "`~/.ssh/known_hosts`")


def test_every_step_is_described() -> None:
    steps = reference.steps()
    assert len(steps) > 10
    assert [step.__name__ for step in steps if not step.__doc__ or step.__doc__.startswith(f"{step.__name__}(")] == []


def test_every_command_and_option_has_a_help_text() -> None:
    for context in reference.commands():
        path, command = context.command_path, context.command
        assert command.help, path
        options = [option for option in command.params if isinstance(option, click.Option)]
        assert [f"{path} {option.name}" for option in options if not option.help] == []


def test_pages_have_a_place_for_each_generated_part() -> None:
    places = [place for page in DOCS.rglob("*.md") for place in reference.PLACE.findall(page.read_text("utf-8"))]
    assert sorted(places) == sorted(reference.PARTS)


def test_generated_pages_are_current() -> None:
    """In a process of its own, because other tests define further steps."""
    command = [sys.executable, "-m", "docs.reference", "--check"]
    done = subprocess.run(command, cwd=DOCS.parent, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
