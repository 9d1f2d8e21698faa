"""Rollouts in processes of their own, which are interrupted or killed."""

import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from runbook.cli import main
from runbook.errors import LockHeld
from runbook.records import record
from runbook.records.verification import verify
from runbook.run.chapter import Chapter
from runbook.run.locks.lock_files import holder_of
from runbook.site import Site
from tests.support.running.notebook_runs import SITE, Rollout, chapters, kernel_environment, kernels_of

pytestmark = pytest.mark.slow

PROGRAM = """
import signal
from runbook.cli import main
signal.signal(signal.SIGINT, signal.default_int_handler)  # the background jobs of a shell ignore it
main()
"""


@pytest.fixture(autouse=True)
def kernels(tmp_path: Path) -> Iterator[None]:
    with kernel_environment(tmp_path) as patch:
        patch.chdir(tmp_path)
        yield


@contextmanager
def running(mode: str, *names: str) -> Iterator[subprocess.Popen[str]]:
    """The command, once the last of these notebooks has reached the cell that never ends."""
    command = [sys.executable, "-c", PROGRAM, "rollout", str(SITE), "-v", "--mode", mode, "--notebooks"]
    notebooks = str(chapters(Path("notebooks"), *names))
    with subprocess.Popen([*command, notebooks], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        assert process.stderr is not None
        for _ in names:
            while "1.1 Nothing to do: ok" not in process.stderr.readline():
                assert process.poll() is None
        yield process
        process.kill()


def ended(process: subprocess.Popen[str]) -> Rollout:
    """What the process printed and left."""
    out, _ = process.communicate()
    return Rollout(Result(CliRunner(), out.encode(), b"", b"", None, process.returncode, None))


def test_sigterm_closes_the_record_and_releases_the_lock(tmp_path: Path) -> None:
    class ByHand(Chapter):
        number, title = "1", "Practice"

    with running("apply", "cell_never_ends") as process:
        with pytest.raises(LockHeld, match=rf"\(process {process.pid}\)"):
            ByHand.open(SITE, "apply")
        process.send_signal(signal.SIGTERM)
        done = ended(process)
    assert done.result.exit_code == 143
    assert (done.content["outcome"], done.content["stopped"]) == ("died", "interrupted by SIGTERM")
    ((outcome, reason),) = done.endings
    assert outcome == "died"
    assert reason is not None
    assert reason.endswith("interrupted by SIGTERM")
    assert verify(done.directory).verdict == "intact"
    assert done.statuses("cell_never_ends")["chapter.finish()"] == "not run"
    assert holder_of(Site.load(SITE)) is None
    assert kernels_of(tmp_path) == []


SIGNAL_IN = """
import os, signal, {module}
method = {module}.{method}
async def signalled(*arguments, **options):
    {module}.{method} = method
    {sending}
    return await method(*arguments, **options)
{module}.{method} = signalled
"""
"""Sends SIGTERM to its own process at the first call of a coroutine."""
NOW = "os.kill(os.getpid(), signal.SIGTERM)"
SOON = "import asyncio; asyncio.get_running_loop().call_soon(os.kill, os.getpid(), signal.SIGTERM)"


@pytest.mark.long(part="variants")
@pytest.mark.parametrize(
    ("module", "method", "sending"),
    [
        ("nbclient", "NotebookClient._async_poll_for_reply", NOW),
        ("nbclient", "NotebookClient._async_poll_output_msg", NOW),
        ("jupyter_client", "AsyncKernelManager.shutdown_kernel", SOON),
    ],
    ids=["reply", "output", "shutdown"],
)
def test_a_signal_inside_the_event_loop_is_recorded_as_such(
    tmp_path: Path, module: str, method: str, sending: str
) -> None:
    program = SIGNAL_IN.format(module=module, method=method, sending=sending) + PROGRAM
    notebooks = chapters(Path("notebooks"), "nothing_to_do")
    command = [sys.executable, "-c", program, "rollout", str(SITE), "--notebooks", str(notebooks)]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    assert "Traceback" not in result.stderr, result.stderr
    assert result.returncode == 143
    assert record.history_of(Path(result.stdout.splitlines()[-1])).stopped == "interrupted by SIGTERM"
    assert kernels_of(tmp_path) == []


@pytest.mark.long(part="variants")
def test_ctrl_c_ends_verify_but_a_killed_kernel_does_not() -> None:
    with running("verify", "kernel_is_killed", "cell_never_ends") as process:
        process.send_signal(signal.SIGINT)
        done = ended(process)
    assert done.result.exit_code == 130
    assert [outcome for outcome, _ in done.endings] == ["died", "died"]
    assert done.content["stopped"] == "interrupted by SIGINT"


def test_killed_rollout_does_not_block_the_next_one(tmp_path: Path) -> None:
    arguments = ["rollout", str(SITE), "--mode", "apply", "--notebooks", str(chapters(tmp_path / "next", "changes"))]
    with running("apply", "cell_never_ends") as process:
        beside = CliRunner().invoke(main, arguments)
        process.kill()
        process.wait()
        after = CliRunner().invoke(main, arguments)  # the kernel of the killed rollout may still be running
    assert (beside.exit_code, after.exit_code) == (1, 0), after.output
    assert f"(process {process.pid}) since " in beside.stderr
