"""The command prints to any output: any encoding, a closed stream, a reader that ended, a full disk."""

import os
import subprocess
import sys
from pathlib import Path

import click
import pytest

from runbook.cli import EXIT_STATUSES, main
from runbook.cli.rollout import rollout
from tests.support.running.command_tree import commands

pytestmark = pytest.mark.slow

SITE = """\
name: demo
zookeeper: {allow_even: true}
mesos: {cluster: "集群 ☸", master: {allow_even: true}}
ssh: {known_hosts: absent, key: "clé-鍵"}
hosts: [{name: a, address: 127.0.0.1, roles: [zookeeper, mesos_master, docker]}]
"""
RUN = [sys.executable, "-c", "from runbook.cli import main; main()"]
VERIFY = ("record", "verify", "記録")


@pytest.fixture(scope="module")
def directory(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("command")
    (directory / "site.yml").write_text(SITE, encoding="utf-8")
    (directory / "wörng-錯.yml").write_text(f"{SITE}images: {{ä: {{}}}}\n", encoding="utf-8")
    (directory / "記録").mkdir()
    (directory / "記録" / "journal.jsonl").write_text("壊れた\n", encoding="utf-8")
    return directory


def run(
    command: list[str], directory: Path, stdout: int = subprocess.PIPE, **environment: str
) -> tuple[int, bytes, str]:
    """Run a command; returns its exit status, standard output and standard error."""
    dropped = ("LC_ALL", "LANG", "PYTHONIOENCODING", "PYTHONUNBUFFERED")
    kept = {name: value for name, value in os.environ.items() if name not in dropped}
    own = {"RUNBOOK_LAB_DIR": str(directory / "lab"), "DOCKER_HOST": f"unix://{directory}/none"}
    done = subprocess.run(
        command,
        cwd=directory,
        env={**kept, **own, **environment},
        stdout=stdout,
        stderr=subprocess.PIPE,
        timeout=60,
        check=False,
    )
    return done.returncode, done.stdout or b"", done.stderr.decode(errors="replace")


def test_every_command_prints_in_ascii(directory: Path) -> None:
    calls = [(*command, "--help") for command in ((), *commands(main))]
    calls += [(*command, "wörng-錯.yml") for command in (("check",), ("rollout",), ("console",), ("images", "save"))]
    calls += [("record", name, "記録") for name in ("verify", "list", "close")]
    calls.append(("check", "site.yml"))
    program = f"""
from runbook.cli import main
for arguments in {calls!r}:
    try:
        main(arguments)
    except SystemExit as end:
        assert end.code in (0, 1, 2), arguments
"""
    status, out, err = run([sys.executable, "-c", program], directory, PYTHONIOENCODING="ascii")
    assert status == 0, err
    assert "Traceback" not in err
    assert out.count(b"Usage: ") == len(list(commands(main))) + 1
    assert b"host key" in out  # the check of site.yml


@pytest.mark.parametrize(
    "environment",
    [{"LC_ALL": "C", "PYTHONUTF8": "0", "PYTHONCOERCECLOCALE": "0"}, {"PYTHONIOENCODING": "utf-16"}],
    ids=["C", "utf-16"],
)
def test_encoding_of_the_environment_is_used(environment: dict[str, str], directory: Path) -> None:
    status, out, err = run([*RUN, *VERIFY], directory, **environment)
    assert (status, err) == (1, "")
    assert "modified" in out.decode("utf-16" if "PYTHONIOENCODING" in environment else "ascii")


@pytest.mark.parametrize("redirection", [">&-", "2>&-", ">&- 2>&-", "| head -c 1"])
def test_closed_output_is_no_traceback(redirection: str, directory: Path) -> None:
    _, _, err = run(["sh", "-c", f'"$@" {redirection}', "sh", *RUN, *VERIFY], directory)
    assert err == ""


@pytest.mark.parametrize("arguments", [["--help"], ["record", "list"]], ids=" ".join)
def test_full_disk_is_a_failure(arguments: list[str], directory: Path) -> None:
    with open("/dev/full", "wb") as full:  # each write fails as on a full disk (full(4))
        status, _, err = run([*RUN, *arguments], directory, stdout=full.fileno())
    assert status != 0
    assert "No space left on device" in err


def test_help_explains_the_exit_statuses() -> None:
    explained = " ".join(
        rollout.get_help(click.Context(rollout, **main.context_settings)).partition("Exit status:")[2].split()
    )
    assert [status for status, meaning in EXIT_STATUSES.items() if f"{status} {meaning}" not in explained] == []
