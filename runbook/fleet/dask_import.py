"""Imports Dask for the runbook's commands, without what the operator has configured for other work."""

import importlib
import os


def import_dask() -> None:
    """Import Dask with its defaults alone. Call it before this process has a second thread.

    The import reads DASK_* and the files in /etc/dask and ~/.config/dask, and fails if one is malformed. No option
    turns that off (`_get_paths` and `refresh` in dask/config.py).
    """
    original = dict(os.environ)
    try:
        for name in original:
            if name.startswith("DASK_"):
                del os.environ[name]
        os.environ.update(HOME=os.devnull, DASK_ROOT_CONFIG=os.devnull)
        config = importlib.import_module("dask.config")
    finally:
        os.environ.clear()
        os.environ.update(original)
    config.refresh(paths=[], env={})  # the files of this Python installation were still read
