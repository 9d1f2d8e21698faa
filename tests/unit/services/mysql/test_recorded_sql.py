"""The record has the statements by which a restore removes or replaces data, each with its own result."""

from types import SimpleNamespace

import pytest

from runbook.hosts.executions.execution import ExecutionLog
from runbook.services.mysql.console import LOST, SqlConsole, SqlFailed

TRIGGER = "USE `shop`;\nDELIMITER ;;\nCREATE TRIGGER t BEGIN\nDROP TABLE `in a body`;\nEND\n;;\nDELIMITER ;\n"
STEPS = ["DROP TABLE `a`;", TRIGGER, "INSERT INTO a VALUES ('a row');", "DROP VIEW `b`;", "RENAME TABLE `c` TO `d`;"]


def console(answered: int, error: int = 0, *, is_scratch: bool = False) -> SqlConsole:
    def output(statements):
        yield b"1\n" * answered
        if error:
            raise SqlFailed("node1", error, "refused")

    opened = SqlConsole(lambda: SimpleNamespace(session=SimpleNamespace(name="node1"), is_scratch=is_scratch))
    opened.output = output
    return opened


def recorded(events) -> list[tuple[str, str]]:
    log = ExecutionLog()
    for event in events:
        log.add(event)
    return [(execution.text, execution.verdict) for execution in log.all]


@pytest.mark.parametrize(
    ("answered", "error", "verdicts"),
    [
        (5, 0, ["no error"] * 3),
        (3, 1051, ["no error", "error 1051", "not run"]),
        (2, 1215, ["no error", "not run", "not run"]),
        (1, LOST[0], ["no error", "sent, status unknown", "sent, status unknown"]),
    ],
)
def test_each_step_of_a_switch_has_its_own_result(emitted, answered: int, error: int, verdicts: list[str]) -> None:
    console(answered, error).until_failure(STEPS)
    assert recorded(emitted) == list(zip([STEPS[0], *STEPS[3:]], verdicts, strict=True))


def test_an_error_among_several_statements_is_blamed_on_none(emitted) -> None:
    assert console(0, 1215).attempt("DROP TABLE `a`;\nCREATE TABLE a (b INT);")
    assert recorded(emitted) == [("DROP TABLE `a`;", "sent, status unknown")]


def test_the_proof_of_a_backup_changes_no_data(emitted) -> None:
    console(5, is_scratch=True).until_failure(STEPS)
    assert emitted == []
