"""The commands listen where the manual states, and nowhere else. Each runs in a network namespace of its own."""

import json
import os
import re
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from runbook.cli import main
from tests.support.running.command_tree import commands
from tests.support.running.listening import NETWORK, OWN, UNSHARE
from tests.support.running.notebook_runs import FIXTURES

ROOT = Path(__file__).parents[3]
PAGE = "docs/reference/limits.md"
STARTED = (
    "open",
    "board",
    "console",
    "rollout",
    "fleet apply",
    "fleet scheduler tls://0.0.0.0:8786",
    "fleet worker tls://SCHEDULER:8786",
    "fleet worker tls://SCHEDULER:8786 --listen 0.0.0.0:8790",
)
ALIKE = {
    "rollout": ("plan", "apply", "verify", "operate", "backup make", "backup verify", "restore"),
    "fleet apply": ("fleet plan", "fleet verify", "fleet operate", "fleet backup"),
}
"""Commands that are not started, by the one whose code opens their sockets."""
WITHOUT_KERNEL = ("fleet check", "fleet status")
"""These have the local cluster of `fleet apply`, and run no notebook."""
SERVE_NOTHING = {
    *("adopt", "approve", "check", "init", "new", "status", "images save", "fleet show", "record restore-notebooks"),
    "validate",
    *(f"backup {name}" for name in ("extract", "list", "prune")),
    *(f"bundle {name}" for name in ("make", "unpack", "verify")),
    *(f"export {name}" for name in ("compare", "compose", "kubernetes")),
    *(f"record {name}" for name in ("close", "diff", "export", "list", "prune", "query", "show", "sign", "verify")),
}
"""A new command goes here only if neither it nor a process that it starts listens on this machine."""

Observe = Callable[[str], dict[str, Any]]


def table() -> list[tuple[list[str], str, str]]:
    """Return commands, address and protocol for each socket in the table of `PAGE`."""
    section = (ROOT / PAGE).read_text(encoding="utf-8").partition("## What listens")[2].partition("\n#")[0]
    rows = []
    for line in [line for line in section.splitlines() if line.startswith("|")][2:]:
        names, where, protocol, _ = (cell.strip() for cell in line.strip("|").split("|"))
        match = re.fullmatch(r"(?:(\d) of )?`(\S+)`", where)
        assert match, line
        rows += [(re.findall("`(.+?)`", names), match[2], protocol)] * int(match[1] or 1)
    return rows


def documented(command: str) -> list[tuple[str, str]]:
    """Return address and protocol of the sockets of a command. A row without arguments holds for all arguments."""
    return sorted((where, protocol) for names, where, protocol in table() if {command, name_of(command)} & {*names})


def name_of(command: str) -> str:
    return re.split(r" \w+://", command)[0]


@pytest.fixture(scope="module")
def namespaces() -> None:
    try:
        done = subprocess.run([*UNSHARE, "sh", "-ec", NETWORK], capture_output=True, text=True, env=variables())
    except FileNotFoundError:
        pytest.skip("cannot make a network namespace: unshare is not installed")
    if done.returncode:
        pytest.skip(f"cannot make a network namespace with a second interface: {done.stderr.strip()}")


def variables() -> dict[str, str]:
    """Return the environment in a namespace, from which no proxy can be reached."""
    kept = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}
    kept.pop("RUNBOOK_RECORD", None)
    return kept | {"PATH": f"{os.environ['PATH']}:/usr/sbin:/sbin", "PYTHONPATH": f"{ROOT}:{FIXTURES}"}


@pytest.fixture
def observe(namespaces: None, tmp_path: Path) -> Observe:
    def run(command: str) -> dict[str, Any]:
        words = command.replace("SCHEDULER", OWN).split()
        done = subprocess.run(
            [*UNSHARE, sys.executable, "-m", "tests.support.running.listening", *words],
            cwd=tmp_path,
            env=variables() | {"HOME": str(tmp_path), "TMPDIR": str(tmp_path)},
            capture_output=True,
            text=True,
            timeout=280,
            check=False,
        )
        assert done.returncode == 0, done.stderr
        return dict(json.loads(done.stdout))

    return run


def test_every_command_has_rows_or_serves_nothing() -> None:
    present = {" ".join(words) for words in commands(main) if words[0] != "lab"}
    listed = {name_of(name) for names, _, _ in table() for name in names}
    assert present - listed == SERVE_NOTHING, f"add the command to the table in {PAGE}, or to SERVE_NOTHING"
    assert listed <= present


def test_every_row_is_compared_with_a_command_that_is_started() -> None:
    for started, others in ALIKE.items():
        assert [other for other in others if documented(other) != documented(started)] == []
    for other in WITHOUT_KERNEL:
        assert documented(other) == [row for row in documented("fleet apply") if row[1] != "ZeroMQ"]
    covered = {*STARTED, *map(name_of, STARTED), *WITHOUT_KERNEL}.union(*ALIKE.values())
    assert {name for names, _, _ in table() for name in names} == covered


def test_the_table_has_tls_beyond_loopback() -> None:
    assert {protocol for _, where, protocol in table() if not where.startswith("127.0.0.1:")} == {"TLS"}


@pytest.mark.slow
@pytest.mark.parametrize(
    "command",
    [
        pytest.param(name, marks=() if name in ("console", "rollout") else pytest.mark.long(part="variants"))
        for name in STARTED
    ],
)
def test_a_command_listens_as_documented(observe: Observe, command: str) -> None:
    observed = observe(command)
    expected = sorted(f"tcp {where.replace('OWN', OWN)}" for where, _ in documented(command))
    actual = [address if address in expected else re.sub(r"\d+$", "*", address) for address in observed["sockets"]]
    assert sorted(actual) == expected
    assert observed["unprotected"] == []
    if printed := re.search(r"(?:listening at |has joined at |http)\w*://([\d.]+:\d+)", observed["output"]):
        assert f"tcp {printed[1]}" in observed["sockets"]
    else:
        assert command in ALIKE, "the command printed no address"


@pytest.mark.long(part="variants")
@pytest.mark.slow
def test_a_dask_worker_with_an_unprotected_port_gets_no_site(observe: Observe) -> None:
    observed = observe("dask worker tls://127.0.0.1:8786 --host 127.0.0.1 --no-nanny")
    output = " ".join(observed["output"].split())
    assert not observed["ran"]
    assert "is refused: it listens at http://0.0.0.0:" in output
    assert "stop it and use `runbook fleet worker`" in output


@pytest.mark.long(part="variants")
@pytest.mark.slow
def test_a_dask_worker_that_follows_the_hint_is_used(observe: Observe) -> None:
    observed = observe("dask worker tls://127.0.0.1:8786 --host 127.0.0.1 --dashboard-address 127.0.0.1:0")
    assert {address.rpartition(":")[0] for address in observed["sockets"]} == {"tcp 127.0.0.1"}
    assert observed["ran"], observed["output"]
