"""Dask, Jupyter's servers and the kernels run as they would without the operator's settings for other work."""

import os
from pathlib import Path

import pytest
import requests
from nbformat.v4 import new_code_cell, new_notebook

from runbook.run.kernels.engine import RunbookEngine
from runbook.run.kernels.kernel import NotebookKernel
from tests.support.doubles.http_server import Loopback, answer
from tests.support.running.console_server import free_port, serving
from tests.support.running.fleet_commands import machine
from tests.support.running.notebook_runs import FIXTURES
from tests.support.running.open_site import opened
from tests.support.samples.fleet_sites import applied, working_directory

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[3]


@pytest.fixture
def trace(tmp_path, monkeypatch):
    """Configure all these programs. Return the file that appears if any code of that configuration runs."""
    home, trace = tmp_path / "home", tmp_path / "trace"
    code = f"import os; open({str(trace)!r}, 'w').close(); os.chdir('/')\n"
    files = {
        ".config/dask/malformed.yaml": "distributed: [",
        ".ipython/profile_default/startup/00.py": code,
        ".ipython/profile_default/ipython_kernel_config.py": code,
        "jupyter/jupyter_server_config.py": code,
        "jupyter/voila.py": code,
        "other.py": code,
    }
    for name, text in files.items():
        (home / name).parent.mkdir(parents=True, exist_ok=True)
        (home / name).write_text(text)
    variables = {
        "HOME": home,
        "IPYTHONDIR": home / ".ipython",
        "PYTHONSTARTUP": home / "other.py",
        "JUPYTER_CONFIG_PATH": home / "jupyter",
        "JUPYTER_DEFAULT_PROVISIONER_NAME": "of-another-project",
        "JUPYTER_GATEWAY_URL": f"http://127.0.0.1:{free_port()}",
        "DASK_DISTRIBUTED__WORKER__RESOURCES__GPU": 1,
        "DASK_DISTRIBUTED__WORKER__PRELOAD": [str(home / "other.py")],
    }
    for name, value in variables.items():
        monkeypatch.setenv(name, str(value))
    return trace


@pytest.mark.long(part="variants")
def test_a_fleet_and_its_forked_kernels(trace, tmp_path):
    with machine(tmp_path / "work", PYTHONPATH=str(FIXTURES)) as here:
        working_directory(here.directory, a="")
        here.start("apply", "sites").ended(0)
        assert applied(here.directory) == {"a": 1}
    assert not trace.exists()


def test_a_kernel_that_is_not_forked(trace):
    notebook = new_notebook(cells=[new_code_cell("import os; print(os.getcwd())")], metadata={"papermill": {}})
    kernel = NotebookKernel("python3", os.environ, None, None)
    executed = RunbookEngine.execute_notebook(notebook, "python3", progress_bar=False, kernel=kernel)
    assert executed.cells[0].outputs[0].text.strip() == os.getcwd()
    assert not trace.exists()


@pytest.mark.long(part="variants")
def test_jupyterlab_starts_its_kernels_here(trace, tmp_path):
    work = working_directory(tmp_path / "work", a="")
    with opened(work, work / "sites/a.yml", home=tmp_path / "home", notebooks=ROOT / "notebooks") as lab:
        address, token = lab.url.partition("/lab/")[0], lab.url.partition("token=")[2]
        answer = requests.post(f"{address}/api/kernels", params={"token": token}, timeout=120)
        assert answer.status_code == 201, lab.text
    assert not trace.exists()


@pytest.mark.long(part="variants")
def test_a_served_page(trace, tmp_path):
    ping = answer(200, {"repositories": []}, **{"Docker-Distribution-Api-Version": "registry/2.0"})
    with Loopback(lambda request: [ping]) as registry, serving(tmp_path, registry.port, "plan") as console:
        assert requests.get(console.url, timeout=240).ok
        assert console.records
    assert not trace.exists()
