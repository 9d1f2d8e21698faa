"""Kernels that a rollout forks from a server: isolation, deaths, and ordinary kernels where fork is not possible."""

import json
import os
import signal
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from nbformat import NotebookNode
from nbformat.v4 import new_code_cell, new_notebook

import runbook
from runbook.run.kernels.engine import RunbookEngine
from runbook.run.kernels.fork_server import ForkServer
from runbook.run.kernels.forked_kernels import ForkedProvisioner
from runbook.run.kernels.kernel import NotebookKernel
from runbook.run.kernels.kernelspecs import KERNEL

pytestmark = pytest.mark.slow

PROBE = """
import asyncio, json, os, random, signal, sys, threading
import numpy

handlers = {number.name: repr(signal.getsignal(number)).split(" at ")[0] for number in signal.Signals}
files = sorted(os.readlink(f"/proc/self/fd/{name}").split(":")[0] for name in os.listdir("/proc/self/fd")[:-1])
same = {
    "environment": {name: value for name, value in os.environ.items() if name != "JPY_SESSION_NAME"},
    "threads": sorted(thread.name.split("-")[0] for thread in threading.enumerate()),
    "handlers": handlers,
    "files": [file for file in files if file[0] == "/" and file != "/dev/null" and "runbook-" not in file],
    "path": sys.path,
    "arguments": [argument for argument in sys.argv[1:] if "runbook-" not in argument],
    "directory": os.getcwd(),
    "leads session": os.getsid(0) == os.getpid(),
    "input": sys.__stdin__.read(),
    "umask": os.umask(0o22),
    "main": sorted(vars(sys.modules["__main__"])),
}
own = {"random": [random.random(), numpy.random.random()], "parent": os.getppid()}
print(json.dumps([same, own]))
"""


@pytest.fixture(scope="module")
def server() -> Iterator[ForkServer]:
    with ForkServer() as server:
        yield server


@pytest.fixture
def own_server() -> Iterator[ForkServer]:
    with ForkServer() as server:
        yield server


def execute(code: str, server: ForkServer | None) -> NotebookNode:
    """Run a notebook with one cell, and return it."""
    nb = new_notebook(cells=[new_code_cell(code)])
    nb.metadata.papermill = {}
    return RunbookEngine.execute_notebook(
        nb, "python3", progress_bar=False, kernel=NotebookKernel("python3", os.environ, None, server)
    )


def probe(server: ForkServer | None) -> tuple[dict[str, Any], dict[str, Any]]:
    """What a kernel has in common with all kernels, and what is its own."""
    (output,) = execute(PROBE, server).cells[0].outputs
    same, own = json.loads(output.text)
    return same, own


def test_forked_kernels_share_nothing_but_modules(server: ForkServer, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("A_SECRET", "of the rollout")
    ordinary, own = probe(None)
    assert own["parent"] == os.getpid()
    (first, own_of_first), (second, own_of_second) = probe(server), probe(server)
    assert first == second
    assert first == ordinary
    assert own_of_first["parent"] == own_of_second["parent"] != os.getpid()
    assert not set(own_of_first["random"]) & set(own_of_second["random"])
    environment = Path(f"/proc/{own_of_first['parent']}/environ").read_text()
    assert "PATH=" in environment
    assert "A_SECRET" not in environment


@pytest.mark.long(part="variants")
def test_the_working_directory_adds_modules_but_does_not_replace_the_package(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "runbook").mkdir()
    (tmp_path / "runbook" / "__init__.py").touch()
    (tmp_path / "mine.py").touch()
    monkeypatch.chdir(tmp_path)
    code = f"import mine, os, runbook; print(runbook.__file__, os.getppid() != {os.getpid()})"
    with ForkServer() as server:
        for forking in (server, None):
            (output,) = execute(code, forking).cells[0].outputs
            assert output.get("text") == f"{runbook.__file__} {forking is not None}\n", output


SLOW_FLUSH = """
import sys, threading
from pathlib import Path
from ipykernel.kernelapp import IPKernelApp

output, flush = IPKernelApp.instance().iopub_thread.thread, sys.stdout.flush

def slow_flush():
    if threading.current_thread().name == "Control":
        output.join(0.5)
        Path({path!r}).write_text(str(output.is_alive()))
    flush()

sys.stdout.flush = slow_flush
"""


@pytest.mark.long(part="variants")
def test_output_thread_lives_until_the_shutdown_is_answered(server: ForkServer, tmp_path: Path) -> None:
    """Otherwise the kernel may wait forever for a thread that ended."""
    execute(SLOW_FLUSH.format(path=str(tmp_path / "alive")), server)
    assert (tmp_path / "alive").read_text() == "True"


@pytest.mark.long(part="variants")
def test_open_files_of_cells_and_their_modules_are_written_at_the_exit(
    server: ForkServer, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "notes.py").write_text("log = open('of-module', 'w')\ndef note(text):\n    log.write(text)\n")
    monkeypatch.chdir(tmp_path)
    execute("import notes\nnotes.note('one')\nlog = open('of-cell', 'w')\nlog.write('two')", server)
    assert (tmp_path / "of-module").read_text() == "one"
    assert (tmp_path / "of-cell").read_text() == "two"


@pytest.mark.long(part="variants")
def test_killed_server_ends_its_kernels_and_the_next_kernel_is_ordinary(own_server: ForkServer) -> None:
    kill = "import os, signal, time\nos.kill(os.getppid(), signal.SIGKILL)\ntime.sleep(600)"
    nb = new_notebook(cells=[new_code_cell(kill)])
    nb.metadata.papermill = {}
    with pytest.raises(RuntimeError, match="Kernel died"):
        RunbookEngine.execute_notebook(
            nb, "python3", progress_bar=False, kernel=NotebookKernel("python3", os.environ, None, own_server)
        )
    assert "kernel ended with exit status 1" in nb.metadata.papermill.stopped
    (output,) = execute("import os; print(os.getppid())", own_server).cells[0].outputs
    assert output.text == f"{os.getpid()}\n"


@pytest.mark.long(part="variants")
def test_kernels_with_a_python_of_their_own_are_not_forked(server: ForkServer) -> None:
    provisioner = ForkedProvisioner(server=server)
    command = [*KERNEL, "-f", "kernel.json"]
    assert provisioner._try_to_fork(command, env={**os.environ, "PYTHONHASHSEED": "7"}) is None
    assert provisioner._try_to_fork(["R", *command[1:]], env=dict(os.environ)) is None


def test_signals_reach_a_forked_kernel(server: ForkServer, tmp_path: Path) -> None:
    options = (dict(os.environ), str(tmp_path), 1, 2)
    with pytest.raises(ConnectionResetError):
        server.fork(["--version"], *options)
    kernel = server.fork(["-f", str(tmp_path / "kernel.json")], *options)
    kernel.terminate()
    assert kernel.wait() == -signal.SIGTERM
    kernel.kill()  # does nothing: the number may belong to another process
    assert kernel.poll() == kernel.returncode


@pytest.mark.long(part="variants")
def test_waiting_kernel_is_replaced_if_it_dies_and_killed_if_unused(server: ForkServer) -> None:
    kernel = NotebookKernel("python3", os.environ, None, server)
    first = kernel.manager().provisioner.process
    first.kill()
    first.wait()
    second = kernel.manager().provisioner.process
    assert second.poll() is None
    kernel.close()
    assert second.poll() is not None
    assert not kernel.stderr.parent.exists()


def install_kernelspec(directory: Path, name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Put a kernelspec first whose Python lacks ipykernel."""
    (directory / "kernels" / name).mkdir(parents=True)
    command = [sys.executable, "-I", "-S", "-m", "ipykernel_launcher", "-f", "{connection_file}"]
    spec = {"argv": command, "display_name": name, "language": "python"}
    (directory / "kernels" / name / "kernel.json").write_text(json.dumps(spec))
    monkeypatch.setenv("JUPYTER_PATH", str(directory))


@pytest.mark.long(part="variants")
def test_python3_of_another_environment_is_not_used(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    install_kernelspec(tmp_path, "python3", monkeypatch)
    (output,) = execute("import sys; print(sys.executable)", None).cells[0].outputs
    assert output.text.strip() == sys.executable


@pytest.mark.long(part="variants")
def test_kernel_that_does_not_start_shows_what_it_printed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    install_kernelspec(tmp_path, "other", monkeypatch)
    nb = new_notebook(cells=[new_code_cell("1")], metadata={"papermill": {}})
    with pytest.raises(RuntimeError, match="No module named ipykernel_launcher"):
        RunbookEngine.execute_notebook(nb, "other", progress_bar=False)
