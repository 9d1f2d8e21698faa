"""The catalogue as a whole: stable ids, sources, and commands that exist."""

import ast
import re
import shlex
from collections import Counter
from pathlib import Path

import click
import pytest

from runbook import cli
from runbook.cluster.causes import Kind, KnownCause
from runbook.cluster.causes.catalogue import all_rules, causes_of
from runbook.cluster.causes.cause import in_general

ROOT = Path(__file__).parents[4]


def test_each_id_is_well_formed_and_names_one_cause() -> None:
    counts = Counter(cause.id for cause in causes_of())
    assert [name for name, count in counts.items() if count > 1 or not re.fullmatch(r"[a-z-]+\.[a-z0-9-]+", name)] == []


def test_no_id_is_removed_or_renamed() -> None:
    """Users' scripts match them. Add the id of a new cause to ids.txt."""
    assert {cause.id for cause in causes_of()} == set(Path(__file__).with_name("ids.txt").read_text().split())


def test_every_finding_of_the_daily_check_has_a_documented_id() -> None:
    """Those of rules have the id of their cause. This covers the other sections."""
    documented = (ROOT / "docs/how-to/check-a-cluster.md").read_text()
    for file in (ROOT / "runbook/operations/cluster_check").glob("*.py"):
        for call in ast.walk(ast.parse(file.read_text())):
            if isinstance(call, ast.Call) and ast.unparse(call.func) == "Finding":
                given = next((keyword.value for keyword in call.keywords if keyword.arg == "id"), None)
                assert given is not None, f"{file.name}:{call.lineno}"
                assert not isinstance(given, ast.Constant) or f"`{given.value}`" in documented


def test_a_rule_that_foresees_finds_only_risks() -> None:
    assert [cause.id for rule in all_rules() if rule.foresees for cause in rule.causes if cause.kind != Kind.RISK] == []


def test_each_cause_has_a_hint_a_source_and_at_most_one_command() -> None:
    lacking = [
        cause.id for cause in causes_of() if not (cause.hint and cause.source) or (cause.command and cause.on_host)
    ]
    assert lacking == []


@pytest.mark.parametrize(
    "cause", [cause for cause in causes_of() if "runbook " in cause.command + cause.hint], ids=lambda cause: cause.id
)
def test_the_commands_of_hints_exist_with_their_options(cause: KnownCause) -> None:
    lines = re.findall(r"`(runbook [^`]*)`", cause.hint) + re.findall(r"^runbook [^;|&]*", cause.command)
    for line in lines:
        words = shlex.split(in_general(line))[1:]
        command, context = cli.main, click.Context(cli.main)
        while isinstance(command, click.Group):
            named = command.get_command(context, words[0]) if words else None
            assert named is not None or command is not cli.main, line
            if named is None:
                break
            command, words = named, words[1:]
        if command.name == "operate":
            assert (ROOT / "notebooks" / "operations" / f"{words[0]}.ipynb").exists(), line
        if not isinstance(command, click.Group):
            options = {name for parameter in command.params for name in parameter.opts}
            assert {word.partition("=")[0] for word in words if word.startswith("-")} <= options, line
