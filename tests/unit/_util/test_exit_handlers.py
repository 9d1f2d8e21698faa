"""A page whose real kernel is shut down: its action is completed, and its record is closed."""

import json
import subprocess
import sys
from pathlib import Path

import pytest
from jupyter_client.manager import KernelManager

from runbook._util.concurrency import poll
from runbook.records import record
from runbook.run.kernels.kernelspecs import KERNEL, OwnPython
from tests.support.running.notebook_runs import SITE, kernel_environment

FOREIGN = [sys.executable, "-m", "ipykernel_launcher"]
PAGE = f"""
import signal, threading, time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from ipykernel.kernelapp import IPKernelApp
from runbook._util.concurrency import poll
from runbook.pages.chapter import PageChapter
from runbook.steps.api import ApiStep

closing = threading.Event()

class Page(PageChapter):
    number, title = "console", "Page"

    def _client(self, step, approval):
        return None

    def close(self):
        closing.set()
        super().close()

class Slow(ApiStep):
    service = label = "slow"

    def read(self, client):
        closing.wait()
        time.sleep(0.5)  # enough to close the record, for an exit that does not wait
        with ThreadPoolExecutor() as pool:
            pool.submit(Path("completed").touch)

    def plan(self, state):
        return None

    def apply(self, client, change):
        raise NotImplementedError

page = Page.open({str(SITE)!r}, "plan")
"""
END_BY_BUTTON = """
threading.Thread(target=page.end, daemon=True).start()
assert poll(lambda: page.session.closed, seconds=60, interval=0.01)
"""
INTERRUPTED_END = """
interrupted = []

def raise_once(*_):
    if not interrupted:
        interrupted.append(True)
        raise KeyboardInterrupt

def interrupt():  # repeated, because a signal just before a wait does not end that wait
    if page.session.closed and not interrupted:
        signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)
    return interrupted

signal.signal(signal.SIGUSR1, raise_once)
threading.Thread(target=lambda: poll(interrupt, seconds=60, interval=0.1)).start()
try:
    page.end()
except KeyboardInterrupt:
    print("interrupted")
"""
PIPES_COLLECTED_AT_EXIT = """
import asyncio, atexit

def collect():
    output = IPKernelApp.instance().iopub_thread
    asyncio.run_coroutine_threadsafe(output._event_pipe_gc(), output.io_loop.asyncio_loop).result()
    print("still open", flush=True)
    Path("printed").touch()

atexit.register(collect)
"""


def outcome_after_shutdown(directory, code, command=KERNEL):
    """Open a page in a kernel, run `code`, and shut the kernel down. Return the outcome in the closed record."""
    (directory / "outputs").mkdir()
    manager = KernelManager(kernel_spec_manager=OwnPython(), transport="ipc", shutdown_wait_time=120)
    manager.kernel_spec.argv = [*command, "-f", "{connection_file}"]
    manager.ip = f"@runbook-test-{manager.session.session}"
    with kernel_environment(directory):
        manager.start_kernel(cwd=directory)
    client = manager.client()
    client.start_channels()
    try:
        client.wait_for_ready(120)
        reply = client.execute(PAGE + code, reply=True, timeout=120)["content"]
        assert reply["status"] == "ok", reply
        manager.request_shutdown()
        assert poll(lambda: not manager.is_alive(), seconds=120, interval=0.1)
    finally:
        client.stop_channels()
        manager.shutdown_kernel(now=True)
    (path,) = (directory / "outputs").glob(f"*/{record.RECORD}")
    return json.loads(path.read_text())["outcome"]


@pytest.mark.slow
@pytest.mark.parametrize(
    "ending",
    [
        pytest.param("", id="open"),
        pytest.param(END_BY_BUTTON, id="ending", marks=pytest.mark.long(part="variants")),
        pytest.param(INTERRUPTED_END, id="interrupted", marks=pytest.mark.long(part="variants")),
    ],
)
def test_a_running_action_is_completed(tmp_path, ending):
    assert outcome_after_shutdown(tmp_path, f"page.session.start(Slow())\n{ending}") == "ok"
    assert (tmp_path / "completed").exists()


@pytest.mark.long(part="variants")
@pytest.mark.slow
def test_another_kernel_can_print_while_it_closes_the_record(tmp_path):
    assert outcome_after_shutdown(tmp_path, PIPES_COLLECTED_AT_EXIT, FOREIGN) == "ok"
    assert (tmp_path / "printed").exists()


def test_calls_on_several_hosts_work_during_the_exit():
    program = """
import atexit
from runbook._util.concurrency import run_concurrently
atexit.register(lambda: print(run_concurrently(abs, [-1, -2])))
"""
    ended = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)
    assert (ended.stdout, ended.stderr) == ("[1, 2]\n", "")


def test_a_query_ends_without_an_abort(tmp_path: Path) -> None:
    """It can fail only from Python 3.14 on."""
    command = [Path(sys.executable).with_name("runbook"), "record", "query", "select 1", tmp_path]
    assert subprocess.run(command, capture_output=True).returncode == 0
