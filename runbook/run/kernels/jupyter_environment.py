"""Keeps the operator's configuration of Jupyter from the servers that the runbook embeds: JupyterLab and Voilà."""

import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager

lazy from jupyter_core.paths import jupyter_config_dir


@contextmanager
def isolated() -> Iterator[None]:
    """Hide Jupyter's variables and configuration files from this process and its kernels during the `with` block.

    They could open the server to other origins, or send the notebooks to another machine (JUPYTER_GATEWAY_URL).
    """
    hidden = _remove_variables()
    os.environ["JUPYTER_NO_CONFIG"] = "1"
    temporary = jupyter_config_dir()  # with that variable, an empty directory that Jupyter creates and never removes
    os.environ["JUPYTER_DATA_DIR"] = temporary
    try:
        yield
    finally:
        _remove_variables()
        os.environ.update(hidden)
        shutil.rmtree(temporary, ignore_errors=True)


def _remove_variables() -> dict[str, str]:
    names = [name for name in os.environ if name.startswith(("JUPYTER_", "JUPYTERLAB_"))]
    return {name: os.environ.pop(name) for name in names}
