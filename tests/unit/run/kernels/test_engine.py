"""The engine on its own, and chapters under papermill."""

import json
from collections.abc import Callable, Iterator
from pathlib import Path

import nbformat
import pytest
from click.testing import CliRunner, Result
from jupyter_client.manager import start_new_kernel
from nbformat.v4 import new_code_cell, new_notebook
from papermill.cli import papermill

from runbook import secrets
from runbook._util.interactive import is_interactive
from runbook.errors import ParameterError, RecordError
from runbook.run.kernels.engine import RunbookEngine, parameters_of, refuse_unknown
from tests.support.running.notebook_runs import SITE, chapters, kernel_environment

pytestmark = pytest.mark.slow

# papermill runs chapters, with its own engine or with this one


@pytest.fixture
def run(tmp_path: Path) -> Iterator[Callable[..., Result]]:
    """Run a notebook by the command `papermill`."""
    with kernel_environment(tmp_path) as patch:
        patch.chdir(tmp_path)

        def invoke(name: str, *options: str) -> Result:
            notebook = chapters(tmp_path / "notebooks", name) / f"00_{name}.ipynb"
            arguments = [str(notebook), "out.ipynb", "-p", "site_file", str(SITE), "--no-progress-bar"]
            return CliRunner().invoke(papermill, [*arguments, *options])

        yield invoke


def recorded() -> dict[str, object]:
    """The content of the only record.json."""
    (path,) = Path("outputs").glob("*/record.json")
    return dict(json.loads(path.read_text()))


@pytest.mark.parametrize(
    ("mode", "error"),
    [
        ("apply", "✗ node1: conf: exit status 1 (section 1.5)\n  Next:        Look at node1."),
        ("verify", "✗ node1: /etc/conf: exit status 1 (section 1.5)"),
    ],
)
def test_papermill_fails_with_the_chapter(run: Callable[..., Result], mode: str, error: str) -> None:
    done = run("fails", "-p", "mode", mode)
    assert done.exit_code == 1
    assert error in str(done.exception)
    assert recorded()["outcome"] == "failed"


@pytest.mark.long(part="variants")
def test_engine_works_with_a_long_tmpdir(
    run: Callable[..., Result], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The path of a Unix socket is limited (unix(7), sun_path), and batch systems have long TMPDIRs."""
    directory = tmp_path / ("a-job-of-a-batch-system-" * 4)
    directory.mkdir()
    monkeypatch.setattr("tempfile.tempdir", str(directory))
    done = run("changes", "--engine", "runbook", "-p", "mode", "apply")
    assert done.exit_code == 0, done.output
    assert (recorded()["outcome"], recorded()["changed"]) == ("changed", 1)


@pytest.mark.long(part="variants")
def test_papermill_refuses_a_misspelt_parameter(run: Callable[..., Result]) -> None:
    """Its own engine only warns: the chapter refuses it."""
    done = run("changes", "-p", "moed", "apply")
    assert done.exit_code == 1
    assert "moed: the notebook has no such parameter\n  hint: did you mean mode?" in str(done.exception)
    assert not Path("outputs").exists()


# the engine by itself


@pytest.fixture
def notebook() -> nbformat.NotebookNode:
    nb = new_notebook(cells=[new_code_cell("a = 1", metadata={"tags": ["parameters"]}), new_code_cell("print(a)")])
    nb.metadata.papermill = {}
    return nb


def test_executed_notebook_is_never_overwritten(tmp_path: Path, notebook: nbformat.NotebookNode) -> None:
    output = tmp_path / "out.ipynb"
    output.write_text("earlier")
    with pytest.raises(RecordError, match="an executed notebook already exists"):
        RunbookEngine.execute_notebook(notebook, "python3", str(output), progress_bar=False)
    assert output.read_text() == "earlier"
    assert [path.name for path in tmp_path.iterdir()] == ["out.ipynb"]


def test_secrets_are_masked_and_sockets_are_private(
    tmp_path_factory: pytest.TempPathFactory, notebook: nbformat.NotebookNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    directory = tmp_path_factory.mktemp("t")  # the path of a Unix socket must be short
    monkeypatch.setattr("tempfile.tempdir", str(directory))
    secrets.register("a-secret-for-the-engine")
    notebook.cells[1].source = "print('a-secret-for', end='', flush=True); print('-the-engine')"
    notebook.cells.append(new_code_cell(f"import os; print(list(os.walk({str(directory)!r})))"))
    RunbookEngine.execute_notebook(notebook, "python3", progress_bar=False)
    assert notebook.cells[1].outputs[0].text == "***\n"
    assert "'kernel-ipc-1'" in notebook.cells[2].outputs[0].text
    assert list(directory.iterdir()) == []


@pytest.mark.long(part="variants")
def test_crashed_interpreter_is_the_reason(notebook: nbformat.NotebookNode) -> None:
    notebook.cells.append(new_code_cell("import faulthandler; faulthandler._sigsegv()"))
    with pytest.raises(RuntimeError, match="Kernel died"):
        RunbookEngine.execute_notebook(notebook, "python3", progress_bar=False)
    reason = notebook.metadata.papermill.stopped
    assert reason.startswith("kernel killed by signal 11 (SIGSEGV)")


@pytest.mark.long(part="variants")
def test_cell_that_runs_out_of_time_is_the_reason(notebook: nbformat.NotebookNode) -> None:
    notebook.cells[1].source = "import time; time.sleep(600)"
    notebook.cells.append(new_code_cell("print(a)"))
    with pytest.raises(TimeoutError):
        RunbookEngine.execute_notebook(notebook, "python3", progress_bar=False, execution_timeout=2)
    reason = "cell timeout: still running after 2 s"
    assert notebook.metadata.papermill.stopped == reason
    assert [cell.metadata.papermill.status for cell in notebook.cells] == ["completed", "failed", "not run"]


def test_parameters_are_the_names_in_the_tagged_cell(notebook: nbformat.NotebookNode) -> None:
    notebook.cells[0].source = "site_file: str = 'a.yml'  # where\nmode = 'plan'\napprove_all = False"
    assert parameters_of(notebook) == {"site_file", "mode", "approve_all"}
    message = r"site: the notebook has no such parameter\n  hint: did you mean site_file"
    with pytest.raises(ParameterError, match=message):
        refuse_unknown(notebook, {"site": "b.yml"})


# whether somebody can answer a question


THREAD = """
from concurrent.futures import ThreadPoolExecutor
from runbook._util.interactive import is_interactive
ThreadPoolExecutor().submit(is_interactive).result()
"""


@pytest.mark.long(part="variants")
def test_cells_are_interactive_if_their_frontend_can_answer() -> None:
    """JupyterLab can, nbclient and so papermill cannot."""
    manager, client = start_new_kernel(kernel_name="python3")
    values: list[str] = []

    def take(message: dict[str, dict[str, dict[str, str]]]) -> None:
        if "data" in message["content"]:
            values.append(message["content"]["data"]["text/plain"])

    try:
        for code in ("from runbook._util.interactive import is_interactive; is_interactive()", THREAD):
            for allow_stdin in (True, False):
                client.execute_interactive(code, allow_stdin=allow_stdin, output_hook=take, timeout=60)
    finally:
        client.stop_channels()
        manager.shutdown_kernel(now=True)
    assert values == ["True", "False"] * 2


def test_plain_programs_are_not_interactive() -> None:
    assert is_interactive() is False
