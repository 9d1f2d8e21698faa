"""A pipeline in each shell that a host may have."""

import subprocess

import pytest

from runbook._util.pipes import pipeline
from runbook.hosts.ssh.shell import heredoc
from tests.support.hosts.local import SHELLS
from tests.support.needs import needs_program

ALL_SHELLS = [
    *(pytest.param(words, id=name) for name, words in SHELLS.items()),
    pytest.param(["busybox", "ash"], id="busybox", marks=[*needs_program("busybox").marks, pytest.mark.slow]),
]
CASES = {
    "all succeed": (pipeline("echo b; echo a", "sort", "cat"), 0, "a\nb\n"),
    "the first fails": (pipeline("echo a; exit 3", "cat", "cat"), 3, "a\n"),
    "the middle fails": (pipeline("echo a", "cat; exit 4", "cat"), 4, "a\n"),
    "the last fails": (pipeline("echo a", "cat; exit 5"), 5, "a\n"),
    "the cause counts, not the broken pipe": (pipeline("yes", "exit 6"), 6, ""),
    "the cause counts, not the empty input": (pipeline("exit 3", "grep a"), 3, ""),
    "it takes input": (f"echo a | {pipeline('cat', 'cat')}", 0, "a\n"),
    "it is nested": (pipeline(pipeline("echo a; exit 3", "cat"), "cat"), 3, "a\n"),
    "its output is captured": (f'x=$( {pipeline("echo a; exit 3", "cat")} ) || echo "$? $x"', 0, "3 a\n"),
    "it ends a script with set -e": (
        f"set -e; {pipeline('true', 'cat')}; echo a; {pipeline('false', 'cat')}; :",
        1,
        "a\n",
    ),
    "a here-document": (pipeline(f"base64 -d {heredoc(b'a')}", "cat"), 0, "a"),
}


def run(shell: list[str], script: str) -> tuple[int, str]:
    done = subprocess.run(shell, input=script, capture_output=True, text=True, check=False)
    return done.returncode, done.stdout


@pytest.mark.parametrize("shell", ALL_SHELLS)
@pytest.mark.parametrize("case", CASES)
def test_the_status_is_that_of_the_first_failure(shell: list[str], case: str) -> None:
    script, status, output = CASES[case]
    assert run(shell, script) == (status, output)


def test_a_here_document_that_bash_cannot_write_fails() -> None:
    limited = "BASH_COMPAT=42; trap '' XFSZ; ulimit -f 0\n"
    decode = f"base64 -d {heredoc(b'a')}"
    assert run(SHELLS["bash"], f"{limited}{{ {decode}\n}} | cat") == (0, "")
    assert run(SHELLS["bash"], limited + pipeline(decode, "cat")) == (1, "")
