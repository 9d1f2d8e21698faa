"""`compute_in_processes`, in a process of its own: that of pytest has threads."""

import os
import signal
import subprocess
import sys

import psutil
import pytest

from runbook._util.forking import SHARE
from runbook.records import closing
from runbook.records.record import REPORT
from tests.support.samples.records import small

TWO_PROCESSORS = "import os; os.process_cpu_count = lambda: 2\n"
ONE_FORK = """
from runbook._util.forking import compute_in_processes

def refuse():
    raise BlockingIOError

forks = iter([os.fork, refuse])
os.fork = lambda: next(forks)()
print(sum(compute_in_processes(abs, range(100))))
"""
WAITING = """
import os, signal, time
from runbook._util.forking import compute_in_processes

def wait(_):
    os.write(1, f"{os.getpid()}\\n".encode())
    time.sleep(0.01)

signal.signal(signal.SIGINT, signal.default_int_handler)  # a job in the background inherits SIG_IGN
compute_in_processes(wait, range(100_000))
"""


def test_many_records_get_their_verdicts_in_order(tmp_path):
    directories = [small(tmp_path, name=f"{2000 + year}0101T000000Z-practice-000000") for year in range(2 * SHARE)]
    for directory in directories:
        closing.close(directory)
    (directories[-2] / REPORT).write_text("edited")
    command = [sys.executable, "-c", f"{TWO_PROCESSORS}from runbook.cli import main; main()", "record", "verify"]
    done = subprocess.run([*command, tmp_path], capture_output=True, text=True, check=False)
    expected = [f"{directory}: intact, unsigned" for directory in directories]
    expected[-2:-1] = [f"{directories[-2]}: modified", f"  {directories[-2] / REPORT}: modified"]
    assert (done.returncode, done.stdout.splitlines(), done.stderr) == (1, expected, "")


def test_a_limit_on_processes_leaves_the_work_to_this_one():
    command = [sys.executable, "-c", TWO_PROCESSORS + ONE_FORK]
    assert subprocess.run(command, capture_output=True, check=True, timeout=30).stdout == b"4950\n"


@pytest.mark.parametrize(("kill", "number"), [(os.kill, signal.SIGKILL), (os.killpg, signal.SIGINT)])
def test_the_workers_end_with_their_parent(kill, number):
    command = [
        sys.executable,
        "-c",
        TWO_PROCESSORS + WAITING,
    ]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, process_group=0) as parent:
        assert psutil.Process(int(parent.stdout.readline())).ppid() == parent.pid
        kill(parent.pid, number)
        _, errors = parent.communicate(timeout=30)  # the pipes stay open while a worker lives
    assert b"Process-" not in errors
